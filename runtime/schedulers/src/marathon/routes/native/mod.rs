//! The app scheduler's side of [`tepui_api::schedulers::protocol`].
//!
//! The gate has only checked that the caller may view, or change, some app. So each handler checks
//! the permission that it needs.

mod apps;
mod images;
mod reads;
mod releases;
mod routing;
mod volumes;

use super::call::{Answer, Call, aside};
use crate::marathon::error::Error;
use axum::Json;
use axum::response::IntoResponse;
use tepui_api::change::Noun;
use tepui_api::schedulers::protocol::{APPLY, Order, PLAN, QUESTION, Question};

/// Answers the question with this name.
pub async fn answer(call: &Call, name: &str) -> Answer {
    if let Some(answer) = reads::answer(call, name).await? {
        return Ok(answer);
    }
    if let Some(answer) = volumes::answer(call, name).await? {
        return Ok(answer);
    }
    if let Some(answer) = images::answer(call, name).await? {
        return Ok(answer);
    }
    routing::answer(call, name).await?.ok_or_else(unknown)
}

/// Plans or applies the order in the request's body.
pub async fn order(call: &Call, route: &str) -> Answer {
    if route == tepui_api::schedulers::images::CHANGE {
        return images::change(call).await;
    }
    let body = call.raw_body().to_vec();
    let order = aside(body.len(), move || serde_json::from_slice(&body)).await?;
    let order: Order = order.map_err(|error| Error::malformed(error.to_string()))?;
    match route {
        PLAN => {
            let plan = match order.noun() {
                Noun::Volumes => volumes::plan(call, order).await,
                Noun::Routing => routing::plan(call, order).await,
                Noun::Apps | Noun::Jobs => apps::plan(call, order).await,
            };
            // A plan's line would look like that of a real change.
            call.caller.audit_only_refusals();
            Ok(Json(plan?).into_response())
        }
        APPLY => {
            let outcome = match order.noun() {
                Noun::Volumes => volumes::apply(call, order).await,
                Noun::Routing => routing::apply(call, order).await,
                Noun::Apps | Noun::Jobs => apps::apply(call, order).await,
            };
            Ok(Json(outcome?).into_response())
        }
        _ => Err(unknown()),
    }
}

/// Reads the request's question, and responds with what `answer` makes of it.
async fn serve<'a, Q: Question, F: Future<Output = Result<Q::Answer, Error>>>(
    call: &'a Call,
    answer: impl FnOnce(&'a Call, Q) -> F,
) -> Answer {
    let question = serde_json::from_str(call.query.text(QUESTION).unwrap_or_default());
    let question = question.map_err(|error| Error::malformed(error.to_string()))?;
    Ok(Json(answer(call, question).await?).into_response())
}

fn unknown() -> Error {
    Error::not_found("URI not found")
}
