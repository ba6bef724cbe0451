//! Routes a request and produces its response.

mod context;
mod need;
mod parameters;
mod response;

pub use context::{Context, Refusal, html, json};
pub use need::{Entry, Given, Need, Part, Place, SandboxSearch, ServerCall, ServerKind, Text};
pub use parameters::Parameters;
pub use response::{POLICY, Response};

use crate::assets;
use crate::model::Cluster;
use crate::rights::{Caller, Policy};
use crate::routes::{self, Method};
use crate::time::Moment;

/// A request for a path below `/ui` or `/tepui/v1`.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub method: Method,
    /// The URL's path, without the query and still percent-encoded.
    pub path: &'a str,
    /// The URL's query (after `?`), still percent-encoded.
    pub query: &'a str,
    /// The request body: form data, or JSON for paths under `/tepui/v1`.
    pub body: &'a str,
    /// Whether the client wants JSON, even for a path under `/ui`.
    pub accept_json: bool,
    pub now: Moment,
    pub caller: &'a Caller,
    pub policy: &'a dyn Policy,
    /// The result of the [`Need`] that the previous call returned.
    pub given: Option<&'a Given>,
    /// The result of [`Need::Room`]. It is a separate field so that `given` keeps its previous
    /// value.
    pub room: Option<&'a crate::act::RoomAnswer>,
}

/// The result of handling a web UI request: either a finished response, or an operation that the
/// server must perform first.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Send this response.
    Done(Response),
    /// Perform this operation, then call [`answer`] again with the same request and the result.
    Needs(Need),
}

impl From<Response> for Answer {
    fn from(response: Response) -> Answer {
        Answer::Done(response)
    }
}

/// Handles a request. Does no IO.
#[must_use]
pub fn answer(cluster: &Cluster, request: &Request<'_>) -> Answer {
    if let Some(asset) = request.path.strip_prefix(assets::DIRECTORY) {
        return Answer::Done(assets::answer(asset));
    }
    let context = Context::new(cluster, request);
    let Some((route, names)) = routes::find(request.method, request.path) else {
        let known = routes::methods(request.path);
        return context.unknown_path(&known).into();
    };
    let context = context.named(names);
    let object = (route.object)(&context);
    if !context.may(route.verb, &object) {
        return context.denied(route.verb, &object).into();
    }
    // Without a leader, an empty list would wrongly suggest that nothing is running.
    if cluster.about.leader.is_none() && !route.is_known_without_leader() {
        return context.without_leader().into();
    }
    (route.answer)(&context).unwrap_or_else(|refusal| context.refused(&refusal).into())
}
