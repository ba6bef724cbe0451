//! Checks the leaders' drains, rebalances and removals of hosts, and keeps their results.

use super::Broken;
use crate::time::SimTime;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ballot::Ballot;
use tepui_core::ids::MasterId;
use tepui_core::message::hosts::{HostOrder, RemovedHost};
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};
use tepui_core::procedure::{ENDED_MAX, Kind, Phase, Procedure, ProcedureId};
use tepui_core::time::{Now, Time};
use tepui_core_master::MasterNode;
use tepui_core_master::leading::Leading;
use tepui_core_master::log::Membership;

/// How long a procedure may continue after its deadline. It stores a few more records, and a slow
/// disk can delay each by 20 s.
const OVERDUE_MAX: Duration = Duration::from_secs(120);

/// The same in the phase `Stopping`, which may wait for an app's `drainSeconds`.
const OVERDUE_STOPPING_MAX: Duration = Duration::from_secs(3600 + 180);

/// The most that counts as overdue between two checks. The leader may have been paused.
const STEP_MAX: Duration = Duration::from_secs(1);

/// A master that has handled no input for this long cannot count for a quorum.
const DOWN_AFTER: Duration = Duration::from_secs(30);

/// What is known about a procedure whose start was requested.
#[derive(Debug)]
pub struct SeenProcedure {
    order: HostOrder,
    is_acknowledged: bool,
    /// Why and when the start was finally refused.
    pub refusal: Option<(Refusal, SimTime)>,
    /// The latest record that a leader has listed.
    pub record: Option<Procedure>,
    /// When the procedure was first seen after its phase `Replacing`, or ended.
    pub replaced_at: Option<SimTime>,
    /// When it was first seen ended.
    pub ended_at: Option<SimTime>,
    /// The deadline on the current leader's clock.
    due: Option<Time>,
    /// For how long it has been overdue in its current phase, under the current leader.
    overdue: Duration,
}

impl SeenProcedure {
    /// Whether the procedure runs, or may yet start.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.ended_at.is_none() && (self.refusal.is_none() || self.record.is_some())
    }

    /// Whether its deadline has passed on the clock of the leading master.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        !self.overdue.is_zero()
    }

    fn may_remove(&self, master: MasterId) -> bool {
        let HostOrder::Remove(removal) = &self.order else {
            return false;
        };
        match removal.host {
            RemovedHost::Anonymous(own) => own == Some(master),
            RemovedHost::Joined(_) => true,
        }
    }

    fn update(&mut self, at: SimTime, record: Procedure) -> Result<(), Broken> {
        let id = &record.id;
        if let Some(before) = &self.record {
            let is_kept = before.is_running() || before.end == record.end;
            Broken::unless(is_kept, "procedures.acknowledged-are-kept", || {
                format!("the result of {id} has changed to {:?}", record.end)
            })?;
            if before.phase != record.phase {
                self.overdue = Duration::ZERO;
            }
        }
        if !record.is_running() {
            self.ended_at.get_or_insert(at);
        }
        if record.phase != Phase::Replacing || !record.is_running() {
            self.replaced_at.get_or_insert(at);
        }
        self.record = Some(record);
        Ok(())
    }

    /// `step` is the time since the previous check, and `None` under a new leader.
    fn check_time(&mut self, now: Now, step: Option<Duration>) -> Result<(), Broken> {
        let Some(record) = self.record.as_ref().filter(|record| record.is_running()) else {
            return Ok(());
        };
        // The first leader counts from when the start is stored, and a later one by its wall clock.
        let from = step.map_or(now.wall, |_| record.started_at);
        let due = *self.due.get_or_insert(now.mono + record.time_left(from));
        if now.mono > due {
            self.overdue += step.unwrap_or_default();
        }
        let limit = match record.phase {
            Phase::Stopping => OVERDUE_STOPPING_MAX,
            _ => OVERDUE_MAX,
        };
        Broken::unless(self.overdue <= limit, "procedures.end-in-time", || {
            let phase = record.phase.name();
            format!("{} is still {phase}, long after its deadline", record.id)
        })
    }
}

/// Follows all procedures about hosts through a run.
#[derive(Debug, Default)]
pub struct ProcedureChecker {
    seen: BTreeMap<ProcedureId, SeenProcedure>,
    asked: BTreeMap<RequestId, ProcedureId>,
    /// The leader, its registry's version and its time at the last check.
    checked: Option<(Ballot, u64, Time)>,
    /// When each master has last handled an input, since `watched_since`.
    alive_at: BTreeMap<MasterId, SimTime>,
    watched_since: Option<SimTime>,
    /// The highest epoch of a membership that was proposed.
    proposed_epoch: u64,
}

impl ProcedureChecker {
    /// Whether any start was requested.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.seen.is_empty()
    }

    /// All procedures whose start a master has received.
    #[must_use]
    pub const fn seen(&self) -> &BTreeMap<ProcedureId, SeenProcedure> {
        &self.seen
    }

    /// Whether the removal of a host is under way, which may change the list of masters.
    #[must_use]
    pub fn may_remove_master(&self) -> bool {
        let mut open = self.seen.values().filter(|one| one.is_open());
        open.any(|one| matches!(one.order, HostOrder::Remove(_)))
    }

    /// Called when a master receives an operator's request.
    pub fn on_request(&mut self, id: RequestId, request: &Request) {
        let Request::StartProcedure { start, order } = request else {
            return;
        };
        self.asked.insert(id, start.id.clone());
        let entry = self.seen.entry(start.id.clone());
        entry.or_insert_with(|| SeenProcedure {
            order: HostOrder::clone(order),
            is_acknowledged: false,
            refusal: None,
            record: None,
            replaced_at: None,
            ended_at: None,
            due: None,
            overdue: Duration::ZERO,
        });
    }

    /// Called when a master answers an operator.
    pub fn on_answer(&mut self, at: SimTime, id: RequestId, answer: &Result<Answer, Refusal>) {
        let Some(seen) = self.asked.remove(&id).and_then(|id| self.seen.get_mut(&id)) else {
            return;
        };
        match answer {
            Ok(_) => seen.is_acknowledged = true,
            Err(Refusal::NotLeading { .. } | Refusal::Busy(_)) => {}
            Err(refusal) => seen.refusal = Some((refusal.clone(), at)),
        }
    }

    /// Called after any master has handled an input.
    pub fn on_alive(&mut self, at: SimTime, master: MasterId) {
        self.watched_since.get_or_insert(at);
        self.alive_at.insert(master, at);
    }

    /// Called when a leader proposes a membership.
    ///
    /// # Errors
    /// If it removes the master of a host, and too few of the other masters run.
    pub fn on_proposal(&mut self, at: SimTime, next: &Membership) -> Result<(), Broken> {
        // A later leader may have to propose the same membership again, even if other masters run.
        if next.epoch() <= self.proposed_epoch {
            return Ok(());
        }
        self.proposed_epoch = next.epoch();
        let open = || self.seen.values().filter(|one| one.is_open());
        let Some(removed) = next
            .removed()
            .find(|id| open().any(|one| one.may_remove(*id)))
        else {
            return Ok(());
        };
        let is_up = |id: MasterId| {
            let last = self.alive_at.get(&id).copied().or(self.watched_since);
            last.is_none_or(|last| at.since(last) < DOWN_AFTER)
        };
        let up = next.masters().iter().filter(|one| is_up(one.id)).count();
        Broken::unless(
            up >= next.quorum(),
            "procedures.removals-keep-a-quorum",
            || format!("{removed} is being removed, but only {up} other masters run"),
        )
    }

    /// Called after the latest leader has handled an input. `now` is the time on its clock.
    ///
    /// # Errors
    /// If a procedure is lost, overdue, or shares an agent with another.
    pub fn on_leader(&mut self, at: SimTime, master: &MasterNode, now: Now) -> Result<(), Broken> {
        let Some(ballot) = master.leading().map(Leading::ballot) else {
            return Ok(());
        };
        let version = master.registry().version();
        let before = self.checked.replace((ballot, version, now.mono));
        let before = before.filter(|(earlier, ..)| *earlier == ballot);
        if before.is_none() {
            for seen in self.seen.values_mut() {
                seen.due = None;
                seen.overdue = Duration::ZERO;
            }
        }
        if before.is_none_or(|(_, earlier, _)| earlier != version) {
            self.compare(at, master)?;
        }
        let step = before.map(|(.., then)| now.mono.since(then).min(STEP_MAX));
        let mut all = self.seen.values_mut();
        all.try_for_each(|seen| seen.check_time(now, step))
    }

    fn compare(&mut self, at: SimTime, master: &MasterNode) -> Result<(), Broken> {
        let views = master.procedures().unwrap_or_default().into_iter();
        let mut listed = BTreeMap::from_iter(views.map(|view| (view.procedure.id.clone(), view)));
        let ended = listed.values().filter(|view| !view.procedure.is_running());
        let may_forget = ended.count() >= ENDED_MAX;
        for (id, seen) in &mut self.seen {
            if let Some(view) = listed.remove(id) {
                seen.update(at, view.procedure)?;
                continue;
            }
            let is_owed = seen.is_acknowledged || seen.record.is_some();
            let is_kept = !is_owed || (may_forget && seen.ended_at.is_some());
            Broken::unless(is_kept, "procedures.acknowledged-are-kept", || {
                format!("the leader does not list {id}")
            })?;
        }
        let mut holders = BTreeMap::new();
        for (id, seen) in &self.seen {
            let acts = seen.record.as_ref().is_some_and(|record| {
                let only_waits = record.kind == Kind::Drain && record.phase == Phase::Draining;
                record.is_running() && !only_waits
            });
            if !acts {
                continue;
            }
            for agent_id in seen.order.agents() {
                if let Some(other) = holders.insert(agent_id, id) {
                    return Err(Broken {
                        invariant: "procedures.one-per-agent",
                        found: format!("{id} and {other} both act on {agent_id}"),
                    });
                }
            }
        }
        Ok(())
    }
}
