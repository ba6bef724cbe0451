//! Extended attributes of files.

use rustix::fs::{XattrFlags, fsetxattr};
use rustix::io::Errno;
use std::io;
use std::os::fd::AsFd;

/// If a directory has this attribute, overlayfs hides what the lower layers have in that directory.
pub(super) const OPAQUE: &[u8] = b"trusted.overlay.opaque";

pub(super) fn set(file: impl AsFd, name: &[u8], value: &[u8]) -> io::Result<()> {
    Ok(fsetxattr(file, name, value, XattrFlags::empty())?)
}

/// Sets the allowed attributes of a member: capabilities and `user.*`. All others are ignored. With
/// `trusted.overlay.*`, a layer could control how overlayfs reads other layers.
pub(super) fn copy(file: impl AsFd, attributes: &[(Vec<u8>, Vec<u8>)]) -> io::Result<()> {
    for (name, value) in attributes {
        let for_programs = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.");
        if !for_programs && name != b"security.capability" {
            continue;
        }
        match set(file.as_fd(), name, value) {
            // Ignore this error for `user.*` attributes: not all file systems support them, and
            // programs rarely need them.
            Err(error) if for_programs && is_unsupported(&error) => {}
            result => result?,
        }
    }
    Ok(())
}

fn is_unsupported(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::OPNOTSUPP)
}
