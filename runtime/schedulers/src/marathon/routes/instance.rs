//! `/v2/info` and `/v2/leader`.

use super::Api;
use super::call::{Answer, Call, json};
use crate::instance::Unavailable;
use crate::marathon::error::Error;
use crate::marathon::write::{self, Object};
use axum::http::StatusCode;

/// The Marathon version that the API reports. Clients use it to choose their request formats.
const MARATHON_VERSION: &str = "1.4.13";

pub fn leader(api: &Api) -> Answer {
    let leader = api
        .instance
        .leader()
        .ok_or_else(|| Error::not_found("There is no leader"))?;
    Ok(json(write::object(|json| json.put("leader", leader))))
}

/// Reports whether this instance is the leader, for load balancers that route requests only to the
/// leader.
pub fn leads(api: &Api) -> Answer {
    if api.instance.leads() {
        leader(api)
    } else {
        Err(Error::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "This instance is not the leader.",
        ))
    }
}

pub async fn abdicate(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    if call
        .query
        .text("backup")
        .or(call.query.text("restore"))
        .is_some()
    {
        let message = "The state is in the masters' log: back up their work directory. To copy \
                       the definitions, save GET /v2/groups and pass it to `tepui import`.";
        return Err(Error::bad_request(message));
    }
    call.api.instance.abdicate().await?;
    Ok(json(write::object(|json| {
        json.put("message", "Leadership abdicated");
    })))
}

/// Handles `/v2/info`. Do not add keys: marathon-python accepts only a fixed list of keys in each
/// section.
pub async fn info(call: &Call) -> Answer {
    let api = &*call.api;
    let leader = api.instance.leader().ok_or(Unavailable::NotLeading)?;
    let mut callbacks = call.read(|services, _| services.callbacks()).await?;
    // Show callback URLs only to administrators, because a URL may contain a password.
    callbacks.retain(|_| call.caller.rights().is_admin());
    let (host, port) = api.instance.address().rsplit_once(':').unwrap_or_default();
    Ok(json(write::object(|json| {
        json.put("name", "marathon");
        json.put("version", MARATHON_VERSION);
        json.put("buildref", concat!("tepui-", env!("CARGO_PKG_VERSION")));
        json.put("elected", api.instance.leads());
        json.put("leader", leader);
        json.put("frameworkId", api.instance.status().framework_id);
        json.object("marathon_config", |json| config(json, api, host));
        json.object("zookeeper_config", |json| {
            json.null("zk");
            json.put("zk_max_versions", api.settings.config.versions_max);
        });
        json.object("http_config", |json| {
            json.put("http_port", port.parse::<u16>().ok());
            json.null("https_port");
        });
        json.object("event_subscriber", |json| {
            json.put("type", "http_callback");
            json.put("http_endpoints", callbacks);
        });
    })))
}

fn config(json: &mut Object<'_>, api: &Api, host: &str) {
    let settings = &api.settings;
    let config = &api.settings.config;
    json.put("master", &settings.master);
    json.put("failover_timeout", settings.failover_timeout.as_secs());
    json.put("framework_name", &settings.framework_name);
    json.put("ha", true);
    json.put("checkpoint", true);
    json.put("local_port_min", config.service_ports.start());
    json.put("local_port_max", config.service_ports.end());
    json.put("executor", "//cmd");
    json.put("hostname", host);
    json.put("webui_url", &settings.webui_url);
    json.put(
        "mesos_role",
        if config.role.is_any() {
            None
        } else {
            Some(config.role.as_str())
        },
    );
    json.put("mesos_user", &settings.user);
    json.put("task_launch_timeout", config.launch_timeout.as_millis());
    let master = api.instance.status().master;
    json.put(
        "mesos_leader_ui_url",
        master.map(|master| format!("{}://{master}/", tepui_http::secure::scheme())),
    );
    json.put("features", ["gpu_resources", "task_killing"]);
}
