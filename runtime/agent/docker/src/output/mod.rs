//! Copies a container's output from Docker Engine into the files `stdout` and `stderr` of its
//! sandbox.

mod anchor;
mod file;
mod files;
mod position;

pub(crate) use files::millis;
pub(crate) use position::parse_time;

use crate::engine::Engine;
use crate::error::Error;
use bollard::container::LogOutput;
use bollard::errors::Error as ClientError;
use bollard::query_parameters::{AttachContainerOptions, LogsOptions};
use files::Files;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use std::future::ready;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::sleep;

const ACTION: &str = "read a container's output";

/// How long a container must write nothing before the agent records its position in the output.
const SILENCE: Duration = Duration::from_secs(4);

/// How many pieces of output, each at most 32 KiB, are written at once.
const PIECES_MAX: usize = 64;

/// The shortest pause before reconnecting after Docker Engine has closed the output stream. The
/// pause grows up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The HTTP status with which the engine answers a request for the output of a container whose
/// output it does not store.
const NOT_IMPLEMENTED: u16 = 501;

/// A function that reads the end of a rotated output file. Its arguments are the sandbox directory,
/// the file's name, and a length. It returns the total number of bytes ever written to the file,
/// and up to that length of the last bytes.
pub type EndOfOutput = fn(&OwnedFd, &str, u64) -> io::Result<(u64, Vec<u8>)>;

/// The sandbox to which a container's standard output and standard error are written.
#[derive(Clone, Debug)]
pub struct Sandbox {
    /// The task's sandbox on the host. Output is appended to `stdout` and `stderr` there. Nothing
    /// else may write to them while the container runs.
    pub directory: PathBuf,
    /// The file that lets a restarted agent resume the output. Tasks must not have access to it,
    /// and its directory must exist.
    pub record: PathBuf,
    /// Reads the end of an output file. Must be set if another process rotates the files, that is,
    /// cuts old output out of them.
    pub rotated: Option<EndOfOutput>,
}

/// The stream of a container's output, in the pieces in which Docker Engine sends it.
pub(crate) type Pieces = Pin<Box<dyn Stream<Item = Result<LogOutput, ClientError>> + Send>>;

/// The open files in a sandbox to which a Docker container's output is written.
pub(crate) struct Output {
    files: Arc<Mutex<Files>>,
    /// See [`Sandbox::record`].
    pub(crate) record: PathBuf,
}

impl Output {
    /// Opens the files. `is_known` is true if an agent has followed this container's output before.
    pub(crate) async fn open(sandbox: Sandbox, is_known: bool) -> Result<Output, Error> {
        let path = sandbox.directory.display().to_string();
        let record = sandbox.record.clone();
        let opening = tepui_spawn::spawn_blocking(move || Files::open(sandbox, is_known));
        let opened = opening
            .await
            .unwrap_or_else(|panic| Err(io::Error::other(panic)));
        let files = opened.map_err(|error| Error::Host {
            action: "write a container's output",
            reason: format!("{path}: {error}"),
        })?;
        Ok(Output {
            files: Arc::new(Mutex::new(files)),
            record,
        })
    }

    /// Writes all output of a container: first from `attached`, then from the engine's log whenever
    /// the stream is interrupted. Returns once everything is written and `ended` has resolved, or
    /// the container was removed.
    pub(crate) async fn follow(
        &self,
        engine: &Engine,
        name: &str,
        attached: Option<Pieces>,
        ended: impl Future<Output = ()>,
    ) {
        tokio::pin!(ended);
        let mut pause = PAUSE_MIN;
        let mut next = attached.map(|pieces| (pieces, false));
        let mut broke_off = None;
        // This is not a busy loop, because every iteration waits. The loop stops when the container
        // exits.
        loop {
            let is_complete = match next.take() {
                Some((pieces, from_log)) => {
                    let drained = self.drain(pieces, from_log).await;
                    broke_off = Some(SystemTime::now());
                    drained.is_ok()
                }
                None => false,
            };
            // The output stream also closes when the container exits, shortly before the exit is
            // reported.
            tokio::select! {
                biased;
                () = &mut ended, if is_complete => return,
                () = sleep(pause) => {}
            }
            pause = (pause * 2).min(PAUSE_MAX);
            next = match self.reopen(engine, name, broke_off).await {
                Err(error) if error.is_missing() => return,
                reopened => reopened.unwrap_or(None),
            };
        }
    }

    /// Copies a stream of output to the files until the stream closes or fails.
    async fn drain(&self, pieces: Pieces, from_log: bool) -> Result<(), ClientError> {
        let mut batches = pieces.ready_chunks(PIECES_MAX);
        let mut has_changed = false;
        loop {
            let silence = async {
                match has_changed {
                    true => sleep(SILENCE).await,
                    false => std::future::pending().await,
                }
            };
            let batch = tokio::select! {
                batch = batches.next() => batch,
                () = silence => {
                    self.on_files(Files::mark).await;
                    has_changed = false;
                    continue;
                }
            };
            let Some(batch) = batch else { return Ok(()) };
            let mut pieces = Vec::with_capacity(batch.len());
            let mut failure = None;
            for piece in batch {
                match piece {
                    Ok(piece) => pieces.push(piece),
                    Err(error) => failure = Some(error),
                }
            }
            self.on_files(move |files| files.write(&pieces, from_log))
                .await;
            has_changed = true;
            if let Some(error) = failure {
                return Err(error);
            }
        }
    }

    /// Resumes reading where the files end: from the engine's log, or live if the engine keeps no
    /// log.
    async fn reopen(
        &self,
        engine: &Engine,
        name: &str,
        broke_off: Option<SystemTime>,
    ) -> Result<Option<(Pieces, bool)>, Error> {
        let restart = move |files: &mut Files| files.restart(broke_off);
        let since = self.on_files(restart).await.unwrap_or(0);
        let options = LogsOptions {
            follow: true,
            stdout: true,
            stderr: true,
            since: i32::try_from(since).unwrap_or(0),
            timestamps: true,
            ..LogsOptions::default()
        };
        let client = engine.client(ACTION).await?;
        let log = client.logs(name, Some(options));
        let name_in_log = name.to_owned();
        let log = log.take_while(move |piece| {
            let is_damaged = is_damage(piece);
            if is_damaged {
                tracing::warn!("Docker container {name_in_log}: the rest of its log is unreadable");
            }
            ready(!is_damaged)
        });
        let mut log = log.peekable();
        let refused = match Pin::new(&mut log).peek().await {
            Some(Err(error)) => Error::new(ACTION, error),
            _ => return Ok(Some((Box::pin(log), true))),
        };
        match refused {
            Error::Refused { status, .. } if status == NOT_IMPLEMENTED => {
                Ok(attach(engine, name).await?.map(|pieces| (pieces, false)))
            }
            refused => Err(refused),
        }
    }

    /// Runs `work` on a thread that may wait for the disk. `None` if the agent is stopping.
    async fn on_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Files) -> T + Send + 'static,
    ) -> Option<T> {
        let files = Arc::clone(&self.files);
        tepui_spawn::spawn_blocking(move || work(&mut files.lock()))
            .await
            .ok()
    }
}

/// Whether the engine reports that it cannot read the rest of its log. It uses a type of frame that
/// the client library rejects. Another attempt would fail at the same place.
fn is_damage(piece: &Result<LogOutput, ClientError>) -> bool {
    matches!(piece, Err(ClientError::IOError { err }) if err.kind() == io::ErrorKind::InvalidData)
}

/// Attaches to a container's output. Attaching before it starts ensures that nothing is missed.
/// `None` if the output must be read from the engine's log.
pub(crate) async fn attach(engine: &Engine, name: &str) -> Result<Option<Pieces>, Error> {
    let options = AttachContainerOptions {
        stream: true,
        stdout: true,
        stderr: true,
        ..AttachContainerOptions::default()
    };
    let attached = engine.call("attach to a container", async |client| {
        match client.attach_container(name, Some(options)).await {
            // The library inspects the container to choose the framing, and rejects the state that
            // Podman 4.0 and 4.1 report at this point.
            Err(ClientError::JsonDataError { .. }) => Ok(None),
            attached => Ok(Some(attached?.output)),
        }
    });
    attached.await
}
