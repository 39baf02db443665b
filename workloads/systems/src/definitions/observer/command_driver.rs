//! Lets the clients of a register use the commands of `[deploy.workload]`, for systems without a driver.
use super::shell;
use crate::definitions::effects::stored_values;
use crate::definitions::hosts::replace_placeholder;
use crate::definitions::signal::compile;
use regex::Regex;
use serde::{Deserialize, Serialize};
use splitbrain_drivers::{Connection, Connector, Failure, Pending, Request};
use std::rc::Rc;
use std::time::Duration;

/// These limits are shorter than those of a client, so that the command is killed before the client gives up.
const TIMEOUT: Duration = Duration::from_millis(1900);
const READ_ALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The commands of one host. Only the placeholder `{value}` remains in them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientCommands {
    /// Adds a number to the set.
    pub write: String,
    /// Prints the set.
    pub read: String,
    /// Writes the register.
    pub set: String,
    /// Prints the register.
    pub get: String,
    /// Regular expression for the output of a command that certainly had no effect.
    pub rejected: Option<String>,
}

#[derive(Clone)]
pub(super) struct CommandDriver(Rc<(ClientCommands, Option<Regex>)>);

impl CommandDriver {
    pub fn new(commands: ClientCommands) -> Result<CommandDriver, String> {
        let rejected = commands
            .rejected
            .as_ref()
            .map(|pattern| compile("rejected", pattern))
            .transpose()?;
        Ok(CommandDriver(Rc::new((commands, rejected))))
    }

    async fn run(&self, request: Request) -> Result<Vec<u64>, Failure> {
        let (commands, rejected) = &*self.0;
        let (script, value, limit) = match request {
            Request::Add(value) => (&commands.write, Some(value), TIMEOUT),
            Request::Set(value) => (&commands.set, Some(value), TIMEOUT),
            Request::Get => (&commands.get, None, TIMEOUT),
            Request::ReadAll => (&commands.read, None, READ_ALL_TIMEOUT),
            Request::Peek | Request::Remove => return Err(Failure::NotDone("the plan has no such command".into())),
        };
        let text = value.map(|value| value.to_string());
        let mut command = shell::script(&replace_placeholder(
            script,
            "value",
            text.as_deref().unwrap_or_default(),
        ));
        command.envs(text.map(|text| ("SPLITBRAIN_VALUE", text)));
        let page = shell::run(command, limit).await.map_err(Failure::Unknown)?;
        if rejected
            .as_ref()
            .is_some_and(|regex| regex.is_match(&page.body) || regex.is_match(&page.errors))
        {
            return Err(Failure::NotDone(page.summary()));
        }
        match (page.is_success, value) {
            (false, _) => Err(Failure::Unknown(page.summary())),
            (true, Some(_)) => Ok(Vec::new()),
            (true, None) => stored_values(&page.body).map_err(Failure::Unknown),
        }
    }
}

impl Connector for CommandDriver {
    fn connect(&self, _: usize) -> Pending<'_, Box<dyn Connection>> {
        Box::pin(async { Ok(Box::new(self.clone()) as _) })
    }

    fn can_peek(&self) -> bool {
        false
    }
}

impl Connection for CommandDriver {
    fn execute(&mut self, request: Request) -> Pending<'_, Vec<u64>> {
        Box::pin(self.run(request))
    }
}
