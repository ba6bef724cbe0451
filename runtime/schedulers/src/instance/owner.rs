//! The channel endpoints that the scheduler's loop owns. Through them, the loop receives commands
//! from instance handles and publishes its status and outputs.

use crate::instance::outputs::{Subscribers, Update};
use crate::instance::{Leader, Status, Unavailable};
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Now;
use tokio::sync::{mpsc, oneshot, watch};

/// A function that delivers a result to the caller that waits for it. If the function is dropped
/// without being called, the caller receives [`Unavailable::Unconfirmed`].
pub type Release = Box<dyn FnOnce() + Send>;

/// Reads the state, which is `None` on a follower. It returns a function that delivers the result,
/// and the loop calls that function once all earlier writes are stored.
pub type Reading<L> = Box<dyn FnOnce(Option<(&L, Now)>) -> Release + Send>;

/// Builds a request from the current state. `Err` holds the response to a refused request.
pub type Preparation<L> = Box<
    dyn FnOnce(&L, Now) -> Result<<L as Replicated>::Request, <L as Replicated>::Answer> + Send,
>;

/// A command from a handle to the loop.
pub enum Command<L: Replicated> {
    /// A request for the scheduler.
    Ask {
        /// The request to pass to the scheduler's logic.
        request: L::Request,
        /// Receives the answer when its writes are stored.
        answer: oneshot::Sender<Result<L::Answer, Unavailable>>,
    },
    /// A request that is built from the current state, immediately before the scheduler handles it.
    Prepare {
        /// Builds the request.
        prepare: Preparation<L>,
        /// Receives the answer when all that it depends on is stored.
        answer: oneshot::Sender<Result<L::Answer, Unavailable>>,
    },
    /// A read-only query of the scheduler's state.
    Read(Reading<L>),
    /// Gives up the leadership.
    Abdicate {
        /// Receives the result, which is an error if this replica of the scheduler is not the
        /// leader.
        answer: oneshot::Sender<Result<(), Unavailable>>,
    },
}

/// Receives the commands of all handles, and publishes status and outputs.
pub struct Owner<L: Replicated> {
    commands: mpsc::Receiver<Command<L>>,
    status: watch::Sender<Status>,
    activity: watch::Sender<()>,
    subscribers: Subscribers<L::Output>,
}

impl<L: Replicated> Owner<L> {
    pub(crate) fn new(
        commands: mpsc::Receiver<Command<L>>,
        status: watch::Sender<Status>,
        activity: watch::Sender<()>,
        subscribers: Subscribers<L::Output>,
    ) -> Owner<L> {
        Owner {
            commands,
            status,
            activity,
            subscribers,
        }
    }

    /// The next command. `None` if all handles were dropped. Cancel safe.
    pub async fn next(&mut self) -> Option<Command<L>> {
        let command = self.commands.recv().await?;
        self.note(&command);
        Some(command)
    }

    /// The next command, if one is waiting.
    pub fn try_next(&mut self) -> Option<Command<L>> {
        let command = self.commands.try_recv().ok()?;
        self.note(&command);
        Some(command)
    }

    /// Whether a command is waiting.
    #[must_use]
    pub fn has_next(&self) -> bool {
        !self.commands.is_empty()
    }

    /// The command is not handled yet, but a read that this wakes is queued behind it.
    fn note(&self, command: &Command<L>) {
        if !matches!(command, Command::Read(_)) {
            self.activity.send_replace(());
        }
    }

    /// Changes the status. Subscribers are notified when a term of this instance begins or ends.
    pub fn update(&self, change: impl FnOnce(&mut Status)) {
        let mut status = self.status.borrow().clone();
        change(&mut status);
        if *self.status.borrow() == status {
            return;
        }
        let term = |status: &Status| match status.leader {
            Leader::This { term } => Some(term),
            _ => None,
        };
        let after = term(&status);
        let before = term(&self.status.send_replace(status));
        self.activity.send_replace(());
        if before != after && before.is_some() {
            self.subscribers.announce(|| Update::Deposed);
        }
        if before != after && after.is_some() {
            self.subscribers.announce(|| Update::Elected);
        }
    }

    /// Passes an output to the subscribers.
    pub fn publish(&self, output: L::Output) {
        self.subscribers.publish(output);
        self.activity.send_replace(());
    }
}

impl<L: Replicated> Drop for Owner<L> {
    fn drop(&mut self) {
        self.update(|status| *status = Status::default());
        self.subscribers.end();
    }
}
