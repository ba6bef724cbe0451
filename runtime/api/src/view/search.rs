use super::{AgentRow, FrameworkRow, List, TaskRow, agents, frameworks, roles, tasks};
use crate::link;
use crate::model::Cluster;
use crate::query::{ListRequest, Problem, contains};
use crate::schedulers::Survey;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How many results of each kind are shown.
const SHOWN: usize = 10;

/// The results of a search, grouped by kind of object.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Search {
    pub q: String,
    pub tasks: List<TaskRow>,
    pub agents: List<AgentRow>,
    pub frameworks: List<FrameworkRow>,
    pub roles: Vec<Arc<str>>,
    pub pages: Vec<PageLink>,
    /// The first few matching apps and jobs of the default schedulers.
    #[serde(default)]
    pub scheduled: Vec<Scheduled>,
    /// Says which schedulers could not be searched.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

/// An app or a job that matches the search.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Scheduled {
    /// The kind of this search result: `app`, `job` or `volume`.
    pub kind: String,
    pub name: String,
    pub status: String,
    pub path: String,
}

/// A link to a web UI page, or to an action that an operator can take there.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PageLink {
    pub title: String,
    pub path: String,
}

/// Pages, with the search keywords that find them.
const PAGES: &[(&str, &str, &str)] = &[
    ("Overview", "/ui/", "faults status home"),
    (
        "Apps",
        "/ui/apps",
        "applications services groups scale volumes",
    ),
    (
        "Deployments",
        "/ui/deployments",
        "upgrades rolling updates rollback",
    ),
    ("Jobs", "/ui/jobs", "cron runs"),
    ("Calendar", "/ui/calendar", "jobs runs"),
    ("Tasks", "/ui/tasks", "kill jobs"),
    (
        "Agents",
        "/ui/agents",
        "machines hosts nodes slaves drain deactivate reactivate map",
    ),
    ("Frameworks", "/ui/frameworks", "schedulers teardown"),
    ("Roles", "/ui/roles", "quota weight guarantee limit share"),
    ("Why is it waiting?", "/ui/why", "pending stuck offers"),
    ("Offers", "/ui/offers", "rescind"),
    ("Risks", "/ui/risks", "single point of failure survive loss"),
    ("Claims", "/ui/claims", "preemption held waiting"),
    ("Operations", "/ui/operations", "progress cancel"),
    ("Maintenance", "/ui/maintenance", "schedule windows down up"),
    ("Masters", "/ui/masters", "leader quorum replica log"),
    ("Timeline", "/ui/timeline", "events history audit"),
    ("Secrets", "/ui/secrets", "passwords certificates"),
    ("Principals", "/ui/principals", "access users permissions"),
    ("Tokens", "/ui/tokens", "access join sessions"),
    ("Audit log", "/ui/audit", "access refused"),
    ("Capacity", "/ui/capacity", "fit plan free space"),
    ("Help", "/ui/help", "keys shortcuts filters docs"),
];

impl Search {
    /// The total number of search results of all kinds.
    #[must_use]
    pub fn total(&self) -> usize {
        let others = self.roles.len() + self.scheduled.len();
        self.tasks.total + self.agents.total + self.frameworks.total + others
    }

    pub fn add(&mut self, survey: &Survey) {
        let apps = survey
            .apps
            .iter()
            .flat_map(|rows| &rows.items)
            .map(|app| ("app", &app.id, app.progress.status.as_str()));
        let jobs = survey
            .jobs
            .iter()
            .flat_map(|rows| &rows.items)
            .map(|job| ("job", &job.name, job.word()));
        let all = apps.chain(jobs).map(|(kind, name, status)| Scheduled {
            kind: kind.to_string(),
            name: name.clone(),
            status: status.to_string(),
            path: link::to(&[&format!("{kind}s"), name.trim_start_matches('/')]),
        });
        self.scheduled.extend(all);
        let Some(rows) = &survey.apps else { return };
        for volume in &survey.named_volumes {
            self.scheduled.push(Scheduled {
                kind: String::from("volume"),
                name: volume.name.clone(),
                status: volume.state.clone(),
                path: crate::schedulers::named_volumes::page(&rows.scheduler, &volume.name),
            });
        }
    }
}

/// Searches all kinds of objects. If the filter uses a field that one kind lacks, that kind has no
/// results.
///
/// # Errors
/// If the filter is invalid for every kind of object.
pub fn search(cluster: &Cluster, q: &str, now: Moment) -> Result<Search, Problem> {
    let asked = ListRequest {
        filter: q,
        limit: SHOWN,
        ..ListRequest::default()
    };
    let q = q.trim();
    if q.is_empty() {
        return Ok(Search {
            pages: pages(""),
            ..Search::default()
        });
    }
    let tasks = tasks(cluster, asked, now);
    let agents = agents(cluster, asked, now);
    let frameworks = frameworks(cluster, asked, now);
    if let (Err(problem), Err(_), Err(_)) = (&tasks, &agents, &frameworks) {
        return Err(problem.clone());
    }
    let word = q.to_lowercase();
    let roles = roles(cluster).items.into_iter().map(|row| row.role.name);
    Ok(Search {
        unchecked: Vec::new(),
        q: q.to_string(),
        tasks: tasks.unwrap_or_default(),
        agents: agents.unwrap_or_default(),
        frameworks: frameworks.unwrap_or_default(),
        roles: roles
            .filter(|name| contains(name, &word))
            .take(SHOWN)
            .collect(),
        pages: pages(&word),
        scheduled: Vec::new(),
    })
}

fn pages(word: &str) -> Vec<PageLink> {
    let found = PAGES.iter().filter(|(title, _, words)| {
        contains(title, word) || words.split(' ').any(|other| other.starts_with(word))
    });
    found
        .map(|(title, path, _)| PageLink {
            title: (*title).to_string(),
            path: (*path).to_string(),
        })
        .collect()
}
