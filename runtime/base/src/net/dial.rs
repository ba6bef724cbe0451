//! Opens the connections that a state machine requests.

use super::connection::{Conversation, Stream, converse};
use super::find::Target;
use super::framing::opening;
use super::links::Links;
use super::socket::Patience;
use super::{FrameReader, FrameRoom, Hello, Kind};
use crate::driver::Handle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;
use tepui_core::ids::Peer;
use tepui_core::machine::Machine;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// How long the peer may take to accept a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long another master may take to accept a connection. The kernel would repeat a lost
/// connection request only after one second, then after two and four. A new attempt connects sooner
/// when the network works again.
const MASTER_CONNECT_TIMEOUT: Duration = Duration::from_millis(750);

/// A connection to open, and the inputs that report on it to the state machine.
#[derive(Clone, Debug)]
pub struct Call<M: Machine, In> {
    /// The kind of node that this side is.
    pub kind: Kind,
    /// The state machine's name for the connection.
    pub peer: Peer,
    /// Makes the input for an opened connection.
    pub connected: fn(Peer) -> M::Input,
    /// Makes the input for a connection that failed or has ended.
    pub disconnected: fn(Peer) -> M::Input,
    /// Makes the input for a received message.
    pub to_input: fn(Peer, In) -> M::Input,
    /// The memory for long frames that arrive, which all connections share.
    pub room: FrameRoom,
}

/// Connects to `address` and sends the preface and the hello.
///
/// # Errors
/// When the connection cannot be opened in time.
pub async fn connect(address: &str, hello: impl Into<Hello>) -> io::Result<TcpStream> {
    let hello = hello.into();
    let timeout = match hello.kind {
        Kind::Master(_) => MASTER_CONNECT_TIMEOUT,
        _ => CONNECT_TIMEOUT,
    };
    let mut stream = match tokio::time::timeout(timeout, tepui_http::dial(address)).await {
        Ok(stream) => stream?,
        Err(_) => return Err(io::ErrorKind::TimedOut.into()),
    };
    stream.set_nodelay(true)?;
    Patience::of(hello.kind).apply(&stream)?;
    stream.write_all(&opening(hello)).await?;
    Ok(stream)
}

/// Connects to the current address of `target`.
async fn reach(target: &Target, kind: Kind) -> io::Result<TcpStream> {
    let found = target.find().await;
    connect(&found.inspect_err(|error| target.warn(error))?, kind).await
}

/// Both halves of a connected stream.
#[must_use]
pub fn halves(stream: TcpStream, room: FrameRoom) -> Stream {
    FrameReader::new(stream, room).split()
}

/// Opens a connection for a state machine, and serves it in a tokio task of its own. That task ends
/// once everything that was sent is written.
pub fn dial<M, In, Out>(
    target: Target,
    call: Call<M, In>,
    links: &Links<Out>,
    node: Handle<M>,
) -> JoinHandle<()>
where
    M: Machine + 'static,
    M::Input: Send,
    In: DeserializeOwned + Send + 'static,
    Out: Serialize + Send + 'static,
{
    let Call {
        kind,
        peer,
        connected,
        disconnected,
        to_input,
        room,
    } = call;
    let links = links.clone();
    let requests = links.open(peer);
    tokio::spawn(async move {
        match reach(&target, kind).await {
            Err(error) => tracing::debug!(%target, %error, "cannot connect"),
            Ok(stream) => {
                if !node.input(connected(peer)).await {
                    return;
                }
                let to_input = |message| to_input(peer, message);
                let ended = converse(halves(stream, room), requests, &node, to_input).await;
                if let Conversation::Broken(error) = ended {
                    tracing::debug!(%target, %error, "the connection is over");
                }
            }
        }
        if links.ended(peer) {
            node.input(disconnected(peer)).await;
        }
    })
}
