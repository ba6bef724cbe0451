//! Relays a container's input and output between its program and the agent's clients.

mod listeners;

use super::start::Streams;
use listeners::{Listeners, PIECE_BYTES};
use parking_lot::Mutex;
use rustix::io::ioctl_fionbio;
use std::fs::File;
use std::io::{self, pipe};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use tepui_isolation::launch::resize;
use tepui_isolation::spec::TerminalSize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

pub use listeners::{CutOff, Listener, Output, Piece, Pieces};

/// How many pieces of input may wait for the program before the client is blocked.
const PIECES_MAX: usize = 64;

/// A container's input and output.
#[derive(Clone, Debug)]
pub struct Session {
    input: Arc<Mutex<Option<mpsc::Sender<Vec<u8>>>>>,
    /// A semaphore with one permit, so that only one client at a time can send input.
    input_turn: Arc<Semaphore>,
    output: Arc<Listeners>,
    /// Whether the owner, the client that started the container, has subscribed to the output.
    /// Until then, nothing is read from the program.
    joined: Arc<watch::Sender<bool>>,
    /// Whether the program has exited.
    over: Arc<watch::Sender<bool>>,
    /// The program's terminal. `None` if the program uses pipes for its input and output.
    terminal: Option<Terminal>,
}

/// Where the master end of a program's pseudo-terminal is held, which decides how the terminal is
/// resized.
#[derive(Clone, Debug)]
pub(super) enum Terminal {
    /// This process holds the terminal's master end.
    Own(Arc<OwnedFd>),
    /// Another program holds the master end, and receives size changes through this channel.
    Foreign(Arc<watch::Sender<TerminalSize>>),
}

/// The permit to send input to a program. Only one client at a time holds it.
#[derive(Debug)]
pub struct InputTurn {
    _permit: OwnedSemaphorePermit,
}

/// The error when input cannot be sent to a program, because it has closed its standard input or
/// has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InputClosed;

impl Session {
    /// Opens the input and output for a program that is about to start, and returns the program's
    /// ends. Must be called within a runtime.
    ///
    /// # Errors
    /// When the host has run out of pipes.
    pub(super) fn open() -> Result<(Session, Streams), String> {
        let failed = |error: io::Error| format!("cannot create a pipe: {error}");
        let (stdin, input) = pipe().map_err(failed)?;
        let (out, stdout) = pipe().map_err(failed)?;
        let (err, stderr) = pipe().map_err(failed)?;
        let streams = Streams {
            stdin: Some(stdin.into()),
            stdout: stdout.into(),
            stderr: stderr.into(),
            for_client: true,
        };
        let input = Sender::from_owned_fd(OwnedFd::from(input)).map_err(failed)?;
        let out = Receiver::from_owned_fd(OwnedFd::from(out)).map_err(failed)?;
        let err = Receiver::from_owned_fd(OwnedFd::from(err)).map_err(failed)?;
        let session = Session::connect(input, out, Some(err), None);
        Ok((session, streams))
    }

    /// Creates the session for a program that has a terminal, which carries both the program's
    /// input and its output. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the host has run out of file descriptors.
    pub(super) fn of_terminal(terminal: OwnedFd) -> Result<Session, String> {
        let failed = |error: io::Error| format!("cannot use a terminal: {error}");
        ioctl_fionbio(&terminal, true).map_err(|error| failed(error.into()))?;
        let copy = || terminal.try_clone().map(File::from);
        let input = copy().and_then(Sender::from_file_unchecked);
        let out = copy().and_then(Receiver::from_file_unchecked);
        let input = input.map_err(failed)?;
        let out = out.map_err(failed)?;
        let terminal = Some(Terminal::Own(Arc::new(terminal)));
        Ok(Session::connect(input, out, None::<Receiver>, terminal))
    }

    /// Connects the input and both outputs of a program. With a terminal there is only one output.
    /// Must be called within a runtime.
    pub(super) fn connect<I, O, E>(
        input: I,
        out: O,
        err: Option<E>,
        terminal: Option<Terminal>,
    ) -> Session
    where
        I: AsyncWrite + Send + Unpin + 'static,
        O: AsyncRead + Send + Unpin + 'static,
        E: AsyncRead + Send + Unpin + 'static,
    {
        let (input_sender, input_pieces) = mpsc::channel(PIECES_MAX);
        let (joined, mut first) = watch::channel(false);
        let session = Session {
            input: Arc::new(Mutex::new(Some(input_sender))),
            input_turn: Arc::new(Semaphore::new(1)),
            output: Arc::default(),
            joined: Arc::new(joined),
            over: Arc::default(),
            terminal,
        };
        tepui_spawn::spawn(write(input, input_pieces));
        let output = Arc::clone(&session.output);
        tepui_spawn::spawn(async move {
            // Do not read until there is a listener, or that output would be lost. The wait fails
            // if the session is dropped, which happens if its program was never started or has
            // exited.
            if first.wait_for(|joined| *joined).await.is_err() {
                return;
            }
            let stdout = read(out, Output::Stdout, &output);
            let stderr = async {
                if let Some(err) = err {
                    read(err, Output::Stderr, &output).await;
                }
            };
            tokio::join!(stdout, stderr);
            output.end();
        });
        session
    }

    /// Subscribes to the output from now on; `None` if the output has ended.
    #[must_use]
    pub fn listen(&self, listener: Listener) -> Option<(Pieces, CutOff)> {
        let listening = self.output.add(listener)?;
        if listener == Listener::Owner {
            self.joined.send_replace(true);
        }
        Some(listening)
    }

    /// Lets a client send input; `None` while another one does.
    #[must_use]
    pub fn take_input(&self) -> Option<InputTurn> {
        let permit = Arc::clone(&self.input_turn).try_acquire_owned().ok()?;
        Some(InputTurn { _permit: permit })
    }

    /// Sends input to the program. Waits while the program is not reading and the queue is full.
    ///
    /// # Errors
    /// If the program has closed its input or has exited.
    pub async fn send(&self, _turn: &InputTurn, bytes: Vec<u8>) -> Result<(), InputClosed> {
        let input = self.input.lock().clone();
        let input = input.ok_or(InputClosed)?;
        input.send(bytes).await.map_err(|_| InputClosed)
    }

    /// Closes the program's input, once all that was sent before has been read.
    pub fn end_input(&self) {
        self.input.lock().take();
    }

    /// Changes the size of the program's terminal.
    ///
    /// # Errors
    /// When it has none.
    pub fn resize(&self, size: TerminalSize) -> io::Result<()> {
        match &self.terminal {
            Some(Terminal::Own(terminal)) => resize(terminal, size),
            Some(Terminal::Foreign(sizes)) => {
                sizes.send_replace(size);
                Ok(())
            }
            None => Err(rustix::io::Errno::NOTTY.into()),
        }
    }

    /// Whether the program has a terminal. Then a client ends the input by typing ctrl-D.
    #[must_use]
    pub fn has_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Called when the program has exited. Closes its input, and extends the buffer for the last
    /// output, so that the streams finish even if the owner is not reading.
    pub fn end(&self) {
        self.end_input();
        self.output.make_room();
        self.over.send_replace(true);
    }

    /// Resolves when the program has exited.
    pub async fn ended(&self) {
        // The wait cannot fail, because `self` owns the channel's sender.
        let _ = self.over.subscribe().wait_for(|over| *over).await;
    }
}

async fn write(mut input: impl AsyncWrite + Unpin, mut pieces: mpsc::Receiver<Vec<u8>>) {
    while let Some(piece) = pieces.recv().await {
        // Stop forwarding input if the write fails, which happens when the program has closed its
        // input.
        if input.write_all(&piece).await.is_err() {
            return;
        }
    }
    // A connection needs an explicit shutdown to signal end of input. It may already be broken.
    let _ = input.shutdown().await;
}

async fn read(mut from: impl AsyncRead + Unpin, output: Output, to: &Listeners) {
    let mut bytes = vec![0; PIECE_BYTES];
    while let Ok(count) = from.read(&mut bytes).await {
        if count == 0 {
            return;
        }
        to.send((output, Arc::from(&bytes[..count]))).await;
    }
}

#[cfg(test)]
mod tests;
