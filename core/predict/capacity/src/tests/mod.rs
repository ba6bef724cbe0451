//! Tests that compare capacity predictions with what the real scheduler then does on a [`Cluster`].

mod cases;
mod impact;
mod named;
mod network;
mod preemption;
mod random;

use crate::sample::*;
use crate::{Capacity, Outage, Verdict};
use alloc::vec::Vec;
use tepui_apps::{App, Change, UpgradeStrategy};
use tepui_core::resources::Scalar;
use tepui_export::Export;

fn predict(export: &Export, change: &Change) -> Verdict {
    let mut capacity = Capacity::of(export).expect("whole");
    let prediction = capacity.predict(&framework_id(), change, false);
    prediction.expect("accepted").verdict
}

fn predict_outage(export: &Export, agent: usize, outage: Outage) -> Verdict {
    let capacity = Capacity::of(export).expect("whole");
    capacity.outage(&[agent_id(agent)], outage)
}
