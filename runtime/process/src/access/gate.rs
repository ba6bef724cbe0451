//! Authenticates, authorizes and audits every request to a server of the cluster.

mod admission;

use super::audit::{AUDIT, Audit, AuditLine, LINES_MAX};
use super::caller::{Caller, Refuse, refuse_in_plain_text};
use super::credential::{Credential, Identity, IdentityProvider};
use super::permits::{Permit, Permits};
use super::streams;
use crate::http::reply::{Parameters, json};
use axum::Router;
use axum::extract::{RawQuery, Request};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::sync::Arc;
use tepui_core::access::{Action, Mode};
use tepui_http::secure::{self, Arrival};
use tepui_http::server::Routes;

/// The route that lists a server's routes, as JSON.
pub const ROUTES: &str = "/debug/routes";

/// The header with the pin (the public key's fingerprint) of the cluster's CA. It is set on 401
/// responses, and on responses of public routes without TLS.
pub const AUTHORITY: HeaderName = HeaderName::from_static("x-tepui-authority");

/// What a route requires of its caller before the handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The route requires nothing of its caller, not even TLS.
    Public,
    /// The route requires only TLS, so the caller may be anonymous. The handler itself checks a
    /// secret in the request, or shows the login form.
    Anybody,
    /// Any authenticated caller, including agents. The handler checks the permissions.
    Named,
    /// The caller must present the certificate of a host or of a scheduler instance.
    Node,
    /// The certificate of a master.
    Master,
    /// Permission for the action on at least one object. The handler filters its response, or
    /// checks the actual object.
    Partly(Action),
    /// The caller must have permission for this action on the whole cluster, not just on some
    /// objects.
    Whole(Action),
    /// Permission for [`Action::GetEndpoints`] on this path of Mesos' ACLs, whichever alias the
    /// request used.
    Endpoint(&'static str),
}

/// Maps a request to what its route requires. `None` restricts the route to administrators, so new
/// routes are restricted by default.
pub type Needs = fn(&Parts) -> Option<Need>;

/// Authenticates each request, rejects callers who lack the permission, and writes the audit log.
#[derive(Clone, Debug)]
pub struct Gate {
    provider: Arc<dyn IdentityProvider>,
    audit: Audit,
    permits: Permits,
    refuse: Refuse,
    login: Option<&'static str>,
    scheduler: Option<Arc<str>>,
    more_routes: Vec<String>,
}

/// What a caller authenticated with, kept so that long streams can authenticate it again.
#[derive(Clone, Debug)]
pub(super) struct Proof {
    pub(super) arrival: Arrival,
    pub(super) credential: Option<Credential>,
}

/// A request that may proceed to its handler.
pub(super) struct Admitted {
    pub(super) caller: Caller,
    pub(super) proof: Proof,
    /// The permit by which this request counts towards its client's request limit. `None` if the
    /// request is exempt from that limit.
    pub(super) permit: Option<Permit>,
}

/// The refusal of a request: who sent it, the HTTP status to respond with, and the reason.
struct Rejected {
    caller: Caller,
    status: StatusCode,
    reason: String,
}

impl Rejected {
    fn new(caller: Caller, status: StatusCode, reason: String) -> Rejected {
        Rejected {
            caller,
            status,
            reason,
        }
    }
}

impl Gate {
    /// Creates a gate whose error responses are plain text.
    #[must_use]
    pub fn new(provider: Arc<dyn IdentityProvider>, audit: Audit) -> Gate {
        Gate {
            provider,
            audit,
            permits: Permits::default(),
            refuse: refuse_in_plain_text,
            login: None,
            scheduler: None,
            more_routes: Vec::new(),
        }
    }

    /// Redirects unauthenticated browsers to this path.
    #[must_use]
    pub fn with_login(self, path: &'static str) -> Gate {
        Gate {
            login: Some(path),
            ..self
        }
    }

    /// Configures the gate for an instance of the scheduler `name`, to which the other instances
    /// may forward requests.
    #[must_use]
    pub fn of_scheduler(self, name: &str, refuse: Refuse) -> Gate {
        Gate {
            scheduler: Some(Arc::from(name)),
            refuse,
            ..self
        }
    }

    /// Also lists these paths at [`ROUTES`]. This is for handlers that do their own routing.
    #[must_use]
    pub fn with_routes(mut self, paths: impl IntoIterator<Item = String>) -> Gate {
        self.more_routes.extend(paths);
        self
    }

    /// The audit log of this server.
    #[must_use]
    pub fn audit_log(&self) -> Audit {
        self.audit.clone()
    }

    /// This server's current security mode.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.provider.mode()
    }

    /// Writes an audit line for each permission decision of `caller` or, if there were no
    /// decisions, one line for `refusal`. The gate calls this for HTTP requests; the code for
    /// native connections must call it itself.
    pub fn audit(&self, caller: &Caller, request: &str, status: StatusCode, refusal: Option<&str>) {
        let identity = caller.identity();
        let line = |action: &str, object: String, refusal: Option<String>| {
            self.audit.write(AuditLine {
                time: tepui_security::token::now().0,
                principal: identity.name.clone(),
                how: identity.how,
                token: identity.token.map(|id| id.to_string()),
                address: caller.address(),
                request: request.to_owned(),
                action: action.to_owned(),
                object,
                status: status.as_u16(),
                refusal,
            });
        };
        let decisions = caller.take_decisions();
        let has_refusal = decisions.iter().any(|decision| decision.refusal.is_some());
        if let Some(why) = refusal
            && !has_refusal
        {
            line("", String::new(), Some(why.to_owned()));
        }
        // A redirected change is audited by the server that performs it.
        if is_redirect(status) {
            return;
        }
        for decision in decisions {
            line(decision.action.name(), decision.object, decision.refusal);
        }
    }

    /// An unauthenticated caller on this connection.
    #[must_use]
    pub fn anonymous(&self, arrival: &Arrival) -> Caller {
        Caller::new(Identity::anonymous(), arrival.from.ip(), None, self.refuse)
    }

    /// Puts `routes` behind this gate, and adds [`ROUTES`] and [`AUDIT`].
    pub fn guard(self, routes: Routes, needs: Needs) -> Router {
        let audit = self.audit.clone();
        let lines = async move |RawQuery(query): RawQuery| {
            let reading =
                tepui_spawn::spawn_blocking(move || read_audit_log(&audit, query.as_deref()));
            json(&reading.await.unwrap_or_default(), None)
        };
        let (router, mut paths) = routes.route(AUDIT, get(lines)).into_parts();
        paths.extend(self.more_routes.iter().cloned().chain([ROUTES.to_owned()]));
        let router = router.route(ROUTES, get(async move || json(&paths, None)));
        let gate = Arc::new(self);
        router.layer(from_fn(move |request: Request, next: Next| {
            let gate = Arc::clone(&gate);
            async move { gate.pass(request, next, needs).await }
        }))
    }

    async fn pass(self: Arc<Gate>, request: Request, next: Next, needs: Needs) -> Response {
        let (mut head, body) = request.into_parts();
        let Some(arrival) = head.extensions.get::<Arrival>().cloned() else {
            return (self.refuse)(
                StatusCode::INTERNAL_SERVER_ERROR,
                "The connection has ended.",
            );
        };
        let need = match head.uri.path() {
            AUDIT | ROUTES => None,
            _ => needs(&head),
        };
        let need = need.unwrap_or(Need::Whole(Action::Administer));
        let admitted = match self.admit(&head, &arrival, need).await {
            Ok(admitted) => admitted,
            Err(Rejected {
                caller,
                status,
                reason,
            }) => {
                // An insecure cluster has no audit log.
                if self.mode() != Mode::Open {
                    self.audit(&caller, &request_line(&head), status, Some(&reason));
                }
                return self.refusal(&head, &arrival, status, &reason);
            }
        };
        head.extensions.insert(admitted.caller.clone());
        let hangup = head.extensions.get().cloned();
        let mut response = if admitted.caller.is_open() {
            next.run(Request::from_parts(head, body)).await
        } else {
            let request = request_line(&head);
            let mut audit = AuditOnDrop {
                gate: &self,
                caller: &admitted.caller,
                request: &request,
                // This status is logged if the client disconnects before the handler returns.
                status: StatusCode::REQUEST_TIMEOUT,
            };
            let response = next.run(Request::from_parts(head, body)).await;
            audit.status = response.status();
            response
        };
        if need == Need::Public {
            // Send the CA's pin, so that a CLI command can select the token for this cluster
            // without first making a request that is refused.
            if !arrival.is_tls {
                response.headers_mut().extend(ca_pin_header());
            }
            return response;
        }
        match hangup {
            Some(hangup) => streams::watched(response, self, admitted, hangup),
            None => response,
        }
    }

    fn refusal(&self, head: &Parts, arrival: &Arrival, status: StatusCode, why: &str) -> Response {
        let mut response = (self.refuse)(status, why);
        if status != StatusCode::UNAUTHORIZED {
            return response;
        }
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let wants_page = text(header::ACCEPT).is_some_and(|kinds| kinds.contains("text/html"));
        // Browsers are redirected to HTTPS first, and then to the login form.
        let location = match (arrival.is_tls, text(header::HOST)) {
            (false, Some(host)) => Some(format!("https://{host}{}", head.uri)),
            _ => self.login.map(|login| {
                let next = head
                    .uri
                    .path_and_query()
                    .map_or("/", |whole| whole.as_str());
                format!("{login}?next={}", tepui_http::encoded(next))
            }),
        };
        if wants_page
            && head.method == Method::GET
            && let Some(location) = location
        {
            // As bytes, because a request's path need not be ASCII.
            let headers = [(header::LOCATION, location.into_bytes())];
            return (StatusCode::FOUND, headers).into_response();
        }
        let headers = response.headers_mut();
        headers.extend(ca_pin_header());
        // Do not offer Basic to browsers. They would prompt for a password, and then also send it
        // with requests that other sites cause.
        let scheme = match head.headers.contains_key("sec-fetch-mode") {
            true => "Bearer realm=\"tepui\"",
            false => "Basic realm=\"tepui\"",
        };
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
        response
    }
}

/// Audits a request when this guard is dropped, so that the entry is written even if the client
/// disconnects before the response. Such a request may still have changed something.
struct AuditOnDrop<'a> {
    gate: &'a Gate,
    caller: &'a Caller,
    request: &'a str,
    status: StatusCode,
}

impl Drop for AuditOnDrop<'_> {
    fn drop(&mut self) {
        let AuditOnDrop {
            gate,
            caller,
            request,
            status,
        } = *self;
        let is_refused = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        gate.audit(
            caller,
            request,
            status,
            is_refused.then_some("The request was refused."),
        );
    }
}

fn request_line(head: &Parts) -> String {
    format!("{} {}", head.method, head.uri.path())
}

fn ca_pin_header() -> Option<(HeaderName, HeaderValue)> {
    Some((AUTHORITY, secure::pin()?.to_string().try_into().ok()?))
}

fn is_redirect(status: StatusCode) -> bool {
    status == StatusCode::TEMPORARY_REDIRECT
}

fn read_audit_log(audit: &Audit, query: Option<&str>) -> Vec<AuditLine> {
    let parameters = Parameters::of(query);
    let since = parameters.get("since").and_then(|text| text.parse().ok());
    let limit = parameters.get("limit").and_then(|text| text.parse().ok());
    let principal = parameters.get("principal");
    let wanted = |line: &AuditLine| {
        line.time >= since.unwrap_or(0) && principal.is_none_or(|name| name == line.principal)
    };
    audit.read(wanted, limit.unwrap_or(LINES_MAX).min(LINES_MAX))
}
