//! The [procedures](tepui_core::procedure) about hosts: drain, rebalance, and the removal of a
//! host. This state exists only while the master leads.
//!
//! A *review* compares each stored record with the registry and with the schedulers' reports. It
//! either acts on the record as it is, or stores a changed one and acts in a later review. So a new
//! leader only loads the records.
//!
//! - `requests`: starts and cancellations.
//! - `drain`, `rebalance`, `removal`: the stages of each kind.
//! - `record`, `store`: what is stored, and where.
//! - `driving`: how the master's node runs reviews.
//!
//! # Other orders about the same agents
//! None is refused because of a procedure. Reactivating an agent cancels its drain or removal, and
//! planning its maintenance fails them. An agent that is drained directly, marked gone or removed
//! has nothing left to do. A rebalance fails as soon as the cluster differs from its plan.

mod context;
mod drain;
mod driving;
mod rebalance;
mod record;
mod removal;
mod requests;
mod store;

pub use record::ProcedureEntry;
pub use store::STORE_NAME;

use super::leading::{Effect, Input, Notice};
use crate::log::ChangeState;
use crate::registry::{Operation, Registry, SchedulerChange};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use context::{Context, Turn};
use core::time::Duration;
use record::{HostRecord, HostStage};
use serde::{Deserialize, Serialize};
use store::ProcedureWrite;
use tepui_core::access::Change;
use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::message::directives::Evacuation;
use tepui_core::message::hosts::HostOrder;
use tepui_core::message::operator::{Answer, Request, RequestId};
use tepui_core::outbox::Outbox;
use tepui_core::procedure::{
    ENDED_MAX, Outcome, Procedure, ProcedureId, ProcedureView, RUNNING_MAX,
};
use tepui_core::time::{Now, Time};

/// How often running procedures are reviewed if nothing happens.
const REVIEW_EVERY: Duration = Duration::from_millis(250);

/// How long changes are collected for a review. This keeps the number of reviews independent of the
/// number of tasks and agents.
const REVIEW_DELAY: Duration = Duration::from_millis(10);

/// A new leader does nothing more for a procedure whose deadline is longer ago than this.
/// Operators no longer expect the procedure to act.
const ABANDONED_AFTER: Duration = Duration::from_secs(5 * 60);

/// A procedure that has not ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RunningProcedure {
    order: HostOrder,
    record: HostRecord,
    /// When this leader started or loaded the procedure.
    since: Time,
    /// How long the procedure had run at that time.
    age_then: Duration,
    /// What the last review has waited for.
    why: Option<String>,
}

impl RunningProcedure {
    fn age(&self, now: Now) -> Duration {
        self.age_then + now.mono.since(self.since)
    }

    /// Whether other procedures must stay away from the agents. A drain that only waits does not
    /// act any more, so it blocks neither a shorter grace period nor a removal.
    fn holds_agents(&self) -> bool {
        !matches!(self.order, HostOrder::Drain(_)) || self.record.stage != HostStage::Waiting
    }

    fn is_abandoned(&self) -> bool {
        self.age_then > self.record.timeout() + ABANDONED_AFTER
    }

    fn evacuation(&self, framework_id: &FrameworkId, cx: &Context<'_>) -> Option<Evacuation> {
        if self.is_abandoned() {
            return None;
        }
        let record = &self.record;
        let age = self.age(cx.now);
        let (agents, action) = match &self.order {
            HostOrder::Drain(order) => drain::directive(order, None, record, age, framework_id, cx),
            HostOrder::Remove(order) => {
                drain::directive(&order.drain, Some(order), record, age, framework_id, cx)
            }
            HostOrder::Rebalance(order) => {
                let action = rebalance::directive(order, record, framework_id)?;
                (Vec::new(), action)
            }
        };
        Some(Evacuation {
            id: record.procedure.id.clone(),
            step: record.step,
            agents,
            action,
        })
    }
}

/// All procedures of the masters, as the registry stores them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Procedures {
    running: BTreeMap<ProcedureId, RunningProcedure>,
    /// The procedures that have ended, the oldest first.
    ended: VecDeque<Procedure>,
    /// Whether the records come from `masters rescue`, and may be outdated.
    is_rescued: bool,
    /// Whether a new scheduler has asked for the registry's record that stores the procedures.
    is_store_in_the_way: bool,
    /// Starts and cancellations that wait for a review. The node bounds their number.
    queue: VecDeque<(RequestId, Request)>,
    /// The only write in flight.
    writing: Option<ProcedureWrite>,
    /// The revocation in flight, with the notice of its success.
    revoking: Option<(Operation, Notice)>,
    /// The log's answers to the removals of masters that the last review has requested.
    removals: BTreeMap<MasterId, ChangeState>,
    review_at: Option<Time>,
}

impl Procedures {
    pub(super) const fn deadline(&self) -> Option<Time> {
        self.review_at
    }

    /// How many requests of operators are not answered yet.
    pub(super) fn requests(&self) -> usize {
        let stored = self.writing.iter().filter(|write| write.asked.is_some());
        self.queue.len() + stored.count()
    }

    fn review_by(&mut self, at: Time) {
        self.review_at = Some(self.review_at.map_or(at, |planned| planned.min(at)));
    }

    /// Call this when a scheduler's report or directives may have changed.
    pub(super) fn review_soon(&mut self, now: Now) {
        self.review_by(now.mono + REVIEW_DELAY);
    }

    /// Call this when a new scheduler finds no free record in the registry. It repeats its request.
    pub(super) fn on_records_exhausted(&mut self, now: Now) {
        self.is_store_in_the_way = true;
        self.review_by(now.mono);
    }

    /// Handles an input that concerns only procedures, and returns all others.
    pub(super) fn intercept(
        &mut self,
        now: Now,
        input: Input,
        fx: &mut Outbox<Effect>,
    ) -> Option<Input> {
        match input {
            Input::Operator {
                id,
                request:
                    request @ (Request::StartProcedure { .. } | Request::CancelProcedure { .. }),
            } => {
                self.queue.push_back((id, request));
                self.review_by(now.mono);
            }
            Input::Stored { operation, result } if self.owns(&operation) => {
                let result = result.map_err(|why| why.to_string());
                self.on_stored(now, &operation, result, fx);
            }
            Input::StoreRefused { operation, why } if self.owns(&operation) => {
                self.on_stored(now, &operation, Err(why.to_string()), fx);
            }
            input => {
                if let Input::Stored { operation, .. } = &input
                    && operation.agent_id().is_some()
                    && !self.running.is_empty()
                {
                    self.review_soon(now);
                }
                return Some(input);
            }
        }
        None
    }

    fn owns(&self, operation: &Operation) -> bool {
        match operation {
            Operation::ChangeScheduler { name, .. } => name == STORE_NAME,
            other => self.revoking.as_ref().is_some_and(|(own, _)| own == other),
        }
    }

    fn on_stored(
        &mut self,
        now: Now,
        operation: &Operation,
        result: Result<(), String>,
        fx: &mut Outbox<Effect>,
    ) {
        // After a failure, an immediate retry would only fail again.
        let wait = match result {
            Ok(()) => Duration::ZERO,
            Err(_) => REVIEW_EVERY,
        };
        self.review_by(now.mono + wait);
        match operation {
            Operation::ChangeScheduler {
                change: SchedulerChange::Write(_),
                ..
            } => self.on_written(now, &result, fx),
            Operation::ChangeScheduler {
                change: SchedulerChange::Remove(_),
                ..
            } => {
                self.writing = None;
                if result.is_ok() {
                    self.ended.clear();
                }
            }
            // If the store was not created, the write that follows fails too.
            Operation::ChangeScheduler { .. } => {}
            _ => {
                if let (Some((_, notice)), Ok(())) = (self.revoking.take(), result) {
                    fx.push(Effect::Notice(notice));
                }
            }
        }
    }

    /// Handles the log's answer to a removal that [`Self::review`] has returned.
    pub(super) fn on_masters_change(&mut self, now: Now, master: MasterId, state: ChangeState) {
        if state == ChangeState::Done {
            self.review_soon(now);
        }
        self.removals.insert(master, state);
    }

    /// Handles the queued requests, and advances the running procedures. Returns the masters that
    /// the log must remove.
    fn review(&mut self, cx: &mut Context<'_>) -> Vec<MasterId> {
        self.review_at = None;
        let mut masters = Vec::new();
        if self.is_rescued && self.writing.is_none() {
            self.end_rescued(cx);
        }
        let is_idle = self.running.is_empty() && self.writing.is_none();
        if core::mem::take(&mut self.is_store_in_the_way) && is_idle {
            self.remove_store(cx);
        }
        while self.writing.is_none()
            && !self.make_way(cx)
            && let Some((id, request)) = self.queue.pop_front()
        {
            let answer = match self.on_request(request, cx) {
                Ok(Some(write)) => {
                    let asked = Some(id);
                    self.write(ProcedureWrite { asked, ..write }, cx);
                    continue;
                }
                Ok(None) => Ok(Answer::Done),
                Err(refusal) => Err(refusal),
            };
            cx.fx.push(Effect::ToOperator { id, answer });
        }
        if self.writing.is_none() {
            masters = self.advance_all(cx);
        }
        if !self.running.is_empty() {
            self.review_by(cx.now.mono + REVIEW_EVERY);
        }
        masters
    }

    fn advance_all(&mut self, cx: &mut Context<'_>) -> Vec<MasterId> {
        let removals = core::mem::take(&mut self.removals);
        let mut masters = Vec::new();
        let mut changed = None;
        for running in self.running.values_mut() {
            let mut turn = Turn::new(running, cx);
            match &running.order {
                _ if running.is_abandoned() => {
                    let text = "Its deadline passed while no master of this release was leading. \
                                Check the agents with `tepui agents`, and repeat the command.";
                    turn.finish(Outcome::TimedOut, text);
                }
                HostOrder::Drain(order) => drain::advance(order, &mut turn),
                HostOrder::Rebalance(order) => rebalance::advance(order, &mut turn),
                HostOrder::Remove(order) => match removal::advance(order, &removals, &mut turn) {
                    Some(removal::Action::RemoveMaster(master)) => masters.push(master),
                    Some(removal::Action::Revoke(host)) if self.revoking.is_none() => {
                        let at = turn.cx.now.wall;
                        let change = Change::Revoke { id: host, at };
                        let operation = Operation::ChangeAccess(alloc::vec![change]);
                        let id = running.record.procedure.id.clone();
                        self.revoking = Some((operation.clone(), Notice::HostRevoked { id, host }));
                        turn.cx.fx.push(Effect::Store { operation });
                    }
                    Some(removal::Action::Revoke(_)) | None => {}
                },
            }
            let Turn { record, why, .. } = turn;
            running.why = why;
            // Only one record is stored at a time. The next review finds the other changes again.
            if record != running.record && changed.is_none() {
                changed = Some(record);
            }
        }
        if let Some(record) = changed {
            self.write(ProcedureWrite::of(record), cx);
        }
        masters
    }

    /// Ends one procedure from a backup, or removes the marker of the rescue if none is left.
    fn end_rescued(&mut self, cx: &mut Context<'_>) {
        let mut write = ProcedureWrite::default();
        if let Some(running) = self.running.values().next() {
            let mut record = running.record.clone();
            let text = "The masters were restored from a backup, so it does not continue. Check \
                        the agents with `tepui agents`, and repeat the command if necessary.";
            record.procedure.finish(cx.now.wall, Outcome::Failed, text);
            write.record = Some(record);
        }
        self.write(write, cx);
    }

    /// What the scheduler of this framework must do.
    fn evacuations(&self, framework_id: &FrameworkId, cx: &Context<'_>) -> Vec<Evacuation> {
        if self.is_rescued {
            return Vec::new();
        }
        let running = self.running.values();
        let evacuations = running.filter_map(|one| one.evacuation(framework_id, cx));
        evacuations.collect()
    }

    /// Applies a record that the registry has stored.
    fn on_recorded(&mut self, record: HostRecord, fx: &mut Outbox<Effect>) {
        let procedure = &record.procedure;
        let id = procedure.id.clone();
        let before = self.running.get(&id).map(|one| one.record.procedure.phase);
        if before != Some(procedure.phase) || !procedure.is_running() {
            fx.push(notice(procedure));
        }
        if !procedure.is_running() {
            self.running.remove(&id);
            self.ended.push_back(record.procedure);
        } else if let Some(running) = self.running.get_mut(&id) {
            running.record = record;
            running.why = None;
        }
    }

    fn views(&self) -> Vec<ProcedureView> {
        let ended = self.ended.iter().map(|procedure| ProcedureView {
            procedure: procedure.clone(),
            waits_for: None,
            can_cancel: false,
        });
        let running = self.running.values().map(|running| ProcedureView {
            procedure: running.record.procedure.clone(),
            waits_for: running.why.clone(),
            can_cancel: requests::why_too_late(running).is_none(),
        });
        let mut views: Vec<ProcedureView> = ended.chain(running).collect();
        views.sort_by_key(|view| view.procedure.started_at);
        views
    }

    /// Checks that no two procedures act on one agent.
    pub(super) fn are_exclusive(&self) -> Result<(), String> {
        let mut holders = BTreeMap::new();
        for (id, running) in self.running.iter().filter(|(_, one)| one.holds_agents()) {
            for agent_id in running.order.agents() {
                if let Some(other) = holders.insert(agent_id, id) {
                    return Err(format!("{id} and {other} both act on {agent_id}"));
                }
            }
        }
        Ok(())
    }

    /// Checks the bounds, and that each running procedure is stored and will be reviewed.
    pub(super) fn are_sound(&self, registry: &Registry) -> Result<(), String> {
        let running = self.running.len();
        let ended = self.ended.len();
        if running > RUNNING_MAX || ended > ENDED_MAX {
            return Err(format!("{running} procedures run, and {ended} have ended"));
        }
        if running > 0 && self.review_at.is_none() {
            return Err(format!("{running} procedures run without a timer"));
        }
        let mut ids = self.running.keys();
        match ids.find(|id| !store::contains(registry, id)) {
            Some(id) => Err(format!("{id} runs, but is not stored")),
            None => Ok(()),
        }
    }
}

fn notice(procedure: &Procedure) -> Effect {
    Effect::Notice(Notice::Procedure {
        id: procedure.id.clone(),
        phase: procedure.phase,
        outcome: procedure.end.as_ref().map(|end| end.outcome),
    })
}
