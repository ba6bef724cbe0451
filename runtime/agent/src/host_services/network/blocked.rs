//! Blocks the agent's downloads from the network's subnet for as long as the kernel routes it. The
//! subnet is stored, because a restarted agent can launch tasks before its first update.

use std::fs;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::Path;
use tepui_http::BlockedAddresses;
use tepui_network::Subnet;

/// The name of the file in the state directory.
const FILE: &str = "subnet";

fn addresses(subnet: Subnet) -> RangeInclusive<Ipv4Addr> {
    let last = u32::try_from(subnet.size() - 1).expect("a subnet has at most 2^32 addresses");
    subnet.address(0)..=subnet.address(last)
}

fn stored(state_dir: &Path) -> Option<Subnet> {
    fs::read_to_string(state_dir.join(FILE)).ok()?.parse().ok()
}

/// Blocks the subnet that a previous agent process has stored.
pub(super) fn recover(state_dir: &Path, blocked: &BlockedAddresses) {
    blocked.set(stored(state_dir).map(addresses));
}

pub(super) fn set(state_dir: &Path, blocked: &BlockedAddresses, subnet: Subnet) {
    blocked.set(Some(addresses(subnet)));
    if stored(state_dir) == Some(subnet) {
        return;
    }
    let path = state_dir.join(FILE);
    if let Err(error) = fs::write(&path, subnet.to_string()) {
        tracing::warn!("cannot write {}: {error}", path.display());
    }
}

pub(super) fn clear(state_dir: &Path, blocked: &BlockedAddresses) {
    blocked.set(None);
    let path = state_dir.join(FILE);
    if let Err(error) = fs::remove_file(&path) {
        tracing::debug!("cannot remove {}: {error}", path.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_http::Url;

    #[tokio::test]
    async fn the_subnet_stays_blocked_after_a_restart_until_the_network_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let state_dir = directory.path();
        let is_blocked_after_restart = async |host: &str| {
            let blocked = BlockedAddresses::default();
            recover(state_dir, &blocked);
            let url = Url::new(false, host, "").unwrap();
            blocked.check_server(&url).await.is_err()
        };
        let blocked = BlockedAddresses::default();
        set(state_dir, &blocked, "127.60.0.0/14".parse().unwrap());
        assert!(is_blocked_after_restart("127.60.0.0").await);
        assert!(is_blocked_after_restart("127.63.255.255").await);
        assert!(!is_blocked_after_restart("127.64.0.0").await);
        clear(state_dir, &blocked);
        assert!(!is_blocked_after_restart("127.60.0.0").await);
    }
}
