//! The API of the queue, below `/scheduler/queue`.

mod read;
#[cfg(test)]
mod tests;
mod write;

use super::error::{Refusal, aside};
use super::intents::Wish;
use super::parameters::{parameter, switch};
use super::write::{json as respond, report};
use super::{Api, changes};
use crate::hints::Hints;
use crate::instance::Parameters;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_api::change::words::jobs::Work;
use tepui_api::schedulers::queue::{ListSubmissions, Listed, ShowSubmission, SubmissionDetail};
use tepui_core::access::{Action, Object};
use tepui_core::time::Now;
use tepui_jobs::{Intent, Job, Jobs};
use tepui_process::access::Caller;
use tepui_queue::{
    Done, Error, INDEX_MAX, MemberState, MemberStatus, Queue, Request, Submission, SubmissionId,
    Summary,
};
use write::{Detail, Row};

/// The submitter in an insecure cluster, if the request names none.
const ANONYMOUS: &str = "anonymous";

/// The default and the maximum number of submissions, members or users in one response.
const LISTED: usize = 100;
const LISTED_MAX: usize = 1_000;

#[derive(Clone, Copy)]
pub enum Route {
    List,
    Show(SubmissionId),
    Submit,
    Cancel(SubmissionId),
    Retry(SubmissionId),
    Release(SubmissionId),
    Forget(SubmissionId),
}

impl Route {
    /// `parts` are the segments of the path that follow `queue`.
    pub fn find(method: &str, parts: &[&str]) -> Option<Route> {
        // No submission has the id 0, so anything but a number is reported as unknown.
        let id = |text: &str| text.parse().unwrap_or(0);
        Some(match (method, parts) {
            ("GET", []) => Route::List,
            ("GET", [text]) => Route::Show(id(text)),
            ("POST", []) => Route::Submit,
            ("POST", [text, "cancel"]) => Route::Cancel(id(text)),
            ("POST", [text, "retry"]) => Route::Retry(id(text)),
            ("POST", [text, "release"]) => Route::Release(id(text)),
            ("DELETE", [text]) => Route::Forget(id(text)),
            _ => return None,
        })
    }
}

pub async fn answer(
    api: &Api,
    route: Route,
    asked: &Parameters,
    body: Bytes,
) -> Result<Response, Refusal> {
    match route {
        Route::List => Ok(report(&list(api, list_question(asked)?).await?)),
        Route::Show(id) => Ok(report(&show(api, show_question(id, asked)?).await?)),
        Route::Submit => submit(api, body, switch(asked, "dryRun")?).await,
        Route::Cancel(id) => change(api, Request::Cancel(id)).await,
        Route::Retry(id) => change(api, Request::Retry(id)).await,
        Route::Release(id) => change(api, Request::Release(id)).await,
        Route::Forget(id) => change(api, Request::Forget(id)).await,
    }
}

fn list_question(asked: &Parameters) -> Result<ListSubmissions, String> {
    let text = |key| asked.get(key).unwrap_or_default().to_owned();
    Ok(ListSubmissions {
        offset: parameter(asked, "offset", 0, usize::MAX)?,
        limit: parameter(asked, "limit", LISTED, LISTED_MAX)?,
        name: text("name"),
        status: text("status"),
        submitter: text("submitter"),
    })
}

fn show_question(id: SubmissionId, asked: &Parameters) -> Result<ShowSubmission, String> {
    let from = match asked.get("from") {
        Some(_) => Some(parameter(asked, "from", 0, INDEX_MAX as usize)? as u32),
        None => None,
    };
    Ok(ShowSubmission {
        id,
        from,
        limit: parameter(asked, "limit", LISTED, LISTED_MAX)?,
        is_brief: switch(asked, "brief")?,
    })
}

fn sees(caller: &Caller, summary: &Summary) -> bool {
    caller.may(Action::ViewJobs, &Object::job(&summary.submission.name))
}

/// The held submissions that the caller may see.
pub fn held(caller: &Caller, queue: &Queue) -> impl Iterator<Item = SubmissionId> {
    (queue.held()).filter(move |id| visible(caller, queue, *id).is_ok())
}

/// The unfinished submissions that the caller may see.
pub async fn unfinished(api: &Api) -> Result<Vec<Summary>, Refusal> {
    let caller = api.caller.clone();
    let read = move |jobs: &Jobs, _| {
        let is_wanted = |one: &Summary| !one.counts.is_finished() && sees(&caller, one);
        jobs.queue().summaries().filter(is_wanted).collect()
    };
    Ok(api.instance.read(read).await?)
}

/// A hidden submission is reported as unknown, because a refusal would reveal its name.
fn visible(caller: &Caller, queue: &Queue, id: SubmissionId) -> Result<Summary, Error> {
    match queue.summary(id) {
        Some(summary) if sees(caller, &summary) => Ok(summary),
        _ => Err(Error::Unknown(id)),
    }
}

async fn ask(api: &Api, wish: Wish) -> Result<Done, Refusal> {
    match api.carry_out(wish).await? {
        tepui_jobs::Done::Queue(done) => Ok(done),
        other => unreachable!("the queue answered {other:?}"),
    }
}

/// Reads a submission. Also returns the job that each of its members runs.
pub fn read_submission(
    api: &Api,
    definition: Value,
    hints: &Hints,
) -> Result<(Arc<Job>, Submission), Refusal> {
    let posted = read::posted(definition, &api.settings.defaults, hints)?;
    let submission = posted.submission(owner(&api.caller, &posted)?);
    Ok((posted.job, submission))
}

pub fn wish(job: &Arc<Job>, submission: Submission) -> Wish {
    Wish {
        intent: Intent::Queue(Request::Submit(Arc::new(submission))),
        submitted: Some(Arc::clone(job)),
    }
}

pub fn work(submission: &Submission) -> Work {
    let needs = &submission.template.needs;
    Work {
        members: submission.indices().len(),
        hosts: submission.hosts,
        cpus: needs.cpus.to_f64(),
        mem: needs.mem.to_f64(),
        gpus: needs.gpus,
        is_revocable: needs.accepts_revocable,
    }
}

async fn submit(api: &Api, body: Bytes, is_dry_run: bool) -> Result<Response, Refusal> {
    let hints = Hints::default();
    let collected = hints.clone();
    let reader = api.clone();
    let read = aside(changes::effort(&body), move || {
        read_submission(&reader, changes::parse(&body)?, &collected)
    });
    let (job, submission) = read.await?;
    let work = work(&submission);
    let wish = wish(&job, submission);
    if let [Some(hint)] = &changes::missing_secrets(api, vec![job]).await?[..] {
        hints.add(hint);
    }
    if is_dry_run {
        api.plan(wish, None).await??;
        return Ok(respond(&json!({
            "members": work.members,
            "cpus": work.cpus,
            "mem": work.mem,
            "gpus": work.gpus,
            "hints": hints.list(),
        })));
    }
    let done = ask(api, wish).await?;
    let Done::Submitted { id, is_repeat } = done else {
        unreachable!("the queue answered a submission with {done:?}");
    };
    let status = if is_repeat {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let body = json!({ "id": id, "repeated": is_repeat, "hints": hints.list() });
    Ok((status, respond(&body)).into_response())
}

/// The user whose share a submission counts against.
fn owner<'a>(caller: &'a Caller, posted: &'a read::Posted) -> Result<&'a str, Refusal> {
    match (caller.name(), posted.submitter.as_deref()) {
        (Some(name), Some(other)) if name != other => {
            let object = Object::job(posted.job.name.as_str());
            let what = "submit as another user: leave out 'submitter'";
            let why = caller.forbid(Action::UpdateJobs, &object, what);
            Err(Refusal(StatusCode::FORBIDDEN, why))
        }
        (Some(name), _) => Ok(name),
        (None, claimed) => Ok(claimed.unwrap_or(ANONYMOUS)),
    }
}

/// Sends `request` for an existing submission.
async fn change(api: &Api, request: Request) -> Result<Response, Refusal> {
    Ok(match ask(api, Intent::Queue(request).into()).await? {
        Done::Cancelled { members } | Done::Retried { members } | Done::Released { members } => {
            respond(&json!({ "members": members }))
        }
        Done::Forgotten | Done::Submitted { .. } => StatusCode::NO_CONTENT.into_response(),
    })
}

pub async fn list(api: &Api, asked: ListSubmissions) -> Result<Listed, Refusal> {
    let ListSubmissions {
        name: part,
        status,
        submitter,
        offset,
        limit,
    } = asked;
    let states = states(&status)?;
    let caller = api.caller.clone();
    let read = move |jobs: &Jobs, now: Now| {
        let queue = jobs.queue();
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        let mut chosen = Vec::new();
        for summary in queue.summaries().rev() {
            let Submission { name, owner, .. } = &*summary.submission;
            let is_wanted = name.contains(&part) && (submitter.is_empty() || *owner == submitter);
            if !is_wanted || !sees(&caller, &summary) {
                continue;
            }
            let state = summary.counts.state();
            *counts.entry(state.name().into()).or_default() += 1;
            if states.is_empty() || states.contains(&state) {
                chosen.push(summary);
            }
        }
        chosen.sort_by_key(|summary| summary.counts.is_finished());
        let total = chosen.len();
        let positions: BTreeMap<SubmissionId, usize> = queue.order().into_iter().zip(1..).collect();
        let page = chosen.into_iter().skip(offset).take(limit.min(LISTED_MAX));
        let rows = page.map(|summary| Row {
            wait: jobs.why_submission_waits(summary.id),
            position: positions.get(&summary.id).copied(),
            summary,
        });
        let mut users = queue.users(now.wall);
        let sees_all = caller.may(Action::ViewJobs, &Object::CLUSTER);
        users.retain(|user| sees_all || caller.name() == Some(user.name.as_str()));
        (total, counts, Vec::from_iter(rows), users)
    };
    let (total, counts, rows, mut users) = api.instance.read(read).await?;
    users.sort_by(|one, other| other.usage.total_cmp(&one.usage));
    Ok(Listed {
        total,
        counts,
        submissions: rows.iter().map(write::row).collect(),
        users: users.iter().take(LISTED).map(write::user).collect(),
    })
}

/// Reads a list of states that are separated by commas.
fn states(text: &str) -> Result<Vec<MemberState>, String> {
    use MemberState::{Cancelled, Failed, Running, Succeeded, Waiting};
    let all = [Waiting, Running, Succeeded, Failed, Cancelled];
    let mut states = Vec::new();
    for word in text.split(',').filter(|word| !word.is_empty()) {
        let Some(state) = all.into_iter().find(|state| state.name() == word) else {
            let names = all.map(MemberState::name).join(", ");
            return Err(format!("'status' must list some of: {names}"));
        };
        if !states.contains(&state) {
            states.push(state);
        }
    }
    Ok(states)
}

pub async fn show(api: &Api, asked: ShowSubmission) -> Result<SubmissionDetail, Refusal> {
    let ShowSubmission {
        id,
        from,
        limit,
        is_brief,
    } = asked;
    let limit = limit.min(LISTED_MAX);
    let caller = api.caller.clone();
    let read = move |jobs: &Jobs, _| {
        let queue = jobs.queue();
        let summary = visible(&caller, queue, id)?;
        let members = match from {
            None if summary.counts.total() as usize > limit => notable(queue, id, limit),
            _ => queue.members(id, from.unwrap_or(0)).take(limit).collect(),
        };
        let mut position = None;
        let mut indices = Vec::new();
        if !is_brief {
            position = queue.order().iter().position(|other| *other == id);
            let states = [MemberState::Failed, MemberState::Cancelled];
            indices.extend(states.map(|state| (state, queue.indices(id, state))));
        }
        let row = Row {
            wait: jobs.why_submission_waits(id),
            position: position.map(|index| index + 1),
            summary,
        };
        Ok::<Detail, Error>(Detail {
            row,
            members,
            indices,
        })
    };
    let detail = api.instance.read(read).await??;
    Ok(write::detail(&detail, api.user()))
}

/// The members of a large array that a user most likely looks for: those that failed or run.
fn notable(queue: &Queue, id: SubmissionId, limit: usize) -> Vec<MemberStatus> {
    let mut members = Vec::new();
    if limit < 2 {
        return members;
    }
    for state in [MemberState::Failed, MemberState::Running] {
        let indices = queue.indices(id, state);
        let first = indices.iter_from(0).take(limit / 2);
        members.extend(first.filter_map(|index| queue.member(id, index)));
    }
    members
}
