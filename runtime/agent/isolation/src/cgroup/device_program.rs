//! Restricts devices on cgroup v2, with a BPF program that the kernel runs whenever a process in
//! the cgroup opens or creates a device file.
//!
//! The program stays attached after the agent exits, because it is pinned in the `bpf` file system
//! until [`detach`] removes the pin. That file system must therefore not be private to the agent;
//! systemd mounts it host-wide.

use super::device::Device;
use super::device_code::object_file;
use aya::Ebpf;
use aya::maps::MapData;
use aya::programs::{CgroupAttachMode, CgroupDevice};
use rustix::mount::{MountFlags, mount};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Where the `bpf` file system usually is.
const BPF: &str = "/sys/fs/bpf";

/// The maximum number of loaded programs to cache. Containers with the same devices share a
/// program.
const PROGRAMS_MAX: usize = 64;

/// The name of the program in its object file.
pub const NAME: &str = "devices";

/// Loads the BPF programs that control which devices a container may access, and attaches them to
/// cgroups.
#[derive(Debug)]
pub struct DevicePrograms {
    /// The directory in the `bpf` file system that holds one pin for each attached program.
    directory: PathBuf,
    loaded: Mutex<BTreeMap<Vec<Device>, Ebpf>>,
}

impl DevicePrograms {
    /// Prepares the directory `name` for pins in the `bpf` file system. `mounts` is the content of
    /// `/proc/self/mountinfo`.
    ///
    /// # Errors
    /// If the kernel does not support BPF device programs, or this process may not use them.
    pub(crate) fn find(name: &str, mounts: &str) -> Result<DevicePrograms, String> {
        let usual = Device::with_usual(&[]);
        let object = load(&usual)?;
        let mounted = match mounts.lines().find_map(mount_point) {
            Some(mounted) => PathBuf::from(mounted),
            None => {
                let mounted = mount("bpf", BPF, "bpf", MountFlags::empty(), None);
                mounted.map_err(|error| format!("cannot mount {BPF}: {error}"))?;
                PathBuf::from(BPF)
            }
        };
        let directory = mounted.join(escape(name));
        super::directory::make(&directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        Ok(DevicePrograms {
            directory,
            loaded: Mutex::new(BTreeMap::from([(usual, object)])),
        })
    }

    /// Checks that this process may load a device program into the kernel. Leaves nothing behind.
    pub(crate) fn try_to_load() -> Result<(), String> {
        load(&Device::with_usual(&[])).map(drop)
    }

    /// Restricts the processes of a cgroup to these devices, plus those that every container may
    /// use. Returns the path of the pin that keeps the program attached.
    ///
    /// # Errors
    /// If a system call fails.
    pub(crate) fn attach(&self, group: &Path, devices: &[Device]) -> Result<PathBuf, String> {
        let failed = |error: &dyn std::error::Error| {
            format!(
                "cannot restrict the devices of {}: {error}",
                group.display()
            )
        };
        let path = self.file_of(group);
        let opened = File::open(group).map_err(|error| failed(&error))?;
        let id = opened.metadata().map_err(|error| failed(&error))?.ino();
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.len() >= PROGRAMS_MAX {
            loaded.clear();
        }
        let object = match loaded.entry(Device::with_usual(devices)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let object = load(new.key())?;
                new.insert(object)
            }
        };
        let program = program_in(object)?;
        let link = program
            .attach(&opened, CgroupAttachMode::Single)
            .map_err(|error| failed(&error))?;
        // Remove any stale pin left by an earlier cgroup with the same path.
        let pinned = detach(&path).and_then(|()| {
            let descriptor = link_to(id).map_err(|error| failed(&error))?;
            // The library pins the links of other kinds of programs, but not of this one. The
            // kernel pins all its objects in the same way, so pin the link as if it were a map.
            let link = MapData::from_fd(descriptor).map_err(|error| failed(&error))?;
            link.pin(&path).map_err(|error| failed(&error))
        });
        // This only closes the library's own descriptor. From now on, the pin alone keeps the
        // program attached.
        program.detach(link).map_err(|error| failed(&error))?;
        pinned.map(|()| path)
    }

    /// The path of the pin file that keeps a BPF device program attached to the cgroup `group`, if
    /// that file exists.
    pub fn attached_to(&self, group: &Path) -> Option<PathBuf> {
        Some(self.file_of(group)).filter(|path| path.exists())
    }

    /// Removes the pins of cgroups that no longer exist. A pin is a file in the `bpf` file system
    /// that keeps a device program attached to a cgroup.
    pub fn sweep(&self) {
        for entry in fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten()
        {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !Path::new(&unescape(&name)).exists() {
                // Ignore errors: a pinned BPF program that cannot be removed only wastes a little
                // kernel memory.
                let _ = detach(&entry.path());
            }
        }
    }

    /// Removes the pins of all cgroups that no longer exist, and then the pin directory.
    ///
    /// # Errors
    /// If a program is still attached.
    pub(crate) fn remove(&self) -> Result<(), String> {
        self.sweep();
        fs::remove_dir(&self.directory)
            .map_err(|error| format!("cannot remove {}: {error}", self.directory.display()))
    }

    fn file_of(&self, group: &Path) -> PathBuf {
        self.directory.join(escape(&group.to_string_lossy()))
    }
}

/// Removes the pin that keeps a program attached, if it exists.
///
/// # Errors
/// If the file cannot be removed.
pub(crate) fn detach(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("cannot remove {}: {error}", path.display()))
        }
        _ => Ok(()),
    }
}

fn load(devices: &[Device]) -> Result<Ebpf, String> {
    let failed = |error: &dyn std::error::Error| {
        let error = error.to_string();
        // The verifier's output is empty unless the kernel found a mistake in the program, so drop
        // the dangling label.
        let reason = error.trim_end_matches(" Verifier output: ");
        format!("cannot load a program that restricts devices: {reason}")
    };
    let object = object_file(devices).map_err(|error| failed(&error))?;
    let mut loaded = Ebpf::load(&object).map_err(|error| failed(&error))?;
    program_in(&mut loaded)?
        .load()
        .map_err(|error| failed(&error))?;
    Ok(loaded)
}

fn program_in(object: &mut Ebpf) -> Result<&mut CgroupDevice, String> {
    let program = object.program_mut(NAME);
    let program = program.and_then(|program| program.try_into().ok());
    program.ok_or_else(|| String::from("the program that restricts devices is invalid"))
}

/// This process's descriptor for the program that is attached to the cgroup with this inode number.
fn link_to(group: u64) -> io::Result<OwnedFd> {
    let line = format!("cgroup_id:\t{group}");
    for entry in fs::read_dir("/proc/self/fd")?.flatten() {
        let kind = fs::read_link(entry.path()).unwrap_or_default();
        if !kind.to_string_lossy().starts_with("anon_inode:bpf") {
            continue;
        }
        let name = entry.file_name().to_string_lossy().into_owned();
        let about = fs::read_to_string(format!("/proc/self/fdinfo/{name}")).unwrap_or_default();
        if let (true, Ok(number)) = (about.lines().any(|found| found == line), name.parse()) {
            let me = pidfd_open(getpid(), PidfdFlags::empty())?;
            return Ok(pidfd_getfd(&me, number, PidfdGetfdFlags::empty())?);
        }
    }
    Err(io::Error::other("the kernel is older than 5.7"))
}

/// The mount point in a line of `mountinfo`, if it is about the `bpf` file system.
fn mount_point(line: &str) -> Option<&str> {
    let (mount, kind) = line.split_once(" - ")?;
    let point = mount.split(' ').nth(4)?;
    kind.starts_with("bpf ").then_some(point)
}

/// The escape sequences for pin names, because the `bpf` file system does not allow every character
/// in a name.
const ESCAPES: [(&str, &str); 4] = [("%", "%25"), ("+", "%2B"), ("/", "+"), (".", "%2E")];

fn escape(path: &str) -> String {
    let mut name = path.to_owned();
    for (plain, escaped) in ESCAPES {
        name = name.replace(plain, escaped);
    }
    name
}

fn unescape(name: &str) -> String {
    let mut path = name.to_owned();
    for (plain, escaped) in ESCAPES.iter().rev() {
        path = path.replace(escaped, plain);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_survive_as_names() {
        for path in ["/sys/fs/cgroup/mesos/a.b+c%2E", "%", "/", "+%2B"] {
            let name = escape(path);
            assert!(!name.contains(['/', '.']), "{name}");
            assert_eq!(unescape(&name), path);
        }
    }
}
