//! Runs one command for the remote shell.

use crate::FAILED;
use crate::frame::{CHUNK_BYTES, Frame};
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The time between SIGTERM and SIGKILL for a command whose client is gone.
const GRACE: Duration = Duration::from_secs(3);
const GONE_PAUSE: Duration = Duration::from_millis(20);

/// The longest silence towards the client. While the command does not read its input, only a failed
/// write shows that the client is gone.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// How long a refused client has to close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `command`, and exchanges its input, output and exit code over `stream`. The command gets
/// SIGTERM when `stopping` becomes true, and is stopped if the connection breaks.
pub async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    mut command: Command,
    mut stopping: watch::Receiver<bool>,
) -> io::Result<()> {
    command.stdin(Stdio::piped()).process_group(0);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => return refuse(stream, &format!("cannot start /bin/sh: {error}")).await,
    };
    let group = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let signal = |signal| {
        // Ignore errors, because all processes of the group may have exited.
        let _ = group.map(|group| kill_process_group(group, signal));
    };
    let (mut reader, mut writer) = tokio::io::split(stream);
    let input = copy_input(&mut reader, child.stdin.take());
    let forward_stop = async {
        if stopping.wait_for(|is_stopping| *is_stopping).await.is_ok() {
            signal(Signal::TERM);
        }
        std::future::pending().await
    };
    let status = tokio::select! {
        status = until_exit(&mut child, &mut writer) => status.ok(),
        () = input => None,
        never = forward_stop => never,
    };
    let Some(status) = status else {
        signal(Signal::TERM);
        if timeout(GRACE, until_gone(&mut child, group)).await.is_err() {
            signal(Signal::KILL);
        }
        return child.wait().await.map(drop);
    };
    Frame::Exit(exit_code(status)).send(&mut writer).await?;
    // Let the client close the connection, however slowly it reads. It could otherwise lose the
    // last frames.
    let discarded = tokio::io::copy(&mut reader, &mut tokio::io::sink()).await;
    discarded.map(drop)
}

/// Waits for all processes of the command. A shell can exit before its children.
async fn until_gone(child: &mut Child, group: Option<Pid>) {
    // The status is of no interest, because there is no client to send it to.
    let _ = child.wait().await;
    while group.is_some_and(|group| test_kill_process_group(group).is_ok()) {
        sleep(GONE_PAUSE).await;
    }
}

/// Makes the remote shell print `why` and fail.
pub async fn refuse(mut stream: impl AsyncRead + AsyncWrite + Unpin, why: &str) -> io::Result<()> {
    let line = format!("tepui: {why}\n").into_bytes();
    Frame::Stderr(line).send(&mut stream).await?;
    Frame::Exit(FAILED).send(&mut stream).await?;
    timeout(CLOSE_TIMEOUT, copy_input(&mut stream, None)).await?;
    Ok(())
}

/// The exit code, or 128 + signal.
pub fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok())
        .unwrap_or(FAILED)
}

/// Returns when the connection is closed. Input is discarded once the command has closed its end.
async fn copy_input(reader: &mut (impl AsyncRead + Unpin), mut stdin: Option<ChildStdin>) {
    while let Ok(Frame::Stdin(bytes)) = Frame::receive(reader).await {
        if let Some(open) = &mut stdin
            && (bytes.is_empty() || open.write_all(&bytes).await.is_err())
        {
            stdin = None;
        }
    }
}

/// Sends the command's output until all its processes have closed it, and then reaps the command.
async fn until_exit(
    child: &mut Child,
    writer: &mut (impl AsyncWrite + Unpin),
) -> io::Result<ExitStatus> {
    let mut stdout = child.stdout.take();
    let mut stderr = child.stderr.take();
    loop {
        let has_output = stdout.is_some() || stderr.is_some();
        let frame = tokio::select! {
            chunk = next_chunk(&mut stdout) => chunk.map(Frame::Stdout),
            chunk = next_chunk(&mut stderr) => chunk.map(Frame::Stderr),
            status = child.wait(), if !has_output => return status,
            () = sleep(HEARTBEAT_INTERVAL) => Some(Frame::Stdout(Vec::new())),
        };
        if let Some(frame) = frame {
            frame.send(writer).await?;
        }
    }
}

/// At the end of the output, closes the pipe and returns `None`. Never returns for a closed pipe.
async fn next_chunk(pipe: &mut Option<impl AsyncRead + Unpin>) -> Option<Vec<u8>> {
    let Some(open) = pipe else {
        return std::future::pending().await;
    };
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    match open.read_buf(&mut chunk).await {
        Ok(1..) => Some(chunk),
        _ => {
            *pipe = None;
            None
        }
    }
}
