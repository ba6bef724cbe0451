//! Keeps requests to servers that a task's author chooses away from the cluster network and from a
//! cloud's metadata service. The agent may connect to both, so it would otherwise fetch another
//! group's data or the host's credentials for a task.

use crate::failure::Failure;
use crate::url::Url;
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::net::lookup_host;

/// The addresses to which a client must not connect. There are none by default. Clones share them,
/// so a change applies to existing clients.
#[derive(Clone, Debug, Default)]
pub struct BlockedAddresses {
    network: Arc<Mutex<Option<RangeInclusive<Ipv4Addr>>>>,
    metadata: Arc<[IpAddr]>,
}

impl BlockedAddresses {
    /// Blocks these addresses of a metadata service.
    #[must_use]
    pub fn with_metadata(addresses: &[IpAddr]) -> BlockedAddresses {
        BlockedAddresses {
            network: Arc::default(),
            metadata: addresses.iter().map(IpAddr::to_canonical).collect(),
        }
    }

    /// Replaces the addresses of the cluster network.
    pub fn set(&self, addresses: Option<RangeInclusive<Ipv4Addr>>) {
        *self.network.lock() = addresses;
    }

    /// Checks the server of `url` for a program that connects by itself. That program resolves the
    /// name again and may get another address, so this check alone does not confine it.
    ///
    /// # Errors
    /// If the server has a blocked address.
    pub async fn check_server(&self, url: &Url) -> Result<(), Failure> {
        if self.network.lock().is_none() {
            // A lookup would delay each start on a host without a name server, and a container's
            // cgroup blocks the metadata service anyway.
            let given = url.host.parse().map(|ip| SocketAddr::new(ip, url.port));
            return self.check(url, given.ok().as_slice());
        }
        // The program reports a name without an address.
        let found = lookup_host((url.host.as_str(), url.port)).await;
        self.check(url, &Vec::from_iter(found.into_iter().flatten()))
    }

    /// Fails if one of the `addresses` of the server of `url` is blocked.
    pub(crate) fn check(&self, url: &Url, addresses: &[SocketAddr]) -> Result<(), Failure> {
        let network = self.network.lock().clone();
        for address in addresses {
            let address = address.ip().to_canonical();
            if self.metadata.contains(&address) {
                let reason = format!(
                    "{address} is a cloud's metadata service, from which agents download nothing"
                );
                return Err(Failure::permanent(url, &reason));
            }
            if let IpAddr::V4(address) = address
                && network.as_ref().is_some_and(|all| all.contains(&address))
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
