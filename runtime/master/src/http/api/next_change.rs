//! Lets commands wait for a scheduler instead of polling it.
//!
//! Schedulers store the progress of deployments and runs in the registry. A response with a
//! scheduler's data carries the registry's version from before the scheduler was queried. The
//! command then waits here for a later version, and repeats its query. Followers apply the same
//! changes, so each master serves this route itself.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::http::{HeaderName, StatusCode};
use axum::response::Response;
use std::time::Duration;
use tepui_core_master::MasterNode;
use tepui_process::http::reply::{Parameters, empty, text};
use tokio::sync::watch;
use tokio::time::timeout;

/// Takes `after`, a version, and `millis`. Responds with 200 once the registry has a later
/// version, or with 204 when the time is over.
pub const PATH: &str = "/tepui/v1/next-change";

/// The response header with the registry's version.
pub(super) const VERSION: HeaderName = HeaderName::from_static("x-tepui-registry-version");

const WAIT_MAX: Duration = Duration::from_secs(5);

/// The version of the registry that this master has applied. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RegistryVersion(watch::Sender<u64>);

impl RegistryVersion {
    pub(super) fn get(&self) -> u64 {
        *self.0.borrow()
    }

    /// Updates the version. This is called after every input of the node.
    pub fn observe(&self, node: &MasterNode) {
        let version = node.registry().version();
        if version != self.get() {
            self.0.send_replace(version);
        }
    }
}

pub(super) async fn serve(State(master): State<MasterHttp>, asked: Parameters) -> Response {
    let number = |name: &str| asked.get(name)?.parse::<u64>().ok();
    let (Some(after), Some(millis)) = (number("after"), number("millis")) else {
        let why = "Expecting the numbers 'after' and 'millis'.";
        return text(StatusCode::BAD_REQUEST, why);
    };
    let limit = WAIT_MAX.min(Duration::from_millis(millis));
    let mut versions = master.registry_version.0.subscribe();
    let changed = timeout(limit, versions.wait_for(|version| *version > after)).await;
    match changed {
        Ok(Ok(_)) => empty(StatusCode::OK),
        _ => empty(StatusCode::NO_CONTENT),
    }
}
