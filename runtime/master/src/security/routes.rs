//! The routes of [`tepui_security::api`], and what each needs.

use super::{authority, hosts, tokens};
use crate::http::api::audit;
use crate::http::leader::to_leader;
use crate::http::master::MasterHttp;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use axum::routing::any;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::time::Duration;
use tepui_core::access::{Access, Action, Change, Mode, Object};
use tepui_core::message::operator::Refusal;
use tepui_http::secure::Arrival;
use tepui_http::server::Routes;
use tepui_process::access::{Caller, Need};
use tepui_process::cli::security;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, Parameters, json, method_not_allowed, text};
use tepui_security::api;

/// The maximum body size for an administrator, who may import many principals at once. Other
/// callers are limited to `BODY_BYTES_MAX`.
const ADMIN_BYTES_MAX: usize = 1 << 20;
const BODY_BYTES_MAX: usize = 16 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

const ADMIN: Need = Need::Whole(Action::Administer);
const GET: &[&str] = &["GET"];
const POST: &[&str] = &["POST"];
const BOTH: &[&str] = &["GET", "POST"];

const ROUTES: [(&str, &[&str], Need); 24] = [
    (api::STATUS, GET, Need::Named),
    (api::ENABLE, POST, ADMIN),
    (api::ENFORCE, POST, ADMIN),
    (api::PLAIN_NETWORKS, POST, ADMIN),
    (api::JOIN, POST, Need::Anybody),
    (api::RENEW, POST, Need::Anybody),
    (api::CERTIFICATE, POST, Need::Partly(Action::LeadSchedulers)),
    (api::WHOIS, POST, Need::Node),
    (api::TICKET, POST, Need::Named),
    (api::WHOAMI, GET, Need::Named),
    (api::TOKENS, BOTH, ADMIN),
    (api::DELETE_TOKEN, POST, ADMIN),
    (api::LOGIN, POST, Need::Named),
    (api::PRINCIPALS, BOTH, ADMIN),
    (api::DELETE_PRINCIPAL, POST, ADMIN),
    (api::HOSTS, GET, Need::Partly(Action::ViewCluster)),
    (api::UPDATE_HOST, POST, Need::Node),
    (api::REVOKE, POST, ADMIN),
    (api::AUTHORITY, GET, Need::Named),
    (api::ROTATE, POST, ADMIN),
    (api::RETIRE, POST, ADMIN),
    (api::KEYS, POST, Need::Master),
    (api::PUSH_KEYS, POST, Need::Master),
    (api::NUDGE, POST, Need::Master),
];

fn route(head: &Parts) -> Option<(&'static str, &'static [&'static str], Need)> {
    let path = head.uri.path();
    ROUTES.into_iter().find(|(own, ..)| *own == path)
}

/// The authorization that a request under `/security/` requires. `None` for an unknown route.
#[must_use]
pub fn need(head: &Parts) -> Option<Need> {
    let own = route(head).map(|(.., need)| need);
    own.or_else(|| crate::secrets::need(head.uri.path()))
        .or_else(|| crate::backups::need(head.uri.path()))
}

/// Builds the router for the master's security endpoints, which are listed in `ROUTES`.
pub fn router(master: MasterHttp) -> Routes {
    let add = |router: Routes<_>, (path, ..): (&str, _, _)| router.route(path, any(serve));
    let router = ROUTES.into_iter().fold(Routes::new(), add);
    router.with_state(master)
}

/// Why a request failed.
#[derive(Debug)]
pub(super) enum Declined {
    Refusal(Refusal),
    Forbidden(String),
}

impl From<Refusal> for Declined {
    fn from(refusal: Refusal) -> Declined {
        Declined::Refusal(refusal)
    }
}

pub(super) type Outcome<T = ()> = Result<T, Declined>;

pub(super) fn invalid(why: impl Display) -> Declined {
    Refusal::Invalid(why.to_string()).into()
}

/// A refusal for a failure on this master, such as a damaged file.
pub(super) fn local_failure(error: impl Display) -> Refusal {
    Refusal::Conflict(error.to_string())
}

pub(super) fn conflict(why: impl Display) -> Declined {
    Refusal::Conflict(why.to_string()).into()
}

/// A request to one of the master's security endpoints that has passed the gate's authentication
/// and permission checks.
pub(super) struct SecurityRequest {
    pub(super) master: MasterHttp,
    pub(super) caller: Caller,
    pub(super) arrival: Arrival,
    /// The access state when the request arrived.
    pub(super) access: Access,
    head: Parts,
    body: Bytes,
}

impl SecurityRequest {
    pub(super) fn read<T: DeserializeOwned>(&self) -> Outcome<T> {
        // Report only the position, because the parser's message may quote a secret.
        serde_json::from_slice(&self.body).map_err(|error| {
            let line = error.line();
            let column = error.column();
            invalid(format!(
                "The body is not the JSON of this route: see line {line}, column {column}."
            ))
        })
    }

    /// Stores `changes`, and adds `done` to the log and the timeline.
    pub(super) async fn change(&self, changes: Vec<Change>, done: &str) -> Outcome {
        self.master.security.change(changes).await?;
        self.record(done);
        Ok(())
    }

    pub(super) fn record(&self, done: &str) {
        tracing::info!(by = self.caller.name(), from = %self.caller.address(), "{done}");
        self.caller.specify(done);
        audit::record(&self.master.mirror, &audit::caller(&self.head), done);
    }

    /// Records in the audit log that the caller was denied, and returns the `Forbidden` error with
    /// the reason `why`.
    pub(super) fn forbid(&self, why: String) -> Declined {
        let what = format!("do this: {why}");
        drop(
            self.caller
                .forbid(Action::Administer, &Object::CLUSTER, &what),
        );
        Declined::Forbidden(why)
    }
}

/// Reads the JSON body of a request to a path below `/security/`. The body may have at most
/// `bytes_max` bytes, and must arrive within `timeout`.
pub(crate) async fn json_body(
    master: &MasterHttp,
    head: &Parts,
    body: Body,
    bytes_max: usize,
    timeout: Duration,
) -> Result<Bytes, Response> {
    let kind = head.headers.get(header::CONTENT_TYPE);
    let is_json = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    // Require JSON to prevent cross-site requests: browsers let any web page send some other
    // content types without a CORS preflight.
    if head.method == Method::POST && !is_json {
        let why = "Expecting 'Content-Type: application/json'.";
        return Err(text(StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    let body = master.bodies.read_within(body, bytes_max, timeout).await?;
    // Check the mode again. The cluster may have become secure while the body was arriving, and the
    // caller must not keep the unlimited permissions that it had before.
    if Caller::in_head(head).is_open() && master.security.gate.mode() == Mode::Secure {
        let why = "This cluster has become secure: use https and a token.";
        return Err(text(StatusCode::UNAUTHORIZED, why));
    }
    Ok(body)
}

async fn serve(State(master): State<MasterHttp>, request: Request) -> Answered {
    let (head, body) = request.into_parts();
    let (path, methods, need) = route(&head).expect("only these routes lead here");
    if !methods.contains(&head.method.as_str()) {
        return Err(method_not_allowed(&head.method, methods));
    }
    let is_post = head.method == Method::POST;
    let caller = Caller::in_head(&head);
    let bytes_max = match caller.rights().is_admin() {
        true => ADMIN_BYTES_MAX,
        false => BODY_BYTES_MAX,
    };
    let body = json_body(&master, &head, body, bytes_max, BODY_TIMEOUT).await?;
    let is_local = need == Need::Master || [api::WHOAMI, api::RENEW].contains(&path);
    // All other routes are handled by the leader.
    let target = head.uri.path_and_query().map_or(path, |all| all.as_str());
    if !is_local && let Some(redirect) = master.elsewhere(target) {
        return Err(redirect);
    }
    if is_post && need == ADMIN {
        caller.require(Action::Administer, &Object::CLUSTER)?;
    }
    let arrival = head.extensions.get().cloned();
    let call = SecurityRequest {
        arrival: arrival.ok_or_else(tepui_process::http::ending)?,
        access: master.security.access(),
        master,
        caller,
        head,
        body,
    };
    answer(&call, path, is_post).await.map_err(|why| match why {
        Declined::Forbidden(why) => text(StatusCode::FORBIDDEN, why),
        Declined::Refusal(Refusal::NotLeading { leader }) => to_leader(leader.as_ref(), path),
        Declined::Refusal(why) => why.into_answer(),
    })
}

async fn answer(call: &SecurityRequest, path: &str, is_post: bool) -> Outcome<Response> {
    fn with(value: &impl Serialize) -> Outcome<Response> {
        Ok(json(value, None))
    }
    let manager = &call.master.security;
    // Refuse the request until this master has loaded its log. Before that, the cluster would
    // wrongly appear to be insecure.
    if call.access.revision == 0 && security::identity().is_some() && path != api::KEYS {
        let why = "This master has not loaded the cluster's state yet. Try again.";
        return Err(Refusal::Busy(why.into()).into());
    }
    match path {
        api::STATUS => return with(&authority::status(call).await?),
        api::AUTHORITY => {
            let pem = authority::pem_for_others(&call.access)?;
            return Ok(text(StatusCode::OK, pem));
        }
        api::ENABLE => return with(&authority::enable(call).await?),
        api::JOIN => return with(&hosts::join(call).await?),
        api::RENEW => return with(&hosts::renew(call).await?),
        api::CERTIFICATE => return with(&hosts::certify(call).await?),
        api::HOSTS => return with(&call.master.security.listed_hosts()),
        api::UPDATE_HOST => return with(&super::host_updates::update(call).await?),
        api::WHOIS => return with(&tokens::whois(call).await?),
        api::WHOAMI => return with(&tokens::whoami(&call.caller)),
        api::TICKET => return with(&tokens::ticket(call).await?),
        api::LOGIN => return with(&tokens::login(call).await?),
        api::TOKENS if is_post => return with(&tokens::create(call).await?),
        api::TOKENS => return with(&tokens::list(&call.access)),
        api::PRINCIPALS if !is_post => {
            let asked = Parameters::of(call.head.uri.query());
            return match asked.get("name") {
                Some(name) => with(&tokens::principal(&call.access, name).as_slice()),
                None => with(&tokens::principals(&call.access)),
            };
        }
        api::PRINCIPALS => tokens::set_principals(call).await?,
        api::DELETE_TOKEN => tokens::delete(call).await?,
        api::DELETE_PRINCIPAL => tokens::delete_principal(call).await?,
        api::REVOKE => hosts::revoke(call).await?,
        api::ENFORCE => authority::enforce(call).await?,
        api::PLAIN_NETWORKS => authority::set_networks(call).await?,
        api::ROTATE => authority::rotate(call).await?,
        api::RETIRE => authority::retire(call).await?,
        api::KEYS => manager.keyring.store(call.read()?).await?,
        api::PUSH_KEYS => {
            let keys = manager.keyring.reveal(&call.access);
            manager.post_to_others(api::KEYS, &keys).await?;
        }
        api::NUDGE => security::nudge(),
        other => unreachable!("{other} has no handler"),
    }
    with(&serde_json::Map::new())
}
