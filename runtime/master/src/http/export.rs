//! Serves the [export](tepui_export) of the cluster, from which tools predict what a change does.

use super::leader::to_leader;
use super::master::MasterHttp;
use super::visible;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tepui_core::access::{Action, Object};
use tepui_core::model::{FrameworkInfo, TaskInfo};
use tepui_export::{PATH, Viewer};
use tepui_http::server::Routes;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_snapshot::Source;

/// Decides which parts of a cluster's export a caller may see, based on the caller's permissions.
pub struct Reader<'a>(pub &'a Caller);

impl Viewer for Reader<'_> {
    fn may(&self, action: Action, object: &Object<'_>) -> bool {
        self.0.may(action, object)
    }

    fn sees_framework(&self, framework: &FrameworkInfo) -> bool {
        self.0.sees_all() || visible::framework(self.0.rights(), framework)
    }

    fn sees_task(&self, framework: &FrameworkInfo, task: &TaskInfo) -> bool {
        self.0.sees_all() || visible::task(self.0.rights(), framework, task)
    }
}

/// Creates the HTTP route that returns an export of the cluster's state.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new().route(PATH, get(export)).with_state(master)
}

async fn export(State(master): State<MasterHttp>, caller: Caller) -> Response {
    if let Some(elsewhere) = master.elsewhere(PATH) {
        return elsewhere;
    }
    let source = match master.node.inspect(Source::of).await {
        Some(Some(source)) => source,
        // This master has stopped leading since the check above, so respond as a follower would.
        Some(None) => return to_leader(None, PATH),
        None => return ending(),
    };
    let now = master.clock.now().wall;
    let writing = tepui_spawn::spawn_blocking(move || match source.export(now, &Reader(&caller)) {
        Ok(export) => {
            let body = tepui_export::file::write(&export).to_string();
            ([(header::CONTENT_TYPE, "application/json")], body).into_response()
        }
        Err(why) => {
            let text = format!("This master cannot read a scheduler's state ({why}): upgrade it.");
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    });
    writing.await.unwrap_or_else(|_| ending())
}
