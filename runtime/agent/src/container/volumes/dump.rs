//! The directory in a task's sandbox into which a backup's command writes its copy of a volume, and
//! from which a restore's command loads it.

use super::backups::{Claim, Promises, free_bytes};
use crate::container::directory::{enter_same_mount, path_of};
use crate::container::disk::trash::delete_all;
use crate::container::sandbox::WorkDir;
use rustix::fs::{
    CWD, Dir, Mode, OFlags, RenameFlags, ResolveFlags, fstat, openat2, renameat_with,
};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

/// The directory's name. The agent's file API does not show what is in it.
pub const DUMP_DIRECTORY: &str = ".tepui-backup";

/// How long a backup waits for the directory. The previous backup counts as complete before its
/// files are deleted, so the next one can start during that.
const CLAIM_WAIT: Duration = Duration::from_secs(30);
const CLAIM_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum size of an empty file in gzip's format, which contains the file's name.
const GZIP_EMPTY_BYTES_MAX: u64 = 512;
/// Deeper directories count as data, because each level holds files open.
const DEPTH_MAX: usize = 32;

/// The exclusive use of a sandbox's [`DUMP_DIRECTORY`]. Dropping it deletes the directory. That and
/// all functions block.
#[derive(Debug)]
pub struct Dump {
    work_dir: WorkDir,
    path: PathBuf,
    sandbox: OwnedFd,
    opened: Option<OwnedFd>,
    _claim: Claim,
}

impl Dump {
    /// Deletes what an earlier command has left. The command creates the directory, so that its
    /// user owns it.
    ///
    /// # Errors
    /// If another backup keeps using the directory, or an I/O operation fails.
    pub fn prepare(work_dir: &WorkDir, sandbox: &Path) -> io::Result<Dump> {
        let path = sandbox.join(DUMP_DIRECTORY);
        let dump = Dump {
            _claim: claim(&path, CLAIM_WAIT)?,
            work_dir: work_dir.clone(),
            sandbox: work_dir.enter(sandbox)?,
            opened: None,
            path,
        };
        dump.delete()?;
        Ok(dump)
    }

    /// Fails if the disk has only the space left that tasks and other volumes need.
    ///
    /// # Errors
    /// Also if the disk cannot be queried.
    pub fn check_space(work_dir: &WorkDir, promises: &Promises) -> io::Result<()> {
        match free_bytes(work_dir.root(), promises.on_disk_of(work_dir.root()))? {
            0 => Err(io::Error::other("the disk has no space for its files")),
            _ => Ok(()),
        }
    }

    /// Opens what the command has written, and returns a path that stays valid while `self` exists.
    ///
    /// # Errors
    /// If the directory is missing, has no data, or leads out of the sandbox.
    pub fn open(&mut self) -> io::Result<PathBuf> {
        let opened = enter_same_mount(&self.sandbox, DUMP_DIRECTORY)?;
        let path = path_of(self.opened.insert(opened));
        if fs::read_dir(&path)?.next().is_none() {
            let why = "the command wrote nothing into $TEPUI_BACKUP_DIR";
            return Err(io::Error::other(why));
        }
        if !has_data(&File::open(&path)?, 0)? {
            let why = "the command wrote only empty files into $TEPUI_BACKUP_DIR";
            return Err(io::Error::other(why));
        }
        Ok(path)
    }

    /// Makes `source` the directory. No task may be able to reach it before. Its files go to the
    /// owner of the sandbox, who runs the command.
    ///
    /// # Errors
    /// If the task has created the directory itself, or an I/O operation fails.
    pub fn receive(&mut self, source: &Path) -> io::Result<()> {
        let owner = fstat(&self.sandbox)?;
        let mut pending = vec![source.to_owned()];
        while let Some(path) = pending.pop() {
            // This also clears the setuid and setgid bits.
            lchown(&path, Some(owner.st_uid), Some(owner.st_gid))?;
            if path.symlink_metadata()?.is_dir() {
                for entry in fs::read_dir(&path)? {
                    pending.push(entry?.path());
                }
            }
        }
        renameat_with(
            CWD,
            source,
            &self.sandbox,
            DUMP_DIRECTORY,
            RenameFlags::NOREPLACE,
        )?;
        Ok(())
    }

    /// Fails if the sandbox is being deleted, in which case an archive of it may lack files.
    ///
    /// # Errors
    /// See above.
    pub fn check_present(&self) -> io::Result<()> {
        self.work_dir.enter(&self.path).map(drop)
    }

    fn delete(&self) -> io::Result<()> {
        match delete_all(&self.sandbox, DUMP_DIRECTORY.as_ref()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

impl Drop for Dump {
    fn drop(&mut self) {
        if let Err(error) = self.delete() {
            tracing::warn!("cannot delete {}: {error}", self.path.display());
        }
    }
}

/// Whether a file has contents. A file in the format of gzip must have some when unpacked.
fn has_contents(file: File) -> io::Result<bool> {
    let mut start = Vec::new();
    file.take(GZIP_EMPTY_BYTES_MAX + 1)
        .read_to_end(&mut start)?;
    // gzip ends with the checksum and the length of the original.
    let is_empty_gzip = start.len() as u64 <= GZIP_EMPTY_BYTES_MAX
        && start.starts_with(&[0x1f, 0x8b])
        && start.ends_with(&[0; 8]);
    Ok(!start.is_empty() && !is_empty_gzip)
}

/// Whether any file below a directory has contents. It follows no symlink.
fn has_data(directory: &File, depth: usize) -> io::Result<bool> {
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if [c".", c".."].contains(&name) {
            continue;
        }
        // Opening a pipe or a device for reading has side effects.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(opened) = openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV)
        else {
            continue;
        };
        let opened = File::from(opened);
        let found = opened.metadata()?;
        let has_data = if found.is_dir() {
            depth >= DEPTH_MAX || has_data(&File::open(path_of(&opened))?, depth + 1)?
        } else {
            found.is_file() && has_contents(File::open(path_of(&opened))?)?
        };
        if has_data {
            return Ok(true);
        }
    }
    Ok(false)
}

fn claim(path: &Path, wait: Duration) -> io::Result<Claim> {
    let start = Instant::now();
    loop {
        if let Some(taken) = Claim::take(path) {
            return Ok(taken);
        }
        if start.elapsed() >= wait {
            let why = "another backup of this volume is still running";
            return Err(io::Error::other(why));
        }
        thread::sleep(CLAIM_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_files_are_no_data_even_if_they_are_compressed_or_linked_to_some() {
        let dump = tempfile::tempdir().unwrap();
        let run = |script: &str| {
            let mut shell = std::process::Command::new("sh");
            let status = shell.args(["-ec", script]).current_dir(&dump).status();
            assert!(status.unwrap().success());
            has_data(&File::open(&dump).unwrap(), 0).unwrap()
        };
        assert!(!run(
            "mkdir a; touch a/b c; gzip c; gzip </dev/null >d; ln -s /etc e; mkfifo f"
        ));
        assert!(run("echo | gzip >a/b"));
    }

    #[test]
    fn a_backup_waits_until_the_previous_one_is_deleted() {
        let path = Path::new("/sandbox-of-two-backups");
        let previous = claim(path, Duration::ZERO).unwrap();
        let next = thread::spawn(move || claim(path, CLAIM_WAIT).is_ok());
        assert!(claim(path, CLAIM_INTERVAL).is_err());
        drop(previous);
        assert!(next.join().unwrap());
    }
}
