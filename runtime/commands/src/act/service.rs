//! Helpers for multi-step changes, which send requests directly to `tepui service` and wait for it.

pub use super::steps::{absolute, advised, after, consents, done, failed, until};
use crate::credentials;
use crate::earlier_release;
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::{cut, plain};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::{Rows, Scheduler};
use tepui_api::view::FrameworkDetail;
use tepui_process::http::client::Expect;
use tokio::runtime::{Builder, Runtime};

/// The maximum size of a scheduler's response.
const ANSWER_BYTES_MAX: usize = 256 << 20;
const REFUSAL_MAX: usize = 1000;

/// A client for the leading instance of one `tepui service`.
#[derive(Debug)]
pub struct Service {
    pub framework_id: String,
    pub runtime: Runtime,
    /// The leader's address. Cleared after a failure, because the leader may have changed.
    address: Option<String>,
}

/// A scheduler's response, which may have an error status.
#[derive(Debug)]
pub struct Response {
    address: String,
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    /// Returns the body, or fails with the scheduler's message if the status is an error.
    pub fn successful(self) -> Result<Bytes, Failure> {
        if (200..300).contains(&self.status) {
            Ok(self.body)
        } else {
            Err(refusal(&self.address, self.status, &self.body))
        }
    }
}

impl Service {
    /// Returns the scheduler with this name or id, or the default scheduler.
    pub fn named(session: &mut Session<'_, '_>, name: Option<&str>) -> Result<Service, Failure> {
        Service::of(scheduler(session, name)?.framework_id)
    }

    fn of(framework_id: String) -> Result<Service, Failure> {
        let runtime = Builder::new_current_thread().enable_all().build();
        Ok(Service {
            framework_id,
            runtime: runtime.map_err(|error| failed(error.to_string()))?,
            address: None,
        })
    }

    pub fn get<T: DeserializeOwned>(
        &mut self,
        session: &mut Session<'_, '_>,
        path: &str,
    ) -> Result<T, Failure> {
        let body = self.call(session, "GET", path, &Value::Null)?;
        session.parsed(&body)
    }

    /// Sends a request, with `body` unless it is null. Returns the body of a successful response.
    pub fn call(
        &mut self,
        session: &mut Session<'_, '_>,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Bytes, Failure> {
        self.exchange(session, method, path, body)?.successful()
    }

    /// Like [`Self::call`], but also returns a response with an error status.
    pub fn exchange(
        &mut self,
        session: &mut Session<'_, '_>,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Response, Failure> {
        let address = match self.address.take() {
            Some(address) => address,
            None => self.find(session)?,
        };
        let send = async |login: Option<String>| {
            let mut request = Request::builder().method(method).uri(path);
            request = request.header("Content-Type", "application/json");
            if let Some(login) = login {
                let login = format!("Basic {}", STANDARD.encode(login));
                request = request.header("Authorization", login);
            }
            let json = (!body.is_null()).then(|| body.to_string());
            let request = request
                .body(Full::from(json.unwrap_or_default()))
                .map_err(|error| error.to_string())?;
            let answer = Expect::Scheduler.send(&address, request).await;
            answer.map_err(|error| error.to_string())
        };
        let exchange = async {
            let mut answer = send(None).await?;
            // The password is sent only to a scheduler that requires it.
            let login = std::env::var("TEPUI_HTTP_CREDENTIALS").ok();
            if answer.status() == 401 && login.is_some() {
                answer = send(login).await?;
            }
            let status = answer.status().as_u16();
            Ok((status, whole(answer.into_body(), ANSWER_BYTES_MAX).await?))
        };
        let limited = async { tokio::time::timeout(session.timeout, exchange).await };
        let silent = |_| Err(format!("{address} does not answer"));
        let (status, body) = (self.runtime.block_on(limited))
            .unwrap_or_else(silent)
            .map_err(failed)?;
        if (200..300).contains(&status) {
            self.address = Some(address.clone());
        }
        Ok(Response {
            address,
            status,
            body,
        })
    }

    fn find(&self, session: &mut Session<'_, '_>) -> Result<String, Failure> {
        let path = format!("frameworks/{}", encoded(&self.framework_id));
        let url = session.view::<FrameworkDetail>(&path)?.webui_url;
        let address = url
            .split_once("://")
            .map(|(_, rest)| rest.trim_end_matches('/'));
        let missing =
            || failed("the scheduler has no address: check that one of its instances is running");
        address.map(str::to_owned).ok_or_else(missing)
    }
}

fn scheduler(session: &mut Session<'_, '_>, name: Option<&str>) -> Result<Scheduler, Failure> {
    let path = format!("apps?limit=1&framework={}", encoded(name.unwrap_or("")));
    Ok(session.view::<Rows<IgnoredAny>>(&path)?.scheduler)
}

pub(crate) async fn whole(body: Incoming, bytes_max: usize) -> Result<Bytes, String> {
    let body = Limited::new(body, bytes_max).collect().await;
    let body = body.map_err(|error| format!("the response was cut off: {error}"))?;
    Ok(body.to_bytes())
}

/// Converts an error response from a scheduler or agent into a failure.
pub fn refusal(address: &str, status: u16, body: &[u8]) -> Failure {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let details = json["details"].as_array().into_iter().flatten();
    let errors = details.filter_map(|detail| detail["errors"][0].as_str());
    let text = Some(Vec::from_iter(errors).join(" "))
        .filter(|text| !text.is_empty())
        .or(json["message"].as_str().map(str::to_owned))
        .unwrap_or_else(|| String::from_utf8_lossy(body).into_owned());
    if let Some(refused) = credentials::refusal(address, status, text.as_bytes()) {
        return Failure::new(code::REFUSED, refused.message);
    }
    let text = cut(text.trim(), REFUSAL_MAX);
    let code = match status {
        404 => code::MISSING,
        _ => code::FAILED,
    };
    let cause = ErrorCode::of_message(status, &text);
    let message = earlier_release::explain(address, cause, &text)
        .unwrap_or_else(|| format!("{address} returned {status}: {text}"));
    Failure {
        cause: Some(cause),
        ..Failure::new(code, plain(&message))
    }
}

/// The path of an app in the scheduler's API.
pub fn app_path(app: &str) -> String {
    let parts = Vec::from_iter(app.split('/').map(encoded));
    format!("/v2/apps{}", parts.join("/"))
}
