//! Counts the agents that reach a follower but not the leader.
//!
//! An agent without a leader sends its registration to each master in turn, and followers redirect
//! it. So an agent that a follower redirects repeatedly does not reach the leader.

use crate::registry::Registry;
use alloc::collections::BTreeMap;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::message::agent::{AgentRun, ToMaster};
use tepui_core::time::Time;

/// How often an agent must have been redirected to count as stranded. One redirect is normal, and
/// two happen when a new leader is slow to register a large cluster.
const REDIRECTS_MIN: u32 = 3;

/// An agent counts as stranded only if at least this much time lies between its first and its last
/// redirect. The number of redirects alone is not enough, because an agent whose connections are
/// refused tries all masters several times a second.
const STRANDED_AFTER: Duration = Duration::from_secs(10);

/// The maximum number of agents whose registration attempts a master tracks. Further agents are
/// left out of the count of stranded agents.
const AGENTS_MAX: usize = 1 << 17;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Identity {
    Id(AgentId),
    /// An agent that has no id yet, identified by the nonce in its registration.
    Nonce(u64),
    /// An agent identified by the host in its certificate, and whether the agent is admitted. The
    /// host is used because a compromised host can invent any number of agent ids and nonces.
    Host(u64, bool),
}

/// The attempts to register that an agent has sent to this master since the agent's last start.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Attempts {
    run: AgentRun,
    count: u32,
    first: Time,
    last: Time,
}

impl Attempts {
    fn is_stranded(&self) -> bool {
        self.count >= REDIRECTS_MIN && self.last.since(self.first) >= STRANDED_AFTER
    }
}

/// How many agents are stranded (they reach this follower but not the leader), and how many are
/// not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Census {
    /// Agents that reach this master and not the leader.
    pub(super) stranded: u32,
    /// The number of admitted agents that are not stranded. The leader reaches at most this many.
    pub(super) others: u32,
    /// When a stranded agent was last redirected.
    pub(super) latest: Time,
}

/// The agents that have recently sent their registration to this master.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Registrations(BTreeMap<Identity, Attempts>);

impl Registrations {
    pub(super) fn agents(&self) -> usize {
        self.0.len()
    }

    /// How many agents have sent more than one registration.
    pub(super) fn repeated(&self) -> usize {
        self.0.values().filter(|agent| agent.count > 1).count()
    }

    /// Records a message if it is a registration. Returns whether it was recorded.
    pub(super) fn record(&mut self, now: Time, message: &ToMaster, registry: &Registry) -> bool {
        let work_dir = match message {
            ToMaster::Register { work_dir, .. } => work_dir.as_ref(),
            ToMaster::Reregister(report) => report.work_dir.as_ref(),
            _ => None,
        };
        // A refused clone does reach the leader, and any other leader would refuse it too. Its
        // endless attempts must not postpone marking dead agents unreachable.
        if work_dir.is_some_and(|own| own.is_duplicate) {
            return false;
        }
        let (identity, run) = match message {
            ToMaster::Register {
                run, nonce, info, ..
            } => match info.host {
                Some(host) => (Identity::Host(host, false), *run),
                None => (Identity::Nonce(*nonce), *run),
            },
            // Every master refuses an agent of another cluster, so no other leader would help it.
            ToMaster::Reregister(report) if ![0, registry.cluster()].contains(&report.cluster) => {
                return false;
            }
            ToMaster::Reregister(report) => match (&report.info.id, report.info.host) {
                (Some(id), None) => (Identity::Id(id.clone()), report.run),
                (Some(id), Some(host)) => {
                    let is_admitted = registry.admitted().contains_key(id);
                    (Identity::Host(host, is_admitted), report.run)
                }
                (None, _) => return false,
            },
            _ => return false,
        };
        if self.0.len() >= AGENTS_MAX && !self.0.contains_key(&identity) {
            return false;
        }
        let fresh = Attempts {
            run,
            count: 0,
            first: now,
            last: now,
        };
        let attempts = self.0.entry(identity).or_insert(fresh);
        // Reset the count for a restarted agent: it searches for the leader again even if it can
        // reach the leader.
        if attempts.run != run {
            *attempts = fresh;
        }
        attempts.count = attempts.count.saturating_add(1);
        attempts.last = now;
        true
    }

    /// Removes the agents that have not sent a registration within the last `kept`.
    pub(super) fn forget(&mut self, now: Time, kept: Duration) {
        self.0.retain(|_, agent| now.since(agent.last) < kept);
    }

    /// Counts the stranded agents. Call this only on a follower: it assumes that every recorded
    /// registration was answered with a redirect.
    pub(super) fn count(&self, registry: &Registry) -> Census {
        let admitted = registry.admitted();
        let mut census = Census {
            others: u32::try_from(admitted.len()).unwrap_or(u32::MAX),
            ..Census::default()
        };
        for (identity, agent) in self.0.iter().filter(|(_, agent)| agent.is_stranded()) {
            census.stranded += 1;
            census.latest = census.latest.max(agent.last);
            let is_admitted = match identity {
                Identity::Id(id) => admitted.contains_key(id),
                Identity::Nonce(_) => false,
                Identity::Host(_, is_admitted) => *is_admitted,
            };
            if is_admitted {
                census.others = census.others.saturating_sub(1);
            }
        }
        census
    }
}
