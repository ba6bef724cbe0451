//! The invariants of the deployers' apps. They rely on what each task has really done, and on the
//! deployers being the only users:
//!
//! | invariant | checked |
//! |---|---|
//! | `never-fewer-than-allowed` | at each kill: enough tasks that really passed checks remain |
//! | `crashes-replace-nothing` | at each kill and success: unchecked new tasks have lasted |
//! | `never-more-than-allowed` | at each launch in a rolling update, and each start of `/solo` |
//! | `no-needless-restart` | at each launch and kill: a task of the wanted build stays |
//! | `deployments-are-not-at-war` | no app has two; none is cancelled without force |
//! | `deployments-keep-their-order` | at each launch: the dependencies have been ready |
//! | `deployments-end-when-done` | at each success: new tasks were ready, old ones have exited |
//! | `acknowledged-changes-survive` | at each election, and between requests |
//! | `constraints-hold` | at each launch, and at the end |
//! | `ports-are-exclusive` | at each start of a process; service ports between requests |
//! | `volumes-are-kept` | at each `ACCEPT`, and at each start of a process |
//! | `unreachable-tasks-get-their-time` | in runs in which only agents fail |
//! | `tasks-are-drained`, `failures-delay-launches` | in runs without faults |
//! | `unhealthy-tasks-are-replaced` | at each probe, in runs without faults |
//! | `a-new-leader-continues` | at random moments: a restored scheduler has the same state |
//! | `nothing-is-early` | at each timeout, probe, kill, failed deployment and promotion |
//! | `nothing-is-late` | whenever the leader is idle: none of these is overdue |
//! | `nothing-is-late` | at random moments: re-examining all apps decides nothing |
//! | `waits-are-explained` | whenever it is idle: an app that lacks instances shows a reason |
//! | `instances-are-kept` | whenever it is idle: missing tasks are queued, and none is surplus |
//! | `requests-achieve-their-purpose` | at each response, against a model of the definitions |
//! | `kills-follow-the-selection` | at each kill of a surplus or an outdated task |
//! | `events-tell-the-state` | whenever it is idle, in runs in which only agents fail |
//! | `failures-are-shown` | at each crash, in runs without faults |
//!
//! The `adaptive` setting adds [further invariants](adaptive).
//!
//! After all faults are healed, the running processes must converge to exactly those that are
//! defined. After all apps are removed, no process and no entry may remain.

mod acknowledged;
pub(crate) mod adaptive;
pub(crate) mod continuity;
mod deadlines;
mod decisions;
mod delays;
pub(crate) mod effects;
pub(crate) mod events;
pub(crate) mod goal;
mod groups;
pub(crate) mod instances;
mod outages;
mod placement;
pub(crate) mod scene;
mod timeouts;
pub(crate) mod truth;
pub(crate) mod volumes;

use super::Check;
use crate::operator::model::Verdict;
use crate::plans::{change_of, command_of};
use crate::site::generator::features::Deploying;
use crate::site::generator::path;
use crate::site::hosts::Fact;
use crate::site::{Context, Site, enforce, services};
use acknowledged::Acknowledged;
use adaptive::AdaptiveChecks;
use decisions::Decisions;
use effects::Effects;
use std::time::Duration;
use tepui_apps::{
    Answer, Change, Command, Control, Error, Event, Force, PathId, Reply, Request, Task,
};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OfferOperation, TaskState};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_sim::replicated::Process;
use timeouts::Timeouts;
use truth::Truth;

#[derive(Debug)]
pub(super) struct Deployments {
    /// A separate random stream for the checks on restored schedulers, so that they do not change
    /// the run.
    rng: Rng,
    acknowledged: Acknowledged,
    decisions: Decisions,
    effects: Effects,
    /// The pending attempt. The users send one request at a time.
    open: Option<(u64, Request)>,
    /// When the last attempt was sent.
    sent_at: Duration,
    /// Whether the last request may cancel deployments.
    may_cancel: bool,
}

fn check_start(cx: &mut Context<'_>, truth: &Truth, process: &Process) -> Verdict {
    let task = &process.task;
    truth.volumes.on_process_start(cx, process)?;
    let is_solo = |id: &TaskId| PathId::of_task(id) == Some(path("/solo"));
    for id in cx.processes().keys().filter(|id| **id != task.task_id) {
        // With faults, users may kill an unreachable task that is in fact still running. So two
        // processes are a violation only if the leader lists both tasks.
        let is_listed = services(cx).is_some_and(|leader| leader.task(id).is_some());
        let is_own = services(cx).is_some_and(|leader| leader.task(&task.task_id).is_some());
        if is_solo(id) && is_solo(&task.task_id) && (truth.is_calm || (is_listed && is_own)) {
            let found = format!("{} starts beside {id}", task.task_id);
            cx.violate("services.never-more-than-allowed", found);
        }
    }
    placement::owns_its_port(task)
}

impl Deployments {
    pub fn new(features: &Deploying, rng: Rng) -> Deployments {
        let mut decisions = Decisions::default();
        decisions.adaptive = features.is_adaptive.then(AdaptiveChecks::default);
        Deployments {
            rng,
            acknowledged: Acknowledged::default(),
            decisions,
            effects: Effects::default(),
            open: None,
            sent_at: Duration::ZERO,
            may_cancel: false,
        }
    }

    fn on_accept(
        &self,
        site: &mut Site,
        cx: &mut Context<'_>,
        operation: &OfferOperation,
    ) -> Verdict {
        let deployers = site.deployers();
        deployers.truth.volumes.on_operation(cx, operation)?;
        if let (Some(checks), Some(users)) = (&self.decisions.adaptive, &deployers.adaptive) {
            checks.data.on_operation(operation)?;
            users.secrets.on_operation(cx, operation)?;
        }
        Ok(())
    }

    fn on_kill(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        task_id: &TaskId,
        grace: Option<Duration>,
    ) {
        let task_id = &Task::instance_of(task_id);
        let drain = site.features.config().drain;
        let deployers = site.deployers();
        let load = deployers.adaptive.as_ref().map(|adaptive| &adaptive.load);
        enforce(cx, self.decisions.on_kill(cx, task_id, load));
        let truth = &deployers.truth;
        let Some(task) = services(cx).and_then(|leader| leader.task(task_id)) else {
            cx.probe("services.unknown-task-killed");
            return;
        };
        // Skip the check while a request is pending, because the kill may have been decided before
        // that request changed the grace period.
        if truth.is_calm
            && self.open.is_none()
            && let Some(view) = services(cx).and_then(|leader| leader.app(task.app_id()))
            && view.deployment.is_none()
            && grace != view.definition.app.grace_period()
        {
            let found = format!("{task_id} is killed with the grace period {grace:?}");
            cx.violate("services.tasks-are-drained", found);
        }
        let life = truth.lives.get(task_id);
        let times = life.and_then(|life| life.announced_at).zip(task.started_at);
        if !truth.is_calm {
            return;
        }
        let Some((announced_at, started_at)) = times else {
            return;
        };
        let drained = cx.now() - announced_at;
        let had_clients = started_at.0 + 2 < cx.wall().0 - drained.as_millis() as i64;
        if had_clients && drained < drain.mul_f64(0.99) {
            let found = format!("{task_id} is signalled {drained:?} after the announcement");
            cx.violate("services.tasks-are-drained", found);
        }
    }
}

impl Check for Deployments {
    fn before_order(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some(leader) = services(cx) else {
            return Ok(());
        };
        let is_steady = site.deployers().truth.is_steady;
        if cx.is_stored() {
            self.acknowledged.compare(leader, false)?;
            // Check only sometimes, because restoring a scheduler is slow. After the faults are
            // healed, little changes, so check even less often.
            let one_in = if cx.is_healed() { 16 } else { 2 };
            if site.deployers().rng.chance(1, one_in) {
                continuity::check(cx, &site.features.config(), is_steady, &mut self.rng)?;
                continuity::check_attention(cx, &self.decisions.timeouts.tenure)?;
            }
        }
        if is_steady {
            for view in leader.apps(&PathId::root()) {
                self.decisions.outages.none_is_late(&view, cx.now())?;
            }
        }
        Ok(())
    }

    fn on_attempt(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        id: u64,
        request: &Request,
    ) -> Verdict {
        let deployers = site.deployers();
        self.sent_at = cx.now();
        deployers.truth.on_request(request);
        if let Some(leader) = services(cx) {
            self.effects.on_request(cx, leader);
        }
        let command = command_of(request);
        if let Some(Command::Control(deployment, Control::Promote { .. })) = command {
            self.decisions.deadlines.promoted.insert(deployment.clone());
        }
        let is_forced = match request {
            Request::Apply { intent, .. } => intent.force == Force::Always,
            _ => false,
        };
        self.may_cancel = is_forced
            || matches!(change_of(request), Some(Change::Rollback(_)))
            || matches!(command, Some(Command::Cancel(_)));
        if let (Some(checks), Some(users)) = (&mut self.decisions.adaptive, &mut deployers.adaptive)
        {
            checks.on_request(cx, request, users);
        }
        self.open = Some((id, request.clone()));
        Ok(())
    }

    fn on_result(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        id: u64,
        result: &Result<Answer, Failure>,
    ) -> Verdict {
        let deployers = site.deployers();
        if let Some(users) = &mut deployers.adaptive {
            self.decisions.on_answer(cx, id, &mut users.load)?;
        }
        let Some((_, request)) = self.open.take_if(|(open, _)| *open == id) else {
            return Ok(());
        };
        deployers.truth.resetting = None;
        let answer = match result {
            // An earlier attempt has had the effects.
            Ok(Ok(Reply::Repeated(_))) => return Ok(()),
            Ok(answer) => answer,
            Err(Failure::UnknownOutcome) if !matches!(request, Request::Plan { .. }) => {
                self.acknowledged.is_uncertain = true;
                return Ok(());
            }
            Err(_) => return Ok(()),
        };
        if let Some(checks) = &mut self.decisions.adaptive
            && answer.is_ok()
        {
            checks.rollouts.on_accepted(&request);
        }
        let is_guarded = deployers.adaptive.is_some();
        self.effects.on_answer(cx, &request, answer, is_guarded)?;
        match (&request, answer) {
            (Request::Plan { .. }, _) => Ok(()),
            (Request::ResetDelay(app), Ok(_)) => self.decisions.on_reset(cx, app, self.sent_at),
            (_, Ok(reply))
                if let Some((change, changed)) = change_of(&request).zip(reply.changed()) =>
            {
                self.acknowledged.on_changed(change, changed)
            }
            (_, Err(Error::Locked(_))) => {
                cx.probe("services.locked");
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn on_leader(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, now)) = services(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let timeouts = Timeouts::new(site.features.config(), site.deployers().truth.is_steady);
        enforce(cx, self.decisions.on_leader(leader, now, timeouts));
        if let Some(checks) = &mut self.decisions.adaptive {
            enforce(cx, checks.on_leader(leader));
        }
        if !leader.deployments().is_empty() {
            cx.probe("services.failover-in-deployment");
        }
        self.acknowledged.compare(leader, self.open.is_some())
    }

    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some(leader) = services(cx) else {
            return Ok(());
        };
        let deployers = site.deployers();
        let truth = &mut deployers.truth;
        if let (Some(checks), Some(users)) = (&mut self.decisions.adaptive, &mut deployers.adaptive)
        {
            let verdict = checks.on_step(cx, leader, truth, &mut self.acknowledged, users);
            enforce(cx, verdict);
        }
        self.decisions.on_step(cx, leader, truth);
        truth.volumes.watch(cx, leader);
        Ok(())
    }

    fn on_call(&mut self, site: &mut Site, cx: &mut Context<'_>, call: &Call) -> Verdict {
        match call {
            Call::Accept { operations, .. } => {
                for operation in operations {
                    self.on_accept(site, cx, operation)?;
                }
            }
            Call::Kill { task_id, grace, .. } => self.on_kill(site, cx, task_id, *grace),
            _ => {}
        }
        Ok(())
    }

    fn on_event(&mut self, site: &mut Site, cx: &mut Context<'_>, event: &Event) -> Verdict {
        let truth = &mut site.deployers().truth;
        self.decisions.subscriber.on_event(event);
        match event {
            Event::StepStarted(deployment, 0) if self.decisions.adaptive.is_some() => {
                self.acknowledged.on_stored(deployment);
            }
            Event::DeploymentSucceeded(deployment) => {
                if let Some(adaptive) = &mut self.decisions.adaptive {
                    adaptive.rollouts.on_success(deployment);
                }
                let verdict = truth.on_success(cx, deployment);
                enforce(cx, verdict);
            }
            Event::DeploymentFailed(deployment, _)
                if !self.may_cancel && !adaptive::has_deadline(deployment) =>
            {
                let found = format!("{} is cancelled without force", deployment.id);
                cx.violate("services.deployments-are-not-at-war", found);
            }
            Event::Status { task, .. }
                if task.awaits_min_uptime && task.reported == TaskState::Failed =>
            {
                cx.probe("services.trial-failed");
            }
            // The operator has declared the agent's volumes lost.
            Event::Status { task, .. } if task.reported == TaskState::GoneByOperator => {
                truth.volumes.give_up();
            }
            _ => {}
        }
        Ok(())
    }

    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            // The other processes belong to jobs.
            Fact::Started(process) if cx.processes().contains_key(&process.task.task_id) => {
                check_start(cx, &site.deployers().truth, process)
            }
            Fact::Probed(task_id, check) => {
                let task = services(cx).and_then(|leader| leader.task(task_id));
                match task.zip(cx.leader_now()) {
                    Some((task, now)) => self.decisions.timeouts.on_probe(now, task, *check),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let deployers = site.generator.deployers.as_ref()?;
        if deployers.has_converged {
            let adaptive = || deployers.adaptive.as_ref()?.difference(cx, services(cx)?);
            return goal::remains(cx).or_else(adaptive);
        }
        let difference = deployers.difference(cx, services(cx)?);
        difference.or_else(|| Some("the users have not seen all apps ready".into()))
    }
}
