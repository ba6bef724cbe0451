//! A client for registries that speak the Docker v2 and OCI distribution protocols.

mod authentication;
mod failure;

pub(crate) use failure::Failure;

use crate::credentials::Login;
use crate::digest::Digest;
use crate::error::{Error, excerpt};
use crate::reference::Reference;
use hyper::header::{ACCEPT, AUTHORIZATION, HeaderMap, HeaderValue, RANGE};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tepui_http::{Http, Request, Response, Url};
use tokio::sync::Mutex;
use tokio::time::sleep;

/// Registries answer 404 if the manifest's type is not in this list.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";
/// The size limit for manifests and configurations, the same as in registries.
pub(crate) const DOCUMENT_MAX: usize = 4 << 20;
const ERROR_MAX: usize = 16 * 1024;
const REDIRECTS_MAX: usize = 5;
/// For requests with small responses.
const ATTEMPTS: u32 = 4;

/// Sends the requests of one pull: to one repository, with one login.
pub(crate) struct Client {
    http: Arc<Http>,
    base: Url,
    plain_http: Vec<String>,
    image: String,
    repository: String,
    login: Option<Login>,
    /// The current value of the `Authorization` header. Locked while a new token is requested, so
    /// that parallel downloads share it.
    authorization: Mutex<Option<String>>,
}

impl Client {
    /// Prepares requests. If the registry may be used without TLS, a first request determines
    /// whether it is.
    pub(crate) async fn open(
        http: Arc<Http>,
        reference: &Reference,
        login: Option<Login>,
        plain_http: &[String],
    ) -> Result<Client, Error> {
        let base = Url::new(true, reference.endpoint(), "").map_err(Error::Invalid)?;
        let mut client = Client {
            http,
            base,
            plain_http: plain_http.to_vec(),
            image: reference.to_string(),
            repository: reference.repository().to_owned(),
            login,
            authorization: Mutex::new(None),
        };
        let plain = Url::new(false, reference.endpoint(), "/v2/").map_err(Error::Invalid)?;
        if client.may_be_plain(&plain) && client.speaks_plain_http(&plain).await? {
            client.base = plain;
        }
        Ok(client)
    }

    /// The manifest or index for a tag or digest. The caller must verify it.
    pub(crate) async fn manifest(&self, target: &str) -> Result<Vec<u8>, Error> {
        let path = format!("manifests/{target}");
        self.document(&path, Some(MANIFEST_TYPES), DOCUMENT_MAX)
            .await
    }

    /// A small blob. The caller must verify it.
    pub(crate) async fn small_blob(&self, digest: &Digest, size: usize) -> Result<Vec<u8>, Error> {
        self.document(&format!("blobs/{digest}"), None, size).await
    }

    /// The current digest of a tag. `None` if the registry does not return it. Unlike
    /// [`Client::manifest`], this request does not count towards a registry's pull limits.
    pub(crate) async fn current_digest(&self, target: &str) -> Result<Option<Digest>, Error> {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static(MANIFEST_TYPES));
        let path = format!("manifests/{target}");
        let mut failures = 0;
        loop {
            match self.request(Method::HEAD, &path, &headers).await {
                Ok(response) => {
                    let digest = response.header("docker-content-digest");
                    return Ok(digest.and_then(|digest| digest.parse().ok()));
                }
                // Some registries do not support HEAD requests.
                Err(Failure {
                    error: Error::Registry { .. },
                    temporary: false,
                    ..
                }) => return Ok(None),
                Err(failure) => self.pause(&mut failures, failure).await?,
            }
        }
    }

    /// Requests a blob from byte `start` on. The registry may send it from its beginning instead.
    pub(crate) async fn blob(&self, digest: &Digest, start: u64) -> Result<Response, Failure> {
        let mut headers = HeaderMap::new();
        if start > 0 {
            let range = HeaderValue::from_str(&format!("bytes={start}-"));
            headers.insert(RANGE, range.expect("digits are valid in a header"));
        }
        self.request(Method::GET, &format!("blobs/{digest}"), &headers)
            .await
    }

    /// Counts a failure and waits before the next attempt. Returns the error if there is none.
    async fn pause(&self, failures: &mut u32, failure: Failure) -> Result<(), Error> {
        *failures += 1;
        if !failure.temporary || *failures >= ATTEMPTS {
            return Err(failure.error);
        }
        sleep(self.http.timeouts().pause(*failures, failure.delay)).await;
        Ok(())
    }

    async fn document(
        &self,
        path: &str,
        accept: Option<&'static str>,
        length_max: usize,
    ) -> Result<Vec<u8>, Error> {
        let mut headers = HeaderMap::new();
        if let Some(accept) = accept {
            headers.insert(ACCEPT, HeaderValue::from_static(accept));
        }
        let mut failures = 0;
        loop {
            let result = match self.request(Method::GET, path, &headers).await {
                Ok(mut response) => response.read(length_max).await.map_err(Failure::from),
                Err(failure) => Err(failure),
            };
            match result {
                Ok(bytes) => return Ok(bytes),
                Err(failure) => self.pause(&mut failures, failure).await?,
            }
        }
    }

    /// Sends a request for a path in the repository. Authenticates if the registry requires it.
    async fn request(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
    ) -> Result<Response, Failure> {
        let path = format!("/v2/{}/{path}", self.repository);
        let url = self.base.with_target(&path).map_err(Error::Invalid)?;
        let used = self.authorization.lock().await.clone();
        let response = self.follow(&method, &url, headers, used.as_deref()).await?;
        // Never authenticate to a server that the registry redirected to.
        if response.status != StatusCode::UNAUTHORIZED || !response.url.same_origin(&self.base) {
            return self.check(response).await;
        }
        let authorization = self.log_in(&response, used).await?;
        drop(response);
        let response = self
            .follow(&method, &url, headers, Some(&authorization))
            .await?;
        self.check(response).await
    }

    /// Sends a request and follows redirects. Only the registry itself receives `authorization`.
    async fn follow(
        &self,
        method: &Method,
        url: &Url,
        headers: &HeaderMap,
        authorization: Option<&str>,
    ) -> Result<Response, Failure> {
        let mut url = url.clone();
        let mut authorization = authorization;
        for _ in 0..=REDIRECTS_MAX {
            let mut headers = headers.clone();
            if let Some(authorization) = authorization {
                let value = HeaderValue::from_str(authorization);
                let mut value = value.map_err(|error| Failure::permanent(&url, &error))?;
                value.set_sensitive(true);
                headers.insert(AUTHORIZATION, value);
            }
            let request = Request {
                method: method.clone(),
                headers,
                body: Default::default(),
            };
            let response = self.http.send(&url, request).await?;
            if !response.status.is_redirection() {
                return Ok(response);
            }
            let location = response.header("location").unwrap_or_default();
            let next = url.join(location);
            let next = next.map_err(|error| Failure::permanent(&url, &error))?;
            self.check_scheme(&url, &next)?;
            if !next.same_origin(&url) {
                authorization = None;
            }
            url = next;
        }
        Err(Failure::permanent(&self.base, "it redirects in a circle"))
    }

    /// Rejects redirects and token servers without TLS, unless the registry itself has none.
    fn check_scheme(&self, from: &Url, to: &Url) -> Result<(), Failure> {
        if to.secure || (!from.secure && self.may_be_plain(to)) {
            return Ok(());
        }
        let reason = format!("it points to {to}, which is not encrypted");
        Err(Failure::permanent(from, &reason))
    }

    fn may_be_plain(&self, url: &Url) -> bool {
        let listed = |entry: &String| {
            entry.eq_ignore_ascii_case(&url.host) || entry.eq_ignore_ascii_case(&url.authority())
        };
        url.is_loopback() || self.plain_http.iter().any(listed)
    }

    /// Servers with TLS answer a request without TLS with status 400 or close the connection.
    async fn speaks_plain_http(&self, url: &Url) -> Result<bool, Error> {
        let mut failures = 0;
        loop {
            match self.http.connect(url).await {
                Ok(stream) => {
                    let request = Request {
                        method: Method::GET,
                        headers: HeaderMap::new(),
                        body: Default::default(),
                    };
                    let response = self.http.exchange(stream, url, request).await;
                    let plain = |response: Response| response.status != StatusCode::BAD_REQUEST;
                    return Ok(response.is_ok_and(plain));
                }
                Err(failure) => self.pause(&mut failures, failure.into()).await?,
            }
        }
    }

    /// Requests a new token, unless a parallel request replaced `used` already.
    async fn log_in(&self, response: &Response, used: Option<String>) -> Result<String, Failure> {
        let mut current = self.authorization.lock().await;
        if let Some(current) = current.as_ref()
            && Some(current) != used.as_ref()
        {
            return Ok(current.clone());
        }
        let challenges = authentication::challenges(&response.headers);
        let new = match authentication::bearer(&challenges) {
            Some(bearer) => {
                let realm = Url::parse(bearer.parameter("realm").unwrap_or_default());
                let realm = realm.map_err(|error| Failure::permanent(&self.base, &error))?;
                self.check_scheme(&self.base, &realm)?;
                let service = bearer.parameter("service").unwrap_or_default();
                let scope = format!("repository:{}:pull", self.repository);
                let token = authentication::Token {
                    realm: &realm,
                    service,
                    scope: &scope,
                };
                let token = token.fetch(&self.http, self.login.as_ref()).await;
                token.map_err(|failure| self.explain_login(failure))?
            }
            None => match &self.login {
                Some(Login::Password { .. }) if authentication::is_basic(&challenges) => {
                    self.login.as_ref().map(Login::basic).unwrap_or_default()
                }
                _ => return Err(self.denied("it requires a user name and password").into()),
            },
        };
        Ok(current.insert(new).clone())
    }

    /// Replaces the token's scope by the image's name.
    fn explain_login(&self, failure: Failure) -> Failure {
        match &failure.error {
            Error::Denied { reason, .. } => self.denied(reason).into(),
            _ => failure,
        }
    }

    fn denied(&self, reason: &str) -> Error {
        let reason = match self.login {
            Some(_) => format!("{reason} (with the configured credentials)"),
            None => format!("{reason} (no credentials are configured for this registry)"),
        };
        Error::Denied {
            image: self.image.clone(),
            reason,
        }
    }

    /// Converts error statuses to failures.
    async fn check(&self, mut response: Response) -> Result<Response, Failure> {
        let status = response.status;
        if status.is_success() {
            return Ok(response);
        }
        let delay = response
            .header("retry-after")
            .and_then(|text| text.parse().ok());
        let reason = describe(&mut response).await;
        let error = match status {
            StatusCode::NOT_FOUND => Error::NotFound {
                image: self.image.clone(),
                reason,
            },
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => self.denied(&reason),
            _ => Failure::permanent(&response.url, &reason).error,
        };
        Err(Failure {
            error,
            temporary: status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
            delay: delay.map(Duration::from_secs),
        })
    }
}

/// The registry's error message, else the status.
async fn describe(response: &mut Response) -> String {
    #[derive(Deserialize)]
    struct Explanation {
        errors: Vec<Problem>,
    }
    #[derive(Deserialize)]
    struct Problem {
        #[serde(default)]
        code: String,
        #[serde(default)]
        message: String,
    }
    let body = response.read(ERROR_MAX).await.unwrap_or_default();
    let explanation: Option<Explanation> = serde_json::from_slice(&body).ok();
    match explanation
        .as_ref()
        .and_then(|explanation| explanation.errors.first())
    {
        Some(Problem { code, message }) if message.is_empty() => excerpt(code),
        Some(Problem { message, .. }) => excerpt(message),
        None => format!("status {}", response.status),
    }
}
