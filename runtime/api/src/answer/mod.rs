//! Routes a request and produces its response.

mod context;
mod form_key;
mod need;
mod parameters;
mod refusal;
mod response;

pub use context::{Context, json};
pub use form_key::FormKey;
pub use need::{
    Entry, FileError, Given, Need, Part, Place, SandboxSearch, ServerCall, ServerKind, Text,
};
pub use parameters::Parameters;
pub use refusal::{Refusal, Stop};
pub use response::{POLICY, Response};

use crate::model::Cluster;
use crate::rights::{Caller, Policy};
use crate::routes::{self, Method, Route};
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

impl Request<'_> {
    /// Whether the client gets JSON instead of a page.
    #[must_use]
    pub fn wants_json(&self) -> bool {
        self.accept_json || self.path.starts_with(routes::PREFIX)
    }
}

/// The result of handling a request: either a finished response, or an operation that the
/// server must perform first.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Send this response.
    Done(Response),
    /// Perform this operation, then call [`answer`] again with the same request and the result.
    Needs(Need),
}

/// Handles a request for the API. Does no IO.
#[must_use]
pub fn answer(cluster: &Cluster, request: &Request<'_>) -> Answer {
    serve(cluster, request, &[routes::ROUTES], Refusal::as_json)
}

/// Handles a request with the first route in `tables` that matches it, after checking that route's
/// permission. `refused` builds the response for a refusal.
#[must_use]
pub fn serve(
    cluster: &Cluster,
    request: &Request<'_>,
    tables: &[&'static [Route]],
    refused: fn(&Refusal, &Context<'_>) -> Response,
) -> Answer {
    let mut context = Context::new(cluster, request);
    let result = match routes::find(tables, request.method, request.path) {
        Some((route, names)) => {
            context = context.named(names);
            handle(route, &context)
        }
        None => Err(unknown_path(routes::methods(tables, request.path)).into()),
    };
    match result {
        Ok(response) => Answer::Done(response),
        Err(Stop::Calls(calls)) => Answer::Needs(Need::Calls(calls)),
        Err(Stop::Needs(need)) => Answer::Needs(*need),
        Err(Stop::Refused(refusal)) => {
            Answer::Done(refusal.with_headers(refused(&refusal, &context), request.method))
        }
    }
}

fn handle(route: &Route, context: &Context<'_>) -> Result<Response, Stop> {
    let object = route.scope.object(context);
    if !context.may(route.verb, &object) {
        return Err(Refusal::Denied(route.verb, object).into());
    }
    if matches!(context.request.given, Some(Given::SpentForm)) {
        let text = "This form was already sent, or has expired, so nothing was changed. To make \
                    the change again, open a new form.";
        return Err(Refusal::Rejected(text.to_owned()).into());
    }
    // Without a leader, an empty list would wrongly suggest that nothing is running.
    if context.cluster.about.leader.is_none() && !route.is_known_without_leader() {
        return Err(Refusal::NoLeader.into());
    }
    (route.handler)(context)
}

fn unknown_path(methods: Vec<Method>) -> Refusal {
    if !methods.is_empty() {
        return Refusal::WrongMethod(methods);
    }
    let next = "Go to the overview, or use the search.";
    Refusal::UnknownRoute("There is no such page.".to_string(), next.to_string())
}
