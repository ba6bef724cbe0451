//! Pod instances. Each is launched as a task group, and the statuses of its containers are combined
//! into one status. The rest of the scheduler treats an instance as one task.

use super::backoff::shortened;
use super::{Context, Service, spec};
use crate::Config;
use crate::api::{ContainerStatus, Event, KillCause, Task};
use crate::definition::{App, Pod, PodContainer};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::time::Wall;
use tepui_workload::{
    DefaultUser, GroupMember, GroupSpec, Network, Port, TaskSpec, check_result, variable_name,
};

/// Returns the initial container statuses of a pod instance; none for an ordinary app.
pub(super) fn staged(app: &App, now: Wall) -> Vec<ContainerStatus> {
    let status = ContainerStatus {
        state: TaskState::Staging,
        since: now,
        message: String::new(),
        check: None,
    };
    vec![status; app.pod.as_ref().map_or(0, |pod| pod.containers.len())]
}

/// Returns the task specs against which permissions are checked: one for an app, or one for each
/// container of a pod. They lack everything that differs between tasks. They are never launched:
/// they only show what the app would run, so that a user's change can be authorized.
pub fn outlines(app: &App, config: &Config) -> Vec<TaskSpec> {
    let Some(pod) = &app.pod else {
        return vec![spec::outline(app, config)];
    };
    let labels = spec::bare(app).labels;
    let outline = |index| {
        let mut outline = spec::outline(&member(app, pod, index, config), config);
        // Load balancers read the pod's labels, even those that a container overrides.
        outline.labels.extend_from_slice(&labels);
        outline
    };
    (0..pod.containers.len()).map(outline).collect()
}

/// Returns the container `index` of a pod as a standalone app. The code that builds the task spec
/// of an ordinary app can then build that of the container.
fn member(app: &App, pod: &Pod, index: usize, config: &Config) -> App {
    let mut member = app.member(pod, index);
    // Set the user that is configured to run tasks instead of root. Agents substitute that user
    // themselves only for tasks outside a task group, so they would not do it for a pod's
    // containers.
    if let (DefaultUser::InsteadOfRoot(user), None) = (&config.user, member.image()) {
        member.user.get_or_insert_with(|| user.clone());
    }
    member
}

/// Builds the task group for a pod instance. Returns `None` for the task of an ordinary app. A task
/// group is what the agent is told to launch: one Mesos task for each container, under a shared
/// executor and network.
pub(super) fn group(task: &Task, config: &Config) -> Option<GroupSpec> {
    let app = &task.definition.app;
    let pod = app.pod.as_deref()?;
    let assigned = Port::assigned(&app.ports, &task.host_ports);
    let endpoints = endpoint_variables(app, &assigned, &config.env_prefix);
    // Each container is launched like a standalone app, with the pod's variables added.
    let build_member = |(index, (own, task_id)): (usize, (&PodContainer, TaskId))| {
        let member = member(app, pod, index, config);
        let host_ports: Vec<u16> = assigned[pod.ports_of(index)]
            .iter()
            .flatten()
            .copied()
            .collect();
        let mut variables = spec::environment(&member, &host_ports, task, config);
        variables.extend(endpoints.clone());
        variables.extend(container_variables(own, &task_id));
        variables.extend(member.env.clone());
        let mut spec = spec::bare(&member);
        spec.conventions = app.conventions();
        spec.name = format!("{}.{}", own.name, spec.name);
        spec.command.environment = variables.into_iter().collect();
        spec.default_variables = spec::default_variables(&member, task);
        if own.overrides_entry_point
            && let Some(program) = own.args.first()
        {
            spec.command.value.clone_from(program);
        }
        config.user.apply(&mut spec);
        GroupMember {
            task_id,
            spec,
            amounts: own.amounts,
            directories: pod.directories_of(index),
        }
    };
    Some(GroupSpec {
        executor_id: ExecutorId::new(task.id.as_str())
            .expect("task ids and executor ids have the same rules"),
        network: app.network.clone(),
        shares_limits: pod.shares_limits,
        members: task.members().enumerate().map(build_member).collect(),
    })
}

/// Returns the environment variables that give each container the port numbers of all named
/// endpoints in the pod: `EP_HOST_<NAME>` on the host, `EP_CONTAINER_<NAME>` inside the container's
/// network, and `ENDPOINT_<NAME>` with the container port if there is one, and the host port
/// otherwise. `assigned` has the host port of each of the app's ports.
fn endpoint_variables(
    app: &App,
    assigned: &[Option<u16>],
    prefix: &str,
) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (port, host) in app.ports.iter().zip(assigned) {
        let Some(name) = &port.name else { continue };
        let inside = if app.network == Network::Host {
            None
        } else if port.container_port != 0 {
            Some(port.container_port)
        } else {
            *host
        };
        let all = [
            ("ENDPOINT", inside.or(*host)),
            ("EP_HOST", *host),
            ("EP_CONTAINER", inside),
        ];
        for (kind, number) in all {
            let name = format!("{prefix}{kind}_{}", variable_name(name));
            variables.extend(number.map(|number| (name, number.to_string())));
        }
    }
    variables
}

/// Returns the environment variables that tell one container of a pod its own resources, name and
/// task id.
fn container_variables(own: &PodContainer, task_id: &TaskId) -> Vec<(String, String)> {
    let amounts = own.amounts;
    let scalars = [
        ("CPUS", amounts.cpus),
        ("MEM", amounts.mem),
        ("DISK", amounts.disk),
    ];
    let scalars = scalars.map(|(name, amount)| (name, format!("{:?}", amount.to_f64())));
    let all = scalars
        .into_iter()
        .chain([("GPUS", amounts.gpus.to_string())])
        .map(|(name, value)| (format!("MARATHON_CONTAINER_RESOURCE_{name}"), value));
    let ids = [
        ("MARATHON_CONTAINER_ID".into(), own.name.clone()),
        ("MESOS_TASK_ID".into(), task_id.to_string()),
    ];
    all.chain(ids).collect()
}

/// Combines the states of a pod's containers into the state of the instance. Returns that state,
/// and the index of the container that determines it.
///
/// An unreachable or stopping container decides first. Otherwise the instance is only as far as its
/// slowest live container. Once all have ended, the worst exit decides.
fn combined_state(containers: &[ContainerStatus]) -> (TaskState, usize) {
    use TaskState as S;
    let all = containers
        .iter()
        .enumerate()
        .map(|(index, own)| (own.state, index));
    let live = all.clone().filter(|(state, _)| !state.is_over());
    // Prefer a failure to a kill: the first reported exit may be that of a container that was
    // killed because another one failed.
    let severity = |(state, _): &(S, usize)| match state {
        S::Finished => 0,
        S::Killed => 1,
        _ => 2,
    };
    let ended = all
        .filter(|(state, _)| state.is_over())
        .max_by_key(severity);
    let has_failed = ended.is_some_and(|(state, _)| state != S::Finished);
    match (live.clone().min(), live.max()) {
        (_, Some(last @ (S::Unreachable | S::Killing, _))) => last,
        // Once a container has failed, the agent kills the others.
        (Some((_, index)), _) if has_failed => (S::Killing, index),
        (Some(slowest), _) => slowest,
        (None, _) => ended.unwrap_or((S::Unknown, 0)),
    }
}

impl Service {
    /// Handles a status of one container of the pod instance `id`. Records it, combines the states
    /// of all containers into one status for the instance, and handles that like the status of an
    /// ordinary task.
    pub fn on_container_status(&mut self, id: &TaskId, status: &TaskStatus, cx: &mut Context<'_>) {
        let Some(before) = self.tasks.get(id).cloned() else {
            return;
        };
        let Some(index) = before.members().position(|(_, own)| own == status.task_id) else {
            return;
        };
        let Some(task) = self.record_container_status(&before, index, status, cx) else {
            return;
        };
        let (state, cause) = combined_state(&task.containers);
        let about = |index: usize, message: &str| match task.members().nth(index) {
            Some((own, _)) if !message.is_empty() => format!("Container {}: {message}", own.name),
            _ => String::new(),
        };
        let whole = TaskStatus {
            task_id: id.clone(),
            state,
            message: if state.is_over() {
                about(cause, &task.containers[cause].message)
            } else {
                about(index, &status.message)
            },
            // Copy the container's health only once the whole pod has terminated. After a failed
            // health check, the final statuses of all its containers are marked unhealthy.
            healthy: if state.is_over() {
                status.healthy
            } else {
                None
            },
            ..status.clone()
        };
        // Stop repeating a kill of an instance that has ended or cannot be reached.
        if state.is_over() || state == TaskState::Unreachable {
            cx.shared.kills.remove(id);
        }
        self.on_status(&whole, cx);
        self.replace_if_checked_container_finished(id, cx);
        if status.state.is_over() && !state.is_over() {
            self.on_container_exit(id, status.state, before.state(), whole.message, cx);
        }
    }

    /// Records the state, check result and health from a status of the container `index` of a pod
    /// instance, and returns the updated instance. Returns `None` if that container had already
    /// stopped. `before` is the instance without this status. The caller then derives the state of
    /// the whole instance from its containers.
    fn record_container_status(
        &mut self,
        before: &Arc<Task>,
        index: usize,
        status: &TaskStatus,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let known = before
            .containers
            .get(index)
            .filter(|own| !own.state.is_over())?;
        let pod = before.definition.app.pod.as_deref()?;
        // Statuses are retried, so one may arrive after a newer state from reconciliation.
        if status.state < known.state && known.state != TaskState::Unreachable {
            return Some(Arc::clone(before));
        }
        let mut own = known.clone();
        if own.state != status.state {
            own.state = status.state;
            own.since = cx.now.wall;
        }
        if own.state.is_over() {
            own.message = shortened(&status.message);
            own.check = None;
        } else if pod.containers[index].check.is_some() {
            own.check = check_result(status).unwrap_or(own.check);
        }
        let task = if own == *known {
            Arc::clone(before)
        } else {
            self.update(&before.id, cx, |task| task.containers[index] = own)?
        };
        let Some(check) = pod.health_check_of(index) else {
            return Some(task);
        };
        if status.state.is_over() && task.health[check].alive == Some(true) {
            // Clear only a passing result. A failing one stays, because it explains why the
            // container stopped.
            return self.update(&task.id, cx, |task| task.health[check].alive = None);
        }
        if status.state == TaskState::Running
            && let Some(passed) = status.healthy
        {
            self.on_agent_result(&task, check, status, passed, cx);
        }
        Some(task)
    }

    /// Kills a pod instance if one of its containers that has a health check exited with 0. The
    /// agent would let the other containers keep running, but the instance could never become ready
    /// again.
    fn replace_if_checked_container_finished(&mut self, id: &TaskId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get(id).cloned() else {
            return;
        };
        let Some(pod) = task.definition.app.pod.as_deref() else {
            return;
        };
        if task.kill.is_some() || task.state() == TaskState::Killing {
            return;
        }
        for (index, own) in task.containers.iter().enumerate() {
            if own.state == TaskState::Finished
                && let Some(check) = pod.health_check_of(index)
            {
                let reason = format!("the container {} has exited", pod.containers[index].name);
                if let Some(task) = self.record_health(&task, check, Some(&reason), cx) {
                    cx.emit(Event::UnhealthyKill { task, reason });
                }
                self.kill(id, KillCause::Unhealthy, cx);
                self.delay_replacement(&task, cx);
                return;
            }
        }
    }

    /// Starts the launch backoff as soon as one container of a pod instance fails, because the
    /// replacement does not wait for the other containers to stop. Does nothing for an outdated
    /// instance whose version is not launched again.
    fn delay_replacement(&mut self, task: &Task, cx: &mut Context<'_>) {
        if !task.is_outdated || self.awaits_approval() {
            self.back_off(task, cx);
            self.store(cx);
        }
    }

    /// Handles the exit of one container of the pod instance `id` while others are still running.
    /// `state` is the container's final state, and `previous_state` is the state that the instance
    /// had before this exit.
    fn on_container_exit(
        &mut self,
        id: &TaskId,
        state: TaskState,
        previous_state: TaskState,
        message: String,
        cx: &mut Context<'_>,
    ) {
        assert!(state.is_over(), "an exited container has a terminal state");
        let Some(task) = self.tasks.get(id).cloned() else {
            return;
        };
        match state {
            // The master has lost track of this container, so no agent will kill the pod instance's
            // other containers. Kill them from here.
            TaskState::Unknown => {
                self.kill(id, KillCause::Replaced, cx);
            }
            // When one container fails, the agent kills the pod's other containers. Start the
            // backoff now, because the pod's replacement does not wait for those containers to
            // exit.
            TaskState::Failed if task.kill.is_none() => self.delay_replacement(&task, cx),
            // One container has finished, and the others keep running. That leaves the state of the
            // pod's instance unchanged, so no event has reported the exit yet. Emit one now.
            TaskState::Finished if task.state() == previous_state => {
                cx.emit(Event::Status { task, message });
            }
            // Any other exit needs no action until the whole instance has ended.
            _ => {}
        }
    }
}
