//! Closes a streaming response when its caller's credential is revoked or its permissions change.

use super::caller::Caller;
use super::credential::{Credential, Denied};
use super::gate::{Admitted, Gate, Proof};
use super::permits::Permit;
use super::remote::CACHE_TTL;
use crate::http::hangup::Hangup;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use http_body_util::BodyExt;
use std::sync::Arc;
use tepui_core::access::Mode;
use tepui_security::token::TICKET_PREFIX;
use tokio::task::AbortHandle;

/// Marks a response whose handler closes the stream itself when the caller loses permission.
#[derive(Clone, Copy, Debug)]
pub struct WatchedByHandler;

/// Keeps the watcher task and the permit alive for as long as the response body.
struct Watch {
    task: AbortHandle,
    _permit: Option<Permit>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) fn watched(
    response: Response,
    gate: Arc<Gate>,
    admitted: Admitted,
    hangup: Hangup,
) -> Response {
    let Admitted {
        caller,
        mut proof,
        permit,
    } = admitted;
    let is_exempt = response.extensions().get::<WatchedByHandler>().is_some();
    if is_exempt || response.body().size_hint().exact().is_some() {
        return response;
    }
    // A stream may outlive its ticket, but not the token that the ticket was issued for. So check
    // that token from now on.
    if let (Some(Credential::Token(text)), Some(id)) = (&proof.credential, caller.identity().token)
        && text.starts_with(TICKET_PREFIX)
    {
        proof.credential = Some(Credential::Instance(id));
    }
    let task = tepui_spawn::spawn(async move {
        while is_unchanged(&gate, &caller, &proof).await {
            tokio::time::sleep(CACHE_TTL).await;
        }
        hangup.now();
    });
    let watch = Watch {
        task: task.abort_handle(),
        _permit: permit,
    };
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _owned = &watch;
            frame
        }))
    })
}

async fn is_unchanged(gate: &Gate, caller: &Caller, proof: &Proof) -> bool {
    if caller.is_open() {
        return gate.mode() != Mode::Secure;
    }
    if caller.name().is_none() {
        return true;
    }
    match gate
        .identify(&proof.arrival, proof.credential.as_ref())
        .await
    {
        // Keep the stream of a forwarded request open: the server that forwarded it checks the
        // original caller's permissions itself.
        Ok(now) if now.node().is_some() && caller.node().is_none() => true,
        Ok(now) => now.rights() == caller.rights(),
        // Keep streams open while no master is available.
        Err(Denied::Unavailable(_)) => true,
        Err(Denied::Refused(_)) => false,
    }
}
