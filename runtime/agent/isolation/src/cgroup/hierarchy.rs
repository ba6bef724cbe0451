//! Where the host's hierarchies of cgroups are mounted, and what each of them controls.

use crate::mountinfo::unescape;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};

/// A part of the kernel that limits or measures the processes of a cgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Controller {
    /// CPU time: shares and quotas.
    Cpu,
    /// Accounting of CPU time. With cgroup v2, this is always available.
    CpuAccounting,
    /// Limits and measures memory usage.
    Memory,
    /// Limits the number of processes and threads.
    Pids,
    /// Restricts which devices may be opened.
    Devices,
    /// Reads and writes of block devices.
    Io,
    /// Suspends and resumes all processes of a cgroup. In cgroup v2, this is always available
    /// without a controller.
    Freezer,
}

impl Controller {
    const ALL: [Controller; 7] = [
        Controller::Cpu,
        Controller::CpuAccounting,
        Controller::Memory,
        Controller::Pids,
        Controller::Devices,
        Controller::Io,
        Controller::Freezer,
    ];

    /// The kernel's name for it in cgroup v1.
    fn name_1(self) -> &'static str {
        match self {
            Controller::Cpu => "cpu",
            Controller::CpuAccounting => "cpuacct",
            Controller::Memory => "memory",
            Controller::Pids => "pids",
            Controller::Devices => "devices",
            Controller::Io => "blkio",
            Controller::Freezer => "freezer",
        }
    }
}

impl fmt::Display for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Controller::Io => "io",
            other => other.name_1(),
        })
    }
}

/// The version of the kernel's cgroup interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Version {
    /// One hierarchy for each controller.
    #[serde(rename = "1")]
    One,
    /// One hierarchy for all controllers.
    #[serde(rename = "2")]
    Two,
}

/// A cgroup hierarchy (v1 or v2) that is mounted on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hierarchy {
    /// The directory at which the root of this cgroup hierarchy is mounted.
    pub mount_point: PathBuf,
    /// Whether the hierarchy uses cgroup v1 or v2.
    pub version: Version,
    /// The hierarchy's controllers. Empty on cgroup v2, where a control file lists them.
    pub controllers: Vec<Controller>,
    /// The cgroup that is visible at the mount point.
    pub(super) root: PathBuf,
    /// The cgroup of this process, if it is visible below the mount point.
    pub own: Option<PathBuf>,
    /// The options with which the hierarchy is mounted.
    pub options: Vec<String>,
}

/// The v1 hierarchy in which systemd tracks services. It controls nothing.
const SYSTEMD: &str = "name=systemd";

/// The hierarchies in `mounts` (`/proc/self/mountinfo`) that can limit or kill processes. `own` is
/// `/proc/self/cgroup`.
pub fn hierarchies(mounts: &str, own: &str) -> Vec<Hierarchy> {
    let mut found = all(mounts, own);
    found.retain(|found| found.version == Version::Two || !found.controllers.is_empty());
    found
}

/// Like [`hierarchies`], but returns the hierarchies in which systemd can track services.
pub fn of_services(mounts: &str, own: &str) -> Vec<Hierarchy> {
    let mut found = all(mounts, own);
    found.retain(|found| found.controllers.is_empty());
    found
}

fn all(mounts: &str, own: &str) -> Vec<Hierarchy> {
    let mut found: Vec<Hierarchy> = Vec::new();
    for hierarchy in mounts.lines().filter_map(|line| parse(line, own)) {
        // A hierarchy can be mounted twice. The first mount point is the usual one.
        let is_known = |known: &Hierarchy| {
            known.version == hierarchy.version && known.controllers == hierarchy.controllers
        };
        if !found.iter().any(is_known) {
            found.push(hierarchy);
        }
    }
    found
}

/// Parses one line of `mountinfo`. `None` if the mount is not a cgroup hierarchy, or is one that
/// the agent does not use.
fn parse(line: &str, own: &str) -> Option<Hierarchy> {
    let (mount, source) = line.split_once(" - ")?;
    let mount: Vec<&str> = mount.split(' ').collect();
    let root = unescape(mount.get(3)?);
    let mount_point = unescape(mount.get(4)?);
    let source: Vec<&str> = source.split(' ').collect();
    let options: Vec<String> = source
        .get(2)?
        .split(',')
        .map(|option| (*option).to_owned())
        .collect();
    let version = match *source.first()? {
        "cgroup" => Version::One,
        "cgroup2" => Version::Two,
        _ => return None,
    };
    let named = |controller: &Controller| options.iter().any(|name| name == controller.name_1());
    let controllers: Vec<Controller> = Controller::ALL.into_iter().filter(named).collect();
    let is_systemd = options.iter().any(|option| option == SYSTEMD);
    if version == Version::One && controllers.is_empty() && !is_systemd {
        return None;
    }
    let mut hierarchy = Hierarchy {
        mount_point,
        version,
        controllers,
        root,
        own: None,
        options,
    };
    hierarchy.own = hierarchy.path_of(own);
    Some(hierarchy)
}

impl Hierarchy {
    /// The directory of a process's cgroup. `groups` is the `/proc/<pid>/cgroup` of the process.
    /// `None` if the cgroup is not visible below the mount point.
    pub fn path_of(&self, groups: &str) -> Option<PathBuf> {
        let name = match (self.version, self.controllers.first()) {
            (Version::One, Some(controller)) => controller.name_1(),
            (Version::One, None) => SYSTEMD,
            (Version::Two, _) => "",
        };
        let group = own_group(groups, name)?;
        let group = Path::new(group).strip_prefix(&self.root).ok()?;
        Some(self.mount_point.join(group))
    }
}

/// The path of a process's cgroup in the hierarchy `name`. The name of the v2 hierarchy is empty.
/// `own` is the process's `/proc/<pid>/cgroup`, with lines like `4:cpu,cpuacct:/path` and
/// `0::/path`.
fn own_group<'a>(own: &'a str, name: &str) -> Option<&'a str> {
    own.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (names, path) = rest.split_once(':')?;
        names.split(',').any(|one| one == name).then_some(path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
32 23 0:29 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755
33 32 0:30 / /sys/fs/cgroup/cpu,cpuacct rw,relatime shared:4 - cgroup cgroup rw,cpu,cpuacct
36 32 0:33 /docker/7 /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory
37 32 0:33 /docker/7 /mnt/second rw,relatime - cgroup cgroup rw,memory
41 32 0:38 / /sys/fs/cgroup/systemd rw,relatime - cgroup cgroup rw,name=systemd
42 32 0:39 / /sys/fs/cgroup/a\\040b rw,relatime - cgroup2 cgroup2 rw,nsdelegate
";

    const OWN: &str = "\
3:memory:/docker/7/inner
2:cpuacct,cpu:/agent
1:name=systemd:/x
0::/init.scope
";

    #[test]
    fn each_controller_is_found_where_it_is_mounted() {
        let found = hierarchies(MOUNTS, OWN);
        let own: Vec<_> = found
            .iter()
            .map(|found| found.own.clone().unwrap())
            .collect();
        assert_eq!(
            own,
            [
                PathBuf::from("/sys/fs/cgroup/cpu,cpuacct/agent"),
                PathBuf::from("/sys/fs/cgroup/memory/inner"),
                PathBuf::from("/sys/fs/cgroup/a b/init.scope"),
            ]
        );
        assert_eq!(
            found[0].controllers,
            [Controller::Cpu, Controller::CpuAccounting]
        );
        assert_eq!(found[2].version, Version::Two);
        assert_eq!(found[2].options, ["rw", "nsdelegate"]);
    }

    #[test]
    fn services_are_tracked_in_two_hierarchies() {
        let found = of_services(MOUNTS, OWN).into_iter();
        let own: Vec<_> = found.filter_map(|found| found.own).collect();
        let expected = ["/sys/fs/cgroup/systemd/x", "/sys/fs/cgroup/a b/init.scope"];
        assert_eq!(own, expected.map(PathBuf::from));
    }

    #[test]
    fn broken_lines_are_ignored() {
        assert_eq!(
            hierarchies("\n1 2 - cgroup\nx - cgroup2 cgroup2 rw\n", ""),
            []
        );
        assert_eq!(unescape("\\04"), Path::new("\\04"));
        assert_eq!(unescape("a\\134b"), Path::new("a\\b"));
    }
}
