//! Lets background work sleep while the scheduler is idle.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The pause after activity that follows a quiet time. One request or election causes several
/// steps, and a single read after the last of them is enough.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Reports that the scheduler has received a request or published an output, or that its status has
/// changed. Each read of the scheduler's state costs a round trip to the master. So a tokio task
/// whose last read found nothing to do waits here before it reads again.
#[derive(Debug)]
pub struct Activity {
    changes: watch::Receiver<()>,
    pace: Pace,
}

/// Doubles the pause while the activity continues, so that a busy scheduler is read rarely.
#[derive(Debug)]
struct Pace {
    next: Duration,
    longest: Duration,
}

impl Pace {
    /// The pause after activity for which the caller has waited `quiet_for`.
    fn pause(&mut self, quiet_for: Duration) -> Duration {
        if quiet_for >= self.longest {
            self.next = PAUSE_MIN;
        }
        let pause = self.next.min(self.longest);
        self.next = pause * 2;
        pause
    }
}

impl Activity {
    pub(super) fn new(mut changes: watch::Receiver<()>, longest_pause: Duration) -> Activity {
        changes.mark_unchanged();
        let pace = Pace {
            next: PAUSE_MIN,
            longest: longest_pause,
        };
        Activity { changes, pace }
    }

    /// Waits for activity since the previous call has returned, or since this value was created,
    /// and then pauses. The end of the instance counts as activity.
    pub async fn wait(&mut self) {
        let began = Instant::now();
        // Callers notice the end of the instance by its status.
        let _ = self.changes.changed().await;
        sleep(self.pace.pause(began.elapsed())).await;
        // The caller's next read sees all that has happened during the pause.
        self.changes.mark_unchanged();
    }

    /// Whether [`Activity::wait`] would find activity at once.
    #[cfg(test)]
    pub(super) fn is_pending(&self) -> bool {
        self.changes.has_changed().unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_while_the_scheduler_is_busy_and_shrinks_after_a_quiet_time() {
        let longest = PAUSE_MIN * 5;
        let mut pace = Pace {
            next: PAUSE_MIN,
            longest,
        };
        let pauses = [Duration::ZERO; 5].map(|quiet_for| pace.pause(quiet_for));
        assert_eq!(pauses, [1, 2, 4, 5, 5].map(|factor| PAUSE_MIN * factor));
        assert_eq!(pace.pause(longest / 2), longest);
        assert_eq!(pace.pause(longest), PAUSE_MIN);
    }

    #[tokio::test]
    async fn activity_during_the_pause_causes_no_second_read() {
        let (sender, changes) = watch::channel(());
        let mut activity = Activity::new(changes, PAUSE_MIN);
        sender.send_replace(());
        tokio::join!(biased; activity.wait(), async { sender.send_replace(()) });
        assert!(!activity.is_pending());
        sender.send_replace(());
        assert!(activity.is_pending());
    }
}
