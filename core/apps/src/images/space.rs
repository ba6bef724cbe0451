//! Bounds what each team stores, and collects what nothing needs.

use super::records::{ImageRecord, upload_key};
use super::{Images, Turn};
use crate::Config;
use crate::api::{Blob, ImageCause, ImageId, ImageRefusal};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::{Now, Time, Wall, earliest};
use tepui_network::Zone;

/// The maximum number of images in the cluster. An agent accepts a list of 10,000.
const IMAGES_MAX: usize = 8_000;
const IMAGES_PER_TEAM_MAX: usize = 2_000;
const UNUSED_KEPT_FOR: Duration = Duration::from_hours(1);
/// The longest time between the upload of an image's first layer and its manifest.
const UPLOAD_KEPT_FOR: Duration = Duration::from_hours(2);
const COLLECTION_INTERVAL: Duration = Duration::from_secs(300);
/// Releases that end together cause one collection.
const COLLECTION_DELAY: Duration = Duration::from_secs(1);

/// The images that must not be collected.
#[derive(Clone, Debug, Default)]
pub struct ImagesInUse {
    /// Those of the catalog, of tasks, and of pending and running releases.
    pub current: BTreeSet<ImageId>,
    /// Those that only earlier releases keep.
    pub of_releases: BTreeSet<ImageId>,
}

impl ImagesInUse {
    /// The same images, with the ids under which they are stored.
    pub fn canonical(&self) -> ImagesInUse {
        ImagesInUse {
            current: self.current.iter().map(ImageId::canonical).collect(),
            of_releases: self.of_releases.iter().map(ImageId::canonical).collect(),
        }
    }
}

/// Why an image is kept, from the weakest reason to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// It is no longer used, and is deleted early if its team lacks space.
    None,
    EarlierRelease,
    /// It is in use, has a tag, or was just pushed.
    Current,
}

/// What a team stores.
#[derive(Default)]
struct Usage<'a> {
    /// The size of each blob, by its digest.
    blobs: BTreeMap<&'a str, u64>,
    images: usize,
}

impl<'a> Usage<'a> {
    fn add(&mut self, blobs: &'a [Blob]) {
        let sizes = blobs.iter().map(|blob| (blob.digest.as_str(), blob.bytes));
        self.blobs.extend(sizes);
    }

    fn bytes(&self) -> u64 {
        self.blobs.values().copied().fold(0, u64::saturating_add)
    }

    fn is_excessive(&self, config: &Config) -> bool {
        self.bytes() > config.image_space_bytes() || self.images > IMAGES_PER_TEAM_MAX
    }
}

fn has_passed(span: Duration, since: Wall, now: Wall) -> bool {
    i128::from(now.0.saturating_sub(since.0)) >= span.as_millis().cast_signed()
}

impl Images {
    /// The repository and the digest of each image that has a tag.
    fn tagged(&self) -> BTreeSet<(&str, &str)> {
        let tags = self.tags.iter();
        tags.map(|((repository, _), digest)| (repository.as_str(), digest.as_str()))
            .collect()
    }

    /// Counts the uploads of a team, and its images that have at least the need `least`.
    fn usage(&self, team: &Zone, in_use: &ImagesInUse, least: Need) -> Usage<'_> {
        let tagged = self.tagged();
        let need = |record: &ImageRecord| {
            let id = &record.id;
            let has_tag = tagged.contains(&(id.repository.as_str(), id.digest.as_str()));
            if has_tag || in_use.current.contains(id) {
                Need::Current
            } else if in_use.of_releases.contains(id) {
                Need::EarlierRelease
            } else if record.was_used {
                Need::None
            } else {
                Need::Current
            }
        };
        let mut usage = Usage::default();
        for record in self.images.values().map(|image| &image.record) {
            if record.team == *team && need(record) >= least {
                usage.add(&record.blobs);
                usage.images += 1;
            }
        }
        for upload in self.uploads.values().filter(|one| one.team == *team) {
            usage.add(core::slice::from_ref(&upload.blob));
        }
        usage
    }

    /// How much more a team may store, if its earlier releases are dropped.
    pub fn bytes_left(&self, team: &Zone, in_use: &ImagesInUse, config: &Config) -> u64 {
        let used = self.usage(team, in_use, Need::Current).bytes();
        config.image_space_bytes().saturating_sub(used)
    }

    /// Whether a team must drop earlier releases to stay within its bound.
    pub fn exceeds_space(
        &self,
        team: &Zone,
        in_use: impl FnOnce() -> ImagesInUse,
        config: &Config,
    ) -> bool {
        // Finding the images in use is slow, and matters only if all images together are too much.
        let all = self.usage(team, &ImagesInUse::default(), Need::None);
        all.is_excessive(config)
            && (self.usage(team, &in_use(), Need::EarlierRelease)).is_excessive(config)
    }

    /// Checks that a team may store `more`. What adds nothing is allowed even above the bound.
    pub fn check_space(
        &self,
        team: &Zone,
        more: &[Blob],
        in_use: &ImagesInUse,
        config: &Config,
    ) -> Result<(), ImageRefusal> {
        let mut usage = self.usage(team, in_use, Need::Current);
        let (known, before) = (usage.blobs.len(), usage.bytes());
        usage.add(more);
        if usage.blobs.len() == known {
            return Ok(());
        }
        if usage.bytes() > config.image_space_bytes() {
            return Err(ImageCause::Full.refusal(format!(
                "The images of {} take {} of its {} MiB, so {} MiB more do not fit. Remove images \
                 or tags that `tepui images` lists, or raise --image_space of `tepui service`.",
                team.as_str(),
                before >> 20,
                config.image_space_bytes() >> 20,
                usage.bytes().saturating_sub(before).div_ceil(1 << 20),
            )));
        }
        self.check_count(team, in_use)
    }

    /// Checks that a team may have another image.
    pub(super) fn check_count(
        &self,
        team: &Zone,
        in_use: &ImagesInUse,
    ) -> Result<(), ImageRefusal> {
        if self.images.len() >= IMAGES_MAX {
            return Err(too_many("The cluster", IMAGES_MAX, "images"));
        }
        if self.usage(team, in_use, Need::Current).images >= IMAGES_PER_TEAM_MAX {
            return Err(too_many(team.as_str(), IMAGES_PER_TEAM_MAX, "images"));
        }
        Ok(())
    }

    /// Has the next collection happen soon, because images may have lost their users.
    pub fn collect_soon(&mut self, now: Now) {
        if self.collect_at.is_some() {
            self.collect_at = earliest(&[self.collect_at, Some(now.mono + COLLECTION_DELAY)]);
        }
    }

    pub(super) fn start_collecting(&mut self, now: Now) {
        self.collect_at
            .get_or_insert(now.mono + COLLECTION_INTERVAL);
    }

    /// Whether [`Self::collect`] must be called.
    pub fn is_collection_due(&self, now: Time) -> bool {
        self.collect_at.is_some_and(|at| at <= now)
    }

    /// Deletes the images and uploads that nothing has needed for some time.
    pub fn collect(&mut self, in_use: &ImagesInUse, turn: &mut Turn<'_>) {
        let now = turn.now;
        let uploads = self.uploads.values();
        let expired = uploads.filter(|one| has_passed(UPLOAD_KEPT_FOR, one.at, now.wall));
        for id in Vec::from_iter(expired.map(super::Upload::id)) {
            self.remove_upload(&id, turn);
        }
        let tagged = self.tagged().into_iter();
        let tagged =
            BTreeSet::from_iter(tagged.map(|(name, digest)| ImageId::pushed(name, digest)));
        let mut is_full = BTreeMap::new();
        for id in Vec::from_iter(self.images.keys().cloned()) {
            let is_current = in_use.current.contains(&id);
            let is_needed = is_current || tagged.contains(&id) || in_use.of_releases.contains(&id);
            self.note_use(&id, is_current, is_needed, turn);
            let record = &self.images[&id].record;
            let Some(since) = record.unused_since else {
                continue;
            };
            let lacks_space = || {
                let usage = self.usage(&record.team, in_use, Need::None);
                usage.is_excessive(turn.config)
            };
            if has_passed(UNUSED_KEPT_FOR, since, now.wall)
                || (record.was_used
                    && *is_full
                        .entry(record.team.clone())
                        .or_insert_with(lacks_space))
            {
                self.remove(&id, turn);
            }
        }
        // The pool learns some agents without an offer, and a lost host is given up after a time.
        self.touched.extend(self.lacking.iter().cloned());
        self.collect_at = None;
        if !self.images.is_empty() || !self.uploads.is_empty() {
            self.start_collecting(now);
        }
    }

    fn note_use(&mut self, id: &ImageId, is_current: bool, is_needed: bool, turn: &mut Turn<'_>) {
        let image = self.images.get_mut(id).expect("it exists");
        image.is_current = is_current;
        let record = &mut image.record;
        let before = (record.unused_since, record.demanded.len());
        if is_needed {
            record.mark_used();
        } else {
            record.unused_since.get_or_insert(turn.now.wall);
        }
        if !is_current {
            for agent_id in core::mem::take(&mut record.demanded) {
                let host = self.hosts.get_mut(&agent_id).expect("it has a copy");
                host.copies.get_mut(id).expect("it is assigned").is_unpacked = false;
                self.touched.insert(id.clone());
            }
        }
        if before != (record.unused_since, record.demanded.len()) {
            self.store(id, turn);
        }
    }

    pub(super) fn remove_upload(&mut self, id: &(String, String), turn: &mut Turn<'_>) {
        if let Some(upload) = self.uploads.remove(id) {
            turn.step.delete(upload_key(&id.0, &id.1));
            self.update_list(&upload.agent.id);
        }
    }

    /// Deletes the uploads of an image's blobs, once a host has the whole image.
    pub(super) fn remove_uploads_of(&mut self, id: &ImageId, turn: &mut Turn<'_>) {
        if !self.uploads.is_empty() {
            for blob in self.images[id].record.blobs.clone() {
                self.remove_upload(&(id.repository.clone(), blob.digest), turn);
            }
        }
    }
}

pub(super) fn too_many(owner: &str, most: usize, what: &str) -> ImageRefusal {
    ImageCause::Full.refusal(format!(
        "{owner} already has {most} {what}, which is the maximum. Remove images or tags that \
         `tepui images` lists."
    ))
}
