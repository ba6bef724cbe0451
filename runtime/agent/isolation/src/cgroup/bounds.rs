//! Finds the cgroup limits that apply to all containers together.

use super::files::number;
use super::hierarchy::{Hierarchy, Version, hierarchies};
use rustix::fs::{Access, access};
use std::fs;
use std::path::Path;

/// The limits on all containers together. They exist if the agent itself runs in a container, or in
/// a user's restricted cgroup.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Bounds {
    /// The memory limit, if there is one.
    pub memory_bytes: Option<u64>,
    /// The CPU limit, if there is one.
    pub cpus: Option<f64>,
}

impl Bounds {
    /// Reads the limits of all ancestors of the containers' cgroups.
    ///
    /// The limits of the agent's own cgroup count only if containers must be created inside it.
    #[must_use]
    pub fn find() -> Bounds {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let mounts = read("/proc/self/mountinfo");
        Bounds::among(&hierarchies(&mounts, &read("/proc/self/cgroup")))
    }

    fn among(hierarchies: &[Hierarchy]) -> Bounds {
        let mut bounds = Bounds::default();
        for hierarchy in hierarchies {
            let own = hierarchy.own.as_deref().unwrap_or(&hierarchy.mount_point);
            let visible = own
                .ancestors()
                .filter(|directory| directory.starts_with(&hierarchy.mount_point));
            // The list starts with the innermost cgroup. Containers are created in the outermost
            // writable one.
            let mut around: Vec<&Path> = visible.collect();
            let may_create = |directory: &&Path| {
                let wanted = Access::WRITE_OK | Access::EXEC_OK;
                access(*directory, wanted).is_ok()
            };
            if let Some(place) = around.iter().rposition(may_create) {
                around.drain(..place);
            }
            for directory in around {
                bounds.tighten(directory, hierarchy.version);
            }
        }
        bounds
    }

    /// Lowers these bounds to the limits of the cgroup at `directory`, where those are stricter.
    fn tighten(&mut self, directory: &Path, version: Version) {
        let (memory, cpus) = match version {
            Version::One => {
                // If the cgroup has no CPU limit, the kernel reports a negative quota.
                let quota = number(&directory.join("cpu.cfs_quota_us"));
                let period = number(&directory.join("cpu.cfs_period_us"));
                let memory = number(&directory.join("memory.limit_in_bytes"));
                (memory, quota.zip(period))
            }
            Version::Two => {
                let text = fs::read_to_string(directory.join("cpu.max")).unwrap_or_default();
                let mut numbers = text.split_whitespace().map(str::parse);
                let quota = numbers.next().and_then(Result::ok);
                let period = numbers.next().and_then(Result::ok);
                (number(&directory.join("memory.max")), quota.zip(period))
            }
        };
        let memory = memory.filter(|bytes| *bytes < UNLIMITED);
        self.memory_bytes = [self.memory_bytes, memory].into_iter().flatten().min();
        let cpus = cpus
            .filter(|(_, period)| *period > 0)
            .map(|(quota, period)| quota as f64 / period as f64);
        let both = [self.cpus, cpus].into_iter().flatten();
        self.cpus = both.reduce(f64::min);
    }
}

/// If there is no limit, cgroup v1 shows a number at least this large.
const UNLIMITED: u64 = 1 << 60;

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn hierarchy(root: &Path, version: Version, own: &str) -> Hierarchy {
        Hierarchy {
            mount_point: root.to_owned(),
            version,
            controllers: Vec::new(),
            root: PathBuf::from("/"),
            own: Some(root.join(own)),
            options: Vec::new(),
        }
    }

    fn write(directory: &Path, files: &[(&str, &str)]) -> PathBuf {
        fs::create_dir_all(directory).unwrap();
        for (name, text) in files {
            fs::write(directory.join(name), text).unwrap();
        }
        directory.to_owned()
    }

    #[test]
    fn the_limits_of_an_outer_container_count() {
        let directory = tempfile::tempdir().unwrap();
        let limits = [
            ("memory.max", "1073741824\n"),
            ("cpu.max", "150000 100000\n"),
        ];
        let root = write(&directory.path().join("2"), &limits);
        // Containers are outside of the agent's own cgroup, so its limits do not matter.
        write(
            &root.join("agent"),
            &[("memory.max", "1024\n"), ("cpu.max", "1 100000")],
        );
        let found = Bounds::among(&[hierarchy(&root, Version::Two, "agent")]);
        let expected = Bounds {
            memory_bytes: Some(1 << 30),
            cpus: Some(1.5),
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn a_host_without_limits_has_none() {
        let directory = tempfile::tempdir().unwrap();
        let one = write(
            &directory.path().join("1"),
            &[
                ("memory.limit_in_bytes", "9223372036854771712\n"),
                ("cpu.cfs_quota_us", "-1\n"),
                ("cpu.cfs_period_us", "100000\n"),
            ],
        );
        let two = write(&directory.path().join("2"), &[("cpu.max", "max 100000\n")]);
        let found = [
            hierarchy(&one, Version::One, ""),
            hierarchy(&two, Version::Two, ""),
        ];
        assert_eq!(Bounds::among(&found), Bounds::default());
    }
}
