//! Lets a handler close the connection that it answers on, even if the client does not read and the
//! answer's body is therefore not polled.

use std::sync::Arc;
use tokio::sync::Notify;

/// Closes one connection. Every request on the connection carries a clone as an extension.
#[derive(Clone, Debug, Default)]
pub struct Hangup(Arc<Notify>);

impl Hangup {
    /// Closes the connection at once, even if some data has not been sent yet.
    pub fn now(&self) {
        self.0.notify_one();
    }

    /// Waits until [`Hangup::now`] has been called to close the connection.
    pub async fn wanted(&self) {
        self.0.notified().await;
    }
}
