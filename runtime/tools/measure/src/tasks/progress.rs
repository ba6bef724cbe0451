//! Records how the number of running tasks grows over time.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How many points of the progress curve are recorded.
const MARKS: usize = 50;

/// How long it may take until all tasks run, once the scheduler has sent its last call.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A milestone of the measurement: the time `at` which the number of running tasks reached `tasks`.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub tasks: usize,
    pub at: Instant,
}

/// Counts the tasks that are running, and whose agent has received the scheduler's acknowledgement
/// of that status.
#[derive(Debug)]
pub struct Progress {
    running: AtomicUsize,
    tasks: usize,
    marks: Mutex<Vec<Mark>>,
    done: Notify,
}

impl Progress {
    pub fn new(tasks: usize) -> Progress {
        Progress {
            running: AtomicUsize::new(0),
            tasks,
            marks: Mutex::default(),
            done: Notify::new(),
        }
    }

    /// Records that one more task is running, and wakes the waiter once all tasks are.
    pub fn count(&self) {
        let tasks = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        if tasks.is_multiple_of(self.tasks.div_ceil(MARKS)) || tasks == self.tasks {
            let at = Instant::now();
            self.marks.lock().push(Mark { tasks, at });
        }
        if tasks == self.tasks {
            self.done.notify_one();
        }
    }

    /// Waits until all tasks run. Returns the recorded points of the progress curve.
    ///
    /// # Errors
    /// If that takes too long.
    pub(crate) async fn finished(&self) -> Result<Vec<Mark>, String> {
        if tokio::time::timeout(TIMEOUT, self.done.notified())
            .await
            .is_err()
        {
            let running = self.running.load(Ordering::Relaxed);
            return Err(format!("only {running} of {} tasks run", self.tasks));
        }
        let mut marks = self.marks.lock().clone();
        // Two agents may count at the same time, so the marks may be out of order.
        marks.sort_by_key(|mark| mark.tasks);
        Ok(marks)
    }
}
