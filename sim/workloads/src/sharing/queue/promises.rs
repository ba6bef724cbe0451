//! Checks that the first submission starts in time, in runs without faults. It has two deadlines:
//! the start that the queue has promised, and one that follows from the time limits of the members
//! that really run. The second also applies if the queue promises nothing.

use super::draw::Work;
use super::order::Launch;
use super::{Context, Submitters};
use crate::sharing::{Verdict, require};
use std::time::Duration;
use tepui_core::resources::Quantities;
use tepui_core::time::Wall;
use tepui_core_master::leading::Leading;
use tepui_queue::{Queue, SubmissionId};
use tepui_sim::checker::Amounts;

/// After this time, the launches from before a submission became first have been sent.
const SETTLED_AFTER: Duration = Duration::from_millis(400);

/// What the first submission can expect.
#[derive(Debug)]
pub(super) struct Promise {
    id: SubmissionId,
    first_since: Duration,
    /// The earliest start that the queue has promised.
    start: Option<Wall>,
    /// The earliest time by which time limits make room for a member.
    fits_at: Option<Duration>,
    is_passed: bool,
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
        // After a failure, a submission may wait for another host than the one that failed.
        let Some(first) = first.filter(|first| !self.have_failed.contains(&first.id)) else {
            self.promise = None;
            return;
        };
        self.promise.take_if(|promise| promise.id != first.id);
        let promise = self.promise.get_or_insert(Promise {
            id: first.id,
            first_since: cx.now(),
            start: None,
            fits_at: None,
            is_passed: false,
        });
        promise.start = promise.start.into_iter().chain(first.start).min();
    }

    pub(super) fn settle_promise(&mut self, cx: &mut Context<'_>, launch: &Launch) {
        let Some(promise) = &mut self.promise else {
            return;
        };
        if launch.id == promise.id && promise.start.is_some() {
            cx.probe(match promise.is_passed {
                true => "queue.promise-kept-despite-backfill",
                false => "queue.promise-kept",
            });
        }
        if launch.id == promise.id && promise.fits_at.is_some() {
            cx.probe("queue.start-compared-with-limits");
        }
        if launch.passed == Some(promise.id) {
            promise.is_passed = true;
        } else {
            // It has started, or another submission was first, if only within one step.
            self.promise = None;
        }
    }

    /// The earliest time at which a member of `work` fits, if each running attempt lasts until its
    /// time limit, and none is evicted.
    fn fits_at(&self, cx: &Context<'_>, leading: &Leading, work: &Work) -> Option<Duration> {
        let mut offers = leading.standing_offers();
        if offers.any(|(_, offer)| cx.framework_id() != Some(&offer.framework_id)) {
            // The queue does not see that capacity.
            return None;
        }
        let mut starts = Vec::new();
        for (agent_id, _) in leading.known_agents() {
            let agent = leading.known_agent(agent_id)?;
            let hostname = &agent.info.hostname;
            if work.only_on.as_ref().is_some_and(|only| only != hostname) {
                continue;
            }
            let total = Amounts::of(&agent.total).common;
            let attempts = Vec::from_iter(self.attempts.running_on(agent_id));
            let has_room = |at: &Duration| {
                let mut needed: Quantities = work.size.amounts();
                for attempt in &attempts {
                    if attempt.limit_ends_at().is_none_or(|end| end > *at) {
                        needed.add(&attempt.amounts);
                    }
                }
                total.contains(&needed)
            };
            let ends = attempts.iter().filter_map(|one| one.limit_ends_at());
            let times = ends.chain([cx.now()]).map(|at| at.max(cx.now()));
            starts.extend(times.filter(has_room).min());
        }
        starts.sort_unstable();
        starts.get(work.submission.hosts as usize - 1).copied()
    }

    pub(super) fn check_promise(&mut self, cx: &Context<'_>, queue: &Queue) -> Verdict {
        self.note_promise(cx, queue);
        let Some(mut promise) = self.promise.take() else {
            return Ok(());
        };
        let id = promise.id;
        let own = format!("submission {id}");
        let is_alone = |leading: &&Leading| {
            cx.is_calm()
                && !cx.is_any_misbehaving()
                && leading.operator_state().quotas.is_empty()
                && (cx.claims().iter()).all(|it| it.claim.name == own || it.status.holds.is_empty())
        };
        let Some(leading) = cx.leading().filter(is_alone) else {
            self.disturbed_at = cx.wall();
            return Ok(());
        };
        let submitted = self.submitted.values().find(|one| one.id == Some(id));
        if let Some(submitted) = submitted
            && cx.now() >= promise.first_since + SETTLED_AFTER
        {
            let fits_at = self.fits_at(cx, leading, &submitted.work);
            promise.fits_at = promise.fits_at.into_iter().chain(fits_at).min();
        }
        if let Some(start) = promise.start {
            let late_ms = cx.wall().0 - start.max(self.disturbed_at).0;
            let is_in_time = late_ms <= self.settings.after_promise.as_millis() as i64;
            require(is_in_time, "queue.promised-starts-are-kept", || {
                format!("{own} should have started {late_ms} ms ago")
            })?;
        }
        if let Some(fits_at) = promise.fits_at {
            let is_in_time = cx.now() <= fits_at + self.settings.after_limits;
            require(is_in_time, "queue.first-ones-start-in-time", || {
                format!("time limits should have made room for {own} at {fits_at:?}")
            })?;
        }
        self.promise = Some(promise);
        Ok(())
    }
}
