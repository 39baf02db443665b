//! Judges the real histories in `tests/histories`, and compares each result with its line in `expected.txt`.
//!
//! A line has the name of a history, its verdict, its findings, its causes and its figures. The indented notes below it
//! say what the data of the program shows. `UPDATE=1` accepts the new lines, and keeps the notes.
use crate::common::Bench;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Style, Width};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories");
const EXTENSION: &str = ".jsonl.zst";
const SEPARATOR: &str = " || ";
/// Parts of the names of figures that repeat another one, or that describe the machine.
const MINOR_FIGURES: [&str; 5] = [" p50", " p90", "(fault ", "scheduling delay", "TTL or"];

/// The result of `check` for each history.
pub static RESULTS: LazyLock<BTreeMap<String, Value>> = LazyLock::new(|| {
    let files = fs::read_dir(FOLDER).unwrap();
    let files = files.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names: Vec<_> = files
        .filter_map(|file| Some(file.strip_suffix(EXTENSION)?.to_string()))
        .collect();
    let check = |name: &String| {
        let bench = Bench::new();
        let mut command = bench.command("check --json");
        let output = command.arg(format!("{FOLDER}/{name}{EXTENSION}")).output().unwrap();
        let fail = |_| panic!("{name}: {}", String::from_utf8_lossy(&output.stderr));
        (
            name.clone(),
            serde_json::from_slice(&output.stdout).unwrap_or_else(fail),
        )
    };
    std::thread::scope(|scope| {
        let parts = names.chunks(names.len().div_ceil(4));
        let threads: Vec<_> = parts
            .map(|part| scope.spawn(move || part.iter().map(check).collect::<Vec<_>>()))
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
});

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap()
}

/// Returns the fields of the line of one result.
fn fields(result: &Value) -> Vec<String> {
    let verdicts = list(result, "verdicts");
    let mut fields = vec![text(result, "validity").to_string()];
    for finding in list(result, "findings") {
        let [severity, guarantee, title] = ["severity", "guarantee", "title"].map(|key| text(finding, key));
        fields.push(format!("{severity} of {guarantee}: {title}"));
    }
    for verdict in verdicts {
        let [checker, validity, summary] = ["checker", "validity", "summary"].map(|key| text(verdict, key));
        match validity {
            "valid" => {}
            "unknown" => fields.push(format!("{checker} is unknown: {summary}")),
            _ => fields.push(format!("{checker} is {validity} ({})", verdict["total"])),
        }
    }
    for cause in list(result, "causes") {
        let [kind, name, evidence, remedy] = ["kind", "name", "evidence", "remedy"].map(|key| text(cause, key));
        fields.extend([format!("{kind} {name}: {evidence}"), format!("remedy: {remedy}")]);
    }
    for figure in verdicts.iter().flat_map(|verdict| list(verdict, "figures")) {
        let name = text(figure, "name");
        let value = figure["value"].as_f64().unwrap();
        if !MINOR_FIGURES.iter().any(|part| name.contains(part)) {
            let rounded = (value * 10.0).round() / 10.0;
            fields.push(format!("{name} = {rounded}{}", text(figure, "unit")));
        }
    }
    fields
}

#[derive(Default)]
struct Entry<'a> {
    fields: Vec<&'a str>,
    notes: String,
}

fn parse(file: &str) -> BTreeMap<&str, Entry<'_>> {
    let mut entries = Vec::<(&str, Entry)>::new();
    for line in file.lines() {
        if line.starts_with(' ') {
            entries.last_mut().unwrap().1.notes += &format!("{line}\n");
        } else if let Some((name, fields)) = line.split_once(SEPARATOR) {
            let fields = fields.split(SEPARATOR).collect();
            entries.push((
                name,
                Entry {
                    fields,
                    notes: String::new(),
                },
            ));
        }
    }
    entries.into_iter().collect()
}

#[test]
fn each_history_has_its_accepted_result() {
    let path = format!("{FOLDER}/expected.txt");
    let accepted = fs::read_to_string(&path).unwrap();
    let mut entries = parse(&accepted);
    let mut file = String::new();
    let mut table = Builder::new();
    table.push_record(["history", "accepted", "now", "notes"]);
    for (name, result) in RESULTS.iter() {
        let Entry { fields: old, notes } = entries.remove(&**name).unwrap_or_default();
        let new = fields(result);
        let new: Vec<_> = new.iter().map(String::as_str).collect();
        file += &format!("{name}{SEPARATOR}{}\n{notes}\n", new.join(SEPARATOR));
        let only_in = |own: &[&str], other: &[&str]| {
            let fields = own.iter().copied().filter(|field| !other.contains(field));
            fields.collect::<Vec<_>>().join("\n")
        };
        if old != new {
            table.push_record([name, &only_in(&old, &new), &only_in(&new, &old), notes.trim()]);
        }
    }
    for (name, entry) in &entries {
        table.push_record([name, entry.fields[0], "no history", entry.notes.trim()]);
    }
    let changes = table.count_records() - 1;
    let mut table = table.build();
    table.with(Style::modern());
    table.modify(Columns::new(1..), Width::wrap(45).keep_words(true));
    println!("{table}");
    if std::env::var_os("UPDATE").is_some() {
        return fs::write(&path, file.trim_end().to_string() + "\n").unwrap();
    }
    assert!(
        changes == 0,
        "{changes} of {} results have changed: compare each with its notes, and accept them with UPDATE=1",
        RESULTS.len()
    );
}

#[test]
fn a_read_of_an_old_value_is_drawn() {
    let bench = Bench::new();
    let mut check = bench.command("check");
    let output = check.arg(format!("{FOLDER}/case.own-election.old-value{EXTENSION}"));
    let out = String::from_utf8(output.output().unwrap().stdout).unwrap();
    let places = [" the value A", " the value B", "returns the old value A"].map(|text| out.find(text));
    assert!(places[0].is_some() && places.is_sorted(), "{out}");
    assert!(!out.contains("0 stale reads"), "{out}");
}
