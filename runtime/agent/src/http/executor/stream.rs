//! An executor's stream of events: one record for each event, one chunk for each record.

use crate::container::secrets;
use axum::body::{Body, Bytes};
use axum::http::{StatusCode, header};
use axum::response::Response;
use std::time::Duration;
use tepui_core::message::executor::Event;
use tepui_mesos::convert::executor::event_to_v1;
use tepui_mesos::media::Codec;
use tepui_mesos::recordio;
use tepui_mesos::v1;
use tepui_process::http::records::Records;
use tepui_process::net::connection::Requests;
use tokio::sync::mpsc;

/// The maximum number of encoded records that are queued for the connection. Further events stay
/// queued in their unencoded form, which is smaller.
const RECORDS_MAX: usize = 64;

/// Creates the bounded channel that carries encoded records to the body of a streaming response.
pub(crate) fn channel() -> (mpsc::Sender<Bytes>, mpsc::Receiver<Bytes>) {
    mpsc::channel(RECORDS_MAX)
}

/// A streaming response, and the sender for its records.
pub(super) fn open(codec: Codec) -> (Response, mpsc::Sender<Bytes>) {
    let (sender, records) = channel();
    let mut response = Response::new(Body::new(Records::new(records)));
    *response.status_mut() = StatusCode::OK;
    let kind = header::HeaderValue::from_static(codec.media_type());
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    (response, sender)
}

/// Sends the agent's events until either side ends the stream.
pub(super) async fn run(
    requests: Requests<Event>,
    outgoing: mpsc::Sender<Bytes>,
    codec: Codec,
    interval: Duration,
) {
    let Requests { mut queue, kill } = requests;
    let mut heartbeat = tokio::time::interval(interval);
    heartbeat.tick().await;
    tokio::pin!(kill);
    let mut killable = true;
    loop {
        let event = tokio::select! {
            biased;
            told = &mut kill, if killable => match told {
                Ok(()) => return,
                // The agent closed the stream. Events that are already in the queue are still sent.
                Err(_) => { killable = false; continue }
            },
            () = outgoing.closed() => return,
            event = queue.recv() => match event {
                Some(event) => {
                    let mut event = event_to_v1(&event);
                    secrets::reveal_event(&mut event);
                    event
                }
                None => return,
            },
            _ = heartbeat.tick() => heartbeat_event(),
        };
        let record = recordio::encode(&codec.encode(&event));
        tokio::select! {
            sent = outgoing.send(record.into()) => if sent.is_err() { return },
            Ok(()) = &mut kill, if killable => return,
        }
    }
}

fn heartbeat_event() -> v1::executor::Event {
    v1::executor::Event {
        r#type: Some(v1::executor::event::Type::Heartbeat),
        ..v1::executor::Event::default()
    }
}
