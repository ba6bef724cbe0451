//! The rules for a state that was restored from a backup of the masters.
//!
//! A member that waited at the backup may have run since, or was cancelled. So a submission from
//! before the restore is *held*: it starts no member until a user releases it.

use super::entry::Entry;
use super::{Queue, between, storage};
use crate::SubmissionId;
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};

/// A restore skips this many ids, which may have been given out since the backup.
const SKIPPED_IDS_MIN: SubmissionId = 1_000_000;
/// It also skips one id for each second since 2026, so that two restores of the same backup do not
/// continue with the same id.
const SKIPPED_IDS_SINCE: Wall = Wall(1_767_225_600_000);

impl Queue {
    /// Call this before the submissions are loaded.
    pub(super) fn load_restore(&mut self, entries: &Entries) -> Result<(), DecodeError> {
        let Some(value) = entries.get(RESCUED) else {
            return Ok(());
        };
        let at: Wall = wire::decode(value)?;
        self.restored_at = Some(at);
        if storage::ids_skipped_for(entries)? != Some(at) {
            let skipped = SKIPPED_IDS_MIN + between(SKIPPED_IDS_SINCE, at).as_secs();
            self.next_id = self.next_id.saturating_add(skipped);
            storage::put_next(self.next_id, &mut self.step);
            storage::put_ids_skipped_for(at, &mut self.step);
        }
        Ok(())
    }

    /// Whether the submission has waiting members, which must not start until it is released.
    pub(super) fn is_held(&self, entry: &Entry) -> bool {
        let Some(at) = self.restored_at else {
            return false;
        };
        entry.accepted.at <= at && entry.progress.released != Some(at) && entry.counts().waiting > 0
    }

    /// The submissions that wait for a [`crate::Request::Release`], in ascending order.
    pub fn held(&self) -> impl Iterator<Item = SubmissionId> {
        let candidates = self.restored_at.iter().flat_map(|_| self.table.values());
        let held = candidates.filter(|entry| self.is_held(entry));
        held.map(|entry| entry.id)
    }

    /// Returns the number of members that wait.
    pub(super) fn release(&mut self, id: SubmissionId) -> u32 {
        let restored_at = self.restored_at;
        self.edit(id, |entry, _| {
            entry.progress.released = restored_at;
            entry.counts().waiting
        })
    }
}
