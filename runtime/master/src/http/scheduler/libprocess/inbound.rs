//! Serves incoming connections from libmesos' scheduler drivers.
//!
//! The regular HTTP server abandons a request when its client closes the connection. A driver does
//! not wait for responses before it closes, so that server would lose the driver's last messages,
//! such as TEARDOWN.

use super::Translator;
use axum::body::Body;
use axum::http::{HeaderValue, Request, header};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tepui_libprocess::PATH_START;
use tepui_process::http::connections::Watched;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::{Served, serve as serve_http};
use tepui_process::net::Wire;
use tokio::io::{copy, duplex, join, sink, split};
use tokio::time::timeout;

/// How long a message's headers may take to arrive, counted from their first byte.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of bytes of responses that are buffered until the scheduler's driver reads
/// them.
const ANSWERS_BYTES_MAX: usize = 4 << 10;

impl Translator {
    /// Serves an HTTP connection. If it begins with a libprocess message, this module handles it.
    /// Otherwise the regular server `served` does.
    pub async fn serve(self: Arc<Self>, wire: Wire, served: Served) {
        match is_of_driver(&wire).await {
            true => self.converse(wire, served).await,
            false => serve_http(wire, served).await,
        }
    }

    async fn converse(self: Arc<Self>, wire: Wire, served: Served) {
        let hangup = Hangup::default();
        // If the connection is evicted while it is idle, the driver opens another.
        let Some(connection) = served.connections.enter(hangup.clone()) else {
            return tracing::warn!(
                "refused a libprocess connection: the limit is reached, and no connection is \
                     idle"
            );
        };
        let arrival = wire.arrival().clone();
        let service = service_fn(|request: Request<Incoming>| {
            let (answering, (head, body)) = (connection.busy(), request.into_parts());
            let passed = served.guard.pass(&head);
            let is_served = self.is_served(arrival.from.ip().to_canonical(), &head.headers);
            let receiving = Arc::clone(&self).receive(arrival.clone(), head, Body::new(body));
            async move {
                let _answering = answering;
                let mut answer = match passed {
                    Ok(_) => receiving.await,
                    Err(refusal) => *refusal,
                };
                // This connection serves only libprocess messages. Close it, so that a proxy does
                // not reuse it for other routes.
                if !is_served {
                    let close = HeaderValue::from_static("close");
                    answer.headers_mut().insert(header::CONNECTION, close);
                }
                Ok::<_, Infallible>(answer)
            }
        });
        let ((reader, mut writer), (pipe, mut answers)) = (split(wire), duplex(ANSWERS_BYTES_MAX));
        // If a write fails, keep reading and discarding the responses, so that the messages that
        // have already arrived can still be processed.
        let answering = async {
            let _ = copy(&mut answers, &mut writer).await;
            copy(&mut answers, &mut sink()).await
        };
        let stream = Watched::new(
            join(reader, pipe),
            connection.clone(),
            served.head_bytes_max,
        );
        let serving = Builder::new()
            .half_close(true)
            .header_read_timeout(None)
            .max_buf_size(served.head_bytes_max.saturating_add(1))
            .serve_connection(TokioIo::new(stream), service);
        // When this block finishes it drops its end of the pipe, which makes `answering` finish
        // too.
        let serving = async move { drop(serving.await) };
        tokio::select! {
            _ = async { tokio::join!(serving, answering) } => {}
            () = connection.head_is_late(HEAD_TIMEOUT) => {}
            () = hangup.wanted() => {}
        }
    }
}

/// Whether the connection starts with a libprocess message. It checks only the bytes that have
/// arrived, because a driver sends its headers at once, in one piece.
async fn is_of_driver(wire: &Wire) -> bool {
    const METHOD: &[u8] = b"POST ";
    let mut seen = [0; METHOD.len() + PATH_START.len()];
    if !wire.arrival().is_tls {
        // Ignore an error or a timeout: the buffer then stays zeroed, so the comparison below
        // returns false.
        let _ = timeout(Duration::ZERO, wire.tcp().peek(&mut seen)).await;
    }
    seen.strip_prefix(METHOD) == Some(PATH_START.as_bytes())
}
