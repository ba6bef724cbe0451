//! Cgroups of containers that another program has made, for example Docker Engine. They are only
//! measured.

use super::directory::Directory;
use super::group::Group;
use super::hierarchy::{Controller, Hierarchy, Version, hierarchies};
use super::root::CONTROLLERS_2;
use std::fs;
use std::path::Path;

/// Where the host's cgroups are.
#[derive(Clone, Debug)]
pub struct Hierarchies(Vec<Hierarchy>);

impl Hierarchies {
    /// Reads where they are mounted.
    #[must_use]
    pub fn find() -> Hierarchies {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        Hierarchies(hierarchies(&mounts, ""))
    }

    /// The cgroup of a process, as far as `name` is part of its path. Use it for
    /// [`Group::statistics`] only: it belongs to the program that has made it. `None` if there is
    /// no such cgroup.
    #[must_use]
    pub fn group_of(&self, pid: u32, name: &str) -> Option<Group> {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        let directories = self.0.iter().filter_map(|hierarchy| {
            let path = hierarchy.path_of(&groups)?;
            // A process that was moved in some hierarchies only is in the root of the others, which
            // measures the whole host.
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

/// The controllers that measure a v2 cgroup.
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
            tepui_check::skip("this host has no cgroups");
            return;
        };
        let statistics = group.statistics(&Limits::new(1.0, 1 << 20));
        assert!(statistics.cpus_user_time_secs.is_some(), "{statistics:?}");
        assert_eq!(statistics.mem_soft_limit_bytes, Some(1 << 20));
    }
}
