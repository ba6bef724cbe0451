//! How the agent learns whether a program was started.

use super::Error;
use super::stage::{receive, send};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

/// The byte that the starter sends just before it executes the program.
const STARTING: u8 = 0;

/// The byte that is sent along with the file descriptor of the terminal's master end. Any byte
/// other than `STARTING` and `TERMINAL` is part of an error message.
const TERMINAL: u8 = 1;

/// The maximum number of bytes that are read of a failed launch's error message.
const ERROR_BYTES_MAX: usize = 16 << 10;

/// The pending result of a launch. Wait for it either with [`Report::wait`] on a thread that may
/// block, or by calling [`Report::advance`] whenever the socket is readable.
#[derive(Debug)]
pub struct Report {
    socket: UnixStream,
    received: Vec<u8>,
    terminal: Option<OwnedFd>,
}

/// A container whose program was started.
#[derive(Debug)]
pub struct Started {
    /// The master end of the program's terminal, if the spec asks for one. Write to it to send
    /// keyboard input, and read from it to get the program's output.
    pub terminal: Option<OwnedFd>,
}

impl Report {
    pub(super) fn new(socket: UnixStream) -> Report {
        Report {
            socket,
            received: Vec::new(),
            terminal: None,
        }
    }

    /// Blocks until the program was started. Returns at once after [`Report::set_nonblocking`].
    ///
    /// # Errors
    /// The error explains why it was not started.
    pub fn wait(mut self) -> Result<Started, Error> {
        match self.advance() {
            Some(result) => result,
            None => Err(Error::Pending),
        }
    }

    /// Makes [`Report::advance`] return instead of blocking.
    ///
    /// # Errors
    /// When the socket does not allow it.
    pub fn set_nonblocking(&self) -> io::Result<()> {
        self.socket.set_nonblocking(true)
    }

    /// Reads what has arrived. `None` if the program is still being started. Returns the error if
    /// it could not be started.
    pub fn advance(&mut self) -> Option<Result<Started, Error>> {
        let mut bytes = [0; 512];
        loop {
            match receive(&self.socket, &mut bytes) {
                Ok((0, _)) => return Some(self.result()),
                Ok((count, files)) => {
                    self.terminal = files.into_iter().next().or(self.terminal.take());
                    let room = ERROR_BYTES_MAX.saturating_sub(self.received.len());
                    self.received.extend(&bytes[..count.min(room)]);
                }
                // The supervisor has exited without reading its spec.
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                    return Some(self.result());
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) => return Some(Err(Error::host("observe the launch")(error))),
            }
        }
    }

    fn result(&mut self) -> Result<Started, Error> {
        let is_text = |byte: &&u8| ![STARTING, TERMINAL].contains(byte);
        let text: Vec<u8> = self.received.iter().filter(is_text).copied().collect();
        if !text.is_empty() {
            return Err(Error::Helper(String::from_utf8_lossy(&text).into_owned()));
        }
        if !self.received.contains(&STARTING) {
            return Err(Error::Killed);
        }
        let terminal = self.terminal.take();
        Ok(Started { terminal })
    }
}

impl AsFd for Report {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Reports an error to the agent, or to the program's stderr if the agent is gone. An empty error
/// is skipped: it means that another stage has already reported the cause.
pub(super) fn fail(report: Option<&OwnedFd>, error: &str) {
    if error.is_empty() {
        return;
    }
    let sent = report.map(|report| send(report, error.as_bytes(), &[]));
    if !matches!(sent, Some(Ok(()))) {
        eprintln!("{error}");
    }
}

/// Reports that the program is about to start. Errors are ignored, because the agent may be gone.
pub(super) fn starting(report: &OwnedFd) {
    let _ = send(report, &[STARTING], &[]);
}

/// Sends the terminal's master end to the agent. Errors are ignored, because the agent may be gone.
pub(super) fn terminal(report: &OwnedFd, master: &OwnedFd) {
    let _ = send(report, &[TERMINAL], &[master.as_fd()]);
}
