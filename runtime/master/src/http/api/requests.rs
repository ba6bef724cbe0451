//! Sends the web UI's requests to masters, agents and schedulers, on behalf of its caller.

use super::{UiRequest, audit, schedulers};
use crate::http::master::MasterHttp;
use axum::http::{HeaderMap, HeaderValue};
use std::time::Duration;
use tepui_api::schedulers::Reply;
use tepui_api::{ServerCall, ServerKind};
use tepui_core::access::Mode;
use tepui_process::http::client::{Expect, USER};

/// A page needs up to three batches, and a follower that forwarded the request waits for 30 s.
const TIMEOUT: Duration = Duration::from_secs(9);

/// The timeout for a server without which the page is still useful.
const TIMEOUT_OPTIONAL: Duration = Duration::from_secs(4);

/// Sends all calls at once, and returns their results in the same order.
pub(super) async fn send(
    master: &MasterHttp,
    asked: &UiRequest,
    calls: Vec<ServerCall>,
) -> Vec<Result<Reply, String>> {
    // The calls of an unauthenticated caller carry only this master's certificate. Such a caller
    // must not get a master's permissions if the cluster has become secure during the request.
    if asked.caller.is_open() && master.security.gate().mode() == Mode::Secure {
        let why = String::from("the cluster has become secure, so you must log in");
        return vec![Err(why); calls.len()];
    }
    let mut sending = Vec::new();
    for call in calls {
        sending.push(tepui_spawn::spawn(send_one(asked.clone(), call)));
    }
    let mut replies = Vec::new();
    for reply in sending {
        let ended = |_| Err(String::from("this master is shutting down"));
        replies.push(reply.await.unwrap_or_else(ended));
    }
    replies
}

async fn send_one(asked: UiRequest, call: ServerCall) -> Result<Reply, String> {
    let expect = match call.kind {
        ServerKind::Master => Expect::Master,
        ServerKind::Agent => Expect::Agent,
        ServerKind::Scheduler => Expect::Scheduler,
    };
    // In an insecure cluster, the timeline takes the client's name and address from these headers.
    let mut headers = HeaderMap::new();
    if call.kind == ServerKind::Master {
        if let Ok(address) = HeaderValue::from_str(&asked.actor.address) {
            headers.insert(audit::PASSED_ON, address);
        }
        if let Some(user) = asked.head.headers.get(USER) {
            headers.insert(USER, user.clone());
        }
    }
    let timeout = match call.is_optional {
        true => TIMEOUT_OPTIONAL,
        false => TIMEOUT,
    };
    let reply = schedulers::send_to(&expect, &call.address, &asked.caller, &call.call, headers);
    let reply = tokio::time::timeout(timeout, reply).await;
    reply.unwrap_or_else(|_| Err(format!("{} is unresponsive", call.address)))
}
