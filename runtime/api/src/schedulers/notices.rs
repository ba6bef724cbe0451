//! What agents have reported about an app's tasks, and what may mean a loss of data.

use super::apps::unknown;
use super::listing::if_missing;
use super::protocol::Question;
use super::report::report;
use super::{Connection, Stop, absolute};
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// The maximum number of uncovered volumes that are read.
const UNCOVERED_MAX: usize = 16;

report! {
    /// The notices about one app. A scheduler has only those since it became the leader.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Notices {
        /// The last stop of a task that needed SIGKILL.
        pub forced_stop: Option<ForcedStop> => "forcedStop" if some,
        /// The paths that the app's image declares as `VOLUME`, and that no volume covers.
        pub uncovered_volumes: Vec<String> => "uncoveredVolumes" if has_volumes,
        /// Whether an agent has reported on the current definition's image.
        #[serde(skip)]
        pub is_image_known: bool,
    }
}

report! {
    /// A task that got SIGKILL, because it did not exit within its grace period.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct ForcedStop {
        pub task_id: String => "taskId",
        pub host: String => "host",
        pub at: Moment => "timestamp",
        /// The deployment that was changing the app at that time.
        pub deployment_id: Option<String> => "deploymentId" if some,
    }
}

impl Notices {
    const fn has_volumes(&self) -> bool {
        self.is_image_known
    }
}

/// Asks for the notices about one app.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowNotices {
    pub id: String,
}

impl Question for ShowNotices {
    const NAME: &'static str = "notices";
    type Answer = Notices;
}

pub(crate) fn notices(to: &mut Connection<'_>, id: &str) -> Result<Notices, Stop> {
    let notices = to.query(&ShowNotices { id: absolute(id) });
    let mut notices = notices.map_err(|stop| if_missing(stop, unknown(id)))?;
    notices.uncovered_volumes.truncate(UNCOVERED_MAX);
    Ok(notices)
}
