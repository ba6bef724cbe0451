//! Whether an image is where it must be, for releases and for users.

use super::assignment::{Search, hostnames};
use super::calls::{Assigned, Contact, Presence};
use super::{Image, Images};
use crate::api::{CopiesView, ImageId, ImageView};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Wall;
use tepui_network::Zone;
use tepui_workload::Agent;

/// On how many hosts an image must be before a release or a tag uses it.
const COPIES_MIN: usize = 2;
/// After this many attempts to restore an image, releases and launches no longer wait for it.
const RESTORES_MAX: u32 = 2;

/// Whether a release can use an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// Holds the progress.
    Waiting(String),
    /// Holds the cause, with the host.
    Failed(String),
}

fn failure_of(one: Assigned<'_>) -> Option<String> {
    let why = one.copy.failure.as_ref()?;
    Some(format!(
        "{} cannot fetch it: {why}",
        one.host.agent.hostname
    ))
}

impl Images {
    fn copies_of(&self, image: &Image) -> CopiesView {
        let up = self.assigned(&image.record).filter(Assigned::is_up);
        let confirmed = hostnames(up.clone().filter(Assigned::is_confirmed));
        // An image gets further hosts whenever there are any, so these are all that can keep it.
        let mut wanted = hostnames(up.clone()).len().clamp(1, COPIES_MIN);
        if self.search != Search::Complete || self.touched.contains(&image.record.id) {
            wanted = COPIES_MIN;
        }
        let of_hosts = up.max_by_key(|one| one.copy.failures).and_then(failure_of);
        let of_place = image.in_place.failure.clone();
        CopiesView {
            hosts: Vec::from_iter(confirmed.iter().copied().map(String::from)),
            wanted,
            failure: match confirmed.is_empty() {
                true => of_place.or(of_hosts),
                false => of_hosts.or(of_place),
            },
        }
    }

    /// The pushed images that no host has, and that the place for backups may still return.
    pub fn awaiting_restore(&mut self) -> &BTreeSet<ImageId> {
        let may_have = |one: Assigned<'_>| {
            one.host.contact != Contact::Lost && one.copy.presence != Presence::Missing
        };
        let mut ids = core::mem::take(&mut self.restoring);
        ids.retain(|id| {
            self.images.get(id).is_some_and(|image| {
                self.may_restore(image) && !self.assigned(&image.record).any(may_have)
            })
        });
        self.restoring = ids;
        &self.restoring
    }

    fn may_restore(&self, image: &Image) -> bool {
        self.place.place.is_some()
            && image.record.saved_in.is_some()
            && image.in_place.failures < RESTORES_MAX
    }

    pub fn copies(&self, id: &ImageId) -> Option<CopiesView> {
        Some(self.copies_of(self.images.get(id)?))
    }

    /// Whether a release can use an image whose apps run on `agents`.
    pub fn readiness(&self, id: &ImageId, agents: &[Arc<Agent>]) -> Readiness {
        let Some(image) = self.images.get(&id.canonical()) else {
            return Readiness::Failed(format!("the cluster has no image {}", id.digest));
        };
        let record = &image.record;
        let copies = self.copies_of(image);
        let up = self.assigned(record).filter(Assigned::is_up);
        let named = BTreeSet::from_iter(agents.iter().map(|agent| &agent.id));
        let mut awaited = Vec::from_iter(up.clone().filter(|one| {
            let agent_id = &one.host.agent.id;
            named.contains(agent_id) && record.demanded.contains(agent_id) && !one.copy.is_unpacked
        }));
        let lacks_copies = copies.hosts.len() < copies.wanted;
        if awaited.is_empty() && !lacks_copies {
            return Readiness::Ready;
        }
        let is_lost = copies.hosts.is_empty() && up.clone().any(|one| one.copy.failures > 0);
        if is_lost && self.may_restore(image) {
            return Readiness::Waiting("restoring it from the place for backups".into());
        }
        let others = up.filter(|one| one.copy.presence != Presence::Present);
        let others = Vec::from_iter(others.filter(|_| lacks_copies));
        let has_failed = |one: &Assigned<'_>| one.copy.has_failed();
        let all_have_failed = others.iter().all(has_failed) && !self.touched.contains(&record.id);
        let last = others.first().filter(|_| all_have_failed).copied();
        if let Some(failed) = awaited.iter().copied().find(has_failed).or(last) {
            let of_place = image.in_place.failure.clone().filter(|_| is_lost);
            let why = of_place.or(failure_of(failed)).unwrap_or_default();
            return Readiness::Failed(why);
        }
        awaited.extend(others);
        let next = awaited.iter().min_by_key(|one| one.copy.progress.is_none());
        Readiness::Waiting(match next {
            None => "waiting for a host that can keep images".into(),
            Some(one) => match &one.copy.progress {
                Some(progress) => format!("{progress} on {}", one.host.agent.hostname),
                None => format!("waiting for {}", one.host.agent.hostname),
            },
        })
    }

    pub(super) fn note_failures(&mut self, id: &ImageId, now: Wall) {
        let image = &self.images[id];
        let copies = self.copies_of(image);
        let mut up = self.assigned(&image.record).filter(Assigned::is_up);
        let lacks_copies =
            copies.hosts.len() < copies.wanted && up.any(|one| one.copy.has_failed());
        let is_unsaved = image.in_place.failure.is_some() && image.in_place.failures > 1;
        drop(up);
        let since = &mut self.images.get_mut(id).expect("it exists").failing_since;
        if lacks_copies || is_unsaved {
            since.get_or_insert(now);
        } else {
            *since = None;
        }
    }

    /// The images whose copies keep failing, each with the time since when.
    pub fn failing(&self) -> Vec<(&ImageId, Wall)> {
        let all = self.images.iter();
        Vec::from_iter(all.filter_map(|(id, image)| Some((id, image.failing_since?))))
    }

    /// All images with their teams, by repository and then the newest first. The manifests below
    /// an index are left out, unless they have tags of their own.
    pub fn listing(&self) -> Vec<(&ImageId, &Zone)> {
        let mut records = Vec::from_iter(self.images.values().map(|image| &image.record));
        let mut children = BTreeSet::new();
        for record in &records {
            let repository = &record.id.repository;
            children.extend(record.children.iter().map(|digest| (repository, digest)));
        }
        records.retain(|record| {
            record.unused_since.is_none()
                || !children.contains(&(&record.id.repository, &record.id.digest))
        });
        records.sort_by_key(|one| (&one.id.repository, core::cmp::Reverse(one.created_at)));
        Vec::from_iter(records.into_iter().map(|one| (&one.id, &one.team)))
    }

    /// The view of an image of [`Self::listing`].
    pub fn view(&self, id: &ImageId, used_by: Vec<String>) -> ImageView {
        let image = &self.images[id];
        let tags = self.tags_of(&id.repository);
        let own = tags.filter(|(_, digest)| **digest == id.digest);
        let may_be_saved = id.is_pushed() && self.place.place.is_some();
        ImageView {
            id: id.clone(),
            tags: own.map(|(tag, _)| tag.clone()).collect(),
            bytes: image.record.bytes(),
            created_at: image.record.created_at,
            copies: self.copies_of(image),
            is_saved: may_be_saved.then(|| self.place.has(image)),
            used_by,
        }
    }
}
