//! Measures the resource usage of processes, and finds the processes and mounts that a test cluster
//! has left behind.

use serde::Serialize;
use std::path::Path;
use std::{fs, io};

/// The resources that one process uses.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Usage {
    /// Resident memory, in KiB.
    pub resident_kib: u64,
    /// Open files, sockets included.
    pub files: u64,
    /// The number of the process's threads.
    pub threads: u64,
}

/// The resources that a process uses now.
///
/// # Errors
/// When it does not run.
pub fn usage(pid: u32) -> io::Result<Usage> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let number = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        number.unwrap_or_default()
    };
    Ok(Usage {
        resident_kib: number("VmRSS:"),
        files: fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64,
        threads: number("Threads:"),
    })
}

/// All other running processes that have `text` in their command line or their environment.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn processes_with(text: &str) -> io::Result<Vec<(u32, String)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")?.flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        // Treat an unreadable file as empty, because the process may exit at any moment.
        let read = |name: &str| fs::read(entry.path().join(name)).unwrap_or_default();
        let line = read("cmdline");
        let environment = read("environ");
        let has = |bytes: &[u8]| {
            bytes
                .windows(text.len())
                .any(|part| part == text.as_bytes())
        };
        if pid != std::process::id() && (has(&line) || has(&environment)) {
            let line = String::from_utf8_lossy(&line).replace('\0', " ");
            found.push((pid, line.trim().to_owned()));
        }
    }
    Ok(found)
}

/// Everything that is mounted on or below a directory.
///
/// # Errors
/// When the mounts cannot be read.
pub fn mounts_below(directory: &Path) -> io::Result<Vec<String>> {
    let mounts = fs::read_to_string("/proc/thread-self/mountinfo")?;
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    let below = points.filter(|point| Path::new(point).starts_with(directory));
    Ok(below.map(str::to_owned).collect())
}
