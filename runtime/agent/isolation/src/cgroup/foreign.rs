//! Cgroups of containers that another program has created, for example Docker Engine. The agent
//! only measures them.

use super::directory::Directory;
use super::group::Group;
use super::hierarchy::{Controller, Hierarchy, Version, hierarchies};
use super::root::CONTROLLERS_2;
use std::fs;
use std::path::Path;

/// The cgroup hierarchies that are mounted on this host.
#[derive(Clone, Debug)]
pub struct Hierarchies(Vec<Hierarchy>);

impl Hierarchies {
    /// Finds the mounted cgroup hierarchies.
    #[must_use]
    pub fn find() -> Hierarchies {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        Hierarchies(hierarchies(&mounts, ""))
    }

    /// The cgroup of process `pid`, in those hierarchies where its path contains `name`. `None` if
    /// there are none. Use the result only for [`Group::statistics`] and a
    /// [`Blocker`](super::Blocker), because the cgroup belongs to the program that created it.
    #[must_use]
    pub fn group_of(&self, pid: u32, name: &str) -> Option<Group> {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        let directories = self.0.iter().filter_map(|hierarchy| {
            let path = hierarchy.path_of(&groups)?;
            // The process may have its own cgroup in only some hierarchies. In the others it is in
            // the root cgroup, whose statistics cover the whole host.
            let is_own = path.to_str().is_some_and(|path| path.contains(name));
            is_own.then(|| Directory {
                controllers: match hierarchy.version {
                    Version::One => hierarchy.controllers.clone(),
                    Version::Two => controllers_of(&path),
                },
                version: hierarchy.version,
                path,
            })
        });
        let directories: Vec<Directory> = directories.collect();
        (!directories.is_empty()).then_some(Group {
            directories,
            shared: Vec::new(),
            device_program: None,
        })
    }
}

/// The controllers whose statistics are available for a v2 cgroup.
fn controllers_of(path: &Path) -> Vec<Controller> {
    let names = fs::read_to_string(path.join("cgroup.controllers")).unwrap_or_default();
    let has = |controller: &Controller| {
        let name = controller.to_string();
        names.split_whitespace().any(|found| found == name)
    };
    CONTROLLERS_2.into_iter().filter(has).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cgroup::Limits;

    #[test]
    fn a_process_is_measured_by_the_groups_that_it_is_in() {
        let found = Hierarchies::find();
        let me = std::process::id();
        assert_eq!(found.group_of(me, "no such group"), None);
        let Some(group) = found.group_of(me, "") else {
            tepui_needs::skip("this host has no cgroups");
            return;
        };
        let statistics = group.statistics(&Limits::new(1.0, 1 << 20));
        assert!(statistics.cpus_user_time_secs.is_some(), "{statistics:?}");
        assert_eq!(statistics.mem_soft_limit_bytes, Some(1 << 20));
    }
}
