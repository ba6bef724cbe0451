//! Isolates containers from the host and from each other, as far as the host and the flags allow.

mod hidden;
mod images;
mod isolator;
mod numbering;

pub use isolator::{Isolator, UnknownIsolator};

use super::devices::AllowedDevices;
use super::gpus::Gpus;
use super::metadata::Grant;
use super::privileges::IDS;
use super::share::Share;
use super::user::User;
use isolator::{ISOLATORS, why_missing};
use parking_lot::Mutex;
use rustix::process::geteuid;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use tepui_isolation::cgroup::{Blocker, Controller, Group, Groups, Limits};
use tepui_isolation::launch::{Helper, ImagePlaces, Support, host_support};
use tepui_isolation::spec::{self, Capabilities, ContainerSpec, Namespace, Seccomp};

/// The highest value, so that the kernel kills containers with revocable resources first.
const REVOCABLE_OOM_SCORE_ADJ: i16 = 1_000;

/// The operator's settings for how the agent isolates containers.
#[derive(Debug, Default)]
pub struct Options {
    /// The isolators that are disabled.
    pub off: BTreeSet<Isolator>,
    /// The directory for containers in the host's cgroups.
    pub cgroups_root: String,
    /// Whether containers may use no more CPU time than requested, even if the host is idle.
    pub cpu_quota: bool,
    /// Devices that all containers may use in addition to the harmless ones.
    pub devices: AllowedDevices,
    /// The GPUs that containers can request.
    pub gpus: Gpus,
    /// Whether tasks may be root on the host.
    pub root_tasks: bool,
    /// The accounts of the host that tasks may not use.
    pub denied_users: Vec<String>,
    /// The directory with filters for system calls that tasks can name.
    pub seccomp_directory: Option<PathBuf>,
    /// Where the files of images are.
    pub images: ImagePlaces,
    /// Whether the agent may set the host-wide cgroup option `favordynmods`, to start containers
    /// faster.
    pub favordynmods: bool,
    /// The absolute paths to hide from tasks. They are hidden only once the agent has joined a
    /// secure cluster.
    pub hidden: Vec<PathBuf>,
    /// The addresses of clouds' metadata services.
    pub metadata_addresses: Vec<IpAddr>,
    /// The apps, jobs and roles whose tasks may connect to those addresses.
    pub metadata_grants: Vec<Grant>,
}

/// The isolation of an agent's containers.
#[derive(Debug)]
pub struct Isolation {
    helper: Helper,
    support: Support,
    groups: Option<Groups>,
    seccomp: Option<Seccomp>,
    /// The seccomp filter for containers that have an image.
    image_seccomp: Option<Seccomp>,
    /// A shorter filter that has the same effect as `seccomp` on programs without Linux
    /// capabilities.
    plain_seccomp: Option<Seccomp>,
    /// Blocks the metadata addresses, unless that isolator is missing.
    blocker: Option<Blocker>,
    options: Options,
    /// The isolators that are disabled or unsupported, each with the reason.
    missing: BTreeMap<Isolator, String>,
    /// The user namespace that undoes the id map of images, once a mount has needed it.
    unshifting: Mutex<Option<OwnedFd>>,
}

impl Isolation {
    /// Probes which isolation features the host supports. Blocks for a few milliseconds.
    #[must_use]
    pub fn find(options: Options) -> Isolation {
        let groups = Groups::find(&options.cgroups_root);
        let support = probe(options.images.clone());
        let mut missing = why_missing(&groups, &support);
        for isolator in &options.off {
            missing.insert(*isolator, String::from("switched off by --no_isolation"));
        }
        groups.sweep();
        if options.favordynmods && geteuid().is_root() {
            speed_up(&groups);
        }
        let seccomp = match Seccomp::docker_default(None) {
            Ok(_) if missing.contains_key(&Isolator::Seccomp) => None,
            Ok(filter) => Some(filter),
            Err(error) => {
                missing
                    .entry(Isolator::Seccomp)
                    .or_insert(error.to_string());
                None
            }
        };
        let blocker = match Blocker::load(&options.metadata_addresses) {
            _ if missing.contains_key(&Isolator::Metadata) => None,
            Ok(blocker) => Some(blocker),
            Err(error) => {
                missing.insert(Isolator::Metadata, format!("cannot use BPF: {error}"));
                None
            }
        };
        Isolation {
            blocker,
            helper: Helper::own(),
            support,
            groups: Some(groups).filter(Groups::is_usable),
            image_seccomp: seccomp
                .as_ref()
                .and_then(|_| Seccomp::docker_default(Some(Capabilities::docker())).ok()),
            plain_seccomp: Seccomp::docker_default(Capabilities::named([], None).ok()).ok(),
            seccomp,
            options,
            missing,
            unshifting: Mutex::default(),
        }
    }

    /// Whether containers have this protection.
    #[must_use]
    pub fn has(&self, isolator: Isolator) -> bool {
        !self.missing.contains_key(&isolator)
    }

    /// The isolators that are disabled or unsupported, each with the reason.
    #[must_use]
    pub fn missing(&self) -> &BTreeMap<Isolator, String> {
        &self.missing
    }

    /// Lists the disabled isolators, grouped by reason.
    #[must_use]
    pub fn explain_missing(&self) -> String {
        let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (isolator, reason) in &self.missing {
            let same = by_reason.entry(reason).or_default();
            same.push(isolator.to_string());
        }
        let parts = by_reason
            .iter()
            .map(|(reason, names)| format!("{} ({reason})", names.join(", ")));
        parts.collect::<Vec<_>>().join("; ")
    }

    /// Mesos' names for the isolators that are on, as in `--isolation`.
    #[must_use]
    pub fn names(&self) -> String {
        let on = ISOLATORS
            .iter()
            .filter(|(isolator, _, _)| self.has(*isolator));
        let names = on.map(|(_, _, of_mesos)| *of_mesos);
        // Isolators that Mesos does not have are listed with an empty name, so skip them.
        let names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
        match names.is_empty() {
            // Mesos uses these names for an agent that runs plain processes without isolation.
            true => String::from("posix/cpu,posix/mem"),
            false => names.join(","),
        }
    }

    /// The isolation features that the host supports.
    #[must_use]
    pub fn support(&self) -> &Support {
        &self.support
    }

    /// Why the memory that containers use is not measured; `None` if it is.
    pub(super) fn unmeasured(&self) -> Option<&str> {
        match &self.groups {
            Some(groups) => groups.missing(Controller::Memory),
            None => Some("the agent cannot create cgroups"),
        }
    }

    /// Whether the operator allows tasks to run as root, and so trusts them not to harm the host.
    pub(super) fn trusts_tasks(&self) -> bool {
        self.options.root_tasks
    }

    pub(super) fn seccomp_directory(&self) -> Option<&Path> {
        self.options.seccomp_directory.as_deref()
    }

    pub(super) fn image_filter(&self) -> Option<Seccomp> {
        self.image_seccomp.clone()
    }

    /// Switches to the shorter form of the default filter, which the kernel compiles faster, if it
    /// is equivalent for this program.
    pub(super) fn shorten_filter(&self, spec: &mut ContainerSpec) {
        let is_plain = matches!(&spec.user, spec::User::Ids(ids) if ids.uid != 0);
        let is_usual = spec.seccomp.is_some() && spec.seccomp == self.seccomp;
        if is_plain && is_usual && spec.capabilities.is_none() && self.plain_seccomp.is_some() {
            spec.seccomp.clone_from(&self.plain_seccomp);
        }
    }

    pub(super) fn metadata_grants(&self) -> &[Grant] {
        &self.options.metadata_grants
    }

    /// Keeps the processes in `group` from the metadata service, if containers have that
    /// protection.
    pub(super) fn block_metadata(&self, group: Option<&Group>) -> Result<(), String> {
        let Some((blocker, group)) = self.blocker.as_ref().zip(group) else {
            return Ok(());
        };
        let attached = blocker.attach(group);
        attached.map_err(|error| format!("cannot block the cloud's metadata service: {error}"))
    }

    /// The device files to add to containers with an image.
    pub(super) fn device_files(&self) -> &[PathBuf] {
        &self.options.devices.files
    }

    /// See [`Groups::parent_in_2`].
    pub(crate) fn parent_cgroup(&self) -> Option<PathBuf> {
        self.groups.as_ref()?.parent_in_2()
    }

    /// The directory for containers in the host's cgroups.
    pub(super) fn cgroups_root(&self) -> &str {
        &self.options.cgroups_root
    }

    /// The program that starts containers.
    pub(super) fn helper(&self) -> &Helper {
        &self.helper
    }

    /// The account of this name, if tasks may use it. Without a name, it is the agent's own.
    ///
    /// # Errors
    /// When there is no such account, or tasks may not use it.
    pub(crate) fn user(&self, name: Option<&str>) -> Result<User, String> {
        let user = User::named(name)?;
        if user.is_root() && !self.options.root_tasks {
            return Err(String::from(
                "tasks cannot run as root on this agent: specify another user (an app's 'user', \
                 a job's 'runAsUser', or --user of 'tepui run' and 'tepui execute'), or start \
                 the agent with --task_users=root",
            ));
        }
        // Compare user ids instead of names, because one account can have several names.
        let is_same = |name: &&String| User::named(Some(name)).is_ok_and(|it| it.id() == user.id());
        match self.options.denied_users.iter().find(is_same) {
            Some(name) if geteuid().is_root() => Err(format!(
                "tasks cannot run as {name} on this agent (--denied_users): specify another user"
            )),
            _ => Ok(user),
        }
    }

    /// The base spec that all containers share.
    pub(super) fn base(&self) -> ContainerSpec {
        let own = |isolator| match self.has(isolator) {
            true => Namespace::New,
            false => Namespace::Shared,
        };
        let mut spec = ContainerSpec {
            no_new_privs: self.has(Isolator::NoNewPrivileges),
            seccomp: self.seccomp.clone(),
            ..ContainerSpec::default()
        };
        spec.namespaces.pid = own(Isolator::PidNamespace);
        spec.namespaces.ipc = own(Isolator::IpcNamespace);
        spec
    }

    /// The GPUs of the host.
    pub(super) fn gpus(&self) -> &Gpus {
        &self.options.gpus
    }

    /// Allocates the GPUs that the container `id` has requested, and returns its limits.
    ///
    /// # Errors
    /// When too few GPUs are free.
    fn allocate_limits(&self, id: &str, share: &Share) -> Result<Limits, String> {
        self.gpus().allocate(id, share.gpus()?)?;
        let mut limits = self.limits(share);
        if let Some(devices) = &mut limits.devices {
            devices.extend(self.gpus().devices(id));
        }
        Ok(limits)
    }

    /// Changes the limits and the GPUs of the running container `id`.
    ///
    /// # Errors
    /// When too few GPUs are free, or when a system call fails.
    pub(super) fn update(
        &self,
        id: &str,
        group: Option<&Group>,
        share: &Share,
    ) -> Result<(), String> {
        let previous = self.gpus().devices(id);
        let limits = self.allocate_limits(id, share)?;
        let Some((groups, group)) = self.groups.as_ref().zip(group) else {
            return Ok(());
        };
        group.update(&limits).map_err(|error| error.to_string())?;
        match &limits.devices {
            Some(devices) if self.gpus().devices(id) != previous => groups
                .change_devices(group, &previous, devices)
                .map_err(|error| error.to_string()),
            _ => Ok(()),
        }
    }

    /// The limits of a container with this share of the host.
    pub(super) fn limits(&self, share: &Share) -> Limits {
        let mut limits = share.limits(self.options.cpu_quota);
        if !self.has(Isolator::Memory) {
            limits.memory_max_bytes = None;
        }
        if !self.has(Isolator::Processes) {
            limits.processes_max = None;
        }
        limits.devices = self
            .has(Isolator::Devices)
            .then(|| self.options.devices.devices.clone());
        limits
    }

    /// The `oom_score_adj` for a container with the resources in `share`. `None` means that the
    /// container keeps the default score.
    pub(super) fn oom_score_adj(&self, share: &Share) -> Option<i16> {
        if share.is_revocable() {
            return Some(REVOCABLE_OOM_SCORE_ADJ);
        }
        let host = rustix::system::sysinfo();
        let limits = self.has(Isolator::Memory).then(|| self.limits(share))?;
        limits.oom_score_adj(host.totalram * u64::from(host.mem_unit))
    }

    /// Creates a container's cgroup, inside its parent's cgroup if it is nested. `share` gives the
    /// container's own resources and limits. If it is `None`, only the parent's limits apply, if
    /// there is a parent. Returns `None` if the host has no cgroups.
    ///
    /// # Errors
    /// If the cgroup cannot be created.
    pub(super) fn group(
        &self,
        id: &str,
        outer: Option<&Group>,
        share: Option<&Share>,
    ) -> Result<Option<Group>, String> {
        let limits = share.map(|share| match outer {
            // Nested containers use their parent's devices, including its GPUs.
            Some(_) => Ok(Limits {
                devices: None,
                ..self.limits(share)
            }),
            None => self.allocate_limits(id, share),
        });
        let limits = limits.transpose()?;
        let create = |groups: &Groups| match outer {
            Some(outer) => groups.create_nested(outer, id, limits.as_ref()),
            None => groups.create(id, &limits.unwrap_or_else(|| self.without_limits())),
        };
        self.groups
            .as_ref()
            .map(create)
            .transpose()
            .map_err(|error| error.to_string())
    }

    fn without_limits(&self) -> Limits {
        Limits {
            memory_max_bytes: None,
            cpus_max: None,
            ..self.limits(&Share::default())
        }
    }
}

/// Detects which isolation features the kernel allows this process to use. Changes nothing on the
/// host.
pub(crate) fn probe(images: ImagePlaces) -> Support {
    host_support(images, IDS)
}

/// Moves the watchdog `pid` out of the agent's systemd service, so that it survives when the
/// service stops.
pub(super) fn leave_service(pid: u32) {
    // The agent already warns at startup if no process can leave its service's cgroup.
    if let Err(error) = tepui_isolation::cgroup::leave_service(pid) {
        tracing::debug!("the watchdog stays in the agent's cgroups: {error}");
    }
}

fn speed_up(groups: &Groups) {
    match groups.speed_up_entry() {
        Ok(true) => tracing::info!(
            "set the option favordynmods of this host's cgroups until the next boot, to start \
             containers faster. Disable this with --cgroups_favordynmods=false"
        ),
        Ok(false) => {}
        Err(error) => tracing::debug!("containers start more slowly: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::resources::Resources;

    #[test]
    fn what_is_switched_off_has_no_limit() {
        let isolation = Isolation::find(Options {
            off: [Isolator::Memory, Isolator::Processes].into(),
            cgroups_root: format!("tepui-test-{}", std::process::id()),
            cpu_quota: true,
            ..Options::default()
        });
        let resources: Resources = "cpus:0.5;mem:64".parse().unwrap();
        let limits = isolation.limits(&resources.into());
        assert_eq!(
            (limits.memory_bytes, limits.memory_max_bytes),
            (64 << 20, None)
        );
        assert_eq!((limits.processes_max, limits.cpus_max), (None, Some(0.5)));
        assert!(!isolation.names().contains("cgroups/mem"));
        if let Some(groups) = &isolation.groups {
            groups.remove().unwrap();
        }
    }
}
