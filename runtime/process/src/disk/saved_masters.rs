//! The list of masters, kept outside of a master's work directory. Without it, a master that lost
//! its disk and is restarted with its original flags would create a new cluster.

use super::replaced;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

/// A file with the list of masters as of the last membership change, in the format of `--masters`.
#[derive(Debug)]
pub struct SavedMasters {
    path: PathBuf,
    epoch: Option<u64>,
    /// The thread that writes the latest list.
    writing: Option<JoinHandle<()>>,
}

impl SavedMasters {
    /// Returns a handle for the list of masters that the master with this `work_dir` saves in
    /// `directory`.
    #[must_use]
    pub fn new(directory: &Path, work_dir: &Path) -> SavedMasters {
        let place = fs::canonicalize(work_dir).unwrap_or_else(|_| work_dir.to_owned());
        let place = crc32fast::hash(place.as_os_str().as_bytes());
        SavedMasters {
            path: directory.join(format!("masters-{place:08x}")),
            epoch: None,
            writing: None,
        }
    }

    /// The file that contains the list.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The list, if it was ever written.
    #[must_use]
    pub fn read(&self) -> Option<String> {
        let text = fs::read_to_string(&self.path).ok()?;
        Some(text.trim().to_owned())
    }

    /// Saves the list of masters to disk in the background, unless the list of this `epoch` was the
    /// last one saved.
    pub fn note(&mut self, epoch: u64, masters: impl FnOnce() -> String) {
        if self.epoch == Some(epoch) {
            return;
        }
        self.epoch = Some(epoch);
        let path = self.path.clone();
        let text = masters() + "\n";
        // Write on another thread, because a slow disk must not block the node. An error does not
        // stop the node either: the list is only a safeguard.
        let earlier = self.writing.take();
        self.writing = Some(thread::spawn(move || {
            // Wait for the previous write, so that an older list cannot overwrite this one.
            let _ = earlier.map(JoinHandle::join);
            if let Err(error) = replaced::write(&path, text.as_bytes()) {
                tracing::debug!(%error, "cannot save the list of masters outside of --work_dir");
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_many_quick_changes_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let mut saved = SavedMasters::new(directory.path(), Path::new("work"));
        for epoch in 1..=20 {
            // Older lists are longer, so that they take longer to write.
            let length = (20 - epoch as usize) << 16;
            saved.note(epoch, || format!("{}{epoch}", " ".repeat(length)));
        }
        saved.writing.take().unwrap().join().unwrap();
        assert_eq!(saved.read().as_deref(), Some("20"));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
