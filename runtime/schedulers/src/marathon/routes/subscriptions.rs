//! Handles Marathon's event endpoints, `/v2/events` and `/v2/eventSubscriptions`.

use super::call::{Answer, Call, json};
use crate::instance::{Hangup, Unavailable};
use crate::marathon::error::Error;
use crate::marathon::events;
use crate::marathon::write::{self, Object};
use std::sync::Arc;
use tepui_apps::Request;

pub fn stream(call: &Call) -> Answer {
    let hangup = call.head.extensions.get::<Hangup>().cloned();
    let hub = call.api.events.hub();
    let stream = events::open(
        hub,
        &call.query,
        &call.caller,
        &call.client(),
        hangup.unwrap_or_default(),
    )?;
    // Check the leadership again. Streams are closed when this instance's term ends, but one opened
    // just after that would stay open and never receive an event.
    match call.api.instance.leads() {
        true => Ok(stream),
        false => Err(Unavailable::NotLeading.into()),
    }
}

pub async fn list(call: &Call) -> Answer {
    let urls = call.read(|services, _| services.callbacks()).await?;
    Ok(json(write::object(|json| json.put("callbackUrls", urls))))
}

/// Adds or removes a callback.
pub async fn change(call: &Call, adds: bool) -> Answer {
    call.refuse_dry_run()?;
    call.require_admin()?;
    let url = call
        .query
        .text("callbackUrl")
        .ok_or_else(|| Error::bad_request("The parameter 'callbackUrl' is missing."))?;
    let (kind, request) = match adds {
        true => ("subscribe_event", Request::Subscribe(url.to_owned())),
        false => ("unsubscribe_event", Request::Unsubscribe(url.to_owned())),
    };
    if adds && let Err(error) = events::address(url) {
        return Err(Error::invalid_at("/callbackUrl", error));
    }
    // Spawn a task, so that deliveries are updated even if the client disconnects.
    let api = Arc::clone(&call.api);
    let stored = tepui_spawn::spawn(async move {
        let answer = api.instance.ask(request).await;
        api.events.reload_callbacks().await;
        answer
    });
    stored.await.map_err(|_| Unavailable::Unconfirmed)???;
    // Strip the password, because the event goes to other subscribers.
    let url = tepui_http::split_login(url).0;
    let at = write::now();
    let keys = |json: &mut Object<'_>| {
        json.put("clientIp", call.client());
        json.put("callbackUrl", &url);
    };
    call.api
        .events
        .hub()
        .publish(kind, at, &|json, _| keys(json));
    Ok(json(write::object(|json| {
        json.put("eventType", kind);
        json.put("timestamp", at);
        keys(json);
    })))
}
