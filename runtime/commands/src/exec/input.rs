//! Sends the standard input, and the size of the terminal, to a program in a container.

use super::terminal;
use hyper::body::Bytes;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, read};
use rustix::stdio::stdin;
use std::thread;
use tepui_mesos::v1::ContainerId;
use tepui_process::http::session::{self, Agent, HEARTBEAT, SessionError, sized, typed};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::interval;

/// The maximum number of input chunks queued for the agent.
const PIECES_MAX: usize = 8;

/// The maximum size of an input chunk.
const PIECE_BYTES: usize = 16 << 10;

/// The byte that Ctrl-D sends. It ends the input of a program that has a terminal.
const END_OF_INPUT: u8 = 4;

/// Sends all input to a program. Returns when the input ends or the program exits.
///
/// # Errors
/// If the agent refuses, or the connection breaks.
pub(super) async fn send(
    agent: Agent,
    container_id: ContainerId,
    has_terminal: bool,
) -> Result<(), SessionError> {
    let (records, body) = mpsc::channel(PIECES_MAX);
    let begin = session::input_start(container_id);
    let feeding = async {
        // Sending fails only if the request has finished, in which case its response explains why.
        if records.send(begin).await.is_ok() {
            feed(&records, has_terminal).await;
        }
        drop(records);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        answered = agent.attach_input(body) => answered,
        () = feeding => Ok(()),
    }
}

/// Sends records until the input ends or the request finishes.
async fn feed(records: &mpsc::Sender<Bytes>, has_terminal: bool) {
    let mut input = Some(read_input());
    let mut heartbeat = interval(HEARTBEAT);
    // Watch for changes of the terminal's size. If that signal cannot be caught, the remote program
    // only sees the initial size.
    let mut resized = signal(SignalKind::window_change()).ok();
    if !has_terminal {
        resized = None;
    }
    // On a terminal, Ctrl-D only signals end of input at the start of a line.
    let mut is_line_over = true;
    loop {
        let message = tokio::select! {
            piece = next(&mut input) => match piece {
                Some(bytes) => {
                    is_line_over = bytes.last() == Some(&b'\n');
                    typed(bytes)
                }
                None if has_terminal => {
                    // Keep the request open, because the terminal's size may still change.
                    input = None;
                    typed(vec![END_OF_INPUT; if is_line_over { 1 } else { 2 }])
                }
                None => {
                    let _ = records.send(typed(Vec::new())).await;
                    return;
                }
            },
            () = change(&mut resized) => match terminal::size() {
                Some(size) => sized(size),
                None => continue,
            },
            _ = heartbeat.tick() => session::heartbeat(),
        };
        if records.send(message).await.is_err() {
            return;
        }
    }
}

async fn next(input: &mut Option<mpsc::Receiver<Vec<u8>>>) -> Option<Vec<u8>> {
    match input {
        Some(input) => input.recv().await,
        None => std::future::pending().await,
    }
}

async fn change(resized: &mut Option<Signal>) {
    match resized {
        Some(resized) => drop(resized.recv().await),
        None => std::future::pending().await,
    }
}

/// Reads the standard input on a thread of its own, because it may block forever.
fn read_input() -> mpsc::Receiver<Vec<u8>> {
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    if terminal::is_used_elsewhere() {
        return received;
    }
    thread::spawn(move || {
        loop {
            let mut bytes = vec![0; PIECE_BYTES];
            match read(stdin(), &mut bytes[..]) {
                Ok(count) if count > 0 => {
                    bytes.truncate(count);
                    if pieces.blocking_send(bytes).is_err() {
                        return;
                    }
                }
                Err(Errno::INTR) => {}
                // Another process has set stdin to non-blocking mode, so wait with `poll` until
                // input is available.
                Err(Errno::AGAIN) => {
                    let input = stdin();
                    let mut waiting = [PollFd::new(&input, PollFlags::IN)];
                    // Ignore errors: if `poll` fails, the next read fails too.
                    let _ = poll(&mut waiting, None);
                }
                // End of input, or the terminal was closed.
                Ok(_) | Err(_) => return,
            }
        }
    });
    received
}
