//! Never missed: finds the calm periods of each job, and judges each window when it has ended.

use super::model::Model;
use super::{Broken, Context, require};
use std::collections::BTreeMap;
use tepui_core::ids::AgentId;
use tepui_jobs::{Cause, Run};

/// How long a window must be calm.
const CALM: i64 = 10_000;

/// The state of the cluster at one moment.
pub(super) struct Sample<'a> {
    pub(super) now: i64,
    pub(super) agents: BTreeMap<&'a AgentId, &'a str>,
    /// Due times up to this one were affected by a wrong clock.
    pub(super) wrong_clock_until: i64,
}

impl Model {
    pub(super) fn sample(&mut self, cx: &mut Context<'_>, at: &Sample<'_>) -> Result<(), Broken> {
        let Some(series) = self.series.filter(|_| !self.is_deleted) else {
            return Ok(());
        };
        if self.pending.is_some() || self.job.disabled || self.kills.1 > 0 {
            self.excused_until = self.excused_until.max(at.now);
        }
        let is_calm = self.could_start(cx, at);
        match self.calm.last_mut() {
            Some((_, end)) if is_calm && self.is_calm => *end = at.now,
            _ if is_calm => self.calm.push((at.now, at.now)),
            _ => {}
        }
        self.is_calm = is_calm;
        while let Some(due) = series.nth(self.judged) {
            if self.window_end(due) >= at.now {
                self.calm.retain(|(_, end)| *end >= due.min(at.now));
                break;
            }
            self.judged += 1;
            if due > self.excused_until.max(at.wrong_clock_until) {
                self.judge(cx, due)?;
            }
        }
        Ok(())
    }

    fn could_start(&self, cx: &Context<'_>, at: &Sample<'_>) -> bool {
        let suits = |host: &&str| self.host.as_deref().is_none_or(|only| only == *host);
        if self.fits_nowhere || !at.agents.values().any(suits) {
            return false;
        }
        // A run is also going while it waits for a retry, or while its agent is cut off. The latter
        // holds for concurrent jobs too: the launch may have been sent there.
        let status = cx
            .leader()
            .and_then(|jobs| jobs.job(self.job.name.as_str()));
        let runs = status.map_or(&[][..], |status| status.runs());
        let mut attempts = runs.iter().filter_map(Run::current);
        let is_cut_off = attempts.any(|attempt| !at.agents.contains_key(&attempt.agent_id));
        let is_going = self.running > 0 || runs.iter().any(|run| run.failures > 0);
        // Runs that catch up go one at a time, even for concurrent jobs.
        let is_behind = runs.iter().any(|run| run.cause == Cause::CatchUp);
        let is_held_up = is_going && (!self.job.concurrent || is_behind);
        !is_cut_off && !is_held_up
    }

    fn judge(&self, cx: &mut Context<'_>, due: i64) -> Result<(), Broken> {
        let end = self.window_end(due);
        if self.starts_of(due).iter().any(|start| start.at <= end) {
            cx.probe("jobs.started-in-window");
            return Ok(());
        }
        // An attempt that fails before its process starts is a fault of the agent.
        let status = cx
            .leader()
            .and_then(|jobs| jobs.job(self.job.name.as_str()));
        let has_failed = status.is_some_and(|status| {
            let mut runs = status.runs().iter().map(|run| (run.due, &run.attempts));
            let mut records = status.history().map(|one| (one.due, &one.attempts));
            let is_it = |(at, attempts): (tepui_core::time::Wall, &Vec<tepui_jobs::Attempt>)| {
                at.0 == due && attempts.first().is_some_and(|first| first.end.is_some())
            };
            runs.any(is_it) || records.any(is_it)
        });
        let is_long = |(from, to): &&(i64, i64)| end.min(*to) - due.max(*from) >= CALM;
        let calm = self.calm.iter().find(is_long).filter(|_| !has_failed);
        cx.probe("jobs.not-started-without-calm");
        require(calm.is_none(), "jobs.no-run-is-missed", || {
            let name = &self.job.name;
            format!("{name} did not start from {due} to {end}, although {calm:?} was calm")
        })
    }
}

impl Model {
    /// Jepsen's own demand: each due time whose window has ended has one start within it, and no
    /// process is ended early.
    pub(super) fn check_flawless(&self) -> Result<(), Broken> {
        let times = (0..self.judged).filter_map(|index| self.series?.nth(index));
        for due in times.filter(|_| self.exists()) {
            let starts = self.starts_of(due);
            let is_flawless = matches!(starts, [only] if only.at <= self.window_end(due)
                && only.end.is_none_or(|(_, status)| status == Some(0)));
            require(is_flawless, "jobs.no-run-is-missed", || {
                format!("{} at {due} has the starts {starts:?}", self.job.name)
            })?;
        }
        Ok(())
    }
}
