//! Reads job states from the earliest builds with jobs. Their runs had no `framework_id`, which was
//! later inserted before other fields without changing the version of the wire format.

use crate::api::run::Round;
use crate::api::status::{Mark, State, UsedIds};
use crate::schedule::Cursor;
use crate::{Attempt, Cause, Counters, JobName, Phase, Totals};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// An older stored layout of [`State`]. When you append a field to [`State`], do not add it here.
#[derive(Serialize, Deserialize)]
pub(super) struct EarlyState {
    cursor: Option<Cursor>,
    last_due: Option<Wall>,
    spent: u64,
    resolved: u64,
    runs: Vec<EarlyRun>,
    next_run: u64,
    records: u64,
    marks: BTreeMap<JobName, Mark>,
    counters: Counters,
    totals: Totals,
    durations: Vec<u64>,
    used_ids: UsedIds,
    inherited_ids: UsedIds,
}

/// A job's run in the early storage layout. It is read in that layout, and written back in the
/// layout of [`crate::Run`].
#[derive(Serialize, Deserialize)]
struct EarlyRun {
    id: u64,
    due: Wall,
    cause: Cause,
    arguments: String,
    phase: Phase,
    attempts: Vec<Attempt>,
    failures: u32,
    is_killed: bool,
    next_task: u32,
    drops: u32,
    reported: Option<i32>,
    agent_limit: Option<Duration>,
    #[serde(skip_deserializing)]
    framework_id: Option<FrameworkId>,
    reached_agent: bool,
    counted_agent: Option<Agent>,
    round: Round,
}

/// Decodes a job's stored state, which may have the current layout or the early one (`EarlyState`).
pub(super) fn decode_state(bytes: &[u8]) -> Result<State, DecodeError> {
    // Try the current layout first. This is safe, because a run in the early layout always fails to
    // decode in the current one: it is too short, or has an empty id, a length or a letter where
    // the current layout requires an id, a 0 or a 1.
    wire::decode(bytes).or_else(|error| {
        let early: EarlyState = wire::decode(bytes).map_err(|_| error)?;
        wire::decode(&wire::encode(&early))
    })
}
