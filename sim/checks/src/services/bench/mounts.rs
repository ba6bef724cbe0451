//! What the master of the test bench reports and enforces about named volumes.

use super::{Bench, Checked, Launch, require};
use std::sync::Arc;
use tepui_apps::Access;
use tepui_core::message::directives::Directives;
use tepui_core::model::{AppMount, MountReport, VolumeDirectory, VolumeUsers};
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::wire;

impl Launch {
    /// Whether the task writes to the data with this id, and if so, whether it allows other
    /// writers.
    fn writes_concurrently(&self, persistence_id: &str) -> Option<bool> {
        let mut granted = self.infos[0].mounts.iter();
        let granted = granted.find(|one| one.persistence_id == persistence_id && !one.read_only)?;
        let mut defined = self.task.definition.app.mounts().iter();
        Some(defined.any(|mount| mount.volume == granted.name && mount.is_concurrent))
    }
}

impl Bench {
    fn directory(&self) -> Option<VolumeDirectory> {
        let stored = self.entries.get(VolumeDirectory::KEY)?;
        Some(wire::decode(stored).expect("the scheduler wrote it"))
    }

    /// Reports the jobs on each named volume, if the report has changed. Returns whether it has.
    pub(super) fn report_mounts(&mut self) -> Checked<bool> {
        if !self.is_connected {
            return Ok(false);
        }
        let Some(directory) = self.directory() else {
            return Ok(false);
        };
        let users = directory.volumes.iter().map(|row| {
            let job = self.cluster.jobs.get(row.name.as_str());
            VolumeUsers {
                name: row.name.clone(),
                is_complete: self.cluster.lists_all_mounts
                    && self.cluster.absence(&row.agent_id).is_none(),
                count: u32::from(job.is_some()),
                writers: u32::from(job.is_some_and(|access| *access != Access::Read)),
                tasks: Vec::new(),
            }
        });
        let report = Some(Arc::new(MountReport {
            revision: directory.revision,
            volumes: users.collect(),
        }));
        if report == self.mount_report {
            return Ok(false);
        }
        self.check_directory(&directory)?;
        self.mount_report.clone_from(&report);
        let directives = Directives {
            mounts: report,
            ..Directives::default()
        };
        self.step(|services, now, step| services.on_directives(now, &directives, step))?;
        Ok(true)
    }

    /// Checks what the master needs for one-off commands, and the agents for a short disk.
    fn check_directory(&self, directory: &VolumeDirectory) -> Checked {
        let mut expected = Vec::new();
        for view in self.services.named_volumes() {
            let name = view.id.shown();
            if let (Some(definition), Some(row)) = (&view.definition, directory.find(&name)) {
                let is_right = row.is_unsized == definition.app.is_unsized_volume();
                require(is_right, "the directory says which volumes have no size")?;
            }
            for app in view.apps.iter().filter_map(|id| self.services.app(id)) {
                let app = &app.definition.app;
                expected.push(AppMount {
                    app: app.id.to_string(),
                    volume: name.clone(),
                    read_only: app.access_to(&name) == Some(Access::Read),
                });
            }
        }
        let rule = "the directory says what each app mounts";
        require(directory.app_mounts == expected, rule)
    }

    /// Checks that a new task mounts open volumes of its agent, and writes beside no process that
    /// forbids it.
    pub(super) fn check_mounts(&self, launch: &Launch) -> Checked {
        let info = &launch.infos[0];
        for mount in &info.mounts {
            let directory = self.directory().unwrap_or_default();
            let is_valid = directory.find(&mount.name).is_some_and(|row| {
                row.is_open && mount.is_of(row) && row.agent_id == info.agent_id
            });
            require(is_valid, "a task mounts an open volume of its agent")?;
            let Some(is_concurrent) = launch.writes_concurrently(&mount.persistence_id) else {
                continue;
            };
            for other in &self.launches {
                if self.cluster.processes.contains_key(&other.task.id)
                    && let Some(is_other_too) = other.writes_concurrently(&mount.persistence_id)
                {
                    let rule = "two tasks write to a volume only if both allow it";
                    require(is_concurrent && is_other_too, rule)?;
                }
            }
        }
        Ok(())
    }
}
