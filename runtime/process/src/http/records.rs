//! The body of a streaming response, with one record per chunk.

use axum::body::Bytes;
use hyper::body::Frame;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// A streaming HTTP body whose records come from a channel. The body ends when all senders of the
/// channel are dropped.
#[derive(Debug)]
pub struct Records(mpsc::Receiver<Bytes>);

impl Records {
    /// Creates a streaming HTTP response body that sends each record as it arrives on the channel
    /// `records`.
    #[must_use]
    pub fn new(records: mpsc::Receiver<Bytes>) -> Records {
        Records(records)
    }
}

impl hyper::body::Body for Records {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = self.0.poll_recv(context);
        next.map(|record| record.map(|bytes| Ok(Frame::data(bytes))))
    }
}
