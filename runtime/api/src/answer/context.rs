use super::{Answer, Parameters, Request, Response};
use crate::link;
use crate::model::Cluster;
use crate::pages::{Frame, Message};
use crate::query::{ListRequest, Problem};
use crate::rights::{Object, Verb};
use crate::routes::Method;
use askama::Template;
use serde::Serialize;

/// Why a request failed.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// The object does not exist. Holds the message, and advice on what to do next.
    NotFound(String, String),
    /// A list's filter, sort order or cursor is invalid.
    Filter(Problem),
    /// A form or its JSON is not valid.
    Invalid(String),
    /// An error from an agent or scheduler.
    Failed(String),
    /// The leader did not apply a change. Holds the reason.
    Rejected(String),
    /// A scheduler rejected the request because it requires a user name and password.
    Unauthenticated,
    /// The caller lacks this permission.
    Denied(Verb, Object),
    /// A server found that the caller lacks a permission. Holds its message.
    Forbidden(String),
}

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
    pub fn new(cluster: &'a Cluster, request: &'a Request<'a>) -> Context<'a> {
        let is_json = request.accept_json || request.path.starts_with("/tepui/v1");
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
    pub fn named(mut self, names: Vec<String>) -> Context<'a> {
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

    /// Builds the layout data shared by all pages.
    #[must_use]
    pub fn frame(&self, section: &'static str, title: impl Into<String>) -> Frame<'_> {
        Frame::new(self, section, title.into())
    }

    /// Responds with the data as JSON, or with the page that shows it.
    ///
    /// # Errors
    /// Never. It returns a `Result` so that handlers can return it directly.
    pub fn show<V: Serialize, T: Template>(
        &self,
        view: &V,
        page: impl FnOnce() -> T,
    ) -> Result<Answer, Refusal> {
        let response = if self.is_json {
            json(200, view)
        } else {
            html(200, &page())
        };
        Ok(Answer::Done(response))
    }

    pub(super) fn unknown_path(&self, methods: &[Method]) -> Response {
        if methods.is_empty() {
            let next = "Go to the overview, or use the search.".to_string();
            return self.refused(&Refusal::NotFound(
                "There is no such page.".to_string(),
                next,
            ));
        }
        let allowed: Vec<&str> = methods.iter().map(|method| method.name()).collect();
        let text = format!("This URL supports only {}.", allowed.join(" and "));
        self.message(405, &text, "")
            .with("allow", allowed.join(", "))
    }

    pub(super) fn without_leader(&self) -> Response {
        let masters = crate::view::masters(self.cluster).absence();
        let next = format!("{masters}. Tasks keep running, but nothing can be shown or changed.");
        let message = self.message(503, "There is no leader.", &next);
        match self.request.method {
            Method::Get => message.until_a_master_leads(),
            Method::Post => message,
        }
    }

    pub(super) fn denied(&self, verb: Verb, object: &Object) -> Response {
        let name = self
            .request
            .caller
            .name
            .as_deref()
            .unwrap_or("Without an account, you");
        let text = format!("{name} may not do this.");
        let next = format!("This requires the permission {} on {object}.", verb.name());
        self.message(403, &text, &next)
    }

    pub(super) fn refused(&self, refusal: &Refusal) -> Response {
        match refusal {
            Refusal::NotFound(text, next) => self.message(404, text, next),
            Refusal::Invalid(text) => self.message(400, text, "Go back and correct it."),
            Refusal::Failed(text) => self.message(502, text, ""),
            Refusal::Forbidden(text) => self.message(403, text, ""),
            Refusal::Rejected(text) => self.message(409, text, ""),
            Refusal::Unauthenticated => {
                let text = "The scheduler requires the password of its --http_credentials.";
                let next = "Browsers prompt for it. Commands read USER:PASSWORD from the variable \
                         TEPUI_HTTP_CREDENTIALS.";
                let challenge = String::from("Basic realm=\"scheduler\"");
                self.message(401, text, next)
                    .with("www-authenticate", challenge)
            }
            Refusal::Denied(verb, object) => self.denied(*verb, object),
            Refusal::Filter(problem) if self.is_json => json(
                400,
                &serde_json::json!({ "error": problem.to_string(), "filter": problem }),
            ),
            Refusal::Filter(problem) => self.message(400, &problem.to_string(), ""),
        }
    }

    /// Responds with a single message, as an HTML page or as JSON.
    fn message(&self, status: u16, text: &str, next: &str) -> Response {
        if self.is_json {
            return json(status, &serde_json::json!({ "error": text, "next": next }));
        }
        let frame = self.frame("", text.trim_end_matches('.'));
        html(
            status,
            &Message {
                frame,
                next,
                home: link::to(&[""]),
            },
        )
    }
}

pub fn json<V: Serialize>(status: u16, view: &V) -> Response {
    // Serialization cannot fail, because all map keys in views are strings.
    let mut body = serde_json::to_vec(view).unwrap_or_default();
    body.push(b'\n');
    Response::new(status, "application/json", body).with("cache-control", "no-cache")
}

pub fn html<T: Template>(status: u16, page: &T) -> Response {
    match page.render() {
        Ok(text) => Response::new(status, "text/html; charset=utf-8", text.into_bytes())
            .with("cache-control", "no-cache"),
        Err(error) => {
            let text = format!("The page could not be rendered: {error}.\n");
            Response::new(500, "text/plain; charset=utf-8", text.into_bytes())
        }
    }
}
