//! Passes queries for other domains to the configured resolvers.

use super::wire::{Query, Transport};
use ring::rand::{SystemRandom, generate};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// The time for one resolver. Clients usually wait five seconds in all.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the answer of the first resolver that sends one. `message` is the encoded `query`.
pub async fn forward(
    resolvers: &[SocketAddr],
    query: &Query,
    message: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    // A random id and a port of its own make it hard to forge an answer.
    let id: [u8; 2] = generate(&SystemRandom::new()).ok()?.expose();
    let sent = [&id, &message[2..]].concat();
    let is_answer = |response: &[u8]| response.starts_with(&id) && query.is_answered_by(response);
    for resolver in resolvers {
        let exchange = async {
            match transport {
                Transport::Udp => over_udp(*resolver, &sent, is_answer).await,
                Transport::Tcp => {
                    let mut stream = TcpStream::connect(resolver).await?;
                    write_message(&mut stream, &sent).await?;
                    read_message(&mut stream).await
                }
            }
        };
        if let Ok(Ok(mut response)) = timeout(TIMEOUT, exchange).await
            && is_answer(&response)
        {
            response[..2].copy_from_slice(&message[..2]);
            return Some(response);
        }
    }
    None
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
