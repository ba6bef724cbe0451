//! Handles read-only requests. Each copies job references inside the scheduler's loop, and formats
//! them outside it.

use crate::chronos::error::{Refusal, aside};
use crate::chronos::parameters::parameter;
use crate::chronos::rights::sees;
use crate::chronos::route::Query;
use crate::chronos::write::{self, graph, list, metrics, statistics, status};
use crate::chronos::{Api, changes, queue};
use crate::instance::Parameters;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tepui_api::schedulers::jobs::ListJobs;
use tepui_api::schedulers::{self, HeldWork, JobDetail, Report};
use tepui_core::time::{Now, Wall};
use tepui_formats::marathon::write::object;
use tepui_jobs::{
    Calendar, Error, JobName, JobStatus, Jobs, Schedule, Waiting, format_utc, parse_time,
};

/// The cost of examining one job, expressed as bytes of JSON parsed, for [`aside`].
const JOB_BYTES: usize = 64;

const DAY_MILLIS: i64 = 86_400_000;

pub async fn answer(api: &Api, query: Query, asked: &Parameters) -> Result<Response, Refusal> {
    let user = api.user().to_owned();
    Ok(match query {
        Query::Jobs => list::json("[", all(api).await?, "]", move |one| write::job(one, &user)),
        Query::Search => {
            let found = search(all(api).await?, asked).await?;
            list::json("[", found, "]", move |one| write::job(one, &user))
        }
        Query::Summary => list::json("{\"jobs\":[", all(api).await?, "]}", |one| {
            status::summary(one)
        }),
        Query::Job(name) => write::json(&write::job(&*one(api, &name).await?, &user)),
        Query::JobStatistics(name) => {
            let limit = api.settings.history_limit;
            write::bytes(statistics::of_job(&*one(api, &name).await?, limit))
        }
        Query::Ranking(measure) => {
            let jobs = all(api).await?;
            aside(jobs.len() * JOB_BYTES, move || {
                Ok(statistics::ranking(&jobs, measure))
            })
            .await?
        }
        Query::Dot => graph::dot(all(api).await?),
        Query::Csv => graph::csv(
            all(api).await?,
            asked.get("tepui").is_some_and(|on| on == "true"),
        ),
        Query::Metrics => {
            let totals = api.instance.read(|jobs, _| metrics::of(jobs)).await?;
            metrics::json(&totals, all(api).await?)
        }
        Query::Prometheus => {
            let totals = api.instance.read(|jobs, _| metrics::of(jobs)).await?;
            metrics::prometheus(&totals).into_response()
        }
        Query::Statuses => list_statuses(api, asked).await?,
        Query::Status(name) => show_status(api, &name, asked).await?,
        Query::Calendar => show_calendar(api, asked).await?,
        Query::Preview => preview(asked)?,
    })
}

/// The jobs that the caller may see, in the order of their names.
pub async fn all(api: &Api) -> Result<Vec<Arc<JobStatus>>, Refusal> {
    let copy = |jobs: &Jobs, _| jobs.jobs().cloned().collect();
    let mut jobs: Vec<Arc<JobStatus>> = api.instance.read(copy).await?;
    jobs.retain(|one| sees(&api.caller, &one.job().name));
    Ok(jobs)
}

async fn one(api: &Api, name: &str) -> Result<Arc<JobStatus>, Refusal> {
    let name = JobName::new(name)?;
    api.require_view(&name)?;
    let find = move |jobs: &Jobs, _| jobs.job(name.as_str()).cloned().ok_or(name);
    api.instance.read(find).await?.map_err(unknown)
}

fn unknown(name: JobName) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, Error::UnknownJob(name).to_string())
}

async fn search(
    jobs: Vec<Arc<JobStatus>>,
    asked: &Parameters,
) -> Result<Vec<Arc<JobStatus>>, Refusal> {
    let part = |key| asked.get(key).filter(|part| !part.is_empty());
    let [name, command, any] =
        ["name", "command", "any"].map(|key| part(key).map(str::to_lowercase));
    let offset = parameter(asked, "offset", 0, usize::MAX)?;
    let limit = parameter(asked, "limit", 10, usize::MAX)?;
    let matches = move |status: &Arc<JobStatus>| {
        let has = |text: &str, part: &String| text.to_lowercase().contains(part);
        let in_name = |part: &String| has(status.job().name.as_str(), part);
        let in_command = |part: &String| has(&status.job().command, part);
        // A job matches if it passes the `name` and `command` filters, or if it matches `any`. If
        // only `any` is given, the absent `name` and `command` filters must not match every job.
        let selects = name.is_some() || command.is_some() || any.is_none();
        selects && name.iter().all(in_name) && command.iter().all(in_command)
            || any.iter().any(|part| in_name(part) || in_command(part))
    };
    aside(jobs.len() * JOB_BYTES, move || {
        let found = jobs.into_iter().filter(matches);
        Ok(found.skip(offset).take(limit).collect())
    })
    .await
}

/// One page of the jobs that match a [`ListJobs`].
pub struct Statuses {
    now: Wall,
    pub total: usize,
    pub counts: BTreeMap<String, u32>,
    pub held: HeldWork,
    pub jobs: Vec<(Arc<JobStatus>, Vec<Waiting>)>,
}

pub async fn statuses(api: &Api, asked: ListJobs) -> Result<Statuses, Refusal> {
    let caller = api.caller.clone();
    let read = move |jobs: &Jobs, now: Now| {
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        let mut chosen = Vec::new();
        let mut held = HeldWork::default();
        let is_named = |one: &&Arc<JobStatus>| {
            one.job().name.as_str().contains(&asked.name) && sees(&caller, &one.job().name)
        };
        for one in jobs.jobs().filter(is_named) {
            if one.is_held() {
                held.jobs.push(one.job().name.to_string());
            }
            let outcome = status::last_outcome(one);
            *counts.entry(outcome).or_default() += 1;
            // Check at most four words, since there are only four outcomes. This limits the work
            // for a very long parameter.
            let mut wanted = asked.status.split(',').take(4);
            if asked.status.is_empty() || wanted.any(|word| word == outcome) {
                chosen.push(one);
            }
        }
        held.submissions.extend(queue::held(&caller, jobs.queue()));
        // A trial cluster runs nothing, so it needs no decision.
        if tepui_http::secure::is_trial() {
            held = HeldWork::default();
        }
        let page = chosen.iter().skip(asked.offset).take(asked.limit);
        let page = page.map(|one| (Arc::clone(one), jobs.why_waiting(one.job().name.as_str())));
        Statuses {
            now: now.wall,
            total: chosen.len(),
            counts: counts
                .into_iter()
                .map(|(word, count)| (word.into(), count))
                .collect(),
            held,
            jobs: page.collect(),
        }
    };
    Ok(api.instance.read(read).await?)
}

async fn list_statuses(api: &Api, asked: &Parameters) -> Result<Response, Refusal> {
    let asked = ListJobs {
        offset: parameter(asked, "offset", 0, usize::MAX)?,
        limit: parameter(asked, "limit", 1_000, 10_000)?,
        name: asked.get("name").unwrap_or_default().to_owned(),
        status: asked.get("status").unwrap_or_default().to_owned(),
    };
    let found = statuses(api, asked).await?;
    let held = if found.held.is_empty() {
        String::new()
    } else {
        format!("\"held\":{},", json!(found.held))
    };
    let open = format!(
        "{{\"now\":\"{}\",\"total\":{},\"counts\":{},{held}\"jobs\":[",
        format_utc(found.now),
        found.total,
        json!(found.counts)
    );
    Ok(list::json(&open, found.jobs, "]}", |(one, waiting)| {
        write::item(&status::row(one, waiting))
    }))
}

/// A job's status, and its details with `next` scheduled times, but without its definition.
pub async fn detail(
    api: &Api,
    name: &str,
    next: usize,
) -> Result<(Arc<JobStatus>, JobDetail), Refusal> {
    let name = JobName::new(name)?;
    api.require_view(&name)?;
    let read = move |jobs: &Jobs, _| {
        let one = jobs.job(name.as_str()).cloned().ok_or(name.clone())?;
        let children: Vec<JobName> = jobs.children(&name).cloned().collect();
        Ok((one, jobs.why_waiting(name.as_str()), children))
    };
    let (one, waiting, mut children) = api.instance.read(read).await?.map_err(unknown)?;
    children.retain(|child| sees(&api.caller, child));
    let mut detail = status::detail(&one, &waiting, next);
    detail.children = children.iter().map(ToString::to_string).collect();
    Ok((one, detail))
}

async fn show_status(api: &Api, name: &str, asked: &Parameters) -> Result<Response, Refusal> {
    let (one, mut detail) = detail(api, name, parameter(asked, "next", 10, 1_000)?).await?;
    detail.definition = write::job(&one, api.user());
    Ok(write::bytes(object(|json| {
        detail.write(json);
        json.put("runsLeft", one.runs_left());
        json.put("zoneRules", one.zone_rules());
        json.put(
            "basis",
            status::basis(&one, &api.settings.defaults, api.user()),
        );
        json.values("missingParents", one.missing_parents());
        json.put("frameworkId", &api.instance.status().framework_id);
    })))
}

fn time(asked: &Parameters, key: &str, default: Wall) -> Result<Wall, String> {
    let time = asked.get(key).map_or(Ok(default), parse_time);
    time.map_err(|error| format!("'{key}': {error}"))
}

async fn show_calendar(api: &Api, asked: &Parameters) -> Result<Response, Refusal> {
    let from = time(asked, "from", changes::now())?;
    let to = time(asked, "to", Wall(from.0 + DAY_MILLIS))?;
    let limit = parameter(asked, "limit", 200, 1_000)?;
    let each = parameter(asked, "perJob", 100, 1_000)?;
    let calendar = calendar(api, from..to, limit, each).await?;
    aside(usize::MAX, move || Ok(write::report(&calendar))).await
}

/// The runs in `range` of at most `limit` jobs, with at most `each` scheduled times of a job.
pub async fn calendar(
    api: &Api,
    range: Range<Wall>,
    limit: usize,
    each: usize,
) -> Result<schedulers::Calendar, Refusal> {
    let jobs = all(api).await?;
    aside(usize::MAX, move || {
        let mut rows = jobs
            .iter()
            .filter_map(|one| status::between(one, range.clone(), each));
        Ok(schedulers::Calendar {
            jobs: rows.by_ref().take(limit).collect(),
            more: rows.next().is_some(),
            ..schedulers::Calendar::default()
        })
    })
    .await
}

/// Returns the next scheduled times of a schedule, without storing a job.
fn preview(asked: &Parameters) -> Result<Response, Refusal> {
    let text = |key| asked.get(key).unwrap_or_default();
    let schedule = Schedule::parse(text("schedule"), text("zone"));
    let now = changes::now();
    let calendar = Calendar::new(&schedule.map_err(|error| error.to_string())?, now);
    let times: Vec<String> = calendar
        .due_times(now)
        .take(parameter(asked, "next", 10, 100)?)
        .map(|due| calendar.format(due))
        .collect();
    Ok(write::json(&json!({ "nextRuns": times })))
}
