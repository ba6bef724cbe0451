//! Converts tasks to the web UI's model.

use super::{Interner, amounts, moment, short};
use std::sync::Arc;
use tepui_api::model::{Describe, Port, Status, Task, TaskState as Shown};
use tepui_api::query::start;
use tepui_core::model::{TaskInfo, TaskState, TaskStatus};
use tepui_core::resources::{Ranges, Resources, Role, Value};
use tepui_core::time::Wall;
use tepui_core_master::leading::KnownTask;
use tepui_mesos::convert::status::reason_to_v1;
use tepui_mesos::convert::task::public;
use tepui_mesos::{json, v1};

/// The most ports of a task that are shown.
const PORTS_MAX: usize = 100;

/// The maximum length of a task's status message in the web UI, in bytes. Longer messages are
/// truncated.
const MESSAGE_BYTES_MAX: usize = 10_000;

/// The description of a task, which becomes JSON only if a reader opens it.
struct Description(Arc<TaskInfo>);

impl Describe for Description {
    fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&json::encode(&public(&self.0))).unwrap_or_default()
    }

    fn user(&self) -> Option<&str> {
        tepui_process::http::amounts::user_of(&self.0).map(String::as_str)
    }
}

/// Converts the master's record of a running or terminated task to the web UI's model.
pub fn task(framework_id: &str, known: &KnownTask, strings: &mut Interner) -> Task {
    let info = &known.info;
    let more = public(info);
    let role = info
        .resources
        .iter()
        .find_map(|item| item.kind.allocation.as_ref());
    let executor = info.executor.as_ref();
    let labels = info
        .labels
        .iter()
        .map(|label| {
            let value = label.value.as_deref().unwrap_or_default();
            (
                strings.share(short(&label.key)),
                strings.share(short(value)),
            )
        })
        .collect();
    let statuses: Arc<[Status]> = known
        .statuses()
        .iter()
        .map(|one| status(one, strings))
        .collect();
    let latest = known.statuses().last();
    Task {
        id: Arc::from(info.task_id.as_str()),
        framework_id: strings.share(framework_id),
        agent_id: strings.share(info.agent_id.as_str()),
        former_agent_id: None,
        name: strings.share(short(&info.name)),
        role: strings.share(role.map_or("*", Role::as_str)),
        executor_id: strings.share(executor.map_or("", |one| one.executor_id.as_str())),
        state: state(known.state),
        changed_at: moment(changed_at(known)),
        resources: amounts(&info.resources),
        occupies: known.occupies,
        has_volume: !info.mounts.is_empty()
            || (info.resources.iter()).any(|item| item.kind.volume().is_some()),
        ports: ports(&info.resources, more.discovery.as_deref(), strings),
        labels,
        healthy: latest.and_then(|status| status.healthy),
        unacknowledged_since: known.awaiting.map(|_| moment(known.changed_at)),
        statuses,
        info: Some(Arc::new(Description(Arc::clone(info)))),
    }
}

/// When a task entered its current state. The time comes from the task's statuses if possible,
/// because a new leader learns about existing tasks long after they changed state.
fn changed_at(known: &KnownTask) -> Wall {
    let newest_first = known.statuses().iter().rev();
    let same = newest_first.take_while(|status| status.state == known.state);
    same.last()
        .map_or(known.changed_at, |status| status.timestamp)
}

fn status(status: &TaskStatus, strings: &mut Interner) -> Status {
    let reason = status.reason.and_then(reason_to_v1);
    Status {
        state: state(status.state),
        at: moment(status.timestamp),
        reason: reason.map(|reason| strings.share(reason.name())),
        message: strings.share(start(&status.message, MESSAGE_BYTES_MAX)),
    }
}

fn ports(
    resources: &Resources,
    discovery: Option<&v1::DiscoveryInfo>,
    strings: &mut Interner,
) -> Arc<[Port]> {
    let named = discovery
        .and_then(|discovery| discovery.ports.as_ref())
        .map_or(&[][..], |ports| &ports.ports);
    let ranges = resources.iter().filter_map(|item| match &item.value {
        Value::Ranges(ranges) if item.name() == "ports" => Some(ranges),
        _ => None,
    });
    let numbers = ranges
        .flat_map(Ranges::iter)
        .take(PORTS_MAX)
        .filter_map(|number| u16::try_from(number).ok());
    let ports = numbers.map(|number| {
        let known = named
            .iter()
            .find(|port| port.number == Some(u32::from(number)));
        let name = known.and_then(|port| port.name.as_deref());
        Port {
            number,
            name: strings.share(name.unwrap_or_default()),
        }
    });
    ports.collect()
}

const fn state(state: TaskState) -> Shown {
    match state {
        TaskState::Staging => Shown::Staging,
        TaskState::Starting => Shown::Starting,
        TaskState::Running => Shown::Running,
        TaskState::Killing => Shown::Killing,
        TaskState::Finished => Shown::Finished,
        TaskState::Failed => Shown::Failed,
        TaskState::Killed => Shown::Killed,
        TaskState::Error => Shown::Error,
        TaskState::Lost => Shown::Lost,
        TaskState::Dropped => Shown::Dropped,
        TaskState::Unreachable => Shown::Unreachable,
        TaskState::Gone => Shown::Gone,
        TaskState::GoneByOperator => Shown::GoneByOperator,
        TaskState::Unknown => Shown::Unknown,
    }
}
