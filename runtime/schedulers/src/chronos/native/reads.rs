//! Answers the questions about jobs.

use crate::chronos::error::{Refusal, aside};
use crate::chronos::write::{self, status};
use crate::chronos::{Api, queries, queue};
use std::collections::BTreeSet;
use tepui_api::schedulers::jobs::{
    self, DefinitionPage, JobPage, ListJobDefinitions, ListJobs, ShowJob,
};
use tepui_api::schedulers::secrets::{ListSecretUses, SecretUse, SecretUses, UserKind};
use tepui_api::schedulers::{Calendar, Graph, Job, JobDetail, SLOTS};
use tepui_api::schedulers::{calendar::ShowCalendar, graph::ShowGraph};
use tepui_api::time::Moment;
use tepui_core::time::Wall;
use tepui_workload::Secrets;

/// The maximum number of jobs in one answer.
const ROWS_MAX: usize = 1_000;

/// How many scheduled times a job's details list.
const NEXT_RUNS: usize = 5;

pub async fn list(api: &Api, mut asked: ListJobs) -> Result<JobPage, Refusal> {
    asked.limit = asked.limit.min(ROWS_MAX);
    let found = queries::statuses(api, asked).await?;
    let rows = found.jobs.iter();
    Ok(JobPage {
        total: found.total,
        counts: found.counts,
        held: found.held,
        jobs: rows
            .map(|(one, waiting)| status::row(one, waiting))
            .collect(),
    })
}

pub async fn one(api: &Api, asked: ShowJob) -> Result<JobDetail, Refusal> {
    let (one, mut detail) = queries::detail(api, &asked.name, NEXT_RUNS).await?;
    detail.definition = jobs::settings(one.job(), api.user());
    if let Some(remaining) = one.schedule_text() {
        detail.definition["schedule"] = remaining.into();
    }
    // API clients read `runAsUser` even if it is empty, which it is if the agent chooses the user.
    if detail.definition["runAsUser"].is_null() {
        detail.definition["runAsUser"] = "".into();
    }
    Ok(detail)
}

pub async fn definitions(api: &Api, asked: ListJobDefinitions) -> Result<DefinitionPage, Refusal> {
    let all = queries::all(api).await?;
    let user = api.user().to_owned();
    aside(usize::MAX, move || {
        let page = all
            .iter()
            .skip(asked.offset)
            .take(asked.limit.min(ROWS_MAX));
        Ok(DefinitionPage {
            total: all.len(),
            definitions: page.map(|one| write::job(one, &user)).collect(),
        })
    })
    .await
}

pub async fn calendar(api: &Api, asked: ShowCalendar) -> Result<Calendar, Refusal> {
    let wall = |at: Moment| Wall(i64::try_from(at.0).unwrap_or(i64::MAX));
    let range = wall(asked.from)..wall(asked.to);
    queries::calendar(api, range, Calendar::JOBS_MAX, SLOTS as usize).await
}

pub async fn graph(api: &Api, asked: ShowGraph) -> Result<Graph, Refusal> {
    let all = queries::all(api).await?;
    aside(usize::MAX, move || {
        let mut links = BTreeSet::new();
        for child in all.iter().map(|one| one.job()) {
            let parents = child.trigger.parents();
            links.extend(parents.map(|parent| (parent.as_str(), child.name.as_str())));
        }
        let row = |name: &str| {
            // A parent that the caller may not see has only its name.
            let Ok(index) = all.binary_search_by_key(&name, |one| one.job().name.as_str()) else {
                return Job::default();
            };
            Job {
                status: status::last_outcome(&all[index]).into(),
                state: status::state(&all[index]),
                on: status::on(&all[index]).into(),
                ..Job::default()
            }
        };
        Ok(Graph::of(&links, &asked.job, row))
    })
    .await
}

pub async fn secret_uses(api: &Api, _: ListSecretUses) -> Result<SecretUses, Refusal> {
    let jobs = queries::all(api).await?;
    let submissions = queue::unfinished(api).await?;
    aside(usize::MAX, move || {
        let of_jobs = jobs.iter().flat_map(|one| {
            let job = one.job();
            uses(&job.secrets, UserKind::Job, job.name.to_string())
        });
        let of_queue = submissions.iter().flat_map(|one| {
            let secrets = &one.submission.template.spec.secrets;
            uses(secrets, UserKind::Submission, one.id.to_string())
        });
        Ok(of_jobs.chain(of_queue).collect())
    })
    .await
}

fn uses(secrets: &Secrets, kind: UserKind, name: String) -> impl Iterator<Item = SecretUse> {
    secrets.names().into_iter().map(move |secret| SecretUse {
        secret: secret.to_owned(),
        kind,
        name: name.clone(),
        is_certificate: false,
    })
}
