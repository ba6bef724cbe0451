//! The rules for containers and volumes.

use super::Rules;
use crate::api::Problem;
use crate::definition::{App, Ratio, UnreachableStrategy};
use alloc::collections::BTreeSet;
use alloc::format;
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{
    Container, ContainerKind, DiskKind, LinuxInfo, Network, OptionProblem, PersistentVolume, Port,
    Surroundings, Volume, VolumeSource,
};

const VOLUMES_MAX: usize = 100;
/// The maximum size of a persistent volume, in MiB: one pebibyte.
pub(super) const VOLUME_MIB_MAX: u64 = 1 << 30;

impl Rules<'_> {
    /// Validates the app's container, if it has one: its image, the settings that only one type of
    /// container supports, and its volumes.
    pub(super) fn container(&mut self) {
        self.check_of_image();
        let Some(container) = &self.app.container else {
            return;
        };
        let is_docker = container.kind == ContainerKind::Docker;
        let image = container.image.as_deref();
        let message = "must be given if the type is DOCKER";
        self.require(image.is_some() || !is_docker, "/container/docker", message);
        let is_name = |image: &str| !image.is_empty() && !image.contains(char::is_whitespace);
        let message = "must not be empty or contain spaces";
        self.require(
            image.is_none_or(is_name),
            "/container/docker/image",
            message,
        );
        if is_docker {
            let message = "GPUs need a container of type MESOS";
            self.require(self.app.gpus == 0, "/gpus", message);
            let message = "is only supported if the container's type is MESOS";
            let has_default_linux_info = self.app.linux == LinuxInfo::default();
            self.require(has_default_linux_info, "/container/linuxInfo", message);
            self.require(!self.app.tty, "/tty", message);
        } else {
            let message = "is only supported if the type is DOCKER";
            let path = "/container/docker/parameters";
            self.require(container.parameters.is_empty(), path, message);
            self.require(
                !container.privileged,
                "/container/docker/privileged",
                message,
            );
        }
        self.options(container);
        for (index, (key, _)) in container.parameters.iter().enumerate() {
            let path = format!("/container/docker/parameters({index})/key");
            self.require(!key.is_empty(), &path, "must not be empty");
        }
        if !self.at_most(container.volumes.len(), VOLUMES_MAX, "/container/volumes") {
            return;
        }
        let mut paths = BTreeSet::new();
        for (index, volume) in container.volumes.iter().enumerate() {
            let place = format!("/container/volumes({index})");
            let path = format!("{place}/containerPath");
            self.require(
                !volume.container_path.is_empty(),
                &path,
                "must not be empty",
            );
            let is_new = paths.insert(&volume.container_path);
            self.require(is_new, &path, "must differ from those of the other volumes");
            match &volume.source {
                VolumeSource::Host(host) => {
                    let path = format!("{place}/hostPath");
                    self.require(!host.is_empty(), &path, "must not be empty");
                }
                VolumeSource::Persistent(space) => self.persistent(volume, space, &place),
            }
        }
    }

    /// Checks the container's options, and the other settings that need the built-in runtime.
    fn options(&mut self, container: &Container) {
        let app = self.app;
        let around = Surroundings {
            network: &app.network,
            has_program: app.cmd.is_some() || app.custom_executor().is_some(),
            has_arguments: !app.args.is_empty(),
        };
        for OptionProblem { key, message } in container.option_problems(around) {
            self.problems.push(Problem::new(format!("/{key}"), message));
        }
        let is_engine = container.kind == ContainerKind::Docker && !app.network.is_cluster();
        self.require(
            !is_engine || !app.has_internal_port(),
            "/container/portMappings",
            "can be internal only in the built-in runtime: set container.type to MESOS",
        );
    }

    fn check_of_image(&mut self) {
        let app = self.app;
        let is_suitable = |container: &Container| {
            let is_engine = container.kind == ContainerKind::Docker && !app.network.is_cluster();
            container.image.is_some() && !is_engine
        };
        // A pod's checks are validated with their containers.
        if app.pod.is_none() && app.health_checks.iter().any(|check| check.is_of_image) {
            self.require(
                app.container.as_ref().is_some_and(is_suitable),
                "/healthChecks",
                "can use the image's own check only with an image in the built-in runtime",
            );
        }
    }

    /// Checks the path, mode and size of one persistent volume. Problems are reported under
    /// `place`, the volume's path in the submitted JSON.
    fn persistent(&mut self, volume: &Volume, space: &PersistentVolume, place: &str) {
        let name = &volume.container_path;
        self.require(
            !name.contains('/') && name != "." && name != "..",
            &format!("{place}/containerPath"),
            "must be one name without a slash, and not '.' or '..'",
        );
        self.require(!volume.read_only, &format!("{place}/mode"), "must be RW");
        self.require(
            (1..=VOLUME_MIB_MAX).contains(&space.size_mib),
            &format!("{place}/persistent/size"),
            &format!("must be above 0 and at most {VOLUME_MIB_MAX}"),
        );
        let fits = |most| space.disk == DiskKind::Mount && most >= space.size_mib;
        self.require(
            space.size_max_mib.is_none_or(fits),
            &format!("{place}/persistent/maxSize"),
            "is only allowed for the type mount, and must not be less than size",
        );
    }

    /// Checks the constraints on the disks of persistent volumes. Patterns that `before` already
    /// has are not compiled again.
    ///
    /// A constraint selects a disk by a regular expression on its path, so it needs a volume of the
    /// type `path` or `mount`. `before` is the app's stored definition, if any.
    pub(super) fn disk_constraints(&mut self, before: Option<&App>) {
        let all = &self.app.disk_constraints;
        let path = "/container/volumes";
        if all.is_empty() || !self.at_most(all.len(), VOLUMES_MAX, path) {
            return;
        }
        let volumes = self.app.persistent_volumes();
        for entry @ (name, constraint) in all {
            let mut own = volumes.iter().filter(|(path, _)| path == name);
            let has_directory = own.any(|(_, space)| space.disk != DiskKind::Root);
            let message = "constraints of a volume need the type path or mount";
            self.require(has_directory, path, message);
            let message = "constraints of a volume must have the field path, and LIKE or UNLIKE";
            self.require(
                constraint.field == "path" && constraint.is_pattern(),
                path,
                message,
            );
            let is_stored = before.is_some_and(|app| app.disk_constraints.contains(entry));
            if !is_stored && let Err(error) = constraint.validate() {
                self.require(false, path, &format!("{error}"));
            }
        }
    }

    /// Checks the rules for apps with persistent volumes, including what may change from `before`.
    ///
    /// Such apps are called *resident*.
    pub(super) fn residency(&mut self, before: Option<&App>) {
        let app = self.app;
        if app.has_mounts() {
            // Named volumes may replace the app's own, which are then kept.
            return;
        }
        if let Some(before) = before.filter(|before| before.is_resident() || app.is_resident()) {
            self.same_reservation(before);
            self.require(
                app.has_group_role == before.has_group_role,
                "/role",
                "cannot change, because the persistent volumes are reserved for the previous role",
            );
        }
        if !app.is_resident() {
            return;
        }
        self.require(
            !self.config.role.is_any() || app.has_group_role,
            "/container/volumes",
            Problem::VOLUMES_NEED_ROLE,
        );
        self.require(
            app.unreachable == UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "unreachableStrategy must be disabled for resident tasks",
        );
        self.require(
            app.upgrade.maximum_over_capacity == Ratio::ZERO,
            "/upgradeStrategy/maximumOverCapacity",
            "must be 0 with persistent volumes",
        );
        self.require(
            app.accepted_roles.is_empty() || app.accepted_roles.iter().any(Role::is_any),
            "/acceptedResourceRoles",
            "must contain * with persistent volumes, which are made from unreserved resources",
        );
        self.require(
            !app.every_agent,
            "/container/volumes",
            "An app on every agent cannot have persistent volumes: use a hostPath.",
        );
    }

    /// Rejects changes that an existing reservation cannot accommodate. An instance stays on its
    /// agent, where only CPUs, memory and disk can be added or released.
    fn same_reservation(&mut self, before: &App) {
        let app = self.app;
        self.require(
            app.can_use_volumes_of(before),
            "/container/volumes",
            "Persistent volumes can not be changed! Keep their names, types and order. An app can \
             get further volumes after its existing ones.",
        );
        if !before.is_resident() || !app.is_resident() {
            return;
        }
        // Only space on the root disk is reserved before the old task is stopped.
        let volumes = app.persistent_volumes();
        let mut added = volumes.iter().skip(before.persistent_volumes().len());
        self.require(
            added.all(|(_, space)| space.disk == DiskKind::Root),
            "/container/volumes",
            "A volume that is added beside existing ones must have the type root.",
        );
        self.require(
            app.gpus == before.gpus && same_host_ports(app, before),
            "/",
            "Resident Tasks may not change resource requirements!",
        );
    }
}

impl App {
    /// Returns a validation problem if a persistent volume is smaller than in `before`, because
    /// volumes can only grow. `granted` returns the largest actual size of the volume with an
    /// index, so a requested size that no agent could provide can be lowered again.
    pub(crate) fn shrinkage(
        &self,
        before: &App,
        granted: impl Fn(usize) -> Option<Scalar>,
    ) -> Option<Problem> {
        let previous_volumes = before.persistent_volumes();
        for (index, (path, new)) in self.persistent_volumes().into_iter().enumerate() {
            let (previous_path, old) = previous_volumes.get(index)?;
            let granted_mib = granted(index).map(|size| size.milli().unsigned_abs() / 1000);
            let size = old.size_mib.min(granted_mib.unwrap_or(u64::MAX));
            if path == *previous_path && new.size_mib < size {
                let message =
                    format!("The volume {path} can only grow: its size must be at least {size}.");
                return Some(Problem::new("/container/volumes", message));
            }
        }
        None
    }
}

/// Whether both apps need the same host ports. `before` is the stored definition. Validation uses
/// this to reject a change of ports for an app with persistent volumes, whose reservation cannot
/// change its ports.
fn same_host_ports(app: &App, before: &App) -> bool {
    let are_required = |app: &App| app.require_ports && app.network == Network::Host;
    let mut numbers = app.service_ports().zip(before.service_ports());
    Port::needed(&app.ports) == Port::needed(&before.ports)
        && are_required(app) == are_required(before)
        // If the service ports are required as host ports, they must be unchanged. A new port of 0
        // counts as unchanged, because it keeps the previous number.
        && (!are_required(app) || numbers.all(|(new, old)| new == 0 || new == old))
}
