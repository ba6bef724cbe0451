//! Executes the orders about the site and all operations in the simulator. `docs/operations.md`
//! lists the invariants.
//!
//! | module | contents |
//! |---|---|
//! | [`orders`], [`aim`] | orders become requests, and faults hit the phases of operations |
//! | [`watched`], [`view`] | what the scheduler has decided, and what it shows |
//! | [`rows`], [`tasks`], [`agents`] | what really is on the hosts |
//! | [`weather`] | where there has been no fault, so that work must succeed |
//! | [`changes`], [`starts`] | whether orders are rightly accepted or refused |
//! | [`tracked`] | what holds for all operations |
//! | [`volume_work`], [`swaps`], [`what_if`] | operations about volumes |
//! | [`host_work`], [`host_tasks`], [`host_results`], [`marks`] | operations about hosts |
//! | [`duties`] | what must happen in time |
//! | [`ending`] | the repair of the hosts and the removal of the site, once all faults are healed |
//! | [`jobs`] | the users of a job scheduler beside it |

mod agents;
mod aim;
mod changes;
mod duties;
mod ending;
mod host_results;
mod host_tasks;
mod host_work;
mod jobs;
mod marks;
mod orders;
mod rows;
mod starts;
mod swaps;
mod tasks;
mod tracked;
mod view;
mod volume_work;
mod watched;
mod weather;
mod what_if;

pub(crate) use jobs::MountingJobs;

use super::observe::volume_id;
use crate::operator::model::{APPS_ROLE, HostRow, Operator, Order, Overview, Owner, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, MasterId, TaskId};
use tepui_core::model::FrameworkInfo;
use tepui_core::procedure::Phase;
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Failure};
use tepui_services::{
    Answer, Config, Event, Output, ProbeOutcome, ProbeResult, Reclaim, Reply, Request, Response,
    Services, VolumeLimits,
};
use tepui_sim::replicated::{ClusterEvent, Cue, Intervention, Process, Users};
use tracked::Tracked;
use watched::{Call, Watched};

type Context<'a> = tepui_sim::replicated::Context<'a, Watched>;

/// The name of the logic, which scenarios must not change.
const LOGIC: &str = "site";

/// The interval at which the hosts are compared with what the leader shows.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// How long the operator waits at the end for the work that is due.
const QUIET_FOR: Duration = Duration::from_secs(5);

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two orders.
    every: Duration,
    /// How frequent the operations about hosts are. With 3, they are as frequent as the others.
    host_weight: u64,
    /// Whether the group has a step and dependencies.
    steps: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_secs(1),
            host_weight: 1,
            steps: false,
        }
    }
}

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
    /// The end of the call to an agent with this term and id.
    Call(u64, u64),
    Blow(String, Phase),
    /// The leading master fails, if this operation still runs.
    Failover(String),
    Give(Box<Order>),
    /// A client repeats a start whose outcome is unknown.
    Repeat(Box<Call>),
}

#[derive(Debug)]
pub(crate) struct SiteOperator {
    every: Duration,
    keep_volumes: Duration,
    limit_mib: Option<u64>,
    /// The chance of a blow in each phase of an operation, in sixteenths.
    aim_rate: u64,
    /// Whether operations about hosts start only in a quiet cluster, so that they must succeed.
    is_patient: bool,
    rng: Rng,
    operator: Operator,
    stage: Stage,
    wakes: BTreeMap<u64, Wake>,
    last_token: u64,
    /// The orders that the scheduler has not answered yet.
    sent: BTreeMap<u64, Call>,
    operations: BTreeMap<String, Tracked>,
    /// The term of the scheduler's leader, and how many of its decisions were judged.
    judged: (Option<u64>, usize),
    /// Its count of writes when its records were last read, if it had stored them by then.
    records_read: Option<(u64, bool)>,
    /// The term and the count of writes of the last listing that was checked.
    listing_checked: (Option<u64>, u64),
    host_records_written: u64,
    weather: weather::Weather,
    marks: BTreeMap<AgentId, marks::History>,
    last_identity: u64,
    replaced_disks: Vec<String>,
    rows: rows::Rows,
    agents: agents::Agents,
    processes: BTreeMap<TaskId, tasks::Running>,
    directory: tasks::Directory,
    balancer: tasks::Balancer,
    /// How long each duty has been due and possible.
    duties: BTreeMap<duties::Duty, Duration>,
    /// When an order last changed each app or volume, or something in its set.
    ordered_at: BTreeMap<Owner, Duration>,
    /// The same, but deployments count until they end.
    changed_at: BTreeMap<Owner, Duration>,
    /// The named volumes that an app or an operation may have written to.
    maybe_written: BTreeSet<Owner>,
    backup: Option<Arc<Entries>>,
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

impl SiteOperator {
    fn wake_after(&mut self, cx: &mut Context<'_>, wait: Duration, wake: Wake) {
        self.last_token += 1;
        self.wakes.insert(self.last_token, wake);
        cx.wake_after(wait, self.last_token);
    }

    fn overview(&self, cx: &Context<'_>) -> Option<Overview> {
        let host = |(name, host): (&String, &weather::Host)| HostRow {
            name: name.clone(),
            agent_id: host.agent_id.as_ref().map(ToString::to_string),
            is_running: host.is_running,
        };
        let all = self.operations.iter();
        let open = all.filter(|(_, one)| one.is_running() || one.volumes.is_unsettled);
        Some(Overview {
            site: cx.leader()?.listing()?.clone(),
            hosts: self.weather.hosts.iter().map(host).collect(),
            operations: open.map(|(id, _)| id.clone()).collect(),
            inactive_agents: self.weather.inactive_agents(),
            ..Overview::default()
        })
    }

    /// Call this first in each callback that judges something.
    fn notice_faults(&mut self, cx: &Context<'_>) {
        if self.weather.notice_faults(cx) {
            self.spoil_all();
        }
    }

    fn begin(&mut self, cx: &mut Context<'_>) {
        for number in 1..=cx.agents().count() as u32 {
            let has_master = cx.node(&format!("master-{number}")).is_some();
            self.join(
                cx,
                &format!("agent-{number}"),
                has_master.then_some(MasterId(number)),
            );
        }
        self.wake_after(cx, LOOK_EVERY, Wake::Look);
        self.wake_after(cx, self.every, Wake::Order);
    }

    fn observe_hosts(&mut self, cx: &Context<'_>) {
        for host in self.weather.observe(cx) {
            self.disturb_host(&host, cx.now());
        }
    }

    fn look(&mut self, cx: &mut Context<'_>) -> Verdict {
        let now = cx.now();
        self.wake_after(cx, LOOK_EVERY, Wake::Look);
        self.observe_hosts(cx);
        self.follow_directory(cx)?;
        let has_host_work = self.running().any(|one| one.host_work.is_some());
        self.follow_host_work(cx, has_host_work)?;
        self.check_disks(cx)?;
        self.check_operation_times(cx)?;
        if cx.leader().is_some_and(|one| one.services().is_none()) {
            // A rescue has replaced its entries.
            cx.abdicate();
        }
        let Some((leader, watched)) = services(cx).zip(cx.leader()) else {
            return Ok(());
        };
        self.drive_agents(cx, true);
        self.attend_uploads(cx);
        self.balance(cx);
        let site = watched.listing().expect("it has a scheduler");
        for app in site.deployments.keys() {
            let set = site.file.set_of(&Owner::App(app.clone()));
            self.changed_at
                .extend(set.into_iter().map(|one| (one, now)));
        }
        // A deposed leader's state says nothing about the masters' directory.
        if cx.is_stored() && cx.is_subscribed() && self.weather.is_calm(now) {
            let version = (cx.term(), watched.writes);
            if std::mem::replace(&mut self.listing_checked, version) != version {
                self.check_listing(leader, site)?;
                self.directory.check(site)?;
            }
        }
        self.excuse_blocked_starts(cx, site);
        self.check_duties(cx, leader, site)
    }

    /// A host whose removal has ended joins again, with its disk.
    fn rejoin_hosts(&mut self, cx: &mut Context<'_>) {
        let Some(master) = cx.leading_master() else {
            return;
        };
        let now = cx.now();
        for name in Vec::from_iter(self.weather.hosts.keys().cloned()) {
            let is_revoked =
                (master.registry().access()).is_revoked(HostId(self.weather.hosts[&name].identity));
            let mut recent = self
                .operations
                .values()
                .filter(|one| one.is_recent(now, Duration::from_secs(2)));
            if is_revoked
                && !recent.any(|one| one.host_work.is_some() && one.source.as_ref() == Some(&name))
            {
                self.disturb_host(&name, now);
                self.join(cx, &name, None);
            }
        }
    }

    fn give_next(&mut self, cx: &mut Context<'_>) -> Verdict {
        let longest = match self.stage {
            Stage::Random if self.rng.chance(1, 25) => 16 * self.every,
            Stage::Random => 2 * self.every,
            Stage::Repairing(_) | Stage::Removing(_) => self.every,
        };
        let wait = self.rng.between(Duration::from_millis(1), longest);
        self.wake_after(cx, wait, Wake::Order);
        self.rejoin_hosts(cx);
        let Some(overview) = self.overview(cx).filter(|_| cx.is_subscribed()) else {
            return Ok(());
        };
        if let Some((leader, now)) = cx.leader().zip(cx.leader_now())
            && self.rng.chance(1, 8)
            && let Some(found) = leader.inner.unstored(now)
        {
            return Err(("site.a-new-leader-continues", found));
        }
        let mut orders = Vec::new();
        match self.stage {
            Stage::Random if overview.site.file.apps.is_empty() => {
                orders.extend(self.operator.deploy_site(&overview));
            }
            Stage::Random => orders.extend((0..4).find_map(|_| {
                let order = self.operator.draw(&overview)?;
                (!self.is_too_early(&order, cx.now())).then_some(order)
            })),
            Stage::Repairing(since) => orders = self.repair(cx, since, &overview),
            Stage::Removing(since) => orders = self.remove_all(cx, since, &overview),
        }
        for order in orders {
            self.give_with_plot(cx, order);
        }
        Ok(())
    }

    /// Judges the leader's new decisions, and reads its records if they have changed.
    fn follow_leader(&mut self, cx: &mut Context<'_>) -> Verdict {
        let Some(leader) = cx.leader() else {
            return Ok(());
        };
        if self.judged.0 != cx.term() {
            self.judged = (cx.term(), 0);
            self.records_read = None;
        }
        for decision in &leader.decisions[self.judged.1..] {
            self.judged.1 += 1;
            self.judge(cx, decision)?;
        }
        let is_current = self.records_read.is_some_and(|(writes, was_stored)| {
            writes == leader.record_writes && (was_stored || !cx.is_stored())
        });
        if !is_current {
            self.records_read = Some((leader.record_writes, cx.is_stored()));
            self.follow_volume_work(cx)?;
        }
        if self.agents.is_outdated {
            self.drive_agents(cx, false);
        }
        Ok(())
    }
}

impl Users for SiteOperator {
    type Logic = Watched;
    type Settings = Settings;

    fn new(settings: &Settings, mut rng: Rng) -> SiteOperator {
        SiteOperator {
            every: settings.every * (1 + rng.below(2) as u32),
            keep_volumes: Duration::from_secs(if rng.chance(1, 6) { 0 } else { 30 }),
            limit_mib: rng.chance(1, 5).then_some(70),
            aim_rate: [0, 2, 4, 8][rng.below(4) as usize],
            is_patient: rng.chance(1, 2),
            operator: Operator::of_site(rng.fork("orders"), settings.host_weight)
                .with_step(settings.steps),
            rng,
            stage: Stage::Random,
            wakes: BTreeMap::new(),
            last_token: 0,
            sent: BTreeMap::new(),
            operations: BTreeMap::new(),
            judged: (None, 0),
            records_read: None,
            listing_checked: (None, 0),
            host_records_written: 0,
            weather: weather::Weather::default(),
            marks: BTreeMap::new(),
            last_identity: 0,
            replaced_disks: Vec::new(),
            rows: rows::Rows::default(),
            agents: agents::Agents::default(),
            processes: BTreeMap::new(),
            directory: tasks::Directory::default(),
            balancer: tasks::Balancer::default(),
            duties: BTreeMap::new(),
            ordered_at: BTreeMap::new(),
            changed_at: BTreeMap::new(),
            maybe_written: BTreeSet::new(),
            backup: None,
            rescued_at: None,
            rescued_operations: Vec::new(),
            was_torn_down: false,
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new(APPS_ROLE).expect("it is a role"),
            launch_timeout: Duration::from_secs(30),
            min_uptime: Duration::from_secs(1),
            drain: Duration::from_millis(300),
            keep_volumes: self.keep_volumes,
            reclaim: Reclaim::Never,
            service_ports: 10_000..=10_099,
            volume_limits: VolumeLimits {
                each_mib: self.limit_mib,
                groups: BTreeMap::new(),
            },
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
        info.capabilities.long_running = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        self.notice_faults(cx);
        self.clear_replaced_disks();
        let mut verdict = Ok(());
        match self.wakes.remove(&token) {
            None => self.begin(cx),
            Some(Wake::Look) => verdict = self.look(cx),
            Some(Wake::Order) => verdict = self.give_next(cx),
            Some(Wake::Call(term, id)) => self.complete_call(cx, term, id),
            Some(Wake::Blow(id, phase)) => self.strike(cx, &id, phase),
            Some(Wake::Failover(id)) => self.fail_over_during(cx, &id),
            Some(Wake::Give(order)) if self.stage == Stage::Random => self.give(cx, *order),
            Some(Wake::Give(_)) => {}
            Some(Wake::Repeat(call)) => self.send_call(cx, *call),
        }
        enforce(cx, verdict);
    }

    fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        result: Result<Option<Answer>, Failure>,
    ) {
        if let Ok(Some(Ok(Reply::BackupJobs(jobs)))) = result {
            return self.on_backup_jobs(cx, id, jobs);
        }
        let Some(call) = self.sent.remove(&id) else {
            return;
        };
        let Some(Order::Start(order)) = call.order.as_deref() else {
            return;
        };
        let one = self.operations.get_mut(&order.id).expect("it was sent");
        match result {
            Ok(Some(Ok(_))) => one.is_acknowledged = true,
            Ok(Some(Err(_))) => {}
            _ if one.is_acknowledged => {}
            _ if one.order.is_abandoned || one.is_void || one.age(cx.now()) > 2 * QUIET_FOR => {
                one.is_refused = one.started_at.is_none();
                one.spoil();
            }
            _ => {
                // The order has what the masters reported before the fault.
                one.spoil();
                one.volumes.has_outdated_reports = true;
                self.wake_after(cx, Duration::from_secs(1), Wake::Repeat(Box::new(call)));
            }
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        match output {
            Output::Probe(probe) => {
                let process = self.processes.get(&probe.id.task_id);
                let is_healthy = process.is_some_and(|one| one.is_healthy(cx.now()));
                let outcome = match is_healthy && cx.reaches(&probe.id.task_id) {
                    true => ProbeOutcome::Response(Response {
                        status: 200,
                        ..Response::default()
                    }),
                    false => ProbeOutcome::Failed("The connection was refused.".into()),
                };
                let id = probe.id;
                cx.request_in(term, Call::of(Request::Probed(ProbeResult { id, outcome })));
            }
            Output::Event(_, Event::TransfersChanged) => self.agents.is_outdated = true,
            Output::Event(_, Event::Registered { .. }) => self.weather.lose_leader(cx.now()),
            Output::Event(..) => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        self.weather.lose_leader(cx.now());
        let is_rescued = cx.leader().is_some_and(|one| one.is_rescued);
        if let Some(((leader, now), framework_id)) =
            services(cx).zip(cx.leader_now()).zip(cx.framework_id())
            && is_rescued
        {
            cx.intervene(Intervention::RestoredFromBackup(framework_id.clone()));
            self.rescued_at = Some(cx.now());
            let loaded = leader.procedures(now).into_iter();
            self.rescued_operations = loaded
                .map(|one| one.view.procedure.id.to_string())
                .collect();
        }
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        self.notice_faults(cx);
        let verdict = self.follow_leader(cx);
        enforce(cx, verdict);
        if let Some(leader) = cx.leader() {
            enforce(cx, leader.inner.backup_verdict.clone());
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        self.notice_faults(cx);
        let verdict = self.on_start(cx, process, false);
        enforce(cx, verdict);
    }

    fn on_process_end(&mut self, _: &mut Context<'_>, process: &Process, _status: Option<i32>) {
        self.on_end(process);
    }

    fn on_cue(&mut self, cx: &mut Context<'_>, cue: Cue<'_>) {
        self.notice_faults(cx);
        if let Cue::Signalled(task_id) = cue {
            let verdict = self.on_signal(cx, task_id);
            enforce(cx, verdict);
        }
    }

    fn on_cluster(&mut self, cx: &mut Context<'_>, event: ClusterEvent<'_>) {
        self.notice_faults(cx);
        let verdict = match event {
            ClusterEvent::Stored => {
                (self.follow_directory(cx)).and_then(|()| self.follow_host_work(cx, false))
            }
            ClusterEvent::Answered(request, answer) => self.on_masters_answer(cx, request, answer),
            ClusterEvent::OtherStarted(process) => self.on_start(cx, process, true),
            ClusterEvent::OtherEnded(process) => {
                self.on_end(process);
                Ok(())
            }
        };
        enforce(cx, verdict);
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.stage = Stage::Repairing(cx.now());
        // The healing starts them.
        let stopped = self.weather.hosts.iter().filter(|(_, one)| !one.is_running);
        for host in Vec::from_iter(stopped.map(|(name, _)| name.clone())) {
            self.disturb_host(&host, cx.now());
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        self.unfinished_work(cx)
    }
}

/// Whether the host has the volume; `None` while its agent does not run.
fn has_volume(cx: &Context<'_>, host: &str, key: &str) -> Option<bool> {
    let mut all = cx.reserved_on(host)?.iter();
    Some(all.any(|item| item.kind.volume().is_some() && volume_id(item) == Some(key)))
}
