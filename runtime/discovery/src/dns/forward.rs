//! Forwards queries for other domains to the configured resolvers.
//!
//! Resolvers are tried in the operator's order, because the first may have names that the others
//! lack. An unresponsive resolver is tried last, until it responds again.

use super::wire::{Query, Transport, is_failure};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

/// The timeout for one resolver. Clients usually wait five seconds in total.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A resolver that answers no query for this long is sent a probe. It counts as unresponsive if the
/// probe also gets no answer for this long.
const SILENCE: Duration = Duration::from_millis(500);
/// A query for the root's name servers, without recursion. A resolver answers or refuses it without
/// waiting for another server.
const PROBE: [u8; 17] = [0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];

pub struct Resolver {
    address: SocketAddr,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    /// How many answers the resolver has sent.
    answers: u64,
    is_probed: bool,
    is_silent: bool,
}

/// Returns the first successful answer, or else the last failure. `message` is the encoded `query`.
pub async fn forward(
    resolvers: &[Arc<Resolver>],
    query: &Query,
    message: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let (silent, alive): (Vec<_>, Vec<_>) = resolvers
        .iter()
        .partition(|resolver| resolver.health.lock().is_silent);
    let mut failure = None;
    for resolver in alive.into_iter().chain(silent) {
        // Send a probe before marking the resolver as unresponsive: perhaps only this name is slow,
        // or one datagram was lost. Skipping a working resolver would hide the names that only it
        // can resolve.
        let suspect = |health: &mut Health| {
            if !std::mem::replace(&mut health.is_probed, true) {
                tepui_spawn::spawn(Arc::clone(resolver).probe(health.answers));
            }
        };
        match resolver.ask(query, message, transport, suspect).await {
            // Try the next resolver after a failure response, because it means that this server has
            // a problem, and says nothing about the name (RFC 1034, 5.3.3).
            Some(response) if is_failure(&response) => failure = Some(response),
            Some(response) => return Some(response),
            None => {}
        }
    }
    failure
}

impl Resolver {
    pub fn new(address: SocketAddr) -> Arc<Resolver> {
        let health = Mutex::default();
        Arc::new(Resolver { address, health })
    }

    /// Sends probes until the resolver responds to any query, that is, until its count of answers
    /// exceeds `answers`.
    async fn probe(self: Arc<Resolver>, answers: u64) {
        let query = Query::parse(&PROBE).expect("the probe is a valid query");
        while self.health.lock().answers == answers {
            let next = sleep(TIMEOUT);
            let demote = |health: &mut Health| health.is_silent = true;
            let response = self.ask(&query, &PROBE, Transport::Udp, demote).await;
            // A probe to a closed port fails immediately, so wait before sending the next one.
            if response.is_none() {
                next.await;
            }
        }
        self.health.lock().is_probed = false;
    }

    /// Sends a query. Calls `on_silence` if no query at all is answered within [`SILENCE`].
    async fn ask(
        &self,
        query: &Query,
        message: &[u8],
        transport: Transport,
        on_silence: impl FnOnce(&mut Health),
    ) -> Option<Vec<u8>> {
        let answers = self.health.lock().answers;
        let mut exchange = pin!(timeout(TIMEOUT, self.exchange(query, message, transport)));
        let response = match timeout(SILENCE, &mut exchange).await {
            Ok(response) => response,
            Err(_) => {
                {
                    let mut health = self.health.lock();
                    if health.answers == answers {
                        on_silence(&mut health);
                    }
                }
                exchange.await
            }
        };
        let response = response.ok()??;
        let mut health = self.health.lock();
        health.answers += 1;
        health.is_silent = false;
        Some(response)
    }

    async fn exchange(
        &self,
        query: &Query,
        message: &[u8],
        transport: Transport,
    ) -> Option<Vec<u8>> {
        // A random id and a port of its own make it hard to forge an answer.
        let id: [u8; 2] = generate(&SystemRandom::new()).ok()?.expose();
        let sent = [&id, &message[2..]].concat();
        let is_answer = |bytes: &[u8]| bytes.starts_with(&id) && query.is_answered_by(bytes);
        let response = match transport {
            Transport::Udp => over_udp(self.address, &sent, is_answer).await,
            Transport::Tcp => over_tcp(self.address, &sent).await,
        };
        let mut response = response.ok().filter(|response| is_answer(response))?;
        response[..2].copy_from_slice(&message[..2]);
        Some(response)
    }
}

async fn over_tcp(resolver: SocketAddr, message: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    write_message(&mut stream, message).await?;
    read_message(&mut stream).await
}

async fn over_udp(
    resolver: SocketAddr,
    message: &[u8],
    is_answer: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    let socket = match resolver {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
    };
    socket.connect(resolver).await?;
    socket.send(message).await?;
    let mut buffer = Vec::with_capacity(usize::from(u16::MAX));
    while !is_answer(&buffer) {
        buffer.clear();
        socket.recv_buf(&mut buffer).await?;
    }
    Ok(buffer)
}

/// Reads one DNS message from a TCP stream, where each message is preceded by its length in two
/// bytes.
pub async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), message].concat())
        .await
}
