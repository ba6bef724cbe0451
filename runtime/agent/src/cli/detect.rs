//! Detects the host resources that the operator has not specified.

use rustix::thread::sched_getaffinity;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use tepui_core::resources::{Reservation, Resources, Role, written};
use tepui_isolation::cgroup::Bounds;
use tepui_mesos::convert::resources;
use tepui_mesos::{json, v1};
use tepui_process::cli::Failure;
use tepui_process::text_file;

/// How much memory is reserved for the host itself, as in Mesos. A host with less than 2 GiB
/// reserves half of its memory instead.
const MEMORY_KEPT_MB: u64 = 1_024;

/// How much of the disk is reserved for the host itself, as in Mesos. On a disk smaller than 10
/// GiB, half of the disk is reserved instead.
const DISK_KEPT_MB: u64 = 5 * 1_024;

/// Mesos' default range of ports for tasks.
pub const PORTS: RangeInclusive<u64> = 31_000..=32_000;

/// Formats the resources as Mesos logs them, with `(*)` after unreserved ones.
pub(super) fn text(resources: &Resources) -> String {
    let each = resources.iter().map(|one| match one.kind.reservations[..] {
        [] => format!("{}(*):{}", one.kind, one.value),
        _ => one.to_string(),
    });
    each.collect::<Vec<_>>().join("; ")
}

/// Parses `text` and detects the resources that it does not list. `text` is in one of Mesos'
/// formats: `cpus:4;mem:4096`, a JSON list, or `file://` and the path of a file in either format.
/// Resources without a role are reserved for `default_role`, unless that is `*`.
///
/// # Errors
/// If `text` is not a valid resource list.
pub fn resources(
    text: &str,
    default_role: &Role,
    work_dir: &Path,
    gpus: usize,
) -> Result<Resources, Failure> {
    let (mut resources, listed) = read(text, default_role)
        .and_then(|(resources, listed)| Ok((check(resources)?, listed)))
        .map_err(|error| Failure::usage(format!("--resources: {error}")))?;
    let bounds = Bounds::find();
    let found = [
        ("cpus", cpus(&bounds).to_string()),
        ("mem", memory_offered_mb(&bounds).to_string()),
        ("disk", disk_offered_mb(work_dir).to_string()),
        ("gpus", gpus.to_string()),
        ("ports", format!("[{}-{}]", PORTS.start(), PORTS.end())),
    ];
    for (name, value) in found {
        // Check the names: `cpus:0` counts as specified, although parsing drops empty resources.
        if listed.iter().any(|listed| listed == name) {
            continue;
        }
        let detected = Resources::parse(&format!("{name}:{value}"), default_role)
            .expect("a name and a number");
        for item in detected.iter() {
            resources
                .include(item)
                .map_err(|error| Failure::usage(format!("--resources: {error}")))?;
        }
    }
    Ok(resources)
}

/// Reads a list of resources. Also returns their names, including those of empty ones.
fn read(text: &str, default_role: &Role) -> Result<(Resources, Vec<String>), String> {
    let text = match text.trim().strip_prefix("file://") {
        Some(path) => text_file::read(path).map_err(|error| format!("{path}: {error}"))?,
        None => text.to_owned(),
    };
    if !text.trim_start().starts_with('[') {
        let text = written::in_mesos_form(&text);
        let items = text.split(';').map(str::trim);
        let names = items
            .map(|item| item.split([':', '(']).next().unwrap_or_default())
            .map(|name| name.trim().to_owned())
            .collect();
        let parsed = Resources::parse(&text, default_role);
        return Ok((parsed.map_err(|error| error.to_string())?, names));
    }
    let list: Vec<v1::Resource> =
        json::decode_list(text.as_bytes()).map_err(|error| error.to_string())?;
    let names = list
        .iter()
        .filter_map(|resource| resource.name.clone())
        .collect();
    let resources = resources::to_core(&list).map_err(|error| error.to_string())?;
    let reserved = resources.iter().cloned().map(|mut item| {
        if item.kind.reservations.is_empty() && !default_role.is_any() {
            let reservation = Reservation::fixed(default_role.clone());
            item.kind.reservations.push(reservation);
        }
        item
    });
    let reserved = Resources::new(reserved).map_err(|error| error.to_string())?;
    Ok((reserved, names))
}

/// Rejects fractional GPUs, and resources that only a framework or an operator can create.
fn check(resources: Resources) -> Result<Resources, String> {
    for item in resources.iter() {
        let kind = &item.kind;
        if kind.is_kept() || kind.revocable || kind.shared || kind.allocation.is_some() {
            return Err(format!(
                "{item}: an agent cannot start with volumes, and with dynamically reserved, \
                 allocated, revocable or shared resources"
            ));
        }
        let amount = item.value.scalar();
        if kind.name.as_ref() == "gpus" && amount.is_some_and(|gpus| gpus.milli() % 1_000 != 0) {
            return Err(format!("{item}: GPUs cannot be divided"));
        }
    }
    Ok(resources)
}

fn kept(total_mb: u64, kept_mb: u64) -> u64 {
    if total_mb < 2 * kept_mb {
        total_mb / 2
    } else {
        total_mb - kept_mb
    }
}

/// How many CPUs tasks may use: this process's CPU affinity, which its children inherit, capped by
/// the cgroup limit for all containers.
#[must_use]
pub fn cpus(bounds: &Bounds) -> f64 {
    // Avoid `available_parallelism`, which would also apply the CPU limit of the agent's own
    // systemd service.
    let usable = sched_getaffinity(None)
        .map(|cpus| cpus.count() as usize)
        .unwrap_or_else(|_| std::thread::available_parallelism().map_or(1, std::num::NonZero::get));
    let usable = usable as f64;
    bounds.cpus.map_or(usable, |cpus| cpus.min(usable))
}

/// How much of the host's memory tasks may use.
#[must_use]
pub fn memory_offered_mb(bounds: &Bounds) -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = line.and_then(|line| line.split_ascii_whitespace().next()?.parse::<u64>().ok());
    let bytes = kib.unwrap_or(0) << 10;
    let bytes = bounds.memory_bytes.map_or(bytes, |limit| limit.min(bytes));
    kept(bytes >> 20, MEMORY_KEPT_MB)
}

/// How much space tasks may use on the disk that contains `work_dir`.
#[must_use]
pub fn disk_offered_mb(work_dir: &Path) -> u64 {
    // `work_dir` may not exist yet. Then the nearest directory above it is used.
    let work_dir = std::path::absolute(work_dir).unwrap_or_else(|_| work_dir.to_owned());
    let existing = work_dir.ancestors().find(|path| path.exists());
    let sizes = existing.and_then(|path| rustix::fs::statvfs(path).ok());
    // Use the size of the disk, not its free space, which is different at each start: an agent
    // cannot continue with its tasks if its resources have changed.
    let total_mb = sizes.map_or(0, |sizes| sizes.f_blocks * sizes.f_frsize / (1 << 20));
    kept(total_mb, DISK_KEPT_MB)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detected(text: &str, role: &str) -> Result<String, String> {
        let role = Role::new(role).unwrap();
        let found = resources(text, &role, Path::new("/tmp"), 0);
        let text = found.map_err(|failure| failure.message)?.to_string();
        Ok(format!(";{text};"))
    }

    #[test]
    fn what_is_not_named_is_detected_and_what_is_named_stays() {
        let text = detected("cpus:0.5;ports:[1-2]", "*").unwrap();
        assert!(
            text.contains(";cpus:0.5;") && text.contains("[1-2]"),
            "{text}"
        );
        assert!(text.contains(";mem:") && text.contains(";disk:"), "{text}");
        let text = detected("cpus:0;mem(a):64", "*").unwrap();
        assert!(!text.contains("cpus") && !text.contains(";mem:"), "{text}");
        let text = detected("cpus:1;mem(a):64", "web").unwrap();
        assert!(
            text.contains("cpus(web):1") && text.contains("disk(web):"),
            "{text}"
        );
        assert!(text.contains("mem(a):64"), "{text}");
    }

    #[test]
    fn resources_can_be_a_list_in_json() {
        let list = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":2}},
            {"name":"mem","type":"SCALAR","scalar":{"value":64},
             "reservations":[{"type":"STATIC","role":"a"}]}]"#;
        let text = detected(list, "*").unwrap();
        assert!(
            text.contains(";cpus:2;") && text.contains(";mem(a):64;"),
            "{text}"
        );
        assert!(text.contains(";ports:"), "{text}");
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), list).unwrap();
        let address = format!("file://{}", file.path().display());
        assert_eq!(detected(&address, "*").unwrap(), text);
        assert!(detected(&address, "b").unwrap().contains("cpus(b):2"));
    }

    #[test]
    fn wrong_resources_are_errors_of_the_flag() {
        let dynamic = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":2},
            "reservations":[{"type":"DYNAMIC","role":"a"}]}]"#;
        let revocable = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":2},"revocable":{}}]"#;
        for text in [
            "cpus:x",
            "gpus:0.5",
            "[{}]",
            "file:///no/such",
            dynamic,
            revocable,
        ] {
            let error = detected(text, "*").unwrap_err();
            assert!(error.starts_with("--resources: "), "{text}: {error}");
        }
    }

    #[test]
    fn tasks_get_no_more_than_all_containers_may_use() {
        let bounds = Bounds {
            memory_bytes: Some(1 << 30),
            cpus: Some(0.5),
        };
        assert_eq!((cpus(&bounds), memory_offered_mb(&bounds)), (0.5, 512));
        assert!(cpus(&Bounds::default()) >= 1.0);
    }
}
