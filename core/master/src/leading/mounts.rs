//! Enforces the directory of [named volumes](tepui_core::model::VolumeDirectory), and finds the
//! tasks that mount them.

use super::Leading;
use super::notice::Notice;
use super::out::Out;
use super::tasks::Rejection;
use crate::registry::{Registry, SchedulerRecord};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Mode, Object, Rights};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::agent::{Reregistration, TaskReport, ToAgent};
use tepui_core::message::replicated::Value;
use tepui_core::model::{
    HostServices, LISTED_USERS_MAX, MOUNTS_MAX, MountReport, NAMED_VOLUMES_MAX, NamedVolume,
    Reason, TaskInfo, TaskState, VolumeDirectory, VolumeRef, VolumeUser, VolumeUsers,
};
use tepui_core::resources::Resource;

/// The directory in the registry, with the scheduler that has stored it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Published {
    pub scheduler: String,
    framework_id: FrameworkId,
    /// The entry from which `directory` was decoded.
    entry: Value,
    pub directory: Arc<VolumeDirectory>,
}

/// The scheduler whose directory counts, with its record and its entry.
fn publisher(registry: &Registry) -> Option<(&str, &SchedulerRecord, &Value)> {
    let mut found = None;
    for (name, record) in registry.schedulers() {
        let Some(entry) = record.entries().get(VolumeDirectory::KEY) else {
            continue;
        };
        if name == HostServices::SCHEDULER {
            return Some((name, record, entry));
        }
        // In a secure cluster, any other scheduler may be a team's own.
        if found.is_none() && registry.access().mode == Mode::Open {
            found = Some((name.as_str(), record, entry));
        }
    }
    found
}

/// Whether a scheduler may mount a volume. One that may use the volume's role could also take it
/// from an offer.
fn may_use(rights: &Rights, volume: &NamedVolume) -> bool {
    let role = Object::role(volume.role.as_str());
    rights.allows(Action::RegisterFrameworks, &role) || rights.may_mount(&volume.name)
}

impl Published {
    /// The part of the directory that a scheduler with these permissions may mount.
    pub fn visible_to(&self, rights: &Rights) -> Arc<VolumeDirectory> {
        let has_all_roles = rights.allows(Action::RegisterFrameworks, &Object::role("%"));
        if has_all_roles && rights.acls.is_none() {
            return Arc::clone(&self.directory);
        }
        let mut own = VolumeDirectory::clone(&self.directory);
        own.volumes.retain(|volume| may_use(rights, volume));
        own.unplaced.retain(|name| rights.may_mount(name));
        let mut app_mounts = core::mem::take(&mut own.app_mounts);
        app_mounts.retain(|mount| own.contains(&mount.volume));
        own.app_mounts = app_mounts;
        Arc::new(own)
    }
}

fn invalid(reason: Reason, message: String) -> Rejection {
    Rejection {
        state: TaskState::Error,
        reason,
        message,
    }
}

/// The refusal of a launch that may succeed later, or with a newer reference.
fn outdated(name: &str, why: &str) -> Rejection {
    Rejection {
        state: TaskState::Dropped,
        reason: Reason::ResourcesUnknown,
        message: format!("The named volume {name:.255} cannot be mounted now: {why}"),
    }
}

impl Leading {
    /// Updates the leader's copy of the directory. Call this before each input, so that no launch
    /// is checked against an older one than the registry's. Returns whether it has changed.
    pub(crate) fn follow_volumes(&mut self, registry: &Registry) -> bool {
        if self.volumes_read_at.replace(registry.version()) == Some(registry.version()) {
            return false;
        }
        let Some((scheduler, record, entry)) = publisher(registry) else {
            return self.volumes.take().is_some();
        };
        let framework_id = &record.term().framework_id;
        if let Some(known) = &self.volumes
            && known.framework_id == *framework_id
            && (Arc::ptr_eq(&known.entry.0, &entry.0) || known.entry == *entry)
        {
            return false;
        }
        // An entry that cannot be read opens no volume, and its revision releases none.
        let decoded = registry.reader.volume_directory(&entry.0);
        let mut directory = decoded.unwrap_or_default();
        directory.volumes.truncate(NAMED_VOLUMES_MAX);
        directory.unplaced.truncate(NAMED_VOLUMES_MAX);
        self.volumes = Some(Published {
            scheduler: scheduler.into(),
            framework_id: framework_id.clone(),
            entry: entry.clone(),
            directory: Arc::new(directory),
        });
        true
    }

    /// The directory of named volumes, if the cluster has one.
    pub(crate) const fn published_volumes(&self) -> Option<&Published> {
        self.volumes.as_ref()
    }

    /// Checks that a task may mount its named volumes on this agent.
    pub(super) fn check_mounts(
        &self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        task: &TaskInfo,
        is_in_group: bool,
        out: &mut Out<'_>,
    ) -> Result<(), Rejection> {
        if task.mounts.is_empty() {
            return Ok(());
        }
        let (invalid_task, unauthorized) = if is_in_group {
            (Reason::TaskGroupInvalid, Reason::TaskGroupUnauthorized)
        } else {
            (Reason::TaskInvalid, Reason::TaskUnauthorized)
        };
        if task.mounts.len() > MOUNTS_MAX {
            let why = format!("A task can mount at most {MOUNTS_MAX} named volumes");
            return Err(invalid(invalid_task, why));
        }
        // Such an executor could keep the volume after the task has ended.
        if task.executor.is_some() && !is_in_group {
            let why = String::from("A task with a custom executor cannot mount named volumes");
            return Err(invalid(invalid_task, why));
        }
        for mount in &task.mounts {
            if let Some(subscriber) = self.frameworks[framework].restricted() {
                // The reference's own role is enough here, because it must match the row below.
                // So a refusal does not reveal which volumes exist.
                let role = Object::role(mount.role.as_str());
                let rights = &subscriber.rights;
                let has_role = rights.allows(Action::RegisterFrameworks, &role);
                if !has_role && !rights.may_mount(&mount.name) {
                    let principal = &subscriber.principal;
                    let why = format!(
                        "Task '{}' is not authorized to launch: the principal '{principal}' may \
                         not mount the volume {:.255}, which requires the permission to deploy \
                         all apps of its group",
                        task.task_id, mount.name
                    );
                    out.notice(Notice::denied(principal, Action::RunTasks.name(), &why));
                    return Err(invalid(unauthorized, why));
                }
            }
            if let Some(why) = self.why_unmountable(agent, mount) {
                return Err(outdated(&mount.name, why));
            }
        }
        Ok(())
    }

    fn why_unmountable(&self, agent: AgentIndex, mount: &VolumeRef) -> Option<&'static str> {
        const UNKNOWN: &str = "no volume has this name, role and persistence id";
        let Some(published) = &self.volumes else {
            return Some(UNKNOWN);
        };
        let row = match published.directory.find(&mount.name) {
            Some(row) if mount.is_of(row) => row,
            _ => return Some(UNKNOWN),
        };
        let agent = &self.agents[agent];
        let is_volume = |item: &&Resource| {
            let role = item.kind.reservations.last().map(|level| &level.role);
            let id = item.kind.volume().map(|volume| &*volume.id);
            role == Some(&row.role) && id == Some(row.persistence_id.as_str())
        };
        if row.agent_id != agent.id {
            Some("it is on another agent")
        } else if !row.is_open {
            Some("it is closed, for example while it is moved or restored")
        } else {
            match agent.total.iter().find(is_volume) {
                None => Some("its agent does not have it"),
                Some(item) if self.is_reserved_by(item, &published.framework_id) => None,
                Some(_) => Some("the app scheduler has not created it"),
            }
        }
    }

    /// Whether the app scheduler has reserved `item`, perhaps as a framework that has ended since.
    fn is_reserved_by(&self, item: &Resource, framework_id: &FrameworkId) -> bool {
        let reservation = item.kind.reservations.last();
        let mut labels = reservation.into_iter().flat_map(|level| &level.labels);
        let Some((_, owner)) = labels.find(|(key, _)| **key == *NamedVolume::OWNER_LABEL) else {
            return false;
        };
        match FrameworkId::new(owner) {
            Ok(owner) => owner == *framework_id || self.frameworks.find(&owner).is_none(),
            Err(_) => false,
        }
    }

    /// Records whether an agent's report shows that tasks without a record may mount volumes there.
    /// Call this after the report is merged.
    pub(super) fn note_unlisted_mounts(&mut self, agent: AgentIndex, report: &Reregistration) {
        let is_unlisted = |task: &TaskReport| {
            if task.info.mounts.is_empty() || task.latest_state.is_terminal() {
                return false;
            }
            let framework = self.frameworks.find(&task.framework_id);
            let known = framework.and_then(|index| self.tasks.find(index, &task.info.task_id));
            known.is_none_or(|index| {
                let record = &self.tasks[index];
                record.agent != Some(agent) || record.state.is_terminal()
            })
        };
        let may_have = report.is_tearing_down || report.tasks.iter().any(is_unlisted);
        self.agents.set_unlisted_mounts(agent, may_have);
    }

    /// Makes an agent with named volumes register again, if tasks without a record may mount them.
    /// No update tells when such tasks have ended.
    pub(super) fn ask_about_unlisted_mounts(&self, agent: AgentIndex, out: &mut Out<'_>) {
        let record = &self.agents[agent];
        let mut rows = self.volumes.iter().flat_map(|own| &own.directory.volumes);
        if record.has_unlisted_mounts && rows.any(|row| row.agent_id == record.id) {
            self.send_to_agent(agent, ToAgent::Ping { registered: false }, out);
        }
    }

    /// Whether this leader has a record of every task that mounts a volume on the agent.
    fn lists_all_mounts(&self, id: &AgentId) -> bool {
        let Some(index) = self.agents.find(id) else {
            return self.agents.is_removed(id);
        };
        // An unconfirmed report may be older than the launches of an earlier leader.
        !self.agents.is_in_transition(id) && !self.agents[index].has_unlisted_mounts
    }

    /// The report for the scheduler that has published the directory. It takes time in proportion
    /// to the volumes and the tasks that mount any.
    pub(crate) fn mount_report(&self, published: &Published) -> MountReport {
        let rows = &published.directory.volumes;
        let mut volumes = Vec::new();
        let mut by_place = BTreeMap::new();
        for (position, row) in rows.iter().enumerate() {
            // A volume may have had another name when a task mounted it.
            by_place.insert((&row.agent_id, &row.role, &row.persistence_id), position);
            volumes.push(VolumeUsers {
                name: row.name.clone(),
                is_complete: self.lists_all_mounts(&row.agent_id),
                count: 0,
                writers: 0,
                tasks: Vec::new(),
            });
        }
        for task in self.tasks.mounting() {
            let framework_id = &self.frameworks[task.framework].id;
            if task.state.is_terminal() || *framework_id == published.framework_id {
                continue;
            }
            // A task may mount one volume at several paths.
            let mut read_only_at = BTreeMap::new();
            for mount in &task.info.mounts {
                let place = (&task.info.agent_id, &mount.role, &mount.persistence_id);
                if let Some(position) = by_place.get(&place) {
                    *read_only_at.entry(*position).or_insert(true) &= mount.read_only;
                }
            }
            for (position, read_only) in read_only_at {
                let users = &mut volumes[position];
                users.count += 1;
                if !read_only {
                    users.writers += 1;
                }
                if users.tasks.len() < LISTED_USERS_MAX {
                    users.tasks.push(VolumeUser {
                        framework_id: framework_id.clone(),
                        task_id: task.info.task_id.clone(),
                        read_only,
                    });
                }
            }
        }
        MountReport {
            revision: published.directory.revision,
            volumes,
        }
    }
}
