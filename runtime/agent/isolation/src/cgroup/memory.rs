//! Sets memory limits, and describes the failure of a container that has reached its limit.

use super::directory::{Directory, LEAF, names};
use super::files::{number, numbers, try_write, write, write_if_exists};
use super::hierarchy::Version;
use super::limits::Limits;
use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// The smallest memory limit that is applied to a container, as in Mesos. Many programs cannot even
/// start with less.
const BYTES_MIN: u64 = 32 << 20;

/// How far below its limit a container may run out of memory, because the kernel reserves memory in
/// batches.
const ALMOST_BYTES: u64 = 2 << 20;

/// The file with the amount of memory that the kernel reclaims last, on cgroup v2.
const LOW: &str = "memory.low";

/// Why the kernel killed processes of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limitation {
    /// The message for the task's status, in Mesos' words, with statistics.
    pub message: String,
    /// The container's peak memory usage. The task's status reports it as the limited resource
    /// `mem`.
    pub memory_bytes: u64,
    /// Whether the container reached its own limit. Otherwise memory ran out outside of it.
    pub is_own: bool,
}

/// Sets the memory limits of a directory. As in Mesos, later changes only raise the hard limit,
/// because a container that already exceeds a lower one would be killed.
pub(crate) fn apply(directory: &Directory, limits: &Limits, is_new: bool) -> Result<(), String> {
    let request = limits.memory_bytes.max(BYTES_MIN);
    let most = limits.memory_max_bytes.map(|most| most.max(BYTES_MIN));
    match directory.version {
        Version::One => apply_1(&directory.path, request, most, is_new),
        Version::Two => apply_2(&directory.path, request, most, is_new),
    }
}

fn apply_1(directory: &Path, request: u64, most: Option<u64>, is_new: bool) -> Result<(), String> {
    let path = |name| directory.join(name);
    write(&path("memory.soft_limit_in_bytes"), &request.to_string())?;
    let limit = path("memory.limit_in_bytes");
    // This file limits memory plus swap. It is missing if the kernel does not account for swap.
    let with_swap = path("memory.memsw.limit_in_bytes");
    let text = most.map_or(String::from("-1"), |most| most.to_string());
    if is_new {
        // Ignore errors: old kernels refuse to set the swappiness of nested cgroups, and the memory
        // limit applies regardless.
        let _ = try_write(&path("memory.swappiness"), "0");
        // The order matters: the kernel never lets the limit on memory plus swap be lower than the
        // memory limit.
        write(&limit, &text)?;
        write_if_exists(&with_swap, &text)
    } else if is_raised(&limit, most) {
        write_if_exists(&with_swap, &text)?;
        write(&limit, &text)
    } else {
        Ok(())
    }
}

fn apply_2(directory: &Path, request: u64, most: Option<u64>, is_new: bool) -> Result<(), String> {
    let path = |name| directory.join(name);
    // Protect the requested memory from reclaim only if the container's limit is higher than its
    // request. If all of a host's memory were protected, the kernel could not reclaim any.
    let exceeds = most.is_none_or(|most| most > request);
    let protected = if exceeds { request } else { 0 };
    if protected > 0 || !is_new {
        protect(directory, protected)?;
    }
    if is_new {
        write_if_exists(&path("memory.swap.max"), "0")?;
        write_if_exists(&path("memory.oom.group"), "1")?;
    }
    let limit = path("memory.max");
    if is_new || is_raised(&limit, most) {
        write(
            &limit,
            &most.map_or(String::from("max"), |most| most.to_string()),
        )?;
    }
    Ok(())
}

/// Protects this much of a container's memory from reclaim. The kernel limits a cgroup's protection
/// to that of its parent, so each level down to the leaf with the processes needs a value.
fn protect(directory: &Path, bytes: u64) -> Result<(), String> {
    let low = directory.join(LOW);
    if number(&low) == Some(bytes) {
        return Ok(());
    }
    write(&low, &bytes.to_string())?;
    // The leaf has this file only while the container has nested ones with limits of their own.
    write_if_exists(&directory.join(LEAF).join(LOW), &bytes.to_string())?;
    update_parent(directory);
    Ok(())
}

/// Gives the leaf of a container the container's protection, once the leaf has its own controller.
pub(super) fn protect_leaf(directory: &Path) -> Result<(), String> {
    match number(&directory.join(LOW)) {
        Some(bytes @ 1..) => write_if_exists(&directory.join(LEAF).join(LOW), &bytes.to_string()),
        _ => Ok(()),
    }
}

/// Whether any memory of this v2 cgroup is protected.
pub(super) fn is_protected(directory: &Path) -> bool {
    number(&directory.join(LOW)).is_some_and(|bytes| bytes > 0)
}

/// Sets the protection of a cgroup's parent to the sum of its children's. It must not be higher:
/// with systemd's mount option `memory_recursiveprot`, the other children would share the rest.
pub(super) fn update_parent(directory: &Path) {
    static UPDATING: Mutex<()> = Mutex::new(());
    let Some(parent) = directory.parent() else {
        return;
    };
    let _turn = UPDATING.lock().unwrap_or_else(PoisonError::into_inner);
    let children = names(parent).into_iter();
    let amounts = children.filter_map(|name| number(&parent.join(name).join(LOW)));
    let sum = amounts.fold(0, u64::saturating_add);
    // Ignore errors: an unprivileged agent may not own the parent's files. Limits still apply.
    let _ = try_write(&parent.join(LOW), &sum.to_string());
}

fn is_raised(limit: &Path, most: Option<u64>) -> bool {
    let now = number(limit).unwrap_or(0);
    most.is_none_or(|most| most > now)
}

/// Whether the OOM killer killed one of the container's processes. Call this after the container
/// has exited, so that the last kill is counted, and before the cgroup is removed.
pub fn limitation(directory: &Directory) -> Option<Limitation> {
    match directory.version {
        Version::One => limitation_1(&directory.path),
        Version::Two => limitation_2(&directory.path),
    }
}

fn limitation_1(directory: &Path) -> Option<Limitation> {
    let path = |name| directory.join(name);
    let control = numbers(&path("memory.oom_control"));
    // `memory.failcnt` does not prove a kill: it also counts allocations that succeeded after
    // reclaim.
    if control.get("oom_kill").is_none_or(|kills| *kills == 0) {
        return None;
    }
    let limit = number(&path("memory.limit_in_bytes"));
    let used = number(&path("memory.max_usage_in_bytes")).unwrap_or(0);
    let is_own = limit.is_some_and(|limit| used + ALMOST_BYTES >= limit);
    let statistics = fs::read_to_string(path("memory.stat")).unwrap_or_default();
    let summary = summary(is_own, limit, used);
    Some(Limitation {
        message: format!("{summary}\nMEMORY STATISTICS: \n{statistics}\n"),
        memory_bytes: used,
        is_own,
    })
}

fn limitation_2(directory: &Path) -> Option<Limitation> {
    let path = |name: &str| directory.join(name);
    let count = |file: &str, name: &str| numbers(&path(file)).get(name).copied().unwrap_or(0);
    if count("memory.events", "oom_kill") == 0 {
        return None;
    }
    let is_own = count("memory.events.local", "oom") > 0;
    // The kill counter includes nested containers. A nested container that hit its own limit must
    // not be blamed on this one.
    let killed_here = ["memory.events.local", "leaf/memory.events.local"]
        .iter()
        .any(|file| count(file, "oom_kill") > 0);
    if !is_own && !killed_here {
        return None;
    }
    let limit = number(&path("memory.max"));
    // Older kernels do not record the peak usage, so fall back to the limit.
    let used = number(&path("memory.peak")).or(limit).unwrap_or(0);
    let statistics = numbers(&path("memory.stat"));
    let values = ["anon", "file", "kernel"].map(|name| {
        let bytes = statistics.get(name).copied().unwrap_or(0);
        format!("{name}: {}\n", bytes_text(bytes))
    });
    let summary = summary(is_own, limit, used);
    Some(Limitation {
        message: format!(
            "{summary}\nMEMORY STATISTICS post-OOM: \n{}",
            values.concat()
        ),
        memory_bytes: used,
        is_own,
    })
}

fn summary(is_own: bool, limit: Option<u64>, used: u64) -> String {
    let cause = if is_own {
        "Memory limit exceeded"
    } else {
        "Killed because memory ran out outside of the container"
    };
    let limit = limit.unwrap_or(0);
    let limit = bytes_text(limit);
    let used = bytes_text(used);
    format!("{cause}: Requested: {limit} Maximum Used: {used}\n")
}

/// Formats a byte count in the largest unit that represents it exactly, as Mesos does.
fn bytes_text(bytes: u64) -> String {
    let units = ["B", "KB", "MB", "GB", "TB"];
    let exact = (bytes.trailing_zeros() / 10).min(4);
    let exact = if bytes == 0 { 0 } else { exact };
    format!("{}{}", bytes >> (10 * exact), units[exact as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_printed_as_in_mesos() {
        let printed = [0, 1_023, 1_024, 64 << 20, 1_500 << 20, 3 << 30, 2 << 50].map(bytes_text);
        assert_eq!(
            printed,
            ["0B", "1023B", "1KB", "64MB", "1500MB", "3GB", "2048TB"]
        );
    }

    #[test]
    fn the_summary_names_the_limit_that_was_reached() {
        assert_eq!(
            summary(true, Some(64 << 20), 64 << 20),
            "Memory limit exceeded: Requested: 64MB Maximum Used: 64MB\n"
        );
        assert!(summary(false, None, 0).starts_with("Killed because"));
    }
}
