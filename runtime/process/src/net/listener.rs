//! Accepts connections, and detects whether each one uses Tepui's own protocol or HTTP.

use super::framing::{FrameError, HELLO_TIMEOUT, PREFACE, PREFACE_NAME_BYTES};
use super::socket::TcpTimeouts;
use super::{FrameReader, FrameRoom, Hello, Kind, Wire};
use socket2::{Domain, Socket, Type};
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tepui_core::ids::Peer;
use tepui_core::wire;
use tepui_http::secure::{self, Protocol};
use tokio::net::{TcpListener, TcpStream};

/// How long a listener pauses before it accepts connections again, after the host was unable to
/// open any more.
pub const EXHAUSTED_PAUSE: Duration = Duration::from_millis(100);

/// What a node without TLS logs when it connects to a secure cluster.
const PLAIN_REFUSED: &str = "this cluster is secure, and the connection has no TLS. A host gets \
    its identity from 'tepui join' or --join_token, and its programs find it with --security_dir. \
    A scheduler may use a token, with --token_file";

/// An accepted connection.
#[derive(Debug)]
pub enum Incoming {
    /// A connection in Tepui's native protocol, with the hello that it has sent. The reader's
    /// `arrival()` returns the connection's addresses and TLS state.
    Native(Hello, FrameReader<Wire>),
    /// A node that is older than the previous release. Refuse it.
    TooOld(Kind, FrameReader<Wire>),
    /// Any other connection, which is treated as HTTP.
    Http(Wire),
}

/// A server cannot listen on its address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {error}; {}", listen_hint(.error))]
pub struct ListenError {
    /// The address that was requested.
    pub address: SocketAddr,
    /// The error of the operating system.
    pub error: io::Error,
}

fn listen_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another process listens there; choose another port with --port"
        }
        io::ErrorKind::PermissionDenied => {
            "ports below 1024 need root; choose another port with --port"
        }
        io::ErrorKind::AddrNotAvailable => {
            "this host does not have that address; choose another with --ip"
        }
        _ => "choose another address with --ip and --port",
    }
}

/// Listens on `ip:port`, for the current runtime.
///
/// The backlog is large, because all agents reconnect at once after a failover.
///
/// # Errors
/// If the address cannot be bound.
pub fn listen(ip: IpAddr, port: u16) -> Result<TcpListener, ListenError> {
    let address = SocketAddr::new(ip, port);
    let listener = for_many_clients(address).and_then(TcpListener::from_std);
    listener.map_err(|error| ListenError { address, error })
}

/// Listens on `address`, with a queue for thousands of clients that connect at the same moment.
///
/// # Errors
/// When the port is taken, or the host does not have the address.
pub fn for_many_clients(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    /// The maximum number of connections that wait to be accepted. The kernel caps it at
    /// `net.core.somaxconn`.
    const BACKLOG: i32 = 16_384;
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Assigns IDs to incoming connections.
#[derive(Clone, Debug, Default)]
pub struct InboundNames(Arc<AtomicU64>);

impl InboundNames {
    /// Returns an ID for an inbound connection that was never used before in this process.
    #[must_use]
    pub fn next(&self) -> Peer {
        Peer::Inbound(self.0.fetch_add(1, Ordering::Relaxed) + 1)
    }
}

/// Accepts connections forever; `serve` gets each of them in a tokio task of its own. Frames on
/// native connections share `room`.
pub async fn accept<F, S>(listener: TcpListener, room: FrameRoom, serve: F)
where
    F: Fn(Incoming) -> S + Clone + Send + 'static,
    S: Future<Output = ()> + Send,
{
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let serve = serve.clone();
                let room = room.clone();
                tepui_spawn::spawn(async move {
                    match introduce(stream, room).await {
                        Ok(incoming) => serve(incoming).await,
                        Err(error) => tracing::debug!(%from, %error, "refused a connection"),
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                tokio::time::sleep(EXHAUSTED_PAUSE).await;
            }
        }
    }
}

async fn introduce(stream: TcpStream, room: FrameRoom) -> Result<Incoming, FrameError> {
    stream.set_nodelay(true)?;
    let mut wire = Wire::from(stream);
    let protocol = match opening(wire.tcp(), HELLO_TIMEOUT).await? {
        Opening::Ours => Protocol::Native,
        Opening::Other => {
            wire = secure::accept(wire).await?;
            wire.protocol().unwrap_or(Protocol::Http)
        }
        // A connection that sends nothing counts as HTTP: native peers send their preface at once,
        // but HTTP clients may keep an unused connection open.
        Opening::Nothing => Protocol::Http,
    };
    if protocol == Protocol::Http {
        TcpTimeouts::HTTP.apply(wire.tcp())?;
        return Ok(Incoming::Http(wire));
    }
    let mut reader = FrameReader::new(wire, room);
    if !reader.arrival().is_tls && secure::context().is_some_and(|own| !own.allows_plain()) {
        reader.refuse(PLAIN_REFUSED).await;
        return Err(FrameError::Refused(PLAIN_REFUSED.into()));
    }
    let hello = match reader.hello().await {
        Ok(hello) if reader.version() >= wire::PREVIOUS => hello,
        Ok(Hello { kind, .. }) | Err(FrameError::Version1(kind)) => {
            return Ok(Incoming::TooOld(kind, reader));
        }
        Err(error) => return Err(error),
    };
    TcpTimeouts::of(hello.kind).apply(reader.stream().tcp())?;
    Ok(Incoming::Native(hello, reader))
}

/// What a client sent first on a new connection: nothing, the preface of Tepui's native protocol,
/// or something else.
#[derive(Debug, PartialEq, Eq)]
enum Opening {
    Nothing,
    Ours,
    Other,
}

/// Waits at most `limit` for the first byte, and as long again for the rest of a preface. With a
/// single deadline, a request that arrives just before it would be mistaken for a truncated
/// preface.
async fn opening(stream: &TcpStream, limit: Duration) -> Result<Opening, FrameError> {
    match tokio::time::timeout(limit, stream.peek(&mut [0])).await {
        Ok(first) => first?,
        Err(_) => return Ok(Opening::Nothing),
    };
    let ours = tokio::time::timeout(limit, is_ours(stream)).await;
    Ok(match ours.map_err(|_| FrameError::Silent)?? {
        true => Opening::Ours,
        false => Opening::Other,
    })
}

/// Whether the client speaks Tepui's own protocol, judging by the first bytes that it sends. These
/// bytes are not removed from the stream.
async fn is_ours(stream: &TcpStream) -> Result<bool, FrameError> {
    let mut seen = [0; PREFACE_NAME_BYTES];
    loop {
        let count = stream.peek(&mut seen).await?;
        if count == 0 {
            return Err(FrameError::Cut);
        }
        if seen[..count] != PREFACE[..count] {
            return Ok(false);
        }
        if count == PREFACE_NAME_BYTES {
            return Ok(true);
        }
        // Another peek at the same bytes would return at once, so wait a moment.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::task::Poll;

    const TIMEOUT: Duration = Duration::from_millis(5);

    async fn pair() -> (std::net::TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn a_request_that_arrives_at_the_deadline_is_served() {
        let (mut client, server) = pair().await;
        let mut opened = Box::pin(opening(&server, TIMEOUT));
        let mut look =
            async || std::future::poll_fn(|at| Poll::Ready(opened.as_mut().poll(at))).await;
        let mut seen = look().await;
        if seen.is_pending() {
            tokio::time::sleep(TIMEOUT).await;
            seen = look().await;
        }
        client.write_all(b"GET / HTTP/1.1\r\n").unwrap();
        server.peek(&mut [0]).await.unwrap();
        let opened = match seen {
            Poll::Ready(opened) => opened,
            Poll::Pending => opened.await,
        };
        assert_ne!(opened.unwrap(), Opening::Ours);
    }

    #[tokio::test]
    async fn a_cut_preface_is_refused() {
        let (mut client, server) = pair().await;
        client.write_all(&PREFACE[..2]).unwrap();
        server.peek(&mut [0]).await.unwrap();
        let opened = opening(&server, TIMEOUT).await;
        assert!(matches!(opened, Err(FrameError::Silent)), "{opened:?}");
    }
}
