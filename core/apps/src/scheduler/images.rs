//! Hosts the [machine of images](crate::images), and answers questions about them.

use super::{Services, Turn};
use crate::api::{
    Blob, CopiesView, DataWarning, Error, ImageAction, ImageCause, ImageChange, ImageId,
    ImageRefusal, ImageRequest, ImageView, LocatedBlob, Reference, UploadTargets,
};
use crate::definition::PathId;
use crate::images::{self, Images, ImagesInUse, PushedRepository, Readiness, may_access};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use tepui_core::access::{Action, ImageName, Object, Rights};
use tepui_core::scheduler::Event;
use tepui_core::time::{Time, Wall};
use tepui_network::Zone;
use tepui_workload::Agent;

/// How many users of an image are named.
const USERS_MAX: usize = 20;

fn may_view(id: &PathId, rights: &Rights) -> bool {
    rights.allows(Action::ViewApps, &Object::app(id.as_str()))
}

/// What releases call. A `team` is a group, of which only the top level counts.
impl Services {
    /// The pushed image with this tag or digest, if the cluster has it.
    pub(super) fn pushed_image(&self, name: &str) -> Option<ImageId> {
        self.images.pushed(name)
    }

    pub(super) fn has_image(&self, id: &ImageId) -> bool {
        self.images.has(id)
    }

    /// The agents that keep an image, the best source first.
    pub(super) fn image_sources(&self, id: &ImageId) -> Vec<Arc<Agent>> {
        self.images.sources(id)
    }

    /// A few agents that may be able to resolve a name, the best first.
    pub(super) fn image_agents(&self) -> Vec<Arc<Agent>> {
        if self.may_know_foreign_agents() {
            return Vec::new();
        }
        self.images.proposed_agents(&self.shared.pool, None)
    }

    /// Has the cluster keep an outside image. Call [`Self::check_image_space`] first.
    pub(super) fn add_image(
        &mut self,
        id: &ImageId,
        blobs: &[Blob],
        team: &PathId,
        turn: &mut Turn<'_>,
    ) {
        let team = Zone::of_group(team.as_str());
        self.with_images(turn, |images, turn| images.add(id, blobs, team, turn));
    }

    /// Adds a pushed image to another repository, such as `tepui.internal/shop/web`, without a tag.
    pub(super) fn copy_image(&mut self, from: &ImageId, repository: &str, turn: &mut Turn<'_>) {
        self.with_images(turn, |images, turn| images.copy(from, repository, turn));
    }

    /// Has `agents` fetch and unpack an image, and tries earlier failures again.
    pub(super) fn demand_image(
        &mut self,
        id: &ImageId,
        agents: &[Arc<Agent>],
        turn: &mut Turn<'_>,
    ) {
        if self.may_know_foreign_agents() {
            return;
        }
        self.with_images(turn, |images, turn| {
            images.demand(id, agents, turn);
            images.advance(turn);
        });
    }

    /// Whether an image is on two hosts, or on the only one, and is unpacked on `agents`. Agents
    /// that do not respond, that cannot keep images, or that no [`Self::demand_image`] has named
    /// are not waited for.
    pub(super) fn image_readiness(&self, id: &ImageId, agents: &[Arc<Agent>]) -> Readiness {
        self.images.readiness(id, agents)
    }

    /// Checks that `more` fits into a team's space, if its earlier releases are dropped.
    pub(super) fn check_image_space(&self, team: &PathId, more: &[Blob]) -> Result<(), Error> {
        let team = Zone::of_group(team.as_str());
        let in_use = self.needed_images();
        let checked = (self.images).check_space(&team, more, &in_use, &self.shared.config);
        checked.map_err(Error::Image)
    }

    /// Whether a team's images exceed its space. Those that nothing needs any more do not count.
    pub(super) fn exceeds_image_space(&self, team: &PathId) -> bool {
        let team = Zone::of_group(team.as_str());
        let config = &self.shared.config;
        (self.images).exceeds_space(&team, || self.needed_images(), config)
    }
}

impl Services {
    fn with_images<T>(
        &mut self,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Images, &mut images::Turn<'_>) -> T,
    ) -> T {
        let mut turn = images::Turn {
            now: turn.now,
            step: turn.step,
            pool: &self.shared.pool,
            config: &self.shared.config,
        };
        act(&mut self.images, &mut turn)
    }

    fn needed_images(&self) -> ImagesInUse {
        self.images_in_use().canonical()
    }

    /// Until it has reconciled its tasks, a trial cluster lists the real cluster's agents.
    fn may_know_foreign_agents(&self) -> bool {
        self.shared.config.is_trial && !self.shared.is_reconciled
    }

    pub(super) fn images_deadline(&self) -> Option<Time> {
        if self.may_know_foreign_agents() {
            return None;
        }
        self.images.deadline()
    }

    /// Runs in every step.
    pub(super) fn advance_images(&mut self, turn: &mut Turn<'_>) {
        if self.may_know_foreign_agents() {
            return;
        }
        let now = turn.now.mono;
        let place = self.volumes.place_for_images(self.shared.config.is_trial);
        self.images.set_place(place, now);
        if self.images.is_collection_due(now) {
            let in_use = self.needed_images();
            self.with_images(turn, |images, turn| images.collect(&in_use, turn));
        }
        self.with_images(turn, Images::advance);
        let awaited = self.images.awaiting_restore();
        if *awaited != self.shared.restored_images {
            self.shared.restored_images.clone_from(awaited);
            self.touched.extend(self.services.keys().cloned());
        }
        if self.images.is_retain_due(now) {
            let is_owned = self.volumes.confirm_place(now);
            self.with_images(turn, |images, turn| images.retain_in_place(is_owned, turn));
        }
    }

    /// Call this after the pool has handled the event.
    pub(super) fn tell_images(&mut self, event: &Event) {
        self.images.on_new_agents(self.shared.pool.new_agents());
        if let Event::Failure {
            agent_id,
            executor_id: None,
            ..
        } = event
        {
            self.images.on_agent_lost(agent_id);
        }
    }

    pub(super) fn forget_image_hosts(&mut self, turn: &mut Turn<'_>) {
        self.with_images(turn, Images::forget_earlier_hosts);
    }

    pub(super) fn ask_images(
        &mut self,
        request: ImageRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        match request {
            ImageRequest::Change { change, rights } => {
                let changed = self.change_images(change, &rights, turn);
                changed.map_err(Error::Image)?;
            }
            ImageRequest::Kept {
                id,
                agent_id,
                result,
            } => self.with_images(turn, |images, turn| {
                images.on_kept(id, &agent_id, result, turn);
            }),
            ImageRequest::PlaceDone { id, result } => {
                // A restored cluster has only the images that its state lists.
                if self.with_images(turn, |images, turn| images.on_place_done(id, result, turn)) {
                    self.volumes.save_state_soon();
                }
            }
            ImageRequest::Agents(agents) => self.images.on_listed(agents),
        }
        Ok(())
    }

    fn change_images(
        &mut self,
        change: ImageChange,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) -> Result<(), ImageRefusal> {
        let repository = PushedRepository::open(&change.repository, rights)?;
        if self.may_know_foreign_agents() {
            return Err(ImageCause::Unavailable.refusal("The cluster is starting. Try again."));
        }
        let in_use = self.needed_images();
        let action = change.action;
        if let ImageAction::Remove(reference) = &action {
            self.check_removal(&repository, reference, &in_use, rights)?;
        }
        let moves_tag = matches!(&action, ImageAction::PushManifest(one) if one.tag.is_some());
        self.with_images(turn, |images, turn| {
            images.change(&repository, action, rights, &in_use, turn)
        })?;
        if moves_tag {
            self.volumes.save_state_soon();
        }
        Ok(())
    }

    fn check_removal(
        &self,
        repository: &PushedRepository,
        reference: &Reference,
        in_use: &ImagesInUse,
        rights: &Rights,
    ) -> Result<(), ImageRefusal> {
        let (name, users) = match reference {
            Reference::Tag(tag) => {
                let apps = self.apps_following(repository, tag);
                let name = format!("{}:{tag}", repository.name);
                (name, names_of_apps(&apps, rights))
            }
            Reference::Digest(digest) => {
                let name = format!("{}@{digest}", repository.name);
                let Some(id) = self.pushed_image(&name) else {
                    return Ok(());
                };
                let apps = self.apps_by_image().remove(&id).unwrap_or_default();
                (name, names_of_users(&id, &apps, in_use, rights))
            }
        };
        if users.is_empty() {
            return Ok(());
        }
        Err(ImageCause::InUse.refusal(format!(
            "{} cannot be removed, because it is used by: {}. An image without tags is deleted \
             automatically once nothing uses it.",
            crate::plain_text(&name),
            users.join(", ")
        )))
    }

    /// The apps whose next tasks look a tag up, because no release has fixed its digest.
    fn apps_following(&self, repository: &PushedRepository, tag: &str) -> BTreeSet<PathId> {
        let path = ImageName::of(&repository.name).cluster_path();
        let mut apps = BTreeSet::new();
        for app in self.catalog.apps(&PathId::root()).map(|one| &one.app) {
            for used in app.image_uses() {
                let name = ImageName::of(&used.name);
                if name.cluster_path() == path
                    && name.digest.is_none()
                    && name.tag.unwrap_or("latest") == tag
                    && !app.pins.contains_key(&used.name)
                {
                    apps.insert(app.id.clone());
                }
            }
        }
        apps
    }
}

fn names_of_apps(apps: &BTreeSet<PathId>, rights: &Rights) -> Vec<String> {
    let visible = apps.iter().filter(|id| may_view(id, rights));
    let mut names = Vec::from_iter(visible.take(USERS_MAX).map(ToString::to_string));
    if names.len() < apps.len() {
        names.push("other apps".into());
    }
    names
}

fn names_of_users(
    id: &ImageId,
    apps: &BTreeSet<PathId>,
    in_use: &ImagesInUse,
    rights: &Rights,
) -> Vec<String> {
    let mut names = names_of_apps(apps, rights);
    if names.is_empty() && in_use.current.contains(id) {
        names.push("a current release".into());
    } else if names.is_empty() && in_use.of_releases.contains(id) {
        names.push("an earlier release".into());
    }
    names
}

/// The reads for the OCI API. Each fails unless `rights` allow deploying the path of `repository`,
/// which is a name such as `shop/web`.
impl Services {
    /// The agents for a new upload, or only the one on which it has begun.
    ///
    /// # Errors
    /// Also if this leader knows no such agent. [`ImageRequest::Agents`] may help.
    pub fn upload_targets(
        &self,
        repository: &str,
        agent_id: Option<&str>,
        rights: &Rights,
    ) -> Result<UploadTargets, ImageRefusal> {
        let team = PushedRepository::open(repository, rights)?.team;
        let pool = &self.shared.pool;
        let agents = match agent_id {
            Some(agent_id) => Vec::from([self.images.upload_agent(agent_id, pool)?]),
            None => self.images.proposed_agents(pool, Some(&team)),
        };
        if agents.is_empty() || self.may_know_foreign_agents() {
            let message = "No agent can keep images now. Check the agents with `tepui status`.";
            return Err(ImageCause::Unavailable.refusal(message));
        }
        let config = &self.shared.config;
        let bytes_left = self.images.bytes_left(&team, &self.needed_images(), config);
        Ok(UploadTargets { agents, bytes_left })
    }

    /// Finds a blob of a repository.
    ///
    /// # Errors
    /// Also if no host that responds has the blob.
    pub fn find_blob(
        &self,
        repository: &str,
        digest: &str,
        rights: &Rights,
    ) -> Result<LocatedBlob, ImageRefusal> {
        let repository = PushedRepository::open(repository, rights)?;
        self.images.find_blob(&repository, digest)
    }

    /// Finds a manifest or an index of a repository.
    ///
    /// # Errors
    /// Also if no host that responds has it.
    pub fn find_manifest(
        &self,
        repository: &str,
        reference: &Reference,
        rights: &Rights,
    ) -> Result<LocatedBlob, ImageRefusal> {
        let repository = PushedRepository::open(repository, rights)?;
        self.images.find_manifest(&repository, reference)
    }

    /// The copies of a pushed image.
    ///
    /// # Errors
    /// Also if the repository has no such image.
    pub fn image_copies(
        &self,
        repository: &str,
        digest: &str,
        rights: &Rights,
    ) -> Result<CopiesView, ImageRefusal> {
        let repository = PushedRepository::open(repository, rights)?;
        let copies = (self.images).copies(&ImageId::pushed(&repository.name, digest));
        let what = format!("image {digest}");
        copies.ok_or_else(|| repository.lacks(ImageCause::UnknownManifest, &what))
    }

    /// At most `limit` tags that follow `after`, in lexical order.
    ///
    /// # Errors
    /// Also if the repository has no image.
    pub fn image_tags(
        &self,
        repository: &str,
        after: Option<&str>,
        limit: usize,
        rights: &Rights,
    ) -> Result<Vec<String>, ImageRefusal> {
        let repository = PushedRepository::open(repository, rights)?;
        self.images.list_tags(&repository, after, limit)
    }
}

impl Services {
    /// A warning for each image of an app that has too few copies, or that cannot be saved.
    #[must_use]
    pub fn image_warnings(&self) -> Vec<DataWarning> {
        let failing = self.images.failing();
        if failing.is_empty() {
            return Vec::new();
        }
        let users = self.apps_by_image();
        let warning = |(id, since): (&ImageId, Wall)| {
            let copies = self.images.copies(id)?;
            let state = match copies.hosts.len() {
                0 => "is on no host",
                count if count < copies.wanted => "is on only one host",
                _ => "has no backup",
            };
            // No registry has a pushed image.
            let is_critical = copies.hosts.is_empty() && id.is_pushed();
            Some(DataWarning {
                app: users.get(id)?.first()?.clone(),
                is_critical,
                is_about_backups: !is_critical,
                is_note: false,
                since,
                text: format!(
                    "Its image {} {state}, because {}. See `tepui images`.",
                    id.repository,
                    copies.failure?.trim_end_matches('.')
                ),
            })
        };
        failing.into_iter().filter_map(warning).collect()
    }

    /// One page of the images of a group that the caller may see, and the number on all pages.
    #[must_use]
    pub fn list_images(
        &self,
        group: &PathId,
        page: Range<usize>,
        rights: &Rights,
    ) -> (Vec<ImageView>, usize) {
        let users = self.apps_by_image();
        let nobody = BTreeSet::new();
        let apps_of = |id: &ImageId| users.get(id).unwrap_or(&nobody);
        let is_within = |path: &str| PathId::parse(path).is_ok_and(|path| group.contains(&path));
        let mut listed = self.images.listing();
        listed.retain(|(id, team)| {
            let mut apps = apps_of(id).iter();
            let is_used = apps.any(|app| group.contains(app) && may_view(app, rights));
            match id.path() {
                Some(path) => may_access(&id.repository, rights) && (is_used || is_within(path)),
                None => {
                    let members = format!("{}/%", team.as_str().trim_end_matches('/'));
                    let may_view_team = rights.allows(Action::ViewApps, &Object::app(&members));
                    is_used || (may_view_team && is_within(team.as_str()))
                }
            }
        });
        let in_use = self.needed_images();
        let shown = listed.iter().take(page.end).skip(page.start);
        let views = shown.map(|(id, _)| {
            let used_by = names_of_users(id, apps_of(id), &in_use, rights);
            self.images.view(id, used_by)
        });
        (views.collect(), listed.len())
    }
}

#[cfg(test)]
impl Services {
    pub(crate) fn images(&self) -> &Images {
        &self.images
    }

    /// Does for one image what a release of `/shop` does.
    pub(crate) fn release_image(
        &mut self,
        id: &ImageId,
        blobs: &[Blob],
        agents: &[Arc<Agent>],
        now: tepui_core::time::Now,
        step: &mut crate::Writes,
    ) {
        let turn = &mut Turn { now, step };
        self.add_image(id, blobs, &PathId::parse("/shop").unwrap(), turn);
        self.demand_image(id, agents, turn);
    }
}
