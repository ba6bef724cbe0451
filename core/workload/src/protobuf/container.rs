//! Writes `ContainerInfo`.

use super::resources::mode;
use super::writer::{Writer, label};
use crate::{Container, ContainerKind, Network, Port, Protocol, TaskSpec, VolumeSource};

/// Writes the task's container into `field`, if the task needs one.
pub(super) fn container(out: &mut Writer, field: u64, spec: &TaskSpec, host_ports: &[u16]) {
    let plain = Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    };
    let container = match &spec.container {
        Some(container) => container,
        None if spec.network == Network::Host => return,
        None => &plain,
    };
    let mappings = |out: &mut Writer, field: u64| mappings(out, field, &spec.ports, host_ports);
    let is_docker = container.kind == ContainerKind::Docker;
    out.message(field, |out| {
        out.number(1, if is_docker { 1_u8 } else { 2 });
        volumes(out, container);
        if is_docker {
            out.message(3, |out| {
                docker(out, container, &spec.network);
                if matches!(spec.network, Network::Bridge | Network::Named(_)) {
                    mappings(out, 3);
                }
            });
        } else if let Some(name) = &container.image {
            out.message(5, |out| out.message(1, |out| image(out, name, container)));
        }
        match &spec.network {
            Network::Bridge if !is_docker => out.message(7, |out| {
                out.text(6, "bridge");
                mappings(out, 7);
            }),
            Network::Named(networks) => {
                for (index, network) in networks.iter().enumerate() {
                    out.message(7, |out| {
                        out.labels(4, network.labels.iter().map(label));
                        out.text(6, &network.name);
                        // A port of the host can lead to one address only.
                        if index == 0 && !is_docker {
                            mappings(out, 7);
                        }
                    });
                }
            }
            Network::Host | Network::Bridge | Network::None => {}
        }
    });
}

/// Persistent volumes are left out, because they are among the task's resources.
fn volumes(out: &mut Writer, container: &Container) {
    for volume in &container.volumes {
        if let VolumeSource::Host(path) = &volume.source {
            out.message(2, |out| {
                out.text(1, &volume.container_path);
                out.text(2, path);
                out.number(3, mode(volume.read_only));
            });
        }
    }
}

fn docker(out: &mut Writer, container: &Container, network: &Network) {
    out.text(1, container.image.as_deref().unwrap_or_default());
    let network = match network {
        Network::Host => 1_u8,
        Network::Bridge => 2,
        Network::None => 3,
        Network::Named(_) => 4,
    };
    out.number(2, network);
    out.number(4, container.privileged);
    for (key, value) in &container.parameters {
        out.pair(5, key, Some(value));
    }
    out.number(6, container.force_pull);
}

fn image(out: &mut Writer, name: &str, container: &Container) {
    const DOCKER: u8 = 2;
    out.number(1, DOCKER);
    out.wrapped(3, name);
    out.number(4, !container.force_pull);
}

fn mappings(out: &mut Writer, field: u64, ports: &[Port], host_ports: &[u16]) {
    for (port, host) in ports.iter().zip(Port::assigned(ports, host_ports)) {
        let Some(host) = host else { continue };
        for protocol in protocols(port.protocol) {
            out.message(field, |out| {
                out.number(1, host);
                out.number(2, port.inside(Some(host)));
                out.text(3, protocol);
            });
        }
    }
}

/// Mesos' messages have one protocol per entry.
pub(super) fn protocols(protocol: Protocol) -> &'static [&'static str] {
    match protocol {
        Protocol::Tcp => &["tcp"],
        Protocol::Udp => &["udp"],
        Protocol::Both => &["tcp", "udp"],
    }
}
