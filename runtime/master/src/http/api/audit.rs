//! Records in the timeline who changed what, whether through the web UI, a command or Mesos' API.

use super::Mirror;
use axum::extract::ConnectInfo;
use axum::http::HeaderName;
use axum::http::request::Parts;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tepui_api::model::{Event, EventKind};
use tepui_api::rights::Caller;
use tepui_core::message::operator::{Amount, QuotaConfig, Request};
use tepui_core::model::MachineId;
use tepui_http::secure::Name;
use tepui_process::access;
use tepui_process::http::client::USER;

/// Marks a request that a follower forwarded to the leader. Its value is the client's address.
pub(super) const PASSED_ON: HeaderName = HeaderName::from_static("x-tepui-passed-on");

/// The maximum length of a user name that is recorded in the timeline, in characters. Longer names
/// are truncated.
const NAME_CHARS_MAX: usize = 64;

/// The maximum number of objects that a sentence lists for one request.
const NAMED_MAX: usize = 5;

/// Whether the client that originally sent this request is authenticated. A request that a master
/// has passed on with its own certificate, for an unauthenticated client, does not count.
pub(super) fn is_authenticated(head: &Parts) -> bool {
    let caller = access::Caller::in_head(head);
    // While a cluster is being secured, a master forwards unauthenticated clients' requests with
    // its own certificate.
    let is_master = matches!(caller.node(), Some(Name::Master { .. }));
    !(caller.is_open() || is_master && head.headers.contains_key(PASSED_ON))
}

/// The name and address of the client that sent a request. In an insecure cluster, a client can
/// claim any name and address.
#[must_use]
pub fn caller(head: &Parts) -> Caller {
    if is_authenticated(head) {
        let proven = access::Caller::in_head(head);
        return Caller {
            name: proven.name().map(str::to_owned),
            address: proven.address().to_string(),
        };
    }
    let text = |name: &HeaderName| head.headers.get(name)?.to_str().ok();
    let behind = text(&PASSED_ON).and_then(|address| address.parse::<IpAddr>().ok());
    let peer = head.extensions.get::<ConnectInfo<SocketAddr>>();
    let address = behind.or(peer.map(|peer| peer.ip().to_canonical()));
    Caller {
        name: text(&USER).map(|name| name.chars().take(NAME_CHARS_MAX).collect()),
        address: address.map(|ip| ip.to_string()).unwrap_or_default(),
    }
}

/// Adds a completed change to the timeline.
pub fn record(mirror: &Mirror, caller: &Caller, done: &str) {
    let by = match &caller.name {
        Some(name) => format!("{name}@{}", caller.address),
        None => caller.address.clone(),
    };
    mirror.timeline().add(Event {
        by: (!by.is_empty()).then(|| Arc::from(by)),
        ..Event::new(super::now(), EventKind::Operator, done)
    });
}

/// Summarizes several successful requests in a few sentences.
pub(super) fn summary(requests: &[Request]) -> String {
    listed(requests.iter().map(describe), " ")
}

/// Describes a successful request in one sentence.
#[must_use]
pub fn describe(request: &Request) -> String {
    match request {
        Request::UpdateQuota { configs, .. } => listed(configs.iter().map(quota), " "),
        Request::SetQuota {
            role, guarantee, ..
        } => {
            let guarantee = amounts(guarantee);
            format!("Set the quota of role {role}: at least {guarantee}.")
        }
        Request::RemoveQuota { role, .. } => format!("Removed the quota of role {role}."),
        Request::SetPreemptible { role, preemptible } => match preemptible {
            true => format!("Marked role {role} as preemptible."),
            false => format!("Removed the mark preemptible from role {role}."),
        },
        Request::UpdateWeights { weights } => {
            let each = weights
                .iter()
                .map(|one| format!("role {} to {}", one.role, one.weight));
            format!("Changed the weight of {}.", listed(each, ", "))
        }
        Request::UpdateMaintenanceSchedule { .. } => {
            String::from("Changed the maintenance schedule.")
        }
        Request::StartMaintenance { machines } => format!("Took down {}.", named(machines)),
        Request::StopMaintenance { machines } => format!("Brought up {}.", named(machines)),
        Request::MarkAgentGone { agent_id } => format!("Marked agent {agent_id} as gone."),
        Request::DrainAgent { agent_id, .. } => format!("Drains agent {agent_id}."),
        Request::DeactivateAgent { agent_id } => format!("Deactivated agent {agent_id}."),
        Request::ReactivateAgent { agent_id } => format!("Reactivated agent {agent_id}."),
        Request::Teardown { framework_id } => format!("Ended framework {framework_id}."),
        Request::StartProcedure { start, .. } => format!("Started operation {}.", start.id),
        Request::CancelProcedure { id, .. } => format!("Cancelled operation {id}."),
        Request::ChangeAccess(_) => String::from("Changed who has access."),
        Request::RemoveScheduler { name, .. } => format!("Deleted the state of scheduler {name}."),
        Request::Operate {
            agent_id,
            operation,
        } => {
            let operation: &str = operation.into();
            format!("Requested {operation} on agent {agent_id}.")
        }
        Request::KillTask { task_id, .. } => format!("Kills task {task_id}."),
        Request::RescindOffers { framework_id, .. } => {
            format!("Rescinded the offers of framework {framework_id}.")
        }
        Request::ForgetFilters { framework_id, .. } => {
            format!("Removed the filters of framework {framework_id}.")
        }
    }
}

fn quota(config: &QuotaConfig) -> String {
    let parts = [
        ("at least", &config.guarantees),
        ("at most", &config.limits),
    ];
    let parts = parts
        .into_iter()
        .filter(|(_, set)| !set.is_empty())
        .map(|(what, set)| format!("{what} {}", amounts(set)));
    match (&config.role, listed(parts, ", ")) {
        (role, parts) if parts.is_empty() => format!("Removed the quota of role {role}."),
        (role, parts) => format!("Set the quota of role {role}: {parts}."),
    }
}

fn amounts(amounts: &[Amount]) -> String {
    let each = amounts.iter();
    listed(each.map(|one| format!("{}={}", one.name, one.value)), ",")
}

fn named(machines: &[MachineId]) -> String {
    let each = machines.iter().map(|one| match one.hostname.is_empty() {
        true => format!("machine {}", one.ip),
        false => format!("machine {}", one.hostname),
    });
    listed(each, ", ")
}

fn listed(mut all: impl Iterator<Item = String>, between: &str) -> String {
    let first: Vec<String> = all.by_ref().take(NAMED_MAX).collect();
    match all.count() {
        0 => first.join(between),
        more => format!("{} and {more} more", first.join(between)),
    }
}
