//! Streams an archive of volumes to a client.

use super::{CHUNK_BYTES, CHUNKS_MAX, STALL, Watch, admit, check_present, in_use, on_thread};
use crate::container::volumes::transfer::{self, VolumeLocation};
use crate::http::AgentHttp;
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use std::io::{self, BufWriter, Write};
use std::time::{Duration, Instant};
use tepui_process::access::Caller;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::records::Records;
use tepui_process::http::reply::{Answered, Parameters};
use tokio::sync::mpsc;

/// The interval at which the agent checks, while it saves volumes to an archive, whether a task has
/// started to use them.
const WATCH: Duration = Duration::from_secs(1);

/// Passes an archive from the thread that writes it to the connection.
pub(super) struct Sink {
    chunks: mpsc::Sender<Bytes>,
    watch: Option<Watch>,
    checked_at: Instant,
}

impl Sink {
    fn check(&mut self) -> io::Result<()> {
        self.checked_at = Instant::now();
        self.watch.as_ref().map_or(Ok(()), Watch::check)
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Check periodically whether a task has used the volumes. The agent forgets old containers,
        // so a single check at the end could miss one.
        if self.checked_at.elapsed() > WATCH {
            self.check()?;
        }
        let sent = self.chunks.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes an archive of the volumes. After a failure, appends the error message to the partial
/// archive. `check_sources` must fail if a directory has disappeared meanwhile, because that would
/// have been archived as empty, without an error.
pub(super) fn write_archive(
    stored: &[VolumeLocation],
    mut sink: Sink,
    check_sources: impl FnOnce() -> io::Result<()>,
) {
    let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, &mut sink);
    let saved = transfer::save(stored, &mut buffered);
    // After a failure, the rest of the buffer is of no use.
    let _ = buffered.into_parts();
    let saved = saved.and_then(|()| check_sources());
    if let Err(error) = saved.and_then(|()| sink.check()) {
        send_failure(&sink, &error);
    }
}

pub(super) fn send_failure(sink: &Sink, error: &io::Error) {
    let reason = error.to_string().replace('\0', "");
    let reason = format!("\0{}{reason}", tepui_images::volume::FAILURE_PREFIX);
    // Ignore errors, because the client may have disconnected.
    let _ = sink.chunks.blocking_send(reason.into());
}

pub(in crate::http) async fn save(
    State(agent): State<AgentHttp>,
    Extension(hangup): Extension<Hangup>,
    caller: Caller,
    asked: Parameters,
) -> Answered {
    let (named, stored, permit) = admit(&agent, &caller, &asked).await?;
    let watch = match asked.get("live") {
        Some("true") => None,
        _ => Some(Watch::begin(named, &agent).ok_or_else(in_use)?),
    };
    let directories = agent.directories();
    Ok(archive_response(hangup, watch, move |sink| {
        let _permit = permit;
        write_archive(&stored, sink, || check_present(&directories, &stored));
    }))
}

/// Responds with the archive that `write` produces on a thread of its own.
pub(super) fn archive_response(
    hangup: Hangup,
    watch: Option<Watch>,
    write: impl FnOnce(Sink) + Send + 'static,
) -> Response {
    let ((chunks, mut written), (answer, body)) = (mpsc::channel(1), mpsc::channel(CHUNKS_MAX));
    let sink = Sink {
        chunks,
        watch,
        checked_at: Instant::now(),
    };
    let writer = on_thread(move || write(sink));
    tepui_spawn::spawn(async move {
        while let Some(chunk) = written.recv().await {
            if answer.send_timeout(chunk, STALL).await.is_err() {
                return hangup.now();
            }
        }
        // If the writer panicked, cut the connection, so that the response does not look like a
        // complete archive.
        if writer.await.is_err() {
            hangup.now();
            answer.closed().await;
        }
    });
    let kind = [(header::CONTENT_TYPE, "application/x-tar")];
    (kind, Body::new(Records::new(body))).into_response()
}
