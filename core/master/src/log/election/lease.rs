//! The leader's lease, which allows it to act. Answers from a quorum renew the lease; without them
//! it expires.

use crate::log::{Membership, Votes};
use alloc::collections::BTreeMap;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// The period during which a leader may act. It is measured on the leader's own clock, starting
/// when the leader sent the heartbeats that were answered. So neither message delays nor
/// differences between clocks can lengthen it (Gray and Cheriton, "Leases", 1989).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lease {
    length: Duration,
    /// For each master, when the latest prepare or heartbeat that it answered was sent.
    answered: BTreeMap<MasterId, Time>,
    until: Time,
}

impl Lease {
    /// Creates an expired lease. It becomes valid when a quorum has answered.
    #[must_use]
    pub fn new(length: Duration) -> Lease {
        Lease {
            length,
            answered: BTreeMap::new(),
            until: Time::ZERO,
        }
    }

    /// When the lease expires.
    #[must_use]
    pub fn until(&self) -> Time {
        self.until
    }

    /// Call this when `from` answers a message that was sent at `sent`.
    pub fn on_answer(&mut self, now: Time, membership: &Membership, from: MasterId, sent: Time) {
        if sent > now {
            return;
        }
        let known = self.answered.entry(from).or_insert(sent);
        if *known > sent {
            return;
        }
        *known = sent;
        self.renew(now, membership);
    }

    /// Whether `master` has answered any message that was sent less than `length` ago.
    #[must_use]
    pub fn answered_since(&self, master: MasterId, now: Time, length: Duration) -> bool {
        let answered = self.answered.get(&master);
        answered.is_some_and(|at| now.since(*at) < length)
    }

    /// Extends the lease. It is measured from the latest time `t` such that a quorum has answered
    /// messages that were sent at `t` or later.
    pub fn renew(&mut self, now: Time, membership: &Membership) {
        let mut best = None;
        for since in self.answered.values().copied().chain([now]) {
            let mut votes = Votes::default();
            for master in membership.masters() {
                let answered = self.answered.get(&master.id);
                if answered.is_some_and(|at| *at >= since) {
                    membership.vote(&mut votes, master.id);
                }
            }
            if membership.is_quorum(votes) {
                best = best.max(Some(since));
            }
        }
        if let Some(since) = best {
            self.until = self.until.max(since + self.length);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::String;
    use tepui_core::model::MasterInfo;

    fn at(ms: u64) -> Time {
        Time::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn it_lasts_from_the_latest_sending_that_a_quorum_answered() {
        let masters = (1..=5).map(|id| MasterInfo {
            id: MasterId(id),
            address: String::new(),
        });
        let membership = Membership::new(0, masters.collect()).unwrap();
        let mut lease = Lease::new(Duration::from_millis(100));
        assert_eq!(lease.until(), at(0), "nobody granted it yet");
        (3..=5).for_each(|id| lease.on_answer(at(9), &membership, MasterId(id), at(0)));
        assert_eq!(lease.until(), at(100));
        lease.on_answer(at(60), &membership, MasterId(1), at(60));
        lease.on_answer(at(61), &membership, MasterId(2), at(50));
        assert_eq!(lease.until(), at(100), "two of five are no quorum");
        lease.on_answer(at(62), &membership, MasterId(2), at(40));
        lease.on_answer(at(63), &membership, MasterId(9), at(60));
        assert_eq!(
            lease.until(),
            at(100),
            "old answers and strangers do not count"
        );
        lease.on_answer(at(64), &membership, MasterId(3), at(40));
        assert_eq!(lease.until(), at(140));
        lease.on_answer(at(65), &membership, MasterId(4), at(99));
        assert_eq!(lease.until(), at(140), "an answer from the future is none");
        lease.on_answer(at(66), &membership, MasterId(4), at(60));
        assert_eq!(lease.until(), at(150));
    }
}
