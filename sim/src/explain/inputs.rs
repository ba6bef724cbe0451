//! Reports each input of a node to the recorder.

use super::messages;
use crate::machine::SimNode;
use crate::net::{ConnectionKey, Side};
use crate::node::NodeIndex;
use crate::world::{Delivery, Payload, World};
use tepui_core::ids::Peer;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::{self, ToScheduler};
use tepui_explain::{Event, State};

impl World {
    /// The node at the other end of an open connection.
    fn peer_of(&mut self, node: NodeIndex, peer: Peer) -> Option<NodeIndex> {
        let (key, side) = match peer {
            Peer::Inbound(name) => (ConnectionKey::of_inbound(name), Side::Opener),
            Peer::Outbound(_) => {
                let mut open = self.node(node).outbound.iter();
                (open.find(|(own, _)| *own == peer)?.1, Side::Acceptor)
            }
        };
        Some(self.net.connections.find(key)?.end(side).node)
    }

    /// Reports an input to the tracer, if there is one. Call this before the node handles the
    /// input.
    #[cold]
    pub(crate) fn trace_input(&mut self, node: NodeIndex, delivery: &Delivery) {
        let (input, weight, text) = messages::describe(delivery);
        let mut peer = match delivery {
            Delivery::Datagram { from: id, .. } | Delivery::LinkBroken { with: id } => {
                self.master(*id)
            }
            Delivery::Message { peer, .. } | Delivery::Connected { peer } => {
                self.peer_of(node, *peer)
            }
            _ => None,
        };
        self.observer.timeline.tracer.with(|trace| {
            let mut parent = trace.story.origin();
            match delivery {
                // Use the event that set the node's current deadline. The tick's queue entry is not
                // a reliable cause, because it may have been created for an earlier deadline.
                Delivery::Tick => parent = trace.timers.get(&node).and_then(|timer| timer.1),
                Delivery::Append { .. } => parent = None,
                Delivery::Disconnected { peer: name } => peer = trace.peers.remove(&(node, *name)),
                Delivery::Message { peer: name, .. } | Delivery::Connected { peer: name } => {
                    trace.peers.extend(peer.map(|peer| ((node, *name), peer)));
                }
                _ => {}
            }
            trace.story.begin(Event {
                at: self.now.0,
                node: Some(node.slot()),
                parent,
                peer: peer.map(NodeIndex::slot),
                input,
                weight,
                text,
                notes: Vec::new(),
            });
            let id = match delivery {
                Delivery::Message { payload, .. } => id_in(payload),
                _ => None,
            };
            if let Some(id) = id {
                trace.story.alias(node.slot(), id);
            }
        });
    }

    /// Call this after a node has handled an input and its effects, if the run is traced.
    #[cold]
    pub(crate) fn trace_result(&mut self, index: NodeIndex) {
        let running = self.observer.tasks.running() as u64;
        if self.observer.tallies.task_starts > 0 {
            self.observer.gauge(self.now, "running tasks", running);
        }
        let node = self.node(index);
        let slot = index.slot();
        self.observer.timeline.tracer.with(|trace| {
            let Some(machine) = &node.machine else {
                return trace.story.end();
            };
            let current = trace.story.current();
            let (known, set_by) = trace.timers.entry(index).or_default();
            let deadline = machine.deadline();
            if deadline != *known {
                // If the deadline has moved to a later time, it now belongs to a timer that some
                // earlier event set, so the current event is not its cause.
                let is_new = !trace.story.is_timer() && (known.is_none() || deadline < *known);
                *known = deadline;
                *set_by = if is_new { current } else { None };
            }
            let (leads, follows) = standing(machine);
            trace.story.set(State::Leads, slot, leads);
            trace.story.set(State::Follows, slot, follows);
            if let Some((name, invariant, from)) = &trace.suspect
                && *name == node.name
                && self.counts.events >= *from
            {
                let mut broken = machine.check().into_iter();
                let broken = broken.find(|v| v.invariant == invariant);
                let since = trace.broken_in.take();
                trace.broken_in =
                    broken.and_then(|v| since.or(current.map(|event| (event, self.now, v.found))));
            }
            trace.story.end();
        });
    }
}

/// The agent id or framework id that a message assigns to its receiver.
fn id_in(payload: &Payload) -> Option<&str> {
    match payload {
        Payload::MasterToAgent(ToAgent::Registered { agent_id, .. }) => Some(agent_id.as_str()),
        Payload::MasterToScheduler(ToScheduler::Event(scheduler::Event::Subscribed {
            framework_id,
            ..
        })) => Some(framework_id.as_str()),
        _ => None,
    }
}

/// Whether a node leads, and whether it is registered with a leading master.
fn standing(machine: &SimNode) -> (bool, bool) {
    match machine {
        SimNode::Log(replica) => (replica.node.acting().is_some(), false),
        SimNode::Master(master) => (master.log().acting().is_some(), false),
        SimNode::Agent(agent) => (false, agent.registered_with().is_some()),
        SimNode::Framework(framework) => (false, framework.driver().is_subscribed()),
        SimNode::Instance(instance) => (instance.term().is_some(), false),
        _ => (false, false),
    }
}
