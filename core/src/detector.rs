//! How agents and schedulers find the leading master: they ask any master in a list, follow its
//! redirect, and wait longer each time there is no leader. [`watch`] notices when a leader stops
//! sending.

pub mod watch;

use crate::ids::MasterId;
use crate::model::MasterInfo;
use crate::rng::Rng;
use crate::time::doubled;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How many masters are accepted from a leader's list. A typical cluster has three or five.
const NAMED_MAX: usize = 16;

/// The random waits between attempts to find the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// The longest wait after a first failure. The actual wait is random, so that many agents do
    /// not connect at the same time.
    pub first: Duration,
    /// The upper limit of the wait, which doubles with repeated failures.
    pub most: Duration,
}

/// Chooses which master to contact next in the search for the leader. It does no I/O: the code that
/// uses it opens the connections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Detector {
    /// The configured addresses, followed by those that a leader named.
    masters: Vec<String>,
    configured: usize,
    /// The list of all masters that a leader sent most recently.
    named: Arc<[MasterInfo]>,
    next: usize,
    /// The index of the next master to ask who the leader is. It is separate from `next`, because
    /// if these queries advanced `next`, the attempts to register could skip the same masters in
    /// every round.
    next_asked: usize,
    hint: Option<String>,
    failures: u32,
    /// How many consecutive redirects were followed without waiting in between.
    redirects: usize,
    backoff: Backoff,
    rng: Rng,
}

impl Detector {
    /// Creates a detector that searches for the leader among `masters`, which are addresses of the
    /// form `host:port`. There must be at least one.
    #[must_use]
    pub fn new(masters: Vec<String>, backoff: Backoff, mut rng: Rng) -> Detector {
        assert!(
            !masters.is_empty(),
            "at least one master address is required"
        );
        // Each node starts with a random master, so that they do not all connect to the same one.
        let next = rng.below(masters.len() as u64) as usize;
        Detector {
            configured: masters.len(),
            masters,
            named: Arc::default(),
            next,
            next_asked: next,
            hint: None,
            failures: 0,
            redirects: 0,
            backoff,
            rng,
        }
    }

    /// Makes the first master of the list the next one to try, instead of a random one.
    pub fn begin_with_first(&mut self) {
        self.next = 0;
    }

    /// The address to connect to now: the leader that the last answer named, else the next master
    /// in the list.
    pub fn target(&mut self) -> String {
        if let Some(hint) = self.hint.take() {
            return hint;
        }
        cycle(&self.masters, &mut self.next)
    }

    /// Records the list of all masters that a leader has sent. These masters are tried in addition
    /// to the configured ones, so that a node finds the leader even if its own list is incomplete
    /// or outdated.
    pub fn learn(&mut self, masters: &Arc<[MasterInfo]>) {
        if Arc::ptr_eq(&self.named, masters) || self.named == *masters {
            return;
        }
        self.named = Arc::clone(masters);
        self.masters.truncate(self.configured);
        for master in masters.iter().take(NAMED_MAX) {
            if !self.masters.contains(&master.address) {
                self.masters.push(master.address.clone());
            }
        }
        self.next %= self.masters.len();
        self.next_asked %= self.masters.len();
    }

    /// Returns another master to ask who the leader is, or `None` if there is none. It excludes the
    /// unresponsive master, which is identified by `address` and, if known, by `id`.
    pub fn other(&mut self, address: &str, id: Option<MasterId>) -> Option<String> {
        let silent = self
            .named
            .iter()
            .find(|master| Some(master.id) == id)
            .map(|master| master.address.clone());
        (0..self.masters.len())
            .map(|_| cycle(&self.masters, &mut self.next_asked))
            .find(|other| other != address && Some(other) != silent.as_ref())
    }

    /// Handles a master's answer that it is not the leader. Returns how long to wait before using
    /// [`Self::target`]. The wait is zero if the answer named another leader, unless the redirects
    /// go in circles.
    pub fn on_redirect(&mut self, leader: Option<&MasterInfo>) -> Duration {
        let circles = self.redirects >= self.masters.len();
        match leader {
            Some(leader) if !circles => {
                self.hint = Some(leader.address.clone());
                self.redirects += 1;
                Duration::ZERO
            }
            _ => self.on_failure(),
        }
    }

    /// Call this when the master did not answer, or the connection broke. Returns how long to wait
    /// before the next attempt. The wait is random, and its limit doubles each time all masters in
    /// the list have failed.
    pub fn on_failure(&mut self) -> Duration {
        self.hint = None;
        self.redirects = 0;
        let round = self.failures / self.masters.len() as u32;
        self.failures = self.failures.saturating_add(1);
        let longest = doubled(self.backoff.first, round, self.backoff.most);
        self.rng.between(longest / 4, longest)
    }

    /// The leader accepted the node, so earlier failures no longer count.
    pub fn on_accepted(&mut self) {
        self.failures = 0;
        self.redirects = 0;
        self.hint = None;
    }
}

fn cycle(masters: &[String], next: &mut usize) -> String {
    let address = masters[*next].clone();
    *next = (*next + 1) % masters.len();
    address
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::MasterId;
    use alloc::vec;

    fn detector() -> Detector {
        let backoff = Backoff {
            first: Duration::from_millis(100),
            most: Duration::from_secs(1),
        };
        Detector::new(
            vec![String::from("a:1"), String::from("b:1")],
            backoff,
            Rng::from_seed(1, "detector"),
        )
    }

    #[test]
    fn a_redirect_is_followed_at_once() {
        let mut detector = detector();
        detector.target();
        let leader = MasterInfo {
            id: MasterId(9),
            address: String::from("z:1"),
        };
        assert_eq!(detector.on_redirect(Some(&leader)), Duration::ZERO);
        assert_eq!(detector.target(), "z:1");
    }

    #[test]
    fn a_redirect_after_a_long_search_is_followed_at_once_too() {
        let mut detector = detector();
        for _ in 0..9 {
            detector.target();
            detector.on_failure();
        }
        let leader = MasterInfo {
            id: MasterId(9),
            address: String::from("z:1"),
        };
        assert_eq!(detector.on_redirect(Some(&leader)), Duration::ZERO);
        assert_eq!(detector.target(), "z:1");
    }

    #[test]
    fn questions_do_not_keep_a_node_from_trying_every_master() {
        let mut detector = detector();
        let first = detector.target();
        detector.other(&first, None);
        assert_ne!(detector.target(), first);
    }

    #[test]
    fn redirects_in_circles_are_slowed_down() {
        let mut detector = detector();
        let leader = MasterInfo {
            id: MasterId(9),
            address: String::from("z:1"),
        };
        let waits: Vec<_> = (0..5)
            .map(|_| detector.on_redirect(Some(&leader)))
            .collect();
        assert!(waits.iter().any(|wait| *wait > Duration::ZERO));
    }

    #[test]
    fn masters_that_a_leader_named_are_asked_too_and_the_silent_one_is_not() {
        let mut detector = detector();
        let named = [(1, "a:1"), (2, "b.example:1"), (3, "c:1")];
        let named = named.map(|(id, address)| MasterInfo {
            id: MasterId(id),
            address: String::from(address),
        });
        detector.learn(&Arc::from(named));
        // The node reached master 2 at a different address from the one in the leader's list.
        let mut others: Vec<_> = (0..8)
            .filter_map(|_| detector.other("b:1", Some(MasterId(2))))
            .collect();
        others.sort();
        others.dedup();
        assert_eq!(others, ["a:1", "c:1"]);
        detector.learn(&Arc::default());
        assert_eq!(detector.other("a:1", None).as_deref(), Some("b:1"));
    }

    #[test]
    fn waits_grow_to_the_cap_and_every_master_is_asked() {
        let mut detector = detector();
        let mut asked: Vec<_> = (0..2).map(|_| detector.target()).collect();
        asked.sort();
        assert_eq!(asked, ["a:1", "b:1"]);
        for _ in 0..40 {
            assert!(detector.on_failure() <= Duration::from_secs(1));
        }
        assert!(detector.on_failure() >= Duration::from_millis(250));
        detector.on_accepted();
        assert!(detector.on_failure() <= Duration::from_millis(100));
    }
}
