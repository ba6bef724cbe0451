//! Simulates nodes of the previous release in a cluster that is being upgraded. Everything that
//! such a node sends, receives, writes and reads is converted to the schema of that release.

use super::{Payload, World, with_message};
use crate::node::NodeIndex;
use crate::scenario::Release;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::LazyLock;
use tepui_core::message::replicated::ToMaster;
use tepui_core::message::scheduler::Call;
use tepui_core::wire::{self, Format};
use tepui_scenario::invariants::NEIGHBOURS;

static FORMER: LazyLock<Format> = LazyLock::new(Format::former);

impl World {
    /// Sets the release that a node runs after its next start.
    pub fn set_release(&mut self, node: NodeIndex, release: Release) {
        self.nodes[node.slot()].format = match release {
            Release::Present => Format::PRESENT,
            Release::Former => FORMER.clone(),
        };
    }

    /// Converts a message or a record to the schema of the release that `node` runs.
    #[inline]
    pub(super) fn convert_for<T>(&mut self, node: NodeIndex, value: &mut T)
    where
        T: Serialize + DeserializeOwned,
    {
        if !self.nodes[node.slot()].format.is_present() {
            self.convert_to_former(node, value);
        }
    }

    #[cold]
    fn convert_to_former<T>(&mut self, node: NodeIndex, value: &mut T)
    where
        T: Serialize + DeserializeOwned,
    {
        match self.nodes[node.slot()]
            .format
            .decode(&wire::encode(&*value))
        {
            Ok(converted) => *value = converted,
            Err(error) => {
                let now = self.now;
                self.observer
                    .violate(now, node, NEIGHBOURS, error.to_string());
            }
        }
    }

    /// As [`World::convert_for`], for a message on a connection.
    pub(super) fn convert_payload_for(&mut self, node: NodeIndex, payload: &mut Payload) {
        if !self.nodes[node.slot()].format.is_present() {
            with_message!(payload, message => self.convert_to_former(node, message));
            // An old instance reports its version. An old master elects without regard to
            // versions, as if all instances were old.
            if let Payload::SchedulerToMaster(message) = payload
                && let Call::Replicated(call) = &mut message.call
                && let ToMaster::Join { version, .. } = &mut **call
            {
                *version = wire::PREVIOUS;
            }
        }
    }
}

/// Converts the records on a disk to what a starting process of the given release would read.
pub(super) fn read<W>(format: &Format, records: &[W]) -> Vec<W>
where
    W: Clone + Serialize + DeserializeOwned,
{
    if format.is_present() {
        return records.to_vec();
    }
    let read = |record| format.decode(&wire::encode(record));
    let records: Result<Vec<W>, _> = records.iter().map(read).collect();
    records.unwrap_or_else(|error| panic!("the previous release cannot read its disk: {error}"))
}
