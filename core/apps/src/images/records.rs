//! What the machine stores, and the lookups that a master makes in it.

use crate::api::{Blob, ImageId, LocatedImage};
use crate::keys::{self, key};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{CLUSTER_REGISTRY, ImageName};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire;
use tepui_network::Zone;
use tepui_workload::Agent;

/// The maximum number of agents that are named as sources at a time.
pub(super) const SOURCES_MAX: usize = 12;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ImageRecord {
    pub id: ImageId,
    /// All its manifests, configurations and layers. For an outside image, those of one platform.
    pub blobs: Vec<Blob>,
    /// The digests of the manifests below an index.
    pub children: BTreeSet<String>,
    /// The team whose space it takes. For an outside image, the first that has used it.
    pub team: Zone,
    pub created_at: Wall,
    /// The agents that must keep it. Those that are likely to have it come first.
    pub hosts: Vec<Arc<Agent>>,
    /// Those of `hosts` that ran its apps when it was released, and so keep it unpacked.
    pub demanded: BTreeSet<AgentId>,
    /// The [`super::BackupPlace::since`] of the place that has it.
    pub saved_in: Option<Wall>,
    /// `None` while a tag, a release, a definition or a task needs it.
    pub unused_since: Option<Wall>,
    /// Whether anything has needed it since its last push. If not, a release may be on its way.
    pub was_used: bool,
    /// Whether a trial cluster has chosen `hosts`.
    pub is_of_trial: bool,
}

impl ImageRecord {
    pub fn new(id: ImageId, team: Zone, now: Wall) -> ImageRecord {
        ImageRecord {
            id,
            blobs: Vec::new(),
            children: BTreeSet::new(),
            team,
            created_at: now,
            hosts: Vec::new(),
            demanded: BTreeSet::new(),
            saved_in: None,
            unused_since: Some(now),
            was_used: false,
            is_of_trial: false,
        }
    }

    pub fn mark_used(&mut self) {
        self.unused_since = None;
        self.was_used = true;
    }

    pub fn blob(&self, digest: &str) -> Option<&Blob> {
        self.blobs.iter().find(|blob| blob.digest == digest)
    }

    pub fn bytes(&self) -> u64 {
        let sizes = self.blobs.iter().map(|blob| blob.bytes);
        sizes.fold(0, u64::saturating_add)
    }
}

/// A blob that was uploaded to a repository or mounted in it, and that no image there has on a
/// host yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "ImageUpload")]
pub(super) struct Upload {
    /// As in [`ImageId::repository`].
    pub repository: String,
    pub blob: Blob,
    pub team: Zone,
    pub agent: Arc<Agent>,
    pub at: Wall,
    pub is_of_trial: bool,
}

impl Upload {
    pub fn id(&self) -> (String, String) {
        (self.repository.clone(), self.blob.digest.clone())
    }
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<ImageRecord>(keys::IMAGE);
    tracer.trace::<String>(keys::IMAGE_TAG);
    tracer.trace::<Upload>(keys::IMAGE_UPLOAD);
}

pub(super) fn image_key(id: &ImageId) -> String {
    match &id.login {
        Some(login) => key(keys::IMAGE, format_args!("{} {login}", id.name())),
        None => key(keys::IMAGE, id.name()),
    }
}

pub(super) fn tag_key(repository: &str, tag: &str) -> String {
    key(keys::IMAGE_TAG, format_args!("{repository}:{tag}"))
}

pub(super) fn upload_key(repository: &str, digest: &str) -> String {
    key(keys::IMAGE_UPLOAD, format_args!("{repository}@{digest}"))
}

impl ImageId {
    /// `repository` includes the host.
    pub(crate) fn pushed(repository: &str, digest: &str) -> ImageId {
        ImageId {
            repository: repository.into(),
            digest: digest.into(),
            login: None,
        }
    }

    /// For a pushed image, the id of the app whose permissions apply.
    pub(crate) fn path(&self) -> Option<&str> {
        ImageName::of(&self.repository).cluster_path()
    }

    /// The id under which it is stored. A login and the host's case mean nothing for pushed images.
    pub(crate) fn canonical(&self) -> ImageId {
        match self.path() {
            Some(path) => ImageId::pushed(&format!("{CLUSTER_REGISTRY}{path}"), &self.digest),
            None => self.clone(),
        }
    }
}

/// The pushed image that `name` would mean. `tagged` gives the digest for a repository and a tag.
pub(super) fn pushed_id(
    name: &str,
    tagged: impl FnOnce(&str, &str) -> Option<String>,
) -> Option<ImageId> {
    let name = ImageName::of(name);
    let repository = format!("{CLUSTER_REGISTRY}{}", name.cluster_path()?);
    let digest = match name.digest {
        Some(digest) => digest.into(),
        None => tagged(&repository, name.tag.unwrap_or("latest"))?,
    };
    Some(ImageId::pushed(&repository, &digest))
}

/// Finds the image of a task in the stored entries, for a master.
///
/// `name` must have a digest, or be a tag of a pushed image. An outside image is found if it was
/// stored without a login, or with `login`.
#[must_use]
pub fn locate(entries: &Entries, name: &str, login: Option<&str>) -> Option<LocatedImage> {
    let parts = ImageName::of(name);
    let bytes = if parts.cluster_path().is_some() {
        let tagged = |repository: &str, tag: &str| {
            wire::decode(entries.get(&tag_key(repository, tag))?).ok()
        };
        entries.get(&image_key(&pushed_id(name, tagged)?))
    } else {
        // A space in the digest would select the key of another login.
        let digest = parts.digest.filter(|digest| !digest.contains(' '))?;
        let with = |login: Option<&str>| {
            entries.get(&image_key(&ImageId {
                repository: parts.repository.into(),
                digest: digest.into(),
                login: login.map(String::from),
            }))
        };
        with(login).or_else(|| with(None))
    };
    let mut record: ImageRecord = wire::decode(bytes?).ok()?;
    record.hosts.truncate(SOURCES_MAX);
    Some(LocatedImage {
        digest: record.id.digest,
        sources: record.hosts,
    })
}
