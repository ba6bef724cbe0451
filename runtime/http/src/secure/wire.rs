//! A connection inside the cluster, with or without TLS.

use super::socket::{Sending, Socket};
use super::{Arrival, Name, Peer, Protocol};
use rustls::HandshakeKind;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A plain or an encrypted connection. TLS buffers what is written, so writers must flush.
pub struct Wire {
    pub(super) stream: Stream,
    pub(super) arrival: Arrival,
    server: Option<Name>,
}

pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<Socket>>),
}

impl From<TcpStream> for Wire {
    fn from(tcp: TcpStream) -> Wire {
        // A placeholder for an address that cannot be read, which happens only if the connection is
        // already closed.
        let unknown = SocketAddr::from(([0; 4], 0));
        let arrival = Arrival {
            from: tcp.peer_addr().unwrap_or(unknown),
            to: tcp.local_addr().unwrap_or(unknown),
            is_tls: false,
            peer: None,
            findings: Arc::default(),
        };
        Wire {
            stream: Stream::Plain(tcp),
            arrival,
            server: None,
        }
    }
}

impl Wire {
    /// Wraps a connection after its TLS handshake. The addresses are taken from `plain`.
    pub(super) fn encrypted(
        tls: TlsStream<Socket>,
        plain: &Arrival,
        client: Option<Peer>,
        server: Option<Name>,
    ) -> Wire {
        let arrival = Arrival {
            is_tls: true,
            peer: client,
            ..plain.clone()
        };
        Wire {
            stream: Stream::Tls(Box::new(tls)),
            arrival,
            server,
        }
    }

    /// The addresses and the TLS state of an accepted connection.
    #[must_use]
    pub fn arrival(&self) -> &Arrival {
        &self.arrival
    }

    /// The server's verified name, if this process is the client and uses TLS.
    #[must_use]
    pub fn server(&self) -> Option<&Name> {
        self.server.as_ref()
    }

    /// The protocol that the client chose in the handshake. `None` for a plain connection.
    #[must_use]
    pub fn protocol(&self) -> Option<Protocol> {
        let Stream::Tls(tls) = &self.stream else {
            return None;
        };
        let is_native = tls.get_ref().1.alpn_protocol() == Some(Protocol::Native.name());
        Some(if is_native {
            Protocol::Native
        } else {
            Protocol::Http
        })
    }

    /// Whether the TLS handshake has resumed an earlier session.
    #[must_use]
    pub fn is_resumed(&self) -> bool {
        match &self.stream {
            Stream::Plain(_) => false,
            Stream::Tls(tls) => tls.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed),
        }
    }

    /// Returns the underlying TCP socket, so that the caller can access its socket options.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match &self.stream {
            Stream::Plain(tcp) => tcp,
            Stream::Tls(tls) => &tls.get_ref().0.tcp,
        }
    }

    /// Moves the socket to the current tokio runtime.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn moved_here(mut self) -> io::Result<Wire> {
        self.stream = match self.stream {
            Stream::Plain(tcp) => Stream::Plain(TcpStream::from_std(tcp.into_std()?)?),
            // The socket cannot be taken out of a TLS stream, so a duplicate replaces it.
            Stream::Tls(mut tls) => {
                let tcp = &mut tls.get_mut().0.tcp;
                *tcp = TcpStream::from_std(tcp.as_fd().try_clone_to_owned()?.into())?;
                Stream::Tls(tls)
            }
        };
        Ok(self)
    }

    /// Lets small TLS records wait until the next flush or shutdown, so that the last response and
    /// the closing alert share a packet.
    pub(crate) fn hold_until_flush(&mut self) {
        if let Stream::Tls(tls) = &mut self.stream {
            tls.get_mut().0.sending = Sending::AtFlush;
        }
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        Pin::new(match &mut self.stream {
            Stream::Plain(tcp) => tcp as &mut (dyn AsyncWrite + Unpin),
            Stream::Tls(tls) => &mut **tls,
        })
    }
}

/// Shows only how the connection arrived, and omits the stream with its buffers.
impl std::fmt::Debug for Wire {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Wire").field(&self.arrival).finish()
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let tls = match &mut self.stream {
            Stream::Plain(tcp) => return Pin::new(tcp).poll_read(context, into),
            Stream::Tls(tls) => tls,
        };
        Poll::Ready(
            match ready!(Pin::new(&mut **tls).poll_read(context, into)) {
                // Treat this as a normal end of stream: a killed process sends no TLS
                // `close_notify`. Frames and HTTP bodies carry their own lengths, so truncation is
                // still detected.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
                result => result,
            },
        )
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(context, from)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(context, from)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(context)
    }
}
