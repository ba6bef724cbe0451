//! The node in ZooKeeper that names the leader, in the form that Mesos' masters write.

pub use tepui_locator::zookeeper::{Address, AddressError, Node, PREFIX, leader};

use tepui_core::model::MasterInfo;

/// The content of the node for `master`.
#[must_use]
pub fn node_json(master: &MasterInfo) -> String {
    tepui_locator::zookeeper::node_json(&master.id.to_string(), &master.address)
}
