//! Moves the leadership to a master that more agents reach.
//!
//! A leader cannot tell dead agents from agents that only it does not reach. A follower can: it
//! counts the [stranded] agents, and sends their number to all masters. It takes
//! over once the leader and a quorum have answered, if one of these holds:
//!
//! - The leader agrees, because fewer agents answer its pings.
//! - More agents are stranded than the leader can have, by the registry. This needs no missed ping.
//!
//! Either way more agents reach the new leader than the old one, so the leadership does not move
//! back. Agents that reach no master are never counted. Safety does not depend on any of this: a
//! takeover is a campaign with a higher ballot.
//!
//! If fewer agents are stranded, no master knows whether the others reach the follower. For a
//! quarter of the admitted agents or more, the follower takes over on trial. If that strands other
//! agents, the same rules move the leadership on. It comes to rest, because a master does not
//! repeat a failed trial, and agents that are marked unreachable cause none.
//!
//! Counting takes some seconds. Meanwhile the follower warns the [leader], which then postpones
//! marking agents unreachable.

mod leader;
mod stranded;

use super::effect::Effect;
use super::node::MasterNode;
use super::notice::Notice;
use super::out::Out;
use crate::log::{self, Message, Votes};
use core::time::Duration;
use leader::Warned;
use serde::{Deserialize, Serialize};
use stranded::Registrations;
use tepui_core::ids::MasterId;
use tepui_core::message::agent;
use tepui_core::time::{Time, doubled};

/// A request for a hand-over is sent as a pre-vote whose `attempt` number has this bit set, and
/// contains the number of stranded agents in its low bits. A master that does not lead answers it
/// like any other pre-vote.
const REQUEST: u64 = 1 << 63;

/// Marks a pre-vote as a warning about redirected agents. A warning is encoded like a [`REQUEST`],
/// with one more bit set, and its low bits contain the number of all recently redirected agents.
const WARNING: u64 = REQUEST | 1 << 62;

/// After a change of leader, redirects are not counted for this long, because all agents are
/// searching for the new leader then.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);

/// How often, at the least, a follower counts the stranded agents (those that cannot reach the
/// leader). It counts only if it has recently redirected an agent.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// The longest time that an agent spends on one master before it tries the next, by default.
const ATTEMPT: Duration = Duration::from_secs(5);

/// The initial and the maximum time that a master waits before it tries to take over the leadership
/// again, after a takeover that did not bring the stranded agents back.
const RETRY: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(3600));

/// The leadership is taken over on trial only if at least one in this many agents is stranded
/// (cannot reach the leader). The threshold exists because the takeover may leave all other agents
/// without a leader.
const TRIAL_SHARE: usize = 4;

/// How long a master waits before another trial takeover, if not all agents registered with it
/// after the last one. With the default timeouts, the missing agents are marked unreachable long
/// before that.
const TRIAL_AGAIN_AFTER: Duration = Duration::from_secs(3600);

/// A follower's request for the leadership.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Request {
    stranded: u32,
    /// Whether the registry proves that fewer agents can reach the leader than can reach this
    /// follower.
    is_proven: bool,
    /// Whether this master takes over on trial, without the proof in `is_proven`, to find out
    /// whether all agents reach it.
    is_trial: bool,
    answered: Votes,
    may_take_over: bool,
}

/// The state that a master tracks for hand-overs of the leadership, both as a follower and as the
/// leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Handover {
    leader_since: Time,
    redirected: Registrations,
    /// Whether this master has redirected an agent to the leader since it last counted the stranded
    /// agents.
    has_news: bool,
    count_at: Option<Time>,
    /// Since when at least one agent has been stranded.
    stranded_since: Option<Time>,
    request: Option<Request>,
    /// How many agents were stranded at this master's last takeover. Reset to `None` once that many
    /// agents have registered with it.
    expected: Option<u32>,
    /// How many times this master has taken over leadership since the last takeover after which the
    /// stranded agents registered with it.
    attempts: u32,
    retry_at: Time,
    /// When this master last took over leadership on trial, that is, without proof that more agents
    /// can reach it than the previous leader. Reset to `None` once all agents have registered with
    /// it.
    tried_at: Option<Time>,
    warned: Warned,
}

impl Handover {
    pub(super) const fn deadline(&self) -> Option<Time> {
        self.count_at
    }

    /// Resets the counts of redirected agents: that an agent did not reach the previous leader does
    /// not mean that it cannot reach the new one.
    pub(super) fn on_leader_changed(&mut self, now: Time) {
        self.leader_since = now;
        self.redirected = Registrations::default();
        self.count_at = None;
        self.stranded_since = None;
        self.request = None;
    }
}

impl MasterNode {
    /// Call this when an agent's message is answered with the address of another master.
    pub(super) fn on_redirected(&mut self, now: Time, message: &agent::ToMaster) {
        let handover = &mut self.handover;
        let has_settled = now.since(handover.leader_since) >= SETTLES_WITHIN;
        if has_settled && handover.redirected.record(now, message, &self.registry) {
            handover.has_news = true;
            handover.count_at.get_or_insert(now + COUNT_EVERY);
        }
    }

    pub(super) fn tick_handover(&mut self, out: &mut Out<'_>) {
        let now = out.now.mono;
        if let (Some(expected), Some(leading)) = (self.handover.expected, self.leading())
            && leading.agents_registered() >= expected as usize
        {
            let handover = &mut self.handover;
            (handover.expected, handover.attempts, handover.retry_at) = (None, 0, now);
        }
        let registered = self
            .leading()
            .map(super::leading::Leading::agents_registered);
        if registered.is_some_and(|agents| agents >= self.registry.admitted().len()) {
            self.handover.tried_at = None;
        }
        if self.handover.count_at.is_some_and(|at| at <= now) {
            self.handover.request = self.count_stranded(now);
            self.send_counts(out);
        }
    }

    /// The longest time that an agent needs to try all masters once. A stranded agent contacts this
    /// master again within that time.
    fn round(&self) -> Duration {
        ATTEMPT * self.log.membership().count() as u32
    }

    /// Counts the stranded agents. Returns the request for a hand-over to send, if one is due.
    fn count_stranded(&mut self, now: Time) -> Option<Request> {
        let round = self.round();
        let membership = self.log.membership();
        let handover = &mut self.handover;
        handover.redirected.forget(now, 2 * round);
        let census = handover.redirected.count(&self.registry);
        // The pause varies, so that the requests of two followers do not coincide repeatedly.
        let next = now + self.rng.between(COUNT_EVERY / 2, COUNT_EVERY);
        handover.count_at = (handover.redirected.agents() > 0).then_some(next);
        if census.stranded == 0 {
            handover.stranded_since = None;
            return None;
        }
        // The fewer agents reach this master, the longer it waits, so that a master which all
        // agents reach takes over first.
        let wait = round * census.others / census.others.saturating_add(census.stranded);
        let since = *handover.stranded_since.get_or_insert(now);
        if now < since + wait || now < handover.retry_at {
            return None;
        }
        // Agents do not tell this master when they can reach the leader again. So they count as
        // still stranded only if this master has recently redirected one of them.
        let lasts = now.since(census.latest) <= COUNT_EVERY;
        let admitted = self.registry.admitted().len();
        let at_risk = admitted - census.others as usize;
        let tried = handover.tried_at;
        let may_try = tried.is_none_or(|at| now.since(at) >= TRIAL_AGAIN_AFTER);
        let is_worth_trying = at_risk > 0 && at_risk * TRIAL_SHARE >= admitted;
        let mut answered = Votes::default();
        membership.vote(&mut answered, self.log.me());
        Some(Request {
            stranded: census.stranded,
            is_proven: lasts && census.stranded > census.others,
            is_trial: lasts && may_try && is_worth_trying && census.stranded <= census.others,
            answered,
            may_take_over: false,
        })
    }

    fn send_counts(&mut self, out: &mut Out<'_>) {
        let learned_through = self.log.learned_through();
        let mut send = |to, attempt| {
            let message = Message::PreVote {
                attempt,
                learned_through,
            };
            out.fx.push(Effect::ToMaster { to, message });
        };
        let has_news = core::mem::take(&mut self.handover.has_news);
        if has_news && let Some(leader) = self.redirect() {
            let redirected = self.handover.redirected.agents();
            send(leader.id, WARNING | redirected as u64);
        }
        if let Some(request) = self.handover.request {
            for to in self.log.membership().others(self.log.me()) {
                send(to, REQUEST | u64::from(request.stranded));
            }
        }
    }

    /// Handles the messages of a hand-over, and passes all others to the log.
    pub(super) fn on_master(&mut self, from: MasterId, message: Message, out: &mut Out<'_>) {
        match message {
            Message::PreVote { attempt, .. }
                if attempt >= REQUEST
                    && self.leading().is_some()
                    && self.log.membership().contains(from) =>
            {
                if attempt >= WARNING {
                    self.on_warning(out.now.mono, attempt as u32);
                } else {
                    self.on_request(from, attempt, out);
                }
            }
            // Ignore replies to warnings. They come from a master that no longer leads.
            Message::PreVoteReply { attempt, .. } if attempt >= WARNING => {}
            Message::PreVoteReply {
                attempt, granted, ..
            } if attempt >= REQUEST => self.on_reply(from, attempt as u32, granted, out),
            message => self.feed_log(out.now, log::Input::Received { from, message }),
        }
    }

    fn on_reply(&mut self, from: MasterId, stranded: u32, granted: bool, out: &mut Out<'_>) {
        let membership = self.log.membership();
        let handover = &mut self.handover;
        let open = handover
            .request
            .as_mut()
            .filter(|request| request.stranded == stranded);
        let (Some(request), Some(leader)) = (open, self.log.leader()) else {
            return;
        };
        membership.vote(&mut request.answered, from);
        let is_trial = request.is_trial;
        request.may_take_over |= from == leader && (granted || request.is_proven || is_trial);
        // Require answers from a quorum. Without one, this master would depose the leader but could
        // not be elected itself.
        if !request.may_take_over || !membership.is_quorum(request.answered) {
            return;
        }
        handover.request = None;
        self.feed_log(out.now, log::Input::TakeOver);
        // The log ignores `TakeOver` if this replica may not vote or has not caught up.
        if self.log.proposing().is_none() {
            return;
        }
        let handover = &mut self.handover;
        // Back off before the next attempt. The leader may have refused these agents, in which case
        // this master will refuse them too.
        handover.retry_at = out.now.mono + doubled(RETRY.0, handover.attempts, RETRY.1);
        handover.attempts = handover.attempts.saturating_add(1);
        handover.expected = Some(stranded);
        if is_trial {
            handover.tried_at = Some(out.now.mono);
        }
        out.notice(Notice::TakingOver { leader, stranded });
    }
}
