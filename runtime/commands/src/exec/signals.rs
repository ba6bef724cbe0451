//! The signals that end a command, or the program that `tepui exec` runs.

use tepui_node::cli::Failure;
use tepui_node::cli::process::UnlessIgnored;
use tokio::signal::unix::SignalKind;

/// The number of the signal for a terminal that was closed.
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
    /// Starts to listen.
    ///
    /// # Errors
    /// When the host refuses.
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
