//! `tepui metrics` and `tepui api`: raw access to a master's Mesos API.

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::files::copy;
use crate::session::Session;
use crate::text::{json_line, plain};
use crate::world::{Reply, Request};
use clap::Args;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tepui_api::view::Masters;

const METRICS: &str = "/metrics/snapshot";

/// Flags of `tepui metrics`.
#[derive(Clone, Debug, Default, Args)]
pub struct Metrics {
    /// A metric's Mesos name, such as master/tasks_running, to print only its value. Part of a name
    /// lists all matches.
    name: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui api`.
#[derive(Clone, Debug, Default, Args)]
pub struct Api {
    /// A call of Mesos' operator API, such as GET_AGENTS, or a path, such as
    /// /tepui/v1/tasks?q=cart.
    #[arg(value_name = "CALL|PATH")]
    what: String,
    /// JSON to send: the call's fields, or the body of a POST.
    #[arg(short, long, value_name = "JSON")]
    data: Option<String>,
    #[command(flatten)]
    pub to: To,
}

pub fn metrics(session: &mut Session<'_, '_>, flags: &Metrics) -> Result<(), Failure> {
    let request = Request::new(METRICS, None, Some(Duration::from_secs(30)));
    // Query the leader if possible. Only its metrics count agents and tasks, while the other
    // masters report just their own metrics.
    let asked = session.target.masters.clone();
    match session.view::<Masters>("masters") {
        Ok(masters) => {
            if let Some(leader) = masters.items.iter().find(|row| row.master.leads) {
                session.target.masters = leader.master.address.to_string();
            }
        }
        Err(failure) if failure.code == code::NO_MASTER => return Err(failure),
        // Ignore other errors: the caller may be allowed to read metrics but not to list the
        // masters.
        Err(_) => {}
    }
    let body = match session.open(&request) {
        Err(failure) if failure.code == code::NO_MASTER => {
            // The leader's address may be reachable only from masters and agents, so fall back to
            // the address that the user gave.
            session.target.masters = asked;
            session.open(&request)?
        }
        answer => answer?,
    };
    let metrics: Map<String, Value> = serde_json::from_reader(body)
        .map_err(|error| Failure::new(code::FAILED, format!("{METRICS} is not valid: {error}")))?;
    let wanted = flags.name.as_deref().unwrap_or_default();
    if let (Some(value), false) = (metrics.get(wanted), flags.json) {
        return session.say(format_args!("{}", number(value)));
    }
    let found: Vec<_> = metrics
        .iter()
        .filter(|(name, _)| name.contains(wanted))
        .collect();
    if found.is_empty() && !wanted.is_empty() {
        let text = format!(
            "no metric has {} in its name: see `tepui metrics`",
            plain(wanted)
        );
        return Err(Failure::missing(text));
    }
    for (name, value) in found {
        if flags.json {
            let line = json!({ "name": name, "value": value }).to_string();
            session.say(format_args!("{}", json_line(&line)))?;
        } else {
            session.say(format_args!("{} {}", plain(name), number(value)))?;
        }
    }
    Ok(())
}

/// A number without `.0` at its end.
fn number(value: &Value) -> String {
    value
        .as_f64()
        .map_or_else(|| value.to_string(), |value| value.to_string())
}

pub fn api(session: &mut Session<'_, '_>, flags: &Api) -> Result<(), Failure> {
    let call;
    let (path, body) = if flags.what.starts_with('/') {
        (&*flags.what, flags.data.as_deref())
    } else {
        let fields = flags.data.as_deref().unwrap_or("{}");
        let fields: Map<String, Value> = serde_json::from_str(fields)
            .map_err(|error| Failure::usage(format!("--data is not a JSON object: {error}")))?;
        let mut fields = fields;
        fields.insert("type".to_string(), flags.what.to_uppercase().into());
        call = Value::Object(fields).to_string();
        ("/api/v1", Some(&*call))
    };
    // Some calls, such as SUBSCRIBE, return an endless stream.
    let Reply { status, body } = session.send(&Request::new(path, body, None))?;
    copy(session, body, false)?;
    if (200..300).contains(&status) {
        return Ok(());
    }
    let text = format!("{} returned {status}", session.target.masters);
    Err(Failure::new(
        if status == 403 {
            code::REFUSED
        } else {
            code::FAILED
        },
        text,
    ))
}
