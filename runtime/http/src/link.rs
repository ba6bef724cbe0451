//! Opens connections and speaks HTTP/1 on them, for all clients.

use crate::dial::dial;
use crate::secure::{self, Expect, Wire};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::error::Error;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// How long a connection within another network namespace may take to open.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(10);

/// An open connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects directly to `host:port`, never through a proxy. `network` is the network namespace to
/// connect from, or `None` for this process' own. If `network` is set, the host must be an IP
/// address.
///
/// # Errors
/// If there is no answer, or this process may not enter the namespace.
pub async fn connect(network: Option<&Path>, address: &str) -> io::Result<TcpStream> {
    let Some(network) = network.map(Path::to_owned) else {
        return dial(address).await;
    };
    let address: SocketAddr = address.parse().map_err(io::Error::other)?;
    let open = move || {
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(File::open(network)?.as_fd(), kind)?;
        match address {
            SocketAddr::V4(_) => TcpSocket::new_v4(),
            SocketAddr::V6(_) => TcpSocket::new_v6(),
        }
    };
    // Open the socket on a temporary thread, because the runtime's threads must not change their
    // network namespace. The socket stays in the namespace in which it was opened.
    let (sender, socket) = oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send(open()))?;
    let socket = socket.await.map_err(io::Error::other)??;
    let stream = tokio::time::timeout(NAMESPACE_TIMEOUT, socket.connect(address)).await;
    stream.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "connection timed out"))?
}

/// The `Authorization` for the server of `wire`. Getting it may take a request to a master. In that
/// case `wire` is flushed first, so that the server's handshake does not wait for it.
async fn authorization_of(wire: &mut Wire) -> io::Result<Option<String>> {
    let server = wire.server().cloned();
    let mut authorizing = pin!(secure::authorization_for(server.as_ref()));
    tokio::select! {
        biased;
        authorization = &mut authorizing => return authorization,
        flushed = wire.flush() => flushed?,
    }
    authorizing.await
}

/// An HTTP connection to a server, without timeouts. The connection closes once both this value and
/// its last response have been dropped.
pub struct Link {
    host: HeaderValue,
    /// The `Authorization` header that this process sends to this server.
    authorization: Option<HeaderValue>,
    /// Whether a secure process has fallen back to a plain connection.
    is_fallback: bool,
    sender: SendRequest<UnsyncBoxBody<Bytes, io::Error>>,
    pub(crate) task: AbortHandle,
}

impl Link {
    /// Connects to a server in the cluster, as [`secure::connect`] does. No request is sent yet.
    ///
    /// # Errors
    /// If the server cannot be reached, or is not what the caller expects.
    pub async fn open(expect: &Expect, address: &str) -> io::Result<Link> {
        // hyper flushes the connection as soon as it starts, even if there is no request yet.
        Link::over(secure::connect_unflushed(address, expect).await?, address).await
    }

    /// Uses a connection to the server at `address`. Every request inside the cluster starts here.
    ///
    /// # Errors
    /// If `address` is not valid in a header, or the process' credentials fail.
    pub async fn over(mut wire: Wire, address: &str) -> io::Result<Link> {
        // Disable Nagle's algorithm, so that keystrokes are sent at once. If this fails, the link
        // is only slower.
        let _ = wire.tcp().set_nodelay(true);
        let authorization = authorization_of(&mut wire).await?;
        let authorization = authorization.map(HeaderValue::try_from);
        let mut authorization = authorization.transpose().map_err(io::Error::other)?;
        authorization
            .iter_mut()
            .for_each(|value| value.set_sensitive(true));
        let is_fallback = wire.server().is_none() && secure::is_on();
        let link = Link::start(&Builder::new(), Box::new(wire), address).await?;
        Ok(Link {
            authorization,
            is_fallback,
            ..link
        })
    }

    pub(crate) async fn start(
        limits: &Builder,
        stream: Box<dyn Stream>,
        host: &str,
    ) -> io::Result<Link> {
        let host = HeaderValue::from_str(host).map_err(io::Error::other)?;
        let shaken = limits.handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(io::Error::other)?;
        // The task's result can be ignored: any error is also reported to the code that reads the
        // response.
        let task = tepui_spawn::spawn(connection).abort_handle();
        Ok(Link {
            host,
            authorization: None,
            is_fallback: false,
            sender,
            task,
        })
    }

    /// The `Authorization` for `USER:PASSWORD`. `None` if this process sends a token instead.
    #[must_use]
    pub fn basic_login(&self, login: &str) -> Option<HeaderValue> {
        if self.authorization.is_some() {
            return None;
        }
        HeaderValue::try_from(format!("Basic {}", STANDARD.encode(login))).ok()
    }

    /// Sends the request, and waits for the head of the response. `Host` and `Authorization` are
    /// added if the request has none.
    ///
    /// # Errors
    /// If the connection breaks, the request's body fails, or the response is not valid HTTP.
    pub async fn send<B>(mut self, request: Request<B>) -> hyper::Result<Response<Incoming>>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Error + Send + Sync + 'static,
    {
        self.send_and_keep(request).await
    }

    /// Waits until the previous response has been read. Returns false if the connection is closed.
    pub async fn is_ready(&mut self) -> bool {
        self.sender.ready().await.is_ok()
    }

    /// Like [`Link::send`], but keeps the link. Another request may follow once the link [is
    /// ready](Link::is_ready).
    ///
    /// # Errors
    /// The same as [`Link::send`].
    pub async fn send_and_keep<B>(
        &mut self,
        mut request: Request<B>,
    ) -> hyper::Result<Response<Incoming>>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Error + Send + Sync + 'static,
    {
        let headers = request.headers_mut();
        headers.entry(HOST).or_insert(self.host.clone());
        if let Some(authorization) = self.authorization.clone() {
            headers.entry(AUTHORIZATION).or_insert(authorization);
        }
        // An attacker on the network can force a fallback to plain HTTP, so never send a token
        // then.
        let is_token = |value: &HeaderValue| value.as_bytes().starts_with(b"Bearer ");
        if self.is_fallback && headers.get(AUTHORIZATION).is_some_and(is_token) {
            headers.remove(AUTHORIZATION);
        }
        let request = request.map(|body| body.map_err(io::Error::other).boxed_unsync());
        self.sender.send_request(request).await
    }
}
