//! The container that `tepui execute` requests. The flags have the same names as in
//! `mesos-execute`.

use clap::{Args, ValueEnum};
use std::sync::Arc;
use tepui_core::model::CommandInfo;
use tepui_mesos::convert::task::command_to_v1;
use tepui_mesos::v1::container_info::{DockerInfo, MesosInfo, Type, docker_info};
use tepui_mesos::v1::network_info::PortMapping;
use tepui_mesos::v1::volume::Mode;
use tepui_mesos::v1::{
    AgentId, ContainerInfo, Image, NetworkInfo, TaskId, TaskInfo, Volume, image,
};
use tepui_mesos::{json, protobuf};
use tepui_process::cli::Failure;

/// What runs a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Containerizer {
    /// Docker Engine.
    Docker,
    /// The agent's built-in containerizer.
    Mesos,
}

/// Flags about the container of the command.
#[derive(Clone, Debug, Args)]
pub struct ContainerFlags {
    /// The image to run the command in, for example alpine:3.20.
    #[arg(long = "docker_image", env = "TEPUI_DOCKER_IMAGE")]
    pub docker_image: Option<String>,
    /// The containerizer that runs the container.
    #[arg(long, env = "TEPUI_CONTAINERIZER", default_value = "mesos")]
    pub containerizer: Containerizer,
    /// The networks to join, for example bridge [default: the host's own network].
    #[arg(long, env = "TEPUI_NETWORKS", value_delimiter = ',')]
    pub networks: Vec<String>,
    /// Publish a container port on the agent's host, as HOST:CONTAINER or HOST:CONTAINER/udp. May
    /// be repeated. Uses the bridge network unless --networks specifies another.
    #[arg(long, value_parser = published)]
    pub publish: Vec<PortMapping>,
    /// Volumes: HOST:CONTAINER or HOST:CONTAINER:ro, separated by commas, or a JSON list of Mesos'
    /// Volume messages.
    #[arg(long, env = "TEPUI_VOLUMES")]
    pub volumes: Option<String>,
}

impl ContainerFlags {
    /// Builds the task's description in Mesos' format. It is empty if the flags request no
    /// container.
    ///
    /// # Errors
    /// If the volumes are invalid, or an image is missing.
    pub fn describe(&self, command: &CommandInfo) -> Result<Arc<[u8]>, Failure> {
        let is_docker = self.containerizer == Containerizer::Docker;
        if self.docker_image.is_none() && is_docker {
            let text = "--containerizer=docker needs an image: add --docker-image=NAME";
            return Err(Failure::usage(String::from(text)));
        }
        let networks = self.joined();
        if self.docker_image.is_none() && networks.is_empty() && self.volumes.is_none() {
            return Ok(Arc::default());
        }
        let joined = networks
            .iter()
            .enumerate()
            .map(|(index, name)| NetworkInfo {
                name: Some((*name).to_owned()),
                // Docker Engine takes its port mappings in a separate field.
                port_mappings: match index == 0 && !is_docker {
                    true => self.publish.clone(),
                    false => Vec::new(),
                },
                ..NetworkInfo::default()
            });
        let mut container = ContainerInfo {
            r#type: Some(Type::Mesos),
            volumes: self.volumes()?,
            network_infos: joined.collect(),
            ..ContainerInfo::default()
        };
        if is_docker {
            self.describe_docker(&mut container, &networks);
        } else {
            container.mesos = self.docker_image.as_deref().map(own_image);
        }
        // `TaskInfo` requires a name and ids, but they can stay empty here, because the master and
        // the agent receive the real values separately.
        let described = TaskInfo {
            name: Some(String::new()),
            task_id: Some(TaskId {
                value: Some(String::new()),
            }),
            agent_id: Some(AgentId {
                value: Some(String::new()),
            }),
            command: Some(command_to_v1(command)),
            container: Some(Box::new(container)),
            ..TaskInfo::default()
        };
        Ok(protobuf::encode(&described).into())
    }

    fn describe_docker(&self, container: &mut ContainerInfo, networks: &[&str]) {
        let network = match networks[..] {
            [] => docker_info::Network::Host,
            ["bridge"] => docker_info::Network::Bridge,
            _ => docker_info::Network::User,
        };
        if network == docker_info::Network::Bridge {
            container.network_infos.clear();
        }
        let mappings = self.publish.iter().map(|port| docker_info::PortMapping {
            host_port: port.host_port,
            container_port: port.container_port,
            protocol: port.protocol.clone(),
            internal_without_engine: None,
        });
        container.r#type = Some(Type::Docker);
        container.docker = Some(Box::new(DockerInfo {
            image: self.docker_image.clone(),
            network: Some(network),
            port_mappings: mappings.collect(),
            ..DockerInfo::default()
        }));
    }

    /// The networks that the container joins. Empty means the host's network.
    fn joined(&self) -> Vec<&str> {
        let names: Vec<&str> = self
            .networks
            .iter()
            .map(String::as_str)
            .filter(|name| *name != "host")
            .collect();
        match names.is_empty() && !self.publish.is_empty() {
            true => vec!["bridge"],
            false => names,
        }
    }

    /// The host ports that the task needs, formatted as a `ports` resource.
    #[must_use]
    pub fn ports(&self) -> Option<String> {
        let ports = self.publish.iter().filter_map(|mapping| mapping.host_port);
        let ranges: Vec<String> = ports.map(|port| format!("{port}-{port}")).collect();
        (!ranges.is_empty()).then(|| format!("ports:[{}]", ranges.join(",")))
    }

    fn volumes(&self) -> Result<Vec<Volume>, Failure> {
        let text = self.volumes.as_deref().unwrap_or("[]");
        if !text.trim_start().starts_with('[') {
            let volumes = text.split(',').map(volume);
            return volumes.collect::<Result<_, _>>().map_err(Failure::usage);
        }
        json::decode_list(text.as_bytes())
            .map_err(|error| Failure::usage(format!("--volumes: '{text}': {error}")))
    }
}

/// An image for the agent's built-in containerizer.
fn own_image(name: &str) -> Box<MesosInfo> {
    let docker = image::Docker {
        name: Some(name.to_owned()),
        ..image::Docker::default()
    };
    let image = Image {
        r#type: Some(image::Type::Docker),
        docker: Some(docker),
        ..Image::default()
    };
    Box::new(MesosInfo { image: Some(image) })
}

/// Reads `HOST:CONTAINER` or `HOST:CONTAINER:ro`.
fn volume(text: &str) -> Result<Volume, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (host, container, mode) = match parts[..] {
        [host, container] => (host, container, Mode::Rw),
        [host, container, "ro"] => (host, container, Mode::Ro),
        _ => {
            return Err(format!(
                "--volumes: '{text}' is neither HOST:CONTAINER nor HOST:CONTAINER:ro"
            ));
        }
    };
    Ok(Volume {
        mode: Some(mode),
        container_path: Some(container.to_owned()),
        host_path: Some(host.to_owned()),
        ..Volume::default()
    })
}

fn published(text: &str) -> Result<PortMapping, String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let ports = ports
        .split_once(':')
        .and_then(|(host, own)| Some((host.parse().ok()?, own.parse().ok()?)));
    let (host_port, container_port): (u16, u16) =
        ports.ok_or("it must be HOST:CONTAINER, for example 31080:80")?;
    Ok(PortMapping {
        host_port: Some(host_port.into()),
        container_port: Some(container_port.into()),
        protocol: Some(protocol.to_owned()),
        internal: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_can_read_the_description() {
        let flags = ContainerFlags {
            docker_image: Some(String::from("alpine:3")),
            containerizer: Containerizer::Mesos,
            networks: Vec::new(),
            publish: vec![published("31080:80").unwrap()],
            volumes: Some(String::from("/b:/a:ro")),
        };
        let described = flags.describe(&CommandInfo::shell("true")).ok().unwrap();
        let task: TaskInfo = protobuf::decode(&described).unwrap();
        let container = task.container.unwrap();
        let image = container.mesos.unwrap().image.unwrap();
        assert_eq!(image.docker.unwrap().name.as_deref(), Some("alpine:3"));
        let volume = &container.volumes[0];
        let json = json::decode_list(br#"[{"container_path":"/a","host_path":"/b","mode":"RO"}]"#);
        assert_eq!(std::slice::from_ref(volume), json.unwrap());
        let network = &container.network_infos[0];
        assert_eq!(network.name.as_deref(), Some("bridge"));
        assert_eq!(network.port_mappings[0].container_port, Some(80));
        assert_eq!(flags.ports().as_deref(), Some("ports:[31080-31080]"));
    }
}
