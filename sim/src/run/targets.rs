//! Resolves the targets of a scenario to nodes.

use super::Run;
use crate::machine::Spec;
use crate::node::{NodeIndex, Role};
use crate::scenario::Target;
use tepui_core::resources::Attributes;

/// Whether an agent has this attribute with this value. Both are written as in scenarios.
pub(super) fn has_attribute(attributes: &Attributes, name: &str, value: &str) -> bool {
    let found = attributes.find(name);
    found.is_some_and(|found| found.to_string() == value)
}

impl Run<'_> {
    /// The nodes that a target selects now. There may be none: for example, there is no leader
    /// during an election.
    pub(super) fn resolve(&mut self, target: &Target) -> Vec<NodeIndex> {
        match target {
            Target::Leader => self.leader().into_iter().collect(),
            Target::LeaderOf(name) => self.leader_of(name).into_iter().collect(),
            Target::Followers => self.followers(),
            Target::RandomFollower => {
                let all = self.followers();
                self.draw(all, 1)
            }
            Target::Named(name) => self.world.named(name),
            Target::Random(count, role) => {
                let all = self.all(*role);
                self.draw(all, *count as usize)
            }
            Target::Share(share, role) => {
                let all = self.all(*role);
                let count = (all.len() * *share as usize).div_ceil(100);
                self.draw(all, count)
            }
            Target::All(role) => self.all(*role),
            Target::Attribute(name, value) => {
                let has = |node: &NodeIndex| match &self.world.node(*node).spec {
                    Spec::Agent(spec) => has_attribute(&spec.info.attributes, name, value),
                    _ => false,
                };
                self.world.indices().filter(has).collect()
            }
            Target::Everyone => self.everyone(),
            Target::List(list) => {
                let mut all: Vec<NodeIndex> =
                    list.iter().flat_map(|one| self.resolve(one)).collect();
                all.sort_unstable();
                all.dedup();
                all
            }
        }
    }

    /// The current leader, as the observer has seen it.
    pub(super) fn leader(&self) -> Option<NodeIndex> {
        self.world.observer.leading.map(|(node, _)| node)
    }

    fn followers(&self) -> Vec<NodeIndex> {
        let Some(leader) = self.leader() else {
            return Vec::new();
        };
        let masters = self
            .world
            .masters()
            .iter()
            .copied()
            .filter(|node| !self.world.node(*node).left);
        masters.filter(|node| *node != leader).collect()
    }

    /// All nodes of a role, excluding masters that were removed or not added yet, and executors
    /// that have exited.
    pub(super) fn all(&self, role: Role) -> Vec<NodeIndex> {
        let nodes = self.world.indices();
        nodes
            .filter(|node| self.world.node(*node).role == role)
            .filter(|node| role != Role::Master || !self.world.node(*node).left)
            .filter(|node| role != Role::Executor || self.world.node(*node).machine.is_some())
            .collect()
    }

    /// All nodes except executors.
    pub(super) fn everyone(&self) -> Vec<NodeIndex> {
        let nodes = self.world.indices();
        nodes
            .filter(|node| self.world.node(*node).role != Role::Executor)
            .collect()
    }

    fn draw(&mut self, mut from: Vec<NodeIndex>, count: usize) -> Vec<NodeIndex> {
        self.world.streams.faults.shuffle(&mut from);
        from.truncate(count);
        from.sort_unstable();
        from
    }

    /// Formats the names of nodes for the timeline. A long list is truncated.
    pub(super) fn names(&self, nodes: &[NodeIndex]) -> String {
        const SHOWN: usize = 6;
        let shown = nodes.iter().take(SHOWN);
        let mut names: Vec<&str> = shown
            .map(|node| self.world.node(*node).name.as_str())
            .collect();
        let more = format!("and {} more", nodes.len().saturating_sub(SHOWN));
        if nodes.len() > SHOWN {
            names.push(&more);
        }
        names.join(", ")
    }
}
