//! Where masters are looked for: a list of addresses, or ZooKeeper, which holds the leader's
//! address.

#[cfg(feature = "zookeeper")]
use crate::zookeeper::{self, Address};
use parking_lot::Mutex;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
#[cfg(feature = "zookeeper")]
use std::time::Duration;

/// How long ZooKeeper may take to return the leader's address.
#[cfg(feature = "zookeeper")]
const ASK_TIMEOUT: Duration = Duration::from_secs(10);

/// The prefix in `--master=file:///path`. The file contains the value to use.
const FILE: &str = "file://";

/// The value of `--master`.
#[derive(Clone, Debug)]
pub struct Masters {
    /// The addresses that a node may choose from. A `zk://` URL counts as a single address, and is
    /// stored here without its password.
    addresses: Vec<String>,
    #[cfg(feature = "zookeeper")]
    zookeeper: Option<Address>,
    last: Arc<Mutex<Last>>,
}

/// The results of the latest attempts to find a master.
#[derive(Debug, Default)]
struct Last {
    /// The address of the last connection.
    called: Option<String>,
    /// The last error that was logged since the most recent connection to a master.
    logged: String,
}

/// A master to connect to.
#[derive(Clone, Debug)]
pub struct Target {
    address: String,
    #[cfg(feature = "zookeeper")]
    zookeeper: Option<Address>,
    last: Arc<Mutex<Last>>,
}

/// Why a list of masters cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum InvalidMasters {
    /// An address is not `HOST:PORT`.
    #[error(transparent)]
    Address(#[from] crate::address::InvalidAddress),
    /// The file behind `file://` cannot be read, or its content is invalid.
    #[error("{path}: {reason}")]
    File { path: String, reason: String },
    /// The `zk://` URL is invalid.
    #[cfg(feature = "zookeeper")]
    #[error(transparent)]
    ZooKeeper(zookeeper::AddressError),
    /// This build has no support for ZooKeeper.
    #[error("zk:// needs a build with the feature zookeeper; name masters as HOST:PORT")]
    ZooKeeperUnsupported,
}

impl FromStr for Masters {
    type Err = InvalidMasters;

    fn from_str(text: &str) -> Result<Masters, InvalidMasters> {
        let Some(path) = text.strip_prefix(FILE) else {
            return Masters::read(text);
        };
        let in_file = |reason: String| InvalidMasters::File {
            path: path.to_owned(),
            reason,
        };
        let content = std::fs::read_to_string(path).map_err(|error| in_file(error.to_string()))?;
        Masters::read(content.trim()).map_err(|error| in_file(error.to_string()))
    }
}

impl Masters {
    fn read(text: &str) -> Result<Masters, InvalidMasters> {
        if text.starts_with("zk://") {
            return Masters::in_zookeeper(text);
        }
        // Strip `http://` and trailing slashes, because users often copy the address from their
        // browser.
        let bare = |one| str::trim_end_matches(str::trim_start_matches(one, "http://"), '/');
        let addresses = text.split(',').map(bare).map(|one| {
            let address = super::address::parse(one)?;
            if one.starts_with("https://") {
                tepui_http::secure::require_tls(&address);
            }
            Ok(address)
        });
        addresses
            .collect::<Result<_, InvalidMasters>>()
            .map(Masters::known)
    }

    /// Creates a fixed list of masters from their addresses, without ZooKeeper.
    #[must_use]
    pub fn known(addresses: Vec<String>) -> Masters {
        Masters {
            addresses,
            #[cfg(feature = "zookeeper")]
            zookeeper: None,
            last: Arc::default(),
        }
    }

    #[cfg(feature = "zookeeper")]
    fn in_zookeeper(text: &str) -> Result<Masters, InvalidMasters> {
        let address: Address = text.parse().map_err(InvalidMasters::ZooKeeper)?;
        Ok(Masters {
            addresses: vec![address.to_string()],
            zookeeper: Some(address),
            last: Arc::default(),
        })
    }

    #[cfg(not(feature = "zookeeper"))]
    fn in_zookeeper(_text: &str) -> Result<Masters, InvalidMasters> {
        Err(InvalidMasters::ZooKeeperUnsupported)
    }

    /// The addresses of the masters, from which a node chooses one to connect to.
    #[must_use]
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Builds the connection target for `address`, the master address that the node has chosen to
    /// connect to.
    #[must_use]
    pub fn target(&self, address: String) -> Target {
        Target {
            #[cfg(feature = "zookeeper")]
            zookeeper: self
                .zookeeper
                .clone()
                .filter(|asked| asked.to_string() == address),
            address,
            last: Arc::clone(&self.last),
        }
    }

    /// The address of the last connection. Once the node is registered, this is the leader's
    /// address.
    #[must_use]
    pub fn called(&self) -> Option<String> {
        self.last.lock().called.clone()
    }
}

impl Target {
    /// A known address, which needs no request to ZooKeeper.
    #[must_use]
    pub fn known(address: String) -> Target {
        Target {
            address,
            #[cfg(feature = "zookeeper")]
            zookeeper: None,
            last: Arc::default(),
        }
    }

    /// The `host:port` to connect to.
    ///
    /// # Errors
    /// When ZooKeeper has no leader's address, or does not answer.
    pub async fn find(&self) -> io::Result<String> {
        let found = self.ask().await?;
        *self.last.lock() = Last {
            called: Some(found.clone()),
            logged: String::new(),
        };
        Ok(found)
    }

    /// Logs an error of [`Target::find`], unless the last attempt had the same one.
    pub fn warn(&self, error: &io::Error) {
        let error = error.to_string();
        let mut last = self.last.lock();
        if error != last.logged {
            tracing::warn!("{error}");
            last.logged = error;
        }
    }

    #[cfg(feature = "zookeeper")]
    async fn ask(&self) -> io::Result<String> {
        match &self.zookeeper {
            None => Ok(self.address.clone()),
            Some(address) => {
                let asked = zookeeper::leader(address, ASK_TIMEOUT).await;
                asked.map_err(io::Error::other)
            }
        }
    }

    #[cfg(not(feature = "zookeeper"))]
    async fn ask(&self) -> io::Result<String> {
        Ok(self.address.clone())
    }
}

/// Shows the address without passwords.
impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_split_and_files_hold_them() {
        let masters: Masters = "a:1,b:2".parse().unwrap();
        assert_eq!(masters.addresses(), ["a:1", "b:2"]);
        assert!("a:1,b".parse::<Masters>().is_err());
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("masters");
        let flag = format!("file://{}", path.display());
        assert!(flag.parse::<Masters>().is_err(), "there is no file");
        std::fs::write(&path, "a:1,b:2\n").unwrap();
        let masters: Masters = flag.parse().unwrap();
        assert_eq!(masters.addresses(), ["a:1", "b:2"]);
    }

    #[tokio::test]
    async fn known_addresses_are_called_as_they_are() {
        let masters: Masters = "a:1,b:2".parse().unwrap();
        let target = masters.target(String::from("b:2"));
        assert_eq!(target.find().await.unwrap(), "b:2");
        assert_eq!(masters.called().as_deref(), Some("b:2"));
    }

    #[cfg(feature = "zookeeper")]
    #[test]
    fn zookeeper_is_one_address_and_its_password_is_not_shown() {
        let masters: Masters = "zk://me:secret@a:1,b:2/mesos".parse().unwrap();
        assert_eq!(masters.addresses(), ["zk://a:1,b:2/mesos"]);
        let target = masters.target(masters.addresses()[0].clone());
        assert!(target.zookeeper.is_some());
        let shown = format!("{target} {target:?} {masters:?}");
        assert!(!shown.contains("secret"), "{shown}");
        let redirected = masters.target(String::from("c:3"));
        assert!(redirected.zookeeper.is_none());
        let error = "zk://a:1".parse::<Masters>().unwrap_err().to_string();
        assert!(error.contains("zk://HOST:PORT"), "{error}");
    }
}
