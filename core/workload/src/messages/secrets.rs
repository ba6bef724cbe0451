//! References to secrets, which the agent replaces by their values.

use super::{text, volume};
use crate::Secrets;
use tepui_mesos_v1::v1::{self, environment, secret, volume::source};

fn reference(secrets: &Secrets, alias: &str) -> Option<v1::Secret> {
    secrets.name_of(alias).map(reference_to)
}

pub(super) fn reference_to(name: &str) -> v1::Secret {
    v1::Secret {
        r#type: Some(secret::Type::Reference),
        reference: Some(secret::Reference {
            name: text(name),
            key: None,
        }),
        value: None,
    }
}

/// Adds the secret variables to a command. Health checks need none, because they inherit their
/// container's variables.
pub(super) fn add_variables(secrets: &Secrets, command: &mut v1::CommandInfo) {
    for (name, alias) in &secrets.variables {
        let variables = &mut command.environment.get_or_insert_default().variables;
        variables.push(environment::Variable {
            name: text(name),
            r#type: Some(environment::variable::Type::Secret),
            value: None,
            secret: reference(secrets, alias),
        });
    }
}

pub(super) fn add_files_and_login(secrets: &Secrets, container: &mut v1::ContainerInfo) {
    for (path, alias) in &secrets.files {
        let access = secrets.file_access.get(path).cloned().unwrap_or_default();
        let source = v1::volume::Source {
            file_owner: access.owner,
            file_mode: access.mode,
            r#type: Some(source::Type::Secret),
            secret: reference(secrets, alias),
            ..Default::default()
        };
        container.volumes.push(v1::Volume {
            source: Some(source.into()),
            ..volume(path, true)
        });
    }
    let image = container.mesos.as_mut().and_then(|own| own.image.as_mut());
    let docker = image.and_then(|image| image.docker.as_mut());
    if let Some((docker, alias)) = docker.zip(secrets.pull_config.as_ref()) {
        docker.config = reference(secrets, alias);
    }
}
