//! Limits the number of concurrent TLS handshakes. Each uses memory and CPU time before its client
//! is authenticated.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// How long a handshake waits when the server is at its total limit. An agent gives up after two
/// seconds, so with a longer queue the server would work on handshakes that their agents have
/// abandoned.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// A FIFO queue of handshakes. Excess handshakes wait instead of failing, because all agents
/// connect at once after a failover.
pub(super) struct Turns {
    all: Semaphore,
    each_max: usize,
    /// A semaphore for each client address, which limits that address's concurrent handshakes. The
    /// map contains only addresses that currently have a [`Turn`].
    each: Mutex<BTreeMap<IpAddr, Arc<Semaphore>>>,
}

/// A TLS handshake's place in the limit on concurrent handshakes. The handshake is either running
/// or waiting to run.
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    from: IpAddr,
    share: Option<Arc<Semaphore>>,
    of_address: Option<OwnedSemaphorePermit>,
    _of_all: Option<SemaphorePermit<'a>>,
}

impl Turns {
    pub(super) const fn new(all_max: usize, each_max: usize) -> Turns {
        Turns {
            all: Semaphore::const_new(all_max),
            each_max,
            each: Mutex::new(BTreeMap::new()),
        }
    }

    /// Waits until the limits on concurrent handshakes allow one with the address `from`. Returns
    /// `None` if the wait for a server-wide permit exceeds `BUSY_TIMEOUT`.
    pub(super) async fn take(&self, from: IpAddr) -> Option<Turn<'_>> {
        let new = || Arc::new(Semaphore::new(self.each_max));
        let share = Arc::clone(self.each.lock().entry(from).or_insert_with(new));
        // Create the guard before waiting, so that the address is removed from `each` even if the
        // wait is cancelled.
        let mut turn = Turn {
            turns: self,
            from,
            share: Some(Arc::clone(&share)),
            of_address: None,
            _of_all: None,
        };
        // Acquire the per-address permit first, so that one address's backlog does not delay
        // others. Neither semaphore is ever closed.
        turn.of_address = share.acquire_owned().await.ok();
        let of_all = tokio::time::timeout(BUSY_TIMEOUT, self.all.acquire()).await;
        turn._of_all = of_all.ok()?.ok();
        Some(turn)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut each = self.turns.each.lock();
        (self.share, self.of_address) = (None, None);
        if each.get(&self.from).map(Arc::strong_count) == Some(1) {
            each.remove(&self.from);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_address_cannot_take_all_turns_and_leaves_nothing_behind() {
        let turns = Turns::new(3, 2);
        let take = async |host: u8| {
            let turn = turns.take([127, 0, 0, host].into());
            tokio::time::timeout(Duration::ZERO, turn)
                .await
                .ok()
                .flatten()
        };
        let first = [take(1).await.unwrap(), take(1).await.unwrap()];
        assert!(take(1).await.is_none());
        let second = take(2).await.unwrap();
        assert!(turns.take([127, 0, 0, 3].into()).await.is_none());
        drop(first);
        assert!(take(1).await.is_some() && take(3).await.is_some());
        drop(second);
        assert!(turns.each.lock().is_empty());
    }
}
