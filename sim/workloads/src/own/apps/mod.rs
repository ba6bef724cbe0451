//! The simulated users of the `apps` workload.

mod certificates;
mod changes;
mod dependencies;
mod domains;
mod existing;
mod faults;
mod programs;
mod serving;
mod start;
mod volumes;

pub use changes::refusal;
pub use domains::DomainScript;
pub use existing::{Condition, Defects, Existing, ExistingInstances};
pub use volumes::{VolumeAction, VolumeOrder};

use super::Agenda;
use super::requests::{RETRY, Requests};
use crate::network::{NetworkHosts, POLL_TOKEN};
use certificates::Certificates;
use changes::{Changes, Label};
use dependencies::Dependencies;
use domains::Domains;
use faults::Faults;
use programs::Programs;
use serde::{Deserialize, Serialize};
use serving::Serving;
use start::Start;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Answer, Change, Config, Event, Force, Intent, Output, PathId, ProbeResult, Request, Services,
    Task,
};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{FrameworkInfo, TaskState};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_sim::replicated::{Cue, Finding, Process, ReplicatedLogic, Users};
use tepui_sim::scenario::Behaviour;
use tepui_workload::{Agent, SecretVersions};
use volumes::Volumes;

type Context<'a> = tepui_sim::replicated::Context<'a, Services>;

/// The validated settings, steps and assertions of a scenario's apps.
#[derive(Debug, Default)]
pub struct AppScript {
    /// The scheduler's settings.
    pub config: Config,
    /// How many agents the cluster has.
    pub agents: usize,
    /// The initial app definitions. If `placed` assigns instances to agents, each definition here
    /// has only that many instances, and the change in `rest` adds the others later.
    pub first: Vec<Change>,
    /// The change that adds the remaining instances. It is applied once the instances that `placed`
    /// assigns to agents are ready.
    pub rest: Option<Change>,
    /// For each app, the agents on which its instances must start: one entry for each instance
    /// whose agent is prescribed.
    pub placed: BTreeMap<PathId, Vec<String>>,
    /// The instances that are running at the start. `None` unless the run starts from a snapshot.
    pub existing: Option<ExistingInstances>,
    /// The conditions that make tasks fail in the snapshot.
    pub defects: Defects,
    /// The agents of the snapshot that accept tasks.
    pub open_agents: Vec<Agent>,
    /// For each app that is defined at the start of the scenario, how its simulated program
    /// behaves.
    pub behave: BTreeMap<PathId, Behaviour>,
    /// The steps, by their index in the scenario.
    pub steps: BTreeMap<usize, AppOrder>,
    /// The steps that begin only when the deployments of earlier steps are complete.
    pub waiting_steps: BTreeSet<usize>,
    /// The secrets that the definitions name.
    pub secrets: SecretVersions,
    /// The hints that the API would return about settings that have no effect.
    pub hints: Vec<String>,
    /// How many instances of each app must be ready.
    pub serving: BTreeMap<PathId, u32>,
    /// The node from which an instance must be reachable to count as ready.
    pub clients_at: Option<String>,
    /// The load balancers, the certificates and the assertions about domains.
    pub domains: DomainScript,
    /// The hosts and addresses of the cluster network in the snapshot.
    pub network: NetworkHosts,
    /// Whether the cluster network must be enabled before the first definitions are deployed.
    pub enables_network: bool,
}

/// One scenario step that changes apps.
#[derive(Debug)]
pub enum AppOrder {
    /// The changes of each request, and the apps that they define, each with the behaviour of its
    /// new version.
    Deploy(Vec<Vec<Change>>, BTreeMap<PathId, Behaviour>),
    /// Sets the number of an app's instances.
    Scale(PathId, u32),
    /// Rolls back an app's running deployment, or else its last change.
    RollBack(PathId),
    /// Replaces all instances of an app.
    Restart(PathId),
    /// Moves or restores a volume.
    Volume(VolumeOrder),
}

/// The settings of the scheduler that a scenario may change.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppSettings {
    min_uptime: Duration,
    drain: Duration,
    launch_timeout: Duration,
    #[serde(skip)]
    script: Arc<AppScript>,
}

impl Default for AppSettings {
    fn default() -> AppSettings {
        AppSettings::of(&Config::default())
    }
}

impl AppSettings {
    /// Extracts the settings from `config`.
    #[must_use]
    pub fn of(config: &Config) -> AppSettings {
        AppSettings {
            min_uptime: config.min_uptime,
            drain: config.drain,
            launch_timeout: config.launch_timeout,
            script: Arc::default(),
        }
    }

    /// Builds the scheduler with these settings, together with simulated users who follow `script`.
    #[must_use]
    pub fn logic(mut self, mut script: AppScript) -> ReplicatedLogic {
        script.config.min_uptime = self.min_uptime;
        script.config.drain = self.drain;
        script.config.launch_timeout = self.launch_timeout;
        self.script = Arc::new(script);
        ReplicatedLogic::new::<AppUsers>(self)
    }
}

#[derive(Debug)]
enum Due {
    /// Check again whether the agents of the placed instances have registered.
    Start,
    /// The process of this task becomes healthy, or hangs.
    Health(TaskId),
    /// Check again whether canaries are waiting for promotion.
    Promote,
    /// Continue the operations on volumes.
    Operations,
    /// Let the ACME client work, and check the domains again.
    Domains,
    /// A probe times out. The number is the term of the leader that requested it.
    Timeout(u64, ProbeResult),
}

#[derive(Debug)]
struct AppUsers {
    script: Arc<AppScript>,
    rng: Rng,
    agenda: Agenda<Due>,
    requests: Requests<Services, Label>,
    start: Start,
    certificates: Certificates,
    changes: Changes,
    dependencies: Dependencies,
    domains: Domains,
    faults: Faults,
    network: NetworkHosts,
    programs: Programs,
    serving: Serving,
    volumes: Volumes,
}

impl AppUsers {
    fn plan(&mut self, cx: &mut Context<'_>, wait: Duration, due: Due) {
        cx.wake_after(wait, self.agenda.add(due));
    }

    fn send(&mut self, cx: &mut Context<'_>, label: Label, changes: Vec<Change>) {
        let request = Request::apply(Intent {
            changes,
            force: Force::Always,
            ..Intent::default()
        });
        self.requests.push(cx, label, request);
    }

    /// Continues with the next request or step. Call this when a request or a deployment may have
    /// finished.
    fn proceed(&mut self, cx: &mut Context<'_>) {
        if self.requests.is_empty()
            && let Some(leader) = cx.leader()
        {
            self.proceed_with_start(cx, leader);
            self.proceed_with_steps(cx, leader);
        }
    }
}

impl Users for AppUsers {
    type Logic = Services;
    type Settings = AppSettings;

    fn new(settings: &AppSettings, rng: Rng) -> AppUsers {
        let mut programs = Programs::default();
        for existing in settings.script.existing.iter().flat_map(BTreeMap::values) {
            // An existing instance has already opened its volumes, so only its condition decides
            // whether it works.
            programs.on_launch(&existing.task, false);
        }
        AppUsers {
            script: Arc::clone(&settings.script),
            rng,
            agenda: Agenda::new(Due::Start),
            requests: Requests::new(),
            start: Start::default(),
            certificates: Certificates::default(),
            changes: Changes::default(),
            dependencies: Dependencies::default(),
            domains: Domains::default(),
            faults: Faults::default(),
            network: settings.script.network.clone(),
            programs,
            serving: Serving::default(),
            volumes: Volumes::default(),
        }
    }

    fn config(&self) -> Config {
        self.script.config.clone()
    }

    fn config_for(&self, info: &FrameworkInfo) -> Config {
        // Without its framework, the scheduler runs all apps in its own role.
        Config {
            framework: Some(info.clone()),
            ..self.config()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        match &self.script.config.framework {
            Some(framework) => info.clone_from(framework),
            None => super::describe_services(info),
        }
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        match self.agenda.take(token) {
            Some(Due::Start) => self.begin(cx),
            Some(Due::Promote) => self.promote(cx),
            Some(Due::Operations) => self.attend_operations(cx),
            Some(Due::Domains) => self.attend_domains(cx),
            Some(Due::Health(task_id)) => self.recount(cx, &task_id, "hangs"),
            Some(Due::Timeout(term, result)) => drop(cx.request_in(term, Request::Probed(result))),
            None if token == POLL_TOKEN => self.network.poll(cx),
            None => {
                assert_eq!(token, RETRY);
                self.requests.send(cx);
            }
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        if self.certificates.awaits(id) {
            return self.on_order_recorded(cx, id, result);
        }
        if let Some(answered) = self.requests.on_answer(cx, id, result) {
            self.on_answered(cx, answered);
            self.proceed(cx);
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        if let Output::Event(_, event) = &output {
            self.network.on_event(cx, event);
            self.check_domains(cx);
        }
        match output {
            Output::Probe(probe) => self.probe(cx, term, probe),
            Output::Event(_, Event::Status { task, .. }) => match task.kill {
                Some(cause) if task.state() == TaskState::Killing => {
                    cx.note(|| format!("the scheduler kills {}. {}", task.id, cause.explanation()));
                }
                None if task.reported == TaskState::Staging => {
                    let is_defective = self.script.defects.concern(&task, cx.leader());
                    self.programs.on_launch(&task, is_defective);
                }
                _ => {}
            },
            Output::Event(_, Event::DeploymentSucceeded(_)) => self.proceed(cx),
            Output::Event(_, Event::DeploymentFailed(..)) => self.proceed(cx),
            Output::Event(..) | Output::Images(_) => {}
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, _term: u64, call: &Call) {
        // The scheduler emits no event when it kills a task that it no longer tracks, so add a note
        // to the timeline here.
        if let Call::Kill { task_id, .. } = call
            && (cx.leader())
                .is_some_and(|leader| leader.task(&Task::instance_of(task_id)).is_none())
        {
            cx.note(|| format!("the scheduler kills {task_id}, which it has given up before"));
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, term: u64) {
        cx.request_in(term, Request::Secrets(self.secrets()));
        // Store the settings only in a run from a snapshot. Only such a run uses the settings of a
        // real scheduler, and an export of the cluster may need them.
        if self.script.existing.is_some() {
            cx.request_in(term, Request::StoreSettings);
        }
        self.requests.on_leader(cx);
        self.network.plan_poll(cx);
        // The previous leader may have stored the completion of a deployment without reporting it,
        // so check now whether the next step can start.
        self.proceed(cx);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        self.start_program(cx, process);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        self.network.on_process_end(cx, process);
        let what = match status {
            Some(status) => format!("exits with status {status}"),
            None => "ends with its container or its host".into(),
        };
        let id = Task::instance_of(&process.task.task_id);
        let is_last = self.serving.on_end(&id);
        // A pod keeps running after one of its containers has finished successfully.
        if is_last || status != Some(0) {
            self.stop_serving(cx, &id, &what);
        }
        if is_last {
            self.serving.forget(&id);
            self.dependencies.forget(&id);
        }
    }

    fn on_cue(&mut self, cx: &mut Context<'_>, cue: Cue<'_>) {
        match cue {
            Cue::Step(index) if self.script.steps.contains_key(&index) => {
                self.changes.due.push_back((index, cx.now()));
                self.proceed(cx);
            }
            Cue::FailTasks(hosts, until) => self.faults.bad_hosts.add(hosts, until),
            Cue::FailChecks(app, until) => self.fail_checks(cx, app, until),
            Cue::Signalled(task_id) => {
                self.stop_serving(cx, &Task::instance_of(task_id), "receives SIGTERM");
            }
            Cue::FailCa(until) => self.certificates.fail_ca(until),
            Cue::Network => {
                if self.script.clients_at.is_some() || !self.dependencies.is_empty() {
                    for task_id in cx.processes().keys() {
                        let instance = Task::instance_of(task_id);
                        self.recount(cx, &instance, "is cut off from the clients");
                    }
                }
                self.check_domains(cx);
            }
            Cue::Step(_) => {}
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let not_accepted = || "a change has not been accepted yet".to_owned();
        // If the next step is waiting for an earlier deployment, do not report the step. The
        // unfinished deployment is reported instead.
        let is_due = |(index, _): &(usize, Duration)| !self.script.waiting_steps.contains(index);
        let is_idle = self.requests.is_empty() && !self.changes.due.front().is_some_and(is_due);
        (self.start.missing(cx))
            .or_else(|| (!is_idle).then(not_accepted))
            .or_else(|| self.serving.unsettled(cx, &self.script))
            .or_else(|| self.volumes.missing(cx))
            .or_else(|| self.script.domains.undecided(cx))
            .or_else(|| (!self.changes.due.is_empty()).then(not_accepted))
    }

    fn shortfall(&self, cx: &Context<'_>, app: &str) -> Option<String> {
        self.serving.shortfall(cx, &PathId::parse(app).ok()?)
    }

    fn findings(&self, cx: &Context<'_>) -> Vec<Finding> {
        let placed = (!self.script.placed.is_empty()).then(|| self.start.finding(cx));
        let changes = self.changes.findings.iter().cloned();
        let serving = self.serving.findings(cx, &self.script);
        let all = super::hints(&self.script.hints).chain(placed);
        let all = all.chain(changes).chain(serving);
        let all = all.chain(self.certificate_findings(cx));
        all.chain(self.domain_findings(cx)).collect()
    }

    fn count(&self, name: &str) -> u64 {
        match name {
            "deployments" => self.changes.done,
            "deployment_ms" => self.changes.longest.as_millis() as u64,
            _ => 0,
        }
    }
}
