//! The steps that a procedure waits for, and those whose work a restore undoes.

use super::View;
use super::record::{Hold, Record};
use crate::api::Backup;
use crate::definition::PathId;
use alloc::vec::Vec;
use tepui_core::time::Wall;

/// When the data of `owner` was last the same as that in `backup`. `None` if that is unknown.
pub fn current_until(owner: &PathId, backup: Option<&Backup>) -> Option<Wall> {
    let own = backup.filter(|backup| backup.owner.id() == owner);
    own.map(|backup| backup.label.taken_at)
}

/// The earliest of these times. `None` if one is unknown.
pub fn earliest(times: impl Iterator<Item = Option<Wall>>) -> Option<Wall> {
    times.min().flatten()
}

impl Record {
    /// A running step that must end before a move or a conversion stops any task.
    pub(super) fn awaited_step(&self, view: View<'_>) -> Option<PathId> {
        if !self.reads_sources() || self.hold != Hold::Nothing {
            return None;
        }
        let owners = Vec::from_iter(self.sources().map(|source| source.owner.id()));
        view.apps.running_steps(&owners).into_iter().next()
    }
}
