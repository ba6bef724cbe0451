//! Lays out a graph of jobs or apps in columns, with each one to the right of all its parents.

use super::protocol::Question;
use super::{Connection, Job, Scheduler, Stop};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of jobs and links in a graph. A larger graph would be unreadable.
const NODES_MAX: usize = 200;
const LINKS_MAX: usize = 1000;

/// The jobs that have a parent or a child.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Graph {
    pub scheduler: Scheduler,
    pub nodes: Vec<Node>,
    /// Parent and child, as indices of `nodes`.
    pub links: Vec<(usize, usize)>,
    /// Whether jobs or links were left out.
    pub more: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "GraphNode"))]
pub struct Node {
    pub name: String,
    /// The job's status as a short label.
    pub status: String,
    /// The text shown before the names of the job's parents, such as "after a failure of".
    pub after: String,
    pub column: usize,
    pub row: usize,
}

/// Asks for the graph of all jobs or, if `job` is not empty, of the jobs connected to it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ShowGraph {
    pub job: String,
}

impl Question for ShowGraph {
    const NAME: &'static str = "graph";
    type Answer = Graph;
}

pub(crate) fn graph(to: &mut Connection<'_>, job: &str) -> Result<Graph, Stop> {
    let mut graph = to.query(&ShowGraph { job: job.into() })?;
    graph.scheduler = to.scheduler().clone();
    // The answer is untrusted, and pages use these numbers as indices and coordinates.
    graph.nodes.truncate(NODES_MAX);
    for node in &mut graph.nodes {
        node.column = node.column.min(NODES_MAX);
        node.row = node.row.min(NODES_MAX * NODES_MAX);
    }
    let count = graph.nodes.len();
    graph.links.truncate(LINKS_MAX);
    graph
        .links
        .retain(|(parent, child)| *parent.max(child) < count);
    Ok(graph)
}

impl Graph {
    /// Lays out as many of these nodes and links as a graph can have.
    pub(super) fn arranged(
        nodes: impl ExactSizeIterator<Item = Node>,
        links: impl Iterator<Item = (usize, usize)>,
    ) -> Graph {
        let links = links.filter(|(parent, child)| *parent.max(child) < NODES_MAX);
        let links: Vec<_> = links.take(LINKS_MAX).collect();
        let mut graph = Graph {
            more: nodes.len() > NODES_MAX || links.len() == LINKS_MAX,
            nodes: nodes.take(NODES_MAX).collect(),
            ..Graph::default()
        };
        graph.arrange(0, &links);
        graph.links = links;
        graph
    }

    /// Lays out the jobs that `links` connect to `job`, or all of them if it is empty. A link is a
    /// parent and its child. `row` returns the status of a job.
    #[must_use]
    pub fn of(links: &BTreeSet<(&str, &str)>, job: &str, row: impl Fn(&str) -> Job) -> Graph {
        let mut neighbours: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for &(parent, child) in links {
            neighbours.entry(parent).or_default().push(child);
            neighbours.entry(child).or_default().push(parent);
        }
        let mut graph = Graph::default();
        let mut indices: BTreeMap<&str, usize> = BTreeMap::new();
        let firsts = neighbours.keys();
        for first in firsts.filter(|name| job.is_empty() || **name == job) {
            if indices.contains_key(first) {
                continue;
            }
            let start = graph.nodes.len();
            let (family, is_cut) = family(first, &neighbours, NODES_MAX - start);
            for name in family {
                let job = row(name);
                indices.insert(name, graph.nodes.len());
                graph.nodes.push(Node {
                    name: name.to_string(),
                    status: job.word().to_string(),
                    after: job.after().to_string(),
                    ..Node::default()
                });
            }
            let index = |name| indices.get(name).copied().filter(|index| *index >= start);
            let members = indices.iter().filter(|(_, index)| **index >= start);
            let own = members
                .flat_map(|(&name, _)| {
                    let from = links.range((name, "")..);
                    from.take_while(move |(parent, _)| *parent == name)
                })
                .filter_map(|&(parent, child)| index(parent).zip(index(child)));
            let own: Vec<_> = own.take(LINKS_MAX - graph.links.len()).collect();
            graph.arrange(start, &own);
            graph.links.extend(own);
            if is_cut || graph.links.len() == LINKS_MAX {
                graph.more = true;
                break;
            }
        }
        graph
    }

    /// Lays out the nodes from index `start` onwards, below all earlier nodes.
    fn arrange(&mut self, start: usize, links: &[(usize, usize)]) {
        let earlier = &self.nodes[..start];
        let count = self.nodes.len() - start;
        let top = earlier.iter().map(|node| node.row + 1).max().unwrap_or(0);
        // Move each child to the right of its parents, in repeated passes. `count` passes are
        // enough, because no path has more nodes than that. This limit also stops the loop if the
        // graph has a cycle.
        for _ in 0..count {
            for &(parent, child) in links {
                let right = (self.nodes[parent].column + 1).min(count);
                self.nodes[child].column = self.nodes[child].column.max(right);
            }
        }
        for column in 0..=count {
            let own = (start..self.nodes.len()).filter(|at| self.nodes[*at].column == column);
            // Place a job as close as possible to the row of its first parent, so that few links
            // cross.
            let own = own.map(|at| {
                let parents = links.iter().filter(|(_, child)| *child == at);
                let rows = parents.map(|(parent, _)| self.nodes[*parent].row);
                (rows.min().unwrap_or(top), at)
            });
            let mut free = top;
            for (wanted, at) in own.collect::<BTreeSet<_>>() {
                self.nodes[at].row = wanted.max(free);
                free = self.nodes[at].row + 1;
            }
        }
    }
}

/// Returns at most `most` jobs that are connected to `first`, nearest first, and whether there are
/// more.
fn family<'a>(
    first: &'a str,
    neighbours: &BTreeMap<&'a str, Vec<&'a str>>,
    most: usize,
) -> (Vec<&'a str>, bool) {
    let mut found = vec![first];
    let mut known = BTreeSet::from([first]);
    let mut next = 0;
    while next < found.len() && found.len() <= most {
        let near = neighbours.get(found[next]).into_iter().flatten().copied();
        found.extend(near.filter(|name| known.insert(name)).take(most));
        next += 1;
    }
    let is_cut = found.len() > most;
    found.truncate(most);
    (found, is_cut)
}

#[test]
fn a_graph_has_children_right_of_parents_and_is_bounded() {
    let links = [
        ("z", "b"),
        ("z", "c"),
        ("b", "a"),
        ("c", "a"),
        ("z", "a"),
        ("x", "y"),
    ];
    let places = |job: &str| {
        let graph = Graph::of(&links.into(), job, |_| Job::default());
        let place = |node: &Node| format!("{}{}{}", node.name, node.column, node.row);
        Vec::from_iter(graph.nodes.iter().map(place)).join(" ")
    };
    assert_eq!(places(""), "a20 b10 c11 z00 x02 y12");
    assert_eq!(places("y"), "y10 x00");
    let names = Vec::from_iter((0..900).map(|number| number.to_string()));
    let ring = (0..900).map(|at| (&*names[at], &*names[(at + 1) % 900]));
    let ring = Graph::of(&ring.collect(), "", |_| Job::default());
    assert_eq!((ring.nodes.len(), ring.more), (200, true));
}
