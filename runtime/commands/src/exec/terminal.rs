//! The user's terminal, while a program in a container uses it.

use rustix::process::getpgrp;
use rustix::stdio::{stdin, stdout};
use rustix::termios::{
    OptionalActions, Termios, isatty, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr,
};
use std::io;
use tepui_mesos::v1::tty_info::WindowSize;

/// Whether both standard input and standard output are terminals. If only one is, the other may be
/// a file, and a remote terminal would corrupt its data by adding carriage returns.
pub(super) fn is_present() -> bool {
    isatty(stdin()) && isatty(stdout())
}

/// Whether this process is a background job of the terminal on its standard input. The kernel would
/// stop it if it read from that terminal.
pub(super) fn is_used_elsewhere() -> bool {
    let foreground = tcgetpgrp(stdin());
    foreground.is_ok_and(|foreground| foreground != getpgrp())
}

/// The size of the terminal, or `None` if neither standard input nor output is a terminal.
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

/// Raw mode, in which all keys are forwarded, including Ctrl-C and Ctrl-Z. Dropping the value
/// restores the terminal.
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
