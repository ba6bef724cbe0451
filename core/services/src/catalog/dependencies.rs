//! The order in which apps are deployed, and cycles.
//!
//! An app depends on what it names and on what the groups around it name. A group stands for all
//! apps in it. A name that matches nothing is ignored. Only the part of the graph that the changed
//! apps reach is visited, because a new cycle must contain one of them.

use super::{Catalog, Proposal};
use crate::api::{Error, Problem};
use crate::definition::{App, PathId};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

/// The catalog as it is after the proposal.
struct Graph<'a> {
    catalog: &'a Catalog,
    proposal: &'a Proposal,
    changed: BTreeMap<PathId, Option<&'a App>>,
    /// `None` while the path is being visited.
    ranks: BTreeMap<&'a PathId, Option<u32>>,
}

struct Visit<'a> {
    path: &'a PathId,
    unvisited: Vec<&'a PathId>,
    highest: u32,
}

/// The ranks of the proposal's apps.
pub(super) fn ranks(catalog: &Catalog, proposal: &Proposal) -> Result<Vec<u32>, Error> {
    let apps = proposal.apps.iter();
    let changed = apps.map(|app| (app.id.clone(), app.after.as_ref().map(|after| &*after.app)));
    let mut graph = Graph {
        catalog,
        proposal,
        changed: changed.collect(),
        ranks: BTreeMap::new(),
    };
    for (group, _) in &proposal.groups_before {
        graph.rank(group)?;
    }
    proposal
        .apps
        .iter()
        .map(|app| graph.rank(&app.id))
        .collect()
}

impl<'a> Graph<'a> {
    fn app(&self, id: &PathId) -> Option<&'a App> {
        let stored = || self.catalog.app(id).map(|definition| &*definition.app);
        self.changed.get(id).copied().unwrap_or_else(stored)
    }

    fn edges(&self, path: &PathId) -> Vec<&'a PathId> {
        let Some(app) = self.app(path) else {
            let stored = self
                .catalog
                .apps(path)
                .map(|stored| &*stored.app)
                .filter(|app| !self.changed.contains_key(&app.id));
            let changed = path.within(&self.changed).filter_map(|(_, app)| *app);
            return stored.chain(changed).map(|app| &app.id).collect();
        };
        let groups = path.ancestors().filter_map(|group| {
            let changed = self.proposal.groups.get(group).map(Option::as_ref);
            changed.unwrap_or_else(|| self.catalog.groups.get(group))
        });
        let inherited = groups.flat_map(|group| &group.dependencies);
        app.dependencies.iter().chain(inherited).collect()
    }

    /// The number of apps in the longest chain from `start`. Uses no recursion, because a chain may
    /// have thousands of apps.
    fn rank(&mut self, start: &'a PathId) -> Result<u32, Error> {
        let mut outermost = Visit {
            path: start,
            unvisited: vec![start],
            highest: 0,
        };
        let mut stack: Vec<Visit<'a>> = Vec::new();
        loop {
            let top = stack.last_mut().unwrap_or(&mut outermost);
            let Some(path) = top.unvisited.pop() else {
                let Some(done) = stack.pop() else {
                    return Ok(outermost.highest);
                };
                let rank = done.highest + u32::from(self.app(done.path).is_some());
                self.ranks.insert(done.path, Some(rank));
                let top = stack.last_mut().unwrap_or(&mut outermost);
                top.highest = top.highest.max(rank);
                continue;
            };
            match self.ranks.get(path) {
                Some(Some(rank)) => top.highest = top.highest.max(*rank),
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
