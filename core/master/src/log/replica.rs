//! The durable part of a master's log: what it promised, accepted and learned.
//!
//! The acceptor and learner of Multi-Paxos (Lamport, "Paxos Made Simple", section 3), with two
//! rules that the textbook leaves to the reader. First, an acceptor that accepts a value at a
//! ballot also promises this ballot. After it accepted at ballot 7 it must not accept at ballot 6:
//! a value already chosen at 7 could be overwritten at one position, and the next candidate would
//! not find it. Second, no message that confirms a write is sent before the write is durable.

mod learn;

use super::action::Action;
use super::config::Config;
use super::effect::{Effect, Notice};
use super::entries::{Entries, Entry};
use super::history::History;
use super::life::{Incarnation, Life, Lives};
use super::membership::Membership;
use super::message::{Fenced, Message, Promise, PromisedEntry};
use super::out::Out;
use super::status::Status;
use super::write::{Before, Lane, Seen, Write};
use super::{Ballot, Position};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::durable::{Parked, WriteSequence};
use tepui_core::ids::MasterId;

/// An action that the replica postpones until all disk writes that it has issued so far are
/// durable.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum AfterWrite {
    /// Send this message, which confirms a write, to this master.
    Send(MasterId, Message),
    /// The replica's new status, which takes effect once it has been written to disk.
    Status(Status),
}

/// An accept message contains another value than the one that is learned here, or that was accepted
/// at the same ballot. A correct leader never sends this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Contradiction;

/// One master's state in the replicated log, in its Paxos roles of acceptor and learner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    pub incarnation: Incarnation,
    pub status: Status,
    /// The status that is being written to disk.
    pub next_status: Option<Status>,
    pub promised: Ballot,
    pub lives: Lives,
    pub membership: Membership,
    pub entries: Entries,
    /// All log entries up to and including this position are learned, and have been applied.
    pub learned_through: Position,
    /// The last learned position that the disk will contain once all writes issued so far are
    /// durable.
    pub learned_written: Position,
    /// The size of all entries applied since the last snapshot was requested, in bytes.
    pub applied_bytes: u64,
    /// The digests of the learned entries.
    pub history: History,
    /// The last learned position that the disk recorded before the last start. If values up to here
    /// were lost, the replica does not vote until it has fetched them.
    pub learned_before_restart: Position,
    /// Whether a quorum has confirmed that this disk lost no records of this incarnation.
    pub confirmed: bool,
    /// Whether a peer has learned different values than this replica at the same log positions. If
    /// so, this replica neither votes nor learns.
    pub diverged: bool,
    /// How many records this incarnation has written to its journal.
    pub count: u64,
    /// How many durable journal records each peer has reported.
    pub seen: Seen,
    parked: Parked<AfterWrite>,
}

impl Replica {
    pub fn new(incarnation: Incarnation, membership: Membership) -> Replica {
        Replica {
            incarnation,
            status: Status::Empty,
            next_status: None,
            promised: Ballot::NONE,
            lives: Lives::default(),
            membership,
            entries: Entries::new(Position::FIRST),
            learned_through: Position::ZERO,
            learned_written: Position::ZERO,
            applied_bytes: 0,
            history: History::begin(Position::ZERO, 0),
            learned_before_restart: Position::ZERO,
            confirmed: true,
            diverged: false,
            count: 0,
            seen: Seen::default(),
            parked: Parked::default(),
        }
    }

    /// Replaces the membership, and records the incarnations that the new membership lists.
    pub fn set_membership(&mut self, membership: Membership) {
        self.lives.merge(membership.lives());
        self.membership = membership;
    }

    /// The highest accepted or learned position.
    pub fn end(&self) -> Position {
        self.entries.end().max(self.learned_through)
    }

    /// Whether this replica may promise, accept and campaign now.
    pub fn votes(&self) -> bool {
        self.status == Status::Voting
            && self.next_status.is_none()
            && self.confirmed
            && !self.diverged
            && !self.lacks_learned_values()
    }

    /// Whether the disk has lost learned values that are not fetched yet.
    pub fn lacks_learned_values(&self) -> bool {
        self.learned_through < self.learned_before_restart
    }

    /// How many records of this incarnation are durable.
    pub fn durable_count(&self) -> u64 {
        let under_way = self.parked.issued().0 - self.parked.durable().0;
        self.count.saturating_sub(under_way)
    }

    /// Summarizes the replica's state after all journal records written so far. The summary is
    /// stored with the next record.
    fn before(&self) -> Box<Before> {
        Box::new(Before {
            incarnation: self.incarnation,
            status: self.next_status.unwrap_or(self.status),
            promised: self.promised,
            lives: self.lives.fingerprint(),
            end: self.end(),
            count: self.count,
        })
    }

    fn persist(&mut self, write: Write, out: &mut Out<'_>) {
        let sequence = self.parked.issue();
        self.count += 1;
        out.fx.push(Effect::Persist {
            lane: Lane::Log,
            sequence,
            write,
        });
    }

    /// Sends `message` once everything written so far is durable.
    pub fn send_when_durable(&mut self, to: MasterId, message: Message, out: &mut Out<'_>) {
        if let Some(AfterWrite::Send(to, message)) = self.parked.park(AfterWrite::Send(to, message))
        {
            out.send(to, message);
        }
    }

    /// Call this when all writes up to `up_to` are durable. Sends the messages that waited for
    /// them. Returns whether the status changed.
    pub fn on_persisted(&mut self, up_to: WriteSequence, out: &mut Out<'_>) -> bool {
        self.parked.persisted(up_to);
        let mut changed = false;
        while let Some(next) = self.parked.pop() {
            match next {
                AfterWrite::Send(to, message) => out.send(to, message),
                AfterWrite::Status(status) => {
                    self.become_status(status, out);
                    changed = true;
                }
            }
        }
        changed
    }

    fn become_status(&mut self, status: Status, out: &mut Out<'_>) {
        assert_eq!(self.next_status, Some(status), "statuses change one by one");
        self.next_status = None;
        self.status = status;
        out.notice(Notice::StatusChanged { status });
    }

    /// Starts a change of the replica's status by writing it to disk, as `write` if that is given.
    /// The new status takes effect once the write is durable.
    pub fn set_status(&mut self, status: Status, write: Option<Write>, out: &mut Out<'_>) {
        assert!(self.next_status.is_none(), "one change of status at a time");
        assert!(
            self.status != Status::Voting || status == Status::Recovering,
            "a voter loses its vote only by joining as a new incarnation"
        );
        let write = write.unwrap_or(Write::Standing {
            incarnation: self.incarnation,
            status,
        });
        self.next_status = Some(status);
        self.persist(write, out);
        // The status change takes effect only when the write above is durable, so `park` never
        // returns it at once.
        let at_once = self.parked.park(AfterWrite::Status(status));
        assert!(at_once.is_none(), "nothing is durable before it is written");
    }

    /// Handles a prepare (phase one). Returns whether this replica now promises a higher ballot
    /// than before.
    pub fn on_prepare(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        first: Position,
        config: &Config,
        out: &mut Out<'_>,
    ) -> bool {
        if !self.votes() {
            return false;
        }
        if ballot < self.promised {
            let promised = self.promised;
            out.send(from, Message::Nack { ballot, promised });
            return false;
        }
        let raised = ballot > self.promised;
        if raised {
            self.promised = ballot;
            self.persist(Write::Promise { ballot }, out);
        }
        assert!(self.promised >= ballot, "a promise covers its ballot");
        let promise = self.promise(ballot, first, config);
        self.send_when_durable(from, Message::Promise(Box::new(promise)), out);
        raised
    }

    /// Builds one chunk of this replica's answer to a prepare message, with its log entries from
    /// position `first` on.
    fn promise(&self, ballot: Ballot, first: Position, config: &Config) -> Promise {
        let mut entries = Vec::new();
        let mut next = None;
        let mut bytes = 0;
        for (position, entry) in self.entries.from(first) {
            bytes += entry.action.weight_bytes();
            let full = entries.len() >= config.chunk_entries_max || bytes > config.chunk_bytes_max;
            if full && !entries.is_empty() {
                next = Some(position);
                break;
            }
            entries.push(PromisedEntry {
                position,
                ballot: entry.ballot,
                action: entry.action.clone(),
            });
        }
        Promise {
            ballot,
            first,
            next,
            begin: self.entries.begin(),
            learned_through: self.learned_through,
            digest: self.history.last(),
            end: self.end(),
            incarnation: self.incarnation,
            written: self.count,
            lives: self.lives.clone(),
            entries,
        }
    }

    /// Handles an accept (phase two). Returns whether this replica now promises a higher ballot
    /// than before.
    ///
    /// A position that is already learned never changes, whatever a leader sends (MESOS-1271).
    pub fn on_accept(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        first: Position,
        actions: &Arc<[Action]>,
        config: &Config,
        out: &mut Out<'_>,
    ) -> Result<bool, Contradiction> {
        if !self.votes() || actions.is_empty() {
            return Ok(false);
        }
        if ballot < self.promised {
            let promised = self.promised;
            out.send(from, Message::Nack { ballot, promised });
            return Ok(false);
        }
        let count = actions.len() as u64;
        let last = first.after(count - 1);
        if first == Position::ZERO || last.beyond(self.learned_through) > config.gap_max {
            // The values are too far ahead to store. The replica catches up first, and the leader
            // sends them again.
            return Ok(false);
        }
        let fresh = self.check_accept(ballot, first, actions, out)?;
        let raised = ballot > self.promised;
        let before = self.before();
        self.promised = ballot;
        if fresh {
            self.put_accepted(ballot, first, actions);
            self.learned_written = self.learned_through;
            let write = Write::Accept {
                ballot,
                first,
                learned_through: self.learned_through,
                before,
                actions: Arc::clone(actions),
            };
            self.persist(write, out);
        } else if raised {
            self.persist(Write::Promise { ballot }, out);
        }
        let accepted = Message::Accepted {
            ballot,
            first,
            count: count as u32,
            incarnation: self.incarnation,
            written: self.count,
        };
        self.send_when_durable(from, accepted, out);
        Ok(raised)
    }

    /// Whether an accept contains any new value. Returns an error if a value contradicts the stored
    /// one.
    fn check_accept(
        &self,
        ballot: Ballot,
        first: Position,
        actions: &[Action],
        out: &mut Out<'_>,
    ) -> Result<bool, Contradiction> {
        let mut fresh = false;
        let mut late = None;
        for (i, action) in actions.iter().enumerate() {
            let position = first.after(i as u64);
            if position < self.entries.begin() {
                late = late.or(Some(position));
                continue;
            }
            match self.entries.at(position) {
                Some(known) if position <= self.learned_through => {
                    late = late.or(Some(position));
                    if known.action != *action {
                        return Err(Contradiction);
                    }
                }
                Some(known) if known.ballot == ballot => {
                    if known.action != *action {
                        return Err(Contradiction);
                    }
                }
                Some(known) => {
                    assert!(known.ballot < ballot, "accepted never exceeds promised");
                    fresh = true;
                }
                None => fresh = true,
            }
        }
        if let Some(position) = late {
            out.notice(Notice::LateWriteIgnored { position });
        }
        Ok(fresh)
    }

    fn put_accepted(&mut self, ballot: Ballot, first: Position, actions: &[Action]) {
        for (i, action) in actions.iter().enumerate() {
            let position = first.after(i as u64);
            if position <= self.learned_through || position < self.entries.begin() {
                continue;
            }
            let action = action.clone();
            self.entries.put(position, Entry { ballot, action });
        }
    }

    /// Records a joiner's new incarnation durably. Returns whether this replica now promises a
    /// higher ballot than before.
    pub fn on_fence(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        joiner: MasterId,
        life: Life,
        out: &mut Out<'_>,
    ) -> bool {
        if !self.votes() || joiner == out.me {
            return false;
        }
        if ballot < self.promised {
            let promised = self.promised;
            out.send(from, Message::Nack { ballot, promised });
            return false;
        }
        let raised = ballot > self.promised;
        self.promised = ballot;
        if self.lives.record(joiner, life) || raised {
            self.persist(
                Write::Fence {
                    ballot,
                    joiner,
                    life,
                },
                out,
            );
        }
        let fenced = Fenced {
            ballot,
            joiner,
            life,
            incarnation: self.incarnation,
            written: self.count,
            lives: self.lives.clone(),
        };
        self.send_when_durable(from, Message::Fenced(Box::new(fenced)), out);
        raised
    }

    /// Lets this replica vote again. A majority has recorded its new incarnation for the leader of
    /// `ballot`, and the replica has caught up.
    pub fn join(&mut self, ballot: Ballot, lives: &Lives, out: &mut Out<'_>) {
        assert_eq!(
            self.status,
            Status::Recovering,
            "only a replica without a vote can join"
        );
        self.promised = self.promised.max(ballot);
        self.lives.merge(lives);
        let write = Write::Joined {
            ballot: self.promised,
            incarnation: self.incarnation,
            lives: Box::new(self.lives.clone()),
        };
        self.set_status(Status::Voting, Some(write), out);
    }

    /// Starts a new incarnation. Drops all votes, but keeps the learned values: they are chosen,
    /// whatever happened to this disk.
    pub fn start_from_scratch(&mut self, incarnation: Incarnation, out: &mut Out<'_>) {
        assert_ne!(
            incarnation, self.incarnation,
            "a new incarnation differs from the old one"
        );
        assert!(self.next_status.is_none(), "one change of status at a time");
        // Drop the messages that are waiting for a disk write. They would confirm votes that this
        // replica is now discarding.
        self.parked.clear();
        self.incarnation = incarnation;
        self.promised = Ballot::NONE;
        self.learned_before_restart = Position::ZERO;
        self.confirmed = true;
        self.count = 0;
        if self.entries.begin() > self.learned_through.next() {
            self.entries = Entries::new(self.learned_through.next());
        }
        self.entries.truncate_after(self.learned_through);
        self.entries.forget_ballots();
        self.status = Status::Recovering;
        let checkpoint = self.checkpoint(Status::Recovering);
        self.set_status(Status::Recovering, Some(checkpoint), out);
    }
}
