//! Waits for a deployment or a run, and reports progress on standard error.

use super::Patience;
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::command;
use crate::things::schedulers::Scheduler;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tepui_page::schedulers::{AppDetail, Deployment, Done, JobDetail, Rows, Run};
use tepui_page::time::{Moment, SECOND};

/// The time between two questions.
const PAUSE: Duration = Duration::from_millis(250);

/// After this time without progress, the scheduler's reason is shown. Most waits are shorter.
const QUIET: u64 = 3 * SECOND;

/// A reason is replaced by another one at most this often: many count down seconds.
const REPEAT: u64 = 15 * SECOND;

/// How long masters or the scheduler may fail to answer, as during an election.
const OUTAGE_MAX: u64 = 60 * SECOND;

/// How many apps a line of progress names.
const NAMED: usize = 3;

/// What the user has been shown.
struct Watch {
    end: Option<Moment>,
    progress: String,
    why: String,
    /// When a reason may be shown next.
    why_at: Moment,
}

impl Watch {
    fn new(now: Moment, patience: Patience) -> Watch {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let end = |time| Moment(now.0.saturating_add(millis(time)));
        Watch {
            end: patience.timeout.map(end),
            progress: String::new(),
            why: String::new(),
            why_at: Moment(now.0 + QUIET),
        }
    }

    /// Reads a path, also across an election.
    fn read<T: DeserializeOwned>(
        &self,
        session: &mut Session<'_, '_>,
        path: &str,
    ) -> Result<T, Failure> {
        let first = session.now();
        loop {
            match session.view(path) {
                Err(failure) if is_outage(&failure) && session.now().since(first) < OUTAGE_MAX => {
                    self.pause(session)?;
                }
                result => return result,
            }
        }
    }

    fn pause(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.end.is_some_and(|end| session.now() >= end) {
            let text = "the time of --timeout is over; the scheduler goes on";
            return Err(Failure::new(code::TIMEOUT, text));
        }
        session.around.world.sleep(PAUSE);
        Ok(())
    }

    fn show(&mut self, session: &mut Session<'_, '_>, progress: String, why: Option<&str>) {
        let now = session.now();
        if progress != self.progress {
            session.hint(format_args!("{}", session.shown(progress.trim_end())));
            self.progress = progress;
        }
        if let Some(why) = why.filter(|why| *why != self.why && now >= self.why_at) {
            session.hint(format_args!("  {}", session.shown(why)));
            (self.why, self.why_at) = (why.to_string(), Moment(now.0 + REPEAT));
        }
    }
}

/// Whether an election can cause this failure.
fn is_outage(failure: &Failure) -> bool {
    match failure.code {
        code::NO_MASTER | code::FAILED => true,
        // A new leader has no scheduler until that subscribes again. A missing app or job has the
        // same code, and is final.
        code::MISSING => ["No scheduler of ", "There is no scheduler of "]
            .iter()
            .any(|start| failure.message.starts_with(start)),
        _ => false,
    }
}

/// Fails if the deployment ends in another way than by reaching its goal.
pub fn deployment(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    done: &Done,
    patience: Patience,
) -> Result<(), Failure> {
    let Some(id) = &done.deployment else {
        return Ok(());
    };
    let mut watch = Watch::new(session.now(), patience);
    let path = format!("deployments?id={}&{}", encoded(id), of.query());
    while let Some(one) = watch
        .read::<Rows<Deployment>>(session, &path)?
        .items
        .first()
    {
        let apps = one.current.apps.iter().take(NAMED);
        let apps = apps.map(|app| format!("{}: {}", app.id, app.summary()));
        let apps = apps.collect::<Vec<_>>().join("; ");
        let progress = match one.step_count {
            0 | 1 => apps,
            count => format!("Step {} of {count}. {apps}", one.step),
        };
        let why = one.current.apps.iter().find_map(|app| app.why.as_deref());
        watch.show(session, progress, why);
        watch.pause(session)?;
    }
    // The scheduler does not store how a deployment ended, so the apps must show it.
    for id in &done.apps {
        let AppDetail { app, .. } = watch.read(session, &of.path("apps", id))?;
        let is_replaced = done.version.as_ref().is_some_and(|own| app.version > *own);
        let is_short = !app.progress.every_agent && app.progress.serving < app.instances;
        let state = session.shown(&format!("{id}: {}", app.summary()));
        let problem = match () {
            () if is_replaced => "a later change has replaced this one",
            () if is_short => "the deployment has ended, but instances are missing",
            () => {
                session.hint(format_args!("Done. {state}."));
                continue;
            }
        };
        let text = format!("{problem} ({state}): see `{}`", command(&["apps", id]));
        return Err(Failure::new(code::FAILED, text));
    }
    Ok(())
}

/// Returns the run once it has ended, and the id of its scheduler's framework.
pub fn run(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    (job, done): (&str, &Done),
    patience: Patience,
) -> Result<(Run, String), Failure> {
    let mut watch = Watch::new(session.now(), patience);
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
        let progress = match run.attempts.last().filter(|_| run.status == "running") {
            Some(last) => format!("Running on {}.", last.hostname),
            None => watch.progress.clone(),
        };
        watch.show(session, progress, view.row.obstacle());
        watch.pause(session)?;
    }
}
