//! Simulates the schedulers of frameworks.

use super::{Delivery, Payload, World};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use tepui_core::message::scheduler::{Event, ToScheduler};
use tepui_core::scheduler::{Effect, Input};

impl World {
    pub(super) fn step_framework(&mut self, index: NodeIndex, delivery: Delivery) {
        let mut update = None;
        let input = match delivery {
            Delivery::Tick => Input::Tick,
            Delivery::Persisted { up_to, .. } => {
                self.observer.receipts.on_durable(index, up_to);
                Input::Persisted { up_to }
            }
            Delivery::Connected { peer } => Input::Connected { peer },
            Delivery::Disconnected { peer } => Input::Disconnected { peer },
            Delivery::Message {
                peer,
                payload: Payload::MasterToScheduler(message),
            } => {
                self.observer.on_scheduler_event(self.now, index, &message);
                if let ToScheduler::Event(Event::Update { status }) = &message {
                    let receipts = &mut self.observer.receipts;
                    update = status.update_id;
                    update = update.filter(|update_id| receipts.on_received(index, *update_id));
                }
                Input::FromMaster { peer, message }
            }
            Delivery::Request { body } => Input::Request { body },
            Delivery::Stop { teardown } => Input::Stop { teardown },
            other => unreachable!("a scheduler never receives {other:?}"),
        };
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        let Some(SimNode::Framework(framework)) = &mut node.machine else {
            unreachable!("the caller checked the node's role");
        };
        self.recorder.input(index, now, &input);
        framework.handle(now, input, &mut self.framework_fx);
        let mut effects = std::mem::take(&mut self.framework_scratch);
        self.framework_fx.swap_into(&mut effects);
        for effect in effects.drain(..) {
            if self.nodes[index.slot()].machine.is_none() {
                // The node has halted, so its remaining effects are not executed.
                break;
            }
            self.trace.value(&effect);
            self.recorder.effect(index, &effect);
            if let (Effect::Persist { sequence, .. }, Some(update_id)) = (&effect, update) {
                let receipts = &mut self.observer.receipts;
                receipts.on_written(index, update_id, *sequence);
            }
            self.on_framework_effect(index, effect);
        }
        self.framework_scratch = effects;
    }

    fn on_framework_effect(&mut self, index: NodeIndex, effect: Effect) {
        match effect {
            Effect::Connect { peer, address } => self.dial(index, peer, &address),
            Effect::Close { peer } => self.close_stream(index, peer),
            Effect::ToMaster { message, .. } if self.omits(index, &message.call) => {}
            Effect::ToMaster { peer, message } => {
                self.observer.on_scheduler_call(self.now, index, &message);
                self.send_stream(index, peer, Payload::SchedulerToMaster(message));
            }
            Effect::Persist { sequence, write } => {
                self.persist_framework(index, sequence, write);
            }
            Effect::Notice(notice) => {
                self.observer.on_framework_notice(self.now, index, &notice);
            }
            Effect::Exit(exit) => {
                let text = format!("exits with status {}: {}", exit.code, exit.message);
                self.leave(index, &text);
            }
        }
    }
}
