//! The event stream that one subscriber of the operator API receives: first the cluster's state,
//! then events and heartbeats.

use super::document::Document;
use super::events::{Listener, RECORDS_MAX, record};
use super::lists;
use crate::http::leader::to_leader;
use crate::http::master::{MasterHttp, Taken};
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper::body::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tepui_mesos::media::Codec;
use tepui_mesos::recordio;
use tepui_mesos::v1::master::{Event, event};
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::records::Records;
use tepui_process::http::reply::text;
use tokio::sync::{Notify, mpsc};

/// The interval of the heartbeats, as in Mesos.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// How many event records may be buffered for sending to a subscriber, in addition to those in that
/// subscriber's `Listener` queue.
const UNDER_WAY_MAX: usize = 4;

/// Handles `SUBSCRIBE`.
pub async fn subscribe(master: &MasterHttp, head: &Parts, codec: Codec) -> Response {
    let path = super::path_and_query(head);
    let Some(slot) = master.events.slot() else {
        let why = "Too many clients are subscribed to the events of this master";
        return text(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let (records, queue) = mpsc::channel(RECORDS_MAX);
    let cut = Arc::new(Notify::new());
    let caller = Caller::in_head(head);
    let listener = Listener {
        limited: (!caller.sees_all()).then(|| Arc::clone(&caller.identity().rights)),
        codec,
        records,
        cut: Arc::clone(&cut),
    };
    let events = master.events.clone();
    let joined = master.node.inspect(move |node| {
        let taken = Taken::of(node)?;
        events.join(listener);
        Some(taken)
    });
    let taken = match joined.await {
        None => return ending(),
        Some(None) => return to_leader(None, path),
        Some(Some(taken)) => taken,
    };
    let (out, body) = mpsc::channel(UNDER_WAY_MAX);
    let hangup = head.extensions.get::<Hangup>().cloned();
    tepui_spawn::spawn(async move {
        let _place = slot;
        tokio::select! {
            () = feed(taken, caller, codec, queue, out) => {}
            // Do not wait for a client that does not read: close its connection.
            () = cut.notified() => {
                if let Some(hangup) = hangup {
                    hangup.now();
                }
            }
        }
    });
    let headers = [(header::CONTENT_TYPE, codec.media_type())];
    (headers, Body::new(Records::new(body))).into_response()
}

/// The first event, which contains the cluster's whole state.
fn subscribed(taken: Taken, caller: &Caller, codec: Codec) -> Bytes {
    let cluster = taken.sums(caller);
    let kind = event::Type::Subscribed;
    let event = Document::write(codec, |document| {
        document.enumeration(("type", 1), (kind.name(), kind as i32));
        document.part(("subscribed", 2), |part| {
            part.part(("get_state", 1), |state| lists::state(&cluster, state));
            part.double(("heartbeat_interval_seconds", 2), HEARTBEAT.as_secs_f64());
        });
    });
    Bytes::from(recordio::encode(&event))
}

fn heartbeat(codec: Codec) -> Bytes {
    let event = Event {
        r#type: Some(event::Type::Heartbeat),
        ..Event::default()
    };
    record(codec, &event)
}

/// Sends records to a listener until it disconnects or its queue is closed.
async fn feed(
    taken: Taken,
    caller: Caller,
    codec: Codec,
    mut queue: mpsc::Receiver<Bytes>,
    out: mpsc::Sender<Bytes>,
) {
    let first = tepui_spawn::spawn_blocking(move || subscribed(taken, &caller, codec)).await;
    let Ok(first) = first else { return };
    if out.send(first).await.is_err() || out.send(heartbeat(codec)).await.is_err() {
        return;
    }
    let mut beats = tokio::time::interval_at(tokio::time::Instant::now() + HEARTBEAT, HEARTBEAT);
    beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let record = tokio::select! {
            record = queue.recv() => match record {
                Some(record) => record,
                None => return,
            },
            _ = beats.tick() => heartbeat(codec),
            () = out.closed() => return,
        };
        if out.send(record).await.is_err() {
            return;
        }
    }
}
