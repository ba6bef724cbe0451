//! The OCI distribution API at `/v2/`, through which clients push and pull the cluster's images.
//!
//! A master stores nothing, not even the state of an upload. The scheduler of apps decides who may
//! do what, and on which agent. Blobs stream between the client and that agent.

mod blobs;
mod manifests;
mod peers;
mod problem;
mod streams;

pub use problem::with_format;

use super::absence::leader_soon;
use super::audit::{self, PASSED_ON};
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use problem::Problem;
use std::time::Duration;
use streams::Metered;
use tepui_api::oci::{self, Code, ROOT};
use tepui_core::access::{Action, Object};
use tepui_http::secure::Expect;
use tepui_http::server::{Parameters, Routes, unescaped};
use tepui_process::access::Caller;
use tepui_process::http::client::USER;

const CONTENT_DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

/// The request headers that a follower passes on to the leader.
const FORWARDED: [HeaderName; 6] = [
    header::AUTHORIZATION,
    header::CONTENT_LENGTH,
    header::CONTENT_RANGE,
    header::CONTENT_TYPE,
    header::RANGE,
    USER,
];

/// The leader has shorter timeouts for all that it waits for, and can name the cause.
const LEADER_TIMEOUT: Duration = manifests::COPY_TIMEOUT.saturating_add(Duration::from_secs(60));

/// The routes of the API.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route(ROOT, any(async || axum::Json(serde_json::json!({}))))
        .route("/v2/{*path}", any(serve))
        .with_state(master)
}

/// Whether the path belongs to this API.
#[must_use]
pub fn is_own(path: &str) -> bool {
    let rest = path.strip_prefix(ROOT);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// What a path names within its repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource<'a> {
    Manifest(&'a str),
    Blob(&'a str),
    Uploads,
    Upload(&'a str),
    Tags,
}

/// Splits a path into its repository and the rest. It is read from its end, because a repository
/// may have a part such as `blobs`.
fn split(path: &str) -> Option<(&str, Resource<'_>)> {
    let (start, last) = path.strip_prefix("/v2/")?.rsplit_once('/')?;
    let (repository, kind) = start.rsplit_once('/')?;
    Some(match (kind, last) {
        ("manifests", _) => (repository, Resource::Manifest(last)),
        ("blobs", "uploads") => (repository, Resource::Uploads),
        ("blobs", _) => (repository, Resource::Blob(last)),
        ("uploads", _) => (repository.strip_suffix("/blobs")?, Resource::Upload(last)),
        ("tags", "list") => (repository, Resource::Tags),
        _ => return None,
    })
}

/// A request to the leader about one repository, whose name is valid.
struct Asked<'a> {
    master: &'a MasterHttp,
    head: &'a Parts,
    caller: Caller,
    parameters: Parameters,
    repository: &'a str,
}

async fn serve(State(master): State<MasterHttp>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let answer = answer(&master, &head, Metered::of_client(body)).await;
    answer.unwrap_or_else(IntoResponse::into_response)
}

async fn answer(master: &MasterHttp, head: &Parts, body: Metered) -> Result<Response, Problem> {
    let path = unescaped(head.uri.path());
    // The status 404 also tells clients that there is no referrers API.
    let (repository, resource) = split(&path).ok_or_else(|| {
        let text = "This path is not supported. At /v2/, masters serve the manifests, blobs and \
                    tags of images. The APIs of schedulers have their own ports.";
        Problem::new(StatusCode::NOT_FOUND, Code::Unsupported, text)
    })?;
    oci::check_repository(repository)?;
    let turn = streams::turn().await?;
    let response = match leader_soon(master).await {
        LeaderView::ThisMaster => {
            let asked = Asked {
                master,
                head,
                caller: Caller::in_head(head),
                parameters: Parameters::of(head.uri.query()),
                repository,
            };
            lead(&asked, resource, body).await?
        }
        // Forward only once, or two masters that follow each other would loop.
        LeaderView::Other(leader) if !head.headers.contains_key(PASSED_ON) => {
            let view = LeaderView::Other(leader.clone());
            let mut views = master.leader.subscribe();
            tokio::select! {
                biased;
                response = pass_on(&leader.address, head, body) => response?,
                _ = views.wait_for(|now| *now != view) => return Err(Problem::no_leader()),
            }
        }
        LeaderView::Other(_) | LeaderView::Unknown => return Err(Problem::no_leader()),
    };
    Ok(streams::watched(response, head, turn))
}

async fn lead(
    asked: &Asked<'_>,
    resource: Resource<'_>,
    body: Metered,
) -> Result<Response, Problem> {
    let path = format!("/{}", asked.repository);
    let decided = asked.caller.decide(Action::UpdateApps, &Object::app(&path));
    decided.map_err(|why| Problem::new(StatusCode::FORBIDDEN, Code::Denied, why.message))?;
    // A push has many requests. The one that completes it adds a line.
    asked.caller.audit_only_refusals();
    match (resource, &asked.head.method) {
        (Resource::Manifest(name), &Method::GET | &Method::HEAD) => {
            manifests::get(asked, name).await
        }
        (Resource::Manifest(name), &Method::PUT) => manifests::put(asked, name, body).await,
        (Resource::Manifest(name), &Method::DELETE) => manifests::delete(asked, name).await,
        (Resource::Tags, &Method::GET | &Method::HEAD) => manifests::tags(asked).await,
        (Resource::Blob(digest), &Method::GET | &Method::HEAD) => blobs::get(asked, digest).await,
        (Resource::Uploads, &Method::POST) => blobs::start(asked, body).await,
        (Resource::Upload(id), &Method::GET | &Method::PATCH | &Method::PUT | &Method::DELETE) => {
            blobs::resume(asked, id, body).await
        }
        (Resource::Blob(_), &Method::DELETE) => Err(Problem::wrong_method(
            "Blobs cannot be deleted. Remove the image: unused layers are deleted automatically.",
        )),
        (_, method) => Err(Problem::wrong_method(format!(
            "This path does not support {method}."
        ))),
    }
}

/// Streams a request to the leader. A redirect would not do: clients send their credentials only to
/// the host at which they have logged in.
async fn pass_on(leader: &str, head: &Parts, body: Metered) -> Result<Response, Problem> {
    let mut request = Request::new(body);
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.clone();
    let headers = request.headers_mut();
    for name in FORWARDED {
        if let Some(value) = head.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    let address = HeaderValue::try_from(audit::caller(head).address);
    headers.insert(PASSED_ON, address.unwrap_or(HeaderValue::from_static("")));
    Caller::in_head(head).pass_on(headers);
    let response = streams::send(&Expect::Master, leader, request, LEADER_TIMEOUT).await?;
    let mut response = response.map(Body::new);
    for name in [header::CONNECTION, header::TRANSFER_ENCODING] {
        response.headers_mut().remove(name);
    }
    Ok(response)
}

impl Asked<'_> {
    fn header(&self, name: &HeaderName) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The response to a finished push. `kind` is `blobs` or `manifests`.
    fn created(&self, kind: &str, digest: &str) -> Response {
        let location = format!("{ROOT}/{}/{kind}/{digest}", self.repository);
        let headers = [(header::LOCATION, &*location), (CONTENT_DIGEST, digest)];
        (StatusCode::CREATED, headers).into_response()
    }

    /// Adds a finished change to the timeline and the audit log.
    fn record(&self, done: &str) {
        audit::record(&self.master.mirror, &audit::caller(self.head), done);
        self.caller.record_as(Action::UpdateApps, done);
    }
}

/// The headers of a blob or a manifest. As an attachment, it is neither compressed by the server
/// nor shown by a browser.
fn content_headers(media_type: &str, digest: &str) -> [(HeaderName, String); 4] {
    [
        (header::CONTENT_TYPE, media_type.into()),
        (header::CONTENT_DISPOSITION, "attachment".into()),
        (header::ETAG, format!("\"{digest}\"")),
        (CONTENT_DIGEST, digest.into()),
    ]
}

#[test]
fn a_path_is_read_from_its_end() {
    for (path, expected) in [
        ("a/b/manifests/v1", Some(("a/b", Resource::Manifest("v1")))),
        ("a/blobs/blobs/x", Some(("a/blobs", Resource::Blob("x")))),
        ("a/blobs/uploads", Some(("a", Resource::Uploads))),
        ("a/blobs/uploads/x", Some(("a", Resource::Upload("x")))),
        ("manifests/tags/list", Some(("manifests", Resource::Tags))),
        ("a/uploads/x", None),
        ("a/referrers/x", None),
        ("manifests/v1", None),
        ("_catalog", None),
    ] {
        assert_eq!(split(&format!("/v2/{path}")), expected, "{path}");
    }
    assert!(is_own("/v2") && is_own("/v2/a") && !is_own("/v2a"));
}
