//! The node in ZooKeeper that names the leader, in the form that Mesos' masters write.

mod address;
mod info;

pub use address::{Address, AddressError};
pub use info::{Node, node_json};

use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Client, Error};

/// How the names of the nodes begin.
pub const PREFIX: &str = "json.info_";

/// A ZooKeeper that runs has mostly answered by this time, and then needs no second connection.
const CHECK_AFTER: Duration = Duration::from_millis(300);

/// How long a server may take to accept a connection. A lost packet is sent again after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

const WITHOUT: &str = "Tepui needs none: name the masters with --master=HOST:PORT,HOST:PORT";

/// Reads the leader's address from ZooKeeper once.
///
/// # Errors
/// Says what is wrong and what to do.
pub async fn leader(address: &Address, patience: Duration) -> Result<String, String> {
    let asked = tokio::select! {
        asked = timeout(patience, ask(address)) => asked,
        // The client itself would try repeatedly, until the time is over.
        () = until_absent(address) => {
            return Err(format!("no ZooKeeper accepts connections at {address}. {WITHOUT}"));
        }
    };
    match asked {
        Ok(Ok(Some(leader))) => Ok(leader),
        Ok(Ok(None)) => Err(format!(
            "no master leads, by {address}: masters publish their leader there only with --zk"
        )),
        Ok(Err(error)) => Err(format!("{address} cannot be asked: {error}. {WITHOUT}")),
        Err(_) => Err(format!(
            "{address} does not answer: is ZooKeeper running there? {WITHOUT}"
        )),
    }
}

/// Returns only if none of the servers accepts a connection.
async fn until_absent(address: &Address) {
    sleep(CHECK_AFTER).await;
    for server in address.servers.split(',') {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(server)).await {
            return std::future::pending().await;
        }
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
