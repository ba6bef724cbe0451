//! The cluster keys. They are never written to the log: masters push them directly to the other
//! members.

use super::AccessManager;
use axum::http::{Request, StatusCode, header};
use http_body_util::Full;
use hyper::body::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::access::{Access, Change, HostId, Mode};
use tepui_core::message::operator::Refusal;
use tepui_core::model::MasterInfo;
use tepui_http::Link;
use tepui_http::secure::{self, Expect, Name};
use tepui_security::api::{self, Keys};
use tepui_security::directory::Directory;
use tepui_security::seal::ClusterKey;
use tokio::task::JoinSet;

/// The most keys that a master accepts. Each rotation adds one.
const KEYS_MAX: usize = 1_024;

/// How long another master may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The keys that this master has.
#[derive(Debug)]
pub(super) struct Keyring {
    directory: Directory,
    loaded: Mutex<BTreeMap<u64, ClusterKey>>,
    /// The key for the next rotation. A failed rotation leaves it here for the retry, so that
    /// retries do not fill the masters' directories with unused keys.
    next: tokio::sync::Mutex<Option<ClusterKey>>,
}

/// The IDs of the cluster keys that are needed to unseal the values in `access`.
pub(super) fn needed(access: &Access) -> BTreeSet<u64> {
    let mut keys = access.secrets.cluster_keys();
    keys.extend(access.key);
    keys
}

impl Keyring {
    pub(super) fn new(directory: Directory) -> Keyring {
        Keyring {
            directory,
            loaded: Mutex::default(),
            next: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn get(&self, id: u64) -> Result<ClusterKey, Refusal> {
        if let Some(key) = self.loaded.lock().get(&id) {
            return Ok(key.clone());
        }
        let key = self
            .directory
            .cluster_key(id)
            .map_err(|error| Refusal::Busy(error.to_string()))?;
        let key = key.ok_or_else(|| {
            Refusal::Busy(format!(
                "This master lacks a cluster key, and asks the others for it. If none has it, \
                 restore the file cluster-{id:016x}.key in {}.",
                self.directory.path().display()
            ))
        })?;
        self.loaded.lock().insert(id, key.clone());
        Ok(key)
    }

    /// The cluster keys that `access` requires, in plain text. Keys that this master lacks are left
    /// out.
    pub(super) fn reveal(&self, access: &Access) -> Keys {
        let keys = needed(access)
            .into_iter()
            .flat_map(|id| self.get(id))
            .map(|key| key.reveal())
            .collect();
        Keys { keys }
    }

    /// Stores keys durably.
    pub(super) async fn store(&self, Keys { keys }: Keys) -> Result<(), Refusal> {
        let directory = self.directory.clone();
        let add = move |text: &String| {
            let key = ClusterKey::read(text).ok_or("A cluster key is invalid.")?;
            if directory.cluster_key_count() >= KEYS_MAX
                && directory
                    .cluster_key(key.id())
                    .map_err(|error| error.to_string())?
                    .is_none()
            {
                let path = directory.path().display();
                return Err(format!("{path} has {KEYS_MAX} keys: move old ones away."));
            }
            directory
                .add_cluster_key(&key)
                .map_err(|error| error.to_string())
        };
        let stored = tepui_spawn::spawn_blocking(move || keys.iter().try_for_each(add)).await;
        stored.map_err(|_| super::ending())?.map_err(Refusal::Busy)
    }
}

/// Posts `body` to a member, if the server at its address is authenticated as the current mode
/// requires.
async fn post(to: &MasterInfo, access: &Access, path: &str, body: Bytes) -> Option<StatusCode> {
    let wire = secure::connect(&to.address, &Expect::Master).await.ok()?;
    let is_member = match wire.server() {
        Some(Name::Master { host, id }) => *id == to.id.0 && !access.is_revoked(HostId(*host)),
        Some(_) => false,
        // Masters may lack certificates until the cluster is secure.
        None => access.mode < Mode::Secure,
    };
    if !is_member {
        return None;
    }
    let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
    let request = request.body(Full::new(body)).ok()?;
    let link = Link::over(wire, &to.address).await.ok()?;
    Some(link.send(request).await.ok()?.status())
}

impl AccessManager {
    /// Posts `keys` to all other members. The status is `None` for those that do not answer.
    pub(super) async fn post_to_others(
        &self,
        path: &'static str,
        keys: &Keys,
    ) -> Result<Vec<(MasterInfo, Option<StatusCode>)>, Refusal> {
        let body = Bytes::from(serde_json::to_vec(keys).expect("plain data"));
        let mut others = self.members().await?;
        others.retain(|member| member.id != self.parts.me.id);
        let one = |member: MasterInfo| {
            let access = self.access();
            let body = body.clone();
            async move {
                let status =
                    tokio::time::timeout(REQUEST_TIMEOUT, post(&member, &access, path, body));
                let status = status.await.ok().flatten();
                (member, status)
            }
        };
        let all: JoinSet<_> = others.into_iter().map(one).collect();
        Ok(all.join_all().await)
    }

    /// Generates a key, stores it on a majority of the masters, and uses it instead of `former`.
    /// `more` returns further changes to store atomically with it.
    pub(super) async fn replace_key(
        &self,
        former: Option<u64>,
        more: impl FnOnce(&ClusterKey) -> Vec<Change>,
    ) -> Result<(), Refusal> {
        let mut next = self.keyring.next.lock().await;
        if self.access().key != former {
            let why = "The cluster key has changed meanwhile. Try again.";
            return Err(Refusal::Busy(why.into()));
        }
        let new = next.get_or_insert_with(ClusterKey::generate).clone();
        let keys = Keys {
            keys: vec![new.reveal()],
        };
        self.keyring.store(keys.clone()).await?;
        let others = self.post_to_others(api::KEYS, &keys).await?;
        let is_stored = |(_, status): &&(_, _)| *status == Some(StatusCode::OK);
        let holders = others.iter().filter(is_stored).count() + 1;
        let all = others.len() + 1;
        if holders <= all / 2 {
            return Err(Refusal::Busy(format!(
                "Only {holders} of {all} masters have stored the new cluster key: check the \
                 others, and that they can write to their --security_dir."
            )));
        }
        // Clear the prepared key: from here on it may be in use, so a later rotation must not reuse
        // it.
        *next = None;
        let key = new.id();
        let mut changes = vec![Change::UseKey { former, key }];
        changes.extend(more(&new));
        self.change(changes).await
    }

    /// The key that seals new values. The first call in a cluster creates it.
    pub(super) async fn key_in_use(&self) -> Result<ClusterKey, Refusal> {
        let made = match self.access().key {
            Some(_) => Ok(()),
            None => self.replace_key(None, |_| Vec::new()).await,
        };
        // Ignore a failure if a concurrent request has created the key.
        match self.access().key {
            Some(id) => self.keyring.get(id),
            None => Err(made.err().unwrap_or_else(super::ending)),
        }
    }
}
