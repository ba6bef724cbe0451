//! The job scheduler's side of [`tepui_api::schedulers::protocol`].
//!
//! The gate has only checked that the caller may view, or run, some job. Reads filter by the
//! caller's permissions, and the scheduler checks those for a change.

mod orders;
mod reads;
#[cfg(test)]
mod tests;

use super::Api;
use super::changes::effort;
use super::error::{Refusal, aside};
use crate::instance::Parameters;
use axum::Json;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tepui_api::schedulers::jobs::{ListJobDefinitions, ListJobs, ShowJob};
use tepui_api::schedulers::protocol::{APPLY, PLAN, QUESTION, Question};
use tepui_api::schedulers::queue::{ListSubmissions, ShowSubmission};
use tepui_api::schedulers::secrets::ListSecretUses;
use tepui_api::schedulers::{calendar::ShowCalendar, graph::ShowGraph};

/// Answers the question with this name.
pub async fn answer(api: &Api, name: &str, asked: &Parameters) -> Result<Response, Refusal> {
    match name {
        ListJobs::NAME => serve(api, asked, reads::list).await,
        ShowJob::NAME => serve(api, asked, reads::one).await,
        ListJobDefinitions::NAME => serve(api, asked, reads::definitions).await,
        ShowCalendar::NAME => serve(api, asked, reads::calendar).await,
        ShowGraph::NAME => serve(api, asked, reads::graph).await,
        ListSubmissions::NAME => serve(api, asked, super::queue::list).await,
        ShowSubmission::NAME => serve(api, asked, super::queue::show).await,
        ListSecretUses::NAME => serve(api, asked, reads::secret_uses).await,
        _ => Err(unknown()),
    }
}

/// Plans or applies the order in the request's body.
pub async fn order(api: &Api, route: &str, body: Bytes) -> Result<Response, Refusal> {
    if ![PLAN, APPLY].contains(&route) {
        return Err(unknown());
    }
    let reader = api.clone();
    let read = aside(effort(&body), move || orders::read(&reader, &body)).await?;
    if route == PLAN {
        Ok(Json(orders::plan(api, read).await?).into_response())
    } else {
        Ok(Json(orders::apply(api, read).await?).into_response())
    }
}

/// Reads the request's question, and responds with what `answer` makes of it.
async fn serve<'a, Q: Question, F: Future<Output = Result<Q::Answer, Refusal>>>(
    api: &'a Api,
    asked: &Parameters,
    answer: impl FnOnce(&'a Api, Q) -> F,
) -> Result<Response, Refusal> {
    let question = serde_json::from_str(asked.get(QUESTION).unwrap_or_default());
    let question = question.map_err(|error| format!("the question is invalid: {error}"))?;
    Ok(Json(answer(api, question).await?).into_response())
}

fn unknown() -> Refusal {
    Refusal(StatusCode::NOT_FOUND, String::from("URI not found"))
}
