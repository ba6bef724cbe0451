//! Stores a *mark*, the position up to which a journal was durable, outside of the journal's
//! directory.
//!
//! A journal whose end was cut off, or that was replaced by an older copy, looks intact. Comparing
//! it with its mark reveals the loss. The mark is written when a group of records is on disk,
//! before the group is reported as durable, so it is never ahead of an intact journal. It is not
//! synced with each group, because the page cache survives a crash of the process. After a power
//! cut the mark may be a second older than the journal, and then cannot reveal the loss of that
//! last second.

use super::{DiskError, tried};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread;
use std::time::Duration;

/// The file in a journal's directory that contains the journal's name.
const IDENTITY: &str = "identity";

/// The pause between two disk syncs of a mark, which records the position of a journal's last
/// durable record.
const SYNC_PAUSE: Duration = Duration::from_secs(1);

/// The size in bytes of a mark, which identifies a journal's last durable record. It consists of a
/// file generation, a record number and a checksum.
const MARK_BYTES: usize = 20;

/// The last record of a journal that was durable: the generation of its file, and its number in
/// that file.
pub(super) type Reached = (u64, u64);

/// Where to store marks. A mark records the last durable record of a journal, separately from that
/// journal.
#[derive(Clone, Debug)]
pub struct Marks {
    /// The directory with the mark files, which record up to which position each journal was
    /// durable. It must not be copied together with a journal.
    pub directory: PathBuf,
    /// A random number that becomes the journal's name if the journal has none yet.
    pub drawn: u64,
}

/// The open mark file of one journal, which records up to which position the journal was durable.
#[derive(Debug)]
pub(super) struct Mark {
    path: PathBuf,
    file: Arc<File>,
    dirty: SyncSender<()>,
    /// The journal position that the mark's file contained when it was opened, if any.
    pub found: Option<Reached>,
}

impl Mark {
    /// Opens the mark of the journal in `directory`. If the journal has no name yet, it is given
    /// one.
    pub fn open(marks: &Marks, directory: &Path) -> Result<Mark, DiskError> {
        // Include the journal's path in the mark's name. A copy of the journal that is used at
        // another path then gets its own mark, and cannot make this journal look outdated.
        let place = fs::canonicalize(directory).map_err(tried("cannot find", directory))?;
        let place = crc32fast::hash(place.as_os_str().as_bytes());
        let name = format!("{}-{place:08x}", identity(directory, marks.drawn)?);
        let marks = &marks.directory;
        fs::create_dir_all(marks).map_err(tried("cannot create", marks))?;
        let path = marks.join(name);
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false);
        let file = file.open(&path).map_err(tried("cannot open", &path))?;
        let mut bytes = [0; MARK_BYTES];
        let found = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => decode(&bytes),
            // The file is too short to contain a mark, because it was just created.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(DiskError::new("cannot read", &path, &error)),
        };
        let file = Arc::new(file);
        let (dirty, written) = mpsc::sync_channel(1);
        let synced = Arc::clone(&file);
        thread::Builder::new()
            .name(String::from("journal-mark"))
            .spawn(move || {
                while written.recv().is_ok() {
                    // A failed sync is harmless: it only leaves an older mark on disk.
                    let _ = synced.sync_data();
                    thread::sleep(SYNC_PAUSE);
                }
            })
            .map_err(tried("cannot start a thread for", &path))?;
        Ok(Mark {
            path,
            file,
            dirty,
            found,
        })
    }

    /// Records in the mark file that the journal is durable up to `reached`.
    pub fn write(&self, reached: Reached) -> Result<(), DiskError> {
        self.file
            .write_all_at(&encode(reached), 0)
            .map_err(tried("cannot write to", &self.path))?;
        // Request a sync. If the channel is full, a sync is already pending, and it will cover this
        // write too.
        let _ = self.dirty.try_send(());
        Ok(())
    }

    /// Describes what is wrong with a journal that ends at `reached`; `None` if nothing is.
    pub fn check(&self, reached: Reached) -> Option<String> {
        let found = self.found.filter(|found| *found > reached)?;
        Some(format!(
            "it ends at record {}.{}, but record {}.{} was durable: its end was cut off, or an \
             older copy was put in its place",
            reached.0, reached.1, found.0, found.1
        ))
    }
}

fn encode((generation, number): Reached) -> [u8; MARK_BYTES] {
    let mut bytes = [0; MARK_BYTES];
    bytes[..8].copy_from_slice(&generation.to_le_bytes());
    bytes[8..16].copy_from_slice(&number.to_le_bytes());
    let sum = crc32fast::hash(&bytes[..16]);
    bytes[16..].copy_from_slice(&sum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; MARK_BYTES]) -> Option<Reached> {
    let long = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
    let reached = (long(0), long(8));
    (encode(reached) == *bytes).then_some(reached)
}

/// Returns the journal's name, which is stored in `directory`. If there is no valid name yet,
/// stores the number `drawn` in hexadecimal as the name. A copy of a journal therefore has the same
/// name as the original.
fn identity(directory: &Path, drawn: u64) -> Result<String, DiskError> {
    let path = directory.join(IDENTITY);
    match fs::read_to_string(&path) {
        Ok(name) if name.len() == 16 && name.bytes().all(|b| b.is_ascii_hexdigit()) => {
            return Ok(name);
        }
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(DiskError::new("cannot read", &path, &error)),
    }
    let name = format!("{drawn:016x}");
    let fresh = directory.join("identity.new");
    fs::write(&fresh, &name)
        .and_then(|()| File::open(&fresh)?.sync_all())
        .and_then(|()| fs::rename(&fresh, &path))
        .map_err(tried("cannot write", &path))?;
    super::sync_directory(directory)?;
    Ok(name)
}
