//! Applies a container's description to its spec: capabilities, namespaces, seccomp filters and
//! rlimits.

use super::isolation::Isolation;
use tepui_isolation::spec::{Capabilities, ContainerSpec, Namespace, Rlimit};
use tepui_mesos::v1;
use tepui_mesos::v1::linux_info::IpcMode;

/// The size of a container's private `/dev/shm`, unless the container's description specifies a
/// size.
pub(super) const SHM_BYTES: u64 = 64 << 20;

/// The rlimits for scheduling priorities. By raising them, a task could starve all others of CPU.
const PRIORITIES: [&str; 2] = ["RLMT_NICE", "RLMT_RTPRIO"];

/// The capabilities that have an effect in an image. The kernel checks all others in the host's
/// user namespace, where the image's root is unprivileged.
const EFFECTIVE_IN_IMAGES: [&str; 13] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_ADMIN",
    "SYS_CHROOT",
    "SYS_PTRACE",
];

/// Whether the capability `name` has an effect in an image whose root is not the host's.
pub(super) fn works_in_images(name: &str) -> bool {
    EFFECTIVE_IN_IMAGES.contains(&name)
}

/// Checks that the requested capabilities have an effect in a new container.
///
/// # Errors
/// The error lists those that have none.
pub(super) fn check_effect(spec: &ContainerSpec, info: &v1::ContainerInfo) -> Result<(), String> {
    const LOW_PORTS: &str = "NET_BIND_SERVICE";
    let linux = if spec.id_map.is_some() {
        info.linux_info.as_deref()
    } else {
        None
    };
    // A capability that is only in the bounding set is a limit, not a request.
    let linux = linux
        .filter(|linux| linux.effective_capabilities.is_some() || linux.capability_info.is_some());
    let Some((mut names, requested)) = linux.map(capabilities).transpose()?.flatten() else {
        return Ok(());
    };
    // In a container with its own network, every user can already listen on all ports, so
    // `NET_BIND_SERVICE` is accepted there.
    let has_network = spec.namespaces.network != Namespace::Shared;
    let works = |name: &str| works_in_images(name) || has_network && name == LOW_PORTS;
    names.retain(|name| requested.has(name) && !works(name));
    let advice = match names[..] {
        [] => return Ok(()),
        [LOW_PORTS] => "give the task a network of its own (container.network_infos)",
        _ => "run the task without an image, on an agent with --task_users=root",
    };
    Err(format!(
        "container.linux_info: the capabilities '{}' have no effect in an image, whose root is an \
         ordinary user of the host: remove them, or {advice}",
        names.join(", ")
    ))
}

/// Applies the privileges and limits that a description sets for all programs in a container.
///
/// # Errors
/// If the description is contradictory, or requests more than the operator allows.
pub(super) fn restrict(
    spec: &mut ContainerSpec,
    info: &v1::ContainerInfo,
    isolation: &Isolation,
) -> Result<(), String> {
    let limits = info
        .rlimit_info
        .iter()
        .flat_map(|info| &info.rlimits)
        .map(|limit| {
            let name = limit.r#type.map_or("", |kind| kind.name());
            if PRIORITIES.contains(&name) && !isolation.trusts_tasks() {
                return Err(format!(
                    "container.rlimit_info: {name} could delay other tasks"
                ));
            }
            Rlimit::named(name, limit.soft, limit.hard).map_err(|error| error.to_string())
        });
    spec.rlimits = limits.collect::<Result<_, _>>()?;
    if let Some(options) = &info.options {
        super::options::restrict(spec, options, isolation)?;
    }
    let Some(linux) = &info.linux_info else {
        return Ok(());
    };
    if let Some((names, capabilities)) = capabilities(linux)? {
        isolation.allow_capabilities(&names, spec.capabilities)?;
        spec.capabilities = Some(capabilities);
    }
    let Some(seccomp) = &linux.seccomp else {
        return Ok(());
    };
    spec.seccomp = match (seccomp.unconfined == Some(true), &seccomp.profile_name) {
        (true, Some(_)) => {
            return Err(String::from(
                "Invalid Seccomp configuration: 'profile_name' given even though 'unconfined' is \
                 true",
            ));
        }
        (true, None) => None,
        (false, None) => return Err(String::from("Missing Seccomp profile name")),
        (false, Some(name)) => Some(isolation.seccomp_profile(name, spec.capabilities)?),
    };
    Ok(())
}

/// Applies a description's settings for sharing namespaces with the host.
///
/// # Errors
/// If the settings contradict each other.
pub(super) fn separate(spec: &mut ContainerSpec, info: &v1::ContainerInfo) -> Result<(), String> {
    if let Some(name) = info.hostname.as_ref().filter(|name| !name.is_empty()) {
        spec.namespaces.uts = Namespace::New;
        spec.hostname = Some(name.clone());
    }
    let Some(linux) = &info.linux_info else {
        return Ok(());
    };
    if linux.share_pid_namespace == Some(true) {
        spec.namespaces.pid = Namespace::Shared;
    }
    match linux.ipc_mode {
        Some(IpcMode::Private) => {
            let given = linux.shm_size.map(|megabytes| u64::from(megabytes) << 20);
            spec.namespaces.ipc = Namespace::New;
            spec.shm_bytes = Some(given.unwrap_or(SHM_BYTES));
        }
        _ if linux.shm_size.is_some() => {
            return Err(String::from(
                "Only support specifying the size of /dev/shm when the IPC mode is `PRIVATE`",
            ));
        }
        Some(IpcMode::ShareParent) => spec.namespaces.ipc = Namespace::Shared,
        Some(IpcMode::Unknown) | None => {}
    }
    Ok(())
}

/// Returns the Linux capabilities that a container requests, together with their names. `None` if
/// it requests none, so that the defaults apply.
fn capabilities(linux: &v1::LinuxInfo) -> Result<Option<(Vec<&str>, Capabilities)>, String> {
    let old = linux.capability_info.as_ref();
    let effective = linux.effective_capabilities.as_ref();
    if old.is_some() && effective.is_some() {
        return Err(String::from(
            "Only one of 'capability_info' or 'effective_capabilities' is allowed",
        ));
    }
    let bounding = linux.bounding_capabilities.as_ref().map(names);
    let effective = effective.or(old).map(names);
    let Some(effective) = effective.or_else(|| bounding.clone()) else {
        return Ok(None);
    };
    let found = Capabilities::named(effective.iter().copied(), bounding.as_deref())
        .map_err(|error| error.to_string())?;
    Ok(Some((bounding.unwrap_or(effective), found)))
}

fn names(info: &v1::CapabilityInfo) -> Vec<&str> {
    info.capabilities.iter().map(|one| one.name()).collect()
}
