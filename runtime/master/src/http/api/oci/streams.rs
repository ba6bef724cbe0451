//! Passes on bodies of any size with constant memory, and ends those that stall.

use super::problem::Problem;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use axum::response::Response;
use hyper::body::{Frame, Incoming};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tepui_api::oci::Code;
use tepui_http::Link;
use tepui_http::secure::Expect;
use tepui_process::http::body::discard;
use tepui_process::http::hangup::Hangup;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::{sleep, timeout};

/// The maximum number of requests that a master serves at once. Each may hold the buffers of two
/// connections, which have about 1 MiB.
const REQUESTS_MAX: usize = 64;

/// How long a further request waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);

/// A transfer has stalled if it moves fewer than [`STALL_BYTES`] in this time.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const STALL_BYTES: usize = 16 << 10;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

static REQUESTS: Semaphore = Semaphore::const_new(REQUESTS_MAX);

/// Waits until the master can serve another request.
pub(super) async fn turn() -> Result<SemaphorePermit<'static>, Problem> {
    match timeout(TURN_TIMEOUT, REQUESTS.acquire()).await {
        Ok(Ok(turn)) => Ok(turn),
        _ => Err(Problem::of_status(
            StatusCode::TOO_MANY_REQUESTS,
            format!("This master is busy with {REQUESTS_MAX} transfers of images. Try again."),
        )),
    }
}

#[derive(Debug, Default)]
struct Meter {
    /// The bytes since the last check for a stall.
    recent: AtomicUsize,
    is_cut: AtomicBool,
}

impl Meter {
    async fn stall(&self, period: Duration) {
        loop {
            sleep(period).await;
            if self.recent.swap(0, Ordering::Relaxed) < STALL_BYTES {
                return;
            }
        }
    }
}

/// A body whose progress is measured.
#[derive(Debug, Default)]
pub(super) struct Metered {
    body: Body,
    meter: Arc<Meter>,
    /// Whether a client may still be sending this body.
    is_arriving: bool,
    /// Closes when the body is dropped.
    alive: Option<oneshot::Sender<()>>,
}

impl Metered {
    pub fn of(body: Body) -> Metered {
        Metered {
            body,
            meter: Arc::default(),
            is_arriving: false,
            alive: None,
        }
    }

    pub fn of_client(body: Body) -> Metered {
        let mut metered = Metered::of(body);
        metered.is_arriving = !metered.is_empty();
        metered
    }

    /// Whether the body is known to have no bytes.
    pub fn is_empty(&self) -> bool {
        self.body.size_hint().exact() == Some(0)
    }
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                let bytes = frame.data_ref().map_or(0, Bytes::len);
                self.meter.recent.fetch_add(bytes, Ordering::Relaxed);
            }
            Some(Err(_)) => {
                self.meter.is_cut.store(true, Ordering::Relaxed);
                self.is_arriving = false;
            }
            None => self.is_arriving = false,
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.is_empty()
    }
}

impl Drop for Metered {
    fn drop(&mut self) {
        if self.is_arriving && tokio::runtime::Handle::try_current().is_ok() {
            discard(std::mem::take(&mut self.body));
        }
    }
}

/// Sends a request on a new connection. Fails once a whole `limit` passes in which the body has
/// not moved, and no response has begun.
pub(super) async fn send(
    expect: &Expect,
    address: &str,
    request: Request<Metered>,
    limit: Duration,
) -> Result<Response<Incoming>, Problem> {
    let failed = |why: String| {
        Problem::unavailable(format!(
            "The request to {address} failed: {why}. Try again."
        ))
    };
    let link = match timeout(CONNECT_TIMEOUT, Link::open(expect, address)).await {
        Ok(link) => link.map_err(|error| failed(error.to_string()))?,
        Err(_) => return Err(failed("it does not respond".into())),
    };
    let meter = Arc::clone(&request.body().meter);
    let sent = tokio::select! {
        sent = link.send(request) => sent,
        () = meter.stall(limit) => {
            return Err(failed(format!("the transfer has stalled for {limit:?}")));
        }
    };
    sent.map_err(|error| {
        if meter.is_cut.load(Ordering::Relaxed) {
            let text = "The upload was cut off before its end. Push again.";
            Problem::new(StatusCode::BAD_REQUEST, Code::BlobUploadInvalid, text)
        } else {
            failed(error.to_string())
        }
    })
}

/// Keeps `turn` until the response is sent, and closes the connection if it stalls. That needs a
/// task, because a body is not polled while its client does not read.
pub(super) fn watched(
    response: Response,
    head: &Parts,
    turn: SemaphorePermit<'static>,
) -> Response {
    if response.body().size_hint().exact() == Some(0) {
        return response;
    }
    let hangup = head.extensions.get::<Hangup>().cloned().unwrap_or_default();
    response.map(|body| {
        let (alive, dropped) = oneshot::channel();
        let mut body = Metered::of(body);
        body.alive = Some(alive);
        let meter = Arc::clone(&body.meter);
        tepui_spawn::spawn(async move {
            tokio::select! {
                _ = dropped => {}
                () = meter.stall(STALL_TIMEOUT) => hangup.now(),
            }
            drop(turn);
        });
        Body::new(body)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_request_without_a_response_ends_and_closes_its_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let request = Request::new(Metered::default());
        let sent = send(&Expect::Agent, &address, request, Duration::from_millis(20)).await;
        assert!(sent.unwrap_err().message.contains("stalled"));
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    }
}
