//! Tracks the masters' current addresses. The log identifies masters by their ids, because an
//! address may change at every start.

use crate::log::Membership;
use crate::log::membership::MASTERS_MAX;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;

/// Known addresses of masters. In order of precedence: the address that a master announced when it
/// connected, the configured address, and the address in the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Addresses {
    announced: BTreeMap<MasterId, String>,
    configured: BTreeMap<MasterId, String>,
}

impl Addresses {
    pub(super) fn new(configured: &Membership) -> Addresses {
        let masters = configured.masters().iter().cloned();
        Addresses {
            announced: BTreeMap::new(),
            configured: masters.map(|master| (master.id, master.address)).collect(),
        }
    }

    /// Stores the address of a master that connected. Returns whether the address is new.
    pub(super) fn announce(&mut self, master: MasterInfo) -> bool {
        let known = self.announced.get(&master.id);
        if known == Some(&master.address)
            || (known.is_none() && self.announced.len() >= 2 * MASTERS_MAX)
        {
            return false;
        }
        self.announced.insert(master.id, master.address);
        true
    }

    /// Removes the announced address of a master that disconnected and is not a member. Returns
    /// whether an address was removed.
    pub(super) fn forget_stranger(&mut self, id: MasterId, members: &Membership) -> bool {
        !members.contains(id) && self.announced.remove(&id).is_some()
    }

    /// A master from the log's list of members, with its current address instead of the one in the
    /// log.
    pub(super) fn current(&self, master: &MasterInfo) -> MasterInfo {
        let announced = self.announced.get(&master.id);
        let address = announced.or_else(|| self.configured.get(&master.id));
        MasterInfo {
            id: master.id,
            address: address.unwrap_or(&master.address).clone(),
        }
    }

    /// The masters to stay connected to: all members, and connected masters that are not members.
    /// The latter may be about to join, or may not have received their removal yet.
    pub(super) fn links(&self, members: &Membership) -> Arc<[MasterInfo]> {
        let strangers = self
            .announced
            .iter()
            .filter(|(id, _)| !members.contains(**id))
            .map(|(id, address)| MasterInfo {
                id: *id,
                address: address.clone(),
            });
        let members = members.masters().iter().map(|member| self.current(member));
        members.chain(strangers).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn at(id: u32, address: &str) -> MasterInfo {
        MasterInfo {
            id: MasterId(id),
            address: address.into(),
        }
    }

    #[test]
    fn the_latest_word_on_an_address_counts() {
        let configured = Membership::new(0, vec![at(1, "a:1"), at(2, "b:1")]).unwrap();
        let members = vec![at(1, "old:1"), at(2, "old:2"), at(3, "c:1")];
        let members = Membership::new(0, members).unwrap();
        let mut addresses = Addresses::new(&configured);
        let links = |addresses: &Addresses| addresses.links(&members).to_vec();
        assert_eq!(
            links(&addresses),
            [at(1, "a:1"), at(2, "b:1"), at(3, "c:1")]
        );
        assert!(addresses.announce(at(2, "b:2")));
        assert!(!addresses.announce(at(2, "b:2")));
        assert!(addresses.announce(at(9, "new:1")));
        assert_eq!(
            links(&addresses),
            [at(1, "a:1"), at(2, "b:2"), at(3, "c:1"), at(9, "new:1")]
        );
        assert!(addresses.forget_stranger(MasterId(9), &members));
        assert!(!addresses.forget_stranger(MasterId(2), &members));
        assert_eq!(links(&addresses).len(), 3);
    }
}
