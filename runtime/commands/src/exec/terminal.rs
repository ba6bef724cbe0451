//! The user's terminal, while a program in a container uses it.

use rustix::process::getpgrp;
use rustix::stdio::{stdin, stdout};
use rustix::termios::{
    OptionalActions, Termios, isatty, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr,
};
use std::io;
use tepui_mesos::v1::tty_info::WindowSize;

/// Whether both the input and the output are a terminal. If only one is, the other may be a file,
/// which a terminal would change: it adds a carriage return to each line.
pub(super) fn is_present() -> bool {
    isatty(stdin()) && isatty(stdout())
}

/// Whether the standard input is a terminal that a shell has given to another job. The kernel stops
/// a job that reads it then.
pub(super) fn is_used_elsewhere() -> bool {
    let foreground = tcgetpgrp(stdin());
    foreground.is_ok_and(|foreground| foreground != getpgrp())
}

/// The size of the terminal; `None` if neither the input nor the output is one.
pub(super) fn size() -> Option<WindowSize> {
    let size = tcgetwinsize(stdout()).or_else(|_| tcgetwinsize(stdin()));
    let size = size
        .ok()
        .filter(|size| size.ws_row > 0 && size.ws_col > 0)?;
    Some(WindowSize {
        rows: Some(size.ws_row.into()),
        columns: Some(size.ws_col.into()),
    })
}

/// Passes all keys on, also ctrl-C and ctrl-Z. Dropping the value restores the terminal.
#[derive(Debug)]
pub(crate) struct Raw(Termios);

impl Raw {
    /// Puts the terminal on standard input into raw mode.
    ///
    /// # Errors
    /// If standard input is not a terminal.
    pub(crate) fn begin() -> io::Result<Raw> {
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(Raw(before))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}
