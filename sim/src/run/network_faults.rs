//! Creates partitions, and slows down the messages of nodes.

use super::{Planned, Run, Undo};
use crate::net::Cut;
use crate::node::{NodeIndex, Role};
use crate::scenario::{Clog, Direction, Partition, Shape, Target};
use crate::units::Chance;
use std::time::Duration;

impl Run<'_> {
    /// Creates a partition. Returns `false` if its targets select no nodes.
    pub(super) fn part(&mut self, partition: &Partition, lasts: Option<Duration>) -> bool {
        let Some(groups) = self.groups(partition) else {
            return false;
        };
        let cuts = self.announce_cuts(&groups);
        self.later(lasts, Undo::Heal(cuts));
        true
    }

    /// Like [`Self::cut_all`], but also adds a line to the timeline.
    pub(super) fn announce_cuts(
        &mut self,
        groups: &[(Vec<NodeIndex>, Vec<NodeIndex>)],
    ) -> Vec<Cut> {
        let words: Vec<String> = groups
            .iter()
            .map(|(from, to)| format!("{} -/-> {}", self.names(from), self.names(to)))
            .collect();
        self.announce(&format!("partition: {}", words.join("; ")));
        self.cut_all(groups)
    }

    pub(super) fn cut_all(&mut self, groups: &[(Vec<NodeIndex>, Vec<NodeIndex>)]) -> Vec<Cut> {
        self.watch_stranded();
        let partitions = &mut self.world.net.partitions;
        let cuts = groups.iter();
        cuts.filter_map(|(from, to)| partitions.cut(from, to))
            .collect()
    }

    /// The cuts of a partition: pairs of senders and receivers that cannot reach each other.
    fn groups(&mut self, p: &Partition) -> Option<Vec<(Vec<NodeIndex>, Vec<NodeIndex>)>> {
        match &p.shape {
            Shape::Isolate(target) => {
                let inside = some(self.resolve(target))?;
                let outside = some(self.against(p.against.as_ref(), &inside))?;
                Some(directed(&inside, &outside, p.direction))
            }
            Shape::Scatter(target) => {
                let nodes = some(self.resolve(target))?;
                let outside = self.against(p.against.as_ref(), &nodes);
                let each = nodes.iter().flat_map(|node| {
                    let mut others = outside.clone();
                    others.extend(nodes.iter().filter(|other| *other != node));
                    directed(&[*node], &others, p.direction)
                });
                Some(each.collect())
            }
            Shape::Halves(target) => {
                let nodes = some(self.resolve(target))?;
                let (a, b) = self.halves(nodes);
                Some(directed(&a, &b, p.direction))
            }
            Shape::HalvesOfHosts(hosts) => {
                let mut hosts: Vec<_> = hosts.iter().map(|host| self.resolve(host)).collect();
                self.world.streams.faults.shuffle(&mut hosts);
                let (a, b) = hosts.split_at(hosts.len() / 2);
                Some(directed(&some(a.concat())?, &b.concat(), p.direction))
            }
            Shape::Bridge(target) => {
                let bridge = some(self.resolve(target))?;
                let masters = self.all(Role::Master).into_iter();
                let others = masters.filter(|node| !bridge.contains(node));
                let (a, b) = self.halves(others.collect());
                Some(directed(&a, &b, Direction::Both))
            }
            Shape::MajoritiesRing(target) => {
                let nodes = some(self.resolve(target))?;
                Some(ring(&nodes))
            }
            Shape::Groups(targets) => {
                let groups: Vec<Vec<NodeIndex>> =
                    targets.iter().map(|target| self.resolve(target)).collect();
                let pairs = groups.iter().enumerate().flat_map(|(i, a)| {
                    let later = groups[i + 1..].iter();
                    later.flat_map(move |b| directed(a, b, Direction::Both))
                });
                some(pairs.collect())
            }
        }
    }

    fn against(&mut self, target: Option<&Target>, inside: &[NodeIndex]) -> Vec<NodeIndex> {
        let all = match target {
            Some(target) => self.resolve(target),
            None => self.everyone(),
        };
        let outside = all.into_iter();
        outside.filter(|node| !inside.contains(node)).collect()
    }

    pub(super) fn halves(&mut self, mut nodes: Vec<NodeIndex>) -> (Vec<NodeIndex>, Vec<NodeIndex>) {
        self.world.streams.faults.shuffle(&mut nodes);
        let b = nodes.split_off(nodes.len() / 2);
        (nodes, b)
    }

    /// Slows down the messages of nodes.
    pub(super) fn clog(&mut self, clog: &Clog, lasts: Option<Duration>) -> bool {
        let mut nodes = self.resolve(&clog.nodes);
        if nodes.is_empty() {
            return false;
        }
        let names = self.names(&nodes);
        self.announce(&format!("clogged: {names}"));
        let Some(apart) = clog.swizzle else {
            for node in &nodes {
                self.world.net.clog(*node, clog.delay.0);
            }
            self.later(lasts, Undo::Unclog(nodes));
            return true;
        };
        // Slow the nodes down one by one, and restore them in a different order (FoundationDB's
        // swizzle-clogging).
        let now = self.world.now;
        self.world.streams.faults.shuffle(&mut nodes);
        for (i, node) in (0_u32..).zip(&nodes) {
            let at = now + apart.0 * i;
            self.plan(at, Planned::ClogOne(*node, clog.delay.0));
        }
        let all_by = now + apart.0 * nodes.len() as u32 + lasts.unwrap_or(apart.0);
        self.world.streams.faults.shuffle(&mut nodes);
        for (i, node) in (0_u32..).zip(&nodes) {
            let at = all_by + apart.0 * i;
            self.plan(at, Planned::Undo(Undo::Unclog(vec![*node])));
        }
        true
    }

    /// Heals all partitions, and removes all message rules and network delays.
    pub(super) fn heal_network(&mut self) {
        self.world.net.heal_all();
        let held = self.world.net.rules.clear();
        self.world.send_held(held);
        self.world.net.config.loss = self.plan.network.loss;
        self.world.resume_stalled();
    }

    /// Drops a tenth of the datagrams between masters for a while.
    pub(super) fn lossy(&mut self, lasts: Duration) {
        self.announce("a tenth of all datagrams between masters is lost");
        self.world.net.config.loss = Chance::per_million(100_000);
        self.later(Some(lasts), Undo::Quiet);
    }

    /// Whether a node can lose its disk without the replicated log losing data. Only the disks of
    /// masters matter. A master can lose its disk if there are at least two other masters, all of
    /// them are running and able to vote, and no membership change makes the loss unsafe.
    pub(super) fn may_lose_disk(&self, node: NodeIndex) -> bool {
        use crate::machine::SimNode;
        if self.world.node(node).role != Role::Master {
            return true;
        }
        let members = self.members();
        let others = members.iter().filter(|other| **other != node);
        let mut statuses = others.map(|other| match &self.world.node(*other).machine {
            Some(SimNode::Log(replica)) => replica.node.votes(),
            Some(SimNode::Master(master)) => master.log().votes(),
            _ => false,
        });
        self.may_lose_disk_now() && members.len() > 2 && statuses.all(|votes| votes)
    }
}

fn some<T>(list: Vec<T>) -> Option<Vec<T>> {
    (!list.is_empty()).then_some(list)
}

pub(super) fn directed(
    inside: &[NodeIndex],
    outside: &[NodeIndex],
    direction: Direction,
) -> Vec<(Vec<NodeIndex>, Vec<NodeIndex>)> {
    let out = (inside.to_vec(), outside.to_vec());
    let back = (outside.to_vec(), inside.to_vec());
    match direction {
        Direction::Both => vec![out, back],
        Direction::Out => vec![out],
        Direction::In => vec![back],
    }
}

/// Returns the network cuts after which each node reaches only a majority: itself and its
/// neighbours when the nodes are arranged in a ring. This partition comes from Jepsen.
fn ring(nodes: &[NodeIndex]) -> Vec<(Vec<NodeIndex>, Vec<NodeIndex>)> {
    let count = nodes.len();
    let reach = count / 2 / 2 + (count / 2) % 2;
    let near = |a: usize, b: usize| {
        let apart = a.abs_diff(b);
        apart.min(count - apart) <= reach
    };
    let each = nodes.iter().enumerate().map(|(i, node)| {
        let far = nodes.iter().enumerate().filter(|(j, _)| !near(i, *j));
        (vec![*node], far.map(|(_, other)| *other).collect())
    });
    each.filter(|(_, far): &(_, Vec<NodeIndex>)| !far.is_empty())
        .collect()
}
