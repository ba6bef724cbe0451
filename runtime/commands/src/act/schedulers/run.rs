//! `tepui run`: deploys definitions from a file, runs an existing job, or runs a single command.

use super::compose::{self, ComposeFlags};
use super::file::{File, read_bytes};
use super::flow::{self, Intent};
use super::once::{self, OnceFlags};
use super::release::{ReleaseFlags, announce};
use super::{
    Common, DeployFlags, Outcome, StartEmpty, Waiting, await_outcome, make, report, unserved, wait,
};
use crate::failure::{Failure, code};
use crate::files;
use crate::session::{API, Session, encoded};
use crate::show::schedulers::Scheduler;
use crate::text::plain_line;
use crate::world::Request;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use tepui_api::change::{Change, Done};
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::ChangeOptions;
use tepui_api::schedulers::releases::ReleaseOptions;
use tepui_api::schedulers::{Api, Run};
use tepui_compose::Scope;
use tepui_project::{Disk, absolute};

/// The maximum number of bytes shown of a run's standard error.
const ERROR_BYTES_MAX: u64 = 1 << 20;

/// The most bytes of jobs that a release records. They share one request with the file's apps.
const RECORDED_JOBS_BYTES_MAX: usize = 256 << 10;

/// The flags that apply only to a one-off command.
const OF_COMMANDS: [&str; 9] = [
    "app",
    "image",
    "env",
    "cpus",
    "mem",
    "resources",
    "network_group",
    "volume",
    "app_volumes",
];

/// Flags of `tepui run`.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("what").required(true).multiple(true)
    .args(["file", "job", "words"])))]
pub struct Flags {
    /// A Compose file or its directory, a JSON or YAML file that defines apps, pods, groups or
    /// jobs, or - for standard input. Definitions are deployed in order, and replace existing ones.
    #[arg(conflicts_with_all = OF_COMMANDS)]
    pub(super) file: Option<PathBuf>,
    /// Refuse a Compose file that has settings without an effect in Tepui, instead of warning
    /// about them. With --dry-run, it implies --must-fit.
    #[arg(long, requires = "file", conflicts_with = "job")]
    pub(super) strict: bool,
    /// Refuse to change an app, a group or a job that exists already.
    #[arg(long = "only_new", requires = "file", conflicts_with = "job")]
    only_new: bool,
    /// Let the file read and upload from this path outside its project. May be repeated.
    #[arg(long = "allow_path", value_name = "PATH", requires = "file")]
    pub(super) allowed_paths: Vec<PathBuf>,
    /// Run this job now, show its output, and return its exit code.
    #[arg(long, value_name = "NAME", conflicts_with_all = OF_COMMANDS)]
    #[arg(conflicts_with_all = ["file", "words"])]
    job: Option<String>,
    #[command(flatten)]
    pub(super) once: OnceFlags,
    /// The user that runs the command, or the apps and jobs in the file [default: the user in the
    /// file, or else the scheduler's --mesos_user].
    #[arg(long, value_name = "NAME", conflicts_with = "job")]
    pub(super) user: Option<String>,
    #[command(flatten)]
    pub(super) deploying: DeployFlags,
    #[command(flatten)]
    pub(super) data: StartEmpty,
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub(super) compose: ComposeFlags,
    #[command(flatten)]
    pub(super) release: ReleaseFlags,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    match (&flags.file, &flags.job) {
        (Some(_), _) if !flags.once.words.is_empty() && flags.compose.service.is_none() => Err(
            Failure::usage("a file takes a command only with --service: add it, or remove one"),
        ),
        (Some(file), _) => {
            let mut flags = flags.clone();
            flags.common.only_new = flags.only_new;
            flags.common.consent.must_fit |= flags.strict;
            run_file(session, file, &flags)
        }
        (None, Some(job)) => run_job(session, job, &flags.common, flags.deploying.waiting),
        (None, None) => once::run(session, flags),
    }
}

fn run_file(session: &mut Session<'_, '_>, path: &Path, flags: &Flags) -> Result<(), Failure> {
    let path = &compose::file_in(path)?;
    let invalid = |why: String| Failure::usage(format!("cannot read {}: {why}", path.display()));
    let bytes = read_bytes(path).map_err(invalid)?;
    if tepui_project::is_compose(&bytes) {
        return compose::run(session, path, flags);
    }
    let mut others = flags.compose.clone();
    others.project = None;
    if others != ComposeFlags::default() {
        let text = "has no services, so the flags for Compose files do not apply: remove them";
        return Err(Failure::usage(format!("{} {text}", path.display())));
    }
    let allowed = Vec::from_iter(flags.allowed_paths.iter().map(|path| absolute(path)));
    let scope = Scope::around(&absolute(path), &Disk, &allowed);
    let file = File::read(session, path, &bytes, &scope)?;
    file.check(session, &flags.common.of)?;
    deploy_file(session, &file, path, flags)
}

/// The intents in the order in which they are applied: one for each scheduler, unless the file
/// defines an app or a job again.
fn intents(changes: Vec<Change>, force: bool) -> Vec<Intent> {
    let is_job = |change: &Change| change.api() == Api::Chronos;
    // A job may need an app or a volume that precedes it in the file.
    let jobs_go_first = changes.is_sorted_by_key(|change| !is_job(change));
    let (jobs, apps): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_job);
    let lists = match jobs_go_first {
        true => [jobs, apps],
        false => [apps, jobs],
    };
    let split = |changes: Vec<Change>| {
        tepui_formats::split_at_repeats(changes, |one| one.definition().unwrap_or(&Value::Null))
    };
    let mut intents = Vec::new();
    for mut changes in lists.into_iter().flat_map(split) {
        let change = match changes.len() {
            1 => changes.remove(0),
            _ => Change::All { changes },
        };
        intents.push(Intent::new(change, force));
    }
    intents
}

/// Plans all definitions in a file, and applies none unless their schedulers accept all.
fn deploy_file(
    session: &mut Session<'_, '_>,
    file: &File,
    path: &Path,
    flags: &Flags,
) -> Result<(), Failure> {
    let changes: Vec<Change> = file.changes().map(|one| with_user(one, flags)).collect();
    let common = Common {
        source: (path != "-").then(|| path.display().to_string()),
        ..flags.data.added_to(&flags.common)
    };
    let release = release_of(session, &changes, flags);
    let common = Common {
        release: Some(release),
        ..common
    };
    let mut proposals = Vec::new();
    let mut earlier = Vec::new();
    for intent in intents(changes.clone(), flags.deploying.force) {
        // The refusal of a list already names its definition.
        let name = match &intent.change {
            Change::All { .. } => None,
            _ if changes.len() == 1 => None,
            only => Some(session.shown(only.name())),
        };
        let consent = common.consent;
        match intent.plan_after(session, &common, &earlier) {
            Ok(proposal) => {
                let planned = proposal.intent.change.each().iter();
                earlier.extend(planned.filter_map(Change::definition).cloned());
                proposals.push(proposal);
            }
            Err(mut failure) => {
                if failure.code == code::FAILED {
                    file.locate_mistakes(session, &common.of)?;
                    if consent.dry_run
                        && consent.must_fit
                        && lacks_parent(session, &changes, &common)
                    {
                        failure.code = code::DOES_NOT_FIT;
                    }
                }
                if let Some(name) = name {
                    failure.message = format!("{name}: {}", failure.message);
                }
                return Err(failure);
            }
        }
    }
    if !flow::confirm(session, &proposals, &common)? {
        return Ok(());
    }
    let waiting = flags.deploying.waiting;
    let mut has_changed = false;
    let count = proposals.len();
    for (index, proposal) in proposals.into_iter().enumerate() {
        let change = proposal.intent.change.clone();
        let done = proposal.apply(session, &common)?;
        let outcome = await_outcome(session, &change, &done, &common.of, waiting)?;
        has_changed |= outcome != Outcome::Unchanged;
        let Outcome::AwaitsPromotion(app) = outcome else {
            continue;
        };
        // The rest may depend on the new version, and rolling that back would not undo the rest.
        if index + 1 < count {
            let text = "the remaining definitions were not deployed: promote, then run the file \
                        again";
            return Err(Failure::new(code::FAILED, text));
        }
        if has_work_after(&app, &change, &done) {
            let text = "the remaining definitions are deployed after the promotion";
            return Err(Failure::new(code::FAILED, text));
        }
    }
    if changes.iter().all(|one| one.api() == Api::Chronos) {
        record_jobs(session, &common);
    }
    if !waiting.no_wait {
        unserved::warn(session, &common.of, &changes, has_changed);
    }
    Ok(())
}

/// The release of a file. It records the last definition of each job.
fn release_of(session: &mut Session<'_, '_>, changes: &[Change], flags: &Flags) -> ReleaseOptions {
    let jobs = changes.iter().filter(|one| one.api() == Api::Chronos);
    let by_name = BTreeMap::from_iter(jobs.filter_map(|one| Some((one.name(), one.definition()?))));
    let mut jobs = Vec::from_iter(by_name.into_values().cloned());
    if json!(jobs).to_string().len() > RECORDED_JOBS_BYTES_MAX {
        session.hint(format_args!(
            "The jobs have more than 256 KiB, so a rollback of this release will not restore them."
        ));
        jobs.clear();
    }
    ReleaseOptions {
        project: flags.compose.project.clone().unwrap_or_default(),
        jobs,
        jobs_framework: flags.common.of.framework.clone().unwrap_or_default(),
        ..flags.release.options()
    }
}

/// Makes the release of a file that has only jobs. The app scheduler stores it.
fn record_jobs(session: &mut Session<'_, '_>, common: &Common) {
    let Some(release) = common.release.clone().filter(|one| !one.jobs.is_empty()) else {
        return;
    };
    let is_wanted = !release.project.is_empty() || !release.message.is_empty();
    // The root stands for the default project.
    let project = tepui_api::schedulers::absolute(&release.project);
    let options = ChangeOptions {
        release: Some(release),
        ..ChangeOptions::default()
    };
    let of = Scheduler {
        framework: None,
        ..common.of.clone()
    };
    // The jobs are deployed, and the cluster may have no app scheduler that the user may call.
    let recorded = flow::send::<Done>(session, &Change::PutRelease { project }, &of, options);
    match recorded.map(|done| done.release) {
        Ok(Some(name)) => announce(session, &name),
        Err(failure) if is_wanted || failure.cause == Some(ErrorCode::PermissionDenied) => {
            let why = failure.message.trim_end_matches('.');
            session.hint(format_args!("No release was made: {why}. See --project."));
        }
        _ => {}
    }
}

/// Whether a parent of one of the jobs is neither among them nor stored.
fn lacks_parent(session: &mut Session<'_, '_>, changes: &[Change], common: &Common) -> bool {
    let jobs = || changes.iter().filter(|one| one.api() == Api::Chronos);
    let lists = jobs().filter_map(|job| job.definition()?["parents"].as_array());
    for parent in lists.flatten().filter_map(Value::as_str) {
        if jobs().all(|job| job.name() != parent)
            && let Err(failure) = session.get(&common.of.path("jobs", parent))
            && failure.cause == Some(ErrorCode::NotFound)
        {
            return true;
        }
    }
    false
}

/// Whether a definition after that of `app` has instances to start or to replace.
fn has_work_after(app: &str, change: &Change, done: &Done) -> bool {
    let has_app = |change: &Change| {
        let id = crate::act::steps::absolute(change.name());
        format!("{app}/").starts_with(&format!("{}/", id.trim_end_matches('/')))
    };
    let parts = change.each().iter().zip(flow::parts_of(done));
    let mut later = parts.skip_while(|(change, _)| !has_app(change)).skip(1);
    later.any(|(_, part)| !part.apps.is_empty())
}

pub(super) fn with_user(mut change: Change, flags: &Flags) -> Change {
    let Some(user) = &flags.user else {
        return change;
    };
    match &mut change {
        Change::PutJob { definition } => definition["runAsUser"] = json!(user),
        Change::PutApp { definition } | Change::PutPod { definition } => {
            definition["user"] = json!(user);
        }
        Change::PutGroup { definition } => set_user_of_apps(definition, user),
        _ => unreachable!("only a definition has a user"),
    }
    change
}

/// Sets the user of every app in a group. Malformed values are left for the scheduler to report.
fn set_user_of_apps(group: &mut Value, user: &str) {
    for key in ["apps", "pods", "groups"] {
        let members = group.get_mut(key).and_then(Value::as_array_mut);
        for member in members.into_iter().flatten().filter(|one| one.is_object()) {
            match key {
                "apps" | "pods" => member["user"] = json!(user),
                _ => set_user_of_apps(member, user),
            }
        }
    }
}

fn run_job(
    session: &mut Session<'_, '_>,
    job: &str,
    common: &Common,
    waiting: Waiting,
) -> Result<(), Failure> {
    let change = Change::RunJob { job: job.into() };
    match make(session, &change, common, false)? {
        Some(done) if !waiting.no_wait => follow(session, job, &done, common, waiting),
        _ => Ok(()),
    }
}

/// Waits for a job's run to finish, and prints its output. If the run's exit code is not zero, this
/// command exits with the same code.
fn follow(
    session: &mut Session<'_, '_>,
    job: &str,
    done: &Done,
    common: &Common,
    waiting: Waiting,
) -> Result<(), Failure> {
    session.around.world.follow_changes(true);
    let (run, framework) = wait::run(session, &common.of, job, done, waiting, &mut |_, _, _| {})?;
    let last = run.attempts.last();
    if common.consent.json {
        report(session, common.consent, &run, "")?;
    } else if let Some(last) = last {
        let task = format!("tasks/{}/{}", encoded(&framework), encoded(&last.task_id));
        match output(session, &task) {
            Err(failure) if failure.code == code::UNREAD => return Err(failure),
            Err(failure) => session.hint(format_args!("No output: {}", failure.message)),
            Ok(()) => {}
        }
    }
    result_of(session, &run)
}

/// Fails with the exit code of a run that has not succeeded.
pub(super) fn result_of(session: &Session<'_, '_>, run: &Run) -> Result<(), Failure> {
    let last = run.attempts.last();
    let exit = last.and_then(|last| u8::try_from(last.exit?).ok());
    match exit.filter(|exit| *exit != 0) {
        _ if run.status == "succeeded" => Ok(()),
        Some(exit) => Err(Failure::new(exit, "")),
        None => {
            let text = format!("the run finished as {}: {}", run.status, run.note());
            Err(Failure::new(code::FAILED, session.shown(&text)))
        }
    }
}

fn output(session: &mut Session<'_, '_>, task: &str) -> Result<(), Failure> {
    let open = |session: &mut Session<'_, '_>, file: &str| {
        let path = format!("{API}{task}/download?path={file}");
        session.open(&Request::new(&path, None, None))
    };
    let out = open(session, "stdout")?;
    files::copy(session, out, false)?;
    let mut errors = Vec::new();
    let read = open(session, "stderr")?
        .take(ERROR_BYTES_MAX)
        .read_to_end(&mut errors);
    read.map_err(|error| session.broken(&error))?;
    for line in String::from_utf8_lossy(&errors).lines() {
        session.hint(format_args!("{}", plain_line(line)));
    }
    Ok(())
}
