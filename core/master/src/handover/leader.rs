//! How the leader answers followers that report stranded agents: agents that reach the follower but
//! not the leader.

use super::stranded::Registrations;
use super::{ATTEMPT, COUNT_EVERY, TRIAL_SHARE};
use crate::effect::Effect;
use crate::log::{Demotion, Message};
use crate::node::MasterNode;
use crate::notice::Notice;
use crate::out::Out;
use crate::state::MasterState;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::message::agent;
use tepui_core::time::Time;

/// After a follower's warning about stranded agents, the leader marks no agent unreachable for this
/// long. An agent that is still stranded is redirected again within this time.
const POSTPONED_BY: Duration = ATTEMPT.saturating_mul(2);

/// The longest time for which repeated warnings postpone marking agents unreachable. If no follower
/// has taken over by then, evidently none can.
const POSTPONED_MAX: Duration = Duration::from_secs(60);

/// How soon a follower takes over the leadership, if it does so at all, after the leader has
/// answered its request for a hand-over.
const TAKES_OVER_WITHIN: Duration = Duration::from_millis(100);

/// What the leader stores about its followers' warnings and requests, which report stranded agents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Warned {
    /// When the last warning about stranded agents arrived from a follower.
    at: Option<Time>,
    /// The agents that sent their registration to this leader while the leader was receiving
    /// warnings from its followers.
    registrations: Registrations,
    /// The first and the last time at which the current series of warnings caused the leader to
    /// postpone marking agents as unreachable.
    postponed: Option<(Time, Time)>,
    /// The last request for a hand-over that this leader answered: its sender, its number of
    /// stranded agents, and when it arrived.
    answered: Option<(MasterId, u32, Time)>,
}

impl MasterNode {
    /// Call this for each message from an agent. It records the agent's registration only if a
    /// follower has recently warned that it redirected agents to this master, which happens only on
    /// the leader.
    pub(crate) fn on_registration(&mut self, now: Time, message: &agent::ToMaster) {
        let warned = &mut self.handover.warned;
        if warned.at.is_some_and(|at| now.since(at) < POSTPONED_BY) {
            warned.registrations.record(now, message, &self.registry);
        }
    }

    /// Handles a follower's warning that it has recently redirected `redirected` agents to this
    /// leader.
    pub(super) fn on_warning(&mut self, now: Time, redirected: u32) {
        let kept = 2 * self.round();
        let MasterState::Leading(serving) = &mut self.state else {
            return;
        };
        let warned = &mut self.handover.warned;
        warned.at = Some(now);
        warned.registrations.forget(now, kept);
        // Postpone nothing if only a small share of the agents was redirected. No follower would
        // take over the leadership for so few agents, not even as a trial.
        if (redirected as usize).saturating_mul(TRIAL_SHARE) < serving.leading.agents_answering() {
            return;
        }
        let series = warned
            .postponed
            .filter(|(_, last)| now.since(*last) < POSTPONED_MAX);
        let first = series.map_or(now, |(first, _)| first);
        warned.postponed = Some((first, now));
        // Postpone marking agents unreachable. With short ping timeouts, they would otherwise be
        // marked before the handover.
        let until = (now + POSTPONED_BY).min(first + POSTPONED_MAX);
        serving.leading.postpone_unreachable(until);
    }

    /// Handles a follower's request to take over the leadership. The low 32 bits of `attempt` are
    /// the follower's count of stranded agents, which reach the follower but not this leader.
    pub(super) fn on_request(&mut self, from: MasterId, attempt: u64, out: &mut Out<'_>) {
        let stranded = attempt as u32;
        let warned = &mut self.handover.warned;
        // Ignore the request if at least half as many agents keep repeating their registration at
        // this leader. Agents that this leader refuses, or is too busy to answer, are also
        // redirected repeatedly, but another leader would not help them. A follower does not take
        // over unless its request is answered.
        if 2 * warned.registrations.repeated() >= stranded as usize {
            return;
        }
        // Answer only one follower at a time: two followers that take over together would cause two
        // elections.
        let now = out.now.mono;
        let answered = warned.answered;
        if answered.is_some_and(|(_, _, at)| now.since(at) < TAKES_OVER_WITHIN) {
            return;
        }
        warned.answered = Some((from, stranded, now));
        let leading = self.leading();
        let message = Message::PreVoteReply {
            attempt,
            granted: leading.is_some_and(|leading| leading.agents_answering() < stranded as usize),
            leader: Some(self.log.me()),
            highest: self.log.promised(),
            begin: self.log.begin(),
            learned_through: self.log.learned_through(),
        };
        out.fx.push(Effect::ToMaster { to: from, message });
    }

    /// Reports the reason if the leadership has ended by a hand-over.
    pub(crate) fn explain_demotion(&mut self, why: Demotion, out: &mut Out<'_>) {
        let warned = core::mem::take(&mut self.handover.warned);
        if let Demotion::Superseded { by } = why
            && let Some((to, stranded, at)) = warned.answered
            && to == by.proposer
            && out.now.mono.since(at) <= COUNT_EVERY
        {
            out.notice(Notice::HandedOver { to, stranded });
        }
    }
}
