//! Lets the answers to a burst of messages share one write.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc;

/// An answer waits only if at least this many others are expected.
const EXPECTED_MIN: usize = 4;

/// This many answers are written without waiting for more.
const GATHERED_MAX: usize = 64;

/// The longest delay of an answer.
const WAIT_MAX: Duration = Duration::from_millis(30);

/// Some messages are never answered. After this many waits have timed out, no answer to an earlier
/// message is expected any more.
const TIMEOUTS_MAX: usize = 4;

/// Counts the answers that the peer of one connection still expects. Only that connection's tokio
/// task uses it.
#[derive(Debug)]
pub struct Answers<Out> {
    is_answer: fn(&Out) -> bool,
    expected: AtomicUsize,
    /// How many waits have timed out since the last time that no answer was expected.
    timeouts: AtomicUsize,
}

impl<Out> Answers<Out> {
    /// Expects nothing yet. `is_answer` recognises the answers among the outgoing messages.
    #[must_use]
    pub const fn new(is_answer: fn(&Out) -> bool) -> Answers<Out> {
        Answers {
            is_answer,
            expected: AtomicUsize::new(0),
            timeouts: AtomicUsize::new(0),
        }
    }

    /// Notes that the peer has sent a message which will probably be answered.
    pub fn expect_one(&self) {
        self.expected.fetch_add(1, Relaxed);
    }

    /// Moves further messages from `queue` to `batch`, as long as all are answers and more answers
    /// are expected.
    pub(super) async fn gather(&self, queue: &mut mpsc::Receiver<Out>, batch: &mut Vec<Out>) {
        self.gather_for(WAIT_MAX, queue, batch).await;
    }

    async fn gather_for(
        &self,
        timeout: Duration,
        queue: &mut mpsc::Receiver<Out>,
        batch: &mut Vec<Out>,
    ) {
        let are_answers = self.count(batch);
        if !are_answers || self.expected.load(Relaxed) < EXPECTED_MIN {
            return;
        }
        let gathering = async move {
            while batch.len() < GATHERED_MAX && self.expected.load(Relaxed) > 0 {
                let counted = batch.len();
                let is_open = queue.recv_many(batch, GATHERED_MAX).await > 0;
                if !is_open || !self.count(&batch[counted..]) {
                    return;
                }
            }
        };
        if tokio::time::timeout(timeout, gathering).await.is_err() {
            self.timeouts.fetch_add(1, Relaxed);
            if self.timeouts.load(Relaxed) == TIMEOUTS_MAX {
                self.set_expected(0);
            }
        }
    }

    /// Counts the answers among `messages`. Returns whether all of them are answers.
    fn count(&self, messages: &[Out]) -> bool {
        let answers = messages.iter().filter(|it| (self.is_answer)(it)).count();
        self.set_expected(self.expected.load(Relaxed).saturating_sub(answers));
        answers == messages.len()
    }

    fn set_expected(&self, expected: usize) {
        self.expected.store(expected, Relaxed);
        if expected == 0 {
            self.timeouts.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: Duration = Duration::from_secs(3_600);

    /// Even numbers are answers.
    fn expecting(count: usize) -> Answers<u32> {
        let answers = Answers::new(|number: &u32| number.is_multiple_of(2));
        (0..count).for_each(|_| answers.expect_one());
        answers
    }

    /// The batch that begins with an answer, if the `later` messages follow one by one.
    async fn gathered(answers: &Answers<u32>, timeout: Duration, later: &[u32]) -> Vec<u32> {
        let (sender, mut queue) = mpsc::channel(1);
        let mut batch = vec![0];
        let sending = async {
            for number in later {
                sender.send(*number).await.unwrap();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = answers.gather_for(timeout, &mut queue, &mut batch) => {}
            () = sending => {}
        }
        batch
    }

    #[tokio::test]
    async fn answers_wait_for_the_last_one_or_for_another_message() {
        let later = [2, 4, 6, 8, 10];
        let all = gathered(&expecting(5), NEVER, &later).await;
        assert_eq!(all, [0, 2, 4, 6, 8]);
        assert_eq!(gathered(&expecting(4), NEVER, &later).await, [0]);
        assert_eq!(gathered(&expecting(9), NEVER, &[2, 3, 4]).await, [0, 2, 3]);
        let many = gathered(&expecting(1_000), NEVER, &[2; 100]).await;
        assert_eq!(many.len(), GATHERED_MAX);
    }

    #[tokio::test]
    async fn answers_that_never_come_delay_only_a_few_others() {
        let answers = expecting(1_000);
        for _ in 0..TIMEOUTS_MAX {
            answers.expect_one();
            assert_eq!(gathered(&answers, Duration::ZERO, &[]).await, [0]);
        }
        answers.expect_one();
        assert_eq!(gathered(&answers, NEVER, &[2, 3]).await, [0]);
    }
}
