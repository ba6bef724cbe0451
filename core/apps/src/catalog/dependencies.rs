//! Orders apps by their dependencies, and detects cycles.
//!
//! An app has its own dependencies and those of its enclosing groups. A dependency on a group means
//! all apps in that group, and one that matches nothing is ignored. Only the part of the graph that
//! is reachable from the changed apps is visited, because a new cycle must contain one of them.

use super::{Catalog, Draft, Proposal};
use crate::api::{Error, Problem};
use crate::definition::{App, Awaited, PathId};
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

/// The dependency graph of the catalog, with the proposal applied.
struct Graph<'a> {
    catalog: &'a Catalog,
    proposal: &'a Proposal,
    changed: BTreeMap<PathId, Option<&'a App>>,
    /// The rank of each visited path; `None` while its visit is in progress.
    ranks: BTreeMap<&'a PathId, Option<u32>>,
}

/// One level of the depth-first search in [`Graph::rank`].
struct Visit<'a> {
    path: &'a PathId,
    /// The direct dependencies of `path` that have yet to be ranked.
    unvisited: Vec<&'a PathId>,
    /// The highest rank among the dependencies of `path` that have been ranked so far.
    highest: u32,
}

/// Returns the rank of each app in the proposal, which is higher than the ranks of its
/// dependencies. A deployment handles the apps in the order of their ranks. Fails if there is a
/// cycle.
pub(super) fn ranks(catalog: &Catalog, proposal: &Proposal) -> Result<Vec<u32>, Error> {
    let mut graph = Graph::new(catalog, proposal);
    // Rank the changed groups only to detect cycles in their dependencies.
    for (group, _) in &proposal.groups_before {
        graph.rank(group)?;
    }
    proposal
        .apps
        .iter()
        .map(|app| graph.rank(&app.id))
        .collect()
}

/// Returns the stage of each app in the proposal. That is its `requested` one, unless an app of an
/// earlier stage depends on it. The stage of a removed app has no meaning.
pub(super) fn stages(
    catalog: &Catalog,
    proposal: &Proposal,
    requested: &BTreeMap<PathId, usize>,
) -> Vec<u32> {
    let graph = Graph::new(catalog, proposal);
    let mut starts = Vec::new();
    for app in &proposal.apps {
        starts.extend(requested.get(&app.id).map(|stage| (*stage as u32, &app.id)));
    }
    starts.sort_unstable();
    // Earlier stages go first, so the first visit of a path has its lowest stage.
    let mut stages: BTreeMap<&PathId, u32> = BTreeMap::new();
    for (stage, start) in starts {
        let mut unvisited = vec![start];
        while let Some(path) = unvisited.pop() {
            if let Entry::Vacant(entry) = stages.entry(path) {
                entry.insert(stage);
                unvisited.extend(graph.edges(path));
            }
        }
    }
    let stage = |id: &PathId| stages.get(id).copied().unwrap_or(0);
    proposal.apps.iter().map(|app| stage(&app.id)).collect()
}

impl<'a> Graph<'a> {
    fn new(catalog: &'a Catalog, proposal: &'a Proposal) -> Graph<'a> {
        let apps = proposal.apps.iter();
        let changed = apps.map(|app| (app.id.clone(), app.after.as_ref().map(|after| &*after.app)));
        Graph {
            catalog,
            proposal,
            changed: changed.collect(),
            ranks: BTreeMap::new(),
        }
    }

    fn app(&self, id: &PathId) -> Option<&'a App> {
        let stored = || self.catalog.app(id).map(|definition| &*definition.app);
        self.changed.get(id).copied().unwrap_or_else(stored)
    }

    /// Returns what `path` directly depends on, with the proposed change applied. An app depends on
    /// its own dependencies and on those of its enclosing groups. A group depends on all apps in
    /// it.
    fn edges(&self, path: &PathId) -> Vec<&'a PathId> {
        let Some(app) = self.app(path) else {
            // `path` is not an app, so treat it as a group.
            let stored = self
                .catalog
                .apps(path)
                .map(|stored| &*stored.app)
                .filter(|app| !self.changed.contains_key(&app.id));
            let changed = path.within(&self.changed).filter_map(|(_, app)| *app);
            return stored.chain(changed).map(|app| &app.id).collect();
        };
        let groups = path.ancestors().filter_map(|group| {
            // The proposal overrides the catalog. It has the value `None` for a group that it
            // removes.
            let changed = self.proposal.groups.get(group).map(Option::as_ref);
            changed.unwrap_or_else(|| self.catalog.groups.get(group))
        });
        let inherited = groups.flat_map(|group| &group.dependencies);
        let own = app
            .dependencies
            .iter()
            .chain(app.lifecycle.depends_on.keys());
        own.chain(inherited).collect()
    }

    /// Returns the rank of `start`: the number of apps in its longest chain of dependencies,
    /// including itself. A deployment handles lower ranks first. Fails if there is a cycle.
    ///
    /// This is a depth-first search that caches its results in `self.ranks`. It uses an explicit
    /// stack, because a chain may have thousands of apps.
    fn rank(&mut self, start: &'a PathId) -> Result<u32, Error> {
        // An artificial visit whose only dependency is `start`. It collects the result.
        let mut outermost = Visit {
            path: start,
            unvisited: vec![start],
            highest: 0,
        };
        let mut stack: Vec<Visit<'a>> = Vec::new();
        loop {
            let top = stack.last_mut().unwrap_or(&mut outermost);
            let Some(path) = top.unvisited.pop() else {
                // All dependencies of the top visit are ranked, so finish it.
                let Some(done) = stack.pop() else {
                    return Ok(outermost.highest);
                };
                // Only an app ranks higher than its dependencies. A group gets the highest rank
                // among its dependencies.
                let is_app = self.app(done.path).is_some();
                let rank = if is_app {
                    done.highest + 1
                } else {
                    done.highest
                };
                self.ranks.insert(done.path, Some(rank));
                let top = stack.last_mut().unwrap_or(&mut outermost);
                top.highest = top.highest.max(rank);
                continue;
            };
            match self.ranks.get(path) {
                // The path already has a rank from an earlier visit, so reuse that rank.
                Some(Some(rank)) => top.highest = top.highest.max(*rank),
                // The path is still being visited, so it depends on itself.
                Some(None) => return Err(cycle(&stack, path)),
                None => {
                    self.ranks.insert(path, None);
                    stack.push(Visit {
                        path,
                        unvisited: self.edges(path),
                        highest: 0,
                    });
                }
            }
        }
    }
}

/// Builds the error for a cycle that was detected by reaching `again` a second time. `stack` is the
/// current path of the search through the dependencies. The error rejects the change, and lists the
/// members of the cycle so that the user can break it.
fn cycle(stack: &[Visit<'_>], again: &PathId) -> Error {
    let members: Vec<&str> = stack
        .iter()
        .skip_while(|visit| visit.path != again)
        .map(|visit| visit.path.as_str())
        .collect();
    let cycle = format!("The cycle is {} -> {again}.", members.join(" -> "));
    Error::Invalid(vec![
        Problem::new("/dependencies", "Dependency graph has cyclic dependencies."),
        Problem::new("/dependencies", cycle),
    ])
}

impl Catalog {
    /// The apps among `members` that `app` depends on, directly or through apps that are not
    /// members, each with the state that it must reach.
    pub fn dependencies_among(
        &self,
        app: &PathId,
        members: &BTreeSet<PathId>,
    ) -> BTreeMap<PathId, Awaited> {
        let mut found: BTreeMap<PathId, Awaited> = BTreeMap::new();
        let mut visited = BTreeSet::new();
        let mut unvisited = self.direct_dependencies(app);
        while let Some((id, state)) = unvisited.pop() {
            if members.contains(id) {
                let strictest = found.entry(id.clone()).or_insert(state);
                *strictest = state.max(*strictest);
            } else if visited.insert(id) {
                unvisited.extend(self.direct_dependencies(id));
            }
        }
        found
    }

    /// What an app waits for, or the apps of a group.
    fn direct_dependencies(&self, path: &PathId) -> Vec<(&PathId, Awaited)> {
        let until_ready = |id| (id, Awaited::Healthy);
        let Some(listed) = self.apps.get(path) else {
            return self
                .apps(path)
                .map(|one| until_ready(&one.app.id))
                .collect();
        };
        let app = &listed.definition.app;
        let groups = path.ancestors().filter_map(|group| self.groups.get(group));
        let inherited = groups.flat_map(|group| &group.dependencies);
        let plain = app.dependencies.iter().chain(inherited).map(until_ready);
        let awaited = app.lifecycle.depends_on.iter();
        plain
            .chain(awaited.map(|(id, state)| (id, *state)))
            .collect()
    }
}

impl Draft<'_> {
    /// Checks each new entry of `dependsOn`. A misspelled one would skip a migration unnoticed.
    pub(super) fn check_awaited(&mut self) {
        if self.is_revert {
            return;
        }
        let mut problems = Vec::new();
        for (id, wanted) in &self.apps {
            let Some(wanted) = wanted else { continue };
            let before = self
                .catalog
                .app(id)
                .map(|one| &one.app.lifecycle.depends_on);
            for (other, state) in &wanted.app.lifecycle.depends_on {
                if before.is_some_and(|before| before.get(other) == Some(state)) {
                    continue;
                }
                let target = match self.apps.get(other) {
                    Some(drafted) => drafted.as_ref().map(|drafted| &drafted.app),
                    None => self.catalog.app(other).map(|stored| &*stored.app),
                };
                let message = match target {
                    None => format!("There is no app {other}. Deploy it first, or in one group."),
                    Some(target) if *state == Awaited::Completed && !target.is_step() => {
                        format!("{other} never completes. Give it `step: true`, or await healthy.")
                    }
                    Some(_) => continue,
                };
                problems.push((Problem::new("/dependsOn", message), wanted.place.clone()));
            }
        }
        for (problem, place) in problems {
            self.report(problem, &place);
        }
    }
}
