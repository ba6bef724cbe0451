//! Checks that no run is missed: finds the fault-free (calm) periods of each job, and checks each
//! start window after it has closed.

use super::cluster::Cluster;
use super::model::{Change, Model};
use super::words::{self, time};
use super::{Broken, Context, require};
use tepui_core::time::Wall;
use tepui_jobs::{Attempt, Cause, JobStatus};

const MISSED: &str = "jobs.no-run-is-missed";

/// Without faults, an unfinished run must make progress within this many milliseconds. This is
/// longer than all retry delays.
const PROGRESS_WITHIN: i64 = 25_000;

/// Settings for the check that a job misses no scheduled run. They determine what excuses a missed
/// run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// Whether the time spent on elections and registrations counts as fault-free, so that it does
    /// not excuse a missed run.
    pub(super) is_strict: bool,
    /// Scheduled times up to this one were affected by a wrong clock.
    pub(super) wrong_clock_until: i64,
}

impl Model {
    pub(super) fn sample(
        &mut self,
        cx: &mut Context<'_>,
        cluster: &Cluster,
        demand: Demand,
    ) -> Result<(), Broken> {
        self.settle_launches(cx, cluster);
        let uncertain_is_blind = self.uncertain_launch(cx, cluster).map(|one| one.is_blind);
        self.has_uncertain_launch = uncertain_is_blind.is_some();
        self.was_blind = uncertain_is_blind.unwrap_or(self.was_blind);
        if self.is_deleted {
            return Ok(());
        }
        let Some(series) = self.series else {
            return Ok(());
        };
        let is_switching = matches!(self.pending, Some(Change::Switch | Change::Delete));
        if is_switching || self.job.disabled || self.kills.1 > 0 {
            self.excused_until = self.excused_until.max(cluster.now);
        }
        let suits = |host: &str| self.host.as_deref().is_none_or(|only| only == host);
        let has_agent = match demand.is_strict {
            true => cluster.has_agent,
            false => !self.fits_nowhere && cluster.usable_hosts(0).any(suits),
        };
        let is_calm = has_agent && !self.has_uncertain_launch && !self.is_held_up(cx);
        self.calm.sample(cluster.now, is_calm);
        while let Some(due) = series.nth(self.judged) {
            // Wait until the window has closed and there is a leader. Only a leader's state shows
            // whether an attempt failed before its process started.
            if self.window_end(due) >= cluster.now || cx.leader().is_none() {
                break;
            }
            self.judged += 1;
            if due > self.excused_until.max(demand.wrong_clock_until) {
                self.check_window(cx, cluster, due)?;
            }
        }
        Ok(())
    }

    fn status<'a>(&self, cx: &Context<'a>) -> Option<&'a JobStatus> {
        cx.leader()?.job(self.job.name.as_str()).map(|one| &**one)
    }

    /// Whether an earlier run is still in progress. That includes the wait for a retry, whose
    /// length [`Self::check_progress`] limits.
    fn is_held_up(&self, cx: &Context<'_>) -> bool {
        let runs = self.status(cx).map_or(&[][..], JobStatus::runs);
        let is_going = self.running > 0
            || self.previous_processes(cx).next().is_some()
            || runs.iter().any(|run| run.failures + run.preemptions > 0);
        // Catch-up runs execute one at a time, even if the job allows concurrent runs.
        let is_behind = runs.iter().any(|run| run.cause == Cause::CatchUp);
        is_going && (!self.job.concurrent || is_behind)
    }

    fn check_window(
        &self,
        cx: &mut Context<'_>,
        cluster: &Cluster,
        due: i64,
    ) -> Result<(), Broken> {
        let end = self.window_end(due);
        if self.starts_of(due).iter().any(|start| start.at <= end) {
            cx.probe("jobs.started-in-window");
            return Ok(());
        }
        // An attempt that failed before its process started is the agent's fault, so it does not
        // count as a missed run.
        let has_failed = self.status(cx).is_some_and(|status| {
            let mut runs = status.runs().iter().map(|run| (run.due, &run.attempts));
            let mut records = status.history().map(|one| (one.due, &one.attempts));
            let is_it = |(at, attempts): (Wall, &Vec<Attempt>)| {
                at.0 == due && attempts.first().is_some_and(|first| first.end.is_some())
            };
            runs.any(is_it) || records.any(is_it)
        });
        cx.probe(match cluster.had_agent.calm_in(due, end) {
            None => "jobs.not-started-without-agent",
            Some(_) if self.was_blind => "jobs.not-started-after-blind-launch",
            Some(_) => "jobs.not-started-while-held-up",
        });
        if has_failed {
            return Ok(());
        }
        let Some((from, to)) = self.calm.calm_in(due, end) else {
            return Ok(());
        };
        let (name, [due, end, from, to]) = (&self.job.name, [due, end, from, to].map(time));
        let calm = format!("although the cluster was calm from {from} to {to}");
        Err((
            MISSED,
            format!("{name} did not start from {due} to {end}, {calm}"),
        ))
    }

    /// The assertion of Jepsen's Chronos test: each scheduled time has exactly one start, within
    /// its window, and its process is not killed early. Unless `must_start` is set, it may also
    /// have no start.
    pub(super) fn check_once(&self, must_start: bool) -> Result<(), Broken> {
        if !self.exists() {
            return Ok(());
        }
        let times = (0..self.judged).filter_map(|index| self.series?.nth(index));
        for due in times {
            let starts = self.starts_of(due);
            let is_once = matches!(starts, [only] if only.at <= self.window_end(due)
                && only.end.is_none_or(|(_, status)| status == Some(0)));
            require(is_once || starts.is_empty() && !must_start, MISSED, || {
                let due = time(due);
                let starts = words::starts(starts);
                format!("{} at {due} has these starts: {starts}", self.job.name)
            })?;
        }
        Ok(())
    }

    /// Finds stuck runs among those that have no start window: retries, runs triggered by parent
    /// jobs, and late or manual runs. Call this only when the cluster has been free of faults for a
    /// while.
    pub(super) fn check_progress(&self, cx: &Context<'_>) -> Result<(), Broken> {
        let oldest = self.status(cx).and_then(|status| status.runs().first());
        let Some(due) = oldest.map(|run| run.due.0) else {
            return Ok(());
        };
        let since = due.max(self.last_activity);
        let is_idle = self.running == 0 && self.previous_processes(cx).next().is_none();
        let is_free = is_idle && !self.fits_nowhere && !self.has_uncertain_launch;
        let is_stuck = is_free && cx.wall().0 - since > PROGRESS_WITHIN;
        require(!is_stuck, "jobs.no-run-is-stuck", || {
            let name = &self.job.name;
            let since = time(since);
            let due = time(due);
            format!("{name} has done nothing since {since} for the run due at {due}")
        })
    }
}
