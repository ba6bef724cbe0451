//! The sandboxes of exited containers, oldest first.

use crate::container::directory::{enter_directory, unlock};
use crate::container::plain_directory::{EXECUTORS, PLAIN};
use rustix::fs::CWD;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The maximum number of sandboxes in the queue. Once they are deleted, a scan of the disk finds
/// the others.
const REMEMBERED_MAX: usize = 50_000;

/// The directory levels between an agent's directory and its sandboxes. Each entry lists the
/// directory names that are possible at that level.
const LEVELS: [&[&str]; 3] = [&["frameworks"], &[EXECUTORS, PLAIN], &["runs"]];

/// Sandboxes by the time at which their containers ended.
#[derive(Debug, Default)]
pub(super) struct Queue {
    sandboxes: BTreeSet<(SystemTime, PathBuf)>,
    /// Whether all sandboxes on the disk are in the queue.
    complete: bool,
}

impl Queue {
    /// Adds a sandbox. If the queue is full, the newest sandbox is dropped from it.
    pub(super) fn add(&mut self, ended: SystemTime, sandbox: PathBuf) {
        self.sandboxes.insert((ended, sandbox));
        if self.sandboxes.len() > REMEMBERED_MAX {
            self.sandboxes.pop_last();
            self.complete = false;
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.sandboxes.len() as u64
    }

    /// Whether to scan the disk: the queue is empty, but there may be sandboxes that were not in
    /// it.
    pub(super) fn needs_scan(&self) -> bool {
        !self.complete && self.sandboxes.is_empty()
    }

    /// Removes the oldest sandbox from the queue and returns its path, if it is at least `max_age`
    /// old.
    pub(super) fn next_older_than(&mut self, max_age: Duration) -> Option<PathBuf> {
        let (ended, _) = self.sandboxes.first()?;
        // If the clock was set back, a sandbox seems younger and is kept longer.
        let age = ended.elapsed().unwrap_or_default();
        if age < max_age {
            return None;
        }
        Some(self.sandboxes.pop_first()?.1)
    }

    /// Adds all sandboxes of executors below `root`, including those of earlier agents. Skips those
    /// in use: `in_use` is called with the name of a container.
    pub(super) fn scan(&mut self, root: &Path, in_use: impl Fn(&str) -> bool) {
        self.scan_from((root.to_owned(), 0), in_use);
    }

    /// Adds the sandboxes of standalone containers, which are in one directory.
    pub(super) fn scan_standalone(&mut self, directory: &Path) {
        if directory.exists() {
            // A container can be started in an old sandbox at any time, so whether a sandbox is in
            // use is only checked when it is deleted.
            self.scan_from((directory.to_owned(), LEVELS.len()), |_| false);
        }
    }

    fn scan_from(&mut self, first: (PathBuf, usize), in_use: impl Fn(&str) -> bool) {
        self.complete = true;
        let now = SystemTime::now();
        let mut directories = vec![first];
        while let Some((directory, level)) = directories.pop() {
            let entries = match list(&directory) {
                Ok(entries) => entries,
                Err(error) => {
                    let directory = directory.display();
                    tracing::error!(%directory, %error, "cannot look for old sandboxes");
                    continue;
                }
            };
            for entry in entries.flatten() {
                // Skip links, such as `latest`.
                if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    continue;
                }
                if let Some(names) = LEVELS.get(level) {
                    let below = names.iter().map(|name| entry.path().join(name));
                    let below = below.filter(|below| below.is_dir());
                    directories.extend(below.map(|below| (below, level + 1)));
                } else if !entry.file_name().to_str().is_some_and(&in_use) {
                    let changed = entry.metadata().and_then(|found| found.modified());
                    // A task may have set any modification time, even one in the future.
                    self.add(changed.unwrap_or(now).min(now), entry.path());
                }
            }
        }
    }
}

/// Lists a directory, even if a task has removed its permissions.
fn list(directory: &Path) -> io::Result<fs::ReadDir> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            unlock(&enter_directory(CWD, directory)?)?;
            fs::read_dir(directory)
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn old_sandboxes_of_any_agent_are_found_and_those_in_use_are_not() {
        let directory = tempfile::tempdir().unwrap();
        let runs = |agent: &str| {
            directory
                .path()
                .join(agent)
                .join("frameworks/f/executors/e/runs")
        };
        for (agent, container) in [("S1", "old"), ("S2", "new"), ("S2", "busy")] {
            fs::create_dir_all(runs(agent).join(container).join("frameworks/deep")).unwrap();
        }
        std::os::unix::fs::symlink("new", runs("S2").join("latest")).unwrap();
        fs::create_dir_all(runs("S3")).unwrap();
        fs::set_permissions(runs("S3"), fs::Permissions::from_mode(0o0)).unwrap();
        let hour_ago = SystemTime::now() - Duration::from_secs(3600);
        let old = fs::File::open(runs("S1").join("old")).unwrap();
        old.set_modified(hour_ago).unwrap();

        let mut queue = Queue::default();
        assert!(queue.needs_scan());
        queue.scan(directory.path(), |name| name == "busy");
        assert!(!queue.needs_scan());
        assert!(fs::read_dir(runs("S3")).is_ok(), "it can be read again");
        let half_hour = Duration::from_secs(1800);
        assert_eq!(
            queue.next_older_than(half_hour),
            Some(runs("S1").join("old"))
        );
        assert_eq!(queue.next_older_than(half_hour), None);
        assert_eq!(
            queue.next_older_than(Duration::ZERO),
            Some(runs("S2").join("new"))
        );
        assert_eq!(queue.next_older_than(Duration::ZERO), None);
    }
}
