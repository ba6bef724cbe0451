//! Answers questions about releases.

use crate::marathon::error::Error;
use crate::marathon::routes::call::{Call, aside, existing};
use crate::marathon::routes::rights::sees;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_api::schedulers::releases::{
    Difference, ListReleases, Release as Row, ReleasedImage, Releases,
};
use tepui_api::schedulers::{Deployment, versions};
use tepui_apps::{
    Definition, Error as Rejected, HandoverState, JobDifference, PathId, Release, ReleaseOrigin,
    ReleaseState, Services,
};
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;

/// What the scheduler's loop knows about one release. The comparison happens outside.
struct Facts {
    row: Row,
    release: Arc<Release>,
    definitions: Vec<Arc<Definition>>,
    earlier: Option<(Arc<Release>, Vec<Arc<Definition>>)>,
}

/// Whether the caller may view all apps of a release.
fn is_visible(services: &Services, caller: &Caller, release: &Release) -> bool {
    if !release.members.is_empty() {
        return release.members.iter().all(|(id, _)| sees(caller, id));
    }
    // A pattern such as `/shop/%` covers the members of a group, and not its own id.
    let mut apps = services.apps(&release.project).into_iter().peekable();
    let members = release.project.guarded_members();
    let is_app = services.stored_app(&release.project).is_some();
    sees(caller, &release.project)
        || (!is_app && caller.may(Action::ViewApps, &Object::app(&members)))
        || (apps.peek().is_some() && apps.all(|one| sees(caller, &one.definition.app.id)))
}

fn names<'a>(ids: impl IntoIterator<Item = &'a PathId>) -> Vec<String> {
    let first = ids.into_iter().take(Row::LISTED_MAX);
    first.map(PathId::to_string).collect()
}

/// The definition without the digest of its image's sources, which `tepui run` adds.
fn as_written(definition: &Definition) -> Definition {
    const BUILD_LABEL: &str = "TEPUI_BUILD";
    let mut written = definition.clone();
    if written.app.labels.contains_key(BUILD_LABEL) {
        Arc::make_mut(&mut written.app).labels.remove(BUILD_LABEL);
    }
    written
}

impl Facts {
    fn read(
        services: &Services,
        caller: &Caller,
        release: &Arc<Release>,
        earlier: Option<&Arc<Release>>,
    ) -> Facts {
        let current = services.current_release(&release.project);
        let is_current = current.is_some_and(|one| one.number == release.number);
        let mut changed_since = Vec::new();
        if is_current {
            let mut ids = services.changed_since(release);
            ids.extend(services.added_since(release));
            changed_since = names(ids.iter().filter(|id| sees(caller, id)));
        }
        let why = Some(release.why.clone()).filter(|why| !why.is_empty());
        let row = Row {
            project: release.project.to_string(),
            number: release.number,
            at: release.at.into(),
            author: release.author.clone(),
            message: release.message.clone(),
            state: release.state.name().into(),
            why: services.fetch_progress(release).or(why),
            notes: release.notes.clone(),
            is_current,
            restores: match release.origin {
                ReleaseOrigin::Rollback(number) => Some(number),
                ReleaseOrigin::Definitions | ReleaseOrigin::Found => None,
            },
            is_found: release.origin == ReleaseOrigin::Found,
            deployment: release.deployment.to_string(),
            version: release.version.map(|version| version.to_string()),
            apps: names(release.members.iter().map(|(id, _)| id)),
            steps: names(&release.steps),
            jobs: Vec::from_iter(release.jobs.names().take(Row::LISTED_MAX).map(String::from)),
            jobs_state: services.state_of_jobs(release).map(|state| match state {
                HandoverState::Pending => "pending".into(),
                HandoverState::Adopted => "adopted".into(),
                HandoverState::Refused(why) => why,
            }),
            since: earlier.map(|one| one.number),
            changed_since,
            ..Row::default()
        };
        Facts {
            row,
            release: Arc::clone(release),
            definitions: services.definitions_of(release),
            earlier: earlier.map(|one| (Arc::clone(one), services.definitions_of(one))),
        }
    }

    /// `most` limits the images, and the apps of each.
    fn into_row(self, most: usize) -> Row {
        let images = self.release.images.iter().take(most);
        let images = images.map(|(used, digest)| {
            let apps = self.definitions.iter().map(|one| &one.app);
            let apps = apps.filter(|app| app.pins.get(&used.name) == Some(digest));
            ReleasedImage {
                name: used.name.clone(),
                digest: digest.clone(),
                apps: apps.take(most).map(|app| app.id.to_string()).collect(),
            }
        });
        Row {
            images: images.collect(),
            differences: self.differences(),
            ..self.row.clone()
        }
    }

    fn differences(&self) -> Vec<Difference> {
        // A release that has not begun has no definitions.
        if self.release.version.is_none() {
            return Vec::new();
        }
        let by_id = |all: &'_ [Arc<Definition>]| {
            BTreeMap::from_iter(all.iter().map(|one| (one.app.id.clone(), as_written(one))))
        };
        let new = by_id(&self.definitions);
        let old = self.earlier.as_ref().map(|(_, all)| by_id(all));
        let old = old.unwrap_or_default();
        let ids = BTreeSet::from_iter(old.keys().chain(new.keys()));
        let of_apps = ids.into_iter().filter_map(|id| {
            let text = match (old.get(id), new.get(id)) {
                (Some(old), Some(new)) if old.app == new.app => return None,
                (Some(old), Some(new)) => versions::between(old, new),
                (None, _) => "added".into(),
                (_, None) if self.release.groups.iter().any(|one| one.id.contains(id)) => {
                    "removed".into()
                }
                // Only a group removes the apps that it leaves out.
                (_, None) => "not in this release".into(),
            };
            let name = id.to_string();
            Some(Difference { name, text })
        });
        let jobs = self.earlier.as_ref().map(|(one, _)| one.jobs.clone());
        let of_jobs = self.release.jobs.differences(&jobs.unwrap_or_default());
        let of_jobs = of_jobs.into_iter().map(|(name, difference)| Difference {
            name,
            text: match difference {
                JobDifference::Added => "added job".into(),
                JobDifference::Changed => "changed job".into(),
                JobDifference::Removed => "removed job".into(),
            },
        });
        of_apps.chain(of_jobs).take(Row::LISTED_MAX).collect()
    }
}

/// The project with this id, or else that of the job with this name.
pub fn project_named(services: &Services, caller: &Caller, name: &str) -> Result<PathId, Error> {
    let id = existing("Project", name);
    let is_taken =
        |id: &PathId| services.releases(id).next().is_some() || services.stored_app(id).is_some();
    if id.as_ref().is_ok_and(is_taken) {
        return id;
    }
    let of_job = services.project_of_job(name.trim_matches('/'), caller.rights());
    of_job.map_or(id, Ok)
}

fn read(
    services: &Services,
    caller: &Caller,
    question: &ListReleases,
) -> Result<Vec<Facts>, Error> {
    let path = &project_named(services, caller, &question.project)?;
    let chosen = |number: u32| {
        let found = services.release(path, number).ok();
        let found = found.filter(|one| is_visible(services, caller, one));
        found.ok_or_else(|| Rejected::NoRelease(path.clone(), number))
    };
    let only = question.number.map(chosen).transpose()?;
    let since = question.since.map(chosen).transpose()?;
    let mut facts = Vec::new();
    for (project, all) in services.releases(path) {
        let mut shown = Vec::from_iter(all.iter().rev());
        match only {
            Some(only) => shown.retain(|one| Arc::ptr_eq(one, only)),
            None if project != path => shown.truncate(1),
            None => {}
        }
        for release in shown {
            if !is_visible(services, caller, release) {
                continue;
            }
            let last_good = all.iter().rfind(|one| {
                one.number < release.number
                    && one.state == ReleaseState::Succeeded
                    && one.overlaps(release)
                    && is_visible(services, caller, one)
            });
            facts.push(Facts::read(services, caller, release, since.or(last_good)));
        }
        if only.is_some() || facts.len() > Releases::ITEMS_MAX {
            break;
        }
    }
    Ok(facts)
}

pub async fn list(call: &Call, question: ListReleases) -> Result<Releases, Error> {
    let caller = call.caller.clone();
    // `--images-from` needs all images of its release.
    let most = question.number.map_or(Row::LISTED_MAX, |_| usize::MAX);
    let read = call.read(move |services, _| read(services, &caller, &question));
    let facts = read.await??;
    let definitions: usize = facts.iter().map(|one| one.definitions.len()).sum();
    aside(definitions << 10, move || Releases {
        more: facts.len() > Releases::ITEMS_MAX,
        items: Vec::from_iter(
            facts
                .into_iter()
                .take(Releases::ITEMS_MAX)
                .map(|one| one.into_row(most)),
        ),
        ..Releases::default()
    })
    .await
}

/// The deployments that wait for their images, and that the caller may see. An empty `id` selects
/// all.
pub fn fetching(services: &Services, caller: &Caller, id: &str) -> Vec<Deployment> {
    let mut all = Vec::new();
    for (release, apps) in services.fetching_releases() {
        let is_selected = ["", release.deployment.as_str()].contains(&id);
        if is_selected && is_visible(services, caller, release) {
            all.push(Deployment {
                id: release.deployment.to_string(),
                version: tepui_apps::Version(release.at).to_string(),
                purpose: format!("fetching the images of {}", release.project),
                apps: names(apps.iter().filter(|id| sees(caller, id))),
                step: 1,
                step_count: 1,
                ..Deployment::default()
            });
        }
    }
    all
}
