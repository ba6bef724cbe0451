//! The files by which a restarted agent finds a container, and learns how it ended.

use super::Explain;
use crate::spec::{PidFile, Process};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

impl Process {
    /// The process with this pid; `None` if there is none.
    #[must_use]
    pub fn read(pid: u32) -> Option<Process> {
        let text = stat_line(pid)?;
        // The command's name may contain blanks and parentheses, so count the fields from the last
        // parenthesis. Field 22 of proc(5) is the 20th after the name.
        let (_, after_name) = text.rsplit_once(')')?;
        let start_ticks = after_name.split_ascii_whitespace().nth(19)?.parse().ok()?;
        Some(Process { pid, start_ticks })
    }

    /// Whether the process still exists. It may be a zombie.
    #[must_use]
    pub fn exists(&self) -> bool {
        Process::read(self.pid).as_ref() == Some(self)
    }
}

/// The line in `/proc/<pid>/stat`; `None` if there is no such process.
#[must_use]
pub fn stat_line(pid: u32) -> Option<String> {
    // The line has 52 numbers. One large read replaces the seven calls of `read_to_string`.
    let mut bytes = [0; 2_048];
    let mut file = File::open(format!("/proc/{pid}/stat")).ok()?;
    let count = file.read(&mut bytes).ok()?;
    // A process can give itself a name that is not UTF-8.
    Some(String::from_utf8_lossy(&bytes[..count]).into_owned())
}

/// The right to replace the announcement of a container by its pid file. See [`PidFile`].
pub(super) struct Claim<'a> {
    file: &'a PidFile,
    /// Locked.
    _announcement: File,
}

impl PidFile {
    /// Locks the announcement. Fails if it was withdrawn.
    pub(super) fn claim(&self) -> Result<Claim<'_>, String> {
        let lock = || {
            let file = File::open(&self.path)?;
            file.lock()?;
            match file.metadata()?.nlink() {
                0 => Err(io::Error::from(io::ErrorKind::NotFound)),
                _ => Ok(file),
            }
        };
        Ok(Claim {
            file: self,
            _announcement: lock().cannot(format_args!("lock {}", self.path.display()))?,
        })
    }
}

impl Claim<'_> {
    /// Writes the file for this process, and releases the lock.
    pub(super) fn write(self) -> Result<(), String> {
        let PidFile { path, fields } = self.file;
        let Process { pid, start_ticks } =
            Process::read(std::process::id()).ok_or("/proc does not show this process")?;
        let boot =
            fs::read_to_string("/proc/sys/kernel/random/boot_id").cannot("read the boot id")?;
        let boot = boot.trim();
        let own = format!(r#"{{"pid":{pid},"start_ticks":{start_ticks},"boot_id":"{boot}""#);
        // The fields are an object: continue it.
        let others = fields.trim_start_matches('{');
        let comma = if others == "}" { "" } else { "," };
        let text = format!("{own}{comma}{others}");
        let written = beside(path, text.as_bytes()).and_then(|fresh| {
            // Ext4 writes a file to the disk at once if a plain rename replaces another one.
            match renameat_with(CWD, &fresh, CWD, path, RenameFlags::EXCHANGE) {
                Ok(()) => fs::remove_file(fresh),
                Err(_) => fs::rename(fresh, path),
            }
        });
        written.cannot(format_args!("write {}", path.display()))
    }
}

/// Stores the exit status. It is of use only to an agent that was restarted meanwhile.
pub(super) fn write_status(path: &Path, status: u8) -> io::Result<()> {
    fs::rename(beside(path, format!("{status}\n").as_bytes())?, path)
}

/// Writes a file under another name, so that it is never seen half written. It needs no fsync:
/// after a power cut there is no container left to find.
fn beside(path: &Path, contents: &[u8]) -> io::Result<PathBuf> {
    let mut fresh = OsString::from(path);
    fresh.push(".new");
    let fresh = PathBuf::from(fresh);
    fs::write(&fresh, contents)?;
    Ok(fresh)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_pid_file_has_the_callers_fields_and_the_process() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("c.1");
        for fields in [json!({}), json!({"sandbox": "/s", "outlives": true})] {
            let file = PidFile::new(path.clone(), &fields).unwrap();
            let _ = fs::remove_file(&path);
            assert!(file.claim().is_err(), "it is not announced");
            fs::write(&path, "").unwrap();
            file.claim().unwrap().write().unwrap();
            let read: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            let me = Process::read(std::process::id()).unwrap();
            assert!(me.exists());
            assert_eq!(
                (&read["pid"], &read["start_ticks"]),
                (&json!(me.pid), &json!(me.start_ticks))
            );
            assert_eq!(read["sandbox"], fields["sandbox"]);
        }
        assert!(PidFile::new(path, &1).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
