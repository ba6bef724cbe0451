//! The HTTP connections of a node: how many there may be, and for how long each may be idle.
//!
//! Mesos' own libraries keep a connection open between calls, and treat its closing as a failure of
//! their master or agent. An idle connection is therefore never closed because of its age. Only
//! when the maximum is reached does a new connection replace the one that has been idle the
//! longest. Once the first byte of a request's headers has arrived, the rest must follow within a
//! time limit.

use super::hangup::Hangup;
use axum::body::{Body, Bytes};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

/// All HTTP connections of a node.
#[derive(Clone, Debug)]
pub struct Connections(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    connections_max: usize,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    count: usize,
    /// A counter that is incremented whenever a connection becomes idle. Its value at that moment
    /// is the connection's key in `silent`, so the oldest idle connection sorts first.
    idle_count: u64,
    /// The idle connections, and since when they are idle.
    silent: BTreeMap<u64, (Hangup, Instant)>,
}

impl Connections {
    /// Allows at most `connections_max` connections at once.
    #[must_use]
    pub fn new(connections_max: usize) -> Connections {
        Connections(Arc::new(Shared {
            connections_max,
            open: Mutex::default(),
        }))
    }

    /// The number of open connections.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.open.lock().count
    }

    /// Whether a new connection fits, if necessary by evicting one that has been idle for at least
    /// `idle`. That minimum matters during a burst, when connections look idle only because their
    /// requests have not been read yet.
    #[must_use]
    pub fn has_capacity(&self, idle: Duration) -> bool {
        let open = self.0.open.lock();
        let longest = open.silent.first_key_value();
        open.count < self.0.connections_max
            || longest.is_some_and(|(_, (_, since))| since.elapsed() >= idle)
    }

    /// Admits a new connection, if necessary in place of an idle one. `None` if the maximum is
    /// reached and every connection has a request.
    #[must_use]
    pub fn enter(&self, hangup: Hangup) -> Option<Connection> {
        let silent_as = {
            let mut open = self.0.open.lock();
            if open.count >= self.0.connections_max {
                // The tokio task of the evicted connection ends soon. Stop counting the connection
                // now.
                let (_, (longest, _)) = open.silent.pop_first()?;
                longest.now();
                open.count -= 1;
            }
            open.count += 1;
            open.fall_silent(&hangup)
        };
        Some(Connection(Arc::new(State {
            all: Arc::clone(&self.0),
            hangup,
            now: Mutex::new(Now::Silent {
                silent_as,
                head_since: None,
                head_bytes: 0,
            }),
            head_began: Notify::new(),
            head_is_too_large: AtomicBool::new(false),
        })))
    }
}

impl Open {
    fn fall_silent(&mut self, hangup: &Hangup) -> u64 {
        self.idle_count += 1;
        let idle = (hangup.clone(), Instant::now());
        self.silent.insert(self.idle_count, idle);
        self.idle_count
    }
}

/// A handle for one open connection. The connection counts towards the server's limit until the
/// last clone of the handle is dropped.
#[derive(Clone, Debug)]
pub struct Connection(Arc<State>);

#[derive(Debug)]
struct State {
    all: Arc<Shared>,
    hangup: Hangup,
    now: Mutex<Now>,
    head_began: Notify,
    head_is_too_large: AtomicBool,
}

#[derive(Debug)]
enum Now {
    /// The connection is idle between two requests, or receives the head of a request.
    Silent {
        silent_as: u64,
        head_since: Option<Instant>,
        head_bytes: usize,
    },
    /// A request is being answered.
    Busy,
}

impl Connection {
    /// Marks the start of a request whose head has arrived. The request is being answered until the
    /// returned guard is dropped.
    #[must_use]
    pub fn busy(&self) -> Answering {
        let mut now = self.0.now.lock();
        if let Now::Silent { silent_as, .. } = *now {
            // If the connection was evicted, it is no longer in `silent` and no longer counted, so
            // leave its state unchanged.
            if self.0.all.open.lock().silent.remove(&silent_as).is_some() {
                *now = Now::Busy;
            }
        }
        Answering(self.clone())
    }

    /// Records that bytes have arrived. If the connection is waiting for a request, counts them
    /// towards the size of the request head, and records when that head began.
    fn on_bytes(&self, bytes: usize) {
        if let Now::Silent {
            head_since,
            head_bytes,
            ..
        } = &mut *self.0.now.lock()
        {
            *head_bytes += bytes;
            if head_since.is_none() {
                *head_since = Some(Instant::now());
                self.0.head_began.notify_one();
            }
        }
    }

    /// How many more bytes may be read from this connection now. While it waits for a request, this
    /// is what is left of `head_bytes_max`. While it is busy with a request, there is no limit.
    fn room(&self, head_bytes_max: usize) -> usize {
        match *self.0.now.lock() {
            Now::Silent { head_bytes, .. } => head_bytes_max.saturating_sub(head_bytes),
            Now::Busy => usize::MAX,
        }
    }

    /// Whether reading failed because the request headers exceeded their size limit.
    #[must_use]
    pub fn head_is_too_large(&self) -> bool {
        self.0.head_is_too_large.load(Ordering::Relaxed)
    }

    /// Resolves when the client has started to send request headers but has not finished within
    /// `timeout`.
    pub async fn head_is_late(&self, timeout: Duration) {
        loop {
            let since = match *self.0.now.lock() {
                Now::Silent { head_since, .. } => head_since,
                Now::Busy => None,
            };
            match since {
                None => self.0.head_began.notified().await,
                Some(since) if since.elapsed() >= timeout => return,
                Some(since) => tokio::time::sleep_until(since + timeout).await,
            }
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        let mut open = self.all.open.lock();
        let counts = match *self.now.lock() {
            Now::Busy => true,
            Now::Silent { silent_as, .. } => open.silent.remove(&silent_as).is_some(),
        };
        if counts {
            open.count -= 1;
        }
    }
}

/// A guard that marks its connection as busy while a request on it is being answered.
#[derive(Debug)]
pub struct Answering(Connection);

impl Drop for Answering {
    fn drop(&mut self) {
        let state = &self.0.0;
        let mut now = state.now.lock();
        if matches!(*now, Now::Busy) {
            let silent_as = state.all.open.lock().fall_silent(&state.hangup);
            *now = Now::Silent {
                silent_as,
                head_since: None,
                head_bytes: 0,
            };
        }
    }
}

/// A response body that owns its request's guard, so that the request counts as in progress until
/// the body is dropped.
#[derive(Debug)]
pub struct AnswerBody {
    body: Body,
    _answering: Answering,
}

impl AnswerBody {
    /// Wraps `body`. The request counts as answered once the body is dropped.
    #[must_use]
    pub fn new(body: Body, answering: Answering) -> AnswerBody {
        AnswerBody {
            body,
            _answering: answering,
        }
    }
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A stream that notifies its `Connection` when bytes arrive, and limits the size of each HTTP
/// request's head (its request line and headers).
#[derive(Debug)]
pub struct Watched<S> {
    stream: S,
    connection: Connection,
    head_bytes_max: usize,
}

impl<S> Watched<S> {
    /// Wraps the stream of `connection`.
    #[must_use]
    pub fn new(stream: S, connection: Connection, head_bytes_max: usize) -> Watched<S> {
        Watched {
            stream,
            connection,
            head_bytes_max,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let room = self.connection.room(self.head_bytes_max);
        if room == 0 {
            (self.connection.0.head_is_too_large).store(true, Ordering::Relaxed);
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        }
        if room < into.remaining() {
            let mut part = ReadBuf::new(into.initialize_unfilled_to(room));
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
            let bytes = part.filled().len();
            into.advance(bytes);
        } else {
            ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
        }
        if into.filled().len() > before {
            self.connection.on_bytes(into.filled().len() - before);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, from)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
