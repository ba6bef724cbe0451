//! Which masters vote. Every quorum is counted by [`Membership`], so that changing the masters of a
//! running cluster affects one type only.

use super::life::Lives;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
pub use tepui_core::model::MasterInfo;
use tepui_core::rng::mix;
use thiserror::Error;

pub use tepui_core::ballot::quorum;

/// The maximum number of masters in a cluster: votes are stored as bits of a `u32`.
pub const MASTERS_MAX: usize = 32;

/// Why a list of masters is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum MembershipError {
    /// The membership contains no masters.
    #[error("a cluster needs at least one master")]
    Empty,
    /// The list contains more than [`MASTERS_MAX`] masters.
    #[error("{0} masters are too many: at most {MASTERS_MAX}")]
    Many(usize),
    /// The list contains the same master id twice.
    #[error("{0} is listed twice")]
    Twice(MasterId),
    /// The id belonged to a master that was removed.
    #[error("{0} was removed earlier, and numbers are not used again: choose a new number")]
    Removed(MasterId),
}

/// The range of epochs in which an id belonged to a master. Each change of the membership starts a
/// new epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    first: u64,
    /// The first membership epoch that does not include this master; `None` if the master has not
    /// been removed.
    removed: Option<u64>,
}

/// The sorted list of a cluster's masters. It is stored as an entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    epoch: u64,
    masters: Vec<MasterInfo>,
    /// Identifies the cluster. Drawn at random by the first leader, and again by a rescue.
    #[serde(rename = "history")]
    cluster_id: u64,
    /// For every master id that was ever used, the epochs in which it was a member. The records
    /// start with epoch 1.
    terms: BTreeMap<MasterId, Term>,
    /// The incarnations that were recorded before this membership entry. They are listed here
    /// because the masters that recorded them may have been removed since, so that a majority of
    /// this membership may have no other record of them.
    lives: Lives,
}

impl Membership {
    /// Sorts and checks `masters`. Epoch 0 is the configured list, used until the log contains a
    /// membership.
    ///
    /// # Errors
    /// When the list is empty, too long, or names a master twice.
    pub fn new(epoch: u64, mut masters: Vec<MasterInfo>) -> Result<Membership, MembershipError> {
        masters.sort_by_key(|master| master.id);
        if masters.is_empty() {
            return Err(MembershipError::Empty);
        }
        if masters.len() > MASTERS_MAX {
            return Err(MembershipError::Many(masters.len()));
        }
        if let Some(pair) = masters.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(MembershipError::Twice(pair[0].id));
        }
        Ok(Membership {
            epoch,
            masters,
            cluster_id: 0,
            terms: BTreeMap::new(),
            lives: Lives::default(),
        })
    }

    /// A membership without masters, for tools that read the disk of a master that is not running.
    #[must_use]
    pub fn nobody() -> Membership {
        Membership {
            epoch: 0,
            masters: Vec::new(),
            cluster_id: 0,
            terms: BTreeMap::new(),
            lives: Lives::default(),
        }
    }

    /// The first membership that is written to the log: the same masters, at epoch 1.
    #[must_use]
    pub fn founded(&self, cluster_id: u64) -> Membership {
        let epoch = 1;
        let term = Term {
            first: epoch,
            removed: None,
        };
        Membership {
            epoch,
            masters: self.masters.clone(),
            cluster_id,
            terms: self.masters.iter().map(|m| (m.id, term)).collect(),
            lives: Lives::default(),
        }
    }

    /// The next membership, with one more master. `lives` are all incarnations that the proposer
    /// has recorded.
    ///
    /// # Errors
    /// When there are too many masters, or the number was used before.
    pub fn with(&self, master: MasterInfo, lives: Lives) -> Result<Membership, MembershipError> {
        if self.was_removed(master.id) {
            return Err(MembershipError::Removed(master.id));
        }
        let mut masters = self.masters.clone();
        let id = master.id;
        masters.push(master);
        let mut next = self.followed_by(masters, lives)?;
        let term = Term {
            first: next.epoch,
            removed: None,
        };
        next.terms.insert(id, term);
        Ok(next)
    }

    /// The next membership, without `master`.
    ///
    /// # Errors
    /// When `master` is the only member.
    pub fn without(&self, master: MasterId, lives: Lives) -> Result<Membership, MembershipError> {
        let rest = self.masters.iter().filter(|other| other.id != master);
        let mut next = self.followed_by(rest.cloned().collect(), lives)?;
        if let Some(term) = next.terms.get_mut(&master) {
            term.removed = Some(next.epoch);
        }
        Ok(next)
    }

    fn followed_by(
        &self,
        masters: Vec<MasterInfo>,
        lives: Lives,
    ) -> Result<Membership, MembershipError> {
        let checked = Membership::new(self.epoch + 1, masters)?;
        Ok(Membership {
            cluster_id: self.cluster_id,
            terms: self.terms.clone(),
            lives,
            ..checked
        })
    }

    /// Identifies the cluster; zero before the first leader.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The masters' incarnations that had been recorded before this membership was proposed.
    #[must_use]
    pub fn lives(&self) -> &Lives {
        &self.lives
    }

    /// Whether `master` was removed. Its id is never used again.
    #[must_use]
    pub fn was_removed(&self, master: MasterId) -> bool {
        let term = self.terms.get(&master);
        term.is_some_and(|term| term.removed.is_some())
    }

    /// The ids of all masters that were removed.
    pub fn removed(&self) -> impl Iterator<Item = MasterId> + '_ {
        self.terms
            .keys()
            .copied()
            .filter(|id| self.was_removed(*id))
    }

    /// Whether the cluster consisted of exactly `masters` in this or an earlier epoch. `masters`
    /// must be sorted.
    #[must_use]
    pub fn ever_was(&self, masters: &[MasterId]) -> bool {
        let mut changes = self
            .terms
            .values()
            .map(|term| term.first)
            .chain(self.terms.values().filter_map(|term| term.removed));
        changes.any(|epoch| {
            let there = |term: &Term| {
                term.first <= epoch && term.removed.is_none_or(|removed| removed > epoch)
            };
            let then = self.terms.iter().filter(|(_, term)| there(term));
            then.map(|(id, _)| *id).eq(masters.iter().copied())
        })
    }

    /// Whether the same masters vote in both memberships.
    #[must_use]
    pub fn same_voters(&self, other: &Membership) -> bool {
        let ours = self.masters.iter().map(|master| master.id);
        ours.eq(other.masters.iter().map(|master| master.id))
    }

    /// A 64-bit hash of all fields. Not a hash of encoded bytes: these differ between builds, and
    /// masters of two builds must compute the same digest for the same log. So a field that is
    /// added later must not change the hash while it has its default.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let masters = self.masters.iter().flat_map(|master| {
            let address = crc32fast::hash(master.address.as_bytes());
            [master.id.0.into(), address.into()]
        });
        let terms = self.terms.iter().flat_map(|(id, term)| {
            let removed = term.removed.unwrap_or_default();
            [id.0.into(), term.first, removed]
        });
        let all = [self.epoch, self.cluster_id, self.lives.fingerprint()];
        let mut state = self.masters.len() as u64;
        for word in all.into_iter().chain(masters).chain(terms) {
            state = mix(state ^ word);
        }
        state
    }

    /// Zero for the configured masters, 1 for the first membership in the log, and one more with
    /// each change.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// All masters, sorted by id.
    #[must_use]
    pub fn masters(&self) -> &[MasterInfo] {
        &self.masters
    }

    /// The number of masters.
    #[must_use]
    pub fn count(&self) -> usize {
        self.masters.len()
    }

    /// How many votes make a quorum.
    #[must_use]
    pub fn quorum(&self) -> usize {
        quorum(self.masters.len())
    }

    /// Whether `master` is a member, and so may vote.
    #[must_use]
    pub fn contains(&self, master: MasterId) -> bool {
        self.index(master).is_some()
    }

    /// All masters except `me`, sorted by id.
    pub fn others(&self, me: MasterId) -> impl Iterator<Item = MasterId> + '_ {
        self.masters
            .iter()
            .map(|master| master.id)
            .filter(move |id| *id != me)
    }

    /// Whether `votes` are a quorum.
    #[must_use]
    pub fn is_quorum(&self, votes: Votes) -> bool {
        votes.count() >= self.quorum()
    }

    /// The index of `master` in the list.
    #[must_use]
    pub fn index(&self, master: MasterId) -> Option<usize> {
        self.masters.iter().position(|other| other.id == master)
    }

    /// Adds the vote of `master`. Ignored if it is not a member.
    pub fn vote(&self, votes: &mut Votes, master: MasterId) {
        if let Some(index) = self.index(master) {
            votes.0 |= 1 << index;
        }
    }

    /// Removes the vote of `master`.
    pub fn unvote(&self, votes: &mut Votes, master: MasterId) {
        if let Some(index) = self.index(master) {
            votes.0 &= !(1 << index);
        }
    }

    /// Whether `master` is among `votes`.
    #[must_use]
    pub fn voted(&self, votes: Votes, master: MasterId) -> bool {
        self.index(master)
            .is_some_and(|index| votes.0 & (1 << index) != 0)
    }
}

/// The set of masters that have voted. A duplicate vote counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Votes(u32);

impl Votes {
    /// How many masters have voted.
    #[must_use]
    pub fn count(self) -> usize {
        self.0.count_ones() as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::string::String;

    fn masters(count: u32) -> Membership {
        let infos = (1..=count).rev().map(|id| MasterInfo {
            id: MasterId(id),
            address: format!("10.0.0.{id}:5050"),
        });
        Membership::new(0, infos.collect()).unwrap()
    }

    #[test]
    fn a_quorum_is_more_than_half_and_counts_nobody_twice() {
        for (count, quorum) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            let membership = masters(count);
            assert_eq!(membership.quorum(), quorum);
            let mut votes = Votes::default();
            for _ in 0..quorum {
                membership.vote(&mut votes, MasterId(1));
            }
            assert_eq!(membership.is_quorum(votes), quorum == 1);
            membership.vote(&mut votes, MasterId(99));
            assert_eq!(votes.count(), 1);
            (2..=quorum as u32).for_each(|id| membership.vote(&mut votes, MasterId(id)));
            assert!(membership.is_quorum(votes));
        }
    }

    #[test]
    fn bad_lists_are_refused() {
        assert_eq!(Membership::new(0, Vec::new()), Err(MembershipError::Empty));
        let one = masters(1).masters()[0].clone();
        assert_eq!(
            Membership::new(0, alloc::vec![one.clone(), one.clone()]),
            Err(MembershipError::Twice(one.id))
        );
        let many = (0..33).map(|id| MasterInfo {
            id: MasterId(id),
            address: String::new(),
        });
        assert_eq!(
            Membership::new(0, many.collect()),
            Err(MembershipError::Many(33))
        );
    }

    #[test]
    fn masters_come_and_go_one_by_one_and_numbers_are_not_used_again() {
        let info = |id| MasterInfo {
            id: MasterId(id),
            address: format!("10.0.0.{id}:5050"),
        };
        let ids = |list: &[u32]| list.iter().map(|id| MasterId(*id)).collect::<Vec<_>>();
        let one = masters(1).founded(77);
        let two = one.with(info(2), Lives::default()).unwrap();
        let three = two.with(info(3), Lives::default()).unwrap();
        let last = three.without(MasterId(1), Lives::default()).unwrap();
        assert_eq!((last.epoch(), last.cluster_id()), (4, 77));
        assert!(last.was_removed(MasterId(1)) && !last.was_removed(MasterId(2)));
        assert_eq!(
            last.with(info(1), Lives::default()),
            Err(MembershipError::Removed(MasterId(1)))
        );
        for former in [&[1][..], &[1, 2], &[1, 2, 3], &[2, 3]] {
            assert!(last.ever_was(&ids(former)), "{former:?}");
        }
        for never in [&[2][..], &[1, 3], &[1, 2, 3, 4], &[]] {
            assert!(!last.ever_was(&ids(never)), "{never:?}");
        }
        assert_eq!(
            one.without(MasterId(1), Lives::default()),
            Err(MembershipError::Empty)
        );
    }
}
