//! An operator whose backups go to a place outside the cluster. The place fails and is damaged,
//! restores are ordered and tested, and in most runs all hosts are lost once.
//!
//! [`data`] has what the disks and the place really contain, and the checks on that. [`agents`]
//! makes the scheduler's calls. After all faults are healed, each app must run, and must get a good
//! backup and a passed test. No volume of a test may remain.

mod agents;
mod data;

use super::Context;
use super::observe::{agent_reports, volume_id};
use super::rescuable::{Input, Rescuable};
use crate::operator::model::APPS_ROLE;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::model::FrameworkInfo;
use tepui_core::procedure::{Kind, ProcedureId, Start};
use tepui_core::resources::{Role, Scalar};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Failure, RESCUED};
use tepui_core::time::Wall;
use tepui_services::{
    AgentReport, Answer, App, AppChange, Availability, BackupPolicy, BackupRequest, Change, Config,
    Intent, Mode, PathId, PlaceRequest, ProcedureOrder, ProcedureRequest, RecoveryRequest, Reply,
    Request, RestoreSource, RestoreTest, Services, UnreachableStrategy, UnusedResources,
    UpgradeStrategy, VolumeWork,
};
use tepui_sim::replicated::{Intervention, Process, Users};
use tepui_workload::{Container, ContainerKind, PersistentVolume, Volume, VolumeSource};

const URL: &str = "/mnt/place";
const TICK: Duration = Duration::from_millis(250);
/// Two teams. Only the first app's backups are dumps, and only the last one has no test.
const APPS: [&str; 3] = ["/shop/db", "/blog/db", "/blog/files"];
const UNUSED: UnusedResources = UnusedResources {
    cpus: 1 << 40,
    mem: 1 << 40,
    disk: 1 << 40,
    gpus: 0,
};

/// The steps of a total loss.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Loss {
    NotYet,
    /// The disks of these agents are gone, and no leader has started from the saved state yet.
    Rescuing(Vec<AgentId>),
    /// The order to restore the volumes is not acknowledged. This is the id of its last request.
    Ordering(Option<u64>),
    Ordered,
}

#[derive(Debug)]
pub(crate) struct PlaceOperator {
    rng: Rng,
    hosts: Vec<String>,
    data: data::Data,
    driver: Option<agents::Driver>,
    is_place_down: bool,
    /// The restores that the operator has ordered. All others belong to the recovery.
    ordered: BTreeSet<ProcedureId>,
    loss: Loss,
    healed_at: Option<Wall>,
}

fn id_of(name: &str) -> PathId {
    PathId::parse(name).expect("it is an id")
}

fn definition(name: &str) -> App {
    let mut app = App::new(id_of(name));
    app.cmd = Some("sleep infinity".into());
    app.mem = Scalar::from_units(32);
    app.backoff.max = Duration::from_secs(2);
    app.unreachable = UnreachableStrategy::Disabled;
    app.upgrade = UpgradeStrategy::RESIDENT;
    let source = VolumeSource::Persistent(PersistentVolume {
        size_mib: 10,
        ..PersistentVolume::default()
    });
    app.container = Some(Container {
        kind: ContainerKind::Mesos,
        image: Some("db:1".into()),
        volumes: vec![Volume {
            container_path: "data".into(),
            read_only: false,
            source,
        }],
        ..Container::default()
    });
    let has_dumps = name == APPS[0];
    app.backup = Some(BackupPolicy {
        keep: 2,
        command: has_dumps.then(|| "dump".into()),
        restore_command: has_dumps.then(|| "load".into()),
        test: (name != APPS[2]).then(|| RestoreTest {
            every: Duration::from_secs(30),
            command: "check".into(),
        }),
        ..BackupPolicy::every(Duration::from_secs(12))
    });
    app
}

fn send(cx: &mut Context<'_>, request: Request) -> u64 {
    cx.request_in(cx.term().unwrap_or(0), Input::Request(request))
}

fn change(change: Change) -> Request {
    Request::apply(Intent::of(change, false))
}

fn runs_all_apps(leader: &Services) -> bool {
    let is_ready = |name: &&str| {
        (leader.app(&id_of(name))).is_some_and(|app| app.tasks.values().any(|one| one.is_ready()))
    };
    APPS.iter().all(is_ready)
}

impl PlaceOperator {
    fn tick(&mut self, cx: &mut Context<'_>) {
        let Some(wrapper) = cx.leader() else { return };
        let Some(leader) = wrapper.services() else {
            // A rescue has replaced its entries.
            return cx.abdicate();
        };
        match self.loss {
            Loss::Rescuing(_) => {
                let saved = self.data.state.clone().expect("the loss waits for it");
                cx.request_in(cx.term().unwrap_or(0), Input::Rescue(saved));
                return;
            }
            Loss::Ordering(None) => {
                let hosts = self.hosts.len() as u32;
                let url = URL.into();
                let id = send(cx, Request::Recovery(RecoveryRequest::Begin { url, hosts }));
                self.loss = Loss::Ordering(Some(id));
            }
            _ => {}
        }
        if leader.backup_place().is_none() {
            let set = PlaceRequest::Set(Some(URL.into()));
            send(cx, Request::Backups(BackupRequest::Place(set)));
            return;
        }
        if cx.is_stored() && leader.app(&id_of(APPS[0])).is_none() {
            let replace = |name| (id_of(name), AppChange::Replace(Arc::new(definition(name))));
            let apps = APPS.map(replace).to_vec();
            let mode = Mode::Put;
            send(cx, change(Change::Apps { apps, mode }));
        }
        self.drive_agents(cx, leader);
        self.data.check_lists(cx, leader);
        let Some((agents, now)) = agent_reports(cx, UNUSED).zip(cx.leader_now()) else {
            return;
        };
        if leader.recovery().is_some() {
            cx.probe("place.recovering");
            send(cx, Request::Recovery(RecoveryRequest::Advance(agents)));
        } else if leader.has_due_test(now) && self.rng.chance(1, 2) {
            send(
                cx,
                Request::Procedures(ProcedureRequest::StartDueTest(agents)),
            );
        } else if !cx.is_healed() && self.rng.chance(1, 8) {
            self.act(cx, leader, agents);
        }
    }

    fn act(&mut self, cx: &mut Context<'_>, leader: &Services, agents: Vec<AgentReport>) {
        let app = id_of(APPS[self.rng.below(3) as usize]);
        let is_settled = matches!(self.loss, Loss::NotYet | Loss::Ordered);
        let request = match self.rng.below(16) {
            0..=3 => {
                self.is_place_down = !self.is_place_down && self.rng.chance(1, 3);
                return cx.note(|| format!("the place is down: {}", self.is_place_down));
            }
            _ if !is_settled => return,
            4 => return self.data.damage(cx, &app),
            5..=7 if self.loss == Loss::NotYet && self.data.can_recover() => {
                return self.lose_hosts(cx, &agents);
            }
            8 => change(Change::Restart(app)),
            9 | 10 => Request::Backups(BackupRequest::Make(app)),
            11 => {
                let all = leader.backups();
                let Some(view) = all.get(self.rng.below(all.len().max(1) as u64) as usize) else {
                    return;
                };
                Request::Backups(BackupRequest::Verify(Arc::clone(&view.backup.label.id)))
            }
            12 | 13 => self.restore(app, agents),
            _ => return,
        };
        cx.note(|| format!("{request:?}").chars().take(200).collect());
        send(cx, request);
    }

    fn restore(&mut self, app: PathId, agents: Vec<AgentReport>) -> Request {
        let id = ProcedureId::of(Kind::Restore, self.rng.next_u64() as u32);
        self.ordered.insert(id.clone());
        let order = ProcedureOrder {
            start: Start {
                id,
                author: None,
                timeout: Duration::from_secs(120),
            },
            work: VolumeWork::Restore {
                app,
                from: RestoreSource::NewestBackup,
                agent: None,
                replace: None,
            },
            wait: Duration::from_secs(30),
            force: false,
            dry_run: false,
            keeps_set_id: false,
            agents,
            missing: BTreeSet::new(),
        };
        Request::Procedures(ProcedureRequest::Start(Arc::new(order)))
    }

    fn lose_hosts(&mut self, cx: &mut Context<'_>, agents: &[AgentReport]) {
        // An agent that the master does not list now would return under its old id.
        if agents.len() != self.hosts.len() {
            return;
        }
        cx.note(|| String::from("all hosts are lost"));
        for host in &self.hosts {
            cx.intervene(Intervention::ReplaceDisk(host.clone()));
        }
        // The masters of a real restore have no connection to these agents, so they offer none.
        for agent_id in agents.iter().map(|one| one.agent.id.clone()) {
            cx.intervene(Intervention::Ask(MasterRequest::DeactivateAgent {
                agent_id,
            }));
        }
        self.driver = None;
        self.loss = Loss::Rescuing(agents.iter().map(|one| one.agent.id.clone()).collect());
    }

    /// Why the app has not had a good backup and a passed test since `since`.
    fn unproven(&self, leader: &Services, app: &PathId, since: Wall) -> Option<String> {
        let has_backup = leader.backups().iter().any(|view| {
            view.backup.app == *app
                && view.backup.label.taken_at > since
                && view.availability == Availability::Available
                && self.data.is_good(&view.backup.label.id)
        });
        if !has_backup {
            return Some(format!("{app} has no new good backup"));
        }
        let mut statuses = leader.backup_statuses().into_iter();
        let is_due = |passed: Option<Wall>| passed.is_none_or(|at| at < since);
        let untested =
            statuses.find(|one| one.app == *app && one.is_tested && is_due(one.test_passed_at));
        untested.map(|status| format!("no test has passed for {status:?}"))
    }
}

impl Users for PlaceOperator {
    type Logic = Rescuable;
    type Settings = ();

    fn new((): &(), rng: Rng) -> PlaceOperator {
        PlaceOperator {
            rng,
            hosts: Vec::new(),
            data: data::Data::default(),
            driver: None,
            is_place_down: false,
            ordered: BTreeSet::new(),
            loss: Loss::NotYet,
            healed_at: None,
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new(APPS_ROLE).expect("it is a role"),
            launch_timeout: Duration::from_secs(30),
            min_uptime: Duration::from_secs(1),
            keep_volumes: Duration::from_secs(3600),
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
        info.capabilities.long_running = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        if token == 0 {
            let numbers = 1..=cx.agents().count();
            self.hosts = numbers.map(|number| format!("agent-{number}")).collect();
        }
        cx.wake_after(TICK, 1);
        self.tick(cx);
    }

    fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        result: Result<Option<Answer>, Failure>,
    ) {
        match result {
            Ok(Some(Ok(Reply::BackupJobs(jobs)))) => self.on_backup_jobs(cx, id, jobs),
            _ if self.loss != Loss::Ordering(Some(id)) => {}
            Ok(Some(Ok(_))) => self.loss = Loss::Ordered,
            _ => self.loss = Loss::Ordering(None),
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        let is_rescued = (cx.leader()).is_some_and(|one| one.entries().contains_key(RESCUED));
        let Loss::Rescuing(lost) = &self.loss else {
            return;
        };
        if !is_rescued {
            return;
        }
        if let Some(framework_id) = cx.framework_id() {
            cx.intervene(Intervention::RestoredFromBackup(framework_id.clone()));
        }
        for agent_id in lost.iter().cloned() {
            cx.intervene(Intervention::Ask(MasterRequest::MarkAgentGone { agent_id }));
        }
        for host in &self.hosts {
            cx.intervene(Intervention::PowerOn(host.clone()));
        }
        self.loss = Loss::Ordering(None);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        self.data.on_start(cx, process);
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.is_place_down = false;
        self.healed_at = Some(cx.wall());
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let Some((leader, since)) = cx
            .leader()
            .and_then(Rescuable::services)
            .zip(self.healed_at)
        else {
            return Some(String::from("the scheduler has no leader"));
        };
        if !runs_all_apps(leader) || leader.recovery().is_some() {
            let (recovery, warnings) = (leader.recovery(), leader.data_warnings());
            return Some(format!("not all apps run: {recovery:?}, {warnings:?}"));
        }
        let reserved = self.hosts.iter().filter_map(|host| cx.reserved_on(host));
        let mut keys = reserved.flat_map(|all| all.iter()).filter_map(volume_id);
        if let Some(key) = keys.find(|key| self.data.was_tested(key)) {
            return Some(format!("the volume {key} of a test remains"));
        }
        (APPS.iter()).find_map(|name| self.unproven(leader, &id_of(name), since))
    }
}
