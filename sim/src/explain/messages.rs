//! Describes inputs in a few words. The ids in these descriptions link the events about the same
//! task or node.

use crate::kind;
use crate::world::{Delivery, Payload};
use std::sync::Arc;
use tepui_core::message::scheduler::{Call, Event, ToScheduler};
use tepui_core::message::{agent, executor};
use tepui_core::model::{OfferOperation, TaskInfo, TaskState, TaskStatus};
use tepui_core_master::log::{Message, Position};
use tepui_explain::{Input, Weight};

/// The maximum number of list items in a description.
const NAMED_MAX: usize = 24;

/// Periodic messages that carry no new information.
const ROUTINE: [&str; 7] = [
    "heartbeat",
    "heartbeat-ack",
    "ping",
    "pong",
    "alive",
    "reply",
    "status-request",
];

pub(super) fn describe(delivery: &Delivery) -> (Input, Weight, String) {
    let (weight, text) = match delivery {
        Delivery::Tick => return (Input::Timer, Weight::Routine, "timer".into()),
        Delivery::Persisted { .. } => return (Input::Disk, Weight::Routine, "on disk".into()),
        Delivery::Datagram { message, .. } => return named(message, &of_log(message)),
        Delivery::Message { payload, .. } => return message(payload),
        Delivery::Connected { .. } => (Weight::Routine, "connected".into()),
        Delivery::LinkBroken { .. } | Delivery::Disconnected { .. } => {
            (Weight::Plain, "no connection".into())
        }
        Delivery::Append { token, .. } => (Weight::Plain, format!("append {token}")),
        Delivery::Operator { request, .. } => {
            let name = kind::names(request).join(" ");
            (Weight::Notable, format!("an operator's request: {name}"))
        }
        Delivery::ChangeMasters { .. } => (Weight::Plain, "request to change the masters".into()),
        Delivery::LaunchContainer(launch) => (
            Weight::Plain,
            format!("container of {} is ready", launch.executor_id),
        ),
        Delivery::ContainerExited { .. } => (Weight::Plain, "a container has ended".into()),
        Delivery::Checked { task_id, failure } => {
            let result = failure.unwrap_or("passed");
            (
                Weight::Plain,
                format!("health check of {task_id}: {result}"),
            )
        }
        Delivery::ProcessStarted { task_id } => (Weight::Plain, format!("{task_id} runs")),
        Delivery::ProcessExited {
            task_id, status, ..
        } => (
            Weight::Plain,
            format!("{task_id} exits with status {status}"),
        ),
        Delivery::Request { .. } | Delivery::Submit { .. } => {
            (Weight::Notable, "a user's request".into())
        }
        other => {
            let name = format!("{other:?}");
            let name = name.split([' ', '(']).next().unwrap_or_default();
            (Weight::Plain, name.to_owned())
        }
    };
    (Input::Other, weight, text)
}

/// Formats a message as its name, as used in the `kind` of scripted faults, followed by `details`.
fn named<T: serde::Serialize>(message: &T, details: &str) -> (Input, Weight, String) {
    let mut names = kind::names(message);
    names.retain(|name| !["event", "replicated"].contains(&name.as_str()));
    let name = names.into_iter().next().unwrap_or_default();
    let weight = match ROUTINE.contains(&name.as_str()) {
        true => Weight::Routine,
        false => Weight::Plain,
    };
    let input = if name == "offers" {
        Input::Offers
    } else {
        Input::Message
    };
    (input, weight, format!("{name} {details}").trim_end().into())
}

fn message(payload: &Payload) -> (Input, Weight, String) {
    match payload {
        Payload::AgentToMaster(message) => named(message, &from_agent(message)),
        Payload::MasterToAgent(message) => named(message, &to_agent(message)),
        Payload::SchedulerToMaster(message) => named(message, &of_call(&message.call)),
        Payload::MasterToScheduler(message) => {
            let (input, weight, text) = named(message, &to_scheduler(message));
            match message {
                ToScheduler::Event(Event::Update { status })
                    if status.state.is_over() || status.state == TaskState::Unreachable =>
                {
                    (input, Weight::Notable, text)
                }
                _ => (input, weight, text),
            }
        }
        Payload::ExecutorToAgent(message) => match &message.call {
            executor::Call::Update { status } => named(message, &of_status(status)),
            _ => named(message, message.executor_id.as_str()),
        },
        Payload::AgentToExecutor(event) => match event {
            executor::Event::Launch { task } => named(event, task.task_id.as_str()),
            executor::Event::LaunchGroup { tasks } => named(event, &of_tasks(tasks)),
            executor::Event::Kill { task_id, .. }
            | executor::Event::Acknowledged { task_id, .. } => named(event, task_id.as_str()),
            _ => named(event, ""),
        },
        Payload::Log(_) | Payload::End => {
            unreachable!("these messages are not sent on connections")
        }
    }
}

fn list(items: &mut dyn Iterator<Item = String>) -> String {
    let mut named: Vec<String> = items.take(NAMED_MAX).collect();
    named.extend(items.next().map(|_| "and more".into()));
    named.join(", ")
}

fn of_tasks(tasks: &[Arc<TaskInfo>]) -> String {
    list(&mut tasks.iter().map(|task| task.task_id.to_string()))
}

fn of_status(status: &TaskStatus) -> String {
    let mut text = format!("{} is {}", status.task_id, status.state);
    let reason = status.reason.map(|reason| kind::names(&reason).join(" "));
    text.extend(reason.map(|reason| format!(" ({})", reason.replace('-', " "))));
    text.extend(
        status
            .healthy
            .map(|is| if is { ", healthy" } else { ", unhealthy" }),
    );
    text.extend(status.update_id.map(|id| format!(", {id}")));
    text
}

fn of_log(message: &Message) -> String {
    let range = |first: &Position, count: usize| {
        list(&mut (first.0..).take(count).map(|at| format!("#{at}")))
    };
    match message {
        Message::Prepare { ballot, first } => format!("ballot {ballot}, from position {first}"),
        Message::Promise(promise) => {
            let entries = promise.entries.iter();
            let votes = list(&mut entries.map(|e| format!("#{} at {}", e.position, e.ballot)));
            let ballot = promise.ballot;
            let through = promise.learned_through;
            format!("ballot {ballot}, has learned {through} entries, votes: ({votes})")
        }
        Message::Accept {
            ballot,
            first,
            actions,
            ..
        } => format!("{}, ballot {ballot}", range(first, actions.len())),
        Message::Accepted {
            ballot,
            first,
            count,
            ..
        } => format!("{}, ballot {ballot}", range(first, *count as usize)),
        Message::Nack { ballot, promised } => format!("ballot {ballot}, has promised {promised}"),
        Message::Learned { through, .. } => format!("up to #{through}"),
        Message::Fetch { first } => format!("from #{first}"),
        Message::Fetched { first, actions, .. } => range(first, actions.len()),
        Message::PreVoteReply { granted, .. } => if *granted { "yes" } else { "no" }.into(),
        _ => String::new(),
    }
}

fn from_agent(message: &agent::ToMaster) -> String {
    match message {
        agent::ToMaster::Update(update) => of_status(&update.status),
        agent::ToMaster::Reregister(report) => {
            let tasks = report.tasks.iter();
            list(&mut tasks.map(|task| format!("{} is {}", task.info.task_id, task.state)))
        }
        agent::ToMaster::Operation(report) => format!("{} is {}", report.uuid, report.status.state),
        _ => String::new(),
    }
}

fn to_agent(message: &agent::ToAgent) -> String {
    use agent::ToAgent as To;
    match message {
        To::Registered { agent_id, .. } => format!("as {agent_id}"),
        To::Reregistered { reconcile, .. } => {
            list(&mut reconcile.iter().map(|(_, task)| format!("asks for {task}")))
        }
        To::Run { tasks, .. } => of_tasks(tasks),
        To::Kill { task_id, .. } => task_id.to_string(),
        To::Acknowledge {
            task_id, update_id, ..
        } => format!("{task_id}, {update_id}"),
        To::ShutdownFramework { framework_id } => framework_id.to_string(),
        To::Operate { uuid, .. } | To::AcknowledgeOperation { uuid, .. } => uuid.to_string(),
        To::Shutdown { message: why } | To::Refused { why, .. } => why.clone(),
        _ => String::new(),
    }
}

fn of_call(call: &Call) -> String {
    match call {
        Call::Accept {
            offer_ids,
            operations,
            ..
        } => {
            let each = operations.iter().map(|operation| match operation {
                OfferOperation::Resources { operation, .. } => kind::names(operation).join(" "),
                launch => format!("launch {}", of_tasks(launch.tasks())),
            });
            list(&mut each.chain(offer_ids.iter().map(|id| format!("offer {id}"))))
        }
        Call::Decline { offer_ids, .. } => list(&mut offer_ids.iter().map(ToString::to_string)),
        Call::Kill { task_id, .. } => task_id.to_string(),
        Call::Acknowledge {
            task_id, update_id, ..
        } => format!("{task_id}, {update_id}"),
        Call::Reconcile { tasks } => list(&mut tasks.iter().map(|(task, _)| task.to_string())),
        _ => String::new(),
    }
}

fn to_scheduler(message: &ToScheduler) -> String {
    match message {
        ToScheduler::Event(Event::Update { status }) => of_status(status),
        ToScheduler::Event(Event::Offers(offers)) => {
            list(&mut offers.iter().map(|offer| offer.id.to_string()))
        }
        ToScheduler::Event(Event::Rescind { offer_id }) => offer_id.to_string(),
        ToScheduler::Event(Event::Error { message }) => message.clone(),
        _ => String::new(),
    }
}
