//! Flags that control how containers are isolated from the host.

use super::container_flags::ContainerFlags;
use crate::container::devices::AllowedDevices;
use crate::container::gpus::{self, Gpus};
use crate::container::isolation::{Isolation, Isolator, Options};
use crate::container::metadata::{self, Grant};
use crate::container::run_dir::RunDir;
use crate::container::sandbox::WorkDir;
use clap::{ArgAction, Args, ValueEnum};
use rustix::process::geteuid;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_http::BlockedAddresses;
use tepui_isolation::cgroup::enclosing_service;
use tepui_isolation::launch::ImagePlaces;
use tepui_mesos::duration;

/// The users that tasks may run as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum TaskUsers {
    /// All users of the host except root.
    Ordinary,
    /// All users of the host, root included.
    Root,
}

/// The kernel refuses a BPF program that is too long, and then no address would be blocked.
const METADATA_ADDRESSES_MAX: usize = 32;

/// The minimum interval between disk measurements, so that they cannot keep a CPU busy.
const WATCH_INTERVAL_MIN: Duration = Duration::from_millis(100);

fn watch_interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse(text).map_err(|error| error.to_string())?;
    Ok(interval.max(WATCH_INTERVAL_MIN))
}

/// How containers are isolated from the host.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct IsolationFlags {
    /// The host users that tasks may run as. This does not restrict root inside a container image.
    /// An agent that is not root runs all tasks as its own user.
    #[arg(long, env = "TEPUI_TASK_USERS", default_value = "ordinary")]
    pub(super) task_users: TaskUsers,
    /// Users of this host that tasks may not run as, for example the one that runs a master.
    #[arg(long, env = "TEPUI_DENIED_USERS", value_delimiter = ',')]
    pub(super) denied_users: Vec<String>,
    /// Container protections to disable: memory, cpu, processes, devices, pid_namespace,
    /// ipc_namespace, no_new_privileges, seccomp, disk, user_namespace, private_files, metadata.
    /// All are enabled where the host supports them. Without user_namespace, root in an image is
    /// root on the host, with fewer capabilities. A host without user namespaces runs images only
    /// if user_namespace is listed here, or with --task_users=root.
    #[arg(long, env = "TEPUI_NO_ISOLATION", value_delimiter = ',')]
    pub(super) no_isolation: Vec<Isolator>,
    /// Additional directories and files to hide from tasks in a secure cluster, for example a
    /// master's --work_dir. The agent's own directories and --security_dir are always hidden.
    #[arg(long, env = "TEPUI_HIDDEN_PATHS", value_delimiter = ',')]
    pub(super) hidden_paths: Vec<PathBuf>,
    /// The apps, jobs and roles whose tasks may reach the cloud's metadata service, and so use the
    /// host's role, for example app:/data/%,job:etl-%,role:spark [default: none].
    #[arg(long, env = "TEPUI_METADATA_ACCESS", value_delimiter = ',')]
    pub(super) metadata_access: Vec<Grant>,
    /// The addresses of the cloud's metadata service. Tasks can use them only for DNS and UDP
    /// [default: those of the common clouds].
    #[arg(
        long,
        env = "TEPUI_METADATA_ADDRESSES",
        value_delimiter = ',',
        default_value = metadata::ADDRESSES,
        hide_default_value = true
    )]
    pub(super) metadata_addresses: Vec<IpAddr>,
    /// Devices that all containers may use, for example /dev/fuse,/dev/kvm. Mesos' JSON format is
    /// accepted too. Harmless devices such as /dev/null are always allowed.
    #[arg(long, env = "TEPUI_ALLOWED_DEVICES", default_value = "")]
    pub(super) allowed_devices: AllowedDevices,
    /// The GPUs that tasks can use, for example 0,1 for /dev/nvidia0 and /dev/nvidia1 [default: all
    /// of this host].
    #[arg(
        long,
        env = "TEPUI_NVIDIA_GPU_DEVICES",
        value_delimiter = ',',
        value_parser = gpus::parse
    )]
    pub(super) nvidia_gpu_devices: Option<Vec<u32>>,
    /// How often to measure the disk usage of tasks, at least 100ms. Tasks that use more than they
    /// requested are killed.
    #[arg(
        long,
        env = "TEPUI_CONTAINER_DISK_WATCH_INTERVAL",
        default_value = "15secs",
        value_parser = watch_interval
    )]
    pub(super) container_disk_watch_interval: Duration,
    /// The parent cgroup of all containers.
    #[arg(long, env = "TEPUI_CGROUPS_ROOT", default_value = "mesos")]
    pub(super) cgroups_root: String,
    /// Limit containers to the CPU time that they requested, even if the host is idle.
    #[arg(long, env = "TEPUI_CGROUPS_ENABLE_CFS", num_args = 0..=1,
          default_value_t = false, default_missing_value = "true", require_equals = true)]
    pub(super) cgroups_enable_cfs: bool,
    /// Mesos' negated form of the flag, which selects the default.
    #[arg(
        long = "no-cgroups_enable_cfs",
        hide = true,
        conflicts_with = "cgroups_enable_cfs"
    )]
    pub(super) no_cgroups_enable_cfs: bool,
    /// Start containers a few milliseconds faster. An agent that runs as root sets the cgroup
    /// option favordynmods for the whole host, until the next boot. This makes every fork on the
    /// host slightly slower.
    #[arg(long, env = "TEPUI_CGROUPS_FAVORDYNMODS", num_args = 0..=1, action = ArgAction::Set,
          default_value_t = true, default_missing_value = "true", require_equals = true)]
    pub(super) cgroups_favordynmods: bool,
    /// The directory for the files of running containers. It should not survive a reboot [default:
    /// /run/tepui for root, otherwise in --work_dir].
    #[arg(long, env = "TEPUI_RUNTIME_DIR")]
    pub(super) runtime_dir: Option<PathBuf>,
}

impl IsolationFlags {
    /// The numbers of the GPUs that tasks can use.
    pub(super) fn gpus(&self) -> Vec<u32> {
        self.nvidia_gpu_devices.clone().unwrap_or_else(gpus::find)
    }

    /// The addresses from which the agent itself downloads nothing for tasks.
    pub(super) fn blocked_addresses(&self) -> Result<BlockedAddresses, String> {
        if self.metadata_addresses.len() > METADATA_ADDRESSES_MAX {
            return Err(format!(
                "--metadata_addresses: list at most {METADATA_ADDRESSES_MAX} addresses"
            ));
        }
        if self.no_isolation.contains(&Isolator::Metadata) {
            return Ok(BlockedAddresses::default());
        }
        Ok(BlockedAddresses::with_metadata(&self.metadata_addresses))
    }

    /// Probes which isolation features the host supports, and logs the missing ones.
    pub(super) fn isolation(
        &self,
        containers: &ContainerFlags,
        work_dir: &WorkDir,
        run_dir: &RunDir,
        hidden: Vec<PathBuf>,
    ) -> Isolation {
        let isolation = Isolation::find(Options {
            off: self.no_isolation.iter().copied().collect(),
            cgroups_root: self.cgroups_root.clone(),
            cpu_quota: self.cgroups_enable_cfs,
            devices: self.allowed_devices.clone(),
            gpus: Gpus::open(&self.gpus(), run_dir.gpus_file()),
            root_tasks: self.task_users == TaskUsers::Root,
            denied_users: self.denied_users.clone(),
            seccomp_directory: containers.seccomp_config_dir.clone(),
            images: containers.image_places(work_dir.root()),
            favordynmods: self.cgroups_favordynmods,
            hidden,
            metadata_addresses: self.metadata_addresses.clone(),
            metadata_grants: self.metadata_access.clone(),
        });
        if !isolation.missing().is_empty() {
            tracing::warn!(
                "containers lack protection: {}. Run 'tepui doctor' to see how to fix this",
                isolation.explain_missing()
            );
        }
        // Warn only if the agent is root. Otherwise the warning above already explains why it runs
        // no images.
        if geteuid().is_root()
            && let Err(why) = isolation.allows_images()
        {
            tracing::warn!("this agent runs no images itself: {why}");
        }
        if let Some(service) = enclosing_service(&self.cgroups_root) {
            tracing::warn!(
                "by default, systemd kills the tasks when {service} stops or restarts, because \
                 the agent cannot create a cgroup outside the service: run the agent as root"
            );
        }
        isolation.warn_of_exposure();
        isolation
    }
}

impl ContainerFlags {
    /// The directories in which an agent with this work directory stores image files.
    pub(super) fn image_places(&self, work_dir: &Path) -> ImagePlaces {
        let store = self.docker_store_dir.clone();
        ImagePlaces {
            layers: store.unwrap_or_else(|| work_dir.join("images")),
            written: work_dir.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurements_have_a_pause() {
        assert_eq!(watch_interval("0secs"), Ok(WATCH_INTERVAL_MIN));
        assert_eq!(watch_interval("15secs"), Ok(Duration::from_secs(15)));
    }
}
