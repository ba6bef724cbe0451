//! Opens the connections that a state machine requests.

use super::connection::{Conversation, Stream, converse, write};
use super::find::Target;
use super::framing::opening;
use super::links::Links;
use super::socket::TcpTimeouts;
use super::{FrameError, FrameReader, FrameRoom, Hello, Kind, Wire, refusal};
use crate::cli::security;
use crate::driver::Handle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;
use tepui_core::ids::Peer;
use tepui_core::machine::Machine;
use tepui_http::secure::{self, Expect, Protocol};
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
    /// The kind of the local node, which opens the connection.
    pub kind: Kind,
    /// The id by which the state machine refers to this connection.
    pub peer: Peer,
    /// Builds the input for an opened connection.
    pub connected: fn(Peer) -> M::Input,
    /// Builds the input for a connection that failed or was closed.
    pub disconnected: fn(Peer) -> M::Input,
    /// Builds the input for a received message.
    pub to_input: fn(Peer, In) -> M::Input,
    /// The memory budget for large incoming frames, which all connections share.
    pub room: FrameRoom,
}

/// Connects to the master at `address` and sends the preface and the hello.
///
/// # Errors
/// If the connection times out, or the peer cannot be verified as a master. Errors that the
/// operator must fix are logged.
pub async fn connect(address: &str, hello: impl Into<Hello>) -> io::Result<Wire> {
    let opened = open(address, hello.into()).await;
    opened.inspect_err(|error| {
        if error.kind() == io::ErrorKind::PermissionDenied {
            refusal::warn(address, &error.to_string());
        }
    })
}

async fn open(address: &str, mut hello: Hello) -> io::Result<Wire> {
    let kind = hello.kind;
    let timeout = match kind {
        Kind::Master(_) => MASTER_CONNECT_TIMEOUT,
        _ => CONNECT_TIMEOUT,
    };
    // The timeout does not cover the handshake, which takes longer when a master is busy.
    // `TcpTimeouts` detects a network failure during the handshake.
    let dial = || async move {
        let stream = tokio::time::timeout(timeout, tepui_http::dial(address)).await;
        let stream = stream.map_err(|_| io::ErrorKind::TimedOut)??;
        stream.set_nodelay(true)?;
        TcpTimeouts::of(kind).apply(&stream)?;
        Ok(stream)
    };
    let mut wire = secure::connect_by(dial, address, &Expect::Master, Protocol::Native).await?;
    if kind == Kind::Scheduler {
        hello.credential = secure::authorization(&wire).await?.unwrap_or_default();
    }
    write(&mut wire, &opening(hello)).await?;
    Ok(wire)
}

/// Connects to the current address of `target`.
async fn reach(target: &Target, kind: Kind) -> io::Result<Wire> {
    let found = target.find().await;
    connect(&found.inspect_err(|error| target.warn(error))?, kind).await
}

/// Both halves of a connected stream.
#[must_use]
pub fn halves(stream: Wire, room: FrameRoom) -> Stream {
    FrameReader::new(stream, room).of_master().split()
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
    tepui_spawn::spawn(async move {
        match reach(&target, kind).await {
            Err(error) => tracing::debug!(%target, %error, "cannot connect"),
            Ok(stream) => {
                if !node.input(connected(peer)).await {
                    return;
                }
                let to_input = |message| to_input(peer, message);
                // Remember whether this connection was opened without an identity. If the node gets
                // one later, it reconnects in order to authenticate.
                let is_nameless = !secure::is_on();
                let conversing = converse(halves(stream, room), requests, &node, to_input);
                let ended = tokio::select! {
                    ended = conversing => Some(ended),
                    () = security::identified(), if is_nameless => None,
                };
                match ended {
                    Some(Conversation::Broken(
                        error @ (FrameError::Refused(_) | FrameError::OldMaster),
                    )) => {
                        refusal::warn(&target.to_string(), &error.to_string());
                    }
                    Some(Conversation::Broken(error)) => {
                        tracing::debug!(%target, %error, "the connection is closed");
                    }
                    _ => {}
                }
            }
        }
        if links.ended(peer) {
            node.input(disconnected(peer)).await;
        }
    })
}
