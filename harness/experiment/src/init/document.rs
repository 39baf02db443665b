//! Builds a TOML document with comments, from its top to its end.
use splitbrain_core::escape::escape_lines;
use toml::Value;
use toml_edit::{DocumentMut, Item, Key, Table};

#[derive(Default)]
pub(super) struct Document {
    root: DocumentMut,
    /// Path of the table that gets the next key.
    path: Vec<String>,
    tables: isize,
    /// Comments that precede the next key or table.
    comments: String,
}

impl Document {
    /// Adds one line. The text can come from a program.
    pub fn comment(&mut self, text: &str) {
        self.comments += &format!("# {}\n", escape_lines(text).replace('\n', " "));
    }

    pub fn empty_line(&mut self) {
        self.comments.push('\n');
    }

    /// Sets a key of the current table, on one line.
    pub fn set(&mut self, key: &str, value: &Value) {
        let mut key = Key::new(key);
        key.leaf_decor_mut().set_prefix(std::mem::take(&mut self.comments));
        self.table().insert_formatted(&key, Item::Value(inline(value)));
    }

    pub fn extend<'a>(&mut self, keys: impl IntoIterator<Item = (&'a String, &'a Value)>) {
        keys.into_iter().for_each(|(key, value)| self.set(key, value));
    }

    /// Begins the table with this path.
    pub fn begin(&mut self, path: &[&str]) {
        self.path = path.iter().map(|key| key.to_string()).collect();
        self.tables += 1;
        let position = self.tables;
        let before = std::mem::take(&mut self.comments) + "\n";
        let table = self.table();
        table.set_implicit(false);
        table.set_position(Some(position));
        table.decor_mut().set_prefix(before);
    }

    fn table(&mut self) -> &mut Table {
        self.path.iter().fold(self.root.as_table_mut(), |parent, name| {
            let mut new = Table::new();
            new.set_implicit(true);
            let item = parent.entry(name).or_insert(Item::Table(new));
            item.as_table_mut().expect("no key has the name of a table")
        })
    }

    pub fn into_text(mut self) -> String {
        self.root.set_trailing(self.comments);
        self.root.to_string()
    }
}

fn inline(value: &Value) -> toml_edit::Value {
    match value {
        Value::String(text) => text.into(),
        Value::Integer(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::Boolean(flag) => (*flag).into(),
        Value::Datetime(time) => (*time).into(),
        Value::Array(items) => items.iter().map(inline).collect(),
        Value::Table(keys) => keys.iter().map(|(key, value)| (key, inline(value))).collect(),
    }
}
