//! Keeps requests to servers that a task's author chooses away from the cluster network. The
//! agent may connect to all apps, so it would otherwise fetch one group's data for another.

use crate::failure::Failure;
use crate::url::Url;
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::net::lookup_host;

/// The addresses of the cluster network, to which a client must not connect. There are none by
/// default. Clones share them, so a change applies to existing clients.
#[derive(Clone, Debug, Default)]
pub struct BlockedAddresses(Arc<Mutex<Option<RangeInclusive<Ipv4Addr>>>>);

impl BlockedAddresses {
    /// Replaces the addresses.
    pub fn set(&self, addresses: Option<RangeInclusive<Ipv4Addr>>) {
        *self.0.lock() = addresses;
    }

    /// Checks the server of `url` for a program that connects by itself. That program resolves the
    /// name again and may get another address, so this check alone does not confine it.
    ///
    /// # Errors
    /// If the server has a blocked address.
    pub async fn check_server(&self, url: &Url) -> Result<(), Failure> {
        if self.0.lock().is_none() {
            return Ok(());
        }
        // The program reports a name without an address.
        let found = lookup_host((url.host.as_str(), url.port)).await;
        self.check(url, &Vec::from_iter(found.into_iter().flatten()))
    }

    /// Fails if one of the `addresses` of the server of `url` is blocked.
    pub(crate) fn check(&self, url: &Url, addresses: &[SocketAddr]) -> Result<(), Failure> {
        let Some(blocked) = self.0.lock().clone() else {
            return Ok(());
        };
        for address in addresses {
            if let IpAddr::V4(address) = address.ip().to_canonical()
                && blocked.contains(&address)
            {
                let reason = format!(
                    "{address} is on the cluster network, from which agents download nothing. Use \
                     a published domain or a mapped port, or download from within the task"
                );
                return Err(Failure::permanent(url, &reason));
            }
        }
        Ok(())
    }
}
