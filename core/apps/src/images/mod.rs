//! The machine that decides which images the cluster keeps, and on which hosts.
//!
//! It stores the images with their assigned hosts, the tags, and the uploaded blobs that no image
//! has yet. What an agent really has is not stored: each leader learns that from the responses to
//! its lists.
//!
//! | module | contents |
//! |---|---|
//! | `records` | the stored types, their keys, and the lookups for masters |
//! | `assignment` | which hosts keep an image |
//! | `calls` | the agents' lists, and their responses |
//! | `place` | the copies in the place for backups |
//! | `pushes` | the changes that users make |
//! | `lookups` | where a blob or a manifest is |
//! | `space` | each team's bound, and the collection of unused images |
//! | `views` | whether an image is ready, and what users see |

mod assignment;
mod calls;
mod lookups;
mod place;
mod pushes;
mod records;
mod space;
mod views;

pub use lookups::{PushedRepository, may_access};
pub use place::BackupPlace;
pub use records::locate;
#[cfg(test)]
pub use records::trace;
pub use space::ImagesInUse;
pub use views::Readiness;

use crate::api::{Blob, ImageCallId, ImageId};
use crate::{Config, Writes, keys};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use calls::{Contact, Copy, Host, Presence};
use core::time::Duration;
use records::{ImageRecord, Upload};
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall, earliest};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_network::Zone;
use tepui_workload::{Agent, Pool};

/// How many images one step assigns. Choosing a host takes a pass over all agents.
const IMAGES_PER_STEP_MAX: usize = 50;
/// How many agents of [`crate::ImageRequest::Agents`] are remembered.
const LISTED_MAX: usize = 100;
/// For how long after the start of a release a host is replaced as soon as it is down.
const URGENT_FOR: Duration = Duration::from_secs(600);

/// The current step, and what the machine reads of the scheduler.
pub struct Turn<'a> {
    pub now: Now,
    pub step: &'a mut Writes,
    pub pool: &'a Pool,
    pub config: &'a Config,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Image {
    record: ImageRecord,
    /// Whether an app or a running release used it at the last collection.
    is_current: bool,
    /// Until then, a release may be waiting for it.
    urgent_until: Time,
    in_place: place::Attempts,
    /// Set while users are warned about it.
    failing_since: Option<Wall>,
}

impl Image {
    fn of(record: ImageRecord) -> Image {
        Image {
            record,
            is_current: false,
            urgent_until: Time::ZERO,
            in_place: place::Attempts::default(),
            failing_since: None,
        }
    }
}

/// The state of the machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Images {
    /// By [`ImageId::canonical`].
    images: BTreeMap<ImageId, Image>,
    /// For each repository and tag, the digest.
    tags: BTreeMap<(String, String), String>,
    /// By repository and digest.
    uploads: BTreeMap<(String, String), Upload>,
    /// The agents that keep something, that have yet to learn that they no longer do, or that
    /// cannot keep images.
    hosts: BTreeMap<AgentId, Host>,
    /// See [`crate::ImageRequest::Agents`].
    listed: Vec<Arc<Agent>>,
    /// When each host is called next, or when its call times out.
    due: Timers<AgentId>,
    /// The images whose hosts must be decided again.
    touched: BTreeSet<ImageId>,
    /// The images that wait for a further host.
    lacking: BTreeSet<ImageId>,
    /// The images that may be waiting for their restore from the place for backups.
    restoring: BTreeSet<ImageId>,
    search: assignment::Search,
    place: place::PlaceState,
    collect_at: Option<Time>,
    term: u64,
    serial: u64,
    has_changed: bool,
}

impl Images {
    pub fn restore(config: &Config, term: u64, entries: &Entries) -> Result<Images, DecodeError> {
        let mut all = Images {
            term,
            ..Images::default()
        };
        for (_, bytes) in keys::with_prefix(entries, keys::IMAGE) {
            let mut record: ImageRecord = wire::decode(bytes)?;
            if config.is_trial && !record.is_of_trial {
                // These are the real cluster's hosts, and a list from here would replace its own.
                record.hosts.clear();
                record.demanded.clear();
            }
            for agent in &record.hosts {
                let copy = Copy::new(Presence::Unknown);
                all.host_mut(agent).copies.insert(record.id.clone(), copy);
            }
            all.touched.insert(record.id.clone());
            all.images.insert(record.id.clone(), Image::of(record));
        }
        for (key, bytes) in keys::with_prefix(entries, keys::IMAGE_TAG) {
            let (repository, tag) = key.rsplit_once(':').ok_or_else(|| crate::corrupt(key))?;
            all.tags
                .insert((repository.into(), tag.into()), wire::decode(bytes)?);
        }
        for (_, bytes) in keys::with_prefix(entries, keys::IMAGE_UPLOAD) {
            let upload: Upload = wire::decode(bytes)?;
            if upload.is_of_trial || !config.is_trial {
                all.host_mut(&upload.agent);
                all.uploads.insert(upload.id(), upload);
            }
        }
        if !all.images.is_empty() || !all.uploads.is_empty() {
            all.collect_at = Some(Time::ZERO);
        }
        Ok(all)
    }

    /// Whether a [`Readiness`] may have changed since the last call.
    pub fn take_has_changed(&mut self) -> bool {
        core::mem::take(&mut self.has_changed)
    }

    pub fn has(&self, id: &ImageId) -> bool {
        self.images.contains_key(&id.canonical())
    }

    /// Whether the scheduler needs offers, because only those show further agents.
    pub fn wants_offers(&self) -> bool {
        !self.lacking.is_empty()
    }

    pub fn deadline(&self) -> Option<Time> {
        if !self.touched.is_empty() {
            return Some(Time::ZERO);
        }
        earliest(&[
            self.due.next(),
            self.collect_at,
            self.search.deadline(),
            self.place.deadline(),
        ])
    }

    /// Decides about the images whose state has changed, and starts the calls that are due.
    pub fn advance(&mut self, turn: &mut Turn<'_>) {
        self.expire_calls(turn);
        for _ in 0..IMAGES_PER_STEP_MAX {
            let Some(id) = self.touched.pop_first() else {
                break;
            };
            self.assign(&id, turn);
        }
        self.update_search(turn.now.mono);
        self.start_calls(turn);
        self.plan_place(turn);
    }

    /// Records an outside image. Its hosts are chosen when the machine advances.
    pub fn add(&mut self, id: &ImageId, blobs: &[Blob], team: Zone, turn: &mut Turn<'_>) {
        // The blobs of a pushed image are decided by its push.
        if !id.is_pushed() || self.has(id) {
            let mut record = ImageRecord::new(id.canonical(), team, turn.now.wall);
            record.blobs = blobs.to_vec();
            self.insert(record, turn);
        }
    }

    /// Gives a pushed image a second name. `repository` includes the host.
    pub fn copy(&mut self, from: &ImageId, repository: &str, turn: &mut Turn<'_>) {
        let id = ImageId {
            repository: repository.into(),
            ..from.clone()
        };
        let id = id.canonical();
        let (Some(original), Some(path)) = (self.images.get(&from.canonical()), id.path()) else {
            return;
        };
        let holders = self.holders(&original.record);
        let mut record = ImageRecord::new(id.clone(), Zone::of_app(path), turn.now.wall);
        record.blobs.clone_from(&original.record.blobs);
        record.children.clone_from(&original.record.children);
        // The place stores images by their digests.
        record.saved_in = original.record.saved_in;
        self.insert(record, turn);
        for agent in holders.iter().take(assignment::COPIES) {
            self.add_host(&id, agent);
        }
        self.store(&id, turn);
    }

    /// Has `agents` fetch and unpack an image, and repeats earlier failures now.
    pub fn demand(&mut self, id: &ImageId, agents: &[Arc<Agent>], turn: &mut Turn<'_>) {
        let id = id.canonical();
        let Some(image) = self.images.get_mut(&id) else {
            return;
        };
        image.is_current = true;
        image.urgent_until = turn.now.mono + URGENT_FOR;
        let before = image.record.clone();
        image.record.mark_used();
        let ids = agents.iter().map(|agent| agent.id.clone());
        image.record.demanded.extend(ids);
        for agent in agents {
            self.add_host(&id, agent);
        }
        if self.images[&id].record != before {
            self.store(&id, turn);
        }
        self.retry(&id);
        self.assign(&id, turn);
    }

    /// Adds a record, unless the image has one. Either way, it is not collected for an hour.
    fn insert(&mut self, record: ImageRecord, turn: &mut Turn<'_>) {
        let id = record.id.clone();
        let image = self.images.entry(id.clone());
        let record = &mut image.or_insert_with(|| Image::of(record)).record;
        if record.unused_since.is_some() {
            record.unused_since = Some(turn.now.wall);
            record.was_used = false;
        }
        self.store(&id, turn);
        self.touched.insert(id);
        self.start_collecting(turn.now);
    }

    fn store(&mut self, id: &ImageId, turn: &mut Turn<'_>) {
        let record = &mut self.images.get_mut(id).expect("it exists").record;
        record.is_of_trial = turn.config.is_trial;
        turn.step.put(records::image_key(id), wire::encode(record));
    }

    /// Deletes an image that has no tags.
    fn remove(&mut self, id: &ImageId, turn: &mut Turn<'_>) {
        let Some(image) = self.images.remove(id) else {
            return;
        };
        for agent in &image.record.hosts {
            self.remove_copy(id, &agent.id);
        }
        self.touched.remove(id);
        self.lacking.remove(id);
        self.has_changed = true;
        if image.record.saved_in.is_some() {
            self.place.retain_later(turn.now.mono);
        }
        turn.step.delete(records::image_key(id));
    }

    fn next_call_id(&mut self) -> ImageCallId {
        self.serial += 1;
        ImageCallId {
            term: self.term,
            serial: self.serial,
        }
    }

    /// Takes note of agents that have sent their first offer, or that have changed.
    pub fn on_new_agents(&mut self, agents: &[Arc<Agent>]) {
        for agent in agents {
            if let Some(host) = self.hosts.get_mut(&agent.id) {
                host.agent = Arc::clone(agent);
                self.touched.extend(host.copies.keys().cloned());
                self.update_list(&agent.id);
            }
        }
        if !agents.is_empty() {
            self.touched.extend(self.lacking.iter().cloned());
        }
    }

    /// Handles [`crate::ImageRequest::Agents`].
    pub fn on_listed(&mut self, mut agents: Vec<Arc<Agent>>) {
        agents.truncate(LISTED_MAX);
        self.listed = agents;
        self.touched.extend(self.lacking.iter().cloned());
    }

    /// The master has given up an agent. It may still return.
    pub fn on_agent_lost(&mut self, agent_id: &AgentId) {
        self.listed.retain(|agent| agent.id != *agent_id);
        self.set_contact(agent_id, Contact::Lost);
    }

    /// Forgets all hosts without calling them, after the masters were restored onto new ones.
    pub fn forget_earlier_hosts(&mut self, turn: &mut Turn<'_>) {
        for id in Vec::from_iter(self.uploads.keys().cloned()) {
            self.remove_upload(&id, turn);
        }
        self.hosts.clear();
        self.listed.clear();
        self.due = Timers::default();
        for id in Vec::from_iter(self.images.keys().cloned()) {
            let record = &mut self.images.get_mut(&id).expect("it exists").record;
            record.hosts.clear();
            record.demanded.clear();
            self.store(&id, turn);
            self.touched.insert(id);
        }
    }

    /// Formats the stored state, as a part of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        for (id, image) in &self.images {
            parts.insert(records::image_key(id), format!("{:?}", image.record));
        }
        let others = format!("{:?} {:?}", self.tags, self.uploads);
        parts.insert("the tags and uploads of images".into(), others);
    }

    /// Checks that the agents' lists match the records, and that each tag has its image.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut copies = 0;
        for (id, image) in &self.images {
            let record = &image.record;
            copies += record.hosts.len();
            let lists = |agent_id: &AgentId| {
                let host = self.hosts.get(agent_id);
                host.is_some_and(|host| host.copies.contains_key(id))
            };
            let assigned = record.hosts.iter().map(|agent| &agent.id);
            if let Some(agent_id) = assigned.chain(&record.demanded).find(|one| !lists(one)) {
                return Err(format!("the list of {agent_id} lacks {}", id.name()));
            }
        }
        let listed: usize = self.hosts.values().map(|host| host.copies.len()).sum();
        if listed != copies {
            return Err(format!("the agents list {listed} of {copies} copies"));
        }
        if let Some(agent_id) = self.hosts.keys().find(|one| self.due.at(one).is_none()) {
            return Err(format!("{agent_id} is never called again"));
        }
        for ((repository, tag), digest) in &self.tags {
            if !self.has(&ImageId::pushed(repository, digest)) {
                return Err(format!("{repository}:{tag} has no image"));
            }
        }
        Ok(())
    }
}
