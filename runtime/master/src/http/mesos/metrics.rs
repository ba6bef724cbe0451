//! `/metrics/snapshot`, with Mesos' names.

mod claims;
mod leader;
mod placement;

use crate::http::master::MasterHttp;
use crate::http::{api, visible};
use axum::extract::State;
use axum::response::Response;
use claims::ClaimMetrics;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::SystemTime;
use tepui_core::access::{Action, Object, Verb};
use tepui_core::allocator::Figures;
use tepui_core::ids::AgentId;
use tepui_core::model::{Offer, OperationState, Quota, TaskState};
use tepui_core::placement::Mix;
use tepui_core::resources::Role;
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::{AgentPart, FrameworkFigures, Leading, Summary};
use tepui_core_master::log::Status;
use tepui_core_master::registry::Registrar;
use tepui_process::access::Caller;
use tepui_process::histogram::OF_MASTER;
use tepui_process::http::metrics::{amount, of_host};
use tepui_process::http::reply::{Parameters, json};
use tepui_process::http::{ending, prometheus};

/// The path by which Mesos' ACLs refer to the metrics, in any format.
pub const METRICS: &str = "/metrics/snapshot";

/// Handles `/metrics/snapshot`.
pub async fn snapshot(
    State(master): State<MasterHttp>,
    caller: Caller,
    asked: Parameters,
) -> Response {
    if let Some(refused) = tepui_process::http::reply::bad_timeout(&asked) {
        return refused;
    }
    match all(&master, &caller).await {
        Some(metrics) => json(&metrics, asked.jsonp()),
        None => ending(),
    }
}

/// Handles `/metrics`.
pub async fn for_prometheus(State(master): State<MasterHttp>, caller: Caller) -> Response {
    match all(&master, &caller).await {
        Some(metrics) => {
            prometheus::answer(&metrics, &OF_MASTER, &api::problems::metrics(&master).await)
        }
        None => ending(),
    }
}

/// How many agents are read in one batch. The node handles no inputs during a batch, so reading all
/// agents at once would stall the leader of a large cluster on every scrape.
const AGENTS_AT_ONCE: usize = 1_024;

/// The node's figures from which the metrics are computed.
#[derive(Default)]
struct NodeMetrics {
    elected: bool,
    summary: Summary,
    frameworks_connected: usize,
    agents: Vec<KnownAgent>,
    applied: u64,
    leader: u32,
    recovered: bool,
    ensemble_size: usize,
    registry_version: u64,
    /// The size of the encoded registry. It is computed again only after the registry changed.
    registry_bytes: usize,
    operations_queued: usize,
    removals_waiting: usize,
    quotas: BTreeMap<Role, Quota>,
    allocator: Figures,
    frameworks: Vec<FrameworkFigures>,
    operations: BTreeMap<(&'static str, OperationState), usize>,
    mix: Mix,
    claims: ClaimMetrics,
}

/// A registered agent and its offers, both at the same moment.
struct KnownAgent {
    agent: AgentPart,
    /// Whether the agent is connected, and no operator has drained or deactivated it.
    is_active: bool,
    offers: Vec<Arc<Offer>>,
}

/// Calls `add` until all agents are handled. Each call handles the next few agents after the given
/// one, and returns the last of them, or `None` if there are no more. The node handles its inputs
/// between the calls.
async fn in_parts<T: Default + Send + 'static>(
    master: &MasterHttp,
    add: fn(&MasterNode, Option<&AgentId>, &mut T) -> Option<AgentId>,
) -> Option<T> {
    let mut sum = T::default();
    let mut last = None;
    loop {
        let part = move |node: &MasterNode| {
            let next = add(node, last.as_ref(), &mut sum);
            (sum, next)
        };
        (sum, last) = master.node.inspect(part).await?;
        if last.is_none() {
            return Some(sum);
        }
    }
}

/// The next batch of entries: those that follow the agent `after`, or the first batch if `after` is
/// `None`.
fn next<'a, V>(
    agents: &'a BTreeMap<AgentId, V>,
    after: Option<&AgentId>,
) -> impl Iterator<Item = (&'a AgentId, &'a V)> {
    let after = after.map_or(Bound::Unbounded, Bound::Excluded);
    let rest = agents.range::<AgentId, _>((after, Bound::Unbounded));
    rest.take(AGENTS_AT_ONCE)
}

fn add_agents(
    node: &MasterNode,
    after: Option<&AgentId>,
    agents: &mut Vec<KnownAgent>,
) -> Option<AgentId> {
    let leading = node.leading()?;
    let registry = node.registry();
    let mut last = None;
    // Every registered agent is also admitted in the registry, so this loop over the admitted
    // agents misses none of them.
    for (id, _) in next(registry.admitted(), after) {
        last = Some(id);
        let Some(agent) = leading.known_agent(id) else {
            continue;
        };
        agents.push(KnownAgent {
            is_active: agent.connected && !registry.operator().marks.contains_key(id),
            agent,
            offers: leading.offers_of(id),
        });
    }
    last.cloned()
}

fn see(node: &MasterNode, now: Now) -> NodeMetrics {
    let leading = node.leading();
    NodeMetrics {
        elected: leading.is_some(),
        summary: leading.map(Leading::summary).unwrap_or_default(),
        frameworks_connected: leading.map_or(0, Leading::frameworks_connected),
        agents: Vec::new(),
        applied: node.applied().0,
        leader: node.leader().map_or(0, |leader| leader.id.0),
        recovered: node.log().status() == Status::Voting,
        ensemble_size: node.log().membership().masters().len(),
        registry_version: node.registry().version(),
        registry_bytes: 0,
        operations_queued: node.registrar().map_or(0, Registrar::pending),
        removals_waiting: leading.map_or(0, Leading::removals_waiting),
        quotas: node.registry().operator().quotas.clone(),
        allocator: leading.map(Leading::allocator_figures).unwrap_or_default(),
        frameworks: leading.map(Leading::framework_figures).unwrap_or_default(),
        operations: leading.map(Leading::operation_counts).unwrap_or_default(),
        mix: leading.map_or_else(Mix::default, |leading| leading.task_mix().clone()),
        claims: leading
            .map(|leading| ClaimMetrics::read(leading, now))
            .unwrap_or_default(),
    }
}

/// The size in bytes of the encoded registry at `version`. It is computed again only after the
/// registry has changed.
async fn registry_bytes(master: &MasterHttp, version: u64) -> Option<usize> {
    if let Some(bytes) = master.registry_size.at(version) {
        return Some(bytes);
    }
    let operator = |node: &MasterNode| wire::encoded_len(node.registry().operator());
    let mut bytes = master.node.inspect(operator).await?;
    bytes += in_parts(master, |node, after, sum| {
        add_bytes(node.registry().admitted(), after, sum, |one| one.1)
    })
    .await?;
    bytes += in_parts(master, |node, after, sum| {
        add_bytes(node.registry().unreachable(), after, sum, |one| one.1)
    })
    .await?;
    bytes += in_parts(master, |node, after, sum| {
        add_bytes(node.registry().gone(), after, sum, |one| one)
    })
    .await?;
    master.registry_size.set(version, bytes);
    Some(bytes)
}

/// Adds the encoded size of the next batch of entries to `sum`. `stored` selects the part of an
/// entry that the registry stores, which need not include the key: an agent's description already
/// contains its ID.
fn add_bytes<'a, V, S: Serialize>(
    agents: &'a BTreeMap<AgentId, V>,
    after: Option<&AgentId>,
    sum: &mut usize,
    stored: fn((&'a AgentId, &'a V)) -> S,
) -> Option<AgentId> {
    let mut last = None;
    for entry in next(agents, after) {
        last = Some(entry.0);
        *sum += wire::encoded_len(&stored(entry));
    }
    last.cloned()
}

/// All metrics by name. `None` if the node has stopped.
pub async fn all(master: &MasterHttp, caller: &Caller) -> Option<BTreeMap<String, f64>> {
    let clock = master.clock;
    let see = move |node: &MasterNode| see(node, clock.now());
    let mut seen = master.node.inspect(see).await?;
    seen.agents = in_parts(master, add_agents).await?;
    let leads = |node: &MasterNode| node.leading().is_some();
    if seen.elected && !master.node.inspect(leads).await? {
        // This master lost the leadership while the agents were read, so the list is incomplete.
        // Read its state again, now as a follower.
        seen = master.node.inspect(see).await?;
    }
    seen.registry_bytes = registry_bytes(master, seen.registry_version).await?;
    let rights = caller.rights();
    // Callers with the `Metrics` permission, such as monitoring systems, see all metrics. Other
    // callers get only the metrics of objects that they may view.
    if !rights.may.contains(&Verb::Metrics) && !rights.sees_all() {
        seen.frameworks
            .retain(|one| visible::framework(rights, &one.info));
        seen.allocator
            .roles
            .retain(|one| visible::role(rights, &one.role));
        seen.quotas
            .retain(|role, _| rights.allows(Action::GetQuotas, &Object::role(role.as_str())));
    }
    let master = master.clone();
    let adding = tepui_spawn::spawn_blocking(move || {
        let mut metrics = BTreeMap::new();
        let mut add = |name: &str, value: f64| {
            metrics.insert(name.to_owned(), value);
        };
        of_master(&master, &seen, &mut add);
        of_agents(&seen, &mut add);
        of_tasks(&seen.summary, &mut add);
        of_resources(&seen, &mut add);
        leader::collect(&master, &seen, &mut add);
        placement::collect(&seen, &mut add);
        seen.claims.collect(&mut add);
        for (name, count) in master.counters.all() {
            add(name, count as f64);
        }
        for name in NEVER {
            add(name, 0.0);
        }
        of_host(&mut add);
        metrics
    });
    adding.await.ok()
}

/// Metrics of Mesos that are always 0 here. Our masters do not authenticate, and they do not limit
/// how many agents are removed after a failover. Agents report their resources only when they
/// register, and neither the allocator nor the leader has an event queue of its own.
const NEVER: [&str; 13] = [
    "allocator/event_queue_dispatches",
    "allocator/mesos/event_queue_dispatches",
    "master/event_queue_dispatches",
    "master/messages_update_slave",
    "master/http_cache_hits",
    "master/messages_authenticate",
    "master/messages_deactivate_framework",
    "master/recovery_slave_removals",
    "master/slave_removals/reason_registered",
    "master/slave_shutdowns_canceled",
    "master/slave_shutdowns_completed",
    "master/slave_shutdowns_scheduled",
    "master/frameworks_inactive",
];

fn of_master(master: &MasterHttp, seen: &NodeMetrics, add: &mut impl FnMut(&str, f64)) {
    let truth = |value: bool| f64::from(u8::from(value));
    add("master/elected", truth(seen.elected));
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0.0, |since| since.as_secs_f64());
    add(
        "master/uptime_secs",
        (now - master.about.started_at).max(0.0),
    );
    let waiting = master.node.waiting();
    let inspections = master.node.inspections();
    let messages = waiting.saturating_sub(inspections);
    add("master/event_queue_messages", messages as f64);
    add("master/event_queue_http_requests", inspections as f64);
    let listeners = master.events.listeners() as f64;
    add("master/operator_event_stream_subscribers", listeners);
    add("master/outstanding_offers", seen.summary.offers as f64);
    let all = seen.summary.frameworks;
    let connected = seen.frameworks_connected;
    add("master/frameworks_active", connected as f64);
    add("master/frameworks_connected", connected as f64);
    add("master/frameworks_disconnected", (all - connected) as f64);
    add("registrar/version", seen.registry_version as f64);
    add("registrar/registry_size_bytes", seen.registry_bytes as f64);
    add("registrar/queued_operations", seen.operations_queued as f64);
    add("registrar/log/recovered", truth(seen.recovered));
    add("registrar/log/ensemble_size", seen.ensemble_size as f64);
    add("log/applied", seen.applied as f64);
    add("log/leader", f64::from(seen.leader));
}

fn of_agents(seen: &NodeMetrics, add: &mut impl FnMut(&str, f64)) {
    let agents = seen.agents.iter();
    let all = seen.agents.len();
    let connected = agents.clone().filter(|known| known.agent.connected).count();
    let active = agents.filter(|known| known.is_active).count();
    add("master/slaves_active", active as f64);
    add("master/slaves_inactive", (all - active) as f64);
    add("master/slaves_connected", connected as f64);
    add("master/slaves_disconnected", (all - connected) as f64);
    add(
        "master/slaves_unreachable",
        seen.summary.agents_unreachable as f64,
    );
    add("master/slaves_missing", seen.summary.agents_missing as f64);
    add("master/slaves_gone", seen.summary.agents_gone as f64);
}

fn of_tasks(summary: &Summary, add: &mut impl FnMut(&str, f64)) {
    const LIVING: [TaskState; 5] = [
        TaskState::Staging,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Killing,
        TaskState::Unreachable,
    ];
    for (state, count) in TaskState::ALL.iter().zip(summary.tasks) {
        if LIVING.contains(state) {
            let name = state.name().to_lowercase().replacen("task_", "tasks_", 1);
            add(&format!("master/{name}"), count as f64);
        }
    }
}

fn of_resources(seen: &NodeMetrics, add: &mut impl FnMut(&str, f64)) {
    for name in ["cpus", "disk", "gpus", "mem"] {
        for revocable in [false, true] {
            let active = seen.agents.iter().filter(|known| known.is_active);
            let (total, free) = active.fold((0.0, 0.0), |(total, free), known| {
                let of = |resources| amount(resources, name, revocable);
                (total + of(&known.agent.total), free + of(&known.agent.free))
            });
            let offers = seen.agents.iter().flat_map(|known| &known.offers);
            let offered: f64 = offers.map(|o| amount(&o.resources, name, revocable)).sum();
            let held = if revocable {
                0.0
            } else {
                seen.claims.held(name)
            };
            // Amounts have exactly three decimals, but floating-point sums do not: round.
            let used = ((total - free - offered - held).max(0.0) * 1e3).round() / 1e3;
            let kind = if revocable { "_revocable" } else { "" };
            add(&format!("master/{name}{kind}_total"), total);
            add(&format!("master/{name}{kind}_used"), used);
            let share = if total > 0.0 { used / total } else { 0.0 };
            add(&format!("master/{name}{kind}_percent"), share);
            if !revocable && name != "gpus" {
                let at = format!("allocator/mesos/resources/{name}");
                add(&format!("{at}/total"), total);
                add(&format!("{at}/offered_or_allocated"), total - free);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_are_read_a_few_at_a_time() {
        let ids = (0..2_500).map(|n| AgentId::new(&format!("S{n}")).unwrap());
        let agents: BTreeMap<AgentId, u8> = ids.map(|id| (id, 1)).collect();
        let mut parts = Vec::new();
        let mut last = None;
        loop {
            let mut bytes = 0;
            last = add_bytes(&agents, last.as_ref(), &mut bytes, |one| one.1);
            parts.push(bytes);
            if last.is_none() {
                break;
            }
        }
        assert_eq!(parts, [1_024, 1_024, 452, 0]);
    }
}
