//! Configures a Docker container's network, its name in that network, and its ports on the host.

use super::{Draft, Task};
use bollard::models::PortBinding;
use std::collections::HashMap;
use tepui_docker_args::{NETWORK_PARAMETERS, ONE_NETWORK, check_network};
use tepui_mesos::v1::container_info::DockerInfo;
use tepui_mesos::v1::container_info::docker_info::{Network, PortMapping};

pub(super) fn apply(task: &Task<'_>, docker: &DockerInfo, draft: &mut Draft) -> Result<(), String> {
    let network = network(task, docker)?;
    check_network(&network, !docker.port_mappings.is_empty()).map_err(|error| error.to_string())?;
    if let Some(hostname) = &task.container.hostname {
        if network == "host" {
            return Err(String::from(
                "Unable to set hostname with host network mode",
            ));
        }
        draft.body.hostname = Some(hostname.clone());
    }
    if !docker.port_mappings.is_empty() {
        map_ports(task, &docker.port_mappings, draft)?;
    }
    draft.host.network_mode = Some(network);
    Ok(())
}

fn network(task: &Task<'_>, docker: &DockerInfo) -> Result<String, String> {
    let chosen = docker.parameters.iter().find(|parameter| {
        let key = parameter.key.as_deref().unwrap_or_default();
        NETWORK_PARAMETERS.contains(&key)
    });
    Ok(match (chosen, docker.network.unwrap_or(Network::Host)) {
        (Some(parameter), _) => parameter.value.clone().unwrap_or_default(),
        (None, Network::Host) => String::from("host"),
        (None, Network::Bridge) => String::from("bridge"),
        (None, Network::None) => String::from("none"),
        (None, Network::User) => match task.container.network_infos.as_slice() {
            [] => return Err(String::from("No network info found in container info")),
            [info] => info
                .name
                .clone()
                .ok_or("No network name found in network info")?,
            _ => return Err(String::from(ONE_NETWORK)),
        },
    })
}

fn map_ports(task: &Task<'_>, mappings: &[PortMapping], draft: &mut Draft) -> Result<(), String> {
    let ports = &task.resources.ports;
    if ports.is_empty() {
        return Err(String::from("Port mappings require port resources"));
    }
    let mut bindings: HashMap<String, Option<Vec<PortBinding>>> = HashMap::new();
    for mapping in mappings {
        let host_port = mapping.host_port.unwrap_or(0);
        if !ports.iter().any(|range| range.contains(&host_port)) {
            return Err(format!("Port [{host_port}] not included in resources"));
        }
        let port = mapping.container_port.unwrap_or(0);
        let protocol = mapping
            .protocol
            .as_deref()
            .unwrap_or("tcp")
            .to_ascii_lowercase();
        if !(1..=65_535).contains(&port) || !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
            return Err(format!(
                "invalid port mapping to '{port}/{}'",
                protocol.escape_debug()
            ));
        }
        let binding = PortBinding {
            host_ip: None,
            host_port: Some(host_port.to_string()),
        };
        let same = bindings.entry(format!("{port}/{protocol}")).or_default();
        same.get_or_insert_default().push(binding);
    }
    let mut exposed: Vec<String> = bindings.keys().cloned().collect();
    exposed.sort_unstable();
    draft.body.exposed_ports = Some(exposed);
    draft.host.port_bindings = Some(bindings);
    Ok(())
}
