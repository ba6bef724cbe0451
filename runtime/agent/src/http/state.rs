//! An agent's legacy endpoints: state, containers, resource usage, flags, version.

use super::convert;
use super::needs::{CONTAINERS, CallNeed};
use super::visible::OF_STATE;
use super::{AgentHttp, model};
use crate::container::statistics::Detail;
use crate::node::history::{AgentHistory, ExecutorEntry};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Map, Value, json as value};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::access::{Action, Object, Rights, Verb};
use tepui_core::ids::{ContainerId, FrameworkId};
use tepui_core::resources::{Resources, Role};
use tepui_mesos::convert::agent::agent_capabilities;
use tepui_mesos::convert::ids;
use tepui_mesos::v1;
use tepui_process::access::Caller;
use tepui_process::http::process::shown_flags;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Parameters, json, text};

/// Seconds since the Unix epoch.
#[must_use]
pub fn seconds(time: SystemTime) -> f64 {
    let since = time.duration_since(UNIX_EPOCH);
    since.map_or(0.0, |since| since.as_secs_f64())
}

/// Handles `/flags`: returns the agent's flags as JSON.
pub async fn flags(State(agent): State<AgentHttp>, asked: Parameters) -> Response {
    json(
        &value!({ "flags": shown_flags(&agent.flags) }),
        asked.jsonp(),
    )
}

/// Handles the agent's `/state` endpoint.
pub async fn state(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Response {
    let seen = agent.node.inspect(|node| {
        let registered = node.registered_with().is_some();
        (registered, node.drain(), node.total().clone())
    });
    let Some((registered, drain, total)) = seen.await else {
        return tepui_process::http::ending();
    };
    let building = tepui_spawn::spawn_blocking(move || {
        let history = agent.visible(caller.rights(), OF_STATE);
        let mut state = page(&agent, &history);
        // The totals include the tasks that the caller may not view.
        let used = used(&agent.history.lock());
        state.extend(resources_of(&total, &used, &caller));
        if !caller.may(Action::ViewFlags, &Object::CLUSTER) {
            state.remove("flags");
            state.remove("log_dir");
        }
        if !registered {
            state.remove("master_hostname");
        }
        if let Some(drain) = drain {
            let config = model::message(&convert::drain_config(&drain));
            state.insert("drain_config".to_owned(), config);
            let since = value!(drain.since.0 / 1_000);
            state.insert("estimated_drain_start_time_seconds".to_owned(), since);
        }
        json(&state, asked.jsonp())
    });
    building
        .await
        .unwrap_or_else(|_| tepui_process::http::ending())
}

fn page(agent: &AgentHttp, history: &AgentHistory) -> Map<String, Value> {
    let mut page = Map::new();
    if let Value::Object(version) = tepui_process::http::version::page() {
        page.extend(version);
    }
    let mut add = |name: &str, value: Value| page.insert(name.to_owned(), value);
    add("start_time", value!(seconds(history.started_at)));
    if let Some(id) = &history.agent_id {
        add("id", value!(id.as_str()));
    }
    add("pid", value!(agent.pid()));
    if let Some(directory) = agent.log_file.as_ref().and_then(|file| file.parent()) {
        add("log_dir", value!(directory.display().to_string()));
    }
    let capabilities = agent_capabilities()
        .into_iter()
        .filter_map(|found| found.r#type);
    let capabilities: Vec<_> = capabilities
        .map(v1::agent_info::capability::Type::name)
        .collect();
    add("capabilities", value!(capabilities));
    if let Some(info) = &history.info {
        add("hostname", value!(info.hostname));
        add("attributes", model::attributes(&info.attributes));
        if let Some(domain) = &info.domain {
            let region = value!({ "name": domain.region });
            let zone = value!({ "name": domain.zone });
            add(
                "domain",
                value!({ "fault_domain": { "region": region, "zone": zone } }),
            );
        }
    }
    add("resource_providers", value!([]));
    let leader = agent.masters.called().unwrap_or_default();
    let leader_host = leader.rsplit_once(':').map_or("", |(host, _)| host);
    add("master_hostname", value!(leader_host));
    add("flags", value!(shown_flags(&agent.flags)));
    let root = agent.work_dir.root();
    let agent_id = history.agent_id.as_ref();
    let shown = |(id, entry)| model::framework(id, entry, root, agent_id);
    let living: Vec<Value> = history.frameworks.iter().map(shown).collect();
    let over: Vec<Value> = history.completed().map(shown).collect();
    add("frameworks", value!(living));
    add("completed_frameworks", value!(over));
    page
}

/// Builds the JSON fields that describe the agent's total, reserved and used resources.
fn resources_of(all: &Resources, used: &Resources, caller: &Caller) -> Vec<(String, Value)> {
    let full = |resources: &Resources| convert::resources_in_old_form(resources);
    let mut reserved = Map::new();
    let mut reserved_full = Map::new();
    let mut reserved_used = Map::new();
    for role in reserved_roles(all, caller) {
        let of_role = all.reserved_for(&role);
        reserved.insert(role.to_string(), model::amounts(&of_role));
        reserved_full.insert(role.to_string(), full(&of_role));
    }
    for role in reserved_roles(used, caller) {
        reserved_used.insert(role.to_string(), model::amounts(&used.reserved_for(&role)));
    }
    let named = [
        ("resources", model::amounts(all)),
        ("reserved_resources", Value::Object(reserved)),
        ("unreserved_resources", model::amounts(&all.unreserved())),
        ("reserved_resources_full", Value::Object(reserved_full)),
        ("unreserved_resources_full", full(&all.unreserved())),
        ("reserved_resources_allocated", Value::Object(reserved_used)),
        (
            "unreserved_resources_allocated",
            model::amounts(&used.unreserved()),
        ),
    ];
    named.map(|(name, value)| (name.to_owned(), value)).into()
}

fn reserved_roles(resources: &Resources, caller: &Caller) -> Vec<Role> {
    let mut roles: Vec<Role> = resources
        .iter()
        .filter_map(|item| item.kind.reserved_role().cloned())
        .collect();
    roles.sort();
    roles.dedup();
    roles.retain(|role| caller.may(Action::ViewRoles, &Object::role(role.as_str())));
    roles
}

/// The total resources that all executors and tasks on this agent use.
#[must_use]
pub fn used(history: &AgentHistory) -> Resources {
    history
        .executors()
        .fold(Resources::default(), |sum, executor| {
            sum.checked_add(&model::used_by(executor)).unwrap_or(sum)
        })
}

/// `/containers`: the running executors' containers and their resource usage.
pub async fn containers(
    State(agent): State<AgentHttp>,
    caller: Caller,
    given: Parameters,
) -> Response {
    if let Err(refusal) = CallNeed::Endpoint(CONTAINERS).check(&caller) {
        return refusal.into_answer();
    }
    let names = ["container_id", "framework_id", "executor_id"];
    let asked = names.map(|name| given.get(name).map(str::to_owned));
    if matches!(
        &asked,
        [Some(_), Some(_), _] | [Some(_), _, Some(_)] | [None, None, Some(_)]
    ) {
        return text(StatusCode::BAD_REQUEST, BAD_QUERY);
    }
    let rights = caller.rights().clone();
    let shown = list(
        &agent,
        rights,
        Detail::Full,
        move |framework_id, executor, statistics| {
            let own = [
                executor.container_id.as_str(),
                framework_id.as_str(),
                executor.info.executor_id.as_str(),
            ];
            let mut wanted = asked.iter().zip(own);
            if wanted.any(|(asked, own)| asked.as_ref().is_some_and(|asked| asked != own)) {
                return Value::Null;
            }
            let mut shown = described(framework_id, executor, statistics);
            shown["container_id"] = value!(executor.container_id.as_str());
            let status = v1::ContainerStatus {
                container_id: Some(ids::container_id_to_v1(&executor.container_id)),
                executor_pid: executor.pid,
                network_infos: executor.networks.clone(),
                ..v1::ContainerStatus::default()
            };
            shown["status"] = model::message(&status);
            shown
        },
    );
    let mut shown = shown.await;
    shown.retain(|entry| !entry.is_null());
    json(&shown, given.jsonp())
}

/// The response of `/containers` to an unsupported combination of parameters.
const BAD_QUERY: &str = "Supported query parameters are container_id only, framework_id only, or \
                         executor_id and framework_id only";

/// `/monitor/statistics`: the resource usage of executors. With `brief=true`, only their CPU time
/// and memory. With `usage=true`, also their disks.
pub async fn statistics(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
) -> Response {
    let detail = match (asked.get("brief"), asked.get("usage")) {
        (Some("true"), _) => Detail::Brief,
        (_, Some("true")) => Detail::Usage,
        _ => Detail::Full,
    };
    let shown = list(&agent, statistics_rights(&caller), detail, described).await;
    json(&shown, asked.jsonp())
}

/// The caller's permissions with `View` added, because permission to read metrics also covers the
/// statistics of the caller's own roles, apps and jobs.
pub(super) fn statistics_rights(caller: &Caller) -> Rights {
    let mut rights = caller.rights().clone();
    rights.may.push(Verb::View);
    rights
}

async fn list(
    agent: &AgentHttp,
    rights: Rights,
    detail: Detail,
    show: impl Fn(&FrameworkId, &ExecutorEntry, Option<&v1::ResourceStatistics>) -> Value
    + Send
    + 'static,
) -> Vec<Value> {
    let agent = agent.clone();
    let listing = tepui_spawn::spawn_blocking(move || {
        let history = agent.visible(&rights, &[Action::ViewContainers]);
        let statistics = statistics_of(&agent, &history, detail);
        let living = history.frameworks.iter();
        let executors = living.flat_map(|(id, f)| f.executors.values().map(move |e| (id, e)));
        executors
            .map(|(id, executor)| show(id, executor, statistics.get(&executor.container_id)))
            .collect()
    });
    listing.await.unwrap_or_default()
}

/// What the running containers of executors use. Blocks.
pub(super) fn statistics_of(
    agent: &AgentHttp,
    history: &AgentHistory,
    detail: Detail,
) -> BTreeMap<ContainerId, v1::ResourceStatistics> {
    let executors = history.executors();
    let names: Vec<_> = executors
        .map(|executor| vec![executor.container_id.to_string()])
        .collect();
    let statistics = agent.executors.statistics_in(detail, &names).into_iter();
    statistics
        .filter_map(|(name, used)| Some((ContainerId::new(name.first()?).ok()?, used)))
        .collect()
}

fn described(
    framework_id: &FrameworkId,
    e: &ExecutorEntry,
    used: Option<&v1::ResourceStatistics>,
) -> Value {
    value!({
        "executor_id": e.info.executor_id.as_str(),
        "executor_name": e.info.name,
        "framework_id": framework_id.as_str(),
        "source": model::source(e),
        "statistics": used.map(model::message),
    })
}
