//! The job dependency graph. Job names contain no quotes or commas, so they need no escaping.

use super::{TEXT, list, status};
use axum::response::Response;
use std::iter::once;
use std::sync::Arc;
use tepui_jobs::{Activity, JobName, JobStatus};

/// For each job, formats the links from its parent jobs to it with `format`, and returns them as
/// one string.
fn links(
    jobs: Vec<Arc<JobStatus>>,
    format: fn(&JobName, &JobName) -> String,
) -> impl Iterator<Item = String> {
    jobs.into_iter().map(move |child| {
        let parents = child.job().trigger.parents();
        parents
            .map(|parent| format(parent, &child.job().name))
            .collect()
    })
}

/// Formats the graph as CSV. `is_extended` adds Tepui's extensions to Chronos' format: the result
/// `missed`, and lines of the form `on,NAME,failure`.
pub fn csv(jobs: Vec<Arc<JobStatus>>, is_extended: bool) -> Response {
    let links = links(jobs.clone(), |parent, child| {
        format!("link,{parent},{child}\n")
    });
    let nodes = jobs.into_iter().map(move |one| {
        let state = match one.activity() {
            Activity::Idle => "idle",
            Activity::Queued => "queued",
            Activity::Running(_) => "running",
        };
        let name = &one.job().name;
        if !is_extended {
            return format!("node,{name},{},{state}\n", status::last_result(&one));
        }
        let outcome = status::last_outcome(&one);
        let on = status::on(&one);
        format!("node,{name},{outcome},{state}\non,{name},{on}\n")
    });
    list::joined(TEXT, nodes.chain(links))
}

/// Formats the graph in Graphviz's DOT language.
pub fn dot(jobs: Vec<Arc<JobStatus>>) -> Response {
    let links = links(jobs.clone(), |parent, child| {
        format!("  \"{parent}\" -> \"{child}\";\n")
    });
    let nodes = jobs
        .into_iter()
        .map(|one| format!("  \"{}\";\n", one.job().name));
    let pieces = once(String::from("digraph G {\n"))
        .chain(nodes)
        .chain(links);
    list::joined(TEXT, pieces.chain(once(String::from("}\n"))))
}
