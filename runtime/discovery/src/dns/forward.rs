//! Passes queries for other domains to the configured resolvers.
//!
//! They are asked in the operator's order, because the first may have names that the others lack.
//! One that has stopped answering is asked last, until it answers again.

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
use tokio::time::{Instant, timeout};

/// The time for one resolver. Clients usually wait five seconds in all.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A resolver is silent if it answers no query at all for this long after it was asked.
const SILENCE: Duration = Duration::from_millis(500);

pub struct Resolver {
    address: SocketAddr,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    /// How many answers it has sent.
    answers: u64,
    /// Set while it is silent: when to test again whether it is back.
    next_probe: Option<Instant>,
}

/// Returns the first answer that is no failure, or else the last failure. `message` is the encoded
/// `query`.
pub async fn forward(
    resolvers: &[Arc<Resolver>],
    query: &Query,
    message: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let (silent, alive): (Vec<_>, Vec<_>) = resolvers
        .iter()
        .partition(|resolver| resolver.health.lock().next_probe.is_some());
    for resolver in silent.iter().copied().filter(|one| one.begin_probe()) {
        // No client waits for a probe. Each resolver has at most one at a time.
        let (resolver, query, message) = (Arc::clone(resolver), query.clone(), message.to_vec());
        tokio::spawn(async move { resolver.ask(&query, &message, transport).await });
    }
    let mut failure = None;
    for resolver in alive.into_iter().chain(silent) {
        match resolver.ask(query, message, transport).await {
            // RFC 1034, 5.3.3: a failure concerns the server, not the name.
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

    /// Whether a probe is due. If so, the caller must send it.
    fn begin_probe(&self) -> bool {
        let now = Instant::now();
        let mut health = self.health.lock();
        let due = health.next_probe.as_mut().filter(|due| **due <= now);
        due.map(|due| *due = now + TIMEOUT).is_some()
    }

    /// Sends a query, and notes whether this resolver is silent.
    async fn ask(&self, query: &Query, message: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let answers = self.health.lock().answers;
        let mut exchange = pin!(timeout(TIMEOUT, self.exchange(query, message, transport)));
        let response = match timeout(SILENCE, &mut exchange).await {
            Ok(response) => response,
            Err(_) => {
                self.mark_silent(answers);
                exchange.await
            }
        };
        let response = response.ok()??;
        let mut health = self.health.lock();
        health.answers += 1;
        health.next_probe = None;
        Some(response)
    }

    /// `answers` is their number before the query that is still unanswered.
    fn mark_silent(&self, answers: u64) {
        let mut health = self.health.lock();
        // If other queries were answered meanwhile, only this name is slow.
        if health.answers == answers {
            health.next_probe.get_or_insert(Instant::now() + TIMEOUT);
        }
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

/// Over TCP, each message is preceded by its length.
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
