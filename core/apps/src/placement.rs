//! The inputs from which the scheduler places and replaces an app's tasks. Prediction tools get
//! them from [`crate::Services::placement`], and never derive them from a definition.

pub mod step;
mod volumes;

pub use volumes::VolumeDemand;

use crate::Config;
use crate::api::Task;
use crate::definition::{App, Definition, Version};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::resources::Role;
use tepui_workload::{Agent, Census, Needs};

/// The state of an app that is needed to place its tasks, at the moment when one of its versions
/// has just been activated.
#[derive(Clone, Debug)]
pub struct AppPlacement {
    /// The version of the app's definition from which new tasks are launched.
    pub definition: Arc<Definition>,
    /// What each new task needs.
    pub needs: Needs,
    /// The role to which new tasks are allocated.
    pub role: Role,
    /// The constraints, with the [counted](Instance::is_counted) instances. For an app with
    /// volumes, it counts the reservations instead.
    pub census: Census,
    /// The desired number of instances, after autoscaling.
    pub wanted: usize,
    /// How many new instances must be ready before the remaining old ones are replaced.
    pub canaries: usize,
    /// The current instances, in the order in which they would be killed.
    pub instances: Vec<Instance>,
    /// The tasks that are being killed.
    pub ending: Vec<Arc<Task>>,
    /// The reservations without an instance, in the order in which they are used.
    pub idle: Vec<Reservation>,
    /// The additional resources that each reservation needs. They must be reserved while the old
    /// tasks still run, before any of these tasks is killed.
    pub additions: Vec<(Reservation, Needs)>,
    /// Whether a rolling update is in progress, or the app waits for its deployment step.
    pub is_changing: bool,
    /// Whether a deployment replaces the outdated instances. After a cancelled one, they stay.
    pub is_restart: bool,
    /// Whether [`AppPlacement::definition`] is the previous version, because the rolling update to
    /// the new version is on hold until a user lets it continue.
    pub is_held: bool,
    /// Set while the app's deployment is paused. The scheduler then launches instances only up to
    /// this total number.
    pub paused_at: Option<usize>,
    /// Why no task starts until a person chooses the app's data.
    pub why_no_data: Option<String>,
    /// Whether the app waits for the search for volumes after a rescue of the masters.
    pub is_searching: bool,
    /// Whether kept volumes (volumes that are no longer attached to an app) may be deleted if this
    /// app waits for their disk space.
    pub may_reclaim: bool,
}

/// Whether new tasks of a version would work, judging by its tasks so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reliability {
    /// No task has failed recently, or none has run yet.
    Works,
    /// Some tasks crash or fail their checks, but others may work.
    Mixed,
    /// All tasks crash or fail their checks.
    Fails,
}

/// A task that counts towards its app's number of instances.
#[derive(Clone, Debug)]
pub struct Instance {
    /// The task.
    pub task: Arc<Task>,
    /// Whether this instance is to be replaced by a new one.
    pub is_old: bool,
    /// Whether this instance is included in the counts that placement constraints are checked
    /// against.
    pub is_counted: bool,
}

/// A reservation of resources on an agent that contains the persistent volumes of one instance of
/// an app.
#[derive(Clone, Debug)]
pub struct Reservation {
    /// The key that identifies this reservation. See [`tepui_workload::reservation_key`].
    pub key: Arc<str>,
    /// The agent on which the resources are reserved.
    pub agent: Arc<Agent>,
}

/// The limits on an app's number of tasks during a rolling update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpgradeLimits {
    /// A ready old task is killed only while more than this many tasks are ready.
    pub min_healthy: usize,
    /// A new task is launched only while the app has fewer tasks than this.
    pub capacity: usize,
    /// Whether one more task may exist if no task could be replaced otherwise.
    pub allows_one_more: bool,
}

/// Returns what a task of an app needs under a scheduler with default flags, for tools that have
/// only the definition. All service ports are treated as chosen by the user.
#[must_use]
pub fn needs_by_default(app: &Arc<App>) -> Needs {
    let definition = Definition {
        app: Arc::clone(app),
        version: Version::default(),
        last_scaling_at: Version::default(),
        last_config_change_at: Version::default(),
        restarted_at: Version::default(),
        assigned_ports: Vec::new(),
        run_order: None,
    };
    crate::service::needs(&definition, &Config::default())
}

impl UpgradeLimits {
    /// Computes how many tasks must stay ready, and how many may exist, during a rolling update of
    /// `app` with `wanted` instances.
    #[must_use]
    pub fn of(app: &App, wanted: usize) -> UpgradeLimits {
        let mut limits = UpgradeLimits {
            min_healthy: app.upgrade.min_healthy(wanted),
            capacity: app.upgrade.capacity(wanted),
            allows_one_more: false,
        };
        if app.stops_first_for_mounts() {
            limits.capacity = wanted;
            limits.min_healthy = limits.min_healthy.min(wanted.saturating_sub(1));
            return limits;
        }
        // With equal limits, no task could be either killed or launched.
        if limits.min_healthy == limits.capacity {
            if app.is_resident() || app.naming.has_identity {
                // An extra task would need an extra volume or number, so allow one to be down.
                limits.min_healthy = limits.min_healthy.saturating_sub(1);
            } else {
                limits.allows_one_more = true;
            }
        }
        limits
    }
}

impl Reservation {
    /// The reservation of a task, if it has volumes.
    #[must_use]
    pub fn of(task: &Task) -> Option<Reservation> {
        Some(Reservation {
            key: task.reservation.clone()?,
            agent: Arc::clone(&task.agent),
        })
    }
}
