//! Executes the operator's orders in the simulator.

mod agents;
mod apps;
mod backup_rules;
mod backups;
mod checks;
mod copy;
mod deadlines;
mod disks;
mod ending;
mod expiries;
mod observe;
mod orders;
mod rescuable;
mod routing;
pub(super) mod script;
mod steps;

use super::model::{
    APPS_ROLE, Approvals, HostRow, Ledger, Operator, Order, Overview, Verdict, VolumeId,
};
use ending::Phase;
use rescuable::{Input, Rescuable};
use script::{Script, Scripted};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Failure, RESCUED};
use tepui_services::{
    Answer, Config, Event, Output, ProbeOutcome, ProbeResult, Reclaim, Reply, Request, Response,
    Services, Task,
};
use tepui_sim::replicated::{Intervention, Process, Users};
use tepui_sim_workloads::network::{NetworkHosts, POLL_TOKEN};

type Context<'a> = tepui_sim::replicated::Context<'a, Rescuable>;

/// The value of `--keep_volumes` in two out of three runs: how long the volumes of destroyed apps
/// are kept.
const KEEP_VOLUMES: Duration = Duration::from_secs(30);

/// The interval at which the hosts are compared with the ledger, and at which calls to agents end.
const LOOK_EVERY: Duration = Duration::from_millis(400);

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two orders (commands) that the simulated operator issues.
    every: Duration,
    /// How many agents the cluster has; at least three.
    agents: usize,
    /// Whether the operator also uses the cluster network, domains and certificates.
    routing: bool,
    /// Whether the operator also uses backups of volumes.
    backups: bool,
    /// Whether the operator also marks the roles `batch` and `services` as preemptible.
    sharing: bool,
    /// Whether the operator also uses a step and `dependsOn`.
    steps: bool,
    #[serde(skip)]
    script: Option<Script>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_secs(1),
            agents: 3,
            routing: false,
            backups: false,
            sharing: false,
            steps: false,
            script: None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct SimulatedOperator {
    every: Duration,
    keep_volumes: Duration,
    rng: Rng,
    operator: Operator,
    ledger: Ledger,
    approvals: Approvals,
    phase: Phase,
    scripted: Option<Scripted>,
    next_order_at: Duration,
    is_order_due: bool,
    /// The most recent order that deployed a working build after all faults were healed.
    final_deploy: Option<Order>,
    repairs: usize,
    hosts: Vec<HostRow>,
    network: NetworkHosts,
    backup: Option<Arc<Entries>>,
    /// The backups of volumes, if the scenario has them.
    backups: Option<backups::Backups>,
    /// The hosts whose work on backups fails, each with the end of that trouble.
    troubles: BTreeMap<String, (backups::Trouble, Duration)>,
    /// The pending request. The operator gives one order at a time.
    open: Option<(u64, Option<Order>)>,
    driver: Option<agents::Driver>,
    copies: copy::Copies,
    deadlines: deadlines::Deadlines,
    expiries: expiries::Expiries,
    steps: steps::Steps,
    new_clone: Option<disks::NewClone>,
    /// The volumes whose disks are not mounted, each with its host.
    unmounted: BTreeMap<VolumeId, String>,
    /// How many tasks the leader had launched after its last step. The next field, `judged`, lists
    /// the tasks whose launches were already checked.
    launched: u64,
    judged: BTreeSet<TaskId>,
    /// The app instances for which a process has started. The next field, `ended_at`, records for
    /// each app instance when the first of its processes exited.
    started: BTreeSet<TaskId>,
    ended_at: BTreeMap<TaskId, Duration>,
    off_since: BTreeMap<String, Duration>,
    /// For each host, how many times its agent had started at the last check.
    starts: BTreeMap<String, u64>,
    /// Since when the leader has been subscribed continuously.
    informed_since: Duration,
    /// The volumes whose deletion was reported by an event, or whose event may have been lost in a
    /// failover.
    reported: BTreeSet<VolumeId>,
}

fn enforce(cx: &mut Context<'_>, verdict: Verdict) {
    if let Err((promise, found)) = verdict {
        cx.violate(promise, found);
    }
}

impl SimulatedOperator {
    fn overview(&self, leader: &Services) -> Overview {
        observe::overview(leader, &self.hosts)
    }

    fn look_at_hosts(&mut self, cx: &Context<'_>) {
        for host in &mut self.hosts {
            observe::update_host(cx, host);
            // A host may have run briefly between two checks.
            let starts = cx.node(&host.name).map_or(0, |node| cx.starts_of(node));
            if self.starts.insert(host.name.clone(), starts) != Some(starts) || host.is_running {
                self.off_since.remove(&host.name);
            } else {
                self.off_since.entry(host.name.clone()).or_insert(cx.now());
            }
        }
    }

    fn check(&mut self, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        self.check_status(cx, leader)?;
        if let Some(backups) = &self.backups {
            backups.check(leader)?;
        }
        let unstored = (cx.leader().zip(cx.leader_now())).and_then(|(one, now)| one.unstored(now));
        unstored.map_or(Ok(()), |found| {
            Err(("operator.a-new-leader-continues", found))
        })
    }
}

impl Users for SimulatedOperator {
    type Logic = Rescuable;
    type Settings = Settings;

    fn new(settings: &Settings, mut rng: Rng) -> SimulatedOperator {
        let keep_volumes = match rng.chance(2, 3) {
            true => KEEP_VOLUMES,
            false => Duration::ZERO,
        };
        let host = |number| HostRow {
            name: format!("agent-{number}"),
            agent_id: None,
            is_running: false,
        };
        let mut operator = Operator::new(rng.fork("orders"));
        if settings.routing {
            operator.add_routing();
        }
        if settings.backups {
            operator.add_backups();
        }
        if settings.sharing {
            operator.add_sharing();
        }
        if settings.steps {
            operator.add_steps();
        }
        let backups = settings.backups.then(|| backups::Backups::new(&mut rng));
        SimulatedOperator {
            every: settings.every,
            keep_volumes,
            operator,
            rng,
            ledger: Ledger::new(keep_volumes),
            approvals: Approvals::default(),
            phase: Phase::Random,
            scripted: settings.script.as_ref().map(Scripted::new),
            next_order_at: Duration::ZERO,
            is_order_due: false,
            final_deploy: None,
            repairs: 0,
            hosts: (1..=settings.agents).map(host).collect(),
            network: NetworkHosts::default(),
            backup: None,
            backups,
            troubles: BTreeMap::new(),
            open: None,
            driver: None,
            copies: copy::Copies::default(),
            deadlines: deadlines::Deadlines::default(),
            expiries: expiries::Expiries::default(),
            steps: steps::Steps::default(),
            new_clone: None,
            unmounted: BTreeMap::new(),
            launched: 0,
            judged: BTreeSet::new(),
            started: BTreeSet::new(),
            ended_at: BTreeMap::new(),
            off_since: BTreeMap::new(),
            starts: BTreeMap::new(),
            informed_since: Duration::ZERO,
            reported: BTreeSet::new(),
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new(APPS_ROLE).expect("it is a role"),
            launch_timeout: Duration::from_secs(30),
            min_uptime: Duration::from_secs(1),
            keep_volumes: self.keep_volumes,
            reclaim: Reclaim::Never,
            // Keep the range small, because each check restores a scheduler, and restoring builds a
            // list of all free ports.
            service_ports: 10_000..=10_099,
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
        info.capabilities.long_running = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        if token == POLL_TOKEN {
            return self.network.poll(cx);
        }
        // Occasionally wait much longer before the next order, so that timeouts can expire.
        let longest = match self.phase == Phase::Random && self.rng.chance(1, 30) {
            true => 60 * self.every,
            false => 2 * self.every,
        };
        if cx.now() >= self.next_order_at {
            self.next_order_at = cx.now() + self.rng.between(Duration::ZERO, longest);
            self.is_order_due = true;
        }
        cx.wake_after(LOOK_EVERY, 0);
        self.look_at_hosts(cx);
        self.disturb_backups(cx);
        self.drive_agents(cx);
        self.attend_copies(cx);
        let verdict = self.check_deletions(cx);
        enforce(cx, verdict);
        if !cx.is_subscribed() {
            self.informed_since = cx.now();
        }
        let verdict = self.check_deadlines(cx);
        enforce(cx, verdict);
        if self.watch_clone(cx) {
            return;
        }
        if self.open.is_some() {
            return;
        }
        let Some(leader) = cx.leader() else {
            return;
        };
        let Some(leader) = leader.services() else {
            return cx.abdicate();
        };
        let overview = self.overview(leader);
        if cx.is_stored() {
            self.confirm_swaps(cx, &overview);
            self.confirm(leader, &overview);
        }
        if self.follow_script(cx, leader, &overview) || !std::mem::take(&mut self.is_order_due) {
            return;
        }
        let verdict = self.check(cx, leader);
        enforce(cx, verdict);
        if let Some(order) = self.next_order(cx, leader, &overview) {
            self.give(cx, order, &overview);
        }
    }

    fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        result: Result<Option<Answer>, Failure>,
    ) {
        if let Ok(Some(Ok(Reply::BackupJobs(jobs)))) = &result {
            return self.on_backup_jobs(cx, id, jobs);
        }
        let Some((_, order)) = self.open.take_if(|(open, _)| *open == id) else {
            return;
        };
        let Ok(Some(Ok(_))) = result else {
            return;
        };
        let Some(order) = order else { return };
        if let Some(leader) = cx.leader().and_then(Rescuable::services) {
            let overview = self.overview(leader);
            self.ledger.acknowledge(&order, &overview);
            self.approvals.acknowledge(&order, &overview);
        }
        if let Phase::Deploying(count) = self.phase
            && self.final_deploy.as_ref() == Some(&order)
        {
            self.phase = Phase::Deploying(count + 1);
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        if let Output::Event(_, event) = &output {
            self.network.on_event(cx, event);
        }
        match output {
            Output::Probe(probe) => {
                let outcome = match cx.reaches(&probe.id.task_id) {
                    true => ProbeOutcome::Response(Response {
                        status: 200,
                        ..Response::default()
                    }),
                    false => ProbeOutcome::Failed("The connection was refused.".into()),
                };
                let id = probe.id;
                let request = Request::Probed(ProbeResult { id, outcome });
                cx.request_in(term, Input::Request(request));
            }
            Output::Event(_, Event::VolumeDeleted(deletion)) => {
                self.reported.insert(deletion.key.to_string());
            }
            Output::Event(_, Event::BackupDeleted(backup, _)) => {
                if let Some(backups) = &mut self.backups {
                    backups.ledger.report(&backup.label.id);
                }
            }
            Output::Event(_, Event::Registered { .. }) => self.informed_since = cx.now(),
            Output::Event(..) => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        self.informed_since = cx.now();
        self.launched = 0;
        self.network.plan_poll(cx);
        if cx
            .leader()
            .is_some_and(|one| one.entries().contains_key(RESCUED))
            && let Some(framework_id) = cx.framework_id()
        {
            cx.intervene(Intervention::RestoredFromBackup(framework_id.clone()));
            // The backup does not know what has run since.
            self.steps = steps::Steps::default();
        }
        // The previous leader may have stored a deletion, and died before it emitted the event.
        let keys = cx.leader().into_iter().flat_map(|one| one.entries().keys());
        let ordered = keys.filter_map(|key| key.strip_prefix("deletion:"));
        self.reported.extend(ordered.map(String::from));
        if let Some(backups) = &mut self.backups
            && let Some(leader) = cx.leader().and_then(Rescuable::services)
        {
            for view in leader.backups().iter().filter(|one| one.deletion.is_some()) {
                backups.ledger.report(&view.backup.label.id);
            }
        }
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        if let Some(leader) = cx.leader() {
            enforce(cx, leader.backup_verdict.clone());
        }
        let Some(leader) = cx.leader().and_then(Rescuable::services) else {
            return;
        };
        if let Some((_, Some(order))) = &self.open {
            let overview = self.overview(leader);
            self.ledger.allow(order, &overview, cx.now());
        }
        self.allow_swaps(cx, leader);
        if self.approvals.is_held() {
            cx.probe("operator.upgrade-held");
            let verdict = self.approvals.observe(&self.overview(leader));
            enforce(cx, verdict);
        }
        let verdict = self.check_expiries(cx, leader);
        enforce(cx, verdict);
        let verdict = self.steps.check_launches(leader);
        enforce(cx, verdict);
        let verdict = self.check_launches(cx, leader);
        enforce(cx, verdict);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        if !self.network.on_process_start(cx, process) {
            cx.end_process(&process.task.task_id, 1);
        }
        let verdict = self.steps.on_start(cx, process);
        enforce(cx, verdict);
        let verdict = self.open_volumes(cx, process);
        enforce(cx, verdict);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        self.steps.on_end(process, status);
        self.network.on_process_end(cx, process);
        let instance = Task::instance_of(&process.task.task_id);
        self.ended_at.entry(instance).or_insert(cx.now());
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.phase = Phase::Deploying(0);
        self.next_order_at = cx.now();
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if self.phase == Phase::Removing {
            return self.remains(cx);
        }
        let leader = cx.leader().and_then(Rescuable::services);
        let trouble = leader.and_then(|leader| self.trouble(cx, leader));
        trouble.or_else(|| Some(format!("the operator is in the phase {:?}", self.phase)))
    }
}
