//! Operators' requests that wait for the node's answer.

use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tokio::sync::oneshot;

/// The node's answer to a request.
pub type Outcome = Result<Answer, Refusal>;

/// The maximum number of operator requests that may wait for the node's answer at once. Further
/// requests are rejected.
const WAITING_MAX: usize = 1_024;

/// Requests that the node has not answered yet.
#[derive(Debug)]
pub struct Requests<T = Outcome>(Arc<Mutex<Waiting<T>>>);

#[derive(Debug)]
struct Waiting<T> {
    next: u64,
    waiting: HashMap<RequestId, oneshot::Sender<T>>,
}

impl<T> Clone for Requests<T> {
    fn clone(&self) -> Self {
        Requests(Arc::clone(&self.0))
    }
}

impl<T> Default for Requests<T> {
    fn default() -> Self {
        Requests(Arc::new(Mutex::new(Waiting {
            next: 0,
            waiting: HashMap::new(),
        })))
    }
}

impl<T> Requests<T> {
    fn lock(&self) -> MutexGuard<'_, Waiting<T>> {
        self.0.lock()
    }

    /// Registers a request that waits for an answer. `None` if too many are waiting.
    #[must_use]
    pub fn expect_answer(&self) -> Option<PendingRequest<T>> {
        let mut lock = self.lock();
        if lock.waiting.len() >= WAITING_MAX {
            return None;
        }
        lock.next += 1;
        let id = RequestId(lock.next);
        let (answer, answered) = oneshot::channel();
        lock.waiting.insert(id, answer);
        Some(PendingRequest {
            id,
            answered,
            requests: self.clone(),
        })
    }

    /// Passes the node's answer on to the waiting request, unless that was dropped meanwhile.
    pub fn answer(&self, id: RequestId, outcome: T) {
        if let Some(answer) = self.lock().waiting.remove(&id) {
            let _ = answer.send(outcome);
        }
    }
}

/// A request that is waiting for the node's answer. Dropping this value cancels the wait.
#[derive(Debug)]
pub struct PendingRequest<T = Outcome> {
    /// Identifies the request in the node's answer.
    pub id: RequestId,
    answered: oneshot::Receiver<T>,
    requests: Requests<T>,
}

impl<T> PendingRequest<T> {
    /// Waits for the answer. `None` if the node stopped before it answered.
    pub async fn answered(&mut self) -> Option<T> {
        (&mut self.answered).await.ok()
    }
}

impl<T> Drop for PendingRequest<T> {
    fn drop(&mut self) {
        self.requests.lock().waiting.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_finds_whoever_waits_and_nobody_else() {
        let requests: Requests = Requests::default();
        let mut first = requests.expect_answer().unwrap();
        let second = requests.expect_answer().unwrap();
        assert_ne!(first.id, second.id);
        requests.answer(first.id, Ok(Answer::Done));
        assert_eq!(first.answered().await, Some(Ok(Answer::Done)));
        let id = second.id;
        drop(second);
        requests.answer(id, Ok(Answer::Done));
        assert!(requests.lock().waiting.is_empty());
    }

    #[test]
    fn those_who_wait_are_bounded() {
        let requests: Requests = Requests::default();
        let all: Vec<_> = (0..WAITING_MAX).map(|_| requests.expect_answer()).collect();
        assert!(all.iter().all(Option::is_some));
        assert!(requests.expect_answer().is_none());
        drop(all);
        assert!(requests.expect_answer().is_some());
    }
}
