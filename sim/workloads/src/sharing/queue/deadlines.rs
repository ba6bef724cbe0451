//! Checks that cancelled members and broken gangs are stopped in time, also under faults. A wait
//! counts only while the leader is subscribed and has stored its writes, and the attempt's agents
//! are usable.

use super::attempts::AttemptKey;
use super::{Context, LOOK_EVERY, Submitters};
use crate::sharing::{Verdict, require};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_queue::{MemberState, Queue};

/// The time for the leader to send the kill of a cancelled member.
const KILLED_WITHIN: Duration = Duration::from_secs(5);
/// The time for the processes to end. A status or a kill may have to be repeated.
const STOPPED_WITHIN: Duration = Duration::from_secs(30);

/// How long each attempt that must stop has continued to run under the leader of `term`.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    term: Option<u64>,
    waited: BTreeMap<AttemptKey, Duration>,
}

impl Submitters {
    /// Checks that no kill is overdue. Call this every [`LOOK_EVERY`].
    pub(super) fn check_deadlines(&mut self, cx: &mut Context<'_>, queue: &Queue) -> Verdict {
        let is_new_term = std::mem::replace(&mut self.deadlines.term, cx.term()) != cx.term();
        if is_new_term || !cx.is_subscribed() {
            self.deadlines.waited.clear();
            return Ok(());
        }
        if !cx.is_stored() {
            return Ok(());
        }
        let earlier = std::mem::take(&mut self.deadlines.waited);
        for (key, attempt) in self.attempts.with_processes() {
            let (id, index, number) = key;
            let Some((summary, member)) = queue.summary(id).zip(queue.member(id, index)) else {
                continue;
            };
            let is_cancelled = self.submitted[&summary.submission.name].is_cancelled;
            let is_broken = attempt.ended_at.is_some();
            // A lost attempt is not stopped.
            let is_current = member.state == MemberState::Running && member.attempts == number;
            if !is_current || !(is_cancelled || is_broken) || !attempt.has_usable_agents(cx) {
                continue;
            }
            cx.probe("queue.stop-due");
            let waited = earlier
                .get(&key)
                .map_or(Duration::ZERO, |time| *time + LOOK_EVERY);
            let limit = if is_cancelled && !attempt.is_killed {
                KILLED_WITHIN
            } else {
                STOPPED_WITHIN
            };
            require(waited <= limit, "queue.members-stop-in-time", || {
                format!("member {index} of submission {id} has had to stop for {waited:?}")
            })?;
            self.deadlines.waited.insert(key, waited);
        }
        Ok(())
    }
}
