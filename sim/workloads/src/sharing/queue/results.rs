//! Checks that each member gets one result, and that it is the true one.

use super::attempts::Attempts;
use super::{Context, Submitted};
use crate::sharing::{Verdict, require};
use tepui_queue::{Counts, Ending, MemberState, MemberStatus, Queue, Summary};

/// A member's result, and the number of the attempt that it had then.
pub(super) type MemberResult = (MemberState, u32);

const ONE_RESULT: &str = "queue.members-have-one-result";

fn is_result(state: MemberState) -> bool {
    !matches!(state, MemberState::Waiting | MemberState::Running)
}

impl Submitted {
    /// Compares a stored state of a member with its earlier result.
    pub(super) fn on_state(&mut self, index: u32, seen: MemberResult) -> Verdict {
        let name = &self.work.submission.name;
        if self.open_retries > 0 && seen.0 != MemberState::Succeeded {
            let earlier = self.results.get(&index);
            if earlier.is_none_or(|(state, _)| *state != MemberState::Succeeded) {
                return Ok(());
            }
        }
        if let Some(earlier) = self.results.get(&index) {
            return require(*earlier == seen, ONE_RESULT, || {
                format!("member {index} of {name} had the result {earlier:?}, and is now {seen:?}")
            });
        }
        if is_result(seen.0) {
            self.results.insert(index, seen);
        }
        Ok(())
    }

    /// Forgets the results that a request to retry may have changed.
    pub(super) fn reopen(&mut self) {
        self.results
            .retain(|_, (state, _)| *state == MemberState::Succeeded);
        self.is_finished = false;
        self.is_cancelled = false;
    }

    /// Checks the stored state of all members.
    pub(super) fn check_members(
        &mut self,
        cx: &mut Context<'_>,
        queue: &Queue,
        summary: &Summary,
        attempts: &mut Attempts,
    ) -> Verdict {
        let mut counts = Counts::default();
        for index in self.work.submission.indices().iter_from(0) {
            let Some(member) = queue.member(summary.id, index) else {
                let found = format!("submission {} has no member {index}", summary.id);
                return Err((ONE_RESULT, found));
            };
            *match member.state {
                MemberState::Waiting => &mut counts.waiting,
                MemberState::Running => &mut counts.running,
                MemberState::Succeeded => &mut counts.succeeded,
                MemberState::Failed => &mut counts.failed,
                MemberState::Cancelled => &mut counts.cancelled,
            } += 1;
            if member.state == MemberState::Running && member.started.is_some() {
                attempts.on_known_to_run((summary.id, index, member.attempts));
            }
            self.on_state(index, (member.state, member.attempts))?;
            self.check_member(cx, summary, &member, attempts)?;
        }
        require(counts == summary.counts, ONE_RESULT, || {
            format!(
                "its members are {counts:?}, but a submission says {:?}",
                summary.counts
            )
        })?;
        self.is_finished = counts.is_finished() && self.open_retries == 0;
        Ok(())
    }

    fn check_member(
        &self,
        cx: &Context<'_>,
        summary: &Summary,
        member: &MemberStatus,
        attempts: &Attempts,
    ) -> Verdict {
        let real = || attempts.of_member(summary.id, member.index);
        let retries = self.work.submission.retries;
        let who = || format!("member {} of submission {}", member.index, summary.id);
        let is_true = match member.state {
            MemberState::Succeeded => real().any(|attempt| attempt.has_succeeded),
            MemberState::Failed => member.failures == retries + 1,
            MemberState::Cancelled => self.has_cancel,
            MemberState::Waiting | MemberState::Running => member.failures <= retries,
        };
        require(is_true, "queue.results-are-true", || {
            format!("{} has {retries} retries, and is {member:?}", who())
        })?;
        if !cx.is_calm() {
            return Ok(());
        }
        let failures = real().filter(|attempt| attempt.has_failed).count();
        require(
            member.failures as usize <= failures,
            "queue.preemption-uses-no-retry",
            || format!("{} has failed {failures} times, but is {member:?}", who()),
        )?;
        // An attempt that is stopped while it exits may be repeated.
        let mut rest = real().skip_while(|one| {
            !one.has_succeeded || one.has_failed || one.is_killed || one.is_preempted
        });
        let is_once =
            rest.nth(1).is_none() || self.work.submission.template.needs.accepts_revocable;
        require(is_once, ONE_RESULT, || {
            format!("{} runs again after its success", who())
        })
    }
}

/// Checks how the queue has classified the end of an attempt. This holds under faults too.
pub(super) fn check_ending(cx: &mut Context<'_>, how: Ending, is_preempted: bool) -> Verdict {
    cx.probe(match how {
        Ending::Succeeded => "queue.succeeded",
        Ending::Failed => "queue.failed",
        Ending::TimedOut => "queue.timed-out",
        Ending::Killed => "queue.killed",
        Ending::Lost => "queue.lost",
        Ending::Cancelled => "queue.cancelled",
        Ending::Preempted => "queue.preempted",
        Ending::Evicted => "queue.evicted",
        Ending::NotStarted => "queue.not-started",
    });
    require(
        how != Ending::Killed || !is_preempted,
        "queue.preemption-uses-no-retry",
        || "an attempt was preempted or drained, but the queue counts it as killed".into(),
    )
}
