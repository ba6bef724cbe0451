//! The driver's state, its connection to the leader, and its deadlines.

use super::claims::Claims;
use super::reconcile::Reconciler;
use super::updates::Updates;
use super::{Config, Context, Effect, Event, Exit, LinkEnd, Notice};
use crate::ballot::Ballot;
use crate::detector::watch::LeaderWatch;
use crate::detector::{Backoff, Detector};
use crate::durable::{Parked, WriteSequence};
use crate::ids::{AgentId, FrameworkId, Peer, TaskId};
use crate::message::scheduler::{Call, CallId, ToMaster};
use crate::model::{FrameworkInfo, MasterInfo};
use crate::outbox::Outbox;
use crate::resources::Role;
use crate::rng::Rng;
use crate::time::{Now, Time, doubled, earliest};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Counts what the scheduler driver has done since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Subscriptions that a master accepted.
    pub subscriptions: u64,
    /// Status updates that the framework's logic has handled. Updates without an id are not
    /// counted.
    pub updates_handled: u64,
    /// Status updates that were received again after the logic had handled them.
    pub updates_again: u64,
    /// Acknowledgements of status updates. Some may have been dropped because the connection broke.
    pub acknowledgements: u64,
    /// Calls that were dropped because the scheduler was not subscribed, or because too many calls
    /// waited for the disk.
    pub calls_dropped: u64,
}

/// The state of the connection to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Link {
    /// Not connected. The next attempt to connect starts at `until`.
    Waiting { until: Time },
    /// The driver is opening a connection to a master.
    Connecting { peer: Peer, until: Time },
    /// Connected, but not subscribed. Only an instance of a replicated scheduler is in this state,
    /// because it subscribes only if it is elected as the leader.
    Open { peer: Peer },
    /// Waiting for the answer to this SUBSCRIBE.
    Subscribing {
        peer: Peer,
        call: CallId,
        until: Time,
    },
    /// The scheduler is subscribed. If no message arrives from the master before `until`, the
    /// driver treats the connection as broken.
    Subscribed {
        peer: Peer,
        heartbeat: Duration,
        until: Time,
    },
    /// The driver has ended.
    Ended,
}

/// A call that waits for earlier writes to become durable. It is sent only on the connection that
/// was open when it was created. After a reconnection it would be useless: any offers that it uses
/// are invalid, and any update that it acknowledges is sent again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Outgoing {
    pub(super) peer: Peer,
    pub(super) call: Call,
}

/// The state of a framework's shutdown that is in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stopping {
    pub(super) teardown: bool,
    pub(super) exit: Exit,
    pub(super) deadline: Time,
    /// The id of the `TEARDOWN` call, once this call was sent.
    pub(super) call: Option<CallId>,
}

/// A framework's connection to the current leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SchedulerDriver {
    pub(super) config: Config,
    pub(super) info: Arc<FrameworkInfo>,
    /// Whether this driver belongs to an instance of a replicated scheduler.
    pub(super) is_instance: bool,
    /// Whether the master has accepted the instance on the current connection.
    pub(super) has_joined: bool,
    pub(super) detector: Detector,
    pub(super) watch: LeaderWatch,
    rng: Rng,
    pub(super) link: Link,
    /// The address of the master that `link` connects to.
    pub(super) address: String,
    pub(super) master: Option<MasterInfo>,
    /// The highest ballot of a leader that accepted the framework.
    pub(super) ballot: Ballot,
    peers: u64,
    calls: u64,
    /// How many `SUBSCRIBE` calls in a row have received no answer.
    pub(super) unanswered: u32,
    pub(super) suppressed: BTreeSet<Role>,
    /// The roles that the last `SUBSCRIBE` call listed as suppressed.
    subscribed_without: BTreeSet<Role>,
    pub(super) outgoing: Parked<Outgoing>,
    /// The write that stores the framework's id, if a master assigned the id since this process
    /// started. No call is sent before this write is durable.
    pub(super) id_write: WriteSequence,
    pub(super) updates: Updates,
    pub(super) reconciler: Reconciler,
    pub(super) stopping: Option<Stopping>,
    /// Events that the framework's logic has yet to handle.
    pub(super) events: Outbox<Event>,
    pub(super) counters: Counters,
    #[serde(default)]
    pub(super) claims: Claims,
}

impl SchedulerDriver {
    /// Creates a driver that looks for the leader at once. `info` contains the framework's id if it
    /// has one already; `masters` must contain at least one address.
    #[must_use]
    pub fn new(
        config: Config,
        info: FrameworkInfo,
        masters: Vec<String>,
        rng: &Rng,
        now: Now,
    ) -> SchedulerDriver {
        let backoff = Backoff {
            first: config.detection_backoff_factor,
            most: config.detection_backoff_max,
        };
        SchedulerDriver {
            detector: Detector::new(masters, backoff, rng.fork("detector")),
            rng: rng.fork("driver"),
            watch: LeaderWatch::default(),
            updates: Updates::new(config.completed_tasks_max),
            address: String::new(),
            events: Outbox::new(config.calls_parked_max + 64),
            link: Link::Waiting { until: now.mono },
            config,
            info: Arc::new(info),
            is_instance: false,
            has_joined: false,
            master: None,
            ballot: Ballot::NONE,
            peers: 0,
            calls: 0,
            unanswered: 0,
            suppressed: BTreeSet::new(),
            subscribed_without: BTreeSet::new(),
            outgoing: Parked::default(),
            id_write: WriteSequence::default(),
            reconciler: Reconciler::default(),
            stopping: None,
            counters: Counters::default(),
            claims: Claims::default(),
        }
    }

    /// The framework's id, once a master has assigned one.
    #[must_use]
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.info.id.as_ref()
    }

    /// The framework's description.
    #[must_use]
    pub fn info(&self) -> &FrameworkInfo {
        &self.info
    }

    /// Whether a master accepted the subscription, and the connection has not broken since, as far
    /// as the driver has noticed.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        matches!(self.link, Link::Subscribed { .. })
    }

    /// Whether the driver has stopped permanently.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        matches!(self.link, Link::Ended)
    }

    /// Whether the driver is shutting down. The framework's logic receives no more events then.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// The current leader, while subscribed.
    #[must_use]
    pub fn master(&self) -> Option<&MasterInfo> {
        self.master.as_ref()
    }

    /// What the driver has done since the process started.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The number of tasks that the master has not reported on since the last subscription.
    #[must_use]
    pub fn unreconciled(&self) -> usize {
        self.reconciler.open()
    }

    /// The connection to the leader, which may still be opening.
    pub(super) fn peer(&self) -> Option<Peer> {
        match self.link {
            Link::Connecting { peer, .. }
            | Link::Open { peer }
            | Link::Subscribing { peer, .. }
            | Link::Subscribed { peer, .. } => Some(peer),
            Link::Waiting { .. } | Link::Ended => None,
        }
    }

    /// When [`Self::on_tick`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let link = match self.link {
            Link::Waiting { until }
            | Link::Connecting { until, .. }
            | Link::Subscribing { until, .. }
            | Link::Subscribed { until, .. } => Some(until),
            Link::Open { .. } => None,
            Link::Ended => return None,
        };
        let stopping = self.stopping.as_ref().map(|stopping| stopping.deadline);
        let silence = self.watch.deadline();
        earliest(&[link, silence, stopping, self.reconciler.deadline()])
    }

    /// Handles all deadlines that have passed.
    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>) {
        if self.stopping_is_late(cx.now) {
            self.exit(cx);
            return;
        }
        match self.link {
            Link::Waiting { until } if until <= cx.now.mono => self.connect(cx),
            Link::Connecting { until, .. } if until <= cx.now.mono => {
                self.lose(LinkEnd::Unreachable, cx);
            }
            Link::Subscribing { until, .. } if until <= cx.now.mono => {
                self.unanswered = self.unanswered.saturating_add(1);
                self.lose(LinkEnd::Unanswered, cx);
            }
            Link::Subscribed { until, .. } if until <= cx.now.mono => {
                self.lose(LinkEnd::Silent, cx);
            }
            // No deadline has been reached, so there is nothing to do.
            Link::Waiting { .. }
            | Link::Connecting { .. }
            | Link::Open { .. }
            | Link::Subscribing { .. }
            | Link::Subscribed { .. }
            | Link::Ended => {}
        }
        self.on_silence(cx);
        self.ask_again(cx);
    }

    pub(super) fn begin_with_first_master(&mut self) {
        self.detector.begin_with_first();
    }

    /// Allocates an unused id for a new outbound connection to a master.
    pub(super) fn next_peer(&mut self) -> Peer {
        let peer = Peer::Outbound(self.peers);
        self.peers += 1;
        peer
    }

    fn connect(&mut self, cx: &mut Context<'_>) {
        let address = self.detector.target();
        let peer = self.next_peer();
        self.address.clone_from(&address);
        self.watch.expect_answer(cx.now.mono);
        self.link = Link::Connecting {
            peer,
            until: cx.now.mono + self.config.connect_timeout,
        };
        cx.notice(Notice::Connecting {
            address: address.clone(),
        });
        cx.push(Effect::Connect { peer, address });
    }

    /// A connection is open. Sends the subscription through it.
    pub(super) fn on_connected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        match self.link {
            Link::Connecting { peer: wanted, .. } if wanted == peer => {
                self.on_any_message(cx);
                self.begin(peer, cx);
            }
            _ => self.on_question_connected(peer, cx),
        }
    }

    /// Starts to use a newly opened connection to a master. A replica of a replicated scheduler
    /// only marks the connection as open; any other scheduler subscribes immediately.
    pub(super) fn begin(&mut self, peer: Peer, cx: &mut Context<'_>) {
        if self.is_instance {
            self.watch.expect_answer(cx.now.mono);
            self.link = Link::Open { peer };
        } else {
            self.subscribe(peer, cx);
        }
    }

    /// Sends a subscription to the master at `peer`.
    pub(super) fn subscribe(&mut self, peer: Peer, cx: &mut Context<'_>) {
        self.watch.expect_answer(cx.now.mono);
        let call = self.next_call();
        let first = self.config.registration_backoff_factor;
        let most = self.config.registration_backoff_max;
        let timeout = doubled(first, self.unanswered, most);
        // Randomize the timeout for the leader's answer. If a thousand schedulers have overloaded a
        // new leader, they then do not all subscribe again at once.
        let timeout = self.rng.between(timeout / 2, timeout);
        self.link = Link::Subscribing {
            peer,
            call,
            until: cx.now.mono + timeout,
        };
        self.subscribed_without = self.suppressed.clone();
        let message = ToMaster {
            id: call,
            framework_id: self.info.id.clone(),
            call: Call::Subscribe {
                framework: Arc::clone(&self.info),
                suppressed_roles: self.suppressed.iter().cloned().collect(),
            },
        };
        cx.push(Effect::ToMaster { peer, message });
    }

    /// Sends the changes that the framework's logic made to the suppressed roles while the
    /// subscription was in progress.
    pub(super) fn correct_suppression(&mut self, cx: &mut Context<'_>) {
        let told = core::mem::take(&mut self.subscribed_without);
        let revived: Vec<Role> = told.difference(&self.suppressed).cloned().collect();
        let suppressed: Vec<Role> = self.suppressed.difference(&told).cloned().collect();
        if !revived.is_empty() {
            self.call(Call::Revive { roles: revived }, cx);
        }
        if !suppressed.is_empty() {
            self.call(Call::Suppress { roles: suppressed }, cx);
        }
    }

    /// Handles a broken connection to `peer`. Does nothing if the driver no longer uses that
    /// connection.
    pub(super) fn on_disconnected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        if self.watch.asks(peer) {
            return self.watch.on_disconnected(cx.now.mono);
        }
        if self.peer() != Some(peer) {
            return;
        }
        let why = match self.link {
            Link::Connecting { .. } => LinkEnd::Unreachable,
            _ => LinkEnd::Broken,
        };
        self.lose(why, cx);
    }

    /// Closes the connection and schedules the next attempt.
    pub(super) fn lose(&mut self, why: LinkEnd, cx: &mut Context<'_>) {
        let backoff = self.detector.on_failure();
        let was_accepted = self.is_subscribed() || (self.is_standing_by() && self.has_joined);
        let wait = if was_accepted {
            // The leader answered a moment ago, so its successor is probably being elected now. Try
            // the other masters almost at once.
            self.rng
                .between(Duration::ZERO, self.config.reconnect_jitter)
        } else {
            backoff
        };
        self.lose_for(wait, why, cx);
    }

    /// Closes the connection, and waits for exactly `wait` before the next attempt.
    pub(super) fn lose_for(&mut self, wait: Duration, why: LinkEnd, cx: &mut Context<'_>) {
        self.leave(cx);
        self.link = Link::Waiting {
            until: cx.now.mono + wait,
        };
        cx.notice(Notice::Disconnected {
            why,
            retry_in: wait,
        });
        assert!(self.peer().is_none());
    }

    /// Closes all connections. The caller sets the next `link`.
    pub(super) fn leave(&mut self, cx: &mut Context<'_>) {
        if let Some(peer) = self.peer() {
            // Broken connections are closed too: a half-open one must not keep its file descriptor.
            cx.push(Effect::Close { peer });
        }
        if let Some(question) = self.watch.stop() {
            cx.push(Effect::Close { peer: question });
        }
        self.master = None;
        self.has_joined = false;
        self.reconciler.stop();
        if self.is_subscribed() {
            self.events.push(Event::Disconnected);
        }
    }

    pub(super) fn next_call(&mut self) -> CallId {
        self.calls += 1;
        CallId(self.calls)
    }

    /// Starts to ask the master about `tasks`. They must be all tasks that have not ended, as far
    /// as the framework's logic knows.
    pub(super) fn reconcile(
        &mut self,
        tasks: Vec<(TaskId, Option<AgentId>)>,
        cx: &mut Context<'_>,
    ) {
        assert!(self.is_subscribed());
        self.reconciler.start(tasks);
        self.call(Call::Reconcile { tasks: Vec::new() }, cx);
        self.arm_reconciler(cx.now);
        self.report_reconciled(cx);
    }

    pub(super) fn report_reconciled(&mut self, cx: &mut Context<'_>) {
        if let Some((tasks, rounds)) = self.reconciler.take_completed() {
            cx.notice(Notice::Reconciled { tasks, rounds });
            self.events.push(Event::Reconciled);
        }
    }

    pub(super) fn arm_reconciler(&mut self, now: Now) {
        let config = &self.config;
        let wait = self.reconciler.wait(
            config.reconcile_backoff_factor,
            config.reconcile_backoff_max,
            config.reconcile_interval_factor,
            config.reconcile_interval,
        );
        self.reconciler
            .set_deadline(wait.map(|wait| now.mono + wait));
    }
}
