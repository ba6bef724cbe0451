//! Turns the core's notices into events, and events into sentences.

use std::sync::Arc;
use tepui_api::model::{Cluster, Event, EventKind};
use tepui_api::query::start;
use tepui_api::time::Moment;
use tepui_core::model::{ClaimState, DrainState, TaskState};
use tepui_core::procedure::Outcome;
use tepui_core_master::Notice;
use tepui_core_master::leading::Notice as Of;

/// The maximum length of a claim's name in an event's text, in bytes.
const CLAIM_NAME_BYTES_MAX: usize = 100;

/// Converts a notice to an event, without time and ID. If the event is about an object, its text
/// continues a sentence that starts with the object's name.
pub(super) fn event_of(notice: &Notice, me: impl Fn() -> u32) -> Option<Event> {
    let event = |kind: EventKind, text: String| Event::new(Moment(0), kind, text);
    let master = |text: String| Some(event(EventKind::Master, text));
    match notice {
        Notice::Leading { .. } => master(format!("Master {} leads.", me())),
        Notice::Demoted { why, .. } => master(format!("Master {} no longer leads: {why}.", me())),
        Notice::SteppingDown { why } => {
            master(format!("Master {} gives up its leadership: {why}.", me()))
        }
        Notice::TakingOver { .. } => master(format!("Master {} {notice}.", me())),
        Notice::Cluster(Of::Procedure {
            id,
            outcome: Some(outcome),
            ..
        }) => {
            let result = match outcome {
                Outcome::Succeeded => "has succeeded",
                Outcome::Failed => "has failed",
                Outcome::TimedOut => "has timed out",
                Outcome::Cancelled => "was cancelled",
            };
            Some(event(
                EventKind::Operator,
                format!("Operation {id} {result}."),
            ))
        }
        Notice::Cluster(Of::HostRevoked { id, host }) => {
            let text = format!("Operation {id} has revoked host {host}.");
            Some(event(EventKind::Operator, text))
        }
        Notice::Cluster(notice) => of_agent(notice)
            .map(|(id, text)| Event {
                agent_id: Some(Arc::from(id)),
                ..event(EventKind::Agent, text)
            })
            .or_else(|| {
                let (id, text) = of_framework(notice)?;
                Some(Event {
                    framework_id: Some(Arc::from(id)),
                    ..event(EventKind::Framework, text.to_owned())
                })
            })
            .or_else(|| of_claim(notice))
            .or_else(|| of_volume(notice, event))
            .or_else(|| of_task(notice, event)),
        _ => None,
    }
}

fn of_agent(notice: &Of) -> Option<(&str, String)> {
    let with = |tasks: usize| match tasks {
        0 => String::new(),
        1 => String::from(", with 1 task"),
        tasks => format!(", with {tasks} tasks"),
    };
    let (id, text) = match notice {
        Of::AgentAdmitted { agent_id, .. } => (agent_id, String::from("joined")),
        // After a failover all agents reregister. Report only those that were unreachable.
        Of::AgentReregistered {
            agent_id,
            was_unreachable: true,
            tasks,
        } => (agent_id, format!("is back{}", with(*tasks))),
        Of::AgentDisconnected { agent_id } => (agent_id, String::from("lost its connection")),
        Of::AgentUnreachable { agent_id, tasks } => {
            (agent_id, format!("is unreachable{}", with(*tasks)))
        }
        Of::AgentGone { agent_id } => (agent_id, String::from("is gone for good")),
        Of::AgentRemoved { agent_id } => (agent_id, String::from("was removed")),
        Of::AgentMarked { agent_id, mark } => {
            let state = mark.map(|mark| mark.drain.map(|drain| drain.state));
            let text = match state {
                None => "is in use again",
                Some(None) => "is deactivated",
                Some(Some(DrainState::Draining)) => "is being drained",
                Some(Some(DrainState::Drained)) => "is drained",
            };
            (agent_id, text.to_owned())
        }
        Of::AgentListed { agent_id, listed } => {
            let is = if *listed { "is" } else { "is not" };
            (agent_id, format!("{is} on the whitelist"))
        }
        Of::AgentRoom { agent_id, left } => {
            let text = match left {
                true => "has disk space again",
                false => "has no disk space for new tasks",
            };
            (agent_id, text.to_owned())
        }
        Of::AgentDuplicate { agent_id, why } => (agent_id, format!("may have a copy. {why}")),
        Of::AgentRefused {
            agent_id: Some(agent_id),
            why,
        } => (agent_id, format!("was refused: {why}")),
        _ => return None,
    };
    Some((id.as_str(), text))
}

fn of_framework(notice: &Of) -> Option<(&str, &'static str)> {
    let (id, text) = match notice {
        Of::FrameworkSubscribed { framework_id, .. } => (framework_id, "subscribed"),
        Of::FrameworkFailedOver { framework_id } => (framework_id, "subscribed again"),
        Of::FrameworkDisconnected { framework_id } => (framework_id, "lost its scheduler"),
        Of::FrameworkRemoved {
            framework_id,
            timed_out,
        } => {
            let text = match timed_out {
                true => "ended: its scheduler stayed away too long",
                false => "ended",
            };
            (framework_id, text)
        }
        _ => return None,
    };
    Some((id.as_str(), text))
}

fn of_claim(notice: &Of) -> Option<Event> {
    match notice {
        Of::Claim {
            framework_id,
            name,
            state,
        } => {
            let outcome = match state {
                ClaimState::Holding => "what becomes free is held for it",
                ClaimState::Preempting => "tasks are stopped for it",
                ClaimState::Resting => "its hold has ended without a launch",
                ClaimState::OverQuota => "its role would exceed its quota limit",
                ClaimState::Impossible => "it can never fit",
                ClaimState::Denied => "it lacks the permission claim_resources",
                ClaimState::Pending | ClaimState::Waiting | ClaimState::Ready => return None,
            };
            let text = format!(
                "claims capacity for {}: {outcome}",
                start(name, CLAIM_NAME_BYTES_MAX)
            );
            Some(Event {
                framework_id: Some(Arc::from(framework_id.as_str())),
                claim: Some(Arc::from(name.as_str())),
                ..Event::new(Moment(0), EventKind::Framework, text)
            })
        }
        Of::Preempted {
            framework_id,
            task_id,
            agent_id,
            claim,
            ..
        } => {
            let text = format!(
                "is preempted: {} needs its capacity",
                start(claim, CLAIM_NAME_BYTES_MAX)
            );
            Some(Event {
                framework_id: Some(Arc::from(framework_id.as_str())),
                task_id: Some(Arc::from(task_id.as_str())),
                agent_id: Some(Arc::from(agent_id.as_str())),
                claim: Some(Arc::from(claim.as_str())),
                ..Event::new(Moment(0), EventKind::Task, text)
            })
        }
        _ => None,
    }
}

/// The event for a deleted persistent volume. The volumes of an app's instance are named like a
/// task of that app, so using the name as the task ID makes the event visible to the same callers.
/// The text includes the operation's ID, which begins with the cause of the deletion.
fn of_volume(notice: &Of, event: impl Fn(EventKind, String) -> Event) -> Option<Event> {
    let Of::VolumeDeleted {
        agent_id,
        framework_id: Some(framework_id),
        volume,
        operation_id,
    } = notice
    else {
        return None;
    };
    let name = match volume.rsplit_once('.') {
        Some((name, index)) if index.parse::<u8>().is_ok() => name,
        _ => volume,
    };
    let operation = operation_id.as_ref().map_or("DESTROY", |id| id.as_str());
    let text = format!("(persistent volume) was deleted: operation {operation}");
    Some(Event {
        framework_id: Some(Arc::from(framework_id.as_str())),
        task_id: Some(Arc::from(name)),
        agent_id: Some(Arc::from(agent_id.as_str())),
        ..event(EventKind::Task, text)
    })
}

fn of_task(notice: &Of, event: impl Fn(EventKind, String) -> Event) -> Option<Event> {
    let Of::TaskState {
        framework_id,
        task_id,
        agent_id,
        to,
        ..
    } = notice
    else {
        return None;
    };
    let text = match to {
        TaskState::Failed => Event::TASK_FAILED,
        TaskState::Error => "was refused",
        TaskState::Dropped => "was dropped",
        TaskState::Lost => "is lost",
        TaskState::Gone => "is gone",
        _ => return None,
    };
    Some(Event {
        framework_id: Some(Arc::from(framework_id.as_str())),
        task_id: Some(Arc::from(task_id.as_str())),
        agent_id: Some(Arc::from(agent_id.as_str())),
        ..event(EventKind::Task, text.to_owned())
    })
}

/// A complete sentence for an event, with readable names instead of IDs.
pub(super) fn sentence(event: &Event, cluster: &Cluster) -> Arc<str> {
    let name = match event.kind {
        EventKind::Agent => event.agent_id.as_ref().map(|id| cluster.hostname(id)),
        EventKind::Framework => event
            .framework_id
            .as_ref()
            .map(|id| cluster.framework_name(id)),
        EventKind::Task => event.task_id.as_ref(),
        _ => None,
    };
    let Some(name) = name else {
        return Arc::clone(&event.text);
    };
    let ids = event.framework_id.as_ref().zip(event.task_id.as_ref());
    let task = ids.and_then(|(framework, task)| cluster.tasks().get(framework, task));
    // Append the message that explains the task's state only if the event's text has none. The text
    // normally contains it already, after `: `, unless the message arrived late or an earlier
    // release stored the event.
    let task = if event.text.contains(": ") {
        None
    } else {
        task
    };
    let message = task
        .and_then(|task| task.explanation())
        .map(|status| &*status.message);
    let message = message.and_then(|message| message.lines().next());
    match message.filter(|message| !message.is_empty()) {
        Some(message) => Arc::from(format!("{name} {}: {message}", event.text)),
        None => Arc::from(format!("{name} {}", event.text)),
    }
}
