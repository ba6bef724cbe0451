//! Builds the description of a task's container, including its networks.

use super::{labels, options, pairs, secrets, text, volume};
use crate::{
    Container, ContainerKind, LinuxInfo, Network, Port, Protocol, TaskSpec, Volume, VolumeSource,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use tepui_mesos_v1::v1::container_info::{DockerInfo, MesosInfo, Type, docker_info};
use tepui_mesos_v1::v1::{self, network_info::PortMapping};

/// Builds the container message of a task; `None` if the task needs no container.
pub(super) fn container(spec: &TaskSpec, host_ports: &[u16]) -> Option<Box<v1::ContainerInfo>> {
    let plain = Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    };
    let linux = linux(&spec.linux);
    let container = match &spec.container {
        Some(container) => container,
        None if spec.network == Network::Host && !spec.tty && linux.is_none() => return None,
        None => &plain,
    };
    // No `..` here, so that a new field does not compile until it reaches the agent.
    let Container {
        kind,
        volumes,
        // Read by `docker`, `image` and `options::add`.
        image: _,
        force_pull: _,
        privileged: _,
        parameters: _,
        options: _,
        // Read by `volumes::named`.
        mounts: _,
    } = container;
    let mapped = |index: usize| match spec.network {
        Network::Bridge | Network::Named(_) => mappings(spec, host_ports, index),
        Network::Host | Network::None => Vec::new(),
    };
    let mut out = Box::<v1::ContainerInfo>::default();
    out.hostname.clone_from(&container.options.hostname);
    if *kind == ContainerKind::Docker {
        out.r#type = Some(Type::Docker);
        out.docker = Some(docker(container, &spec.network, mapped(0)));
        out.options = options::of_docker(spec, container);
    } else {
        out.r#type = Some(Type::Mesos);
        out.mesos = image(container);
        out.linux_info = linux;
        out.tty_info = spec.tty.then(v1::TtyInfo::default);
        options::add(spec, container, &mut out);
    }
    let mut join = |name: &str, own| {
        let index = out.network_infos.len();
        out.network_infos.push(v1::NetworkInfo {
            name: text(name),
            labels: labels(own),
            // For Docker containers, the port mappings are already in the Docker info above.
            port_mappings: match container.kind {
                ContainerKind::Docker => Vec::new(),
                ContainerKind::Mesos => mapped(index),
            },
            ..Default::default()
        });
    };
    match &spec.network {
        Network::Bridge if container.kind == ContainerKind::Mesos => join("bridge", Vec::new()),
        Network::Named(networks) => {
            for network in networks {
                join(&network.name, pairs(network.labels.iter()));
            }
        }
        Network::Host | Network::Bridge | Network::None => {}
    }
    for own in volumes {
        let Volume {
            container_path,
            read_only,
            source,
        } = own;
        match source {
            VolumeSource::Host(path) => out.volumes.push(v1::Volume {
                host_path: text(path),
                ..volume(container_path, *read_only)
            }),
            // Persistent volumes are among the task's resources.
            VolumeSource::Persistent(_) => {}
        }
    }
    out.named_volumes = super::volumes::named(spec);
    secrets::add_files_and_login(&spec.secrets, &mut out);
    Some(out)
}

fn docker(container: &Container, network: &Network, ports: Vec<PortMapping>) -> Box<DockerInfo> {
    let ports = ports.into_iter().map(|port| docker_info::PortMapping {
        host_port: port.host_port,
        container_port: port.container_port,
        protocol: port.protocol,
        internal_without_engine: port.internal,
    });
    let parameters = container
        .parameters
        .iter()
        .map(|(key, value)| v1::Parameter {
            key: text(key),
            value: text(value),
        });
    Box::new(DockerInfo {
        image: Some(container.image.clone().unwrap_or_default()),
        network: Some(match network {
            Network::Host => docker_info::Network::Host,
            Network::Bridge => docker_info::Network::Bridge,
            Network::None => docker_info::Network::None,
            Network::Named(_) => docker_info::Network::User,
        }),
        port_mappings: ports.collect(),
        privileged: Some(container.privileged),
        parameters: parameters.collect(),
        force_pull_image: Some(container.force_pull),
        volume_driver: None,
    })
}

fn linux(own: &LinuxInfo) -> Option<Box<v1::LinuxInfo>> {
    if *own == LinuxInfo::default() {
        return None;
    }
    let LinuxInfo {
        seccomp_profile,
        unconfined,
        shares_ipc,
        shm_mib,
    } = own;
    let seccomp = v1::SeccompInfo {
        profile_name: seccomp_profile.clone(),
        unconfined: unconfined.then_some(true),
    };
    Some(Box::new(v1::LinuxInfo {
        seccomp: (*unconfined || seccomp_profile.is_some()).then_some(seccomp),
        ipc_mode: shares_ipc.map(|shares| {
            if shares {
                v1::linux_info::IpcMode::ShareParent
            } else {
                v1::linux_info::IpcMode::Private
            }
        }),
        shm_size: *shm_mib,
        ..Default::default()
    }))
}

fn image(container: &Container) -> Option<Box<MesosInfo>> {
    let image = Some(v1::Image {
        r#type: Some(v1::image::Type::Docker),
        docker: Some(v1::image::Docker {
            name: text(container.image.as_ref()?),
            ..Default::default()
        }),
        cached: Some(!container.force_pull),
        appc: None,
    });
    Some(Box::new(MesosInfo { image }))
}

/// Returns the port mappings of the network with this index. A host port can be mapped to only one
/// address.
fn mappings(spec: &TaskSpec, host_ports: &[u16], network: usize) -> Vec<PortMapping> {
    let mut out = Vec::new();
    let ports = &spec.ports;
    for (port, host) in ports.iter().zip(Port::assigned(ports, host_ports)) {
        let Some(host) = host else {
            continue;
        };
        if port.network_index(&spec.network) != network {
            continue;
        }
        out.extend(protocols(port.protocol).iter().map(|name| PortMapping {
            host_port: Some(host.into()),
            container_port: Some(port.inside(Some(host)).into()),
            protocol: text(name),
            internal: port.admits_only_hosts(&spec.network).then_some(true),
        }));
    }
    out
}

/// Returns the protocols of a port separately, because Mesos' messages have one protocol per entry.
pub(super) fn protocols(protocol: Protocol) -> &'static [&'static str] {
    match protocol {
        Protocol::Tcp => &["tcp"],
        Protocol::Udp => &["udp"],
        Protocol::Both => &["tcp", "udp"],
    }
}
