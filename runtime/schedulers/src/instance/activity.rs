//! Lets background work sleep while the scheduler is idle.

use tokio::sync::watch;

/// Reports that the scheduler has received a request or published an output, or that its status has
/// changed. Each read of the scheduler's state costs a round trip to the master. So a tokio task
/// whose last read found nothing to do waits here before it reads again.
#[derive(Debug)]
pub struct Activity(pub(super) watch::Receiver<()>);

impl Activity {
    /// Waits for activity since the previous call, or since this value was created. Returns at once
    /// if the instance has ended.
    pub async fn wait(&mut self) {
        // Callers notice the end of the instance by its status.
        let _ = self.0.changed().await;
    }
}
