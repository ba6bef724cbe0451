//! What all apps share, and what a step passes to them.

use super::drain::Balancers;
use super::hosts::Hosts;
use crate::api::{CheckId, Event, Output};
use crate::catalog::Archive;
use crate::definition::PathId;
use crate::{Config, Writes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time};
use tepui_core::timers::Timers;
use tepui_workload::{Kills, Pool, SecretVersions};

/// For how long offers are requested in order to find reservations that no instance owns.
const SWEEP: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Timer {
    /// The launch timeout of a task, the end of its trial, or the next stage of its unreachable
    /// strategy.
    Task(TaskId),
    /// The next probe.
    Check(TaskId, CheckId),
    /// The end of an app's backoff.
    Delay(PathId),
    /// The next look at an app on every agent that is being deployed.
    Vacancies(PathId),
    /// A reservation that was never seen is given up.
    Reservation(PathId, Arc<str>),
    /// The master has stopped asking to leave the agent.
    Stay(AgentId),
    /// The reconciliation takes too long to wait for it.
    Informed,
    /// A search for reservations without an owner ends, or the next one begins.
    Sweep,
    /// A load balancer has been silent for too long.
    Balancer(Arc<str>),
    /// The deadline of an app's deployment, or the promotion of its canaries.
    Rollout(PathId),
    /// The next end of a move of an app's task.
    Moves(PathId),
    /// A volume that belongs to no app is destroyed.
    Kept(Arc<str>),
    /// The master is asked about the agents whose volumes are awaited.
    Hosts,
    /// An order to delete volumes, or a reservation that was never seen, is forgotten.
    Forget(Arc<str>),
    /// The search for volumes after a rescue ends.
    Search,
}

/// None of this is stored, apart from the names of load balancers and parts of `hosts`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shared {
    pub config: Config,
    pub term: u64,
    pub rng: Rng,
    pub pool: Pool,
    pub kills: Kills,
    pub balancers: Balancers,
    pub timers: Timers<Timer>,
    /// The apps that need offers, by the time since which they do.
    pub queue: BTreeSet<(Time, PathId)>,
    pub by_agent: BTreeMap<AgentId, BTreeSet<TaskId>>,
    /// The serial and the start of each probe that has no result yet.
    pub probes: BTreeMap<(TaskId, CheckId), (u64, Time)>,
    pub probe_serial: u64,
    /// Whether the states of tasks are recent. No serving task is chosen for a kill otherwise,
    /// because others may have ended.
    pub is_informed: bool,
    pub is_sweeping: bool,
    pub has_kept_volumes: bool,
    pub launched: u64,
    pub secrets: SecretVersions,
    /// The apps that are restarted for a changed secret as soon as no deployment locks them.
    pub with_old_secrets: BTreeSet<PathId>,
    /// What is left of the last [`crate::Request::Prescribe`].
    pub prescribed: BTreeMap<PathId, BTreeMap<AgentId, usize>>,
    #[serde(default)]
    pub hosts: Hosts,
}

impl Shared {
    pub fn new(config: &Config, term: u64, rng: &Rng) -> Shared {
        // Ids must differ from those of earlier leaders, even if the driver repeats its seed.
        let rng = rng.fork(&format!("term-{term}"));
        Shared {
            config: config.clone(),
            term,
            pool: Pool::new(rng.fork("pool")),
            rng,
            kills: Kills::default(),
            balancers: Balancers::default(),
            timers: Timers::default(),
            queue: BTreeSet::new(),
            by_agent: BTreeMap::new(),
            probes: BTreeMap::new(),
            probe_serial: 0,
            is_informed: false,
            is_sweeping: false,
            has_kept_volumes: false,
            launched: 0,
            secrets: SecretVersions::default(),
            with_old_secrets: BTreeSet::new(),
            prescribed: BTreeMap::new(),
            hosts: Hosts::default(),
        }
    }

    /// Requests offers for a while, so that reservations without a task are seen.
    pub fn sweep(&mut self, now: Now) {
        self.is_sweeping = true;
        self.timers.set(Timer::Sweep, now.mono + SWEEP);
        self.pool.wake();
    }
}

/// One step, as an app's service sees it.
pub struct Context<'a> {
    pub now: Now,
    pub shared: &'a mut Shared,
    pub archive: &'a mut Archive,
    pub step: &'a mut Writes,
    /// How many more tasks this step may launch or kill. This limits its size.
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
