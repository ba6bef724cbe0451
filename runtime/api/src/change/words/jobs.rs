//! Words the plans about jobs and the queue.

use crate::change::{Change, Planned};
use crate::schedulers::Connection;
use crate::schedulers::protocol::Order;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub basis: String,
}

/// Whether this module words the change.
#[must_use]
pub const fn takes(_change: &Change) -> bool {
    false
}

pub(super) fn preview(_order: &Order, plan: &Plan, _to: &Connection<'_>) -> Planned {
    let mut planned = Planned::default();
    planned.preview.expect.clone_from(&plan.basis);
    planned
}
