//! The specification of a container, which the agent fills in and the launcher executes.
//!
//! The default spec has no isolation at all: the program runs as the agent's user, in the host's
//! namespaces and file system. Each field adds one kind of isolation.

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
pub use mount::{Bind, Directory, Entry, Mount, Persistent, Root, Secret, Tmpfs};
pub use seccomp::Seccomp;

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::{fs, io};

/// A container and its program.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The program to run. The container stops when this program exits. After SIGTERM, it instead
    /// stops when its last process exits.
    pub program: Program,
    /// The file by which a restarted agent finds the container. It exists before the supervisor
    /// starts any other process.
    pub pid_file: Option<PidFile>,
    /// The file that receives the program's exit status when the container has exited: a decimal
    /// number, the exit code or 128 + signal. An exit code above 128 begins with `+`. The file is
    /// missing if the supervisor was killed.
    pub status_file: Option<PathBuf>,
    /// The file that registers the container's output for rotation. Requires `pid_file`.
    pub output_registration: Option<Registration>,
    /// The `cgroup.procs` file of each cgroup to enter.
    pub cgroups: Vec<PathBuf>,
    /// A running container whose namespaces and file system to join. The program, user, cgroups and
    /// restrictions still come from this spec, so copy the container's values here.
    pub join: Option<Process>,
    /// The namespaces that the container uses.
    pub namespaces: Namespaces,
    /// The host name within the container. It needs [`Namespace::New`] for `uts`.
    pub hostname: Option<String>,
    /// The container's own root file system. `None` for the host's.
    pub root: Option<Root>,
    /// The mounts, which are attached in this order, after the kernel's file systems such as
    /// `/proc` and `/dev`.
    pub mounts: Vec<Mount>,
    /// Host device files under `/dev` to add to the container. Requires the field `root` to be set.
    pub devices: Vec<PathBuf>,
    /// The size of a private `/dev/shm`. The default is 64 MiB if the container has its own `root`,
    /// and half of the host's memory if it only has its own `ipc` namespace. With neither, the
    /// container uses the host's `/dev/shm`.
    pub shm_bytes: Option<u64>,
    /// Maps the container's users to host IDs, so that root in the container is unprivileged on the
    /// host. Requires `root`, or a container to `join` that has the same map.
    pub id_map: Option<IdMap>,
    /// The program's user.
    pub user: User,
    /// Whether an image's user has its own group among its supplementary groups, and `/` as its
    /// home directory if the image names none. Docker does both.
    pub completes_user: bool,
    /// Whether the container's own `root` gets `/.dockerenv` and `/etc/mtab`, as in Docker. Some
    /// programs keep their data in their volume only if they find the first.
    pub has_files_of_docker: bool,
    /// The program's capabilities. `None` keeps all capabilities of the user.
    pub capabilities: Option<Capabilities>,
    /// Prevents the program from gaining privileges through setuid files such as `sudo`.
    pub no_new_privs: bool,
    /// Which system calls are refused. A filter implies `no_new_privs`.
    pub seccomp: Option<Seccomp>,
    /// Limits of the program and its children.
    pub rlimits: Vec<Rlimit>,
    /// Makes the program a likelier (up to 1000) or less likely (down to -1000) victim when memory
    /// runs out, see [`Limits::oom_score_adj`](crate::cgroup::Limits::oom_score_adj). `None` keeps
    /// the agent's value.
    pub oom_score_adj: Option<i16>,
    /// The number of the signal that the program receives in place of SIGTERM. Requires the field
    /// `root` to be set.
    pub stop_signal: Option<i32>,
    /// Runs the program as process 1 of a second PID namespace, nested in the container's. The
    /// program must then reap orphans, and receives only the signals that it handles. Requires the
    /// field `root` to be set, and [`Namespace::New`] for `pid`.
    pub is_process_1: bool,
    /// Sends signals only to the program, instead of its process group. Other processes get the
    /// stop signal when their parents have exited.
    pub signals_only_program: bool,
    /// Gives the program a terminal of this size instead of the files for its input and output.
    pub terminal: Option<TerminalSize>,
    /// Restricts writes to the working directory, if the kernel supports [Landlock](crate::fence).
    /// In that case this implies `no_new_privs`.
    pub is_fenced: bool,
    /// Hides files with [Landlock](crate::fence::hide). Implies `no_new_privs`.
    pub hiding: Option<Hiding>,
}

/// The files of the host that a program must not use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hiding {
    /// Absolute paths without symlinks. They need not exist.
    pub hidden: Vec<PathBuf>,
    /// Directories that stay accessible, even inside hidden ones. Relative paths start at the
    /// program's working directory.
    pub visible: Vec<PathBuf>,
}

/// The program that a container runs, with its arguments, environment and working directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Program {
    /// The program's path in the container, or a name to look up in `PATH`.
    pub path: String,
    /// All arguments. The first is the name by which the program is called.
    pub arguments: Vec<String>,
    /// All environment variables; none are inherited.
    pub environment: Vec<(String, String)>,
    /// The working directory. If the container has its own root file system, a relative path starts
    /// at `/`, and a missing directory is created unless it is in a volume.
    pub working_dir: Option<PathBuf>,
}

/// The namespaces of a container. It also gets a mount namespace if the spec requires any mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespaces {
    /// The PID namespace, which isolates process ids.
    pub pid: Namespace,
    /// The IPC namespace, which isolates shared memory, semaphores and message queues. This setting
    /// also applies to `/dev/shm`.
    pub ipc: Namespace,
    /// The UTS namespace, which determines the container's host name.
    pub uts: Namespace,
    /// Network interfaces. A new namespace has only a loopback interface.
    pub network: Namespace,
}

/// Which namespace of one kind the container uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Namespace {
    /// The agent's namespace.
    #[default]
    Shared,
    /// A new namespace.
    New,
    /// The namespace at this path, for example `/proc/<pid>/ns/net` or a file under `/run/netns`.
    At(PathBuf),
}

/// The file that describes a running container.
///
/// The agent announces a container by creating this file as a placeholder, with any contents. The
/// supervisor holds a lock on the placeholder until it has replaced it. If the agent dies, the next
/// agent takes the same lock and finds one of two things:
///
/// - The supervisor's file: the container is running, and must not be started again.
/// - The placeholder: the program has not started, and never will once the file is deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PidFile {
    pub(crate) path: PathBuf,
    /// A JSON object, kept as a string because the spec's binary encoding cannot hold arbitrary
    /// JSON.
    pub(crate) fields: String,
}

impl PidFile {
    /// Describes a file at `path` that will contain `fields`, plus the `pid`, `start_ticks` and
    /// `boot_id` of the container's supervisor.
    ///
    /// # Errors
    /// If `fields` is not a JSON object.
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

/// A file that the supervisor creates before it copies the first output, or when the program has
/// run for a tenth of a second. A program that exits earlier and leaves its output files empty gets
/// none, so that the watchdog need not watch them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Registration {
    /// The file's path. Its directory must exist.
    pub path: PathBuf,
    /// What is written to the file.
    pub contents: String,
}

impl Registration {
    /// Creates the file, or replaces it. Readers never see it half written.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn write(&self) -> io::Result<()> {
        let new = self.path.with_extension("new");
        fs::write(&new, &self.contents)?;
        fs::rename(new, &self.path)
    }
}

/// A process of this host. The start time distinguishes it from a later one with the same pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// The PID on the host.
    pub pid: u32,
    /// The start time, in clock ticks since boot.
    pub start_ticks: u64,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    /// Characters in a line.
    pub columns: u16,
    /// The height of the terminal, in lines.
    pub rows: u16,
}
