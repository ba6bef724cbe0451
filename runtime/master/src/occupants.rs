//! Which master is at an address that several masters have used.
//!
//! A new host can take the address of a lost one while the core still lists both. Both links would
//! then reach the same process. It keeps only the newest link from each master, so it could close
//! the one that carries its messages.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;

/// The address that each master has announced, unless another master has announced it since.
#[derive(Clone, Debug, Default)]
pub struct Occupants(Arc<Mutex<BTreeMap<MasterId, String>>>);

impl Occupants {
    /// Records the address that a master has announced on a new connection.
    pub(crate) fn note(&self, master: &MasterInfo) {
        let mut addresses = self.0.lock();
        addresses.retain(|_, address| *address != master.address);
        addresses.insert(master.id, master.address.clone());
    }

    /// The masters to connect to: all of `listed`, except those whose address another of them has
    /// taken.
    pub(crate) fn current(&self, listed: &[MasterInfo]) -> Vec<(MasterId, String)> {
        let addresses = self.0.lock();
        let is_occupant = |master: &MasterInfo| addresses.get(&master.id) == Some(&master.address);
        let is_displaced = |master: &MasterInfo| {
            let mut others = listed.iter().filter(|other| other.id != master.id);
            others.any(|other| other.address == master.address && is_occupant(other))
        };
        let current = listed.iter().filter(|master| !is_displaced(master));
        current
            .map(|master| (master.id, master.address.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_master_that_announced_an_address_last_gets_a_link_to_it() {
        let listed = [(1, "a:1"), (2, "b:1"), (4, "a:1")].map(|(id, address)| MasterInfo {
            id: MasterId(id),
            address: address.into(),
        });
        let occupants = Occupants::default();
        let linked = |listed| Vec::from_iter(occupants.current(listed).iter().map(|one| one.0.0));
        occupants.note(&listed[0]);
        occupants.note(&listed[2]);
        assert_eq!(linked(&listed[..]), [2, 4]);
        assert_eq!(linked(&listed[..2]), [1, 2]);
        occupants.note(&listed[0]);
        assert_eq!(linked(&listed[..]), [1, 2]);
    }
}
