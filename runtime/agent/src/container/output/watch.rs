//! The watchdog's thread that records when output is written, and finds files which are too long.
//!
//! inotify reports the first write to a file after each check, so an idle container costs nothing,
//! and a fast writer is noticed at once. Events are only hints: without them, files are polled.

use super::STREAMS;
use super::index::Stream;
use super::limits::Limit;
use super::registry::{Entry, Registry};
use crate::container::disk::deleted::{entries_of, with_descendants};
use crate::container::pid_file::PidFile;
use crate::container::record;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::WorkDir;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::mem::MaybeUninit;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

/// The pause after each round, and the extra pause per checked file. Together they bound CPU usage.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_FOR_FILE: Duration = Duration::from_micros(200);

/// The polling interval for files without an inotify watch.
const POLL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 250_000_000,
};

/// How often all files are checked, and the entries of exited containers are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Limits on the search for processes that write to a container's output files: the number of
/// processes per container, and the number of open files per process.
const PROCESSES_MAX: usize = 1_024;
const OPEN_FILES_MAX: usize = 32;

/// The inode of a file and its time of birth. A new file often gets the inode of a deleted one.
type Identity = (u64, Option<SystemTime>);

fn identity(found: &Metadata) -> Identity {
    (found.ino(), found.created().ok())
}

struct Watcher {
    run_dir: RunDir,
    work_dir: WorkDir,
    registry: Registry,
    /// The inotify instance. `None` if the user has reached the limit on inotify instances.
    events: Option<OwnedFd>,
    /// The watched sandboxes, by the paths of their registry entries.
    sandboxes: BTreeMap<PathBuf, (Entry, [Watched; 2])>,
    /// The [`Watched::watch`] of each file, with the path of its sandbox's entry.
    by_watch: BTreeSet<(Option<i32>, PathBuf)>,
    /// When the previous round of checks began.
    checked_at: SystemTime,
}

/// The rotation state of a container's `stdout` or `stderr`.
#[derive(Default)]
struct Watched {
    name: &'static str,
    path: PathBuf,
    limit: Limit,
    /// The range of file lengths for which no rotation work is needed. It starts at the length that
    /// was last seen. `None` before the first check, which finishes any rotation that a killed
    /// watchdog left incomplete.
    fine: Option<RangeInclusive<u64>>,
    /// The identity of the output file whose lengths `fine` describes. The next field is the
    /// identity of the container's sandbox directory.
    identity: Option<Identity>,
    sandbox: Option<Identity>,
    /// The inotify watch descriptor that reports the next write to the output file.
    watch: Option<i32>,
    has_failed: bool,
    /// When the container was registered. `None` after the first check.
    registered_at: Option<SystemTime>,
    /// The length of the file when its time was last recorded.
    marked: u64,
}

/// Rotates the output of all registered containers, for as long as this process lives.
pub(in crate::container) fn watch(run_dir: RunDir, work_dir: WorkDir) -> io::Result<()> {
    let registry = Registry::of(&run_dir);
    registry.create()?;
    // Wait for the lock: the previous agent's watchdog keeps running until the new agent has
    // recovered.
    let turn = File::open(&registry.directory)?;
    turn.lock()?;
    let mut watcher = Watcher::new(run_dir, work_dir);
    let mut swept = None::<Instant>;
    let mut written = BTreeSet::new();
    loop {
        let is_sweep = swept.is_none_or(|at| at.elapsed() >= SWEEP_INTERVAL);
        let mut ended = Vec::new();
        if is_sweep {
            swept = Some(Instant::now());
            // Find the exited containers before checking which output files need rotation, so that
            // their files are checked one last time.
            ended = watcher.sweep();
        }
        let due = match is_sweep {
            true => watcher.sandboxes.keys().cloned().collect(),
            false => watcher.due(&written),
        };
        let checked = watcher.check(&due, |watch| is_sweep || written.contains(&watch));
        for path in ended {
            watcher.remove(&path);
        }
        thread::sleep(PAUSE + PAUSE_FOR_FILE * checked);
        written = watcher.wait();
    }
}

impl Watcher {
    fn new(run_dir: RunDir, work_dir: WorkDir) -> Watcher {
        let registry = Registry::of(&run_dir);
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        let events = events.filter(|events| {
            inotify::add_watch(events, &registry.directory, WatchFlags::MOVED_TO).is_ok()
        });
        Watcher {
            run_dir,
            work_dir,
            registry,
            events,
            sandboxes: BTreeMap::new(),
            by_watch: BTreeSet::new(),
            checked_at: SystemTime::now(),
        }
    }

    /// Waits for events, and loads new entries. Returns the watches of the files that were written.
    fn wait(&mut self) -> BTreeSet<i32> {
        let mut waiting =
            Vec::from_iter(self.events.iter().map(|fd| PollFd::new(fd, PollFlags::IN)));
        // Ignore errors: an interrupted `poll` is handled in the same way as one that timed out.
        let _ = poll(&mut waiting, Some(&POLL));
        let mut written = BTreeSet::new();
        let mut added = Vec::new();
        let mut is_complete = self.events.is_some();
        if let Some(events) = &self.events {
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut reader = inotify::Reader::new(events, &mut buffer);
            while let Ok(event) = reader.next() {
                is_complete &= !event.events().contains(ReadFlags::QUEUE_OVERFLOW);
                written.insert(event.wd());
                let name = event.file_name().and_then(|name| name.to_str().ok());
                added.extend(name.map(|name| self.registry.directory.join(name)));
            }
        }
        if !is_complete {
            added.extend(self.unknown());
        }
        for path in added {
            self.load(path);
        }
        written
    }

    /// The paths of the registry entries that this watcher has not loaded yet.
    fn unknown(&self) -> Vec<PathBuf> {
        let all = entries_of(&self.registry.directory).filter(|path| path.extension().is_none());
        all.filter(|path| !self.sandboxes.contains_key(path))
            .collect()
    }

    fn load(&mut self, path: PathBuf) {
        let Ok(Some(entry)) = record::read::<Entry>(&path) else {
            return;
        };
        // Track the entry's output files from scratch, even if this path was loaded before. A
        // rewritten entry belongs to a new container, even if its contents are the same.
        let registered_at = fs::metadata(&path).and_then(|found| found.modified());
        let registered_at = registered_at.unwrap_or(SystemTime::UNIX_EPOCH);
        let files = std::array::from_fn(|place| Watched {
            name: STREAMS[place],
            path: entry.sandbox.join(STREAMS[place]),
            limit: entry.limits[place],
            registered_at: Some(registered_at),
            ..Watched::default()
        });
        self.take(&path);
        self.by_watch.insert((None, path.clone()));
        self.sandboxes.insert(path, (entry, files));
    }

    /// Stops tracking the entry at `path`, and returns it.
    fn take(&mut self, path: &Path) -> Option<(Entry, [Watched; 2])> {
        let (entry, files) = self.sandboxes.remove(path)?;
        for file in &files {
            self.by_watch.remove(&(file.watch, path.to_owned()));
        }
        Some((entry, files))
    }

    /// Loads the registry entries that inotify has not reported. Returns the entries of containers
    /// that have exited.
    fn sweep(&mut self) -> Vec<PathBuf> {
        for path in self.unknown() {
            self.load(path);
        }
        let runs = |id: &str| self.run_dir.pid_file(id).exists();
        let is_needed =
            |entry: &Entry| runs(&entry.id) || runs(&entry.outermost) && entry.sandbox.exists();
        let all = self.sandboxes.iter();
        let ended = all.filter(|(_, (entry, _))| !is_needed(entry));
        ended.map(|(path, _)| path.clone()).collect()
    }

    fn remove(&mut self, path: &Path) {
        let Some((entry, files)) = self.take(path) else {
            return;
        };
        for (events, watch) in files
            .iter()
            .filter_map(|file| self.events.as_ref().zip(file.watch))
        {
            // Ignore errors: if the file was deleted, the kernel has already removed its watch.
            let _ = inotify::remove_watch(events, watch);
        }
        // Delete the entry only if it is unchanged. A new container with the same sandbox, or with
        // a sandbox that reuses the inode, may have rewritten it.
        if record::read::<Entry>(path) == Ok(Some(entry)) {
            let _ = fs::remove_file(path);
        }
    }

    /// The entries that have a file with one of these watches, or a file without a watch.
    fn due(&self, written: &BTreeSet<i32>) -> Vec<PathBuf> {
        let mut due = BTreeSet::new();
        for watch in written.iter().copied().map(Some).chain([None]) {
            let later = self.by_watch.range((watch, PathBuf::new())..);
            let same = later.take_while(|(other, _)| *other == watch);
            due.extend(same.map(|(_, path)| path));
        }
        due.into_iter().cloned().collect()
    }

    /// Of these entries, checks each file whose inotify watch satisfies `is_due`, and each file
    /// that has no watch. Returns how many files were checked.
    fn check(&mut self, entries: &[PathBuf], is_due: impl Fn(i32) -> bool) -> u32 {
        let mut checked = 0;
        let previous_round = std::mem::replace(&mut self.checked_at, SystemTime::now());
        for path in entries {
            let Some((entry, files)) = self.sandboxes.get_mut(path) else {
                continue;
            };
            let before = files.each_ref().map(|file| file.watch);
            for file in files.iter_mut() {
                if file.watch.is_none_or(&is_due) {
                    checked += 1;
                    // Add the watch before measuring the file, so that no later write is missed.
                    file.add_watch(self.events.as_ref());
                    file.check(entry, previous_round, &self.work_dir, &self.run_dir);
                }
            }
            let after = files.each_ref().map(|file| file.watch);
            if before != after {
                for watch in before {
                    self.by_watch.remove(&(watch, path.clone()));
                }
                self.by_watch
                    .extend(after.map(|watch| (watch, path.clone())));
            }
        }
        checked
    }
}

impl Watched {
    /// Asks for an event at the next write. The task could make the path refer to another file, but
    /// that is harmless, because inotify events serve only as hints.
    fn add_watch(&mut self, events: Option<&OwnedFd>) {
        let flags = WatchFlags::MODIFY | WatchFlags::ONESHOT | WatchFlags::DONT_FOLLOW;
        // These events report that the file was renamed or deleted, after which a new file may
        // appear.
        let flags = flags | WatchFlags::MOVE_SELF | WatchFlags::ATTRIB;
        self.watch = events.and_then(|events| inotify::add_watch(events, &self.path, flags).ok());
    }

    /// Records the time of new output, and rotates the file if it is too long.
    fn check(
        &mut self,
        entry: &Entry,
        previous_round: SystemTime,
        work_dir: &WorkDir,
        run_dir: &RunDir,
    ) {
        // An earlier write would have been reported for the previous round.
        let since = self.registered_at.take().unwrap_or(previous_round);
        let Ok(found) = fs::symlink_metadata(&self.path) else {
            return;
        };
        let length = found.len();
        // Record the time first, because a rotation changes the file's modification time.
        if length != self.marked {
            self.mark(entry, length, since, work_dir);
        }
        if self.limit.file_bytes == 0 {
            return;
        }
        let is_same = self.identity == Some(identity(&found));
        match &mut self.fine {
            Some(fine) if is_same && fine.contains(&length) => *fine = length..=*fine.end(),
            // Many containers never write any output, so postpone the first full check until the
            // file is not empty.
            None if length == 0 => self.remember_sandbox(entry),
            _ => self.rotate(entry, length, work_dir, run_dir),
        }
    }

    /// Lets [`Watched::rotate_in`] distinguish the sandbox from a later one with the same path.
    fn remember_sandbox(&mut self, entry: &Entry) {
        if self.sandbox.is_none() {
            let found = fs::symlink_metadata(&entry.sandbox).ok();
            self.sandbox = found.filter(Metadata::is_dir).as_ref().map(identity);
        }
    }

    /// Records the time of the output that was written after `since`.
    fn mark(&mut self, entry: &Entry, length: u64, since: SystemTime, work_dir: &WorkDir) {
        self.marked = length;
        if let Ok(directory) = work_dir.enter(&entry.sandbox) {
            let stream = Stream {
                directory: &directory,
                name: self.name,
            };
            // If the disk is full, the output itself is dropped too.
            let _ = stream.mark(since);
        }
    }

    fn rotate(&mut self, entry: &Entry, length: u64, work_dir: &WorkDir, run_dir: &RunDir) {
        // The file may be shortened, and then grow to the same length again.
        self.marked = 0;
        let may_shorten = |inode| all_append(run_dir, &entry.id, inode);
        let directory = work_dir.enter(&entry.sandbox);
        let rotated = directory.and_then(|directory| self.rotate_in(&directory, may_shorten));
        let most = self.limit.file_bytes;
        self.fine = Some(match &rotated {
            Ok(fine) => fine.clone(),
            // After a failure, try again once the file has grown by another rotation size.
            Err(_) => 0..=length.saturating_add(most),
        });
        if let (Err(error), false, true) = (rotated, self.has_failed, length > most) {
            self.has_failed = true;
            // Avoid `eprintln`, which would panic if the log's disk is full.
            let path = self.path.display();
            let _ = writeln!(io::stderr(), "cannot rotate {path}: {error}");
        }
    }

    /// Like [`Stream::rotate`], but first detects whether the file or its sandbox directory has
    /// been replaced.
    fn rotate_in(
        &mut self,
        directory: &OwnedFd,
        may_shorten: impl FnOnce(u64) -> bool,
    ) -> io::Result<RangeInclusive<u64>> {
        let sandbox = identity(&File::from(directory.try_clone()?).metadata()?);
        if *self.sandbox.get_or_insert(sandbox) != sandbox {
            // The sandbox was replaced by that of a new container with the same ID, which has its
            // own entry. Stop rotating here: two watchers of one file would each mistake the
            // other's rotation for a truncation.
            return Ok(0..=u64::MAX);
        }
        let name = self.name;
        let stream = Stream { directory, name };
        let current = stream.open(name, OFlags::RDONLY)?;
        let found = identity(&current.metadata()?);
        let mut seen = self.fine.as_ref().map_or(0, |fine| *fine.start());
        if self.identity.replace(found).is_some_and(|old| old != found) {
            stream.start_over(&current, std::mem::take(&mut seen), self.limit)?;
        }
        stream.rotate(self.limit, seen, may_shorten)
    }
}

/// Whether all of a container's processes that write to a file do so in append mode. A process that
/// reopened the file, as in `program > stdout`, writes at its own offset, so the file must not be
/// shortened.
fn all_append(run_dir: &RunDir, id: &str, inode: u64) -> bool {
    let file = PidFile::read(&run_dir.pid_file(id)).ok().flatten();
    let root = Vec::from_iter(file.and_then(|file| file.process()).map(|root| root.pid));
    let pids = with_descendants(&root).into_iter().take(PROCESSES_MAX);
    let open = pids.flat_map(|pid| entries_of(format!("/proc/{pid}/fdinfo")).take(OPEN_FILES_MAX));
    let mut infos = open.filter_map(|path| fs::read_to_string(path).ok());
    !infos.any(|info| {
        let number = |key: &str, radix| {
            let text = info.lines().find_map(|line| line.strip_prefix(key))?;
            u64::from_str_radix(text.trim(), radix).ok()
        };
        let flags = OFlags::from_bits_retain(number("flags:", 8).unwrap_or(0) as u32);
        number("ino:", 10) == Some(inode)
            && flags.intersects(OFlags::WRONLY | OFlags::RDWR)
            && !flags.contains(OFlags::APPEND)
    })
}

#[cfg(test)]
mod tests {
    use super::super::Kept;
    use super::*;

    fn watched() -> Watched {
        Watched {
            name: "stdout",
            limit: Limit {
                file_bytes: 8192,
                old_files: 3,
            },
            ..Watched::default()
        }
    }

    /// Checks the file, and returns the first offset and the bytes that are then kept.
    fn check(file: &mut Watched, sandbox: &Path, may_shorten: bool) -> (u64, Vec<u8>) {
        let directory = OwnedFd::from(File::open(sandbox).unwrap());
        file.fine = Some(file.rotate_in(&directory, |_| may_shorten).unwrap());
        let mut kept = Kept::open(directory, "stdout").unwrap();
        let piece = kept.read(0, u64::MAX).unwrap();
        (piece.offset, piece.bytes)
    }

    fn assert_index(watcher: &Watcher) {
        let mut plain = BTreeSet::new();
        for (path, (_, files)) in &watcher.sandboxes {
            plain.extend(files.iter().map(|file| (file.watch, path.clone())));
        }
        assert_eq!(watcher.by_watch, plain);
    }

    #[test]
    fn a_round_visits_only_the_sandboxes_with_news() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let run_dir = RunDir::at(root.to_owned());
        let registry = Registry::of(&run_dir);
        registry.create().unwrap();
        let mut watcher = Watcher::new(run_dir, WorkDir::at(root.to_owned()));
        for id in (0..20).map(|number| number.to_string()) {
            let sandbox = root.join(&id);
            fs::create_dir(&sandbox).unwrap();
            for name in STREAMS {
                fs::write(sandbox.join(name), "").unwrap();
            }
            let path = registry.directory.join(&id);
            let entry = Entry {
                outermost: id.clone(),
                id,
                sandbox,
                limits: Default::default(),
            };
            fs::write(&path, serde_json::to_vec(&entry).unwrap()).unwrap();
            watcher.load(path);
        }
        let nothing = BTreeSet::new();
        assert_eq!(watcher.check(&watcher.due(&nothing), |_| false), 40);
        assert!(watcher.due(&nothing).is_empty());

        fs::write(root.join("7/stderr"), "text").unwrap();
        let written = watcher.wait();
        let due = watcher.due(&written);
        assert_eq!(due, [registry.directory.join("7")]);
        assert_eq!(watcher.check(&due, |watch| written.contains(&watch)), 1);
        assert_index(&watcher);

        watcher.load(registry.directory.join("8"));
        watcher.remove(&registry.directory.join("9"));
        assert_eq!(watcher.due(&nothing), [registry.directory.join("8")]);
        assert_index(&watcher);
    }

    #[test]
    fn a_longer_file_in_place_of_the_output_is_read_from_its_start() {
        for may_shorten in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let sandbox = directory.path();
            let mut file = watched();
            let old = vec![b'a'; 10_000];
            let new = vec![b'b'; 20_000];
            fs::write(sandbox.join("stdout"), &old).unwrap();
            assert!(check(&mut file, sandbox, may_shorten) == (0, old));
            fs::rename(sandbox.join("stdout"), sandbox.join("saved")).unwrap();
            fs::write(sandbox.join("stdout"), &new).unwrap();
            assert!(check(&mut file, sandbox, may_shorten) == (10_000, new));
        }
    }

    #[test]
    fn the_output_of_a_new_container_with_the_same_id_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let sandbox = directory.path().join("sandbox");
        let mut file = watched();
        for (place, output) in ["the first container\n", "the next\n"].iter().enumerate() {
            fs::create_dir(&sandbox).unwrap();
            fs::write(sandbox.join("stdout"), output).unwrap();
            let kept = check(&mut file, &sandbox, true);
            assert_eq!(kept, (0, output.as_bytes().to_vec()));
            fs::rename(&sandbox, directory.path().join(place.to_string())).unwrap();
        }
    }
}
