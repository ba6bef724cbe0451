//! What the operator knows about each operation, and the invariants that hold for all kinds.

use super::host_work::HostWork;
use super::volume_work::VolumeWorkState;
use crate::operator::model::{LONG_TIMEOUT, OperationOrder, Verdict, Work};
use crate::site::driver::AUTHOR;
use crate::site::hosts::Trouble;
use crate::site::{Context, LOOK_EVERY, Site};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::procedure::{End, Outcome, Phase, Procedure, ProcedureId, Start};

/// The time that a change of leader may add to an operation.
const FAILOVER_TAKES: Duration = Duration::from_secs(20);
/// How long an operation may continue after its deadline, in a calm cluster.
const OVERDUE_MAX: Duration = Duration::from_secs(3);
/// How long a stop follows its decision, at most.
pub(crate) const STOP_LAG: Duration = Duration::from_secs(6);

/// What has got in the way of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    Nothing,
    /// One change of leader, which it must survive.
    Failover,
    /// Anything else. It may fail.
    Other,
}

#[derive(Debug)]
pub(crate) struct Tracked {
    pub order: OperationOrder,
    pub id: ProcedureId,
    /// The time from its start to its deadline.
    pub timeout: Duration,
    pub sent_at: Duration,
    pub harm: Harm,
    pub trouble: Trouble,
    /// Whether an agent or the client has really failed it.
    pub has_met_trouble: bool,
    pub is_acknowledged: bool,
    pub is_refused: bool,
    /// Whether a start was sent that conflicts with it.
    pub is_challenged: bool,
    /// Whether the masters were restored from a backup, which may lack it or its result.
    pub is_void: bool,
    /// For the first cancellation: whether it is to reactivate agents.
    pub cancellation: Option<bool>,
    /// Whether any cancellation is to reactivate agents.
    pub may_reactivate: bool,
    /// The hosts that must stay up.
    pub hosts: BTreeSet<String>,
    /// The hosts that must stay down.
    pub lost_hosts: BTreeSet<String>,
    pub source: Option<String>,
    pub target: Option<String>,
    /// When a leader first listed it.
    pub started_at: Option<Duration>,
    pub phase: Option<Phase>,
    pub phase_since: Duration,
    /// When a leader ended it. That may not be stored.
    pub ended_at: Option<Duration>,
    stored_end: Option<End>,
    /// Whether the last stored record was that of an unsettled conversion.
    pub may_settle: bool,
    /// The true time at which the deadline has passed for the current leader at the latest.
    due_at: Duration,
    overdue: Duration,
    pub volumes: VolumeWorkState,
    pub host_work: Option<HostWork>,
}

/// What a new record shows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub is_new_phase: bool,
    pub new_outcome: Option<Outcome>,
}

impl Tracked {
    pub fn new(order: &OperationOrder, trouble: Trouble, now: Duration) -> Tracked {
        Tracked {
            order: order.clone(),
            id: ProcedureId::parse(&order.id).expect("the operator's ids are valid"),
            timeout: order.timeout,
            sent_at: now,
            harm: Harm::Nothing,
            trouble,
            has_met_trouble: false,
            is_acknowledged: false,
            is_refused: false,
            is_challenged: false,
            is_void: false,
            cancellation: None,
            may_reactivate: false,
            hosts: BTreeSet::new(),
            lost_hosts: BTreeSet::new(),
            source: None,
            target: None,
            started_at: None,
            phase: None,
            phase_since: now,
            ended_at: None,
            stored_end: None,
            may_settle: false,
            due_at: now,
            overdue: Duration::ZERO,
            volumes: VolumeWorkState::default(),
            host_work: None,
        }
    }

    pub fn start(&self) -> Start {
        Start {
            id: self.id.clone(),
            author: Some(AUTHOR.into()),
            timeout: self.timeout,
        }
    }

    pub fn is_running(&self) -> bool {
        self.started_at.is_some() && self.ended_at.is_none()
    }

    /// Whether it runs, or may yet start.
    pub fn is_unfinished(&self) -> bool {
        self.ended_at.is_none() && !self.is_refused
    }

    /// The agents on which it reads or writes the data of volumes.
    pub fn agents_with_data(&self) -> Vec<&AgentId> {
        let Some(plan) = &self.volumes.plan else {
            return Vec::new();
        };
        let is_restore = matches!(self.order.work, Work::Restore { .. });
        let mut agents = vec![&plan.target];
        for copy in &plan.copies {
            agents.extend(copy.backup.iter().map(|backup| &backup.agent.id));
            let sources = copy.replaced.iter().filter(|_| !is_restore);
            agents.extend(sources.map(|source| &source.agent.id));
        }
        agents
    }

    /// Whether it runs, may yet start, or has ended less than `lag` ago.
    pub fn is_recent(&self, now: Duration, lag: Duration) -> bool {
        !self.is_refused && self.ended_at.is_none_or(|at| now <= at + lag)
    }

    pub fn age(&self, now: Duration) -> Duration {
        now - self.sent_at
    }

    pub fn has_long_timeout(&self) -> bool {
        self.order.timeout == LONG_TIMEOUT
    }

    pub fn spoil(&mut self) {
        self.harm = Harm::Other;
    }

    /// Whether the operation may fail because of a fault. A change of leader uses up short
    /// timeouts.
    pub fn is_spoiled(&self) -> bool {
        self.harm == Harm::Other || (self.harm == Harm::Failover && !self.has_long_timeout())
    }

    /// Adds the time that a change of leader may have taken to `limit`.
    pub fn allowing_for_harm(&self, limit: Duration) -> Duration {
        match self.harm {
            Harm::Nothing => limit,
            Harm::Failover | Harm::Other => limit + FAILOVER_TAKES,
        }
    }

    /// Takes in the record that a leader lists.
    pub fn update(
        &mut self,
        record: &Procedure,
        is_stored: bool,
        now: Duration,
    ) -> Result<Progress, (&'static str, String)> {
        let id = &self.id;
        // The text of an unsettled conversion changes when it settles, but not its outcome.
        let outcome_of = |end: &Option<End>| end.as_ref().map(|end| end.outcome);
        let is_kept = self.stored_end == record.end
            || (self.may_settle && outcome_of(&self.stored_end) == outcome_of(&record.end));
        if self.stored_end.is_some() && !is_kept && !self.is_void {
            let found = format!("the result of {id} has changed to {:?}", record.end);
            return Err(("operations.are-never-forgotten", found));
        }
        let timeout = record.deadline.0 - record.started_at.0;
        if u128::try_from(timeout) != Ok(self.timeout.as_millis())
            || record.author.as_deref() != Some(AUTHOR)
        {
            let found = format!("{id} has another timeout or author than its order: {record:?}");
            return Err(("operations.results-are-true", found));
        }
        if self.started_at.is_none() {
            self.started_at = Some(now);
            self.on_new_leader(now);
        }
        let is_new_phase = self.phase.replace(record.phase) != Some(record.phase);
        if is_new_phase {
            self.phase_since = now;
            self.overdue = Duration::ZERO;
        }
        let mut new_outcome = None;
        match &record.end {
            None => self.ended_at = None,
            Some(end) if self.ended_at.is_none() => {
                self.ended_at = Some(now);
                new_outcome = Some(end.outcome);
            }
            Some(_) => {}
        }
        if is_stored {
            self.stored_end.clone_from(&record.end);
        }
        Ok(Progress {
            is_new_phase,
            new_outcome,
        })
    }

    /// A new leader's clock may be behind, which can give the operation its whole timeout again.
    pub fn on_new_leader(&mut self, now: Duration) {
        let began = match self.harm {
            Harm::Other => now,
            Harm::Nothing | Harm::Failover => self.started_at.unwrap_or(now),
        };
        self.due_at = began + self.timeout;
        // Each leader waits again for the agent of a conversion.
        if self.phase == Some(Phase::Undoing) && self.host_work.is_none() {
            self.overdue = Duration::ZERO;
        }
    }

    /// Checks an operation that the leader does not list.
    pub fn check_unlisted(&mut self, now: Duration) -> Verdict {
        if self.is_acknowledged && !self.is_void {
            let found = format!("the leader does not list {}", self.id);
            return Err(("operations.are-never-forgotten", found));
        }
        if self.is_running() {
            self.ended_at = Some(now);
            self.spoil();
        }
        Ok(())
    }

    /// Checks why an operation without a fault has ended. `may_fail` says whether it has met a real
    /// obstacle, and `shortest_limit` when it may time out at the earliest.
    pub fn check_outcome(
        &self,
        end: &End,
        may_fail: bool,
        shortest_limit: Duration,
        now: Duration,
    ) -> Verdict {
        let is_justified = match end.outcome {
            Outcome::Succeeded => true,
            Outcome::Failed => may_fail,
            Outcome::Cancelled => self.cancellation.is_some(),
            Outcome::TimedOut => self.age(now) >= shortest_limit.mul_f64(0.98),
        };
        if is_justified || self.is_spoiled() {
            return Ok(());
        }
        let found = format!(
            "{} ({:?}) has ended as {} after {:?}: {}",
            self.id,
            self.order.work,
            end.outcome.name(),
            self.age(now),
            end.text
        );
        Err(("operations.succeed-without-faults", found))
    }

    /// How long the current phase may continue after the deadline.
    fn overdue_max(&self) -> Duration {
        match (self.phase, &self.host_work) {
            (Some(Phase::Undoing), None) => Duration::from_secs(30) + OVERDUE_MAX,
            // After complete moves, the deadline does not shorten the stops.
            (Some(Phase::Stopping), Some(work)) if work.starts_first() => {
                Duration::from_secs(60) + OVERDUE_MAX
            }
            _ => OVERDUE_MAX,
        }
    }
}

impl Site {
    pub(crate) fn running(&self) -> impl Iterator<Item = &Tracked> {
        self.operations.values().filter(|one| one.is_running())
    }

    pub(crate) fn unfinished_mut(&mut self) -> impl Iterator<Item = &mut Tracked> {
        let all = self.operations.values_mut();
        all.filter(|one| one.is_unfinished())
    }

    pub(crate) fn spoil_all(&mut self) {
        self.unfinished_mut().for_each(Tracked::spoil);
    }

    /// Records that a fault or a direct order has hit a host, with effects up to `until`.
    pub(crate) fn disturb_host(&mut self, host: &str, until: Duration) {
        self.hosts.weather.disturb(host, until);
        for one in self.unfinished_mut() {
            // Replacements may start on any host.
            if one.host_work.is_some() || one.hosts.contains(host) || one.lost_hosts.contains(host)
            {
                one.spoil();
            }
        }
    }

    /// Checks that no operation is late. Call this every [`LOOK_EVERY`].
    pub(crate) fn check_operation_times(&mut self, cx: &Context<'_>) -> Verdict {
        let now = cx.now();
        let is_calm = self.hosts.weather.is_calm(now);
        for one in self.operations.values_mut().filter(|one| one.is_running()) {
            if !is_calm {
                one.on_new_leader(now);
                continue;
            }
            let phase = one.phase.map_or("", Phase::name);
            let is_due = match one.host_work {
                Some(_) => cx.is_overdue(&one.id),
                None => now > one.due_at,
            };
            if is_due {
                one.overdue += LOOK_EVERY;
            }
            if one.overdue > one.overdue_max() {
                let found = format!("{} is still {phase}, long after its deadline", one.id);
                return Err(("operations.end-by-their-deadline", found));
            }
            let limit = match &one.host_work {
                Some(work) => work.time_limit(one),
                None => one.volumes.time_limit(one),
            };
            if !one.is_spoiled()
                && let Some(limit) = limit
                && one.age(now) > one.allowing_for_harm(limit)
            {
                let work = &one.order.work;
                let found = format!("{} ({work:?}) is still {phase} after {limit:?}", one.id);
                return Err(("operations.succeed-without-faults", found));
            }
        }
        Ok(())
    }
}
