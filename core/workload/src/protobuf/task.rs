//! Writes `TaskInfo` and `ExecutorInfo`.

use super::container::{container, protocols};
use super::resources::resource;
use super::writer::{Writer, label};
use crate::{
    CheckPort, Fetch, HealthCheck, Network, Placement, Port, Probe, SERVICE_PORT_LABEL, TaskSpec,
};
use alloc::string::ToString;
use alloc::sync::Arc;
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::CommandInfo;

pub(crate) fn task(spec: &TaskSpec, task_id: &TaskId, placement: &Placement) -> Arc<[u8]> {
    let host_ports = &placement.host_ports;
    let mut out = Writer::default();
    out.text(1, &spec.name);
    out.wrapped(2, task_id.as_str());
    out.wrapped(3, placement.agent.id.as_str());
    for item in &placement.resources {
        out.message(4, |out| resource(out, item));
    }
    if let Some(executor_id) = &spec.executor {
        out.bytes(5, &executor(spec, executor_id, placement));
    } else {
        out.message(7, |out| command(out, &spec.command, &spec.fetch));
        container(&mut out, 9, spec, host_ports);
    }
    if !spec.data.is_empty() {
        out.bytes(6, &spec.data);
    }
    if let Some(check) = &spec.health_check {
        out.message(8, |out| health_check(out, check, spec, host_ports));
    }
    let labels = spec.labels.iter();
    out.labels(10, labels.map(|one| (&*one.key, one.value.as_deref())));
    if let Some(discovery) = &spec.discovery {
        out.message(11, |out| {
            const FRAMEWORK: u8 = 0;
            out.number(1, FRAMEWORK);
            out.text(2, &discovery.name);
            out.message(6, |out| discovery_ports(out, spec, host_ports));
        });
    }
    if let Some(grace) = spec.kill_grace {
        let nanos = i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX);
        out.message(12, |out| out.message(1, |out| out.number(1, nanos as u64)));
    }
    if let Some(limit) = spec.time_limit {
        let nanos = i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX);
        out.message(14, |out| out.number(1, nanos as u64));
    }
    out.finish()
}

pub(crate) fn executor(spec: &TaskSpec, id: &ExecutorId, placement: &Placement) -> Arc<[u8]> {
    let mut out = Writer::default();
    out.wrapped(1, id.as_str());
    out.message(7, |out| command(out, &spec.command, &spec.fetch));
    out.wrapped(8, placement.framework_id.as_str());
    container(&mut out, 11, spec, &placement.host_ports);
    out.finish()
}

fn command(out: &mut Writer, command: &CommandInfo, fetch: &[Fetch]) {
    for file in fetch {
        out.message(1, |out| {
            out.text(1, &file.uri);
            out.number(2, file.executable);
            out.number(3, file.extract);
            out.number(4, file.cache);
            out.optional(5, file.output_file.as_deref());
        });
    }
    let variables = command.environment.iter();
    out.labels(2, variables.map(|(name, value)| label((name, value))));
    // Without a value, the image's entry point runs.
    if !command.value.is_empty() {
        out.text(3, &command.value);
    }
    out.optional(5, command.user.as_deref());
    out.number(6, command.shell);
    for argument in &command.arguments {
        out.text(7, argument);
    }
}

fn health_check(out: &mut Writer, check: &HealthCheck, spec: &TaskSpec, host_ports: &[u16]) {
    out.double(2, check.delay.as_secs_f64());
    out.double(3, check.interval.as_secs_f64());
    out.double(4, check.timeout.as_secs_f64());
    // With zero, the agent would kill the task at the first failure.
    let failures = match check.consecutive_failures {
        0 => u32::MAX,
        count => count,
    };
    out.number(5, failures);
    out.double(6, check.grace_period.as_secs_f64());
    let number = |port: &CheckPort| checked_port(*port, spec, host_ports);
    match &check.probe {
        Probe::Command(line) => {
            let probe = CommandInfo {
                environment: spec.command.environment.clone(),
                ..CommandInfo::shell(line)
            };
            out.number(8, 1_u8);
            out.message(7, |out| command(out, &probe, &[]));
        }
        Probe::Http { https, port, path } => {
            out.number(8, 2_u8);
            out.message(1, |out| {
                out.number(1, number(port));
                out.text(2, path);
                out.text(3, if *https { "https" } else { "http" });
            });
        }
        Probe::Tcp(port) => {
            out.number(8, 3_u8);
            out.message(9, |out| out.number(1, number(port)));
        }
    }
}

/// The agent checks from within the task's network, so the container's own port counts there. An
/// index without a port gives 0, and the check fails.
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
fn discovery_ports(out: &mut Writer, spec: &TaskSpec, host_ports: &[u16]) {
    let assigned = Port::assigned(&spec.ports, host_ports);
    for (port, host) in spec.ports.iter().zip(assigned) {
        let scope = if host.is_some() { "host" } else { "container" };
        let service_port = port.service_port.to_string();
        let added = [
            (spec.network != Network::Host).then_some(("network-scope", Some(scope))),
            (port.service_port != 0).then_some((SERVICE_PORT_LABEL, Some(&*service_port))),
        ];
        for protocol in protocols(port.protocol) {
            out.message(1, |out| {
                out.number(1, host.unwrap_or(port.container_port));
                out.optional(2, port.name.as_deref());
                out.text(3, protocol);
                let own = port.labels.iter().map(label);
                out.labels(5, own.chain(added.into_iter().flatten()));
            });
        }
    }
}
