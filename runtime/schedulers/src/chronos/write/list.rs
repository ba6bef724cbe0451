//! Responses whose size grows with the number of jobs. They are streamed, since 100,000 jobs are
//! 100 MB of JSON.

use super::JSON;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::stream::{StreamExt, iter};
use std::convert::Infallible;
use std::fmt::Display;
use std::iter::{once, repeat_with};

/// The target size of a chunk. A shorter response is sent whole, with a length, and can be
/// compressed.
const CHUNK_BYTES: usize = 256 << 10;

/// Streams `open`, then the items separated by commas, then `close`.
pub fn json<T: Send + 'static, J: Display>(
    open: &str,
    items: Vec<T>,
    close: &str,
    format: impl Fn(&T) -> J + Send + 'static,
) -> Response {
    let items = items.into_iter().enumerate().map(move |(index, item)| {
        let comma = if index == 0 { "" } else { "," };
        format!("{comma}{}", format(&item))
    });
    let pieces = once(open.to_owned()).chain(items);
    joined(JSON, pieces.chain(once(close.to_owned())))
}

/// Streams the concatenation of all pieces.
pub fn joined(
    kind: &'static str,
    pieces: impl Iterator<Item = String> + Send + 'static,
) -> Response {
    let mut pieces = pieces.fuse();
    // Returns the next chunk, which is empty after the last piece.
    let mut next = move || {
        let mut chunk = String::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(piece) = pieces.next()
        {
            chunk.push_str(&piece);
        }
        chunk
    };
    let first = next();
    let body = if first.len() < CHUNK_BYTES {
        Body::from(first)
    } else {
        let rest = repeat_with(next).take_while(|chunk| !chunk.is_empty());
        Body::from_stream(iter(once(first).chain(rest)).then(|chunk| async {
            // Let the other connections of this thread run between two chunks.
            tokio::task::yield_now().await;
            Ok::<String, Infallible>(chunk)
        }))
    };
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}
