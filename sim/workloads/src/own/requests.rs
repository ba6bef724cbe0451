//! Sends requests in order, and retries each until a leader has answered it.

use std::collections::VecDeque;
use std::time::Duration;
use tepui_core::scheduler::replicated::{Failure, Replicated};
use tepui_sim::replicated::Context;

/// The token of the wake-up at which [`Requests::send`] must be called again.
pub(crate) const RETRY: u64 = u64::MAX;
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The requests that have no answer yet, each with the caller's label `T`.
#[derive(Debug)]
pub(crate) struct Requests<L: Replicated, T> {
    waiting: VecDeque<(T, L::Request)>,
    /// The id under which the first waiting request was sent.
    sent: Option<u64>,
    /// Whether an earlier attempt of the first waiting request may have taken effect.
    is_repeated: bool,
}

/// The final answer to a request.
pub(crate) struct Answered<L: Replicated, T> {
    pub label: T,
    /// The scheduler's response, or `Err` if its store is full.
    pub answer: Result<L::Answer, String>,
    pub was_repeated: bool,
}

impl<L: Replicated, T> Requests<L, T> {
    pub fn new() -> Requests<L, T> {
        Requests {
            waiting: VecDeque::new(),
            sent: None,
            is_repeated: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the response with this id is for this queue.
    pub fn awaits(&self, id: u64) -> bool {
        self.sent == Some(id)
    }

    pub fn push(&mut self, cx: &mut Context<'_, L>, label: T, request: L::Request) {
        self.waiting.push_back((label, request));
        self.send(cx);
    }

    pub fn send(&mut self, cx: &mut Context<'_, L>) {
        if self.sent.is_some() {
            return;
        }
        let Some((_, request)) = self.waiting.front() else {
            return;
        };
        // Send only to the leader of the current term. Otherwise the request could go to a deposed
        // leader that is paused, which would block this request and all later ones.
        if cx.is_subscribed()
            && let Some(term) = cx.term()
        {
            self.sent = Some(cx.request_in(term, request.clone()));
        } else {
            cx.wake_after(RETRY_AFTER, RETRY);
        }
    }

    /// Resends the pending request, because the previous leader may never respond. Call this for
    /// each new leader.
    pub fn on_leader(&mut self, cx: &mut Context<'_, L>) {
        self.is_repeated |= self.sent.take().is_some();
        self.send(cx);
    }

    /// Handles a response. Returns `None` if the request is retried, or was not sent by this queue.
    pub fn on_answer(
        &mut self,
        cx: &mut Context<'_, L>,
        id: u64,
        result: Result<L::Answer, Failure>,
    ) -> Option<Answered<L, T>> {
        self.sent.take_if(|sent| *sent == id)?;
        if let Err(failure) = &result
            && !matches!(failure, Failure::Full { .. })
        {
            self.is_repeated |= *failure == Failure::UnknownOutcome;
            cx.wake_after(RETRY_AFTER, RETRY);
            return None;
        }
        let (label, _) = self.waiting.pop_front()?;
        self.send(cx);
        Some(Answered {
            label,
            answer: result.map_err(|failure| failure.to_string()),
            was_repeated: std::mem::take(&mut self.is_repeated),
        })
    }
}
