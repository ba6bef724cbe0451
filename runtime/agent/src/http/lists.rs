//! The frameworks, executors, tasks and containers of an agent, as messages of the v1 API.

use super::AgentHttp;
use super::model;
use crate::container::kind::nested_id;
use crate::container::nested::Name;
use crate::node::history::{AgentHistory, ExecutorEntry, FrameworkEntry, TaskEntry};
use tepui_core::access::{Action, Object};
use tepui_core::ids::FrameworkId;
use tepui_core::model::TaskState;
use tepui_mesos::convert::resources::{self, Form};
use tepui_mesos::convert::task::public_executor;
use tepui_mesos::convert::{framework, ids, status};
use tepui_mesos::v1;
use tepui_mesos::v1::agent::{call, response};
use tepui_mesos::v1::executor_info::Type;
use tepui_process::access::Caller;
use tepui_process::http::tasks::task_to_v1;

/// All frameworks, the completed ones last.
fn frameworks_of(history: &AgentHistory) -> impl Iterator<Item = (&FrameworkId, &FrameworkEntry)> {
    history.frameworks.iter().chain(history.completed())
}

fn task(framework_id: &FrameworkId, executor: &ExecutorEntry, entry: &TaskEntry) -> v1::Task {
    let executor_id = (!executor.command).then_some(&executor.info.executor_id);
    let mut task = task_to_v1(&entry.info, framework_id, executor_id, entry.state());
    task.statuses = entry
        .statuses
        .iter()
        .map(|status| status::to_v1(status))
        .collect();
    if let Some(newest) = task.statuses.last() {
        task.status_update_state = newest.state;
        task.status_update_uuid.clone_from(&newest.uuid);
    }
    task
}

/// Builds the response to `GET_TASKS` from the agent's history.
pub(super) fn tasks(history: &AgentHistory) -> response::GetTasks {
    let mut lists = response::GetTasks::default();
    for (id, framework) in frameworks_of(history) {
        let over = framework.completed_executors.iter();
        for executor in framework.executors.values().chain(over) {
            for entry in executor.tasks.values() {
                let list = match entry.state() {
                    TaskState::Staging if !executor.subscribed => &mut lists.queued_tasks,
                    state if state.is_terminal() => &mut lists.terminated_tasks,
                    _ => &mut lists.launched_tasks,
                };
                list.push(task(id, executor, entry));
            }
            let completed = executor.completed_tasks.iter();
            lists
                .completed_tasks
                .extend(completed.map(|entry| task(id, executor, entry)));
        }
    }
    lists
}

/// An executor's description. For a command task, it describes the agent's built-in executor.
fn executor_info(executor: &ExecutorEntry) -> v1::ExecutorInfo {
    let mut info = public_executor(&executor.info);
    if executor.command {
        info.source = Some(model::source(executor));
        info.resources = resources::to_v1(&model::own_resources(executor), Form::Refined);
        let environment = info.command.take().and_then(|own| own.environment);
        info.command = Some(v1::CommandInfo {
            environment,
            shell: Some(false),
            value: Some(String::from("tepui")),
            arguments: vec![String::from("tepui"), String::from("command-executor")],
            ..v1::CommandInfo::default()
        });
    }
    info
}

/// `GET_EXECUTORS`
pub(super) fn executors(history: &AgentHistory) -> response::GetExecutors {
    let shown = |executor: &ExecutorEntry| response::get_executors::Executor {
        executor_info: Some(executor_info(executor)),
    };
    let living = frameworks_of(history).flat_map(|(_, framework)| framework.executors.values());
    let over = frameworks_of(history).flat_map(|(_, framework)| &framework.completed_executors);
    response::GetExecutors {
        executors: living.map(shown).collect(),
        completed_executors: over.map(shown).collect(),
    }
}

/// Builds the agent's response to `GET_FRAMEWORKS`, which lists its current and completed
/// frameworks.
pub(super) fn frameworks(history: &AgentHistory) -> response::GetFrameworks {
    let shown = |entry: &FrameworkEntry| {
        let info = entry.info.as_ref()?;
        Some(response::get_frameworks::Framework {
            framework_info: Some(framework::to_v1(info)),
        })
    };
    let over = history.completed_frameworks.iter();
    response::GetFrameworks {
        frameworks: history.frameworks.values().filter_map(shown).collect(),
        completed_frameworks: over.filter_map(|(_, entry)| shown(entry)).collect(),
    }
}

/// A container that is listed, without its statistics.
type Listed = (Name, response::get_containers::Container);

fn listed(name: Name, status: v1::ContainerStatus) -> Listed {
    let container_id = wire_id(&name);
    let container = response::get_containers::Container {
        container_id: container_id.clone(),
        container_status: Some(Box::new(v1::ContainerStatus {
            container_id,
            ..status
        })),
        ..response::get_containers::Container::default()
    };
    (name, container)
}

/// Converts a container's name to the API's format.
fn wire_id(name: &[String]) -> Option<v1::ContainerId> {
    name.iter().fold(None, |parent, id| {
        Some(v1::ContainerId {
            value: Some(id.clone()),
            parent: parent.map(Box::new),
        })
    })
}

/// The container of an executor. If `nested` is set and the executor runs task groups, also the
/// containers of its tasks.
fn of_executor(framework_id: &FrameworkId, executor: &ExecutorEntry, nested: bool) -> Vec<Listed> {
    let status = v1::ContainerStatus {
        executor_pid: executor.pid,
        network_infos: executor.networks.clone(),
        ..v1::ContainerStatus::default()
    };
    let name = vec![executor.container_id.to_string()];
    let mut found = vec![listed(name, status)];
    if nested && executor.kind == Some(Type::Default) {
        let runs = |task: &&TaskEntry| {
            let state = task.state();
            state != TaskState::Staging && !state.is_terminal()
        };
        found.extend(executor.tasks.values().filter(runs).map(|task| {
            let own = nested_id(&executor.container_id, &task.info.task_id);
            let name = vec![executor.container_id.to_string(), own];
            listed(name, v1::ContainerStatus::default())
        }));
    }
    for (_, container) in &mut found {
        container.framework_id = Some(ids::framework_id_to_v1(framework_id));
        container.executor_id = Some(ids::executor_id_to_v1(&executor.info.executor_id));
        container.executor_name = Some(executor.info.name.clone());
    }
    found
}

/// `GET_CONTAINERS`: the executors' containers and, if requested, nested and standalone ones.
pub(super) fn containers(
    agent: &AgentHttp,
    caller: &Caller,
    history: &AgentHistory,
    asked: &call::GetContainers,
) -> response::GetContainers {
    let nested = asked.show_nested == Some(true);
    let standalone = asked.show_standalone == Some(true);
    let frameworks = history.frameworks.iter();
    let executors = frameworks.flat_map(|(id, framework)| {
        let executors = framework.executors.values();
        executors.flat_map(move |executor| of_executor(id, executor, nested))
    });
    let others = agent
        .nested
        .running()
        .into_iter()
        .filter(|(name, _)| if name.len() > 1 { nested } else { standalone })
        .filter(|(name, _)| {
            history
                .executors()
                .any(|own| own.container_id.as_str() == name[0] && name.len() > 1)
                || caller.may(Action::ViewStandaloneContainers, &Object::CLUSTER)
                    && (caller.sees_all() || !agent.executors.is_in_use(&name[0]))
        })
        .map(|(name, pid)| {
            let status = v1::ContainerStatus {
                executor_pid: Some(pid),
                ..v1::ContainerStatus::default()
            };
            listed(name, status)
        });
    let found: Vec<Listed> = executors.chain(others).collect();
    let names: Vec<Name> = found.iter().map(|(name, _)| name.clone()).collect();
    let mut statistics = agent.executors.statistics(&names);
    let with_statistics = found.into_iter().map(|(name, mut container)| {
        container.resource_statistics = statistics.remove(&name).map(Box::new);
        container
    });
    response::GetContainers {
        containers: with_statistics.collect(),
    }
}
