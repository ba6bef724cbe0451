//! Requests to the CA, with Tepui's HTTP client.

use super::error::{protocol, refusal};
use axum::body::Bytes;
use axum::http::{self, HeaderMap, header};
use http_body_util::{BodyExt, Full};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, HttpClient, Problem};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_acme::{Error, Refusal};
use tepui_apps::Acme;
use tepui_core::time::Wall;
use tepui_http::{Failure, Http, Proxies, Request, Timeouts, Url, excerpt};
use tepui_security::certificates::from_pem;

/// With its key, a chain of this size stays below the 64 KiB that load balancers accept.
const RESPONSE_BYTES_MAX: usize = 48 << 10;

const REPLAY_NONCE: &str = "replay-nonce";

/// A client for one CA. Clones are cheap.
#[derive(Clone)]
pub struct Ca {
    pub directory_url: String,
    http: Arc<Http>,
    /// The `Retry-After` of the latest successful response.
    requested_pause: Arc<Mutex<Option<Duration>>>,
}

/// The parts of the CA's directory that instant-acme does not expose.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Directory {
    /// Required, so that another JSON document is not taken for a directory.
    #[serde(rename = "newOrder")]
    _new_order: String,
    pub renewal_info: Option<String>,
    #[serde(default)]
    pub meta: Meta,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Meta {
    pub terms_of_service: Option<String>,
    pub external_account_required: bool,
}

/// When the CA wants a certificate renewed (RFC 9773).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewalInfo {
    suggested_window: Window,
    #[serde(rename = "explanationURL")]
    pub explanation_url: Option<String>,
}

#[derive(Deserialize)]
struct Window {
    start: String,
    end: String,
}

impl RenewalInfo {
    pub fn window(&self) -> Result<Range<Wall>, Error> {
        let parse = |text: &str| match text.parse::<jiff::Timestamp>() {
            Ok(time) => Ok(Wall(time.as_millisecond())),
            Err(error) => Err(protocol(error)),
        };
        Ok(parse(&self.suggested_window.start)?..parse(&self.suggested_window.end)?)
    }
}

/// The member of a problem document that instant-acme does not read.
#[derive(Deserialize)]
struct Instructions {
    instance: String,
}

/// Parses a URL of the CA. RFC 8555 requires HTTPS for all of them.
fn https_url(text: &str) -> Result<Url, Error> {
    // instant-acme panics if the crate `http` cannot parse the directory's URL.
    let is_uri = http::Uri::try_from(text).is_ok();
    match Url::parse(text) {
        Ok(url) if url.secure && is_uri => Ok(url),
        _ => Err(Error::Invalid(format!(
            "'{}' is not a valid https:// URL, which ACME requires. Check the directory's URL",
            excerpt(&tepui_http::split_login(text).0)
        ))),
    }
}

/// Reads `Retry-After`, which has seconds or a date.
pub fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

/// Removes a `Replay-Nonce` that is not in base64url (RFC 8555, section 6.5.1).
pub fn remove_invalid_nonce(headers: &mut HeaderMap) {
    let Some(nonce) = headers.get(REPLAY_NONCE) else {
        return;
    };
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    if nonce.is_empty() || !nonce.as_bytes().iter().all(is_allowed) {
        headers.remove(REPLAY_NONCE);
    }
}

fn unreachable_ca(failure: &Failure) -> Error {
    Error::Unreachable {
        failure: failure.to_string(),
        is_temporary: failure.temporary,
    }
}

impl Ca {
    /// Prepares TLS, without a request.
    pub async fn new(acme: &Acme) -> Result<Ca, Error> {
        https_url(&acme.directory)?;
        let invalid = |why: &dyn std::fmt::Display| {
            Error::Invalid(format!("the CA's server cannot be verified: {why}"))
        };
        let tls = match &acme.trusted_roots {
            Some(pem) => tepui_http::trusting_only(from_pem(pem).map_err(|why| invalid(&why))?),
            None => {
                let loading = tepui_spawn::spawn_blocking(|| tepui_http::connector(None));
                loading.await.map_err(|why| invalid(&why))?
            }
        };
        let timeouts = Timeouts {
            connect: Duration::from_secs(5),
            ..Timeouts::default()
        };
        let tls = tls.map_err(|why| invalid(&why))?;
        let http = Http::new(tls, timeouts, Proxies::of_environment())
            .with_advice("give its root certificate to `tepui acme enable --ca-file`");
        Ok(Ca {
            directory_url: acme.directory.clone(),
            http: Arc::new(http),
            requested_pause: Arc::default(),
        })
    }

    pub fn account_builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.clone()))
    }

    /// How long the latest successful response asks the client to wait before it polls again.
    pub fn requested_pause(&self) -> Option<Duration> {
        *self.requested_pause.lock()
    }

    pub async fn directory(&self) -> Result<Directory, Error> {
        self.get(&self.directory_url).await
    }

    /// Fetches JSON that needs no account.
    pub async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T, Error> {
        let response = self.send(url, Request::get(HeaderMap::new())).await?;
        serde_json::from_slice(response.body()).map_err(protocol)
    }

    /// Sends a request, and reads the response. An error status becomes an error here, because
    /// instant-acme would drop its `Retry-After`.
    async fn send(&self, url: &str, request: Request) -> Result<http::Response<Bytes>, Error> {
        let url = https_url(url)?;
        let sent = self.http.send(&url, request).await;
        let mut response = sent.map_err(|failure| unreachable_ca(&failure))?;
        let body = response.read(RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|failure| unreachable_ca(&failure))?;
        let mut headers = std::mem::take(&mut response.headers);
        let retry_after = retry_after(&headers, SystemTime::now());
        // instant-acme panics if it cannot add this header to the current time.
        headers.remove(header::RETRY_AFTER);
        remove_invalid_nonce(&mut headers);
        if response.status.is_success() {
            *self.requested_pause.lock() = retry_after;
        } else {
            let problem = serde_json::from_slice::<Problem>(&body);
            let mut refusal = problem.map_or_else(|_| Refusal::default(), |one| refusal(&one));
            // instant-acme repeats the request with the nonce from this response.
            if !refusal.is_bad_nonce() {
                let instructions = serde_json::from_slice::<Instructions>(&body);
                refusal.instance = instructions.ok().map(|one| excerpt(&one.instance));
                refusal.status = Some(response.status.as_u16());
                refusal.retry_after = retry_after;
                return Err(Error::Refused(refusal));
            }
        }
        let mut result = http::Response::new(Bytes::from(body));
        *result.status_mut() = response.status;
        *result.headers_mut() = headers;
        Ok(result)
    }
}

impl HttpClient for Ca {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let ca = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let url = head.uri.to_string();
            let request = Request {
                method: head.method,
                headers: head.headers,
                body: body.to_bytes(),
            };
            match ca.send(&url, request).await {
                Ok(response) => Ok(BytesResponse::from(response.map(Full::new))),
                Err(error) => Err(instant_acme::Error::Other(Box::new(error))),
            }
        })
    }
}
