//! Simulates the masters of clusters with agents.

use super::log_node::{lane_number, lane_of};
use super::{Delivery, Payload, World};
use crate::machine::SimNode;
use crate::node::{NodeIndex, Process};
use crate::replicated::ClusterEvent;
use std::time::Duration;
use tepui_core::machine::Machine as _;
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tepui_core_master::log::Fatal;
use tepui_core_master::{Effect, Input, LISTENS_WITHIN, Notice};

/// The longest time that the encoding of a snapshot takes.
const ENCODING_MAX: Duration = Duration::from_millis(500);

impl World {
    pub(super) fn step_master(&mut self, index: NodeIndex, delivery: Delivery) {
        let input = match delivery {
            Delivery::Tick => Input::Tick,
            Delivery::Datagram { from, message } => Input::FromMaster { from, message },
            Delivery::LinkBroken { with } => Input::LinkBroken { with },
            Delivery::Persisted { lane, up_to } => Input::Persisted {
                lane: lane_of(lane),
                up_to,
            },
            Delivery::Disconnected { peer } => Input::Disconnected { peer },
            Delivery::SnapshotTaken { through, state } => Input::SnapshotEncoded { through, state },
            Delivery::NotListening { address } => Input::NotListening { address },
            Delivery::ChangeMasters { token, change } => Input::ChangeMasters { token, change },
            Delivery::Operator { id, request } => {
                self.observer.on_operator_request(id, &request);
                Input::Operator { id, request }
            }
            Delivery::Message { peer, payload } => match payload {
                Payload::AgentToMaster(message) => Input::FromAgent { peer, message },
                Payload::SchedulerToMaster(message) => Input::FromScheduler { peer, message },
                other => unreachable!("a master never receives {other:?}"),
            },
            other => unreachable!("a master never receives {other:?}"),
        };
        self.feed_master(index, input);
    }

    fn feed_master(&mut self, index: NodeIndex, input: Input) {
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        let Some(SimNode::Master(master)) = &mut node.machine else {
            // An earlier input of the same delivery has halted it.
            return;
        };
        if let Input::FromScheduler { peer, message } = &input
            && master.leading().is_some()
        {
            self.observer
                .on_call_arrives(index, now.mono, *peer, message);
        }
        self.recorder.input(index, now, &input);
        let is_tick = matches!(input, Input::Tick);
        let version = master.registry().version();
        master.handle(now, input, &mut self.master_fx);
        let has_stored = master.leading().is_some() && master.registry().version() != version;
        self.settle_master(index);
        if has_stored {
            self.inform_of_cluster(ClusterEvent::Stored, None);
        }
        if self.observer.procedures.is_active()
            && let Some(SimNode::Master(master)) = &self.nodes[index.slot()].machine
        {
            self.observer.check_procedures(self.now, index, master, now);
        }
        if is_tick && let Some(SimNode::Master(master)) = &self.nodes[index.slot()].machine {
            let is_calm = self.is_calm();
            self.observer
                .check_claims(self.now, index, master, now, is_calm);
        }
    }

    /// Executes the effects that a master has emitted.
    pub(super) fn settle_master(&mut self, index: NodeIndex) {
        let mut effects = std::mem::take(&mut self.master_scratch);
        self.master_fx.swap_into(&mut effects);
        for effect in effects.drain(..) {
            if self.nodes[index.slot()].machine.is_none() {
                // The node has halted, so its remaining effects are not executed.
                break;
            }
            self.trace.value(&effect);
            self.recorder.effect(index, &effect);
            self.on_master_effect(index, effect);
        }
        self.master_scratch = effects;
        if let Some(SimNode::Master(master)) = &self.nodes[index.slot()].machine {
            self.observer.on_replica(self.now, index, master.log());
            self.observer.on_registry(self.now, index, master);
        }
    }

    /// Forwards a master's response to an operator request to the observer, with a line for the
    /// timeline.
    fn on_operator_answer(
        &mut self,
        index: NodeIndex,
        id: RequestId,
        answer: &Result<Answer, Refusal>,
    ) {
        let told = match answer {
            Ok(_) => format!("{id} is done"),
            Err(refusal) => format!("{id} is refused: {refusal}"),
        };
        self.observer
            .on_operator_answer(self.now, index, id, answer, &told);
    }

    /// Tells the master if no instance is listening at `address`. The address of a simulated
    /// instance is the name of its node.
    fn check_listening(&mut self, master: NodeIndex, address: String) {
        let Some(instance) = self.observer.find(&address) else {
            return;
        };
        let node = self.node(instance);
        let cuts = &self.net.partitions;
        let is_cut = cuts.blocks(master, instance) || cuts.blocks(instance, master);
        let takes = match node.process {
            _ if is_cut || !node.host_up => LISTENS_WITHIN,
            Process::Down => (2 * self.net.latency(master, instance)).min(LISTENS_WITHIN),
            Process::Up | Process::Paused => return,
        };
        self.plan_local(self.now + takes, master, Delivery::NotListening { address });
    }

    fn on_master_effect(&mut self, index: NodeIndex, effect: Effect) {
        match effect {
            Effect::ToMaster { to, message } => {
                let learned = match &self.nodes[index.slot()].machine {
                    Some(SimNode::Master(master)) => master.log().learned_through(),
                    _ => unreachable!("only masters speak to masters"),
                };
                self.observer
                    .on_log_message(self.now, index, learned, &message);
                if self.observer.procedures.is_active() {
                    self.observer.check_proposal(self.now, index, &message);
                }
                self.send_datagram(index, to, message);
            }
            Effect::ToAgent { peer, message } => {
                if let Some(SimNode::Master(master)) = &self.nodes[index.slot()].machine {
                    let registry = master.registry();
                    self.observer
                        .on_master_to_agent(self.now, index, registry, &message);
                }
                self.send_stream(index, peer, Payload::MasterToAgent(message));
            }
            Effect::ToScheduler { peer, message } => {
                let node = &self.nodes[index.slot()];
                if let Some(SimNode::Master(master)) = &node.machine {
                    let registry = master.registry();
                    let clock = node.clock.mono(self.now);
                    self.observer
                        .on_leader_says(self.now, index, clock, registry, peer, &message);
                    self.observer
                        .on_master_to_scheduler(self.now, index, registry, &message);
                }
                self.send_stream(index, peer, Payload::MasterToScheduler(message));
            }
            Effect::Close { peer } => self.close_stream(index, peer),
            Effect::Persist {
                lane,
                sequence,
                write,
            } => self.persist_master(index, lane_number(lane), sequence, write),
            Effect::EncodeSnapshot { through, registry } => {
                let at = self.now + self.streams.disk.between(Duration::ZERO, ENCODING_MAX);
                let state = registry.encode();
                self.plan_local(at, index, Delivery::SnapshotTaken { through, state });
            }
            Effect::CheckListening { address } => self.check_listening(index, address),
            Effect::Membership(_) => {}
            Effect::Notice(Notice::Log(notice)) => {
                self.observer.on_log_notice(self.now, index, &notice);
            }
            Effect::Notice(notice) => {
                if let Some(SimNode::Master(master)) = &self.nodes[index.slot()].machine {
                    let applied = master.applied();
                    self.observer
                        .on_master_log(self.now, index, applied, &notice);
                }
                self.observer.on_master_notice(self.now, index, &notice);
            }
            Effect::ToOperator { id, answer } => self.on_operator_answer(index, id, &answer),
            Effect::MastersChange { token, state } => {
                self.observer.on_masters_change(token, state);
            }
            Effect::Halt(Fatal::Removed) => self.leave(index, "was removed, and exits"),
            Effect::Halt(fatal) => self.halt(index, &fatal.to_string()),
        }
    }
}
