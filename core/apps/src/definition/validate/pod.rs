//! Validates pods. Each container is checked as a standalone app.

use super::Rules;
use super::network::are_unique;
use crate::api::Task;
use crate::definition::{App, Pod, PodContainer, PodVolumeSource};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{ContainerKind, Network, Port, ResourceLimits};

const CONTAINERS_MAX: usize = 32;
const VOLUMES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 63;
const NAME_MESSAGE: &str = "must be 1 to 63 lower-case letters, digits and hyphens";
/// Persistent volumes cannot have these names, because the agent creates such directories in the
/// sandbox.
const SANDBOX_DIRECTORIES: [&str; 2] = ["containers", "tasks"];

/// Maps path prefixes in an app's JSON to the corresponding paths in a pod's JSON.
const POD_PATHS: [(&str, &str); 9] = [
    ("/portDefinitions", "/containers"),
    ("/container/portMappings", "/containers"),
    ("/container/volumes", "/volumes"),
    ("/constraints", "/scheduling/placement/constraints"),
    ("/acceptedResourceRoles", "/scheduling/placement"),
    ("/upgradeStrategy", "/scheduling/upgrade"),
    ("/unreachableStrategy", "/scheduling/unreachableStrategy"),
    ("/backoffFactor", "/scheduling/backoff"),
    ("/instances", "/scaling/instances"),
];

/// Maps path prefixes in an app's JSON to the corresponding paths in a pod's container.
const CONTAINER_PATHS: [(&str, &str); 8] = [
    ("/cmd", "/exec"),
    ("/args", "/exec"),
    ("/env", "/environment"),
    ("/fetch", "/artifacts"),
    ("/cpus", "/resources/cpus"),
    ("/healthChecks", "/healthCheck"),
    ("/container/docker", "/image"),
    ("/container/volumes", "/volumeMounts"),
];

fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(allowed)
}

/// Translates the path of a problem by the first matching prefix in `names`. The rest of the path
/// is dropped, because list indices differ between apps and pods.
fn rename(path: &mut String, names: &[(&str, &str)]) {
    if let Some((_, own)) = names.iter().find(|(start, _)| path.starts_with(start)) {
        *path = String::from(*own);
    }
}

impl Rules<'_> {
    /// Rejects a change that would turn an app into a pod, or the reverse.
    pub(super) fn same_kind(&mut self, before: Option<&App>) {
        let message = match before.map(|before| (before.pod.is_some(), self.app.pod.is_some())) {
            Some((true, false)) => "is the id of a pod: use /v2/pods, or remove the pod first",
            Some((false, true)) => "is the id of an app: use /v2/apps, or remove the app first",
            _ => return,
        };
        self.require(false, "/id", message);
    }

    /// Validates a pod and its containers. Call this after the rules that pods share with apps,
    /// because it also translates the paths of their problems.
    pub(super) fn pod(&mut self, pod: &Pod) {
        for problem in &mut self.problems {
            rename(&mut problem.path, &POD_PATHS);
        }
        let app = self.app;
        let containers = &pod.containers;
        self.require(!containers.is_empty(), "/containers", "must not be empty");
        if !self.at_most(containers.len(), CONTAINERS_MAX, "/containers")
            || !self.at_most(pod.volumes.len(), VOLUMES_MAX, "/volumes")
        {
            return;
        }
        let names = containers.iter().map(|own| &own.name);
        self.require(are_unique(names), "/containers", "names must be unique");
        let ports = containers.iter().map(|own| own.port_count);
        let checks = containers.iter().filter(|own| own.has_health_check);
        let belongs_to_containers = ports.fold(0, usize::saturating_add) == app.ports.len()
            && checks.count() == app.health_checks.len()
            && app
                .health_checks
                .iter()
                .all(|check| check.protocol.is_by_agent())
            && app
                .container
                .iter()
                .all(|own| own.kind == ContainerKind::Mesos);
        if !belongs_to_containers {
            let message = "each port and each health check must belong to one container";
            return self.require(false, "/containers", message);
        }
        if app.network == Network::Host {
            let fixed = Port::needed(&app.ports)
                .into_iter()
                .filter(|port| *port != 0);
            self.require(
                are_unique(fixed),
                "/containers",
                "Host ports must be unique.",
            );
        }
        let own = [pod.executor.cpus, pod.executor.mem, pod.executor.disk];
        let mut amounts = own.iter().zip(Pod::EXECUTOR_MIN);
        self.require(
            amounts.all(|(own, least)| own.milli() >= least),
            "/executorResources",
            "must have at least 0.01 cpus, 32 mem, and disk above 0",
        );
        self.pod_volumes(pod);
        for (index, own) in containers.iter().enumerate() {
            let member = app.member(pod, index);
            let mut rules = Rules {
                app: &member,
                config: self.config,
                problems: Vec::new(),
            };
            rules.member(app, pod, own);
            for mut problem in rules.problems {
                rename(&mut problem.path, &CONTAINER_PATHS);
                self.problems
                    .push(problem.under(&format!("/containers({index})")));
            }
        }
    }

    /// Validates a pod's volumes: their names, and that the source of each is valid or exists.
    fn pod_volumes(&mut self, pod: &Pod) {
        let names = pod.volumes.iter().map(|volume| &volume.name);
        self.require(are_unique(names), "/volumes", "names must be unique");
        let persistent: Vec<String> = self
            .app
            .persistent_volumes()
            .into_iter()
            .map(|(name, _)| name)
            .collect();
        for (index, volume) in pod.volumes.iter().enumerate() {
            let path = |field: &str| format!("/volumes({index})/{field}");
            self.require(is_name(&volume.name), &path("name"), NAME_MESSAGE);
            match &volume.source {
                PodVolumeSource::Ephemeral => {}
                PodVolumeSource::Host(host) => {
                    let message = "must be an absolute path";
                    self.require(host.starts_with('/'), &path("host"), message);
                }
                PodVolumeSource::Secret(alias) => {
                    let exists = self.app.secrets.sources.contains_key(alias);
                    self.require(exists, &path("secret"), "must refer to an existing secret");
                }
                PodVolumeSource::Persistent => {
                    let exists = persistent.contains(&volume.name);
                    self.require(exists, &path("persistent"), "must have a size");
                    let is_free = !SANDBOX_DIRECTORIES.contains(&volume.name.as_str());
                    self.require(is_free, &path("name"), "must not be containers or tasks");
                }
            }
        }
    }

    /// Validates the container `own` of the pod `whole`. `self.app` is that container as a
    /// standalone app.
    fn member(&mut self, whole: &App, pod: &Pod, own: &PodContainer) {
        self.require(is_name(&own.name), "/name", NAME_MESSAGE);
        let fits = Task::fits_container(&whole.id, &own.name);
        self.require(fits, "/name", "is too long together with the pod's id");
        match (own.cmd.is_some(), !own.args.is_empty()) {
            (true, true) => self.require(false, "/exec", "must have either shell or argv"),
            (false, false) if own.image.is_none() => {
                self.require(false, "/", "must have exec or an image");
            }
            _ => self.command(),
        }
        self.launch(None);
        self.resources();
        self.limits();
        self.container();
        self.secrets();
        self.health_checks();
        self.require(
            !pod.shares_limits || own.limits == ResourceLimits::default(),
            "/resourceLimits",
            "cannot be combined with legacySharedCgroups",
        );
        self.require(
            own.linux.shares_ipc != Some(true) || whole.linux.shares_ipc != Some(false),
            "/linuxInfo/ipcInfo",
            "is not supported: containers cannot share a PRIVATE namespace of their pod",
        );
        if !self.at_most(own.mounts.len(), VOLUMES_MAX, "/volumeMounts") {
            return;
        }
        let paths = own.mounts.iter().map(|mount| &mount.path);
        self.require(are_unique(paths), "/volumeMounts", "paths must be unique");
        for (index, mount) in own.mounts.iter().enumerate() {
            let path = |field: &str| format!("/volumeMounts({index})/{field}");
            let exists = pod.volumes.iter().any(|volume| volume.name == mount.volume);
            self.require(exists, &path("name"), "must name one of the pod's volumes");
            self.require(
                !mount.path.is_empty(),
                &path("mountPath"),
                "must not be empty",
            );
            let target = mount.path.trim_end_matches('/');
            self.require(
                !own.options.tmpfs.contains_key(target) && !own.options.files.contains_key(target),
                &path("mountPath"),
                "must not be a path in tmpfs or files",
            );
        }
    }
}
