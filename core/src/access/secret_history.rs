//! The previous values of secrets. An app rolls back to one of them if a new value breaks the app.

use super::state::{Access, SECRET_HISTORY_MAX, Sealed};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The prefix of a task label that selects a previous version of a secret. The secret's name
/// follows the prefix.
pub const SECRET_VERSION_LABEL: &str = "TEPUI_SECRET_VERSION:";

impl Access {
    /// The newest `keep` values of a secret, including the one that is about to be replaced.
    pub(super) fn history_after_change(&self, name: &str, keep: u8) -> BTreeMap<u64, Sealed> {
        let Some(secret) = self.secrets.get(name) else {
            return BTreeMap::new();
        };
        let mut history = secret.history.clone();
        history.insert(secret.version, secret.value.clone());
        while history.len() > usize::from(keep.min(SECRET_HISTORY_MAX)) {
            history.pop_first();
        }
        history
    }

    /// Erases the oldest previous values of all secrets until the rest fits in `available` bytes,
    /// so that a history never causes a new value to be rejected.
    pub(super) fn trim_histories(&mut self, available: usize) {
        if self.secrets.previous_bytes() <= available {
            return;
        }
        let mut oldest_first: Vec<(u64, String)> = Vec::new();
        for (name, secret) in self.secrets.iter() {
            let versions = secret.history.keys();
            oldest_first.extend(versions.map(|version| (*version, name.clone())));
        }
        oldest_first.sort();
        for (version, name) in oldest_first {
            let mut secret = self.secrets[&name].clone();
            secret.history.remove(&version);
            self.secrets.insert(name, secret);
            if self.secrets.previous_bytes() <= available {
                return;
            }
        }
        unreachable!("an empty history always fits");
    }

    pub(super) fn reseal(&mut self, name: &str, version: u64, value: &Sealed) {
        let Some(mut secret) = self.secrets.get(name).cloned() else {
            return;
        };
        if secret.version == version {
            secret.value = value.clone();
        } else if let Some(previous) = secret.history.get_mut(&version) {
            *previous = value.clone();
        }
        self.secrets.insert(name.into(), secret);
    }
}
