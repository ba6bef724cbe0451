//! `/volumes/exchange?role=ROLE&from=ID&to=ID`, for the scheduler that converts a volume. `POST`
//! gives the data of one volume to another without a copy, `DELETE` revokes that, and `GET` changes
//! nothing. All three return where the data is.

use super::super::AgentHttp;
use super::backups::refuse_agents;
use super::{Named, on_thread};
use crate::container::volumes::exchange::{Failure, Order, Pair, Side};
use axum::extract::State;
use axum::http::{Method, StatusCode};
use axum::routing::get;
use serde_json::json;
use tepui_core::access::{Action, Object};
use tepui_http::excerpt;
use tepui_http::server::Routes;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tokio::sync::Semaphore;

pub(in super::super) const PATH: &str = "/volumes/exchange";

/// Limits the threads, which a hung disk would accumulate. Long transfers must not delay the end of
/// an operation, so they have their own limit.
static THREADS: Semaphore = Semaphore::const_new(8);

pub(in super::super) fn routes() -> Routes<AgentHttp> {
    Routes::new().route(PATH, get(serve).post(serve).delete(serve))
}

/// The two volumes that a request names.
fn volumes_in(asked: &Parameters) -> Option<[Named; 2]> {
    let role = asked.get("role")?;
    let from = (role, asked.get("from")?);
    let to = (asked.get("to_role").unwrap_or(role), asked.get("to")?);
    let named = |(role, id): (&str, &str)| Named {
        role: role.to_owned(),
        ids: vec![id.to_owned()],
    };
    (from != to).then(|| [from, to].map(named))
}

/// The audit line for an order that changes something.
fn describe(action: &str, [from, to]: &[Named; 2], asked: &Parameters) -> String {
    let mut line = format!(
        "{action} the data of volume {} of role {} to volume {} of role {}",
        from.ids[0], from.role, to.ids[0], to.role
    );
    for (name, words) in [("operation", "in operation"), ("author", "of")] {
        if let Some(value) = asked.get(name) {
            line += &format!(" {words} {}", excerpt(value));
        }
    }
    line
}

async fn serve(
    State(agent): State<AgentHttp>,
    method: Method,
    caller: Caller,
    asked: Parameters,
) -> Answered {
    refuse_agents(&caller)?;
    if caller.node().is_none() {
        // Anyone else would move data without the knowledge of its scheduler.
        caller.require(Action::Administer, &Object::CLUSTER)?;
    }
    let Some(volumes) = volumes_in(&asked) else {
        let why = "name two different volumes as ?role=ROLE&from=ID&to=ID";
        return Err(text(StatusCode::BAD_REQUEST, why));
    };
    let [from, to] = &volumes;
    let pair = Pair {
        from: from.find(&agent, &caller).await?[0].directory().to_owned(),
        to: to.find(&agent, &caller).await?[0].directory().to_owned(),
    };
    let order = match method {
        Method::POST => Order::Give,
        Method::DELETE => Order::Revoke,
        _ => Order::Locate,
    };
    match order {
        Order::Give => caller.specify(&describe("gave", &volumes, &asked)),
        Order::Revoke => caller.specify(&describe("revoked giving", &volumes, &asked)),
        Order::Locate => caller.audit_only_refusals(),
    }
    let busy = "it exchanges too many volumes: try again";
    let permit = THREADS
        .try_acquire()
        .map_err(|_| text(StatusCode::SERVICE_UNAVAILABLE, busy))?;
    let done = on_thread(move || {
        let _permit = permit;
        let is_used = || {
            let mut users = volumes.iter().flat_map(|one| one.users(&agent.history));
            users.any(|(_, uses)| uses)
        };
        let side = agent.directories().exchange(&pair, order, &is_used);
        if order != Order::Locate {
            agent.executors.forget_usage(&pair.from);
            agent.executors.forget_usage(&pair.to);
        }
        side
    });
    let side = done.await.map_err(|_| ending())?.map_err(|failure| {
        let status = match failure {
            Failure::InUse => StatusCode::CONFLICT,
            Failure::Missing(_) => StatusCode::GONE,
            Failure::Refused(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Failure::Io(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        text(status, failure.to_string())
    })?;
    let data_in = match side {
        Side::From => "from",
        Side::To => "to",
    };
    Ok(json(&json!({ "data_in": data_in }), None))
}
