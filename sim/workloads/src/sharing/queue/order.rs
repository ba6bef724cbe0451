//! Checks the order in which members start: ageing, and the shares of users. These checks apply
//! only to runs without faults.

use super::draw::SHARE_RUNS_FOR;
use super::{Context, Submitted, Submitters};
use crate::sharing::{Verdict, require};
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_queue::{Ending, Order, Queue, SubmissionId, TaskKey};

/// The queue may set work aside that apps or quotas have blocked for 45 s.
const BLOCKED_AFTER_MS: i64 = 44_000;

/// The launch of one attempt.
pub(super) struct Launch {
    pub id: SubmissionId,
    pub at: Wall,
    /// The first submission, if this attempt starts ahead of it.
    pub passed: Option<SubmissionId>,
}

impl Submitters {
    pub(super) fn check_order(
        &mut self,
        cx: &mut Context<'_>,
        queue: &Queue,
        launch: &Launch,
    ) -> Verdict {
        if launch.passed.is_some() {
            cx.probe("queue.backfilled");
        }
        self.settle_promise(cx, launch);
        if !cx.is_calm() {
            return Ok(());
        }
        if self.compares_shares {
            return self.check_shares(cx, queue, launch);
        }
        let verdict = self.check_age(cx, launch);
        // An eviction in the same step is for the next member.
        let evicted_at = self.evicted_for.get(&launch.id);
        if launch.passed.is_none() && evicted_at.is_some_and(|at| *at < cx.now()) {
            self.evicted_for.remove(&launch.id);
        }
        verdict
    }

    /// Called when the queue kills a task. A submission stays first once members were evicted for
    /// it, but not after any other kill.
    pub(super) fn note_kill(&mut self, cx: &Context<'_>, queue: &Queue, key: TaskKey) {
        let attempt = self.attempts.get((key.id, key.index, key.attempt));
        let ended_at = attempt.and_then(|attempt| attempt.ended_at);
        let is_clean_up = ended_at.is_some_and(|at| cx.now() >= at + Duration::from_secs(1));
        let end = queue.member(key.id, key.index).and_then(|one| one.end);
        // A success can replace the eviction before the kill is sent.
        let may_be_evicted =
            end.is_none_or(|end| matches!(end.how, Ending::Evicted | Ending::Succeeded));
        if may_be_evicted && !is_clean_up {
            let first = queue.first().map(|first| (first.id, cx.now()));
            self.evicted_for.extend(first);
        }
    }

    /// Whether the queue may have taken a submission out of the order. It decides that for all
    /// work of one size together.
    fn may_be_set_aside(&self, submitted: &Submitted, now: Wall) -> bool {
        let may_be_blocked = self.foreign_starts > 0 || self.has_had_quota;
        let mut alike = self.submitted.values();
        !submitted.work.fits
            || alike.any(|one| {
                let is_old = one
                    .accepted_at
                    .is_some_and(|at| now.0 - at.0 >= BLOCKED_AFTER_MS);
                one.work.size == submitted.work.size
                    && (one.lacked_agents || may_be_blocked && is_old)
            })
    }

    /// Checks that no younger submission is first while an old one waits. Whether the launch
    /// delays the first submission shows in its start.
    fn check_age(&self, cx: &mut Context<'_>, launch: &Launch) -> Verdict {
        let first = launch.passed.unwrap_or(launch.id);
        if self.evicted_for.contains_key(&first) {
            return Ok(());
        }
        let ageing_ms = (self.config.ageing + Duration::from_secs(1)).as_millis() as i64;
        for submitted in self.submitted.values() {
            let Some((id, accepted_at)) = submitted.id.zip(submitted.accepted_at) else {
                continue;
            };
            let is_aged = self.last_event_at.0 - accepted_at.0 > ageing_ms;
            if id == launch.id && is_aged && self.config.order == Order::Fair {
                cx.probe("queue.old-submission-started");
            }
            let is_due = id < first
                && (is_aged || self.config.order == Order::Arrival)
                && !submitted.has_launched
                && !submitted.has_cancel
                && !self.may_be_set_aside(submitted, launch.at);
            require(!is_due, "queue.old-ones-go-first", || {
                let waited_ms = launch.at.0 - accepted_at.0;
                format!("submission {first} is first, but {id} has waited {waited_ms} ms")
            })?;
        }
        Ok(())
    }

    /// The CPU seconds that the processes of a submission have really used.
    fn usage(&self, cx: &Context<'_>, id: SubmissionId, submitted: &Submitted) -> f64 {
        let mut time = Duration::ZERO;
        for attempt in self.attempts.of_submission(id) {
            if let Some(started_at) = attempt.started_at {
                time += attempt.ended_at.unwrap_or(cx.now()) - started_at;
            }
        }
        time.as_secs_f64() * f64::from(submitted.work.size.cpus)
    }

    /// Checks that a user who is far ahead starts nothing while another one waits.
    fn check_shares(&self, cx: &mut Context<'_>, queue: &Queue, launch: &Launch) -> Verdict {
        let milli: i64 = cx
            .agents()
            .map(|one| one.resources.quantities().milli("cpus"))
            .sum();
        // One user may have half of the cluster for the time of one more member.
        let tolerance = milli as f64 / 2_000.0 * SHARE_RUNS_FOR.as_secs_f64();
        let Some(own) = queue.summary(launch.id) else {
            return Ok(());
        };
        let used = self.usage(cx, own.id, &self.submitted[&own.submission.name]);
        for other in queue.summaries() {
            let submitted = &self.submitted[&other.submission.name];
            let waits = other.id != own.id
                && other.counts.waiting > 0
                && other.submitted < launch.at
                && !self.may_be_set_aside(submitted, launch.at);
            if !waits {
                continue;
            }
            if used > tolerance {
                cx.probe("queue.shares-compared");
            }
            let other_used = self.usage(cx, other.id, submitted);
            require(
                used <= other_used + tolerance,
                "queue.users-get-their-shares",
                || {
                    format!(
                        "{} starts a member after {used:.1} CPU seconds, while {} waits after \
                     {other_used:.1}",
                        own.submission.owner, other.submission.owner
                    )
                },
            )?;
        }
        Ok(())
    }
}
