//! Generates `schema.json` and `sim/docs/keys.md` from the types of this package and their doc
//! comments.

pub(crate) mod forms;
mod page;

use crate::Scenario;
use schemars::generate::SchemaSettings;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::path::Path;
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use tepui_core::{agent, executor, scheduler};
use tepui_core_master as master;
use tepui_core_master::log;
use tepui_frameworks::{batch, service};

/// Structs that have one key for each variant of an enum, each with the source file of that enum.
/// The doc comments of the variants describe the keys.
const EXPLAINED_IN: [(&str, &str); 4] = [
    ("StepEntry", include_str!("../step.rs")),
    ("MastersEntry", include_str!("../masters.rs")),
    ("OperatorEntry", include_str!("../operator.rs")),
    ("PartitionEntry", include_str!("../partition.rs")),
];

fn schema() -> Value {
    // Draft 7 of JSON Schema has the best support in editors.
    let generator = SchemaSettings::draft07().into_generator();
    let mut schema = generator.into_root_schema_for::<Scenario>().to_value();
    let types = &mut schema["definitions"];
    for (name, source) in EXPLAINED_IN {
        let keys = types[name]["properties"].as_object_mut().expect(name);
        for (key, value) in keys {
            if value.get("description").is_none() {
                value["description"] = comment_of(key, source).into();
            }
        }
    }
    let constant = json!({
        "description": "A duration alone is a constant latency.",
        "allOf": [{ "$ref": "#/definitions/Duration" }],
    });
    let latencies = types["Latency"]["oneOf"].as_array_mut().unwrap();
    latencies.push(constant);
    add_settings(types);
    add_aliases(types);
    tidy(&mut schema);
    schema
}

/// Adds the `serde` aliases, which `schemars` omits, so that editors accept them.
fn add_aliases(types: &mut Value) {
    let keys = &mut types["Expect"]["properties"];
    keys["must_be_ready"] = keys["serving"].clone();
    keys["must_be_ready"]["description"] = "An alias of `serving`.".into();
    let releases = types["Release"]["oneOf"].as_array_mut().unwrap();
    for (alias, name) in [("current", "present"), ("previous", "former")] {
        let description = format!("An alias of `{name}`.");
        releases.push(json!({ "type": "string", "const": alias, "description": description }));
    }
}

/// Finds the doc comment of the enum variant or field in `source` that corresponds to `key`.
fn comment_of(key: &str, source: &str) -> String {
    let name = key.replace('_', "");
    let mut comment = Vec::new();
    for line in source.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
            continue;
        }
        let mut words = line.trim_start_matches("pub ").split(['(', ',', ':']);
        if words
            .next()
            .is_some_and(|word| word.eq_ignore_ascii_case(&name))
            && !comment.is_empty()
        {
            return comment.join(" ");
        }
        comment.clear();
    }
    panic!("the key `{key}` needs a comment");
}

/// Adds the core's settings to the schema, for the keys whose Rust type is the untyped `Settings`.
fn add_settings(types: &mut Value) {
    let id = MasterId(1);
    let address = format!("{id}:5050");
    let masters = vec![MasterInfo { id, address }];
    let master = master::Config::new(id, masters.clone()).unwrap();
    types["MasterSettings"] = settings(&master);
    types["LogSettings"] = settings(&log::Config::new(id, masters).unwrap());
    types["MasterSettings"]["properties"]["log"] = json!({ "$ref": "#/definitions/LogSettings" });
    types["AgentSettings"] = settings(&agent::Config::default());
    types["ExecutorSettings"] = settings(&executor::Config::default());
    types["SchedulerSettings"] = settings(&scheduler::Config::default());
    types["ServiceSettings"] = settings(&service::Config::default());
    types["BatchSettings"] = settings(&batch::Config::default());
    for (owners, key, names) in [
        ("Cluster Variant", "master", "Master Log"),
        ("Cluster Variant", "agent", "Agent"),
        ("Cluster", "executor", "Executor"),
        (
            "Cluster Variant FrameworkSettings",
            "scheduler",
            "Scheduler",
        ),
        ("Variant", "service", "Service"),
        ("Variant", "batch", "Batch"),
        ("Service", "settings", "Service"),
        ("Batch", "settings", "Batch"),
    ] {
        let link = |name| json!({ "$ref": format!("#/definitions/{name}Settings") });
        let links: Vec<Value> = names.split(' ').map(link).collect();
        for owner in owners.split(' ') {
            let place = &mut types[owner]["properties"][key];
            assert!(place.is_object(), "{owner} has no key {key}");
            *place = json!({ "description": place["description"], "anyOf": links });
        }
    }
}

fn settings(config: &impl Serialize) -> Value {
    setting(serde_json::to_value(config).unwrap())
}

fn setting(default: Value) -> Value {
    let Value::Object(fields) = default else {
        return json!({ "default": default });
    };
    let value = Value::Object(fields.clone());
    if let Ok(duration) = serde_json::from_value(value) {
        return json!({ "default": crate::units::show_duration(duration) });
    }
    let fields = fields
        .into_iter()
        // A scenario cannot set a list, and `me` differs from master to master.
        .filter(|(name, value)| !value.is_array() && name != "me")
        .map(|(name, value)| (name, setting(value)));
    json!({ "properties": Map::from_iter(fields), "additionalProperties": false })
}

/// Converts the doc comments in the schema to single lines, without links to Rust items.
fn tidy(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(tidy),
        Value::Object(fields) => {
            if let Some(Value::String(text)) = fields.get_mut("description") {
                *text = (text.replace('\n', " ").replace("[`", "`")).replace("`]", "`");
            }
            fields.values_mut().for_each(tidy);
        }
        _ => {}
    }
}

#[test]
fn the_schema_and_the_reference_have_every_key() {
    let schema = schema();
    let text = serde_json::to_string_pretty(&schema).unwrap() + "\n";
    for (name, text) in [
        ("schema.json", text),
        ("../docs/keys.md", page::of(&schema)),
    ] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
        if std::env::var_os("TEPUI_REWRITE").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert!(
            std::fs::read_to_string(&path).is_ok_and(|found| found == text),
            "{name} is outdated: run `TEPUI_REWRITE=1 cargo test -p tepui-scenario reference`"
        );
    }
}
