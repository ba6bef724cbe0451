//! Pings agents, and marks them unreachable or removes them if they stop answering, do not return
//! after an election, or unregister.

use super::super::effect::Effect;
use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::pending::Pending;
use crate::registry::Operation;
use core::time::Duration;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::ToAgent;
use tepui_core::time::Time;

/// The maximum number of unresponsive agents that are marked unreachable in one tick. The rest
/// follow in the next ticks.
const UNREACHABLE_PER_TICK_MAX: usize = 1_024;

impl Leading {
    /// How many agents have registered with this leader, and are not marked unreachable.
    pub(crate) fn agents_registered(&self) -> usize {
        self.agents.len()
    }

    /// How many agents are connected, and have missed no ping since their last answer.
    pub(crate) fn agents_answering(&self) -> usize {
        let agents = self.agents.iter();
        agents.filter(|(_, agent)| agent.is_answering()).count()
    }

    /// Marks no agent unreachable before `until`.
    pub(crate) fn postpone_unreachable(&mut self, until: Time) {
        self.removal_permit_at = self.removal_permit_at.max(until);
    }

    pub(super) fn send_ping(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        self.agents.on_pinged(index);
        if let Some(peer) = self.agents[index].peer {
            let message = ToAgent::Ping { registered: true };
            out.send_to_agent(peer, message);
        }
        let at = out.now.mono + self.config.agent_ping_timeout;
        self.timers.set(Timer::Ping(index), at);
    }

    pub(super) fn on_pong(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        if self.agents.confirm(index) {
            self.operator.check_later(&self.agents[index].id);
            self.answer_late(index, out);
        }
        if self.agents[index].ping.missed > 0 {
            out.notice(Notice::AgentSilent {
                agent_id: self.agents[index].id.clone(),
                is_silent: false,
            });
        }
        if self.agents.cancel_removal(index) {
            out.probe(Probe::RemovalCancelled);
        }
        if self.duplicates.on_pong(&self.agents[index].id) {
            self.send_ping(index, out);
        }
    }

    pub(in super::super) fn on_ping_due(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        let ping = self.agents.count_missed(index);
        if ping.missed > 0 && ping.silent_since.is_none() {
            self.agents.on_silent(index, out.now.wall);
            out.notice(Notice::AgentSilent {
                agent_id: self.agents[index].id.clone(),
                is_silent: true,
            });
        }
        let has_timed_out = ping.missed >= self.config.max_agent_ping_timeouts;
        if has_timed_out && ping.removal.is_none() {
            self.agents.queue_removal(index);
            self.on_removal_permit(out);
        }
        let is_leaving = self.agents.is_leaving(&self.agents[index].id);
        if is_leaving || self.is_set_aside(index) {
            // Retry this agent's removal or drain at the end of this input, in case the registrar
            // rejected an earlier attempt.
            self.operator.check_later(&self.agents[index].id);
        }
        self.limit_waiting(index, out);
        self.send_ping(index, out);
        self.ask_about_unlisted_mounts(index, out);
    }

    /// Marks the queued agents as unreachable, as fast as the rate limit allows.
    pub(in super::super) fn on_removal_permit(&mut self, out: &mut Out<'_>) {
        self.check_mass_failure(out.now);
        if self.given_up.0 != out.now.mono {
            self.given_up = (out.now.mono, 0);
        }
        while self.given_up.1 < UNREACHABLE_PER_TICK_MAX {
            if self.agents.removals() == 0 || self.removal_permit_at > out.now.mono {
                break;
            }
            self.given_up.1 += 1;
            let Some(agent_id) = self.agents.next_removal() else {
                continue;
            };
            if self.agents.pending.contains(&agent_id) {
                // Another operation for this agent is being stored. If the agent stays
                // unresponsive, it is queued again.
                continue;
            }
            if let Some(limit) = self.config.agent_removal_rate_limit {
                self.removal_permit_at = out.now.mono + limit.interval();
            }
            let at = out.now.wall;
            let operation = Operation::MarkUnreachable { agent_id, at };
            self.store(Pending::MarkUnreachable { held: None }, operation, out);
        }
        if self.agents.removals() == 0 {
            self.timers.cancel(&Timer::Removal);
            self.end_mass_failure(out.now.mono);
        } else {
            // Continue in the next tick, not in this one, because `UNREACHABLE_PER_TICK_MAX` limits
            // the work of each tick.
            let next_tick = out.now.mono + Duration::from_nanos(1);
            let at = self.removal_permit_at.max(next_tick);
            self.timers.set(Timer::Removal, at);
        }
    }

    /// Handles agents of the registry that did not return in time after the election (MESOS-6445).
    pub(in super::super) fn on_reregister_timeout(&mut self, out: &mut Out<'_>) {
        let missing = self.agents.recovered().len();
        let known = missing + self.agents.len();
        let limit = usize::from(self.config.recovery_agent_removal_limit_percent);
        if missing * 100 > limit * known {
            let full_time = self.reregister_deadline();
            if out.now.mono < full_time {
                // Only the shorter `agent_failover_timeout` has passed. Keep waiting: the limit on
                // the share of missing agents applies only after the full
                // `agent_reregister_timeout`.
                return self.timers.set(Timer::Reregister, full_time);
            }
            let why = alloc::format!(
                "{missing} of {known} agents did not return after the election, which is more \
                 than {limit} %: an operator must investigate"
            );
            // Set the timer again, so that the check is repeated if this master remains the leader
            // despite the request to step down.
            let at = out.now.mono + self.config.agent_reregister_timeout;
            self.timers.set(Timer::Reregister, at);
            return out.fx.push(Effect::StepDown { why });
        }
        self.agents.queue_missing();
        self.on_removal_permit(out);
    }

    pub(in super::super) fn on_agent_disconnected(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        self.agents.on_silent(index, out.now.wall);
        self.agents.disconnect(index);
        let agent_id = self.agents[index].id.clone();
        self.allocation.set_agent_active(index, false);
        self.rescind_agent(index, out);
        self.withdraw_inverse(index, true, out);
        out.notice(Notice::AgentDisconnected { agent_id });
    }

    /// Handles an agent that unregisters permanently. The agent sends this message only once, so
    /// the request is remembered while another operation for the agent is being stored.
    pub(super) fn on_unregister(&mut self, agent_id: &AgentId, out: &mut Out<'_>) {
        self.agents.set_leaving(agent_id, true);
        self.remove_leaving(agent_id, out);
    }

    /// Removes an agent that has unregistered, once no other registry operation for it is being
    /// stored.
    pub(in super::super) fn remove_leaving(&mut self, id: &AgentId, out: &mut Out<'_>) {
        if !self.agents.is_leaving(id) || self.agents.pending.contains(id) {
            return;
        }
        if !self.agents.is_of_the_cluster(id) {
            self.agents.set_leaving(id, false);
            return;
        }
        let agent_id = id.clone();
        self.store(Pending::Remove, Operation::RemoveAgent { agent_id }, out);
    }

    /// Cancels the timer for missing agents if none is missing any more.
    pub(super) fn retire_reregister_timer(&mut self) {
        if self.agents.recovered().is_empty() {
            self.timers.cancel(&Timer::Reregister);
        }
    }
}
