//! Simulates the instances of replicated schedulers.

use super::{Delivery, Payload, World};
use crate::machine::{SimNode, Spec};
use crate::node::NodeIndex;
use crate::observe::Occurrence;
use crate::replicated::{Happening, Instance, InstanceEffect};
use tepui_core::message::scheduler::{Call, ToMaster};
use tepui_core::scheduler::replicated::{Effect, Input, Notice};

impl World {
    /// The index in [`World::groups`] of the scheduler that a node is an instance of.
    #[must_use]
    pub fn group_of(&self, index: NodeIndex) -> Option<usize> {
        match &self.node(index).spec {
            Spec::Instance(spec) => Some(spec.group),
            _ => None,
        }
    }

    fn instance(&self, index: NodeIndex) -> Option<&dyn Instance> {
        match &self.node(index).machine {
            Some(SimNode::Instance(instance)) => Some(&**instance),
            _ => None,
        }
    }

    fn is_latest_leader(&self, group: usize, index: NodeIndex) -> bool {
        let leader = self.groups[group].leader(self);
        leader.is_some_and(|(node, _)| node == index)
    }

    pub(super) fn step_instance(&mut self, index: NodeIndex, delivery: Delivery) {
        let group = self
            .group_of(index)
            .expect("the caller checked the node's role");
        let input = match delivery {
            Delivery::Tick => Input::Tick,
            Delivery::Connected { peer } => Input::Connected { peer },
            Delivery::Disconnected { peer } => Input::Disconnected { peer },
            Delivery::Message {
                peer,
                payload: Payload::MasterToScheduler(message),
            } => {
                // Report the message to the observer only for the latest leader. A deposed leader
                // may receive old updates late, but can no longer act on them.
                if self.is_latest_leader(group, index) {
                    self.observer.on_scheduler_event(self.now, index, &message);
                }
                Input::FromMaster { peer, message }
            }
            Delivery::Submit { id } => {
                let request = self.groups[group].take_request(id);
                let request = request.expect("a request is delivered once");
                Input::Request { id, request }
            }
            Delivery::Abdicate => Input::Abdicate,
            Delivery::Stop { .. } => Input::Stop,
            // The `scale` step only applies to schedulers that are not replicated.
            Delivery::Request { .. } => return,
            other => unreachable!("an instance never receives {other:?}"),
        };
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        let Some(SimNode::Instance(instance)) = &mut node.machine else {
            unreachable!("the caller checked the node's role");
        };
        let before = instance.term();
        let effects = instance.handle(now, input);
        // An instance may release outputs and step down within one input, so fall back to its
        // previous term.
        let term = instance.term().or(before).unwrap_or_default();
        for effect in effects {
            self.on_instance_effect(group, index, term, effect);
        }
        if self.is_latest_leader(group, index) {
            self.inform_users(group, Happening::Handled);
        }
    }

    fn on_instance_effect(
        &mut self,
        group: usize,
        index: NodeIndex,
        term: u64,
        effect: InstanceEffect,
    ) {
        match effect {
            Effect::Connect { peer, address } => self.dial(index, peer, &address),
            Effect::Close { peer } => self.close_stream(index, peer),
            Effect::ToMaster { peer, message } => {
                self.on_instance_call(group, index, term, &message);
                self.send_stream(index, peer, Payload::SchedulerToMaster(message));
            }
            Effect::Answer { id, result } => {
                self.trace.value(&(id, result.as_ref().err()));
                if self.groups[group].close_request(id) {
                    self.inform_users(group, Happening::Answer(id, result));
                } else {
                    let name = "replicated.answered-once";
                    let found = format!("request {id}");
                    self.observer.violate(self.now, index, name, found);
                }
            }
            Effect::Output(output) => self.inform_users(group, Happening::Output(term, output)),
            Effect::Barrier { .. } | Effect::Leader { .. } => {}
            Effect::Notice(notice) => self.on_instance_notice(group, index, &notice),
            Effect::Exit(exit) if exit.code == 0 => self.leave(index, "exits with status 0"),
            Effect::Exit(exit) => {
                let name = "replicated.instances-do-not-fail";
                self.observer.violate(self.now, index, name, exit.message);
                self.leave(index, "exits with an error");
            }
        }
    }

    fn on_instance_call(&mut self, group: usize, index: NodeIndex, term: u64, message: &ToMaster) {
        self.trace.value(message);
        if !matches!(message.call, Call::Replicated(_)) {
            let name = self.groups[group].name();
            self.observer.terms.on_call(name, term, message);
            self.observer.on_scheduler_call(self.now, index, message);
            self.inform_users(group, Happening::Call(term, &message.call));
        }
    }

    fn on_instance_notice(&mut self, group: usize, index: NodeIndex, notice: &Notice) {
        if let Notice::Driver(notice) = notice {
            return self.observer.on_framework_notice(self.now, index, notice);
        }
        self.observer.note(self.now, index, &notice.to_string());
        match *notice {
            Notice::Elected { term } => {
                let result = self.observer.terms.on_elected(group, term);
                self.observer.record_check(self.now, index, result);
                self.groups[group].on_elected(term, index);
            }
            Notice::Leading { term, .. } if self.is_latest_leader(group, index) => {
                self.on_instance_leads(group, index, term);
            }
            Notice::Resumed { .. } => self.observer.probe("replicated.term-resumed"),
            Notice::SteppedDown { .. } => self.observer.probe("replicated.stepped-down"),
            Notice::Leading { .. } | Notice::Driver(_) => {}
        }
    }

    fn on_instance_leads(&mut self, group: usize, node: NodeIndex, term: u64) {
        let id = self
            .instance(node)
            .and_then(|i| i.driver().framework_id())
            .expect("a leader has a framework")
            .clone();
        for other in self.groups[group].nodes() {
            self.observer.frameworks.remove(other);
        }
        self.observer.frameworks.insert(node, id.clone());
        self.observer.on_scheduler_start(node);
        self.groups[group].add_framework(id);
        let name = "instance-leads";
        self.observer.occur(Occurrence::Cluster { name, node });
        self.inform_users(group, Happening::Leader(term));
    }
}
