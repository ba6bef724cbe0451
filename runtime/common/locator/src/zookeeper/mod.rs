//! The node in ZooKeeper that names the leader, in the form that Mesos' masters write.

mod address;
mod info;

pub use address::{Address, AddressError};
pub use info::{Node, node_json};

use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Client, Error};

/// The prefix of the names of masters' nodes.
pub const PREFIX: &str = "json.info_";

/// How long to wait before opening a separate connection to check whether any server is reachable.
/// A running ZooKeeper has usually responded by then, so that this check is not needed.
const CHECK_AFTER: Duration = Duration::from_millis(300);

/// How long a ZooKeeper server may take to accept a connection. This leaves time for TCP to resend
/// a lost packet, which it does after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

const NOT_REQUIRED: &str = "Tepui needs none: name the masters with --master=HOST:PORT,HOST:PORT";

/// Why ZooKeeper did not return a leader. Each variant has the `zk://` URL, without passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum LookupError {
    /// No server accepts connections.
    #[error("no ZooKeeper accepts connections at {0}. {hint}", hint = NOT_REQUIRED)]
    Unreachable(String),
    /// ZooKeeper contains no address of a leading master.
    #[error("no master leads, according to {0}: masters publish their leader there only with --zk")]
    NoLeader(String),
    /// ZooKeeper returned an error.
    #[error("cannot query {address}: {reason}. {hint}", hint = NOT_REQUIRED)]
    Failed { address: String, reason: String },
    /// ZooKeeper did not respond in time.
    #[error("{0} does not answer: is ZooKeeper running there? {hint}", hint = NOT_REQUIRED)]
    Timeout(String),
}

/// Reads the leader's address from ZooKeeper once.
///
/// # Errors
/// If ZooKeeper is unreachable or lists no leader.
pub async fn leader(address: &Address, limit: Duration) -> Result<String, LookupError> {
    let result = tokio::select! {
        result = timeout(limit, read_leader(address)) => result,
        // Fail early. The ZooKeeper client would keep retrying until the timeout.
        () = until_absent(address) => {
            return Err(LookupError::Unreachable(address.to_string()));
        }
    };
    match result {
        Ok(Ok(Some(leader))) => Ok(leader),
        Ok(Ok(None)) => Err(LookupError::NoLeader(address.to_string())),
        Ok(Err(error)) => Err(LookupError::Failed {
            address: address.to_string(),
            reason: error.to_string(),
        }),
        Err(_) => Err(LookupError::Timeout(address.to_string())),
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

async fn read_leader(address: &Address) -> Result<Option<String>, Error> {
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
