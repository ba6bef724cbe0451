//! Tracks which parts of the cluster have been free of faults, and for how long. Work must succeed
//! only there.

use crate::operator::model::HostRow;
use crate::site::Context;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tepui_core::ids::{AgentId, MasterId};
use tepui_core::model::{AgentMark, DrainState};
use tepui_core_master::leading::{Leading, WaitReason};

/// How long a part of the cluster must have worked before the checks rely on it.
const SETTLES_IN: Duration = Duration::from_secs(3);
/// How long the effects of a random fault can last without being visible here.
const FAULT_LASTS: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(crate) struct Host {
    /// The id under which the host has joined.
    pub identity: u64,
    /// The latest id of its agent.
    pub agent_id: Option<AgentId>,
    pub is_running: bool,
    /// Whether it has started without the disk that has its volumes.
    pub is_unmounted: bool,
    pub has_maintenance: bool,
    pub mark: Option<AgentMark>,
    pub starts: u64,
    /// Since when its agent has not run.
    pub off_since: Option<Duration>,
    /// The last time at which it was not registered and reachable, or was hit by a fault.
    pub unsteady_at: Duration,
    /// The last time at which it was deactivated or drained.
    pub marked_at: Duration,
    /// The last time at which it ran, or the masters had not given it up.
    expected_at: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Weather {
    pub hosts: BTreeMap<String, Host>,
    /// The agents of the direct orders that the masters have not answered yet.
    pub asked: Vec<AgentId>,
    /// A follower that was stopped, with the time in which the leader must know that.
    pub absent_master: Option<(MasterId, Range<Duration>)>,
    pub aimed_faults: u64,
    pub random_faults: u64,
    /// Since when the scheduler's leader has been subscribed continuously.
    pub informed_since: Duration,
    /// The last time at which the masters waited for missing agents, because most were missing.
    pub mass_failure_at: Duration,
    /// The last time at which any agent has started.
    pub agent_started_at: Duration,
    shaken_until: Duration,
    /// The last time at which the masters or the scheduler had no working leader.
    unled_at: Duration,
}

impl Weather {
    /// Returns whether a random fault has begun since the last call.
    pub fn notice_faults(&mut self, cx: &Context<'_>) -> bool {
        let count = cx.faults().saturating_sub(self.aimed_faults);
        if count <= self.random_faults {
            return false;
        }
        self.random_faults = count;
        self.shake(cx.now());
        true
    }

    pub fn shake(&mut self, now: Duration) {
        self.shaken_until = now + FAULT_LASTS;
    }

    pub fn lose_leader(&mut self, until: Duration) {
        self.unled_at = self.unled_at.max(until);
    }

    /// Records that the scheduler has a new leader, or that its leader has subscribed again.
    pub fn on_new_subscriber(&mut self, now: Duration) {
        self.informed_since = now;
        self.lose_leader(now);
    }

    pub fn disturb(&mut self, host: &str, until: Duration) {
        if let Some(host) = self.hosts.get_mut(host) {
            host.unsteady_at = host.unsteady_at.max(until);
            host.expected_at = host.expected_at.max(until);
        }
    }

    /// Returns the hosts whose agents have started since the last call.
    pub fn observe(&mut self, cx: &Context<'_>) -> Vec<String> {
        let now = cx.now();
        let usable = cx.usable_agents();
        let leading = cx.leading();
        if !cx.is_subscribed() || usable.is_empty() {
            self.lose_leader(now);
        }
        if !cx.is_subscribed() {
            self.informed_since = now;
        }
        let wait = leading.and_then(Leading::agent_wait);
        if wait.is_some_and(|wait| wait.reason == WaitReason::MassFailure) {
            self.mass_failure_at = now;
        }
        let mut restarted = Vec::new();
        for (name, host) in &mut self.hosts {
            let node = cx.node(name).expect("the scenario has this agent");
            host.is_running = cx.reserved_on(name).is_some();
            if let Some(id) = cx.agent_id(node) {
                host.agent_id = Some(id.clone());
            }
            let has_restarted = host.starts != cx.starts_of(node);
            if has_restarted {
                host.starts = cx.starts_of(node);
                restarted.push(name.clone());
                self.agent_started_at = now;
            }
            // A host may have run briefly between two looks.
            if host.is_running || has_restarted {
                host.off_since = None;
            } else {
                host.off_since.get_or_insert(now);
            }
            let mut is_steady = false;
            let mut is_expected = true;
            if let Some(((leading, master), id)) =
                leading.zip(cx.leading_master()).zip(host.agent_id.as_ref())
            {
                let state = leading.operator_state();
                host.mark = state.marks.get(id).copied();
                host.has_maintenance = state.machines.keys().any(|one| one.hostname == *name);
                let is_connected = leading.known_agents().any(|one| one == (id, true));
                // After a new disk, the masters count on the previous agent until its timeout.
                let mut admitted = master.registry().admitted().iter();
                let has_twin = admitted.any(|(own, one)| own != id && one.info.hostname == *name);
                is_steady = is_connected
                    && !has_twin
                    && usable.contains_key(id)
                    && !self.asked.contains(id);
                is_expected = host.is_running || master.registry().admitted().contains_key(id);
            }
            if !is_steady || has_restarted || host.is_unmounted || host.has_maintenance {
                host.unsteady_at = host.unsteady_at.max(now);
            }
            if host.mark.is_some() {
                host.marked_at = now;
            }
            if is_expected || has_restarted || host.has_maintenance {
                host.expected_at = host.expected_at.max(now);
            }
        }
        restarted
    }

    /// Whether both leaders have worked, and no random fault has had an effect, from `now` on. That
    /// may be a time in the past.
    pub fn is_calm(&self, now: Duration) -> bool {
        self.shaken_until <= now && self.unled_at + SETTLES_IN <= now
    }

    /// Whether the host's agent works. It may be deactivated.
    pub fn is_steady(&self, host: &str, now: Duration) -> bool {
        self.hosts[host].unsteady_at + SETTLES_IN <= now
    }

    pub fn is_in_service(&self, host: &str, now: Duration) -> bool {
        self.is_steady(host, now) && self.hosts[host].marked_at + SETTLES_IN / 2 <= now
    }

    /// Whether the host is off, and the masters have noticed that.
    pub fn is_lost(&self, host: &str, now: Duration) -> bool {
        self.hosts[host].expected_at + SETTLES_IN / 2 <= now
    }

    pub fn is_certain(&self, host: &str, now: Duration) -> bool {
        self.is_steady(host, now) || self.is_lost(host, now)
    }

    pub fn are_all_steady(&self, now: Duration) -> bool {
        self.hosts.keys().all(|host| self.is_steady(host, now))
    }

    pub fn has_id(&self, host: &str, agent_id: &str) -> bool {
        let own = self.hosts[host].agent_id.as_ref();
        own.is_some_and(|own| own.as_str() == agent_id)
    }

    pub fn host_of(&self, agent_id: &str) -> Option<String> {
        let mut names = self.hosts.keys();
        names.find(|name| self.has_id(name, agent_id)).cloned()
    }

    pub fn rows(&self) -> Vec<HostRow> {
        let row = |(name, host): (&String, &Host)| HostRow {
            name: name.clone(),
            agent_id: host.agent_id.as_ref().map(ToString::to_string),
            is_running: host.is_running,
        };
        self.hosts.iter().map(row).collect()
    }

    /// See [`crate::operator::model::Overview::inactive_agents`].
    pub fn inactive_agents(&self) -> Vec<String> {
        let mut ids = Vec::new();
        for host in self.hosts.values().filter(|host| host.is_running) {
            if let Some((mark, id)) = host.mark.zip(host.agent_id.as_ref())
                && mark
                    .drain
                    .is_none_or(|one| one.state != DrainState::Draining)
                && !self.asked.contains(id)
            {
                ids.push(id.to_string());
            }
        }
        ids
    }
}
