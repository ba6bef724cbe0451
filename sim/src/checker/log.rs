//! White-box checks of the log: a replica reports only promises and votes that are on its disk, and
//! does not forget them later.

use super::Broken;
use super::positions::Positions;
use super::words::or_none;
use std::collections::BTreeMap;
use tepui_core::ballot::Ballot;
use tepui_core_master::log::message::Promise;
use tepui_core_master::log::{Action, Incarnation, Message, Node, Position, Write};

/// The data on one replica's disk that its promises and votes depend on.
#[derive(Clone, Debug, Default)]
struct Durable {
    incarnation: Option<Incarnation>,
    promised: Ballot,
    accepted: Positions<(Ballot, u64)>,
    learned: Position,
    begin: Position,
    /// The last position that the snapshot covers. Snapshots are written to a file of their own, so
    /// the snapshot may be durable before the journal's records of the same positions.
    snapshot: Position,
}

/// What the checker tracks about one replica.
#[derive(Clone, Debug, Default)]
struct Replica {
    durable: Durable,
    /// The newest promise that the replica has made since its process started, durable or not.
    promised: Ballot,
    /// The ballot that the running replica had promised when it was last observed. `seen_learned`
    /// and `seen_incarnation` are its learned position and its incarnation at that time.
    seen_promised: Ballot,
    seen_learned: Position,
    seen_incarnation: Option<Incarnation>,
    /// Set from when the replica loses durable data until it votes again. Holds its incarnation
    /// before the loss, and the last position that had been acknowledged to a client by then. If
    /// the replica returns with a new incarnation, it must learn the log up to that position before
    /// it votes.
    owed: Option<(Option<Incarnation>, Position)>,
}

/// Checks the invariants of the log across all replicas of a cluster.
#[derive(Debug, Default)]
pub struct LogChecker {
    replicas: Vec<Replica>,
    /// A digest of all entries up to each position, from the first replica that applied the entry.
    digests: Positions<u64>,
    /// The replica that was elected with each ballot.
    ballots: BTreeMap<Ballot, usize>,
    /// The last position acknowledged to a client.
    acknowledged: Position,
    /// For each ballot, the last position that its leader acknowledged.
    acknowledged_at: BTreeMap<Ballot, Position>,
    /// The last position that any replica has applied.
    applied: Position,
    /// The replicas that vote after each change of the masters, by the position of this change in
    /// the log.
    voters: BTreeMap<Position, Vec<usize>>,
    /// Whether the scenario destroys more disks than the log can survive. Then the masters must
    /// stop, and replicas are not checked any more.
    pub is_unrecoverable: bool,
}

/// How many recent ballots the checker keeps. Its checks do not need older ballots.
const BALLOTS_KEPT: usize = 4_096;

impl LogChecker {
    /// Adds a replica to check.
    pub fn add_replica(&mut self) {
        self.replicas.push(Replica::default());
    }

    /// Whether a replica has lost durable data and has not voted again since.
    #[must_use]
    pub fn lacks_disk(&self, replica: usize) -> bool {
        self.replicas[replica].owed.is_some()
    }

    /// Called when a replica's process dies. The replica is then allowed to lose promises that were
    /// not durable.
    pub fn on_death(&mut self, replica: usize) {
        if let Some(replica) = self.replicas.get_mut(replica) {
            replica.promised = replica.durable.promised;
            replica.seen_promised = Ballot::default();
            replica.seen_learned = Position::default();
        }
    }

    /// Called when a replica's disk is lost, with everything on it.
    pub fn on_wipe(&mut self, replica: usize) {
        let replica = &mut self.replicas[replica];
        let previous = replica.durable.incarnation.or(replica.seen_incarnation);
        *replica = Replica {
            owed: Some((previous, self.acknowledged)),
            ..Replica::default()
        };
    }

    /// Called when a replica loses some of its durable data. The replica may keep its incarnation
    /// only if it still has all promises and votes that it reported under that incarnation.
    pub fn on_loss(&mut self, replica: usize) {
        let acknowledged = self.acknowledged;
        let replica = &mut self.replicas[replica];
        let previous = replica.durable.incarnation.or(replica.seen_incarnation);
        replica.owed = Some((previous, acknowledged));
    }

    /// Called when a restarted replica has read its disk.
    pub fn on_recovered(&mut self, replica: usize) {
        let replica = &mut self.replicas[replica];
        replica.promised = replica.durable.promised;
        // From its first input on, the replica must have at least the promise that is on its disk.
        replica.seen_promised = replica.durable.promised;
        replica.seen_learned = Position::default();
    }

    /// Called after a replica has handled an input.
    ///
    /// # Errors
    /// If the replica's promise or its learned position went back, or if it votes too early after a
    /// loss of data.
    pub fn on_replica(&mut self, index: usize, node: &Node) -> Result<(), Broken> {
        if self.is_unrecoverable || !node.votes() {
            // A replica that does not vote is exempt, because nothing depends on its promises.
            return Ok(());
        }
        let replica = &mut self.replicas[index];
        let promised = node.promised();
        let learned = node.learned_through();
        let incarnation = Some(node.incarnation());
        if replica.seen_incarnation != incarnation {
            // The votes and promises of the previous incarnation do not count any more.
            replica.seen_incarnation = incarnation;
            replica.seen_promised = Ballot::default();
        }
        if let Some((previous, owed)) = replica.owed.take() {
            let caught_up = previous == incarnation || learned >= owed;
            Broken::unless(caught_up, "log.votes-when-caught-up", || {
                format!(
                    "votes with {learned} learned, but its previous incarnation may have \
                         voted for {owed}"
                )
            })?;
        }
        let before = replica.seen_promised;
        Broken::unless(promised >= before, "log.promise-never-goes-back", || {
            format!("promised {promised} after {before}")
        })?;
        let before = replica.seen_learned;
        Broken::unless(learned >= before, "log.learned-never-goes-back", || {
            format!("learned through {learned} after {before}")
        })?;
        replica.seen_promised = promised;
        replica.seen_learned = learned;
        Ok(())
    }

    /// Called when a replica sends a write to its disk.
    ///
    /// # Errors
    /// If the write is for a lower ballot than the replica has promised.
    pub fn on_write(&mut self, index: usize, write: &Write) -> Result<(), Broken> {
        if self.is_unrecoverable {
            return Ok(());
        }
        let replica = &mut self.replicas[index];
        if let Some(incarnation) = life_of(write)
            && replica.durable.incarnation != Some(incarnation)
        {
            replica.promised = Ballot::default();
        }
        let Some(ballot) = ballot_of(write) else {
            return Ok(());
        };
        let promised = replica.promised;
        Broken::unless(ballot >= promised, "log.promise-is-kept", || {
            format!("writes for ballot {ballot} after promising {promised}")
        })?;
        replica.promised = ballot;
        Ok(())
    }

    /// Called when a replica's write is durable.
    ///
    /// # Errors
    /// If the write contradicts what was durable before.
    pub fn on_durable(&mut self, index: usize, write: &Write) -> Result<(), Broken> {
        if self.is_unrecoverable {
            return Ok(());
        }
        let durable = &mut self.replicas[index].durable;
        if let Some(incarnation) = life_of(write)
            && durable.incarnation != Some(incarnation)
        {
            *durable = Durable {
                incarnation: Some(incarnation),
                snapshot: durable.snapshot,
                ..Durable::default()
            };
        }
        if let Some(ballot) = ballot_of(write) {
            durable.promised = durable.promised.max(ballot);
        }
        match write {
            Write::Accept {
                ballot,
                first,
                learned_through,
                actions,
                ..
            } => {
                for (position, action) in (first.0..).map(Position).zip(actions.iter()) {
                    durable.accept(position, *ballot, action)?;
                }
                durable.learned = durable.learned.max(*learned_through);
            }
            Write::Learn { first, actions } => {
                for (position, action) in (first.0..).map(Position).zip(actions.iter()) {
                    durable.learn(position, action)?;
                }
                let last = Position((first.0 + actions.len() as u64).saturating_sub(1));
                durable.learned = durable.learned.max(last);
            }
            Write::Learned { through, .. } => durable.learned = durable.learned.max(*through),
            Write::Checkpoint(checkpoint) => {
                let promised = checkpoint.promised;
                let before = durable.promised;
                Broken::unless(promised >= before, "log.promise-never-goes-back", || {
                    format!("a checkpoint says {promised} where {before} was promised")
                })?;
                durable.learned = durable.learned.max(checkpoint.learned_through);
                durable.begin = durable.begin.max(checkpoint.begin);
                durable.accepted = Positions::default();
                for (position, entry) in (checkpoint.begin.0..).zip(&checkpoint.entries) {
                    if let Some((ballot, action)) = entry {
                        let entry = (*ballot, fingerprint(action));
                        durable.accepted.set(Position(position), entry);
                    }
                }
            }
            Write::Snapshot(snapshot) => {
                durable.snapshot = durable.snapshot.max(snapshot.through);
            }
            // `life_of` and `ballot_of` have already handled these records.
            Write::Standing { .. }
            | Write::Promise { .. }
            | Write::Fence { .. }
            | Write::Joined { .. } => {}
        }
        Ok(())
    }

    /// Called when a replica sends a message. `learned` is the last position up to which it has
    /// learned all entries.
    ///
    /// # Errors
    /// If the message reports a promise or a vote that is not on the replica's disk.
    pub fn on_message(
        &mut self,
        index: usize,
        learned: Position,
        message: &Message,
    ) -> Result<(), Broken> {
        if self.is_unrecoverable {
            return Ok(());
        }
        let durable = &self.replicas[index].durable;
        match message {
            Message::Promise(promise) => {
                let said = promise.ballot;
                let kept = durable.promised;
                Broken::unless(kept >= said, "log.vouched-is-durable", || {
                    format!("says it promised {said}, its disk says {kept}")
                })?;
                durable.remembers(promise)
            }
            Message::Accepted {
                ballot,
                first,
                count,
                ..
            } => (first.0..first.0 + u64::from(*count))
                .map(Position)
                // Learned positions are final, so no durable vote is needed for them.
                .filter(|position| *position > learned)
                .try_for_each(|position| durable.vouches(position, *ballot)),
            _ => Ok(()),
        }
    }

    /// Called when a replica applies an entry. Before any replica applies it, a majority of the
    /// masters that vote at this position must have the entry on disk.
    ///
    /// # Errors
    /// If fewer masters have the entry.
    pub fn on_entry(&mut self, position: Position, action: &Action) -> Result<(), Broken> {
        if self.is_unrecoverable || position <= self.applied {
            return Ok(());
        }
        let voters = self.voters.range(..position).next_back();
        let voters = voters.map(|(_, voters)| voters.clone()).unwrap_or_default();
        if let Action::Membership(membership) = action {
            let slots = membership.masters().iter().map(|m| m.id.0 as usize - 1);
            self.voters.insert(position, slots.collect());
        }
        let value = fingerprint(action);
        let has = |slot: &&usize| {
            let replica = &self.replicas[**slot];
            // A replica that has lost data may have had the entry before the loss, so it counts as
            // having it.
            replica.owed.is_some() || replica.durable.has(position, value)
        };
        let count = voters.iter().filter(has).count();
        let chosen = voters.is_empty() || count > voters.len() / 2;
        Broken::unless(chosen, "log.chosen-by-its-masters", || {
            format!("position {position} is applied, and {count} of {voters:?} have it")
        })
    }

    /// Called when a replica has applied an entry or installed a snapshot. `digest` covers all
    /// entries up to this position.
    ///
    /// # Errors
    /// If another replica has applied other entries.
    pub fn on_applied(&mut self, position: Position, digest: u64) -> Result<(), Broken> {
        self.applied = self.applied.max(position);
        if self.is_unrecoverable {
            return Ok(());
        }
        match self.digests.find(position) {
            Some(known) => Broken::unless(*known == digest, "log.one-value", || {
                format!("another replica applied a different history up to position {position}")
            }),
            None => {
                self.digests.set(position, digest);
                Ok(())
            }
        }
    }

    /// Called when a client's value is acknowledged at `position`.
    ///
    /// # Errors
    /// If no replica has applied an entry at this position.
    pub fn on_appended(
        &mut self,
        index: usize,
        token: u64,
        position: Position,
    ) -> Result<(), Broken> {
        let applied = self.applied;
        Broken::unless(position <= applied, "log.acknowledged-is-applied", || {
            format!("append {token} acknowledged at {position}, applied only up to {applied}")
        })?;
        self.on_stored(index, position);
        Ok(())
    }

    /// Called when a leader has stored something in its registry, and has applied its log up to
    /// `position`.
    pub fn on_stored(&mut self, index: usize, position: Position) {
        self.acknowledged = self.acknowledged.max(position);
        let mut elections = self.ballots.iter().rev();
        let Some((ballot, _)) = elections.find(|(_, leader)| **leader == index) else {
            return;
        };
        let last = self.acknowledged_at.entry(*ballot).or_default();
        *last = position.max(*last);
        if self.acknowledged_at.len() > BALLOTS_KEPT {
            self.acknowledged_at.pop_first();
        }
    }

    /// Called when a master is elected.
    ///
    /// # Errors
    /// If its ballot was used before, or if it lacks a position that was acknowledged at a lower
    /// ballot.
    pub fn on_elected(
        &mut self,
        index: usize,
        ballot: Ballot,
        through: Position,
    ) -> Result<(), Broken> {
        if self.is_unrecoverable {
            return Ok(());
        }
        let before = self.acknowledged_at.range(..ballot);
        let last = before.map(|(_, position)| *position).max();
        let acknowledged = last.unwrap_or_default();
        Broken::unless(through >= acknowledged, "log.acknowledged-survives", || {
            format!("leads with a log through {through}, but {acknowledged} was acknowledged")
        })?;
        let other = self.ballots.insert(ballot, index);
        if self.ballots.len() > BALLOTS_KEPT {
            self.ballots.pop_first();
        }
        Broken::unless(other.is_none(), "log.one-leader-per-ballot", || {
            format!("ballot {ballot} was already used by an earlier leader")
        })
    }
}

impl Durable {
    /// Checks the entries that a replica reports in a promise. No entry may have a lower ballot
    /// than the one on the replica's disk, because a candidate could then adopt the wrong value.
    /// There are two exceptions: learned entries are final, and an entry that was accepted at the
    /// promised ballot may still be waiting for the disk.
    fn remembers(&self, promise: &Promise) -> Result<(), Broken> {
        for entry in &promise.entries {
            let kept = self
                .accepted
                .find(entry.position)
                .map(|(ballot, _)| *ballot);
            let forgotten = entry.position > promise.learned_through
                && kept.is_some_and(|kept| entry.ballot < kept && kept < promise.ballot);
            Broken::unless(!forgotten, "log.accepted-never-goes-back", || {
                let position = entry.position;
                let said = entry.ballot;
                let kept = or_none(kept);
                format!("says it accepted {position} at {said}, its disk says {kept}")
            })?;
        }
        Ok(())
    }

    fn accept(
        &mut self,
        position: Position,
        ballot: Ballot,
        action: &Action,
    ) -> Result<(), Broken> {
        let value = fingerprint(action);
        if let Some((before, known)) = self.accepted.find(position) {
            Broken::unless(ballot >= *before, "log.accepted-never-goes-back", || {
                format!("position {position}: accepted at {ballot} after {before}")
            })?;
            let same_ballot_same_value = ballot != *before || value == *known;
            Broken::unless(same_ballot_same_value, "log.one-value-per-ballot", || {
                format!("position {position}: two values at ballot {ballot}")
            })?;
            let is_final = position <= self.learned && position > self.snapshot;
            let final_value = !is_final || value == *known;
            Broken::unless(final_value, "log.learned-is-final", || {
                format!("position {position}: another value was learned there")
            })?;
        }
        self.accepted.set(position, (ballot, value));
        Ok(())
    }

    /// Records that a replica has learned a value. It may replace an accepted value, but not a
    /// different learned value.
    fn learn(&mut self, position: Position, action: &Action) -> Result<(), Broken> {
        let value = fingerprint(action);
        let known = self.accepted.find(position).copied();
        let (ballot, before) = known.unwrap_or((Ballot::default(), value));
        let is_final = position <= self.learned && position > self.snapshot;
        let same = !is_final || value == before;
        Broken::unless(same, "log.learned-is-final", || {
            format!("position {position}: learned twice, with two values")
        })?;
        self.accepted.set(position, (ballot, value));
        Ok(())
    }

    fn has(&self, position: Position, value: u64) -> bool {
        let accepted = self.accepted.find(position);
        accepted.is_some_and(|(_, accepted)| *accepted == value)
            || position <= self.learned.max(self.snapshot)
            || position < self.begin
    }

    fn vouches(&self, position: Position, ballot: Ballot) -> Result<(), Broken> {
        let known = self.accepted.find(position).map(|(ballot, _)| *ballot);
        let kept = position <= self.learned.max(self.snapshot)
            || position < self.begin
            || known.is_some_and(|known| known >= ballot);
        Broken::unless(kept, "log.vouched-is-durable", || {
            let known = or_none(known);
            format!("says it accepted position {position} at {ballot}, its disk says {known}")
        })
    }
}

/// The ballot that a write promises, if any.
fn ballot_of(write: &Write) -> Option<Ballot> {
    match write {
        Write::Promise { ballot }
        | Write::Accept { ballot, .. }
        | Write::Fence { ballot, .. }
        | Write::Joined { ballot, .. } => Some(*ballot),
        _ => None,
    }
}

/// The replica's incarnation that this journal write names, if it is a `Standing`, `Joined` or
/// `Checkpoint` write.
fn life_of(write: &Write) -> Option<Incarnation> {
    match write {
        Write::Standing { incarnation, .. } | Write::Joined { incarnation, .. } => {
            Some(*incarnation)
        }
        Write::Checkpoint(checkpoint) => Some(checkpoint.incarnation),
        _ => None,
    }
}

fn fingerprint(action: &Action) -> u64 {
    let mut hash = crate::hash::TraceHash::default();
    hash.value(action);
    hash.finish() as u64
}
