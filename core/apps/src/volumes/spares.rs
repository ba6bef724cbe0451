//! The spares of named volumes that their groups do not define: those that a conversion creates,
//! and those that replace an unused volume.

use super::kept::Kept;
use super::{Apps, DAY, Turn, Volumes, after};
use crate::api::{DeletionCause, Retention, VolumeState};
use crate::definition::{PathId, Version};
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::AgentId;

impl Volumes {
    /// Whether the volume is attached, kept or a stray.
    pub fn has_record(&self, key: &str, apps: Apps<'_>) -> bool {
        self.recorded_agent_id(key, apps).is_some()
    }

    /// Requests a spare for a definition that is in the archive. It is kept for at least `time`.
    pub fn add_archived_spare(
        &mut self,
        id: &PathId,
        version: Version,
        agent_id: &AgentId,
        time: Duration,
        turn: &mut Turn<'_>,
    ) -> Arc<str> {
        self.request_spare(id, version, agent_id.clone(), time.max(DAY), turn)
    }

    /// Cancels the expiry of a spare.
    pub fn protect_spare(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        if self.agent_id_of_spare(key).is_some() {
            self.set_retention(key, Retention::Indefinite, turn);
        }
    }

    /// Makes a spare the data of its unused named volume.
    pub fn keep_spare(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let is_spare = |kept: &&mut Kept| kept.state == VolumeState::Spare;
        if let Some(kept) = self.kept.get_mut(key).filter(is_spare) {
            kept.state = VolumeState::Kept;
            kept.since = Version(turn.now.wall);
            self.set_retention(key, Retention::Indefinite, turn);
        }
    }

    /// Like [`Self::swap_volumes`], for an unused named volume. It stays unused.
    pub fn swap_unused(
        &mut self,
        spare: &Arc<str>,
        source: &Arc<str>,
        has_same_data: bool,
        turn: &mut Turn<'_>,
    ) {
        self.replace_unused(source, has_same_data, !has_same_data, turn);
        self.keep_spare(spare, turn);
    }

    /// Makes the data of an unused volume an earlier copy, which does not return by itself.
    pub(super) fn replace_unused(
        &mut self,
        key: &Arc<str>,
        has_same_data: bool,
        is_undecided: bool,
        turn: &mut Turn<'_>,
    ) {
        let Some(kept) = self.kept.get_mut(key) else {
            return;
        };
        kept.state = VolumeState::Replaced;
        kept.since = Version(turn.now.wall);
        kept.is_undecided = is_undecided;
        let id = kept.owner.id().clone();
        let is_absent = self.hosts.absence(&kept.agent_id).is_some();
        match self.time_for_copied(&id, turn.apps()) {
            _ if is_absent => self.set_retention(key, Retention::Lost, turn),
            Some(time) if has_same_data => {
                self.resume_keep_time(key, after(turn.now.wall, time), turn);
            }
            _ => self.set_retention(key, Retention::Indefinite, turn),
        }
    }

    /// Deletes a volume whose agent has confirmed that another one has its data now.
    pub fn delete_emptied(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        self.delete(key, DeletionCause::Wiped, turn);
    }
}
