use super::{Answer, Parameters, Request, Response};
use crate::html::link;
use crate::model::Cluster;
use crate::pages::{Frame, Message};
use crate::query::{Asked, Problem};
use crate::rights::{Object, Verb};
use crate::routes::Method;
use askama::Template;
use serde::Serialize;

/// Why a request is not answered with what it asked for.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// There is no such thing. The second text says what to do next.
    NotFound(String, String),
    /// A list's filter, order or place is not understood.
    Filter(Problem),
    /// A form or its JSON is not valid.
    Invalid(String),
    /// What an agent answered.
    Failed(String),
    /// Why the leader did not carry out a change.
    Rejected(String),
    /// A scheduler requires its user name and password.
    Unauthenticated,
    /// The caller lacks this right.
    Denied(Verb, Object),
}

/// A request at its route, with everything that an answer needs.
pub struct Context<'a> {
    pub cluster: &'a Cluster,
    pub request: &'a Request<'a>,
    /// Of the query, followed by those of a form.
    pub parameters: Parameters,
    /// The variable parts of the path, decoded.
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

    /// With the variable parts of the path.
    #[must_use]
    pub fn named(mut self, names: Vec<String>) -> Context<'a> {
        self.names = names;
        self
    }

    /// A variable part of the path, decoded.
    #[must_use]
    pub fn name(&self, index: usize) -> &str {
        self.names.get(index).map_or("", String::as_str)
    }

    #[must_use]
    pub fn may(&self, verb: Verb, object: &Object) -> bool {
        self.request.policy.may(self.request.caller, verb, object)
    }

    /// What the request asks of a list.
    #[must_use]
    pub fn asked(&self) -> Asked<'_> {
        Asked {
            filter: self.parameters.get("q"),
            sort: self.parameters.get("sort"),
            limit: self.parameters.get("limit").parse().unwrap_or(0),
            after: self.parameters.get("after"),
        }
    }

    /// What all pages have in common.
    #[must_use]
    pub fn frame(&self, section: &'static str, title: impl Into<String>) -> Frame<'_> {
        Frame::new(self, section, title.into())
    }

    /// Answers with the data as JSON, or with the page that shows it.
    ///
    /// # Errors
    /// Never; handlers return what this function returns.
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
            let next = "Look at the overview, or search.".to_string();
            return self.refused(&Refusal::NotFound(
                "There is no such page.".to_string(),
                next,
            ));
        }
        let allowed: Vec<&str> = methods.iter().map(|method| method.name()).collect();
        let text = format!("This address answers {} only.", allowed.join(" and "));
        self.message(405, &text, "")
            .with("allow", allowed.join(", "))
    }

    pub(super) fn without_leader(&self) -> Response {
        let masters = crate::view::masters(self.cluster).absence();
        let next = format!("{masters}. Tasks go on, but nothing can be shown or changed.");
        let message = self.message(503, "No master leads.", &next);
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
        let next = format!("Needed is the right {} for {object}.", verb.name());
        self.message(403, &text, &next)
    }

    pub(super) fn refused(&self, refusal: &Refusal) -> Response {
        match refusal {
            Refusal::NotFound(text, next) => self.message(404, text, next),
            Refusal::Invalid(text) => self.message(400, text, "Go back, and change it."),
            Refusal::Failed(text) => self.message(502, text, ""),
            Refusal::Rejected(text) => self.message(409, text, ""),
            Refusal::Unauthenticated => {
                let text = "The scheduler requires the password of its --http_credentials.";
                let next = "A browser asks for it. Commands read USER:PASSWORD from the variable \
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

    /// A page with one message, or the same as JSON.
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
    // Views have no maps with keys other than texts, so writing them cannot fail.
    let mut body = serde_json::to_vec(view).unwrap_or_default();
    body.push(b'\n');
    Response::new(status, "application/json", body).with("cache-control", "no-cache")
}

pub fn html<T: Template>(status: u16, page: &T) -> Response {
    match page.render() {
        Ok(text) => Response::new(status, "text/html; charset=utf-8", text.into_bytes())
            .with("cache-control", "no-cache"),
        Err(error) => {
            let text = format!("The page could not be written: {error}.\n");
            Response::new(500, "text/plain; charset=utf-8", text.into_bytes())
        }
    }
}
