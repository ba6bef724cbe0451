//! Users who change apps at random until the healing. Then they deploy builds that work, wait until
//! all tasks serve, and remove everything.

use super::acknowledged::Acknowledged;
use super::adaptive::{self, Adaptive};
use super::apps::{path, pick};
use super::decisions::Decisions;
use super::requests::{Requests, forced};
use super::truth::Truth;
use super::{Context, enforce, goal, placement, pods, words};
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{FrameworkInfo, OfferOperation, TaskState};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_services::{
    Answer, AppChange, AppView, Change, Config, Error, Event, Mode, Output, PathId, ProbeOutcome,
    ProbeResult, Reply, Request, Response, Selection, Services, Task,
};
use tepui_sim::replicated::{Process, Users};

/// After the healing, users wait this long for an unreachable task before they kill it.
const PATIENCE: Duration = Duration::from_secs(45);

/// What a scenario may set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two requests.
    every: Duration,
    /// How many agents the cluster has; at least four, in the racks `a` and `b`. With
    /// `adaptive`, two are enough.
    agents: usize,
    /// The scenario has no faults, which allows stricter checks.
    calm: bool,
    /// Only agents fail, and none is due for maintenance.
    steady: bool,
    /// In how many of 100 runs no app has a health check.
    unchecked: u64,
    /// For how long a task without health checks must run before it replaces another one.
    min_uptime: Duration,
    /// Users also guard upgrades, scale by load, move tasks, and resize and take back volumes.
    adaptive: bool,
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
        }
    }
}

#[derive(Debug)]
pub(crate) struct Deployers {
    settings: Settings,
    rng: Rng,
    requests: Requests,
    truth: Truth,
    acknowledged: Acknowledged,
    decisions: Decisions,
    /// The users send one request at a time.
    open: Option<(u64, Request)>,
    /// Whether the last request may cancel deployments.
    may_cancel: bool,
    healed_at: Option<Duration>,
    /// Whether all apps have served after the healing.
    has_converged: bool,
}

impl Deployers {
    fn send(&mut self, cx: &mut Context<'_>, request: Request) {
        cx.note(|| words::request(&request));
        self.truth.on_request(&request);
        self.may_cancel = match &request {
            Request::Change { force, change, .. } => {
                *force || matches!(change, Change::Rollback(_))
            }
            other => matches!(other, Request::Cancel(_)),
        };
        if let Some(adaptive) = &mut self.decisions.adaptive {
            adaptive.on_request(cx, &request);
        }
        self.open = Some((cx.request(request.clone()), request));
    }

    /// Makes one process crash, or stop answering for a moment or for ever.
    fn harm(&mut self, cx: &mut Context<'_>) {
        let tasks: Vec<&TaskId> = cx.processes().keys().collect();
        if tasks.is_empty() {
            return;
        }
        let task_id = pick(&mut self.rng, &tasks);
        // The checks of resizes need all processes of a pod with a volume.
        let is_web = PathId::of_task(task_id) == Some(path("/web"));
        match self.truth.lives.get_mut(task_id) {
            Some(life) if self.rng.chance(1, 2) => life.hiccups = 2,
            Some(life) if self.rng.chance(1, 2) => life.is_stuck = true,
            _ if is_web && task_id.as_str().ends_with(pods::SIDE) => cx.end_process(task_id, 0),
            // A pod would go on without its main container if that ended with success.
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

    fn next_request(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        let Some(healed_at) = self.healed_at else {
            return self.random_request(cx, leader);
        };
        if let Some(adaptive) = &self.decisions.adaptive
            && let ControlFlow::Break(request) = adaptive.settle(cx, leader, self.has_converged)
        {
            return request;
        }
        if self.has_converged {
            let is_empty = leader.statistics().apps == 0;
            return (!is_empty).then(|| forced(Change::DeleteGroup(PathId::root())));
        }
        if let Some(repair) = self.requests.repair(leader) {
            return Some(repair);
        }
        self.has_converged = self.difference(cx, leader).is_none();
        if self.settings.calm || cx.now() < healed_at + PATIENCE {
            return None;
        }
        // Agents that were cut off during their maintenance shut down for good after the healing.
        // Then an app with one instance on each host may want more hosts than are left.
        let left = cx.connected_agents().len() as u32;
        let is_too_large = |id: &PathId| {
            leader
                .app(id)
                .is_some_and(|view| view.definition.app.instances > left)
        };
        if let Some(id) = ["/shop/db", "/shop/front"]
            .map(path)
            .into_iter()
            .find(is_too_large)
        {
            let (apps, mode) = (vec![(id, AppChange::Scale(left))], Mode::Update);
            return Some(forced(Change::Apps { apps, mode }));
        }
        // `/shop/db` waits for ever for such an agent.
        let hosts = (1..=self.settings.agents).map(|number| format!("agent-{number}"));
        let lost = hosts.filter(|host| !cx.connected_agents().contains(&host.as_str()));
        let lost: Vec<String> = lost.collect();
        // Two of them may be the whole rack that the constraints of `/batch/worker` ask for.
        let worker = path("/batch/worker");
        let is_wanted = |view: AppView| view.definition.app.instances > 0;
        if lost.len() >= 2 && leader.app(&worker).is_some_and(is_wanted) {
            let (apps, mode) = (vec![(worker, AppChange::Scale(0))], Mode::Update);
            return Some(forced(Change::Apps { apps, mode }));
        }
        if !lost.is_empty() && self.rng.chance(1, 2) {
            let (id, host) = (path("/shop/db"), Some(pick(&mut self.rng, &lost)));
            let tasks = Selection::App { id, host };
            return Some(Request::Kill { tasks, wipe: true });
        }
        // `/solo` waits for ever for an agent that has come back under another id.
        let solo = leader.app(&path("/solo"))?;
        let lost = solo
            .tasks
            .values()
            .find(|t| t.unreachable_since.is_some())?;
        cx.probe("services.agent-given-up");
        let tasks = Selection::Tasks(vec![lost.id.clone()]);
        Some(Request::Kill { tasks, wipe: false })
    }

    fn difference(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        let adaptive = || self.decisions.adaptive.as_ref()?.difference(cx, leader);
        goal::difference(cx, leader).or_else(adaptive)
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

    fn on_kill(&self, cx: &mut Context<'_>, task_id: &TaskId) {
        let task_id = &Task::instance_of(task_id);
        let Some(task) = cx.leader().and_then(|leader| leader.task(task_id)) else {
            cx.probe("services.unknown-task-killed");
            return;
        };
        let life = self.truth.lives.get(task_id);
        let times = life.and_then(|life| life.announced_at).zip(task.started_at);
        let Some((announced_at, started_at)) = times.filter(|_| self.settings.calm) else {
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
                if task.is_on_trial && task.reported == TaskState::Failed =>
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
        let mut decisions = Decisions::default();
        decisions.adaptive = (settings.adaptive).then(|| Adaptive::new(&rng));
        Deployers {
            settings: settings.clone(),
            requests: Requests::new(rng.fork("requests"), is_unchecked, settings.adaptive),
            rng,
            truth: Truth {
                is_calm: settings.calm,
                is_steady: settings.calm || settings.steady,
                min_uptime: settings.min_uptime,
                ..Truth::default()
            },
            acknowledged: Acknowledged::default(),
            decisions,
            open: None,
            may_cancel: false,
            healed_at: None,
            has_converged: false,
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new("services").expect("it is a role"),
            // Few ports and versions, so that both are reused.
            service_ports: 10_000..=10_019,
            versions_max: 5,
            launch_timeout: Duration::from_secs(30),
            min_uptime: self.settings.min_uptime,
            keep_volumes: adaptive::KEEP_VOLUMES * u32::from(self.settings.adaptive),
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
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
        let Some(leader) = cx.leader().filter(|_| self.open.is_none()) else {
            return;
        };
        if cx.is_stored() {
            enforce(cx, self.acknowledged.compare(leader, false));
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
        let Some((_, request)) = self.open.take_if(|(open, _)| *open == id) else {
            return;
        };
        match (request, result) {
            (Request::Change { change, .. }, Ok(Ok(Reply::Changed(changed)))) => {
                enforce(cx, self.acknowledged.on_changed(&change, &changed));
            }
            (_, Ok(Err(Error::Locked(_)))) => cx.probe("services.locked"),
            (_, Err(Failure::UnknownOutcome)) => self.acknowledged.is_uncertain = true,
            _ => {}
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        match output {
            Output::Probe(probe) => {
                let outcome = match self.truth.probe(cx, &probe) {
                    true => ProbeOutcome::Response(Response {
                        status: 200,
                        ..Response::default()
                    }),
                    false => ProbeOutcome::Failed("The connection was refused.".into()),
                };
                let id = probe.id;
                cx.request_in(term, Request::Probed(ProbeResult { id, outcome }));
            }
            Output::Event(_, event) => self.on_event(cx, &event),
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &Call) {
        match call {
            // The masters reject the calls of earlier terms.
            _ if cx.term() != Some(term) => {}
            Call::Accept { operations, .. } => {
                operations.iter().for_each(|o| self.on_accept(cx, o));
            }
            Call::Kill { task_id, .. } => self.on_kill(cx, task_id),
            _ => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        let Some(leader) = cx.leader() else { return };
        self.decisions.on_leader(leader);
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
            // With faults, users may give up a task that still runs.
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

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, _status: Option<i32>) {
        if let Some(life) = self
            .truth
            .lives
            .get_mut(&Task::instance_of(&process.task.task_id))
        {
            life.ended_at.get_or_insert(cx.now());
            life.has_lost_check |= pods::is_checked_side(process, &life.app);
        }
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.healed_at = Some(cx.now());
        (self.truth.lives.values_mut()).for_each(|life| life.is_stuck = false);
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
        difference.or_else(|| Some("the users have not seen all apps serve".into()))
    }
}
