//! Waits for a deployment or a run, and reports progress on standard error.

use super::{Waiting, notices};
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::show::schedulers::Scheduler;
use crate::text::command;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_api::change::Done;
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::{
    App, AppDetail, Deployment, FailedDeployment, JobDetail, LastRun, Rollout, Rows, Run,
};
use tepui_api::time::{Moment, SECOND};

/// The interval at which a waiting command polls the scheduler.
const PAUSE: Duration = Duration::from_millis(250);

/// How long to wait before showing the scheduler's reason for a delay. Most waits are shorter.
const QUIET: u64 = 3 * SECOND;

/// The minimum time between two messages that show the scheduler's reason for a delay. Without it,
/// a reason that contains a countdown would be printed again whenever the countdown changes.
const REPEAT: u64 = 15 * SECOND;

/// How long to tolerate unavailable masters or schedulers, as during an election.
const OUTAGE_MAX: u64 = 60 * SECOND;

/// The maximum number of apps listed in a progress line.
const NAMED: usize = 3;

/// How many lines of each output of a failed task are shown.
const OUTPUT_LINES: usize = 40;

/// The state of a command that is waiting, including the progress messages that it has printed so
/// far.
pub struct Watch {
    end: Option<Moment>,
    progress: String,
    why: String,
    /// The earliest time at which the next reason for the wait may be printed.
    why_at: Moment,
    /// The apps whose launches were delayed because their tasks kept exiting.
    crashed: BTreeSet<String>,
    shows_crashes: bool,
}

impl Watch {
    pub fn new(now: Moment, timeout: Option<Duration>) -> Watch {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let end = |time| Moment(now.0.saturating_add(millis(time)));
        Watch {
            end: timeout.map(end),
            progress: String::new(),
            why: String::new(),
            why_at: Moment(now.0 + QUIET),
            crashed: BTreeSet::new(),
            shows_crashes: false,
        }
    }

    pub fn of(session: &Session<'_, '_>, waiting: Waiting) -> Watch {
        Watch {
            shows_crashes: waiting.shows_crashes,
            ..Watch::new(session.now(), waiting.timeout)
        }
    }

    /// Reads an API path, retrying during an election.
    pub fn read<T: DeserializeOwned>(
        &self,
        session: &mut Session<'_, '_>,
        path: &str,
    ) -> Result<T, Failure> {
        self.repeat(session, |session| session.view(path))
    }

    /// Sends a request that is safe to repeat, retrying during an election.
    pub fn repeat<T>(
        &self,
        session: &mut Session<'_, '_>,
        send: impl Fn(&mut Session<'_, '_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.repeat_within(session, send, retry_time)
    }

    /// As [`Self::repeat`], for a command's first request. Its failures are mostly mistakes, which
    /// must not take a minute to be reported.
    pub fn repeat_first<T>(
        &self,
        session: &mut Session<'_, '_>,
        send: impl Fn(&mut Session<'_, '_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.repeat_within(session, send, first_retry_time)
    }

    fn repeat_within<T>(
        &self,
        session: &mut Session<'_, '_>,
        send: impl Fn(&mut Session<'_, '_>) -> Result<T, Failure>,
        limit: fn(&Failure) -> u64,
    ) -> Result<T, Failure> {
        let first = session.now();
        loop {
            match send(session) {
                Err(failure) if session.now().since(first) < limit(&failure) => {
                    self.pause(session)?;
                }
                result => return result,
            }
        }
    }

    pub fn pause(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.end.is_some_and(|end| session.now() >= end) {
            let text = "--timeout expired; the scheduler continues with the change";
            return Err(Failure::new(code::TIMEOUT, text));
        }
        // The first interrupt only stops a one-off command, whose end is still awaited.
        if session.around.world.interrupts() > 1 {
            return Err(Failure::new(code::INTERRUPTED, ""));
        }
        session.around.world.sleep(PAUSE);
        Ok(())
    }

    pub fn show(&mut self, session: &mut Session<'_, '_>, progress: String, why: Option<&str>) {
        let now = session.now();
        if progress != self.progress && !progress.is_empty() {
            session.hint(format_args!("{}", session.shown(progress.trim_end())));
            self.progress = progress;
        }
        if let Some(why) = why.filter(|why| *why != self.why && now >= self.why_at) {
            session.hint(format_args!("  {}", session.shown(why)));
            self.why = why.to_string();
            self.why_at = Moment(now.0 + REPEAT);
        }
    }
}

/// For how many milliseconds to repeat a request that fails in this way.
fn retry_time(failure: &Failure) -> u64 {
    if is_outage(failure) { OUTAGE_MAX } else { 0 }
}

fn first_retry_time(failure: &Failure) -> u64 {
    match failure.cause {
        // The cluster has this scheduler, so another instance may take over.
        Some(ErrorCode::SchedulerUnreachable) => OUTAGE_MAX,
        // The cluster may have no such scheduler at all.
        Some(ErrorCode::NoScheduler) => QUIET,
        _ => 0,
    }
}

/// Whether an election can cause this failure.
fn is_outage(failure: &Failure) -> bool {
    match failure.code {
        code::NO_MASTER | code::FAILED => true,
        // Right after an election, the leader reports the scheduler as missing until it
        // resubscribes. A missing app or job has the same exit code, but must not be retried.
        code::MISSING => failure.cause == Some(ErrorCode::NoScheduler),
        _ => false,
    }
}

/// Waits for a deployment, and fails unless it succeeds. Returns the app for whose promotion it
/// waits, if any.
pub fn deployment(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    done: &Done,
    waiting: Waiting,
) -> Result<Option<String>, Failure> {
    watched(session, of, done, &mut Watch::of(session, waiting))
}

/// Like [`deployment`], for a command that has waited before.
pub fn watched(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    done: &Done,
    watch: &mut Watch,
) -> Result<Option<String>, Failure> {
    let Some(id) = &done.deployment else {
        return Ok(None);
    };
    session.around.world.follow_changes(true);
    let ended = until_ended(session, of, id, watch);
    // What follows may need its full pause, such as the wait for the load balancers' verdict.
    session.around.world.follow_changes(false);
    if let Some(app) = ended? {
        let [promote, back] = ["promote", "rollback"].map(|verb| of.command(verb, &app));
        let text = format!(
            "The canaries are ready. Continue with `{promote}`, or roll back with `{back}`."
        );
        session.hint(format_args!("{}", session.shown(&text)));
        return Ok(Some(app));
    }
    // Read the apps to learn the outcome. The scheduler records a deployment's outcome only in its
    // apps, and only if it did not succeed.
    let mut apps = Vec::new();
    let mut removed = None;
    let mut skipped = Vec::new();
    for name in &done.apps {
        match watch.read(session, &of.path("apps", name)) {
            Ok(view) if is_skipped(&view.app, &view.definition) => skipped.push(view.app),
            Ok(AppDetail { app, .. }) => apps.push((name, app)),
            // A rollback removes the new apps that have never started.
            Err(failure) if failure.cause == Some(ErrorCode::NotFound) => removed = Some(failure),
            Err(failure) => return Err(failure),
        }
    }
    // A new app in a group has no version to roll back to, so only the other apps record the
    // rollback.
    let is_reverted =
        |last: &FailedDeployment| last.deployment_id == *id && last.outcome == "reverted";
    // All apps of the deployment store the same reason. Prefer an app that was rolled back, and
    // then the app that caused the failure.
    apps.sort_by_key(|(_, app)| {
        let failed_deployment = app.progress.failed_deployment.as_ref();
        let is_cause = failed_deployment.is_some_and(|last| last.is_caused_by(&app.id));
        (!failed_deployment.is_some_and(is_reverted), !is_cause)
    });
    for (name, app) in &apps {
        let failed_deployment = app.progress.failed_deployment.as_ref();
        if let Some(failed) = failed_deployment.filter(|last| last.deployment_id == *id) {
            show_failed_step(session, of, failed);
            return Err(outcome(session, of, name, failed, watch)?);
        }
    }
    removed.map_or(Ok(()), Err)?;
    for app in &skipped {
        warn_of_skipped(session, of, app);
    }
    for (name, app) in apps {
        let is_replaced = done.version.as_ref().is_some_and(|own| app.version > *own);
        // Check for missing instances only if the count is fixed. The autoscaler may have just
        // raised it.
        // A rollback lets a running step finish, and does not wait for it.
        let is_fixed = !app.progress.every_agent
            && app.progress.autoscale.is_none()
            && app.progress.step.is_none();
        let is_short = is_fixed && app.progress.serving < app.instances;
        let state = session.shown(&format!("{name}: {}", app.summary()));
        let problem = if is_replaced {
            "a later change has replaced this one"
        } else if is_short {
            "the deployment finished, but instances are missing"
        } else {
            if watch.crashed.contains(name) {
                let see = session.shown(&of.command("why", name));
                session.hint(format_args!(
                    "Deployed, but some tasks failed along the way. {state}. See `{see}`."
                ));
            } else {
                session.hint(format_args!("Done. {state}."));
            }
            notices::warn(session, of, &app, id);
            continue;
        };
        let text = format!("{problem} ({state}): see `{}`", of.command("apps", name));
        return Err(Failure::new(code::FAILED, text));
    }
    Ok(None)
}

/// Whether the app is optional and not working, and no deployment has ended because of that.
pub fn is_skipped(app: &App, definition: &serde_json::Value) -> bool {
    let is_short = app.progress.serving < app.instances || app.progress.outdated > 0;
    let last = app.progress.failed_deployment.as_ref();
    let has_ended_deployment = last.is_some_and(|last| {
        last.is_current && (last.outcome != "failed" || last.failed_in.is_some())
    });
    definition["optional"] == true && is_short && !has_ended_deployment
}

pub fn warn_of_skipped(session: &mut Session<'_, '_>, of: &Scheduler, app: &App) {
    let text = format!(
        "WARNING: the optional app {} is not working ({}). See `{}`.",
        app.id,
        app.summary(),
        of.command("why", &app.id)
    );
    session.hint(format_args!("{}", session.shown(&text)));
}

/// Prints the end of the output of the step that has made a deployment fail, if one has.
fn show_failed_step(session: &mut Session<'_, '_>, of: &Scheduler, failed: &FailedDeployment) {
    if let Some(name) = &failed.failed_in {
        show_output(session, of, name, |view| view.app.progress.step?.task_id);
    }
}

fn show_output(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    name: &str,
    task: fn(AppDetail) -> Option<String>,
) {
    let view = session.view::<AppDetail>(&of.path("apps", name)).ok();
    if let Some(task_id) = view.and_then(task)
        && let Err(failure) = crate::logs::quote(session, name, &task_id, OUTPUT_LINES)
    {
        let name = session.shown(name);
        session.hint(format_args!(
            "The output of {name} cannot be read: {}",
            failure.message
        ));
    }
}

/// Handles an unchanged definition: fails if its last deployment failed and the app has not
/// recovered. Otherwise, rerunning a failed pipeline would pass.
pub fn unchanged(session: &Session<'_, '_>, of: &Scheduler, app: &App) -> Result<(), Failure> {
    let is_short = app.progress.serving < app.instances || app.progress.outdated > 0;
    let has_failed =
        |last: &&FailedDeployment| last.is_current && last.outcome == "failed" && is_short;
    let Some(last) = app.progress.failed_deployment.as_ref().filter(has_failed) else {
        return Ok(());
    };
    Err(still_failed(session, of, &app.id, &last.text()))
}

/// The failure for an unchanged app. `how` completes "the last deployment".
pub fn still_failed(session: &Session<'_, '_>, of: &Scheduler, app: &str, how: &str) -> Failure {
    let again = of.command("restart", app);
    let text = format!("nothing has changed, and the last deployment {how} `{again}` tries again");
    Failure::new(code::FAILED, session.shown(&text))
}

/// Waits until a deployment finishes. Returns early with an app's id if the deployment is waiting
/// for a promotion.
fn until_ended(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    id: &str,
    watch: &mut Watch,
) -> Result<Option<String>, Failure> {
    let path = format!("deployments?id={}&{}", encoded(id), of.query());
    loop {
        let rows: Rows<Deployment> = watch.read(session, &path)?;
        let Some(one) = rows.items.first() else {
            return Ok(None);
        };
        // List first the apps that are at work, because the others wait for them or have finished.
        let mut current = Vec::from_iter(&one.current.apps);
        current.sort_by_key(|app| {
            let is_ready = app.progress.serving >= app.instances && app.progress.outdated == 0;
            (app.progress.pending, is_ready)
        });
        // Until a step is launched, its outcome is that of its previous run.
        let has_ended =
            |run: &LastRun| ["succeeded", "failed", "reverted"].contains(&&*run.outcome);
        let apps = current
            .iter()
            .filter(|app| !app.progress.pending && !app.progress.step.iter().any(has_ended))
            .take(NAMED)
            .map(|app| {
                let rollout = app
                    .progress
                    .rollout
                    .as_ref()
                    .filter(|one| one.phase != "rolling");
                let stage = rollout.map(|rollout| format!(" ({})", rollout.stage()));
                format!("{}: {}{}", app.id, app.summary(), stage.unwrap_or_default())
            })
            .collect::<Vec<_>>()
            .join("; ");
        let progress = match one.step_count {
            0 | 1 => apps,
            count => format!("Step {} of {count}. {apps}", one.step),
        };
        let why = current.iter().find_map(|app| app.progress.why.as_deref());
        watch.show(session, progress, why);
        let delayed = one
            .current
            .apps
            .iter()
            .filter(|app| app.progress.status == "delayed");
        for app in delayed {
            if watch.crashed.insert(app.id.clone()) && watch.shows_crashes {
                show_output(session, of, &app.id, |view| {
                    Some(view.last_failure?.task_id)
                });
            }
        }
        let mut apps = one.current.apps.iter();
        let held = apps.find(|app| app.progress.rollout.iter().any(Rollout::needs_promotion));
        // Keep waiting while other apps in this step are still progressing, because their canaries
        // can still fail the deployment.
        let is_progressing = one.has_phase("canaries") || one.has_phase("rolling");
        if !is_progressing && let Some(app) = held {
            return Ok(Some(app.id.clone()));
        }
        watch.pause(session)?;
    }
}

/// Returns the command's result after an unsuccessful deployment. Waits for the rollback, if any.
fn outcome(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    name: &str,
    failed_deployment: &FailedDeployment,
    watch: &mut Watch,
) -> Result<Failure, Failure> {
    let mut code = code::FAILED;
    let mut text = failed_deployment.text();
    if failed_deployment.outcome == "reverted"
        && let Some(id) = &failed_deployment.successor_id
    {
        session.hint(format_args!(
            "The deployment failed and is being rolled back."
        ));
        until_ended(session, of, id, watch)?;
        let AppDetail { app, .. } = watch.read(session, &of.path("apps", name))?;
        match app.progress.failed_deployment.as_ref() {
            Some(last) if last.deployment_id == *id => {
                text += &format!(" The rollback {}", last.text());
            }
            _ => code = code::REVERTED,
        }
        if app.progress.step.is_none() {
            text += &format!(" Now {}.", app.summary());
        }
    }
    let cause = failed_deployment.failed_in.as_deref().unwrap_or(name);
    let see = of.command("apps", cause);
    let text = match cause == name {
        true => format!("the deployment of {name} {text} See `{see}`"),
        false => format!("the deployment of {name}, together with {cause}, {text} See `{see}`"),
    };
    Ok(Failure::new(code, session.shown(&text)))
}

/// Returns the id of any run of a job, active or finished.
pub fn any_run(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    job: &str,
) -> Result<Option<serde_json::Value>, Failure> {
    let watch = Watch::new(session.now(), None);
    let view: JobDetail = watch.read(session, &of.path("jobs", job))?;
    let mut runs = view.runs.into_iter().chain(view.history);
    Ok(runs.next().map(|run| run.id))
}

/// Is called at each poll with the active run, and the framework id of its scheduler.
pub type OnPoll<'a> = &'a mut dyn FnMut(&mut Session<'_, '_>, &Run, &str);

/// Waits for a run to finish. Returns it with the framework id of its scheduler.
pub fn run(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    job: &str,
    done: &Done,
    waiting: Waiting,
    on_poll: OnPoll<'_>,
) -> Result<(Run, String), Failure> {
    let mut watch = Watch::new(session.now(), waiting.timeout);
    loop {
        let view: JobDetail = watch.read(session, &of.path("jobs", job))?;
        if let Some(run) = view.history.into_iter().find(|run| run.id == done.run) {
            return Ok((run, view.scheduler.framework_id));
        }
        let Some(run) = view.runs.iter().find(|run| run.id == done.run) else {
            let job = command(&["jobs", job]);
            let text = format!("the scheduler no longer lists this run: see `{job}`");
            return Err(Failure::new(code::FAILED, text));
        };
        let progress = match run.attempts.last() {
            Some(last) if run.status == "running" => format!("Running on {}.", last.hostname),
            _ => watch.progress.clone(),
        };
        watch.show(session, progress, view.row.obstacle());
        on_poll(session, run, &view.scheduler.framework_id);
        watch.pause(session)?;
    }
}
