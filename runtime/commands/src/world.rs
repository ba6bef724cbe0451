//! The environment that the commands run in: masters, a clock and a terminal.

use crate::failure::Failure;
use std::fmt;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::time::Duration;
use tepui_api::time::Moment;

/// A request to a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The path and the query, encoded.
    pub path: &'a str,
    /// JSON to send with `POST`; `None` for a `GET`.
    pub body: Option<&'a str>,
    /// The timeout for the whole response, including its body. When it expires, reading the body
    /// fails with [`std::io::ErrorKind::TimedOut`]. `None` for endless streams.
    pub timeout: Option<Duration>,
    /// Whether the request may be sent to another master if the first one does not answer.
    pub is_repeatable: bool,
}

impl<'a> Request<'a> {
    pub(crate) fn new(path: &'a str, body: Option<&'a str>, timeout: Option<Duration>) -> Self {
        Request {
            path,
            body,
            timeout,
            is_repeatable: true,
        }
    }
}

/// A master's response, with a streaming body.
pub struct Reply {
    pub status: u16,
    /// The body, read as it arrives. It may never end.
    pub body: Box<dyn Read>,
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}

/// No master responded. The message lists each master and its error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreachable(pub String);

/// The commands' interface to the outside world.
pub trait World {
    /// Sends a request to one master after another until one answers, and follows redirects to the
    /// leader. `masters` has any of the forms that `--master` takes elsewhere: `host:port`, several
    /// of them, `zk://..` or `file://..`.
    ///
    /// # Errors
    /// If no master answers.
    fn send(&mut self, masters: &str, request: &Request<'_>) -> Result<Reply, Unreachable>;

    fn now(&self) -> Moment;

    fn sleep(&mut self, time: Duration);

    /// While this is on, [`World::sleep`] returns early once the latest response with a scheduler's
    /// data is out of date. Only for commands that sleep between queries of a scheduler.
    fn follow_changes(&mut self, _is_on: bool) {}

    /// After [`World::follow_changes`], shortens the next sleeps, because a task is writing output.
    /// Masters give no notice of that.
    fn expect_output(&mut self) {}

    /// Prints a prompt and reads a line, without its newline. Returns `None` if standard input is
    /// not a terminal, or is closed.
    fn ask(&mut self, question: &str) -> Option<String>;

    /// Enters (`true`) or leaves raw mode for `tepui top`. In raw mode, keys arrive immediately,
    /// are not echoed, and raise no signals, not even Ctrl-C. Returns false if standard input is
    /// not a terminal.
    fn take_terminal(&mut self, taken: bool) -> bool {
        let _ = taken;
        false
    }

    /// Waits up to `time` for key presses. Returns the bytes that the terminal sent.
    fn keys(&mut self, time: Duration) -> Vec<u8> {
        self.sleep(time);
        Vec::new()
    }

    /// Keeps Ctrl-C and SIGTERM from ending the process. [`World::interrupts`] then counts them.
    fn catch_interrupts(&mut self) {}

    /// Whether standard input is a pipe or a file with unread data.
    fn has_piped_input(&self) -> bool {
        false
    }

    /// How often the process was interrupted since [`World::catch_interrupts`].
    fn interrupts(&mut self) -> usize {
        0
    }

    /// The exit code for the latest interrupt: as in shells, 128 plus the number of its signal.
    fn interrupt_code(&self) -> u8 {
        crate::code::INTERRUPTED
    }

    /// The size of the terminal now. `None` if it cannot have changed since the command began.
    fn screen(&self) -> Option<Screen> {
        None
    }
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Screen {
    pub columns: usize,
    pub rows: usize,
}

/// The output streams, terminal and settings that a command runs with.
pub struct Environment<'a> {
    pub world: &'a mut dyn World,
    /// Standard output. Results, and nothing else.
    pub out: &'a mut dyn Write,
    /// Standard error. Errors and hints.
    pub errors: &'a mut dyn Write,
    /// The terminal, if standard output is one.
    pub screen: Option<Screen>,
    /// Whether output may use colour. False if `NO_COLOR` is set, or standard output is not a
    /// terminal.
    pub has_colour: bool,
    /// The directory of `contexts.toml`: `$XDG_CONFIG_HOME/tepui` or `~/.config/tepui`.
    pub settings: Option<PathBuf>,
    /// The variable `MESOS_MASTER`. It is used if nothing else names a master.
    pub mesos_master: Option<String>,
    /// Returns the definition of the program's command line, with all subcommands and flags. Shell
    /// completions and man pages are generated from it.
    pub program: fn() -> clap::Command,
    /// The list, `apps` or `jobs`, whose scheduler has failed to answer, and that failure.
    pub unanswered: Option<(&'static str, Failure)>,
}

/// What some work has printed, and how it has ended.
pub(crate) struct Captured {
    pub out: Vec<u8>,
    pub errors: Vec<u8>,
    pub result: Result<(), Failure>,
}

impl Environment<'_> {
    /// Runs `work` with its output and its hints in memory.
    pub(crate) fn capture(
        &mut self,
        work: &mut dyn FnMut(&mut Environment<'_>) -> Result<(), Failure>,
    ) -> Captured {
        let mut out = Vec::new();
        let mut errors = Vec::new();
        let mut inner = Environment {
            world: &mut *self.world,
            out: &mut out,
            errors: &mut errors,
            screen: self.screen,
            has_colour: self.has_colour,
            settings: self.settings.clone(),
            mesos_master: self.mesos_master.clone(),
            program: self.program,
            unanswered: None,
        };
        let result = work(&mut inner);
        self.unanswered = inner.unanswered;
        Captured {
            out,
            errors,
            result,
        }
    }
}

impl fmt::Debug for Environment<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Surroundings")
            .field("screen", &self.screen)
            .field("has_colour", &self.has_colour)
            .finish_non_exhaustive()
    }
}
