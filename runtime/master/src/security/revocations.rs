//! Detects revocations that a restore of the last saved state would undo.

use super::AccessManager;
use tepui_core::access::Access;

/// Whether `saved` may admit a host, a token or a password, or grant a permission, that `current`
/// does not. New hosts, tokens and principals do not count.
fn has_revoked(saved: &Access, current: &Access) -> bool {
    let mut hosts = current.hosts.iter();
    let mut tokens = saved.tokens.iter();
    let mut principals = saved.principals.iter();
    hosts.any(|(id, host)| host.revoked.is_some() && !saved.is_revoked(*id))
        || tokens.any(|(id, token)| current.tokens.get(id) != Some(token))
        || principals.any(|(name, principal)| current.principals.get(name) != Some(principal))
        || saved.authorities != current.authorities
        || saved.plain_networks != current.plain_networks
        || saved.mode != current.mode
}

impl AccessManager {
    /// Records what a save of the cluster's state contains. If that save fails, the app scheduler
    /// repeats it with a newer state.
    pub(crate) fn note_saved(&self, access: Access) {
        *self.saved.lock() = Some(access);
    }

    /// Waits until the last saved state lacks a revocation. Returns at once if this process has
    /// saved none, because an earlier leader may have failed right after a revocation.
    pub(crate) async fn unsaved_revocation(&self) {
        let mut changes = self.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            let saved = self.saved.lock().clone();
            if saved.is_none_or(|saved| has_revoked(&saved, &current)) {
                return;
            }
            let changed = changes.changed().await;
            changed.expect("the manager keeps the sender");
        }
    }
}
