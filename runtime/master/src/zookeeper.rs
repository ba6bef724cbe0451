//! A bridge for clients that find the leader in ZooKeeper: the leading master keeps a node
//! `json.info_<sequence>` under the path of its `--zk`, as Mesos' masters do. If there are several
//! such nodes, the one with the lowest sequence number names the leader. The election itself takes
//! place in our own log; ZooKeeper only publishes its result.
//!
//! With Mesos, every master has a node, and ZooKeeper removes a dead master's node when its session
//! expires. Here only the leader has a node. A new leader removes the nodes that earlier leaders of
//! its cluster left behind, so that clients need not wait for a session to expire.

use crate::http::leader::{Leader, LeaderView};
use std::time::Duration;
use tepui_core::model::MasterInfo;
use tepui_process::zookeeper::{Address, Node, PREFIX, node_json};
use tokio::sync::watch;
use zookeeper_client::{
    Acl, Acls, AuthId, Client, CreateMode, Error, EventType, OneshotWatcher, Permission,
    WatchedEvent,
};

/// How long to wait before ZooKeeper is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// ACLs under which any client can read the leader's node, but only masters can change it. Mesos
/// uses the same ones.
static CREATOR_WRITES: [Acl; 2] = [
    Acl::new_const(Permission::READ, "world", "anyone"),
    Acl::new_const(Permission::ALL, "auth", ""),
];

/// The ACLs for new nodes. Write access can be restricted to the creator only if the address has a
/// login.
pub(crate) fn acls(address: &Address) -> Acls<'static> {
    match address.has_login() {
        true => Acls::new(&CREATOR_WRITES),
        false => Acls::anyone_all(),
    }
}

/// The settings with which one master publishes its leadership in ZooKeeper.
#[derive(Clone, Debug)]
pub struct Bridge {
    /// The ZooKeeper servers, and the path under which the leader's node is created.
    pub address: Address,
    /// ZooKeeper removes a master's node after this long without a sign of life.
    pub session_timeout: Duration,
    /// The description of the master that runs this bridge.
    pub me: MasterInfo,
    /// The addresses of all masters of the cluster. Nodes with other addresses are never removed.
    pub members: Vec<String>,
}

impl Bridge {
    /// Maintains a ZooKeeper node with this master's address for as long as this master leads.
    /// Never returns: after an error, it logs the error and starts a new session, because the
    /// cluster also works without ZooKeeper.
    pub async fn run(self, leader: Leader) {
        let mut view = leader.subscribe();
        loop {
            match self.session(&mut view).await {
                Ok(()) => tracing::info!("the ZooKeeper session is over"),
                Err(error) => tracing::warn!(%error, "ZooKeeper cannot be used, trying again"),
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Runs one ZooKeeper session until it fails or expires.
    async fn session(&self, view: &mut watch::Receiver<LeaderView>) -> Result<(), Error> {
        let connector = Client::connector().with_session_timeout(self.session_timeout);
        let client = self.address.sign_in(connector);
        let client = client.connect(&self.address.servers).await?;
        self.make_directory(&client).await?;
        let mut state = client.state_watcher();
        let mut mine: Option<String> = None;
        loop {
            let leads = *view.borrow_and_update() == LeaderView::ThisMaster;
            let changed = if leads {
                Some(self.announce(&client, &mut mine).await?)
            } else {
                self.withdraw(&client, &mut mine).await?;
                None
            };
            tokio::select! {
                changed = view.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
                event = next(changed) => {
                    if event.event_type == EventType::Session {
                        return Ok(());
                    }
                }
                state = state.changed() => {
                    if state.is_terminated() {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Creates the path of the nodes, unless it exists.
    async fn make_directory(&self, client: &Client) -> Result<(), Error> {
        let path = &self.address.path;
        // Check whether the path exists before creating it. If its parent is read-only, ZooKeeper
        // rejects the creation even when the path already exists.
        if client.check_stat(path).await?.is_none() {
            let persistent = CreateMode::Persistent.with_acls(acls(&self.address));
            return client.mkdir(path, &persistent).await;
        }
        let is_open = |acl: &Acl| {
            let rights = [Permission::CREATE, Permission::DELETE, Permission::ADMIN];
            *acl.auth_id() == AuthId::anyone()
                && rights.into_iter().any(|right| acl.permission().has(right))
        };
        // Only warn if the directory is writable by all clients. Other programs may depend on its
        // ACLs, so they are not changed.
        if self.address.has_login()
            && let Ok((acls, _)) = client.get_acl(path).await
            && acls.iter().any(is_open)
        {
            tracing::warn!(
                "every client of ZooKeeper can replace the leader in {path}: in zkCli.sh, run \
                 `addauth digest USER:PASSWORD` and `setAcl {path} world:anyone:r,auth::cdrwa`"
            );
        }
        Ok(())
    }

    /// Ensures that this master's node exists, and removes the nodes of its cluster's other
    /// masters. Returns a watcher for the next change.
    async fn announce(
        &self,
        client: &Client,
        mine: &mut Option<String>,
    ) -> Result<OneshotWatcher, Error> {
        let path = &self.address.path;
        let (children, changed) = client.list_and_watch_children(path).await?;
        // If another ZooKeeper client has deleted this master's node, forget the node's name, so
        // that the node is created again below.
        if !mine.as_ref().is_some_and(|name| children.contains(name)) {
            *mine = None;
        }
        for child in children.iter().filter(|child| child.starts_with(PREFIX)) {
            if Some(child) != mine.as_ref() {
                self.take_away(client, child).await?;
            }
        }
        if mine.is_none() {
            let node = self.address.child(PREFIX);
            let data = node_json(&self.me);
            let ephemeral = CreateMode::EphemeralSequential.with_acls(acls(&self.address));
            let (_, sequence) = client.create(&node, data.as_bytes(), &ephemeral).await?;
            let name = format!("{PREFIX}{sequence}");
            tracing::info!(node = %name, "ZooKeeper names this master as the leader");
            *mine = Some(name);
        }
        Ok(changed)
    }

    /// Removes the node of an earlier leader of this cluster. Nodes of other clusters stay.
    async fn take_away(&self, client: &Client, child: &str) -> Result<(), Error> {
        let node = self.address.child(child);
        let data = match client.get_data(&node).await {
            Ok((data, _)) => data,
            Err(Error::NoNode) => return Ok(()),
            Err(error) => return Err(error),
        };
        let theirs = Node::read(&data).map(|node| node.address());
        if !theirs.is_some_and(|address| self.members.contains(&address)) {
            tracing::error!(
                node = %node,
                "another cluster's master is named there: give each cluster its own path in --zk"
            );
            return Ok(());
        }
        match client.delete(&node, None).await {
            Ok(()) | Err(Error::NoNode) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn withdraw(&self, client: &Client, mine: &mut Option<String>) -> Result<(), Error> {
        let Some(name) = mine.take() else {
            return Ok(());
        };
        match client.delete(&self.address.child(&name), None).await {
            Ok(()) | Err(Error::NoNode) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Waits for the next change of the nodes, or forever if nothing is watched.
async fn next(changed: Option<OneshotWatcher>) -> WatchedEvent {
    match changed {
        Some(changed) => changed.changed().await,
        None => std::future::pending().await,
    }
}
