//! How a master becomes the leader and steps down: phase one of Paxos, filling holes in the log,
//! and demotion.

use super::Node;
use crate::log::Ballot;
use crate::log::action::Action;
use crate::log::campaign::{Campaign, Step};
use crate::log::coordinator::{Coordinator, Leading, Phase};
use crate::log::effect::{Demotion, Effect, Notice, Reject};
use crate::log::fences::Fences;
use crate::log::life::Lives;
use crate::log::message::{Message, Promise};
use crate::log::out::Out;
use crate::log::pipeline::{Pipeline, Proposal};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use tepui_core::ids::MasterId;

impl Node {
    /// Starts phase one, at a higher ballot than any seen before. This master's own replica is
    /// asked like the others.
    pub(super) fn campaign(&mut self, out: &mut Out<'_>) {
        let message = self.begin_campaign(out);
        out.send_all(&self.replica.membership, message);
    }

    /// Starts an election to replace a leader that is still running. The prepare message is sent to
    /// that leader first, and to the other followers only after the leader has replied with its
    /// promise. So the old leader stops leading before this master starts.
    pub(super) fn take_over(&mut self, out: &mut Out<'_>) {
        let follows = self.is_current() && self.election.hears_leader(out.now, &self.config);
        // If this replica has promised a higher ballot than its leader's, another master is already
        // taking over.
        let is_first = self.replica.promised <= self.election.following();
        if !follows || !is_first || !self.may_campaign() {
            return;
        }
        let leader = self.election.following().proposer;
        self.election.suspect();
        self.set_leader(None, out);
        let message = self.begin_campaign(out);
        if let Some(Phase::Preparing(campaign)) = self.coordinator.as_mut().map(|c| &mut c.phase) {
            campaign.replace(leader);
        }
        out.send(leader, message.clone());
        out.send(out.me, message);
    }

    /// Starts this master's election campaign: chooses a ballot higher than any it has seen, and
    /// returns the Paxos prepare message for the caller to send.
    fn begin_campaign(&mut self, out: &mut Out<'_>) -> Message {
        assert!(self.coordinator.is_none(), "one coordinator at a time");
        assert!(self.replica.votes(), "only voters campaign");
        let highest = self.election.highest().max(self.replica.promised);
        let ballot = Ballot {
            round: highest.round + 1,
            proposer: out.me,
        };
        self.election.meet(ballot);
        self.election.close();
        let first = self.replica.learned_through.next();
        self.coordinator = Some(Coordinator {
            ballot,
            under: self.replica.membership.clone(),
            phase: Phase::Preparing(Campaign::new(ballot, first, out.now, &self.config)),
            lives: Lives::default(),
        });
        out.notice(Notice::Campaigning { ballot });
        Message::Prepare { ballot, first }
    }

    pub(super) fn on_promise(&mut self, from: MasterId, promise: Promise, out: &mut Out<'_>) {
        let has = promise.learned_through;
        self.record_progress(from, promise.ballot, promise.incarnation, promise.written);
        if !self.agrees(from, has, promise.digest, out) {
            return;
        }
        let Some(Coordinator { ballot, phase, .. }) = &mut self.coordinator else {
            return;
        };
        let Phase::Preparing(campaign) = phase else {
            return;
        };
        let incarnation = promise.incarnation;
        let membership = &self.replica.membership;
        let step = campaign.on_promise(membership, &self.config, out.now, from, promise);
        if campaign.lives.supersede(from, incarnation) {
            out.notice(Notice::VoidVoteIgnored { from });
            out.send(from, Message::Superseded { incarnation });
        }
        match step {
            Step::Ignored | Step::Wait => {}
            Step::More(first) => {
                let ballot = *ballot;
                out.send(from, Message::Prepare { ballot, first });
            }
            Step::Behind => {
                self.fetch.want(from, has);
                self.demote(Demotion::Behind, out);
                self.drive_fetch(out);
            }
            Step::Ready => self.fill(out),
        }
    }

    /// Called once a quorum has promised this master's ballot. Proposes again every value that may
    /// already have been chosen, and fills the gaps in the log with no-op entries.
    fn fill(&mut self, out: &mut Out<'_>) {
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let Phase::Preparing(campaign) = &coordinator.phase else {
            return;
        };
        // Skip the positions that this master has learned since the campaign began, for example by
        // fetching entries. Their values are already chosen, and a replica that has learned them
        // too would reject any other value there.
        let first = campaign.first().max(self.replica.learned_through.next());
        let learned = first.beyond(campaign.first());
        let mut pipeline = Pipeline::new(first);
        let mut position = first;
        let mut founded = self.replica.membership.epoch() > 0;
        for planned in campaign.plan().into_iter().skip(learned as usize) {
            if planned.is_none() {
                out.notice(Notice::HoleFilled { position });
            }
            let adopted = match &planned {
                Some(Action::Membership(membership)) => Some(membership),
                _ => None,
            };
            // A membership of epoch zero was migrated from wire version 1, and does not count as
            // the cluster's first. Such a cluster gets its first real membership below.
            founded |= adopted.is_some_and(|next| next.epoch() > 0);
            let changed = adopted.is_some_and(|next| !coordinator.under.same_voters(next));
            let action = planned.unwrap_or(Action::Nop);
            pipeline.push(Proposal {
                token: None,
                action,
            });
            position = position.next();
            if changed {
                // Stop at this change of the membership. Values after it were accepted by the
                // masters of the new membership, so this leader must first get promises from them.
                break;
            }
        }
        if !founded {
            // The first leader of a new cluster writes the configured masters to the log.
            let history = self.rng.fork("history").next_u64().max(1);
            let membership = Arc::new(self.replica.membership.founded(history));
            let action = Action::Membership(membership);
            pipeline.push(Proposal {
                token: None,
                action,
            });
            position = position.next();
        }
        let last = position.previous();
        if last >= first {
            out.notice(Notice::Filling { first, last });
        }
        let lease = campaign.lease(out.now, &self.replica.membership, &self.config);
        coordinator.lives = campaign.lives.clone();
        coordinator.phase = Phase::Leading(Leading {
            latest: BTreeMap::new(),
            pipeline,
            lease,
            elected_by: out.now + self.config.lease_timeout,
            fences: Fences::default(),
            learners: BTreeMap::new(),
            changing: None,
            heartbeat_at: out.now,
            fill_through: last,
            acting_since: None,
        });
        self.heartbeat(out);
        self.pump(out);
        self.consider_elected(out);
    }

    /// Completes the election once the lease is valid and all values that may have been chosen
    /// earlier are learned.
    pub(super) fn consider_elected(&mut self, out: &mut Out<'_>) {
        let learned_through = self.replica.learned_through;
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Some(leading) = coordinator.leading_mut() else {
            return;
        };
        if leading.acting_since.is_some() || learned_through < leading.fill_through {
            return;
        }
        let lone = self.replica.membership.quorum() == 1;
        if out.now >= leading.lease.until() && !lone {
            // The promises are too old to give this coordinator a lease. If no acceptor has
            // promised a higher ballot since, the answers to its heartbeats will provide the lease.
            return;
        }
        leading.acting_since = Some(out.now);
        out.fx.push(Effect::Elected {
            ballot,
            through: learned_through,
        });
        self.set_leader(Some(out.me), out);
    }

    /// Stops leading or campaigning with the current ballot. Values that were already proposed may
    /// or may not be chosen later.
    pub(super) fn demote(&mut self, why: Demotion, out: &mut Out<'_>) {
        let acting = self.acting().is_some();
        let Some(coordinator) = self.coordinator.take() else {
            return;
        };
        let ballot = coordinator.ballot;
        if acting {
            out.fx.push(Effect::Demoted { ballot, why });
        } else {
            out.notice(Notice::CampaignFailed { ballot, why });
        }
        if self.election.leader() == Some(out.me) {
            self.set_leader(None, out);
        }
        self.election.retry_soon(out.now, &self.config);
        let Phase::Leading(leading) = coordinator.phase else {
            return;
        };
        let (unknown, queued) = leading.pipeline.abandon();
        for token in unknown {
            let why = Reject::Unknown;
            out.fx.push(Effect::Rejected { token, why });
        }
        for token in queued {
            let leader = self.election.leader();
            let why = Reject::NotLeading { leader };
            out.fx.push(Effect::Rejected { token, why });
        }
    }

    /// Handles the owner's request to stop leading. Steps down, and delays the next campaign so
    /// that another master can be elected first.
    pub(super) fn step_down(&mut self, out: &mut Out<'_>) {
        if self.coordinator.is_some() {
            self.demote(Demotion::SteppedDown, out);
            let wait = self.config.election_timeout_max;
            self.election.yield_to_other(out.now, &self.config, wait);
        }
    }

    /// Steps down if the ballot `by` is higher than this master's own.
    pub(super) fn yield_to(&mut self, by: Ballot, out: &mut Out<'_>) {
        self.election.meet(by);
        if self.coordinator.as_ref().is_some_and(|c| c.ballot < by) {
            self.demote(Demotion::Superseded { by }, out);
        }
    }

    pub(super) fn on_nack(&mut self, ballot: Ballot, promised: Ballot, out: &mut Out<'_>) {
        self.election.meet(promised);
        let refused = self
            .coordinator
            .as_ref()
            .is_some_and(|c| c.ballot == ballot);
        if refused && promised > ballot {
            self.demote(Demotion::Superseded { by: promised }, out);
        }
    }

    /// Sends the prepare again to all masters whose promises are incomplete.
    pub(super) fn prepare_again(&mut self, out: &mut Out<'_>) {
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        let ballot = coordinator.ballot;
        let Phase::Preparing(campaign) = &mut coordinator.phase else {
            return;
        };
        campaign.retry_at = out.now + self.config.resend_min;
        for to in self.replica.membership.others(out.me) {
            if let Some(first) = campaign.awaited(to)
                && campaign.may_ask(to)
            {
                out.send(to, Message::Prepare { ballot, first });
            }
        }
    }
}
