use crate::blocked::BlockedAddresses;
use crate::dial::dial;
use crate::failure::Failure;
use crate::link::{Link, Stream};
use crate::proxy::{Proxies, Proxy};
use crate::secure::{self, Expect};
use crate::timeouts::Timeouts;
use crate::tls::certificate_problem;
use crate::url::{Url, escaped};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{
    AUTHORIZATION, CONNECTION, HeaderMap, HeaderValue, LOCATION, PROXY_AUTHORIZATION, USER_AGENT,
};
use hyper::{Method, StatusCode};
use rustls::pki_types::ServerName;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;

/// The approximate limit for the headers of a response.
const HEADERS_MAX: usize = 64 * 1024;

/// A request without its URL.
#[derive(Clone, Debug)]
pub struct Request {
    /// The HTTP method, such as GET.
    pub method: Method,
    /// All headers except `Host`, `User-Agent` and `Connection`.
    pub headers: HeaderMap,
    /// The request body, which may be empty.
    pub body: Bytes,
}

impl Request {
    /// A GET with these headers.
    #[must_use]
    pub fn get(headers: HeaderMap) -> Request {
        Request {
            method: Method::GET,
            headers,
            body: Bytes::new(),
        }
    }
}

/// A response whose body was not read yet.
pub struct Response {
    /// The URL of the request.
    pub url: Url,
    /// The status, which may be an error.
    pub status: StatusCode,
    /// All headers of the response.
    pub headers: HeaderMap,
    body: Incoming,
    timeouts: Timeouts,
    /// The time that is left to receive the current [`Timeouts::stall_bytes`] of the body before
    /// the transfer counts as stalled.
    stall_time_left: Duration,
    received: u64,
    _connection: Connection,
}

/// Closes the connection when the response is dropped, even if the server sends nothing.
struct Connection(AbortHandle);

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// An HTTP client that opens a new connection for each request.
pub struct Http {
    tls: TlsConnector,
    timeouts: Timeouts,
    proxies: Proxies,
    advice: &'static str,
    cluster: Option<Expect>,
    blocked: BlockedAddresses,
}

impl Http {
    /// Creates an HTTP client with these TLS settings, timeouts and proxies.
    #[must_use]
    pub fn new(tls: TlsConnector, timeouts: Timeouts, proxies: Proxies) -> Http {
        Http {
            tls,
            timeouts,
            proxies,
            advice: "add it or its CA to the host's certificates, or to SSL_CERT_FILE",
            cluster: None,
            blocked: BlockedAddresses::default(),
        }
    }

    /// Configures the client for servers of this kind in our own cluster. In a [`secure`] process,
    /// requests then use the cluster's TLS setup and credentials, regardless of the URL's scheme,
    /// and bypass proxies.
    #[must_use]
    pub fn in_cluster(self, expect: Expect) -> Http {
        let cluster = Some(expect);
        Http { cluster, ..self }
    }

    /// Sets the advice that error messages give the user when a server's certificate is untrusted.
    #[must_use]
    pub fn with_advice(self, advice: &'static str) -> Http {
        Http { advice, ..self }
    }

    /// Refuses to connect to these addresses, even after a redirect. A proxy resolves names itself,
    /// so for requests through it, only an address in the URL is checked.
    #[must_use]
    pub fn with_blocked(self, blocked: BlockedAddresses) -> Http {
        Http { blocked, ..self }
    }

    /// The time limits of all requests.
    #[must_use]
    pub fn timeouts(&self) -> &Timeouts {
        &self.timeouts
    }

    /// Sends a request on a new connection, and waits for the response headers. Redirects are not
    /// followed.
    ///
    /// # Errors
    /// If the server is unreachable, times out or does not speak HTTP.
    pub async fn send(&self, url: &Url, mut request: Request) -> Result<Response, Failure> {
        let expect = match &self.cluster {
            Some(expect) if secure::is_on() => expect,
            _ => return self.exchange(self.connect(url).await?, url, request).await,
        };
        let failed = |error: &dyn Display| Failure::temporary(url, &error.to_string());
        let limit = self.timeouts.connect;
        let address = url.host_and_port();
        let wire = timeout(limit, secure::connect(&address, expect)).await;
        let wire = wire
            .map_err(|_| failed(&format!("no connection within {limit:?}")))?
            .map_err(|error| failed(&error))?;
        let login = secure::authorization(&wire).await;
        if let Some(login) = login.map_err(|error| failed(&error))? {
            let mut login = HeaderValue::try_from(login).map_err(|error| failed(&error))?;
            login.set_sensitive(true);
            request.headers.insert(AUTHORIZATION, login);
        }
        let mut url = url.clone();
        url.secure = true;
        self.exchange(Box::new(wire), &url, request).await
    }

    /// Like [`Http::send`], but follows redirects. Only the server of `url` receives the
    /// `Authorization` header. Returns `None` after more than `redirects_max` redirects.
    ///
    /// # Errors
    /// The same as [`Http::send`], and if a redirect's location is not an HTTP URL.
    pub async fn follow(
        &self,
        url: &Url,
        request: &Request,
        redirects_max: usize,
    ) -> Result<Option<Response>, Failure> {
        let mut next = url.clone();
        for _ in 0..=redirects_max {
            let mut request = request.clone();
            if !next.same_origin(url) {
                request.headers.remove(AUTHORIZATION);
            }
            let response = self.send(&next, request).await?;
            match response.redirect()? {
                Some(target) => next = target,
                None => return Ok(Some(response)),
            }
        }
        Ok(None)
    }

    /// Opens a connection, with TLS for `https`, and through a proxy if there is one for the URL.
    ///
    /// # Errors
    /// When the server or the proxy does not answer in time, or its certificate is not trusted.
    pub async fn connect(&self, url: &Url) -> Result<Box<dyn Stream>, Failure> {
        let limit = self.timeouts.connect;
        let late = |_| Failure::temporary(url, &format!("no connection within {limit:?}"));
        let proxy = self.proxies.of(url)?;
        let mut stream = self
            .open(url, proxy.map_or(url, |proxy| &proxy.url))
            .await?;
        if !url.secure {
            return Ok(Box::new(stream));
        }
        if let Some(proxy) = proxy {
            let connected = timeout(limit, proxy.connect(&mut stream, url)).await;
            connected.map_err(late)??;
        }
        let name = ServerName::try_from(url.host.clone())
            .map_err(|error| Failure::permanent(url, &error))?;
        let stream = timeout(limit, self.tls.connect(name, stream));
        let stream = stream.await.map_err(late)?;
        let stream = stream.map_err(|error| match certificate_problem(&error, self.advice) {
            // A retry would see the same certificate, so the failure is permanent.
            Some(problem) => Failure::permanent(url, &problem),
            None => Failure::temporary(url, &error),
        })?;
        Ok(Box::new(stream))
    }

    /// Opens a TCP connection to `to`, which is either the server of `url` or its proxy.
    async fn open(&self, url: &Url, to: &Url) -> Result<TcpStream, Failure> {
        let limit = self.timeouts.connect;
        let failed = |reason: &dyn Display| {
            if url == to {
                Failure::temporary(url, reason)
            } else {
                let reason = format!("the proxy {} fails: {reason}", to.authority());
                Failure::temporary(url, &reason)
            }
        };
        let late = |_| failed(&format!("no connection within {limit:?}"));
        let deadline = Instant::now() + limit;
        let found = timeout_at(deadline, lookup_host((to.host.as_str(), to.port))).await;
        let found = found.map_err(late)?.map_err(|error| failed(&error))?;
        let addresses: Vec<SocketAddr> = found.collect();
        if url == to {
            self.blocked.check(url, &addresses)?;
        } else if let Ok(ip) = url.host.parse() {
            self.blocked.check(url, &[SocketAddr::new(ip, url.port)])?;
        }
        // Connect to the addresses that were checked, because a second lookup may find others.
        let stream = timeout_at(deadline, dial(&addresses[..])).await;
        stream.map_err(late)?.map_err(|error| failed(&error))
    }

    /// Sends a request on an open connection, and waits for the response headers.
    ///
    /// # Errors
    /// If the connection breaks, or the server times out or does not speak HTTP.
    pub async fn exchange(
        &self,
        stream: Box<dyn Stream>,
        url: &Url,
        request: Request,
    ) -> Result<Response, Failure> {
        let mut limits = http1::Builder::new();
        limits.max_buf_size(HEADERS_MAX);
        let link = Link::start(&limits, stream, &url.authority()).await;
        let link = link.map_err(|error| Failure::permanent(url, &error))?;
        let connection = Connection(link.task.clone());

        let mut message = hyper::Request::new(Full::new(request.body));
        *message.method_mut() = request.method;
        *message.headers_mut() = request.headers;
        // A proxy needs the absolute URL of a plain request. HTTPS goes through a tunnel instead.
        let configured = self.proxies.of(url)?;
        let proxy = if url.secure { None } else { configured };
        let target = match proxy {
            None => url.target.parse(),
            Some(_) => format!("http://{}{}", url.authority(), url.target).parse(),
        };
        *message.uri_mut() = target.map_err(|error| Failure::permanent(url, &error))?;
        let headers = message.headers_mut();
        if let Some(authorization) = proxy.and_then(Proxy::header) {
            headers.insert(PROXY_AUTHORIZATION, authorization);
        }
        headers.insert(USER_AGENT, HeaderValue::from_static("tepui"));
        headers.insert(CONNECTION, HeaderValue::from_static("close"));

        let limit = self.timeouts.response;
        let answer = timeout(limit, link.send(message)).await;
        let answer = answer
            .map_err(|_| Failure::temporary(url, &format!("no answer within {limit:?}")))?
            .map_err(|error| Failure::temporary(url, &describe(&error)))?;
        let (head, body) = answer.into_parts();
        Ok(Response {
            url: url.clone(),
            status: head.status,
            headers: head.headers,
            body,
            timeouts: self.timeouts,
            stall_time_left: self.timeouts.stall,
            received: 0,
            _connection: connection,
        })
    }
}

impl Response {
    /// The next part of the body, `None` at its end.
    ///
    /// # Errors
    /// When the transfer stalls or breaks off.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            // Count only the time spent in this function: the caller may wait for the disk between
            // two calls.
            let start = Instant::now();
            let frame = match timeout(self.stall_time_left, self.body.frame()).await {
                Ok(None) => return Ok(None),
                Ok(Some(Ok(frame))) => frame,
                Ok(Some(Err(error))) => {
                    return Err(Failure::temporary(&self.url, &describe(&error)));
                }
                Err(_) => {
                    let reason = format!("the transfer stalled for {:?}", self.timeouts.stall);
                    return Err(Failure::temporary(&self.url, &reason));
                }
            };
            self.stall_time_left = self.stall_time_left.saturating_sub(start.elapsed());
            // Skip frames without body data. They carry HTTP trailers, which this client does not
            // use.
            let Ok(data) = frame.into_data() else {
                continue;
            };
            self.received += data.len() as u64;
            if self.received >= self.timeouts.stall_bytes {
                self.received = 0;
                self.stall_time_left = self.timeouts.stall;
            }
            return Ok(Some(data));
        }
    }

    /// The whole body.
    ///
    /// # Errors
    /// When it has more than `length_max` bytes, and when the transfer stalls or breaks off.
    pub async fn read(&mut self, length_max: usize) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if bytes.len() + chunk.len() > length_max {
                let reason = format!("an answer has more than {length_max} bytes");
                return Err(Failure::permanent(&self.url, &reason));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    /// The URL that this response redirects to, if it is a redirect.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub fn redirect(&self) -> Result<Option<Url>, Failure> {
        if !self.status.is_redirection() {
            return Ok(None);
        }
        let Some(location) = self.headers.get(LOCATION) else {
            return Ok(None);
        };
        // Servers put file names into the location unescaped, in any encoding.
        let next = self.url.join(&escaped(location.as_bytes()));
        let wrong = |error| self.violation(&format!("its redirect is invalid: {error}"));
        next.map(Some).map_err(wrong)
    }

    /// The failure for an error status. It is temporary if the server is broken or overloaded.
    #[must_use]
    pub fn failure(&self, reason: &str) -> Failure {
        let seconds = self
            .header("retry-after")
            .and_then(|text| text.parse().ok());
        Failure {
            temporary: self.status.is_server_error() || matches!(self.status.as_u16(), 408 | 429),
            delay: seconds.map(Duration::from_secs),
            ..self.violation(reason)
        }
    }

    /// The failure for a response that violates the protocol. It is not retried.
    #[must_use]
    pub fn violation(&self, reason: &str) -> Failure {
        Failure::permanent(&self.url, reason)
    }

    /// The failure for a transfer that ended too early.
    #[must_use]
    pub fn interruption(&self, reason: &str) -> Failure {
        Failure::temporary(&self.url, reason)
    }

    /// The offset in the whole file at which the body starts. `None` if the range header is
    /// invalid.
    #[must_use]
    pub fn first_byte(&self) -> Option<u64> {
        if self.status != StatusCode::PARTIAL_CONTENT {
            return Some(0);
        }
        let range = self.header("content-range")?.strip_prefix("bytes ")?;
        range.split('-').next()?.parse().ok()
    }

    /// A header's value, if it is present and valid text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// Formats a hyper error together with its cause, such as "connection reset by peer", which hyper's
/// own message omits.
fn describe(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}
