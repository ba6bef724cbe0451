//! Tracks the parent and child relations between jobs, and validates the jobs of one request as a
//! set.

use super::Table;
use crate::{Error, Job, JobName, Post};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::wire;

/// The limit on a job's children, which are all updated in the step in which its run ends.
const CHILDREN_MAX: usize = 10_000;

/// The maximum total size of the jobs that one request may post. They are stored in a single write,
/// and the masters limit the size of a write.
const POSTED_BYTES_MAX: usize = 40 << 20;
/// The approximate bytes that a new job stores besides its definition and its two keys.
const STATE_BYTES: usize = 150;

/// The children of each job that has any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Children(BTreeMap<JobName, BTreeSet<JobName>>);

impl Children {
    pub(super) fn of(&self, parent: &JobName) -> impl Iterator<Item = &JobName> {
        self.0.get(parent).into_iter().flatten()
    }

    fn count(&self, parent: &JobName) -> usize {
        self.0.get(parent).map_or(0, BTreeSet::len)
    }

    pub(super) fn link(&mut self, child: &Job) {
        for parent in child.trigger.parents() {
            let children = self.0.entry(parent.clone()).or_default();
            children.insert(child.name.clone());
        }
    }

    pub(super) fn unlink(&mut self, child: &Job) {
        for parent in child.trigger.parents() {
            if let Some(children) = self.0.get_mut(parent) {
                children.remove(&child.name);
                if children.is_empty() {
                    self.0.remove(parent);
                }
            }
        }
    }
}

/// Validates the posted jobs, both on their own and in combination with the existing jobs in
/// `table`.
pub(super) fn check(
    posts: &[Post],
    table: &Table,
    children: &Children,
    jobs_max: usize,
) -> Result<(), Error> {
    let bytes = |job: &Job| wire::encoded_len(job) + 2 * job.name.as_str().len() + STATE_BYTES;
    if posts.iter().map(|post| bytes(&post.job)).sum::<usize>() > POSTED_BYTES_MAX {
        let what = "bytes of jobs in one request";
        let max = POSTED_BYTES_MAX;
        return Err(Error::Limit { what, max });
    }
    let mut posted = BTreeMap::new();
    for post in posts {
        post.job.validate()?;
        if posted.insert(&post.job.name, &*post.job).is_some() {
            return Err(Error::Duplicate(post.job.name.clone()));
        }
    }
    let created = posted
        .keys()
        .filter(|name| !table.contains_key(**name))
        .count();
    if created > 0 && table.len() + created > jobs_max {
        let what = "jobs";
        let max = jobs_max;
        return Err(Error::Limit { what, max });
    }
    let find = |name: &JobName| {
        let stored = || table.get(name).map(|status| &*status.job);
        posted.get(name).copied().or_else(stored)
    };
    let mut added: BTreeMap<&JobName, usize> = BTreeMap::new();
    for job in posted.values() {
        for parent in job.trigger.parents() {
            if find(parent).is_none() {
                let name = job.name.clone();
                let parent = parent.clone();
                return Err(Error::UnknownParent { name, parent });
            }
            let is_linked = children
                .0
                .get(parent)
                .is_some_and(|all| all.contains(&job.name));
            let count = added.entry(parent).or_default();
            if is_linked {
                continue;
            }
            *count += 1;
            if children.count(parent) + *count > CHILDREN_MAX {
                let what = "children of one job";
                let max = CHILDREN_MAX;
                return Err(Error::Limit { what, max });
            }
        }
    }
    // Any new cycle must contain a posted job that has a child, so start the search only from such
    // jobs.
    let has_child = |job: &&Job| added.contains_key(&job.name) || children.count(&job.name) > 0;
    match find_cycle(posted.values().copied().filter(has_child), find) {
        Some(cycle) => Err(Error::Cycle(cycle)),
        None => Ok(()),
    }
}

/// Finds a cycle among `starts` and their ancestors. In the result, each job is followed by its
/// parent, and the first job is repeated at the end. The search does not recurse, because a chain
/// may have any length.
pub(super) fn find_cycle<'a>(
    starts: impl Iterator<Item = &'a Job>,
    find: impl Fn(&JobName) -> Option<&'a Job>,
) -> Option<Vec<JobName>> {
    // Maps each visited job to `false` while the job is on the current search path, and to `true`
    // once all its ancestors have been visited.
    let mut is_done = BTreeMap::new();
    for start in starts {
        if is_done.contains_key(&start.name) {
            continue;
        }
        is_done.insert(&start.name, false);
        let mut path = vec![(&start.name, start.trigger.parents())];
        while let Some((name, parents)) = path.last_mut() {
            let Some(parent) = parents.next() else {
                is_done.insert(*name, true);
                path.pop();
                continue;
            };
            match (is_done.get(parent), find(parent)) {
                (Some(false), _) => {
                    let names = path.iter().map(|(name, _)| *name);
                    let cycle = names.skip_while(|name| *name != parent).chain([parent]);
                    return Some(cycle.cloned().collect());
                }
                (None, Some(job)) => {
                    is_done.insert(parent, false);
                    path.push((parent, job.trigger.parents()));
                }
                (Some(true), _) | (None, None) => {}
            }
        }
    }
    None
}
