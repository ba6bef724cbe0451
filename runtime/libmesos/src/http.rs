//! Calls and event streams, which work the same way in the scheduler API and the executor API.

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_http::Link;
use tepui_http::secure::{Context, Expect};
use tepui_mesos_notation::recordio;
use tepui_mesos_v1::protobuf;
use tepui_mesos_v1::reflect::Message;

/// How long a server may take to answer a call. This equals Mesos' ZooKeeper session timeout.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size in bytes of an event, and (in the next constant) of the response to a call.
const EVENT_BYTES_MAX: usize = 256 << 20;
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The maximum number of characters shown from the server's response to a refused request.
const REFUSAL_CHARACTERS_MAX: usize = 1_000;

/// How long the client keeps an idle connection for reuse. Servers close idle connections after 30
/// s, so a longer time would risk sending a request just as the server closes the connection.
pub const IDLE: Duration = Duration::from_secs(2);

/// Fails with `TimedOut` if the server takes longer than `limit`.
pub async fn within<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "it does not answer");
    tokio::time::timeout(limit, work).await.map_err(late)?
}

/// A server's API endpoint, and the settings that all requests to it share.
#[derive(Clone)]
pub struct Endpoint {
    pub address: String,
    pub path: &'static str,
    pub tls: Option<Arc<Context>>,
    pub headers: HeaderMap,
}

/// Sends requests one at a time, reusing the connection while it stays open.
pub struct Client {
    pub endpoint: Endpoint,
    link: Option<Link>,
}

impl Client {
    pub fn new(endpoint: Endpoint) -> Client {
        Client {
            endpoint,
            link: None,
        }
    }

    /// Posts a call, and returns the response before its body is read.
    pub async fn open(&mut self, call: Bytes) -> io::Result<Response<Incoming>> {
        let mut headers = self.endpoint.headers.clone();
        for name in [CONTENT_TYPE, ACCEPT] {
            headers.insert(name, HeaderValue::from_static("application/x-protobuf"));
        }
        self.send(Method::POST, self.endpoint.path, headers, call)
            .await
    }

    /// Posts a call, and repeats it while the server is busy. Returns a refusal's status and text.
    pub async fn call(&mut self, call: Vec<u8>) -> io::Result<Result<(), (StatusCode, String)>> {
        let call = Bytes::from(call);
        let calling = async {
            loop {
                let response = self.open(call.clone()).await?;
                let status = response.status();
                let text = text(response).await?;
                match status.as_u16() {
                    200..300 => return Ok(Ok(())),
                    429 | 503 => tokio::time::sleep(Duration::from_millis(50)).await,
                    _ => return Ok(Err((status, text))),
                }
            }
        };
        within(ANSWER_TIMEOUT, calling).await
    }

    /// Checks that the server answers at all.
    pub async fn probe(&mut self, limit: Duration) -> io::Result<()> {
        let asking = async {
            let sent = self.send(Method::GET, "/health", HeaderMap::new(), Bytes::new());
            text(sent.await?).await.map(drop)
        };
        within(limit, asking).await
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> io::Result<Response<Incoming>> {
        let address = &self.endpoint.address;
        let mut kept = self.link.take();
        if let Some(link) = &mut kept
            && !link.is_ready().await
        {
            kept = None;
        }
        let mut link = match (kept, &self.endpoint.tls) {
            (Some(link), _) => link,
            (None, Some(tls)) => {
                Link::over(tls.connect(address, &Expect::Master).await?, address).await?
            }
            (None, None) => Link::open(&Expect::Master, address).await?,
        };
        let request = Request::builder().method(method).uri(path);
        let mut request = request.body(Full::new(body)).map_err(io::Error::other)?;
        request.headers_mut().extend(headers);
        let response = link
            .send_and_keep(request)
            .await
            .map_err(io::Error::other)?;
        self.link = Some(link);
        Ok(response)
    }
}

/// Reads a response's body and returns it as text, trimmed and cut to a maximum length.
pub async fn text(response: Response<Incoming>) -> io::Result<String> {
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
    let body = body.await.map_err(io::Error::other)?.to_bytes();
    let text = String::from_utf8_lossy(&body);
    Ok(text.trim().chars().take(REFUSAL_CHARACTERS_MAX).collect())
}

/// The events of a subscription, which ends when this is dropped.
pub struct Events {
    body: Incoming,
    decoder: recordio::Decoder,
    records: VecDeque<Vec<u8>>,
}

impl Events {
    pub fn new(response: Response<Incoming>) -> Events {
        Events {
            body: response.into_body(),
            decoder: recordio::Decoder::new(EVENT_BYTES_MAX),
            records: VecDeque::new(),
        }
    }

    /// Waits for the next event on the stream. Returns an error if the stream closes. The future is
    /// safe to cancel: no event is lost.
    pub async fn next<M: Message>(&mut self) -> io::Result<M> {
        loop {
            if let Some(record) = self.records.pop_front() {
                return protobuf::decode(&record).map_err(io::Error::other);
            }
            let Some(Ok(frame)) = self.body.frame().await else {
                return Err(io::Error::other("the connection has ended"));
            };
            let piece = frame.into_data().unwrap_or_default();
            self.records = self
                .decoder
                .decode(&piece)
                .map_err(io::Error::other)?
                .into();
        }
    }
}
