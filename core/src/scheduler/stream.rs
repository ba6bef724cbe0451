//! Messages from the master: the event stream, and answers to calls.

use super::driver::Link;
use super::{Context, Event, LinkEnd, Notice, SchedulerDriver, Write};
use crate::ballot::Ballot;
use crate::ids::{FrameworkId, Peer};
use crate::message::scheduler::{self, Call, CallId, ToScheduler};
use crate::message::{FRAMEWORK_REMOVED, Reject};
use crate::model::{FrameworkInfo, MasterInfo, TaskStatus};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

/// Limits for the heartbeat interval that a master announces. With a shorter one the driver would
/// be busy all the time, with a longer one it would not notice a broken connection.
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
const HEARTBEAT_MAX: Duration = Duration::from_secs(3600);

impl SchedulerDriver {
    /// Handles a message from a master. Messages from old connections are ignored, because they
    /// belong to an earlier subscription. For example, when the driver repeats its subscription,
    /// the master sends "failed over" to the old connection (MESOS-659).
    pub(super) fn on_message(&mut self, peer: Peer, message: ToScheduler, cx: &mut Context<'_>) {
        if self.watch.asks(peer) {
            return self.on_answer(&message, cx);
        }
        if self.peer() != Some(peer) {
            return;
        }
        self.on_any_message(cx);
        if let Link::Subscribed {
            heartbeat, until, ..
        } = &mut self.link
        {
            let timeout = heartbeat.saturating_mul(self.config.heartbeats_missed_max);
            *until = cx.now.mono + timeout;
        }
        match message {
            ToScheduler::Event(event) => self.on_event(event, cx),
            ToScheduler::Alive { interval, masters } if self.is_subscribed() || self.has_joined => {
                self.detector.learn(&masters);
                self.watch.expect_alive(cx.now.mono, interval);
            }
            ToScheduler::Claims(statuses) if self.is_subscribed() && self.stopping.is_none() => {
                self.claims.news = Some(statuses);
            }
            ToScheduler::Alive { .. } | ToScheduler::Replicated(_) | ToScheduler::Claims(_) => {}
            ToScheduler::Reply { id, result } => {
                let ends = self.stopping.as_ref().is_some_and(|s| s.call == Some(id));
                match result {
                    Ok(()) if ends => self.exit(cx),
                    Ok(()) => {}
                    Err(reject) => self.on_reject(id, reject, cx),
                }
            }
        }
    }

    fn on_event(&mut self, event: scheduler::Event, cx: &mut Context<'_>) {
        use scheduler::Event as E;
        match event {
            E::Subscribed {
                framework_id,
                heartbeat_interval,
                master,
                ballot,
            } => {
                if self.is_taken_by(ballot, cx) {
                    let heartbeat = heartbeat_interval;
                    self.on_subscribed(framework_id, heartbeat, master, cx);
                }
            }
            E::Error { message } if self.stopping.is_some() => {
                // The master has already removed the framework, which was the goal of the shutdown.
                let _ = message;
                self.exit(cx);
            }
            E::Error { message } => self.fail(format!("the master ended it: {message}"), cx),
            // Events before `SUBSCRIBED` do not belong to this subscription (MESOS-8641).
            _ if !self.is_subscribed() || self.stopping.is_some() => {}
            E::Heartbeat => {}
            E::Offers(offers) => self.events.push(Event::Offers(offers)),
            E::Rescind { offer_id } => self.events.push(Event::Rescind { offer_id }),
            E::Update { status } => self.on_update(status, cx),
            E::Message {
                agent_id,
                executor_id,
                data,
            } => self.events.push(Event::Message {
                agent_id,
                executor_id,
                data,
            }),
            E::Failure {
                agent_id,
                executor_id,
                status,
            } => self.events.push(Event::Failure {
                agent_id,
                executor_id,
                status,
            }),
            E::InverseOffers(offers) => self.events.push(Event::InverseOffers(offers)),
            E::RescindInverseOffer { offer_id } => {
                self.events.push(Event::RescindInverseOffer { offer_id });
            }
            E::UpdateOperationStatus { status } => self.events.push(Event::Operation { status }),
            // Masters send this only for tasks whose `TaskInfo` is invalid, and this driver cannot
            // create such tasks.
            E::Malformed { .. } => {}
        }
    }

    /// Whether the leader's ballot is at least as high as that of all earlier leaders. If not,
    /// closes the connection: this leader was replaced, but may not have noticed it yet, and may
    /// report outdated task states.
    pub(super) fn is_taken_by(&mut self, ballot: Ballot, cx: &mut Context<'_>) -> bool {
        if ballot < self.ballot {
            self.lose(LinkEnd::StaleLeader, cx);
            return false;
        }
        if ballot > self.ballot {
            self.ballot = ballot;
            if !self.is_instance {
                self.persist(Write::Leader(ballot), cx);
            }
        }
        true
    }

    fn on_subscribed(
        &mut self,
        framework_id: FrameworkId,
        heartbeat: Duration,
        master: MasterInfo,
        cx: &mut Context<'_>,
    ) {
        let Link::Subscribing { peer, .. } = self.link else {
            return;
        };
        match &self.info.id {
            None => {
                self.info = Arc::new(FrameworkInfo {
                    id: Some(framework_id.clone()),
                    ..(*self.info).clone()
                });
                self.persist(Write::Framework(framework_id.clone()), cx);
                self.id_write = self.outgoing.issued();
            }
            Some(id) if *id == framework_id => {}
            Some(id) => {
                let message = format!("the master knows framework {id} as {framework_id}");
                self.fail(message, cx);
                return;
            }
        }
        let heartbeat = heartbeat.clamp(HEARTBEAT_MIN, HEARTBEAT_MAX);
        let timeout = heartbeat.saturating_mul(self.config.heartbeats_missed_max);
        self.link = Link::Subscribed {
            peer,
            heartbeat,
            until: cx.now.mono + timeout,
        };
        self.master = Some(master.clone());
        self.unanswered = 0;
        self.detector.on_accepted();
        self.watch.on_accepted();
        self.counters.subscriptions += 1;
        cx.notice(Notice::Subscribed {
            framework_id: framework_id.clone(),
            master: master.address.clone(),
        });
        match &self.stopping {
            Some(stopping) if stopping.teardown => self.call(Call::Teardown, cx),
            Some(_) => {}
            None => {
                self.correct_suppression(cx);
                self.repeat_claims(cx);
                self.events.push(Event::Subscribed {
                    framework_id,
                    master,
                });
            }
        }
    }

    fn on_update(&mut self, status: Arc<TaskStatus>, cx: &mut Context<'_>) {
        if self.reconciler.on_answer(&status) {
            self.arm_reconciler(cx.now);
        }
        if self.updates.was_handled(&status) {
            self.counters.updates_again += 1;
            cx.notice(Notice::DuplicateUpdate {
                task_id: status.task_id.clone(),
            });
            self.acknowledge(&status, cx);
        } else {
            self.events.push(Event::Update { status });
        }
        self.report_reconciled(cx);
    }

    /// Call this when the logic has handled `status`. Acknowledges the update, if it has an id.
    pub(super) fn on_handled(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        self.updates.on_handled(status);
        if status.update_id.is_some() {
            self.counters.updates_handled += 1;
            self.acknowledge(status, cx);
        }
    }

    fn acknowledge(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        let (Some(update_id), Some(agent_id)) = (status.update_id, &status.agent_id) else {
            return;
        };
        self.counters.acknowledgements += 1;
        let call = Call::Acknowledge {
            agent_id: agent_id.clone(),
            task_id: status.task_id.clone(),
            update_id,
        };
        self.call(call, cx);
    }

    fn on_reject(&mut self, id: CallId, reject: Reject, cx: &mut Context<'_>) {
        if let Reject::NotLeading { leader } = &reject {
            let wait = self.detector.on_redirect(leader.as_ref());
            self.lose_for(wait, LinkEnd::NotLeading, cx);
            return;
        }
        if self.is_standing_by() {
            return self.on_instance_rejected(&reject, cx);
        }
        if matches!(self.link, Link::Subscribing { call, .. } if call == id) {
            self.on_subscription_refused(&reject, cx);
            return;
        }
        if matches!(
            reject,
            Reject::NotSubscribed(_) | Reject::NoSuchFramework(_)
        ) {
            // The master does not have this subscription any more: subscribe again.
            self.lose(LinkEnd::Refused, cx);
            return;
        }
        let ends = self.stopping.as_ref().is_some_and(|s| s.call == Some(id));
        cx.notice(Notice::CallRejected { reject });
        if ends {
            self.exit(cx);
        }
    }

    fn on_subscription_refused(&mut self, reject: &Reject, cx: &mut Context<'_>) {
        match reject {
            Reject::Busy(_) | Reject::NotSubscribed(_) => {
                self.unanswered = self.unanswered.saturating_add(1);
                self.lose(LinkEnd::Refused, cx);
            }
            // The framework was removed, so give up this term. The next term gets a new framework
            // id.
            Reject::Refused(why) if self.is_instance && why == FRAMEWORK_REMOVED => {
                self.lose(LinkEnd::TermEnded, cx);
            }
            _ if self.stopping.is_some() => self.exit(cx),
            _ => {
                let message = String::from("the master refused the framework: ");
                self.fail(format!("{message}{reject}"), cx);
            }
        }
    }
}
