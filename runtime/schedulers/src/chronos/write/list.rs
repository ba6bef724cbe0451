//! Answers that grow with the number of jobs. They are formatted while the client reads them:
//! 100,000 jobs are 100 MB of JSON.

use super::JSON;
use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use hyper::body::Frame;
use serde_json::Value;
use std::convert::Infallible;
use std::iter::once;
use std::pin::Pin;
use std::task::{Context, Poll};

/// The usual size of one chunk. An answer that is shorter has a length, and can be compressed.
const CHUNK_BYTES: usize = 256 << 10;

/// `open`, the items with commas between them, and `close`.
pub fn json<T: Send + 'static>(
    open: &str,
    items: Vec<T>,
    close: &str,
    format: impl Fn(&T) -> Value + Send + 'static,
) -> Response {
    let items = items.into_iter().enumerate().map(move |(index, item)| {
        let comma = if index == 0 { "" } else { "," };
        format!("{comma}{}", format(&item))
    });
    let pieces = once(open.to_owned()).chain(items);
    joined(JSON, pieces.chain(once(close.to_owned())))
}

/// All pieces, one after the other.
pub fn joined(
    kind: &'static str,
    pieces: impl Iterator<Item = String> + Send + 'static,
) -> Response {
    let mut chunks = Chunks {
        first: None,
        pieces: Box::new(pieces.fuse()),
        has_yielded: false,
    };
    let first = chunks.next();
    let body = match first.len() < CHUNK_BYTES {
        true => Body::from(first),
        false => {
            chunks.first = Some(first);
            Body::new(chunks)
        }
    };
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

struct Chunks {
    first: Option<String>,
    pieces: Box<dyn Iterator<Item = String> + Send>,
    has_yielded: bool,
}

impl Chunks {
    /// Empty at the end.
    fn next(&mut self) -> String {
        let mut chunk = self.first.take().unwrap_or_default();
        while chunk.len() < CHUNK_BYTES
            && let Some(piece) = self.pieces.next()
        {
            chunk.push_str(&piece);
        }
        chunk
    }
}

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        // Let the other connections of this thread run between two chunks.
        self.has_yielded = !self.has_yielded;
        if self.has_yielded {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let chunk = self.next();
        Poll::Ready((!chunk.is_empty()).then(|| Ok(Frame::data(chunk.into()))))
    }
}
