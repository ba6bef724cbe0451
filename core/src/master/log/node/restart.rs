//! A voter that restarts. Before it votes again, it asks its peers how many records of its
//! incarnation they have seen, and fetches learned values that its disk lost.

use super::Node;
use crate::ids::MasterId;
use crate::log::ballot::Ballot;
use crate::log::coordinator::Phase;
use crate::log::effect::Notice;
use crate::log::life::Incarnation;
use crate::log::out::Out;
use crate::log::status::Status;
use alloc::format;

impl Node {
    /// Stores how many durable journal records (`written`) `from` has reported along with a vote
    /// for `ballot`. The vote is certain to come from the latest incarnation of `from` only if it
    /// counts for this master's own ballot.
    pub(super) fn record_progress(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        incarnation: Incarnation,
        written: u64,
    ) {
        let own = self.coordinator.as_ref().filter(|c| c.ballot == ballot);
        let counts = own.is_some_and(|coordinator| {
            let lives = match &coordinator.phase {
                Phase::Preparing(campaign) => &campaign.lives,
                Phase::Leading(_) => &coordinator.lives,
            };
            !lives.supersede(from, incarnation)
        });
        let seen = &mut self.replica.seen;
        seen.record(from, incarnation, written, counts);
    }

    /// `from` has answered that this incarnation has reported `seen` durable records to it. If the
    /// disk contained fewer after the restart, it has lost records, and the votes are lost.
    pub(super) fn on_seen(&mut self, from: MasterId, status: Status, seen: u64, out: &mut Out<'_>) {
        if self.replica.status != Status::Voting || self.replica.confirmed {
            return;
        }
        let found = self.joiner.found;
        if seen > found {
            let why = format!(
                "damage: {from} has seen {seen} durable records, the disk holds {found}; it was \
                 cut or is an older copy"
            );
            self.lose_votes(&why, out);
            return;
        }
        let membership = &self.replica.membership;
        if status == Status::Voting {
            membership.vote(&mut self.joiner.asked, from);
        }
        membership.vote(&mut self.joiner.asked, out.me);
        if membership.is_quorum(self.joiner.asked) {
            self.replica.confirmed = true;
            self.consider_return(out);
        }
    }

    /// Lets this replica vote again, if a quorum has confirmed its incarnation and no learned value
    /// is missing.
    pub(super) fn consider_return(&mut self, out: &mut Out<'_>) {
        if !self.joiner.returning || !self.replica.votes() {
            return;
        }
        self.joiner.returning = false;
        if core::mem::take(&mut self.joiner.repairing) {
            // Truncating at the current start removes no entries, but writes a checkpoint, which
            // starts a new journal file in place of the damaged one.
            let begin = self.replica.entries.begin();
            self.replica.truncate(begin, out);
            let through = self.replica.learned_through;
            out.notice(Notice::CorruptRecordRepaired { through });
        }
    }
}
