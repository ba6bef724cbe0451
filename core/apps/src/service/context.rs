//! The state that all apps share, and the context of a step.

use super::directory::NamedVolumes;
use super::drain::Balancers;
use super::evacuation::Evacuations;
use crate::api::{Absence, CheckId, Event, Output};
use crate::catalog::Archive;
use crate::definition::{App, PathId};
use crate::{Config, Writes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::procedure::ProcedureId;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time};
use tepui_core::timers::Timers;
use tepui_workload::{Kills, Network, Pool, SecretVersions};

/// For how long offers are requested in order to find reservations that no instance owns.
const SWEEP: Duration = Duration::from_secs(30);

/// The timers of the apps. Those with the same deadline fire in the order of these variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Timer {
    /// A task's launch timeout, the end of its minimum uptime, or the next stage of its unreachable
    /// strategy.
    Task(TaskId),
    /// The next probe of a task's check is due.
    Check(TaskId, CheckId),
    /// The end of an app's backoff.
    Delay(PathId),
    /// While an app that runs on every agent is being deployed: the next check of the agents that
    /// have no task of that app.
    Vacancies(PathId),
    /// A requested reservation has not appeared in any offer, and is abandoned.
    Reservation(PathId, Arc<str>),
    /// The master has stopped sending inverse offers for the agent, so its tasks can stay.
    Stay(AgentId),
    /// Reconciliation has timed out, and the scheduler continues without it.
    Reconciliation,
    /// A search for reservations without an owner ends, or the next one begins.
    Sweep,
    /// A load balancer has not renewed its registration in time.
    Balancer(Arc<str>),
    /// The deadline of an app's deployment, or the promotion of its canaries.
    Rollout(PathId),
    /// A time limit expires for a move of one of the app's tasks to another agent: either the
    /// move's lease, or its choice of the target agent.
    Moves(PathId),
    /// A large app whose tasks changed too often may claim capacity again.
    Claim(PathId),
}

/// The state that all apps share. Only the names of load balancers are stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shared {
    pub config: Config,
    pub term: u64,
    pub rng: Rng,
    pub pool: Pool,
    pub kills: Kills,
    pub balancers: Balancers,
    pub timers: Timers<Timer>,
    /// The apps that need offers, longest waiting first.
    pub queue: BTreeSet<(Time, PathId)>,
    pub by_agent: BTreeMap<AgentId, BTreeSet<TaskId>>,
    /// For each task and check with a probe in progress: the probe's serial number, and the time at
    /// which it started.
    pub probes: BTreeMap<(TaskId, CheckId), (u64, Time)>,
    pub probe_serial: u64,
    /// Whether reconciliation has finished or timed out, so that task states are current. Until
    /// then no ready task is chosen for a kill, because others may have exited unnoticed.
    pub is_reconciled: bool,
    pub is_sweeping: bool,
    pub has_kept_volumes: bool,
    pub launched: u64,
    pub secrets: SecretVersions,
    /// The apps that are restarted for a changed secret as soon as no deployment locks them.
    pub with_old_secrets: BTreeSet<PathId>,
    /// For each app and agent, how many tasks the last [`crate::Request::Prescribe`] assigned to
    /// that agent that have not been launched yet.
    pub prescribed: BTreeMap<PathId, BTreeMap<AgentId, usize>>,
    pub evacuations: Evacuations,
    pub named: NamedVolumes,
    pub step_holds: super::StepHolds,
    /// The images whose tasks would fail until they are back from the place for backups.
    pub restored_images: BTreeSet<crate::api::ImageId>,
}

impl Shared {
    /// Creates the state that all apps share, empty, for the leader of `term`.
    ///
    /// The term is the number of a leadership period. A scheduler calls this when it becomes the
    /// leader.
    pub fn new(config: &Config, term: u64, rng: &Rng) -> Shared {
        // Ids must differ from those of earlier leaders, even if the driver repeats its seed.
        let rng = rng.fork(&format!("term-{term}"));
        let mut pool = Pool::new(rng.fork("pool"));
        pool.set_role(config.role.clone());
        pool.spread_volumes(BTreeMap::new());
        Shared {
            config: config.clone(),
            term,
            pool,
            rng,
            kills: Kills::default(),
            balancers: Balancers::default(),
            timers: Timers::default(),
            queue: BTreeSet::new(),
            by_agent: BTreeMap::new(),
            probes: BTreeMap::new(),
            probe_serial: 0,
            is_reconciled: false,
            is_sweeping: false,
            has_kept_volumes: false,
            launched: 0,
            secrets: SecretVersions::default(),
            with_old_secrets: BTreeSet::new(),
            prescribed: BTreeMap::new(),
            evacuations: Evacuations::default(),
            named: NamedVolumes::default(),
            step_holds: super::StepHolds::default(),
            restored_images: BTreeSet::new(),
        }
    }

    /// The master's drain or removal that is emptying the agent.
    pub fn evacuation_of(&self, agent_id: &AgentId) -> Option<&ProcedureId> {
        self.evacuations.of_agent(agent_id)
    }

    /// Starts a sweep: requests offers for [`SWEEP`], even if no app needs any. Offers are the only
    /// way to see reservations without a task, which may have to be released or deleted.
    pub fn sweep(&mut self, now: Now) {
        self.is_sweeping = true;
        self.timers.set(Timer::Sweep, now.mono + SWEEP);
        self.pool.wake();
    }
}

/// What an app can read of the cluster network.
pub trait NetworkAccess {
    /// The agents that cannot run `app`, because they cannot use the network that it needs.
    fn excluded_agents(&self, app: &App) -> BTreeSet<AgentId>;

    /// The network in the launch of an app's task on the cluster network.
    fn joining_network(&self, app: &App) -> Network;
}

/// What an app can read about the agents of its volumes.
pub trait VolumeHosts {
    /// Whether any agent with volumes is not in the cluster.
    fn has_absent(&self) -> bool;

    fn absence(&self, agent_id: &AgentId) -> Option<Absence>;

    /// Whether the agent is registered, and has not offered a volume that an app waits for.
    fn withholds_volume(&self, agent_id: &AgentId) -> bool;

    /// Whether the cluster restores this volume by itself, after the loss of all hosts.
    fn is_recovering(&self, key: &str) -> bool;
}

/// What a [`super::Service`] can access during one step.
pub struct Context<'a> {
    pub now: Now,
    pub shared: &'a mut Shared,
    pub archive: &'a mut Archive,
    pub network: &'a dyn NetworkAccess,
    pub step: &'a mut Writes,
    /// How many more tasks this step may launch or kill. This limits the size of the step.
    pub budget: &'a mut usize,
}

impl Context<'_> {
    pub fn emit(&mut self, event: Event) {
        self.step.emit(Output::Event(self.now.wall, event));
    }

    pub fn set_timer(&mut self, timer: Timer, after: Duration) {
        self.shared.timers.set(timer, self.now.mono + after);
    }
}
