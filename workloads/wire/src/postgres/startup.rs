//! Reads the parameters in the first message of a connection.

use crate::cursor::Cursor;
use crate::line::database;
use crate::sql::Level;

const ISOLATION: &str = "default_transaction_isolation";

pub struct Startup<'a>(pub &'a [u8]);

impl<'a> Startup<'a> {
    fn get(&self, wanted: &str) -> Option<&'a [u8]> {
        let mut rest = Cursor(self.0);
        let parameters = std::iter::from_fn(|| Some((rest.text().ok()?, rest.text().ok()?)));
        let (_, value) = parameters.filter(|(name, _)| *name == wanted.as_bytes()).last()?;
        Some(value).filter(|value| !value.is_empty())
    }

    pub fn database(&self) -> Option<String> {
        database(self.get("database").or(self.get("user"))?)
    }

    /// `options` has the arguments of a server, such as `-c name=value`. A backslash escapes a space.
    pub fn level(&self) -> Option<Level> {
        let in_options = || {
            let options = String::from_utf8_lossy(self.get("options")?).to_ascii_lowercase();
            let options = options.replace("\\ ", "").replace('-', "_");
            let (_, rest) = options.rsplit_once(ISOLATION)?;
            Level::of(rest.split_whitespace().next()?.as_bytes())
        };
        self.get(ISOLATION).map_or_else(in_options, Level::of)
    }
}
