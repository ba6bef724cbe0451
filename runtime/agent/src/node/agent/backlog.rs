//! Decides when an agent answers pings without its state machine.
//!
//! A ping can wait behind a burst of launches, or while the node's loop is blocked, for example by
//! a log file on a slow disk. The leader would then replace tasks that are healthy. So an agent
//! that is behind sends an answer at every check. If its loop makes no progress for a minute, the
//! answers stop, and the leader marks the agent unreachable.

use std::time::Duration;
use tepui_core::ids::Peer;

/// The time between two calls of [`Backlog::check`].
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After this many checks without a completed input, the loop counts as stuck.
const STALLED_CHECKS_MAX: u32 = 60;

/// If this many messages came from a master between two checks, a ping may be waiting behind more
/// of them in the network, although the node's queue is empty.
const BURST_MESSAGES: u32 = 64;

/// What the node's loop reports about its progress.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The connection on which the state machine would answer a ping at once.
    leader: Option<Peer>,
    /// Whether the state machine has sent an answer of its own there. The leader takes the first
    /// answer as proof that it has all updates that the agent sent after registering.
    has_answered: bool,
    is_handling: bool,
    /// Whether an input was completed since the last check.
    has_advanced: bool,
    /// Messages from masters since the last check.
    messages: u32,
    was_behind: bool,
    stalled_checks: u32,
}

impl Backlog {
    pub(super) fn begin_input(&mut self, is_from_master: bool) {
        self.is_handling = true;
        if is_from_master {
            self.messages = self.messages.saturating_add(1);
        }
    }

    /// Records that the state machine has answered a ping.
    pub(super) fn on_answer(&mut self) {
        self.has_answered = true;
    }

    /// `leader` is the result of `AgentNode::answers_pings` after the input.
    pub(super) fn end_input(&mut self, leader: Option<Peer>) {
        self.is_handling = false;
        self.has_advanced = true;
        self.leader = leader;
        if leader.is_none() {
            self.has_answered = false;
        }
    }

    /// The connection on which to send an answer now, if any. `waiting` is the length of the node's
    /// queue.
    pub(super) fn check(&mut self, waiting: usize) -> Option<Peer> {
        let is_burst = std::mem::take(&mut self.messages) >= BURST_MESSAGES;
        let has_advanced = std::mem::take(&mut self.has_advanced);
        let is_behind = self.is_handling || waiting > 0 || is_burst;
        // A single check may find an agent in the middle of its only input.
        let was_behind = std::mem::replace(&mut self.was_behind, is_behind);
        if is_behind && !has_advanced {
            self.stalled_checks = self.stalled_checks.saturating_add(1);
        } else {
            self.stalled_checks = 0;
        }
        let is_stuck = self.stalled_checks > STALLED_CHECKS_MAX;
        if is_behind && was_behind && self.has_answered && !is_stuck {
            self.leader
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Option<Peer> = Some(Peer::Outbound(1));

    /// The state of an agent that is registered, and has answered a ping.
    fn registered() -> Backlog {
        let mut backlog = Backlog::default();
        backlog.begin_input(true);
        backlog.on_answer();
        backlog.end_input(LEADER);
        assert_eq!(backlog.check(0), None);
        backlog
    }

    #[test]
    fn an_agent_answers_for_as_long_as_a_burst_lasts() {
        for (messages, waiting) in [(1, 5_000), (BURST_MESSAGES, 0)] {
            let mut backlog = registered();
            for check in 0..10 * STALLED_CHECKS_MAX {
                for _ in 0..messages {
                    backlog.begin_input(true);
                    backlog.end_input(LEADER);
                }
                assert_eq!(backlog.check(waiting).is_some(), check > 0);
            }
            assert_eq!(backlog.check(0), None);
        }
    }

    #[test]
    fn a_blocked_loop_is_covered_for_a_minute_and_then_found() {
        let mut backlog = registered();
        backlog.begin_input(false);
        let answers: Vec<_> = (0..1_000).map(|_| backlog.check(0)).collect();
        let (covered, stuck) = answers.split_at(STALLED_CHECKS_MAX as usize);
        assert!(covered[1..].iter().all(|peer| *peer == LEADER));
        assert!(stuck.iter().all(Option::is_none));
        backlog.end_input(LEADER);
        assert_eq!(backlog.check(1), LEADER);
    }

    #[test]
    fn the_first_answer_after_a_registration_comes_from_the_state_machine() {
        let mut backlog = registered();
        backlog.end_input(None);
        backlog.end_input(LEADER);
        assert_eq!([backlog.check(9), backlog.check(9)], [None, None]);
        backlog.on_answer();
        assert_eq!(backlog.check(9), LEADER);
    }
}
