//! The learner: applies chosen values, and later replaces them by a snapshot.

use super::Replica;
use crate::log::action::Action;
use crate::log::effect::Effect;
use crate::log::entries::Entry;
use crate::log::history::History;
use crate::log::membership::Membership;
use crate::log::out::Out;
use crate::log::status::Status;
use crate::log::write::{Checkpoint, Snapshot, Write};
use crate::log::{Ballot, Position};
use alloc::boxed::Box;
use alloc::sync::Arc;

impl Replica {
    /// Learns everything up to `through`, which the leader of `ballot` has reported as chosen. Only
    /// a value that was accepted at exactly this ballot is certain to be the chosen one, so this
    /// stops at any other. Returns whether everything up to `through` is learned now.
    pub fn learn(&mut self, ballot: Ballot, through: Position, out: &mut Out<'_>) -> bool {
        while self.learned_through < through {
            let position = self.learned_through.next();
            match self.entries.at(position) {
                Some(entry) if entry.ballot == ballot => {
                    let action = entry.action.clone();
                    self.apply(position, action, out);
                }
                _ => return false,
            }
        }
        true
    }

    /// Learns values from a peer, in order. Skips those that are learned already.
    pub fn learn_fetched(&mut self, first: Position, actions: &Arc<[Action]>, out: &mut Out<'_>) {
        let next = self.learned_through.next();
        let last = first.after(actions.len() as u64).previous();
        if first == Position::ZERO || first > next || last < next {
            return;
        }
        let skip = next.beyond(first) as usize;
        let fresh = match skip {
            0 => Arc::clone(actions),
            _ => Arc::from(&actions[skip..]),
        };
        self.persist(
            Write::Learn {
                first: next,
                actions: Arc::clone(&fresh),
            },
            out,
        );
        for (i, action) in fresh.iter().enumerate() {
            let position = next.after(i as u64);
            self.put_learned(position, action.clone());
            self.apply(position, action.clone(), out);
        }
        self.resume(out);
        self.learned_written = self.learned_through;
    }

    /// Stores a chosen value. If this replica has voted at the position, the ballot of its vote is
    /// kept.
    pub fn put_learned(&mut self, position: Position, action: Action) {
        if position < self.entries.begin() {
            // Extend the log back to this position. It was truncated, but the snapshot that
            // contained it was lost.
            self.entries.reopen(position);
        }
        let ballot = self
            .entries
            .at(position)
            .map_or(Ballot::NONE, |entry| entry.ballot);
        self.entries.put(position, Entry { ballot, action });
    }

    fn apply(&mut self, position: Position, action: Action, out: &mut Out<'_>) {
        assert_eq!(
            position,
            self.learned_through.next(),
            "entries are applied in order"
        );
        self.learned_through = position;
        self.history.push(&action);
        self.applied_bytes += action.weight_bytes() as u64;
        if let Action::Membership(membership) = &action {
            // After a log of wire version 1, two leaders can each write a first membership, at
            // different positions. The first cluster id is kept, because a master may have seen
            // only that one.
            let founds_again = membership.epoch() == 1
                && self.membership.epoch() == 1
                && membership.cluster_id() != self.membership.cluster_id();
            if !founds_again {
                self.set_membership(Membership::clone(membership));
            }
        }
        out.fx.push(Effect::Apply { position, action });
    }

    /// After a restart: applies the values that were learned before, up to the first one that was
    /// lost.
    pub fn resume(&mut self, out: &mut Out<'_>) {
        while self.learned_through < self.learned_before_restart {
            let position = self.learned_through.next();
            let Some(entry) = self.entries.at(position) else {
                return;
            };
            let action = entry.action.clone();
            self.apply(position, action, out);
        }
    }

    /// The digest that the history will have at `through`, once everything up to there is learned.
    /// `None` unless all missing values were accepted at `ballot`.
    pub fn foresee(&self, ballot: Ballot, through: Position) -> Option<u64> {
        let mut digest = self.history.last();
        let mut position = self.learned_through;
        while position < through {
            position = position.next();
            let entry = self.entries.at(position)?;
            if entry.ballot != ballot {
                return None;
            }
            digest = self.history.reader.digest(digest, &entry.action);
        }
        Some(digest)
    }

    /// Writes the last learned position to disk, unless an earlier write contained it.
    pub fn flush_learned(&mut self, out: &mut Out<'_>) {
        if self.learned_written < self.learned_through {
            let through = self.learned_through;
            self.learned_written = through;
            let before = self.before();
            let seen = self.seen.clone();
            let write = Write::Learned {
                through,
                before,
                seen,
            };
            self.persist(write, out);
        }
    }

    /// Drops the entries before `begin`, which a durable snapshot contains. Writes a checkpoint, so
    /// that the driver can delete the old journal.
    pub fn truncate(&mut self, begin: Position, out: &mut Out<'_>) {
        if begin > self.entries.begin() {
            assert!(
                begin <= self.learned_through.next(),
                "only what is learned is ever truncated"
            );
            self.entries.truncate_before(begin);
        }
        let write = self.checkpoint(self.next_status.unwrap_or(self.status));
        self.learned_written = self.learned_through;
        self.persist(write, out);
    }

    /// Replaces everything up to the snapshot's position by the snapshot, which must be durable.
    pub fn install(&mut self, snapshot: &Snapshot, out: &mut Out<'_>) {
        let through = snapshot.through;
        assert!(through > self.learned_through, "learned never goes back");
        self.learned_through = through;
        let reader = self.history.reader;
        self.history = History::begin(through, snapshot.digest);
        self.history.reader = reader;
        self.set_membership(snapshot.membership.clone());
        if self.lacks_learned_values() {
            self.entries
                .truncate_before(through.next().max(self.entries.begin()));
            self.resume(out);
        }
        self.truncate(through.next(), out);
    }

    pub(super) fn checkpoint(&self, status: Status) -> Write {
        let slots = self.entries.slots();
        Write::Checkpoint(Box::new(Checkpoint {
            incarnation: self.incarnation,
            status,
            promised: self.promised,
            lives: self.lives.clone(),
            count: self.count,
            seen: self.seen.clone(),
            learned_before_restart: self.learned_before_restart,
            begin: self.entries.begin(),
            learned_through: self.learned_through,
            entries: slots
                .map(|slot| slot.map(|entry| (entry.ballot, entry.action.clone())))
                .collect(),
        }))
    }
}
