//! Fills empty volumes from an archive that a client sends.

use super::{CHUNKS_MAX, Named, STALL, Watch, admit, check_present, in_use, on_thread};
use crate::container::volumes::transfer::{Format, Staged, VolumeLocation};
use crate::http::AgentHttp;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use std::io::{self, Read};
use std::time::Duration;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, text};
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::time::timeout;

/// How long to keep reading a rejected archive, so that its sender receives the response.
const LINGER: Duration = Duration::from_secs(5);

/// Passes an archive from the connection to the thread that reads it.
pub(super) struct Source {
    pub chunks: mpsc::Receiver<Bytes>,
    pub rest: Bytes,
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.rest = chunk,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.rest.len());
        buffer[..count].copy_from_slice(&self.rest.split_to(count));
        Ok(count)
    }
}

/// Forwards a body to the thread that reads the archive, for as long as that reads. Returns false
/// if the body is interrupted or stalls. The reader then rejects the archive as truncated.
pub(super) async fn receive(body: &mut Body, chunks: mpsc::Sender<Bytes>) -> bool {
    loop {
        let frame = tokio::select! {
            () = chunks.closed() => return true,
            frame = timeout(STALL, body.frame()) => frame,
        };
        match frame {
            Ok(Some(Ok(frame))) => drop(chunks.send(frame.into_data().unwrap_or_default()).await),
            Ok(None) => return true,
            Ok(Some(Err(_))) | Err(_) => return false,
        }
    }
}

/// Reads the rest of a rejected archive. Closing with unread bytes resets the connection, and the
/// response could be lost.
async fn linger(mut body: Body) {
    let rest = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = timeout(LINGER, rest).await;
}

pub(in crate::http) async fn fill(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    upload(&agent, &caller, &asked, body, Format::Saved).await
}

pub(in crate::http) async fn import(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    upload(&agent, &caller, &asked, body, Format::Tar).await
}

async fn upload(
    agent: &AgentHttp,
    caller: &Caller,
    asked: &Parameters,
    mut body: Body,
    format: Format,
) -> Answered {
    let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
    let filled = async move {
        let filling = Filling::begin(agent, caller, asked).await?;
        let is_trusted = caller.rights().is_admin();
        filling
            .complete(agent, unpacking(chunks, format, is_trusted))
            .await
    };
    let (_, filled) = tokio::join!(receive(&mut body, sender), filled);
    // Deleting a partial copy can take longer than `LINGER`, so that begins only now.
    if filled.is_err() {
        tepui_spawn::spawn(linger(body));
    }
    filled?;
    Ok(StatusCode::OK.into_response())
}

pub(super) type Stage = Box<dyn FnOnce(&[VolumeLocation]) -> io::Result<Staged> + Send>;

/// Unpacks the archive in `chunks`.
///
/// Set `is_trusted` only for an administrator. It keeps setuid and setgid bits, and others must not
/// be able to place a root-owned setuid program on a host.
pub(super) fn unpacking(chunks: mpsc::Receiver<Bytes>, format: Format, is_trusted: bool) -> Stage {
    Box::new(move |volumes| {
        let rest = Bytes::new();
        let source = Box::new(Source { chunks, rest });
        Staged::read(volumes, source, format, is_trusted)
    })
}

pub(super) fn staging_failure(error: &io::Error) -> Response {
    match error.kind() {
        io::ErrorKind::InvalidData => text(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        _ => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

/// Empty, unused volumes that the caller may fill.
pub(super) struct Filling {
    pub named: Named,
    stored: Vec<VolumeLocation>,
    permit: SemaphorePermit<'static>,
    watch: Watch,
}

impl Filling {
    pub(super) async fn begin(
        agent: &AgentHttp,
        caller: &Caller,
        asked: &Parameters,
    ) -> Result<Filling, Response> {
        let (named, mut stored, permit) = admit(agent, caller, asked).await?;
        if asked.get("unsized") == Some("true") {
            stored.iter_mut().for_each(VolumeLocation::remove_size);
        }
        let watch = Watch::begin(named.clone(), agent).ok_or_else(in_use)?;
        if !stored.iter().all(VolumeLocation::is_empty) {
            return Err(text(StatusCode::CONFLICT, "the volume is not empty"));
        }
        Ok(Filling {
            named,
            stored,
            permit,
            watch,
        })
    }

    /// Runs `stage` on a thread of its own, and returns when the volumes durably have its data.
    pub(super) async fn complete(self, agent: &AgentHttp, stage: Stage) -> Result<(), Response> {
        let Filling {
            named,
            stored,
            permit,
            watch,
        } = self;
        let failed = |error: io::Error| staging_failure(&error);
        let volumes = stored.clone();
        let staged = on_thread(move || {
            let _permit = permit;
            stage(&volumes)
        });
        let staged = staged.await.map_err(|_| ending())?.map_err(failed)?;
        let ids = named.ids.clone();
        // Check that the volumes still exist. Data that is restored into a volume that was
        // destroyed in the meantime would never be deleted.
        let count = move |node: &tepui_core::agent::AgentNode| {
            node.total().iter().filter(|item| named.has(item)).count()
        };
        if agent.node.inspect(count).await != Some(stored.len()) {
            return Err(text(StatusCode::GONE, "the volume was destroyed"));
        }
        let directories = agent.directories();
        let containers = agent.executors.clone();
        let committed = on_thread(move || {
            watch.check()?;
            staged.commit()?;
            for one in &stored {
                containers.forget_usage(one.directory());
            }
            // The check also records in the ledger that the volumes now have directories.
            check_present(&directories, &stored)
        });
        committed.await.map_err(|_| ending())?.map_err(failed)?;
        super::fill::remember(&ids);
        Ok(())
    }
}
