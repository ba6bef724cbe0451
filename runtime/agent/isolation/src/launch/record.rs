//! The files with which a restarted agent finds a container and reads its exit status.

use super::Explain;
use super::attend::Exit;
use crate::spec::{PidFile, Process};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

impl Process {
    /// The process with this pid; `None` if there is none.
    #[must_use]
    pub fn read(pid: u32) -> Option<Process> {
        let text = stat_line(pid)?;
        // The command's name may contain spaces and parentheses, so count the fields from the last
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
    // The buffer is large enough for the line's 52 fields. One large read replaces the seven system
    // calls of `read_to_string`.
    let mut bytes = [0; 2_048];
    let mut file = File::open(format!("/proc/{pid}/stat")).ok()?;
    let count = file.read(&mut bytes).ok()?;
    // A process can give itself a name that is not UTF-8.
    Some(String::from_utf8_lossy(&bytes[..count]).into_owned())
}

/// A lock on a container's placeholder file. Its holder may replace the placeholder with the
/// container's PID file. See [`PidFile`].
pub(super) struct Claim<'a> {
    file: &'a PidFile,
    /// The locked placeholder file.
    _announcement: File,
}

impl PidFile {
    /// Locks the placeholder file. Fails if the placeholder was deleted.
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
    /// Writes the PID file for this process, `me`, and releases the lock. The old placeholder file
    /// is kept for [`write_status`] to reuse, because creating a file is the most expensive step
    /// here.
    pub(super) fn write(self, me: Process, status_file: Option<&Path>) -> Result<(), String> {
        let PidFile { path, fields } = self.file;
        let (Process { pid, start_ticks }, boot) = (me, boot_id()?);
        let own = format!(r#"{{"pid":{pid},"start_ticks":{start_ticks},"boot_id":"{boot}""#);
        // The fields are a JSON object, so splice them into this one.
        let others = fields.trim_start_matches('{');
        let comma = if others == "}" { "" } else { "," };
        let status_file = status_file.filter(|file| file.parent() == path.parent());
        let fresh = unfinished(status_file.unwrap_or(path));
        let written = fs::write(&fresh, [&own, comma, others].concat()).and_then(|()| {
            // Exchange the two files instead of renaming one over the other. When a plain rename
            // replaces a file, ext4 flushes the new file to disk immediately.
            match renameat_with(CWD, &fresh, CWD, path, RenameFlags::EXCHANGE) {
                Ok(()) if status_file.is_some() => Ok(()),
                Ok(()) => fs::remove_file(&fresh),
                Err(_) => fs::rename(&fresh, path),
            }
        });
        written.cannot(format_args!("write {}", path.display()))
    }
}

/// Reads the record of the current process from `/proc`. The record has the process's pid on the
/// host.
pub(super) fn this_process() -> Result<Process, String> {
    let found = Process::read(std::process::id());
    found.ok_or_else(|| String::from("/proc does not show this process"))
}

/// The id of the host's current boot.
pub(super) fn boot_id() -> Result<&'static str, String> {
    static ID: OnceLock<String> = OnceLock::new();
    if let Some(id) = ID.get() {
        return Ok(id);
    }
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").cannot("read the boot id")?;
    Ok(ID.get_or_init(|| id.trim().to_owned()))
}

/// Writes the exit status to a file. The agent needs it if it was restarted while the container
/// ran, and to tell an exit code from a signal.
pub(super) fn write_status(path: &Path, exit: Exit) -> io::Result<()> {
    let fresh = unfinished(path);
    let sign = if exit.is_high_code { "+" } else { "" };
    let text = format!("{sign}{}\n", exit.status);
    let mut options = File::options();
    // Do not truncate the file on opening: ext4 immediately flushes a file that is rewritten after
    // being truncated.
    let mut file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(&fresh)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    fs::rename(fresh, path)
}

/// The temporary name under which a file is written, so that readers never see it half written. No
/// fsync is needed, because no container survives a power failure.
fn unfinished(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_pid_file_has_the_callers_fields_and_the_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c.1");
        for fields in [json!({}), json!({"sandbox": "/s", "outlives": true})] {
            let file = PidFile::new(path.clone(), &fields).unwrap();
            let _ = fs::remove_file(&path);
            assert!(file.claim().is_err(), "it is not announced");
            fs::write(&path, "").unwrap();
            let me = this_process().unwrap();
            file.claim().unwrap().write(me, None).unwrap();
            let read: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            assert!(me.exists());
            assert_eq!(
                (&read["pid"], &read["start_ticks"]),
                (&json!(me.pid), &json!(me.start_ticks))
            );
            assert_eq!(read["sandbox"], fields["sandbox"]);
        }
        assert!(PidFile::new(path, &1).is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn the_announcement_becomes_the_status_file() {
        let directory = tempfile::tempdir().unwrap();
        let [path, status] = ["c", "c.status"].map(|name| directory.path().join(name));
        fs::write(&path, "longer than a status").unwrap();
        let announcement = File::open(&path).unwrap();
        let file = PidFile::new(path, &json!({})).unwrap();
        let claim = file.claim().unwrap();
        claim.write(this_process().unwrap(), Some(&status)).unwrap();
        assert!(!status.exists());
        let killed = Exit {
            status: 137,
            is_high_code: false,
        };
        write_status(&status, killed).unwrap();
        assert_eq!(fs::read_to_string(&status).unwrap(), "137\n");
        assert_eq!(io::read_to_string(announcement).unwrap(), "137\n");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
