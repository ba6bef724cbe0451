//! The node in ZooKeeper that names the leader, in the form that Mesos' masters write.

mod address;
mod info;

pub use address::{Address, AddressError};
pub use info::{Node, node_json};

use std::time::Duration;
use zookeeper_client::{Client, Error};

/// How the names of the nodes begin.
pub const PREFIX: &str = "json.info_";

/// Reads the leader's address from ZooKeeper once.
///
/// # Errors
/// Says what is wrong and what to do.
pub async fn leader(address: &Address, patience: Duration) -> Result<String, String> {
    let asked = tokio::time::timeout(patience, ask(address)).await;
    match asked {
        Ok(Ok(Some(leader))) => Ok(leader),
        Ok(Ok(None)) => Err(format!("no master leads, by {address}")),
        Ok(Err(error)) => Err(format!("{address} cannot be asked: {error}")),
        Err(_) => Err(format!(
            "{address} does not answer: is ZooKeeper running there?"
        )),
    }
}

async fn ask(address: &Address) -> Result<Option<String>, Error> {
    let client = address.sign_in(Client::connector());
    let client = client.connect(&address.servers).await?;
    let mut children = match client.list_children(&address.path).await {
        Ok(children) => children,
        Err(Error::NoNode) => return Ok(None),
        Err(error) => return Err(error),
    };
    children.retain(|child| child.starts_with(PREFIX));
    children.sort();
    let Some(first) = children.first() else {
        return Ok(None);
    };
    match client.get_data(&address.child(first)).await {
        Ok((data, _)) => Ok(Node::read(&data).map(|node| node.address())),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}
