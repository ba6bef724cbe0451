//! Damages the disk of a node that is not running, and fills disks.

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The name of the file with which a disk is filled.
const BALLAST: &str = "ballast";

/// Copies a directory with all that is in it; `to` must not exist.
///
/// # Errors
/// When a file cannot be read or written.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.to_owned();
        let path = entry.path();
        let to = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            copy(&path, &to)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(&path)?, &to)?;
        } else if kind.is_file() {
            fs::copy(&path, &to)?;
        }
    }
    Ok(())
}

/// Replaces the content of `directory` by the content of a copy.
///
/// # Errors
/// When a file cannot be removed, read or written.
pub fn restore(copy_of_it: &Path, directory: &Path) -> io::Result<()> {
    empty(directory)?;
    copy(copy_of_it, directory)
}

/// Removes the content of a directory. The directory itself stays: it may be a mount point.
///
/// # Errors
/// When a file cannot be removed.
pub fn empty(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The newest journal of a master.
#[derive(Debug)]
pub struct Journal {
    file: File,
    /// The file's length up to its last nonzero byte. The rest of the file is only preallocated.
    pub written: u64,
}

impl Journal {
    /// Finds the newest journal in a master's `--work_dir`.
    ///
    /// # Errors
    /// When there is none, or it cannot be read.
    pub fn open(work_dir: &Path) -> io::Result<Journal> {
        let number = |path: &PathBuf| -> Option<u64> {
            let name = path.file_name()?.to_str()?;
            name.strip_prefix("journal-")?.parse().ok()
        };
        let entries = fs::read_dir(work_dir.join("log"))?;
        let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        let newest = paths
            .filter(|path| number(path).is_some())
            .max_by_key(number);
        let path = newest.ok_or_else(|| {
            let why = format!("{} holds no journal", work_dir.join("log").display());
            io::Error::new(io::ErrorKind::NotFound, why)
        })?;
        let bytes = fs::read(&path)?;
        let last = bytes.iter().rposition(|byte| *byte != 0);
        Ok(Journal {
            file: OpenOptions::new().write(true).read(true).open(path)?,
            written: last.map_or(0, |last| last as u64 + 1),
        })
    }

    /// Flips one bit.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn flip(&self, at: u64) -> io::Result<()> {
        let mut byte = [0];
        self.file.read_exact_at(&mut byte, at)?;
        self.file.write_all_at(&[byte[0] ^ 0x10], at)
    }

    /// Truncates the file.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    /// Replaces the last bytes that were written by zeros.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn zero_tail(&self, bytes: u64) -> io::Result<()> {
        let from = self.written.saturating_sub(bytes);
        let zeros = vec![0; usize::try_from(self.written - from).unwrap_or_default()];
        self.file.write_all_at(&zeros, from)
    }
}

/// A small disk in memory, mounted on a directory while this value lives.
#[derive(Debug)]
pub struct SmallDisk {
    directory: PathBuf,
}

impl SmallDisk {
    /// Mounts a new disk of this size on `directory`.
    ///
    /// # Errors
    /// When this process may not mount.
    pub fn mount(directory: &Path, mebibytes: u32) -> io::Result<SmallDisk> {
        fs::create_dir_all(directory)?;
        let size = format!("size={mebibytes}m");
        let kind = Some("tmpfs");
        mount(kind, directory, kind, MsFlags::empty(), Some(size.as_str()))?;
        Ok(SmallDisk {
            directory: directory.to_owned(),
        })
    }

    /// Fills the disk to the last byte.
    ///
    /// # Errors
    /// When writing fails for another reason than that the disk is full.
    pub fn fill(&self) -> io::Result<()> {
        let mut file = File::create(self.directory.join(BALLAST))?;
        let block = [1; 4096];
        loop {
            match file.write(&block) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Removes the file with which [`SmallDisk::fill`] filled the disk.
    ///
    /// # Errors
    /// When the disk was not filled.
    pub fn free(&self) -> io::Result<()> {
        fs::remove_file(self.directory.join(BALLAST))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Files may still be open there. A lazy unmount frees the directory at once.
        if let Err(error) = umount2(&self.directory, MntFlags::MNT_DETACH) {
            eprintln!("{} stays mounted: {error}", self.directory.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_directory_is_what_it_was() {
        let scratch = std::env::temp_dir().join(format!("tepui-disk-{}", std::process::id()));
        let directory = scratch.join("folder");
        let saved = scratch.join("saved");
        fs::create_dir_all(directory.join("log")).unwrap();
        fs::write(directory.join("log/journal-3"), b"abc\0\0").unwrap();
        copy(&directory, &saved).unwrap();

        let journal = Journal::open(&directory).unwrap();
        assert_eq!(journal.written, 3);
        journal.flip(0).unwrap();
        journal.zero_tail(1).unwrap();
        let text = || fs::read(directory.join("log/journal-3")).unwrap();
        assert_eq!(text(), b"qb\0\0\0");
        fs::write(directory.join("new"), "").unwrap();

        restore(&saved, &directory).unwrap();
        assert_eq!(text(), b"abc\0\0");
        assert!(!directory.join("new").exists());
        fs::remove_dir_all(&scratch).unwrap();
    }
}
