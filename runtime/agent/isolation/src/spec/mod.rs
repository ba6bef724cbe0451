//! What a container consists of: one record, which the agent fills in and the launcher carries out.
//!
//! The default record describes no isolation at all: the program runs as the agent's user, in the
//! host's namespaces and file system. Each field adds one part.

mod capabilities;
mod check;
mod docker;
mod error;
mod identity;
pub mod kernel;
mod limits;
mod mount;
mod seccomp;

pub use capabilities::Capabilities;
pub use docker::DockerProfile;
pub use error::Error;
pub use identity::{IdMap, Ids, User};
pub use limits::Rlimit;
pub use mount::{Bind, Mount, Root, Secret, Tmpfs};
pub use seccomp::Seccomp;

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A container and its program.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The program that the container runs. The container ends with it, except after SIGTERM: then
    /// it ends with its last process.
    pub program: Program,
    /// The file by which a restarted agent finds the container. It exists before the supervisor
    /// starts any other process.
    pub pid_file: Option<PidFile>,
    /// The file that receives the program's exit status when the container has ended: a decimal
    /// number, the exit code or 128 + signal. It is missing if the supervisor was killed.
    pub status_file: Option<PathBuf>,
    /// The `cgroup.procs` file of each cgroup to enter.
    pub cgroups: Vec<PathBuf>,
    /// A running container to enter. Its namespaces and file system are used. The program, its
    /// user, cgroups and restrictions are those of this record: repeat the container's.
    pub join: Option<Process>,
    /// Which namespaces the container has of its own.
    pub namespaces: Namespaces,
    /// The host name within the container. It needs [`Namespace::New`] for `uts`.
    pub hostname: Option<String>,
    /// The container's own root file system. `None` for the host's.
    pub root: Option<Root>,
    /// What is mounted, in this order, after the system's own file systems.
    pub mounts: Vec<Mount>,
    /// Device files of the host, below `/dev`, that the container also has. It needs a `root`.
    pub devices: Vec<PathBuf>,
    /// The size of a private `/dev/shm`. By default it is 64 MiB with an own `root`, half of the
    /// memory with an own `ipc` namespace, and otherwise the host's `/dev/shm` is used.
    pub shm_bytes: Option<u64>,
    /// Which ids of the host the container's users have. With it, root in the container is an
    /// ordinary user of the host. It needs a `root`, or a container to `join` that has the same
    /// map.
    pub id_map: Option<IdMap>,
    /// The program's user.
    pub user: User,
    /// `None` keeps all that the user has.
    pub capabilities: Option<Capabilities>,
    /// Whether the program can gain no privileges through set-user-ID files such as `sudo`.
    pub no_new_privs: bool,
    /// Which system calls are refused. A filter implies `no_new_privs`.
    pub seccomp: Option<Seccomp>,
    /// Limits of the program and its children.
    pub rlimits: Vec<Rlimit>,
    /// Makes the program a likelier (up to 1000) or less likely (down to -1000) victim when memory
    /// runs out, see [`Limits::oom_score_adj`](crate::cgroup::Limits::oom_score_adj). `None` keeps
    /// the agent's value.
    pub oom_score_adj: Option<i16>,
    /// The number of the signal that the program receives in place of SIGTERM. It needs a `root`.
    pub stop_signal: Option<i32>,
    /// Makes the program process 1 of a pid namespace within the container's. It must then reap
    /// orphans, and it only receives the signals that it handles. It needs a `root`, and
    /// [`Namespace::New`] for `pid`.
    pub is_process_1: bool,
    /// Gives the program a terminal of this size instead of the files for its input and output.
    pub terminal: Option<TerminalSize>,
    /// Lets the program write only in its working directory, if the kernel has a
    /// [fence](crate::fence). This implies `no_new_privs` there.
    pub is_fenced: bool,
}

/// The program of a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Program {
    /// Its path in the container, or a name to be found through the variable `PATH`.
    pub path: String,
    /// All arguments. The first is the name by which the program is called.
    pub arguments: Vec<String>,
    /// All environment variables; none are inherited.
    pub environment: Vec<(String, String)>,
    /// Its working directory. In an own root file system it is created if it is missing, unless it
    /// is in a volume, and a relative path starts at `/`.
    pub working_dir: Option<PathBuf>,
}

/// The namespaces of a container. Mounts are private as soon as the record needs any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespaces {
    /// Process ids.
    pub pid: Namespace,
    /// Shared memory, semaphores and message queues, and also `/dev/shm`.
    pub ipc: Namespace,
    /// The host name.
    pub uts: Namespace,
    /// Network interfaces. A new namespace has only a loopback interface.
    pub network: Namespace,
}

/// One namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Namespace {
    /// The agent's.
    #[default]
    Shared,
    /// A new one.
    New,
    /// The one at this path, for example `/proc/<pid>/ns/net` or a file below `/run/netns`.
    At(PathBuf),
}

/// The file that describes a running container.
///
/// The agent announces the container by creating this file, with any contents. The supervisor locks
/// the announcement until it has replaced it. If the agent dies, the next one takes the same lock,
/// and then finds one of two things:
///
/// - The supervisor's file: the container goes on, and must not be started again.
/// - The announcement: the program has not begun, and never will once the file is deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PidFile {
    pub(crate) path: PathBuf,
    /// A JSON object. It travels as text because the record's format cannot hold any JSON value.
    pub(crate) fields: String,
}

impl PidFile {
    /// The file at `path`: a JSON object with `fields`, and with `pid`, `start_ticks` and `boot_id`
    /// of the container's supervisor.
    ///
    /// # Errors
    /// When `fields` is no JSON object.
    pub fn new(path: PathBuf, fields: &impl Serialize) -> Result<PidFile, Error> {
        let fields = serde_json::to_string(fields)
            .map_err(|error| Error::InvalidPidFile(error.to_string()))?;
        if !fields.starts_with('{') {
            return Err(Error::InvalidPidFile(format!(
                "the fields of a pid file must be an object: {fields}"
            )));
        }
        Ok(PidFile { path, fields })
    }
}

/// A process of this host. The start time distinguishes it from a later one with the same pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Its pid on the host.
    pub pid: u32,
    /// When it started, in clock ticks since the host's boot.
    pub start_ticks: u64,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    /// Characters in a line.
    pub columns: u16,
    /// Lines.
    pub rows: u16,
}
