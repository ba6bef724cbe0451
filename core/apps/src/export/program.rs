//! Removes everything from a definition that describes what its tasks run. Those strings can
//! contain secrets, and do not affect where and when tasks start.

use crate::definition::{
    App, HealthCheck, Pod, PodContainer, PodVolumeSource, SECRET_RESTART_LABEL,
    SINGLE_INSTANCE_LABEL,
};
use alloc::string::String;
use alloc::vec::Vec;
use serde::Serialize;
use tepui_core::wire;
use tepui_workload::{Container, Network, Port, VolumeSource};

/// The labels that an export includes, because the scheduler reads them.
const LABELS_KEPT: [&str; 3] = [
    SINGLE_INSTANCE_LABEL,
    SECRET_RESTART_LABEL,
    "HAPROXY_DEPLOYMENT_GROUP",
];

/// The encoded values that [`App::take_program`] removed from an app, limited to those whose change
/// would replace the app's tasks. They cannot be read back, only compared with those of another
/// definition.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Program(Vec<u8>);

impl Program {
    /// Appends `value` to the program's bytes, and resets it to its default.
    fn take<T: Default + Serialize>(&mut self, value: &mut T) {
        wire::encode_into(&core::mem::take(value), &mut self.0);
    }

    /// Like [`Self::take`], but leaves `placeholder` in place of a value, so that the definition
    /// stays valid.
    fn replace(&mut self, value: &mut Option<String>, placeholder: &str) {
        let left = value.as_ref().map(|_| String::from(placeholder));
        self.take(value);
        *value = left;
    }

    /// Moves a check's command and path, which may contain secrets, out of the check and into this
    /// program. Leaves placeholders that keep the check valid. This keeps them out of an export. A
    /// `Program` collects the removed values only so that two versions of an app can still be
    /// compared.
    fn take_of_check(&mut self, check: &mut HealthCheck) {
        self.take(&mut check.arguments);
        self.take(&mut check.command);
        if check.protocol == crate::HealthProtocol::Command && !check.is_of_image {
            check.command = Some("check".into());
        }
        self.replace(&mut check.path, "/");
    }

    /// Replaces the path of a custom executor by a placeholder.
    fn take_executor(&mut self, executor: &mut String) {
        if !matches!(executor.as_str(), "" | "//cmd") {
            self.take(executor);
            executor.push_str("/executor");
        }
    }

    /// Moves the labels of networks and ports, which may contain secrets, into this program. This
    /// keeps them out of an export. A `Program` collects the removed values only so that two
    /// versions of an app can still be compared.
    fn take_labels(&mut self, network: &mut Network, ports: &mut [Port]) {
        if let Network::Named(networks) = network {
            for network in networks {
                self.take(&mut network.labels);
            }
        }
        for port in ports {
            self.take(&mut port.labels);
        }
    }

    /// Moves a container's image, parameters and host paths, which may contain secrets, into this
    /// program. Leaves placeholders that keep the container valid. This keeps them out of an
    /// export. A `Program` collects the removed values only so that two versions of an app can
    /// still be compared.
    fn take_of_container(&mut self, container: &mut Container) {
        let Container {
            kind: _,
            image,
            force_pull: _,
            privileged: _,
            parameters,
            volumes,
            options,
            // They decide where the tasks run.
            mounts: _,
        } = container;
        self.take(options);
        self.replace(image, "image");
        self.take(parameters);
        for volume in volumes {
            if let VolumeSource::Host(path) = &mut volume.source {
                self.take(path);
                path.push_str("/path");
            }
        }
    }

    /// Moves the host paths of a pod and everything that its containers run, which may contain
    /// secrets, into this program. Leaves placeholders where the pod needs a value. This keeps them
    /// out of an export. A `Program` collects the removed values only so that two versions of an
    /// app can still be compared.
    fn take_of_pod(&mut self, pod: &mut Pod) {
        for volume in &mut pod.volumes {
            if let PodVolumeSource::Host(path) = &mut volume.source {
                self.take(path);
                path.push_str("/path");
            }
        }
        for container in &mut pod.containers {
            let PodContainer {
                name: _,
                cmd,
                args,
                overrides_entry_point,
                image,
                force_pull: _,
                pull_config: _,
                user,
                env,
                secret_variables: _,
                labels,
                amounts: _,
                limits: _,
                port_count: _,
                has_health_check: _,
                check,
                mounts: _,
                fetch,
                kill_grace: _,
                linux: _,
                tty: _,
                options,
            } = container;
            self.take(options);
            self.take(cmd);
            self.take(args);
            self.take(overrides_entry_point);
            self.replace(image, "image");
            self.take(user);
            self.take(env);
            self.take(labels);
            self.take(fetch);
            if let Some(check) = check {
                self.take_of_check(check);
            }
        }
    }
}

impl App {
    /// Removes what may contain secrets, for an export: commands, variables, images, URLs, paths of
    /// the host and most labels. The names of secrets stay. Returns the removed values in a form
    /// that can only be compared. The app is valid again after [`App::set_program`].
    pub fn take_program(&mut self) -> Program {
        self.normalise();
        let mut program = Program::default();
        // No `..` here, so that adding a field forces a decision on whether it can contain a
        // secret.
        let App {
            id: _,
            cmd,
            args,
            user,
            env,
            cpus: _,
            mem: _,
            disk: _,
            gpus: _,
            executor,
            container,
            network,
            ports,
            require_ports: _,
            fetch,
            constraints: _,
            accepted_roles: _,
            health_checks,
            every_agent: _,
            instances: _,
            role: _,
            readiness_checks,
            dependencies: _,
            labels,
            backoff: _,
            upgrade: _,
            kill_selection: _,
            unreachable: _,
            kill_grace: _,
            linux: _,
            tty: _,
            secrets: _,
            rollout: _,
            autoscale: _,
            check,
            limits: _,
            disk_constraints: _,
            has_group_role: _,
            routing: _,
            naming: _,
            lifecycle: _,
            conventions: _,
            pins,
            backup,
            pod,
        } = self;
        program.take(cmd);
        program.take(args);
        program.take(user);
        program.take(env);
        program.take(fetch);
        program.take(pins);
        program.take_executor(executor);
        if let Some(container) = container {
            program.take_of_container(container);
        }
        program.take_labels(network, ports);
        for check in health_checks.iter_mut().chain(check) {
            program.take_of_check(check);
        }
        if let Some(pod) = pod {
            program.take_of_pod(pod);
        }
        // Readiness checks and labels can change without a restart, so they are cleared but not
        // recorded in the program.
        for check in readiness_checks {
            check.path = "/".into();
        }
        // A prediction makes no backups, and their command may contain a secret.
        *backup = None;
        labels.retain(|name, _| LABELS_KEPT.contains(&name.as_str()));
        program
    }

    /// Sets the command of the app, or of each container of a pod. Exports and prediction tools
    /// pass a placeholder such as `program 2`, which makes the app valid again after
    /// [`App::take_program`] has removed its real command.
    pub fn set_program(&mut self, command: &str) {
        match &mut self.pod {
            Some(pod) => {
                for container in &mut pod.containers {
                    container.cmd = Some(command.into());
                }
            }
            None => self.cmd = Some(command.into()),
        }
    }

    /// The command that [`App::set_program`] has set.
    #[must_use]
    pub fn program(&self) -> Option<&str> {
        match &self.pod {
            Some(pod) => pod.containers.first()?.cmd.as_deref(),
            None => self.cmd.as_deref(),
        }
    }
}
