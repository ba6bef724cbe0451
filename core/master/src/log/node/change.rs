//! Changes the masters of a running cluster. See [`crate::log`] for why this is safe.

use super::Node;
use crate::log::Position;
use crate::log::action::Action;
use crate::log::change::{Change, ChangeState, LearnerAnswer, Waiting};
use crate::log::coordinator::{Coordinator, Leading};
use crate::log::effect::{Demotion, Effect, Fatal, Notice};
use crate::log::membership::{MASTERS_MAX, Membership, MembershipError, Votes};
use crate::log::message::Message;
use crate::log::out::Out;
use crate::log::pipeline::Proposal;
use crate::log::status::Status;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// How long a leader sends heartbeats to a new master after the last request to add it.
const LEARNER_KEPT: Duration = Duration::from_secs(10);

/// The state of a master that was removed from the cluster. Its own vote may have helped to choose
/// the removal, and the remaining masters may need that vote again until a majority of them has
/// learned the removal. So the master keeps answering until then.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::log) struct Retirement {
    through: Position,
    learned_by: BTreeSet<MasterId>,
    retry_at: Time,
}

impl Node {
    /// Handles a request to change the set of masters. The caller repeats the same request to learn
    /// the progress of the change.
    pub(super) fn on_change(&mut self, token: u64, change: &Change, out: &mut Out<'_>) {
        let state = match change {
            _ if self.acting().is_none() => ChangeState::NotLeading {
                leader: self.election.leader(),
            },
            Change::Add(master) if self.replica.membership.contains(master.id) => self.settled(),
            Change::Remove(id) if !self.replica.membership.contains(*id) => self.settled(),
            Change::Remove(id) if *id == out.me && self.replica.membership.count() > 1 => {
                self.hand_over(out)
            }
            _ => self.consider_change(change, out),
        };
        out.fx.push(Effect::Changed { token, state });
    }

    /// Handles a request to remove this leader itself. A leader always needs its own vote, which
    /// would no longer count after the removal. So it steps down, and the next leader removes it.
    /// If too few of the other masters answer, it continues to lead instead.
    fn hand_over(&mut self, out: &mut Out<'_>) -> ChangeState {
        let lives = self.replica.lives.clone();
        let lacking = match self.replica.membership.without(out.me, lives) {
            Ok(next) => self.lacks_quorum(&next, out),
            Err(why) => return ChangeState::Refused(why),
        };
        lacking.map_or_else(
            || {
                self.step_down(out);
                ChangeState::Waiting(Waiting::HandingOver)
            },
            ChangeState::Waiting,
        )
    }

    /// If too few masters of `next` have answered recently, returns how many have answered, and how
    /// many must.
    fn lacks_quorum(&self, next: &Membership, out: &Out<'_>) -> Option<Waiting> {
        let leading = self.coordinator.as_ref()?.leading()?;
        let length = self.config.lease_timeout;
        let alive = next
            .masters()
            .iter()
            .filter(|master| {
                master.id == out.me
                    || leading.learners.contains_key(&master.id)
                    || leading.lease.answered_since(master.id, out.now, length)
            })
            .count() as u32;
        let needed = next.quorum() as u32;
        (alive < needed).then_some(Waiting::Quorum { alive, needed })
    }

    /// Returns whether the membership change is done or still being stored. It is done once a
    /// majority of the masters has learned it, because the new membership then survives the loss of
    /// any minority.
    fn settled(&self) -> ChangeState {
        let membership = &self.replica.membership;
        let others = membership.others(self.config.me);
        let learned = others.filter(|id| self.fetch.has(*id) >= self.changed_at);
        if learned.count() + 1 >= membership.quorum() {
            ChangeState::Done
        } else {
            ChangeState::Waiting(Waiting::Storing)
        }
    }

    /// Proposes a change if it is valid and the new membership has a quorum that answers. Otherwise
    /// returns what the change waits for.
    fn consider_change(&mut self, change: &Change, out: &mut Out<'_>) -> ChangeState {
        let Some(coordinator) = &mut self.coordinator else {
            return ChangeState::NotLeading { leader: None };
        };
        let membership = &self.replica.membership;
        let lives = coordinator.lives.clone();
        let next = match change {
            Change::Add(master) => membership.with(master.clone(), lives),
            Change::Remove(id) => membership.without(*id, lives),
        };
        let next = match next {
            Ok(next) => next,
            Err(why) => return ChangeState::Refused(why),
        };
        if let Change::Add(master) = change
            && let Err(state) = self.check_learner(master.id, out)
        {
            return state;
        }
        let lacking = self.lacks_quorum(&next, out);
        let Some(leading) = self.coordinator.as_mut().and_then(Coordinator::leading_mut) else {
            return ChangeState::NotLeading { leader: None };
        };
        if leading.changing.is_some() {
            return ChangeState::Waiting(Waiting::Storing);
        }
        if let Some(lacking) = lacking {
            return ChangeState::Waiting(lacking);
        }
        let next = Arc::new(next);
        leading.changing = Some(Arc::clone(&next));
        leading.pipeline.push(Proposal {
            token: None,
            action: Action::Membership(next),
        });
        self.pump(out);
        ChangeState::Waiting(Waiting::Storing)
    }

    /// Checks that a new master can be added now: it must answer, have joined as a new incarnation,
    /// and have caught up. Otherwise the error says what it waits for. Until it is added, the
    /// master is not counted in any quorum, so it cannot block the cluster.
    fn check_learner(&mut self, master: MasterId, out: &mut Out<'_>) -> Result<(), ChangeState> {
        let of = self.replica.learned_through;
        let near = self.config.chunk_entries_max as u64;
        let Some(coordinator) = &mut self.coordinator else {
            return Err(ChangeState::NotLeading { leader: None });
        };
        let life = coordinator.lives.life(master);
        let Some(leading) = coordinator.leading_mut() else {
            return Err(ChangeState::NotLeading { leader: None });
        };
        if !leading.learners.contains_key(&master) && leading.learners.len() >= MASTERS_MAX {
            let why = MembershipError::Many(leading.learners.len() + 1);
            return Err(ChangeState::Refused(why));
        }
        let learner = leading.learners.entry(master).or_default();
        learner.until = out.now + LEARNER_KEPT;
        let Some(answer) = learner.answer else {
            return Err(ChangeState::Waiting(match learner.joining {
                false => Waiting::Silent(master),
                true => Waiting::CatchingUp {
                    master,
                    learned_through: Position::ZERO,
                    of,
                },
            }));
        };
        if out.now.since(answer.sent) >= self.config.lease_timeout {
            return Err(ChangeState::Waiting(Waiting::Silent(master)));
        }
        let learned_through = answer.learned_through;
        let fenced = life.is_some_and(|life| life.incarnation == answer.incarnation);
        if !fenced {
            // This master obtained its vote while bootstrapping another cluster. No majority of
            // this cluster has recorded its incarnation, so it must drop that vote and join as a
            // new incarnation.
            let incarnation = answer.incarnation;
            out.send(master, Message::Superseded { incarnation });
        }
        if !fenced || of.beyond(learned_through) > near {
            return Err(ChangeState::Waiting(Waiting::CatchingUp {
                master,
                learned_through,
                of,
            }));
        }
        Ok(())
    }

    /// Stores a heartbeat answer from a master that is to be added.
    pub(super) fn on_learner_answer(leading: &mut Leading, from: MasterId, answer: LearnerAnswer) {
        if let Some(learner) = leading.learners.get_mut(&from) {
            learner.answer = Some(answer);
        }
    }

    /// Whether this master may start a pre-vote or a campaign.
    pub(super) fn may_campaign(&self) -> bool {
        self.replica.votes()
            && self.coordinator.is_none()
            && self.replica.membership.contains(self.config.me)
    }

    /// Whether this master votes, but is not a member of the latest membership that it has learned.
    /// Either it is yet to be added, or it was added and removed again while it was disconnected.
    pub(super) fn is_outside(&self) -> bool {
        self.replica.votes()
            && self.retirement.is_none()
            && !self.replica.membership.contains(self.config.me)
    }

    /// Whether this master should handle `message` from the master `from`. A sender that is not in
    /// the known membership may still send requests, may have learned more of the log, and may even
    /// be the leader. So only its votes and rejections are ignored.
    pub(super) fn should_handle(&self, from: MasterId, message: &Message) -> bool {
        let membership = &self.replica.membership;
        // A master that is configured as the only one gets its vote without asking others. That
        // vote is valid only in a cluster of its own, so the master must first bootstrap that
        // cluster. Otherwise it would vote among masters that knew it before it lost its disk.
        let is_founder = membership.count() == 1 && membership.epoch() == 0;
        if is_founder && self.replica.status != Status::Recovering {
            return false;
        }
        membership.contains(from)
            || !matches!(
                message,
                Message::Promise(_)
                    | Message::Accepted { .. }
                    | Message::Nack { .. }
                    | Message::Fenced(_)
                    | Message::PreVoteReply { .. }
            )
    }

    /// Called after entries were applied: checks whether they changed the masters.
    pub(super) fn consider_masters(&mut self, out: &mut Out<'_>) {
        let membership = &self.replica.membership;
        if membership.epoch() == self.epoch {
            return;
        }
        self.epoch = membership.epoch();
        self.changed_at = self.replica.learned_through;
        out.notice(Notice::MastersChanged {
            epoch: membership.epoch(),
            count: membership.count() as u32,
        });
        let removed = membership.was_removed(out.me);
        let alone = membership.quorum() == 1 && membership.contains(out.me);
        // Discard the answers to open requests, because they were counted under the old membership.
        self.election.close();
        self.joiner.asked = Votes::default();
        if alone {
            // This is the only master, so no other master can check whether its disk has lost
            // records.
            self.replica.confirmed = true;
            self.consider_return(out);
        }
        self.recount(out);
        if removed {
            self.retire(out);
        }
    }

    /// Called after a membership change. If this master is a leader or a candidate, it remains one
    /// only if the set of voters is unchanged, or if it proposed the new membership itself.
    /// Otherwise it gives up its ballot and campaigns again.
    fn recount(&mut self, out: &mut Out<'_>) {
        let membership = self.replica.membership.clone();
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let changing = coordinator.leading().and_then(|l| l.changing.as_deref());
        let own = changing == Some(&membership);
        if !own && !coordinator.under.same_voters(&membership) {
            self.demote(Demotion::MastersChanged, out);
            if self.may_campaign() {
                self.campaign(out);
            }
            return;
        }
        let previous = core::mem::replace(&mut coordinator.under, membership.clone());
        if !own {
            return;
        }
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        leading.changing = None;
        leading.learners.retain(|id, _| !membership.contains(*id));
        leading.fences.restart(out.now);
        leading.lease.renew(out.now, &membership);
        // Tell the removed masters that their removal is chosen. The leader sends this message only
        // once; a master that misses it finds out later, from the answers to its own requests.
        let through = self.replica.learned_through;
        let digest = self.replica.history.last();
        for gone in previous
            .others(out.me)
            .filter(|id| !membership.contains(*id))
        {
            out.send(
                gone,
                Message::Learned {
                    ballot,
                    through,
                    digest,
                },
            );
        }
    }

    /// Begins the retirement of this master, which was removed from the cluster.
    fn retire(&mut self, out: &mut Out<'_>) {
        self.demote(Demotion::MastersChanged, out);
        if self.retirement.is_none() {
            out.notice(Notice::Removed);
        }
        self.retirement = Some(Retirement {
            through: self.replica.learned_through,
            learned_by: BTreeSet::new(),
            retry_at: out.now,
        });
    }

    pub(super) fn tick_retiring(&mut self, out: &mut Out<'_>) {
        let Some(retirement) = &mut self.retirement else {
            return;
        };
        if out.now >= retirement.retry_at {
            retirement.retry_at = out.now + self.config.recovery_retry;
            let incarnation = self.replica.incarnation;
            let request = Message::StatusRequest { incarnation };
            out.send_others(&self.replica.membership, &request);
        }
    }

    pub(super) fn retiring_deadline(&self) -> Option<Time> {
        self.retirement
            .as_ref()
            .map(|retirement| retirement.retry_at)
    }

    /// Stops this node once a majority of the remaining masters has learned its removal.
    pub(super) fn consider_retired(
        &mut self,
        from: MasterId,
        learned_through: Position,
        out: &mut Out<'_>,
    ) {
        if self.retirement.is_some() {
            // This master was removed, and it may stop only after enough current members have
            // confirmed that they learned of the removal. The members that it knows of may have
            // been replaced and stopped since, so fetch the latest membership.
            self.fetch.want(from, learned_through);
            self.drive_fetch(out);
        }
        let Some(retirement) = &mut self.retirement else {
            return;
        };
        if learned_through < retirement.through {
            return;
        }
        retirement.learned_by.insert(from);
        let left: &Membership = &self.replica.membership;
        let learned = retirement.learned_by.iter();
        if learned.filter(|id| left.contains(**id)).count() >= left.quorum() {
            self.halt(Fatal::Removed, out);
        }
    }
}
