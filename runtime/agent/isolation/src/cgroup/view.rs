//! What a container with its own root file system sees of its cgroup. Programs such as the JVM read
//! their limits there.

use super::group::Group;
use super::hierarchy::{Controller, Version};
use crate::spec::{Bind, Mount, Tmpfs};
use std::fs;
use std::path::{Path, PathBuf};

/// Where programs look for cgroups.
const TOP: &str = "/sys/fs/cgroup";

/// The v1 hierarchies that a container sees: the name, the controller, and whether the JVM requires
/// the hierarchy. The JVM ignores all limits if a required hierarchy is not mounted.
const SHOWN: [(&str, Option<Controller>, bool); 5] = [
    ("cpu", Some(Controller::Cpu), true),
    ("cpuacct", Some(Controller::CpuAccounting), true),
    ("cpuset", None, true),
    ("memory", Some(Controller::Memory), true),
    ("pids", Some(Controller::Pids), false),
];

impl Group {
    /// The mounts that show the container its limits, read-only. `None` if the cgroup has no limits
    /// of its own.
    #[must_use]
    pub fn view(&self) -> Option<Vec<Mount>> {
        let limited = self
            .with(Controller::Memory)
            .or_else(|| self.with(Controller::Cpu))?;
        let top = Path::new(TOP);
        if limited.version == Version::Two {
            // Mount the cgroup that has the limits. The container's processes are in its leaf
            // child, which has none.
            return Some(vec![read_only(&limited.path, top)]);
        }
        let inherited = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let mut mounts = vec![empty(top)];
        for (name, controller, is_needed) in SHOWN {
            let target = top.join(name);
            let own = controller.and_then(|controller| self.with(controller));
            if let Some(own) = own.filter(|own| own.version == Version::One) {
                mounts.push(read_only(&own.path, &target));
            } else if is_needed && let Some(source) = directory_in(&inherited, name) {
                // In this hierarchy the container stays in the agent's cgroup, which may contain
                // unrelated cgroups. Cover it with an empty directory, so that it appears only in
                // the mount table.
                mounts.extend([read_only(&source, &target), empty(&target)]);
            }
        }
        Some(mounts)
    }
}

/// The directory of a process's cgroup in the v1 hierarchy with this name. `groups` is the
/// `/proc/<pid>/cgroup` of the process.
fn directory_in(groups: &str, name: &str) -> Option<PathBuf> {
    let group = groups.lines().find_map(|line| {
        let (names, path) = line.split_once(':')?.1.split_once(":/")?;
        names.split(',').any(|one| one == name).then_some(path)
    })?;
    let hierarchy = Path::new(TOP).join(name);
    // Fall back to the root of the hierarchy. If the agent runs in a container, its own cgroup may
    // be all that is mounted there.
    let directories = [hierarchy.join(group), hierarchy];
    directories.into_iter().find(|directory| directory.is_dir())
}

fn read_only(source: &Path, target: &Path) -> Mount {
    Mount::Bind(Bind {
        source: source.to_owned(),
        target: target.to_owned(),
        read_only: true,
        ..Bind::default()
    })
}

/// Describes an empty tmpfs mount at `target`. It belongs to the host's root user, so the container
/// cannot write to it.
fn empty(target: &Path) -> Mount {
    Mount::Tmpfs(Tmpfs {
        target: target.to_owned(),
        bytes: 4096,
        mode: 0o755,
        ..Tmpfs::default()
    })
}

#[cfg(test)]
mod tests {
    use super::super::directory::Directory;
    use super::*;

    #[test]
    fn version_2_shows_the_directory_with_the_limits() {
        let group = |controllers| Group {
            directories: vec![Directory {
                path: PathBuf::from("/groups/a"),
                version: Version::Two,
                controllers,
            }],
            shared: Vec::new(),
            device_program: None,
        };
        assert!(group(Vec::new()).view().is_none());
        let mounts = group(vec![Controller::Memory]).view().unwrap();
        let [Mount::Bind(bind)] = &mounts[..] else {
            panic!("{mounts:?}");
        };
        assert_eq!(bind.source, Path::new("/groups/a"));
        assert!(bind.read_only && bind.target == Path::new(TOP));
    }
}
