//! Simulated users who change apps at random until all faults are healed. They then deploy working
//! builds, wait until all tasks are ready, and remove everything.

mod ending;

use super::acknowledged::Acknowledged;
use super::adaptive::{self, Adaptive};
use super::apps::{path, pick};
use super::decisions::Decisions;
use super::effects::{Effects, VERSIONS_MAX};
use super::requests::Requests;
use super::timeouts::Timeouts;
use super::truth::Truth;
use super::{Context, continuity, enforce, experiments, goal, placement, pods, words};
use crate::plans::{self, change_of, command_of};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tepui_apps::{
    Answer, Change, CheckId, Command, Config, Control, Error, Event, Force, Output, PathId, Probe,
    ProbeOutcome, ProbeResult, Request, Response, Services, Task,
};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{FrameworkInfo, OfferOperation, TaskState};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_sim::replicated::{Process, Users};

/// The settings of the simulated users and their cluster, which a scenario can override.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two requests of the simulated users.
    every: Duration,
    /// How many agents the cluster has; at least four, in the racks `a` and `b`. With
    /// `adaptive`, two are enough.
    agents: usize,
    /// The scenario has no faults, which allows stricter checks.
    calm: bool,
    /// Whether agents are the only nodes that fail in the scenario, and no agent is scheduled for
    /// maintenance.
    steady: bool,
    /// The percentage of runs in which no app has a health check.
    unchecked: u64,
    /// For how long a task without health checks must run before it replaces another one.
    min_uptime: Duration,
    /// Users also use canaries, deadlines and autoscaling, move tasks, and resize and recover
    /// volumes.
    adaptive: bool,
    /// Whether the simulated users also run each of the [`experiments`] once, at the start.
    experiments: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_millis(1_500),
            agents: 4,
            calm: false,
            steady: false,
            unchecked: 25,
            min_uptime: Duration::from_secs(2),
            adaptive: false,
            experiments: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Deployers {
    settings: Settings,
    rng: Rng,
    /// A separate random stream for the checks on restored schedulers, so that they do not change
    /// the run.
    checks: Rng,
    requests: Requests,
    truth: Truth,
    acknowledged: Acknowledged,
    decisions: Decisions,
    effects: Effects,
    launch_timeout: Duration,
    /// The pending request. The users send one request at a time.
    open: Option<(u64, Request)>,
    /// When the last request was sent.
    sent_at: Duration,
    /// Whether the last request may cancel deployments.
    may_cancel: bool,
    healed_at: Option<Duration>,
    /// Whether all apps have been ready since all faults were healed.
    has_converged: bool,
}

impl Deployers {
    fn send(&mut self, cx: &mut Context<'_>, request: Request) {
        cx.note(|| words::request(&request));
        self.sent_at = cx.now();
        self.truth.on_request(&request);
        if let Some(leader) = cx.leader() {
            self.effects.on_request(cx, leader);
        }
        plans::enforce(cx, &self.config(), &request);
        let command = command_of(&request);
        if let Some(Command::Control(id, Control::Promote { .. })) = command {
            self.decisions.deadlines.promoted.insert(id.clone());
        }
        let is_forced = match &request {
            Request::Apply { intent, .. } => intent.force == Force::Always,
            _ => false,
        };
        self.may_cancel = is_forced
            || matches!(change_of(&request), Some(Change::Rollback(_)))
            || matches!(command, Some(Command::Cancel(_)));
        if let Some(adaptive) = &mut self.decisions.adaptive {
            adaptive.on_request(cx, &request);
        }
        self.open = Some((cx.request(request.clone()), request));
    }

    /// Injects a fault into the process of a random task: the process exits, or stops responding
    /// either briefly or permanently.
    fn harm(&mut self, cx: &mut Context<'_>) {
        let tasks: Vec<&TaskId> = cx.processes().keys().collect();
        if tasks.is_empty() {
            return;
        }
        let task_id = pick(&mut self.rng, &tasks);
        // Let a sidecar finish only in `/web`. The checks of volume resizes require that all
        // processes of a pod with a volume keep running.
        let is_web = PathId::of_task(task_id) == Some(path("/web"));
        match self.truth.lives.get_mut(task_id) {
            Some(life) if self.rng.chance(1, 2) => life.hiccups = 2,
            Some(life) if self.rng.chance(1, 2) => life.is_stuck = true,
            _ if is_web && task_id.as_str().ends_with(pods::SIDE) => cx.end_process(task_id, 0),
            // A pod would keep running without its main container if that container exited
            // successfully.
            _ if Task::instance_of(task_id) != *task_id => cx.end_process(task_id, 1),
            _ => cx.end_process(task_id, self.rng.below(2) as i32),
        }
    }

    fn random_request(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        if self.rng.chance(1, 3) {
            self.harm(cx);
        }
        if let Some(request) = self.requests.supersede(leader) {
            return Some(request);
        }
        let adaptive = self.decisions.adaptive.as_mut();
        let request = adaptive.and_then(|adaptive| adaptive.draw(cx, leader));
        request.or_else(|| self.requests.draw(leader))
    }

    fn on_accept(&mut self, cx: &mut Context<'_>, operation: &OfferOperation) {
        for task_id in operation
            .tasks()
            .iter()
            .map(|task| Task::instance_of(&task.task_id))
        {
            let mut keys = cx.stored().map(|stored| stored.keys());
            if keys
                .as_mut()
                .is_some_and(|keys| !keys.any(|key| key.ends_with(task_id.as_str())))
            {
                let found = format!("{task_id} is launched before it is stored");
                cx.violate("services.no-task-without-owner", found);
            }
        }
        let verdict = self.truth.volumes.on_operation(cx, operation);
        enforce(cx, verdict);
        if let Some(adaptive) = &self.decisions.adaptive {
            enforce(cx, adaptive.data.on_operation(operation));
            let verdict = adaptive.secrets.on_operation(cx, operation);
            enforce(cx, verdict);
        }
    }

    fn on_probe(&mut self, cx: &mut Context<'_>, term: u64, probe: Probe) {
        let id = &probe.id;
        if cx.term() == Some(term)
            && let Some(now) = cx.leader_now()
            && let Some(task) = cx.leader().and_then(|leader| leader.task(&id.task_id))
        {
            enforce(cx, self.decisions.timeouts.on_probe(now, task, id.check));
        }
        let status = match (self.truth.probe(cx, &probe), id.check) {
            (true, CheckId::Health(_)) => Some(pick(&mut self.rng, &[200, 302, 399])),
            (true, CheckId::Readiness) => Some(200),
            (false, CheckId::Health(_)) => pick(&mut self.rng, &[None, Some(100), Some(400)]),
            (false, CheckId::Readiness) => pick(&mut self.rng, &[None, Some(302), Some(503)]),
        };
        let outcome = match status {
            Some(status) => ProbeOutcome::Response(Response {
                status,
                ..Response::default()
            }),
            None => ProbeOutcome::Failed("The connection was refused.".into()),
        };
        let id = probe.id;
        cx.request_in(term, Request::Probed(ProbeResult { id, outcome }));
    }

    fn on_kill(&mut self, cx: &mut Context<'_>, task_id: &TaskId, grace: Option<Duration>) {
        let task_id = &Task::instance_of(task_id);
        enforce(cx, self.decisions.on_kill(cx, task_id));
        let Some(task) = cx.leader().and_then(|leader| leader.task(task_id)) else {
            cx.probe("services.unknown-task-killed");
            return;
        };
        // Skip the check while a request is pending, because the kill may have been decided before
        // that request changed the grace period.
        if self.settings.calm
            && self.open.is_none()
            && let Some(view) = cx.leader().and_then(|leader| leader.app(task.app_id()))
            && view.deployment.is_none()
            && grace != view.definition.app.grace_period()
        {
            let found = format!("{task_id} is killed with the grace period {grace:?}");
            cx.violate("services.tasks-are-drained", found);
        }
        let life = self.truth.lives.get(task_id);
        let times = life.and_then(|life| life.announced_at).zip(task.started_at);
        if !self.settings.calm {
            return;
        }
        let Some((announced_at, started_at)) = times else {
            return;
        };
        let drained = cx.now() - announced_at;
        let had_clients = started_at.0 + 2 < cx.wall().0 - drained.as_millis() as i64;
        if had_clients && drained < self.config().drain.mul_f64(0.99) {
            let found = format!("{task_id} is signalled {drained:?} after the announcement");
            cx.violate("services.tasks-are-drained", found);
        }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, event: &Event) {
        self.decisions.subscriber.on_event(event);
        match event {
            Event::StepStarted(deployment, 0) if self.settings.adaptive => {
                self.acknowledged.on_stored(deployment);
            }
            Event::DeploymentSucceeded(deployment) => {
                if let Some(adaptive) = &mut self.decisions.adaptive {
                    adaptive.rollouts.on_success(deployment);
                }
                let verdict = self.truth.on_success(cx, deployment);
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
                self.truth.volumes.give_up();
            }
            _ => {}
        }
    }
}

impl Users for Deployers {
    type Logic = Services;
    type Settings = Settings;

    fn new(settings: &Settings, rng: Rng) -> Deployers {
        let is_unchecked = rng.fork("unchecked").below(100) < settings.unchecked;
        // The shorter of these timeouts expires before the masters notice that an agent is cut off.
        let launch_timeout = pick(&mut rng.fork("launch timeout"), &[4, 30]);
        let mut decisions = Decisions::default();
        decisions.adaptive = (settings.adaptive).then(|| Adaptive::new(&rng));
        Deployers {
            settings: settings.clone(),
            requests: Requests::new(rng.fork("requests"), is_unchecked, settings.adaptive),
            checks: rng.fork("checks"),
            rng,
            truth: Truth {
                is_calm: settings.calm,
                is_steady: settings.calm || settings.steady,
                min_uptime: settings.min_uptime,
                ..Truth::default()
            },
            acknowledged: Acknowledged::default(),
            decisions,
            effects: Effects::default(),
            launch_timeout: Duration::from_secs(launch_timeout),
            open: None,
            sent_at: Duration::ZERO,
            may_cancel: false,
            healed_at: None,
            has_converged: false,
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new("services").expect("it is a role"),
            // Use a small range, so that service ports are reused.
            service_ports: 10_000..=10_019,
            versions_max: VERSIONS_MAX,
            launch_timeout: self.launch_timeout,
            min_uptime: self.settings.min_uptime,
            keep_volumes: adaptive::KEEP_VOLUMES * u32::from(self.settings.adaptive),
            reclaim: tepui_apps::Reclaim::Always,
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        if std::mem::take(&mut self.settings.experiments) {
            experiments::run_all(cx, &self.checks);
        }
        if let Some(adaptive) = &mut self.decisions.adaptive
            && adaptive.load.on_wake(cx, token)
        {
            return;
        }
        cx.wake_after(
            self.rng
                .between(Duration::from_millis(20), 2 * self.settings.every),
            0,
        );
        if let Some(adaptive) = &mut self.decisions.adaptive {
            adaptive.secrets.on_wake(cx);
        }
        if self.open.is_some() {
            return;
        }
        let Some(leader) = cx.leader() else {
            return;
        };
        if cx.is_stored() {
            enforce(cx, self.acknowledged.compare(leader, false));
            // Check only sometimes, because restoring a scheduler is slow. After the faults are
            // healed, little changes, so check even less often.
            if self.rng.chance(1, if cx.is_healed() { 16 } else { 2 }) {
                let verdict =
                    continuity::check(cx, &self.config(), self.truth.is_steady, &mut self.checks);
                enforce(cx, verdict);
                let tenure = &self.decisions.timeouts.tenure;
                enforce(cx, continuity::check_attention(cx, tenure));
            }
        }
        if self.truth.is_steady {
            for view in leader.apps(&PathId::root()) {
                let verdict = self.decisions.outages.none_is_late(&view, cx.now());
                enforce(cx, verdict);
            }
        }
        if let Some(request) = self.next_request(cx, leader) {
            self.send(cx, request);
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        if let Some(adaptive) = &mut self.decisions.adaptive {
            let open = self.open.as_ref().filter(|(open, _)| *open == id);
            let is_accepted = matches!(result, Ok(Ok(_)));
            adaptive.on_answer(cx, id, open.map(|(_, request)| request), is_accepted);
        }
        enforce(cx, self.decisions.on_answer(cx, id));
        let Some((_, request)) = self.open.take_if(|(open, _)| *open == id) else {
            return;
        };
        self.truth.resetting = None;
        if let Ok(answer) = &result {
            let is_guarded = self.settings.adaptive;
            enforce(cx, self.effects.on_answer(cx, &request, answer, is_guarded));
        }
        match (request, result) {
            (Request::Plan { .. }, _) => {}
            (Request::ResetDelay(id), Ok(Ok(_))) => {
                let verdict = self.decisions.on_reset(cx, &id, self.sent_at);
                enforce(cx, verdict);
            }
            (ref request, Ok(Ok(ref reply)))
                if let Some((change, changed)) = change_of(request).zip(reply.changed()) =>
            {
                enforce(cx, self.acknowledged.on_changed(change, changed));
            }
            (_, Ok(Err(Error::Locked(_)))) => cx.probe("services.locked"),
            (_, Err(Failure::UnknownOutcome)) => self.acknowledged.is_uncertain = true,
            _ => {}
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        match output {
            Output::Probe(probe) => self.on_probe(cx, term, probe),
            Output::Event(_, event) => self.on_event(cx, &event),
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &Call) {
        match call {
            // Ignore the calls of earlier terms, because the masters reject them.
            _ if cx.term() != Some(term) => {}
            Call::Accept { operations, .. } => {
                operations.iter().for_each(|o| self.on_accept(cx, o));
            }
            Call::Kill { task_id, grace, .. } => self.on_kill(cx, task_id, *grace),
            _ => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
            return;
        };
        let timeouts = Timeouts::new(self.config(), self.truth.is_steady);
        enforce(cx, self.decisions.on_leader(leader, now, timeouts));
        if let Some(adaptive) = &mut self.decisions.adaptive {
            enforce(cx, adaptive.on_leader(leader));
            adaptive.secrets.announce(cx);
        }
        if !leader.deployments().is_empty() {
            cx.probe("services.failover-in-deployment");
        }
        enforce(cx, self.acknowledged.compare(leader, self.open.is_some()));
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        if let Some(leader) = cx.leader() {
            if let Some(adaptive) = &mut self.decisions.adaptive {
                let verdict = adaptive.on_step(cx, leader, &mut self.truth, &mut self.acknowledged);
                enforce(cx, verdict);
            }
            self.decisions.on_step(cx, leader, &mut self.truth);
            self.truth.volumes.watch(cx, leader);
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task = &process.task;
        if let Some(life) = self.truth.lives.get_mut(&Task::instance_of(&task.task_id)) {
            life.started_at = Some(cx.now());
            if pods::is_checked_side(process, &life.app) {
                life.was_healthy = true;
                cx.run_program(process, pods::healthy_program());
            }
            if let Some(adaptive) = &self.decisions.adaptive {
                adaptive.secrets.on_process_start(cx, process, &life.app);
            }
        }
        let verdict = self.truth.volumes.on_process_start(cx, process);
        enforce(cx, verdict.and(placement::owns_its_port(task)));
        let is_solo = |id: &TaskId| PathId::of_task(id) == Some(path("/solo"));
        for id in cx.processes().keys().filter(|id| **id != task.task_id) {
            // With faults, users may kill an unreachable task that is in fact still running. So two
            // processes are a violation only if the leader lists both tasks.
            let is_listed = cx.leader().is_some_and(|leader| leader.task(id).is_some());
            let is_own = cx
                .leader()
                .is_some_and(|leader| leader.task(&task.task_id).is_some());
            if is_solo(id)
                && is_solo(&task.task_id)
                && (self.settings.calm || (is_listed && is_own))
            {
                let found = format!("{} starts beside {id}", task.task_id);
                cx.violate("services.never-more-than-allowed", found);
            }
        }
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        if let Some(life) = self
            .truth
            .lives
            .get_mut(&Task::instance_of(&process.task.task_id))
        {
            life.ended_at.get_or_insert(cx.now());
            life.has_crashed |= status == Some(1);
            life.has_lost_check |= pods::is_checked_side(process, &life.app);
        }
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.healed_at = Some(cx.now());
        // Let stuck tasks recover if no health check would kill them. The scheduler must replace
        // all other stuck tasks.
        for life in self.truth.lives.values_mut() {
            if life.failures_max() == 0 {
                life.is_stuck = false;
            }
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if self.has_converged {
            let adaptive = || {
                self.decisions
                    .adaptive
                    .as_ref()?
                    .difference(cx, cx.leader()?)
            };
            return goal::remains(cx).or_else(adaptive);
        }
        let difference = self.difference(cx, cx.leader()?);
        difference.or_else(|| Some("the users have not seen all apps ready".into()))
    }
}
