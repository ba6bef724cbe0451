//! The settings of the scheduler.

use crate::{PathId, PortList};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_workload::{Conventions, DefaultUser};

/// The scheduler's settings. Marathon's name for each is given in parentheses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The framework's role (`mesos_role`). Persistent volumes require a role other than `*`.
    pub role: Role,
    /// The framework's principal, which owns its reservations.
    pub principal: Option<String>,
    /// The default for apps without `acceptedResourceRoles` (`default_accepted_resource_roles`).
    /// Empty accepts all roles.
    pub accepted_roles: Vec<Role>,
    /// The range from which service ports are assigned (`local_port_min`, `local_port_max`).
    pub service_ports: RangeInclusive<u16>,
    /// A prefix for the `HOST` and `PORT` environment variables (`env_vars_prefix`).
    pub env_prefix: String,
    /// How long a running task with ports is shown as `TASK_KILLING` before it receives a signal,
    /// so that load balancers stop sending requests to it. With registered load balancers, the time
    /// starts when all have confirmed the removal.
    pub drain: Duration,
    /// A task that replaces another one counts as ready only after it has run for this long. For
    /// apps with health checks, this applies only if they have a [`crate::Rollout`]. Zero disables
    /// the wait.
    pub min_uptime: Duration,
    /// A task that is not running after this time is replaced (`task_launch_timeout`).
    pub launch_timeout: Duration,
    /// A requested reservation that does not appear within this time is abandoned
    /// (`task_reservation_timeout`).
    pub reservation_timeout: Duration,
    /// How many versions of each app, and of the groups, are kept (`zk_max_versions`).
    pub versions_max: usize,
    /// How many deployments may run at once (`max_running_deployments`).
    pub deployments_max: usize,
    /// The user that runs the tasks of apps that specify no user (`mesos_user`).
    pub user: DefaultUser,
    /// How long the volumes of a removed app can be undeleted. Zero destroys them immediately.
    #[serde(default)]
    pub keep_volumes: Duration,
    /// The framework info of the subscription, to which the roles of groups are added. If `None`,
    /// every app uses the offers of every role.
    #[serde(default)]
    pub framework: Option<FrameworkInfo>,
    /// Whether new top-level groups enforce their roles (`new_group_enforce_role`).
    #[serde(default)]
    pub new_groups_enforce_roles: bool,
    /// Which apps may have the retained volumes of removed apps or instances deleted before their
    /// retention time is over, in order to use their disk space.
    #[serde(default)]
    pub reclaim: Reclaim,
    /// The conventions with which the apps of release 0.4.0 or earlier ran. A leader takes them
    /// from the stored settings, so this value counts only without those, as in an export.
    #[serde(default, rename = "defaults")]
    pub earlier_conventions: Conventions,
    /// The TCP ports on which apps may make load balancers listen. Without a list, those are all
    /// but the system ports and Tepui's own.
    #[serde(default)]
    pub publishable_ports: Option<PortList>,
    /// How much space the named volumes of groups may have.
    #[serde(default)]
    pub volume_limits: VolumeLimits,
    /// Whether this is a trial cluster, whose original may still run. The scheduler then only reads
    /// backups, orders no certificates, and has no callbacks.
    #[serde(default)]
    pub is_trial: bool,
    /// How much the images of each top-level group may take, in MiB.
    #[serde(default = "Config::default_image_space_mib")]
    pub image_space_mib: u64,
}

impl Config {
    const fn default_image_space_mib() -> u64 {
        50 << 10
    }

    pub(crate) const fn image_space_bytes(&self) -> u64 {
        self.image_space_mib.saturating_mul(1 << 20)
    }
}

/// Limits on the total size of a group's named volumes, in MiB.
///
/// A total includes subgroups and unused volumes, but not the copies that moves and restores leave.
/// It counts sizes, not data. So a volume under a limit needs a size, unless it had none before the
/// limit was set: it then counts as the space that it has reserved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLimits {
    /// The limit of each top-level group that `groups` does not list. Unless `groups` lists the
    /// root, it also applies to the volumes that are directly in the root.
    pub each_mib: Option<u64>,
    /// The limits of particular groups, at any depth.
    pub groups: BTreeMap<PathId, u64>,
}

impl VolumeLimits {
    /// The limits that count a named volume, each with its group.
    pub(crate) fn of_volume(&self, id: &PathId) -> Vec<(PathId, u64)> {
        let mut limits = Vec::new();
        let mut top = PathId::root();
        for group in core::iter::successors(id.group(), PathId::parent) {
            limits.extend(self.groups.get(&group).map(|most| (group.clone(), *most)));
            if !group.is_root() {
                top = group;
            }
        }
        if !self.groups.contains_key(&top) {
            limits.extend(self.each_mib.map(|most| (top, most)));
        }
        limits
    }
}

/// Which apps that are waiting for disk space may have unattached volumes deleted for them before
/// the retention period of those volumes is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reclaim {
    /// Like `ByPermission`, but also for an app whose authors are not recorded. This is for
    /// insecure clusters, in which every caller may wipe every volume.
    ///
    /// Settings that were stored without this choice mean this one.
    #[default]
    Always,
    /// Only apps whose authors have the permission to wipe those volumes.
    ByPermission,
    /// Kept volumes are never deleted early.
    Never,
}

impl Default for Config {
    /// Returns the settings that apply without any flags.
    fn default() -> Config {
        Config {
            role: Role::any(),
            principal: None,
            accepted_roles: Vec::new(),
            service_ports: 10_000..=20_000,
            env_prefix: String::new(),
            drain: Duration::from_secs(1),
            min_uptime: Duration::from_secs(5),
            launch_timeout: Duration::from_secs(300),
            reservation_timeout: Duration::from_secs(20),
            versions_max: 50,
            deployments_max: 20_000,
            user: DefaultUser::Framework,
            keep_volumes: Duration::from_hours(7 * 24),
            framework: None,
            new_groups_enforce_roles: false,
            reclaim: Reclaim::Never,
            earlier_conventions: Conventions::Mesos,
            publishable_ports: None,
            volume_limits: VolumeLimits::default(),
            is_trial: false,
            image_space_mib: Config::default_image_space_mib(),
        }
    }
}
