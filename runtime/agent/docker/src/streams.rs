//! The input and output of a program that a client runs in a container.

use crate::engine::Engine;
use crate::error::Error;
use crate::output::Pieces;
use bollard::container::LogOutput;
use bollard::exec::{StartExecOptions, StartExecResults};
use futures_util::StreamExt;
use std::pin::Pin;
use tokio::io::{AsyncWrite, AsyncWriteExt, DuplexStream, duplex};

/// The buffer size for each of stdout and stderr, in bytes.
const WAITING_BYTES: usize = 64 << 10;

/// The input and output of a program in a container.
pub struct Streams {
    /// The program's input. Shut it down to end the input.
    pub stdin: Pin<Box<dyn AsyncWrite + Send>>,
    /// The program's stdout. With a terminal, this carries all of the program's output.
    pub stdout: DuplexStream,
    /// The program's stderr. Empty with a terminal.
    pub stderr: DuplexStream,
}

/// Starts the exec instance `id`, which was already created in Docker Engine, and connects to its
/// program's input and output.
pub(crate) async fn start(
    engine: &Engine,
    action: &'static str,
    id: &str,
    has_terminal: bool,
) -> Result<Streams, Error> {
    let options = StartExecOptions {
        tty: has_terminal,
        output_capacity: Some(WAITING_BYTES),
        detach: false,
    };
    let started = engine.call_within(engine.timeouts().start, action, async |client| {
        client.start_exec(id, Some(options)).await
    });
    let StartExecResults::Attached { output, input } = started.await? else {
        unreachable!("the program is not detached");
    };
    let (stdout, to_stdout) = duplex(WAITING_BYTES);
    let (stderr, to_stderr) = duplex(WAITING_BYTES);
    tepui_spawn::spawn(divide(output, to_stdout, to_stderr));
    Ok(Streams {
        stdin: input,
        stdout,
        stderr,
    })
}

/// Passes each piece to its stream. Closes both streams when the output ends, or when the engine or
/// the reader is gone.
async fn divide(mut pieces: Pieces, mut stdout: DuplexStream, mut stderr: DuplexStream) {
    while let Some(Ok(piece)) = pieces.next().await {
        let to = match piece {
            LogOutput::StdErr { .. } => &mut stderr,
            _ => &mut stdout,
        };
        if to.write_all(piece.as_ref()).await.is_err() {
            return;
        }
    }
}
