//! Keeps a number of instances of a task running: spreads them, restarts them with backoff, and
//! scales them.
//!
//! An *instance* is a number below the wanted count; a *run* is one of its tasks. Every run has a
//! serial that is stored before its launch is sent. No task id is therefore used twice, not even
//! after a restart or by an instance that was removed and added again.
//!
//! **At most one run per instance.** A second task of an instance is launched only if the first was
//! never sent to a master, if the master reported that it has ended or is unknown, or if its agent
//! has been unreachable for [`Config::unreachable_replace_after`]. If the first task is reported
//! again, the instance adopts it. If the instance has another task by then, the reported task is
//! killed instead.

mod config;
mod invariants;
mod lifecycle;
mod placement;
pub(crate) mod record;
mod updates;

pub use config::Config;
pub use record::Request;

use crate::unwanted::Unwanted;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use placement::Census;
use record::{Record, Snapshot};
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::Context;
use tepui_core::frameworks::Interest;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::model::TaskState;
use tepui_core::outbox::Outbox;
use tepui_core::scheduler::{Action, ConfigError, Event, KillCause, Logic, Notice};
use tepui_core::time::{Now, Time, earliest};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};

/// How many timers one tick handles. If more are due, the next tick follows at once.
const TIMERS_PER_TICK: usize = 1_000;

/// One task that was launched to run an instance of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The number of this launch. It is part of the task's id, so the service never uses it again.
    pub serial: u64,
    /// The agent.
    pub agent_id: AgentId,
    /// The agent's host name. Empty if the task was adopted, and no offer of the agent has arrived
    /// since.
    pub hostname: String,
    /// The latest state that the master reported.
    pub state: TaskState,
    group: String,
    running_since: Option<Time>,
}

/// One of the instances that the service must keep running. It outlives its tasks: when one stops,
/// another is started for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance {
    /// The task that runs this instance, if there is one.
    pub run: Option<Run>,
    /// How many of its tasks in a row ended early. The wait before the next start depends on this.
    pub failures: u32,
    /// The task that was abandoned last. If it is reported again, the instance may adopt it.
    given_up: Option<Box<Run>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The wait before the instance's next start is over.
    Start(u32),
    /// The instance's task was unreachable for too long.
    Replace(u32),
}

/// What the service has done since the scheduler's process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// The number of tasks that were launched.
    pub launched: u64,
    /// Tasks that ended while their instances were still wanted.
    pub ended: u64,
    /// Tasks that were replaced because their agents were unreachable for too long.
    pub replaced: u64,
    /// Abandoned tasks that were reported again and adopted.
    pub adopted: u64,
    /// How many `KILL` calls the scheduler has sent.
    pub kills: u64,
}

/// The logic of a service.
#[derive(Clone, Debug)]
pub struct Service {
    config: Config,
    wanted: u32,
    /// The instances by number. There is exactly one for each number from 0 to `wanted - 1`.
    instances: BTreeMap<u32, Instance>,
    /// The serial number of the most recently launched task.
    serial: u64,
    /// The numbers of the instances that have no task, and for which a task may be launched now.
    waiting: BTreeSet<u32>,
    /// Tasks that are no longer wanted, and are being killed. An instance's current task is listed
    /// here only while an operator restarts that instance.
    unwanted: Unwanted,
    timers: Timers<Timer>,
    census: Census,
    /// Instances with adopted tasks whose hostname and group are still unknown, sorted by agent.
    /// The next offer of the agent contains both.
    unlocated: BTreeSet<(AgentId, u32)>,
    running: u32,
    subscribed: bool,
    interest: Interest,
    settled: bool,
    counters: Counters,
}

impl Service {
    /// A service that has never run.
    ///
    /// # Errors
    /// If a setting is invalid. The error identifies it.
    pub fn new(config: Config) -> Result<Service, ConfigError> {
        config.validate()?;
        let mut service = Service {
            wanted: 0,
            instances: BTreeMap::new(),
            serial: 0,
            waiting: BTreeSet::new(),
            unwanted: Unwanted::new(config.kill_retry_interval, config.task.kill_grace),
            timers: Timers::default(),
            census: Census::default(),
            unlocated: BTreeSet::new(),
            running: 0,
            subscribed: false,
            interest: Interest::default(),
            settled: false,
            counters: Counters::default(),
            config,
        };
        service.resize(service.config.instances);
        Ok(service)
    }

    /// The requested number of instances.
    #[must_use]
    pub fn wanted(&self) -> u32 {
        self.wanted
    }

    /// How many instances have a task that the master last reported as running.
    #[must_use]
    pub fn running(&self) -> u32 {
        self.running
    }

    /// Every wanted instance, by number.
    #[must_use]
    pub fn instances(&self) -> &BTreeMap<u32, Instance> {
        &self.instances
    }

    /// The id of an instance's task.
    #[must_use]
    pub fn task_id(&self, instance: u32, run: &Run) -> TaskId {
        self.config.task.task_id(u64::from(instance), run.serial)
    }

    /// How many unwanted tasks are being killed.
    #[must_use]
    pub fn unwanted(&self) -> usize {
        self.unwanted.len()
    }

    /// Whether every wanted instance runs, and no unwanted task is left to kill.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.running == self.wanted && self.unwanted.is_empty()
    }

    /// What the service has done since the scheduler's process started.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Requests offers from the master only while some instance of the service is waiting to be
    /// launched.
    fn update_interest(&mut self, cx: &mut Context<'_>) {
        // If the scheduler is not subscribed, the driver drops this call, but applies it with the
        // next subscription.
        let wants = !self.waiting.is_empty();
        self.interest.update(wants, cx.fx);
        if !self.subscribed {
            return;
        }
        let settled = self.is_settled();
        if settled && !self.settled {
            cx.notice(Notice::Settled);
        }
        self.settled = settled;
    }
}

impl Logic for Service {
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        match event {
            Event::Subscribed { .. } => {
                self.subscribed = true;
                self.unwanted.hurry();
            }
            Event::Disconnected => self.subscribed = false,
            Event::Offers(offers) => self.on_offers(offers, cx),
            Event::Update { status } => self.on_update(status, cx),
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.on_dropped(task_id, cx);
                }
            }
            Event::Rescind { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. }
            | Event::Reconciled => {}
        }
        self.update_interest(cx);
    }

    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        for _ in 0..TIMERS_PER_TICK {
            let Some(timer) = self.timers.pop_due(cx.now.mono) else {
                break;
            };
            match timer {
                Timer::Start(instance) => {
                    self.waiting.insert(instance);
                }
                Timer::Replace(instance) => self.replace(instance, cx),
            }
        }
        self.counters.kills += self.unwanted.on_tick(self.subscribed, cx);
        self.update_interest(cx);
    }

    fn deadline(&self) -> Option<Time> {
        let deadlines = [self.timers.next(), self.unwanted.deadline()];
        earliest(&deadlines)
    }

    fn on_request(&mut self, now: Now, body: &[u8], out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        match wire::decode(body) {
            Ok(Request::Scale { instances }) => match config::check_instances(instances) {
                Ok(()) => {
                    cx.persist(&Record::Scaled { instances });
                    self.resize(instances);
                }
                Err(error) => cx.refuse(format!("{error}")),
            },
            Ok(Request::Restart { instance }) => {
                if !self.restart(instance, cx) {
                    cx.refuse(format!("instance {instance} has no task"));
                }
            }
            Err(error) => cx.refuse(format!("{error}")),
        }
        self.update_interest(cx);
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let runs = self.instances.iter().filter_map(|(number, instance)| {
            let run = instance.run.as_ref()?;
            Some((self.task_id(*number, run), Some(run.agent_id.clone())))
        });
        runs.chain(self.unwanted.tasks()).collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(&self.to_snapshot())
    }

    fn restore(&mut self, _now: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        let snapshot: Snapshot = wire::decode(snapshot)?;
        self.become_snapshot(snapshot);
        Ok(())
    }

    fn replay(&mut self, _now: Now, record: &[u8]) -> Result<(), DecodeError> {
        match wire::decode(record)? {
            Record::Launched(launches) => {
                for launch in launches {
                    self.place_run(launch);
                }
            }
            Record::Adopted(launch) => {
                // Earlier records may list this task as one to be killed, but now it is used again.
                let instance = u64::from(launch.instance);
                let task_id = self.config.task.task_id(instance, launch.serial);
                self.unwanted.remove(&task_id);
                self.place_run(launch);
            }
            Record::Ended { instance, serial } => {
                if self.take_run(instance, serial).is_some() {
                    self.waiting.insert(instance);
                }
            }
            Record::Scaled { instances } => self.resize(instances),
            Record::UnwantedEnded { task_id } => {
                self.unwanted.remove(&task_id);
            }
            Record::UnwantedFound { task_id, agent_id } => {
                let serial = self
                    .config
                    .task
                    .parse(&task_id)
                    .map_or(0, |(_, serial)| serial);
                self.serial = self.serial.max(serial);
                self.unwanted.add(task_id, agent_id, KillCause::Replaced);
            }
        }
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Service>] = invariants::INVARIANTS;
}

#[cfg(test)]
mod tests;
