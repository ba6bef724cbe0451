//! The body of a streaming response, with one record per chunk.

use axum::body::Bytes;
use hyper::body::Frame;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// The body ends when all senders are dropped.
#[derive(Debug)]
pub struct Records(mpsc::Receiver<Bytes>);

impl Records {
    /// A body of the records that `records` receives.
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
