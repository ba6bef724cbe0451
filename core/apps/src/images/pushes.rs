//! The changes that users make to a repository. Each is checked completely before it writes.

use super::records::{ImageRecord, Upload, tag_key, upload_key};
use super::space::too_many;
use super::{Images, ImagesInUse, PushedRepository, Turn};
use crate::api::{Blob, ImageAction, ImageCause, ImageId, ImageRefusal, PushedManifest, Reference};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{CLUSTER_REGISTRY, Rights};
use tepui_core::wire;
use tepui_network::Zone;
use tepui_workload::Agent;

/// The maximum number of blobs of an image, on all its platforms.
const BLOBS_MAX: usize = 1_024;
const TAGS_MAX: usize = 20_000;
const TAGS_PER_TEAM_MAX: usize = 5_000;
/// The maximum number of uploads in the cluster. An agent accepts a list of 10,000.
const UPLOADS_MAX: usize = 10_000;
const UPLOADS_PER_TEAM_MAX: usize = 2_000;

fn invalid(message: String) -> ImageRefusal {
    ImageCause::InvalidManifest.refusal(message)
}

fn check_digest(digest: &str) -> Result<(), ImageRefusal> {
    let hex = digest.strip_prefix("sha256:").unwrap_or_default();
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if hex.len() == 64 && hex.bytes().all(is_digit) {
        return Ok(());
    }
    Err(invalid(format!(
        "Invalid digest '{}'. It must be sha256: and 64 lower-case hexadecimal digits.",
        crate::plain_text(digest)
    )))
}

/// An image with all that it refers to.
#[derive(Default)]
struct Closure {
    /// The size of each blob, by its digest.
    blobs: BTreeMap<String, u64>,
    children: BTreeSet<String>,
    /// Together, these agents have all the blobs.
    holders: Vec<Arc<Agent>>,
}

impl Closure {
    fn add(&mut self, blobs: &[Blob], sources: &[Arc<Agent>]) -> Result<(), ImageRefusal> {
        let sizes = blobs.iter().map(|blob| (blob.digest.clone(), blob.bytes));
        self.blobs.extend(sizes);
        if !sources.iter().any(|agent| self.holders.contains(agent)) {
            self.holders.extend(sources.first().cloned());
        }
        if self.blobs.len() > BLOBS_MAX {
            return Err(ImageCause::Full.refusal(format!(
                "The image has more than {BLOBS_MAX} layers and manifests. Push fewer platforms."
            )));
        }
        Ok(())
    }
}

fn missing(repository: &PushedRepository, stated: &Blob) -> ImageRefusal {
    let what = format!("{}, which the manifest names. Push it first", stated.digest);
    repository.lacks(ImageCause::MissingReference, &what)
}

fn check_size(stated: &Blob, real: &Blob) -> Result<(), ImageRefusal> {
    if stated.bytes == real.bytes {
        return Ok(());
    }
    Err(invalid(format!(
        "The manifest gives {} a size of {} bytes, but it has {}. Build the image again.",
        real.digest, stated.bytes, real.bytes
    )))
}

impl Images {
    /// Applies a user's change. The caller has checked that nothing needs what it removes.
    pub fn change(
        &mut self,
        repository: &PushedRepository,
        action: ImageAction,
        rights: &Rights,
        in_use: &ImagesInUse,
        turn: &mut Turn<'_>,
    ) -> Result<(), ImageRefusal> {
        match action {
            ImageAction::RecordBlob { blob, agent_id } => {
                check_digest(&blob.digest)?;
                let agent = self.upload_agent(&agent_id, turn.pool)?;
                self.record_upload(repository, blob, &agent, in_use, turn)
            }
            ImageAction::MountBlob { digest, from } => {
                // A forbidden repository looks like one without the blob.
                let found = match from {
                    Some(from) => PushedRepository::open(&from, rights)
                        .and_then(|from| self.find_blob(&from, &digest))
                        .ok(),
                    None => self.find_any_blob(&digest, rights),
                };
                let unknown = "The blob cannot be mounted. Upload it instead.";
                let found = found.ok_or_else(|| ImageCause::UnknownBlob.refusal(unknown))?;
                self.record_upload(repository, found.blob, &found.sources[0], in_use, turn)
            }
            ImageAction::PushManifest(pushed) => {
                self.push(repository, pushed, rights, in_use, turn)
            }
            ImageAction::Remove(reference) => self.remove_reference(repository, &reference, turn),
        }
    }

    fn record_upload(
        &mut self,
        repository: &PushedRepository,
        blob: Blob,
        agent: &Arc<Agent>,
        in_use: &ImagesInUse,
        turn: &mut Turn<'_>,
    ) -> Result<(), ImageRefusal> {
        let team = &repository.team;
        self.check_space(team, core::slice::from_ref(&blob), in_use, turn.config)?;
        let upload = Upload {
            repository: repository.name.clone(),
            blob,
            team: team.clone(),
            agent: Arc::clone(agent),
            at: turn.now.wall,
            is_of_trial: turn.config.is_trial,
        };
        let id = upload.id();
        let own = self.uploads.values().filter(|one| one.team == *team);
        let is_full = self.uploads.len() >= UPLOADS_MAX || own.count() >= UPLOADS_PER_TEAM_MAX;
        if is_full && !self.uploads.contains_key(&id) {
            return Err(ImageCause::Full.refusal(format!(
                "Too many uploaded blobs belong to no image: at most {UPLOADS_PER_TEAM_MAX} for a \
                 team, and {UPLOADS_MAX} in all. They expire after two hours. Push again later."
            )));
        }
        self.remove_upload(&id, turn);
        turn.step
            .put(upload_key(&id.0, &id.1), wire::encode(&upload));
        self.uploads.insert(id, upload);
        self.host_mut(agent);
        // An agent that was down has just received the blob, and the manifest follows at once.
        self.set_contact(&agent.id, super::Contact::Up);
        self.update_list(&agent.id);
        self.start_collecting(turn.now);
        Ok(())
    }

    /// Collects all blobs of an image from the repositories that the caller may access.
    fn closure(
        &self,
        repository: &PushedRepository,
        pushed: &PushedManifest,
        rights: &Rights,
    ) -> Result<Closure, ImageRefusal> {
        let mut closure = Closure::default();
        for stated in core::iter::once(&pushed.manifest).chain(&pushed.blobs) {
            let own = self.find_blob(repository, &stated.digest).ok();
            let found = own.or_else(|| self.find_any_blob(&stated.digest, rights));
            let found = found.ok_or_else(|| missing(repository, stated))?;
            check_size(stated, &found.blob)?;
            closure.add(&[found.blob], &found.sources)?;
        }
        for stated in &pushed.children {
            let digest = &stated.digest;
            // Once a child's own record is collected, only its index tells what it may need.
            let has_it = |one: &&ImageRecord| {
                (one.id.digest == *digest || one.children.contains(digest))
                    && !self.holders(one).is_empty()
            };
            let records = self.accessible(rights).filter(has_it);
            let record = records.min_by_key(|record| record.blobs.len());
            let found = record.and_then(|record| Some((record, record.blob(digest)?)));
            let (record, real) = found.ok_or_else(|| missing(repository, stated))?;
            check_size(stated, real)?;
            closure.add(&record.blobs, &self.holders(record))?;
            closure.children.insert(digest.clone());
            closure.children.extend(record.children.iter().cloned());
        }
        Ok(closure)
    }

    fn check_tag(&self, repository: &PushedRepository, tag: &str) -> Result<(), ImageRefusal> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        if !(1..=128).contains(&tag.len())
            || tag.starts_with(['.', '-'])
            || !tag.bytes().all(is_allowed)
        {
            return Err(invalid(format!(
                "Invalid tag '{}'. Use at most 128 letters, digits, underscores, dots and hyphens, \
                 and do not start with a dot or a hyphen.",
                crate::plain_text(tag)
            )));
        }
        if self.tagged_digest(&repository.name, tag).is_some() {
            return Ok(());
        }
        if self.tags.len() >= TAGS_MAX {
            return Err(too_many("The cluster", TAGS_MAX, "tags"));
        }
        let team = &repository.team;
        let paths = (self.tags.keys()).map(|(name, _)| name.trim_prefix(CLUSTER_REGISTRY));
        if paths.filter(|path| Zone::of_app(path) == *team).count() >= TAGS_PER_TEAM_MAX {
            return Err(too_many(team.as_str(), TAGS_PER_TEAM_MAX, "tags"));
        }
        Ok(())
    }

    fn push(
        &mut self,
        repository: &PushedRepository,
        pushed: PushedManifest,
        rights: &Rights,
        in_use: &ImagesInUse,
        turn: &mut Turn<'_>,
    ) -> Result<(), ImageRefusal> {
        if let Some(tag) = &pushed.tag {
            self.check_tag(repository, tag)?;
        }
        let closure = self.closure(repository, &pushed, rights)?;
        let team = &repository.team;
        let id = ImageId::pushed(&repository.name, &pushed.manifest.digest);
        let mut record = ImageRecord::new(id.clone(), team.clone(), turn.now.wall);
        let blobs = closure.blobs.into_iter();
        record.blobs = Vec::from_iter(blobs.map(|(digest, bytes)| Blob { digest, bytes }));
        record.children = closure.children;
        self.check_space(team, &record.blobs, in_use, turn.config)?;
        if !self.has(&id) {
            self.check_count(team, in_use)?;
        }

        self.insert(record, turn);
        let record = &self.images[&id].record;
        if self.assigned(record).any(|one| one.is_confirmed()) {
            self.remove_uploads_of(&id, turn);
        } else {
            for agent in &closure.holders {
                self.add_host(&id, agent);
            }
        }
        self.retry(&id);
        if let Some(tag) = pushed.tag {
            let key = tag_key(&id.repository, &tag);
            turn.step.put(key, wire::encode(&id.digest));
            self.tags
                .insert((id.repository.clone(), tag), id.digest.clone());
            let image = self.images.get_mut(&id).expect("it was inserted");
            image.record.mark_used();
        }
        self.store(&id, turn);
        self.assign(&id, turn);
        self.collect_soon(turn.now);
        Ok(())
    }

    fn remove_reference(
        &mut self,
        repository: &PushedRepository,
        reference: &Reference,
        turn: &mut Turn<'_>,
    ) -> Result<(), ImageRefusal> {
        let name = &repository.name;
        let lacks = |what: String| repository.lacks(ImageCause::UnknownManifest, &what);
        let tags = match reference {
            Reference::Tag(tag) if self.tagged_digest(name, tag).is_none() => {
                return Err(lacks(format!("tag {tag}")));
            }
            Reference::Tag(tag) => Vec::from([tag.clone()]),
            Reference::Digest(digest) => {
                let id = ImageId::pushed(name, digest);
                if !self.has(&id) {
                    return Err(lacks(format!("image {digest}")));
                }
                self.remove(&id, turn);
                let own = self.tags_of(name).filter(|(_, own)| *own == digest);
                Vec::from_iter(own.map(|(tag, _)| tag.clone()))
            }
        };
        for tag in tags {
            turn.step.delete(tag_key(name, &tag));
            self.tags.remove(&(name.clone(), tag));
        }
        self.collect_soon(turn.now);
        Ok(())
    }
}
