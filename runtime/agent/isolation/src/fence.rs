//! Uses Landlock to limit where a thread may write. The limit also applies to root.

use nix::libc::{self, c_long};
use rustix::thread::set_no_new_privs;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

/// `LANDLOCK_ACCESS_FS_WRITE_FILE`, and the access flags from `REMOVE_DIR` to `REFER`.
const WRITE: u64 = 0b11_1111_1111_0010;
/// `LANDLOCK_ACCESS_FS_TRUNCATE`, from version 3 on.
const TRUNCATE: u64 = 1 << 14;

const CREATE_RULESET_VERSION: c_long = 1;
const RULE_PATH_BENEATH: c_long = 1;
const NONE: c_long = 0;

/// `struct landlock_path_beneath_attr`.
#[repr(C, packed)]
struct Beneath {
    allowed: u64,
    directory: RawFd,
}

/// Whether [`write_only_in`] has an effect on this kernel.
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
    set_no_new_privs(true)?;
    let checked = |result: c_long| match result {
        ..0 => Err(io::Error::last_os_error()),
        _ => Ok(result),
    };
    let directory = directory.as_raw_fd();
    let rule = Beneath { allowed, directory };
    // SAFETY: the kernel only reads the two structs, which have the layout that it expects. The
    // first call returns a new descriptor, which nothing else owns.
    #[allow(unsafe_code)]
    unsafe {
        let call = libc::SYS_landlock_create_ruleset;
        let size = size_of_val(&allowed);
        let set = checked(libc::syscall(call, &raw const allowed, size, NONE))?;
        let _open = OwnedFd::from_raw_fd(set as RawFd);
        let call = libc::SYS_landlock_add_rule;
        let rule = &raw const rule;
        checked(libc::syscall(call, set, RULE_PATH_BENEATH, rule, NONE))?;
        checked(libc::syscall(libc::SYS_landlock_restrict_self, set, NONE)).map(drop)
    }
}
