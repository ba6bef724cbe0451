//! The socket below TLS. It sends records that follow each other closely in one packet: the end of
//! a handshake with the first data, and the last data with the alert that closes the connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The maximum number of bytes that wait for one connection.
const HELD_BYTES_MAX: usize = 8 << 10;

/// When small writes are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sending {
    /// Before the next read, and not at a flush. This is for the handshake: each of its messages
    /// is followed by a read, except the last one, which remains for the first data.
    BeforeRead,
    /// At the next flush or shutdown.
    AtFlush,
    /// Without delay, together with any bytes that still wait.
    AtOnce,
}

/// A TCP socket that may hold small writes back.
pub(super) struct Socket {
    pub(super) tcp: TcpStream,
    pub(super) sending: Sending,
    held: Vec<u8>,
}

impl Socket {
    pub(super) fn for_handshake(tcp: TcpStream) -> Socket {
        Socket {
            tcp,
            sending: Sending::BeforeRead,
            held: Vec::new(),
        }
    }

    /// Writes all held bytes, and as much of `more` as the same system call takes. Returns the
    /// number of bytes of `more` that were written, which may be zero.
    fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        more: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut of_more = 0;
        while !self.held.is_empty() {
            let mut all = vec![IoSlice::new(&self.held)];
            all.extend_from_slice(more);
            let written = ready!(Pin::new(&mut self.tcp).poll_write_vectored(context, &all))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let of_held = written.min(self.held.len());
            of_more = written - of_held;
            // Replace the buffer, so that idle connections keep none.
            self.held = self.held[of_held..].to_vec();
        }
        Poll::Ready(Ok(of_more))
    }
}

/// rustls writes an alert before it gives up a connection, and the peer needs it to name the cause.
impl Drop for Socket {
    fn drop(&mut self) {
        if !self.held.is_empty() {
            // The peer may be gone already.
            let _ = self.tcp.try_write(&self.held);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        if socket.sending == Sending::BeforeRead {
            ready!(socket.poll_send(context, &[]))?;
        }
        Pin::new(&mut socket.tcp).poll_read(context, into)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(from)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = self.get_mut();
        let length: usize = from.iter().map(|slice| slice.len()).sum();
        if socket.sending != Sending::AtOnce && socket.held.len() + length <= HELD_BYTES_MAX {
            socket.held.reserve(length);
            for slice in from {
                socket.held.extend_from_slice(slice);
            }
            return Poll::Ready(Ok(length));
        }
        match ready!(socket.poll_send(context, from))? {
            0 => Pin::new(&mut socket.tcp).poll_write_vectored(context, from),
            written => Poll::Ready(Ok(written)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        if socket.sending != Sending::BeforeRead {
            ready!(socket.poll_send(context, &[]))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        ready!(socket.poll_send(context, &[]))?;
        Pin::new(&mut socket.tcp).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    async fn pair() -> (Socket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let near = TcpStream::connect(address).await.unwrap();
        let (far, _) = listener.accept().await.unwrap();
        (Socket::for_handshake(near), far)
    }

    #[tokio::test]
    async fn the_end_of_a_handshake_waits_for_the_first_data() {
        let (mut near, mut far) = pair().await;
        far.write_all(b"ab").await.unwrap();
        near.write_all(b"hello ").await.unwrap();
        near.read_u8().await.unwrap();
        assert!(near.held.is_empty());

        near.write_all(b"finished ").await.unwrap();
        near.flush().await.unwrap();
        near.sending = Sending::AtOnce;
        near.read_u8().await.unwrap();
        assert_eq!(near.held, b"finished ");

        near.write_all(b"request").await.unwrap();
        assert_eq!(near.held.capacity(), 0);
        let mut received = [0; 22];
        far.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"hello finished request");
    }

    #[tokio::test]
    async fn the_alert_of_a_failed_handshake_is_sent() {
        let (mut near, mut far) = pair().await;
        near.write_all(b"alert").await.unwrap();
        drop(near);
        let mut received = Vec::new();
        far.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"alert");
    }

    #[tokio::test]
    async fn all_bytes_arrive_in_order_and_few_are_held() {
        let (mut near, mut far) = pair().await;
        near.sending = Sending::AtFlush;
        let lengths = [1, 5_000, 5_000, 7, 8 << 20, HELD_BYTES_MAX, 3, 3];
        let parts: Vec<_> = (0..=u8::MAX)
            .zip(lengths)
            .map(|(byte, length)| vec![byte; length])
            .collect();
        let writing = async {
            for part in &parts {
                near.write_all(part).await.unwrap();
                assert!(near.held.len() <= HELD_BYTES_MAX);
            }
            near.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        let ((), read) = tokio::join!(writing, far.read_to_end(&mut received));
        read.unwrap();
        assert!(received == parts.concat());
    }
}
