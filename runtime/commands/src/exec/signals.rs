//! The signals that terminate a command, or that are forwarded to the program run by `tepui exec`.

use tepui_process::cli::Failure;
use tepui_process::cli::process::UnlessIgnored;
use tokio::signal::unix::SignalKind;

/// The number of SIGHUP, which is sent when the terminal is closed.
pub(super) const HANGUP: i32 = 1;

/// Listeners for all termination signals.
#[derive(Debug)]
pub(crate) struct EndSignals {
    hangup: UnlessIgnored,
    interrupt: UnlessIgnored,
    quit: UnlessIgnored,
    terminate: UnlessIgnored,
}

impl EndSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// If the operating system rejects a handler.
    pub(crate) fn listen() -> Result<EndSignals, Failure> {
        Ok(EndSignals {
            hangup: UnlessIgnored::listen(SignalKind::hangup())?,
            interrupt: UnlessIgnored::listen(SignalKind::interrupt())?,
            quit: UnlessIgnored::listen(SignalKind::quit())?,
            terminate: UnlessIgnored::listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal, and returns its number.
    pub(crate) async fn next(&mut self) -> i32 {
        let kind = tokio::select! {
            () = self.hangup.next() => SignalKind::hangup(),
            () = self.interrupt.next() => SignalKind::interrupt(),
            () = self.quit.next() => SignalKind::quit(),
            () = self.terminate.next() => SignalKind::terminate(),
        };
        kind.as_raw_value()
    }
}
