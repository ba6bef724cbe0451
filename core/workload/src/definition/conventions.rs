//! What a task gets unless its definition says otherwise.

use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How an image starts and stops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Defaults")]
pub enum Conventions {
    /// As in Mesos: without a `WORKDIR` it starts in the sandbox, the scheduler's `HOST` and `PORT`
    /// override its own, and its whole process group gets the stop signal.
    #[default]
    #[serde(rename = "V0_3")]
    Mesos,
    /// As in Docker.
    #[serde(rename = "V0_4")]
    Docker,
    /// What a definition in Marathon's form asks for: [`Self::Mesos`] for a new app, and no change
    /// for an existing one. It is never stored.
    MesosIfNew,
}

impl Conventions {
    /// Each value with its word in a definition.
    pub const NAMES: [(&str, Conventions); 2] = [
        ("mesos", Conventions::Mesos),
        ("docker", Conventions::Docker),
    ];

    /// The word in a definition.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Conventions::Mesos | Conventions::MesosIfNew => "mesos",
            Conventions::Docker => "docker",
        }
    }

    /// What to store for a definition that has the choice `given`, and replaces one with `before`.
    /// A choice outlives files that omit it, because the migration makes it without the user.
    #[must_use]
    pub fn inherited(given: Option<Self>, before: Option<Self>) -> Option<Self> {
        match given.or(before) {
            Some(Conventions::Mesos | Conventions::MesosIfNew) => Some(Conventions::Mesos),
            Some(Conventions::Docker) | None => None,
        }
    }
}

/// The time between the stop signal and SIGKILL for a task whose definition has none. `None` leaves
/// it to the agent.
#[must_use]
pub fn default_kill_grace(has_volumes: bool, has_image: bool) -> Option<Duration> {
    if has_volumes {
        // A database may have to save its data first. Kubernetes waits as long.
        Some(Duration::from_secs(30))
    } else if has_image {
        // As in Docker.
        Some(Duration::from_secs(10))
    } else {
        None
    }
}
