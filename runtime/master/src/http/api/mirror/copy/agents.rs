//! Converts agents to the web UI's model.

use super::{Interner, amounts, moment, only};
use std::net::IpAddr;
use std::sync::Arc;
use tepui_api::model::{
    Agent, AgentState, AgentWait, Amounts, Duplicate, Executor, Volume, WaitReason,
};
use tepui_api::time::Moment;
use tepui_core::model::{AgentInfo, AgentMark, DrainState};
use tepui_core::resources::{Attributes, Resources, Role, Value};
use tepui_core::time::Wall;
use tepui_core_master::leading::{self, AgentPart, Conflict, ConflictKind};
use tepui_mesos::convert::agent::MESOS_VERSION;

/// An agent that has registered with this leader. `is_down` tells whether its machine is down for
/// maintenance.
pub fn agent(
    part: &AgentPart,
    mark: Option<&AgentMark>,
    is_down: bool,
    strings: &mut Interner,
) -> Agent {
    let state = match mark {
        _ if is_down => AgentState::Down,
        _ if !part.connected || part.missed_pings > 0 => AgentState::Disconnected,
        None if part.full => AgentState::DiskFull,
        None if part.unlisted => AgentState::Unlisted,
        None => AgentState::InUse,
        Some(AgentMark { drain: None }) => AgentState::Deactivated,
        Some(AgentMark { drain: Some(drain) }) => match drain.state {
            DrainState::Draining => AgentState::Draining,
            DrainState::Drained => AgentState::Drained,
        },
    };
    let since = part
        .silent_since
        .or(part.drain_started_at)
        .or(part.reregistered_at);
    let drain = mark.and_then(|mark| mark.drain);
    let grace = drain.and_then(|drain| drain.config.max_grace_period);
    let ends_at = part.drain_started_at.zip(grace);
    let executors = part
        .executors
        .iter()
        .map(|executor| Executor {
            id: Arc::from(executor.executor_id.as_str()),
            framework_id: strings.share(executor.framework_id.as_str()),
            name: Arc::from(executor.name.as_str()),
            resources: amounts(&executor.resources),
        })
        .collect();
    Agent {
        state,
        since: moment(since.unwrap_or(part.registered_at)),
        registered_at: moment(part.registered_at),
        reregistered_at: part.reregistered_at.map(moment),
        total: amounts(&part.total),
        free: amounts(&part.free),
        pings_missed: part.missed_pings,
        reserved: reserved(&part.total, strings),
        others: others(&part.total),
        executors,
        volumes: volumes(&part.total, strings),
        drain_ends_at: ends_at.map(|(at, grace)| {
            let grace = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
            Moment(moment(at).0.saturating_add(grace))
        }),
        ..described(&part.info, strings)
    }
}

/// An agent of the registry that has not returned since the last election.
pub fn missing(info: &AgentInfo, since: Wall, strings: &mut Interner) -> Agent {
    Agent {
        state: AgentState::Missing,
        since: moment(since),
        total: amounts(&info.resources),
        ..described(info, strings)
    }
}

/// Converts an agent that was marked gone to the web UI's model, using the description that this
/// master still has of it.
pub fn gone_with_name(info: &AgentInfo, since: Wall, strings: &mut Interner) -> Agent {
    Agent {
        state: AgentState::Gone,
        ..missing(info, since, strings)
    }
}

pub fn agent_wait(wait: leading::AgentWait) -> AgentWait {
    AgentWait {
        reason: match wait.reason {
            leading::WaitReason::Election => WaitReason::Election,
            leading::WaitReason::ColdStart => WaitReason::ColdStart,
            leading::WaitReason::MassFailure => WaitReason::MassFailure,
        },
        until: moment(wait.until),
    }
}

pub fn duplicate(conflict: &Conflict) -> Duplicate {
    Duplicate {
        agent_id: Arc::from(conflict.agent_id.as_str()),
        text: conflict.to_string(),
        since: moment(conflict.since),
        accepted_with_data_of: match conflict.kind {
            ConflictKind::Unverified { used_at } => Some(moment(used_at)),
            ConflictKind::BothLive | ConflictKind::OlderCopy | ConflictKind::OriginalLeft => None,
        },
    }
}

/// An agent built only from its description, without resources.
fn described(info: &AgentInfo, strings: &mut Interner) -> Agent {
    let attributes = info
        .attributes
        .iter()
        .map(|attribute| {
            let name = &attribute.name;
            let value = attribute.value.to_string();
            (strings.share(name), strings.share(&value))
        })
        .collect();
    let domain = info.domain.clone().unwrap_or_default();
    let host = if info.ip.is_empty() {
        &info.hostname
    } else {
        &info.ip
    };
    Agent {
        id: strings.share(info.id.as_ref().map_or("", |id| id.as_str())),
        hostname: match info.hostname.parse::<IpAddr>() {
            // Add the port, to tell apart several agents on one host.
            Ok(_) => strings.share(&format!("{}:{}", info.hostname, info.port)),
            Err(_) => strings.share(&info.hostname),
        },
        address: Arc::from(format!("{host}:{}", info.port)),
        host_id: info.host,
        version: strings.share(MESOS_VERSION),
        region: strings.share(&domain.region),
        zone: strings.share(&domain.zone),
        attributes,
        state: AgentState::InUse,
        since: Moment(0),
        registered_at: Moment(0),
        reregistered_at: None,
        total: Amounts::ZERO,
        free: Amounts::ZERO,
        reserved: Arc::default(),
        others: strings.share(""),
        executors: Arc::default(),
        volumes: Arc::default(),
        pings_missed: 0,
        drain_ends_at: None,
    }
}

fn reserved(total: &Resources, strings: &mut Interner) -> Arc<[(Arc<str>, Amounts)]> {
    let mut sums: Vec<(Arc<str>, Amounts)> = Vec::new();
    for item in total.iter() {
        let Some(role) = item.kind.reserved_role().map(Role::as_str) else {
            continue;
        };
        match sums.iter_mut().find(|(known, _)| &**known == role) {
            Some((_, sum)) => *sum += only(item),
            None => sums.push((strings.share(role), only(item))),
        }
    }
    sums.into()
}

/// Formats the non-scalar resources, as in `ports:[31000-32000]`.
fn others(total: &Resources) -> Arc<str> {
    let others = total.filter(|item| !matches!(item.value, Value::Scalar(_)));
    Arc::from(others.to_string())
}

fn volumes(total: &Resources, strings: &mut Interner) -> Arc<[Volume]> {
    let volumes = total.iter().filter_map(|item| {
        let volume = item.kind.volume()?;
        let role = item.kind.reserved_role().map_or("*", Role::as_str);
        Some(Volume {
            id: Arc::from(&*volume.id),
            role: strings.share(role),
            path: Arc::from(&*volume.container_path),
            size: u64::try_from(only(item).disk / 1_000).unwrap_or(0),
        })
    });
    volumes.collect()
}

/// Builds the web UI's record of an agent that was marked gone, and of which only the ID is known.
pub fn gone(id: &str, since: Wall, strings: &mut Interner) -> Agent {
    let info = AgentInfo {
        id: None,
        hostname: String::new(),
        ip: String::new(),
        port: 0,
        resources: Resources::default(),
        attributes: Attributes::default(),
        domain: None,
        host: None,
    };
    Agent {
        id: strings.share(id),
        address: strings.share(""),
        state: AgentState::Gone,
        since: moment(since),
        ..described(&info, strings)
    }
}
