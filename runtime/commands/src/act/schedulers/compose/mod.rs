//! `tepui run compose.yaml`: reads a project, builds its images, and deploys it as a group.

mod builder;
mod checks;
mod flags;
mod jobs;
mod once;
mod sources;
mod tested;

pub use flags::ComposeFlags;

use super::flow::{self, Intent, Proposal};
use super::run::{Flags, with_user};
use super::{Common, Outcome, await_outcome, sealing, unserved, wait};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::say_addresses;
use crate::text::plain;
use builder::Builder;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use tepui_api::change::{Change, Done};
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::releases::{Release, ReleaseOptions};
use tepui_api::schedulers::{Deployment, GroupDetail, GroupOutline, Rows};
use tepui_apps::ReleaseOrder;
use tepui_compose::{BUILD_LABEL, Build, Deployed, FILE_NAMES, Loaded, Project, Remark, Scope};
use tepui_project::{Disk, absolute};

/// The maximum number of refusals, or of notes, that are shown.
const SHOWN_MAX: usize = 100;

/// The Compose file in the directory `path`, or else `path` itself.
pub(super) fn file_in(path: &Path) -> Result<PathBuf, Failure> {
    if path == "-" || !path.is_dir() {
        return Ok(path.into());
    }
    let mut files = FILE_NAMES.iter().map(|name| path.join(name));
    let why = || format!("{} has no {}: name a file", path.display(), FILE_NAMES[0]);
    files
        .find(|file| file.is_file())
        .ok_or_else(|| Failure::usage(why()))
}

pub(super) fn run(
    session: &mut Session<'_, '_>,
    path: &Path,
    flags: &Flags,
) -> Result<(), Failure> {
    if path == "-" {
        let why = "a Compose file refers to the files around it: save it, and give its path";
        return Err(Failure::usage(why));
    }
    let has_found_file = flags.file.as_deref() != Some(path);
    let mut options = flags.compose.options(&flags.allowed_paths, has_found_file);
    options.once = flags
        .compose
        .service
        .clone()
        .map(|service| tepui_compose::Once {
            service,
            command: flags.once.words.clone(),
        });
    let file = absolute(path);
    let loaded = tepui_compose::read(&file, &Disk, &options).map_err(|one| refusal(&[one]))?;
    let consent = flags.common.consent;
    let is_attended = !consent.yes && std::io::stdin().is_terminal();
    let source = flags.release.images_from.as_deref();
    let source = source.map(|source| tested::release(session, source, flags));
    let planner = Planner {
        flags,
        source: source.transpose()?,
        scope: Scope::around(&file, &Disk, &options.allowed_paths),
        common: Common {
            // `tepui rehearse` has none of these flags, so it would read another project.
            source: (flags.compose == ComposeFlags::default()).then(|| path.display().to_string()),
            always_asks: is_attended,
            ..flags.data.added_to(&flags.common)
        },
    };
    if options.once.is_some() {
        let others = || once::all_builds(&file, &options);
        return once::run(session, &loaded, &others, &planner.scope, flags);
    }
    let mut guess = planner.guess(session, &loaded)?;
    let current = match guess.as_mut().and_then(Guess::take_current) {
        Some(current) => current,
        None => running(session, flags, loaded.id())?,
    };
    let deployed = deployed(loaded.id(), current);
    let mut project = loaded.translate(&deployed);
    check_remarks(session, &project, flags.strict)?;
    if !(project.has_own_name || is_attended || consent.dry_run || flags.compose.print) {
        return Err(Failure::usage(format!(
            "the project has no name, and another checkout would create an empty twin: add \
             `name: {0}` to the file, or `--project {0}`",
            &project.id()[1..]
        )));
    }
    if let Some(source) = &planner.source {
        tested::take_images(&mut project, source)?;
    }
    let built = jobs::with_builds(session, &project, &deployed, flags);
    let builds = reuse_images(&mut project, &built, flags.compose.build);
    say_services(session, &project, &builds);
    say_removed(session, &project, &deployed);
    if flags.compose.print {
        let printed = jobs::printed(&project, flags)?;
        let text = serde_json::to_string_pretty(&printed).expect("keys are strings");
        return session.say(format_args!("{text}"));
    }
    let will_build = !consent.dry_run && !builds.is_empty();
    let (mut project, mut proposal) = match guess {
        Some(guess) if guess.group == project.group && guess.jobs == project.jobs => {
            guess.planned?
        }
        _ => planner.plan(session, project, will_build)?,
    };
    jobs::check(session, &project, flags)?;
    if will_build {
        if !consent.yes && !is_attended && !deployed.apps.is_empty() {
            let why = "there is no terminal to confirm the change on: add --yes, or --dry-run";
            return Err(Failure::new(code::REFUSED, why));
        }
        let mut builder = Builder::find(flags.compose.builder.as_deref(), &project.builds)?;
        for (build, digest) in builds {
            let image = builder.build_and_push(session, &build)?;
            // Other sources can give the same image, whose apps must not restart.
            let same = running_build(&project, &build, &built).filter(|(old, _)| *old == image);
            let digest = same.map_or(digest.as_deref(), |(_, digest)| digest);
            project.set_image(&build, &image, digest);
        }
        let intent = Intent::new(change(&project, flags), flags.deploying.force);
        proposal = checks::plan(session, &project, intent, &planner.common_for(&project)?)?;
    }
    let common = planner.common_for(&project)?;
    deploy(session, &project, proposal, &common, flags)
}

struct Planner<'a> {
    flags: &'a Flags,
    /// The release whose images the project takes.
    source: Option<Release>,
    scope: Scope<'a>,
    common: Common,
}

/// The plan of a project that was translated as if it were new. Most projects give the same group
/// whatever is running, and then need no other call before they are applied.
struct Guess {
    /// The group before it was sealed.
    group: Value,
    jobs: tepui_compose::Jobs,
    planned: Result<(Project, Proposal), Failure>,
}

impl Guess {
    fn take_current(&mut self) -> Option<GroupOutline> {
        let (_, proposal) = self.planned.as_mut().ok()?;
        proposal.planned.current.take()
    }
}

impl Planner<'_> {
    /// The flags with the release of a sealed project.
    fn common_for(&self, project: &Project) -> Result<Common, Failure> {
        let mut release = ReleaseOptions {
            jobs: jobs::definitions(project, self.flags)?,
            has_all_jobs: true,
            ..self.flags.release.options()
        };
        if let Some(source) = &self.source {
            release.images_from = format!("{}:{}", source.project, source.number);
        }
        Ok(Common {
            release: Some(release),
            ..self.common.clone()
        })
    }

    fn guess(
        &self,
        session: &mut Session<'_, '_>,
        loaded: &Loaded<'_>,
    ) -> Result<Option<Guess>, Failure> {
        if self.flags.compose.print || self.source.is_some() {
            return Ok(None);
        }
        let mut project = loaded.translate(&Deployed::default());
        // The running project may answer them, as when it has an external volume.
        if !project.refusals.is_empty() {
            return Ok(None);
        }
        for build in project.builds.clone() {
            set_placeholder(&mut project, &build);
        }
        let will_build = !self.common.consent.dry_run && !project.builds.is_empty();
        let group = project.group.clone();
        let jobs = project.jobs.clone();
        match self.plan(session, project, will_build) {
            // Another request would wait just as long.
            Err(failure) if failure.code == code::NO_MASTER => Err(failure),
            planned => Ok(Some(Guess {
                group,
                jobs,
                planned,
            })),
        }
    }

    /// Seals the project's variables and files, and plans it.
    fn plan(
        &self,
        session: &mut Session<'_, '_>,
        mut project: Project,
        will_build: bool,
    ) -> Result<(Project, Proposal), Failure> {
        let unsealed = tepui_compose::sealing::take(&mut project.group, &self.scope);
        let unsealed =
            unsealed.map_err(|one| refusal(&[project.locate(&one.path, &one.message)]))?;
        sealing::seal(session, &mut project.group, &unsealed)?;
        jobs::seal(session, &mut project, &self.scope)?;
        checks::refuse_ignored(&project)?;
        // A build takes minutes, so a refusal should come before it. A deployment that is in
        // progress may have ended by then.
        let force = self.flags.deploying.force || will_build;
        let intent = Intent::new(change(&project, self.flags), force);
        let proposal = checks::plan(session, &project, intent, &self.common_for(&project)?)?;
        Ok((project, proposal))
    }
}

fn deploy(
    session: &mut Session<'_, '_>,
    project: &Project,
    proposal: Proposal,
    common: &Common,
    flags: &Flags,
) -> Result<(), Failure> {
    let change = proposal.intent.change.clone();
    if !flow::confirm(session, std::slice::from_ref(&proposal), common)? {
        return Ok(());
    }
    let done = proposal.apply(session, common)?;
    let mut waiting = flags.deploying.waiting;
    waiting.shows_crashes = true;
    let outcome = await_outcome(session, &change, &done, &common.of, waiting)?;
    if outcome == Outcome::Unchanged {
        await_earlier_run(session, flags, project.id())?;
    }
    if outcome != Outcome::Open {
        let group: GroupDetail = session.view(&common.of.group_path(project.id()))?;
        say_addresses(session, &group);
        unserved::warn(
            session,
            &common.of,
            &[change],
            outcome != Outcome::Unchanged,
        );
    }
    Ok(())
}

/// Gives an unchanged project the outcome of the run that has deployed it. Otherwise repeating an
/// interrupted or failed pipeline would pass.
fn await_earlier_run(
    session: &mut Session<'_, '_>,
    flags: &Flags,
    id: &str,
) -> Result<(), Failure> {
    let of = &flags.common.of;
    let prefix = format!("{id}/");
    let running: Rows<Deployment> = session.view(&format!("deployments?{}", of.query()))?;
    for mut one in running.items.into_iter().filter(|one| !one.current.paused) {
        one.apps.retain(|app| app.starts_with(&prefix));
        if !one.apps.is_empty() {
            session.hint(format_args!(
                "Waiting for its deployment, which is still in progress."
            ));
            let done = Done {
                deployment: Some(one.id),
                apps: one.apps,
                ..Done::default()
            };
            wait::deployment(session, of, &done, flags.deploying.waiting)?;
        }
    }
    let group: GroupDetail = session.view(&of.group_path(id))?;
    for member in &group.members {
        if wait::is_skipped(&member.app, &member.definition) {
            wait::warn_of_skipped(session, of, &member.app);
        } else {
            wait::unchanged(session, of, &member.app)?;
        }
    }
    Ok(())
}

/// The change that deploys the project, with its definition in the long form.
fn change(project: &Project, flags: &Flags) -> Change {
    let definition = project.group.clone();
    let mut change = with_user(Change::PutGroup { definition }, flags);
    change.expand();
    change
}

/// Reads the group that has the project's id, if no plan has shown it. It is empty for a new
/// project.
fn running(
    session: &mut Session<'_, '_>,
    flags: &Flags,
    id: &str,
) -> Result<GroupOutline, Failure> {
    let group = match session.view(&flags.common.of.group_path(id)) {
        Err(failure) if failure.cause == Some(ErrorCode::NotFound) => GroupDetail::default(),
        Err(failure) if failure.code == code::NO_MASTER && flags.compose.print => {
            session.hint(format_args!(
                "WARNING: no master answers, so this is a new project."
            ));
            GroupDetail::default()
        }
        read => read?,
    };
    let members = group.members.into_iter();
    Ok(GroupOutline {
        apps: members.map(|one| (one.app.id, one.definition)).collect(),
        volumes: Vec::from_iter(group.named_volumes.into_iter().map(|one| one.name)),
    })
}

fn deployed(id: &str, group: GroupOutline) -> Deployed {
    let volumes = group.volumes.iter();
    let short = volumes.filter_map(|name| name.strip_prefix(id)?.strip_prefix('/'));
    Deployed {
        volumes: short.map(String::from).collect(),
        apps: group.apps,
    }
}

fn lines(remarks: &[Remark]) -> Vec<String> {
    let shown = remarks.iter().take(SHOWN_MAX);
    let mut lines = Vec::from_iter(shown.map(|one| plain(&one.to_string()).into_owned()));
    if remarks.len() > SHOWN_MAX {
        lines.push(format!("And {} more.", remarks.len() - SHOWN_MAX));
    }
    lines
}

fn refusal(remarks: &[Remark]) -> Failure {
    let mut text = lines(remarks).join("\n");
    if let Some(one) = remarks.iter().find(|one| one.file.contains(".override.")) {
        text += &format!(
            "\nIf {} is meant for development, add --no-override instead.",
            plain(&one.file)
        );
    }
    Failure::new(code::FAILED, format!("{text}\nNothing was deployed."))
}

fn check_remarks(
    session: &mut Session<'_, '_>,
    project: &Project,
    is_strict: bool,
) -> Result<(), Failure> {
    if !project.refusals.is_empty() {
        return Err(refusal(&project.refusals));
    }
    if is_strict && !project.notes.is_empty() {
        return Err(refusal(&project.notes));
    }
    for line in [lines(&project.notes), lines(&project.changes)].concat() {
        session.hint(format_args!("WARNING: {line}"));
    }
    Ok(())
}

/// The image that the first running app of a build has, and the digest of its sources.
fn running_build<'a>(
    project: &Project,
    build: &Build,
    deployed: &'a Deployed,
) -> Option<(&'a str, Option<&'a str>)> {
    let mut apps = build.apps.iter();
    let app = apps.find_map(|index| deployed.apps.get(&project.app_id(*index)))?;
    let image = app["container"]["docker"]["image"].as_str()?;
    Some((image, app["labels"][BUILD_LABEL].as_str()))
}

/// Gives the running image to each build whose sources are unchanged. Returns the other builds,
/// each with the digest of its sources. Their apps get a placeholder.
fn reuse_images(
    project: &mut Project,
    deployed: &Deployed,
    builds_all: bool,
) -> Vec<(Build, Option<String>)> {
    let mut open = Vec::new();
    let digests = sources::digests(&project.builds);
    for (build, digest) in project.builds.clone().into_iter().zip(digests) {
        match running_build(project, &build, deployed) {
            Some((image, Some(old))) if digest.as_deref() == Some(old) && !builds_all => {
                project.set_image(&build, image, Some(old));
            }
            _ => {
                set_placeholder(project, &build);
                open.push((build, digest));
            }
        }
    }
    open
}

fn set_placeholder(project: &mut Project, build: &Build) {
    let image = format!("{}:{}", build.repository, ReleaseOrder::UNBUILT_TAG);
    project.set_image(build, &image, None);
}

/// Says which files were read, and what has become of each service.
fn say_services(
    session: &mut Session<'_, '_>,
    project: &Project,
    builds: &[(Build, Option<String>)],
) {
    let read = format!(
        "Project {}, from {}:",
        project.id(),
        project.files.join(", ")
    );
    session.hint(format_args!("{}", session.shown(&read)));
    let names = project.services.iter().map(|one| one.name.len());
    let width = names.max().unwrap_or(0).min(40);
    for (index, service) in project.services.iter().enumerate() {
        let app: &Value = project.app(index);
        let mut text = match builds.iter().find(|(build, _)| build.apps.contains(&index)) {
            Some((build, _)) => format!("{}, to be built", build.repository),
            None => app["image"].as_str().unwrap_or_default().to_owned(),
        };
        if app["step"] == true {
            text += ", a step";
        }
        if app["upgradeStrategy"]["minimumHealthCapacity"] == 0.0 {
            text += ", down whenever it is replaced";
        }
        if let Some(job) = project.job_index(index) {
            let [name, schedule] = ["name", "schedule"].map(|key| project.jobs.setting(job, key));
            text += &format!(", as the job {name}, at {schedule}");
        } else if app["id"] != *service.name {
            text += &format!(", as {}", project.app_id(index));
        }
        let line = format!("{:width$}  {text}", service.name);
        session.hint(format_args!("  {}", session.shown(&line)));
    }
}

/// Names the running apps that the project lacks. With `--yes`, no preview shows them.
fn say_removed(session: &mut Session<'_, '_>, project: &Project, deployed: &Deployed) {
    let count = project.group["apps"].as_array().map_or(0, Vec::len);
    let kept = BTreeSet::from_iter((0..count).map(|index| project.app_id(index)));
    for id in deployed.apps.keys().filter(|id| !kept.contains(*id)) {
        let is_member = id
            .rsplit_once('/')
            .is_some_and(|(group, _)| group == project.id());
        // Subgroups come from `x-tepui`, and may still have the app.
        if is_member || project.group["groups"].is_null() {
            let line = format!("{id} is not in the project, so this removes it.");
            session.hint(format_args!("{}", session.shown(&line)));
        }
    }
}
