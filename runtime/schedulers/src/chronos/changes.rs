//! Turns the requests of Chronos' API that change jobs into intents.

use crate::chronos::error::{Refusal, aside};
use crate::chronos::parameters::switch;
use crate::chronos::route::Change;
use crate::chronos::{Api, write};
use crate::hints::Hints;
use crate::instance::Parameters;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::access::{Action, Object};
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;
use tepui_formats::chronos::{self, read};
use tepui_jobs::{Done, Intent, Job, JobName, Jobs, Orphans, Post, Trigger, format_utc};

/// The maximum number of jobs in one request. It is limited because the scheduler is blocked while
/// it stores them.
const POSTS_MAX: usize = 10_000;

/// This host's time.
pub fn now() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Wall(since.unwrap_or_default().as_millis() as i64)
}

pub async fn answer(
    api: &Api,
    change: Change,
    parameters: &Parameters,
    body: Bytes,
) -> Result<Response, Refusal> {
    let hints = Hints::default();
    let intent = match &change {
        Change::PostScheduled => post(false, one(api, body, &hints).await?)?,
        Change::PostDependent => post(true, one(api, body, &hints).await?)?,
        Change::PostMany => post_many(api, body, hints.clone()).await?,
        Change::Check => {
            let post = one(api, body, &hints).await?;
            post.job.validate()?;
            // Hints reveal which secrets exist, so they require the permission to view those
            // secrets.
            let sees = |name| api.caller.may(Action::ViewSecrets, &Object::secret(name));
            if post.job.secrets.names().into_iter().all(sees) {
                check_secrets(api, std::slice::from_ref(&post), &hints).await?;
            }
            // Without `defaults`, release 0.4.0 previews with other rules.
            let checked = json!({ "hints": hints.list(), "defaults": "0.4" });
            return Ok(write::json(&checked));
        }
        Change::Delete(name) => Intent::Delete {
            name: JobName::new(name)?,
            orphans: match switch(parameters, "force")? {
                true => Orphans::Inherit,
                false => Orphans::Refuse,
            },
        },
        Change::Run(name) | Change::OpenRun(name) => Intent::Run {
            name: JobName::new(name)?,
            arguments: parameters.get("arguments").unwrap_or_default().to_owned(),
        },
        Change::MarkSuccess(name) => Intent::MarkSuccess {
            name: JobName::new(name)?,
        },
        Change::Kill(name) => Intent::Kill {
            name: JobName::new(name)?,
        },
        Change::KillAll => Intent::KillAll,
        Change::Release(name) => Intent::Release {
            name: JobName::new(name)?,
        },
        Change::Complete(id) => Intent::Complete {
            task_id: task_id(id)?,
            status: number(body, "statusCode").await?,
        },
        Change::Progress(id) => Intent::Progress {
            task_id: task_id(id)?,
            elements: number(body, "numAdditionalElementsProcessed").await?,
        },
    };
    if let Intent::Post(posts) = &intent {
        check_secrets(api, posts, &hints).await?;
    }
    let mut answer = match (change, api.carry_out(intent.into()).await?) {
        (Change::OpenRun(_), Done::Queued { run, due }) => {
            let run = json!({ "id": run, "due": format_utc(due) });
            (StatusCode::CREATED, write::json(&run)).into_response()
        }
        (Change::PostMany, Done::Posted { created, replaced }) => {
            write::json(&json!({ "created": created, "replaced": replaced }))
        }
        (Change::MarkSuccess(name), _) => {
            format!("marked job {name} as successful").into_response()
        }
        // Return 204, because chronos-python treats an empty body with any other status as an
        // error.
        _ => StatusCode::NO_CONTENT.into_response(),
    };
    hints.log();
    hints.add_to(&mut answer);
    Ok(answer)
}

/// Warns about missing secrets.
async fn check_secrets(api: &Api, posts: &[Post], hints: &Hints) -> Result<(), Refusal> {
    let jobs = posts.iter().map(|post| Arc::clone(&post.job)).collect();
    for hint in missing_secrets(api, jobs).await?.into_iter().flatten() {
        hints.add(&hint);
    }
    Ok(())
}

/// For each job, a hint if one of its secrets does not exist.
pub async fn missing_secrets(
    api: &Api,
    jobs: Vec<Arc<Job>>,
) -> Result<Vec<Option<String>>, Refusal> {
    if jobs.iter().all(|job| job.secrets.is_empty()) {
        return Ok(vec![None; jobs.len()]);
    }
    let hints = api.instance.read(move |all: &Jobs, _| {
        let missing = |job: &Arc<Job>| all.secrets().hint(job.name.as_str(), &job.secrets);
        jobs.iter().map(missing).collect()
    });
    Ok(hints.await?)
}

/// Reads a job with this scheduler's defaults. A job without a trigger runs once, at `now`.
pub fn read_job(api: &Api, job: &Value, now: Wall, hints: &Hints) -> Result<Post, chronos::Error> {
    let post = read::post(job, &api.settings.defaults, now)?;
    hints.collect(|hints| read::add_hints(job, &post.job, hints));
    Ok(post)
}

pub(crate) fn parse(body: &[u8]) -> Result<Value, String> {
    tepui_process::json_file::parse(body)
        .map_err(|error| format!("the body is not valid JSON: {error}"))
}

/// Estimates the cost of parsing a body, for [`aside`]. Even a short body is slow if its
/// constraints contain patterns.
pub fn effort(body: &[u8]) -> usize {
    const SEARCHED_MAX: usize = 1 << 20;
    // Look for the constraint operator LIKE. A zero byte suggests UTF-16, in which the
    // search would miss the word, so assume that it is present.
    let may_be_like = |word: &[u8]| word.eq_ignore_ascii_case(b"LIKE") || word[0] == 0;
    match body.len() > SEARCHED_MAX || body.windows(4).any(may_be_like) {
        true => usize::MAX,
        false => body.len(),
    }
}

fn task_id(text: &str) -> Result<TaskId, String> {
    TaskId::new(text).map_err(|error| format!("the task id is invalid: {error}"))
}

/// Reads the required integer `field` from the JSON object in `body`.
async fn number<T: TryFrom<i64> + Send + 'static>(
    body: Bytes,
    field: &'static str,
) -> Result<T, Refusal> {
    aside(body.len(), move || {
        let number = read::whole_number(&parse(&body)?, field);
        number.map_err(|error| Refusal::from(error.to_string()))
    })
    .await
}

async fn one(api: &Api, body: Bytes, hints: &Hints) -> Result<Post, Refusal> {
    let api = api.clone();
    let hints = hints.clone();
    aside(effort(&body), move || {
        Ok(read_job(&api, &parse(&body)?, now(), &hints)?)
    })
    .await
}

fn post(needs_parents: bool, post: Post) -> Result<Intent, Refusal> {
    let name = &post.job.name;
    match (needs_parents, &post.job.trigger) {
        (false, Trigger::Parents(_)) => Err(format!(
            "job '{name}' has parents: post it to /scheduler/dependency"
        ))?,
        (true, Trigger::Schedule(_) | Trigger::Manual) => Err(format!(
            "job '{name}' has no parents: name them, or post it to /scheduler/iso8601"
        ))?,
        _ => Ok(Intent::Post(vec![post])),
    }
}

async fn post_many(api: &Api, body: Bytes, hints: Hints) -> Result<Intent, Refusal> {
    let api = api.clone();
    aside(effort(&body), move || {
        let list = parse(&body)?;
        let list = list.as_array().filter(|list| list.len() <= POSTS_MAX);
        let list = list.ok_or(format!(
            "the body must be a list of at most {POSTS_MAX} jobs"
        ))?;
        let now = now();
        let read = |(index, job)| {
            read_job(&api, job, now, &hints)
                .map_err(|why| format!("entry {index} of the list: {why}"))
        };
        let posts: Result<_, String> = list.iter().enumerate().map(read).collect();
        Ok(Intent::Post(posts?))
    })
    .await
}
