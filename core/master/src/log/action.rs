//! The values that the log stores.

use super::membership::Membership;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The value of one position. Copies are cheap (`Arc`), because the disk, all peers and the state
/// machine need the value at the same time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Fills a position for which an earlier leader left no value.
    Nop,
    /// Bytes that the owner of the log appended.
    Append(#[serde(with = "tepui_core::wire::bytes")] Arc<[u8]>),
    /// The masters that vote from the next position on.
    Membership(Arc<Membership>),
}

impl Action {
    /// The approximate size in bytes, for the limits on messages.
    #[must_use]
    pub fn weight_bytes(&self) -> usize {
        match self {
            Action::Nop => 16,
            Action::Append(value) => 16 + value.len(),
            Action::Membership(membership) => 16 + 64 * membership.count(),
        }
    }
}
