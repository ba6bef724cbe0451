//! Applies the rules for restored archives to the files that restic has restored.

use rustix::fs::{llistxattr, lremovexattr};
use rustix::io::Errno;
use rustix::process::geteuid;
use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown};
use std::path::Path;
use std::str::FromStr;
use tepui_images::volume::{Limit, Target, is_copied};

const SET_ID_BITS: u32 = 0o6000;
/// The kernel's limit for the names of a file's extended attributes.
const ATTRIBUTE_NAMES_BYTES_MAX: usize = 64 << 10;

/// Who must own a copy that a backup's command has made. The command may have run as root, unlike
/// the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopyOwner {
    copied_by: u32,
    user: u32,
    group: u32,
    mode: u32,
}

impl CopyOwner {
    pub(super) fn of(copy: &Path, volume: &Path) -> io::Result<CopyOwner> {
        let original = volume.metadata()?;
        Ok(CopyOwner {
            copied_by: copy.metadata()?.uid(),
            user: original.uid(),
            group: original.gid(),
            mode: original.mode() & 0o7777,
        })
    }
}

impl fmt::Display for CopyOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{}:{}:{}",
            self.copied_by, self.user, self.group, self.mode
        )
    }
}

impl FromStr for CopyOwner {
    type Err = ();

    fn from_str(text: &str) -> Result<CopyOwner, ()> {
        let numbers: Result<Vec<u32>, _> = text.split(':').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[copied_by, user, group, mode]) => Ok(CopyOwner {
                copied_by,
                user,
                group,
                mode,
            }),
            _ => Err(()),
        }
    }
}

/// Removes the extended attributes that grant privileges, such as a file's capabilities.
fn remove_privileges(path: &Path, buffer: &mut [u8]) -> io::Result<()> {
    let length = match llistxattr(path, &mut *buffer) {
        Err(Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    for name in buffer[..length].split(|byte| *byte == 0) {
        // SELinux gives every file a label, which cannot be removed.
        if !name.is_empty() && !is_copied(name) && name != b"security.selinux" {
            lremovexattr(path, name)?;
        }
    }
    Ok(())
}

fn adjust_file(
    path: &Path,
    found: &Metadata,
    owner: Option<CopyOwner>,
    is_trusted: bool,
) -> io::Result<()> {
    if let Some(owner) = owner.filter(|owner| owner.copied_by == found.uid())
        && owner.user != found.uid()
        && geteuid().is_root()
    {
        lchown(path, Some(owner.user), Some(owner.group))?;
    }
    if found.is_file() && !is_trusted && found.mode() & SET_ID_BITS != 0 {
        fs::set_permissions(path, Permissions::from_mode(found.mode() & !SET_ID_BITS))?;
    }
    Ok(())
}

/// Adjusts the files of a target, which no task can reach yet, and checks their size.
pub(super) fn adjust(
    target: &Target,
    owner: Option<CopyOwner>,
    is_trusted: bool,
) -> io::Result<()> {
    let mut buffer = vec![0; ATTRIBUTE_NAMES_BYTES_MAX];
    let mut linked = BTreeSet::new();
    let mut bytes: u64 = 0;
    let mut pending = vec![target.directory.clone()];
    while let Some(path) = pending.pop() {
        let found = path.symlink_metadata()?;
        let kind = found.file_type();
        if kind.is_block_device() || kind.is_char_device() {
            fs::remove_file(&path)?;
            continue;
        }
        remove_privileges(&path, &mut buffer)?;
        adjust_file(&path, &found, owner, is_trusted)?;
        if kind.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        } else if found.nlink() == 1 || linked.insert(found.ino()) {
            bytes += found.len().min(found.blocks() * 512);
        }
    }
    if let Some(owner) = owner {
        if geteuid().is_root() {
            lchown(&target.directory, Some(owner.user), Some(owner.group))?;
        }
        fs::set_permissions(&target.directory, Permissions::from_mode(owner.mode))?;
    }
    match target.limit {
        Limit::Size(size) if bytes > size => Err(super::invalid(format!(
            "the backup has {} MiB, but the volume only {} MiB: increase its size first",
            bytes.div_ceil(1 << 20),
            size >> 20
        ))),
        Limit::Size(_) | Limit::Reserve(_) => Ok(()),
    }
}
