//! Commands that change apps and jobs.

mod compose;
mod file;
pub mod flow;
pub mod notices;
mod once;
pub mod queue;
mod release;
pub mod run;
mod sealing;
mod unserved;
mod wait;

use super::Consent;
use super::steps::absolute;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use crate::text::command;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use flow::{dry_run, make, report, request, send};
use std::time::Duration;
use tepui_api::change::{Change, Done};
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::releases::ReleaseOptions;
use tepui_api::schedulers::{AppDetail, DEFINITION_KINDS};

/// Flags of every change of an app or a job.
#[derive(Clone, Debug, Default, Args)]
pub struct Common {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub of: Scheduler,
    /// The value of `--start_empty`, for the commands that have it.
    #[arg(skip)]
    may_start_empty: Vec<String>,
    /// The file that the definition was read from.
    #[arg(skip)]
    source: Option<String>,
    /// Whether to ask even if the change only adds.
    #[arg(skip)]
    always_asks: bool,
    /// The value of `--only_new`, for `tepui run`.
    #[arg(skip)]
    only_new: bool,
    /// Whether `tepui destroy` must refuse to delete volumes at once.
    #[arg(skip)]
    keep_data: bool,
    /// What the command says about the release of its change.
    #[arg(skip)]
    release: Option<ReleaseOptions>,
}

/// The flag of the changes that can separate an app from its data.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Change")]
pub struct StartEmpty {
    /// Let this named volume, or this app's own volumes, start empty although the change leaves
    /// other data behind. May be repeated. Neither --yes nor --force replaces it.
    #[arg(long = "start_empty", value_name = "NAME")]
    start_empty: Vec<String>,
}

impl StartEmpty {
    fn added_to(&self, common: &Common) -> Common {
        let names = self.start_empty.iter();
        Common {
            may_start_empty: names.map(|name| absolute(name)).collect(),
            ..common.clone()
        }
    }
}

/// Flags of commands that start a deployment.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Change")]
pub struct DeployFlags {
    /// Override a deployment of the same app that is in progress.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    waiting: Waiting,
}

/// Flags that limit the wait for a change.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Change")]
pub struct Waiting {
    /// Return as soon as the scheduler accepts the change.
    #[arg(long)]
    no_wait: bool,
    /// Stop waiting after this time and exit with code 124. The change continues.
    #[arg(long, value_name = "TIME", value_parser = span, conflicts_with = "no_wait")]
    timeout: Option<Duration>,
    /// Whether the output of each app's first failed task is printed.
    #[arg(skip)]
    shows_crashes: bool,
}

fn span(text: &str) -> Result<Duration, &'static str> {
    let millis = tepui_api::time::parse_span(text).ok_or("write a time such as 90s or 5m")?;
    Ok(Duration::from_millis(millis))
}

/// Flags of `tepui restart`, and of other changes of one app.
#[derive(Clone, Debug, Default, Args)]
pub struct OfApp {
    /// The app's full ID.
    #[arg(value_name = "ID")]
    app: String,
    #[command(flatten)]
    deploying: DeployFlags,
    #[command(flatten)]
    pub common: Common,
}

/// Flags of `tepui scale`.
#[derive(Clone, Debug, Default, Args)]
pub struct Scale {
    #[command(flatten)]
    pub of: OfApp,
    /// The number of instances. 0 suspends the app.
    #[arg(help_heading = None)]
    instances: u32,
}

/// Flags of `tepui rollback`.
#[derive(Clone, Debug, Default, Args)]
pub struct Rollback {
    /// The number of a release in `tepui releases ID`, or an app's version by its time or its short
    /// name in `tepui apps ID`. By default, rolls back the deployment in progress, or else deploys
    /// the last different one that has worked.
    #[arg(long = "to", value_name = "VERSION", value_parser = NonEmptyStringValueParser::new())]
    earlier: Option<String>,
    /// For a project: a note for `tepui releases`.
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
    #[command(flatten)]
    pub of: OfApp,
    #[command(flatten)]
    data: StartEmpty,
}

/// Flags of `tepui destroy`.
#[derive(Clone, Debug, Default, Args)]
pub struct Destroy {
    /// Treat the name as a job.
    #[arg(long)]
    job: bool,
    /// Treat the name as a group or a Compose project, and remove all its apps. Its named volumes
    /// stay.
    #[arg(long, conflicts_with_all = ["job", "wipe"])]
    group: bool,
    /// Delete the app's persistent volumes now, even if its scheduler would retain them. The named
    /// volumes that it mounts stay.
    #[arg(long, visible_alias = "delete-volumes", conflicts_with = "job")]
    wipe: bool,
    /// Refuse if the scheduler would delete the volumes at once, unless --wipe is given too.
    #[arg(long = "keep_data")]
    keep_data: bool,
    #[command(flatten)]
    pub of: OfApp,
}

/// Flags of `tepui pause`, and of other changes of a deployment that is under way.
#[derive(Clone, Debug, Default, Args)]
pub struct OfDeployment {
    /// The full ID of an app, pod or group, or a deployment ID.
    #[arg(value_name = "ID")]
    name: String,
    #[command(flatten)]
    pub common: Common,
}

/// Flags of `tepui resume`.
#[derive(Clone, Debug, Default, Args)]
pub struct Resume {
    #[command(flatten)]
    pub of: OfDeployment,
    #[command(flatten)]
    waiting: Waiting,
}

/// Flags of `tepui promote`.
#[derive(Clone, Debug, Default, Args)]
pub struct Promote {
    /// Promote even if some canaries are not ready.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub then: Resume,
}

/// Flags of `tepui schema`.
#[derive(Clone, Debug, Default, Args)]
pub struct Schema {
    /// Print the schema for this kind of definition only [default: all kinds, chosen by a file's
    /// keys].
    #[arg(value_parser = DEFINITION_KINDS)]
    pub kind: Option<String>,
}

/// Flags of changes of one job.
#[derive(Clone, Debug, Default, Args)]
pub struct OfJob {
    /// The job's full name.
    job: String,
    #[command(flatten)]
    pub common: Common,
}

pub fn scale(session: &mut Session<'_, '_>, flags: &Scale) -> Result<(), Failure> {
    let app = flags.of.app.clone();
    let instances = flags.instances;
    of_app(session, &flags.of, &Change::Scale { app, instances })
}

pub fn restart(session: &mut Session<'_, '_>, flags: &OfApp) -> Result<(), Failure> {
    let app = flags.app.clone();
    of_app(session, flags, &Change::Restart { app })
}

pub fn rollback(session: &mut Session<'_, '_>, flags: &Rollback) -> Result<(), Failure> {
    let app = flags.of.app.clone();
    let path = flags.of.common.of.path("apps", &app);
    let mut common = flags.data.added_to(&flags.of.common);
    let to = flags.earlier.as_ref().and_then(|text| text.parse().ok());
    // A team's pattern, such as `/shop/%`, does not cover an app with its project's id.
    let may_be_project = |failure: &Failure| {
        matches!(
            failure.cause,
            Some(ErrorCode::NotFound | ErrorCode::PermissionDenied)
        )
    };
    let view: AppDetail = match session.view(&path) {
        Ok(view) if to.is_none() && flags.message.is_none() => view,
        Ok(_) if to.is_none() && flags.earlier.is_some() => {
            return Err(Failure::usage(
                "--message needs a release, and not a version",
            ));
        }
        Err(failure) if !may_be_project(&failure) => return Err(failure),
        Err(failure) if to.is_none() && flags.earlier.is_some() => return Err(failure),
        _ => {
            common.release = Some(release::with_message(flags.message.as_deref()));
            let change = Change::RollbackProject { project: app, to };
            return deploy(session, &change, &common, flags.of.deploying);
        }
    };
    if let Some(version) = flags.earlier.clone() {
        let change = Change::Revert { app, version };
        return deploy(session, &change, &common, flags.of.deploying);
    }
    if let Some(deployment) = view.fetching {
        let change = Change::Rollback { deployment };
        return deploy(session, &change, &common, flags.of.deploying);
    }
    let before = view.versions.iter().find(|one| **one < view.app.version);
    let broken = before.filter(|version| view.never_served.contains(version));
    let mut deploying = flags.of.deploying;
    let change = match (&view.deployment, view.rollback_to.clone()) {
        (Some(one), _) if broken.is_none() => Change::Rollback {
            deployment: one.id.clone(),
        },
        // Revert the app only if no running deployment includes other apps, because the revert
        // would cancel the deployment for those apps too.
        (running, Some(version)) if running.iter().all(|one| one.apps.len() == 1) => {
            deploying.force |= running.is_some();
            Change::Revert { app, version }
        }
        (_, target) => {
            let list = command(&["apps", &app]);
            let choose = format!("see `{list}`, and choose a version with --to");
            let text = match (before, target) {
                (None, _) => format!("{app} has no earlier version"),
                (_, None) => format!("no other version of {app} ever became ready: {choose}"),
                _ => format!("the version before this deployment never became ready: {choose}"),
            };
            return Err(Failure::new(code::FAILED, session.shown(&text)));
        }
    };
    if let Some(version) = broken {
        let version = session.shown(version);
        session.hint(format_args!(
            "Skipping version {version}, which never became ready."
        ));
    }
    let Err(failure) = deploy(session, &change, &common, deploying) else {
        return Ok(());
    };
    if failure.code == code::MISSING && matches!(change, Change::Rollback { .. }) {
        // If the deployment has finished since it was read, the app is reverted instead.
        let latest: AppDetail = session.view(&path)?;
        if latest.deployment.is_none() && latest.app.version == view.app.version {
            return rollback(session, flags);
        }
    }
    Err(failure)
}

pub fn destroy(session: &mut Session<'_, '_>, flags: &Destroy) -> Result<(), Failure> {
    let name = flags.of.app.clone();
    let common = Common {
        keep_data: flags.keep_data && !flags.wipe,
        ..flags.of.common.clone()
    };
    let change = if flags.job {
        Change::DeleteJob { job: name }
    } else if flags.group {
        Change::DestroyGroup { group: name }
    } else {
        Change::Destroy {
            app: name,
            wipe: flags.wipe,
        }
    };
    deploy(session, &change, &common, flags.of.deploying).map_err(|mut failure| {
        if failure.cause == Some(ErrorCode::NotFound) && !flags.job && !flags.group {
            failure.message += " For a group or a project, add --group. For a job, add --job.";
        }
        failure
    })?;
    if flags.wipe && !common.consent.dry_run {
        super::volumes::name_others(session, common.of.framework.as_deref(), &flags.of.app);
    }
    Ok(())
}

pub fn promote(session: &mut Session<'_, '_>, flags: &Promote) -> Result<(), Failure> {
    let app = flags.then.of.name.clone();
    let early = flags.force;
    go_on(session, &flags.then, &Change::Promote { app, early })
}

pub fn pause(session: &mut Session<'_, '_>, flags: &OfDeployment) -> Result<(), Failure> {
    let app = flags.name.clone();
    make(session, &Change::Pause { app }, &flags.common, false).map(drop)
}

pub fn resume(session: &mut Session<'_, '_>, flags: &Resume) -> Result<(), Failure> {
    let app = flags.of.name.clone();
    go_on(session, flags, &Change::Resume { app })
}

fn go_on(session: &mut Session<'_, '_>, flags: &Resume, change: &Change) -> Result<(), Failure> {
    let force = false;
    let waiting = flags.waiting;
    deploy(
        session,
        change,
        &flags.of.common,
        DeployFlags { force, waiting },
    )
}

pub fn of_job(
    session: &mut Session<'_, '_>,
    flags: &OfJob,
    change: fn(String) -> Change,
) -> Result<(), Failure> {
    let change = change(flags.job.clone());
    make(session, &change, &flags.common, false).map(drop)
}

fn of_app(session: &mut Session<'_, '_>, flags: &OfApp, change: &Change) -> Result<(), Failure> {
    deploy(session, change, &flags.common, flags.deploying)
}

/// Where a command has left a change.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    /// The command did not wait for the change.
    Open,
    /// No instance had to start.
    Unchanged,
    /// The canaries of this app are ready.
    AwaitsPromotion(String),
    Deployed,
}

/// Applies a change and waits for its deployment, if any.
fn deploy(
    session: &mut Session<'_, '_>,
    change: &Change,
    common: &Common,
    DeployFlags { force, waiting }: DeployFlags,
) -> Result<(), Failure> {
    if let Some(done) = make(session, change, common, force)? {
        await_outcome(session, change, &done, &common.of, waiting)?;
    }
    Ok(())
}

fn await_outcome(
    session: &mut Session<'_, '_>,
    change: &Change,
    done: &Done,
    of: &Scheduler,
    waiting: Waiting,
) -> Result<Outcome, Failure> {
    // For an app that is its own project, the number would only distract.
    let is_single = matches!(change, Change::PutApp { .. } | Change::PutPod { .. });
    if let Some(name) = &done.release
        && (!is_single || name.project != absolute(change.name()))
    {
        release::announce(session, name);
    }
    if waiting.no_wait {
        return Ok(Outcome::Open);
    }
    let held = match &done.release {
        Some(name) => release::wait(session, of, done, name, waiting)?,
        None => wait::deployment(session, of, done, waiting)?,
    };
    for (change, part) in change.each().iter().zip(flow::parts_of(done)) {
        if let Some(how) = &part.failed_before {
            return Err(wait::still_failed(
                session,
                of,
                &absolute(change.name()),
                how,
            ));
        }
    }
    Ok(match held {
        Some(app) => Outcome::AwaitsPromotion(app),
        None if done.apps.is_empty() => Outcome::Unchanged,
        None => Outcome::Deployed,
    })
}
