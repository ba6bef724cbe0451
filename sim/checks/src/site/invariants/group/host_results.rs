//! Follows the operations about hosts, and compares their results with the registry and with the
//! processes.

use super::host_work::{CANCELS, HostWork, is_known};
use super::tracked::{Harm, Tracked};
use crate::operator::model::{Verdict, Work};
use crate::site::{Context, Site};
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{HostOrder, RemovalOrder, RemovedHost};
use tepui_core::model::DrainState;
use tepui_core::procedure::{End, Kind, Outcome, Phase, Procedure};
use tepui_core_master::MasterNode;
use tepui_core_master::registry::SchedulerRecord;

const RESULTS: &str = "operations.results-are-true";
/// How long a drain waits for a scheduler's first answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

fn drain_state(master: &MasterNode, id: &AgentId) -> Option<DrainState> {
    Some(master.registry().operator().marks.get(id)?.drain?.state)
}

impl Site {
    /// Compares the operations with the leading master's registry. Without `reads_records`, their
    /// records are read only if one of them was written.
    pub(crate) fn follow_host_work(
        &mut self,
        cx: &mut Context<'_>,
        reads_records: bool,
    ) -> Verdict {
        let now = cx.now();
        let Some(master) = cx.leading_master() else {
            return Ok(());
        };
        self.audit_marks(master, now)?;
        let is_calm = self.hosts.weather.is_calm(now);
        let marks = &master.registry().operator().marks;
        for one in self.operations.values_mut().filter(|one| one.is_running()) {
            let Some(work) = &mut one.host_work else {
                continue;
            };
            let agents = work.drain().map_or(&[][..], |drain| &drain.agents);
            let is_in_use =
                (agents.iter()).any(|id| is_known(master, id) && !marks.contains_key(id));
            work.has_drained |= agents.iter().any(|id| drain_state(master, id).is_some());
            let is_in_time = match one.phase {
                Some(Phase::Replacing) => true,
                Some(Phase::Stopping) => !work.has_drained,
                _ => false,
            };
            match work.marked_at {
                None if !is_in_use && work.were_marked.is_empty() => work.marked_at = Some(now),
                Some(at) if is_in_use && is_in_time && is_calm => {
                    work.is_overruled |= now.saturating_sub(at) > Duration::from_secs(1);
                }
                _ => {}
            }
            check_removal_order(master, one)?;
        }
        let store = master.registry().schedulers().get("");
        let written = store.map_or(0, SchedulerRecord::stored);
        if std::mem::replace(&mut self.host_records_written, written) == written && !reads_records {
            return Ok(());
        }
        let views = master.procedures().unwrap_or_default();
        for view in &views {
            let procedure = &view.procedure;
            let id = procedure.id.as_str();
            let one = self
                .operations
                .get_mut(id)
                .expect("the operator has sent it");
            let progress = one.update(procedure, true, now)?;
            read_notes(one, procedure, now)?;
            let may_cancel = match procedure.phase {
                _ if !procedure.is_running() => Some(false),
                Phase::Replacing => Some(true),
                Phase::Draining => Some(procedure.kind != Kind::Drain),
                Phase::RemovingMaster | Phase::Revoking => Some(false),
                _ => None,
            };
            if may_cancel.is_some_and(|expected| expected != view.can_cancel) {
                return Err((CANCELS, format!("{view:?} is wrong about a cancellation")));
            }
            if progress.is_new_phase && procedure.is_running() {
                self.check_host_phase(master, &self.operations[id])?;
                self.aim(cx, id, procedure.phase);
            }
            if let Some(end) = procedure
                .end
                .as_ref()
                .filter(|_| progress.new_outcome.is_some())
            {
                self.on_host_end(cx, master, &self.operations[id], end)?;
            }
        }
        Ok(())
    }

    fn check_host_phase(&self, master: &MasterNode, one: &Tracked) -> Verdict {
        let work = one.host_work.as_ref().expect("it is about hosts");
        let Some(drain) = work.drain() else {
            return Ok(());
        };
        if matches!(one.phase, Some(Phase::Stopping | Phase::Draining)) {
            for other in self.running().filter(|other| other.host_work.is_none()) {
                let is_earlier = other.started_at.is_some_and(|at| at < one.sent_at);
                let has_missed_it = self.hosts.weather.is_calm(other.sent_at)
                    && other.phase != Some(Phase::Starting);
                if is_earlier && has_missed_it && Site::uses_agent_of(other, work) {
                    let found = format!("{} empties an agent that {} uses", one.id, other.id);
                    return Err(("operations.never-overlap", found));
                }
            }
        }
        if let HostOrder::Remove(removal) = &work.order
            && matches!(one.phase, Some(Phase::RemovingMaster | Phase::Revoking))
        {
            let is_strict = one.harm != Harm::Other
                || (removal.leaves_volumes && work.marked_at != Some(Duration::MAX));
            let agents = drain.agents.iter();
            let mut agents = agents.filter(|id| is_strict || self.is_left_to(one, id));
            if let Some(id) =
                agents.find(|id| drain_state(master, id) == Some(DrainState::Draining))
            {
                let found = format!("{} removes its host while {id} is draining", one.id);
                return Err(("operations.removals-keep-their-order", found));
            }
        }
        Ok(())
    }

    fn on_host_end(
        &self,
        cx: &mut Context<'_>,
        master: &MasterNode,
        one: &Tracked,
        end: &End,
    ) -> Verdict {
        cx.note(|| format!("{} has ended, with {:?}: {}", one.id, one.harm, end.text));
        let work = one.host_work.as_ref().expect("it is about hosts");
        let is_rebalance = work.drain().is_none();
        let may_fail = is_rebalance && (work.goal.is_none() || !work.is_feasible);
        one.check_outcome(end, may_fail, one.order.timeout, cx.now())?;
        cx.probe(match (end.outcome, work.order.kind()) {
            (Outcome::Failed, _) => "site.host-work-failed",
            (Outcome::TimedOut, _) => "site.host-work-timed-out",
            (Outcome::Cancelled, _) => "site.host-work-cancelled",
            (Outcome::Succeeded, Kind::Drain) => "site.drained",
            (Outcome::Succeeded, Kind::Rebalance) => "site.rebalanced",
            (Outcome::Succeeded, _) if work.master.is_some() => "site.master-removed",
            (Outcome::Succeeded, _) => "site.host-removed",
        });
        cx.probe(match one.harm {
            Harm::Nothing => "site.host-work-undisturbed",
            Harm::Failover => "site.host-work-with-failover",
            Harm::Other => "site.host-work-disturbed",
        });
        if end.outcome != Outcome::Cancelled && work.is_cancel_accepted {
            return Err((
                CANCELS,
                format!("{} was cancelled, but has {end:?}", one.id),
            ));
        }
        let problem = match end.outcome {
            Outcome::Succeeded if work.is_overruled => Some("an agent was reactivated".into()),
            Outcome::Succeeded => self.missing_effect(master, one, work),
            Outcome::Cancelled if one.harm == Harm::Other => self.wrong_cancellation(one, work),
            _ if one.harm == Harm::Other => None,
            _ => unwanted_effect(master, one, work, end),
        };
        match problem {
            Some(why) => Err((RESULTS, format!("{} ends with {end:?}, but {why}", one.id))),
            None => Ok(()),
        }
    }

    /// Describes what is wrong with a cancellation, whatever the faults.
    fn wrong_cancellation(&self, one: &Tracked, work: &HostWork) -> Option<String> {
        let agents = work.drain().map_or(&[][..], |drain| &drain.agents);
        if !agents.iter().all(|id| self.is_left_to(one, id)) {
            return None;
        }
        if one.cancellation.is_none() {
            return Some(String::from("nobody has cancelled it"));
        }
        let stays = agents.iter().find(|id| {
            let history = &self.marks[*id];
            history.marked_by.as_ref() == Some(&one.id)
                && !history.is_drained()
                && !work.were_marked.contains(*id)
        })?;
        (one.phase == Some(Phase::Undoing)).then(|| format!("{stays} stays deactivated"))
    }

    /// Describes what an operation that has succeeded has not done.
    fn missing_effect(
        &self,
        master: &MasterNode,
        one: &Tracked,
        work: &HostWork,
    ) -> Option<String> {
        let registry = master.registry();
        let is_exact = one.harm != Harm::Other;
        match &work.order {
            HostOrder::Rebalance(_) if is_exact && work.full_apps.len() == 2 => {
                let places = self.places();
                let goal = &work.goal;
                (goal.as_ref() != Some(&places)).then(|| format!("{places:?} is not {goal:?}"))
            }
            HostOrder::Rebalance(_) => None,
            HostOrder::Drain(drain) => drain.agents.iter().find_map(|id| {
                let begun = registry
                    .operator()
                    .marks
                    .get(id)
                    .and_then(|mark| mark.drain);
                let is_drained = begun.is_some_and(|one| one.state != DrainState::Draining);
                let mut processes = self.hosts.processes.values();
                if is_drained && !self.was_torn_down && processes.any(|one| one.agent_id == *id) {
                    return Some(format!("{id} still has a process"));
                }
                let is_as_ordered =
                    is_drained && begun.is_some_and(|one| one.config == drain.config);
                let is_missing = begun.is_none() && self.is_left_to(one, id);
                (is_missing || (is_exact && !is_as_ordered))
                    .then(|| format!("{id} has the drain {begun:?}"))
            }),
            HostOrder::Remove(removal) => {
                let RemovedHost::Joined(host) = removal.host else {
                    return None;
                };
                let lost = registry.unreachable().values().map(|one| &one.admission);
                let mut known = registry.admitted().values().chain(lost);
                if !registry.access().is_revoked(host) {
                    Some("its host is not revoked".into())
                } else if known.any(|admission| admission.info.host == Some(host.0)) {
                    Some("its host still has an agent".into())
                } else {
                    None
                }
            }
        }
    }
}

/// Checks that the operation gives a scheduler the time for a change of its leader.
fn read_notes(one: &mut Tracked, procedure: &Procedure, now: Duration) -> Verdict {
    let has = |text: &str| procedure.notes.iter().any(|note| note.text.contains(text));
    let least = ANSWER_WAIT.min(one.timeout / 2);
    if has("does not answer") && one.age(now) < least.mul_f64(0.98) {
        let found = format!(
            "{} gives up on its scheduler after {:?}",
            one.id,
            one.age(now)
        );
        return Err(("operations.drains-lose-no-request", found));
    }
    if let Some(work) = &mut one.host_work {
        work.has_warned |= has("requests to them can fail");
    }
    Ok(())
}

/// Checks that a host loses its master first, then its identity, and then its agents.
fn check_removal_order(master: &MasterNode, one: &Tracked) -> Verdict {
    let Some(work) = &one.host_work else {
        return Ok(());
    };
    let HostOrder::Remove(RemovalOrder {
        host: RemovedHost::Joined(host),
        ..
    }) = &work.order
    else {
        return Ok(());
    };
    let registry = master.registry();
    let is_member = (work.master).is_some_and(|id| master.log().membership().contains(id));
    let mut agents = work.drain().into_iter().flat_map(|drain| &drain.agents);
    let problem = match registry.access().is_revoked(*host) {
        true if is_member => "has revoked a host whose master is a member",
        false if one.harm != Harm::Other && agents.any(|id| registry.gone().contains_key(id)) => {
            "has marked an agent gone before revoking its host"
        }
        _ => return Ok(()),
    };
    let found = format!("{} {problem}", one.id);
    Err(("operations.removals-keep-their-order", found))
}

/// Describes a wrong state in which an undisturbed operation without success leaves its agents.
fn unwanted_effect(
    master: &MasterNode,
    one: &Tracked,
    work: &HostWork,
    end: &End,
) -> Option<String> {
    let outcome = end.outcome;
    let marks = &master.registry().operator().marks;
    let is_early = matches!(one.phase, Some(Phase::Replacing));
    let reactivates = outcome == Outcome::Cancelled && one.cancellation == Some(true);
    for id in &work.drain()?.agents {
        let was_marked = work.were_marked.contains(id);
        let is_drained = drain_state(master, id).is_some();
        // Without moves, the master's drain begins in the first phase.
        if is_drained && is_early && !was_marked && work.starts_first() {
            return Some(format!("{id} is drained"));
        }
        let must_be_marked = was_marked || (work.marked_at.is_some() && !reactivates);
        if must_be_marked && !marks.contains_key(id) && is_known(master, id) {
            return Some(format!("{id} is in use again"));
        }
        let is_restored = one.phase != Some(Phase::Undoing) && work.marked_at.is_none();
        if reactivates && !was_marked && !is_drained && marks.contains_key(id) && !is_restored {
            return Some(format!("{id} stays deactivated"));
        }
    }
    let is_plain = matches!(
        one.order.work,
        Work::Drain {
            start_first: false,
            ..
        }
    );
    // Even at its timeout, a drain stops no step.
    let must_go_on = is_plain && !end.text.contains("The step ");
    (must_go_on && outcome == Outcome::TimedOut && one.phase != Some(Phase::Draining))
        .then(|| String::from("a plain drain must go on to the master's drain"))
}
