//! Streams a container's output to a client in an HTTP response.

use super::super::AgentHttp;
use crate::container::nested::Name;
use crate::container::session::{Listener, Output, Piece, Pieces, Session};
use crate::http::executor::stream;
use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, header};
use axum::response::Response;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use tepui_mesos::media::{Codec, Media};
use tepui_mesos::recordio;
use tepui_mesos::v1;
use tepui_mesos::v1::agent::ProcessIo;
use tepui_mesos::v1::agent::process_io::{self, control, data};
use tepui_process::http::hangup::Hangup;
use tepui_process::http::records::Records;
use tokio::sync::mpsc;

/// A response that streams a container's output until it ends. `own` names the container that was
/// started for this response, if any: it is killed when the client leaves.
pub(super) fn output(
    agent: &AgentHttp,
    session: &Session,
    media: Media,
    hangup: Hangup,
    own: Option<Name>,
) -> Response {
    let (sender, records) = stream::channel();
    let listener = match own {
        Some(_) => Listener::Owner,
        None => Listener::Attached(agent.backlog_bytes_max),
    };
    if let Some((pieces, mut cut)) = session.listen(listener) {
        let agent = agent.clone();
        tepui_spawn::spawn(async move {
            // Wait for the program to exit, too. Its output closes a moment earlier, and killing
            // the container at that point would lose the exit status.
            let ended = async {
                if let Some(name) = &own {
                    // Ignore an error from the wait, because the container may already have been
                    // removed.
                    let _ = agent.nested.wait(name).await;
                }
            };
            let codec = media.answer;
            let interval = agent.heartbeat;
            let is_cut = tokio::select! {
                () = forward(pieces, sender, codec, interval, ended) => cut.has_happened(),
                () = cut.happens() => true,
            };
            if is_cut {
                // Close the connection. The client was cut off for reading too slowly, so it may
                // never read the output that is already queued.
                hangup.now();
            }
            if let Some(name) = own {
                // Ignore the result: the container may already have exited, and then the kill has
                // no effect.
                let _ = agent.nested.kill(&name, 9);
            }
        });
    }
    let mut response = Response::new(Body::new(Records::new(records)));
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static(media.answer_type()),
    );
    if media.answer_streams {
        let kind = HeaderValue::from_static(media.answer.media_type());
        headers.insert("Message-Content-Type", kind);
    }
    response
}

/// Sends the output and heartbeats until the output is over and `ended` resolves, or until the
/// client has left.
async fn forward(
    pieces: Pieces,
    sender: mpsc::Sender<Bytes>,
    codec: Codec,
    interval: Duration,
    ended: impl Future<Output = ()>,
) {
    let mut heartbeat = tokio::time::interval(interval);
    heartbeat.tick().await;
    let mut ended = pin!(ended);
    let mut pieces = Some(pieces);
    loop {
        let message = tokio::select! {
            () = sender.closed() => return,
            _ = heartbeat.tick() => still_there(interval),
            piece = next(&mut pieces) => match piece {
                Some(piece) => said(&piece),
                None => {
                    pieces = None;
                    continue;
                }
            },
            () = &mut ended, if pieces.is_none() => return,
        };
        let record = recordio::encode(&codec.encode(&message));
        if sender.send(record.into()).await.is_err() {
            return;
        }
    }
}

async fn next(pieces: &mut Option<Pieces>) -> Option<Piece> {
    match pieces {
        Some(pieces) => pieces.next().await,
        None => std::future::pending().await,
    }
}

fn said((output, bytes): &Piece) -> ProcessIo {
    let kind = match output {
        Output::Stdout => data::Type::Stdout,
        Output::Stderr => data::Type::Stderr,
    };
    ProcessIo {
        r#type: Some(process_io::Type::Data),
        data: Some(process_io::Data {
            r#type: Some(kind),
            data: Some(bytes.to_vec()),
        }),
        ..ProcessIo::default()
    }
}

/// The heartbeat of an output stream, which keeps the connection open while the container writes
/// nothing.
fn still_there(interval: Duration) -> ProcessIo {
    let nanoseconds = i64::try_from(interval.as_nanos()).ok();
    ProcessIo {
        r#type: Some(process_io::Type::Control),
        control: Some(process_io::Control {
            r#type: Some(control::Type::Heartbeat),
            heartbeat: Some(control::Heartbeat {
                interval: Some(v1::DurationInfo { nanoseconds }),
            }),
            ..process_io::Control::default()
        }),
        ..ProcessIo::default()
    }
}
