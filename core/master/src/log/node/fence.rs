//! The leader's side of a join: a replica that lost its votes may vote again once a majority has
//! recorded its new incarnation. See [`crate::log`] for the reasons.

use super::Node;
use crate::log::effect::Notice;
use crate::log::fences::Joining;
use crate::log::life::Incarnation;
use crate::log::message::{Fenced, Message};
use crate::log::out::Out;
use alloc::boxed::Box;
use tepui_core::ids::MasterId;

impl Node {
    /// Handles the request of a replica that has lost its votes to join again as a new incarnation.
    /// Only an elected leader acts on this request.
    pub(super) fn on_join(&mut self, from: MasterId, incarnation: Incarnation, out: &mut Out<'_>) {
        if self.acting().is_none() || from == out.me {
            return;
        }
        let resend_at = out.now + self.config.resend_min;
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        let membership = &self.replica.membership;
        if leading.changing.is_some() {
            // A membership change is in flight. It lists all incarnations that were recorded before
            // it, and would lack this one. Ignore the request; the joiner will repeat it.
            return;
        }
        if !membership.contains(from) {
            let Some(learner) = leading.learners.get_mut(&from) else {
                // No operator has requested to add this master.
                return;
            };
            learner.joining = true;
        }
        // Another incarnation of that master has answered recently, so this is a delayed request of
        // an earlier one. Accepting it would void the votes of the current incarnation.
        let now = out.now;
        let long = self.config.lease_timeout;
        let latest = leading.latest.get(&from);
        if latest.is_some_and(|(sent, alive)| *alive != incarnation && now.since(*sent) < long) {
            return;
        }
        match leading
            .fences
            .on_join(membership, ballot, from, incarnation, resend_at)
        {
            Joining::Wait => {}
            Joining::Granted => self.grant(from, out),
            Joining::Fence(life) => {
                coordinator.lives.record(from, life);
                for to in membership.masters().iter().map(|master| master.id) {
                    if to != from {
                        out.send(
                            to,
                            Message::Fence {
                                ballot,
                                joiner: from,
                                life,
                            },
                        );
                    }
                }
            }
        }
    }

    /// Repeats the requests to record a joiner's new incarnation.
    pub(super) fn fence_again(&mut self, out: &mut Out<'_>) {
        let next = out.now + self.config.resend_max;
        let membership = &self.replica.membership;
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        for (joiner, life, votes) in leading.fences.due(out.now, next) {
            for to in membership.masters().iter().map(|master| master.id) {
                if to != joiner && !membership.voted(votes, to) {
                    out.send(
                        to,
                        Message::Fence {
                            ballot,
                            joiner,
                            life,
                        },
                    );
                }
            }
        }
    }

    pub(super) fn on_fenced(&mut self, from: MasterId, fenced: &Fenced, out: &mut Out<'_>) {
        self.record_progress(from, fenced.ballot, fenced.incarnation, fenced.written);
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        if coordinator.ballot != fenced.ballot {
            return;
        }
        coordinator.lives.merge(&fenced.lives);
        if coordinator.lives.supersede(from, fenced.incarnation) {
            out.notice(Notice::VoidVoteIgnored { from });
            return;
        }
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        let membership = &self.replica.membership;
        if leading.fences.on_fenced(membership, from, fenced) {
            out.notice(Notice::Fenced {
                joiner: fenced.joiner,
                incarnation: fenced.life.incarnation,
            });
            self.grant(fenced.joiner, out);
        }
    }

    /// Sends a joiner its permission to vote, if a quorum has recorded its incarnation.
    fn grant(&mut self, joiner: MasterId, out: &mut Out<'_>) {
        let Some(coordinator) = &self.coordinator else {
            return;
        };
        let Some(leading) = coordinator.leading() else {
            return;
        };
        let proposed = leading.pipeline.proposed_through();
        let end = proposed.max(self.replica.end());
        if let Some(grant) = leading.fences.grant(joiner, coordinator.ballot, end) {
            out.send(joiner, Message::Grant(Box::new(grant)));
        }
    }
}
