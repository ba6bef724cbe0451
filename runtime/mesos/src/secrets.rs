//! Finds the secrets inside the Mesos messages that describe tasks and executors.

use crate::v1::{
    CheckInfo, CommandInfo, ContainerInfo, ExecutorInfo, HealthCheck, Image, Secret, TaskInfo,
    Volume, secret::Reference,
};
use std::collections::BTreeSet;

/// A description of a task or executor, or a part of one, that may contain secrets.
pub trait Secrets {
    /// Calls `visit` for each secret.
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret));

    /// Removes the values of all secrets, so that the description can be shown.
    fn hide(&mut self) {
        self.each(&mut |secret| secret.value = None);
    }
}

/// The name of the secret that `reference` refers to. This is the reference's name without a
/// leading `/`, followed by `/` and the reference's key if it has one.
#[must_use]
pub fn name_of(reference: &Reference) -> String {
    let name = reference.name.as_deref().unwrap_or_default();
    let name = name.trim_prefix('/');
    match &reference.key {
        Some(key) => format!("{name}/{key}"),
        None => name.to_owned(),
    }
}

/// The names of all secrets that `info` refers to. `info` is not modified, although the visitor
/// requires `&mut`.
pub fn names(info: &mut impl Secrets) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    info.each(&mut |secret| names.extend(secret.reference.as_ref().map(name_of)));
    names
}

impl<T: Secrets> Secrets for Option<T> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.iter_mut().for_each(|part| part.each(visit));
    }
}

impl<T: Secrets> Secrets for Box<T> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        T::each(self, visit);
    }
}

impl<T: Secrets> Secrets for Vec<T> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.iter_mut().for_each(|part| part.each(visit));
    }
}

impl Secrets for Secret {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        visit(self);
    }
}

impl Secrets for TaskInfo {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.executor.each(visit);
        self.command.each(visit);
        self.container.each(visit);
        self.health_check.each(visit);
        self.check.each(visit);
    }
}

impl Secrets for ExecutorInfo {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.command.each(visit);
        self.container.each(visit);
    }
}

impl Secrets for CommandInfo {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        let environment = self.environment.iter_mut();
        for variable in environment.flat_map(|environment| &mut environment.variables) {
            variable.secret.each(visit);
        }
    }
}

impl Secrets for HealthCheck {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.command.each(visit);
    }
}

impl Secrets for CheckInfo {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        if let Some(command) = &mut self.command {
            command.command.each(visit);
        }
    }
}

impl Secrets for ContainerInfo {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        if let Some(mesos) = &mut self.mesos {
            mesos.image.each(visit);
        }
        self.volumes.each(visit);
        if let Some(sealed) = self.options.as_mut().and_then(|own| own.sealed.as_mut()) {
            sealed.key.each(visit);
            sealed.opened_files.each(visit);
        }
    }
}

impl Secrets for Image {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        if let Some(docker) = &mut self.docker {
            docker.config.each(visit);
        }
    }
}

impl Secrets for Volume {
    fn each(&mut self, visit: &mut dyn FnMut(&mut Secret)) {
        self.image.each(visit);
        let Some(source) = &mut self.source else {
            return;
        };
        source.secret.each(visit);
        let csi = source.csi_volume.as_mut();
        if let Some(own) = csi.and_then(|volume| volume.static_provisioning.as_mut()) {
            let published = own.node_publish_secrets.values_mut();
            published.for_each(&mut *visit);
            own.node_stage_secrets.values_mut().for_each(visit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    /// All places for secrets that the API has. `$1` is a command, `$2` a container, `$3` a secret.
    const EVERYWHERE: &str = r#"{
        "name": "t", "task_id": { "value": "t" }, "agent_id": { "value": "a" },
        "command": $1, "container": $2,
        "executor": { "executor_id": { "value": "e" }, "command": $1, "container": $2 },
        "health_check": { "command": $1 },
        "check": { "command": { "command": $1 } }
    }"#;
    const COMMAND: &str = r#"{ "environment": { "variables": [
        { "name": "A", "type": "SECRET", "secret": $3 }, { "name": "B", "value": "b" }
    ] } }"#;
    const CONTAINER: &str = r#"{ "type": "MESOS",
        "mesos": { "image": { "type": "DOCKER", "docker": { "name": "i", "config": $3 } } },
        "volumes": [
            { "mode": "RO", "container_path": "a", "source": { "type": "SECRET", "secret": $3 } }
        ]
    }"#;
    const SECRET: &str = r#"{ "type": "VALUE", "value": { "data": "eA==" } }"#;

    #[test]
    fn no_secret_is_left() {
        let parts = [("$1", COMMAND), ("$2", CONTAINER), ("$3", SECRET)];
        let text = parts
            .iter()
            .fold(EVERYWHERE.to_owned(), |text, (name, part)| {
                text.replace(name, part)
            });
        let mut task: TaskInfo = json::decode(text.as_bytes()).unwrap();
        let mut count = 0;
        task.each(&mut |_| count += 1);
        assert_eq!(count, text.matches("eA==").count());
        task.hide();
        let shown = String::from_utf8(json::encode(&task)).unwrap();
        assert!(
            !shown.contains("eA==") && shown.contains(r#""value":"b""#),
            "{shown}"
        );
    }
}
