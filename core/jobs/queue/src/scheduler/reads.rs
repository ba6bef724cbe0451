//! Read-only queries of the queue's state.

use super::Queue;
use super::entry::{Entry, Phase};
use super::line::Class;
use super::pass::claim_name;
use super::requests::USER_BYTES;
use crate::{
    Config, First, Indices, MemberState, MemberStatus, Metrics, SubmissionId, Summary, TaskKey,
    UserStatus, Wait,
};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::model::ClaimState;
use tepui_core::time::Wall;
use tepui_core::words::counted;
use tepui_workload::{Demand, Pool};

/// How many agents are examined to explain why the first submission waits.
const EXPLAINED_AGENTS_MAX: usize = 200;

impl Queue {
    /// The settings of this instance.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// All submissions, in the order of their ids.
    pub fn summaries(&self) -> impl DoubleEndedIterator<Item = Summary> {
        self.table.values().map(|entry| self.summary_of(entry))
    }

    /// The submission with this id, if it is kept.
    #[must_use]
    pub fn summary(&self, id: SubmissionId) -> Option<Summary> {
        Some(self.summary_of(self.table.get(&id)?))
    }

    fn summary_of(&self, entry: &Entry) -> Summary {
        let class = self.line.class(entry.id);
        let counts = entry.counts();
        Summary {
            id: entry.id,
            submission: Arc::clone(&entry.accepted.submission),
            submitted: entry.accepted.at,
            started: entry.progress.started,
            finished: entry.progress.finished,
            counts,
            is_cancelled: entry.progress.is_cancelled,
            never_fits: counts.waiting > 0 && class.is_some_and(Class::never_fits),
        }
    }

    /// One member of a submission.
    #[must_use]
    pub fn member(&self, id: SubmissionId, index: u32) -> Option<MemberStatus> {
        let entry = self.table.get(&id)?;
        entry.indices.contains(index).then(|| entry.status(index))
    }

    /// The members of a submission whose indices are not below `from`, in ascending order.
    pub fn members(&self, id: SubmissionId, from: u32) -> impl Iterator<Item = MemberStatus> {
        self.table.get(&id).into_iter().flat_map(move |entry| {
            let indices = entry.indices.iter_from(from);
            indices.map(|index| entry.status(index))
        })
    }

    /// The indices of a submission's members in one state. This takes time in proportion to the
    /// members that have started, and have not succeeded.
    #[must_use]
    pub fn indices(&self, id: SubmissionId, state: MemberState) -> Indices {
        let entry = self.table.get(&id);
        entry.map(|entry| entry.in_state(state)).unwrap_or_default()
    }

    /// The submissions that wait for capacity and can fit, in the order in which they become first.
    #[must_use]
    pub fn order(&self) -> Vec<SubmissionId> {
        let mut ids = self.line.order(&self.config, &self.users);
        if let Some(head) = &self.plan.head {
            ids.sort_by_key(|id| *id != head.id);
        }
        ids
    }

    /// The submission that starts next, with the start that backfilling respects.
    #[must_use]
    pub fn first(&self) -> Option<First> {
        Some(First {
            id: self.plan.head.as_ref()?.id,
            start: self.reservation().map(|reservation| reservation.start),
        })
    }

    /// Why the waiting members of a submission do not start. `None` if it has none.
    #[must_use]
    pub fn why(&self, id: SubmissionId, pool: &Pool) -> Option<Wait> {
        let entry = self.table.get(&id)?;
        let class = self.line.class(id)?;
        let counts = entry.counts();
        if counts.waiting == 0 {
            return None;
        }
        if self.is_held(entry) {
            return Some(Wait::Held(id));
        }
        if !self.is_subscribed {
            return Some(Wait::Master);
        }
        let secrets = entry.submission().template.spec.secrets.names();
        if let Some(why) = self.secrets.why_waiting(secrets) {
            return Some(Wait::Secret(why));
        }
        if let Err(why) = self.volumes.locate(&entry.submission().volume_names()) {
            return Some(Wait::Volume(why.to_string()));
        }
        if let Some(why) = self.why_refused(id) {
            return Some(Wait::Volume(why.into()));
        }
        if entry.startable() == 0 {
            return Some(Wait::RunningMax(counts.running));
        }
        if let Some((what, max)) = self.reached_limit() {
            let what = what.into();
            return Some(Wait::Full { what, max });
        }
        if self.is_user_full(&entry.submission().owner) {
            let what = USER_BYTES.into();
            let max = self.config.bytes_per_user_max();
            return Some(Wait::Full { what, max });
        }
        if let Some(verdict) = &class.verdict {
            let why = verdict.state.to_string();
            return Some(if let Some(agent_id) = &class.pinned {
                let agent = pool.agent(agent_id);
                let host = agent.map_or(agent_id.as_str(), |agent| &agent.hostname);
                Wait::Volume(format!(
                    "it can run only on {host}, which has its named volumes, and it {why}"
                ))
            } else if class.never_fits() {
                Wait::NeverFits(why)
            } else if class.needs.accepts_revocable {
                Wait::Idle
            } else {
                Wait::Blocked(why)
            });
        }
        Some(match &self.plan.head {
            Some(head) if head.id == id => Wait::First {
                start: self.expected_start(),
                offers: self.explain(id, pool).unwrap_or_default(),
            },
            Some(head) => Wait::Behind { first: head.id },
            None => Wait::Offers,
        })
    }

    /// The promised start of the first submission, if it is still ahead. Otherwise the submission
    /// should already have started, so its delay is not one that the queue can predict.
    fn expected_start(&self) -> Option<Wall> {
        let start = self.reservation()?.start;
        (start > self.now.wall).then_some(start)
    }

    /// What the offers lack for the first submission, and what the master does about its claim.
    fn explain(&self, id: SubmissionId, pool: &Pool) -> Option<String> {
        let name = claim_name(id);
        if pool.claim_status(&name).map(|status| status.state) == Some(ClaimState::OverQuota) {
            // The quota cuts the offers short, so they say nothing about the agents.
            return pool.explain_claim(&name);
        }
        let avoided = self.table[&id].suspects.avoided.len();
        if avoided > 0 {
            let agents = counted(&avoided, "agent");
            return Some(format!(
                "It avoids {agents} on which its members have just failed."
            ));
        }
        let class = self.line.class(id)?;
        let demand = Demand::new(&class.needs, class.hosts);
        let census = class.census.as_ref()?;
        let most = EXPLAINED_AGENTS_MAX;
        let explanation = pool.explain(self.now, &demand, census, &class.waiting, most);
        Some(match pool.explain_claim(&name) {
            Some(claim) => format!("{} {claim}", explanation.sentence),
            None => explanation.sentence,
        })
    }

    /// The usage of all users at `now`, in the order of their names.
    #[must_use]
    pub fn users(&self, now: Wall) -> Vec<UserStatus> {
        self.users.statuses(now)
    }

    /// Returns the metrics, in constant time.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        Metrics {
            submissions: self.line.len(),
            running: self.cluster.runs().len() as u64,
            ..self.metrics
        }
    }
}

impl Entry {
    fn status(&self, index: u32) -> MemberStatus {
        let state = self.state_of(index);
        let mut status = MemberStatus {
            index,
            state,
            attempts: 0,
            failures: 0,
            task_ids: Vec::new(),
            hostnames: Vec::new(),
            launched: None,
            started: None,
            end: None,
            is_evictable: false,
        };
        if let Some(member) = self.members.get(&index) {
            status.attempts = member.attempts;
            let is_retried = member.phase == Phase::Failed && state != MemberState::Failed;
            status.failures = if is_retried { 0 } else { member.failures };
            status.hostnames.clone_from(&member.hostnames);
            status.launched = Some(member.launched);
            status.started = member.started;
            status.end.clone_from(&member.end);
            status.is_evictable = state == MemberState::Running && member.evictable_up_to.is_some();
        } else if state == MemberState::Succeeded {
            status.attempts = 1;
        } else {
            return status;
        }
        let submission = self.submission();
        for rank in 0..submission.hosts {
            let key = TaskKey {
                id: self.id,
                index,
                attempt: status.attempts,
                rank,
            };
            status.task_ids.push(key.task_id(&submission.name));
        }
        status
    }

    fn in_state(&self, state: MemberState) -> Indices {
        match (state, self.progress.is_cancelled) {
            (MemberState::Succeeded, _) => self.succeeded(),
            (MemberState::Running, _) => Indices::of(&self.running),
            (MemberState::Failed, _) => Indices::of(&self.failed),
            (MemberState::Waiting, false) | (MemberState::Cancelled, true) => {
                let mut indices = Indices::of(&self.again);
                for (first, last) in self.indices.ranges_from(self.progress.next) {
                    indices.push(first, last);
                }
                indices
            }
            (MemberState::Waiting, true) | (MemberState::Cancelled, false) => Indices::default(),
        }
    }

    fn succeeded(&self) -> Indices {
        let mut indices = Indices::default();
        let Some(last_started) = self.progress.next.checked_sub(1) else {
            return indices;
        };
        for (first, last) in self.indices.ranges().iter().copied() {
            let last = last.min(last_started);
            if first > last {
                break;
            }
            let mut from = first;
            for (index, member) in self.members.range(first..=last) {
                if member.phase != Phase::Succeeded {
                    if from < *index {
                        indices.push(from, index - 1);
                    }
                    from = index + 1;
                }
            }
            indices.push(from, last);
        }
        indices
    }
}
