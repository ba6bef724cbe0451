//! Builds the tasks of a gang: a submission that runs on several hosts at once.
//!
//! Each task runs the member program of `runtime/gang`. The first member starts the script once it
//! has reached all the others, and exits with the script's status.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::agent::gang as protocol;
use tepui_core::model::CommandInfo;
use tepui_core::resources::Scalar;
use tepui_workload::{ContainerKind, Conventions, Needs, Network, Placement, TaskSpec};

/// The most hosts of one gang. The first member has up to three sockets for each.
pub const HOSTS_MAX: usize = 256;

/// Why a submission cannot run on several hosts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GangError {
    /// The number of hosts is above [`HOSTS_MAX`].
    #[error("a job can run on at most {HOSTS_MAX} hosts, not on {0}")]
    TooManyHosts(usize),
    /// The tasks would have networks of their own.
    #[error("a job on several hosts must use the hosts' network: remove its network setting")]
    OwnNetwork,
    /// There is no script to run.
    #[error("a job on several hosts needs a command: the image's entry point is not used")]
    NoCommand,
    /// The tasks would run in a custom executor.
    #[error("a job on several hosts cannot have a custom executor")]
    CustomExecutor,
    /// The container has settings that only Docker Engine supports.
    #[error("a job on several hosts cannot use Docker Engine: remove privileged and parameters")]
    DockerEngine,
    /// The tasks would mount a named volume, which is on one host.
    #[error("a job on several hosts cannot mount a named volume, because that is on one host")]
    NamedVolume,
}

/// One launch of a gang.
#[derive(Clone, Copy, Debug)]
pub struct Gang<'a> {
    /// Identifies this launch among all launches of the framework. It selects the gang's key.
    pub run: &'a str,
    /// The number of MPI processes for each host. See [`slots`].
    pub slots: u32,
}

/// Adds the port on which a member listens. It must stay the last of the ports.
pub fn add_port(needs: &mut Needs) {
    needs.ports.push(0);
}

/// The number of MPI processes for a member with this many CPUs.
#[must_use]
pub fn slots(cpus: Scalar) -> u32 {
    let whole = u32::try_from(cpus.milli() / 1000).unwrap_or(u32::MAX);
    whole.max(1)
}

/// Checks that `spec` can run on this many hosts.
///
/// # Errors
/// Returns the first reason why it cannot.
pub fn check(spec: &TaskSpec, hosts: usize) -> Result<(), GangError> {
    if hosts > HOSTS_MAX {
        return Err(GangError::TooManyHosts(hosts));
    }
    if spec.network != Network::Host {
        return Err(GangError::OwnNetwork);
    }
    if spec.executor.is_some() {
        return Err(GangError::CustomExecutor);
    }
    if !spec.mounts().is_empty() {
        return Err(GangError::NamedVolume);
    }
    if script(&spec.command).is_empty() {
        return Err(GangError::NoCommand);
    }
    if let Some(container) = &spec.container
        && (container.privileged || !container.parameters.is_empty())
    {
        return Err(GangError::DockerEngine);
    }
    Ok(())
}

/// Returns one task for each placement, in the same order. The first one runs the command of
/// `spec`. The placements must have been made for needs that went through [`add_port`].
#[must_use]
pub fn tasks(spec: &TaskSpec, gang: &Gang<'_>, placements: &[Placement]) -> Vec<TaskSpec> {
    let mut hosts = Vec::new();
    let mut addresses = Vec::new();
    for placement in placements {
        let host = placement.agent.hostname.as_str();
        let port = placement.host_ports.last().copied().unwrap_or(0);
        hosts.push(host);
        addresses.push(format!("{host}:{port}"));
    }
    let mut common = as_member(spec, gang);
    set(&mut common, protocol::SIZE, placements.len().to_string());
    set(&mut common, protocol::SLOTS, gang.slots.to_string());
    set(&mut common, protocol::HOSTS, hosts.join(" "));
    set(&mut common, protocol::ADDRESSES, addresses.join(" "));
    let member = |rank: usize| {
        let mut task = common.clone();
        set(&mut task, protocol::RANK, rank.to_string());
        task
    };
    (0..placements.len()).map(member).collect()
}

/// Wraps the command in the member program, and adds the reference to the gang's key.
fn as_member(spec: &TaskSpec, gang: &Gang<'_>) -> TaskSpec {
    let mut task = spec.clone();
    // The member program expects that the stop signal also reaches its children.
    task.conventions = Conventions::Mesos;
    task.command.shell = false;
    task.command.value = protocol::PROGRAM.into();
    task.command.arguments = script(&spec.command);
    task.command.arguments.insert(0, protocol::PROGRAM.into());
    if let Some(container) = &mut task.container {
        // Only the agent's own runtime can provide the member program.
        container.kind = ContainerKind::Mesos;
    }
    let secret = format!("{}{}", protocol::SECRET_PREFIX, gang.run);
    let secrets = &mut task.secrets;
    secrets.sources.insert(secret.clone(), secret.clone());
    secrets.variables.insert(protocol::KEY.into(), secret);
    task
}

/// The program and the arguments that `command` stands for.
fn script(command: &CommandInfo) -> Vec<String> {
    if command.shell {
        return ["/bin/sh", "-c", &command.value].map(String::from).into();
    }
    if command.value.is_empty() {
        return command.arguments.clone();
    }
    let rest = command.arguments.iter().skip(1);
    [&command.value].into_iter().chain(rest).cloned().collect()
}

/// Sets a variable, in place of any that the user has given with this name.
fn set(task: &mut TaskSpec, name: &str, value: String) {
    task.secrets.variables.remove(name);
    task.command.environment.retain(|(other, _)| other != name);
    task.command.environment.push((name.into(), value));
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_workload::{Container, command};

    fn spec(line: Option<&str>, arguments: &[&str], has_image: bool) -> TaskSpec {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        TaskSpec {
            command: command(line, &arguments, has_image),
            ..TaskSpec::default()
        }
    }

    #[test]
    fn the_member_program_gets_the_script_as_its_arguments() {
        let gang = Gang { run: "7", slots: 1 };
        let words = |spec: TaskSpec| as_member(&spec, &gang).command.arguments.join("|");
        let line = words(spec(Some("a b"), &[], false));
        assert_eq!(line, "tepui-gang-member|/bin/sh|-c|a b");
        for has_image in [false, true] {
            let program = words(spec(None, &["a", "b c"], has_image));
            assert_eq!(program, "tepui-gang-member|a|b c");
        }
    }

    #[test]
    fn no_definition_can_name_the_key() {
        let gang = Gang { run: "7", slots: 1 };
        let task = as_member(&spec(Some("true"), &[], false), &gang);
        assert_eq!(Vec::from_iter(task.secrets.names()), ["gang:7"]);
        assert!(!task.secrets.problems(None).is_empty());
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let mut task = spec(Some("true"), &[], false);
        assert_eq!(check(&task, HOSTS_MAX), Ok(()));
        assert_eq!(check(&task, 257), Err(GangError::TooManyHosts(257)));
        task.container = Some(Container {
            privileged: true,
            ..Container::default()
        });
        assert_eq!(check(&task, 2), Err(GangError::DockerEngine));
        task.network = Network::Bridge;
        assert_eq!(check(&task, 2), Err(GangError::OwnNetwork));
        assert_eq!(check(&spec(None, &[], true), 2), Err(GangError::NoCommand));
    }
}
