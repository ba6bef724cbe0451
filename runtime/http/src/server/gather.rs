//! Gathers small writes to a connection, so that the responses to pipelined requests, or the
//! records of a stream, share one system call.
//!
//! hyper flushes after each response. Here such a flush does nothing. The bytes are written when
//! hyper has no more work for the moment, so no response waits for a later event.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The maximum number of bytes that wait for one connection. This is the size of a TLS record.
const GATHERED_BYTES_MAX: usize = 16 << 10;

/// A stream whose writes are gathered. A reference to it reads and writes, and must be used inside
/// [`Gathered::drive`].
#[derive(Debug)]
pub(super) struct Gathered<S>(Mutex<Buffered<S>>);

#[derive(Debug)]
struct Buffered<S> {
    stream: S,
    waiting: Vec<u8>,
    /// Whether anything was written since the last flush of `stream`.
    needs_flush: bool,
}

impl<S: AsyncWrite + Unpin> Gathered<S> {
    pub(super) fn new(stream: S) -> Gathered<S> {
        Gathered(Mutex::new(Buffered {
            stream,
            waiting: Vec::new(),
            needs_flush: false,
        }))
    }

    /// Runs `user`, which uses this stream, and sends what it has written whenever it pauses. To be
    /// sure that its last bytes are sent, `user` must shut the stream down.
    ///
    /// # Errors
    /// If a write fails while `user` is running.
    pub(super) async fn drive<T>(&self, user: impl Future<Output = T>) -> io::Result<T> {
        let mut user = pin!(user);
        poll_fn(|context| {
            let used = user.as_mut().poll(context);
            match (used, self.0.lock().poll_send(context)) {
                (Poll::Ready(output), _) => Poll::Ready(Ok(output)),
                (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
                (Poll::Pending, _) => Poll::Pending,
            }
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    /// Writes the waiting bytes, and flushes the stream.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        if self.needs_flush {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.needs_flush = false;
            // Idle connections keep no buffer: there may be ten thousand.
            self.waiting = Vec::new();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.waiting.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.waiting))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.waiting.drain(..written);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &Gathered<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Gathered<S> {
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
        let mut buffered = self.0.lock();
        let length: usize = from.iter().map(|slice| slice.len()).sum();
        if buffered.waiting.len() + length > GATHERED_BYTES_MAX {
            ready!(buffered.poll_drain(context))?;
        }
        buffered.needs_flush = true;
        if length > GATHERED_BYTES_MAX {
            return Pin::new(&mut buffered.stream).poll_write_vectored(context, from);
        }
        buffered.waiting.reserve(length);
        for slice in from {
            buffered.waiting.extend_from_slice(slice);
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        // A shutdown also flushes. A separate flush would cost TLS one more packet.
        ready!(buffered.poll_drain(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test]
    async fn small_writes_wait_only_until_the_writer_pauses() {
        let gathered = Gathered::new(Vec::new());
        let sent = || gathered.0.lock().stream.clone();
        let writing = async {
            for word in ["one ", "two"] {
                (&gathered).write_all(word.as_bytes()).await.unwrap();
                (&gathered).flush().await.unwrap();
            }
            assert_eq!(sent(), b"");
            tokio::task::yield_now().await;
            assert_eq!(sent(), b"one two");
        };
        gathered.drive(writing).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_reader_gets_all_bytes_in_order_and_few_bytes_wait() {
        let (near, mut far) = duplex(1_000);
        let gathered = Gathered::new(near);
        let lengths = [1, 9_000, 9_000, 40_000, 7, GATHERED_BYTES_MAX, 3];
        let parts: Vec<_> = (0..=u8::MAX)
            .zip(lengths)
            .map(|(byte, n)| vec![byte; n])
            .collect();
        let writing = async {
            for part in &parts {
                (&gathered).write_all(part).await.unwrap();
                assert!(gathered.0.lock().waiting.len() <= GATHERED_BYTES_MAX);
            }
            (&gathered).shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        let (written, read) = tokio::join!(gathered.drive(writing), far.read_to_end(&mut received));
        written.and(read).unwrap();
        assert!(received == parts.concat());
    }
}
