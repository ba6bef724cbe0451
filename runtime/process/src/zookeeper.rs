//! The node in ZooKeeper that names the leader, in the form that Mesos' masters write.

pub use tepui_locator::zookeeper::{Address, AddressError, Node, PREFIX, leader};

use tepui_core::model::MasterInfo;

/// The JSON content of the ZooKeeper node that announces `master`.
#[must_use]
pub fn node_json(master: &MasterInfo) -> String {
    tepui_locator::zookeeper::node_json(&master.id.to_string(), &master.address)
}
