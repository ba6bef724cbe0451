//! Checks that a scheduler has an update on its disk before it acknowledges the update.

use super::Broken;
use crate::node::NodeIndex;
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::BTreeMap;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::UpdateId;
use tepui_core::message::scheduler::Call;

/// Which updates schedulers have received, and which writes to their disks contain them.
#[derive(Debug, Default)]
pub struct ReceiptChecker {
    /// The updates that each scheduler has received. A duplicate does not cause another write.
    received: BTreeMap<NodeIndex, FxHashSet<UpdateId>>,
    /// The first write that contains an update. Later writes may contain it again, as a part of the
    /// whole state.
    written: FxHashMap<(NodeIndex, UpdateId), WriteSequence>,
    durable: BTreeMap<NodeIndex, WriteSequence>,
}

impl ReceiptChecker {
    /// Called when a scheduler starts. It numbers its writes from one again.
    pub fn on_start(&mut self, scheduler: NodeIndex) {
        self.received.remove(&scheduler);
        self.written.retain(|(node, _), _| *node != scheduler);
        self.durable.remove(&scheduler);
    }

    /// Called when a scheduler receives an update. Returns `false` if it has received the update
    /// before.
    pub fn on_received(&mut self, scheduler: NodeIndex, update_id: UpdateId) -> bool {
        self.received
            .entry(scheduler)
            .or_default()
            .insert(update_id)
    }

    /// Called when a scheduler sends a write to its disk that contains an update.
    pub fn on_written(
        &mut self,
        scheduler: NodeIndex,
        update_id: UpdateId,
        sequence: WriteSequence,
    ) {
        let written = self.written.entry((scheduler, update_id));
        written.or_insert(sequence);
    }

    /// Called when a scheduler's writes up to this one are durable.
    pub fn on_durable(&mut self, scheduler: NodeIndex, up_to: WriteSequence) {
        self.durable.insert(scheduler, up_to);
    }

    /// Called when a scheduler sends a call.
    ///
    /// # Errors
    /// If it acknowledges an update before the write that contains the update is durable.
    pub fn on_call(&mut self, scheduler: NodeIndex, call: &Call) -> Result<(), Broken> {
        let Call::Acknowledge { update_id, .. } = call else {
            return Ok(());
        };
        let Some(sequence) = self.written.remove(&(scheduler, *update_id)) else {
            return Ok(());
        };
        let durable = self.durable.get(&scheduler).copied().unwrap_or_default();
        let name = "schedulers.receipts-are-durable";
        Broken::unless(sequence <= durable, name, || {
            format!("{update_id} is acknowledged before {sequence:?} is durable")
        })
    }
}
