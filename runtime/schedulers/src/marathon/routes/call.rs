//! One request to the Marathon API, with the helper methods that the route handlers share.

use super::Api;
use crate::cli::SERVICE;
use crate::hints::Hints;
use crate::marathon::error::Error;
use crate::marathon::request::Query;
use crate::marathon::write::{self, Object, deployment};
use axum::body::Bytes;
use axum::extract::ConnectInfo;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use tepui_apps::{Change, Changed, PathId, Reply, Request, RoutingRequest, Services};
use tepui_core::model::HostServices;
use tepui_core::time::Now;
use tepui_formats::marathon;
use tepui_process::access::Caller;

pub type Answer = Result<Response, Error>;

pub struct Call {
    pub api: Arc<Api>,
    pub query: Query,
    pub head: Parts,
    pub hints: Hints,
    pub caller: Caller,
    body: Bytes,
}

impl Call {
    pub fn new(api: Arc<Api>, head: Parts, body: Bytes) -> Call {
        Call {
            api,
            query: Query::of(head.uri.query()),
            caller: Caller::in_head(&head),
            head,
            hints: Hints::default(),
            body,
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The client's address. Use it only in events, because the client can forge it.
    pub fn client(&self) -> String {
        let forwarded = self
            .header("x-forwarded-for")
            .and_then(|all| all.split(',').next());
        let peer = self.head.extensions.get::<ConnectInfo<SocketAddr>>();
        let peer = || peer.map(|peer| peer.0.ip().to_string());
        forwarded
            .map(tepui_http::excerpt)
            .or_else(peer)
            .unwrap_or_default()
    }

    pub fn embeds(&self, name: &str) -> bool {
        self.query.all("embed").any(|value| value == name)
    }

    /// Parses the body as JSON, whatever its `Content-Type`, and passes it to `read`.
    pub async fn body<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Value) -> Result<T, marathon::Error> + Send + 'static,
    ) -> Result<T, Error> {
        let body = self.body.clone();
        let read = move || {
            let json = tepui_process::json_file::parse(&body)
                .map_err(|error| Error::malformed(error.to_string()))?;
            read(&json).map_err(Error::from)
        };
        aside(self.body.len(), read).await?
    }

    pub fn raw_body(&self) -> &[u8] {
        &self.body
    }

    /// Reads the scheduler's state. `read` runs in the scheduler's loop.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Services, Now) -> T + Send + 'static,
    ) -> Result<T, Error> {
        Ok(self.api.instance.read(read).await?)
    }

    pub async fn ask(&self, request: Request) -> Result<Reply, Error> {
        Ok(self.api.instance.ask(request).await??)
    }

    pub async fn route(&self, request: RoutingRequest) -> Result<(), Error> {
        self.ask(Request::Routing(request)).await?;
        Ok(())
    }

    /// Whether this is the scheduler that the masters and the agents follow.
    pub fn is_default_scheduler(&self) -> bool {
        let name = &self.api.settings.framework_name;
        format!("{}/{name}", SERVICE.command) == HostServices::SCHEDULER
    }

    /// Fails unless agents follow this scheduler's cluster network and load balancers.
    pub fn require_host_services(&self) -> Result<(), Error> {
        if self.is_default_scheduler() {
            return Ok(());
        }
        let name = &self.api.settings.framework_name;
        let text = format!(
            "This scheduler has the framework name '{name}', but agents take the cluster network \
             and load balancers only from the `tepui service` with the default name '{}'. Send \
             the request there.",
            SERVICE.api
        );
        Err(Error::invalid_at("/", text))
    }

    pub fn is_dry_run(&self) -> Result<bool, Error> {
        self.query.flag("dryRun", false)
    }

    /// Rejects `dryRun` on requests that do not support it. Ignoring it would make the very change
    /// that the client wants to avoid.
    pub fn refuse_dry_run(&self) -> Result<(), Error> {
        if self.is_dry_run()? {
            Err(Error::bad_request(
                "This request has no dry run. Remove 'dryRun'.",
            ))
        } else {
            Ok(())
        }
    }

    /// Applies `change` to the scheduler's apps, and responds with the resulting deployment.
    pub async fn deploy(&self, change: Change) -> Answer {
        self.deployed(&self.change(change).await?, None, None)
    }

    /// Builds the response to a change. `created` is the path of the resource that the change
    /// created, if any. `body` writes the response body; if it is `None`, the body identifies the
    /// change's deployment.
    pub fn deployed(
        &self,
        changed: &Changed,
        created: Option<String>,
        body: Option<fn(&mut Object<'_>, &Changed)>,
    ) -> Answer {
        let plan = &*changed.deployment;
        let is_dry_run = self.is_dry_run()?;
        let mut response = json(write::object(|json| {
            match body {
                _ if is_dry_run => deployment::steps(json, plan, self.embeds("tepui")),
                Some(body) => body(json, changed),
                None => deployment::started(json, plan),
            }
            if self.embeds("tepui") {
                json.object("tepui", |json| {
                    json.put("hints", self.hints.list());
                    write::data::additions(json, changed, is_dry_run);
                });
            }
        }));
        self.hints.add_to(&mut response);
        if is_dry_run {
            return Ok(response);
        }
        set_header(&mut response, "marathon-deployment-id", plan.id.as_str());
        if let Some(path) = created {
            *response.status_mut() = StatusCode::CREATED;
            let host = self.header("host").unwrap_or(self.api.instance.address());
            let url = format!("{}://{host}{path}", tepui_http::secure::scheme());
            set_header(&mut response, "location", &url);
        }
        Ok(response)
    }
}

/// Parses the id of an app or group that must exist. An invalid id is reported as not found.
pub fn existing(kind: &str, id: &str) -> Result<PathId, Error> {
    match PathId::parse(id) {
        Ok(id) if !id.is_named_volume() => Ok(id),
        _ => Err(Error::unknown(kind, tepui_http::excerpt(id))),
    }
}

/// Parses the id of an app or group that need not exist yet. An invalid id is reported as a
/// validation error.
pub fn valid(id: &str) -> Result<PathId, Error> {
    PathId::parse(id).map_err(|error| Error::invalid_at("/id", error.to_string()))
}

pub fn set_header(response: &mut Response, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response
            .headers_mut()
            .insert(HeaderName::from_static(name), value);
    }
}

pub fn json(body: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Runs `work` on another thread if it processes many bytes, and otherwise inline.
pub async fn aside<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let done = crate::instance::aside(bytes, work).await;
    done.map_err(|_| {
        Error::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "This instance is shutting down.",
        )
    })
}
