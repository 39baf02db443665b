//! The systems, protocols and checkers that a harness knows. Only this module converts a name to a system.
use crate::error::{Error, ErrorKind};
use crate::harness::checker::Checker;
use crate::plans::definition_file;
use crate::plans::plan_text::system_name;
use splitbrain_adapter::System;
use splitbrain_core::mistyped;
use splitbrain_core::{Event, Header, Plan, Verdict};
use splitbrain_protocols::ProtocolDefinition;
use splitbrain_protocols::registry::{self as protocols, ExternalProtocol, ProtocolKind};
use splitbrain_systems::member::BuiltinProtocolSystem;
use std::sync::Arc;

type SystemFactory = Arc<dyn Fn() -> Box<dyn System> + Send + Sync>;

/// The built-in systems, protocols and checkers, and those that a program has added.
#[derive(Clone, Default)]
pub struct Registry {
    systems: Vec<(&'static str, SystemFactory)>,
    protocols: Vec<ProtocolKind>,
    checkers: Vec<Arc<dyn Checker>>,
}

impl Registry {
    /// Creates a registry with the built-in entries.
    pub fn new() -> Registry {
        Registry::default()
    }

    /// Adds a protocol, which plans select as the system `name`. The protocol runs in the simulator. Its definition
    /// stays in memory until the process ends.
    ///
    /// # Errors
    /// Returns an error if the name is invalid or in use.
    pub fn register_protocol(&mut self, name: &'static str, definition: ProtocolDefinition) -> Result<(), Error> {
        check_name("protocol", name, self.system(name).is_ok())?;
        let protocol = Box::leak(Box::new(ExternalProtocol { name, definition }));
        self.protocols.push(ProtocolKind::External(protocol));
        Ok(())
    }

    /// Adds a system, which plans select by the name in its manifest. The system runs on hosts.
    ///
    /// # Errors
    /// Returns an error if the name is invalid or in use.
    pub fn register_system(&mut self, system: impl System + Clone + Send + Sync + 'static) -> Result<(), Error> {
        let name = system.manifest().name;
        check_name("system", name, self.system(name).is_ok())?;
        self.systems.push((name, Arc::new(move || Box::new(system.clone()))));
        Ok(())
    }

    /// Adds a checker. Its verdict follows those of the built-in checkers.
    ///
    /// # Errors
    /// Returns an error if the name is invalid or in use.
    pub fn register_checker(&mut self, checker: impl Checker + 'static) -> Result<(), Error> {
        check_name(
            "checker",
            checker.name(),
            self.checker_names().contains(&checker.name()),
        )?;
        self.checkers.push(Arc::new(checker));
        Ok(())
    }

    /// Returns the system that a plan selects, or that its table `[definition]` describes.
    ///
    /// # Errors
    /// Returns an error if the system is unknown, or if its definition is invalid.
    pub fn system_of(&self, plan: &Plan) -> Result<Box<dyn System>, Error> {
        match definition_file::system_of(plan)? {
            Some(system) => Ok(Box::new(system)),
            None => self.system(&plan.system),
        }
    }

    /// Returns the system with this name, or the system in the definition file with this path.
    ///
    /// # Errors
    /// Returns [`ErrorKind::UnknownSystem`] with a list of the known names.
    pub fn system(&self, name: &str) -> Result<Box<dyn System>, Error> {
        let name = &system_name(name);
        if definition_file::is_path(name) {
            return Ok(Box::new(definition_file::read(name)?));
        }
        if let Some(protocol) = self.protocol(name) {
            return Ok(Box::new(BuiltinProtocolSystem(protocol)));
        }
        if let Some((_, create)) = self.systems.iter().find(|(known, _)| *known == name) {
            return Ok(create());
        }
        splitbrain_systems::find_system(name).ok_or_else(|| {
            let names: Vec<_> = self.systems().iter().map(|system| system.manifest().name).collect();
            let nearest = mistyped::nearest(name, names.clone());
            let guess = nearest.map_or(String::new(), |known| format!("did you mean '{known}'? "));
            let names = names.join(", ");
            let message = format!(
                "unknown system '{name}': {guess}for your own program, see `splitbrain init --help`\n  \
                 built-in systems: {names}"
            );
            Error::new(ErrorKind::UnknownSystem, message)
        })
    }

    /// Returns all systems. The built-in systems are first.
    pub fn systems(&self) -> Vec<Box<dyn System>> {
        let mut all = splitbrain_systems::all_systems();
        all.extend(
            self.protocols
                .iter()
                .map(|kind| Box::new(BuiltinProtocolSystem(*kind)) as Box<dyn System>),
        );
        all.extend(self.systems.iter().map(|(_, create)| create()));
        all
    }

    /// Returns the protocol of the system `name`. Only a system with a protocol can be simulated.
    pub fn protocol(&self, name: &str) -> Option<ProtocolKind> {
        let name = &system_name(name);
        protocols::find_protocol(name).or_else(|| self.protocols.iter().copied().find(|kind| kind.name() == name))
    }

    /// Returns the names of all checkers, in the order of their verdicts.
    pub fn checker_names(&self) -> Vec<&str> {
        let built_in = splitbrain_elections::checkers().map(|checker| checker.name);
        built_in.chain(self.checkers.iter().map(|own| own.name())).collect()
    }

    /// Returns the verdict of each checker that applies to a history.
    pub fn judge(&self, header: &Header, events: &[Event]) -> Vec<Verdict> {
        let mut verdicts = splitbrain_elections::judge(header, events);
        verdicts.extend(self.added_verdicts(header, events));
        verdicts
    }

    /// Returns the verdicts of the added checkers.
    pub(crate) fn added_verdicts(&self, header: &Header, events: &[Event]) -> Vec<Verdict> {
        let verdict = |checker: &Arc<dyn Checker>| Verdict {
            checker: checker.name().to_string(),
            ..checker.check(header, events)
        };
        let applicable = self.checkers.iter().filter(|checker| checker.applies_to(header));
        applicable.map(verdict).collect()
    }

    /// Returns the log lines that the report of a stored run highlights. A stored run is not trusted, so it cannot
    /// name a file.
    pub(crate) fn marked_lines(&self, plan: &Plan) -> &'static [&'static str] {
        let system = (!definition_file::is_path(&plan.system)).then(|| self.system_of(plan).ok());
        system.flatten().map_or(&[], |system| system.marked_lines(plan))
    }

    pub(crate) fn has_added_checkers(&self) -> bool {
        !self.checkers.is_empty()
    }

    pub(crate) fn has_additions(&self) -> bool {
        self.has_added_checkers() || !self.systems.is_empty() || !self.protocols.is_empty()
    }

    /// Returns an error if no checker has this name.
    pub(crate) fn validate_checker_name(&self, name: &str) -> Result<(), Error> {
        let names = self.checker_names();
        let unknown = || format!("unknown checker '{name}': {}", mistyped::expected(name, names.clone()));
        names
            .contains(&name)
            .then_some(())
            .ok_or_else(|| Error::usage_error(unknown()))
    }
}

/// Names become parts of file names.
fn check_name(what: &str, name: &str, is_used: bool) -> Result<(), Error> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let problem = if name.len() > 40 || !name.starts_with(char::is_lowercase) || !name.chars().all(is_allowed) {
        "expected 1 to 40 of a-z, 0-9 and '-', starting with a letter"
    } else if is_used {
        "the name is in use, so choose another one"
    } else {
        return Ok(());
    };
    Err(Error::usage_error(format!(
        "failed to register the {what} '{name}': {problem}"
    )))
}
