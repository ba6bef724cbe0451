//! An app's volumes as lines. Each line is an entry of the key `volumes`, such as `1Gi:/data`, or
//! of `container.volumes`. Only the reader of definitions decides what an entry means.

use super::field::set;
use serde_json::{Value, json};
use tepui_formats::short;

/// More than an app can have. Further entries are not converted between the two forms.
const CONVERTED_MAX: usize = 200;

const LONG: [&str; 2] = ["container", "volumes"];

fn entries(list: &Value) -> &[Value] {
    match list {
        Value::Null => &[],
        Value::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

pub(super) fn read(definition: &Value) -> String {
    let mut lines = Vec::new();
    let mut long = entries(&definition["container"]["volumes"]);
    while lines.len() < CONVERTED_MAX && !long.is_empty() {
        // A persistent volume at an absolute path has a second entry, which mounts it there.
        let mut counts = [2, 1].into_iter();
        let short = counts.find_map(|count| Some((shortened(long.get(..count)?)?, count)));
        let (text, count) = short.unwrap_or_else(|| (long[0].to_string(), 1));
        lines.push(text);
        long = &long[count..];
    }
    lines.extend(long.iter().map(Value::to_string));
    for entry in entries(&definition["volumes"]) {
        lines.push(match entry.as_str() {
            Some(text) => text.replace(['\r', '\n'], " "),
            None => entry.to_string(),
        });
    }
    lines.join("\n")
}

/// The line that means exactly the same as these entries of `container.volumes`, if there is one.
fn shortened(long: &[Value]) -> Option<String> {
    let first = long.first()?;
    let path = long.last()?["containerPath"].as_str()?;
    let text = match first["persistent"]["size"].as_u64() {
        Some(size) => format!("{size}MiB:{path}"),
        None if first["mode"] == "RO" => format!("{}:{path}:ro", first["hostPath"].as_str()?),
        None => format!("{}:{path}", first["hostPath"].as_str()?),
    };
    if text.contains(['\r', '\n']) || text.trim() != text {
        return None;
    }
    let meaning = |long: &[Value], short: &[&str]| {
        let container = json!({ "type": "MESOS", "volumes": long });
        let app = json!({ "id": "/a", "cmd": "x", "container": container, "volumes": short });
        tepui_formats::apps(&app).ok()
    };
    let is_same = meaning(long, &[])? == meaning(&[], &[&text])?;
    is_same.then_some(text)
}

/// Replaces all volumes of the app with those in `text`.
pub(super) fn write(definition: &mut Value, text: &str) {
    let mut long = Vec::new();
    let mut short = Vec::new();
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    for (index, entry) in lines.map(entry).enumerate() {
        if entry.get("containerPath").is_none() {
            short.push(entry);
            continue;
        }
        // The reader puts short entries last, but an app's volumes must keep their order.
        if !short.is_empty() && index < CONVERTED_MAX {
            lengthen(definition, &mut long, &mut short);
        }
        long.push(entry);
    }
    // Beside an image, a container's type has a default, which a volume must not change.
    let container = &definition["container"];
    if !long.is_empty() && container["type"].is_null() && container["docker"].is_null() {
        set(definition, &["container", "type"], json!("MESOS"));
    }
    set(definition, &LONG, long.into());
    set(definition, &["volumes"], short.into());
}

/// Moves the entries of `short` to `long`. Invalid ones stay, so that the preview reports them.
fn lengthen(definition: &mut Value, long: &mut Vec<Value>, short: &mut Vec<Value>) {
    let secrets = &definition["secrets"];
    let app = json!({ "container": { "volumes": long }, "volumes": short, "secrets": secrets });
    let expanded = short::expand(short::Kind::App, &app);
    if expanded.errors().next().is_some() || !expanded.ignored.is_empty() {
        return;
    }
    let mut app = expanded.definition;
    *long = entries(&app["container"]["volumes"]).to_vec();
    short.clear();
    set(definition, &["secrets"], app["secrets"].take());
}

/// Parses a line that starts with `{` as JSON or YAML. Any other line, and an invalid one, is a
/// string.
fn entry(line: &str) -> Value {
    if !line.starts_with('{') {
        return line.into();
    }
    if let Ok(entry) = serde_json::from_str(line) {
        return entry;
    }
    // The types of YAML's values depend on their place in a definition.
    let documents = tepui_documents::read_yaml(&format!("id: a\nvolumes:\n- {line}\n"));
    match documents.as_deref() {
        Ok([app]) => app["volumes"][0].clone(),
        _ => line.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_line_changes_only_its_own_volume() {
        let app = |size: u64| {
            json!({ "id": "/a", "cmd": "x", "container": { "type": "MESOS", "volumes": [
                { "containerPath": "data", "mode": "RW", "persistent": { "size": size } },
                { "containerPath": "/var/data", "mode": "RW", "hostPath": "data" },
                { "containerPath": "b", "mode": "RW", "persistent": { "size": 5, "type": "path" } },
                { "containerPath": "/etc/ssl", "mode": "RO", "hostPath": "/srv/ssl" },
            ] } })
        };
        let mut edited = app(10);
        let text = read(&edited);
        assert!(text.starts_with("10MiB:/var/data\n{"), "{text}");
        assert!(text.ends_with("}\n/srv/ssl:/etc/ssl:ro"), "{text}");
        write(&mut edited, &text.replace("10MiB", "1GiB"));
        let apps = |definition: &Value| tepui_formats::apps(definition).unwrap();
        assert_eq!(apps(&edited), apps(&app(1024)));
    }

    #[test]
    fn a_line_is_an_entry_of_a_file() {
        let mut app = json!({ "id": "/a" });
        write(
            &mut app,
            "{path: /key, secret: a/b, mode: 0440}\n mydata:/data \n{",
        );
        let file = json!({ "path": "/key", "secret": "a/b", "mode": "0440" });
        let volumes = json!([file, "mydata:/data", "{"]);
        assert_eq!(app, json!({ "id": "/a", "volumes": volumes }));
        assert!(read(&app).ends_with("}\nmydata:/data\n{"));
    }
}
