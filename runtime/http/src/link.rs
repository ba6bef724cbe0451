//! Opens connections and speaks HTTP/1 on them, for all clients.

use crate::dial::dial;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// How long a connection within another network namespace may take to open.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(10);

/// An open connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects directly to `host:port`, never through a proxy. `network` is the network namespace of
/// the address, unless it is this process' own; then the host must be an IP address.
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
    // A socket stays in the namespace of the thread that opened it. No thread of the runtime may
    // change its namespace.
    let (sender, socket) = oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send(open()))?;
    let socket = socket.await.map_err(io::Error::other)??;
    let stream = tokio::time::timeout(NAMESPACE_TIMEOUT, socket.connect(address)).await;
    stream.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "connection timed out"))?
}

/// A connection for one request. It has no time limits, and ends when the response is dropped.
pub struct Link {
    host: HeaderValue,
    sender: SendRequest<UnsyncBoxBody<Bytes, Infallible>>,
    pub(crate) task: AbortHandle,
}

impl Link {
    /// Connects to a server in the cluster, as [`connect`] does. Nothing is sent yet.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub async fn open(network: Option<&Path>, address: &str) -> io::Result<Link> {
        Link::over(connect(network, address).await?, address).await
    }

    /// Uses a connection to the server at `address`. Every request inside the cluster starts here.
    ///
    /// # Errors
    /// If `address` is not valid in a header.
    pub async fn over(stream: TcpStream, address: &str) -> io::Result<Link> {
        // Typed characters must not wait for more of them. If this fails, the link is only slower.
        let _ = stream.set_nodelay(true);
        Link::start(&Builder::new(), Box::new(stream), address).await
    }

    pub(crate) async fn start(
        limits: &Builder,
        stream: Box<dyn Stream>,
        host: &str,
    ) -> io::Result<Link> {
        let host = HeaderValue::from_str(host).map_err(io::Error::other)?;
        let shaken = limits.handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(io::Error::other)?;
        // The task's error also reaches the reader of the response.
        let task = tokio::spawn(connection).abort_handle();
        Ok(Link { host, sender, task })
    }

    /// Sends the request, with a `Host` if it has none, and waits for the head of the response.
    ///
    /// # Errors
    /// If the connection breaks, or the server speaks no HTTP.
    pub async fn send<B>(mut self, mut request: Request<B>) -> hyper::Result<Response<Incoming>>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        request.headers_mut().entry(HOST).or_insert(self.host);
        self.sender.send_request(request.map(B::boxed_unsync)).await
    }
}
