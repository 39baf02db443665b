//! Reads the variables of the tested program to which a URL refers, so that no plan needs their values.
use super::startup::Wait;
use anyhow::Result;
use splitbrain_drivers::{references, with_variables};
use std::collections::{BTreeMap, BTreeSet};

/// The variables that have a value.
#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// A variable `NAME_FILE` can name a file with the value, as in the official images of databases.
    pub async fn read(urls: impl IntoIterator<Item = &String>, wait: &Wait) -> Result<Variables> {
        let names: BTreeSet<_> = urls.into_iter().flat_map(|url| references(url)).collect();
        if names.is_empty() {
            return Ok(Variables::default());
        }
        let print = |name| format!(r#"printf '%s\0' "${{{name}:-${{{name}_FILE:+$(cat "${name}_FILE")}}}}";"#);
        let script: String = names.iter().map(print).collect();
        let output = wait.repeat("that reads the variables of the url", &script).await?;
        let values = names
            .into_iter()
            .zip(output.split('\0'))
            .filter(|(_, value)| !value.is_empty());
        Ok(Variables(
            values.map(|(name, value)| (name.into(), value.into())).collect(),
        ))
    }

    /// Returns `url` with the values of the variables.
    pub fn fill(&self, url: &str) -> Result<String, String> {
        let missing = |name| format!("the url in [deploy.client] needs the variable {name}, which this host lacks");
        with_variables(url, |name| self.0.get(name).cloned()).map_err(missing)
    }
}
