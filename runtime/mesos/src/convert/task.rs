//! Converts the descriptions of tasks, executors and commands between Mesos' v1 messages and the
//! core's types.

use super::resources::Form;
use super::{ConvertError, filled, ids, resources, restore, time, verbatim};
use crate::secrets::Secrets;
use crate::v1;
use crate::v1::environment;
use std::sync::Arc;
use tepui_core::ids::FrameworkId;
use tepui_core::model::{
    CommandInfo, ExecutorInfo, Label, MalformedTask, TaskInfo, TaskState, VolumeRef,
};
use tepui_core::resources::{Resources, Role};

/// Converts the description of a task that the framework `framework_id` launches.
///
/// # Errors
/// If the description is invalid: the reason, with the ids as the scheduler wrote them.
pub fn to_core(info: &v1::TaskInfo, framework_id: &FrameworkId) -> Result<TaskInfo, MalformedTask> {
    Launched::default().to_core(info, framework_id)
}

/// Converts the tasks of one launch. Most of them have the same executor and resources, so these
/// are converted only once.
#[derive(Debug, Default)]
pub struct Launched<'a> {
    executor: Option<(&'a v1::ExecutorInfo, Arc<ExecutorInfo>)>,
    resources: Option<(&'a [v1::Resource], Resources)>,
}

impl<'a> Launched<'a> {
    /// Converts the next task, like [`to_core`].
    ///
    /// # Errors
    /// See [`to_core`].
    pub fn to_core(
        &mut self,
        info: &'a v1::TaskInfo,
        framework_id: &FrameworkId,
    ) -> Result<TaskInfo, MalformedTask> {
        let task = self.read(info, framework_id);
        task.map_err(|error| malformed(info, &error))
    }

    fn read(
        &mut self,
        info: &'a v1::TaskInfo,
        framework_id: &FrameworkId,
    ) -> Result<TaskInfo, ConvertError> {
        let executor = info.executor.as_deref();
        let executor = executor.map(|executor| self.executor(executor, framework_id));
        let invalid = |error: ConvertError| {
            ConvertError::new(format!("Task uses invalid resources: {error}"))
        };
        Ok(TaskInfo {
            task_id: ids::task_id(info.task_id.as_ref())?,
            name: info.name.clone().unwrap_or_default(),
            agent_id: ids::agent_id(info.agent_id.as_ref())?,
            resources: self.resources(&info.resources).map_err(invalid)?,
            executor: executor.transpose()?,
            command: info.command.as_ref().map(without_secrets),
            data: bytes_to_core(info.data.as_deref()),
            labels: labels_to_core(info.labels.as_ref()),
            kill_grace: grace_to_core(info.kill_policy.as_ref()),
            verbatim: verbatim(info),
            mounts: mounts_to_core(info.container.as_deref())?,
        })
    }

    fn resources(&mut self, list: &'a [v1::Resource]) -> Result<Resources, ConvertError> {
        if let Some((known, converted)) = &self.resources
            && *known == list
        {
            return Ok(converted.clone());
        }
        let converted = resources::to_core(list)?;
        self.resources = Some((list, converted.clone()));
        Ok(converted)
    }

    fn executor(
        &mut self,
        info: &'a v1::ExecutorInfo,
        framework_id: &FrameworkId,
    ) -> Result<Arc<ExecutorInfo>, ConvertError> {
        if let Some((known, converted)) = &self.executor
            && *known == info
        {
            return Ok(Arc::clone(converted));
        }
        let converted = Arc::new(executor_to_core(info, framework_id)?);
        self.executor = Some((info, Arc::clone(&converted)));
        Ok(converted)
    }
}

/// The references to named volumes in a task's container, which the master checks.
fn mounts_to_core(container: Option<&v1::ContainerInfo>) -> Result<Vec<VolumeRef>, ConvertError> {
    let mut mounts = Vec::new();
    for mount in container.iter().flat_map(|own| &own.named_volumes) {
        let role = Role::new(mount.role.as_deref().unwrap_or_default()).map_err(|error| {
            ConvertError::new(format!("A named volume has an invalid role: {error}"))
        })?;
        mounts.push(VolumeRef {
            name: mount.name.clone().unwrap_or_default(),
            role,
            persistence_id: mount.persistence_id.clone().unwrap_or_default(),
            read_only: mount.read_only == Some(true),
        });
    }
    Ok(mounts)
}

/// Describes a task that cannot be launched, because it or another task of its group is invalid.
#[must_use]
pub fn malformed(info: &v1::TaskInfo, why: &ConvertError) -> MalformedTask {
    let task_id = info.task_id.as_ref().and_then(|id| id.value.clone());
    let agent_id = info.agent_id.as_ref().and_then(|id| id.value.clone());
    MalformedTask {
        task_id: task_id.unwrap_or_default(),
        agent_id: agent_id.unwrap_or_default(),
        why: why.to_string(),
    }
}

/// Converts a task's description for executors and tools.
#[must_use]
pub fn to_v1(info: &TaskInfo) -> v1::TaskInfo {
    if info.verbatim.is_empty() {
        return described_to_v1(info);
    }
    let mut out: v1::TaskInfo = restore(&info.verbatim);
    allocate(&mut out.resources, &info.resources);
    if let (Some(theirs), Some(ours)) = (out.executor.as_deref_mut(), &info.executor) {
        theirs.framework_id = Some(ids::framework_id_to_v1(&ours.framework_id));
        allocate(&mut theirs.resources, &ours.resources);
    }
    out
}

/// The task's original description from its framework, without secrets. Empty for tasks of Tepui's
/// own frameworks.
#[must_use]
pub fn public(info: &TaskInfo) -> v1::TaskInfo {
    let mut shown: v1::TaskInfo = restore(&info.verbatim);
    shown.hide();
    shown
}

/// The description of an executor, without its secrets.
#[must_use]
pub fn public_executor(info: &ExecutorInfo) -> v1::ExecutorInfo {
    let mut shown = executor_to_v1(info);
    shown.hide();
    shown
}

fn described_to_v1(info: &TaskInfo) -> v1::TaskInfo {
    let executor = info.executor.as_deref().map(executor_to_v1);
    v1::TaskInfo {
        name: Some(info.name.clone()),
        task_id: Some(ids::task_id_to_v1(&info.task_id)),
        agent_id: Some(ids::agent_id_to_v1(&info.agent_id)),
        resources: resources::to_v1(&info.resources, Form::Refined),
        executor: executor.map(Box::new),
        command: info.command.as_ref().map(command_to_v1),
        kill_policy: info.kill_grace.map(|grace| v1::KillPolicy {
            grace_period: Some(time::duration_to_v1(grace)),
        }),
        data: bytes_to_v1(&info.data),
        labels: labels_to_v1(&info.labels),
        ..Default::default()
    }
}

/// Sets the allocation role on each resource in `list`, the task's original description. The role
/// is taken from `ours`, the same resources in the core's model.
fn allocate(list: &mut [v1::Resource], ours: &Resources) {
    let role = ours.iter().find_map(|item| item.kind.allocation.as_ref());
    let Some(role) = role else { return };
    for item in list {
        item.allocation_info = Some(v1::resource::AllocationInfo {
            role: Some(role.as_str().to_owned()),
        });
    }
}

/// Converts the description of an executor that a scheduler launches.
///
/// # Errors
/// If its ids or resources are invalid.
pub fn executor_to_core(
    info: &v1::ExecutorInfo,
    framework_id: &FrameworkId,
) -> Result<ExecutorInfo, ConvertError> {
    let own = ids::optional_framework_id(info.framework_id.as_ref())?;
    let grace = info.shutdown_grace_period.as_ref();
    let invalid = |error: ConvertError| {
        ConvertError::new(format!("Executor uses invalid resources: {error}"))
    };
    Ok(ExecutorInfo {
        executor_id: ids::executor_id(info.executor_id.as_ref())?,
        framework_id: own.unwrap_or_else(|| framework_id.clone()),
        command: info
            .command
            .as_ref()
            .map(without_secrets)
            .unwrap_or_default(),
        resources: resources::to_core(&info.resources).map_err(invalid)?,
        name: info.name.clone().unwrap_or_default(),
        data: bytes_to_core(info.data.as_deref()),
        shutdown_grace: grace.map(time::duration_to_core),
        verbatim: verbatim(info),
    })
}

/// Converts an executor's description for the executor itself and for tools.
#[must_use]
pub fn executor_to_v1(info: &ExecutorInfo) -> v1::ExecutorInfo {
    let mut out: v1::ExecutorInfo = if info.verbatim.is_empty() {
        v1::ExecutorInfo {
            executor_id: Some(ids::executor_id_to_v1(&info.executor_id)),
            command: Some(command_to_v1(&info.command)),
            resources: resources::to_v1(&info.resources, Form::Refined),
            name: filled(&info.name),
            data: bytes_to_v1(&info.data),
            shutdown_grace_period: info.shutdown_grace.map(time::duration_to_v1),
            ..Default::default()
        }
    } else {
        restore(&info.verbatim)
    };
    out.framework_id = Some(ids::framework_id_to_v1(&info.framework_id));
    allocate(&mut out.resources, &info.resources);
    out
}

/// Converts a command. Secrets in its environment become plain values. Its URIs are not converted:
/// they remain in the encoded original message.
#[must_use]
pub fn command_to_core(info: &v1::CommandInfo) -> CommandInfo {
    let variables = info.environment.as_ref().map(|e| e.variables.as_slice());
    let variable = |one: &environment::Variable| {
        let name = one.name.clone().unwrap_or_default();
        let secret = one.secret.as_ref().and_then(|secret| secret.value.as_ref());
        let secret = secret.and_then(|secret| secret.data.as_ref());
        let value = match (one.r#type, secret) {
            (Some(environment::variable::Type::Secret), Some(data)) => {
                String::from_utf8_lossy(data).into_owned()
            }
            _ => one.value.clone().unwrap_or_default(),
        };
        (name, value)
    };
    CommandInfo {
        shell: info.shell.unwrap_or(true),
        value: info.value.clone().unwrap_or_default(),
        arguments: info.arguments.clone(),
        environment: variables.unwrap_or_default().iter().map(variable).collect(),
        user: info.user.clone(),
    }
}

/// As [`command_to_core`], but secrets in the environment become empty. The core shows and stores
/// commands. The agent finds the secrets in the encoded original message.
fn without_secrets(info: &v1::CommandInfo) -> CommandInfo {
    let mut info = info.clone();
    info.hide();
    command_to_core(&info)
}

/// Converts a command to the `CommandInfo` of Mesos' v1 API. [`command_to_core`] converts in the
/// other direction.
#[must_use]
pub fn command_to_v1(command: &CommandInfo) -> v1::CommandInfo {
    let variable = |(name, value): &(String, String)| environment::Variable {
        name: Some(name.clone()),
        r#type: Some(environment::variable::Type::Value),
        value: Some(value.clone()),
        secret: None,
    };
    let variables = command.environment.iter().map(variable).collect();
    v1::CommandInfo {
        environment: (!command.environment.is_empty()).then_some(v1::Environment { variables }),
        shell: Some(command.shell),
        value: filled(&command.value),
        arguments: command.arguments.clone(),
        user: command.user.clone(),
        ..Default::default()
    }
}

/// Extracts the grace period from a kill policy: how long a task may take to exit before it is
/// killed forcibly.
#[must_use]
pub fn grace_to_core(policy: Option<&v1::KillPolicy>) -> Option<std::time::Duration> {
    let grace = policy?.grace_period.as_ref()?;
    Some(time::duration_to_core(grace))
}

/// Converts a task's labels from Mesos' format to the core's.
#[must_use]
pub fn labels_to_core(labels: Option<&v1::Labels>) -> Vec<Label> {
    let labels = labels.map(|labels| labels.labels.as_slice());
    let label = |label: &v1::Label| Label {
        key: label.key.clone().unwrap_or_default(),
        value: label.value.clone(),
    };
    labels.unwrap_or_default().iter().map(label).collect()
}

/// Converts labels to the v1 API's message, or to `None` if there are no labels. The inverse of
/// [`labels_to_core`].
#[must_use]
pub fn labels_to_v1(labels: &[Label]) -> Option<v1::Labels> {
    let label = |label: &Label| v1::Label {
        key: Some(label.key.clone()),
        value: label.value.clone(),
    };
    (!labels.is_empty()).then(|| v1::Labels {
        labels: labels.iter().map(label).collect(),
    })
}

/// Converts optional bytes. Missing bytes become empty.
#[must_use]
pub fn bytes_to_core(bytes: Option<&[u8]>) -> Arc<[u8]> {
    bytes.map(Arc::from).unwrap_or_default()
}

/// Converts a byte string to an optional field of the v1 API. Returns `None` if it is empty.
#[must_use]
pub fn bytes_to_v1(bytes: &[u8]) -> Option<Vec<u8>> {
    (!bytes.is_empty()).then(|| bytes.to_vec())
}

/// Converts a task state from Mesos' v1 type to the core's type.
#[must_use]
pub const fn state_to_core(state: v1::TaskState) -> TaskState {
    use v1::TaskState as V;
    match state {
        V::Staging => TaskState::Staging,
        V::Starting => TaskState::Starting,
        V::Running => TaskState::Running,
        V::Killing => TaskState::Killing,
        V::Finished => TaskState::Finished,
        V::Failed => TaskState::Failed,
        V::Killed => TaskState::Killed,
        V::Error => TaskState::Error,
        V::Lost => TaskState::Lost,
        V::Dropped => TaskState::Dropped,
        V::Unreachable => TaskState::Unreachable,
        V::Gone => TaskState::Gone,
        V::GoneByOperator => TaskState::GoneByOperator,
        V::Unknown => TaskState::Unknown,
    }
}

/// Converts a task state to its form in the v1 API. This is the inverse of [`state_to_core`].
#[must_use]
pub const fn state_to_v1(state: TaskState) -> v1::TaskState {
    use v1::TaskState as V;
    match state {
        TaskState::Staging => V::Staging,
        TaskState::Starting => V::Starting,
        TaskState::Running => V::Running,
        TaskState::Killing => V::Killing,
        TaskState::Finished => V::Finished,
        TaskState::Failed => V::Failed,
        TaskState::Killed => V::Killed,
        TaskState::Error => V::Error,
        TaskState::Lost => V::Lost,
        TaskState::Dropped => V::Dropped,
        TaskState::Unreachable => V::Unreachable,
        TaskState::Gone => V::Gone,
        TaskState::GoneByOperator => V::GoneByOperator,
        TaskState::Unknown => V::Unknown,
    }
}
