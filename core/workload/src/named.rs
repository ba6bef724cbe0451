//! The named volumes as a scheduler of jobs sees them.

use crate::{Constraint, Mount, TaskSpec};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{NamedVolume, VolumeDirectory};

/// The directory of named volumes that the master has last sent. It is not stored, so work with
/// mounts waits under a master that sends none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownVolumes(pub Option<Arc<VolumeDirectory>>);

/// Why work cannot mount its named volumes. The strings are their full names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Unmountable {
    #[error("the master has reported no named volumes yet")]
    NoDirectory,
    #[error(
        "the volume {0} does not exist, or this scheduler may not use it: add it to the volumes \
         of its group, and deploy that group first. If it was renamed, mount the new name instead"
    )]
    Unknown(String),
    #[error("the volumes {0} and {1} are on different hosts: move one of them to the other's host")]
    Apart(String, String),
    #[error("the volume {0} has no host yet")]
    Unplaced(String),
    #[error(
        "the volume {0} is closed: it is being moved or restored, or its group no longer has it"
    )]
    Closed(String),
}

/// The distinct names of the volumes in `mounts`, in ascending order.
#[must_use]
pub fn volume_names(mounts: &[Mount]) -> Vec<String> {
    let mut names: Vec<String> = mounts.iter().map(|mount| mount.volume.clone()).collect();
    names.sort();
    names.dedup();
    names
}

impl KnownVolumes {
    fn find(&self, name: &str) -> Option<&NamedVolume> {
        self.0.as_ref()?.find(name)
    }

    /// Checks that new work may mount the volumes with these full names.
    ///
    /// # Errors
    /// [`Unmountable::Unknown`] or [`Unmountable::Apart`].
    pub fn check(&self, names: &[String]) -> Result<(), Unmountable> {
        let exists = |name: &str| self.0.as_ref().is_some_and(|own| own.contains(name));
        if let Some(name) = names.iter().find(|name| !exists(name)) {
            return Err(Unmountable::Unknown(name.clone()));
        }
        let mut rows = names.iter().filter_map(|name| self.find(name));
        if let Some(first) = rows.next()
            && let Some(other) = rows.find(|row| row.agent_id != first.agent_id)
        {
            return Err(Unmountable::Apart(first.name.clone(), other.name.clone()));
        }
        Ok(())
    }

    /// The agent on which work with these volumes can start now. `None` if there are no names.
    ///
    /// # Errors
    /// What the work waits for.
    pub fn locate(&self, names: &[String]) -> Result<Option<&AgentId>, Unmountable> {
        if self.0.is_none() && !names.is_empty() {
            return Err(Unmountable::NoDirectory);
        }
        self.check(names)?;
        let mut agent_id = None;
        for name in names {
            match self.find(name) {
                None => return Err(Unmountable::Unplaced(name.clone())),
                Some(row) if !row.is_open => return Err(Unmountable::Closed(name.clone())),
                Some(row) => agent_id = Some(&row.agent_id),
            }
        }
        Ok(agent_id)
    }

    /// Gives a task the current references of its mounts.
    pub fn resolve(&self, spec: &mut TaskSpec) {
        spec.resolve_mounts(&|mount| self.find(&mount.volume).cloned());
    }

    /// Whether the app mounts the same volume, and can write to it unless `mount` is read-only.
    #[must_use]
    pub fn is_mounted_by(&self, app: &str, mount: &Mount) -> bool {
        let mut all = self.0.iter().flat_map(|own| &own.app_mounts);
        all.any(|own| {
            own.app == app && own.volume == mount.volume && (mount.read_only || !own.read_only)
        })
    }
}

impl Constraint {
    /// Removes the constraint with which release 0.4.0 stored work that mounts named volumes. No
    /// agent satisfies it. Call this only for work that still has its mounts: release 0.3.0 dropped
    /// them when it stored the work again, and such work must not run without its data.
    pub fn remove_guard(constraints: &mut Vec<Constraint>) {
        constraints.pop_if(|last| {
            last.field == "named-volumes" && last.value.as_deref() == Some("need-tepui-0.4")
        });
    }
}
