//! The code with which this scheduler contributes its data to an [export](crate::export).

use super::{Services, Turn};
use crate::catalog::Archive;
use crate::deployments::Input;
use crate::service::Service;
use crate::{Config, Writes, keys};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::TaskId;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::{self, DecodeError};

impl Services {
    /// Restores the scheduler from stored entries, as a new leader would at the time `at`. This is
    /// for tools that only read its state, such as those that work on an export.
    ///
    /// # Errors
    /// If the entries are invalid.
    pub fn of_entries(
        config: &Config,
        at: Wall,
        entries: &Entries,
    ) -> Result<Services, DecodeError> {
        let now = Now {
            mono: Time::ZERO,
            wall: at,
        };
        let mut all = Services::restore(config, now, 1, Rng::from_seed(0, "reader"), entries)?;
        // A leader does this in its first step. Without it, no rolling update would appear paused
        // or waiting for approval.
        let step = &mut Writes::default();
        for id in Vec::from_iter(all.services.keys().cloned()) {
            all.tell_deployments(Input::Converging(&id), &mut Turn { now, step });
        }
        Ok(all)
    }

    /// The scheduler's configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// Regenerates the stored entries that an export needs from the in-memory state. A flight
    /// recording contains the state, but only placeholders for the entries. The result is a map of
    /// storage keys to encoded values, from which tools can restore a scheduler.
    #[must_use]
    pub fn entries(&self) -> Entries {
        let mut writes = Writes::default();
        self.catalog.store_all(&mut writes);
        self.deployments.store_all(&mut writes);
        for service in self.services.values() {
            service.store_all(&mut writes);
        }
        self.volumes.store_all(&mut writes);
        self.roles.store_all(&mut writes);
        self.routing.store_all(&mut writes);
        let written = writes.writes.into_iter();
        written
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    }

    /// Returns the keys of the stored app definitions to which no other entry refers, so that an
    /// export can leave them out. It restores a scheduler from `entries` to count the references.
    pub(crate) fn unused_definitions(
        config: &Config,
        entries: &Entries,
    ) -> Result<Vec<String>, DecodeError> {
        let services = Services::of_entries(config, Wall(0), entries)?;
        let references = services.catalog.archive.references();
        let unused = references.filter(|(_, count)| *count == 0);
        Ok(Vec::from_iter(
            unused.map(|((id, version), _)| Archive::key(id, version)),
        ))
    }

    /// The tasks that a user has requested to move to another agent. A move expires unless it is
    /// renewed, and a new leader does not continue it.
    #[must_use]
    pub fn moving_tasks(&self) -> BTreeSet<TaskId> {
        let all = self.services.values().flat_map(Service::moving_tasks);
        all.cloned().collect()
    }

    pub(super) fn store_moves(&self, turn: &mut Turn<'_>) {
        let moves = wire::encode(&(self.shared.term, self.moving_tasks()));
        turn.step.put(keys::MOVES.into(), moves);
    }

    pub(super) fn store_settings(&self, turn: &mut Turn<'_>) {
        let settings = wire::encode(&(self.shared.term, &self.shared.config));
        turn.step.put(keys::SETTINGS.into(), settings);
        if self.catalog.archive.has_earlier() {
            let earlier = wire::encode(&self.shared.config.earlier_conventions);
            let key = crate::export::EARLIER_CONVENTIONS;
            turn.step.put(key.into(), earlier);
        }
    }
}

/// Stores the keys of the volumes whose agents report that their data is missing, so that exports
/// include them. An empty set deletes the entry.
pub(super) fn store_missing(volumes: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) {
    if volumes.is_empty() {
        turn.step.delete(keys::MISSING.into());
    } else {
        turn.step.put(keys::MISSING.into(), wire::encode(volumes));
    }
}
