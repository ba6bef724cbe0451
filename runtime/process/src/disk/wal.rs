//! The journal of one node: appended in order, made durable in groups by a thread of its own.
//!
//! While one group is being written the next one gathers, so that all writes of a group share the
//! cost of one `fdatasync`. The file is filled with zeros beforehand: appending then only
//! overwrites, and the file system has no metadata to write.
//!
//! A record that replaces all earlier ones starts a new file. The file gets its name only when the
//! record is on disk; then the old file is removed.

use super::files::{SPARE, file_path, generations, prepare, write_zeros};
use super::mark::{Mark, Marks, Reached};
use super::{DiskError, sync_directory, tried};
use crate::format;
use crate::histogram::JOURNAL_SYNC;
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::Serialize;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tepui_core::durable::WriteSequence;
use tepui_core::journal::{self, ALIGN_BYTES, Record, Scan, Tail};
use tokio::sync::Notify;

/// A full journal file doubles, but grows by at most this many spare bytes. All writes wait while
/// the new part is filled with zeros.
const GROWTH_BYTES_MAX: u64 = 8 << 20;

/// A group with this many writes is part of a burst. See [`Wal::space_syncs`].
const BURST_WRITES: u64 = 6;

/// How many bytes may wait for the disk before the node is blocked.
const PENDING_BYTES_MAX: usize = 256 << 20;

/// What a journal contained when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalContents {
    /// The payloads of the journal's records, in order, up to the first damaged record.
    pub payloads: Vec<Vec<u8>>,
    /// Set if bytes that were acknowledged as durable cannot be read: their offset in the file, and
    /// what is wrong with them.
    pub damage: Option<(u64, String)>,
    /// The readable payloads after the damage, in order: one list for each contiguous run of
    /// readable records.
    pub behind: Vec<Vec<Vec<u8>>>,
    /// Describes the loss, if acknowledged records are missing after the last readable one.
    pub cut: Option<String>,
    /// Describes the problem if the file is shorter than when it was created. The file itself does
    /// not show whether the lost part contained records; only the journal's separately stored mark
    /// does.
    pub(super) short: Option<String>,
    /// How many bytes of a torn tail were cut off.
    pub torn_bytes: u64,
}

impl WalContents {
    /// Returns a `WalContents` that describes any damage or truncation that `scan` and `length`
    /// reveal in a journal file. It contains none of the records' payloads.
    pub(super) fn of(scan: &Scan, length: u64, initial_bytes: u64, path: &Path) -> WalContents {
        let mut found = WalContents::default();
        let shown = path.display();
        if length < initial_bytes {
            // A file is filled with zeros up to `initial_bytes` before it gets its final name, so a
            // shorter file was truncated.
            found.short = Some(format!("{shown} was cut off at byte {length}"));
        }
        if let Tail::Corrupt { at, why } = &scan.tail {
            let number = scan.records.len() + 1;
            let why = format!("record {number} of {shown} cannot be read: {why}");
            found.damage = Some((*at as u64, why));
        }
        if let Tail::Corrupt { why, .. } = &scan.behind.tail {
            let number = scan.behind.number + 1;
            let why = format!("record {number} of {shown}, the last, cannot be read: {why}");
            found.cut = Some(why);
        }
        found
    }
}

/// One node's journal.
#[derive(Debug)]
pub struct Wal {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    unflushed: bool,
}

#[derive(Debug)]
struct Shared {
    pending: Mutex<Pending>,
    /// Notified when there is something to write, or when the journal is closed.
    work: Condvar,
    /// Notified when the journal's thread has taken everything that was waiting, or when the disk
    /// has failed.
    room: Condvar,
    durable: AtomicU64,
    failed: Mutex<Option<DiskError>>,
    progress: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Pending {
    buffer: Vec<u8>,
    /// The position in `buffer` of the last record that replaces all earlier ones.
    starts_over: Option<usize>,
    last: u64,
    closing: bool,
    /// See [`Wal::space_syncs`].
    burst_interval: Duration,
}

impl Wal {
    /// Opens or creates the journal in `directory` and reads it. `initial_bytes` is how much a new
    /// file holds before it must grow. `progress` is notified when [`Wal::durable`] changes.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn open(
        directory: &Path,
        initial_bytes: u64,
        progress: Arc<Notify>,
    ) -> Result<(Wal, WalContents), DiskError> {
        Wal::open_marked(directory, initial_bytes, None, progress)
    }

    /// Like [`Wal::open`], with a mark in another directory that reveals when the journal's end is
    /// lost. Without `marks`, or if they cannot be written, such a loss is not detected.
    ///
    /// # Errors
    /// On an I/O error of the journal itself.
    pub fn open_marked(
        directory: &Path,
        initial_bytes: u64,
        marks: Option<&Marks>,
        progress: Arc<Notify>,
    ) -> Result<(Wal, WalContents), DiskError> {
        fs::create_dir_all(directory).map_err(tried("cannot create", directory))?;
        let (mut writer, mut found) = Writer::open(directory, initial_bytes)?;
        let short = found.short.take();
        match marks.map(|marks| Mark::open(marks, directory)).transpose() {
            Ok(mark) => {
                // After a power cut the mark may lag behind the journal. So a mark that agrees with
                // the journal does not prove that an unreadable last record was never acknowledged,
                // and does not clear `found.cut`.
                let marked = mark.as_ref().filter(|mark| mark.found.is_some());
                let lost = match marked {
                    Some(mark) => mark.check(writer.reached()),
                    None => short,
                };
                found.cut = found.cut.take().or(lost);
                writer.mark = mark;
                if found.cut.is_none() {
                    // The previous process may have died between writing a record and writing the
                    // mark.
                    writer.write_mark();
                }
            }
            Err(error) => {
                found.cut = found.cut.take().or(short);
                tracing::warn!(
                    %error,
                    "a journal that loses its end, or is replaced by an older copy, will go \
                     unnoticed: choose a directory outside of --work_dir that can be written \
                     with --state_dir"
                );
            }
        }
        let shared = Arc::new(Shared {
            pending: Mutex::default(),
            work: Condvar::new(),
            room: Condvar::new(),
            durable: AtomicU64::new(0),
            failed: Mutex::default(),
            progress,
        });
        let theirs = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name(String::from("journal"))
            .spawn(move || theirs.commit_until_closed(writer))
            .map_err(tried("cannot start a thread for", directory))?;
        let wal = Wal {
            shared,
            thread: Some(thread),
            unflushed: false,
        };
        Ok((wal, found))
    }

    /// Queues a write; the next [`Wal::flush`] sends it to the disk. A write that `starts_over`
    /// replaces all earlier ones. Blocks while more than 256 MiB wait for the disk.
    pub fn append<T: Serialize>(&mut self, sequence: WriteSequence, write: &T, starts_over: bool) {
        let mut pending = self.shared.pending();
        while pending.buffer.len() > PENDING_BYTES_MAX && self.shared.failure().is_none() {
            self.shared.work.notify_one();
            self.shared.room.wait(&mut pending);
        }
        assert!(
            sequence.0 > pending.last,
            "writes of a lane are numbered in order"
        );
        pending.last = sequence.0;
        let format = format::get();
        let start = journal::reserve(&mut pending.buffer, |out| format.encode_into(write, out));
        if starts_over {
            pending.starts_over = Some(start);
        }
        self.unflushed = true;
    }

    /// Makes the journal start at most one sync in each `interval` during a burst of writes. On a
    /// fast disk, the groups then become larger and cost less CPU time. Writes outside of a burst
    /// never wait.
    pub fn space_syncs(&self, interval: Duration) {
        self.shared.pending().burst_interval = interval;
    }

    /// Starts to write everything that was appended.
    pub fn flush(&mut self) {
        if std::mem::take(&mut self.unflushed) {
            self.shared.work.notify_one();
        }
    }

    /// Returns the sequence number up to which all writes are on disk. Writes are numbered from the
    /// time the journal was opened.
    ///
    /// # Errors
    /// If any write has failed. No later write becomes durable after that.
    pub fn durable(&self) -> Result<WriteSequence, DiskError> {
        match self.shared.failure() {
            Some(error) => Err(error),
            None => Ok(WriteSequence(self.shared.durable.load(Ordering::Acquire))),
        }
    }

    /// Waits until everything that was appended is durable, and ends the thread.
    ///
    /// # Errors
    /// When a write failed.
    pub fn close(mut self) -> Result<WriteSequence, DiskError> {
        self.end();
        self.durable()
    }

    fn end(&mut self) {
        self.shared.pending().closing = true;
        self.shared.work.notify_one();
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the journal's thread does not panic");
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.end();
    }
}

impl Shared {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    fn failure(&self) -> Option<DiskError> {
        self.failed.lock().clone()
    }

    fn commit_until_closed(&self, mut writer: Writer) {
        let mut group = Vec::new();
        loop {
            let mut pending = self.pending();
            while pending.buffer.is_empty() && !pending.closing {
                self.work.wait(&mut pending);
            }
            if pending.buffer.is_empty() {
                return;
            }
            group.clear();
            std::mem::swap(&mut group, &mut pending.buffer);
            let starts_over = pending.starts_over.take();
            let last = pending.last;
            let interval = pending.burst_interval;
            drop(pending);
            self.room.notify_all();
            let writes = last - self.durable.load(Ordering::Relaxed);
            let began = Instant::now();
            match writer.commit(&mut group, starts_over) {
                Ok(()) => self.durable.store(last, Ordering::Release),
                Err(error) => {
                    *self.failed.lock() = Some(error);
                    self.room.notify_all();
                    self.progress.notify_one();
                    return;
                }
            }
            self.progress.notify_one();
            if writes >= BURST_WRITES {
                thread::sleep(interval.saturating_sub(began.elapsed()));
            }
        }
    }
}

/// Appends records to the current journal file, and tracks the offset of the next record.
#[derive(Debug)]
struct Writer {
    directory: PathBuf,
    initial_bytes: u64,
    generation: u64,
    file: File,
    path: PathBuf,
    length: u64,
    offset: u64,
    /// The number of the last record in the file.
    number: u64,
    /// The background thread that prepares the next journal file, and returns that file when it is
    /// joined.
    spare: Option<JoinHandle<Result<File, DiskError>>>,
    mark: Option<Mark>,
}

impl Writer {
    fn open(directory: &Path, initial_bytes: u64) -> Result<(Writer, WalContents), DiskError> {
        let spare = directory.join(SPARE);
        if spare.exists() {
            fs::remove_file(&spare).map_err(tried("cannot remove", &spare))?;
        }
        let mut generations = generations(directory)?;
        let generation = generations.pop();
        for old in generations {
            // A newer file gets its name only when it is complete, so older ones are not needed.
            let path = file_path(directory, old);
            fs::remove_file(&path).map_err(tried("cannot remove", &path))?;
        }
        match generation {
            Some(generation) => Writer::reopen(directory, initial_bytes, generation),
            None => {
                let file = prepare(directory, initial_bytes)?;
                let mut writer = Writer {
                    directory: directory.to_owned(),
                    initial_bytes,
                    generation: 1,
                    path: spare,
                    file,
                    length: initial_bytes,
                    offset: 0,
                    number: 0,
                    spare: None,
                    mark: None,
                };
                writer.name_file()?;
                writer.prepare_spare();
                Ok((writer, WalContents::default()))
            }
        }
    }

    fn reopen(
        directory: &Path,
        initial_bytes: u64,
        generation: u64,
    ) -> Result<(Writer, WalContents), DiskError> {
        let path = file_path(directory, generation);
        let bytes = fs::read(&path).map_err(tried("cannot read", &path))?;
        let file = OpenOptions::new()
            .write(true)
            .open(&path)
            .map_err(tried("cannot open", &path))?;
        let scan = journal::scan(&bytes, generation);
        let mut found = WalContents::of(&scan, bytes.len() as u64, initial_bytes, &path);
        // Leave damaged bytes in the file. They disappear only when a record that replaces all
        // earlier ones starts a new file. If the node dies before then, the next start must find
        // the damage again.
        let behind = scan.behind;
        let mut offset = behind.end;
        match behind.tail {
            Tail::Clean => {}
            Tail::Torn => {
                found.torn_bytes = (scan.used - behind.end) as u64;
                write_zeros(&file, behind.end as u64, scan.used as u64)
                    .map_err(tried("cannot cut the torn tail of", &path))?;
            }
            Tail::Corrupt { .. } => offset = scan.used.next_multiple_of(ALIGN_BYTES),
        }
        found.payloads = payloads(scan.records);
        found.behind = behind.runs.into_iter().map(payloads).collect();
        // The records that were just read now count as durable. Sync them, because the previous
        // process may have left them only in the page cache.
        file.sync_all().map_err(tried("cannot sync", &path))?;
        let mut writer = Writer {
            directory: directory.to_owned(),
            initial_bytes,
            generation,
            file,
            path,
            length: bytes.len() as u64,
            offset: offset as u64,
            number: behind.number,
            spare: None,
            mark: None,
        };
        writer.prepare_spare();
        Ok((writer, found))
    }

    /// The position of the last record on disk: the journal's generation and the record's number.
    fn reached(&self) -> Reached {
        (self.generation, self.number)
    }

    /// Writes one batch of records and waits until it is on disk. Then updates the mark, a separate
    /// record of the journal's last position that reveals if the journal later loses its end.
    fn commit(&mut self, group: &mut [u8], starts_over: Option<usize>) -> Result<(), DiskError> {
        self.write(group, starts_over)?;
        self.write_mark();
        Ok(())
    }

    fn write_mark(&mut self) {
        let reached = self.reached();
        if let Some(Err(error)) = self.mark.as_ref().map(|mark| mark.write(reached)) {
            tracing::warn!(%error, "from here on, a journal that loses its end goes unnoticed");
            self.mark = None;
        }
    }

    fn write(&mut self, group: &mut [u8], starts_over: Option<usize>) -> Result<(), DiskError> {
        let Some(start) = starts_over else {
            return self.append(group);
        };
        // The record at `start` replaces all earlier records, so begin a new journal file, and do
        // not write the part of `group` before `start`.
        let spare = self.spare.take().map(JoinHandle::join);
        let file = match spare {
            Some(Ok(Ok(file))) => file,
            // The spare file is missing or could not be prepared. Trying again is safe, unlike
            // retrying a failed write, because the file held no records.
            _ => prepare(&self.directory, self.initial_bytes)?,
        };
        let old = std::mem::replace(&mut self.path, self.directory.join(SPARE));
        self.file = file;
        self.length = self.initial_bytes;
        self.offset = 0;
        self.number = 0;
        self.generation += 1;
        self.append(&mut group[start..])?;
        self.name_file()?;
        fs::remove_file(&old).map_err(tried("cannot remove", &old))?;
        self.prepare_spare();
        Ok(())
    }

    fn append(&mut self, group: &mut [u8]) -> Result<(), DiskError> {
        let mut at = 0;
        let durable = self.number;
        while at < group.len() {
            self.number += 1;
            at = journal::seal(group, at, self.generation, self.number, durable);
        }
        let end = self.offset + group.len() as u64;
        if end > self.length {
            let grown = end + self.length.min(GROWTH_BYTES_MAX);
            write_zeros(&self.file, end, grown).map_err(tried("cannot grow", &self.path))?;
            self.length = grown;
        }
        self.file
            .write_all_at(group, self.offset)
            .map_err(tried("cannot write to", &self.path))?;
        let began = Instant::now();
        self.file
            .sync_data()
            .map_err(tried("cannot sync", &self.path))?;
        JOURNAL_SYNC.observe(began.elapsed());
        self.offset = end;
        Ok(())
    }

    /// Renames the file to the final name for its generation. The whole file must be on disk before
    /// this call.
    fn name_file(&mut self) -> Result<(), DiskError> {
        let path = file_path(&self.directory, self.generation);
        fs::rename(&self.path, &path).map_err(tried("cannot rename", &self.path))?;
        self.path = path;
        sync_directory(&self.directory)
    }

    fn prepare_spare(&mut self) {
        let directory = self.directory.clone();
        let bytes = self.initial_bytes;
        let thread = thread::Builder::new().name(String::from("journal-spare"));
        // If no thread can be started, the next file is created when it is needed.
        self.spare = thread.spawn(move || prepare(&directory, bytes)).ok();
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(spare) = self.spare.take() {
            // Only wait for the thread to end: the file that it prepares is no longer needed.
            let _ = spare.join();
        }
    }
}

/// The payloads of records.
pub(super) fn payloads(records: Vec<Record>) -> Vec<Vec<u8>> {
    records.into_iter().map(|record| record.payload).collect()
}
