use super::{Config, Context, Effect, Input};
use crate::ids::{ContainerId, ExecutorId, FrameworkId, Peer, TaskId, UpdateId};
use crate::message::executor::{Call, Event, ToAgent};
use crate::model::{TaskInfo, TaskStatus};
use crate::outbox::Outbox;
use crate::rng::Rng;
use crate::time::{Now, Time, doubled};
use crate::timers::Timers;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum number of updates that may wait for the agent's acknowledgement.
pub const UNACKNOWLEDGED_MAX: usize = 1 << 16;

/// How many unacknowledged updates each retry sends again.
const RETRIED_MAX: usize = 64;

/// The executor's identity, taken from its environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor's id.
    pub executor_id: ExecutorId,
    /// Identifies this run of the executor.
    pub container_id: ContainerId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// Not connected; the timer starts the next attempt.
    Idle,
    /// A connection is being opened.
    Connecting(Peer),
    /// The subscription was sent.
    Subscribing(Peer),
    /// Subscribed: updates can be sent.
    Subscribed(Peer),
    /// The agent rejected the executor, or was unreachable for too long.
    GivenUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The next attempt to connect, or the time limit of the current one.
    Link,
    /// The time limit for subscribing to the agent, at the start or after the connection broke.
    /// When it expires, the executor gives up.
    Recovery,
    /// The time to resend the status updates that have not been acknowledged.
    Retry,
}

/// An executor's side of the executor API.
#[derive(Clone, Debug)]
pub struct ExecutorDriver {
    config: Config,
    identity: Identity,
    rng: Rng,
    link: Link,
    peers: u64,
    failures: u32,
    timers: Timers<Timer>,
    /// Tasks whose first update is not acknowledged yet. Each subscription lists them, so that the
    /// agent does not launch them again.
    tasks: BTreeMap<TaskId, Arc<TaskInfo>>,
    updates: VecDeque<Arc<TaskStatus>>,
    /// How many of the oldest entries in `updates` were included in the current subscription
    /// message.
    told: usize,
}

impl ExecutorDriver {
    /// A driver that subscribes with its first tick.
    #[must_use]
    pub fn new(config: Config, identity: Identity, rng: Rng, now: Now) -> ExecutorDriver {
        let mut timers = Timers::default();
        timers.set(Timer::Link, now.mono);
        timers.set(Timer::Recovery, now.mono + config.recovery_timeout);
        ExecutorDriver {
            config,
            identity,
            rng,
            link: Link::Idle,
            peers: 0,
            failures: 0,
            timers,
            tasks: BTreeMap::new(),
            updates: VecDeque::new(),
            told: 0,
        }
    }

    /// When the next [`Input::Tick`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Whether the agent rejected the executor or was unreachable for too long. All tasks must end
    /// then.
    #[must_use]
    pub fn has_given_up(&self) -> bool {
        self.link == Link::GivenUp
    }

    /// Whether the agent has acknowledged every update.
    #[must_use]
    pub fn is_flushed(&self) -> bool {
        self.updates.is_empty()
    }

    /// Lists a task in the next subscription, so that the agent does not launch it again.
    pub(super) fn remember(&mut self, task: &Arc<TaskInfo>) {
        self.tasks.insert(task.task_id.clone(), Arc::clone(task));
    }

    /// Handles one input. Returns the agent's event, if the executor's logic must handle it.
    pub fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) -> Option<Event> {
        let cx = &mut Context { now, fx };
        match input {
            Input::Tick => {
                self.on_tick(cx);
                None
            }
            Input::Connected { peer } => {
                if self.link == Link::Connecting(peer) {
                    self.subscribe(peer, cx);
                }
                None
            }
            Input::Disconnected { peer } => {
                self.on_disconnected(cx.now, peer);
                None
            }
            Input::FromAgent { peer, event } => self.on_agent(peer, event, cx),
            Input::ProcessStarted { .. }
            | Input::ProcessExited { .. }
            | Input::Limited { .. }
            | Input::Watch { .. }
            | Input::Checked { .. } => None,
        }
    }

    /// Sends an update, and repeats it until the agent acknowledges it. If too many updates are
    /// already waiting and this one is not terminal, it is dropped and `false` is returned.
    pub fn update(&mut self, now: Now, status: Arc<TaskStatus>, fx: &mut Outbox<Effect>) -> bool {
        let cx = &mut Context { now, fx };
        assert!(status.update_id.is_some(), "an update needs an id");
        if self.updates.len() >= UNACKNOWLEDGED_MAX && !status.state.is_terminal() {
            return false;
        }
        self.updates.push_back(Arc::clone(&status));
        self.send(Call::Update { status }, cx.fx);
        if self.timers.at(&Timer::Retry).is_none() {
            let deadline = cx.now.mono + self.config.update_retry;
            self.timers.set(Timer::Retry, deadline);
        }
        true
    }

    /// Sends a message to the scheduler if the executor is subscribed. Delivery is not guaranteed.
    pub fn message(&mut self, data: Arc<[u8]>, fx: &mut Outbox<Effect>) {
        self.send(Call::Message { data }, fx);
    }

    fn send(&self, call: Call, fx: &mut Outbox<Effect>) {
        if let Link::Subscribed(peer) = self.link {
            fx.push(self.to_agent(peer, call));
        }
    }

    fn to_agent(&self, peer: Peer, call: Call) -> Effect {
        let message = ToAgent {
            framework_id: self.identity.framework_id.clone(),
            executor_id: self.identity.executor_id.clone(),
            container_id: self.identity.container_id.clone(),
            call,
        };
        Effect::ToAgent { peer, message }
    }

    fn on_tick(&mut self, cx: &mut Context<'_>) {
        // Handle at most three timers, which is how many exist. If a handler sets a timer that is
        // due at once, that timer may have to wait for the next tick.
        for _ in 0..3 {
            match self.timers.pop_due(cx.now.mono) {
                None => return,
                Some(Timer::Recovery) => self.give_up(),
                Some(Timer::Retry) => self.retry(cx),
                Some(Timer::Link) => match self.link {
                    Link::Idle => {
                        self.peers += 1;
                        let peer = Peer::Outbound(self.peers);
                        self.link = Link::Connecting(peer);
                        let deadline = cx.now.mono + self.config.connect_timeout;
                        self.timers.set(Timer::Link, deadline);
                        cx.push(Effect::Connect { peer });
                    }
                    Link::Connecting(peer) | Link::Subscribing(peer) => {
                        cx.push(Effect::Close { peer });
                        self.reconnect(cx.now);
                    }
                    Link::Subscribed(_) | Link::GivenUp => {}
                },
            }
        }
    }

    fn subscribe(&mut self, peer: Peer, cx: &mut Context<'_>) {
        self.link = Link::Subscribing(peer);
        self.told = self.updates.len();
        let deadline = cx.now.mono + self.config.connect_timeout;
        self.timers.set(Timer::Link, deadline);
        let call = Call::Subscribe {
            unacknowledged_tasks: self.tasks.values().cloned().collect(),
            unacknowledged_updates: self.updates.iter().cloned().collect(),
        };
        cx.push(self.to_agent(peer, call));
    }

    fn on_disconnected(&mut self, now: Now, peer: Peer) {
        match self.link {
            Link::Subscribed(ours) if ours == peer => {
                let deadline = now.mono + self.config.recovery_timeout;
                self.timers.set(Timer::Recovery, deadline);
                self.reconnect(now);
            }
            Link::Connecting(ours) | Link::Subscribing(ours) if ours == peer => {
                self.reconnect(now);
            }
            // Ignore the loss of a previous connection, which the driver no longer uses.
            Link::Connecting(_) | Link::Subscribing(_) | Link::Subscribed(_) => {}
            Link::Idle | Link::GivenUp => {}
        }
    }

    /// Schedules the next attempt to connect after a random wait, which grows with each failure.
    fn reconnect(&mut self, now: Now) {
        self.link = Link::Idle;
        let first = self.config.reconnect_backoff;
        let most = self.config.reconnect_backoff_max;
        let longest = doubled(first, self.failures, most);
        self.failures = self.failures.saturating_add(1);
        let wait = self.rng.between(Duration::ZERO, longest);
        self.timers.set(Timer::Link, now.mono + wait);
    }

    fn give_up(&mut self) {
        self.link = Link::GivenUp;
        self.timers = Timers::default();
    }

    fn retry(&mut self, cx: &mut Context<'_>) {
        if self.updates.is_empty() {
            if self.timers.is_empty() && self.tasks.is_empty() {
                // Replace the empty collections to free their memory, which they would otherwise
                // keep. A simulated cluster has a million idle executors.
                (self.timers, self.tasks, self.updates) = Default::default();
            }
            return;
        }
        let deadline = cx.now.mono + self.config.update_retry;
        self.timers.set(Timer::Retry, deadline);
        for status in self.updates.iter().take(RETRIED_MAX) {
            let status = Arc::clone(status);
            self.send(Call::Update { status }, cx.fx);
        }
    }

    fn on_agent(&mut self, peer: Peer, event: Event, cx: &mut Context<'_>) -> Option<Event> {
        let ours = match self.link {
            Link::Subscribing(ours) | Link::Subscribed(ours) => ours == peer,
            _ => false,
        };
        if !ours {
            return None;
        }
        match &event {
            Event::Subscribed { .. } => {
                self.link = Link::Subscribed(peer);
                self.failures = 0;
                self.timers.cancel(&Timer::Link);
                self.timers.cancel(&Timer::Recovery);
                // The subscription did not contain updates that were made after it was sent. Send
                // them now, so that no later update overtakes them.
                for status in self.updates.iter().skip(self.told) {
                    let status = Arc::clone(status);
                    self.send(Call::Update { status }, cx.fx);
                }
                if !self.updates.is_empty() {
                    let deadline = cx.now.mono + self.config.update_retry;
                    self.timers.set(Timer::Retry, deadline);
                }
            }
            Event::Launch { task } => {
                self.tasks.insert(task.task_id.clone(), Arc::clone(task));
            }
            Event::LaunchGroup { tasks } => {
                let seen = tasks.iter().map(|t| (t.task_id.clone(), Arc::clone(t)));
                self.tasks.extend(seen);
            }
            Event::Acknowledged { task_id, update_id } => {
                self.on_acknowledged(task_id, *update_id);
            }
            Event::Error { .. } => self.give_up(),
            Event::Heartbeat => return None,
            Event::Kill { .. } | Event::Message { .. } | Event::Shutdown => {}
        }
        Some(event)
    }

    fn on_acknowledged(&mut self, task_id: &TaskId, update_id: UpdateId) {
        let same = |status: &Arc<TaskStatus>| {
            status.task_id == *task_id && status.update_id == Some(update_id)
        };
        if let Some(place) = self.updates.iter().position(same) {
            self.updates.remove(place);
            self.tasks.remove(task_id);
        }
    }
}
