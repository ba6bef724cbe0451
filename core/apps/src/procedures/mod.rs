//! The procedures machine moves, restores, imports and converts volumes. Data only ever goes into
//! *spares*, which are then swapped in within one step. So an app has either all its old data or
//! all its new data. A named volume moves with its whole set.
//!
//! | phase | ends when |
//! |---|---|
//! | `Preparing` | the spares exist, and the agents have confirmed that the copy can start |
//! | `Stopping` | no task is left on the sources, which are *held*: none starts there |
//! | `Copying` | the target agent has fetched the data, or has exchanged the directories |
//! | `Loading` | a command has loaded each dump, and its [`scratch`] task has stopped |
//! | `Checking` | the command of a restore test has succeeded. The spare is then deleted |
//! | `Uploading` | the agent confirms the client's upload |
//! | `Starting` | the tasks are ready on the spares, which were swapped in at its beginning |
//! | `Undoing` | the agent has undone the exchanges of a conversion |
//!
//! A move or conversion stops the tasks before the copy. A restore or import does that afterwards,
//! and only for a named volume: an instance's own task is stopped by the swap.
//!
//! Until the swap, any obstacle undoes the procedure in one step: the holds are released, and the
//! spares are deleted. Only the leader that has ordered a copy accepts its result. A new leader
//! starts the copy again, into new spares. An exchange needs more care: see [`conversion`].
//!
//! **State.** One [record](record::Record) for each procedure, under the key `step:operation:`.
//!
//! **Inputs** are [`ProcedureRequest`](crate::ProcedureRequest), and [`Procedures::advance`] in
//! each step. It reads the apps and volumes through [`View`].
//!
//! **Outputs** are an [`Order`] or a call of its [`Host`], replies, and the list of
//! [`Transfer`]s, whose changes the event `TransfersChanged` announces.
//!
//! | module | contents |
//! |---|---|
//! | [`interface`] | inputs, outputs and the view of the apps |
//! | [`scope`] | which apps and volumes a procedure concerns |
//! | [`plan`] | the checks and choices before a start |
//! | [`start`] | conflicts between procedures, and the first record |
//! | [`record`] | what is stored |
//! | [`progress`] | the phases, and the undoing |
//! | [`obstacles`] | the changes that end a procedure |
//! | [`conversion`] | the exchange of directories, and the new definitions |
//! | [`scratch`] | the tasks that run commands on spares |
//! | [`testing`] | the schedule and the results of restore tests |
//! | [`holds`] | what stays stopped or closed |
//! | [`messages`] | notes and results |
//! | [`views`] | lists for users, the transfers, and the invariant |

mod conversion;
mod holds;
mod interface;
mod messages;
mod obstacles;
mod plan;
mod progress;
mod record;
mod scope;
mod scratch;
mod start;
mod steps;
mod testing;
mod views;

pub use conversion::Rewrite;
pub use interface::{Host, Order, Turn, View};
pub use plan::agents_to_plan;
pub use scope::Scope;
pub use steps::{current_until, earliest};

use crate::api::{Error, RefusalReason, Transfer};
use crate::definition::PathId;
use crate::keys::{self, PROCEDURE};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use record::Record;
use serde::{Deserialize, Serialize};
use tepui_core::procedure::{ENDED_MAX, ProcedureId};
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// The port that an agent's name leaves out.
const AGENT_PORT: u16 = 5051;

/// The running procedures, and the latest ones that have ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Procedures {
    /// Also has the conversions that have ended, but are still unsettled.
    running: Vec<Running>,
    /// In the order of their end.
    ended: Vec<Record>,
    /// The work for agents as of the last step.
    transfers: Vec<Arc<Transfer>>,
    /// The holds as of the last step.
    held: BTreeSet<holds::Held>,
    /// When the master is next asked about the agents.
    next_probe: Option<Time>,
    refusals: BTreeMap<PathId, testing::Refusal>,
}

/// A procedure that has not ended, with what only this leader knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Running {
    record: Record,
    deadline: Time,
    /// When the current wait, or the lease of an upload, ends.
    wait_ends: Option<Time>,
    /// The spares whose transfer in the current phase has succeeded.
    done: BTreeSet<Arc<str>>,
    /// Set until this leader's first step, if an earlier leader stored the record.
    inherited: Option<Inheritance>,
    /// By the key of their spare.
    scratch: BTreeMap<Arc<str>, scratch::ScratchTask>,
}

/// What has happened since an inherited record was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Inheritance {
    Election,
    /// The record comes from a backup of the masters.
    Rescue,
    /// A leader that ignores procedures has been in office.
    EarlierRelease,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Record>(PROCEDURE);
}

fn refusal(reason: RefusalReason, message: String) -> Error {
    Error::Refused(reason, message)
}

/// An agent's name, in a form that commands accept.
pub fn place(agent: &Agent) -> String {
    match agent.port {
        AGENT_PORT => agent.hostname.clone(),
        port => format!("{}:{port}", agent.hostname),
    }
}

impl Procedures {
    /// Loads the stored records under a new leader. The caller must apply [`Self::holds`].
    pub fn restore(now: Now, entries: &Entries) -> Result<Procedures, DecodeError> {
        let mut all = Procedures::default();
        for (_, bytes) in keys::with_prefix(entries, PROCEDURE) {
            let record: Record = wire::decode(bytes)?;
            if !record.common.is_running() && !record.is_unsettled() {
                all.ended.push(record);
                continue;
            }
            // Every release stores its settings with its term. One that knows procedures has put
            // that term into the record by then.
            let inherited = if entries.contains_key(RESCUED) {
                Inheritance::Rescue
            } else if crate::export::term_of_settings(entries) > Some(record.term) {
                Inheritance::EarlierRelease
            } else {
                Inheritance::Election
            };
            all.running.push(Running {
                deadline: now.mono + record.common.time_left(now.wall),
                wait_ends: None,
                done: BTreeSet::new(),
                inherited: Some(inherited),
                scratch: BTreeMap::new(),
                record,
            });
        }
        all.ended.sort_by_key(|record| record.end_serial);
        let holds = all.holds().into_iter();
        all.held = holds
            .map(|(app, key, _)| (app.clone(), Some(Arc::clone(key))))
            .collect();
        Ok(all)
    }

    /// Adds the stored state to the `parts` of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        for record in self.records() {
            let name = format!("the operation {}", record.common.id);
            parts.insert(name, format!("{record:?}"));
        }
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        let running = self.running.iter().map(|running| &running.record);
        self.ended.iter().chain(running)
    }

    fn record(&self, id: &ProcedureId) -> Option<&Record> {
        self.records().find(|record| record.common.id == *id)
    }

    /// Stores a record that has its result, and deletes the oldest one if there are too many.
    fn archive(&mut self, mut record: Record, turn: &mut Turn<'_>) {
        record.end_serial = self.ended.last().map_or(0, |last| last.end_serial + 1);
        record.store(turn.step);
        self.forget_earlier_tests(&record, turn);
        self.ended.push(record);
        let view = turn.view();
        let all = self.ended.iter().enumerate();
        let mut ordinary = all.filter(|(_, one)| !Procedures::is_history(one, view));
        if let Some((index, _)) = ordinary.next()
            && ordinary.count() >= ENDED_MAX
        {
            let oldest = self.ended.remove(index);
            turn.step.delete(keys::key(PROCEDURE, &oldest.common.id));
        }
    }
}
