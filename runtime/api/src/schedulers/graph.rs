//! Lays out a graph of jobs or apps in columns, with each one to the right of all its parents.

use super::{Call, Connection, Job, Scheduler, Stop};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of jobs and links in a graph. A larger graph would be unreadable.
const NODES_MAX: usize = 200;
const LINKS_MAX: usize = 1000;

/// The maximum number of lines read from the scheduler's response.
const LINES_MAX: usize = 500_000;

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

/// Fetches the graph of all jobs or, if `job` is not empty, of the jobs connected to it.
pub(crate) fn graph(to: &mut Connection<'_>, job: &str) -> Result<Graph, Stop> {
    let [reply] = to.ask([Call::get("/scheduler/graph/csv?tepui=true".to_string())])?;
    reply.check()?;
    Ok(Graph {
        scheduler: to.scheduler().clone(),
        ..Graph::of(&String::from_utf8_lossy(&reply.body), job)
    })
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

    /// `csv` has lines `node,NAME,RESULT,STATE`, `on,NAME,RESULT` and `link,PARENT,CHILD`.
    fn of(csv: &str, job: &str) -> Graph {
        let mut states = BTreeMap::new();
        let mut conditions = BTreeMap::new();
        let mut links = BTreeSet::new();
        let mut neighbours: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for line in csv.lines().take(LINES_MAX) {
            match line.splitn(4, ',').collect::<Vec<_>>()[..] {
                ["node", name, result, state] => drop(states.insert(name, (result, state))),
                ["on", name, result] => drop(conditions.insert(name, result)),
                ["link", parent, child] if links.insert((parent, child)) => {
                    neighbours.entry(parent).or_default().push(child);
                    neighbours.entry(child).or_default().push(parent);
                }
                _ => {}
            }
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
                let (result, state) = states.get(name).copied().unwrap_or_default();
                let job = Job {
                    status: result.to_string(),
                    state: state.to_string(),
                    on: conditions.get(name).copied().unwrap_or_default().into(),
                    ..Job::default()
                };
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
