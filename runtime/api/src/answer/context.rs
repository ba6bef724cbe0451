use super::{Parameters, Request, Response};
use crate::model::Cluster;
use crate::query::ListRequest;
use crate::rights::{Object, Verb};
use crate::routes::Method;
use serde::Serialize;

/// A routed request, with everything that its handler needs.
pub struct Context<'a> {
    pub cluster: &'a Cluster,
    pub request: &'a Request<'a>,
    /// The query parameters, followed by the form fields.
    pub parameters: Parameters,
    /// The path parameters, decoded.
    names: Vec<String>,
    /// Whether the client gets JSON instead of a page.
    pub is_json: bool,
}

impl<'a> Context<'a> {
    pub(super) fn new(cluster: &'a Cluster, request: &'a Request<'a>) -> Context<'a> {
        let is_json = request.wants_json();
        let is_form = request.method == Method::Post && !is_json;
        let all = match (request.query, request.body) {
            (query, body) if is_form => format!("{query}&{body}"),
            (query, _) => query.to_string(),
        };
        let parameters = Parameters::parse(&all);
        Context {
            cluster,
            request,
            parameters,
            names: Vec::new(),
            is_json,
        }
    }

    /// Sets the path parameters.
    #[must_use]
    pub(super) fn named(mut self, names: Vec<String>) -> Context<'a> {
        self.names = names;
        self
    }

    /// Returns the path parameter at `index`, decoded.
    #[must_use]
    pub fn name(&self, index: usize) -> &str {
        self.names.get(index).map_or("", String::as_str)
    }

    #[must_use]
    pub fn may(&self, verb: Verb, object: &Object) -> bool {
        self.request.policy.may(self.request.caller, verb, object)
    }

    /// The filter, sort order and page that the request specifies.
    #[must_use]
    pub fn asked(&self) -> ListRequest<'_> {
        ListRequest {
            filter: self.parameters.get("q"),
            sort: self.parameters.get("sort"),
            limit: self.parameters.get("limit").parse().unwrap_or(0),
            after: self.parameters.get("after"),
        }
    }
}

pub fn json<V: Serialize>(status: u16, view: &V) -> Response {
    // Serialization cannot fail, because all map keys in views are strings.
    let mut body = serde_json::to_vec(view).unwrap_or_default();
    body.push(b'\n');
    Response::new(status, "application/json", body).with("cache-control", "no-cache")
}
