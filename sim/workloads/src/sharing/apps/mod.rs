//! The owners of apps that arrive, scale and leave while batch work fills the cluster.
//!
//! When the faults are healed, they stop changing their apps, and wait until no missing instance
//! fits. Then they remove the apps, so that the batch work can finish.

mod capacity;
mod crashes;
mod operator;

use super::{Size, Verdict, pick, program, require, seconds};
use crate::own::requests::{RETRY, Requests};
use capacity::{Cluster, Instance};
use crashes::{CRASHES_AFTER, CrashLoop};
use operator::Operator;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Answer, App, AppChange, Change, Config, Intent, Mode, PathId, Request, Services,
    UnreachableStrategy, UpgradeStrategy,
};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::{Role, Scalar};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_core_master::leading::Leading;
use tepui_sim::checker::{Occupancy, is_marked};
use tepui_sim::replicated::{Process, Users};
use tepui_workload::{
    Constraint, Container, ContainerKind, PersistentVolume, Volume, VolumeSource,
};

type Context<'a> = tepui_sim::replicated::Context<'a, Services>;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The time from a change of an app until the master has its new claim, and the interval of looks.
const CHANGES_WITHIN: Duration = Duration::from_secs(2);

/// The time from a change of an app until its surplus instances have ended.
const STOPS_WITHIN: Duration = Duration::from_secs(4);

/// How long timeouts and backoffs may delay an instance after the faults are healed.
const RECOVERS_WITHIN: Duration = Duration::from_secs(60);

/// For how long no missing instance must have fitted before the apps are removed.
const QUIET_FOR: Duration = Duration::from_secs(2);

const VOLUME_MIB: u32 = 10;

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two changes of apps, marks or quotas.
    every: Duration,
    /// How many apps exist at most.
    apps: usize,
    /// The percentage of runs without any app.
    absent: u64,
    /// The percentage of the other runs that have only one app, which always crashes.
    crashing: u64,
    /// The percentage of runs in which the role of the apps is preemptible.
    preemptible: u64,
    /// The percentage of runs that begin with quotas.
    quotas: u64,
    /// The time within which an instance that fits must start: half a second until it has a claim,
    /// 3 s of grace for the victims, one allocation cycle, and the interval of this check.
    starts_within: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_secs(5),
            apps: 3,
            absent: 30,
            crashing: 8,
            preemptible: 15,
            quotas: 33,
            starts_within: Duration::from_secs(5),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Changing,
    /// The apps no longer change.
    Fixed {
        quiet_since: Duration,
        /// How many decisions to preempt the fixed demand can justify, counted from the start.
        decisions_max: u64,
    },
    Removing,
}

/// An app, as its owner wants it.
#[derive(Debug)]
struct Wanted {
    size: Size,
    instances: u32,
    is_unique: bool,
    avoids: Option<String>,
    has_volume: bool,
    changed_at: Duration,
    /// By host name: since when a missing instance has fitted there.
    fits_since: BTreeMap<String, Duration>,
}

#[derive(Debug)]
pub(crate) struct AppOwners {
    settings: Settings,
    rng: Rng,
    role: Role,
    operator: Operator,
    requests: Requests<Services, ()>,
    phase: Phase,
    next_change_at: Duration,
    healed_at: Option<Duration>,
    created: u32,
    /// `Some` in the runs whose only app crashes.
    crash_loop: Option<CrashLoop>,
    /// How many of the observer's unused preemptions are checked.
    unused_checked: usize,
    /// By the name of the app's tasks.
    apps: BTreeMap<String, Wanted>,
}

fn path(name: &str) -> PathId {
    PathId::parse(&format!("/{name}")).expect("the name is valid")
}

fn hosts_of<'a>(cx: &Context<'a>, name: &str) -> Vec<&'a str> {
    let processes = cx.processes().values();
    let own = processes.filter(|process| process.task.name == name);
    own.map(|process| process.hostname.as_str()).collect()
}

impl Wanted {
    fn definition(&self, name: &str) -> App {
        let mut app = App::new(path(name));
        app.cmd = Some("sleep infinity".into());
        app.instances = self.instances;
        app.cpus = Scalar::from_units(self.size.cpus);
        app.mem = Scalar::from_units(self.size.mem);
        app.gpus = self.size.gpus;
        app.backoff.max = Duration::from_secs(5);
        let mut constrain = |parts: &[&str]| {
            let constraint = Constraint::parse(parts).expect("the constraint is valid");
            app.constraints.push(constraint);
        };
        if self.is_unique {
            constrain(&["hostname", "UNIQUE"]);
        }
        if let Some(host) = &self.avoids {
            constrain(&["hostname", "UNLIKE", host]);
        }
        if self.has_volume {
            let space = PersistentVolume {
                size_mib: VOLUME_MIB.into(),
                ..PersistentVolume::default()
            };
            app.container = Some(Container {
                kind: ContainerKind::Mesos,
                volumes: vec![Volume {
                    container_path: "data".into(),
                    read_only: false,
                    source: VolumeSource::Persistent(space),
                }],
                ..Container::default()
            });
            app.upgrade = UpgradeStrategy::RESIDENT;
            app.unreachable = UnreachableStrategy::Disabled;
        }
        app
    }

    fn allows(&self, host: &str, running_on: &[&str]) -> bool {
        let is_taken = self.is_unique && running_on.contains(&host);
        !is_taken && self.avoids.as_deref() != Some(host)
    }
}

impl AppOwners {
    fn send(&mut self, cx: &mut Context<'_>, change: Change) {
        let request = Request::apply(Intent::of(change, true));
        self.requests.push(cx, (), request);
    }

    fn create(&mut self, cx: &mut Context<'_>) {
        let rng = &mut self.rng;
        let hosts: Vec<&String> = cx.agents().map(|agent| &agent.hostname).collect();
        // Volumes matter most where they alone protect a task from preemption.
        let leading = cx.leading();
        let is_preemptible = leading.is_some_and(|leading| is_marked(leading, &self.role));
        let sixths = if is_preemptible { 3 } else { 1 };
        let mut wanted = Wanted {
            size: Size::largest(cx.agents()).draw(rng),
            instances: pick(rng, &[1, 1, 2, 3]),
            is_unique: rng.chance(1, 4),
            avoids: rng.chance(1, 8).then(|| pick(rng, &hosts).clone()),
            has_volume: rng.chance(sixths, 6),
            changed_at: cx.now(),
            fits_since: BTreeMap::new(),
        };
        if self.crash_loop.is_some() {
            wanted.instances = 1;
            wanted.has_volume = false;
        }
        if wanted.has_volume {
            wanted.size.gpus = 0;
        }
        self.created += 1;
        let name = format!("app{}", self.created);
        cx.note(|| format!("deploy {name}: {wanted:?}"));
        let app = Arc::new(wanted.definition(&name));
        let apps = vec![(path(&name), AppChange::Replace(app))];
        self.apps.insert(name, wanted);
        let mode = Mode::Put;
        self.send(cx, Change::Apps { apps, mode });
    }

    fn change(&mut self, cx: &mut Context<'_>) {
        if self.rng.chance(1, 8) {
            return self.operator.change(cx, &mut self.rng);
        }
        let names: Vec<String> = self.apps.keys().cloned().collect();
        if names.len() < self.settings.apps && (names.is_empty() || self.rng.chance(1, 2)) {
            return self.create(cx);
        }
        if names.is_empty() || self.crash_loop.is_some() {
            return;
        }
        let name = pick(&mut self.rng, &names);
        if self.rng.chance(1, 3) {
            return self.remove(cx, &name);
        }
        let wanted = self.apps.get_mut(&name).expect("it was just listed");
        wanted.instances = self.rng.below(4) as u32;
        wanted.changed_at = cx.now();
        wanted.fits_since.clear();
        cx.note(|| format!("scale {name} to {}", wanted.instances));
        let apps = vec![(path(&name), AppChange::Scale(wanted.instances))];
        let mode = Mode::Update;
        self.send(cx, Change::Apps { apps, mode });
    }

    fn remove(&mut self, cx: &mut Context<'_>, name: &str) {
        cx.note(|| format!("destroy {name}"));
        self.apps.remove(name);
        self.send(cx, Change::DeleteApp(path(name)));
    }

    /// An upper bound of the instances that the scheduler has yet to launch.
    fn missing_instances(&self, cx: &Context<'_>) -> u64 {
        let missing = |(name, wanted): (&String, &Wanted)| {
            // After a change, some processes may belong to instances that are being stopped.
            let is_settled = cx.now() >= wanted.changed_at + STOPS_WITHIN;
            let running = if is_settled {
                hosts_of(cx, name).len()
            } else {
                0
            };
            u64::from(wanted.instances).saturating_sub(running as u64)
        };
        self.apps.iter().map(missing).sum()
    }

    /// Updates since when each missing instance has fitted on each agent.
    fn look(&mut self, cx: &mut Context<'_>) {
        // In a cluster without preemptible roles, a hoarder first gets its fair turn.
        let is_obliged = |leading: &&Leading| {
            let has_marks = !leading.operator_state().preemptible.is_empty();
            (has_marks || !cx.is_any_misbehaving()) && self.missing_instances(cx) > 0
        };
        let leading = cx.leading().filter(is_obliged);
        let Some(leading) = leading else {
            let apps = self.apps.values_mut();
            return apps.for_each(|wanted| wanted.fits_since.clear());
        };
        let cluster = Cluster {
            leading,
            occupancy: Occupancy::of(leading),
            claims: cx.claims(),
        };
        for (name, wanted) in &mut self.apps {
            let running_on = hosts_of(cx, name);
            let app_id = format!("/{name}");
            let instance = Instance {
                app_id: &app_id,
                role: &self.role,
                amounts: wanted.size.amounts(),
            };
            let is_missing = running_on.len() < wanted.instances as usize;
            let before = std::mem::take(&mut wanted.fits_since);
            for host in cluster.occupancy.hosts.values().filter(|_| is_missing) {
                let hostname = &host.agent.info.hostname;
                if wanted.allows(hostname, &running_on) && cluster.fits(&instance, host) {
                    let since = before.get(hostname).copied().unwrap_or(cx.now());
                    wanted.fits_since.insert(hostname.clone(), since);
                    if !host.left(|_| true).common.contains(&instance.amounts) {
                        cx.probe("sharing.app-needs-preemption");
                    }
                }
            }
        }
    }

    fn check_starts(&self, cx: &Context<'_>) -> Verdict {
        let not_before = match self.healed_at {
            _ if cx.is_calm() => Duration::ZERO,
            Some(healed_at) => healed_at + RECOVERS_WITHIN,
            None => return Ok(()),
        };
        for (name, wanted) in &self.apps {
            for (host, since) in &wanted.fits_since {
                let is_in_time = cx.now() <= not_before.max(*since + self.settings.starts_within);
                require(is_in_time, "sharing.apps-start-in-time", || {
                    let leader = cx.leader().zip(cx.leader_now());
                    let why = leader.and_then(|(leader, now)| leader.why(now, &path(name)));
                    let why = why.unwrap_or_default();
                    format!("{name} has fitted on {host} since {since:?}, and still waits. {why}")
                })?;
            }
        }
        Ok(())
    }

    /// Checks that the scheduler gives up a preemption only if the app has changed.
    fn check_unused(&mut self, cx: &Context<'_>) -> Verdict {
        let all = &cx.observer().claims.unused;
        let new = &all[std::mem::replace(&mut self.unused_checked, all.len())..];
        for unused in new {
            let wanted = self.apps.get(unused.name.trim_start_matches('/'));
            let is_excused = cx.framework_id() != Some(&unused.framework_id)
                || wanted
                    .is_none_or(|app| app.changed_at + CHANGES_WITHIN + unused.age >= cx.now());
            require(is_excused, "sharing.preemptions-are-used", || {
                let (name, age) = (&unused.name, unused.age);
                format!("tasks were preempted for {name} {age:?} ago, but nothing was launched")
            })?;
        }
        Ok(())
    }

    fn check(&mut self, cx: &mut Context<'_>) -> Verdict {
        if let Some(crash_loop) = &self.crash_loop {
            return crash_loop.check(cx, Self::decisions(cx));
        }
        if cx.is_calm() || self.healed_at.is_some() {
            self.look(cx);
        }
        self.check_starts(cx)?;
        self.check_unused(cx)
    }

    fn decisions(cx: &Context<'_>) -> u64 {
        let claims = &cx.observer().claims;
        cx.framework_id().map_or(0, |id| claims.decisions_for(id))
    }

    fn advance(&mut self, cx: &mut Context<'_>) -> Verdict {
        match &mut self.phase {
            Phase::Starting => {
                self.operator.begin(cx, &mut self.rng, &self.settings);
                self.phase = Phase::Changing;
            }
            Phase::Changing if self.healed_at.is_none() => {
                if cx.now() >= self.next_change_at {
                    let pause = self.rng.between(Duration::ZERO, 2 * self.settings.every);
                    self.next_change_at = cx.now() + pause;
                    self.change(cx);
                }
            }
            Phase::Changing => {
                if self.requests.is_empty() && cx.is_subscribed() {
                    // After faults, any instance may still turn out to be lost.
                    let instances = self.apps.values().map(|wanted| u64::from(wanted.instances));
                    let justified = match cx.is_calm() {
                        true => self.missing_instances(cx),
                        false => 2 * instances.sum::<u64>(),
                    };
                    self.phase = Phase::Fixed {
                        quiet_since: cx.now(),
                        decisions_max: Self::decisions(cx) + justified,
                    };
                }
            }
            Phase::Fixed {
                quiet_since,
                decisions_max,
            } => {
                let is_bounded = Self::decisions(cx) <= *decisions_max || self.crash_loop.is_some();
                require(is_bounded, "sharing.preemptions-stop", || {
                    "the apps are fixed, but preempt more often than instances are missing".into()
                })?;
                let fits = self.apps.values().any(|app| !app.fits_since.is_empty());
                if fits || cx.leading().is_none() {
                    *quiet_since = cx.now();
                } else if cx.now() >= *quiet_since + QUIET_FOR {
                    self.end(cx);
                }
            }
            Phase::Removing => {}
        }
        Ok(())
    }

    fn end(&mut self, cx: &mut Context<'_>) {
        if Self::decisions(cx) > 0 {
            cx.probe("sharing.preemptions-stopped");
        }
        self.phase = Phase::Removing;
        self.operator.end(cx);
        for name in Vec::from_iter(self.apps.keys().cloned()) {
            self.remove(cx, &name);
        }
    }
}

impl Users for AppOwners {
    type Logic = Services;
    type Settings = Settings;

    fn new(settings: &Settings, mut rng: Rng) -> AppOwners {
        let mut settings = settings.clone();
        if rng.chance(settings.absent.min(100), 100) {
            settings.apps = 0;
        }
        let mut crash_loop = None;
        if rng.chance(settings.crashing.min(100), 100) {
            // Other apps would have to wait while this one uses the capacity that is held for them.
            settings.apps = settings.apps.min(1);
            crash_loop = Some(CrashLoop::default());
        }
        AppOwners {
            settings,
            role: Role::new("services").expect("it is a role"),
            operator: Operator::default(),
            requests: Requests::new(),
            phase: Phase::Starting,
            // Batch work comes first.
            next_change_at: seconds(&mut rng, 2, 8),
            healed_at: None,
            created: 0,
            crash_loop,
            unused_checked: 0,
            apps: BTreeMap::new(),
            rng,
        }
    }

    fn config(&self) -> Config {
        Config {
            role: self.role.clone(),
            launch_timeout: Duration::from_secs(20),
            service_ports: 10_000..=10_099,
            keep_volumes: Duration::ZERO,
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        crate::own::describe_services(info);
        info.roles = vec![self.role.clone()];
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        if token == RETRY {
            return self.requests.send(cx);
        }
        if self.phase == Phase::Removing {
            return;
        }
        cx.wake_after(LOOK_EVERY, 0);
        let verdict = self.check(cx).and_then(|()| self.advance(cx));
        if let Err((invariant, found)) = verdict {
            cx.violate(invariant, found);
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let Some(answered) = self.requests.on_answer(cx, id, result) else {
            return;
        };
        // A repeated request to destroy an app may find that it no longer exists.
        if let Ok(Err(error)) = answered.answer
            && !answered.was_repeated
        {
            cx.violate("sharing.changes-are-accepted", error.to_string());
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        self.requests.on_leader(cx);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let mut program = program(&mut self.rng);
        if self.crash_loop.is_some() {
            program.exit = Some((process.started + process.delay + CRASHES_AFTER, 1));
        }
        cx.run_program(process, program);
        if let Some(wanted) = self.apps.get_mut(&process.task.name) {
            wanted.fits_since.clear();
        }
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, _process: &Process, status: Option<i32>) {
        // In a preemptible role, a crash can be reported as a preemption.
        let is_safe = cx.leading().is_some_and(|one| !is_marked(one, &self.role));
        if let Some(crash_loop) = &mut self.crash_loop
            && status == Some(1)
            && is_safe
        {
            let decisions = Self::decisions(cx);
            let verdict = crash_loop.check(cx, decisions);
            crash_loop.on_crash(cx, decisions);
            if let Err((invariant, found)) = verdict {
                cx.violate(invariant, found);
            }
        }
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.healed_at = Some(cx.now());
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if self.phase != Phase::Removing || !self.requests.is_empty() {
            return Some("the apps are not destroyed yet".into());
        }
        let task_id = cx.processes().keys().next()?;
        Some(format!("{task_id} outlives its app"))
    }
}
