//! Reads a journal back, even if some of its records cannot be read.
//!
//! A replica keeps its vote only if no unreadable record can have contained a vote that is still
//! needed. The next readable record with a summary of all records before it ([`Before`]) proves
//! this:
//!
//! - The summary contains the promise, and ballots never decrease.
//! - The recorded incarnations must be the same as before the gap. Otherwise the record of another
//!   master's new incarnation was lost.
//! - All positions accepted by then must be learned by the end of the journal. Then no master needs
//!   this replica's vote for them any more. Only the values are missing, and peers have them.
//!
//! Values before the gap that were not learned yet may have been replaced in the gap. They are
//! dropped too, and fetched like the lost ones.

use super::action::Action;
use super::entries::{Entries, Entry};
use super::replica::Replica;
use super::status::Status;
use super::write::{Before, Checkpoint, Write};
use super::{Ballot, Position};
use alloc::format;
use alloc::string::String;

/// How many positions may be missing between two readable records. More than this is a sign of
/// damage.
const HOLES_MAX: u64 = 1 << 17;

/// Rebuilds a replica from its journal, record by record.
pub(super) struct Replay {
    /// The state after the records read so far. After a gap, learned positions may lack their
    /// values.
    pub replica: Replica,
    /// The last position in the snapshot.
    covered: Position,
    /// Whether some records could not be read.
    has_gaps: bool,
    /// Whether some journal records could not be read, and no later record has yet shown what they
    /// contained.
    is_uncertain: bool,
    /// The highest position at which a lost record may contain an accepted value.
    lost_through: Position,
}

impl Replay {
    pub fn new(replica: Replica, covered: Position) -> Replay {
        Replay {
            replica,
            covered,
            has_gaps: false,
            is_uncertain: false,
            lost_through: Position::ZERO,
        }
    }

    /// Records a gap of unreadable journal records at the current point of the replay, and drops
    /// the entries that are not learned. `is_first` means that no readable record precedes the gap.
    pub fn skip(&mut self, is_first: bool) {
        self.has_gaps = true;
        self.is_uncertain = true;
        if is_first {
            // The lost record may have been a checkpoint, which replaces all records before it.
            // Only the snapshot remains of those.
            self.replica.entries = Entries::new(self.covered.next());
            self.replica.learned_through = self.covered;
        }
        let learned_through = self.replica.learned_through;
        self.replica.entries.truncate_after(learned_through);
    }

    /// Makes the replay use all readable journal records, even if others are unreadable. Call this
    /// only if the replica will never vote again.
    pub fn tolerate_gaps(&mut self) {
        self.has_gaps = true;
    }

    /// Checks that no vote in the journal was lost.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.is_uncertain {
            return Err(String::from(
                "no record after the damage shows what was lost",
            ));
        }
        if self.lost_through > self.replica.learned_through {
            return Err(format!(
                "a vote for position {} may be lost, which is not learned",
                self.lost_through
            ));
        }
        Ok(())
    }

    /// Applies one record. Returns an error if the record contradicts those before it, or shows
    /// that a vote was lost.
    pub(crate) fn take(&mut self, write: Write) -> Result<(), String> {
        if let Write::Accept { before, .. } | Write::Learned { before, .. } = &write
            && self.is_uncertain
        {
            self.settle(before)?;
        }
        self.replica.count += 1;
        let replica = &mut self.replica;
        match write {
            Write::Standing {
                incarnation,
                status,
            } => {
                replica.incarnation = incarnation;
                replica.status = status;
            }
            Write::Promise { ballot } => replica.promised = replica.promised.max(ballot),
            Write::Accept {
                ballot,
                first,
                learned_through,
                actions,
                ..
            } => {
                replica.promised = replica.promised.max(ballot);
                self.learned(learned_through)?;
                self.accept(ballot, first, &actions)?;
            }
            Write::Learn { first, actions } => self.learn(first, &actions)?,
            Write::Learned { through, seen, .. } => {
                replica.seen.merge(&seen);
                self.learned(through)?;
            }
            Write::Fence {
                ballot,
                joiner,
                life,
            } => {
                replica.promised = replica.promised.max(ballot);
                replica.lives.record(joiner, life);
            }
            Write::Joined {
                ballot,
                incarnation,
                lives,
            } => {
                replica.promised = replica.promised.max(ballot);
                replica.incarnation = incarnation;
                replica.status = Status::Voting;
                replica.lives.merge(&lives);
            }
            Write::Checkpoint(checkpoint) => self.start_over(*checkpoint),
            Write::Snapshot(_) => return Err(String::from("a snapshot in the journal")),
        }
        Ok(())
    }

    fn accept(
        &mut self,
        ballot: Ballot,
        first: Position,
        actions: &[Action],
    ) -> Result<(), String> {
        let replica = &mut self.replica;
        // After a gap, the next position may be far ahead. The limit keeps a damaged position from
        // allocating unlimited memory.
        let holes = first.beyond(replica.entries.end());
        if holes > HOLES_MAX {
            return Err(format!("{holes} positions before {first} are lost"));
        }
        for (i, action) in actions.iter().enumerate() {
            let position = first.after(i as u64);
            if position >= replica.entries.begin() && position > replica.learned_through {
                let action = action.clone();
                replica.entries.put(position, Entry { ballot, action });
            }
        }
        Ok(())
    }

    fn learn(&mut self, first: Position, actions: &[Action]) -> Result<(), String> {
        self.learned(first.previous())?;
        let replica = &mut self.replica;
        for (i, action) in actions.iter().enumerate() {
            let position = first.after(i as u64);
            let lacks = replica.entries.at(position).is_none() && position > self.covered;
            if position > replica.learned_through || lacks {
                replica.put_learned(position, action.clone());
                replica.learned_through = replica.learned_through.max(position);
                if let Action::Membership(membership) = action {
                    replica.lives.merge(membership.lives());
                }
            }
        }
        Ok(())
    }

    /// Uses the first summary after a gap to find out what the lost records have changed.
    fn settle(&mut self, before: &Before) -> Result<(), String> {
        let replica = &mut self.replica;
        if before.lives != replica.lives.fingerprint() {
            return Err(String::from(
                "a record of another replica's incarnation is lost",
            ));
        }
        replica.incarnation = before.incarnation;
        replica.status = before.status;
        replica.promised = replica.promised.max(before.promised);
        replica.count = before.count;
        self.lost_through = self.lost_through.max(before.end);
        self.is_uncertain = false;
        Ok(())
    }

    fn start_over(&mut self, checkpoint: Checkpoint) {
        let replica = &mut self.replica;
        replica.incarnation = checkpoint.incarnation;
        replica.status = checkpoint.status;
        replica.promised = checkpoint.promised;
        replica.lives = checkpoint.lives;
        replica.count = checkpoint.count + 1;
        replica.seen = checkpoint.seen;
        replica.learned_before_restart = checkpoint.learned_before_restart;
        replica.learned_through = checkpoint.learned_through;
        replica.entries = Entries::new(checkpoint.begin);
        let mut position = checkpoint.begin;
        for slot in checkpoint.entries {
            if let Some((ballot, action)) = slot {
                replica.entries.put(position, Entry { ballot, action });
            }
            position = position.next();
        }
    }

    /// Marks everything up to `through` as learned. Each of these positions must have a value,
    /// unless the disk was damaged.
    fn learned(&mut self, through: Position) -> Result<(), String> {
        let replica = &mut self.replica;
        let may_lack = self.has_gaps || replica.learned_before_restart > Position::ZERO;
        if !may_lack {
            let mut position = replica.learned_through.next();
            while position <= through {
                if replica.entries.at(position).is_none() {
                    return Err(format!(
                        "position {position} is marked as learned, but nothing was accepted there"
                    ));
                }
                position = position.next();
            }
        }
        while replica.learned_through < through {
            replica.learned_through = replica.learned_through.next();
            let entry = replica.entries.at(replica.learned_through);
            if let Some(Action::Membership(membership)) = entry.map(|entry| &entry.action) {
                // Merge the membership's incarnations, as the replica did when it first learned
                // this membership. The summaries in later records include these incarnations.
                replica.lives.merge(membership.lives());
            }
        }
        Ok(())
    }
}
