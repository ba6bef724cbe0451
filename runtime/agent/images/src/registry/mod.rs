//! A client for registries that speak the Docker v2 and OCI distribution protocols.

mod authentication;
mod failure;
mod trust;

pub(crate) use failure::Failure;
pub(crate) use trust::Trust;

use crate::credentials::{Credentials, Login};
use crate::digest::Digest;
use crate::error::{Error, excerpt};
use crate::reference::Reference;
use authentication::{Challenge, is_basic, secret_header};
use hyper::header::{ACCEPT, AUTHORIZATION, HeaderMap, HeaderValue, RANGE};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_http::{Http, Request, Response, Url};
use tokio::sync::Mutex;
use tokio::time::sleep;

/// The `Accept` header for manifest requests. Registries return 404 if the manifest's type is not
/// in this list.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";
/// The size limit for manifests and configurations, the same as in registries.
pub(crate) const DOCUMENT_MAX: usize = 4 << 20;
const ERROR_MAX: usize = 16 * 1024;
const REDIRECTS_MAX: usize = 10;
/// The maximum number of tokens that one pull caches.
const ACCESSES_MAX: usize = 16;
/// How many times to try a registry request that has a small response, before giving up.
pub(crate) const ATTEMPTS: u32 = 4;

/// Sends the requests of one pull.
pub(crate) struct Client {
    http: Arc<Http>,
    base: Url,
    trust: Trust,
    image: String,
    repository: String,
    /// The login for the registry in the image's name.
    login: Option<Login>,
    /// The credentials for other registries that this one redirects to.
    credentials: Credentials,
    has_used_other_login: AtomicBool,
    /// See [`ATTEMPTS`].
    attempts: u32,
    /// The cached authorization for each server and repository. It stays locked while a new token
    /// is requested, so that parallel downloads share that token.
    accesses: Mutex<BTreeMap<Place, Access>>,
}

/// Where a token is valid: whether the URL uses TLS, its host and port, and its repository. There
/// is no repository if the server is only a blob store.
type Place = (bool, String, Option<String>);

/// The credentials with which requests answer a registry server's authentication challenge.
#[derive(Clone)]
struct Access {
    /// The value of the `Authorization` header.
    header: HeaderValue,
    /// The only HTTP client that may send this header.
    http: Arc<Http>,
}

impl Client {
    /// Creates a client for the image's registry. If the operator allows that registry without TLS,
    /// sends a first request to find out whether it speaks plain HTTP.
    pub(crate) async fn open(
        trust: &Trust,
        reference: &Reference,
        credentials: Credentials,
        attempts: u32,
    ) -> Result<Client, Error> {
        let base = Url::new(true, reference.endpoint(), "")
            .map_err(|error| Error::Invalid(error.to_string()))?;
        let mut client = Client {
            http: trust.http(reference.host(), &base)?,
            base,
            trust: trust.clone(),
            image: reference.to_string(),
            repository: reference.repository().to_owned(),
            login: credentials.login(reference).await?,
            credentials,
            has_used_other_login: AtomicBool::new(false),
            attempts,
            accesses: Mutex::default(),
        };
        let plain = Url::new(false, reference.endpoint(), "/v2/")
            .map_err(|error| Error::Invalid(error.to_string()))?;
        if trust.may_be_plain(&plain) && client.speaks_plain_http(&plain).await? {
            client.base = plain;
        }
        Ok(client)
    }

    /// Whether the registry redirected to another registry that required its own login.
    pub(crate) fn has_used_other_login(&self) -> bool {
        self.has_used_other_login.load(Ordering::Relaxed)
    }

    /// The manifest or index for a tag or digest. The caller must verify it.
    pub(crate) async fn manifest(&self, target: &str) -> Result<Vec<u8>, Error> {
        let path = format!("manifests/{target}");
        self.document(&path, Some(MANIFEST_TYPES), DOCUMENT_MAX)
            .await
    }

    /// Downloads a small blob from the registry into memory. The caller must verify the bytes
    /// against `digest`.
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
                // Treat a permanent error from the registry as an unknown digest, because some
                // registries do not support HEAD requests.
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

    /// Counts a failure, and waits before the next attempt. Returns the failure as an error if no
    /// further attempt will be made.
    async fn pause(&self, failures: &mut u32, failure: Failure) -> Result<(), Error> {
        *failures += 1;
        if !failure.temporary || *failures >= self.attempts {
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

    /// Sends a request for a path in the repository, and follows redirects.
    async fn request(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
    ) -> Result<Response, Failure> {
        let path = format!("/v2/{}/{path}", self.repository);
        let mut url = self
            .base
            .with_target(&path)
            .map_err(|error| Error::Invalid(error.to_string()))?;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send(&method, &url, headers).await?;
            let Some(next) = response.redirect()? else {
                return self.check(response).await;
            };
            self.check_scheme(&url, &next)?;
            url = next;
        }
        Err(Failure::permanent(&self.base, "it redirects in a loop"))
    }

    /// Sends a request, and authenticates if the server requires it. A server receives only the
    /// response to its own challenge.
    async fn send(
        &self,
        method: &Method,
        url: &Url,
        headers: &HeaderMap,
    ) -> Result<Response, Failure> {
        let request = |authorization: Option<HeaderValue>| {
            let mut request = Request::get(headers.clone());
            request.method = method.clone();
            let header = authorization.map(|value| (AUTHORIZATION, value));
            request.headers.extend(header);
            request
        };
        let is_own = url.same_origin(&self.base);
        let known = {
            let all = self.accesses.lock().await;
            // Look for a token for this URL. The registry's own token may also be valid for the
            // other paths that it redirects to.
            match all.get(&self.place(url)) {
                None if is_own => all.get(&self.place(&self.base)).cloned(),
                access => access.cloned(),
            }
        };
        let (http, used) = match known {
            Some(Access { header, http }) => (http, Some(header)),
            None if !is_own && self.trust.has_settings_for(url) => (self.http_of(url)?, None),
            // As in Docker, a registry's TLS settings also apply to the blob storage that it
            // redirects to.
            None => (Arc::clone(&self.http), None),
        };
        let response = http.send(url, request(used.clone())).await?;
        if response.status != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let challenges = authentication::challenges(&response.headers);
        drop(response);
        let Access { header, http } = self.log_in(url, http, challenges, used).await?;
        Ok(http.send(url, request(Some(header))).await?)
    }

    fn place(&self, url: &Url) -> Place {
        let own = url.same_origin(&self.base).then_some(&*self.repository);
        let repository = repository_in(url).or(own).map(str::to_owned);
        (url.secure, url.authority(), repository)
    }

    /// The client that a pull from the registry of `url` would use.
    fn http_of(&self, url: &Url) -> Result<Arc<Http>, Error> {
        self.trust.http(&url.authority(), url)
    }

    /// Rejects a redirect target or token server that does not use TLS, unless the registry itself
    /// does not use TLS.
    fn check_scheme(&self, from: &Url, to: &Url) -> Result<(), Failure> {
        if to.secure || (!from.secure && self.trust.may_be_plain(to)) {
            return Ok(());
        }
        let reason = format!("it points to {to}, which is not encrypted");
        Err(Failure::permanent(from, &reason))
    }

    /// Probes whether the registry speaks plain HTTP. A TLS server responds to a plain request with
    /// status 400, or closes the connection.
    async fn speaks_plain_http(&self, url: &Url) -> Result<bool, Error> {
        // A host without an explicit port may mean 443 or 80. Try 443 first, because port 80 may be
        // closed, or may belong to another site.
        if url.port != self.base.port {
            let secure = self
                .base
                .with_target("/v2/")
                .map_err(|error| Error::Invalid(error.to_string()))?;
            let response = self
                .http
                .send(&secure, Request::get(HeaderMap::new()))
                .await;
            if response.is_ok_and(|response| matches!(response.status.as_u16(), 200 | 401)) {
                return Ok(false);
            }
        }
        let mut failures = 0;
        loop {
            match self.http.connect(url).await {
                Ok(stream) => {
                    let request = Request::get(HeaderMap::new());
                    let response = self.http.exchange(stream, url, request).await;
                    let plain = |response: Response| response.status != StatusCode::BAD_REQUEST;
                    return Ok(response.is_ok_and(plain));
                }
                Err(failure) => self.pause(&mut failures, failure.into()).await?,
            }
        }
    }

    /// Authenticates in response to the `challenges` that `http` received from the server of `url`.
    /// `used` is the `Authorization` header that was rejected. If a parallel request has already
    /// replaced it, returns the replacement instead.
    async fn log_in(
        &self,
        url: &Url,
        mut http: Arc<Http>,
        mut challenges: Vec<Challenge>,
        used: Option<HeaderValue>,
    ) -> Result<Access, Failure> {
        let mut all = self.accesses.lock().await;
        if let Some(current) = all.get(&self.place(url))
            && Some(&current.header) != used.as_ref()
        {
            return Ok(current.clone());
        }
        let login = self.login_for(url).await?;
        if login.is_some() && !url.same_origin(&self.base) {
            self.has_used_other_login.store(true, Ordering::Relaxed);
            // The first registry's TLS settings could accept an impostor of this server, whose
            // challenge would then decide where the credentials are sent.
            let own = self.http_of(url)?;
            if !Arc::ptr_eq(&own, &http) {
                let response = own.send(url, Request::get(HeaderMap::new())).await?;
                (http, challenges) = (own, authentication::challenges(&response.headers));
            }
        }
        let new = match (authentication::bearer(&challenges), &login) {
            (Some(challenge), _) => {
                let realm = Url::parse(challenge.parameter("realm").unwrap_or_default())
                    .map_err(|error| Failure::permanent(url, &error))?;
                self.check_scheme(url, &realm)?;
                let token = authentication::Token {
                    realm: &realm,
                    challenge,
                    repository: repository_in(url).unwrap_or(&self.repository),
                    login: login.as_ref(),
                    http: &http,
                };
                token.fetch(self).await?
            }
            (None, Some(login @ Login::Password { .. })) if is_basic(&challenges) => login.basic(),
            (None, _) => {
                let reason = format!("{} requires a user name and password", url.authority());
                return Err(self.denied(&reason, login.as_ref()).into());
            }
        };
        let header = secret_header(&new, url)?;
        if all.len() == ACCESSES_MAX {
            all.clear();
        }
        let access = Access { header, http };
        all.insert(self.place(url), access.clone());
        Ok(access)
    }

    /// The login that is configured for the server of `url`. A server that the registry redirects
    /// to never receives the registry's own login.
    async fn login_for(&self, url: &Url) -> Result<Option<Login>, Error> {
        if url.same_origin(&self.base) {
            return Ok(self.login.clone());
        }
        // Send no login if the URL names no repository. A registry's login is often valid for other
        // paths on its host too, so it must not be sent to an arbitrary path.
        let Some(repository) = repository_in(url) else {
            return Ok(None);
        };
        match Reference::with_default_host(&format!("{}/{repository}", url.authority()), None) {
            // Check that the host was parsed as a host. One without a dot would be mistaken for the
            // first component of a Docker Hub name.
            Ok(other) if other.endpoint() == url.authority() => {
                self.credentials.login(&other).await
            }
            _ => Ok(None),
        }
    }

    fn denied(&self, reason: &str, login: Option<&Login>) -> Error {
        let reason = match login {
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
        let reason = describe(&mut response).await;
        Err(match status {
            StatusCode::NOT_FOUND => {
                let image = self.image.clone();
                Error::NotFound { image, reason }.into()
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                self.denied(&reason, self.login.as_ref()).into()
            }
            _ => response.failure(&reason).into(),
        })
    }
}

/// The repository in the address of a manifest or a blob.
fn repository_in(url: &Url) -> Option<&str> {
    let path = url.target.split('?').next()?.strip_prefix("/v2/")?;
    let (rest, _name) = path.rsplit_once('/')?;
    let of_blob = || rest.strip_suffix("/blobs");
    rest.strip_suffix("/manifests").or_else(of_blob)
}

/// The error message in a registry's response, or the HTTP status if there is none.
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
