//! A simulated disk with two lanes (files). After a crash it contains all synced writes, and
//! possibly a prefix of the unsynced writes.

use std::collections::VecDeque;
use tepui_core::durable::WriteSequence;
use tepui_core_master::log::{Damage, Lane, Position, Snapshot, Write};

#[derive(Default)]
pub struct Disk {
    pub log: Vec<Write>,
    pub log_pending: VecDeque<(WriteSequence, Write)>,
    pub snapshot: Option<Snapshot>,
    pub snapshot_pending: VecDeque<(WriteSequence, Write)>,
    pub sync_ms: u64,
    pub damage: Option<Damage>,
}

impl Disk {
    /// Makes all writes up to `up_to` durable.
    pub fn sync(&mut self, lane: Lane, up_to: WriteSequence) {
        let pending = match lane {
            Lane::Log => &mut self.log_pending,
            Lane::Snapshot => &mut self.snapshot_pending,
        };
        while let Some((_, write)) = pending.pop_front_if(|(sequence, _)| *sequence <= up_to) {
            match write {
                Write::Snapshot(snapshot) => self.snapshot = Some(*snapshot),
                write => {
                    if write.is_checkpoint() {
                        // A checkpoint starts a new file, so any damage in the old file no longer
                        // matters.
                        self.log.clear();
                        self.damage = None;
                    }
                    self.log.push(write);
                }
            }
        }
    }

    /// In each lane, keeps this percentage of the unsynced writes, the oldest ones, and drops the
    /// others.
    pub fn crash(&mut self, kept_percent: u8) {
        for lane in [Lane::Log, Lane::Snapshot] {
            let pending = match lane {
                Lane::Log => &self.log_pending,
                Lane::Snapshot => &self.snapshot_pending,
            };
            let kept = pending.len() * usize::from(kept_percent) / 100;
            if let Some((up_to, _)) = kept.checked_sub(1).and_then(|last| pending.get(last)) {
                let up_to = *up_to;
                self.sync(lane, up_to);
            }
        }
        self.log_pending.clear();
        self.snapshot_pending.clear();
    }

    /// Whether a value for `position` is durable on this disk.
    pub fn holds(&self, position: Position) -> bool {
        let snapped = self
            .snapshot
            .as_ref()
            .is_some_and(|s| s.through >= position);
        snapped
            || self.log.iter().any(|write| match write {
                Write::Accept { first, actions, .. } | Write::Learn { first, actions } => {
                    *first <= position && position < first.after(actions.len() as u64)
                }
                Write::Checkpoint(checkpoint) => {
                    let held = checkpoint.begin.after(checkpoint.entries.len() as u64);
                    position < held
                }
                _ => false,
            })
    }
}
