//! Finds tags, manifests and blobs in the repositories that a caller may access.

use super::Images;
use super::calls::{Assigned, Contact, Presence};
use super::records::{ImageRecord, SOURCES_MAX, pushed_id};
use crate::api::{ImageCause, ImageId, ImageRefusal, LocatedBlob, Reference};
use crate::definition::PathId;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{Action, CLUSTER_REGISTRY, ImageName, Object, Rights};
use tepui_network::Zone;
use tepui_workload::{Agent, Pool};

/// A repository that the caller may access.
pub struct PushedRepository {
    /// As in [`ImageId::repository`].
    pub name: String,
    pub team: Zone,
}

/// Whether the caller may push, pull and run the images with this [`ImageId::repository`].
pub fn may_access(repository: &str, rights: &Rights) -> bool {
    let path = ImageName::of(repository).cluster_path();
    path.is_some_and(|path| rights.allows(Action::UpdateApps, &Object::app(path)))
}

impl PushedRepository {
    /// Checks a name of the OCI API, such as `shop/web`, and the caller's permission for it.
    pub fn open(name: &str, rights: &Rights) -> Result<PushedRepository, ImageRefusal> {
        let path = format!("/{name}");
        // The permission is checked for the text, so it must not contain `..`.
        let is_valid = PathId::parse(&path)
            .is_ok_and(|id| id.as_str() == path && !id.is_root() && !id.is_named_volume());
        if !is_valid {
            return Err(ImageCause::InvalidName.refusal(format!(
                "Invalid repository '{}'. Name it like an app, such as shop/web: lower-case \
                 letters and digits, with hyphens or dots between them.",
                crate::plain_text(name)
            )));
        }
        let name = format!("{CLUSTER_REGISTRY}{path}");
        if !may_access(&name, rights) {
            return Err(ImageCause::Denied.refusal(format!(
                "The images of {name} require the permission to deploy {path}."
            )));
        }
        let team = Zone::of_app(&path);
        Ok(PushedRepository { name, team })
    }

    pub fn lacks(&self, cause: ImageCause, what: &str) -> ImageRefusal {
        cause.refusal(format!("{} has no {}.", self.name, crate::plain_text(what)))
    }
}

impl Images {
    /// The pushed image with this tag or digest.
    pub fn pushed(&self, name: &str) -> Option<ImageId> {
        let tagged = |repository: &str, tag: &str| self.tagged_digest(repository, tag).cloned();
        pushed_id(name, tagged).filter(|id| self.images.contains_key(id))
    }

    pub(super) fn tagged_digest(&self, repository: &str, tag: &str) -> Option<&String> {
        self.tags.get(&(repository.into(), tag.into()))
    }

    /// The tags of a repository in lexical order, each with its digest.
    pub(super) fn tags_of<'a>(
        &'a self,
        repository: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a String)> {
        let from = self.tags.range((String::from(repository), String::new())..);
        from.map_while(move |((name, tag), digest)| (name == repository).then_some((tag, digest)))
    }

    fn records_of<'a>(&'a self, repository: &'a str) -> impl Iterator<Item = &'a ImageRecord> {
        let from = self.images.range(ImageId::pushed(repository, "")..);
        let records = from.map(|(_, image)| &image.record);
        records.take_while(move |record| record.id.repository == repository)
    }

    /// The assigned hosts of an image, the best source first.
    pub fn sources(&self, id: &ImageId) -> Vec<Arc<Agent>> {
        let Some(image) = self.images.get(&id.canonical()) else {
            return Vec::new();
        };
        let mut all = Vec::from_iter(self.assigned(&image.record));
        all.sort_by_key(|one| (one.host.contact, one.copy.presence));
        all.truncate(SOURCES_MAX);
        Vec::from_iter(all.iter().map(|one| Arc::clone(&one.host.agent)))
    }

    /// The hosts from which an image can be read. If the list is empty, clients are told that its
    /// blobs are unknown, so that a push sends them again.
    pub(super) fn holders(&self, record: &ImageRecord) -> Vec<Arc<Agent>> {
        let mut all = Vec::from_iter(self.assigned(record).filter(Assigned::is_up));
        let best = all.iter().map(|one| one.copy.presence).min();
        if best == Some(Presence::Missing) && all.iter().any(|one| one.copy.failures > 0) {
            return Vec::new();
        }
        all.retain(|one| Some(one.copy.presence) == best);
        all.truncate(SOURCES_MAX);
        Vec::from_iter(all.iter().map(|one| Arc::clone(&one.host.agent)))
    }

    fn blob_of(&self, record: &ImageRecord, digest: &str) -> Option<LocatedBlob> {
        let blob = record.blob(digest)?.clone();
        let sources = self.holders(record);
        (!sources.is_empty()).then_some(LocatedBlob { blob, sources })
    }

    fn uploaded(&self, repository: &str, digest: &str) -> Option<LocatedBlob> {
        let upload = self.uploads.get(&(repository.into(), digest.into()))?;
        (self.contact(&upload.agent.id) == Contact::Up).then(|| LocatedBlob {
            blob: upload.blob.clone(),
            sources: Vec::from([Arc::clone(&upload.agent)]),
        })
    }

    /// Finds a blob that a responding host has for a repository.
    pub fn find_blob(
        &self,
        repository: &PushedRepository,
        digest: &str,
    ) -> Result<LocatedBlob, ImageRefusal> {
        let name = &repository.name;
        let in_image = || (self.records_of(name)).find_map(|one| self.blob_of(one, digest));
        let found = self.uploaded(name, digest).or_else(in_image);
        found.ok_or_else(|| repository.lacks(ImageCause::UnknownBlob, &format!("blob {digest}")))
    }

    /// Like [`Self::find_blob`], in all repositories that the caller may access.
    pub(super) fn find_any_blob(&self, digest: &str, rights: &Rights) -> Option<LocatedBlob> {
        let uploads = self.uploads.keys().filter(|(_, own)| own == digest);
        let mut uploads = uploads.filter(|(repository, _)| may_access(repository, rights));
        let uploaded = uploads.find_map(|(repository, _)| self.uploaded(repository, digest));
        let mut records = self.accessible(rights);
        uploaded.or_else(|| records.find_map(|record| self.blob_of(record, digest)))
    }

    pub(super) fn accessible<'a>(
        &'a self,
        rights: &'a Rights,
    ) -> impl Iterator<Item = &'a ImageRecord> {
        let records = self.images.values().map(|image| &image.record);
        records.filter(|record| may_access(&record.id.repository, rights))
    }

    /// Finds the manifest or the index of an image, or a manifest below an index.
    pub fn find_manifest(
        &self,
        repository: &PushedRepository,
        reference: &Reference,
    ) -> Result<LocatedBlob, ImageRefusal> {
        let lacks = |what: String| repository.lacks(ImageCause::UnknownManifest, &what);
        let digest = match reference {
            Reference::Digest(digest) => digest,
            Reference::Tag(tag) => {
                let digest = self.tagged_digest(&repository.name, tag);
                digest.ok_or_else(|| lacks(format!("tag {tag}")))?
            }
        };
        let mut records = Vec::from_iter(self.records_of(&repository.name));
        records.retain(|record| record.id.digest == *digest || record.children.contains(digest));
        if records.is_empty() {
            return Err(lacks(format!("image {digest}")));
        }
        let found = records.iter().find_map(|one| self.blob_of(one, digest));
        found.ok_or_else(|| lacks(format!("copy of {digest} on a host that responds")))
    }

    /// The tags of a repository that follow `after`, in lexical order.
    pub fn list_tags(
        &self,
        repository: &PushedRepository,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>, ImageRefusal> {
        if self.records_of(&repository.name).next().is_none() {
            return Err(repository.lacks(ImageCause::UnknownRepository, "images"));
        }
        let tags = self.tags_of(&repository.name).map(|(tag, _)| tag);
        let later = tags.filter(|tag| Some(tag.as_str()) > after);
        Ok(later.take(limit).cloned().collect())
    }

    /// The agent on which an upload has begun.
    pub fn upload_agent(&self, agent_id: &str, pool: &Pool) -> Result<Arc<Agent>, ImageRefusal> {
        let mut known = self.known_agents(pool);
        let found = known.find(|agent| agent.id.as_str() == agent_id).cloned();
        found.ok_or_else(|| {
            ImageCause::Unavailable.refusal("The agent of this upload is gone. Push again.")
        })
    }
}
