//! Follows the output of tasks: reads their files from the agents' sandboxes as they grow.

use super::agents::{allowed, find_agent};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use tepui_api::encoded;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_process::cli::Failure;
use tepui_process::http::client;
use tepui_process::net::find::Masters;
use tokio::sync::{Notify, watch};

/// The pause before a file that has not grown is read again.
const PAUSE: Duration = Duration::from_millis(100);

/// After this many consecutive failures to read a finished task's output, the rest counts as lost.
const TRIES_MAX: usize = 50;

/// The maximum number of bytes that are read from a file at a time. The limit is needed because a
/// task may write faster than this process reads.
const READ_BYTES: usize = 4 << 20;

/// The exit status that shells report for a command that wrote to a closed pipe.
const PIPE_CLOSED: u8 = 141;

/// Identifies the task whose output is read, and the agent to read it from.
#[derive(Clone, Debug)]
pub struct Source {
    /// Masters to ask where the agent is.
    pub masters: Masters,
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task's id.
    pub task_id: TaskId,
    /// The agent on which the task runs.
    pub agent_id: AgentId,
    /// Whether each line begins with the task's id.
    pub is_labelled: bool,
    /// Notified when the output cannot be written.
    pub unwritable: Arc<Notify>,
}

/// Tracks how much of one of a task's output files has been printed.
#[derive(Debug, Default)]
struct Shown {
    offset: u64,
    /// The beginning of a line that the task has not finished yet. Only used if lines are labelled.
    rest: Vec<u8>,
}

/// Lines longer than this are shown in parts.
const LINE_BYTES_MAX: usize = 64 << 10;

impl Shown {
    /// Adds `bytes`, and returns the lines that are now complete, each with `label` in front.
    fn lines(&mut self, label: &str, bytes: &[u8]) -> Vec<u8> {
        let mut lines = Vec::with_capacity(bytes.len());
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.rest.extend_from_slice(part);
            if self.rest.ends_with(b"\n") || self.rest.len() > LINE_BYTES_MAX {
                lines.extend(self.end(label));
            }
        }
        lines
    }

    /// Returns the unfinished line, with a newline added. Used at the end of the output, and for
    /// overlong lines.
    fn end(&mut self, label: &str) -> Vec<u8> {
        let rest = std::mem::take(&mut self.rest);
        if rest.is_empty() {
            return rest;
        }
        let end: &[u8] = if rest.ends_with(b"\n") { b"" } else { b"\n" };
        [b"[", label.as_bytes(), b"] ", &rest, end].concat()
    }
}

/// Copies a task's stdout and stderr to those of this process. Returns when the task has ended
/// (`over` is true) and all of its output was copied.
///
/// # Errors
/// When some of the output is lost: this process cannot write it, or the agent does not answer.
pub async fn follow(source: Source, mut over: watch::Receiver<bool>) -> Result<(), Failure> {
    let task_id = &source.task_id;
    let unwritable = |error: io::Error| {
        source.unwritable.notify_one();
        let message = format!("cannot write the output of {task_id}: {error}");
        let code = match error.kind() {
            io::ErrorKind::BrokenPipe => PIPE_CLOSED,
            _ => 1,
        };
        Failure { message, code }
    };
    let mut address = None;
    let mut files = ["stdout", "stderr"].map(|name| (name, Shown::default()));
    let mut failures = 0;
    loop {
        // Read the flag before the files. Once a task is reported as finished, all of its output
        // has been written, so the reads below get everything.
        let last = *over.borrow_and_update();
        match round(&source, &mut address, &mut files).await {
            Ok(grown) => {
                failures = 0;
                if last && !grown {
                    for (name, shown) in &mut files {
                        show(name, &shown.end(task_id.as_str())).map_err(unwritable)?;
                    }
                    return Ok(());
                }
                if grown {
                    continue;
                }
            }
            Err(CopyError::Write(error)) => return Err(unwritable(error)),
            Err(CopyError::Read(error)) => {
                tracing::debug!(%error, "cannot read the output");
                address = None;
                failures += 1;
                if last && failures > TRIES_MAX {
                    let message = format!("the rest of the output of {task_id} is lost: {error}");
                    return Err(Failure::run(message));
                }
            }
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            changed = over.changed() => if changed.is_err() {
                return Ok(());
            },
        }
    }
}

/// Why output could not be copied.
#[derive(Debug)]
enum CopyError {
    /// The agent did not answer, or no master has its address.
    Read(String),
    /// This process's stdout or stderr cannot be written.
    Write(io::Error),
}

impl From<String> for CopyError {
    fn from(error: String) -> CopyError {
        CopyError::Read(error)
    }
}

/// Shows what the task has added to its two output files since the last call. Returns whether there
/// was anything.
async fn round(
    source: &Source,
    address: &mut Option<String>,
    files: &mut [(&'static str, Shown); 2],
) -> Result<bool, CopyError> {
    let agent = match address {
        Some(address) => address.clone(),
        None => {
            let found = find_agent(&source.masters, &source.agent_id).await?;
            address.insert(found).clone()
        }
    };
    let mut grown = false;
    for (name, shown) in files.iter_mut() {
        let offset = shown.offset;
        let path = format!(
            "/files/download?offset={offset}&exact=true\
             &path=/frameworks/{}/executors/{}/runs/latest/{name}",
            encoded(source.framework_id.as_str()),
            encoded(source.task_id.as_str()),
        );
        let answer = client::Expect::Agent
            .get_start(&agent, &path, READ_BYTES)
            .await
            .map_err(|error| error.to_string())?;
        // Skip a missing file, because a task that never started has no files.
        if answer.status == hyper::StatusCode::NOT_FOUND {
            continue;
        }
        if answer.status == hyper::StatusCode::GONE
            && let Ok(first) = String::from_utf8_lossy(&answer.body).parse::<u64>()
            && first > offset
        {
            let id = source.task_id.as_str();
            let missed = first - offset;
            let text = format!(
                "tepui: {id}: missed {missed} bytes of {name} that are no longer kept: to keep \
                 all, set TEPUI_OUTPUT_FILE_SIZE=0 in the task's environment\n"
            );
            let shown_end = show(name, &shown.end(id));
            let told = shown_end.and_then(|()| show("stderr", text.as_bytes()));
            told.map_err(CopyError::Write)?;
            (shown.offset, grown) = (first, true);
            continue;
        }
        allowed(&agent, &answer)?;
        if !answer.status.is_success() {
            let error = format!("{agent}{path}: {}", answer.status);
            return Err(CopyError::Read(error));
        }
        if answer.body.is_empty() {
            continue;
        }
        shown.offset += answer.body.len() as u64;
        grown = true;
        let written = if source.is_labelled {
            show(name, &shown.lines(source.task_id.as_str(), &answer.body))
        } else {
            show(name, &answer.body)
        };
        written.map_err(CopyError::Write)?;
    }
    Ok(grown)
}

/// Writes to our own `stdout` or `stderr`.
pub(super) fn show(name: &str, bytes: &[u8]) -> io::Result<()> {
    // This write may block for hours, for example while a pager shows a full screen.
    tokio::task::block_in_place(|| match name {
        "stdout" => {
            let mut out = io::stdout().lock();
            out.write_all(bytes).and_then(|()| out.flush())
        }
        _ => io::stderr().lock().write_all(bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_several_tasks_keep_together() {
        let mut shown = Shown::default();
        assert_eq!(shown.lines("a.0", b"one\ntw"), b"[a.0] one\n");
        assert_eq!(shown.lines("a.0", b"o\n\nend"), b"[a.0] two\n[a.0] \n");
        assert_eq!(shown.end("a.0"), b"[a.0] end\n");
        assert_eq!(shown.end("a.0"), b"");
    }
}
