//! Extracts messages from a leader's effects.

use super::peer;
use crate::leading::Effect;
use alloc::vec::Vec;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::{Event, ToScheduler};
use tepui_core::model::{OperationStatus, TaskState, TaskStatus};

/// A message to an agent.
pub(in super::super) fn to_agent(to: u64, message: ToAgent) -> Effect {
    Effect::ToAgent {
        peer: peer(to),
        message,
    }
}

pub(in super::super) fn event(to: u64, event: Event) -> Effect {
    Effect::ToScheduler {
        peer: peer(to),
        message: ToScheduler::Event(event),
    }
}

/// The task statuses that were sent to schedulers.
pub(in super::super) fn told(effects: &[Effect]) -> Vec<TaskStatus> {
    let statuses = effects.iter().filter_map(|effect| match effect {
        Effect::ToScheduler {
            message: ToScheduler::Event(Event::Update { status }),
            ..
        } => Some((**status).clone()),
        _ => None,
    });
    statuses.collect()
}

pub(in super::super) fn told_states(effects: &[Effect]) -> Vec<TaskState> {
    told(effects).iter().map(|status| status.state).collect()
}

/// The operation statuses that were sent to schedulers.
pub(in super::super) fn told_operations(effects: &[Effect]) -> Vec<OperationStatus> {
    let statuses = effects.iter().filter_map(|effect| match effect {
        Effect::ToScheduler {
            message: ToScheduler::Event(Event::UpdateOperationStatus { status }),
            ..
        } => Some((**status).clone()),
        _ => None,
    });
    statuses.collect()
}
