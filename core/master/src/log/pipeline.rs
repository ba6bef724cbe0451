//! The leader's write pipeline. Writes are queued and combined into batches, a limited number of
//! them is in flight at a time, and they are chosen in log order.

use super::Position;
use super::action::Action;
use super::config::Config;
use super::membership::{Membership, Votes};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// A value that the leader will propose for the log. `token` is set if the code that submitted the
/// value waits for the outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub token: Option<u64>,
    pub action: Action,
}

/// Consecutive positions, proposed together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Batch {
    pub first: Position,
    pub actions: Arc<[Action]>,
    /// For each appended value whose outcome must be reported to the caller: its index in the
    /// batch, and the token that identifies the append.
    pub tokens: Vec<(u32, u64)>,
    votes: Votes,
    issued: Time,
    resend_at: Time,
    resend_after: Duration,
}

impl Batch {
    /// The log position of the batch's last action.
    pub fn last(&self) -> Position {
        Position(self.first.0 + self.actions.len() as u64 - 1)
    }

    /// Whether `master` has accepted this batch.
    pub fn accepted_by(&self, membership: &Membership, master: MasterId) -> bool {
        membership.voted(self.votes, master)
    }
}

/// What a leader has proposed, and what it will propose next.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Pipeline {
    next: Position,
    in_flight: VecDeque<Batch>,
    queued: VecDeque<Proposal>,
    /// Whether a change of the membership is proposed but not learned yet. Until it is learned, it
    /// is not certain which masters vote on later positions, so nothing more is proposed.
    held: bool,
}

impl Pipeline {
    /// An empty pipeline. Its first value will be proposed at position `first`.
    pub fn new(first: Position) -> Pipeline {
        Pipeline {
            next: first,
            in_flight: VecDeque::new(),
            queued: VecDeque::new(),
            held: false,
        }
    }

    /// The highest position ever proposed.
    pub fn proposed_through(&self) -> Position {
        self.next.previous()
    }

    /// How many batches are in flight.
    pub fn in_flight_count(&self) -> usize {
        self.in_flight.len()
    }

    /// The number of proposals that wait in the queue because too many batches are in flight.
    pub fn queued_count(&self) -> usize {
        self.queued.len()
    }

    /// Whether nothing is in flight or queued.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.queued.is_empty()
    }

    pub fn push(&mut self, proposal: Proposal) {
        self.queued.push_back(proposal);
    }

    /// The next batch to send, if the window is not full and anything is queued.
    pub fn issue(&mut self, now: Time, config: &Config) -> Option<&Batch> {
        if self.held || self.queued.is_empty() || self.in_flight.len() >= config.window_messages {
            return None;
        }
        let mut count = 0;
        let mut bytes = 0;
        for proposal in self.queued.iter().take(config.batch_actions_max) {
            bytes += proposal.action.weight_bytes();
            if count > 0 && bytes > config.batch_bytes_max {
                break;
            }
            count += 1;
            if matches!(proposal.action, Action::Membership(_)) {
                self.held = true;
                break;
            }
        }
        assert!(count > 0, "a batch holds at least one action");
        let mut tokens = Vec::new();
        let mut offset = 0;
        let actions: Arc<[Action]> = self
            .queued
            .drain(..count)
            .map(|proposal| {
                if let Some(token) = proposal.token {
                    tokens.push((offset, token));
                }
                offset += 1;
                proposal.action
            })
            .collect();
        let first = self.next;
        self.next = first.after(count as u64);
        self.in_flight.push_back(Batch {
            first,
            actions,
            tokens,
            votes: Votes::default(),
            issued: now,
            resend_at: now + config.resend_min,
            resend_after: config.resend_min,
        });
        assert!(
            self.in_flight.len() <= config.window_messages,
            "the window bounds what is in flight"
        );
        self.in_flight.back()
    }

    /// Counts one replica's acceptance of a batch. Returns false if the batch is no longer in
    /// flight.
    pub fn on_accepted(
        &mut self,
        membership: &Membership,
        from: MasterId,
        first: Position,
        count: u32,
    ) -> bool {
        match self.in_flight.binary_search_by_key(&first, |b| b.first) {
            Ok(i) if self.in_flight[i].actions.len() == count as usize => {
                membership.vote(&mut self.in_flight[i].votes, from);
                true
            }
            _ => false,
        }
    }

    /// Removes and returns the oldest batch, if a quorum has accepted it. Later batches wait for
    /// it, so that the learned positions have no gaps.
    pub fn pop_chosen(&mut self, membership: &Membership) -> Option<Batch> {
        let oldest = self.in_flight.front()?;
        if !membership.is_quorum(oldest.votes) {
            return None;
        }
        if matches!(oldest.actions.last(), Some(Action::Membership(_))) {
            self.held = false;
        }
        self.in_flight.pop_front()
    }

    /// Returns the batches that are due to be sent again, and doubles the delay before the next
    /// resend of each, up to a maximum.
    pub fn due(&mut self, now: Time, config: &Config) -> impl Iterator<Item = &Batch> + '_ {
        let most = config.resend_max;
        self.in_flight.iter_mut().filter_map(move |batch| {
            if batch.resend_at > now {
                return None;
            }
            batch.resend_after = (batch.resend_after * 2).min(most);
            batch.resend_at = now + batch.resend_after;
            Some(&*batch)
        })
    }

    /// When the next batch is due to be sent again.
    pub fn resend_at(&self) -> Option<Time> {
        self.in_flight.iter().map(|batch| batch.resend_at).min()
    }

    /// When the oldest write in flight was issued. The store timeout counts from then.
    pub fn oldest_issued(&self) -> Option<Time> {
        self.in_flight.front().map(|batch| batch.issued)
    }

    /// Abandons all pending appends. Returns two lists of their tokens: first for the values in
    /// flight, whose outcome is unknown, and then for the queued values, which were never proposed.
    pub fn abandon(self) -> (Vec<u64>, Vec<u64>) {
        let unknown = self
            .in_flight
            .iter()
            .flat_map(|batch| batch.tokens.iter().map(|(_, token)| *token));
        let queued = self.queued.iter().filter_map(|proposal| proposal.token);
        (unknown.collect(), queued.collect())
    }
}
