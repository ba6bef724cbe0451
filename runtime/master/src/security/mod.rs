//! The masters as the CA of a secure cluster: they check credentials, issue certificates and
//! tokens, and keep the cluster keys. Their stored state is [`Access`].

mod authenticator;
mod authority;
mod duties;
mod host_names;
mod host_updates;
mod hosts;
mod keys;
mod lockout;
pub(crate) mod networks;
mod revocations;
mod routes;
mod tokens;

pub use duties::perform_duties;
pub use host_names::Hosts;
pub(crate) use hosts::describe as describe_host;
pub(crate) use routes::json_body;
pub use routes::{need, router};
pub(crate) use tokens::setting;

use crate::host_services::SharedAssignment;
use crate::http::leader::Leader;
use crate::http::operator::Requests;
use authenticator::Authenticator;
use keys::Keyring;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Access, Change, HostId, Sealed};
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::model::MasterInfo;
use tepui_core_master::{Input, MasterNode};
use tepui_process::access::{Audit, Gate};
use tepui_process::driver::Handle;
use tepui_security::directory::Directory;
use tokio::sync::watch;

/// This master's replica of [`Access`], which handlers read without asking the node.
#[derive(Clone, Debug, Default)]
pub struct Replica(Arc<watch::Sender<Access>>);

impl Replica {
    /// Copies the access state from the node's registry if it has changed. This is called after
    /// every input of the node, so it compares revisions to avoid needless clones.
    pub fn observe(&self, node: &MasterNode) {
        let access = node.registry().access();
        if self.0.borrow().revision != access.revision {
            self.0.send_replace(access.clone());
        }
    }
}

/// The dependencies and settings of an [`AccessManager`].
#[derive(Debug)]
#[allow(missing_docs)]
pub struct AccessManagerParts {
    pub node: Handle<MasterNode>,
    pub leader: Leader,
    pub requests: Requests,
    pub replica: Replica,
    pub assignment: SharedAssignment,
    pub connections: crate::peers::Connections,
    pub directory: Directory,
    pub audit: Audit,
    /// This master.
    pub me: MasterInfo,
    /// The server names that this master's certificate must contain.
    pub names: Vec<String>,
    /// The lifetime of the certificates that this master issues.
    pub lifetime: Duration,
    /// How many previous values of a secret are kept.
    pub secret_history: u8,
}

/// Reads and changes [`Access`], and seals values. Only the leader can make changes.
#[derive(Clone, Debug)]
pub struct AccessManager {
    parts: Arc<AccessManagerParts>,
    keyring: Arc<Keyring>,
    authenticator: Arc<Authenticator>,
    gate: Gate,
    /// For each host whose renewal is not stored yet, the number of the CA that signed its new
    /// certificate.
    renewed: Arc<Mutex<BTreeMap<HostId, u64>>>,
    /// The cached names of the masters' hosts, and the revision from which they were read.
    masters_names: Arc<Mutex<(u64, Vec<String>)>>,
    /// The cached names of all hosts, and the table from which they were derived.
    host_names: Arc<Mutex<(Hosts, Arc<tepui_api::model::HostNames>)>>,
    /// A lock that is held from when a joining master's id is chosen until that id is stored, so
    /// that masters that join at the same time get different ids.
    numbering: Arc<tokio::sync::Mutex<()>>,
    /// A lock that is held while a credential is removed, so that two requests cannot remove the
    /// last two of the administrators.
    removing: Arc<tokio::sync::Mutex<()>>,
    /// The access state in the last state that this process has saved to the place for backups.
    saved: Arc<Mutex<Option<Access>>>,
}

fn ending() -> Refusal {
    Refusal::Busy(String::from("This master is shutting down. Try again."))
}

impl AccessManager {
    /// How many previous values of a secret to keep.
    #[must_use]
    pub fn secret_history(&self) -> u8 {
        self.parts.secret_history
    }

    /// Creates the manager. The caller must also spawn [`perform_duties`].
    #[must_use]
    pub fn new(parts: AccessManagerParts) -> AccessManager {
        let keyring = Arc::new(Keyring::new(parts.directory.clone()));
        let authenticator = Arc::new(Authenticator::new(&parts, Arc::clone(&keyring)));
        AccessManager {
            gate: Gate::new(authenticator.clone(), parts.audit.clone()),
            parts: Arc::new(parts),
            keyring,
            authenticator,
            renewed: Arc::default(),
            masters_names: Arc::default(),
            host_names: Arc::default(),
            numbering: Arc::default(),
            removing: Arc::default(),
            saved: Arc::default(),
        }
    }

    /// The current access state. On a follower it may lag.
    #[must_use]
    pub fn access(&self) -> Access {
        self.parts.replica.0.borrow().clone()
    }

    /// Subscribes to the access state.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Access> {
        self.parts.replica.0.subscribe()
    }

    /// The gate that checks the certificates and tokens of this master's callers.
    #[must_use]
    pub fn gate(&self) -> Gate {
        self.gate.clone()
    }

    async fn members(&self) -> Result<Vec<MasterInfo>, Refusal> {
        let members = self.parts.node.inspect(MasterNode::masters).await;
        members.ok_or_else(ending)
    }

    /// Stores all of `changes`, or none. Afterwards [`AccessManager::access`] shows them.
    ///
    /// # Errors
    /// If this master does not lead, the state rejects a change, or no administrator could
    /// authenticate afterwards.
    pub async fn change(&self, changes: Vec<Change>) -> Result<(), Refusal> {
        if changes.is_empty() {
            return Ok(());
        }
        if !lockout::may_remove_credential(&self.access(), &changes) {
            return self.store(changes).await;
        }
        let _removing = self.removing.lock().await;
        lockout::check(&self.access(), &changes, tepui_security::token::now())?;
        self.store(changes).await
    }

    async fn store(&self, changes: Vec<Change>) -> Result<(), Refusal> {
        let AccessManagerParts { node, requests, .. } = &*self.parts;
        let busy = || Refusal::Busy(String::from("Too many requests are waiting. Try again."));
        let mut expected = requests.expect_answer().ok_or_else(busy)?;
        let id = expected.id;
        let request = Request::ChangeAccess(changes);
        if !node.input(Input::Operator { id, request }).await {
            return Err(ending());
        }
        expected.answered().await.ok_or_else(ending)??;
        // The node responds before it updates the replica, so wait for one more turn of its loop.
        node.inspect(|_| ()).await.ok_or_else(ending)
    }

    /// Seals `value` with the cluster key. The first call in a cluster creates that key.
    ///
    /// # Errors
    /// If this master lacks the key, or cannot create one.
    pub async fn seal(&self, context: &str, value: &[u8]) -> Result<Sealed, Refusal> {
        Ok(self.key_in_use().await?.seal(context, value))
    }

    /// The cluster keys that unseal the values in `access`, in plain text.
    ///
    /// # Errors
    /// If this master lacks one.
    pub(crate) fn reveal_keys(&self, access: &Access) -> Result<Vec<String>, Refusal> {
        let ids = keys::needed(access).into_iter();
        ids.map(|id| Ok(self.keyring.get(id)?.reveal())).collect()
    }

    /// The reverse of [`AccessManager::seal`].
    ///
    /// # Errors
    /// If this master lacks the key, or the value is damaged.
    pub fn unseal(&self, context: &str, sealed: &Sealed) -> Result<Vec<u8>, Refusal> {
        let value = self.keyring.get(sealed.key)?.unseal(context, sealed);
        value.ok_or_else(|| Refusal::Conflict(format!("The stored {context} is damaged.")))
    }
}
