//! The instances of pods. Each is launched as a group of tasks, and their statuses are summed up in
//! one status of the instance. All else treats an instance as one task.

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

/// The containers of an instance that is being launched.
pub(super) fn staged(app: &App, now: Wall) -> Vec<ContainerStatus> {
    let status = ContainerStatus {
        state: TaskState::Staging,
        since: now,
        message: String::new(),
        check: None,
    };
    vec![status; app.pod.as_ref().map_or(0, |pod| pod.containers.len())]
}

/// What all tasks of an app have in common, or those of each container of a pod. Rights are checked
/// on it.
pub fn outlines(app: &App, config: &Config) -> Vec<TaskSpec> {
    let Some(pod) = &app.pod else {
        return vec![spec::outline(app, config)];
    };
    let labels = spec::bare(app).labels;
    let outline = |index| {
        let mut outline = spec::outline(&member(app, pod, index, config), config);
        // Load balancers read the pod's labels, also those that a container replaces.
        outline.labels.extend_from_slice(&labels);
        outline
    };
    (0..pod.containers.len()).map(outline).collect()
}

fn member(app: &App, pod: &Pod, index: usize, config: &Config) -> App {
    let mut member = app.member(pod, index);
    // Agents replace root only for tasks that are not in a group, so the other user is named.
    if let (DefaultUser::InsteadOfRoot(user), None) = (&config.user, member.image()) {
        member.user.get_or_insert_with(|| user.clone());
    }
    member
}

/// `None` if the task is no instance of a pod.
pub(super) fn group(task: &Task, config: &Config) -> Option<GroupSpec> {
    let app = &task.definition.app;
    let pod = app.pod.as_deref()?;
    let assigned = Port::assigned(&app.ports, &task.host_ports);
    let endpoints = endpoint_variables(app, &assigned, &config.env_prefix);
    let one = |(index, (own, task_id)): (usize, (&PodContainer, TaskId))| {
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
        spec.name = format!("{}.{}", own.name, spec.name);
        spec.command.environment = variables.into_iter().collect();
        if let Some(program) = own.args.first().filter(|_| own.overrides_entry_point) {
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
        executor_id: ExecutorId::new(task.id.as_str()).expect("both ids have the same rules"),
        network: app.network.clone(),
        shares_limits: pod.shares_limits,
        members: task.members().enumerate().map(one).collect(),
    })
}

/// Every container finds the endpoints of all of them.
fn endpoint_variables(
    app: &App,
    assigned: &[Option<u16>],
    prefix: &str,
) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (port, host) in app.ports.iter().zip(assigned) {
        let Some(name) = &port.name else { continue };
        let inside = Some(port.container_port)
            .filter(|number| *number != 0)
            .or(*host)
            .filter(|_| app.network != Network::Host);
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

/// The state of an instance, and the index of the container that explains it.
fn sum_up(containers: &[ContainerStatus]) -> (TaskState, usize) {
    use TaskState as S;
    let all = containers
        .iter()
        .enumerate()
        .map(|(index, own)| (own.state, index));
    let live = all.clone().filter(|(state, _)| !state.is_over());
    // The end that is reported first may be that of a container that was killed for another one.
    let weight = |(state, _): &(S, usize)| match state {
        S::Finished => 0,
        S::Killed => 1,
        _ => 2,
    };
    let ended = all.filter(|(state, _)| state.is_over()).max_by_key(weight);
    let has_failed = ended.is_some_and(|(state, _)| state != S::Finished);
    match (live.clone().min(), live.max()) {
        (_, Some(last @ (S::Unreachable | S::Killing, _))) => last,
        // The agent kills the others, unless a container has ended with success.
        (Some((_, index)), _) if has_failed => (S::Killing, index),
        (Some(slowest), _) => slowest,
        (None, _) => ended.unwrap_or((S::Unknown, 0)),
    }
}

impl Service {
    /// Handles a status of one container of the instance.
    pub fn on_container_status(&mut self, id: &TaskId, status: &TaskStatus, cx: &mut Context<'_>) {
        let Some(before) = self.tasks.get(id).cloned() else {
            return;
        };
        let Some(index) = before.members().position(|(_, own)| own == status.task_id) else {
            return;
        };
        let Some(task) = self.note_container(&before, index, status, cx) else {
            return;
        };
        let (state, cause) = sum_up(&task.containers);
        let about = |index: usize, message: &str| match task.members().nth(index) {
            Some((own, _)) if !message.is_empty() => format!("Container {}: {message}", own.name),
            _ => String::new(),
        };
        let whole = TaskStatus {
            task_id: id.clone(),
            state,
            message: match state.is_over() {
                true => about(cause, &task.containers[cause].message),
                false => about(index, &status.message),
            },
            // After a failed health check, the last statuses of all containers are unhealthy.
            healthy: status.healthy.filter(|_| state.is_over()),
            ..status.clone()
        };
        if state.is_over() || state == TaskState::Unreachable {
            cx.shared.kills.remove(id);
        }
        self.on_status(&whole, cx);
        self.replace_if_checked_container_finished(id, cx);
        if status.state.is_over() && !state.is_over() {
            self.on_early_end(id, status.state, (before.state(), whole.message), cx);
        }
    }

    /// Records the status. Returns `None` if the container has ended before.
    fn note_container(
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
        // Statuses are repeated, and may be older than an answer to a reconciliation.
        if status.state < known.state && known.state != TaskState::Unreachable {
            return Some(Arc::clone(before));
        }
        let mut own = known.clone();
        if own.state != status.state {
            (own.state, own.since) = (status.state, cx.now.wall);
        }
        if own.state.is_over() {
            own.message = shortened(&status.message);
            own.check = None;
        } else if pod.containers[index].check.is_some() {
            own.check = check_result(status).unwrap_or(own.check);
        }
        let task = match own == *known {
            true => Arc::clone(before),
            false => self.update(&before.id, cx, |task| task.containers[index] = own)?,
        };
        let Some(check) = pod.health_check_of(index) else {
            return Some(task);
        };
        if status.state.is_over() && task.health[check].alive == Some(true) {
            // A failure stays, because it explains the end.
            return self.update(&task.id, cx, |task| task.health[check].alive = None);
        }
        if status.state == TaskState::Running
            && let Some(passed) = status.healthy
        {
            self.on_agent_result(&task, check, (status, passed), cx);
        }
        Some(task)
    }

    /// The agent lets the other containers continue after an exit with 0. But a health check cannot
    /// pass without its container, so the instance would never serve again.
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

    /// The replacement does not wait for the other containers, so the delay cannot either.
    fn delay_replacement(&mut self, task: &Task, cx: &mut Context<'_>) {
        if !task.is_outdated || self.is_held() {
            self.back_off(task, cx);
            self.store(cx);
        }
    }

    /// A container has ended in `state` while others are left. `shown` was the instance's state.
    fn on_early_end(
        &mut self,
        id: &TaskId,
        state: TaskState,
        (shown, message): (TaskState, String),
        cx: &mut Context<'_>,
    ) {
        let Some(task) = self.tasks.get(id).cloned() else {
            return;
        };
        match state {
            // No agent has reported this end, so none would kill the others.
            TaskState::Unknown => drop(self.kill(id, KillCause::Replaced, cx)),
            TaskState::Failed if task.kill.is_none() => self.delay_replacement(&task, cx),
            TaskState::Finished if task.state() == shown => {
                cx.emit(Event::Status { task, message });
            }
            _ => {}
        }
    }
}
