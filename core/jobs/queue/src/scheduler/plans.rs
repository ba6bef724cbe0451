//! Predicts what a request does.

use super::Queue;
use crate::{Change, Effect, Request, Submission};

impl Queue {
    /// What [`Self::apply`] would do now. Changes nothing.
    ///
    /// # Panics
    /// May panic unless [`Self::check`] has just accepted the request.
    #[must_use]
    pub fn effect(&self, request: &Request) -> Effect {
        let counts = |id| self.table[id].counts();
        let change = match request {
            Request::Submit(submission) => match self.with_key_of(submission) {
                Some(id) => Change::Repeat { id },
                None => Change::Submit {
                    members: submission.indices().len(),
                },
            },
            Request::Cancel(id) => Change::Cancel {
                id: *id,
                running: counts(id).running,
                waiting: counts(id).waiting,
            },
            Request::Retry(id) => Change::Retry {
                id: *id,
                failed: counts(id).failed,
                cancelled: counts(id).cancelled,
            },
            Request::Release(id) => Change::Release {
                id: *id,
                members: counts(id).waiting,
            },
            Request::Forget(id) => Change::Forget { id: *id },
        };
        let submission = self.submission_of(request).expect("the check has found it");
        Effect {
            name: submission.name.clone(),
            owner: submission.owner.clone(),
            change,
        }
    }

    /// The submission that a request adds or changes. `None` if it names an unknown one.
    #[must_use]
    pub fn submission_of<'a>(&'a self, request: &'a Request) -> Option<&'a Submission> {
        match request {
            Request::Submit(submission) => Some(submission),
            _ => Some(self.table.get(&request.id()?)?.submission()),
        }
    }
}
