//! The file systems of the kernel in a container: `/proc`, `/sys` and `/dev`.

use super::super::Explain;
use super::tree::{Tree, is_directory};
use super::{filesystem, has_own_pids, read_only};
use crate::spec::ContainerSpec;
use rustix::fs::{
    FileType, Mode, OFlags, RawMode, makedev, mkdirat, mknodat, open, stat, symlinkat,
};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, OpenTreeFlags, open_tree};
use std::os::fd::OwnedFd;
use std::path::Path;

/// The devices that every container has, by major and minor number.
const DEVICES: [(&str, u32, u32); 6] = [
    ("full", 1, 7),
    ("null", 1, 3),
    ("random", 1, 8),
    ("tty", 5, 0),
    ("urandom", 1, 9),
    ("zero", 1, 5),
];

const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("ptmx", "pts/ptmx"),
    ("stderr", "/proc/self/fd/2"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
];

/// The paths with host settings, which are mounted read-only in a container.
const READ_ONLY: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];

/// The paths with information about the host, which are masked in a container.
const HIDDEN: [&str; 13] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/key-users",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// The default size of `/dev/shm` in a container with its own root file system.
const SHM_BYTES: u64 = 64 << 20;

/// The size of `/dev/shm` in a container without an image. Its programs may need as much as the
/// host's own `/dev/shm` offers.
const SHM_OF_HOST: &str = "50%";

const PROC: &str = "/proc";

/// The conventional id of the `tty` group.
const TTY: u32 = 5;

/// The flags with which the kernel's file systems are mounted in a container: no setuid, no device
/// files and no execution.
const HARMLESS: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID
    .union(MountAttrFlags::MOUNT_ATTR_NODEV)
    .union(MountAttrFlags::MOUNT_ATTR_NOEXEC);

/// The kernel file systems, such as `/proc`, that were created for a container but are not attached
/// to their mount points yet.
pub(super) struct System {
    /// The mount points and their detached mounts, in the order in which they are attached.
    mounts: Vec<(&'static str, OwnedFd)>,
    /// Whether the container has its own root file system, and so sees none of the host's files.
    is_complete: bool,
}

impl System {
    /// Creates the container's system file systems, such as `/proc`, `/sys` and `/dev`. `owner` is
    /// the user id on the host to which the container's root user is mapped.
    pub(super) fn make(spec: &ContainerSpec, owner: u32) -> Result<System, String> {
        let is_complete = spec.root.is_some();
        let mut mounts = Vec::new();
        if is_complete || has_own_pids(spec) {
            mounts.push((PROC, proc()?));
        }
        if is_complete {
            let attributes = HARMLESS | MountAttrFlags::MOUNT_ATTR_RDONLY;
            mounts.push(("/sys", filesystem("sysfs", &[], attributes)?));
            let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NOEXEC;
            mounts.push(("/dev", devices(spec, owner, attributes)?));
            let group = (owner + TTY).to_string();
            let options = [("ptmxmode", "0666"), ("mode", "0620"), ("gid", &group)];
            mounts.push(("/dev/pts", filesystem("devpts", &options, attributes)?));
        }
        let shm_size = match spec.shm_bytes {
            Some(bytes) => Some(bytes.to_string()),
            None if is_complete => Some(SHM_BYTES.to_string()),
            None => spec.has_own_ipc().then(|| SHM_OF_HOST.to_owned()),
        };
        if let Some(size) = &shm_size {
            let options = [("mode", "1777"), ("size", size)];
            mounts.push(("/dev/shm", filesystem("tmpfs", &options, HARMLESS)?));
        }
        Ok(System {
            mounts,
            is_complete,
        })
    }

    /// The container's `/proc`, if it has its own.
    pub(super) fn proc(&self) -> Option<&OwnedFd> {
        let found = self.mounts.iter().find(|(path, _)| *path == PROC);
        found.map(|(_, mount)| mount)
    }

    pub(super) fn replace_proc(&mut self, proc: OwnedFd) {
        self.mounts.retain(|(path, _)| *path != PROC);
        self.mounts.insert(0, (PROC, proc));
    }

    /// Mounts the system file systems, such as `/proc`, in the container's directory tree. If the
    /// container has its own root file system, also protects the host's kernel settings that they
    /// expose.
    pub(super) fn attach(&self, tree: &mut Tree) -> Result<(), String> {
        for (path, mount) in &self.mounts {
            tree.attach_system(mount, path)?;
            tree.extend_to(mount)?;
        }
        match self.is_complete {
            true => protect(tree),
            false => Ok(()),
        }
    }
}

/// Creates a `/proc` for the pid namespace of this process.
pub(in crate::launch) fn proc() -> Result<OwnedFd, String> {
    filesystem("proc", &[], HARMLESS)
}

/// Creates a `/dev` with the devices that are safe in any container, and those of the spec.
fn devices(
    spec: &ContainerSpec,
    owner: u32,
    attributes: MountAttrFlags,
) -> Result<OwnedFd, String> {
    let dev = filesystem("tmpfs", &[("mode", "755"), ("size", "65536k")], attributes)?;
    let fill = || -> Result<(), Errno> {
        for (name, major, minor) in DEVICES {
            let mode = Mode::from_raw_mode(0o666);
            mknodat(
                &dev,
                name,
                FileType::CharacterDevice,
                mode,
                makedev(major, minor),
            )?;
        }
        for (name, target) in LINKS {
            symlinkat(target, &dev, name)?;
        }
        mkdirat(&dev, "pts", Mode::from_raw_mode(0o755))?;
        mkdirat(&dev, "shm", Mode::from_raw_mode(0o755))
    };
    fill().cannot("create the devices of the container")?;
    for path in &spec.devices {
        copy_device(path, &dev).cannot(format_args!("create the device {}", path.display()))?;
    }
    super::give(&dev, (owner, owner))?;
    Ok(dev)
}

/// Creates the same device as the host has at `path`, which must be below `/dev`.
fn copy_device(path: &Path, dev: &OwnedFd) -> Result<(), Errno> {
    let name = path.strip_prefix("/dev").map_err(|_| Errno::INVAL)?;
    let found = stat(path)?;
    let kind = FileType::from_raw_mode(found.st_mode);
    if !matches!(kind, FileType::CharacterDevice | FileType::BlockDevice) {
        return Err(Errno::NODEV);
    }
    for directory in name
        .ancestors()
        .skip(1)
        .collect::<Vec<_>>()
        .into_iter()
        .rev()
    {
        match mkdirat(dev, directory, Mode::from_raw_mode(0o755)) {
            Ok(()) | Err(Errno::EXIST | Errno::NOENT) => {}
            Err(error) => return Err(error),
        }
    }
    let permissions: RawMode = found.st_mode & 0o777;
    mknodat(
        dev,
        name,
        kind,
        Mode::from_raw_mode(permissions),
        found.st_rdev,
    )
}

/// Mounts over the paths in the container that expose the host's settings and secrets, making them
/// read-only or hiding them. Missing paths are skipped, because the set of paths depends on the
/// kernel.
fn protect(tree: &Tree) -> Result<(), String> {
    let clone = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    let exists = |path: &&str| tree.open(path, OFlags::PATH).is_ok();
    for path in READ_ONLY.into_iter().filter(exists) {
        let what = format_args!("protect {path}").to_string();
        let found = tree.open(path, OFlags::PATH).cannot(&what)?;
        let copy = open_tree(&found, "", clone).cannot(&what)?;
        tree.cover(&copy, path).cannot(&what)?;
        read_only::protect(&copy)?;
    }
    let nothing = open("/dev/null", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let nothing = nothing.cannot("open /dev/null")?;
    for path in HIDDEN.into_iter().filter(exists) {
        let what = format_args!("hide {path}").to_string();
        let found = tree.open(path, OFlags::PATH).cannot(&what)?;
        let cover = match is_directory(&found).cannot(&what)? {
            true => filesystem("tmpfs", &[("size", "0")], MountAttrFlags::MOUNT_ATTR_RDONLY)?,
            false => open_tree(&nothing, "", clone).cannot(&what)?,
        };
        tree.cover(&cover, path).cannot(&what)?;
    }
    Ok(())
}
