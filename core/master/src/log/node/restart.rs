//! Handles the restart of a voting replica. Before it votes again, it asks the other masters how
//! many of its journal records they have seen in its current incarnation, and fetches any learned
//! values that its disk has lost.

use super::Node;
use crate::log::Ballot;
use crate::log::coordinator::Phase;
use crate::log::effect::Notice;
use crate::log::life::Incarnation;
use crate::log::out::Out;
use crate::log::status::Status;
use alloc::format;
use tepui_core::ids::MasterId;

impl Node {
    /// Records the number of durable journal records (`written`) that the master `from` reported
    /// with its vote for `ballot`. The vote may come from an older incarnation of that master. This
    /// is ruled out only if the vote counts towards this master's own ballot.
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

    /// Handles the answer of master `from` after a restart: before the restart, this incarnation
    /// had reported `seen` durable records to that master. If the disk contained fewer records at
    /// the restart, it has lost some, and this replica gives up its earlier votes.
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
