//! Keeps a submission off the agents on which its members fail at once.
//!
//! An agent that lacks a mount or a user frees its capacity immediately, so it would get nearly all
//! members and all their retries. But the command itself may be what is broken. So an agent is only
//! avoided for some time, and only if other agents could run the members. Nothing here is stored.

use super::pass::claim_name;
use super::{MemberKey, Queue, between};
use crate::SubmissionId;
use alloc::collections::BTreeMap;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::ClaimState;
use tepui_core::time::{Time, doubled};
use tepui_workload::Pool;

/// A failure counts against its agent if it comes this soon after the launch.
const QUICK: Duration = Duration::from_secs(60);
/// For how long a member's next attempt waits for another agent.
const RETRY_ELSEWHERE: Duration = Duration::from_secs(600);
/// After this many quick failures in a row, an agent gets no member of the submission for a while.
const STREAK_MAX: u32 = 5;
const PAUSE_FIRST: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// If members fail on more agents than this, the agents are not the cause, and the counts restart.
const AGENTS_MAX: usize = 100;

/// Agents, each with the time until which it is avoided.
pub(super) type Avoided = BTreeMap<AgentId, Time>;

/// The quick failures on one agent since its last success.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Streak {
    failures: u32,
    pauses: u32,
    paused_until: Time,
}

/// Where the members of one submission have failed quickly.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Suspects {
    streaks: BTreeMap<AgentId, Streak>,
    /// The members that wait for a retry, each with the agent to avoid, and until when.
    retries: BTreeMap<u32, (AgentId, Time)>,
    /// The agents that the next member must not use. See [`Queue::choose_avoided`].
    pub(super) avoided: Avoided,
    /// The agents that the next member may use only because too few others were known.
    tolerated: Avoided,
}

impl Suspects {
    /// Whether the members differ in the agents that they avoid.
    pub(super) fn has_retries(&self) -> bool {
        !self.retries.is_empty()
    }

    pub(super) fn on_launch(&mut self, index: u32) {
        self.retries.remove(&index);
        self.tolerated.clear();
    }

    pub(super) fn on_success(&mut self, agent_id: &AgentId) {
        self.streaks.remove(agent_id);
    }

    fn on_quick_failure(&mut self, agent_id: &AgentId, now: Time) {
        if self.streaks.len() >= AGENTS_MAX && !self.streaks.contains_key(agent_id) {
            self.streaks.clear();
        }
        let streak = self.streaks.entry(agent_id.clone()).or_default();
        streak.failures = streak.failures.saturating_add(1);
        // Members that were launched before a pause do not extend it.
        if streak.failures >= STREAK_MAX && streak.paused_until <= now {
            streak.paused_until = now + doubled(PAUSE_FIRST, streak.pauses, PAUSE_MAX);
            streak.pauses = streak.pauses.saturating_add(1);
        }
    }

    fn paused(&self, now: Time) -> Avoided {
        let streaks = self.streaks.iter();
        streaks
            .filter(|(_, streak)| streak.paused_until > now)
            .map(|(agent_id, streak)| (agent_id.clone(), streak.paused_until))
            .collect()
    }
}

impl Queue {
    /// Records that a task on this agent has made a running member's attempt fail.
    pub(super) fn suspect(&mut self, key: MemberKey, agent_id: &AgentId) {
        let entry = self.table.get_mut(&key.id).expect("the member runs");
        let member = &entry.members[&key.index];
        if between(member.launched, self.now.wall) > QUICK {
            return;
        }
        if member.failures < entry.submission().retries {
            let avoided = (agent_id.clone(), self.now.mono + RETRY_ELSEWHERE);
            entry.suspects.retries.insert(key.index, avoided);
        }
        entry.suspects.on_quick_failure(agent_id, self.now.mono);
    }

    /// Decides which agents the next member of a submission avoids. Its class must be compiled.
    pub(super) fn choose_avoided(&mut self, id: SubmissionId, pool: &Pool) {
        use ClaimState::{Holding, Preempting, Ready};
        let now = self.now.mono;
        let entry = &self.table[&id];
        let mut paused = entry.suspects.paused(now);
        let mut all = paused.clone();
        if let Some(index) = entry.again.first()
            && let Some((agent_id, until)) = entry.suspects.retries.get(index)
            && *until > now
        {
            all.entry(agent_id.clone()).or_insert(*until);
        }
        let mut tolerated = all.clone();
        let state = pool.claim_status(&claim_name(id)).map(|own| own.state);
        if matches!(state, Some(Holding | Preempting | Ready)) {
            // The offer of the held capacity may show further agents. Refusing it for their sake
            // would waste the hold and its victims. Only a new failure is a reason for that.
            let is_new = |agent_id: &AgentId, until: &mut Time| {
                entry.suspects.tolerated.get(agent_id) != Some(&*until)
            };
            all.retain(is_new);
            paused.retain(|agent_id, _| all.contains_key(agent_id));
        }
        let need = self.need(id).expect("the class is compiled");
        let leaves_enough = |avoided: &Avoided| {
            avoided.is_empty() || need.avoiding(avoided).fits_alone(&self.cluster)
        };
        let chosen = [all, paused].into_iter().find(leaves_enough);
        let avoided = chosen.unwrap_or_default();
        tolerated.retain(|agent_id, _| !avoided.contains_key(agent_id));
        if let Some(until) = avoided.values().min() {
            self.plan.review_at(*until);
        }
        let entry = self.table.get_mut(&id).expect("the submission waits");
        entry.suspects.avoided = avoided;
        entry.suspects.tolerated = tolerated;
    }
}
