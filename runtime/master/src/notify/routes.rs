//! The routes of [`tepui_notify::api`]. They name no permission, so only administrators pass.

use super::{address, change, cluster_name, send_all, stored};
use crate::http::api::audit;
use crate::http::master::MasterHttp;
use crate::secrets::read;
use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::routing::{get, post};
use serde_json::json;
use std::time::Duration;
use tepui_api::problems::meanings;
use tepui_api::problems::notes::UNCHECKED;
use tepui_api::time::{Moment, span};
use tepui_core::message::operator::Refusal;
use tepui_http::notify::Note;
use tepui_http::server::Routes;
use tepui_notify::api::{self, ListedPing, ListedReceiver, Request, Settings, Tested};
use tepui_notify::{Format, Message, Notifier};
use tepui_process::access::Caller;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, json};

/// The routes that set, test and list notifications.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route(api::PATH, get(show).post(set))
        .route(api::TEST, post(test))
        .route(api::RECORD, post(record))
        .with_state(master)
}

fn settings(master: &MasterHttp, notifier: &Notifier) -> Settings {
    let host = |url: &str| {
        address(url, Format::Webhook)
            .map(|one| one.host())
            .unwrap_or_default()
    };
    let term = master.mirror.notifications().term.lock();
    let receivers = notifier.receivers.iter().map(|one| ListedReceiver {
        name: one.name.clone(),
        host: host(&one.url),
        format: one.format,
        only_critical: one.only_critical,
        delivered: one.delivered,
        failure: term.watch.failure(&one.name).map(String::from),
    });
    Settings {
        receivers: receivers.collect(),
        ping: notifier.ping.as_ref().map(|ping| ListedPing {
            host: host(&ping.url),
            every_seconds: ping.every.as_secs(),
            succeeded_at: term.ping_succeeded_at,
            failure: term.ping_failure.clone(),
        }),
        delay_seconds: notifier.delay.as_secs(),
        silences: notifier
            .silences(master.clock.now().wall)
            .cloned()
            .collect(),
        messages: notifier.messages().to_vec(),
    }
}

async fn show(State(master): State<MasterHttp>) -> Answered {
    master.elsewhere(api::PATH).map_or(Ok(()), Err)?;
    let notifier = stored(&master).map_err(IntoAnswer::into_answer)?;
    Ok(json(&settings(&master, &notifier), None))
}

/// Checks what [`Notifier::apply`] cannot, and describes the request for the timeline.
fn describe(request: &Request) -> Result<String, Refusal> {
    let host = |url: &str| {
        let invalid = |_| {
            Refusal::Invalid(String::from(
                "The address is not an http:// or https:// URL.",
            ))
        };
        address(url, Format::Webhook)
            .map(|one| one.host())
            .map_err(invalid)
    };
    let length = |seconds: u64| {
        span(u64::try_from(Duration::from_secs(seconds).as_millis()).unwrap_or(u64::MAX))
    };
    Ok(match request {
        Request::Add { name, url, .. } => {
            host(url)?;
            format!("Added the receiver {name:.64} of notifications.")
        }
        Request::Remove(name) => format!("Removed the receiver {name:.64} of notifications."),
        Request::Ping { url, .. } => {
            host(url)?;
            String::from("Set the address of the regular ping.")
        }
        Request::StopPing => String::from("Stopped the regular ping."),
        Request::Delay(seconds) => {
            format!("Set the delay of notifications to {}.", length(*seconds))
        }
        Request::Silence {
            conditions,
            seconds,
            ..
        } => {
            let exists = |id: &str| id == UNCHECKED || meanings().any(|(other, _)| other == id);
            if let Some(id) = conditions.iter().find(|id| !exists(id)) {
                let why = format!("There is no condition {id:.64}: see `tepui check --help`.");
                return Err(Refusal::Invalid(why));
            }
            format!("Silenced notifications for {}.", length(*seconds))
        }
        Request::Unsilence => String::from("Ended the silence of notifications."),
    })
}

async fn set(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let request: Request = read(&master, &head, body).await?;
    let done = describe(&request).map_err(IntoAnswer::into_answer)?;
    let now = master.clock.now();
    let changed = match &request {
        Request::Add { name, .. } | Request::Remove(name) => Some(name.clone()),
        _ => None,
    };
    let is_about_ping = matches!(request, Request::Ping { .. } | Request::StopPing);
    let apply = move |notifier: &mut Notifier| {
        let applied = notifier.apply(request, now.wall);
        applied.map_err(|error| Refusal::Invalid(error.to_string()))
    };
    let notifier = change(&master, Box::new(apply)).await;
    let notifier = notifier.map_err(IntoAnswer::into_answer)?;
    {
        let term = &mut *master.mirror.notifications().term.lock();
        if let Some(name) = changed {
            term.watch.on_sent(&name, Ok(()), now.mono);
        }
        if is_about_ping {
            term.watch.ping_at_once();
            term.ping_succeeded_at = None;
            term.ping_failure = None;
        }
    }
    caller.record(&done);
    audit::record(&master.mirror, &audit::caller(&head), &done);
    Ok(json(&settings(&master, &notifier), None))
}

/// The body is the name of one receiver, or `null` for all.
async fn test(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let name: Option<String> = read(&master, &head, body).await?;
    let mut receivers = stored(&master).map_err(IntoAnswer::into_answer)?.receivers;
    receivers.retain(|one| name.as_ref().is_none_or(|name| one.name == *name));
    let subject = format!("{}: test", cluster_name(&master));
    let text = "This address gets a message when a problem of the cluster begins or ends.";
    let note = Note {
        fields: json!({
            "cluster": master.about.cluster,
            "number": 0,
            "at": Moment::from(master.clock.now().wall).to_string(),
            "subject": subject,
            "message": text,
            "problems": [],
        }),
        subject,
        text: text.into(),
        is_urgent: false,
    };
    let results = send_all(receivers.iter().map(|one| (one, note.clone())).collect()).await;
    let tested = receivers
        .iter()
        .zip(results)
        .map(|(receiver, result)| Tested {
            name: receiver.name.clone(),
            failure: result.err(),
        });
    caller.record("Sent a test notification.");
    Ok(json(&Vec::from_iter(tested), None))
}

pub(super) async fn add_sent(master: &MasterHttp, message: Message) -> Result<Notifier, Refusal> {
    let add = |notifier: &mut Notifier| {
        notifier.add_sent_message(message);
        Ok(())
    };
    change(master, Box::new(add)).await
}

async fn record(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let message = read(&master, &head, body).await?;
    caller.audit_only_refusals();
    add_sent(&master, message)
        .await
        .map_err(IntoAnswer::into_answer)?;
    Ok(json(&(), None))
}
