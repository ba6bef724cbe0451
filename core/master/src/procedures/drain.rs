//! The stages that take tasks off agents. A removal begins with them too.
//!
//! The master's drain signals tasks at once, while other hosts and load balancers still send them
//! requests. A scheduler signals a task only after those have removed it. So the schedulers go
//! first.

use super::context::{Context, Scheduler, Turn, some_of};
use super::record::{HostRecord, HostStage};
use crate::registry::Operation;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::directives::{EvacuationAction, EvacuationProgress};
use tepui_core::message::hosts::{DrainMethod, DrainOrder, RemovalOrder};
use tepui_core::model::DrainState;
use tepui_core::procedure::Outcome;
use tepui_core::words::counted;

/// How long a scheduler may take for its first answer. This covers a change of its leader.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the replacements of a plain drain may take to become ready.
const MOVES_TIMEOUT: Duration = Duration::from_secs(120);

/// The same for an app whose replacements are predicted not to fit. They are still tried, because
/// the prediction also counts apps that are not routed.
const NO_CAPACITY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a killed task may take to stop, in addition to its app's `drainSeconds`. The scheduler
/// waits up to half of this time for an unresponsive host or load balancer.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest `drainSeconds` for which a drain waits.
const LONGEST_DRAIN_MAX: Duration = Duration::from_secs(3600);

/// How many replaced tasks the notes name. This also bounds the writes of a drain.
const NAMED_TASKS_MAX: u32 = 40;

/// The agents whose tasks the schedulers handle in `stage`. `is_removal` says that the tasks of an
/// unreachable agent count as lost.
fn evacuated(
    order: &DrainOrder,
    is_removal: bool,
    stage: HostStage,
    cx: &Context<'_>,
) -> Vec<AgentId> {
    // Tasks on an unreachable agent may still run, and the drain would stop them when it returns.
    let waits_for_unreachable = stage == HostStage::Replacing
        && !is_removal
        && matches!(order.method, DrainMethod::StartFirst { .. });
    let is_evacuated = |id: &&AgentId| {
        let is_there = cx.is_admitted(id) || (waits_for_unreachable && cx.info(id).is_some());
        // An agent that is in use again is left alone, even before the procedure's end is stored.
        is_there && cx.mark(id).is_some_and(|mark| mark.drain.is_none())
    };
    order.agents.iter().filter(is_evacuated).cloned().collect()
}

/// The agents and the action for the scheduler of a framework.
pub(super) fn directive(
    order: &DrainOrder,
    removal: Option<&RemovalOrder>,
    record: &HostRecord,
    age: Duration,
    framework_id: &FrameworkId,
    cx: &Context<'_>,
) -> (Vec<AgentId>, EvacuationAction) {
    let action = match (record.stage, &order.method) {
        (HostStage::Replacing, DrainMethod::RoutedFirst { without_capacity }) => {
            let mut except = Vec::new();
            if age >= record.stage_age + NO_CAPACITY_TIMEOUT {
                let own = without_capacity.iter().filter(|(id, _)| id == framework_id);
                except.extend(own.map(|(_, app)| app.clone()));
            }
            EvacuationAction::ReplaceRouted { except }
        }
        (HostStage::Replacing, DrainMethod::Immediate) => EvacuationAction::Hold,
        (HostStage::Replacing, _) => EvacuationAction::ReplaceAll,
        (HostStage::Stopping, _) => EvacuationAction::StopRouted,
        _ => {
            let lost = removal.iter().flat_map(|removal| &removal.lost);
            let agents = order.agents.iter().chain(lost).cloned().collect();
            return (agents, EvacuationAction::Hold);
        }
    };
    let agents = evacuated(order, removal.is_some(), record.stage, cx);
    (agents, action)
}

/// Reviews a procedure of the kind drain.
pub(super) fn advance(order: &DrainOrder, turn: &mut Turn<'_, '_>) {
    if turn.record.stage != HostStage::Waiting {
        return empty_agents(order, None, turn);
    }
    // A draining agent cannot be reactivated, so an agent in any other state has been drained.
    let is_draining = |id: &&AgentId| is_draining(id, turn.cx);
    match order.agents.iter().find(is_draining) {
        Some(id) => {
            let why = match turn.cx.leading.tasks_on(id) {
                _ if !turn.cx.is_admitted(id) => format!("{} is unreachable", turn.cx.name(id)),
                tasks => format!("{}: {} left", turn.cx.name(id), counted(&tasks, "task")),
            };
            turn.wait(why, "The drain continues.");
        }
        None => {
            let text = format!("Drained {}.", some_of(&turn.record.procedure.subjects));
            turn.finish(Outcome::Succeeded, &text);
        }
    }
}

pub(super) fn is_draining(id: &AgentId, cx: &Context<'_>) -> bool {
    let drain = cx.drain(id);
    drain.is_some_and(|drain| drain.state == DrainState::Draining)
}

/// Reviews a drain or a removal before its stage [`HostStage::Waiting`], or after a cancellation.
pub(super) fn empty_agents(
    order: &DrainOrder,
    removal: Option<&RemovalOrder>,
    turn: &mut Turn<'_, '_>,
) {
    let stage = turn.record.stage;
    if stage == HostStage::Reactivating {
        return reactivate(order, turn);
    }
    let is_undrainable = |id: &&AgentId| turn.cx.has_maintenance(id) && turn.cx.drain(id).is_none();
    if let Some(id) = order.agents.iter().find(is_undrainable) {
        let text = format!(
            "Maintenance was planned for {}, so it cannot be drained. Agents that were \
             deactivated stay so: see `tepui maintenance` and `tepui reactivate`.",
            turn.cx.name(id)
        );
        return turn.finish(Outcome::Failed, &text);
    }
    if stage > HostStage::Deactivating && ends_if_reactivated(order, turn) {
        return;
    }
    let agents = evacuated(order, removal.is_some(), stage, turn.cx);
    match stage {
        HostStage::Checking => check(order, removal, turn),
        HostStage::Deactivating => deactivate(order, &agents, turn),
        HostStage::Replacing if order.method == DrainMethod::Immediate => {
            await_only_steps(&agents, turn);
        }
        HostStage::Replacing => replace(order, &agents, turn),
        HostStage::Stopping => stop(order, &agents, turn),
        HostStage::Marking => mark(order, removal.is_some(), turn),
        other => unreachable!("a drain has no stage {other:?} before it waits"),
    }
}

/// Ends the procedure if an operator has reactivated one of its agents. Returns whether it did.
pub(super) fn ends_if_reactivated(order: &DrainOrder, turn: &mut Turn<'_, '_>) -> bool {
    let Some(id) = order.agents.iter().find(|id| is_in_use(id, turn.cx)) else {
        return false;
    };
    let host = turn.cx.name(id);
    let text = format!("{host} is in use again: its drain was cancelled.");
    turn.finish(Outcome::Cancelled, &text);
    true
}

fn is_in_use(id: &AgentId, cx: &Context<'_>) -> bool {
    cx.info(id).is_some() && cx.mark(id).is_none()
}

/// What the schedulers have reported about the current step.
struct Answers<'a> {
    progress: Vec<&'a EvacuationProgress>,
    /// The schedulers that have not answered, although they are connected or may have tasks of apps
    /// on the agents.
    missing: Vec<Scheduler<'a>>,
}

impl<'a> Answers<'a> {
    fn of(agents: &[AgentId], turn: &Turn<'_, 'a>) -> Answers<'a> {
        let mut answers = Answers {
            progress: Vec::new(),
            missing: Vec::new(),
        };
        // A scheduler may be about to connect to a new leader.
        let is_leader_new = turn.cx.leading.has_led_for(turn.cx.now) < ANSWER_TIMEOUT;
        for scheduler in turn.cx.schedulers() {
            if let Some(progress) = scheduler.progress(&turn.record) {
                answers.progress.push(progress);
                continue;
            }
            let id = scheduler.framework_id;
            let is_needed = || is_leader_new || turn.cx.leading.may_have_tasks(id, agents);
            if scheduler.report.is_some() || (scheduler.has_apps && is_needed()) {
                answers.missing.push(scheduler);
            }
        }
        answers
    }

    /// Stops waiting for the schedulers that have not answered in [`HostStage::Checking`].
    fn skip_unresponsive(&mut self, record: &HostRecord) {
        let unresponsive = &record.unresponsive;
        self.missing
            .retain(|scheduler| !unresponsive.contains(scheduler.framework_id));
    }

    /// What the step waits for. `None` if it is complete.
    fn why_pending(&self) -> Option<String> {
        if let Some(progress) = self.progress.iter().find(|one| one.left > 0) {
            let left = || format!("{} left", counted(&progress.left, "task"));
            return Some(progress.why.clone().unwrap_or_else(left));
        }
        self.missing.first().map(|one| why_unanswered(one.name))
    }
}

pub(super) fn why_unanswered(scheduler: &str) -> String {
    format!("The scheduler {scheduler} does not answer")
}

/// Waits until no procedure of a scheduler uses the agents. One may have started after the last
/// report that the start has seen. A scheduler that has answered starts no further one.
fn check(order: &DrainOrder, removal: Option<&RemovalOrder>, turn: &mut Turn<'_, '_>) {
    let is_own = |id: &AgentId| {
        order.agents.contains(id) || removal.is_some_and(|removal| removal.lost.contains(id))
    };
    if let Some((agent_id, other)) = turn.cx.busy_agent(&is_own) {
        let why = format!("The operation {other} uses {}", turn.cx.name(agent_id));
        return turn.wait(why, "Nothing was changed.");
    }
    let answers = Answers::of(&order.agents, turn);
    let is_late = turn.age_here >= ANSWER_TIMEOUT.min(turn.record.timeout() / 2);
    if let Some(scheduler) = answers.missing.first()
        && !is_late
    {
        turn.why = Some(why_unanswered(scheduler.name));
        return;
    }
    for scheduler in answers.missing {
        let consequence = match order.method {
            DrainMethod::StartFirst { .. } => "Its tasks move when it is back",
            DrainMethod::Immediate | DrainMethod::RoutedFirst { .. } => {
                "The drain stops its tasks at once, so requests to them can fail"
            }
        };
        let why = why_unanswered(scheduler.name);
        turn.note(&format!("{why}. {consequence}."));
        let framework_id = scheduler.framework_id.clone();
        turn.record.unresponsive.push(framework_id);
    }
    let is_marked = |id: &&AgentId| turn.cx.mark(id).is_some();
    turn.record.were_marked = order.agents.iter().filter(is_marked).cloned().collect();
    let is_drained = |id: &AgentId| turn.cx.drain(id).is_some();
    if let Some(removal) = removal
        && !order.agents.iter().all(is_drained)
    {
        turn.note(&format!("Draining {}.", removal.name));
    }
    turn.enter(HostStage::Deactivating);
}

fn deactivate(order: &DrainOrder, agents: &[AgentId], turn: &mut Turn<'_, '_>) {
    let mut is_complete = true;
    for agent_id in &order.agents {
        if is_in_use(agent_id, turn.cx) {
            is_complete = false;
            let agent_id = agent_id.clone();
            turn.cx
                .change_agent(Operation::DeactivateAgent { agent_id });
        }
    }
    if !is_complete {
        return;
    }
    if order.agents.is_empty() || (order.method == DrainMethod::Immediate && agents.is_empty()) {
        turn.enter(HostStage::Marking);
    } else {
        turn.enter(HostStage::Replacing);
    }
}

/// Returns whether a running step needs the agents, and waits for it if so. No further step starts
/// on them, because they are deactivated. The procedure times out at the age `limit`.
fn awaits_step(answers: &Answers<'_>, limit: Duration, turn: &mut Turn<'_, '_>) -> bool {
    let mut all = answers.progress.iter();
    let reported = all.find_map(|one| one.running_step.as_ref());
    if let Some(step) = reported
        && turn.record.awaited_step.is_none()
    {
        turn.note(&format!("Waiting for the step {step} to end."));
    }
    if reported.is_some() || answers.missing.is_empty() {
        turn.record.awaited_step = reported.cloned();
    }
    let Some(step) = turn.record.awaited_step.clone() else {
        return false;
    };
    let advice = format!(
        "The remaining tasks keep running. Repeat the command, make the step fail with `tepui kill \
         {step}`, or reactivate the agents with `tepui reactivate`."
    );
    let why = format!("The step {step} is still running");
    if turn.age >= limit {
        turn.time_out(limit, &why, &advice);
    }
    turn.why = Some(why);
    true
}

/// The stage [`HostStage::Replacing`] of a drain that replaces nothing.
fn await_only_steps(agents: &[AgentId], turn: &mut Turn<'_, '_>) {
    let mut answers = Answers::of(agents, turn);
    answers.skip_unresponsive(&turn.record);
    if awaits_step(&answers, turn.record.timeout(), turn) {
        return;
    }
    let is_late = turn.in_stage() >= ANSWER_TIMEOUT || turn.is_overdue();
    match answers.why_pending() {
        Some(why) if !is_late => turn.why = Some(why),
        _ => turn.enter(HostStage::Marking),
    }
}

fn replace(order: &DrainOrder, agents: &[AgentId], turn: &mut Turn<'_, '_>) {
    let mut answers = Answers::of(agents, turn);
    // A scheduler that is back must get the time to answer the next step.
    let is_missing = |id: &FrameworkId| answers.missing.iter().any(|one| one.framework_id == id);
    turn.record.unresponsive.retain(is_missing);
    if !matches!(order.method, DrainMethod::StartFirst { .. }) {
        answers.skip_unresponsive(&turn.record);
    }
    note_replaced(&answers, turn);
    let timeout = turn.record.timeout();
    let limit = match order.method {
        DrainMethod::StartFirst { moves_timeout } => moves_timeout.min(timeout),
        DrainMethod::Immediate | DrainMethod::RoutedFirst { .. } => timeout,
    };
    if awaits_step(&answers, limit, turn) {
        return;
    }
    let Some(why) = answers.why_pending() else {
        return turn.enter(HostStage::Stopping);
    };
    if matches!(order.method, DrainMethod::StartFirst { .. }) {
        if turn.age >= limit {
            let advice = "The other tasks keep running. Repeat the command, drain without \
                          --start-first, or reactivate the agents with `tepui reactivate`.";
            turn.time_out(limit, &why, advice);
        }
    } else if turn.in_stage() >= MOVES_TIMEOUT || turn.age >= timeout / 2 {
        turn.note("Not all replacements became ready in time.");
        turn.enter(HostStage::Stopping);
    }
    turn.why = Some(why);
}

fn note_replaced(answers: &Answers<'_>, turn: &mut Turn<'_, '_>) {
    let totals = answers.progress.iter().map(|one| u64::from(one.total));
    let total: u64 = totals.sum();
    let is_known = answers.missing.is_empty();
    if total > 0 && is_known && !turn.record.is_announced {
        turn.record.is_announced = true;
        turn.note(&format!("Moving {}.", counted(&total, "task")));
    }
    for task_id in answers.progress.iter().flat_map(|one| &one.ended) {
        if turn.record.named_tasks >= NAMED_TASKS_MAX {
            return;
        }
        let text = format!("Replaced {task_id}.");
        let mut notes = turn.record.procedure.notes.iter();
        if !notes.any(|note| note.text == text) {
            turn.record.named_tasks += 1;
            turn.note(&text);
        }
    }
}

fn stop(order: &DrainOrder, agents: &[AgentId], turn: &mut Turn<'_, '_>) {
    let mut answers = Answers::of(agents, turn);
    answers.skip_unresponsive(&turn.record);
    if answers.missing.is_empty() && !turn.record.is_announced {
        turn.record.is_announced = true;
        for progress in &answers.progress {
            for (app, count) in &progress.apps {
                let tasks = counted(count, "task");
                turn.note(&format!("Stopping {tasks} of {app} without a replacement."));
            }
        }
    }
    // This is stored, so that the limit does not shrink while the scheduler reconnects.
    for progress in &answers.progress {
        let drain = progress.longest_drain.min(LONGEST_DRAIN_MAX);
        turn.record.longest_drain = turn.record.longest_drain.max(drain);
    }
    let Some(why) = answers.why_pending() else {
        return turn.enter(HostStage::Marking);
    };
    // After complete moves, the deadline does not shorten the stops: that would fail requests.
    let is_cut = turn.is_overdue() && !matches!(order.method, DrainMethod::StartFirst { .. });
    if is_cut || turn.in_stage() >= STOP_TIMEOUT + turn.record.longest_drain {
        turn.note(
            "Not all tasks stopped in time. The drain stops them, so requests to them can fail.",
        );
        turn.enter(HostStage::Marking);
    }
    turn.why = Some(why);
}

/// Begins the master's drain. A removal leaves the grace period of an earlier drain alone.
fn mark(order: &DrainOrder, is_removal: bool, turn: &mut Turn<'_, '_>) {
    let config = order.config;
    let mut is_complete = true;
    for agent_id in &order.agents {
        let drain = turn.cx.drain(agent_id);
        let has_begun = drain.is_some_and(|drain| is_removal || drain.config == config);
        if turn.cx.info(agent_id).is_some() && !has_begun {
            is_complete = false;
            let agent_id = agent_id.clone();
            turn.cx
                .change_agent(Operation::DrainAgent { agent_id, config });
        }
    }
    if is_complete {
        turn.enter(HostStage::Waiting);
    }
}

fn reactivate(order: &DrainOrder, turn: &mut Turn<'_, '_>) {
    let mut is_complete = true;
    let mut has_drained = false;
    for agent_id in &order.agents {
        if turn.cx.drain(agent_id).is_some() {
            has_drained = true;
        } else if turn.cx.mark(agent_id).is_some() && !turn.record.were_marked.contains(agent_id) {
            is_complete = false;
            let agent_id = agent_id.clone();
            turn.cx
                .change_agent(Operation::ReactivateAgent { agent_id });
        }
    }
    if !is_complete {
        return;
    }
    let text = if has_drained || !turn.record.were_marked.is_empty() {
        "Cancelled. Agents that are drained, or were deactivated before, stay so: see `tepui \
         reactivate`."
    } else {
        "Cancelled. The agents are in use again."
    };
    turn.finish(Outcome::Cancelled, text);
}
