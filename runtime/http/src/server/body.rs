//! Reads request bodies, with limits on the size and duration of each and on the memory of all
//! together.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body as _, Bytes};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unit in which memory for bodies is reserved.
const PIECE_BYTES: usize = 1 << 10;

/// Reads the bodies of requests. Clones share one memory budget.
#[derive(Clone, Debug)]
pub struct Bodies {
    bytes_max: usize,
    room: Arc<Semaphore>,
}

/// A request body, and the part of the memory budget that it occupies. That part is released when
/// the last reference to the body is dropped.
struct Held {
    bytes: Vec<u8>,
    taken: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The size of the largest body that is processed directly. Larger bodies are processed on separate
/// threads, because 15 MB of JSON take half a second.
const AT_ONCE_BYTES_MAX: usize = 64 << 10;

/// How many threads process long bodies at once. There are few cores, and other requests need them,
/// too.
const WORKERS: usize = 2;

/// Runs `work`, whose duration depends on the body's length in `bytes`. For long bodies it runs on
/// another thread, so that other connections need not wait.
///
/// # Errors
/// The response to send if the process is shutting down.
pub async fn aside<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Response> {
    static PERMITS: Semaphore = Semaphore::const_new(WORKERS);
    if bytes <= AT_ONCE_BYTES_MAX {
        return Ok(work());
    }
    // Acquiring a permit cannot fail in practice, because the semaphore is never closed.
    let permit = PERMITS.acquire().await.map_err(|_| super::ending())?;
    let working = tepui_spawn::spawn_blocking(move || {
        // Release the permit only when the work is done, even if the caller stopped waiting for it.
        let _permit = permit;
        work()
    });
    working.await.map_err(|_| super::ending())
}

/// Reads and drops the rest of a refused request for two seconds, in the background. Closing a
/// connection with unread bytes resets it, and the client would lose the refusal.
pub fn discard(mut body: Body) {
    let reading = async move { while let Some(Ok(_)) = body.frame().await {} };
    tepui_spawn::spawn(tokio::time::timeout(Duration::from_secs(2), reading));
}

impl Bodies {
    /// Allows `bytes_max` bytes for one body, and `all_bytes_max` for all bodies at once.
    #[must_use]
    pub fn new(bytes_max: usize, all_bytes_max: usize) -> Bodies {
        let pieces = all_bytes_max.div_ceil(PIECE_BYTES);
        Bodies {
            bytes_max,
            room: Arc::new(Semaphore::new(pieces.min(Semaphore::MAX_PERMITS))),
        }
    }

    /// The largest body that is read, in bytes.
    #[must_use]
    pub const fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Reads the whole body, chunked or not.
    ///
    /// # Errors
    /// The response to send if the body is too large, too slow or broken, or if the memory budget
    /// is exhausted.
    pub async fn read(&self, body: Body, timeout: Duration) -> Result<Bytes, Response> {
        self.read_within(body, self.bytes_max, timeout).await
    }

    /// Like [`Bodies::read`], but limits this body to `bytes_max` bytes instead of the usual size
    /// limit.
    ///
    /// # Errors
    /// See [`Bodies::read`].
    pub async fn read_within(
        &self,
        body: Body,
        bytes_max: usize,
        timeout: Duration,
    ) -> Result<Bytes, Response> {
        // Reject a body whose `Content-Length` is too large before receiving it.
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large(bytes_max));
        }
        match tokio::time::timeout(timeout, gather(body, bytes_max, &self.room)).await {
            Ok(read) => read,
            Err(_) => {
                let why = format!("the body did not arrive within {timeout:?}");
                Err((StatusCode::REQUEST_TIMEOUT, why).into_response())
            }
        }
    }
}

async fn gather(body: Body, bytes_max: usize, room: &Arc<Semaphore>) -> Result<Bytes, Response> {
    let mut body = Limited::new(body, bytes_max);
    let mut held = Held {
        bytes: Vec::new(),
        taken: None,
    };
    let mut pieces = 0;
    while let Some(frame) = body.frame().await {
        let data = match frame.map(hyper::body::Frame::into_data) {
            Err(error) if is_too_large(&*error) => return Err(too_large(bytes_max)),
            Err(error) => {
                let why = format!("broken body: {error}");
                return Err((StatusCode::BAD_REQUEST, why).into_response());
            }
            Ok(Err(_trailers)) => continue,
            Ok(Ok(data)) => data,
        };
        let needed = (held.bytes.len() + data.len()).div_ceil(PIECE_BYTES);
        let more = u32::try_from(needed - pieces).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(room).try_acquire_many_owned(more) else {
            let why = "too many large requests at once: try again later";
            return Err((StatusCode::SERVICE_UNAVAILABLE, why).into_response());
        };
        match &mut held.taken {
            Some(taken) => taken.merge(permit),
            none => *none = Some(permit),
        }
        pieces = needed;
        held.bytes.extend_from_slice(&data);
    }
    Ok(Bytes::from_owner(held))
}

fn too_large(bytes_max: usize) -> Response {
    let why = format!("the body is larger than {bytes_max} bytes");
    (StatusCode::PAYLOAD_TOO_LARGE, why).into_response()
}

fn is_too_large(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref::<LengthLimitError>().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_on_a_long_body_is_done_on_another_thread() {
        let here = std::thread::current().id();
        let permit = || std::thread::current().id();
        assert_eq!(aside(100, permit).await.unwrap(), here);
        assert_ne!(aside(AT_ONCE_BYTES_MAX + 1, permit).await.unwrap(), here);
    }

    #[tokio::test]
    async fn all_bodies_together_are_bounded() {
        let room = Arc::new(Semaphore::new(3));
        let body = |length: usize| Body::from(vec![7; length]);
        let first = gather(body(PIECE_BYTES + 1), 1 << 20, &room).await.unwrap();
        assert_eq!(first, vec![7; PIECE_BYTES + 1]);
        let refused = gather(body(PIECE_BYTES + 1), 1 << 20, &room).await;
        assert_eq!(
            refused.unwrap_err().status(),
            StatusCode::SERVICE_UNAVAILABLE
        );
        // A slice of the body keeps the whole body in memory.
        let part = first.slice(..10);
        drop(first);
        assert_eq!(room.available_permits(), 1);
        drop(part);
        assert_eq!(room.available_permits(), 3);
        assert!(gather(body(3 * PIECE_BYTES), 1 << 20, &room).await.is_ok());
        let refused = gather(body(100), 99, &room).await.unwrap_err();
        assert_eq!(refused.status(), StatusCode::PAYLOAD_TOO_LARGE);
        assert_eq!(gather(Body::empty(), 0, &room).await.unwrap(), Bytes::new());
    }
}
