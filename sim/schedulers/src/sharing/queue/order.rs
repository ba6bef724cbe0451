//! Checks the order in which members start: promised starts, ageing, and the shares of users. These
//! checks apply only to runs without faults.

use super::draw::SHARE_RUNS_FOR;
use super::{Context, Submitted, Submitters};
use crate::sharing::{Verdict, require};
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_queue::{Order, Queue, SubmissionId};

/// How much later than promised a member may be launched. A promise excludes the time to stop the
/// tasks before it: 1 s until an eviction, 2 s for a gang to exit, 3 s of grace, and one cycle.
const LATE_BY_MS: i64 = 7_000;

/// The earliest start that the queue has promised to its first submission.
#[derive(Debug)]
pub(super) struct Promise {
    id: SubmissionId,
    start: Wall,
    is_passed: bool,
}

/// The launch of one attempt.
pub(super) struct Launch {
    pub id: SubmissionId,
    pub at: Wall,
    /// The first submission, if this attempt starts ahead of it.
    pub passed: Option<SubmissionId>,
}

impl Submitters {
    /// Whether processes run that are not the queue's, or have started since the last call. The
    /// queue sees neither these processes nor the capacity that they take.
    fn has_neighbours(&mut self, cx: &Context<'_>) -> bool {
        let observer = cx.observer();
        let starts = observer.tallies.task_starts - self.attempts.starts;
        let has_new = std::mem::replace(&mut self.foreign_starts, starts) != starts;
        has_new || observer.tasks.running() as u64 > self.attempts.starts - self.attempts.ends
    }

    /// Records the promise to the first submission. It ends if another one becomes first.
    pub(super) fn note_promise(&mut self, cx: &Context<'_>, queue: &Queue) {
        let first = if self.has_neighbours(cx) {
            None
        } else {
            queue.first()
        };
        let Some(first) = first else {
            self.promise = None;
            return;
        };
        self.promise.take_if(|promise| promise.id != first.id);
        let Some(start) = first.start else {
            return;
        };
        let promise = self.promise.get_or_insert(Promise {
            id: first.id,
            start,
            is_passed: false,
        });
        promise.start = promise.start.min(start);
    }

    pub(super) fn check_promise(&mut self, cx: &Context<'_>, queue: &Queue) -> Verdict {
        self.note_promise(cx, queue);
        let Some(promise) = &self.promise else {
            return Ok(());
        };
        let mut claims = cx.claims().into_iter();
        let own = format!("submission {}", promise.id);
        let leading = cx.leading();
        let is_void = !cx.is_calm()
            || cx.is_any_misbehaving()
            || leading.is_none_or(|one| !one.operator_state().quotas.is_empty())
            || claims.any(|view| view.claim.name != own && !view.status.holds.is_empty());
        if is_void {
            self.promise = None;
            self.disturbed_at = cx.wall();
            return Ok(());
        }
        let late_by = cx.wall().0 - promise.start.max(self.disturbed_at).0;
        require(
            late_by <= LATE_BY_MS,
            "queue.promised-starts-are-kept",
            || {
                format!(
                    "submission {} should have started {late_by} ms ago",
                    promise.id
                )
            },
        )
    }

    pub(super) fn check_order(
        &mut self,
        cx: &mut Context<'_>,
        queue: &Queue,
        launch: &Launch,
    ) -> Verdict {
        if launch.passed.is_some() {
            cx.probe("queue.backfilled");
        }
        if let Some(promise) = &mut self.promise {
            promise.is_passed |= launch.passed == Some(promise.id);
        }
        if let Some(promise) = self.promise.take_if(|one| one.id == launch.id) {
            cx.probe(match promise.is_passed {
                true => "queue.promise-kept-despite-backfill",
                false => "queue.promise-kept",
            });
        }
        if launch.passed.is_none() {
            // Another submission was first, if only within one step.
            self.promise = None;
        }
        if !cx.is_calm() {
            return Ok(());
        }
        if self.compares_shares {
            return self.check_shares(cx, queue, launch);
        }
        self.check_age(cx, queue, launch)
    }

    /// Checks that an old submission is passed only by backfilling.
    fn check_age(&mut self, cx: &mut Context<'_>, queue: &Queue, launch: &Launch) -> Verdict {
        if self.evicted_for.remove(&launch.id) {
            // A submission stays first once members were evicted for it.
            return Ok(());
        }
        let (ordered_at, ageing) = match self.config.order {
            Order::Fair => (
                self.last_event_at,
                self.config.ageing + Duration::from_secs(1),
            ),
            Order::Arrival => (launch.at, Duration::ZERO),
        };
        let ageing_ms = ageing.as_millis() as i64;
        for summary in queue.summaries().filter(|summary| summary.id <= launch.id) {
            let waited_ms = ordered_at.0 - summary.submitted.0;
            if summary.id == launch.id && waited_ms > ageing_ms && self.config.order == Order::Fair
            {
                cx.probe("queue.old-submission-started");
            }
            let submitted = &self.submitted[&summary.submission.name];
            let is_due = summary.id < launch.id
                && summary.started.is_none()
                && waited_ms > ageing_ms
                && !summary.never_fits
                && !submitted.was_refused
                && !submitted.has_cancel;
            require(
                !is_due || launch.passed.is_some(),
                "queue.old-ones-go-first",
                || {
                    let old = summary.id;
                    format!(
                        "submission {} is first, but {old} has waited {waited_ms} ms",
                        launch.id
                    )
                },
            )?;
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
                && !other.never_fits
                && !submitted.was_refused;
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
