//! The part of the reference model that decides which of a job's scheduled times start a run, which
//! are missed or skipped, and why.

use super::Shared;
use super::job::{JobModel, OpenRun};
use super::timetable::{Plan, Timetable};
use crate::jobs::millis;
use tepui_core::time::Wall;
use tepui_jobs::{CatchUp, Cause, Missed, Outcome, Phase, Record, Skipped};

/// A first attempt is launched at most this many milliseconds after the job's epsilon has passed.
const LAUNCH_MARGIN: i64 = 3_000;
/// How long the scheduler may postpone scheduled times, in milliseconds; see
/// [`JobModel::rests_until`].
const REST: i64 = 1_000;

/// The outcome of a run that was missed because no offer fit. Its explanation is empty, because the
/// reference implementation does not model that text.
pub(in crate::jobs) const NO_OFFER: Outcome = Outcome::Missed(Missed::NoOffer(String::new()));

impl JobModel {
    pub fn next_due(&self) -> Option<i64> {
        self.timetable?.next()
    }

    fn epsilon(&self) -> i64 {
        millis(self.job.epsilon).max(1_000)
    }

    /// Advances the job's model to the current time. For each scheduled time that is due, it opens
    /// a run, or records the time as skipped or missed, depending on the job's state.
    pub(super) fn catch_up_with_time(&mut self, shared: &mut Shared) {
        self.handle_due_times(shared);
        while self
            .runs
            .iter()
            .any(|run| self.verdict(run, shared).is_some())
        {
            self.end_hopeless_runs(shared);
            self.handle_due_times(shared);
        }
        self.start_round(shared);
    }

    pub(super) fn begin_schedule(&mut self, plan: Option<Plan>, shared: &mut Shared) {
        let now = shared.wall();
        self.timetable = plan.map(|plan| Timetable::new(plan, now));
        // Skip the scheduled times that the job's previous schedule has already covered, so that
        // none of them gets a second result.
        if let Some((timetable, last)) = self.timetable.as_mut().zip(self.last_due) {
            timetable.spent = timetable.count_before(now.min(last + 1));
        }
        let past = Outcome::Skipped(Skipped::Past);
        self.give_up_before(self.oldest_to_run(now), past, shared);
    }

    /// The earliest scheduled time that may still run.
    fn oldest_to_run(&self, now: i64) -> i64 {
        let on_time = now - self.epsilon();
        match (self.job.catch_up, self.timetable) {
            (CatchUp::Never, _) => on_time,
            (CatchUp::One, Some(timetable)) => {
                let late = timetable.count_before(on_time);
                timetable.time_of(late.saturating_sub(1))
            }
            (CatchUp::One, None) | (CatchUp::All, _) => 0,
        }
    }

    /// Returns a cutoff time. For each scheduled time before the cutoff, no leader was subscribed
    /// during the job's epsilon, the period in which a late run may still start.
    fn leaderless_before(&self, shared: &Shared) -> i64 {
        match shared.subscribed_at {
            Some(at) => at.0 - self.epsilon(),
            None => i64::MAX,
        }
    }

    fn handle_due_times(&mut self, shared: &mut Shared) {
        let now = shared.wall();
        if self.job.disabled {
            return self.give_up_before(now + 1, Outcome::Skipped(Skipped::Disabled), shared);
        }
        let oldest = self.oldest_to_run(now);
        let leaderless = oldest.min(self.leaderless_before(shared));
        self.give_up_before(leaderless, Outcome::Missed(Missed::NoLeader), shared);
        self.give_up_before(oldest, self.obstacle(shared), shared);
        while let Some(due) = self.next_due()
            && due <= now
            && self.has_room(shared)
        {
            let cause = if now - due <= self.epsilon() {
                Cause::Schedule
            } else if self.runs.iter().any(|run| run.cause == Cause::CatchUp) {
                // Late runs execute one at a time, so open no further run.
                return;
            } else {
                Cause::CatchUp
            };
            self.spend(1, now);
            self.open(Wall(due), cause);
        }
    }

    fn spend(&mut self, count: u64, now: i64) {
        let timetable = self
            .timetable
            .as_mut()
            .expect("the job has scheduled times");
        timetable.spent += count;
        self.last_due = Some(timetable.time_of(timetable.spent - 1));
        self.rests_until = self.rests_until.max(now + REST);
    }

    pub(super) fn give_up_before(&mut self, until: i64, outcome: Outcome, shared: &mut Shared) {
        let Some(timetable) = self.timetable else {
            return;
        };
        let end = timetable.count_before(until);
        if end <= timetable.spent {
            return;
        }
        let count = end - timetable.spent;
        self.spend(count, shared.wall());
        let record = Record {
            id: self.take_ids(count),
            due: Wall(timetable.time_of(timetable.spent)),
            last_due: Wall(timetable.time_of(end - 1)),
            count,
            cause: Cause::Schedule,
            outcome,
            at: shared.now.wall,
            attempts: Vec::new(),
        };
        self.record(record, shared);
    }

    /// Why a scheduled time did not start although a leader was subscribed.
    fn obstacle(&self, shared: &Shared) -> Outcome {
        let has_begun = |run: &OpenRun| run.launch.is_some() || run.is_repeated();
        if self.runs.iter().any(|run| run.phase == Phase::Unreachable) {
            Outcome::Skipped(Skipped::Unreachable)
        } else if self.runs.iter().any(has_begun) || shared.has_unwanted_task(&self.job.name) {
            Outcome::Skipped(Skipped::StillRunning)
        } else if self.runs.is_empty() {
            Outcome::Missed(Missed::NoLeader)
        } else {
            NO_OFFER
        }
    }

    /// Whether the run's start window has closed. Only the first attempt of a scheduled time has a
    /// window.
    fn has_window_ended(&self, run: &OpenRun, now: i64) -> bool {
        let decisive = match (run.cause, self.job.catch_up) {
            _ if run.is_repeated() => None,
            (Cause::Schedule, CatchUp::Never) => Some(run.due.0),
            // With `CatchUp::One`, the run is dropped once the next scheduled time is missed too.
            (Cause::Schedule | Cause::CatchUp, CatchUp::One) => {
                self.timetable.and_then(|all| all.first_from(run.due.0 + 1))
            }
            _ => None,
        };
        decisive.is_some_and(|due| now > due + millis(self.job.epsilon) + LAUNCH_MARGIN)
    }

    /// If a queued run will never be launched, returns its result.
    fn verdict(&self, run: &OpenRun, shared: &Shared) -> Option<Outcome> {
        let is_stopped = run.is_killed || self.job.disabled;
        if run.launch.is_some() || !(is_stopped || self.has_window_ended(run, shared.wall())) {
            return None;
        }
        Some(if run.is_repeated() {
            Outcome::Failed
        } else if run.is_killed {
            Outcome::Skipped(Skipped::Cancelled)
        } else if self.job.disabled {
            Outcome::Skipped(Skipped::Disabled)
        } else if run.lost_launches > 0 {
            Outcome::Missed(Missed::LaunchLost)
        } else if run.due.0 < self.leaderless_before(shared) {
            Outcome::Missed(Missed::NoLeader)
        } else if self.job.concurrent {
            NO_OFFER
        } else {
            self.obstacle(shared)
        })
    }

    pub(super) fn end_hopeless_runs(&mut self, shared: &mut Shared) {
        let runs = self.runs.iter();
        let verdicts: Vec<_> = runs.map(|run| self.verdict(run, shared)).collect();
        let mut index = 0;
        for verdict in verdicts {
            match verdict {
                Some(outcome) => self.close(index, outcome, shared),
                None => index += 1,
            }
        }
    }

    /// Whether the run waits for nothing but an offer and its secrets.
    pub fn is_ready(&self, run: &OpenRun, shared: &Shared) -> bool {
        let Phase::Queued { not_before } = run.phase else {
            return false;
        };
        let has_turn = self.job.concurrent
            || self.runs[0].id == run.id
                && self.runs.iter().all(|other| other.launch.is_none())
                && !shared.has_unwanted_task(&self.job.name);
        has_turn && not_before <= shared.now.wall
    }
}
