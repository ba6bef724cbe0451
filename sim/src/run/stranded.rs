//! Cuts agents off from the leader, and checks that another master, which the agents can reach,
//! takes over.

use super::network_faults::directed;
use super::{Planned, Run, Undo};
use crate::machine::SimNode;
use crate::node::{NodeIndex, Role};
use crate::scenario::{Direction, Rate};
use crate::time::SimTime;
use std::time::Duration;
use tepui_core::agent;
use tepui_core::ballot::Ballot;
use tepui_core_master::MasterNode;

/// How long a master may stay the leader while most agents are cut off from it. An agent may take
/// 20 s to notice that it is cut off.
const STRANDED_MAX: Duration = Duration::from_secs(40);

/// The additional time that is allowed for each master in the cluster, because agents try all
/// masters in turn.
const PER_MASTER: Duration = Duration::from_secs(10);

/// While any network partition exists: how often to check that a leader which most agents cannot
/// reach is replaced in time.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The state that the check for stranded agents remembers from one run of the check to the next.
#[derive(Debug, Default)]
pub(super) struct Stranded {
    is_planned: bool,
    /// The ballot of the leader that should be replaced, the number of faults so far, and the time
    /// since which neither has changed.
    due: Option<((Ballot, u64), SimTime)>,
}

impl Run<'_> {
    pub(super) fn random_strand(&mut self, rate: &Rate, lasts: Duration) {
        let mut agents = match &rate.of {
            Some(target) => self.resolve(target),
            None => self.all(Role::Agent),
        };
        if agents.is_empty() {
            return;
        }
        let Some(leader) = self.leader() else {
            return;
        };
        let draws = &mut self.world.streams.faults;
        if rate.of.is_none() && draws.chance(1, 2) {
            draws.shuffle(&mut agents);
            agents.truncate(1 + draws.below(agents.len() as u64) as usize);
        }
        let ways = [Direction::Both, Direction::Out, Direction::In];
        let way = ways[draws.below(3) as usize];
        self.world.counts.faults += 1;
        let groups = directed(&[leader], &agents, way);
        self.spell_cuts(&groups, Some(lasts));
        let cuts = self.announce_cuts(&groups);
        self.later(Some(lasts), Undo::Heal(cuts));
    }

    /// Schedules the periodic check for agents that a partition has cut off from the leader, unless
    /// it is already scheduled. Call this when a partition starts.
    pub(super) fn watch_stranded(&mut self) {
        if !std::mem::replace(&mut self.stranded.is_planned, true) {
            self.plan(self.world.now + CHECK_EVERY, Planned::Stranded);
        }
    }

    pub(super) fn check_stranded(&mut self) {
        let now = self.world.now;
        let before = self.stranded.due.take();
        self.stranded.is_planned = false;
        if self.world.net.partitions.count() == 0 {
            return;
        }
        self.watch_stranded();
        let Some((leader, ballot)) = self.world.observer.leading else {
            return;
        };
        let mut masters = self.members().into_iter();
        let Some(better) = masters.find(|other| self.is_better(*other, leader)) else {
            return;
        };
        // Any further fault may delay the takeover, so each fault restarts the deadline.
        let state = (ballot, self.world.counts.faults);
        let unchanged = before.filter(|(previous, _)| *previous == state);
        let since = unchanged.map_or(now, |(_, since)| since);
        self.stranded.due = Some((state, since));
        if now.since(since) >= STRANDED_MAX + PER_MASTER * self.members().len() as u32 {
            let found = format!(
                "it still leads, although for {} s most agents reach {} and not this master",
                now.since(since).as_secs(),
                self.names(&[better])
            );
            let observer = &mut self.world.observer;
            observer.violate(now, leader, "masters.leader-reaches-agents", found);
        }
    }

    /// Whether `other` could become the leader, and most agents can reach `other` but not `leader`.
    fn is_better(&self, other: NodeIndex, leader: NodeIndex) -> bool {
        let cuts = &self.world.net.partitions;
        let linked = |a, b| !cuts.blocks(a, b) && !cuts.blocks(b, a);
        let is_sound = |master: &NodeIndex| self.voter(*master).is_some() && linked(other, *master);
        let Some(master) = self.voter(other) else {
            return false;
        };
        if self.world.net.is_disturbed() || !self.members().iter().all(is_sound) {
            return false;
        }
        let admitted = master.registry().admitted();
        let agents = self.all(Role::Agent).into_iter();
        let stranded = agents
            .filter(|node| !linked(*node, leader) && linked(*node, other))
            .filter(|node| {
                let node = self.world.node(*node);
                if !node.is_up() {
                    return false;
                }
                let Some(SimNode::Agent(agent)) = node.machine.as_ref() else {
                    return false;
                };
                let is_admitted = agent.agent_id().is_some_and(|id| admitted.contains_key(id));
                is_admitted && searches_as_usual(agent.config())
            });
        stranded.count() * 2 > admitted.len()
    }

    fn voter(&self, node: NodeIndex) -> Option<&MasterNode> {
        let node = self.world.node(node);
        match &node.machine {
            Some(SimNode::Master(master)) if node.is_up() && master.log().votes() => Some(master),
            _ => None,
        }
    }
}

/// Whether an agent's settings make it search for masters at the normal speed. The invariant's time
/// limit does not apply to slower agents.
fn searches_as_usual(config: &agent::Config) -> bool {
    let usual = agent::Config::default();
    config.connect_timeout <= usual.connect_timeout
        && config.registration_backoff <= usual.registration_backoff
}
