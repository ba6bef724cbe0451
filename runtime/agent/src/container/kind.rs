//! Which program an executor runs, and what its container needs.

use super::secrets;
use tepui_core::agent::ContainerLaunch;
use tepui_core::ids::{ContainerId, TaskId, UpdateId};
use tepui_core::model::{CommandInfo, TaskInfo};
use tepui_mesos::convert::task::command_to_core;
use tepui_mesos::protobuf;
use tepui_mesos::reflect::Message;
use tepui_mesos::secrets::Secrets;
use tepui_mesos::v1::{self, command_info::Uri, executor_info::Type};

/// The program that an executor runs.
#[derive(Clone, Debug)]
pub(super) enum Program {
    /// The agent's own executor for one command task.
    Command,
    /// The agent's own executor for groups of tasks.
    Groups,
    /// The framework's own executor.
    Custom(CommandInfo),
}

/// The id of the nested container for one task of a group. The agent and the executor both compute
/// it from the ids of the executor's container and of the task, so it is never sent (FNV-1a, twice,
/// over both).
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

/// What a container needs from the description of its executor or, for a command task, of the task.
#[derive(Clone, Debug)]
pub(super) struct Kind {
    /// Which program it is.
    pub(super) program: Program,
    /// Files to fetch.
    pub(super) uris: Vec<Uri>,
    /// The executor's or the task's `ContainerInfo`.
    pub(super) container: Option<v1::ContainerInfo>,
    /// The executor's or the task's `CommandInfo`.
    pub(super) command: Option<v1::CommandInfo>,
    /// The same as the core has it, but with the secrets in its environment.
    pub(super) run: Option<CommandInfo>,
    /// Why the description cannot be obeyed as a whole.
    pub(super) unreadable: Option<&'static str>,
    /// Whether to join the command and the image's entrypoint as Docker Engine does.
    pub(super) as_docker: bool,
}

impl Kind {
    pub(super) fn of(launch: &ContainerLaunch) -> Kind {
        let (mut executor, is_whole) = read::<v1::ExecutorInfo>(&launch.executor.verbatim);
        secrets::reveal(&mut executor);
        let program = match &launch.command {
            Some(_) if executor.r#type == Some(Type::Default) => Program::Groups,
            Some(command) => {
                let own = executor.command.as_ref().map(command_to_core);
                Program::Custom(own.unwrap_or_else(|| command.clone()))
            }
            None => {
                let task = launch.task.as_deref();
                return task.map_or_else(|| Kind::new(Program::Command, None, None), Kind::of_task);
            }
        };
        let container = executor.container.map(|container| *container);
        Kind::new(program, executor.command, container).checked(is_whole)
    }

    /// What a command task, or a task of a group, needs.
    pub(super) fn of_task(task: &TaskInfo) -> Kind {
        let (mut info, is_whole) = read::<v1::TaskInfo>(&task.verbatim);
        secrets::reveal(&mut info);
        let container = info.container.map(|container| *container);
        Kind::new(Program::Command, info.command, container).checked(is_whole)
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
            run: command.as_ref().map(command_to_core),
            command,
            unreadable: lost_secret.then_some(
                "a secret cannot be decrypted any more, because this host was started again: \
                 launch the task again",
            ),
            as_docker: false,
        }
    }

    fn checked(self, is_whole: bool) -> Kind {
        let problem = (!is_whole).then_some("the task's description cannot be decoded");
        Kind {
            unreadable: problem.or(self.unreadable),
            ..self
        }
    }
}

/// Decodes a description. False if that failed: then the task must not run, because it could lack
/// what it asks for. The agent's own executors have an empty description, which is correct.
fn read<M: Message>(verbatim: &[u8]) -> (M, bool) {
    match protobuf::decode(verbatim) {
        Ok(message) => (message, true),
        Err(_) => (M::default(), verbatim.is_empty()),
    }
}
