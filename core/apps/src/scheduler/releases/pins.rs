//! Fixes the tags of images to digests.

use super::{Services, Turn};
use crate::api::{
    Change, Error, ImageId, ImageQuery, ImageUse, Intent, Problem, Pulls, Release, ReleaseOrder,
    ReleaseState, Resolution, ResolvedImage,
};
use crate::catalog::{Draft, Proposal};
use crate::definition::{App, PathId};
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::access::{CLUSTER_REGISTRY, ImageName, Launch, Rights};
use tepui_workload::Agent;

/// The most images that one release may name.
const IMAGES_MAX: usize = 1_000;

/// The digests that an intent gives its images.
#[derive(Debug, Default)]
pub(in crate::scheduler) struct Pinning {
    is_release: bool,
    digests: BTreeMap<ImageUse, String>,
    /// What agents have found out about those of them that they could resolve.
    pub(super) found: BTreeMap<ImageUse, ResolvedImage>,
    /// The pushed images of another project that get a name in this one.
    copies: BTreeMap<ImageUse, ImageId>,
    /// For each app whose pins differ from the inherited ones, its new pins.
    pins: BTreeMap<PathId, BTreeMap<String, String>>,
    /// The apps whose tasks already run the images that they now get digests for.
    in_place: BTreeSet<PathId>,
    /// For each app, the paths of its image that get volumes.
    pub(super) volumes: BTreeMap<PathId, Vec<String>>,
    pub hints: Vec<String>,
}

impl Pinning {
    pub(super) fn digests_of(&self, uses: &BTreeSet<ImageUse>) -> BTreeMap<ImageUse, String> {
        let digest = |used: &ImageUse| Some((used.clone(), self.digests.get(used)?.clone()));
        uses.iter().filter_map(digest).collect()
    }

    fn pins_for(&self, app: &App) -> BTreeMap<String, String> {
        let digests = self.digests_of(&app.image_uses()).into_iter();
        digests.map(|(used, digest)| (used.name, digest)).collect()
    }

    /// Call this before the draft gets its changes.
    pub fn prepare(&self, draft: &mut Draft<'_>) {
        draft.complete_with(self.pins.clone(), self.volumes.clone());
    }

    /// Call this after the draft has got its changes.
    pub fn finish(&self, draft: &mut Draft<'_>) {
        for id in &self.in_place {
            draft.pin_in_place(id);
        }
        if self.is_release {
            draft.define_image_volumes();
        }
    }
}

/// What the apps and the jobs of an intent use before it is applied.
#[derive(Default)]
struct Earlier<'a> {
    has_apps: bool,
    uses: BTreeSet<ImageUse>,
    /// The digest of each name.
    pins: BTreeMap<&'a str, &'a str>,
}

fn is_unbuilt(used: &ImageUse) -> bool {
    ImageName::of(&used.name).tag == Some(ReleaseOrder::UNBUILT_TAG)
}

fn is_pushed(used: &ImageUse) -> bool {
    ImageName::of(&used.name).cluster_path().is_some()
}

fn short(digest: &str) -> &str {
    digest.get(..19).unwrap_or(digest)
}

impl App {
    pub(super) fn pinned_uses(&self) -> Vec<(ImageUse, String)> {
        let pinned = |used: ImageUse| {
            let digest = self.pins.get(&used.name)?.clone();
            Some((used, digest))
        };
        self.image_uses().into_iter().filter_map(pinned).collect()
    }
}

/// The image in `source` that takes the place of `used`. Pushed images are named after their
/// projects, so only the end of their names must be equal.
fn counterpart<'a>(used: &ImageUse, source: &'a Release) -> Option<&'a (ImageUse, String)> {
    let last = |used: &ImageUse| {
        let name = ImageName::of(&used.name);
        let last = name.repository.rsplit('/').next().unwrap_or_default();
        (String::from(last), name.tag.map(String::from))
    };
    let mut all = source.images.iter();
    let is_alike = |(other, digest): &&(ImageUse, String)| match ImageName::of(&used.name).digest {
        _ if !is_pushed(used) || !is_pushed(other) => false,
        Some(own) => own == digest,
        None => last(used) == last(other),
    };
    let same = all.clone().find(|(other, _)| other.name == used.name);
    same.or_else(|| all.find(is_alike))
}

impl Services {
    /// The agents on which the next tasks of an app probably start.
    pub(super) fn hosts_of<'a>(&'a self, app: &'a App) -> impl Iterator<Item = &'a Arc<Agent>> {
        let service = self.services.get(&app.id);
        let tasks = service
            .into_iter()
            .flat_map(|one| one.tasks().all().values());
        let reachable = tasks.filter(|task| task.unreachable_since.is_none());
        let reserved = service.into_iter().flat_map(Service::reservations);
        (reachable.map(|task| &task.agent))
            .chain(reserved.map(|(_, agent)| agent))
            .chain(self.shared.named.host_of(app))
    }

    /// The apps whose tags an intent looks up: all of a release, or one that is restarted to get a
    /// new image.
    fn looked_up_apps<'a>(&'a self, intent: &'a Intent) -> Vec<&'a App> {
        match &intent.changes[..] {
            [Change::Restart(id)] => {
                let app = self.stored_app(id);
                Vec::from_iter(app.filter(|app| app.always_pulls() && !app.pins.is_empty()))
            }
            changes if intent.release.is_some() => changes.iter().flat_map(Change::apps).collect(),
            _ => Vec::new(),
        }
    }

    /// Each image that an intent looks up, with its apps.
    fn looked_up<'a>(&'a self, intent: &'a Intent) -> BTreeMap<ImageUse, Vec<&'a App>> {
        let mut uses: BTreeMap<ImageUse, Vec<&App>> = BTreeMap::new();
        for app in self.looked_up_apps(intent) {
            for used in app.image_uses() {
                uses.entry(used).or_default().push(app);
            }
        }
        for used in intent.release.iter().flat_map(|one| one.jobs.image_uses()) {
            uses.entry(used).or_default();
        }
        uses.retain(|used, _| !is_unbuilt(used));
        uses
    }

    /// The release whose digests an intent takes.
    pub(in crate::scheduler) fn image_source(
        &self,
        intent: &Intent,
    ) -> Result<Option<&Arc<Release>>, Error> {
        let order = intent.release.as_deref();
        let Some((project, number)) = order.and_then(|one| one.images_from.as_ref()) else {
            return Ok(None);
        };
        if let Some(number) = number {
            let source = self.release(project, *number)?;
            // A release that has waited names itself.
            let is_own = source.state == ReleaseState::Fetching
                && order.is_some_and(|one| one.project == *project);
            if source.state != ReleaseState::Succeeded && !is_own {
                let message = format!(
                    "Release {number} of {project} has not succeeded, so its images are untested."
                );
                return Err(Error::invalid("/", message));
            }
            return Ok(Some(source));
        }
        let mut all = self.releases.of(project).iter();
        let good = all.rfind(|one| one.state == ReleaseState::Succeeded);
        let message =
            || format!("{project} has no release that has succeeded, to take images from.");
        good.map(Some).ok_or_else(|| Error::invalid("/", message()))
    }

    /// The digest that one of `apps` has for this name now.
    fn current_pin(&self, used: &ImageUse, apps: &[&App]) -> Option<String> {
        let mut stored = apps.iter().filter_map(|app| self.stored_app(&app.id));
        stored.find_map(|app| app.pins.get(&used.name).cloned())
    }

    /// The image that a name means without asking a registry, if there is one.
    fn decided(
        &self,
        used: &ImageUse,
        apps: &[&App],
        source: Option<&Release>,
    ) -> Result<Option<ImageId>, String> {
        let name = &used.name;
        if let Some(source) = source {
            let found = counterpart(used, source);
            return match found {
                Some((other, digest)) if is_pushed(used) && !self.has_image(&used.id(digest)) => {
                    Ok(Some(other.id(digest)))
                }
                Some((_, digest)) => Ok(Some(used.id(digest))),
                // The release itself has waited, and this image had no digest.
                None if source.state == ReleaseState::Fetching => Ok(None),
                None => Err(format!(
                    "Release {} of {} has no digest for the image {name}. Deploy the same images \
                     there first.",
                    source.number, source.project
                )),
            };
        }
        if apps.iter().any(|app| app.keeps_pins())
            && let Some(digest) = self.current_pin(used, apps)
        {
            return Ok(Some(used.id(&digest)));
        }
        if !is_pushed(used) {
            return Ok(ImageName::of(name).digest.map(|digest| used.id(digest)));
        }
        let current = || self.current_pin(used, apps).map(|digest| used.id(&digest));
        match self.pushed_image(name).or_else(current) {
            Some(id) => Ok(Some(id)),
            None => Err(format!(
                "The cluster has no image {name}. `tepui images` lists those of \
                 {CLUSTER_REGISTRY}, and `tepui images push` adds one."
            )),
        }
    }

    /// What a driver must ask agents before it plans `intent`. The answers go into
    /// [`Pulls::Resolved`]. Images that the caller may not use are left out, and the plan
    /// then refuses them.
    #[must_use]
    pub fn image_queries(&self, intent: &Intent, rights: &Rights) -> Vec<ImageQuery> {
        if self.permit_named(intent, rights).is_err() {
            return Vec::new();
        }
        let source = self.image_source(intent).ok().flatten();
        let mut uses = self.looked_up(intent);
        uses.retain(|used, _| {
            let launch = Launch {
                secrets: Vec::from_iter(used.login.clone()),
                images: vec![used.name.clone()],
                ..Launch::default()
            };
            rights.may_launch(&launch).is_ok()
        });
        let others = if uses.is_empty() {
            Vec::new()
        } else {
            self.image_agents()
        };
        let mut queries = Vec::new();
        for (image, apps) in uses.into_iter().take(IMAGES_MAX) {
            let Ok(decided) = self.decided(&image, &apps, source.map(|one| &**one)) else {
                continue;
            };
            // The host of a task has the right platform, and knows what that task runs.
            let own = apps.iter().flat_map(|app| self.hosts_of(app)).next();
            let mut agents = Vec::from_iter(own.cloned());
            agents.extend(others.iter().filter(|one| Some(*one) != own).cloned());
            queries.push(ImageQuery {
                agents,
                sources: decided
                    .iter()
                    .flat_map(|id| self.image_sources(id))
                    .collect(),
                digest: decided.map(|id| id.digest),
                prefers_engine: apps.iter().any(|app| app.prefers_engine()),
                image,
            });
        }
        queries
    }

    /// Decides the digests of an intent's images.
    pub(in crate::scheduler) fn pin(&self, intent: &Intent) -> Result<Pinning, Error> {
        let mut pinning = Pinning {
            is_release: intent.release.is_some(),
            ..Pinning::default()
        };
        if intent.release.is_none() && !matches!(intent.pulls, Pulls::Resolved(_)) {
            self.pin_pushed(intent, &mut pinning)?;
            return Ok(pinning);
        }
        let answers = match &intent.pulls {
            Pulls::Resolved(all) => all.iter().map(|(used, answer)| (used, answer)).collect(),
            Pulls::Kept | Pulls::Forced => BTreeMap::new(),
        };
        let source = self.image_source(intent)?.map(|one| &**one);
        let uses = self.looked_up(intent);
        if uses.len() > IMAGES_MAX {
            let message = format!("A release can have at most {IMAGES_MAX} different images.");
            return Err(Error::invalid("/", message));
        }
        let all = self.looked_up_apps(intent);
        let before = self.earlier_images(intent, &all);
        let mut problems = Vec::new();
        for (used, apps) in &uses {
            let answer = answers.get(used).copied().unwrap_or(&Resolution::NoAgent);
            let decided = self.decided(used, apps, source);
            let pinned =
                decided.and_then(|id| self.pin_one(used, id, answer, apps, &before, &mut pinning));
            if let Err(message) = pinned {
                let path = apps.first().map(|app| path_of(&intent.changes, &app.id));
                problems.push(Problem::new(path.unwrap_or_else(|| "/".into()), message));
            }
        }
        if !problems.is_empty() {
            return Err(Error::Invalid(problems));
        }
        for app in all {
            self.pin_app(app, &mut pinning);
            self.keep_image_volumes(app, &mut pinning);
        }
        Ok(pinning)
    }

    fn earlier_images<'a>(&'a self, intent: &Intent, apps: &[&App]) -> Earlier<'a> {
        let mut earlier = Earlier::default();
        for app in apps.iter().filter_map(|app| self.stored_app(&app.id)) {
            earlier.has_apps = true;
            earlier.uses.extend(app.image_uses());
            for (name, digest) in &app.pins {
                earlier.pins.entry(name).or_insert(digest);
            }
        }
        let order = intent.release.iter();
        let current = order.filter_map(|order| self.current_release(&order.project));
        for (used, digest) in current.flat_map(|release| release.jobs.pins()) {
            earlier.uses.insert(used.clone());
            earlier.pins.entry(&used.name).or_insert(digest);
        }
        earlier
    }

    /// Decides the digest of one image, which `apps` use.
    fn pin_one(
        &self,
        used: &ImageUse,
        decided: Option<ImageId>,
        answer: &Resolution,
        apps: &[&App],
        before: &Earlier<'_>,
        pinning: &mut Pinning,
    ) -> Result<(), String> {
        let name = &used.name;
        let subject = apps.first().map_or(name.as_str(), |app| app.id.as_str());
        let earlier = before.pins.get(name.as_str()).copied().map(String::from);
        let is_kept = decided.as_ref().is_some_and(|id| self.has_image(id));
        let mut digest = decided.as_ref().map(|id| id.digest.clone());
        // A pushed tag, or another project's release, can give a known name a new image.
        let is_same = digest.is_none() || digest == earlier || ImageName::of(name).digest.is_some();
        let is_in_use = is_same && before.uses.contains(used);
        let is_engine_update = before.has_apps && apps.iter().any(|app| app.prefers_engine());
        match answer {
            Resolution::Found(found) if digest.as_ref().is_none_or(|own| *own == found.digest) => {
                digest = Some(found.digest.clone());
                pinning.found.insert(used.clone(), found.clone());
            }
            Resolution::NoAgent if digest.is_none() && earlier.is_some() => {
                let why = "no agent that can look its tag up has responded.";
                (pinning.hints).push(format!(
                    "{subject}: the image {name} keeps its digest: {why}"
                ));
            }
            Resolution::NoAgent if digest.is_none() && is_engine_update => {
                (pinning.hints).push(format!(
                    "{subject}: the image {name} was not looked up, so this run notices neither a \
                     wrong tag nor a moved one."
                ));
            }
            // A pushed tag has moved since the query.
            Resolution::Found(_) | Resolution::NoAgent => {}
            Resolution::Denied(_) | Resolution::Unreachable(_) if is_kept => {}
            Resolution::Invalid(why) | Resolution::Denied(why) | Resolution::Unreachable(why) => {
                let may_work_later = match answer {
                    // Only a task has the logins that it fetches.
                    Resolution::Denied(_) => apps.iter().any(|app| !app.fetch.is_empty()),
                    // Neither a first deployment nor apps without instances stop anything.
                    Resolution::Unreachable(_) => {
                        let is_idle = |app: &&App| app.most_instances() == 0 && !app.every_agent;
                        !before.has_apps || (!apps.is_empty() && apps.iter().all(is_idle))
                    }
                    _ => false,
                };
                let mut logins = used.login.iter().map(String::as_str);
                let secrets = &self.shared.secrets;
                let awaits_login = !before.has_apps && !secrets.has_all(&mut logins);
                if !is_in_use && !may_work_later && !awaits_login {
                    let advice = match answer {
                        Resolution::Denied(_) => "Check its name and the pull secret",
                        Resolution::Unreachable(_) => "Try again, or use `tepui images push`",
                        _ => "Check its name and its tag",
                    };
                    let why = why.trim_end_matches('.');
                    return Err(format!("The image {name} cannot be used: {why}. {advice}."));
                }
                let outcome = match earlier {
                    Some(_) => "keeps its digest",
                    None => "is looked up when a task starts",
                };
                (pinning.hints).push(format!("{subject}: the image {name} {outcome}: {why}"));
            }
        }
        if let Some((earlier, new)) = earlier.as_ref().zip(digest.as_ref())
            && earlier != new
        {
            let new = short(new);
            (pinning.hints).push(format!("{subject}: the tag of {name} has moved, to {new}."));
        }
        if let Some(source) = decided.filter(|id| id.is_pushed() && *id != used.id(&id.digest)) {
            pinning.copies.insert(used.clone(), source);
        }
        (pinning.digests).extend(digest.or(earlier).map(|digest| (used.clone(), digest)));
        Ok(())
    }

    fn pin_app(&self, app: &App, pinning: &mut Pinning) {
        let pins = pinning.pins_for(app);
        if let Some(before) = self.stored_app(&app.id)
            && before.pins.is_empty()
            && !pins.is_empty()
        {
            // Without a digest in its name, a task has whatever its host had pulled last.
            let runs_digest = |used: &ImageUse| {
                let is_cached = pinning.found.get(used).is_some_and(|one| one.is_cached);
                ImageName::of(&used.name).digest.is_some() || (is_cached && !before.always_pulls())
            };
            let is_idle = self.hosts_of(before).next().is_none() || before.is_step();
            if is_idle || before.image_uses().iter().all(runs_digest) {
                pinning.in_place.insert(app.id.clone());
            }
        }
        pinning.pins.insert(app.id.clone(), pins);
    }

    /// Gives the pushed images of changes that are no release the digests that their tags have.
    fn pin_pushed(&self, intent: &Intent, pinning: &mut Pinning) -> Result<(), Error> {
        let changes = &intent.changes;
        for app in changes.iter().flat_map(Change::apps) {
            let before = self.stored_app(&app.id);
            let mut pins = before.map(|one| one.pins.clone()).unwrap_or_default();
            let mut uses = app.image_uses();
            uses.retain(|used| is_pushed(used) && !pins.contains_key(&used.name));
            for used in &uses {
                let found = match self.decided(used, &[app], None) {
                    // Predictions and scenarios have no images.
                    Err(_) if matches!(intent.pulls, Pulls::Kept) => continue,
                    Err(why) => return Err(Error::invalid(path_of(changes, &app.id), why)),
                    Ok(found) => found,
                };
                let is_unchanged = before.is_some_and(|one| one.image_uses().contains(used));
                if !app.always_pulls() && !is_unchanged {
                    pins.extend(found.map(|id| (used.name.clone(), id.digest)));
                    pinning.pins.insert(app.id.clone(), pins.clone());
                }
            }
        }
        Ok(())
    }

    /// Adds what depends on the tasks that `proposal` replaces. Returns whether the changes must be
    /// proposed again.
    pub(in crate::scheduler) fn adjust_pins(
        &self,
        intent: &Intent,
        proposal: &Proposal,
        pinning: &mut Pinning,
    ) -> Result<bool, Error> {
        let mut is_adjusted = false;
        for app in &proposal.apps {
            let Some(after) = &app.after else { continue };
            if after.last_config_change_at != proposal.version {
                continue;
            }
            let origin = proposal.origin(&intent.changes, &app.id);
            let is_restart = matches!(origin, Some((_, Change::Restart(_))));
            let has_moved = app.before.iter().any(|one| one.app.pins != after.app.pins);
            if is_restart && has_moved && after.app.awaited_steps().next().is_some() {
                let message = "The tag of its image has moved, and a restart runs no step. Run \
                               its file again instead.";
                return Err(Error::invalid("/", message));
            }
            let has_other_digest = |step: &PathId| {
                let step = self.definition_after(step, proposal);
                let mut pins = step.into_iter().flat_map(|step| &step.app.pins);
                pins.any(|(name, digest)| after.app.pins.get(name).is_some_and(|own| own != digest))
            };
            let is_new = intent.release.is_some() && self.restored_by(&intent.changes).is_none();
            if is_new
                && has_moved
                && let Some(step) = after.app.awaited_steps().find(|id| has_other_digest(id))
            {
                let message = format!(
                    "The tag of the image of {} has moved, and its step {step} would keep the \
                     previous image. Run the whole project's file, or keep the digest with the \
                     label TEPUI_PULL_POLICY: missing.",
                    app.id
                );
                return Err(Error::invalid("/", message));
            }
            if matches!(intent.pulls, Pulls::Forced)
                && after.app.always_pulls()
                && !after.app.pins.is_empty()
            {
                pinning.pins.insert(app.id.clone(), BTreeMap::new());
                is_adjusted = true;
            }
            if intent.release.is_some() {
                let added = self.add_image_volumes(&after.app, pinning);
                let refusal = |message| Error::invalid(path_of(&intent.changes, &app.id), message);
                is_adjusted |= added.map_err(refusal)?;
            }
        }
        Ok(is_adjusted)
    }

    /// Refuses new tasks whose pushed images were collected, and images that exceed their space.
    pub(in crate::scheduler) fn check_images(
        &self,
        intent: &Intent,
        proposal: &Proposal,
        pinning: &Pinning,
    ) -> Result<(), Error> {
        if self.deployments.undone_by(&intent.changes).is_some() {
            return Ok(());
        }
        let afters = proposal.apps.iter().filter_map(|app| app.after.as_ref());
        for after in afters.filter(|one| one.last_config_change_at == proposal.version) {
            for (used, digest) in after.app.pinned_uses() {
                let is_there =
                    pinning.copies.contains_key(&used) || self.has_image(&used.id(&digest));
                if is_pushed(&used) && !is_there {
                    let message = format!(
                        "The cluster no longer has the image {} of {}. Push it again.",
                        used.id(&digest).name(),
                        after.app.id
                    );
                    return Err(Error::invalid("/", message));
                }
            }
        }
        let Some(order) = &intent.release else {
            return Ok(());
        };
        let found = pinning.found.iter();
        let new = found.filter(|(used, one)| !self.has_image(&used.id(&one.digest)));
        let blobs = Vec::from_iter(new.flat_map(|(_, one)| one.blobs.iter().cloned()));
        if blobs.is_empty() {
            return Ok(());
        }
        self.check_image_space(&order.project, &blobs)
    }

    /// Makes the cluster keep the images of a release.
    pub(super) fn keep_images(
        &mut self,
        release: &Release,
        pinning: &Pinning,
        turn: &mut Turn<'_>,
    ) {
        for (used, digest) in &release.images {
            let id = used.id(digest);
            if let Some(source) = pinning.copies.get(used) {
                self.copy_image(source, &id.repository, turn);
            } else if let Some(found) = pinning.found.get(used).filter(|_| !id.is_pushed()) {
                self.add_image(&id, &found.blobs, &release.project, turn);
            }
        }
    }
}

/// The place of an app's image in the request, for a [`Problem`].
fn path_of(changes: &[Change], id: &PathId) -> String {
    let mut path = String::new();
    for (index, change) in changes.iter().enumerate() {
        if !change.apps().iter().any(|app| app.id == *id) {
            continue;
        }
        if changes.len() > 1 {
            path = format!("/({index})");
        }
        if let Change::Group { group, .. } = change
            && let Some(index) = group.apps.iter().flatten().position(|app| app.id == *id)
        {
            path += &format!("/apps({index})");
        }
    }
    [path, "/container/docker/image".into()].concat()
}

impl Change {
    /// The whole definitions of apps and pods in the change.
    pub(in crate::scheduler) fn apps(&self) -> Vec<&App> {
        match self {
            Change::Apps { apps, .. } => {
                let whole = apps.iter().filter_map(|(_, change)| match change {
                    crate::AppChange::Replace(app) => Some(&**app),
                    _ => None,
                });
                whole.collect()
            }
            Change::Group { group, .. } => group.members(),
            _ => vec![],
        }
    }
}
