//! The facts about a cluster that may be missing from its export.

use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_apps::PathId;
use tepui_core::resources::Role;

/// A piece of information that is missing from an export. A tool must not predict anything that
/// depends on that information.
///
/// The previous release cannot read an export with a further variant. Append a field to the export
/// instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Gap {
    /// Some apps appear only as anonymous load, so their service ports and dependencies are
    /// unknown.
    HiddenApps,
    /// The export omits some of the cluster's jobs.
    HiddenJobs,
    /// The reader is not allowed to list all secrets, so an unlisted secret may exist.
    HiddenSecrets,
    /// This role has a quota that the reader is not allowed to see.
    HiddenQuota(Role),
    /// The app has a deployment that also changes hidden apps.
    HiddenDeployment(PathId),
    /// The scheduler with this name has not stored its flags, so their defaults are used.
    SchedulerSettings(String),
    /// The export was derived from the API responses of a 0.2.0 cluster, and not from its state.
    Described,
    /// The scheduler with this name is not in the recording from which the export was made.
    NotRecorded(String),
    /// Some anonymous load, or a role whose quota the reader may not see, is preemptible.
    HiddenPreemptible,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gap::HiddenApps => f.write_str("Apps that you may not see count only as load."),
            Gap::HiddenJobs => f.write_str("Jobs that you may not list are left out."),
            Gap::HiddenSecrets => f.write_str("You may not list all secrets."),
            Gap::HiddenQuota(role) => write!(f, "Role {role} has a quota that you may not see."),
            Gap::HiddenDeployment(id) => {
                write!(
                    f,
                    "A deployment changes {id} and apps that you may not see."
                )
            }
            Gap::SchedulerSettings(name) => write!(
                f,
                "The scheduler {name} has not stored its flags, so their defaults are used."
            ),
            Gap::NotRecorded(name) => write!(
                f,
                "The scheduler {name} was not recorded, so its tasks count only as load."
            ),
            Gap::HiddenPreemptible => {
                f.write_str("Work that you may not see is preemptible, and counts only as load.")
            }
            Gap::Described => f.write_str(
                "A snapshot from 0.2.0 lacks flags, secrets, the health of instances, open \
                 deployments, maintenance, kinds of disks, and idle or kept volumes. Save a new \
                 one.",
            ),
        }
    }
}
