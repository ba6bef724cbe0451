//! Rejects contradictory container specs before anything is started.

use super::Error;
use super::{Bind, ContainerSpec, Directory, Mount, Namespace, Secret, Tmpfs};
use std::path::{Component, Path};

impl ContainerSpec {
    /// Checks that the fields of the spec are consistent.
    ///
    /// # Errors
    /// Returns the first inconsistency.
    pub fn check(&self) -> Result<(), Error> {
        if self.program.path.is_empty() {
            return Err(Error::NoProgram);
        }
        let joins = self.join.is_some();
        let makes_mounts =
            self.root.is_some() || !self.mounts.is_empty() || self.shm_bytes.is_some();
        let makes_any = makes_mounts || self.namespaces != super::Namespaces::default();
        let needs_root = !self.devices.is_empty();
        let rules = [
            (
                joins && makes_any,
                "a program that joins a container cannot have namespaces or mounts of its own",
            ),
            (
                self.hostname.is_some() && self.namespaces.uts != Namespace::New,
                "a host name needs a uts namespace of its own",
            ),
            (
                needs_root && self.root.is_none(),
                "device files need a root file system of the container's own",
            ),
            (
                self.is_process_1 && (self.root.is_none() || self.namespaces.pid != Namespace::New),
                "a program can only be process 1 with an image and a pid namespace of its own",
            ),
            (
                self.stop_signal.is_some() && self.root.is_none(),
                "a stop signal needs a root file system of the container's own",
            ),
            (
                self.id_map.is_some() && !joins && self.root.is_none(),
                "an id map needs a root file system of the container's own",
            ),
        ];
        if let Some((_, reason)) = rules.iter().find(|(broken, _)| *broken) {
            return Err(Error::Conflict(reason));
        }
        let targets = self.mounts.iter().map(Mount::target);
        targets
            .chain(self.devices.iter().map(AsRef::as_ref))
            .try_for_each(check_path)
    }

    /// Whether the container has shared memory of its own.
    pub(crate) fn has_own_ipc(&self) -> bool {
        self.namespaces.ipc == Namespace::New
    }

    /// Whether the container has its own mounts. A pid namespace needs its own `/proc`.
    pub(crate) fn has_own_mounts(&self) -> bool {
        self.root.is_some()
            || !self.mounts.is_empty()
            || self.shm_bytes.is_some()
            || self.namespaces.pid != Namespace::Shared
            || self.has_own_ipc()
    }
}

impl Mount {
    /// The absolute path in the container.
    #[must_use]
    pub fn target(&self) -> &Path {
        match self {
            Mount::Bind(Bind { target, .. })
            | Mount::Tmpfs(Tmpfs { target, .. })
            | Mount::Directory(Directory { target, .. })
            | Mount::Text { target, .. }
            | Mount::Cover { target, .. }
            | Mount::Secret(Secret { target, .. }) => target,
        }
    }
}

fn check_path(path: &Path) -> Result<(), Error> {
    let plain = path
        .components()
        .all(|part| matches!(part, Component::RootDir | Component::Normal(_)));
    let is_root = path.parent().is_none();
    if path.is_absolute() && plain && !is_root {
        return Ok(());
    }
    Err(Error::InvalidPath(path.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Namespaces, Process, Program};

    fn spec() -> ContainerSpec {
        ContainerSpec {
            program: Program {
                path: String::from("true"),
                ..Program::default()
            },
            ..ContainerSpec::default()
        }
    }

    #[test]
    fn parts_that_contradict_each_other_are_refused() {
        assert_eq!(spec().check(), Ok(()));
        let join = Some(Process {
            pid: 1,
            start_ticks: 1,
        });
        let namespaces = Namespaces {
            pid: Namespace::New,
            ..Namespaces::default()
        };
        let both = ContainerSpec {
            join,
            namespaces,
            ..spec()
        };
        assert!(both.check().unwrap_err().to_string().contains("joins"));
        let named = ContainerSpec {
            hostname: Some(String::from("web")),
            ..spec()
        };
        assert!(named.check().unwrap_err().to_string().contains("uts"));
    }

    #[test]
    fn mount_points_cannot_lead_out() {
        for (target, is_valid) in [
            ("/data", true),
            ("/a/../..", false),
            ("b", false),
            ("/", false),
        ] {
            let bind = Bind {
                target: target.into(),
                ..Bind::default()
            };
            let spec = ContainerSpec {
                mounts: vec![Mount::Bind(bind)],
                ..spec()
            };
            assert_eq!(spec.check().is_ok(), is_valid, "{target}");
        }
    }
}
