//! Chooses random faults from a seed, and defines how many of them a cluster must survive.

use crate::random::Random;
use serde::Serialize;
use std::fmt;
use std::time::Duration;

/// The processes or hosts that a fault is injected into.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The master that leads when the fault begins.
    Leader,
    /// A master that is not the leader.
    Follower,
    /// All masters at once.
    Masters,
    /// One agent.
    Agent,
    /// The fault affects one scheduler.
    Scheduler,
}

/// The kind of fault that the soak test applies to a target node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Way {
    /// The target is killed with SIGKILL, and started again when the fault is over.
    Killed,
    /// Stopped with SIGSTOP; continued with SIGCONT when the fault ends.
    Paused,
    /// No packet from or to other nodes passes.
    CutOff,
    /// No packet from other nodes reaches the target.
    Deaf,
    /// No packet from the target reaches other nodes.
    Mute,
    /// A third of the packets to the target are lost.
    Lossy,
    /// No space is left on the target's disk.
    FullDisk,
    /// One bit of the target's journal is flipped while the target is not running.
    FlippedBit,
    /// The target loses its disk, and starts with an empty one.
    EmptyDisk,
    /// The last part of the target's journal is missing.
    CutJournal,
    /// The last part of the target's journal is all zeros.
    ZeroedJournal,
    /// Until the fault ends, the target works normally. Then its disk is replaced by a copy from
    /// the beginning of the fault.
    OlderDisk,
}

/// A kind of fault. `share` is its relative weight when faults are chosen at random, and `millis`
/// holds its minimum and maximum duration.
#[derive(Clone, Copy, Debug)]
struct Kind {
    target: Target,
    way: Way,
    share: u64,
    millis: (u64, u64),
}

impl Kind {
    fn name(&self) -> String {
        name(self.target, self.way)
    }
}

/// The name of a kind, such as `leader cut off`.
fn name(target: Target, way: Way) -> String {
    format!("{target} {way}")
}

const fn kind(target: Target, way: Way, share: u64, millis: (u64, u64)) -> Kind {
    Kind {
        target,
        way,
        share,
        millis,
    }
}

/// All kinds of faults. Their durations are short enough that agents return before they are marked
/// unreachable (after 75 s, see `agent_ping_timeout` and `max_agent_ping_timeouts`), and schedulers
/// before their failover timeout.
const KINDS: [Kind; 24] = [
    kind(Target::Leader, Way::Killed, 4, (0, 6_000)),
    kind(Target::Leader, Way::Paused, 3, (200, 15_000)),
    kind(Target::Leader, Way::CutOff, 3, (500, 20_000)),
    kind(Target::Leader, Way::Deaf, 2, (500, 15_000)),
    kind(Target::Leader, Way::Mute, 2, (500, 15_000)),
    kind(Target::Leader, Way::Lossy, 1, (1_000, 10_000)),
    kind(Target::Leader, Way::FullDisk, 1, (500, 5_000)),
    kind(Target::Follower, Way::Killed, 2, (0, 6_000)),
    kind(Target::Follower, Way::Paused, 2, (200, 15_000)),
    kind(Target::Follower, Way::CutOff, 2, (500, 20_000)),
    kind(Target::Follower, Way::FullDisk, 1, (500, 5_000)),
    kind(Target::Follower, Way::FlippedBit, 1, (0, 2_000)),
    kind(Target::Follower, Way::EmptyDisk, 1, (0, 2_000)),
    kind(Target::Follower, Way::CutJournal, 1, (0, 2_000)),
    kind(Target::Follower, Way::ZeroedJournal, 1, (0, 2_000)),
    kind(Target::Follower, Way::OlderDisk, 1, (1_000, 5_000)),
    kind(Target::Masters, Way::Killed, 1, (0, 4_000)),
    kind(Target::Agent, Way::Killed, 3, (0, 10_000)),
    kind(Target::Agent, Way::Paused, 2, (200, 20_000)),
    kind(Target::Agent, Way::CutOff, 2, (500, 30_000)),
    kind(Target::Agent, Way::Deaf, 1, (500, 15_000)),
    kind(Target::Agent, Way::Mute, 1, (500, 15_000)),
    kind(Target::Scheduler, Way::Killed, 2, (0, 5_000)),
    kind(Target::Scheduler, Way::CutOff, 2, (500, 20_000)),
];

/// Kinds of faults that a cluster does not survive yet, with a description of what happens. They
/// are never drawn.
pub const NOT_YET: &[(Target, Way, &str)] = &[];

/// One fault of a plan.
#[derive(Clone, Debug, Serialize)]
pub struct Fault {
    /// The kind of node that the fault affects.
    pub target: Target,
    /// What the fault does to its target.
    pub way: Way,
    /// Selects the agent or the scheduler: its index is this number, modulo how many there are.
    pub number: u64,
    /// How long after the beginning of the round the fault begins.
    pub after: Duration,
    /// How long it lasts.
    pub lasts: Duration,
}

impl Fault {
    /// Names the kind of this fault by its target and what happens to that target, such as `leader
    /// cut off`.
    #[must_use]
    pub fn kind(&self) -> String {
        name(self.target, self.way)
    }

    /// Whether a master must catch up after this fault, before another master may fail.
    fn impairs_master(&self) -> bool {
        matches!(self.target, Target::Leader | Target::Follower)
    }
}

/// Which faults are possible on this host. Only faults that need special permissions or programs
/// are listed.
#[derive(Clone, Copy, Debug)]
pub struct Allowed {
    /// Whether the nodes have their own network namespaces, so that packets can be dropped.
    pub cuts: bool,
    /// Whether random packet loss can be injected, which requires `nft` to be installed.
    pub losses: bool,
    /// Whether small disks can be mounted, so that they can be filled.
    pub small_disks: bool,
}

impl Allowed {
    /// The faults that are not possible on this host, and why.
    #[must_use]
    pub fn left_out(self) -> Vec<String> {
        let reasons = [
            (self.cuts, "needs root and the program ip, to drop packets"),
            (
                self.losses,
                "needs the program nft, to lose packets at random",
            ),
            (self.small_disks, "needs root, to fill a small disk"),
        ];
        let missing = reasons.iter().filter(|(allowed, _)| !allowed);
        missing.map(|(_, why)| (*why).to_owned()).collect()
    }

    fn allows(self, way: Way) -> bool {
        match way {
            Way::CutOff | Way::Deaf | Way::Mute => self.cuts,
            Way::Lossy => self.cuts && self.losses,
            Way::FullDisk => self.small_disks,
            _ => true,
        }
    }
}

/// **What a cluster promises to survive.** Faults are combined only within these limits:
///
/// - Fewer than half of the masters fail at a time. A master counts as failed until it has caught
///   up with the others, and the next round waits for that.
/// - All masters may be killed at once, if their disks stay intact and no other fault hits a master
///   in the same round.
/// - All agents and schedulers may fail at once, but they return in time, with their disks.
/// - No node has two faults at once, since that would be equivalent to the worse of the two.
#[must_use]
pub fn survivable(faults: &[Fault], masters: usize) -> bool {
    let impaired = faults.iter().filter(|fault| fault.impairs_master()).count();
    let all = faults
        .iter()
        .filter(|fault| fault.target == Target::Masters);
    let masters_survive = match all.count() {
        0 => impaired * 2 < masters,
        1 => impaired == 0,
        _ => false,
    };
    let twice = faults.iter().enumerate().any(|(index, fault)| {
        let others = &faults[..index];
        let same = |other: &Fault| other.target == fault.target && other.number == fault.number;
        !fault.impairs_master() && others.iter().any(same)
    });
    let leaders = faults.iter().filter(|fault| fault.target == Target::Leader);
    masters_survive && !twice && leaders.count() <= 1
}

/// The names of all kinds of faults that the soak test can inject, such as `leader cut off`.
#[must_use]
pub fn kinds() -> Vec<String> {
    KINDS.iter().map(Kind::name).collect()
}

/// Randomly chooses the faults of one round. The result depends only on the seed, the round, the
/// size of the cluster and what the host allows. If `only` is not empty, chooses a single fault of
/// one of the kinds that it lists.
#[must_use]
pub fn draw(
    (seed, round): (u64, u64),
    (masters, agents): (usize, usize),
    allowed: Allowed,
    only: &[String],
) -> Vec<Fault> {
    let mut random = Random::new(seed, round);
    let mut wanted = *random.pick(&[1, 1, 1, 2, 2, 3]);
    if !only.is_empty() {
        wanted = 1;
    }
    let is_wanted = |kind: &Kind| only.is_empty() || only.contains(&kind.name());
    let not_yet = |kind: &Kind| {
        let mut listed = NOT_YET.iter();
        listed.any(|(target, way, _)| (*target, *way) == (kind.target, kind.way))
    };
    let kinds: Vec<&Kind> = KINDS
        .iter()
        .filter(|kind| allowed.allows(kind.way) && !not_yet(kind) && is_wanted(kind))
        .flat_map(|kind| std::iter::repeat_n(kind, kind.share as usize))
        .collect();
    let mut faults = Vec::new();
    // Drop a fault if the cluster is not required to survive it in combination with the faults
    // drawn before it. The first fault is always kept.
    for _ in 0..wanted {
        let kind = random.pick(&kinds);
        let (least, most) = kind.millis;
        let nodes = match kind.target {
            Target::Agent => agents as u64,
            Target::Scheduler => 2,
            _ => 1,
        };
        faults.push(Fault {
            target: kind.target,
            way: kind.way,
            number: random.below(nodes),
            after: match faults.len() {
                0 => Duration::ZERO,
                _ => Duration::from_millis(random.below(5_000)),
            },
            lasts: Duration::from_millis(least + random.below(most - least + 1)),
        });
        if !survivable(&faults, masters) {
            faults.pop();
        }
    }
    faults
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Target::Leader => "leader",
            Target::Follower => "follower",
            Target::Masters => "all masters",
            Target::Agent => "agent",
            Target::Scheduler => "scheduler",
        })
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Killed => "killed",
            Way::Paused => "paused",
            Way::CutOff => "cut off",
            Way::Deaf => "receives nothing",
            Way::Mute => "sends nothing",
            Way::Lossy => "loses a third of all packets",
            Way::FullDisk => "has a full disk",
            Way::FlippedBit => "has a flipped bit",
            Way::EmptyDisk => "has lost its disk",
            Way::CutJournal => "has a journal cut short",
            Way::ZeroedJournal => "has a journal with zeros at its end",
            Way::OlderDisk => "has an older copy of its disk",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Allowed = Allowed {
        cuts: true,
        losses: true,
        small_disks: true,
    };

    #[test]
    fn every_drawn_round_is_survivable_and_every_kind_is_drawn() {
        let mut kinds = std::collections::BTreeSet::new();
        for round in 0..2_000 {
            let faults = draw((7, round), (3, 3), ALL, &[]);
            assert!(!faults.is_empty());
            assert!(survivable(&faults, 3), "{faults:?}");
            kinds.extend(faults.iter().map(Fault::kind));
        }
        assert_eq!(kinds.len(), KINDS.len() - NOT_YET.len());
    }

    #[test]
    fn only_the_wanted_kinds_are_drawn() {
        let only = [String::from("leader cut off")];
        for round in 0..20 {
            let faults = draw((7, round), (3, 3), ALL, &only);
            let kinds: Vec<String> = faults.iter().map(Fault::kind).collect();
            assert_eq!(kinds, only);
        }
    }

    #[test]
    fn two_of_three_masters_are_too_many() {
        let fault = |target| Fault {
            target,
            way: Way::Killed,
            number: 0,
            after: Duration::ZERO,
            lasts: Duration::ZERO,
        };
        let two = [fault(Target::Leader), fault(Target::Follower)];
        assert!(!survivable(&two, 3));
        assert!(survivable(&two, 5));
        assert!(!survivable(
            &[fault(Target::Leader), fault(Target::Masters)],
            5
        ));
    }
}
