//! Steps that create partitions of the network.

use super::Target;
use super::entry::only;
use serde::Deserialize;

/// A partition of the network.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "PartitionEntry")]
pub struct Partition {
    /// Which nodes the partition separates.
    pub shape: Shape,
    /// With `isolate` and `scatter`: the nodes on the other side; all other nodes if absent.
    pub against: Option<Target>,
    /// The direction in which messages are lost.
    pub direction: Direction,
}

/// Which nodes a partition separates.
#[derive(Clone, Debug)]
pub enum Shape {
    /// Cuts these nodes off from `against`.
    Isolate(Target),
    /// Cuts each of these nodes off from `against` and from each other.
    Scatter(Target),
    /// Splits these nodes into two random halves that cannot reach each other.
    Halves(Target),
    /// Like `halves`, but each listed target stands for one host, whose nodes stay in the same
    /// half.
    HalvesOfHosts(Vec<Target>),
    /// Splits all other masters into two random halves that cannot reach each other. The listed
    /// masters still reach both halves.
    Bridge(Target),
    /// Groups that cannot reach each other.
    Groups(Vec<Target>),
    /// A ring: each of these masters reaches only itself and its neighbours, which are a majority.
    /// So each master reaches a different majority.
    MajoritiesRing(Target),
}

/// Which way a partition cuts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Both ways.
    #[default]
    Both,
    /// Messages from the named nodes are lost.
    Out,
    /// Messages to the named nodes are lost.
    In,
}

/// A partition as written in the scenario file. Exactly one shape must be set.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PartitionEntry {
    isolate: Option<Target>,
    scatter: Option<Target>,
    halves: Option<Target>,
    halves_of_hosts: Option<Vec<Target>>,
    bridge: Option<Target>,
    groups: Option<Vec<Target>>,
    majorities_ring: Option<Target>,
    against: Option<Target>,
    direction: Direction,
}

impl TryFrom<PartitionEntry> for Partition {
    type Error = &'static str;

    fn try_from(entry: PartitionEntry) -> Result<Partition, &'static str> {
        let shape = only([
            entry.isolate.map(Shape::Isolate),
            entry.scatter.map(Shape::Scatter),
            entry.halves.map(Shape::Halves),
            entry.halves_of_hosts.map(Shape::HalvesOfHosts),
            entry.bridge.map(Shape::Bridge),
            entry.groups.map(Shape::Groups),
            entry.majorities_ring.map(Shape::MajoritiesRing),
        ]);
        let shape = shape.map_err(|_| {
            "a partition has one shape: isolate, scatter, halves, halves_of_hosts, bridge, groups \
             or majorities_ring"
        })?;
        Ok(Partition {
            shape,
            against: entry.against,
            direction: entry.direction,
        })
    }
}

impl Partition {
    /// All targets that the partition names.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        let mut all: Vec<&Target> = match &self.shape {
            Shape::Groups(groups) | Shape::HalvesOfHosts(groups) => groups.iter().collect(),
            Shape::Isolate(target)
            | Shape::Scatter(target)
            | Shape::Halves(target)
            | Shape::Bridge(target)
            | Shape::MajoritiesRing(target) => vec![target],
        };
        all.extend(&self.against);
        all
    }
}
