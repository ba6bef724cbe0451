//! The setting that chooses between the behaviour of existing clusters and that of new ones.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The release whose defaults a cluster uses. A better default could break a working definition,
/// so a cluster keeps its defaults through upgrades until its administrator changes this setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Defaults {
    /// The conventions of Mesos and Marathon. Keys that were added later are ignored.
    #[default]
    V0_3,
    /// Images get what Docker gives them, and the keys that were added in 0.4.0 take effect.
    V0_4,
}

impl Defaults {
    /// The defaults of a new cluster.
    pub const NEWEST: Defaults = Defaults::V0_4;

    /// What an administrator must do so that a key of 0.4.0 takes effect.
    pub const HOW_TO_ENABLE: &str =
        "it needs `defaults = \"0.4\"` in node.toml on the masters' hosts";

    /// Whether the defaults and the keys of 0.4.0 apply.
    #[must_use]
    pub fn has_0_4(self) -> bool {
        self >= Defaults::V0_4
    }

    /// The time between the stop signal and SIGKILL for a task whose definition has none. `None`
    /// leaves it to the agent.
    #[must_use]
    pub fn kill_grace(self, has_volumes: bool, has_image: bool) -> Option<Duration> {
        if !self.has_0_4() {
            None
        } else if has_volumes {
            // A database may have to save its data first. Kubernetes waits as long.
            Some(Duration::from_secs(30))
        } else if has_image {
            // As in Docker.
            Some(Duration::from_secs(10))
        } else {
            None
        }
    }
}

impl fmt::Display for Defaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Defaults::V0_3 => "0.3",
            Defaults::V0_4 => "0.4",
        })
    }
}

/// A value of the setting `defaults` that this release does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it must be 0.3 or 0.4")]
pub struct UnknownDefaults;

impl FromStr for Defaults {
    type Err = UnknownDefaults;

    fn from_str(text: &str) -> Result<Defaults, UnknownDefaults> {
        match text {
            "0.3" | "0.3.0" => Ok(Defaults::V0_3),
            "0.4" | "0.4.0" => Ok(Defaults::V0_4),
            _ => Err(UnknownDefaults),
        }
    }
}
