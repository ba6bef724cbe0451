//! Phase two of Paxos: the leader proposes values, sends unanswered proposals again, and notes
//! which values a majority has accepted. Also its lease, without which it may not act.

use super::Node;
use crate::log::Ballot;
use crate::log::action::Action;
use crate::log::change::LearnerAnswer;
use crate::log::coordinator::{Coordinator, Phase};
use crate::log::effect::{Demotion, Effect, Reject};
use crate::log::message::Message;
use crate::log::out::Out;
use crate::log::pipeline::{Batch, Proposal};
use alloc::sync::Arc;
use tepui_core::ids::MasterId;
use tepui_core::time::{Time, earliest};

impl Node {
    pub(super) fn on_append(&mut self, token: u64, value: Arc<[u8]>, out: &mut Out<'_>) {
        let unsnapped = self.replica.entries.len() as u64;
        let acting = self.acting().is_some();
        let leading = self.coordinator.as_mut().and_then(Coordinator::leading_mut);
        let refused = match leading {
            Some(leading) if acting => {
                if value.len() > self.config.value_bytes_max {
                    let bytes_max = self.config.value_bytes_max as u64;
                    Some(Reject::TooLarge { bytes_max })
                } else if leading.pipeline.queued_count() >= self.config.queue_max
                    || unsnapped >= self.config.entries_max
                {
                    Some(Reject::Overloaded)
                } else {
                    leading.pipeline.push(Proposal {
                        token: Some(token),
                        action: Action::Append(value),
                    });
                    None
                }
            }
            _ => Some(Reject::NotLeading {
                leader: self.election.leader(),
            }),
        };
        match refused {
            Some(why) => out.fx.push(Effect::Rejected { token, why }),
            None => self.pump(out),
        }
    }

    /// Proposes as many queued values as the window allows.
    pub(super) fn pump(&mut self, out: &mut Out<'_>) {
        let learned_through = self.replica.learned_through;
        let digest = self.replica.history.last();
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        for _ in 0..self.config.window_messages {
            let Some(batch) = leading.pipeline.issue(out.now, &self.config) else {
                break;
            };
            let accept = Message::Accept {
                ballot,
                first: batch.first,
                learned_through,
                digest,
                actions: Arc::clone(&batch.actions),
            };
            out.send_all(&self.replica.membership, accept);
        }
    }

    pub(super) fn on_accepted(&mut self, from: MasterId, message: &Message, out: &mut Out<'_>) {
        let Message::Accepted {
            ballot,
            first,
            count,
            incarnation,
            written,
        } = *message
        else {
            return;
        };
        self.record_progress(from, ballot, incarnation, written);
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let Some(leading) = coordinator.leading_for(ballot, from, incarnation, out) else {
            return;
        };
        let membership = &self.replica.membership;
        if leading.pipeline.on_accepted(membership, from, first, count) {
            self.choose(out);
        }
    }

    /// Learns the values that a quorum has accepted, in order, and reports them to the owner of
    /// this log node.
    fn choose(&mut self, out: &mut Out<'_>) {
        let mut any = false;
        while let Some((ballot, batch)) = self.pop_chosen() {
            any = true;
            let learned = self.replica.learn(ballot, batch.last(), out);
            assert!(
                learned,
                "a leader accepts what it proposes before others do"
            );
            for (offset, token) in &batch.tokens {
                let position = batch.first.after(u64::from(*offset));
                out.fx.push(Effect::Appended {
                    token: *token,
                    position,
                });
            }
        }
        if !any {
            return;
        }
        self.after_apply(out);
        self.pump(out);
        self.announce(out);
        self.consider_elected(out);
    }

    fn pop_chosen(&mut self) -> Option<(Ballot, Batch)> {
        let coordinator = self.coordinator.as_mut()?;
        let ballot = coordinator.ballot;
        let leading = coordinator.leading_mut()?;
        let batch = leading.pipeline.pop_chosen(&self.replica.membership)?;
        Some((ballot, batch))
    }

    /// Sends the last learned position at once if no other value is queued or in flight. Otherwise
    /// a later message contains it.
    fn announce(&mut self, out: &mut Out<'_>) {
        let Some(coordinator) = &self.coordinator else {
            return;
        };
        let idle = coordinator.leading().is_some_and(|l| l.pipeline.is_idle());
        if idle {
            let message = Message::Learned {
                ballot: coordinator.ballot,
                through: self.replica.learned_through,
                digest: self.replica.history.last(),
            };
            out.send_others(&self.replica.membership, &message);
        }
    }

    pub(super) fn heartbeat(&mut self, out: &mut Out<'_>) {
        let replica = &self.replica;
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        leading.heartbeat_at = out.now + self.config.heartbeat_interval;
        let membership = &self.replica.membership;
        // The leader's lease needs a quorum, in which the leader itself counts.
        leading
            .lease
            .on_answer(out.now, membership, out.me, out.now);
        let message = Message::Heartbeat {
            ballot,
            sent: out.now,
            learned_through: replica.learned_through,
            digest: replica.history.last(),
            incarnation: replica.incarnation,
            written: replica.durable_count(),
        };
        out.send_others(membership, &message);
        let now = out.now;
        leading.learners.retain(|_, learner| learner.until > now);
        for learner in leading.learners.keys() {
            out.send(*learner, message.clone());
        }
    }

    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: MasterId,
        message: &Message,
        out: &mut Out<'_>,
    ) {
        let Message::HeartbeatAck {
            ballot,
            sent,
            learned_through,
            digest,
            incarnation,
        } = *message
        else {
            return;
        };
        self.fetch_known(from, learned_through);
        if let Some(coordinator) = &mut self.coordinator
            && coordinator.ballot == ballot
            && let Some(leading) = coordinator.leading_mut()
        {
            let latest = leading.latest.entry(from).or_insert((sent, incarnation));
            *latest = (*latest).max((sent, incarnation));
        }
        if !self.agrees(from, learned_through, digest, out) {
            return;
        }
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let Some(leading) = coordinator.leading_for(ballot, from, incarnation, out) else {
            return;
        };
        let membership = &self.replica.membership;
        if !membership.contains(from) && !leading.learners.contains_key(&from) {
            return;
        }
        let answer = LearnerAnswer {
            sent,
            incarnation,
            learned_through,
        };
        Node::on_learner_answer(leading, from, answer);
        leading.lease.on_answer(out.now, membership, from, sent);
        self.consider_elected(out);
    }

    /// Steps down if the lease has expired.
    pub(super) fn check_lease(&mut self, out: &mut Out<'_>) {
        let leading = self.coordinator.as_ref().and_then(Coordinator::leading);
        if self.replica.membership.quorum() == 1 {
            // A single master is its own quorum, so its lease never expires.
            return;
        }
        if leading.is_some_and(|leading| out.now >= leading.stops_at()) {
            self.demote(Demotion::LeaseExpired, out);
        }
    }

    pub(super) fn tick_leading(&mut self, out: &mut Out<'_>) {
        match self.coordinator.as_ref().map(|c| &c.phase) {
            None => {}
            Some(Phase::Preparing(campaign)) => {
                if out.now >= campaign.give_up_at {
                    self.demote(Demotion::CampaignTimeout, out);
                } else if out.now >= campaign.retry_at {
                    self.prepare_again(out);
                }
            }
            Some(Phase::Leading(leading)) => {
                let oldest = leading.pipeline.oldest_issued();
                let late = |issued: Time| out.now >= issued + self.config.store_timeout;
                if oldest.is_some_and(late) {
                    self.demote(Demotion::StoreTimeout, out);
                    return;
                }
                if out.now >= leading.heartbeat_at {
                    self.heartbeat(out);
                }
                self.accept_again(out);
                self.fence_again(out);
            }
        }
    }

    /// Sends values again to the masters that have not accepted them in time.
    fn accept_again(&mut self, out: &mut Out<'_>) {
        let learned_through = self.replica.learned_through;
        let digest = self.replica.history.last();
        let membership = &self.replica.membership;
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        for batch in leading.pipeline.due(out.now, &self.config) {
            for to in membership.others(out.me) {
                if batch.accepted_by(membership, to) {
                    continue;
                }
                let actions = Arc::clone(&batch.actions);
                let first = batch.first;
                out.send(
                    to,
                    Message::Accept {
                        ballot,
                        first,
                        learned_through,
                        digest,
                        actions,
                    },
                );
            }
        }
    }

    pub(super) fn leading_deadline(&self) -> Option<Time> {
        match &self.coordinator.as_ref()?.phase {
            Phase::Preparing(campaign) => Some(campaign.retry_at.min(campaign.give_up_at)),
            Phase::Leading(leading) => {
                let pipeline = &leading.pipeline;
                let store = pipeline
                    .oldest_issued()
                    .map(|at| at + self.config.store_timeout);
                // A single master needs no lease, and has no master to send heartbeats to. Another
                // master is added only as a learner that has answered recent heartbeats.
                let has_others =
                    self.replica.membership.quorum() > 1 || !leading.learners.is_empty();
                let deadlines = [
                    has_others.then_some(leading.heartbeat_at),
                    has_others.then_some(leading.stops_at()),
                    pipeline.resend_at(),
                    store,
                    leading.fences.resend_at(),
                ];
                earliest(&deadlines)
            }
        }
    }
}
