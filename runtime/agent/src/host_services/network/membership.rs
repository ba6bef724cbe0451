//! Tells `tepui join` whether this host could join the cluster network. That command has no
//! permission to ask the app scheduler.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use tepui_network::host::Membership;

/// The path of the file in the agent's work directory. It exists unless the network is disabled.
const FILE: &str = "meta/network-membership.json";

/// What the agent with this work directory has last written.
#[must_use]
pub fn read_membership(work_dir: &Path) -> Membership {
    let json = fs::read(work_dir.join(FILE)).unwrap_or_default();
    serde_json::from_slice(&json).unwrap_or_default()
}

/// Replaces the file. A failure is only logged, because the network does not depend on it.
pub(super) fn write(membership: &Membership, work_dir: &Path) {
    let path = work_dir.join(FILE);
    let result = if *membership == Membership::Disabled {
        fs::remove_file(&path)
    } else {
        let json = serde_json::to_vec(membership).expect("plain data can be written");
        let fresh = path.with_extension("new");
        fs::write(&fresh, json).and_then(|()| fs::rename(&fresh, &path))
    };
    if let Err(error) = result
        && error.kind() != ErrorKind::NotFound
    {
        tracing::debug!("cannot replace {}: {error}", path.display());
    }
}
