//! Builds the Mesos messages that describe a task, including its executor, command, health check
//! and ports.

use super::container::{container, protocols};
use super::resources::resource;
use super::volumes::{add_options, volume_options};
use super::{label, labels, pairs, secrets, text};
use crate::{
    CheckPort, Fetch, HealthCheck, Limit, Network, Placement, Port, Probe, SERVICE_PORT_LABEL,
    TaskSpec,
};
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::CommandInfo;
use tepui_mesos_v1::v1::{self, check_info, health_check};

impl TaskSpec {
    /// The command and the container, as an agent receives them.
    #[must_use]
    pub fn parts(&self, host_ports: &[u16]) -> (v1::CommandInfo, Option<Box<v1::ContainerInfo>>) {
        let mut command = command(&self.command, &self.fetch);
        secrets::add_variables(&self.secrets, &mut command);
        (command, container(self, host_ports))
    }
}

pub(crate) fn task(spec: &TaskSpec, task_id: &TaskId, placement: &Placement) -> v1::TaskInfo {
    let host_ports = &placement.host_ports;
    let (command, mut container) = spec.parts(host_ports);
    add_options(&mut container, volume_options([spec], placement));
    let mut command = Some(command);
    let executor = spec.executor.as_ref().map(|id| v1::ExecutorInfo {
        executor_id: Some(v1::ExecutorId {
            value: text(id.as_str()),
        }),
        framework_id: Some(v1::FrameworkId {
            value: text(placement.framework_id.as_str()),
        }),
        command: command.take(),
        container: container.take(),
        ..Default::default()
    });
    let discovery = spec.discovery.as_ref().map(|own| v1::DiscoveryInfo {
        visibility: Some(v1::discovery_info::Visibility::Framework),
        name: text(&own.name),
        ports: Some(discovery_ports(spec, host_ports)),
        ..Default::default()
    });
    let check = spec.health_check.as_ref();
    let own = spec
        .labels
        .iter()
        .map(|one| label(&one.key, one.value.as_deref()));
    v1::TaskInfo {
        name: text(&spec.name),
        task_id: Some(v1::TaskId {
            value: text(task_id.as_str()),
        }),
        agent_id: Some(v1::AgentId {
            value: text(placement.agent.id.as_str()),
        }),
        resources: placement.resources.iter().map(resource).collect(),
        executor: executor.map(Box::new),
        command,
        container,
        health_check: check.map(|check| health_check(check, spec, host_ports)),
        check: spec
            .check
            .as_ref()
            .map(|check| reported_check(check, spec, host_ports)),
        limits: spec
            .limits
            .named()
            .map(|(name, value)| limit(name, value))
            .collect(),
        kill_policy: spec.kill_grace.map(|grace| v1::KillPolicy {
            grace_period: Some(duration(grace)),
        }),
        data: (!spec.data.is_empty()).then(|| spec.data.clone()),
        labels: labels(own.collect()),
        discovery: discovery.map(Box::new),
        max_completion_time: spec.time_limit.map(duration),
    }
}

fn limit(name: &str, limit: Limit) -> (String, v1::value::Scalar) {
    let value = Some(match limit {
        Limit::Unlimited => f64::INFINITY,
        Limit::AtMost(amount) => amount.to_f64(),
    });
    (name.into(), v1::value::Scalar { value })
}

fn duration(span: Duration) -> v1::DurationInfo {
    let nanoseconds = Some(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX));
    v1::DurationInfo { nanoseconds }
}

fn command(command: &CommandInfo, fetch: &[Fetch]) -> v1::CommandInfo {
    let uris = fetch.iter().map(|file| v1::command_info::Uri {
        value: text(&file.uri),
        executable: Some(file.executable),
        extract: Some(file.extract),
        cache: Some(file.cache),
        output_file: file.output_file.clone(),
    });
    let variables: Vec<_> = command
        .environment
        .iter()
        .map(|(name, value)| v1::environment::Variable {
            name: text(name),
            value: text(value),
            ..Default::default()
        })
        .collect();
    v1::CommandInfo {
        uris: uris.collect(),
        environment: (!variables.is_empty()).then_some(v1::Environment { variables }),
        shell: Some(command.shell),
        // Without a value, the image's entry point runs.
        value: text(&command.value).filter(|value| !value.is_empty()),
        arguments: command.arguments.clone(),
        user: command.user.clone(),
    }
}

fn health_check(check: &HealthCheck, spec: &TaskSpec, host_ports: &[u16]) -> Box<v1::HealthCheck> {
    let mut out = Box::new(v1::HealthCheck {
        delay_seconds: Some(check.delay.as_secs_f64()),
        interval_seconds: Some(check.interval.as_secs_f64()),
        timeout_seconds: Some(check.timeout.as_secs_f64()),
        // Zero means "never kill" here, but the agent would take zero to mean killing the task at
        // the first failure.
        consecutive_failures: Some(match check.consecutive_failures {
            0 => u32::MAX,
            count => count,
        }),
        grace_period_seconds: Some(check.grace_period.as_secs_f64()),
        ..Default::default()
    });
    let number = |port: &CheckPort| Some(checked_port(*port, spec, host_ports).into());
    let protocol = check.ipv6.then_some(v1::network_info::Protocol::Ipv6);
    let run = |mut probe: CommandInfo| {
        probe.environment.clone_from(&spec.command.environment);
        // The check inherits these from its container, where the image's values have won.
        let yields = |name: &String| spec.default_variables.contains(name);
        probe.environment.retain(|(name, _)| !yields(name));
        command(&probe, &[])
    };
    out.r#type = Some(match &check.probe {
        Probe::Command(line) => {
            out.command = Some(run(CommandInfo::shell(line)));
            health_check::Type::Command
        }
        Probe::Program(arguments) => {
            out.command = Some(run(crate::command(None, arguments, false)));
            health_check::Type::Command
        }
        Probe::OfImage => {
            // The agent replaces this command. One that cannot do so must not report success.
            out.command = Some(run(CommandInfo::shell("exit 1")));
            health_check::Type::Command
        }
        Probe::Http { https, port, path } => {
            out.http = Some(health_check::HttpCheckInfo {
                scheme: text(if *https { "https" } else { "http" }),
                port: number(port),
                path: text(path),
                protocol,
                ..Default::default()
            });
            health_check::Type::Http
        }
        Probe::Tcp(port) => {
            let port = number(port);
            out.tcp = Some(health_check::TcpCheckInfo { protocol, port });
            health_check::Type::Tcp
        }
    });
    out
}

/// Builds a Mesos `check`, which is like a health check but has no verdict, no TLS and no IPv6.
fn reported_check(check: &HealthCheck, spec: &TaskSpec, host_ports: &[u16]) -> Box<v1::CheckInfo> {
    let same = *health_check(check, spec, host_ports);
    Box::new(v1::CheckInfo {
        r#type: Some(match check.probe {
            Probe::Command(_) | Probe::Program(_) | Probe::OfImage => check_info::Type::Command,
            Probe::Http { .. } => check_info::Type::Http,
            Probe::Tcp(_) => check_info::Type::Tcp,
        }),
        command: same
            .command
            .map(|own| check_info::Command { command: Some(own) }),
        http: same.http.map(|own| check_info::Http {
            port: own.port,
            path: own.path,
        }),
        tcp: same.tcp.map(|own| check_info::Tcp { port: own.port }),
        delay_seconds: same.delay_seconds,
        interval_seconds: same.interval_seconds,
        timeout_seconds: same.timeout_seconds,
    })
}

/// Returns the port that a check connects to. The agent checks from within the task's network, so
/// this is the container's own port. If the check's port index is out of range, this returns 0 and
/// the check fails.
fn checked_port(port: CheckPort, spec: &TaskSpec, host_ports: &[u16]) -> u16 {
    let index = match port {
        CheckPort::Number(number) => return number,
        CheckPort::Index(index) => index as usize,
    };
    let assigned = Port::assigned(&spec.ports, host_ports);
    match spec.ports.iter().zip(assigned).nth(index) {
        Some((_, host)) if spec.network == Network::Host => host.unwrap_or(0),
        Some((port, host)) => port.inside(host),
        None => 0,
    }
}

/// Lists each port under the number that clients connect to. As in Marathon, the label
/// `network-scope` tells whether that is a port of the host or of the container.
fn discovery_ports(spec: &TaskSpec, host_ports: &[u16]) -> v1::Ports {
    let mut ports = Vec::new();
    let assigned = Port::assigned(&spec.ports, host_ports);
    for (port, host) in spec.ports.iter().zip(assigned) {
        let mut own = pairs(port.labels.iter());
        if spec.network != Network::Host {
            let scope = if host.is_some() { "host" } else { "container" };
            own.push(label("network-scope", Some(scope)));
        }
        if port.service_port != 0 {
            let number = port.service_port.to_string();
            own.push(label(SERVICE_PORT_LABEL, Some(&number)));
        }
        ports.extend(protocols(port.protocol).iter().map(|protocol| v1::Port {
            number: Some(host.unwrap_or(port.container_port).into()),
            name: port.name.clone(),
            protocol: text(protocol),
            visibility: None,
            labels: labels(own.clone()),
        }));
    }
    v1::Ports { ports }
}
