//! One simulated site around the app scheduler. `docs/site.md` lists its features and invariants.
//!
//! | part | job |
//! |---|---|
//! | [`hosts`] | what really is on the hosts, and their faults |
//! | [`generator`] | switches features on, and draws orders |
//! | [`driver`] | turns orders into requests, sends them, repeats them, and records the answers |
//! | [`invariants`] | the checks, of which each run has all that apply |

pub(crate) mod driver;
pub(crate) mod generator;
mod hosts;
pub(crate) mod invariants;

pub use driver::overview::overview;
pub use generator::apps::{definition, is_broken};
pub(crate) use generator::features::Preset;
pub(crate) use generator::jobs::MountingJobs;
pub use generator::script::{Script, services_of};
pub(crate) use generator::teams::queue::GreedyQueue;

use crate::operator::model::{APPS_ROLE, Ledger, Order, Owner, Verdict};
use driver::Driver;
use driver::watched::{Call, Watched};
use generator::Generator;
use generator::features::{Features, Settings};
use hosts::machines::Machines;
use hosts::{ACME_TOKEN, AcmeDriver, CALL_TOKEN, Certificates, Fact, Hosts, Network, Trouble};
use invariants::Checks;
use invariants::group::tracked::Tracked;
use invariants::group::{duties, marks, tasks};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{
    Answer, Config, Event, ImageCall, Output, Probe, ProbeOutcome, ProbeResult, Reply, Request,
    Response, Services,
};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::message::scheduler::Call as MasterCall;
use tepui_core::model::FrameworkInfo;
use tepui_core::procedure::Phase;
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_sim::replicated::{ClusterEvent, Cue, Intervention, Process, Users};
use tepui_sim_workloads::network::{NetworkHosts, POLL_TOKEN};

pub(crate) type Context<'a> = tepui_sim::replicated::Context<'a, Watched>;

/// The name that a scenario with named volumes must give the scheduler. Aimed faults and the
/// users of the job scheduler find it by that name.
const NAME: &str = "site";

/// The interval at which the hosts are compared with what the leader shows.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// How long the operator waits at the end for the work that is due.
const QUIET_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Random,
    /// All faults are healed. The operator returns the hosts to service, and has been idle since
    /// this time.
    Repairing(Duration),
    /// The operator has been removing everything since this time.
    Removing(Duration),
}

#[derive(Debug)]
enum Wake {
    Look,
    Order,
    Publish,
    Deploy,
    ReportLoad,
    Blow(String, Phase),
    /// The leading master fails, if this operation still runs.
    Failover(String),
    Give(Box<Order>),
    /// An agent responds to a list of the leader with this term.
    KeepImages(u64, ImageCall),
}

/// The parts of a run, and the record of its orders, which the generator and the checks share.
#[derive(Debug)]
pub(crate) struct Site {
    features: Features,
    rng: Rng,
    stage: Stage,
    wakes: BTreeMap<u64, Wake>,
    last_token: u64,
    hosts: Hosts,
    generator: Generator,
    driver: Driver,
    /// The teams' ACME client, whose CA never fails.
    certificates: Option<Certificates>,
    /// The publishers' ACME client.
    acme: Option<AcmeDriver>,

    /// What the orders allow to happen to the volumes of the operator's apps.
    ledger: Ledger,
    /// The operations about hosts, and about the volumes of the group.
    operations: BTreeMap<String, Tracked>,
    /// When another operation last used an agent.
    other_operations_at: Duration,
    host_records_written: u64,
    marks: BTreeMap<AgentId, marks::History>,
    directory: tasks::Directory,
    /// How long each duty of the group has been due and possible.
    duties: BTreeMap<duties::Duty, Duration>,
    /// When an order last changed each app or volume of the group, or something in its set.
    ordered_at: BTreeMap<Owner, Duration>,
    /// The same, but deployments count until they end.
    changed_at: BTreeMap<Owner, Duration>,
    /// The named volumes that an app or an operation may have written to.
    maybe_written: BTreeSet<Owner>,
    rescued_at: Option<Duration>,
    /// The running operations that a leader has loaded from a backup of the masters.
    rescued_operations: Vec<String>,
    was_torn_down: bool,
}

fn enforce(cx: &mut Context<'_>, verdict: Verdict) {
    if let Err((invariant, found)) = verdict {
        cx.violate(invariant, found);
    }
}

fn services<'a>(cx: &Context<'a>) -> Option<&'a Services> {
    cx.leader()?.services()
}

impl Site {
    fn new(features: Features, script: Option<&Script>, rng: Rng) -> Site {
        let mut users_rng = rng.clone();
        let network = match features.publishers.then(|| Machines::new(&mut users_rng)) {
            Some(machines) if features.machines => Network::Machines(machines),
            _ => Network::Simple(NetworkHosts::default()),
        };
        Site {
            stage: Stage::Random,
            wakes: BTreeMap::new(),
            last_token: 0,
            hosts: Hosts::new(features.faults(), network, rng.fork("hosts")),
            generator: Generator::new(&features, script, &users_rng),
            driver: Driver::new(features.deployers.is_some()),
            certificates: features.teams.then(|| Certificates::new(rng.fork("ca"))),
            acme: features.acme.then(|| AcmeDriver::new(rng.fork("ca"))),
            ledger: Ledger::new(features.keep_volumes),
            operations: BTreeMap::new(),
            other_operations_at: Duration::ZERO,
            host_records_written: 0,
            marks: BTreeMap::new(),
            directory: tasks::Directory::default(),
            duties: BTreeMap::new(),
            ordered_at: BTreeMap::new(),
            changed_at: BTreeMap::new(),
            maybe_written: BTreeSet::new(),
            rescued_at: None,
            rescued_operations: Vec::new(),
            was_torn_down: false,
            features,
            rng,
        }
    }

    fn wake_after(&mut self, cx: &mut Context<'_>, wait: Duration, wake: Wake) {
        self.last_token += 1;
        self.wakes.insert(self.last_token, wake);
        cx.wake_after(wait, self.last_token);
    }

    /// Call this first in each callback that judges something.
    fn notice_faults(&mut self, cx: &Context<'_>) {
        if self.hosts.weather.notice_faults(cx) {
            self.spoil_all();
        }
    }

    fn observe_hosts(&mut self, cx: &Context<'_>) {
        for host in self.hosts.weather.observe(cx) {
            self.disturb_host(&host, cx.now());
        }
    }

    /// Does the work that is due at regular intervals, before the checks look at its results.
    fn tick(&mut self, cx: &mut Context<'_>) {
        self.wake_after(cx, LOOK_EVERY, Wake::Look);
        self.observe_hosts(cx);
        self.hosts.disturb_backups(cx);
        self.driver.repeat_lost(cx);
        self.watch_clone(cx);
        let Some(leader) = services(cx) else {
            if cx.leader().is_some() {
                // A rescue has replaced its entries.
                cx.abdicate();
            }
            return;
        };
        self.hosts.drive_agents(cx, true);
        if self.features.named_volumes {
            self.attend_uploads(cx);
            self.hosts.balance(cx);
        }
        if self.features.apps {
            self.attend_copies(cx, leader);
        }
        if let Some(certificates) = &mut self.certificates {
            certificates.drive(cx, leader);
        }
        self.act(cx, leader);
    }

    fn on_probe(&mut self, cx: &mut Context<'_>, term: u64, probe: Probe) {
        let outcome = match &mut self.generator.deployers {
            Some(deployers) => {
                if cx.term() == Some(term) {
                    let fact = Fact::Probed(probe.id.task_id.clone(), probe.id.check);
                    self.hosts.facts.push(fact);
                }
                deployers.probe(cx, &probe)
            }
            None => self.probe_process(cx, &probe.id.task_id),
        };
        let id = probe.id;
        cx.request_in(term, Call::of(Request::Probed(ProbeResult { id, outcome })));
    }

    fn probe_process(&mut self, cx: &Context<'_>, task_id: &TaskId) -> ProbeOutcome {
        let process = self.hosts.processes.get(task_id);
        if !process.is_some_and(|one| one.is_healthy(cx.now())) || !cx.reaches(task_id) {
            return ProbeOutcome::Failed("The connection was refused.".into());
        }
        if let Some(machines) = self.hosts.network.machines()
            && let Some(address) = machines.addresses.of(task_id)
        {
            (self.hosts.facts).push(Fact::Passed(task_id.clone(), address));
        }
        ProbeOutcome::Response(Response {
            status: 200,
            ..Response::default()
        })
    }

    fn on_event(&mut self, cx: &mut Context<'_>, event: &Event) {
        self.hosts.network.on_event(cx, event);
        match event {
            Event::TransfersChanged => self.hosts.on_transfers_changed(),
            Event::Registered { .. } => self.hosts.weather.on_new_subscriber(cx.now()),
            _ => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>) {
        self.hosts.weather.on_new_subscriber(cx.now());
        if let Some(acme) = &mut self.acme {
            acme.on_wake(cx);
        }
        self.hosts.network.on_leader(cx);
        if let Some(deployers) = &mut self.generator.deployers {
            deployers.on_leader(cx);
        }
        if cx.leader().is_some_and(|one| one.is_rescued)
            && let Some(((leader, now), framework_id)) =
                services(cx).zip(cx.leader_now()).zip(cx.framework_id())
        {
            cx.intervene(Intervention::RestoredFromBackup(framework_id.clone()));
            self.rescued_at = Some(cx.now());
            let loaded = driver::view::operations_of(leader, now).into_iter();
            let ids = loaded.map(|one| one.view.procedure.id.to_string());
            self.rescued_operations = ids.collect();
            if let Some(vault) = &mut self.generator.vault {
                vault.on_rescued(cx, &self.hosts);
            }
        }
    }

    /// Records that the masters have answered a direct order about an agent.
    fn on_direct_answer(&mut self, request: &MasterRequest, now: Duration) {
        let (MasterRequest::DrainAgent { agent_id, .. }
        | MasterRequest::DeactivateAgent { agent_id }
        | MasterRequest::ReactivateAgent { agent_id }
        | MasterRequest::MarkAgentGone { agent_id }) = request
        else {
            return;
        };
        let weather = &mut self.hosts.weather;
        if let Some(index) = weather.asked.iter().position(|id| id == agent_id) {
            weather.asked.remove(index);
        }
        if let Some(host) = weather.host_of(agent_id.as_str()) {
            self.disturb_host(&host, now);
        }
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.stage = Stage::Repairing(cx.now());
        self.hosts.place.is_down = false;
        self.hosts.registry.is_down = false;
        if let Some(deployers) = &mut self.generator.deployers {
            deployers.on_healed(cx.now());
        }
        // The healing starts them.
        for host in self.hosts.weather.rows() {
            if !host.is_running {
                self.disturb_host(&host.name, cx.now());
            }
        }
    }
}

/// The users of a site. `PRESET` is the number of their [`Preset`].
#[derive(Debug)]
pub(crate) struct Simulated<const PRESET: usize> {
    site: Site,
    checks: Checks,
}

impl<const PRESET: usize> Users for Simulated<PRESET> {
    type Logic = Watched;
    type Settings = Settings;

    fn new(settings: &Settings, rng: Rng) -> Self {
        let preset = Preset::ALL[PRESET];
        let features = Features::draw(preset, settings, &rng);
        Simulated {
            checks: Checks::that_apply_to(&features, &rng),
            site: Site::new(features, settings.script.as_ref(), rng),
        }
    }

    fn config(&self) -> Config {
        self.site.features.config()
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![Role::new(APPS_ROLE).expect("it is a role")];
        info.capabilities.task_killing_state = true;
        let features = &self.site.features;
        info.capabilities.long_running = !features.publishers && features.deployers.is_none();
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        let Simulated { site, checks } = self;
        site.notice_faults(cx);
        site.hosts.clear_replaced_disks();
        match site.wakes.remove(&token) {
            None if token == CALL_TOKEN => site.hosts.complete_call(cx),
            None if token == POLL_TOKEN => site.hosts.network.on_wake(cx, &mut site.hosts.facts),
            None if token == ACME_TOKEN => {
                let acme = site.acme.as_mut();
                acme.expect("it has asked for the wake-up").on_wake(cx);
            }
            None => site.begin(cx),
            Some(Wake::Look) => {
                site.tick(cx);
                checks.run(site, cx, &|check, site, cx| check.on_look(site, cx));
            }
            Some(Wake::Order) => {
                if site.plan_next_order(cx) {
                    checks.run(site, cx, &|check, site, cx| check.before_order(site, cx));
                    site.give_next(cx);
                }
            }
            Some(Wake::Publish) => site.publish(cx),
            Some(Wake::Deploy) => {
                if site.plan_next_deployment(cx) {
                    checks.run(site, cx, &|check, site, cx| check.before_order(site, cx));
                    site.deploy_next(cx);
                }
            }
            Some(Wake::ReportLoad) => site.report_load(cx),
            Some(Wake::Blow(id, phase)) => site.strike(cx, &id, phase),
            Some(Wake::Failover(id)) => site.fail_over_during(cx, &id),
            Some(Wake::Give(order)) if site.stage == Stage::Random => site.give(cx, *order),
            Some(Wake::Give(_)) => {}
            Some(Wake::KeepImages(term, call)) => {
                let report = site.hosts.keep_images(cx, &call);
                cx.request_in(term, Call::of(report));
            }
        }
        checks.catch_up(site, cx);
    }

    fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        result: Result<Option<Answer>, Failure>,
    ) {
        let Simulated { site, checks } = self;
        // A leader whose entries a rescue has replaced answers nothing.
        let result = result.and_then(|answer| answer.ok_or(Failure::UnknownOutcome));
        if let Ok(Ok(Reply::BackupJobs(jobs))) = result {
            return site.hosts.on_backup_jobs(cx, id, jobs);
        }
        if let Some(certificates) = &mut site.certificates {
            certificates.on_answer(cx, id, &result);
        }
        if let Some(acme) = &mut site.acme {
            acme.on_answer(cx, id, &result);
        }
        if let Network::Machines(machines) = &mut site.hosts.network {
            machines.on_answer(cx, id, matches!(result, Ok(Ok(_))));
        }
        if let Some(deployers) = &mut site.generator.deployers {
            deployers.on_answer(id, matches!(result, Ok(Ok(_))), cx.now());
        }
        checks.run(site, cx, &|check, site, cx| {
            check.on_result(site, cx, id, &result)
        });
        let answer = result.ok();
        if let Some(sent) = site.on_answer(cx, id, answer.as_ref())
            && let Some(answer) = &answer
        {
            checks.run(site, cx, &|check, site, cx| {
                check.on_answer(site, cx, &sent, answer)
            });
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        let Simulated { site, checks } = self;
        if let Some(acme) = &mut site.acme {
            acme.on_output(cx, &output);
        }
        match output {
            Output::Probe(probe) => {
                site.on_probe(cx, term, probe);
                checks.catch_up(site, cx);
            }
            Output::Images(call) => {
                let wait = site.hosts.duration_of_list(cx, &call);
                site.wake_after(cx, wait, Wake::KeepImages(term, call));
            }
            Output::Event(_, event) => {
                site.on_event(cx, &event);
                checks.run(site, cx, &|check, site, cx| {
                    check.on_event(site, cx, &event)
                });
            }
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &MasterCall) {
        let Simulated { site, checks } = self;
        // The masters reject the calls of earlier terms.
        if cx.term() == Some(term) {
            checks.run(site, cx, &|check, site, cx| check.on_call(site, cx, call));
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        let Simulated { site, checks } = self;
        site.on_leader(cx);
        checks.run(site, cx, &|check, site, cx| check.on_leader(site, cx));
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        let Simulated { site, checks } = self;
        site.notice_faults(cx);
        checks.run(site, cx, &|check, site, cx| check.on_step(site, cx));
        site.hosts.follow_transfers(cx);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let Simulated { site, checks } = self;
        site.notice_faults(cx);
        let are_doomed = site.running().any(|one| one.trouble == Trouble::Crashes);
        site.hosts.start_app(cx, process, are_doomed);
        if site.features.releases {
            site.hosts.pull_image(cx, process);
        }
        if let Some(publishers) = &mut site.generator.publishers
            && let Some(running) = site.hosts.processes.get_mut(&process.task.task_id)
        {
            running.healthy_at += publishers.draw_warm_up();
        }
        if let Some(deployers) = &mut site.generator.deployers {
            deployers.on_process_start(cx, process);
        }
        checks.catch_up(site, cx);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        let Simulated { site, checks } = self;
        site.hosts.network.on_process_end(cx, process);
        site.hosts.end_process(process, status);
        if let Some(deployers) = &mut site.generator.deployers {
            deployers.on_process_end(process, status, cx.now());
        }
        checks.catch_up(site, cx);
    }

    fn on_cue(&mut self, cx: &mut Context<'_>, cue: Cue<'_>) {
        let Simulated { site, checks } = self;
        site.notice_faults(cx);
        if let Cue::Signalled(task_id) = cue {
            site.hosts.signal(task_id);
            checks.catch_up(site, cx);
        }
    }

    fn on_cluster(&mut self, cx: &mut Context<'_>, event: ClusterEvent<'_>) {
        let Simulated { site, checks } = self;
        site.notice_faults(cx);
        checks.run(site, cx, &|check, site, cx| {
            check.on_cluster(site, cx, event)
        });
        match event {
            ClusterEvent::Stored => {}
            ClusterEvent::Answered(request, _) => site.on_direct_answer(request, cx.now()),
            ClusterEvent::OtherStarted(process) => site.hosts.start_job(cx, process),
            ClusterEvent::OtherEnded(process) => site.hosts.end_process(process, None),
        }
        checks.catch_up(site, cx);
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.site.on_healed(cx);
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        self.checks.at_end(&self.site, cx)
    }
}
