//! Turns responses into sets of lines, called facts. A response is compatible with that of a frozen
//! release if it contains all the frozen facts, so additions are allowed.

use serde_json::Value;
use std::collections::BTreeSet;

pub type Facts = BTreeSet<String>;

/// The type recorded for a field that is `null`. A later release may give that field any type.
const ANY: &str = ": any";

/// Parts of the frozen facts that no longer hold. The changelog has the upgrade step for each.
const CHANGED: [&str; 11] = [
    "--defaults VALUE",
    "--containerizers VALUE default:",
    "--ip VALUE default: :: if the cluster",
    "order VALUE default: random",
    "master --agent_ping_timeout VALUE default:",
    "master --secret_history VALUE default:",
    "service --keep_volumes VALUE default:",
    "service --reclaim_volumes VALUE default:",
    "service --require_balance_permission VALUE default:",
    ".reclaimsEarly = true",
    ".expiresOwn",
];

/// The frozen facts that are missing from the current ones.
pub fn missing<'a>(frozen: &'a Facts, current: &Facts) -> Vec<&'a str> {
    let holds = |fact: &str| match fact.strip_suffix(ANY) {
        Some(path) => {
            let path = format!("{path}: ");
            current.iter().any(|other| other.starts_with(&path))
        }
        None => current.contains(fact),
    };
    let all = frozen.iter().map(String::as_str);
    let is_changed = |fact: &str| CHANGED.iter().any(|part| fact.contains(part));
    all.filter(|fact| !holds(fact) && !is_changed(fact))
        .collect()
}

/// Adds a fact with the path and the type of each field in `value` to `facts`, such as `.apps[].id:
/// string`.
pub fn fields(path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Null => ANY,
        Value::Bool(_) => ": boolean",
        Value::Number(_) => ": number",
        Value::String(_) => ": string",
        Value::Array(items) => {
            let path = format!("{path}[]");
            items.iter().for_each(|item| fields(&path, item, facts));
            ": array"
        }
        Value::Object(entries) => {
            for (key, value) in entries {
                fields(&format!("{path}.{key}"), value, facts);
            }
            ": object"
        }
    };
    facts.insert(format!("{path}{kind}"));
}

/// Adds the path and the value of each field: `.apps["/web"].cpus = 0.1`.
pub fn values(path: &str, value: &Value, facts: &mut Facts) {
    match value {
        Value::Null => {}
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                // Identify list items by name where possible, so that reordering them or adding
                // others is compatible.
                let name = ["id", "name", "role"].iter().find_map(|key| item.get(key));
                let name = name.map_or_else(|| index.to_string(), Value::to_string);
                values(&format!("{path}[{name}]"), item, facts);
            }
        }
        Value::Object(entries) => {
            for (key, value) in entries {
                values(&format!("{path}.{key}"), value, facts);
            }
        }
        _ => drop(facts.insert(format!("{path} = {value}"))),
    }
}

/// The name at the start of each line: those of environment variables, or of Prometheus' metrics.
pub fn names(text: &str) -> Facts {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let names = lines.filter_map(|line| line.split(['=', '{', ' ']).next());
    names.map(str::to_owned).collect()
}

/// Adds the flags in the `--help` of `command`, with their variables, defaults and possible values.
/// Returns its subcommands.
pub fn help(command: &str, text: &str, facts: &mut Facts) -> Vec<String> {
    let mut section = "";
    let mut subcommands = Vec::new();
    // The program's own help lists its commands under several headings.
    let is_group = |heading| command == "tepui" && !["Options:", "Exit codes:"].contains(&heading);
    // Each flag with its description, which may have several lines.
    let mut flags: Vec<(&str, String)> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        let content = line.trim_start();
        let indent = line.len() - content.len();
        if indent == 0 {
            section = line;
        } else if section == "Commands:" || is_group(section) {
            let name = content.split(' ').next().unwrap();
            subcommands.extend((indent == 2 && name != "help").then(|| name.to_owned()));
        } else if indent <= 6 && content.starts_with('-') {
            let (head, description) = content.split_once("  ").unwrap_or((content, ""));
            flags.push((head, description.to_owned()));
        } else if let Some((_, description)) = flags.last_mut() {
            description.extend([" ", content]);
        }
    }
    facts.insert(command.to_owned());
    for (head, description) in flags {
        let words = head.split([' ', ',', '[', '=']);
        let value = if head.contains('<') { " VALUE" } else { "" };
        // The help shows one of the two spellings that each flag has.
        let spellings = |name: &str| match name.strip_prefix("--") {
            Some(long) => [name.to_owned(), format!("--{}", long.replace('-', "_"))],
            None => [name.to_owned(), name.to_owned()],
        };
        for name in words
            .filter(|word| word.starts_with('-'))
            .flat_map(spellings)
        {
            let flag = format!("{command} {name}{value}");
            facts.extend(notes(&description).map(|note| format!("{flag} {note}")));
            facts.insert(flag);
        }
    }
    subcommands
}

/// Extracts the notes that clap appends in brackets to a flag's help text: its environment
/// variable, its possible values and its default.
fn notes(description: &str) -> impl Iterator<Item = String> {
    let brackets = description.split('[').skip(1);
    let notes = brackets.filter_map(|rest| rest.split_once(']')?.0.split_once(": "));
    notes.flat_map(|(label, text)| {
        let items = match label {
            "env" => text.split('=').take(1).collect(),
            "possible values" => text.split(", ").collect(),
            // Skip a default that contains spaces. It is a description, which may be reworded.
            "default" if !text.contains(' ') => vec![text],
            _ => Vec::new(),
        };
        items
            .into_iter()
            .map(move |item| format!("{label}: {item}"))
    })
}

#[test]
fn additions_pass_and_removals_and_changes_do_not() {
    use serde_json::json;
    let lost = |collect: fn(&str, &Value, &mut Facts), current: Value| {
        let mut old = Facts::new();
        let mut new = Facts::new();
        collect("", &json!([{"id": "a", "cpus": 1, "user": null}]), &mut old);
        collect("", &current, &mut new);
        missing(&old, &new).join("; ")
    };
    let more = json!([{"id": "b"}, {"id": "a", "cpus": 1, "user": "u", "mem": 2}]);
    assert_eq!(lost(fields, more.clone()), "");
    assert_eq!(lost(values, more), "");
    let changed = json!([{"id": "a", "cpus": "1"}]);
    assert_eq!(
        lost(fields, changed.clone()),
        "[].cpus: number; [].user: any"
    );
    assert_eq!(lost(values, changed), r#"["a"].cpus = 1"#);
}

#[test]
fn a_help_text_is_read_in_both_layouts() {
    let text = "Usage: x\n\nCommands:\n  run   Runs\n        more\n  help  Helps\n\nOptions:\n  \
                -y, --yes  Agrees [env: YES=]\n      --port <PORT>\n          Where\n\n          \
                [default:\n          80]\n";
    let mut facts = Facts::new();
    assert_eq!(help("x", text, &mut facts), ["run"]);
    let expected = "x|x --port VALUE|x --port VALUE default: 80|x --yes|x --yes env: YES|x -y|\
                    x -y env: YES";
    assert_eq!(Vec::from_iter(facts).join("|"), expected);
}
