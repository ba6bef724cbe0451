//! Runs images of Docker tasks without Docker Engine, where their descriptions allow it.

use crate::container::claims::{Ability, Missing};
use crate::container::kind::Kind;
use tepui_core::model::CommandInfo;
use tepui_docker::INIT_VARIABLE;
use tepui_mesos::v1::container_info::docker_info::{Network, PortMapping};
use tepui_mesos::v1::container_info::{self, DockerInfo, MesosInfo};
use tepui_mesos::v1::{self, image, network_info};

const NEEDS_ENGINE: &str =
    "needs Docker Engine: run the engine, and start the agent with --containerizers=docker,mesos";

/// Checks that the agent can run images itself. `no_engine` says why the engine cannot be used.
///
/// # Errors
/// The error lists both reasons.
pub(super) fn is_possible(missing: &Missing, no_engine: &str) -> Result<(), String> {
    missing.get(&Ability::Images).map_or(Ok(()), |why| {
        Err(format!(
            "container.type: DOCKER needs Docker Engine ({no_engine}), or an agent that can run \
             images itself ({why})"
        ))
    })
}

/// Refuses a task with Mesos' conventions in which a volume would hide one inside it. Docker Engine
/// shows the inner one, so that has the data if the task has run there.
pub(super) fn refuse_hidden_mount(kind: &Kind) -> Result<(), String> {
    let Some(info) = &kind.container else {
        return Ok(());
    };
    if (info.options.iter()).any(|options| options.follows_docker == Some(true)) {
        return Ok(());
    }
    let paths = info.volumes.iter().flat_map(|own| &own.container_path);
    let paths = Vec::from_iter(paths.map(std::path::Path::new));
    for (index, inner) in paths.iter().enumerate() {
        if paths[index + 1..]
            .iter()
            .any(|outer| inner.starts_with(outer))
        {
            return Err(format!(
                "container.volumes: {} is listed before a volume around it. Docker Engine shows \
                 its files, but the built-in runtime would hide them. List it last, or start the \
                 agent with --containerizers=docker,mesos",
                inner.display()
            ));
        }
    }
    Ok(())
}

/// Converts the task to run its image in one of the agent's own containers.
///
/// # Errors
/// If the description requires a feature that only Docker Engine has.
pub(super) fn with_own_image(kind: &Kind) -> Result<Kind, String> {
    let info = kind.container.clone().unwrap_or_default();
    let docker = info.docker.as_deref().cloned();
    let docker = docker.ok_or("No docker info found in container info")?;
    if let Some(what) = needs_engine(&docker) {
        return Err(format!("container.docker.{what}: it {NEEDS_ENGINE}"));
    }
    let is_of_engine = |volume: &v1::Volume| {
        let source = volume.source.as_ref();
        source.is_some_and(|source| source.docker_volume.is_some())
    };
    if info.volumes.iter().any(is_of_engine) {
        return Err(format!("container.volumes: a Docker volume {NEEDS_ENGINE}"));
    }
    let name = docker.image.clone().unwrap_or_default();
    let image = v1::Image {
        r#type: Some(image::Type::Docker),
        docker: Some(image::Docker {
            name: Some(name),
            ..image::Docker::default()
        }),
        cached: docker.force_pull_image.map(|force| !force),
        ..v1::Image::default()
    };
    let mapping = |mapping: &PortMapping| network_info::PortMapping {
        host_port: mapping.host_port,
        container_port: mapping.container_port,
        protocol: mapping.protocol.clone(),
        internal: mapping.internal_without_engine,
    };
    let port_mappings = docker.port_mappings.iter().map(mapping).collect();
    let network_infos = match docker.network {
        Some(Network::Bridge) => vec![v1::NetworkInfo {
            name: Some(String::from("bridge")),
            port_mappings,
            ..v1::NetworkInfo::default()
        }],
        Some(Network::User) => {
            let mut infos = info.network_infos.clone();
            if let Some(first) = infos.first_mut() {
                first.port_mappings.extend(port_mappings);
            }
            infos
        }
        _ => Vec::new(),
    };
    Ok(Kind {
        run: with_parameters(kind.run.clone(), &docker)?,
        container: Some(v1::ContainerInfo {
            r#type: Some(container_info::Type::Mesos),
            docker: None,
            mesos: Some(Box::new(MesosInfo { image: Some(image) })),
            network_infos,
            ..info
        }),
        as_docker: true,
        ..kind.clone()
    })
}

/// Applies the Docker parameters that work without Docker Engine. Purely descriptive parameters are
/// accepted and ignored.
fn with_parameters(
    mut run: Option<CommandInfo>,
    docker: &DockerInfo,
) -> Result<Option<CommandInfo>, String> {
    for parameter in &docker.parameters {
        let key = parameter.key.as_deref().unwrap_or_default();
        let value = parameter.value.as_deref().unwrap_or_default();
        match (key, value.split_once('='), &mut run) {
            ("name" | "label" | "expose" | "rm", ..) => {}
            ("restart", ..) if value == "no" => {}
            ("init", _, Some(run)) if matches!(value, "true" | "false") => {
                let variable = (INIT_VARIABLE.to_owned(), value.to_owned());
                run.environment.push(variable);
            }
            ("user", _, Some(run)) => run.user = Some(value.to_owned()),
            ("env" | "e", Some((name, value)), Some(run)) => {
                run.environment.retain(|(other, _)| other != name);
                run.environment.push((name.to_owned(), value.to_owned()));
            }
            _ => {
                return Err(format!(
                    "container.docker.parameters: '{}' {NEEDS_ENGINE}",
                    key.escape_debug()
                ));
            }
        }
    }
    Ok(run)
}

/// The first field that requires Docker Engine, if any.
fn needs_engine(docker: &DockerInfo) -> Option<&'static str> {
    let is_on_host = matches!(docker.network, None | Some(Network::Host));
    [
        ("network", docker.network == Some(Network::None)),
        (
            "port_mappings",
            is_on_host && !docker.port_mappings.is_empty(),
        ),
        ("privileged", docker.privileged == Some(true)),
        ("volume_driver", docker.volume_driver.is_some()),
    ]
    .iter()
    .find(|(_, is_asked)| *is_asked)
    .map(|(field, _)| *field)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::kind::Program;
    use tepui_mesos::json;

    #[test]
    fn a_volume_that_only_the_engine_would_show_is_refused() {
        let check = |paths: [&str; 2]| {
            let volume = |path: &str| v1::Volume {
                container_path: Some(path.into()),
                ..v1::Volume::default()
            };
            let info = v1::ContainerInfo {
                volumes: paths.map(volume).into(),
                ..v1::ContainerInfo::default()
            };
            refuse_hidden_mount(&Kind {
                container: Some(info),
                ..kind("")
            })
        };
        assert!(check(["/data/db", "/data"]).is_err());
        assert_eq!(check(["/data", "/data/db"]), Ok(()));
        assert_eq!(check(["/database", "/data"]), Ok(()));
    }

    fn substitute(docker: &str) -> Result<v1::ContainerInfo, String> {
        with_own_image(&kind(docker)).map(|kind| kind.container.unwrap())
    }

    #[test]
    fn a_port_is_internal_without_the_engine() {
        let port = r#"{"host_port":31000,"container_port":80,"internal_without_engine":true}"#;
        let info = substitute(&format!(r#","network":"BRIDGE","port_mappings":[{port}]"#)).unwrap();
        assert_eq!(info.network_infos[0].port_mappings[0].internal, Some(true));
    }

    fn kind(docker: &str) -> Kind {
        let text = format!(r#"{{"type":"DOCKER","docker":{{"image":"a:1"{docker}}}}}"#);
        Kind {
            program: Program::Command,
            uris: Vec::new(),
            container: Some(json::decode(text.as_bytes()).unwrap()),
            named_volumes: Vec::new(),
            command: None,
            run: Some(CommandInfo::shell("x")),
            limits: Default::default(),
            unreadable: None,
            as_docker: false,
        }
    }

    #[test]
    fn common_parameters_need_no_engine() {
        let parameters = r#","parameters":[{"key":"name","value":"n"},{"key":"user","value":"7"},
            {"key":"label","value":"a=b"},{"key":"env","value":"A=b=c"}]"#;
        let run = with_own_image(&kind(parameters)).unwrap().run.unwrap();
        assert_eq!(run.user.as_deref(), Some("7"));
        assert_eq!(run.environment, [("A".into(), "b=c".into())]);
    }

    #[test]
    fn without_engine_and_images_both_are_named() {
        assert_eq!(is_possible(&Missing::new(), "no socket"), Ok(()));
        let missing = Missing::from([(Ability::Images, String::from("not root"))]);
        let why = is_possible(&missing, "no socket").unwrap_err();
        assert!(why.contains("Engine (no socket)") && why.ends_with("(not root)"));
    }

    #[test]
    fn an_image_alone_needs_no_engine() {
        let found = substitute(r#","force_pull_image":true,"network":"HOST""#).unwrap();
        let image = found.mesos.unwrap().image.unwrap();
        assert_eq!(image.docker.unwrap().name.as_deref(), Some("a:1"));
        assert_eq!(
            (found.r#type, image.cached),
            (Some(container_info::Type::Mesos), Some(false))
        );
        assert_eq!((found.docker, found.network_infos), (None, Vec::new()));
        let bridge =
            r#","network":"BRIDGE","port_mappings":[{"host_port":31000,"container_port":80}]"#;
        let network = &substitute(bridge).unwrap().network_infos[0];
        assert_eq!(network.name.as_deref(), Some("bridge"));
        assert_eq!(network.port_mappings[0].host_port, Some(31_000));
        for (more, field) in [
            (r#","network":"NONE""#, "network"),
            (r#","privileged":true"#, "privileged"),
            (r#","parameters":[{"key":"a","value":"b"}]"#, "parameters"),
        ] {
            let why = substitute(more).unwrap_err();
            assert!(
                why.starts_with(&format!("container.docker.{field}: ")),
                "{why}"
            );
        }
    }
}
