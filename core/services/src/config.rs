//! The settings of the scheduler.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_workload::DefaultUser;

/// The settings. Marathon's names for them are given in brackets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The framework's role (`mesos_role`). Persistent volumes need another one than `*`.
    pub role: Role,
    /// The framework's principal, which owns its reservations.
    pub principal: Option<String>,
    /// For apps that name none (`default_accepted_resource_roles`). Empty accepts all.
    pub accepted_roles: Vec<Role>,
    /// From where service ports are assigned (`local_port_min`, `local_port_max`).
    pub service_ports: RangeInclusive<u16>,
    /// Put before the names of `HOST` and the `PORT` variables (`env_vars_prefix`).
    pub env_prefix: String,
    /// For how long a running task with ports is shown as `TASK_KILLING` before it receives a
    /// signal, so that load balancers stop sending requests to it. With registered load balancers,
    /// the time begins when they have confirmed that.
    pub drain: Duration,
    /// A task that replaces another one serves only after it has run for this long. With health
    /// checks, this holds only for apps with a [`crate::Rollout`]. Zero disables the wait.
    pub min_uptime: Duration,
    /// A task that is not running after this time is replaced (`task_launch_timeout`).
    pub launch_timeout: Duration,
    /// A reservation that was never seen is given up after this time (`task_reservation_timeout`).
    pub reservation_timeout: Duration,
    /// How many versions of each app, and of the groups, are kept (`zk_max_versions`).
    pub versions_max: usize,
    /// How many deployments may run at once (`max_running_deployments`).
    pub deployments_max: usize,
    /// For apps that name no user (`mesos_user`).
    pub user: DefaultUser,
    /// For how long the volumes of a removed app can be taken back. Zero destroys them at once.
    #[serde(default)]
    pub keep_volumes: Duration,
    /// The framework as it subscribes, to which the roles of groups are added. Without it, every
    /// app uses the offers of every role.
    #[serde(default)]
    pub framework: Option<FrameworkInfo>,
    /// Whether new top-level groups enforce their roles (`new_group_enforce_role`).
    #[serde(default)]
    pub new_groups_enforce_roles: bool,
    /// Which apps get the disk space of kept volumes before their keep time ends.
    #[serde(default)]
    pub reclaim: Reclaim,
}

/// For which apps kept volumes are deleted early, once the app has waited for their disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reclaim {
    /// Like `ByPermission`, but also for an app whose authors are not recorded. This is for
    /// insecure clusters, in which every caller may wipe every volume.
    #[default]
    Always,
    /// For an app whose authors have the permission to wipe those volumes.
    ByPermission,
    /// For none.
    Never,
}

impl Default for Config {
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
            keep_volumes: Duration::ZERO,
            framework: None,
            new_groups_enforce_roles: false,
            reclaim: Reclaim::default(),
        }
    }
}
