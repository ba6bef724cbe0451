//! The fetcher cache, which shares downloaded files between containers.
//!
//! As in Mesos, files are keyed by user and URL. Concurrent fetches of the same file wait for each
//! other, so it is downloaded only once. If the downloading container is destroyed, the next waiter
//! resumes the download. When the cache is full, the least recently used files are deleted, except
//! those in use.

use super::download::Partial;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{Mutex as Turn, watch};

/// The maximum number of files in the cache, however small they are.
const FILES_MAX: usize = 4_096;

/// An agent's cache of fetched files.
#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    bytes_max: u64,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    files: BTreeMap<Key, Entry>,
    used_bytes: u64,
    /// A counter that increases with each use of a file, and so orders files by their last use.
    uses: u64,
}

/// The key of a cached file: the user id and the URL.
pub(super) type Key = (u32, String);

#[derive(Debug)]
struct Entry {
    file: Arc<CachedFile>,
    last_use: u64,
    /// The cache space that is reserved for the file.
    bytes: u64,
}

impl Entry {
    /// Whether a fetch holds a reference to the file. Only the cache's table hands out references,
    /// so the result stays valid while the table is locked.
    fn is_used(&self) -> bool {
        Arc::strong_count(&self.file) > 1
    }
}

/// A file in the fetcher's cache. It is not deleted while a fetch has a reference to it.
#[derive(Debug)]
pub(super) struct CachedFile {
    key: Key,
    path: PathBuf,
    /// Locked by the fetch that downloads the file.
    pub(super) content: Turn<Content>,
    /// The bytes received and the total size, for the fetches that are waiting.
    pub(super) progress: watch::Sender<(u64, Option<u64>)>,
}

/// The download state of a cached file.
#[derive(Debug)]
pub(super) enum Content {
    /// All or part of the file still has to be downloaded.
    Missing(Option<Partial>),
    /// The download is complete, and the file has these permissions.
    Complete { mode: u32 },
    /// The file is too large for the cache.
    TooLarge,
    /// The download failed for this reason. Only fetches that were already waiting see the error;
    /// later ones get a new entry.
    Failed(String),
}

impl Cache {
    /// Opens the cache in `directory`, and deletes all files that an earlier agent process left
    /// there.
    pub(super) fn open(directory: &Path, bytes_max: u64) -> io::Result<Cache> {
        match fs::remove_dir_all(directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if bytes_max > 0 {
            let parent = directory.parent().unwrap_or(directory);
            fs::create_dir_all(parent)?;
            // Keep the directory private. A user's programs get access only to individual files,
            // which the agent opens for them.
            DirBuilder::new().mode(0o700).create(directory)?;
        }
        Ok(Cache {
            directory: directory.to_owned(),
            bytes_max,
            table: Mutex::default(),
        })
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.table.lock().used_bytes
    }

    /// The cached file for a key, which may still have to be downloaded. `None` if the cache is
    /// disabled.
    pub(super) fn file(&self, key: Key) -> Option<Arc<CachedFile>> {
        if self.bytes_max == 0 {
            return None;
        }
        let mut table = self.table.lock();
        table.uses += 1;
        let uses = table.uses;
        if table.files.len() >= FILES_MAX && !table.files.contains_key(&key) {
            table.evict(1, 0);
        }
        let entry = table.files.entry(key.clone()).or_insert_with(|| Entry {
            file: Arc::new(CachedFile {
                key,
                path: self.directory.join(uses.to_string()),
                content: Turn::new(Content::Missing(None)),
                progress: watch::Sender::new((0, None)),
            }),
            last_use: uses,
            bytes: 0,
        });
        entry.last_use = uses;
        Some(Arc::clone(&entry.file))
    }

    /// Reserves space for a file of `bytes` bytes, and deletes others if that is necessary. False
    /// if there is not enough space.
    pub(super) fn reserve(&self, file: &CachedFile, bytes: u64) -> bool {
        let mut table = self.table.lock();
        let Some(entry) = table.entry(file) else {
            return false;
        };
        let missing = bytes.saturating_sub(entry.bytes);
        if missing == 0 {
            return true;
        }
        let free = self.bytes_max.saturating_sub(table.used_bytes);
        if missing > free && !table.evict(0, missing - free) {
            return false;
        }
        table.grant(file, bytes);
        true
    }

    /// Adjusts a completed file's reservation to its actual size.
    pub(super) fn settle(&self, file: &CachedFile, bytes: u64) {
        self.table.lock().grant(file, bytes);
    }

    /// Deletes a file that is damaged or failed to download. The next fetch starts from scratch.
    pub(super) fn forget(&self, file: &CachedFile) {
        let mut table = self.table.lock();
        if table.entry(file).is_some() {
            table.delete(&file.key);
        }
    }

    /// Deletes all files that are not in use. Returns the number of freed bytes.
    pub(super) fn clear_unused(&self) -> u64 {
        let mut table = self.table.lock();
        let before = table.used_bytes;
        let unused: Vec<Key> = table
            .files
            .iter()
            .filter(|(_, entry)| !entry.is_used())
            .map(|(key, _)| key.clone())
            .collect();
        unused.iter().for_each(|key| table.delete(key));
        before - table.used_bytes
    }
}

impl Table {
    /// The table entry of `file`. `None` if the file was removed from the cache, even if a newer
    /// file has the same key.
    fn entry(&mut self, file: &CachedFile) -> Option<&mut Entry> {
        let entry = self.files.get_mut(&file.key)?;
        std::ptr::eq(Arc::as_ptr(&entry.file), file).then_some(entry)
    }

    fn grant(&mut self, file: &CachedFile, bytes: u64) {
        if let Some(entry) = self.entry(file) {
            let before = std::mem::replace(&mut entry.bytes, bytes);
            self.used_bytes = self.used_bytes - before + bytes;
        }
    }

    fn delete(&mut self, key: &Key) {
        if let Some(entry) = self.files.remove(key) {
            self.used_bytes -= entry.bytes;
            remove(&entry.file.path);
        }
    }

    /// Deletes unused files, least recently used first, until the given number of files and bytes
    /// is freed. If that is impossible, deletes nothing and returns false.
    fn evict(&mut self, files: usize, bytes: u64) -> bool {
        let mut unused: Vec<(u64, u64, Key)> = self
            .files
            .iter()
            .filter(|(_, entry)| !entry.is_used())
            .map(|(key, entry)| (entry.last_use, entry.bytes, key.clone()))
            .collect();
        unused.sort_unstable();
        let mut freed = 0;
        let doomed: Vec<&Key> = unused
            .iter()
            .enumerate()
            .take_while(|(index, (_, size, _))| {
                let needed = *index < files || freed < bytes;
                freed += if needed { *size } else { 0 };
                needed
            })
            .map(|(_, (_, _, key))| key)
            .collect();
        if doomed.len() < files || freed < bytes {
            return false;
        }
        for key in doomed {
            tracing::debug!("deleting a file from the fetcher's cache");
            self.delete(key);
        }
        true
    }
}

impl CachedFile {
    /// Creates an empty file at this cache entry's path, replacing any existing one, and opens it
    /// for reading and writing.
    pub(super) fn create(&self) -> io::Result<File> {
        // Delete the old file instead of reusing it. A download program that was started for a
        // destroyed container may still be writing to it.
        remove(&self.path);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        options.open(&self.path)
    }

    /// Protects the complete file from changes, and allows the programs of its user to read it.
    pub(super) fn seal(&self, file: &File) -> io::Result<()> {
        if rustix::process::geteuid().is_root() {
            fchown(file, Some(0), Some(0))?;
        }
        file.set_permissions(Permissions::from_mode(0o444))
    }

    /// Opens the complete file for reading.
    pub(super) fn open(&self) -> io::Result<File> {
        File::open(&self.path)
    }
}

fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "cannot delete a cached file");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Bench {
        directory: tempfile::TempDir,
        cache: Cache,
    }

    impl Bench {
        fn new(bytes_max: u64) -> Bench {
            let directory = tempfile::tempdir().unwrap();
            let cache = Cache::open(&directory.path().join("cache"), bytes_max).unwrap();
            Bench { directory, cache }
        }

        fn add(&self, name: &str, bytes: u64) -> Option<Arc<CachedFile>> {
            let file = self.cache.file((0, name.to_owned())).unwrap();
            file.create().unwrap();
            self.cache.reserve(&file, bytes).then_some(file)
        }

        fn names(&self) -> Vec<String> {
            let table = self.cache.table.lock();
            let sum: u64 = table.files.values().map(|entry| entry.bytes).sum();
            assert_eq!(table.used_bytes, sum);
            let files = fs::read_dir(self.directory.path().join("cache")).unwrap();
            assert_eq!(files.count(), table.files.len());
            table.files.keys().map(|(_, name)| name.clone()).collect()
        }
    }

    #[test]
    fn the_files_go_whose_last_use_is_the_longest_ago() {
        let bench = Bench::new(10);
        for name in ["a", "b", "c"] {
            drop(bench.add(name, 3).unwrap());
        }
        drop(bench.cache.file((0, String::from("a"))));
        drop(bench.add("d", 4).unwrap());
        assert_eq!(bench.names(), ["a", "c", "d"]);
        assert_eq!(bench.cache.used_bytes(), 10);
    }

    #[test]
    fn files_in_use_stay() {
        let bench = Bench::new(10);
        let used = bench.add("used", 6).unwrap();
        drop(bench.add("unused", 4).unwrap());
        assert!(bench.add("large", 5).is_none());
        // A reservation that cannot succeed deletes nothing.
        assert_eq!(bench.names(), ["large", "unused", "used"]);
        assert!(bench.add("small", 4).is_some());
        assert_eq!(bench.cache.clear_unused(), 4);
        assert_eq!(bench.names(), ["used"]);
        bench.cache.settle(&used, 2);
        assert_eq!(bench.cache.used_bytes(), 2);
        bench.cache.forget(&used);
        assert_eq!((bench.names().len(), bench.cache.used_bytes()), (0, 0));
        // The forgotten file no longer counts towards the cache, so no space can be reserved for
        // it. A fetch that holds it can still continue.
        assert!(!bench.cache.reserve(&used, 1));
    }

    #[test]
    fn a_forgotten_file_does_not_take_its_successor_with_it() {
        let bench = Bench::new(10);
        let old = bench.add("a", 1).unwrap();
        bench.cache.forget(&old);
        let new = bench.add("a", 1).unwrap();
        bench.cache.forget(&old);
        assert_eq!(bench.names(), ["a"]);
        assert!(!Arc::ptr_eq(&old, &new));
    }

    #[test]
    fn the_number_of_files_is_limited() {
        let bench = Bench::new(10);
        for number in 0..FILES_MAX + 10 {
            drop(bench.add(&number.to_string(), 0));
        }
        assert_eq!(bench.names().len(), FILES_MAX);
    }

    #[test]
    fn a_restart_empties_the_cache() {
        let bench = Bench::new(10);
        drop(bench.add("a", 1));
        let path = bench.directory.path().join("cache");
        Cache::open(&path, 10).unwrap();
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
        assert!(
            Cache::open(&path, 0)
                .unwrap()
                .file((0, String::new()))
                .is_none()
        );
        assert!(!path.exists());
    }
}
