//! `GET /v2/events`: server-sent events.

use super::hub::{Filter, Hub, PlanFormat, STREAMS_MAX};
use super::mailbox::Mailbox;
use crate::instance::Hangup;
use crate::marathon::error::Error;
use crate::marathon::request::Query;
use crate::marathon::write;
use axum::body::{Body, Bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tepui_process::access::Caller;

/// The interval of heartbeats (empty lines), since proxies and clients close idle connections.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Waiting events are joined into one write up to this size.
const CHUNK_BYTES: usize = 64 * 1024;

/// An open event stream. Dropping it unsubscribes it from the hub.
struct Reader {
    hub: Arc<Hub>,
    id: u64,
    mailbox: Arc<Mailbox>,
    client: String,
}

/// Answers with a stream that ends when the client is too slow or this instance stops leading.
pub fn open(
    hub: &Arc<Hub>,
    query: &Query,
    caller: &Caller,
    client: &str,
    hangup: Hangup,
) -> Result<Response, Error> {
    let filter = Filter {
        limited: (!caller.sees_all()).then(|| Arc::clone(&caller.identity().rights)),
        types: query.all("event_type").map(str::to_owned).collect(),
        plans: match query.text("plan-format") {
            Some("light") => PlanFormat::Light,
            _ => PlanFormat::Full,
        },
    };
    let (id, mailbox) = hub.attach(filter, hangup).ok_or_else(|| {
        let message = format!("{STREAMS_MAX} event streams are open. Close one and try again.");
        Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
    })?;
    // Send an empty line immediately, because some clients and proxies do not report the response
    // until its body starts.
    mailbox.push(Bytes::from_static(b"\r\n"));
    let reader = Reader {
        hub: Arc::clone(hub),
        id,
        mailbox,
        client: client.to_owned(),
    };
    reader.announce("event_stream_attached");
    let chunks = futures_util::stream::unfold(reader, |reader| async move {
        let chunk = reader.next().await?;
        Some((Ok::<_, Infallible>(chunk), reader))
    });
    let headers = [(header::CONTENT_TYPE, "text/event-stream")];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

impl Reader {
    async fn next(&self) -> Option<Bytes> {
        let Ok(first) = tokio::time::timeout(HEARTBEAT, self.mailbox.pop()).await else {
            return Some(Bytes::from_static(b"\r\n"));
        };
        let first = first?;
        if first.len() >= CHUNK_BYTES {
            return Some(first);
        }
        let mut chunk = first.to_vec();
        while chunk.len() < CHUNK_BYTES
            && let Some(event) = self.mailbox.try_pop()
        {
            chunk.extend_from_slice(&event);
        }
        Some(Bytes::from(chunk))
    }

    fn announce(&self, kind: &str) {
        self.hub.publish(kind, write::now(), &|json, _| {
            json.put("remoteAddress", &self.client);
        });
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.hub.detach(self.id);
        self.announce("event_stream_detached");
    }
}
