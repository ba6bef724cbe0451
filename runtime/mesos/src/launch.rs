//! Collects the privileges that a task requires, for
//! [`Rights::may_launch`](tepui_core::access::Rights::may_launch).
//!
//! A scheduler that uses the native protocol sends the core's model and Mesos' message
//! independently, and the agent uses parts of both. So both are checked.

use crate::protobuf;
use crate::reflect::Message;
use crate::secrets;
use crate::v1::container_options::DEFAULT_CAPABILITIES;
use crate::v1::volume::Mode;
use crate::v1::{self, executor_info, linux_info::IpcMode, mount_propagation};
use tepui_core::access::{HostPath, Launch};
use tepui_core::model::{CommandInfo, ExecutorInfo, TaskInfo};
use tepui_network::JOIN_NAME;

/// The privilege of attaching a container to the cluster network. The caller who launches it
/// chooses its group, and so could reach the apps of every group.
pub const CLUSTER_NETWORK: &str = "the network '_cluster'";

/// The parameters of `docker run` that affect only the container itself.
const HARMLESS: &str = "add-host cap-drop dns dns-opt dns-option dns-search domainname e \
    entrypoint env expose hostname init interactive label log-driver log-opt memory-swappiness \
    name pids-limit read-only restart rm shm-size stop-signal stop-timeout tmpfs tty ulimit \
    workdir";

/// The rlimits that, if raised, let a task delay other tasks.
const PRIORITIES: [&str; 3] = ["RLMT_NICE", "RLMT_RTPRIO", "RLMT_RTTIME"];

/// Why a task's description is too malformed to determine which permissions its launch needs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum InvalidLaunch {
    /// The executor is of type `DEFAULT`, which must not have a command.
    #[error("the 'DEFAULT' executor has a command")]
    DefaultExecutorWithCommand,
    /// A protobuf message cannot be decoded.
    #[error("{message}: {reason}")]
    Malformed {
        message: &'static str,
        reason: String,
    },
}

/// The privileges that a task and its executor require. `user` is the framework's user.
///
/// # Errors
/// If a description is invalid.
pub fn of_task(
    task: &TaskInfo,
    executor: Option<&ExecutorInfo>,
    user: &str,
) -> Result<Launch, InvalidLaunch> {
    let mut launch = Launch::default();
    let mut inherited = user;
    if let Some(executor) = executor {
        let mut message: v1::ExecutorInfo = decode(&executor.verbatim)?;
        // The default executor has no process of its own, so it needs no user. Reject it if it has
        // a command, because that command's files would be fetched as the agent's user.
        if message.r#type != Some(executor_info::Type::Default) {
            add_user(&mut launch, Some(&executor.command), user);
        } else if message.command.is_some() {
            return Err(InvalidLaunch::DefaultExecutorWithCommand);
        }
        add_parts(
            &mut launch,
            message.command.as_ref(),
            message.container.as_deref(),
        );
        launch.secrets.extend(secrets::names(&mut message));
        inherited = executor.command.user.as_deref().unwrap_or(user);
    }
    let mut message: v1::TaskInfo = decode(&task.verbatim)?;
    // A task of a group inherits the executor's user, unless the task specifies a user both in
    // Mesos' message and in the core's model.
    let in_message = message.command.as_ref().and_then(|own| own.user.as_ref());
    let in_model = task.command.as_ref().and_then(|own| own.user.as_ref());
    match executor {
        None => add_user(&mut launch, task.command.as_ref(), user),
        Some(_) if in_message.and(in_model).is_some() => {}
        Some(_) => launch.users.push(inherited.to_owned()),
    }
    launch
        .users
        .extend(task.command.iter().filter_map(|own| own.user.clone()));
    add_parts(
        &mut launch,
        message.command.as_ref(),
        message.container.as_deref(),
    );
    let health = message
        .health_check
        .as_ref()
        .and_then(|check| check.command.as_ref());
    let check = message
        .check
        .as_ref()
        .and_then(|check| check.command.as_ref()?.command.as_ref());
    add_parts(&mut launch, health, None);
    add_parts(&mut launch, check, None);
    launch.secrets.extend(secrets::names(&mut message));
    Ok(named(launch))
}

/// The named volumes that a task and its executor mount. The agent trusts these references, so the
/// master must authorize each one.
///
/// # Errors
/// If a description is invalid.
pub fn named_volumes(
    task: &TaskInfo,
    executor: Option<&ExecutorInfo>,
) -> Result<Vec<v1::NamedVolumeMount>, InvalidLaunch> {
    let message: v1::TaskInfo = decode(&task.verbatim)?;
    let mut containers = vec![message.container];
    if let Some(executor) = executor {
        let message: v1::ExecutorInfo = decode(&executor.verbatim)?;
        containers.push(message.container);
    }
    let containers = containers.into_iter().flatten();
    Ok(containers.flat_map(|one| one.named_volumes).collect())
}

/// The privileges that one container requires. It runs as `user` unless its command specifies
/// another user.
#[must_use]
pub fn of_parts(
    user: &str,
    command: Option<&v1::CommandInfo>,
    container: Option<&v1::ContainerInfo>,
) -> Launch {
    let mut launch = Launch::default();
    if command.is_none_or(|command| command.user.is_none()) {
        launch.users.push(user.to_owned());
    }
    add_parts(&mut launch, command, container);
    launch.secrets.extend(secrets::names(&mut command.cloned()));
    launch
        .secrets
        .extend(secrets::names(&mut container.cloned()));
    named(launch)
}

/// Replaces empty user names with `root`, because an agent runs such tasks as its own user.
fn named(mut launch: Launch) -> Launch {
    for user in launch.users.iter_mut().filter(|user| user.is_empty()) {
        user.push_str("root");
    }
    launch
}

fn decode<M: Message>(verbatim: &[u8]) -> Result<M, InvalidLaunch> {
    if verbatim.is_empty() {
        return Ok(M::default());
    }
    protobuf::decode(verbatim).map_err(|error| InvalidLaunch::Malformed {
        message: M::NAME,
        reason: error.to_string(),
    })
}

fn add_user(launch: &mut Launch, command: Option<&CommandInfo>, framework_user: &str) {
    let named = command.and_then(|command| command.user.as_deref());
    launch
        .users
        .push(named.unwrap_or(framework_user).to_owned());
    // The command may name a user to use instead of root. The agent's flags decide which of the two
    // runs the task, so require permission for both.
    if framework_user == "root"
        && let Some(instead) = command.and_then(CommandInfo::user_instead_of_root)
    {
        launch.users.push(instead.to_owned());
    }
}

fn add_path(launch: &mut Launch, path: &str, is_writable: bool) {
    let path = path.to_owned();
    launch.host_paths.push(HostPath { path, is_writable });
}

fn add_parts(
    launch: &mut Launch,
    command: Option<&v1::CommandInfo>,
    container: Option<&v1::ContainerInfo>,
) {
    if let Some(command) = command {
        launch.users.extend(command.user.clone());
        for uri in &command.uris {
            add_uri(launch, uri.value.as_deref().unwrap_or_default());
        }
    }
    let Some(container) = container else {
        return;
    };
    for network in &container.network_infos {
        let is_cluster = network.name.as_deref() == Some(JOIN_NAME);
        add_privilege(launch, is_cluster, CLUSTER_NETWORK);
    }
    let docker = container.docker.as_deref();
    let own = container.mesos.as_ref().and_then(|own| own.image.as_ref());
    let name = own.and_then(|image| image.docker.as_ref()?.name.clone());
    launch.images.extend(name);
    launch
        .images
        .extend(docker.and_then(|own| own.image.clone()));
    let has_driver = docker.is_some_and(|docker| docker.volume_driver.is_some());
    for volume in &container.volumes {
        add_volume(launch, volume, has_driver);
    }
    if let Some(docker) = docker {
        add_privilege(launch, docker.privileged == Some(true), "docker.privileged");
        docker
            .parameters
            .iter()
            .for_each(|one| add_parameter(launch, one));
    }
    for limit in container.rlimit_info.iter().flat_map(|info| &info.rlimits) {
        let name = limit.r#type.map_or("", |kind| kind.name());
        add_privilege(launch, PRIORITIES.contains(&name), name);
    }
    for name in container
        .options
        .iter()
        .flat_map(|options| &options.cap_add)
    {
        // Adding back what `cap_drop` has removed gives the task nothing that others lack.
        let is_usual = DEFAULT_CAPABILITIES.contains(&name.as_str());
        add_privilege(launch, !is_usual, &format!("the capability {name}"));
    }
    if let Some(linux) = &container.linux_info {
        let sets = [
            &linux.capability_info,
            &linux.effective_capabilities,
            &linux.bounding_capabilities,
        ];
        for capability in sets.into_iter().flatten().flat_map(|set| &set.capabilities) {
            launch
                .privileges
                .push(format!("the capability {}", capability.name()));
        }
        add_privilege(
            launch,
            linux.share_pid_namespace == Some(true),
            "linux_info.share_pid_namespace",
        );
        add_privilege(
            launch,
            linux.ipc_mode == Some(IpcMode::ShareParent),
            "linux_info.ipc_mode",
        );
        // Specifying a seccomp profile requires a privilege, because that profile may allow more
        // system calls than the default one.
        add_privilege(launch, linux.seccomp.is_some(), "linux_info.seccomp");
    }
}

fn add_privilege(launch: &mut Launch, is_used: bool, name: &str) {
    launch.privileges.extend(is_used.then(|| name.to_owned()));
}

/// Adds the privileges that fetching a URI requires. The URI is interpreted in the same way as by
/// the agent's fetcher.
fn add_uri(launch: &mut Launch, value: &str) {
    let value = value.trim_start();
    match value.split_once("://") {
        None => add_path(launch, value, false),
        Some((scheme, rest)) => match scheme.to_ascii_lowercase().as_str() {
            "file" => add_path(launch, rest.trim_prefix("localhost"), false),
            "http" | "https" | "ftp" | "ftps" | "hdfs" | "hftp" | "s3" | "s3a" | "s3n" => {}
            // All other schemes go to the Hadoop client, and some of them read the host's files.
            _ => launch
                .privileges
                .push(format!("the scheme '{scheme}' in a URI")),
        },
    }
}

fn add_volume(launch: &mut Launch, volume: &v1::Volume, has_driver: bool) {
    let is_writable = volume.mode != Some(Mode::Ro);
    match volume.host_path.as_deref() {
        Some(path) if path.starts_with('/') => add_path(launch, path, is_writable),
        // A relative path needs a privilege only with a volume driver. Without a driver, the path
        // is inside the sandbox.
        Some(_) => add_privilege(launch, has_driver, "docker.volume_driver"),
        None => {}
    }
    let Some(source) = volume.source.as_deref() else {
        return;
    };
    // Docker and CSI volumes require a privilege, because they outlive the task and may belong to
    // another principal.
    add_privilege(launch, source.docker_volume.is_some(), "a Docker volume");
    add_privilege(launch, source.csi_volume.is_some(), "a CSI volume");
    if let Some(own) = &source.host_path {
        add_path(launch, own.path.as_deref().unwrap_or_default(), is_writable);
        let mode = own.mount_propagation.as_ref().and_then(|one| one.mode);
        add_privilege(
            launch,
            mode == Some(mount_propagation::Mode::Bidirectional),
            "mount_propagation",
        );
    }
}

fn add_parameter(launch: &mut Launch, parameter: &v1::Parameter) {
    let key = parameter.key.as_deref().unwrap_or_default();
    let value = parameter.value.as_deref().unwrap_or_default();
    match (key, value) {
        ("user" | "u" | "group-add", _) => launch.users.push(value.to_owned()),
        ("volume" | "v", _) if value.starts_with('/') => {
            let mut parts = value.split(':');
            let path = parts.next().unwrap_or_default();
            add_path(launch, path, parts.nth(1) != Some("ro"));
        }
        // All tasks may use the host's network.
        ("net" | "network", _) if !value.contains(':') => {}
        ("ipc", "none" | "private") | ("privileged", "false") => {}
        (
            "security-opt",
            "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true",
        ) => {}
        _ if HARMLESS.split(' ').any(|harmless| harmless == key) => {}
        _ => launch
            .privileges
            .push(format!("the Docker parameter '{key}'")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{convert, json};
    use tepui_core::ids::FrameworkId;

    fn task(fields: &str) -> TaskInfo {
        let ids = r#""task_id": { "value": "t" }, "agent_id": { "value": "a" }"#;
        let text = format!(r#"{{ "name": "t", {ids}, {fields} }}"#);
        let message = json::decode(text.as_bytes()).unwrap();
        convert::task::to_core(&message, &FrameworkId::new("f").unwrap()).unwrap()
    }

    fn users(task: &TaskInfo) -> Vec<String> {
        let mut users = of_task(task, task.executor.as_deref(), "own")
            .unwrap()
            .users;
        users.sort();
        users.dedup();
        users
    }

    #[test]
    fn each_user_that_an_agent_could_choose_is_found() {
        let executor = r#""executor": { "executor_id": { "value": "e" }"#;
        let cases: [(&str, &[&str]); 6] = [
            (r#""command": {}"#, &["own"]),
            (r#""command": { "user": "a" }"#, &["a"]),
            (r#""command": { "user": "" }"#, &["root"]),
            (
                r#""command": {}, "health_check": { "command": { "user": "a" } }"#,
                &["a", "own"],
            ),
            (
                &format!(r#"{executor}, "command": {{ "user": "a" }} }}"#),
                &["a"],
            ),
            (
                &format!(r#"{executor}, "type": "DEFAULT" }}, "command": {{ "user": "a" }}"#),
                &["a"],
            ),
        ];
        for (fields, expected) in cases {
            assert_eq!(users(&task(fields)), expected, "{fields}");
        }
    }

    #[test]
    fn a_group_gains_no_user_by_a_message_that_differs() {
        let executor = r#""executor": { "executor_id": { "value": "e" }, "type": "DEFAULT" }"#;
        let mut forged = task(&format!(r#"{executor}, "command": {{ "user": "a" }}"#));
        forged.command = Some(CommandInfo::shell("true"));
        assert_eq!(users(&forged), ["a", "own"]);
        let files = br#"{ "executor_id": { "value": "e" }, "type": "DEFAULT",
            "command": { "uris": [{ "value": "http://a/b.tar" }] } }"#;
        let files: v1::ExecutorInfo = json::decode(files).unwrap();
        let executor = ExecutorInfo {
            verbatim: protobuf::encode(&files).into(),
            ..ExecutorInfo::clone(forged.executor.as_ref().unwrap())
        };
        assert!(of_task(&forged, Some(&executor), "own").is_err());
    }

    #[test]
    fn only_the_cluster_network_needs_a_privilege() {
        for (name, expected) in [(JOIN_NAME, vec![CLUSTER_NETWORK]), ("bridge", vec![])] {
            let networks = format!(r#""network_infos": [{{ "name": "{name}" }}]"#);
            let container = format!(r#""container": {{ "type": "MESOS", {networks} }}"#);
            let executor = format!(r#""executor_id": {{ "value": "e" }}, {container}"#);
            for fields in [
                format!(r#""command": {{}}, {container}"#),
                format!(r#""executor": {{ {executor}, "command": {{}} }}"#),
            ] {
                let task = task(&fields);
                let launch = of_task(&task, task.executor.as_deref(), "own").unwrap();
                assert_eq!(launch.privileges, expected, "{fields}");
            }
        }
    }

    #[test]
    fn a_model_cannot_hide_its_message() {
        let mut forged = task(r#""command": { "user": "root" }"#);
        forged.command = Some(CommandInfo::shell("true"));
        assert_eq!(users(&forged), ["own", "root"]);
        forged.verbatim = [0xff].into();
        assert!(of_task(&forged, None, "own").is_err());
    }
}
