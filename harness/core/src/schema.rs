//! The JSON schema of a plan. The key tables of the manual come from it.
//!
//! The comment of a field is the text of its key, with links relative to `docs/reference`. The comment may end with
//! `Default: TEXT.` if the type does not show the default.
use crate::deploy::HoldsText;
use crate::environment::WriteBack;
use crate::fault::{FaultKind, Target};
use crate::plan::Written;
use crate::promise::Guarantee;
use crate::script::{Condition, Trigger};
use crate::{ClockOffset, HostRole, Name, Nanos};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};
use std::borrow::Cow;

const REFERENCE: &str = "#/$defs/";
const DURATION: &str = r"(0|\s*([0-9][0-9\s]*(\.[0-9\s]+)?[nuµmshdwMy][a-z]*\s*)+)";
const HOST: &str = "[a-z][a-z0-9-]{0,14}";

/// Returns the schema. Each table has an entry in `$defs`, named after its type in kebab case.
pub fn plan_schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().into_generator();
    // The tables of promises name this type for their keys.
    generator.subschema_for::<Guarantee>();
    let mut schema = generator.into_root_schema_for::<Written>().to_value();
    let root = schema.as_object_mut().expect("a plan is a table");
    root.insert("title".into(), "Splitbrain plan".into());
    let mut types = root["$defs"].as_object().cloned().unwrap_or_default();
    // Serde reads this key as an alias of `connection`.
    types["ScriptedFault"]["properties"]["requests"] = json!({
        "$ref": "#/$defs/Connection",
        "description": "`requests`: [requests that fail](#scriptconnection); a stored plan has this table under \
                        the key `connection`.",
    });
    // The schemas of results and histories refer to these entries.
    types.extend([
        ("Unsigned".into(), json!({"type": "integer", "minimum": 0})),
        ("Strings".into(), json!({"type": "array", "items": {"type": "string"}})),
        (
            "StringTable".into(),
            json!({"type": "object", "additionalProperties": {"type": "string"}}),
        ),
        (
            "Hosts".into(),
            json!({"type": "array", "items": {"$ref": "#/$defs/Host"}}),
        ),
    ]);
    root["$defs"] = types
        .into_iter()
        .map(|(name, schema)| (kebab_case(&name), schema))
        .collect::<Value>();
    simplify(&mut schema);
    schema
}

fn fault_families() -> String {
    let names: Vec<_> = FaultKind::families().map(FaultKind::name).collect();
    names.join("|")
}

fn kebab_case(name: &str) -> String {
    let words = name
        .chars()
        .flat_map(|c| c.is_uppercase().then_some('-').into_iter().chain(c.to_lowercase()));
    words.collect::<String>().trim_start_matches('-').to_string()
}

/// Removes `null`, which TOML lacks, and the line breaks of comments. Writes the names of types in kebab case.
fn simplify(value: &mut Value) {
    match value {
        Value::Array(list) => {
            list.retain(|item| *item != "null" && *item != json!({"type": "null"}));
            list.iter_mut().for_each(simplify);
        }
        Value::Object(schema) => {
            schema.retain(|key, value| !(value.is_null() || (key == "format" && value.is_string())));
            schema.values_mut().for_each(simplify);
            let only = |key| {
                schema
                    .get(key)?
                    .as_array()
                    .filter(|list| list.len() == 1)
                    .map(|list| list[0].clone())
            };
            let only_type = only("type");
            let only_schema = only("anyOf");
            schema.extend(only_type.map(|name| ("type".to_string(), name)));
            if let Some(Value::Object(inner)) = only_schema {
                schema.remove("anyOf");
                schema.extend(inner);
            }
        }
        Value::String(text) => {
            let name = text.strip_prefix(REFERENCE).map(kebab_case);
            *text = name.map_or_else(|| text.replace('\n', " "), |name| format!("{REFERENCE}{name}"));
        }
        _ => {}
    }
}

fn target() -> Schema {
    let roles = format!("({})", HostRole::ALL.map(HostRole::name).join("|"));
    let (forms, names): (Vec<_>, Vec<_>) = Target::TEXT_FORMS.split(", ").partition(|form| form.contains(':'));
    let pattern = |form: &str| {
        let known = form.replace("ROLE", &roles).replace("NAME", HOST).replace("HOST", HOST);
        // Any other word in capitals stands for any text.
        match known.split_once(char::is_uppercase) {
            Some((start, _)) => format!("{start}.+"),
            None => known,
        }
    };
    let forms = forms.into_iter().map(pattern).collect::<Vec<_>>().join("|");
    json_schema!({"type": "string", "anyOf": [{"enum": names}, {"pattern": format!("^({forms})$")}]})
}

/// Gives a schema to types that a plan contains as text.
macro_rules! text_schemas {
    ($($Type:ty as $name:literal: $schema:expr,)*) => {$(
        impl JsonSchema for $Type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                $schema
            }
        }
    )*};
}

fn text(pattern: &str) -> Schema {
    json_schema!({"type": "string", "pattern": format!("^{pattern}$")})
}

text_schemas! {
    Nanos as "Duration": text(DURATION),
    ClockOffset as "ClockOffset": text(&format!("[+-]?{DURATION}")),
    WriteBack as "WriteBack": text(&format!("(strict|{DURATION})")),
    Name as "Host": text(HOST),
    Target as "Target": target(),
    Condition as "Condition": json_schema!({
        "type": "string", "anyOf": [{"enum": Trigger::ALL.map(Trigger::name).to_vec()}, {"pattern": "^log:"}],
    }),
    HoldsText as "Holds":
        text(&format!(r"(always|never|unless (\s*({})\s*(,|$))+)", fault_families())),
}
