//! Writes the options of a container, each in one canonical form.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::Serialize;
use serde_json::{Value, json};
use tepui_workload::{ConfigFile, ExtraHost, Tmpfs, Ulimit};

pub(super) fn as_it_is(value: &impl Serialize) -> Value {
    json!(value)
}

pub(super) fn entrypoint(words: &Option<Vec<String>>) -> Value {
    match words.as_deref() {
        // Clients drop empty lists, which would bring the image's entry point back.
        Some([]) => json!([""]),
        words => json!(words),
    }
}

pub(super) fn directories(all: &BTreeMap<String, Tmpfs>) -> Value {
    all.iter().map(directory).collect()
}

pub(super) fn ulimits(all: &BTreeMap<String, Ulimit>) -> Value {
    let named = all.iter().map(|(name, limit)| (name, ulimit(*limit)));
    named.collect()
}

pub(super) fn extra_hosts(all: &[ExtraHost]) -> Value {
    let host = |ExtraHost { name, address }: &ExtraHost| format!("{name}={address}");
    all.iter().map(host).collect()
}

pub(super) fn files(all: &BTreeMap<String, ConfigFile>) -> Value {
    all.iter().map(file).collect()
}

fn directory((path, tmpfs): (&String, &Tmpfs)) -> String {
    let Tmpfs {
        size_mib,
        mode,
        allows_exec,
    } = *tmpfs;
    let mut options = Vec::new();
    options.extend(size_mib.map(|mib| format!("size={mib}m")));
    options.extend(mode.map(|mode| format!("mode={mode:o}")));
    options.extend(allows_exec.then(|| String::from("exec")));
    if options.is_empty() {
        path.clone()
    } else {
        format!("{path}:{}", options.join(","))
    }
}

fn ulimit(Ulimit { soft, hard }: Ulimit) -> Value {
    let value = |limit: Option<u64>| limit.map_or(json!(-1), Value::from);
    if soft == hard {
        value(soft)
    } else {
        json!({ "soft": value(soft), "hard": value(hard) })
    }
}

fn file((path, file): (&String, &ConfigFile)) -> Value {
    let ConfigFile {
        content,
        owner,
        mode,
    } = file;
    let mut shown = json!({ "path": path, "content": content });
    if let Some(owner) = owner {
        shown["owner"] = json!(owner);
    }
    if let Some(mode) = mode {
        shown["mode"] = json!(format!("{mode:04o}"));
    }
    shown
}
