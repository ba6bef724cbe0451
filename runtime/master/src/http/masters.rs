//! `/masters`: lists the masters, and adds or removes masters while the cluster runs.

use super::leader::LeaderView;
use super::leader::to_leader;
use super::master::MasterHttp;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use tepui_core_master::log::{Change, ChangeState, Snapshot, Write};
use tepui_core_master::registry::snapshot;
use tepui_core_master::{Input, MasterNode};
use tepui_http::server::Routes;
use tepui_process::access::Caller;
use tepui_process::disk::replaced;
use tepui_process::format;
use tepui_process::http::ending;
use tepui_process::http::reply::{json, method_not_allowed, text};

/// The longest accepted request body.
const BODY_BYTES_MAX: usize = 4 << 10;

/// How long a request's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// One master, as the leader reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Master {
    /// The number that identifies the master in `--masters`.
    pub id: u32,
    /// The master's address, `host:port`.
    pub address: String,
    /// Whether this master is the leader.
    pub leads: bool,
    /// Whether the master answered the leader recently.
    pub answers: bool,
    /// The name of the master's host, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The cluster's current set of masters, as the HTTP API reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Masters {
    /// How many times the set of masters has changed.
    pub epoch: u64,
    /// How many masters must be up for the cluster to work.
    pub quorum: usize,
    /// All masters, ordered by their number.
    pub masters: Vec<Master>,
    /// The `--masters` flag with which every master must be started from now on.
    pub flag: String,
    /// The numbers of the masters that were removed.
    pub removed: Vec<u32>,
    /// Whether `tepui start` sets the leader's `--masters`, so that no operator maintains it.
    #[serde(default)]
    pub flag_is_automatic: bool,
}

/// An operator's request to change the set of masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wanted {
    /// Add a master.
    Add {
        /// The new master's number. It must never have been used by another master.
        id: u32,
        /// The master's address, `host:port`.
        address: String,
    },
    /// Remove a master.
    Remove {
        /// The master's number.
        id: u32,
    },
}

/// The progress of a requested change to the set of masters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// The change is complete.
    Done,
    /// The change is not complete yet; send the request again.
    Waiting,
    /// The change was rejected.
    Refused,
}

/// The answer to a request to add or remove a master (a [`Wanted`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// How far the requested change of the set of masters has progressed.
    pub state: Progress,
    /// A human-readable reason for the state.
    pub message: String,
}

impl Masters {
    /// All masters in the format of `--masters`.
    #[must_use]
    pub fn list(node: &MasterNode) -> String {
        let masters = node.masters();
        let one = |master: &MasterInfo| format!("{}={}", master.id.0, master.address);
        masters.iter().map(one).collect::<Vec<_>>().join(",")
    }

    /// Collects the masters from a leader's state.
    #[must_use]
    pub fn of(node: &MasterNode) -> Masters {
        let log = node.log();
        let masters = node.masters();
        let one = |master: MasterInfo| Master {
            leads: master.id == log.me(),
            answers: log.answers(master.id),
            id: master.id.0,
            address: master.address,
            name: None,
        };
        Masters {
            flag_is_automatic: false,
            epoch: log.membership().epoch(),
            quorum: log.membership().quorum(),
            flag: format!("--masters={}", Masters::list(node)),
            removed: log.membership().removed().map(|id| id.0).collect(),
            masters: masters.into_iter().map(one).collect(),
        }
    }
}

/// Builds the routes for `/masters` and `/masters/registry`.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route("/masters", any(serve))
        .route("/masters/registry", get(registry))
        .with_state(master)
}

async fn serve(State(master): State<MasterHttp>, caller: Caller, request: Request) -> Response {
    if let Some(elsewhere) = master.elsewhere("/masters") {
        return elsewhere;
    }
    match *request.method() {
        Method::GET => match master.node.inspect(Masters::of).await {
            Some(masters) => json(&described(masters, &master), None),
            None => ending(),
        },
        Method::POST => change(&master, &caller, request).await,
        _ => method_not_allowed(request.method(), &["GET", "POST"]),
    }
}

/// Adds what the node's state does not contain.
fn described(mut masters: Masters, master: &MasterHttp) -> Masters {
    let names = master.security.host_names(&master.security.access().hosts);
    for one in &mut masters.masters {
        let name = names.by_master.get(one.id.to_string().as_str());
        one.name = name.map(ToString::to_string);
    }
    masters.flag_is_automatic = master.about.flags.contains_key("cluster_settings");
    masters
}

/// Returns the replicated state as a file from which a new cluster can be started.
async fn registry(State(master): State<MasterHttp>) -> Response {
    match saved_registry(&master, "/masters/registry").await {
        Ok((bytes, _)) => {
            ([(header::CONTENT_TYPE, "application/octet-stream")], bytes).into_response()
        }
        Err(response) => response,
    }
}

/// That file, with the access state that it contains. If this master does not lead, the error
/// redirects to `path` at the leader.
pub(crate) async fn saved_registry(
    master: &MasterHttp,
    path: &str,
) -> Result<(Vec<u8>, tepui_core::access::Access), Response> {
    master.elsewhere(path).map_or(Ok(()), Err)?;
    let taken = master.node.inspect(|node| {
        // Check the leadership again. A master whose process was paused may notice only now that it
        // no longer leads, and its registry then lacks the latest writes.
        node.leading()?;
        let members = node.log().membership().clone();
        // The clone is cheap: large parts are shared.
        Some((node.registry().clone(), members, node.applied()))
    });
    let taken = taken.await.ok_or_else(ending)?;
    let (registry, membership, through) = taken.ok_or_else(|| to_leader(None, path))?;
    let access = registry.access().clone();
    let writing = tepui_spawn::spawn_blocking(move || {
        replaced::encode(&Write::Snapshot(Box::new(Snapshot {
            through,
            membership,
            digest: 0,
            state: snapshot::encode(&registry, format::get()),
        })))
    });
    Ok((writing.await.map_err(|_| ending())?, access))
}

async fn change(master: &MasterHttp, caller: &Caller, request: Request) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE);
    if kind.is_none_or(|kind| kind.as_bytes() != b"application/json") {
        // Require JSON to prevent cross-site requests: browsers let any web page send some other
        // content types without a CORS preflight.
        let why = "Expecting 'Content-Type: application/json'.";
        return text(StatusCode::UNSUPPORTED_MEDIA_TYPE, why);
    }
    let body = request.into_body();
    let read = master
        .bodies
        .read_within(body, BODY_BYTES_MAX, BODY_TIMEOUT);
    let body = match read.await {
        Ok(body) => body,
        Err(refused) => return refused,
    };
    let change = match serde_json::from_slice::<Wanted>(&body) {
        Ok(Wanted::Add { id, address }) => Change::Add(MasterInfo {
            id: MasterId(id),
            address,
        }),
        Ok(Wanted::Remove { id }) => Change::Remove(MasterId(id)),
        Err(error) => {
            let why = format!("Expecting {{\"remove\":{{\"id\":2}}}} or the like: {error}");
            return text(StatusCode::BAD_REQUEST, why);
        }
    };
    if let Err(refused) = caller.require(Action::Administer, &Object::CLUSTER) {
        return refused;
    }
    let Some(mut expected) = master.changes.expect_answer() else {
        return text(
            StatusCode::SERVICE_UNAVAILABLE,
            "Too many requests are waiting.",
        );
    };
    let token = expected.id.0;
    let taken = master.node.input(Input::ChangeMasters { token, change });
    let state = match taken.await {
        true => expected.answered().await,
        false => None,
    };
    let (state, message) = match state {
        None => return ending(),
        Some(ChangeState::NotLeading { .. }) => {
            let leader = match master.leader.view() {
                LeaderView::Other(leader) => Some(leader),
                _ => None,
            };
            return to_leader(leader.as_ref(), "/masters");
        }
        Some(ChangeState::Done) => (Progress::Done, String::from("done")),
        Some(ChangeState::Waiting(why)) => (Progress::Waiting, why.to_string()),
        Some(ChangeState::Refused(why)) => (Progress::Refused, why.to_string()),
    };
    json(&Reply { state, message }, None)
}
