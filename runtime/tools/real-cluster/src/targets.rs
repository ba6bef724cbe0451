//! Resolves targets and partitions to the hosts of a real run.

use crate::hosts::Pairs;
use crate::trial::Trial;
use tepui_sim::machine::Spec;
use tepui_sim::node::NodeIndex;
use tepui_sim::scenario::{Direction, Partition, Role, Shape, Target};

impl Trial<'_> {
    /// The hosts that a target selects now, in order. There may be none, as during an election.
    pub fn resolve(&mut self, target: &Target) -> Vec<usize> {
        let leader = self.watch.leader;
        let mut followers = self.with_role(Role::Master);
        followers.retain(|node| leader.is_some_and(|leader| leader != *node));
        let world = &self.simulated.world;
        let all = 0..self.hosts.all.len();
        let mut found = match target {
            Target::Leader => Vec::from_iter(leader),
            Target::LeaderOf(_) => Vec::from_iter(self.watch.instance),
            Target::Followers => followers,
            Target::RandomFollower => self.draw(followers, 1),
            Target::Named(name) => world.named(name).into_iter().map(NodeIndex::slot).collect(),
            Target::Random(count, role) => self.draw(self.with_role(*role), *count as usize),
            Target::Share(share, role) => {
                let of = self.with_role(*role);
                let count = (of.len() * *share as usize).div_ceil(100);
                self.draw(of, count)
            }
            Target::All(role) => self.with_role(*role),
            Target::Attribute(name, value) => {
                let has = |node: &usize| match &world.nodes[*node].spec {
                    Spec::Agent(spec) => (spec.info.attributes.find(name))
                        .is_some_and(|found| found.to_string() == *value),
                    _ => false,
                };
                all.filter(has).collect()
            }
            Target::Everyone => all.collect(),
            Target::List(list) => list.iter().flat_map(|one| self.resolve(one)).collect(),
        };
        found.sort_unstable();
        found.dedup();
        found
    }

    pub fn with_role(&self, role: Role) -> Vec<usize> {
        let all = 0..self.hosts.all.len();
        all.filter(|at| self.hosts.all[*at].role == role).collect()
    }

    fn draw<T>(&mut self, mut from: Vec<T>, count: usize) -> Vec<T> {
        self.rng.shuffle(&mut from);
        from.truncate(count);
        from
    }

    /// Returns the pairs of hosts between which `partition` blocks traffic. Empty if the
    /// partition's targets currently select no hosts.
    pub fn pairs(&mut self, partition: &Partition) -> Pairs {
        let mut direction = partition.direction;
        let mut sides = Vec::new();
        match &partition.shape {
            Shape::Isolate(target) | Shape::Scatter(target) => {
                let inside = self.resolve(target);
                let against = partition.against.as_ref().unwrap_or(&Target::Everyone);
                let mut outside = self.resolve(against);
                outside.retain(|node| !inside.contains(node));
                if let Shape::Scatter(_) = partition.shape {
                    outside.extend(&inside);
                }
                sides.push((inside, outside));
            }
            Shape::Halves(target) => {
                let nodes = self.resolve(target);
                sides.push(self.halves(nodes.chunks(1).map(Vec::from).collect()));
            }
            Shape::HalvesOfHosts(targets) => {
                let groups = targets.iter().map(|one| self.resolve(one)).collect();
                sides.push(self.halves(groups));
            }
            Shape::Bridge(target) => {
                let bridge = self.resolve(target);
                let mut others = self.with_role(Role::Master);
                others.retain(|node| !bridge.is_empty() && !bridge.contains(node));
                sides.push(self.halves(others.chunks(1).map(Vec::from).collect()));
                direction = Direction::Both;
            }
            Shape::Groups(targets) => {
                let groups: Vec<_> = targets.iter().map(|one| self.resolve(one)).collect();
                let later = |at: usize| (groups[at].clone(), groups[at + 1..].concat());
                sides.extend((0..groups.len()).map(later));
                direction = Direction::Both;
            }
            Shape::MajoritiesRing(target) => {
                let ring = self.resolve(target);
                let count = ring.len();
                let reach = (ring.len() / 2).div_ceil(2);
                for (at, node) in ring.iter().enumerate() {
                    let far = (reach + 1..count - reach).map(|apart| ring[(at + apart) % count]);
                    sides.push((vec![*node], far.collect()));
                }
                direction = Direction::Out;
            }
        }
        let mut pairs = Pairs::new();
        for (inside, outside) in sides {
            for a in inside {
                for b in outside.iter().filter(|b| **b != a) {
                    pairs.extend((direction != Direction::In).then_some((a, *b)));
                    pairs.extend((direction != Direction::Out).then_some((*b, a)));
                }
            }
        }
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    }

    fn halves(&mut self, mut groups: Vec<Vec<usize>>) -> (Vec<usize>, Vec<usize>) {
        self.rng.shuffle(&mut groups);
        let (a, b) = groups.split_at(groups.len() / 2);
        (a.concat(), b.concat())
    }
}
