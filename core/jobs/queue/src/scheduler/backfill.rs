//! Fills the gaps before the first submission's promised start with later submissions.

use super::amounts::Amounts;
use super::cluster::Host;
use super::launch::Terms;
use super::line::{Class, Rank};
use super::outlook::Reservation;
use super::pass::{Miss, Pass, claim_name};
use super::{Queue, end_of_limit};
use crate::{Order, SubmissionId};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

/// How many submissions of one class a pass considers: those with the shortest time limits.
const PER_CLASS_MAX: usize = 500;
/// After this many submissions that do not fit, a pass gives up.
const MISSES_MAX: usize = 200;
/// How many constraint patterns one pass compiles. A large one takes milliseconds.
const PATTERNS_MAX: usize = 64;

/// A submission that may fill a gap. Candidates sort in the order in which they are tried.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The time limit, if shorter submissions go first.
    length: Duration,
    rank: Rank,
    id: SubmissionId,
    /// Numbers the classes of one pass.
    class: usize,
}

impl Queue {
    pub(super) fn backfill(&mut self, pass: &mut Pass<'_>) {
        let first = self.plan.head.as_ref().map(|head| head.id);
        let (candidates, is_complete) = self.candidates(first, pass);
        if candidates.is_empty() {
            return;
        }
        if let Some(first) = first
            && Queue::is_preempting(first, pass.pool)
        {
            // If this capacity were used, the master would stop more tasks to replace it.
            pass.pool.keep_held(&claim_name(first));
        }
        let mut reservation = self.reservation();
        // The classes that fit nowhere, each with whether it had to respect the reservation.
        let mut missed: BTreeSet<(usize, bool)> = BTreeSet::new();
        let mut patterns = 0;
        let launched_before = pass.launched;
        for Candidate { id, class, .. } in candidates {
            let mut terms = self.terms(id, first, reservation.as_mut());
            let is_restricted = terms.reservation.is_some();
            if missed.contains(&(class, false)) || missed.contains(&(class, is_restricted)) {
                continue;
            }
            if patterns >= PATTERNS_MAX {
                return self.plan.request_offers(self.now.mono);
            }
            patterns += self.line.class_mut(id).map_or(0, Class::compile);
            while self.line.is_ready(id) {
                if !self.can_launch(pass) {
                    return;
                }
                if self.start(id, &mut terms, pass) {
                    continue;
                }
                if pass.is_reordered {
                    return;
                }
                let miss = self.miss(id, terms.reservation.as_deref(), pass);
                if miss == Miss::Surveying || missed.len() >= MISSES_MAX {
                    return;
                }
                missed.insert((class, is_restricted));
                break;
            }
        }
        if !is_complete && pass.launched > launched_before && missed.is_empty() {
            self.plan.request_offers(self.now.mono);
        }
    }

    /// The submissions that may be small enough for a gap, in order, and whether that is all of
    /// them.
    fn candidates(&self, first: Option<SubmissionId>, pass: &Pass<'_>) -> (Vec<Candidate>, bool) {
        let of_first = first.and_then(|id| self.line.class(id));
        if of_first.is_some_and(|class| class.by_limit.len() == self.line.ready()) {
            return (Vec::new(), true);
        }
        let offered = pass.offered.iter().filter_map(|id| self.cluster.host(id));
        let rooms = offered
            .chain(self.cluster.with_capacity(1))
            .map(Host::available);
        let largest = rooms.fold(Amounts::default(), Amounts::largest);
        let hosts = self.cluster.hosts_with_capacity();

        let mut candidates = Vec::new();
        let mut is_complete = true;
        for (number, class) in self.line.classes().enumerate() {
            // The picture of the cluster does not contain revocable resources.
            let may_fit = (class.needs.accepts_revocable && pass.pool.has_offers())
                || (class.hosts <= hosts && largest.covers(class.amounts));
            if !may_fit || of_first.is_some_and(|own| core::ptr::eq(own, class)) {
                continue;
            }
            is_complete &= class.by_limit.len() <= PER_CLASS_MAX;
            for (limit, id) in class.by_limit.iter().take(PER_CLASS_MAX) {
                candidates.push(Candidate {
                    length: match self.config.order {
                        Order::Fair => *limit,
                        Order::Arrival => Duration::ZERO,
                    },
                    rank: self.line.rank(*id, &self.config, &self.users),
                    id: *id,
                    class: number,
                });
            }
        }
        candidates.sort_unstable();
        (candidates, is_complete)
    }

    /// The terms on which members of submission `id` may start ahead of `first`.
    fn terms<'a>(
        &self,
        id: SubmissionId,
        first: Option<SubmissionId>,
        reservation: Option<&'a mut Reservation>,
    ) -> Terms<'a> {
        let now = self.now.wall;
        let mut terms = Terms {
            passed: first,
            ..Terms::default()
        };
        let limit = self.table[&id].submission().time_limit();
        match (reservation, limit) {
            // Nothing shows that the member ends in time. Leaving the capacity idle for an unknown
            // time would waste more than an eviction does.
            (None, _) => terms.is_evictable = true,
            (Some(reservation), None) => {
                terms.is_evictable = true;
                // If the first submission is about to start, the member would be evicted at once.
                if reservation.start <= now {
                    terms.reservation = Some(reservation);
                }
            }
            (Some(reservation), Some(limit)) => {
                if end_of_limit(now, limit) > reservation.start {
                    terms.reservation = Some(reservation);
                }
            }
        }
        terms
    }
}
