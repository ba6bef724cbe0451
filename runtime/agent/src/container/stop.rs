//! Cancels the preparation of a container that has no process yet: fetching its files may take
//! minutes.

use std::future::Future;
use std::sync::Arc;
use tokio::sync::watch;

/// The error message for a container whose start was cancelled.
pub(super) const DESTROYED: &str = "the container was destroyed meanwhile";

/// A shared flag that cancels the preparation of a container.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    requested: Arc<watch::Sender<bool>>,
}

/// A guard that cancels the preparation of a container when the guard is dropped.
#[derive(Debug)]
pub struct StopOnDrop(pub Stop);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.request();
    }
}

impl Stop {
    /// Cancels the preparation of the container, unless the preparation has already finished.
    pub fn request(&self) {
        self.requested.send_replace(true);
    }

    /// Resolves when the preparation is cancelled.
    pub(super) async fn requested(&self) {
        // Ignore the result: waiting fails only if the channel's sender is dropped, and `self` owns
        // that sender.
        let _ = self
            .requested
            .subscribe()
            .wait_for(|requested| *requested)
            .await;
    }

    pub(super) fn is_requested(&self) -> bool {
        *self.requested.borrow()
    }

    /// Runs `work` to completion, blocking the calling thread, which must not be a tokio worker
    /// thread.
    ///
    /// # Errors
    /// If the preparation is cancelled first, because the container was destroyed.
    pub(super) fn unless_requested<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        // `work` may write files, which must not block the agent, so it gets its own runtime.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| format!("cannot start: {error}"))?;
        runtime.block_on(async {
            tokio::select! {
                biased;
                done = work => Ok(done),
                () = self.requested() => {
                    Err(String::from("the container was destroyed meanwhile"))
                }
            }
        })
    }
}
