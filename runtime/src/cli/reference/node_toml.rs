//! Generates `node-toml.md`.

use super::{check_page, default_value, description};
use crate::cli::host::config::{self, AUTOMATIC, Role};
use clap::Arg;
use std::collections::BTreeMap;
use std::fmt::Write;
use toml::Value;

/// Example values for the flags that have no default to show, as lines of `KEY VALUE`.
const EXAMPLES: &str = include_str!("node_toml.txt");

/// The examples of these flags are valid only on a host that has their devices.
const NEED_DEVICES: [&str; 2] = ["allowed_devices", "nvidia_gpu_devices"];

const INTRODUCTION: &str = r#"# node.toml

<!-- Generated from the flags and from runtime/src/cli/reference. Do not edit. -->

`node.toml` is the configuration file of a host. `tepui init` and `tepui join` write it to the
host's work directory, which is `/var/lib/tepui/node` with the package. Each table is a component
that the host runs, and each key is a flag of that component.

```toml
ip = "10.0.0.1"

[master]

[agent]
resources = "cpus:4;mem:8192"
```

A host can run a [master](#master), an [agent](#agent), and the schedulers [service](#service) for
apps and [cron](#cron) for jobs. To apply a change, run
`tepui join && systemctl restart tepui.target && tepui join`. The first `tepui join` validates the
file, because a typo would stop all components. Tasks keep running.
Without the package, run `tepui start` again. A list of values can be written as a TOML
array.

## ip

The address at which other hosts reach this one. It is required, and stands above all tables.

```toml
ip = "10.0.0.1"
```
"#;

fn example(flag: &Arg, key: &str) -> Option<String> {
    for line in EXAMPLES.lines() {
        if let Some((listed, value)) = line.split_once(' ')
            && listed == key
        {
            return Some(value.to_owned());
        }
    }
    if !flag.get_action().takes_values() {
        return Some(String::from("true"));
    }
    let first_choice = flag.get_possible_values().into_iter().next();
    default_value(flag).or(first_choice.map(|choice| choice.get_name().to_owned()))
}

/// Converts a flag's value to a TOML value. Integers and booleans get their own types, so that they
/// are written without quotes.
fn as_toml(value: &str) -> Value {
    if let Ok(number) = value.parse::<i64>() {
        Value::from(number)
    } else if let Ok(flag) = value.parse::<bool>() {
        Value::from(flag)
    } else {
        Value::from(value)
    }
}

#[test]
fn the_reference_of_node_toml_is_up_to_date() {
    let mut text = String::from(INTRODUCTION);
    let mut problems = Vec::new();
    // For each key with its description, the first table that has it.
    let mut described = BTreeMap::new();
    for role in Role::ALL {
        let table = role.name();
        let command = role.command();
        let mut built = command.clone();
        built.build();
        let _ = writeln!(text, "\n## {table}");
        for flag in built.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let Some(key) = flag.get_long() else { continue };
            if key == "help" || AUTOMATIC.contains(&key) {
                continue;
            }
            let Some(value) = example(flag, key) else {
                problems.push(format!("node_toml.txt has no example of {key}"));
                continue;
            };
            if !NEED_DEVICES.contains(&key) {
                problems.extend(config::check(&command, key, &value).err());
            }
            let description = description(flag);
            let _ = writeln!(text, "\n### {table}.{key}\n");
            let first = described.entry((key.to_owned(), description.clone()));
            let first = *first.or_insert(table);
            if first == table {
                let _ = writeln!(
                    text,
                    "{description}\n\nExample: `{key} = {}`",
                    as_toml(&value)
                );
            } else {
                let _ = writeln!(text, "As [`{first}.{key}`](#{first}{key}).");
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    check_page("node-toml.md", &text);
}
