//! Converts frameworks and their offers to the web UI's model.

use super::{Interner, amounts, moment, of_quantities, short};
use std::sync::Arc;
use tepui_api::ASKS_FOR_LABEL;
use tepui_api::model::{self, Cluster, Framework, FrameworkState, OfferHistory, PastOffer};
use tepui_api::schedulers::Api;
use tepui_api::time::{Moment, SECOND, span};
use tepui_core::model::{FrameworkInfo, Offer};
use tepui_core::time::Wall;
use tepui_core_master::leading::{FrameworkPart, OfferMemory, OfferOutcome};
use tepui_mesos::convert::framework::{capabilities_to_v1, to_v1};

/// Converts a framework to the web UI's model, without its offers. If the framework is a replicated
/// scheduler, `stored` is the name under which the masters store its state.
pub fn framework(part: &FrameworkPart, stored: Option<&str>, strings: &mut Interner) -> Framework {
    let (state, since) = match part.disconnected_at {
        _ if part.recovered => (FrameworkState::Recovered, part.registered_at),
        Some(at) if !part.connected => (FrameworkState::Away, at),
        _ => (FrameworkState::Connected, part.subscribed_at),
    };
    let timeout = u64::try_from(part.info.failover_timeout.as_millis()).unwrap_or(u64::MAX);
    let suppressed = part
        .suppressed
        .iter()
        .map(|role| strings.share(role.as_str()))
        .collect();
    Framework {
        api: stored.and_then(|stored| Api::of_stored(stored, &part.info.name)),
        suppressed,
        state,
        since: moment(since),
        registered_at: moment(part.registered_at),
        ends_at: (state != FrameworkState::Connected)
            .then(|| Moment(moment(since).0.saturating_add(timeout))),
        ..framework_alone(&part.info, strings)
    }
}

/// A framework's recent offers, and their outcomes.
pub fn offers(memory: &OfferMemory, cluster: &Cluster, strings: &mut Interner) -> OfferHistory {
    let newest = memory.recent().map(|past| {
        let agent_id = strings.share(past.agent_id.as_str());
        let outcome = match past.outcome {
            OfferOutcome::Open => "not answered yet".to_owned(),
            OfferOutcome::Used { tasks: 1 } => "used for a task".to_owned(),
            OfferOutcome::Used { tasks } => format!("used for {tasks} tasks"),
            OfferOutcome::Declined { refuse_s } => {
                format!("refused for {}", span(u64::from(refuse_s) * SECOND))
            }
            OfferOutcome::Rescinded => "rescinded".to_owned(),
            OfferOutcome::Expired => "not answered in time".to_owned(),
            OfferOutcome::Disconnected => "its scheduler went away".to_owned(),
        };
        PastOffer {
            at: moment(past.at),
            hostname: Arc::clone(cluster.hostname(&agent_id)),
            agent_id,
            role: strings.share(past.role.as_str()),
            resources: of_quantities(&past.amounts()),
            outcome: strings.share(&outcome),
        }
    });
    let mut outcomes = memory.recent().rev().map(|past| past.outcome);
    let last_outcome = outcomes.find(|outcome| *outcome != OfferOutcome::Open);
    OfferHistory {
        is_timing_out: last_outcome == Some(OfferOutcome::Expired),
        last_offered_at: memory.last_at.map(moment),
        used: memory.used,
        refused: memory.declined,
        newest: newest.collect(),
    }
}

/// Converts a framework that has terminated to the web UI's model. `times` holds when it registered
/// and when it terminated.
pub fn ended_framework(
    info: &FrameworkInfo,
    times: [Wall; 2],
    strings: &mut Interner,
) -> Framework {
    let [registered_at, ended_at] = times.map(moment);
    Framework {
        state: FrameworkState::Ended,
        since: ended_at,
        registered_at,
        ..framework_alone(info, strings)
    }
}

fn framework_alone(info: &FrameworkInfo, strings: &mut Interner) -> Framework {
    let roles = info
        .roles
        .iter()
        .map(|role| strings.share(role.as_str()))
        .collect();
    let capabilities = capabilities_to_v1(info.capabilities);
    let names = capabilities
        .iter()
        .filter_map(|one| Some(one.r#type?.name()));
    let capabilities = names.map(|name| strings.share(name)).collect();
    Framework {
        id: strings.share(info.id.as_ref().map_or("", |id| id.as_str())),
        name: strings.share(short(&info.name)),
        user: strings.share(short(&info.user)),
        principal: strings.share(short(info.principal.as_deref().unwrap_or_default())),
        hostname: strings.share(short(&info.hostname)),
        webui_url: strings.share(short(info.webui_url.as_deref().unwrap_or_default())),
        asks_for: strings.share(short(&label(info, ASKS_FOR_LABEL).unwrap_or_default())),
        api: None,
        is_exposed: label(info, tepui_process::cli::exposure::LABEL).is_some(),
        roles,
        suppressed: Arc::default(),
        capabilities,
        state: FrameworkState::Connected,
        since: Moment(0),
        registered_at: Moment(0),
        ends_at: None,
        offers: OfferHistory::default(),
    }
}

fn label(info: &FrameworkInfo, key: &str) -> Option<String> {
    let mut labels = to_v1(info).labels?.labels.into_iter();
    let label = labels.find(|label| label.key.as_deref() == Some(key));
    label?.value
}

/// An offer that a framework has not answered. `since` is when it was made.
pub fn offer(offer: &Offer, since: Moment, strings: &mut Interner) -> model::Offer {
    model::Offer {
        id: Arc::from(offer.id.as_str()),
        framework_id: strings.share(offer.framework_id.as_str()),
        agent_id: strings.share(offer.agent_id.as_str()),
        role: strings.share(offer.role.as_str()),
        resources: amounts(&offer.resources),
        since,
    }
}
