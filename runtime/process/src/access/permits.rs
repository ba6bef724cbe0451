//! Limits how many requests one client has in progress, so that a flood from that client does not
//! starve the others.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The maximum number of concurrent requests of one client, including its open streams.
pub const PERMITS_MAX: usize = 512;

/// Identifies a client for the limit on concurrent requests: by its principal or, before
/// authentication, by its IP address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Client {
    /// A client that is not authenticated yet.
    Address(IpAddr),
    Principal(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Permits(Arc<Mutex<HashMap<Client, usize>>>);

/// Counts one request towards its client's limit until it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    permits: Permits,
    client: Client,
}

impl Permits {
    pub(super) fn take(&self, client: Client) -> Option<Permit> {
        let mut counts = self.0.lock();
        let count = counts.entry(client.clone()).or_default();
        if *count == PERMITS_MAX {
            return None;
        }
        *count += 1;
        Some(Permit {
            permits: self.clone(),
            client,
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.permits.0.lock();
        let count = counts
            .get_mut(&self.client)
            .expect("every permit is counted");
        *count -= 1;
        if *count == 0 {
            counts.remove(&self.client);
        }
    }
}
