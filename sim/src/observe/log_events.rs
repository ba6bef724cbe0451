//! Observes the logs of masters.

use super::{Observer, Occurrence};
use crate::checker::Broken;
use crate::disk::Loss;
use crate::node::{NodeIndex, Role};
use crate::time::SimTime;
use tepui_core::ballot::Ballot;
use tepui_core_master::Notice as MasterNotice;
use tepui_core_master::log::{self, Action, ChangeState, Demotion, Notice, Position};

impl Observer {
    pub(crate) fn record_check(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        result: Result<(), Broken>,
    ) {
        if let Err(broken) = result
            && !self.lacks_history
        {
            self.violate(at, node, broken.invariant, broken.found);
        }
    }

    /// Called when a process starts. `first` is whether it is the node's first process.
    pub fn on_start(&mut self, at: SimTime, node: NodeIndex, first: bool) {
        if !first {
            self.timeline.tracer.with(|trace| {
                trace.story.restart(at.0, node.slot());
                trace.timers.insert(node, (None, trace.story.current()));
            });
            self.note(at, node, "started again");
        }
    }

    /// Called when a process has died.
    pub fn on_death(&mut self, at: SimTime, node: NodeIndex) {
        (self.timeline.tracer).with(|trace| trace.story.die(at.0, node.slot()));
        self.log.on_death(node.slot());
        self.on_pause(node);
        if self.leading.is_some_and(|(leader, _)| leader == node) {
            self.leading = None;
            self.note(at, node, "the leader is dead");
        }
    }

    /// Called when a node's disk was replaced by an empty one.
    pub fn on_wipe(&mut self, at: SimTime, node: NodeIndex) {
        if self.names[node.slot()].1 == Role::Master {
            self.log.on_wipe(node.slot());
        }
        self.volumes.on_wipe(node.slot());
        self.note(at, node, "starts with an empty disk");
    }

    /// Called when a master's disk has lost durable data.
    pub fn on_loss(&mut self, at: SimTime, node: NodeIndex, loss: Loss) {
        self.log.on_loss(node.slot());
        self.rotten.insert(node);
        let text = match loss {
            Loss::Rot => "a record on its disk cannot be read any more",
            Loss::Cut { .. } => "the end of its journal is cut off",
            Loss::OldCopy { .. } => "its disk is replaced by an older copy",
        };
        self.note(at, node, text);
    }

    /// Called when a restarted replica has read its disk.
    pub fn on_recovered(&mut self, node: NodeIndex) {
        self.log.on_recovered(node.slot());
    }

    /// Called when a replica sends a message to another one.
    pub fn on_log_message(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        learned: Position,
        message: &log::Message,
    ) {
        let result = self.log.on_message(node.slot(), learned, message);
        self.record_check(at, node, result);
    }

    /// Called when a replica sends a write to its disk.
    pub fn on_log_write(&mut self, at: SimTime, node: NodeIndex, write: &log::Write) {
        let result = self.log.on_write(node.slot(), write);
        self.record_check(at, node, result);
    }

    /// Called when a replica's write is durable.
    pub fn on_log_durable(&mut self, at: SimTime, node: NodeIndex, write: &log::Write) {
        let result = self.log.on_durable(node.slot(), write);
        self.record_check(at, node, result);
    }

    /// Called for each write of a replica that a sync has made durable. After a checkpoint, the
    /// journal is intact again: the checkpoint replaces all damaged records, and the journal's mark
    /// was updated after it.
    pub fn on_log_synced(&mut self, node: NodeIndex, write: &log::Write) {
        if write.is_checkpoint() {
            self.rotten.remove(&node);
        }
    }

    /// Called after a replica has handled an input.
    pub fn on_replica(&mut self, at: SimTime, node: NodeIndex, replica: &log::Node) {
        self.on_acting(at, node, replica.acting().map(|(ballot, _)| ballot));
        let membership = replica.membership();
        if membership.epoch() > self.members_epoch {
            self.members_epoch = membership.epoch();
            self.members = membership.masters().iter().map(|m| m.id).collect();
        }
        let result = self.log.on_replica(node.slot(), replica);
        self.record_check(at, node, result);
    }

    /// Called when a master reports the progress of a change of the masters.
    pub fn on_masters_change(&mut self, token: u64, state: ChangeState) {
        self.changes.push((token, state));
    }

    /// Updates whether a master acts as the leader. `ballot` is its ballot, or `None` if it does
    /// not act as the leader.
    fn on_acting(&mut self, at: SimTime, node: NodeIndex, ballot: Option<Ballot>) {
        let known = self.acting.iter().position(|(acting, _)| *acting == node);
        match (known, ballot) {
            (None, Some(ballot)) => {
                self.acting.push((node, ballot));
                if self.one_acting_leader && self.acting.len() > 1 {
                    let all: Vec<String> = self
                        .acting
                        .iter()
                        .map(|(node, ballot)| format!("{} with {ballot}", self.name(*node)))
                        .collect();
                    let found = format!("{} act as leaders at once", all.join(" and "));
                    self.violate(at, node, "masters.one-acting-leader", found);
                }
            }
            (Some(place), None) => {
                self.acting.swap_remove(place);
            }
            (Some(place), Some(ballot)) => self.acting[place].1 = ballot,
            (None, None) => {}
        }
    }

    /// Called when a process is stopped (SIGSTOP). It cannot act as the leader until it resumes,
    /// whatever its state says.
    pub fn on_pause(&mut self, node: NodeIndex) {
        self.acting.retain(|(acting, _)| *acting != node);
    }

    /// Called when a replica has applied an entry. `digest` covers all entries up to this one.
    pub fn on_applied(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        position: Position,
        action: &Action,
        digest: u64,
    ) {
        let result = self.log.on_entry(position, action);
        self.record_check(at, node, result);
        let result = self.log.on_applied(position, digest);
        self.record_check(at, node, result);
    }

    /// Called when a replica has installed the snapshot of another one.
    pub fn on_installed(&mut self, at: SimTime, node: NodeIndex, through: Position, digest: u64) {
        self.probe("log.snapshot-installed");
        let result = self.log.on_applied(through, digest);
        self.record_check(at, node, result);
    }

    /// Called when a master has won an election.
    pub fn on_elected(&mut self, at: SimTime, node: NodeIndex, ballot: Ballot, through: Position) {
        let result = self.log.on_elected(node.slot(), ballot, through);
        self.record_check(at, node, result);
        self.tallies.elections += 1;
        let text = || format!("elected with ballot {ballot}");
        self.witness("elections", at, node, text);
        let before = self.last_leader.replace(node);
        if let Some(before) = before.filter(|before| *before != node) {
            self.tallies.leader_changes += 1;
            let before = self.name(before).to_owned();
            let text = || format!("leads with ballot {ballot}, after {before}");
            self.witness("leader_changes", at, node, text);
        }
        if self.leading.is_none_or(|(_, known)| known < ballot) {
            self.leading = Some((node, ballot));
        }
        if self.timeline.enabled() {
            let text = format!("elected leader with ballot {ballot}, log through {through}");
            self.note(at, node, &text);
        }
        self.occur(Occurrence::LeaderElected { node });
    }

    /// Called when a master of a cluster with agents emits a notice. The master has applied its log
    /// up to `applied`. Entries that a leader has applied are committed, so every later leader must
    /// have applied them too.
    pub fn on_master_log(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        applied: Position,
        notice: &MasterNotice,
    ) {
        if let MasterNotice::Stored { .. } = notice {
            self.log.on_stored(node.slot(), applied);
        } else if let MasterNotice::Elected { ballot } = notice {
            self.outcomes.on_elected(at, node);
            self.on_elected(at, node, *ballot, applied);
        }
    }

    /// Called when a master has stopped leading.
    pub fn on_demoted(&mut self, at: SimTime, node: NodeIndex, ballot: Ballot, why: Demotion) {
        if self.leading == Some((node, ballot)) {
            self.leading = None;
        }
        self.probe(match why {
            Demotion::Superseded { .. } => "log.demoted-superseded",
            Demotion::LeaseExpired => "log.demoted-lease-expired",
            Demotion::StoreTimeout => "log.demoted-store-timeout",
            _ => "log.demoted-otherwise",
        });
        if self.timeline.enabled() {
            self.note(at, node, &format!("stops leading ({ballot}): {why}"));
        }
        self.occur(Occurrence::LeaderDemoted { node });
    }

    /// Called when a standalone log replica, which runs without the rest of a master, was elected
    /// or demoted, has answered an append, or emits a notice.
    pub fn on_log_event(&mut self, at: SimTime, node: NodeIndex, effect: &log::Effect) {
        match effect {
            log::Effect::Elected { ballot, through } => {
                self.on_elected(at, node, *ballot, *through);
            }
            log::Effect::Demoted { ballot, why } => self.on_demoted(at, node, *ballot, *why),
            log::Effect::Appended { token, position } => {
                self.tallies.appends += 1;
                let result = self.log.on_appended(node.slot(), *token, *position);
                self.record_check(at, node, result);
                self.occur(Occurrence::Appended {
                    node,
                    token: *token,
                });
            }
            log::Effect::Rejected { why, .. } => self.probe(match why {
                log::Reject::NotLeading { .. } => "log.append-refused",
                log::Reject::Unknown => "log.append-unknown",
                _ => "log.append-overloaded",
            }),
            log::Effect::Notice(notice) => self.on_log_notice(at, node, notice),
            log::Effect::LeaderChanged { .. } => {}
            log::Effect::Send { .. }
            | log::Effect::Persist { .. }
            | log::Effect::Apply { .. }
            | log::Effect::InstallSnapshot { .. }
            | log::Effect::TakeSnapshot { .. }
            | log::Effect::Changed { .. }
            | log::Effect::Halt(_) => unreachable!("the world executes {effect:?}"),
        }
    }

    /// Called when a replica emits a notice about what it does.
    pub fn on_log_notice(&mut self, at: SimTime, node: NodeIndex, notice: &Notice) {
        self.probe(notice_name(notice));
        if let Notice::Joining { why, .. } = notice
            && why.starts_with("damage")
            && !self.rotten.contains(&node)
        {
            let found = format!("rejects its own journal, although it is undamaged: {why}");
            self.violate(at, node, "log.recovers-what-it-wrote", found);
        }
        let loud = !matches!(
            notice,
            Notice::Suspecting { .. } | Notice::CaughtUp { .. } | Notice::LateWriteIgnored { .. }
        );
        self.report(at, node, loud, notice);
        if let Notice::Suspecting { .. } = notice {
            // This notice is too frequent for the timeline, but it matters in a causal chain,
            // because every election starts with it.
            self.timeline.tracer.with(|trace| trace.story.stress());
        }
    }
}

/// The name of the probe that counts this kind of notice from the replicated log.
fn notice_name(notice: &Notice) -> &'static str {
    match notice {
        Notice::StatusChanged { .. } => "log.status-changed",
        Notice::Suspecting { .. } => "log.suspected",
        Notice::Campaigning { .. } => "log.campaigned",
        Notice::CampaignFailed { .. } => "log.campaign-failed",
        Notice::Filling { .. } => "log.filled",
        Notice::HoleFilled { .. } => "log.hole-filled",
        Notice::FollowingLeader { .. } => "log.followed",
        Notice::LateWriteIgnored { .. } => "log.late-write-ignored",
        Notice::CaughtUp { .. } => "log.caught-up",
        Notice::SnapshotInstalled { .. } => "log.snapshot-taken-over",
        Notice::Truncated { .. } => "log.truncated",
        Notice::TooFewVotes { .. } => "log.too-few-votes",
        Notice::Joining { .. } => "log.joining",
        Notice::Fenced { .. } => "log.fenced",
        Notice::VoidVoteIgnored { .. } => "log.void-vote-ignored",
        Notice::MastersChanged { .. } => "log.masters-changed",
        Notice::Removed => "log.removed",
        Notice::Diverged { .. } => "log.diverged",
        Notice::BallotRefused { .. } => "log.ballot-refused",
        Notice::CorruptRecordRepaired { .. } => "log.corruption-repaired",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::Timeline;
    use tepui_core::ids::MasterId;

    #[test]
    fn a_leader_of_a_whole_cluster_has_all_that_was_stored() {
        let mut observer = Observer::new(Timeline::new(false, false));
        observer.add_node("master-1", Role::Master);
        let mut notice = |applied, notice| {
            observer.on_master_log(SimTime::ZERO, NodeIndex(0), Position(applied), &notice);
            let violations = observer.violations().iter();
            Vec::from_iter(violations.map(|violation| violation.invariant.clone()))
        };
        let elected = |round| {
            let proposer = MasterId(1);
            let ballot = Ballot { round, proposer };
            MasterNotice::Elected { ballot }
        };
        let stored = MasterNotice::Stored {
            operations: 1,
            version: 1,
        };
        assert!(notice(3, elected(1)).is_empty());
        assert!(notice(5, stored).is_empty());
        assert!(notice(5, elected(2)).is_empty());
        assert!(notice(4, elected(0)).is_empty(), "it is late");
        assert_eq!(notice(4, elected(3)), ["log.acknowledged-survives"]);
    }
}
