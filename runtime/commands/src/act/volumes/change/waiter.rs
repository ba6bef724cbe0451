//! Waits that are cut short by `--timeout`, or when the user interrupts the command.

use crate::act::service::{Service, after, failed, until};
use crate::exec::signals::EndSignals;
use crate::failure::Failure;
use crate::session::Session;
use std::ops::ControlFlow::{self, Break};
use std::time::Duration;

/// How long the runtime may take to deliver a signal that has arrived.
const DELIVERY: Duration = Duration::from_millis(1);

pub struct Waiter {
    timeout: Duration,
    signals: Option<EndSignals>,
}

impl Waiter {
    /// Creates a waiter that does not catch signals, so they terminate the process as usual.
    pub fn new(timeout: Duration) -> Waiter {
        Waiter {
            timeout,
            signals: None,
        }
    }

    /// Creates a waiter that catches signals. A signal then only fails the wait, so that the
    /// command can clean up.
    pub fn catching_signals(timeout: Duration, service: &Service) -> Result<Waiter, Failure> {
        let signals = service.runtime.block_on(async { EndSignals::listen() });
        Ok(Waiter {
            timeout,
            signals: Some(signals.map_err(|why| failed(why.message))?),
        })
    }

    /// Runs `work` to completion without a time limit. If a signal arrives first, abandons the work
    /// and fails as interrupted.
    pub fn run(
        &mut self,
        service: &Service,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let Some(signals) = &mut self.signals else {
            return service.runtime.block_on(work);
        };
        service.runtime.block_on(async {
            tokio::select! {
                biased;
                number = signals.next() => Err(Failure::new(128 + number as u8, "interrupted")),
                result = work => result,
            }
        })
    }

    /// Fails if a signal has arrived since the last check.
    pub fn check(&mut self, service: &Service) -> Result<(), Failure> {
        self.run(service, async {
            tokio::time::sleep(DELIVERY).await;
            Ok(())
        })
    }

    /// Like [`until`], but also fails when a signal arrives.
    pub fn until<T>(
        &mut self,
        session: &mut Session<'_, '_>,
        service: &mut Service,
        mut look: impl FnMut(&mut Session<'_, '_>, &mut Service) -> Looked<T>,
    ) -> Result<T, Failure> {
        let end = after(session, self.timeout);
        until(session, end, |session| match self.check(service) {
            Ok(()) => Ok(look(session, service)?.map_break(Ok)),
            Err(interrupted) => Ok(Break(Err(interrupted))),
        })?
    }
}

/// The outcome of one poll: the result, or the reason to keep waiting.
type Looked<T> = Result<ControlFlow<T, String>, Failure>;
