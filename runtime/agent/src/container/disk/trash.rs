//! Deletes directories that tasks have written to, whatever they contain.
//!
//! A directory is first moved into the trash directory, so that it disappears from all listings at
//! once. If the agent dies before everything is deleted, it continues after its restart.
//! Subdirectories are moved up into the trash directory too, so that a tree of any depth needs no
//! more than two open files. Nothing behind a symlink or a mount is ever touched: a symlink is
//! deleted without being followed, and the kernel refuses to move or delete a mount point. A task
//! that ran as root may have left mounts, so those are unmounted first.

use crate::container::directory::{enter_directory, open_directory, path_of, unlock};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The trash directory.
#[derive(Debug)]
pub(in crate::container) struct Trash {
    directory: OwnedFd,
    next: u64,
    /// Entries that could not be deleted. They are tried again after a restart.
    stuck: BTreeSet<CString>,
    has_work: bool,
}

impl Trash {
    /// Opens the trash directory at `path`, which must exist.
    pub(in crate::container) fn open(path: &Path) -> io::Result<Trash> {
        Ok(Trash::of(open_directory(CWD, path)?))
    }

    fn of(directory: OwnedFd) -> Trash {
        Trash {
            directory,
            next: 0,
            stuck: BTreeSet::new(),
            // Assume that the trash is not empty, because the previous agent process may have
            // stopped before emptying it.
            has_work: true,
        }
    }

    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }

    /// Moves the entry `doomed` of the parent directory `around` into the trash.
    pub(in crate::container) fn take(
        &mut self,
        around: &OwnedFd,
        doomed: &OsStr,
    ) -> io::Result<()> {
        let name = self.fresh_name()?;
        move_into(&self.directory, &name, around, doomed)?;
        self.has_work = true;
        Ok(())
    }

    /// Checks for directories that other code has moved into the trash with [`discard`].
    pub(super) fn look(&mut self) {
        self.has_work |= self.next_entry().is_some();
    }

    /// A name that is not used in the trash directory.
    fn fresh_name(&mut self) -> io::Result<CString> {
        loop {
            let name = CString::new(self.next.to_string())?;
            self.next += 1;
            match statat(&self.directory, &name, AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => return Ok(name),
                Err(error) => return Err(error.into()),
                Ok(_) => {}
            }
        }
    }

    /// Deletes up to about `budget` files from the trash. Returns how many entries could not be
    /// deleted.
    pub(super) fn empty(&mut self, mut budget: usize) -> u64 {
        let mut failed = 0;
        while budget > 0 {
            let Some(name) = self.next_entry() else {
                self.has_work = false;
                break;
            };
            if let Err(error) = self.delete(&name, &mut budget) {
                tracing::warn!(?name, %error, "cannot delete all of a sandbox");
                self.stuck.insert(name);
                failed += 1;
            }
        }
        failed
    }

    fn next_entry(&self) -> Option<CString> {
        let entries = Dir::read_from(&self.directory).ok()?;
        let mut names = entries
            .filter_map(|entry| Some(entry.ok()?.file_name().to_owned()))
            .filter(|name| !is_itself(name));
        names.find(|name| !self.stuck.contains(name))
    }

    /// Deletes the entry `name` from the trash. If it is a directory with contents, empties it as
    /// far as `budget` allows.
    fn delete(&mut self, name: &CStr, budget: &mut usize) -> io::Result<()> {
        *budget = budget.saturating_sub(1);
        let path = || path_in(&self.directory, name);
        let remove = |kind| unmounted(path, || unlinkat(&self.directory, name, kind));
        match remove(AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT) => return Ok(()),
            Err(Errno::NOTDIR) => return Ok(remove(AtFlags::empty())?),
            Err(Errno::NOTEMPTY | Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let directory = open_directory(&self.directory, name).or_else(|_| {
            // The task may have removed the directory's permissions, so restore them and try again.
            unlock(&enter_directory(&self.directory, name)?)?;
            open_directory(&self.directory, name)
        })?;
        // Continue after a file that cannot be deleted, and return the error at the end.
        let mut result = Ok(());
        let mut progress = false;
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let inner = entry.file_name();
            if is_itself(inner) {
                continue;
            }
            if *budget == 0 {
                // The budget is used up. If anything was deleted, succeed so that a later call
                // continues. Otherwise report the error.
                return if progress { Ok(()) } else { result };
            }
            *budget -= 1;
            match self.delete_within(&directory, inner) {
                Ok(()) => progress = true,
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Deletes the entry `inner` of a directory. If the entry is itself a directory, moves it to
    /// the top of the trash instead.
    fn delete_within(&mut self, directory: &OwnedFd, inner: &CStr) -> io::Result<()> {
        let path = || path_in(directory, inner);
        let unlink = || unmounted(path, || unlinkat(directory, inner, AtFlags::empty()));
        match unlink() {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => self.move_up(directory, inner),
            Err(Errno::ACCESS) => {
                unlock(directory)?;
                match unlink() {
                    Err(Errno::ISDIR) => self.move_up(directory, inner),
                    result => Ok(result?),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    fn move_up(&mut self, directory: &OwnedFd, inner: &CStr) -> io::Result<()> {
        let name = self.fresh_name()?;
        let path = || path_in(directory, inner);
        let rename = || unmounted(path, || renameat(directory, inner, &self.directory, &name));
        match rename() {
            Err(Errno::ACCESS) => {
                unlock(&enter_directory(directory, inner)?)?;
                Ok(rename()?)
            }
            result => Ok(result?),
        }
    }
}

/// Moves the entry `doomed` of the parent directory `around` into the trash directory at `trash`,
/// where it is deleted later. The name `doomed` must be unique in the trash, and must not be a
/// number.
pub(in crate::container) fn discard(
    around: &OwnedFd,
    doomed: &OsStr,
    trash: &Path,
) -> io::Result<()> {
    let name = CString::new(doomed.as_bytes())?;
    move_into(&open_directory(CWD, trash)?, &name, around, doomed)
}

fn move_into(trash: &OwnedFd, name: &CStr, around: &OwnedFd, doomed: &OsStr) -> io::Result<()> {
    let path = || path_of(around).join(doomed);
    let rename = || unmounted(path, || renameat(around, doomed, trash, name));
    let mut moved = rename();
    if moved == Err(Errno::ACCESS) {
        // A directory can only be moved to another parent if its owner may write to it.
        unlock(around)?;
        unlock(&enter_directory(around, doomed)?)?;
        moved = rename();
    }
    Ok(moved?)
}

/// Calls `work`, which moves or deletes the directory entry at `path`. If that fails because the
/// entry is a mount point, unmounts it and calls `work` again. Unmounting works only as root.
fn unmounted(
    path: impl Fn() -> PathBuf,
    work: impl Fn() -> Result<(), Errno>,
) -> Result<(), Errno> {
    let mut done = work();
    while done == Err(Errno::BUSY) && unmount(&path()) {
        done = work();
    }
    done
}

/// Removes the topmost mount at `path`. Returns false if nothing is mounted there, or if the kernel
/// refuses.
fn unmount(path: &Path) -> bool {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let Ok(mounted) = openat(CWD, path, flags, Mode::empty()) else {
        return false;
    };
    // Stop mount propagation first. If a task has bind-mounted a shared directory of the host, the
    // host would otherwise lose what is mounted in that directory.
    let alone = MsFlags::MS_SLAVE | MsFlags::MS_REC;
    let none = None::<&str>;
    mount(none, &path_of(&mounted), none, alone, none).is_ok()
        && umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok()
}

/// The path of an entry of an open directory.
fn path_in(directory: &OwnedFd, name: &CStr) -> PathBuf {
    path_of(directory).join(OsStr::from_bytes(name.to_bytes()))
}

/// Deletes the directory `name` in the parent directory `around`, with all its contents. Blocks.
pub(in crate::container) fn delete_all(around: &OwnedFd, name: &OsStr) -> io::Result<()> {
    // Unmount first: otherwise the files in the mounted file system would be deleted.
    while unmount(&path_of(around).join(name)) {}
    let mut opened = open_directory(around, name);
    if matches!(opened, Err(Errno::ACCESS)) {
        unlock(&enter_directory(around, name)?)?;
        opened = open_directory(around, name);
    }
    Trash::of(opened?).empty(usize::MAX);
    Ok(unlinkat(around, name, AtFlags::REMOVEDIR)?)
}

fn is_itself(name: &CStr) -> bool {
    matches!(name.to_bytes(), b"." | b"..")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::process::Command;

    struct Bench {
        directory: tempfile::TempDir,
        trash: Trash,
    }

    impl Bench {
        fn new() -> Bench {
            let directory = tempfile::tempdir().unwrap();
            fs::create_dir(directory.path().join("trash")).unwrap();
            fs::create_dir(directory.path().join("sandbox")).unwrap();
            let trash = Trash::open(&directory.path().join("trash")).unwrap();
            Bench { directory, trash }
        }

        fn around(&self) -> OwnedFd {
            open_directory(CWD, self.directory.path()).unwrap()
        }

        fn sandbox(&self) -> PathBuf {
            self.directory.path().join("sandbox")
        }

        fn delete(&mut self) -> u64 {
            self.trash.take(&self.around(), "sandbox".as_ref()).unwrap();
            assert!(!self.sandbox().exists());
            let mut failed = 0;
            while self.trash.has_work() {
                failed += self.trash.empty(7);
            }
            failed
        }

        fn left(&self) -> usize {
            fs::read_dir(self.directory.path().join("trash"))
                .unwrap()
                .count()
        }
    }

    #[test]
    fn links_are_deleted_and_what_they_lead_to_is_not() {
        let mut bench = Bench::new();
        let kept = bench.directory.path().join("kept");
        fs::create_dir(&kept).unwrap();
        fs::write(kept.join("file"), "kept").unwrap();
        symlink(&kept, bench.sandbox().join("folder")).unwrap();
        symlink(kept.join("file"), bench.sandbox().join("file")).unwrap();
        assert_eq!((bench.delete(), bench.left()), (0, 0));
        assert_eq!(fs::read_to_string(kept.join("file")).unwrap(), "kept");
    }

    #[test]
    fn what_cannot_be_deleted_keeps_nothing_else() {
        let mut bench = Bench::new();
        for name in 0..300 {
            fs::write(bench.sandbox().join(name.to_string()), "").unwrap();
        }
        let change = |flag: &str, file: &Path| {
            let changed = Command::new("chattr").arg(flag).arg(file).output();
            changed.is_ok_and(|output| output.status.success())
        };
        if !change("+i", &bench.sandbox().join("7")) {
            tepui_needs::skip("this process may not make a file immutable");
            return;
        }
        let failed = bench.delete();
        let left = bench.directory.path().join("trash/0");
        let names: Vec<_> = fs::read_dir(&left)
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect();
        change("-i", &left.join("7"));
        assert_eq!((failed, names), (1, vec!["7".into()]));
    }

    #[test]
    fn mounts_are_removed_and_what_is_behind_them_is_not() {
        let mut bench = Bench::new();
        let kept = bench.directory.path().join("kept");
        fs::create_dir(&kept).unwrap();
        fs::write(kept.join("file"), "kept").unwrap();
        let inner = bench.sandbox().join("deep/inner");
        fs::create_dir_all(&inner).unwrap();
        fs::write(bench.sandbox().join("file"), "").unwrap();
        let places = [
            (kept.clone(), inner.clone()),
            (kept.clone(), inner),
            (kept.join("file"), bench.sandbox().join("file")),
            (bench.sandbox(), bench.sandbox()),
        ];
        for (from, to) in places {
            let mut mount = Command::new("mount");
            mount.arg("--bind").arg(from).arg(to);
            if !mount.output().unwrap().status.success() {
                tepui_needs::skip("this process may not mount");
                return;
            }
        }
        assert_eq!((bench.delete(), bench.left()), (0, 0));
        let inner = bench.sandbox().join("inner");
        fs::create_dir_all(&inner).unwrap();
        for place in [inner, bench.sandbox()] {
            let mut mount = Command::new("mount");
            mount.arg("--bind").arg(&kept).arg(place);
            assert!(mount.output().unwrap().status.success());
        }
        delete_all(&bench.around(), "sandbox".as_ref()).unwrap();
        assert_eq!(fs::read_to_string(kept.join("file")).unwrap(), "kept");
    }

    /// This test uses shared mount propagation, which is the default on hosts with systemd.
    #[test]
    fn the_host_keeps_what_is_mounted_in_a_directory_that_a_task_mounted() {
        let mut bench = Bench::new();
        let [shared, other, inner] = ["shared", "other", "sandbox/inner"].map(|name| {
            let path = bench.directory.path().join(name);
            fs::create_dir(&path).unwrap();
            path.display().to_string()
        });
        fs::write(format!("{other}/file"), "kept").unwrap();
        let sub = format!("{shared}/sub");
        let run = |line: &[&str]| {
            let output = Command::new(line[0]).args(&line[1..]).output().unwrap();
            output.status.success()
        };
        if !run(&["mount", "--bind", &shared, &shared]) {
            tepui_needs::skip("this process may not mount");
            return;
        }
        assert!(run(&["mount", "--make-shared", &shared]));
        fs::create_dir(&sub).unwrap();
        assert!(run(&["mount", "--bind", &other, &sub]));
        assert!(run(&["mount", "--rbind", &shared, &inner]));
        let deleted = (bench.delete(), bench.left());
        let kept = fs::read_to_string(format!("{sub}/file"));
        assert!(run(&["umount", "--recursive", "--lazy", &shared]));
        assert_eq!((deleted, kept.unwrap().as_str()), ((0, 0), "kept"));
    }

    #[test]
    fn a_sandbox_without_permissions_goes() {
        let mut bench = Bench::new();
        fs::write(bench.sandbox().join("file"), "").unwrap();
        let locked = Permissions::from_mode(0o555);
        fs::set_permissions(bench.sandbox(), locked).unwrap();
        assert_eq!((bench.delete(), bench.left()), (0, 0));
    }

    #[test]
    fn a_locked_tree_of_any_depth_goes() {
        let mut bench = Bench::new();
        // Nest deeper than both the maximum path length and the limit on open files.
        let mut directory = open_directory(CWD, bench.sandbox()).unwrap();
        for _ in 0..3_000 {
            rustix::fs::mkdirat(&directory, "d", Mode::RWXU).unwrap();
            directory = open_directory(&directory, "d").unwrap();
        }
        let locked = bench.sandbox().join("locked");
        fs::create_dir_all(locked.join("inner")).unwrap();
        fs::write(locked.join("file"), "").unwrap();
        fs::set_permissions(&locked, Permissions::from_mode(0o0)).unwrap();
        assert_eq!((bench.delete(), bench.left()), (0, 0));
    }
}
