//! The destination of a fetched file within a task's sandbox.

use crate::container::directory::{open_around, path_of};
use crate::container::user::User;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, chmodat, fchmod, openat, statat, unlinkat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::path::Path;

/// The destination of one file in a sandbox. Tasks that run as the sandbox's user may replace the
/// directories on its path at any time, so the agent only uses the open parent directory `around`.
#[derive(Debug)]
pub(super) struct Target<'a> {
    around: File,
    name: &'a OsStr,
    /// The file's path relative to the sandbox, for messages.
    shown: &'a str,
}

impl<'a> Target<'a> {
    /// Finds the place for the file `path`, and creates missing directories on the way. Rejects
    /// links, since an earlier archive may have created them.
    pub(super) fn find(sandbox: &Path, path: &'a str, user: &User) -> Result<Target<'a>, String> {
        if path.ends_with('/') {
            return Err(format!("'{path}' does not name a file in the sandbox"));
        }
        let (around, name) = open_around(sandbox, path, user)?;
        let found = statat(&around, name, AtFlags::SYMLINK_NOFOLLOW);
        if found.is_ok_and(|found| FileType::from_raw_mode(found.st_mode) == FileType::Symlink) {
            return Err(format!("{path} is a link"));
        }
        Ok(Target {
            around,
            name,
            shown: path,
        })
    }

    /// Creates the file, for reading and writing. `user` becomes its owner.
    pub(super) fn create(&self, mode: u32, user: &User) -> Result<File, String> {
        self.create_as(self.name, mode, user)
    }

    /// Creates another file in the same directory.
    pub(super) fn create_beside(&self, name: &str, user: &User) -> Result<File, String> {
        self.create_as(OsStr::new(name), 0o666, user)
    }

    fn create_as(&self, name: &OsStr, mode: u32, user: &User) -> Result<File, String> {
        // An old file is replaced, not overwritten: it may be a hard link to a file elsewhere.
        match unlinkat(&self.around, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(self.describe(error)),
        }
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let created = openat(&self.around, name, flags, Mode::RUSR | Mode::WUSR).and_then(|file| {
            // Set the mode explicitly, because the agent's umask must not apply to a task's files.
            fchmod(&file, Mode::from_raw_mode(mode & 0o755 | 0o600))?;
            Ok(File::from(file))
        });
        let created = created.map_err(|error| self.describe(error))?;
        user.give_file(&created)?;
        Ok(created)
    }

    pub(super) fn make_executable(&self) -> Result<(), String> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let made = openat(&self.around, self.name, flags, Mode::empty()).and_then(|file| {
            let mode = Mode::from_raw_mode(rustix::fs::fstat(&file)?.st_mode);
            let mode = mode | Mode::from_raw_mode(0o111);
            chmodat(CWD, path_of(&file), mode, AtFlags::empty())
        });
        made.map_err(|error| self.describe(error))
    }

    fn describe(&self, error: Errno) -> String {
        format!("{}: {error}", self.shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_go_into_the_sandbox_and_nowhere_else() {
        let directory = tempfile::tempdir().unwrap();
        let sandbox = directory.path();
        let user = User::default();
        let target = Target::find(sandbox, "a/b/c.txt", &user).unwrap();
        target.create(0o666, &user).unwrap();
        assert!(sandbox.join("a/b/c.txt").is_file());
        std::os::unix::fs::symlink("/etc", sandbox.join("link")).unwrap();
        for bad in ["", "/etc/x", "../x", "a/../../x", "a/", "link/x", "link"] {
            assert!(Target::find(sandbox, bad, &user).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_old_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [kept, linked] = ["kept", "linked"].map(|name| directory.path().join(name));
        std::fs::write(&kept, "kept").unwrap();
        std::fs::hard_link(&kept, &linked).unwrap();
        let user = User::default();
        let target = Target::find(directory.path(), "linked", &user).unwrap();
        target.create(0o666, &user).unwrap();
        assert_eq!(std::fs::read(kept).unwrap(), b"kept");
        assert_eq!(std::fs::read(linked).unwrap(), b"");
    }
}
