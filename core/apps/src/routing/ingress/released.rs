//! Keeps a name with its group for a while after its last app has stopped publishing it. Its DNS
//! record still points to the cluster, so another group would get its visitors and a certificate.

use super::{Domains, wildcard_of};
use crate::Writes;
use crate::keys::{self, RELEASED_DOMAIN, key};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};
use tepui_network::Zone;

const KEPT_MILLIS: i64 = 7 * 24 * 3_600 * 1_000;

/// Further names of a group become free at once.
const PER_GROUP_MAX: usize = 1_000;

/// The stored record of a name that no app publishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReleasedName {
    pub owner: Zone,
    pub until: Wall,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Released {
    names: BTreeMap<String, ReleasedName>,
}

impl Released {
    pub fn restore(entries: &Entries) -> Result<Released, DecodeError> {
        let mut names = BTreeMap::new();
        for (name, bytes) in keys::with_prefix(entries, RELEASED_DOMAIN) {
            names.insert(name.into(), wire::decode(bytes)?);
        }
        Ok(Released { names })
    }

    /// Call this after a change. `previous` has the owners that its names had before.
    pub fn update(
        &mut self,
        previous: Vec<(String, Zone)>,
        domains: &Domains,
        now: Wall,
        writes: &mut Writes,
    ) {
        let mut counts: BTreeMap<Zone, usize> = BTreeMap::new();
        self.names.retain(|name, released| {
            let stays = now < released.until && !domains.has(name);
            if stays {
                *counts.entry(released.owner.clone()).or_default() += 1;
            } else {
                writes.delete(key(RELEASED_DOMAIN, name));
            }
            stays
        });
        for (name, owner) in previous {
            let count = counts.entry(owner.clone()).or_default();
            if domains.has(&name) || *count >= PER_GROUP_MAX {
                continue;
            }
            *count += 1;
            let until = Wall(now.0.saturating_add(KEPT_MILLIS));
            let released = ReleasedName { owner, until };
            writes.put(key(RELEASED_DOMAIN, &name), wire::encode(&released));
            self.names.insert(name, released);
        }
    }

    /// The records of the name and of its wildcard. For a wildcard, those of the names under it.
    pub fn covering<'a>(
        &'a self,
        name: &'a str,
        now: Wall,
    ) -> impl Iterator<Item = &'a ReleasedName> {
        let wildcard = wildcard_of(name).and_then(|all| self.names.get(&all));
        let is_wildcard = name.starts_with("*.");
        let candidates = self.names.iter().take_while(move |_| is_wildcard);
        let under =
            candidates.filter(move |(other, _)| wildcard_of(other).is_some_and(|it| it == name));
        let all = self.names.get(name).into_iter().chain(wildcard);
        all.chain(under.map(|(_, released)| released))
            .filter(move |released| now < released.until)
    }
}
