//! The event stream that tells open pages what to reload.

use super::mirror::{Mirror, Update};
use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use std::time::Duration;
use tepui_process::http::records::Records;
use tokio::sync::mpsc;

/// How often an idle stream sends a keepalive.
const ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// How many records may be queued for a client. Later changes are merged, so a short queue is
/// enough.
const WAITING_MAX: usize = 2;

/// Responds with an event stream that notifies the web UI of all future changes to the cluster. A
/// client detects from the event ID that it has missed a change, and then reloads its page.
pub fn answer(mirror: &Mirror) -> Response {
    let (records, body) = mpsc::channel(WAITING_MAX);
    tepui_spawn::spawn(feed(mirror.clone(), records));
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, Body::new(Records::new(body))).into_response()
}

async fn feed(mirror: Mirror, records: mpsc::Sender<Bytes>) {
    let mut updates = mirror.updates();
    let mut told = updates.borrow_and_update().clone();
    let mut text = format!("retry: 1000\nid: {}\ndata: {{}}\n\n", told.at);
    loop {
        if records.send(Bytes::from(text)).await.is_err() {
            return;
        }
        // Mark the mirror of the leader's state as in use, so that it is not discarded while a
        // browser has this page open.
        mirror.use_now();
        let changed = tokio::select! {
            changed = tokio::time::timeout(ALIVE_INTERVAL, updates.changed()) => changed,
            () = records.closed() => return,
        };
        text = match changed {
            Err(_) => String::from(": alive\n\n"),
            Ok(Err(_)) => return,
            Ok(Ok(())) => {
                let now = updates.borrow_and_update().clone();
                let text = record(&told, &now);
                if now.at.is_empty() {
                    // This master no longer leads. The client will reconnect and reach the next
                    // leader.
                    let _ = records.send(Bytes::from(text)).await;
                    return;
                }
                told = now;
                text
            }
        };
    }
}

fn record(before: &Update, now: &Update) -> String {
    let epoch = |update: &Update| update.at.split(':').next().unwrap_or_default().to_owned();
    if epoch(before) != epoch(now) {
        return format!("event: reset\nid: {}\ndata: {{}}\n\n", now.at);
    }
    format!(
        "id: {}\ndata: {{\"tasks\":{},\"agents\":{},\"frameworks\":{},\"others\":{}}}\n\n",
        now.at,
        now.tasks - before.tasks,
        now.agents - before.agents,
        now.frameworks - before.frameworks,
        now.others - before.others,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_new_copy_resets_the_pages() {
        let update = |at: &str, tasks| Update {
            at: Arc::from(at),
            tasks,
            ..Update::default()
        };
        let text = record(&update("7:1", 5), &update("7:2", 8));
        assert!(text.contains("\"tasks\":3,"), "{text}");
        assert!(record(&update("7:2", 8), &update("8:1", 0)).contains("event: reset"));
    }
}
