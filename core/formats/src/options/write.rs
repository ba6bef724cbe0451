//! Writes the options of a container, each in one canonical form.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::{Value, json};
use tepui_workload::{ConfigFile, ContainerOptions, ExtraHost, Tmpfs, Ulimit};

/// The keys and values of the options that are set.
pub(crate) fn keys(options: &ContainerOptions) -> BTreeMap<&'static str, Value> {
    let ContainerOptions {
        entrypoint,
        command,
        workdir,
        tmpfs,
        read_only,
        ulimits,
        cap_add,
        cap_drop,
        stop_signal,
        hostname,
        extra_hosts,
        files,
        enforces_volume_size,
        sealed,
    } = options;
    let entrypoint = match entrypoint.as_deref() {
        // Clients drop empty lists, which would bring the image's entry point back.
        Some([]) => json!([""]),
        words => json!(words),
    };
    let ulimits = ulimits
        .iter()
        .map(|(name, limit)| (name.clone(), ulimit(*limit)));
    let host = |ExtraHost { name, address }: &ExtraHost| format!("{name}={address}");
    let mut all = BTreeMap::from([
        ("entrypoint", entrypoint),
        ("command", json!(command)),
        ("workdir", json!(workdir)),
        ("tmpfs", Value::from_iter(tmpfs.iter().map(directory))),
        ("readOnly", json!(read_only)),
        ("ulimits", Value::Object(ulimits.collect())),
        ("capAdd", json!(cap_add)),
        ("capDrop", json!(cap_drop)),
        ("stopSignal", json!(stop_signal)),
        ("hostname", json!(hostname)),
        ("extraHosts", Value::from_iter(extra_hosts.iter().map(host))),
        ("files", Value::from_iter(files.iter().map(file))),
        ("enforceVolumeSize", json!(enforces_volume_size)),
        ("sealed", json!(sealed)),
    ]);
    all.retain(|_, value| !crate::short::is_blank(value) && *value != false);
    all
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
