//! Where one pull gets its blobs: from this agent's store, other agents, or the image's registry.

use super::peers::{Peers, Wait};
use crate::credentials::Credentials;
use crate::digest::Digest;
use crate::error::Error;
use crate::images::Agent;
use crate::reference::Reference;
use crate::registry::{ATTEMPTS, Client, DOCUMENT_MAX};
use crate::store::blob_key;
use std::io::Read;
use std::sync::Arc;
use tepui_spawn::spawn_blocking;
use tokio::sync::OnceCell;

/// A source of blobs that the store lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Peers(Wait),
    Origin,
}

/// Registries serve these two at different paths.
#[derive(Clone, Copy, Debug)]
pub(super) enum Document {
    Manifest,
    Configuration { bytes: usize },
}

/// The sources of one image.
pub(crate) struct Sources {
    pub(super) agent: Arc<Agent>,
    pub(super) reference: Reference,
    pub(super) peers: Peers,
    /// Replaces the agent's own.
    pub(crate) credentials: Option<Credentials>,
    pub(crate) may_use_origin: bool,
    /// Whether the cluster has decided that the caller may use the digest in the name. Otherwise
    /// only the registry can decide that, whatever the store has.
    pub(crate) is_permitted: bool,
    /// Whether the blobs stay in the store.
    pub(crate) keeps_blobs: bool,
    /// How many times a request for a document is sent to the registry.
    pub(crate) attempts: u32,
    client: OnceCell<Client>,
}

impl Sources {
    /// The sources for a task's pull that the cluster has no part in, with `peers` added.
    pub(crate) fn new(agent: &Arc<Agent>, reference: &Reference, peers: &[String]) -> Sources {
        Sources {
            agent: Arc::clone(agent),
            reference: reference.clone(),
            peers: Peers::new(Arc::clone(&agent.peers), reference.host(), peers),
            credentials: None,
            may_use_origin: true,
            is_permitted: false,
            keeps_blobs: false,
            attempts: ATTEMPTS,
            client: OnceCell::new(),
        }
    }

    pub(super) fn key(&self, digest: &Digest) -> Digest {
        blob_key(self.reference.host(), digest)
    }

    /// The client for the image's registry, which is created at its first use.
    pub(super) async fn origin(&self) -> Result<&Client, Error> {
        if self.reference.is_pushed() {
            return Err(Error::NotFound {
                image: self.reference.to_string(),
                reason: "the cluster does not have it. Run `tepui images` to see its images".into(),
            });
        }
        let open = async || {
            let of_agent = &self.agent.options;
            let credentials = match (&self.credentials, &of_agent.docker_config) {
                (Some(credentials), _) => credentials.clone(),
                (None, Some(path)) => Credentials::read(path)?,
                (None, None) => of_agent.credentials.clone().unwrap_or_default(),
            };
            let trust = &self.agent.trust;
            Client::open(trust, &self.reference, credentials, self.attempts).await
        };
        self.client.get_or_try_init(|| Box::pin(open())).await
    }

    pub(super) fn has_used_other_login(&self) -> bool {
        self.client.get().is_some_and(Client::has_used_other_login)
    }

    /// The sources to try, in order. There is at least one.
    pub(super) fn ways(&self) -> &'static [Way] {
        const LAST: Way = Way::Peers(Wait::Long);
        if self.reference.is_pushed() || !self.may_use_origin {
            &[LAST]
        } else if self.peers.is_empty() {
            &[Way::Origin]
        } else {
            &[Way::Peers(Wait::Short), Way::Origin, LAST]
        }
    }

    /// A document from this agent's store.
    pub(super) async fn stored(&self, digest: Digest) -> Option<Vec<u8>> {
        let store = Arc::clone(&self.agent.store);
        let host = self.reference.host().to_owned();
        let read = spawn_blocking(move || {
            let mut reader = store.blob(&host, &digest)?;
            if reader.size() > DOCUMENT_MAX as u64 {
                return None;
            }
            let mut text = Vec::new();
            reader.read_to_end(&mut text).ok()?;
            Some(text)
        });
        read.await.ok().flatten()
    }

    /// Stores a document, if this pull keeps its blobs.
    pub(super) async fn keep(&self, text: Vec<u8>) -> Result<Vec<u8>, Error> {
        if !self.keeps_blobs {
            return Ok(text);
        }
        let store = Arc::clone(&self.agent.store);
        let host = self.reference.host().to_owned();
        let added = spawn_blocking(move || store.add_document(&host, &text).map(|()| text));
        added.await.map_err(Error::storage("keep a document"))?
    }

    /// The verified document with this digest, from the first source that has it.
    pub(super) async fn document(&self, digest: Digest, kind: Document) -> Result<Vec<u8>, Error> {
        if let Some(text) = self.stored(digest).await {
            return Ok(text);
        }
        let mut failures = Failures::default();
        for way in self.ways() {
            let fetched = match way {
                Way::Peers(wait) => self.document_of_peers(digest, *wait).await,
                Way::Origin => self.document_of_origin(digest, kind).await,
            };
            match fetched {
                Ok(text) => return self.keep(text).await,
                Err(error) => failures.add(error)?,
            }
        }
        Err(failures.into_error())
    }

    async fn document_of_peers(&self, digest: Digest, wait: Wait) -> Result<Vec<u8>, Error> {
        let mut failed = Vec::new();
        loop {
            let (address, mut response) = self.peers.request(&digest, 0, wait, &mut failed).await?;
            match response.read(DOCUMENT_MAX).await {
                Ok(text) if Digest::of(&text) == digest => return Ok(text),
                Ok(_) => failed.push((address, String::from("its copy is damaged"))),
                Err(failure) => failed.push((address, failure.reason)),
            }
        }
    }

    async fn document_of_origin(&self, digest: Digest, kind: Document) -> Result<Vec<u8>, Error> {
        let client = self.origin().await?;
        let (what, text) = match kind {
            Document::Manifest => ("manifest", client.manifest(&digest.to_string()).await?),
            Document::Configuration { bytes } => {
                ("configuration", client.small_blob(&digest, bytes).await?)
            }
        };
        check(what, &text, digest)?;
        Ok(text)
    }
}

/// The failures of the [`Way`]s for one blob.
#[derive(Default)]
pub(super) struct Failures(Option<Error>);

impl Failures {
    /// Fails if no other way can succeed either.
    pub(super) fn add(&mut self, error: Error) -> Result<(), Error> {
        match (&self.0, error) {
            (_, error @ Error::Storage { .. }) => return Err(error),
            // The registry's error says more than that the other agents lack the blob.
            (None | Some(Error::Copies(_)), error) => self.0 = Some(error),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn into_error(self) -> Error {
        self.0.expect("each pull has a way")
    }
}

pub(super) fn check(what: &str, text: &[u8], expected: Digest) -> Result<(), Error> {
    let digest = Digest::of(text);
    if digest != expected {
        return Err(Error::Invalid(format!(
            "the registry sent a {what} with the digest {digest} for {expected}"
        )));
    }
    Ok(())
}
