//! Wakes a node at its deadline.

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A timer of the kernel. Tokio's timers wake a thread twice for each wait above 64 ms, and waking
/// up is most of what an idle node does.
#[derive(Debug, Default)]
pub struct Alarm {
    uses_tokio: bool,
    timer: Option<AsyncFd<OwnedFd>>,
    set_to: Option<Instant>,
}

impl Alarm {
    /// Creates an alarm. It belongs to the runtime on which it first waits.
    #[must_use]
    pub fn new() -> Alarm {
        Alarm::default()
    }

    /// An alarm that uses tokio's timers instead, and so needs no file descriptor.
    pub(super) fn of_tokio() -> Alarm {
        Alarm {
            uses_tokio: true,
            ..Alarm::default()
        }
    }

    /// Waits until `deadline`, or forever if there is none. The future is cancel-safe.
    pub async fn until(&mut self, deadline: Option<Instant>) {
        let Some(deadline) = deadline else {
            return std::future::pending().await;
        };
        if deadline <= Instant::now() {
            // A node whose deadlines are always due must not starve its connections.
            return tokio::task::yield_now().await;
        }
        // The kernel's timer fails if the process has run out of file descriptors.
        if self.uses_tokio || self.wait(deadline).await.is_err() {
            tokio::time::sleep_until(deadline.into()).await;
        }
    }

    async fn wait(&mut self, deadline: Instant) -> io::Result<()> {
        let timer = match &mut self.timer {
            Some(timer) => timer,
            none => none.insert(create()?),
        };
        if self.set_to != Some(deadline) {
            set(timer.get_ref(), deadline)?;
            self.set_to = Some(deadline);
        }
        // The timer may still be readable because of an earlier deadline.
        while Instant::now() < deadline {
            timer.readable().await?.clear_ready();
        }
        Ok(())
    }
}

#[expect(
    deprecated,
    reason = "sound for a descriptor that is owned; the new one is unsafe"
)]
fn create() -> io::Result<AsyncFd<OwnedFd>> {
    let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
    let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
    AsyncFd::with_interest(timer, Interest::READABLE)
}

fn set(timer: &OwnedFd, deadline: Instant) -> io::Result<()> {
    // Round up, so that close deadlines share one wake-up. A wait of zero would disarm the timer.
    let wait = deadline.saturating_duration_since(Instant::now());
    let millis = i64::try_from(wait.as_millis() + 1).unwrap_or(i64::MAX);
    let setting = Itimerspec {
        it_interval: Timespec::default(),
        it_value: Timespec {
            tv_sec: millis / 1_000,
            tv_nsec: millis % 1_000 * 1_000_000,
        },
    };
    timerfd_settime(timer, TimerfdTimerFlags::empty(), &setting)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn an_alarm_rings_for_the_latest_deadline_and_never_early() {
        let mut alarm = Alarm::new();
        for cancelled in [Duration::from_secs(3_600), Duration::from_millis(1)] {
            tokio::select! {
                biased;
                () = alarm.until(Some(Instant::now() + cancelled)) => {}
                () = std::future::ready(()) => {}
            }
            tokio::time::sleep(Duration::from_millis(3)).await;
            let deadline = Instant::now() + Duration::from_millis(5);
            alarm.until(Some(deadline)).await;
            assert!(Instant::now() >= deadline);
        }
    }
}
