//! Measures the disk usage of running containers.
//!
//! Measuring a directory requires listing all its files, so a background thread does it, and only
//! while results are being requested.

use super::deleted::{self, Holders};
use crate::container::directory::open_directory;
use crate::container::output::Registry;
use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, Dir, FileType, Stat, fstat, statat};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// The pause between two measurements of a directory is at least this multiple of the time that a
/// measurement takes.
pub(super) const PAUSE_FACTOR: u32 = 20;

/// A directory's measured disk usage is discarded if it has not been requested for this long.
const UNUSED_MAX: Duration = Duration::from_secs(300);

/// How often the unused directories are discarded, which visits all directories.
const PRUNE_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of files of one directory that are counted.
const FILES_MAX: usize = 10_000_000;

/// The maximum directory depth to measure. Each level requires two open files.
const DEPTH_MAX: usize = 256;

/// The size reported for a directory that has too many files or levels to measure. It exceeds any
/// limit, so that a task cannot hide files from its quota.
pub(in crate::container) const UNCOUNTED: u64 = u64::MAX;

/// The unit of the number of blocks that the kernel reports for a file.
const BLOCK_BYTES: u64 = 512;

/// The measured sizes of all directories.
#[derive(Clone, Debug)]
pub(in crate::container) struct DiskUsage {
    measured: Arc<Mutex<Measured>>,
    /// How old a result may be before it is measured again.
    age_max: Duration,
    output: Registry,
}

#[derive(Debug, Default)]
struct Measured {
    directories: BTreeMap<PathBuf, Directory>,
    /// The requested directories whose sizes are old, by the time of their last measurement.
    due: BTreeSet<(Option<Instant>, PathBuf)>,
    /// When the unused directories were last discarded.
    pruned: Option<Instant>,
    is_running: bool,
}

#[derive(Debug)]
struct Directory {
    /// When the directory was added to the table.
    added: Instant,
    requested: Instant,
    holders: Holders,
    last: Option<Size>,
}

/// The result of one measurement of disk usage.
#[derive(Clone, Copy, Debug)]
struct Size {
    bytes: u64,
    at: Instant,
    took: Duration,
}

impl Directory {
    fn is_old(&self, now: Instant, age_max: Duration) -> bool {
        let is_old =
            |size: Size| now.duration_since(size.at) >= age_max.max(size.took * PAUSE_FACTOR);
        self.last.is_none_or(is_old)
    }
}

impl DiskUsage {
    /// Creates an empty table. A size is measured again once it is older than `age_max`. The
    /// rotated output that is registered in `output` does not count towards a size.
    pub(in crate::container) fn new(age_max: Duration, output: Registry) -> DiskUsage {
        DiskUsage {
            measured: Arc::default(),
            age_max,
            output,
        }
    }

    /// The last known sizes of these directories, in bytes. Stale sizes are refreshed in the
    /// background. Directories that have not been measured yet are omitted.
    pub(in crate::container) fn of(
        &self,
        directories: &[(PathBuf, Holders)],
    ) -> BTreeMap<PathBuf, u64> {
        self.request(
            directories
                .iter()
                .map(|(path, holders)| (path, Some(holders))),
        )
    }

    /// Like [`DiskUsage::of`], for a caller that does not know which processes use the directories.
    pub(in crate::container) fn of_paths(&self, paths: &[PathBuf]) -> BTreeMap<PathBuf, u64> {
        self.request(paths.iter().map(|path| (path, None)))
    }

    fn request<'a>(
        &self,
        directories: impl Iterator<Item = (&'a PathBuf, Option<&'a Holders>)>,
    ) -> BTreeMap<PathBuf, u64> {
        let mut measured = self.measured.lock();
        let now = Instant::now();
        measured.prune(now);
        let mut found = BTreeMap::new();
        for (path, holders) in directories {
            if let Some(size) = measured.request(path, holders, now, self.age_max) {
                found.insert(path.clone(), size.bytes);
            }
        }
        if !measured.is_running && !measured.due.is_empty() {
            let this = self.clone();
            let started = thread::Builder::new().name(String::from("disk-usage"));
            measured.is_running = started.spawn(move || this.measure()).is_ok();
        }
        found
    }

    /// Discards the size of a directory. The next size that is reported for it comes from a
    /// measurement that starts after this call.
    pub(in crate::container) fn forget(&self, directory: &Path) {
        self.measured.lock().directories.remove(directory);
    }

    /// Measures the disk usage of each requested directory whose last measurement is too old.
    fn measure(&self) {
        loop {
            let next = {
                let mut measured = self.measured.lock();
                let next = measured.next(Instant::now(), self.age_max);
                measured.is_running = next.is_some();
                next
            };
            let Some((path, holders)) = next else {
                return;
            };
            let began = Instant::now();
            // Look for deleted files first, so that one that is deleted in the meantime does not
            // count twice.
            let deleted = deleted::blocks_in(&path, &holders).saturating_mul(BLOCK_BYTES);
            // Count the size as zero if the directory cannot be listed, because its container may
            // have exited in the meantime.
            let listed = size_without(&path, Some(&self.output)).unwrap_or(0);
            let mut measured = self.measured.lock();
            // Discard the result if the directory was removed from the table, or added to it again,
            // during the measurement.
            let directory = measured.directories.get_mut(&path);
            if let Some(directory) = directory.filter(|directory| directory.added <= began) {
                directory.last = Some(Size {
                    bytes: listed.saturating_add(deleted),
                    at: Instant::now(),
                    took: began.elapsed(),
                });
            }
        }
    }
}

impl Measured {
    /// Returns the last size of a directory, and queues the directory if that size is old.
    fn request(
        &mut self,
        path: &Path,
        holders: Option<&Holders>,
        now: Instant,
        age_max: Duration,
    ) -> Option<Size> {
        let directory = self.directories.entry(path.to_owned());
        let directory = directory.or_insert(Directory {
            added: now,
            requested: now,
            holders: Holders::default(),
            last: None,
        });
        directory.requested = now;
        if let Some(holders) = holders {
            directory.holders.clone_from(holders);
        }
        if directory.is_old(now, age_max) {
            let measured_at = directory.last.map(|size| size.at);
            self.due.insert((measured_at, path.to_owned()));
        }
        directory.last
    }

    /// Takes the directory that has waited longest to be measured from the queue.
    fn next(&mut self, now: Instant, age_max: Duration) -> Option<(PathBuf, Holders)> {
        while let Some((_, path)) = self.due.pop_first() {
            // The directory may have been discarded, or requested during its own measurement.
            if let Some(directory) = self.directories.get(&path)
                && directory.is_old(now, age_max)
            {
                return Some((path, directory.holders.clone()));
            }
        }
        None
    }

    /// Discards the unused directories, unless that was done recently.
    fn prune(&mut self, now: Instant) {
        let is_recent = |at| now.duration_since(at) < PRUNE_INTERVAL;
        if !self.pruned.is_some_and(is_recent) {
            self.pruned = Some(now);
            self.directories
                .retain(|_, directory| now.duration_since(directory.requested) < UNUSED_MAX);
        }
    }
}

/// The disk space that a directory uses, or [`UNCOUNTED`]. Does not follow symlinks, or enter other
/// file systems that are mounted inside the directory.
pub(super) fn size_of(path: &Path) -> io::Result<u64> {
    size_without(path, None)
}

/// Like [`size_of`], but excludes the rotated output that is registered in `output`.
fn size_without(path: &Path, output: Option<&Registry>) -> io::Result<u64> {
    let top = match open_directory(CWD, path) {
        // The path may be a regular file: Docker containers also write to individual host files.
        Err(Errno::NOTDIR) => return Ok(blocks(&statat(CWD, path, AtFlags::SYMLINK_NOFOLLOW)?)),
        top => top?,
    };
    let device = fstat(&top)?.st_dev;
    let mut open = vec![(Dir::read_from(&top)?, top)];
    let mut files = 0;
    let mut bytes = 0;
    // Count a file with several hard links only once.
    let mut linked = BTreeSet::new();
    while let Some((entries, directory)) = open.last_mut() {
        let Some(Ok(entry)) = entries.next() else {
            open.pop();
            continue;
        };
        let name = entry.file_name();
        if [c".", c".."].contains(&name) {
            continue;
        }
        files += 1;
        if files > FILES_MAX {
            return Ok(UNCOUNTED);
        }
        // Skip a file that cannot be examined: the task may have deleted it since the directory was
        // listed.
        let Ok(found) = statat(&*directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };
        let is_directory = FileType::from_raw_mode(found.st_mode) == FileType::Directory;
        let is_again = !is_directory && found.st_nlink > 1 && !linked.insert(found.st_ino);
        if found.st_dev != device || is_again {
            continue;
        }
        let output = output.zip(name.to_str().ok());
        let free = output.map_or(0, |(output, name)| {
            output.allowance(directory, name, &found)
        });
        bytes += blocks(&found).saturating_sub(free);
        if is_directory {
            let inner = enter(directory, name);
            if open.len() >= DEPTH_MAX {
                return Ok(UNCOUNTED);
            }
            open.extend(inner);
        }
    }
    Ok(bytes)
}

fn enter(around: &OwnedFd, name: &CStr) -> Option<(Dir, OwnedFd)> {
    let directory = open_directory(around, name).ok()?;
    Some((Dir::read_from(&directory).ok()?, directory))
}

fn blocks(found: &Stat) -> u64 {
    u64::try_from(found.st_blocks).unwrap_or(0) * BLOCK_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::run_dir::RunDir;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn files_count_once_and_links_do_not_count() {
        let directory = tempfile::tempdir().unwrap();
        let inner = directory.path().join("a/b");
        fs::create_dir_all(&inner).unwrap();
        let before = size_of(directory.path()).unwrap();
        fs::write(inner.join("file"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(inner.join("file"), directory.path().join("same")).unwrap();
        symlink("/usr", directory.path().join("link")).unwrap();
        let grown = size_of(directory.path()).unwrap() - before;
        assert!((1 << 20..1 << 21).contains(&grown), "{grown}");
        assert!(size_of(&inner.join("file")).unwrap() >= 1 << 20);
    }

    #[test]
    fn files_cannot_be_hidden_in_deep_directories() {
        let directory = tempfile::tempdir().unwrap();
        let deepest = directory.path().join("a/".repeat(DEPTH_MAX - 1));
        fs::create_dir_all(&deepest).unwrap();
        assert!(size_of(directory.path()).unwrap() < UNCOUNTED);
        fs::create_dir(deepest.join("a")).unwrap();
        assert_eq!(size_of(directory.path()).unwrap(), UNCOUNTED);
    }

    #[test]
    fn only_requested_directories_are_measured_and_each_once() {
        let age_max = Duration::from_secs(15);
        let start = Instant::now();
        let mut measured = Measured::default();
        let mut round = |now: Instant, names: &[&str]| {
            measured.prune(now);
            for name in names {
                measured.request(Path::new(name), None, now, age_max);
            }
            let mut order = Vec::new();
            while let Some((path, _)) = measured.next(now, age_max) {
                measured.request(&path, None, now, age_max);
                measured.directories.get_mut(&path).unwrap().last = Some(Size {
                    bytes: 0,
                    at: now,
                    took: Duration::ZERO,
                });
                order.push(path.display().to_string());
            }
            (order.join(" "), measured.directories.len())
        };
        assert_eq!(round(start, &["a", "b"]), ("a b".into(), 2));
        assert_eq!(round(start + age_max / 2, &["a", "b"]), (String::new(), 2));
        assert_eq!(round(start + age_max, &["a", "c"]), ("c a".into(), 3));
        assert_eq!(round(start + UNUSED_MAX * 2, &["d"]), ("d".into(), 1));
    }

    #[test]
    fn results_come_from_the_background() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("file"), vec![1; 1 << 20]).unwrap();
        let output = Registry::of(&RunDir::at(directory.path().to_owned()));
        let usage = DiskUsage::new(Duration::from_secs(15), output);
        let directories = [
            directory.path().to_owned(),
            PathBuf::from("/no/such/folder"),
        ];
        let requests = directories.clone().map(|path| (path, Holders::default()));
        let started = Instant::now();
        let found = loop {
            let found = usage.of(&requests);
            if found.len() == 2 {
                break found;
            }
            assert!(started.elapsed() < Duration::from_secs(60));
            thread::yield_now();
        };
        assert!(found[&directories[0]] >= 1 << 20);
        assert_eq!(found[&directories[1]], 0);
        usage.forget(&directories[0]);
        assert!(!usage.of(&requests).contains_key(&directories[0]));
    }
}
