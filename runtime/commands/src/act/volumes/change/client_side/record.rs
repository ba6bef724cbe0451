//! Records the progress of a move or restore in a file on the user's host.
//!
//! The scheduler cannot tell whether a spare volume is still being filled, or why an app was scaled
//! down. Each command therefore locks its record while it runs. An unlocked record belongs to a
//! command that was killed, and the next command for that app completes its cleanup.

use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The file name prefix of records in the user's settings directory.
const PREFIX: &str = "volume-change-";

/// The maximum number of bytes read from a record, which has one line per step.
const BYTES_MAX: u64 = 1 << 20;

/// One line of a record. The last complete line holds the current state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub framework_id: String,
    pub app: String,
    /// The source of the data in the spare volume. `None` if the command only cleans up.
    pub source: Option<Source>,
    pub spare: Option<String>,
    pub stopped: Option<Stopped>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A file, identified by its absolute path.
    File(String),
    /// The data is copied from the volume with this id.
    Volume(String),
    /// The data is copied from the backup with this id.
    Backup(String),
}

/// Records that an app was scaled down while its volume is copied, and how many instances it had
/// before.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stopped {
    /// The instance count before the app was scaled down.
    pub instances: u32,
    pub remaining: u32,
    /// The app's version after it was scaled down. `None` while the command is changing the app.
    pub version: Option<String>,
}

impl Stopped {
    /// Whether an app with this number of instances is still scaled down for the copy.
    pub fn explains(&self, instances: u32) -> bool {
        (self.remaining..self.instances).contains(&instances)
    }
}

/// The file in which a volume move or restore records its progress. The file stays locked until
/// this value is dropped.
#[derive(Debug)]
pub struct Record {
    file: File,
    path: PathBuf,
}

impl Record {
    pub fn create(directory: &Path) -> io::Result<Record> {
        fs::create_dir_all(directory)?;
        let new = tempfile::Builder::new()
            .prefix(PREFIX)
            .tempfile_in(directory)?;
        // There is no race between creating and locking the file: it is still empty, and other
        // commands do not try to lock empty records.
        new.as_file().lock()?;
        let (file, path) = new.keep()?;
        Ok(Record { file, path })
    }

    /// Returns an app's records whose commands are no longer running.
    pub fn abandoned(directory: &Path, framework_id: &str, app: &str) -> Vec<(Record, Progress)> {
        let mut found = Vec::new();
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().starts_with(PREFIX) {
                continue;
            }
            let path = entry.path();
            let is_meant = |one: Progress| one.framework_id == framework_id && one.app == app;
            if read(&path).is_some_and(is_meant) {
                found.extend(Record::take_over(path));
            }
        }
        found
    }

    fn take_over(path: PathBuf) -> Option<(Record, Progress)> {
        let file = File::options().append(true).open(&path).ok()?;
        file.try_lock().ok()?;
        // The command that owned the record may have updated or deleted it before releasing the
        // lock, so check it again.
        if file.metadata().ok()?.nlink() == 0 {
            return None;
        }
        let progress = read(&path)?;
        Some((Record { file, path }, progress))
    }

    pub fn store(&mut self, progress: &Progress) -> io::Result<()> {
        // Write the newline first, in case the previous line is incomplete.
        let line = format!("\n{}", serde_json::to_string(progress)?);
        self.file.write_all(line.as_bytes())?;
        self.file.sync_data()
    }

    pub fn remove(self) {
        // A leftover record is harmless: the next command checks it against the cluster.
        let _ = fs::remove_file(&self.path);
    }
}

fn read(path: &Path) -> Option<Progress> {
    let mut bytes = Vec::new();
    let mut file = File::open(path).ok()?.take(BYTES_MAX);
    file.read_to_end(&mut bytes).ok()?;
    let mut lines = bytes.rsplit(|byte| *byte == b'\n');
    lines.find_map(|line| serde_json::from_slice(line).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record as stored by a release. Every later release must be able to read it.
    const STORED: &str = concat!(
        "\n",
        r#"{"framework_id":"f","app":"/db","source":{"file":"/db.tar"},"spare":null,"#,
        r#""stopped":null}"#,
        "\n",
        r#"{"framework_id":"f","app":"/db","source":{"volume":"db.1"},"spare":"db.2","#,
        r#""stopped":{"instances":3,"remaining":2,"version":"v"}}"#,
    );

    #[test]
    fn a_record_is_taken_over_only_after_its_command_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        let abandoned = |framework_id, app| Record::abandoned(directory.path(), framework_id, app);
        let mut record = Record::create(directory.path()).unwrap();
        let lines = STORED.trim().lines();
        let steps = Vec::from_iter(lines.map(|line| serde_json::from_str(line).unwrap()));
        for step in &steps {
            record.store(step).unwrap();
        }
        assert_eq!(fs::read_to_string(&record.path).unwrap(), STORED);
        assert!(abandoned("f", "/db").is_empty());

        record.file.write_all(b"\n{\"framework_id\":").unwrap();
        // Unlock explicitly. Closing the file is not enough if a child process of another test has
        // inherited it.
        record.file.unlock().unwrap();
        assert!(abandoned("f", "/web").is_empty() && abandoned("g", "/db").is_empty());
        let (taken, progress) = abandoned("f", "/db").pop().unwrap();
        assert_eq!(progress, steps[1]);
        assert!(abandoned("f", "/db").is_empty());
        taken.remove();
        assert!(!record.path.exists());
    }
}
