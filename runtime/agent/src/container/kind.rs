//! Which program an executor runs, and what its container needs.

use super::secrets;
use super::share::Share;
use std::collections::BTreeMap;
use std::mem;
use tepui_core::agent::ContainerLaunch;
use tepui_core::ids::{ContainerId, TaskId, UpdateId};
use tepui_core::model::{CommandInfo, TaskInfo};
use tepui_core::resources::Resources;
use tepui_mesos::convert::task::command_to_core;
use tepui_mesos::protobuf;
use tepui_mesos::reflect::Message;
use tepui_mesos::secrets::Secrets;
use tepui_mesos::v1::{self, command_info::Uri, executor_info::Type};

/// The kind of program that runs as an executor: one of the two built-in executors, or a custom
/// command.
#[derive(Clone, Debug)]
pub(super) enum Program {
    /// The built-in executor for one command task.
    Command,
    /// The program is the built-in executor for task groups.
    Groups,
    /// A custom executor, which runs this command.
    Custom(CommandInfo),
}

/// The ID of the nested container for a task in a group: two FNV-1a hashes over the executor's
/// container ID and the task ID. The agent and the executor both compute it, so it is never sent.
#[must_use]
pub fn nested_id(container_id: &ContainerId, task_id: &TaskId) -> String {
    let hash = |seed: u64| {
        let names = [container_id.as_str(), "/", task_id.as_str()];
        let bytes = names.iter().flat_map(|name| name.bytes());
        bytes.fold(seed, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    };
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&hash(0xcbf2_9ce4_8422_2325).to_be_bytes());
    bytes[8..].copy_from_slice(&hash(0x8422_2325_cbf2_9ce4).to_be_bytes());
    UpdateId(bytes).to_string()
}

/// The parts of an executor's description that are needed to start its container. For a command
/// task, they come from the task's description.
#[derive(Clone, Debug)]
pub(super) struct Kind {
    /// The kind of executor.
    pub(super) program: Program,
    /// Files to fetch.
    pub(super) uris: Vec<Uri>,
    /// The executor's or the task's `ContainerInfo`.
    pub(super) container: Option<v1::ContainerInfo>,
    /// The named volumes of a task. They are taken out of its `container`, where they are refused.
    pub(super) named_volumes: Vec<v1::NamedVolumeMount>,
    /// The executor's or the task's `CommandInfo`.
    pub(super) command: Option<v1::CommandInfo>,
    /// The command in the core's model, with the secret values in its environment.
    pub(super) run: Option<CommandInfo>,
    /// The task's own resource limits, by resource name.
    pub(super) limits: BTreeMap<String, v1::value::Scalar>,
    /// The error, if the description could not be fully decoded.
    pub(super) unreadable: Option<String>,
    /// Whether to join the command and the image's entrypoint as Docker Engine does.
    pub(super) as_docker: bool,
}

impl Kind {
    /// Extracts the container settings of an executor. For a command task, use [`Kind::of_task`]
    /// instead.
    pub(super) fn of(launch: &ContainerLaunch) -> Kind {
        Kind::of_executor(launch, described_executor(launch))
    }

    /// Like [`Kind::of`], for a caller that has already called [`described_executor`] and passes
    /// its result as `described`.
    pub(super) fn of_executor(
        launch: &ContainerLaunch,
        described: Result<v1::ExecutorInfo, String>,
    ) -> Kind {
        let Some(command) = &launch.command else {
            return Kind::new(Program::Command, None, None);
        };
        let executor = match described {
            Ok(executor) => executor,
            Err(problem) => {
                return Kind {
                    unreadable: Some(problem),
                    ..Kind::new(Program::Custom(command.clone()), None, None)
                };
            }
        };
        let program = match (executor.r#type, &executor.command) {
            (Some(Type::Default), _) => Program::Groups,
            (_, Some(own)) => Program::Custom(command_to_core(own)),
            (_, None) => Program::Custom(command.clone()),
        };
        let container = executor.container.map(|container| *container);
        Kind::new(program, executor.command, container)
    }

    /// Extracts the container settings of a command task, or of a task in a group. `task` comes
    /// from [`described`].
    pub(super) fn of_task(task: &v1::TaskInfo) -> Kind {
        let mut container = task.container.as_deref().cloned();
        let mounts = container
            .as_mut()
            .map(|info| mem::take(&mut info.named_volumes));
        Kind {
            named_volumes: mounts.unwrap_or_default(),
            limits: task.limits.clone(),
            ..Kind::new(Program::Command, task.command.clone(), container)
        }
    }

    /// The resources and limits of the task's container. `requested` may include the resources of
    /// its executor.
    pub(super) fn share(&self, requested: &Resources) -> Share {
        Share::new(requested.clone(), &self.limits)
    }

    fn new(
        program: Program,
        mut command: Option<v1::CommandInfo>,
        mut container: Option<v1::ContainerInfo>,
    ) -> Kind {
        let uris = command.as_ref().map(|command| command.uris.clone());
        let mut lost_secret = false;
        let mut look = |secret: &mut v1::Secret| {
            lost_secret |= secret.value.is_none() && secret.reference.is_none();
        };
        command.each(&mut look);
        container.each(&mut look);
        Kind {
            program,
            uris: uris.unwrap_or_default(),
            container,
            named_volumes: Vec::new(),
            run: command.as_ref().map(command_to_core),
            command,
            limits: BTreeMap::new(),
            unreadable: lost_secret.then(|| {
                String::from(
                    "a secret cannot be decrypted any more, because this host was rebooted: \
                     launch the task again",
                )
            }),
            as_docker: false,
        }
    }
}

/// The description of a task that is about to run, with the values of its secrets. Its container,
/// its limits and its checks are all read from this one message.
///
/// # Errors
/// See [`decode`].
pub(crate) fn described(task: &TaskInfo) -> Result<v1::TaskInfo, String> {
    let mut message = decode(&task.verbatim)?;
    secrets::reveal(&mut message);
    Ok(message)
}

/// Like [`described`], but returns the full Mesos description of an executor. It is empty for the
/// executor of a command task, which has no description of its own.
pub(super) fn described_executor(launch: &ContainerLaunch) -> Result<v1::ExecutorInfo, String> {
    if launch.command.is_none() {
        return Ok(v1::ExecutorInfo::default());
    }
    let mut message = decode(&launch.executor.verbatim)?;
    secrets::reveal(&mut message);
    Ok(message)
}

/// Decodes the original description of a task or an executor. `verbatim` is empty if the core's own
/// types already hold every field, as for the built-in executors.
///
/// # Errors
/// If the bytes are invalid. The container must not start then, because it could lack its image or
/// its limits.
pub(crate) fn decode<M: Message>(verbatim: &[u8]) -> Result<M, String> {
    if verbatim.is_empty() {
        return Ok(M::default());
    }
    protobuf::decode(verbatim).map_err(|error| {
        let name = M::NAME;
        format!("the {name} cannot be decoded ({error}): its scheduler must send a valid message")
    })
}
