//! Delivers events to nodes, and sends datagrams between masters.

use super::{Delivery, Event, Payload, World, with_message};
use crate::machine::SimNode;
use crate::net::{Held, RuleAction};
use crate::node::{NodeIndex, Process};
use crate::observe::Tracer;
use tepui_core::ids::MasterId;
use tepui_core::wire;
use tepui_core_master::log;

/// The maximum number of inputs that are queued for a stopped process. Further inputs are lost, as
/// if the socket buffer were full.
const BACKLOG_MAX: usize = 1 << 16;

/// One message in this many is encoded and decoded, to check the wire format.
const ROUND_TRIP_ONE_IN: u64 = 100;

impl World {
    /// Delivers an input to a node: now if its process runs, or when it resumes if it is stopped.
    /// If it is dead, the input is lost.
    #[inline]
    pub(super) fn deliver(&mut self, index: NodeIndex, delivery: Delivery) {
        if self.nodes[index.slot()].process == Process::Up {
            self.hand_over(index, delivery);
        } else {
            self.hold_back(index, delivery);
        }
    }

    #[cold]
    fn hold_back(&mut self, index: NodeIndex, delivery: Delivery) {
        let node = &mut self.nodes[index.slot()];
        if node.process == Process::Paused && node.backlog.len() < BACKLOG_MAX {
            node.backlog.push_back(delivery);
        }
    }

    /// Passes an input to the node's state machine, and executes the effects.
    pub(super) fn hand_over(&mut self, index: NodeIndex, delivery: Delivery) {
        self.counts.events += 1;
        let is_traced = self.observer.timeline.tracer.is_on();
        if is_traced {
            self.trace_input(index, &delivery);
        }
        match &mut self.nodes[index.slot()].machine {
            Some(SimNode::Log(_)) => self.step_log(index, delivery),
            Some(SimNode::Master(_)) => self.step_master(index, delivery),
            Some(SimNode::Agent(_)) => self.step_agent(index, delivery),
            Some(SimNode::Executor(_)) => self.step_executor(index, delivery),
            Some(SimNode::Framework(_)) => self.step_framework(index, delivery),
            Some(SimNode::Instance(_)) => self.step_instance(index, delivery),
            Some(SimNode::Outside(inbox)) => {
                // Write the timeline's line about a broken connection while this input is being
                // handled, so that the line becomes part of the causal chain.
                if matches!(delivery, Delivery::Disconnected { .. }) {
                    self.observer.note(self.now, index, "lost its master");
                }
                inbox.push(delivery);
            }
            None => return,
        }
        self.plan_tick(index);
        self.sample_node(index);
        if is_traced {
            self.trace_result(index);
        }
    }

    /// Attaches `tracer` to the event queue, so that it records which event caused each new event
    /// to be scheduled.
    pub(crate) fn trace_queue(&mut self, tracer: &Tracer) {
        self.queue.trace(tracer);
    }

    /// Sends a message from one master to another.
    pub(super) fn send_datagram(
        &mut self,
        from: NodeIndex,
        to: MasterId,
        mut message: log::Message,
    ) {
        self.counts.messages += 1;
        let Some(to) = self.master(to) else { return };
        if self.is_sampled() {
            self.round_trip(&message);
        }
        self.convert_for(from, &mut message);
        if self.net.rules.is_empty() {
            self.send_freely(from, to, message);
        } else {
            self.send_by_rule(from, to, message);
        }
    }

    fn send_freely(&mut self, from: NodeIndex, to: NodeIndex, message: log::Message) {
        let fate = self.net.datagram(self.now, from, to);
        if let Some(at) = fate.second {
            let payload = self.payloads.insert(Payload::Log(message.clone()));
            self.queue.push(at, Event::Datagram { from, to, payload });
        }
        if let Some(at) = fate.first {
            let payload = self.payloads.insert(Payload::Log(message));
            self.queue.push(at, Event::Datagram { from, to, payload });
        }
    }

    fn send_by_rule(&mut self, from: NodeIndex, to: NodeIndex, message: log::Message) {
        let Some((key, action)) = self.net.rules.first_match(from, to, &message) else {
            self.send_freely(from, to, message);
            return;
        };
        self.counts.faults += 1;
        match action {
            RuleAction::Drop => {}
            RuleAction::Delay(by) => {
                let at = self.now + self.net.latency(from, to) + by;
                let payload = self.payloads.insert(Payload::Log(message));
                self.queue.push(at, Event::Datagram { from, to, payload });
            }
            RuleAction::Hold => {
                let payload = self.payloads.insert(Payload::Log(message));
                self.net.rules.hold(key, Held { from, to, payload });
            }
            RuleAction::Duplicate => {
                self.send_freely(from, to, message.clone());
                self.send_freely(from, to, message);
            }
        }
    }

    /// Sends the messages that a rule held back.
    pub fn send_held(&mut self, held: Vec<Held>) {
        for Held { from, to, payload } in held {
            let at = self.now + self.net.latency(from, to);
            self.queue.push(at, Event::Datagram { from, to, payload });
        }
    }

    pub(super) fn on_datagram(&mut self, from: NodeIndex, to: NodeIndex, payload: Payload) {
        if self.net.partitions.blocks(from, to) {
            return;
        }
        let Payload::Log(mut message) = payload else {
            unreachable!("only messages of the log travel as datagrams");
        };
        self.convert_for(to, &mut message);
        let from = self.master_id(from).expect("only masters send datagrams");
        self.deliver(to, Delivery::Datagram { from, message });
    }

    /// For one message in a hundred, asserts that encoding and decoding leaves it unchanged.
    pub(super) fn sample_payload(&mut self, payload: &Payload) {
        if !matches!(payload, Payload::End) && self.is_sampled() {
            with_message!(payload, message => self.round_trip(message));
        }
    }

    fn is_sampled(&mut self) -> bool {
        self.streams.sample.chance(1, ROUND_TRIP_ONE_IN)
    }

    #[cold]
    fn round_trip<T>(&mut self, message: &T)
    where
        T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
    {
        self.counts.round_trips += 1;
        self.encoded.clear();
        wire::encode_into(message, &mut self.encoded);
        let decoded = wire::decode::<T>(&self.encoded);
        assert_eq!(
            decoded.as_ref(),
            Ok(message),
            "a message is unchanged after encoding and decoding"
        );
    }
}
