//! What all containers of an agent have in common.

use super::claims::Missing;
use super::disk::Policy;
use super::docker::Docker;
use super::fetcher::Fetcher;
use super::host_paths::HostPath;
use super::isolation::Isolation;
use super::libmesos::Libmesos;
use super::name_servers::NameServers;
use super::output::Rotation;
use super::roots::Roots;
use super::run_dir::RunDir;
use super::sandbox::WorkDir;
use super::token::ExecutorKey;
use super::volumes::Directories;
use crate::host_services::ClusterNetwork;
use crate::node::history::SharedHistory;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tepui_host_network::Fence;
use tepui_isolation::network::Networks;
use tepui_process::net::find::Masters;

/// The settings that all containers of an agent share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The agent's work directory, in which sandboxes are created.
    pub work_dir: WorkDir,
    /// The directories of persistent volumes.
    pub volumes: Arc<Directories>,
    /// The directory for the runtime files of running containers, such as their PID files.
    pub run_dir: RunDir,
    /// `host:port` where the agent listens for executors.
    pub endpoint: String,
    /// The masters, from which the values of secrets are fetched.
    pub masters: Masters,
    /// The environment variables that every executor starts with.
    pub variables: Vec<(String, String)>,
    /// The library for frameworks that use Mesos' Java binding.
    pub libmesos: Libmesos,
    /// Signs the tokens of executors.
    pub executor_key: ExecutorKey,
    /// The mechanisms that isolate containers from the host.
    pub isolation: Arc<Isolation>,
    /// The container features that this agent lacks.
    pub missing: Missing,
    /// Fetches the files that tasks and executors ask for.
    pub fetcher: Arc<Fetcher>,
    /// Images, and the root file systems of containers.
    pub roots: Roots,
    /// Docker Engine, if the agent may use it.
    pub docker: Option<Arc<Docker>>,
    /// Whether the host has Docker Engine, which gets no tasks.
    pub has_unused_engine: bool,
    /// The networks that containers can join.
    pub networks: Networks,
    /// The network that connects containers on all hosts.
    pub cluster_network: ClusterNetwork,
    /// Set in a trial cluster, whose containers must not reach the outside.
    pub fence: Option<Arc<Fence>>,
    /// The DNS servers for containers whose networks specify none.
    pub name_servers: NameServers,
    /// The directories of the host that tasks may mount.
    pub host_paths: Vec<HostPath>,
    /// The sandbox's path in containers with an image.
    pub sandbox_directory: PathBuf,
    /// How often the disk usage of containers is measured.
    pub disk_watch_interval: Duration,
    /// How much of the disk must stay free.
    pub disk_policy: Policy,
    /// How much output is kept. `None` if the file system does not support rotation.
    pub output: Option<Rotation>,
    /// Receives the sandboxes of exited containers, for their deletion.
    pub ended: mpsc::Sender<PathBuf>,
    /// How long an executor may take to exit, unless its description sets a time.
    pub shutdown_grace: Duration,
    /// How long an executor waits for its agent to come back.
    pub recovery_timeout: Duration,
    /// How long a restarted agent waits for its executors to reconnect.
    pub reregistration_timeout: Duration,
    /// The agent's shared history, in which file downloads for containers are counted and the pids
    /// of executors are recorded.
    pub history: SharedHistory,
}
