//! The HTTP requests that an import sends to the scheduler it reads from, and to the scheduler it
//! writes to.

use crate::marathon::events::address;
use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use serde_json::Value;
use std::path::PathBuf;
use tepui_http::secure::Expect;
use tepui_http::{Failure, Http, Proxies, Request, Timeouts, Url, excerpt};

const ANSWER_BYTES_MAX: usize = 1 << 30;
const REDIRECTS_MAX: usize = 4;

/// Where definitions are read from.
pub enum Source {
    Server(Box<Server>),
    File(PathBuf),
}

impl Source {
    pub(crate) fn new(flag: &'static str, text: &str) -> Result<Source, String> {
        Ok(match text.contains("://") {
            true => Source::Server(Box::new(Server::new(flag, text)?)),
            false => Source::File(PathBuf::from(text)),
        })
    }

    /// Reads the file, or the first of `paths` that exists on the server.
    pub(crate) async fn read(&self, paths: &[&str]) -> Result<Value, String> {
        match self {
            Source::Server(server) => server.get(paths).await,
            Source::File(path) => {
                let name = path.display();
                let bytes = std::fs::read(path).map_err(|error| {
                    format!("cannot read the file {name}: {error}. A URL begins with http://")
                })?;
                tepui_process::json_file::parse(&bytes)
                    .map_err(|error| format!("the file {name} is not JSON: {error}"))
            }
        }
    }
}

/// A scheduler's REST API.
pub struct Server {
    flag: &'static str,
    base: Url,
    headers: HeaderMap,
    http: Http,
}

/// The reason for which a server refused a change.
pub type Refusal = String;

impl Server {
    pub(crate) fn new(flag: &'static str, url: &str) -> Result<Server, String> {
        let (base, mut headers) = address(url).map_err(|error| format!("{flag}: {error}"))?;
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        let tls = tepui_http::connector(None).map_err(|error| error.to_string())?;
        Ok(Server {
            flag,
            base,
            headers,
            http: Http::new(tls, Timeouts::default(), Proxies::of_environment()),
        })
    }

    /// Marks the server as a scheduler of this cluster. Only such servers receive the user's token.
    pub fn in_cluster(self) -> Server {
        let http = self.http.in_cluster(Expect::Scheduler);
        Server { http, ..self }
    }

    /// Fetches the first of `paths` that exists on the server.
    pub(crate) async fn get(&self, paths: &[&str]) -> Result<Value, String> {
        let mut problems = Vec::new();
        for path in paths {
            let (status, body) = self.send(Method::GET, path, Bytes::new()).await?;
            problems.push(match (status, serde_json::from_slice(&body)) {
                (StatusCode::OK, Ok(value)) => return Ok(value),
                (StatusCode::OK, Err(_)) => format!("GET {path} did not return JSON"),
                (StatusCode::UNAUTHORIZED, _) => {
                    return Err(self.failed(&format!(
                        "it needs a login: use http://USER:PASSWORD@HOST:PORT, or for a secure \
                         cluster `tepui login` or TEPUI_TOKEN ({})",
                        reason(status, &body)
                    )));
                }
                (StatusCode::FORBIDDEN, _) => return Err(self.failed(&reason(status, &body))),
                _ => format!("GET {path} returned {status}"),
            });
        }
        Err(self.failed(&format!("{}. Check the address.", problems.join("; "))))
    }

    /// Sends a modifying request to the server, and returns the hints in the response. The inner
    /// error means that the server refused this change. The outer error means that the whole import
    /// cannot continue.
    pub(crate) async fn change(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Result<Vec<String>, Refusal>, String> {
        let (status, body) = self.send(method, path, body.to_string().into()).await?;
        match status {
            _ if status.is_success() => {
                let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
                let hints = serde_json::from_value(answer["tepui"]["hints"].clone());
                Ok(Ok(hints.unwrap_or_default()))
            }
            _ if status.is_client_error() => Ok(Err(reason(status, &body))),
            _ => Err(self.failed(&format!(
                "{}. Run the command again to import the rest.",
                reason(status, &body)
            ))),
        }
    }

    pub fn failed(&self, reason: &str) -> String {
        format!("{}={}: {reason}", self.flag, self.base)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let target = format!("{}{path}", self.base.target.trim_end_matches('/'));
        let url = self
            .base
            .with_target(&target)
            .map_err(|error| error.to_string())?;
        let headers = self.headers.clone();
        let request = Request {
            method,
            headers,
            body,
        };
        let failed = |failure: Failure| self.failed(&failure.reason);
        // Followers of Chronos 3.0 redirect to their leader.
        let response = self.http.follow(&url, &request, REDIRECTS_MAX).await;
        let Some(mut response) = response.map_err(failed)? else {
            return Err(self.failed("it redirects too often"));
        };
        let body = response.read(ANSWER_BYTES_MAX).await.map_err(failed)?;
        Ok((response.status, body))
    }
}

/// Extracts the message from a Marathon or Chronos error response.
fn reason(status: StatusCode, body: &[u8]) -> String {
    let error: Value = serde_json::from_slice(body).unwrap_or_default();
    let details = error["details"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|detail| {
            let path = detail["path"].as_str().unwrap_or_default();
            // Strip the app's index in the request's list, which means nothing to the user.
            let within = path
                .strip_prefix("/(")
                .and_then(|rest| rest.split_once(')'));
            let path = within
                .map_or(path, |(_, path)| path)
                .trim_start_matches('/');
            let error = detail["errors"][0].as_str().unwrap_or_default();
            match path {
                "" => error.to_owned(),
                _ => format!("{path}: {error}"),
            }
        });
    let details: Vec<String> = details.collect();
    match error["message"].as_str() {
        _ if !details.is_empty() => details.join("; "),
        Some(message) => message.to_owned(),
        None => format!("{status} {}", excerpt(&String::from_utf8_lossy(body))),
    }
}
