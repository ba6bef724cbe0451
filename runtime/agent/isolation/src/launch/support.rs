//! Probes which isolation features this host supports.

use super::Error;
use super::Explain;
use super::mounts::try_layer;
use crate::spec::IdMap;
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, fork};
use rustix::fs::statfs;
use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, MountPropagationFlags, fsopen, mount_change};
use rustix::process::{geteuid, pivot_root};
use rustix::thread::{CapabilitySet, capabilities};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf, absolute};
use std::thread;

/// The magic numbers and names of the file systems that cannot hold the layers of an overlay.
const UNFIT: [(u32, &str); 4] = [
    (0x794c_7630, "overlayfs"),
    (0x6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB"),
];

/// The directories for the files of images. The supported features depend on their file systems.
/// The directories need not exist yet.
#[derive(Clone, Debug, Default)]
pub struct ImagePlaces {
    /// The directory with the layers.
    pub layers: PathBuf,
    /// The directory with the writable layers of containers.
    pub written: PathBuf,
}

/// An isolation feature that a host may or may not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Running a program as another user. Without this feature, as when the agent is unprivileged,
    /// containers are plain processes.
    Users,
    /// Mount namespaces, required for volumes.
    Mounts,
    /// PID namespaces, which also guarantee that all processes of a container are killed.
    Pids,
    /// IPC namespaces, for private shared memory.
    Ipc,
    /// UTS namespaces, for private hostnames.
    HostNames,
    /// Network namespaces.
    Networks,
    /// overlayfs, required for images.
    Overlay,
    /// ID mapping, which makes root in an image an unprivileged user on the host.
    IdMaps,
    /// Filters for system calls.
    Seccomp,
}

/// The isolation features that this host supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Support {
    /// Why a part is missing.
    missing: BTreeMap<Part, String>,
}

impl Support {
    /// Whether the host has this part.
    ///
    /// # Errors
    /// The error explains why it is missing.
    pub fn of(&self, part: Part) -> Result<(), Error> {
        match self.missing.get(&part) {
            Some(reason) => Err(Error::Unsupported {
                part,
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    /// The missing parts, with the reason for each.
    pub fn missing(&self) -> impl Iterator<Item = (Part, &str)> {
        self.missing
            .iter()
            .map(|(part, reason)| (*part, reason.as_str()))
    }
}

/// Probes which isolation features this process can use. Each one is tried, because the kernel
/// version is not a reliable guide. `ids` is the ID map for images. Changes nothing, and blocks for
/// a few milliseconds.
#[must_use]
pub fn host_support(places: ImagePlaces, ids: IdMap) -> Support {
    // Probe on a separate thread. The namespaces that it creates belong to that thread, and
    // disappear when it exits.
    let tried = thread::Builder::new()
        .spawn(move || try_all(&places, ids))
        .map(thread::JoinHandle::join);
    let missing = match tried {
        Ok(Ok(missing)) => missing,
        _ => BTreeMap::from([(Part::Users, String::from("cannot start a thread"))]),
    };
    Support { missing }
}

fn try_all(places: &ImagePlaces, ids: IdMap) -> BTreeMap<Part, String> {
    // Try the PID namespace last: a thread that has unshared its PID namespace cannot start other
    // threads.
    let namespaces = [
        (Part::Ipc, CloneFlags::CLONE_NEWIPC),
        (Part::HostNames, CloneFlags::CLONE_NEWUTS),
        (Part::Networks, CloneFlags::CLONE_NEWNET),
        (Part::Pids, CloneFlags::CLONE_NEWPID),
    ];
    // Probe user namespaces first: the kernel refuses to create one once something is mounted on
    // top of the root directory.
    let namespace = can_make_user_namespace(ids);
    let mounts = explain(unshare(CloneFlags::CLONE_NEWNS));
    let overlay = mounts.clone().and_then(|()| can_mount_images(places));
    let id_maps = overlay
        .clone()
        .and_then(|()| can_map_ids(places, &namespace?));
    let mut parts = vec![
        (Part::Users, can_switch_users()),
        (Part::Mounts, mounts),
        (Part::Overlay, overlay),
        (Part::IdMaps, id_maps),
    ];
    parts.extend(namespaces.map(|(part, kind)| (part, explain(unshare(kind)))));
    let filters = Path::new("/proc/sys/kernel/seccomp/actions_avail").exists();
    let filters = filters.ok_or("the kernel was built without Seccomp filters");
    parts.push((Part::Seccomp, filters.map_err(str::to_owned)));
    let missing = parts
        .into_iter()
        .filter_map(|(part, tried)| Some((part, tried.err()?)));
    missing.collect()
}

fn explain(tried: Result<(), impl Display>) -> Result<(), String> {
    let hint = match geteuid().is_root() {
        true => "root has no CAP_SYS_ADMIN here, or the kernel lacks it",
        false => "needs root",
    };
    tried.map_err(|error| format!("{hint} ({error})"))
}

fn can_switch_users() -> Result<(), String> {
    let needed = CapabilitySet::SETUID | CapabilitySet::SETGID | CapabilitySet::SETPCAP;
    let has = capabilities(None)
        .cannot("read this process' capabilities")?
        .effective;
    match has.contains(needed) {
        true => Ok(()),
        false => Err(String::from(
            "needs root, with CAP_SETUID, CAP_SETGID and CAP_SETPCAP",
        )),
    }
}

/// Returns the absolute path of `directory` if it exists, and otherwise that of its nearest
/// existing ancestor.
#[must_use]
pub fn nearest_directory(directory: &Path) -> PathBuf {
    let directory = absolute(directory).unwrap_or_default();
    let found = directory.ancestors().find(|directory| directory.is_dir());
    found.unwrap_or(Path::new("/")).to_owned()
}

/// Checks that this host can mount images. The calling thread must have its own mount namespace.
fn can_mount_images(places: &ImagePlaces) -> Result<(), String> {
    // The mounts below must not appear on the host.
    let flags = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
    mount_change("/", flags).cannot("separate mounts from the host's")?;
    let overlay = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC);
    overlay.cannot("use overlayfs, the kernel module may be missing")?;
    // Probe `pivot_root` with empty paths. The call always fails, but with a different error if it
    // is permitted.
    if matches!(pivot_root("", ""), Err(Errno::PERM | Errno::NOSYS)) {
        return Err(String::from(
            "pivot_root is refused: in a container, switch its Seccomp filter off",
        ));
    }
    let layers = nearest_directory(&places.layers);
    check_file_system(&nearest_directory(&places.written), "--work_dir")?;
    check_file_system(&layers, "--docker_store_dir")?;
    try_layer(&layers, None)
}

/// Checks that the directory's file system can hold image files. `flag` is the option that
/// relocates the directory.
fn check_file_system(directory: &Path, flag: &str) -> Result<(), String> {
    let path = directory.display();
    let kind = statfs(directory).cannot(format_args!("examine {path}"))?;
    let is_kind = |(number, _): &&(u32, &str)| u32::try_from(kind.f_type) == Ok(*number);
    match UNFIT.iter().find(is_kind) {
        Some((_, name)) => Err(format!(
            "{path} is on {name}, which cannot hold the files of images: put {flag} on a local \
             disk, or in a container on a volume"
        )),
        None => Ok(()),
    }
}

fn can_make_user_namespace(ids: IdMap) -> Result<OwnedFd, String> {
    const LIMIT: &str = "/proc/sys/user/max_user_namespaces";
    let limit = fs::read_to_string(LIMIT).cannot("use user namespaces")?;
    if limit.trim() == "0" {
        return Err(format!("user namespaces are turned off: {LIMIT} is 0"));
    }
    can_switch_users()?;
    let IdMap { first, count } = ids;
    user_namespace(&format!("0 {first} {count}\n")).cannot("create a user namespace")
}

/// Creates the user namespace for mounts that undo this id map. Blocks.
///
/// # Errors
/// If a system call fails.
pub fn unshifting_namespace(IdMap { first, count }: IdMap) -> io::Result<OwnedFd> {
    user_namespace(&format!("{first} 0 {count}\n"))
}

/// Checks that overlayfs can mount ID-mapped layers. Call this after [`can_mount_images`].
fn can_map_ids(places: &ImagePlaces, namespace: &OwnedFd) -> Result<(), String> {
    let layers = nearest_directory(&places.layers);
    try_layer(&layers, Some(namespace)).map_err(|_| {
        let path = layers.display();
        format!(
            "overlayfs cannot map the ids of {path}: that needs Linux 5.19 or a backport, and a \
             file system such as ext4, XFS or Btrfs"
        )
    })
}

/// Creates a user namespace with this id map. Only a single-threaded process can create one, so a
/// forked child does it.
fn user_namespace(map: &str) -> io::Result<OwnedFd> {
    let (mut ours, mut theirs) = UnixStream::pair()?;
    // SAFETY: the child only makes system calls. It takes no lock and allocates nothing.
    #[allow(unsafe_code)]
    let ForkResult::Parent { child } = (unsafe { fork() })? else {
        drop(ours);
        let error = unshare(CloneFlags::CLONE_NEWUSER).err();
        let _ = theirs.write_all(&error.map_or(0, |error| error as i32).to_le_bytes());
        // Wait for the parent, because this process must keep the namespace alive until the parent
        // has opened it.
        let _ = theirs.read_exact(&mut [0]);
        // SAFETY: this skips the exit handlers, which belong to the parent.
        unsafe { nix::libc::_exit(0) }
    };
    drop(theirs);
    let mut open = || {
        let mut error = [0; 4];
        ours.read_exact(&mut error)?;
        if error != [0; 4] {
            return Err(io::Error::from_raw_os_error(i32::from_le_bytes(error)));
        }
        for name in ["uid_map", "gid_map"] {
            fs::write(format!("/proc/{child}/{name}"), map)?;
        }
        File::open(format!("/proc/{child}/ns/user"))
    };
    let namespace = open();
    // Shut the socket down explicitly. Closing it may not be enough, because a child process that
    // another thread has forked may have a copy of it.
    let _ = ours.shutdown(Shutdown::Both);
    // Ignore errors: the agent's reaper may have reaped the child first.
    let _ = waitpid(child, None);
    namespace.map(OwnedFd::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: IdMap = IdMap {
        first: 100_000,
        count: 65_536,
    };

    #[test]
    fn mapped_ids_are_found_by_trying() {
        if !geteuid().is_root() {
            return tepui_needs::skip("needs root");
        }
        let directory = tempfile::tempdir().unwrap();
        let of = |layers: &Path| {
            let layers = layers.to_owned();
            let written = directory.path().to_owned();
            let support = host_support(ImagePlaces { layers, written }, IDS);
            assert_eq!(support.of(Part::Overlay), Ok(()));
            support.of(Part::IdMaps)
        };
        assert_eq!(of(directory.path()), Ok(()));
        // `devpts` does not support ID mapping, so it produces the error that older kernels give
        // for every file system.
        let why = of(Path::new("/dev/pts")).unwrap_err().to_string();
        assert!(why.contains("Linux 5.19"), "{why}");
    }

    #[test]
    fn every_missing_part_has_a_reason() {
        let support = host_support(ImagePlaces::default(), IDS);
        println!("{support:?}");
        assert!(support.missing().all(|(_, reason)| !reason.is_empty()));
        if geteuid().is_root() {
            assert_eq!(support.of(Part::Mounts), Ok(()));
        } else {
            assert!(
                support
                    .of(Part::Users)
                    .unwrap_err()
                    .to_string()
                    .contains("needs root")
            );
        }
    }
}
