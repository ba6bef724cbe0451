//! Uses Landlock to limit which files a thread may use. That needs no privileges, and the limit
//! also applies to root.

use crate::spec::Hiding;
use nix::errno::Errno;
use nix::libc::{self, c_long};
use rustix::fs::{FileType, Mode, OFlags, fstat, open};
use rustix::thread::set_no_new_privs;
use std::collections::BTreeSet;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::{fs, io};

/// `LANDLOCK_ACCESS_FS_WRITE_FILE`, and the access flags from `REMOVE_DIR` to `REFER`.
const WRITE: u64 = 0b11_1111_1111_0010;
/// `LANDLOCK_ACCESS_FS_TRUNCATE`, from version 3 on.
const TRUNCATE: u64 = 1 << 14;
const WRITE_FILE: u64 = 1 << 1;
const READ_FILE: u64 = 1 << 2;
/// The kinds of access that a rule for a single file can have.
const OF_FILES: u64 = WRITE_FILE | READ_FILE | TRUNCATE;

const CREATE_RULESET_VERSION: c_long = 1;
const RULE_PATH_BENEATH: c_long = 1;
const NONE: c_long = 0;

/// `struct landlock_path_beneath_attr`.
#[repr(C, packed)]
struct Beneath {
    allowed: u64,
    file: RawFd,
}

/// Whether [`write_only_in`] and [`hide`] work on this kernel.
#[must_use]
pub fn is_available() -> bool {
    handled_access().is_some()
}

/// The kinds of access that this kernel's Landlock can restrict.
fn handled_access() -> Option<u64> {
    let call = libc::SYS_landlock_create_ruleset;
    // SAFETY: with this flag, the call only returns a number.
    #[allow(unsafe_code)]
    match unsafe { libc::syscall(call, NONE, NONE, CREATE_RULESET_VERSION) } {
        // Do not use Landlock version 1 (before Linux 5.19), which would refuse every hard link
        // between two directories.
        ..=1 => None,
        2 => Some(WRITE),
        _ => Some(WRITE | TRUNCATE),
    }
}

/// From now on, this thread and its children can create, write and remove files only in
/// `directory`. Files that are open stay writable, and Landlock does not cover owners, modes, times
/// and extended attributes. Does nothing unless [`is_available`].
///
/// # Errors
/// When the kernel has Landlock, but refuses the rule.
pub fn write_only_in(directory: BorrowedFd<'_>) -> io::Result<()> {
    let Some(allowed) = handled_access() else {
        return Ok(());
    };
    let rules = Rules::new(allowed)?;
    rules.allow(directory, allowed)?;
    rules.enforce()
}

/// From now on, this thread and its children can neither read nor change the hidden files. They can
/// still list directories.
///
/// Landlock can only allow, so this allows the siblings of each hidden path and of its parents. No
/// new file can be used directly in those parents.
///
/// # Errors
/// Unless [`is_available`], or if a visible directory cannot be opened.
pub fn hide(hiding: &Hiding) -> io::Result<()> {
    let all = handled_access().ok_or(io::ErrorKind::Unsupported)? | READ_FILE;
    let rules = Rules::new(all)?;
    let is_hidden = |path: &Path| hiding.hidden.iter().any(|hidden| path.starts_with(hidden));
    let parents = hiding.hidden.iter().flat_map(|path| path.ancestors());
    let parents: BTreeSet<&Path> = parents.filter(|path| !is_hidden(path)).collect();
    let allow = |path: &Path| -> io::Result<()> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = open(path, flags, Mode::empty())?;
        match FileType::from_raw_mode(fstat(&file)?.st_mode) {
            FileType::Directory => rules.allow(file.as_fd(), all),
            // The rules for its target decide.
            FileType::Symlink => Ok(()),
            _ => rules.allow(file.as_fd(), all & OF_FILES),
        }
    };
    for entry in parents.iter().flat_map(fs::read_dir).flatten().flatten() {
        let path = entry.path();
        if !is_hidden(&path) && !parents.contains(path.as_path()) {
            // The file may have been deleted meanwhile. Without a rule, it is only inaccessible.
            let _ = allow(&path);
        }
    }
    for path in &hiding.visible {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        rules.allow(open(path, flags, Mode::empty())?.as_fd(), all)?;
    }
    rules.enforce()
}

/// A set of Landlock rules. The kinds of access that it handles are denied unless a rule allows
/// them.
struct Rules(OwnedFd);

impl Rules {
    fn new(handled: u64) -> io::Result<Rules> {
        let call = libc::SYS_landlock_create_ruleset;
        // SAFETY: the kernel only reads `handled`, which is the first field of the struct that it
        // expects. The call returns a new descriptor, which nothing else owns.
        #[allow(unsafe_code)]
        unsafe {
            let size = size_of_val(&handled);
            let set = Errno::result(libc::syscall(call, &raw const handled, size, NONE))?;
            Ok(Rules(OwnedFd::from_raw_fd(set as RawFd)))
        }
    }

    fn allow(&self, file: BorrowedFd<'_>, allowed: u64) -> io::Result<()> {
        let call = libc::SYS_landlock_add_rule;
        let set = c_long::from(self.0.as_raw_fd());
        let file = file.as_raw_fd();
        let rule = Beneath { allowed, file };
        // SAFETY: the kernel only reads the struct, which has the layout that it expects.
        #[allow(unsafe_code)]
        let result = unsafe { libc::syscall(call, set, RULE_PATH_BENEATH, &raw const rule, NONE) };
        Errno::result(result)?;
        Ok(())
    }

    fn enforce(self) -> io::Result<()> {
        set_no_new_privs(true)?;
        let set = c_long::from(self.0.as_raw_fd());
        // SAFETY: the call has only numbers as arguments.
        #[allow(unsafe_code)]
        let result = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, set, NONE) };
        Errno::result(result)?;
        Ok(())
    }
}
