//! The calls that the methods of `SchedulerDriver` make. The session adds the framework's id.

use crate::driver::{Driver, Order};
use tepui_mesos_v1::protobuf::decode;
use tepui_mesos_v1::v1::offer::{Operation, operation};
use tepui_mesos_v1::v1::scheduler::call::{self, Type};
use tepui_mesos_v1::v1::scheduler::{Call, OfferConstraints};
use tepui_mesos_v1::v1::{
    AgentId, ExecutorId, Filters, FrameworkInfo, OfferId, Request, TaskId, TaskInfo, TaskStatus,
};

/// The maximum number of declined offers that are merged into one `DECLINE` call.
const DECLINES_MAX: usize = 1_000;

/// Decodes a call that was stored in encoded form in the driver's queue.
pub(super) fn read(call: &[u8]) -> Call {
    decode(call).expect("the parts of a call were decoded before")
}

/// Merges the declines that follow in the queue into this decline. A scheduler may decline
/// thousands of offers one by one, and each call takes a round trip.
pub(super) fn with_following(mut call: Call, driver: &Driver) -> Call {
    while let Some(own) = call
        .decline
        .as_mut()
        .filter(|own| own.offer_ids.len() < DECLINES_MAX)
    {
        let joins = |order: &Order| {
            let Order::Send(next) = order else {
                return false;
            };
            let next = read(next)
                .decline
                .filter(|next| next.filters == own.filters);
            next.map(|next| own.offer_ids.extend(next.offer_ids))
                .is_some()
        };
        if driver.order_if(joins).is_none() {
            break;
        }
    }
    call
}

/// The tasks that a call launches.
pub(super) fn tasks(call: &Call) -> impl Iterator<Item = &TaskInfo> {
    let operations = call.accept.iter().flat_map(|accept| &accept.operations);
    operations.flat_map(|operation| {
        let groups = operation
            .launch_group
            .iter()
            .flat_map(|launch| &launch.task_group);
        let single = operation
            .launch
            .iter()
            .flat_map(|launch| &launch.task_infos);
        single.chain(groups.flat_map(|group| &group.tasks))
    })
}

pub(super) fn of(r#type: Type) -> Call {
    Call {
        r#type: Some(r#type),
        ..Call::default()
    }
}

pub fn launch(offer_ids: Vec<OfferId>, tasks: Vec<TaskInfo>, filters: Option<Filters>) -> Call {
    let operation = Operation {
        r#type: Some(operation::Type::Launch),
        launch: Some(operation::Launch { task_infos: tasks }),
        ..Operation::default()
    };
    accept(offer_ids, vec![operation], filters)
}

pub fn accept(
    offer_ids: Vec<OfferId>,
    operations: Vec<Operation>,
    filters: Option<Filters>,
) -> Call {
    let accept = Some(call::Accept {
        offer_ids,
        operations,
        filters,
    });
    Call {
        accept,
        ..of(Type::Accept)
    }
}

pub fn decline(offer_ids: Vec<OfferId>, filters: Option<Filters>) -> Call {
    let decline = Some(call::Decline { offer_ids, filters });
    Call {
        decline,
        ..of(Type::Decline)
    }
}

pub fn request(requests: Vec<Request>) -> Call {
    let request = Some(call::Request { requests });
    Call {
        request,
        ..of(Type::Request)
    }
}

pub fn kill(task_id: TaskId) -> Call {
    let kill = Some(call::Kill {
        task_id: Some(task_id),
        ..call::Kill::default()
    });
    Call {
        kill,
        ..of(Type::Kill)
    }
}

/// A `REVIVE` call. An empty list of roles means all roles.
pub fn revive(roles: Vec<String>) -> Call {
    let revive = Some(call::Revive { roles });
    Call {
        revive,
        ..of(Type::Revive)
    }
}

/// A `SUPPRESS` call. An empty list of roles means all roles.
pub fn suppress(roles: Vec<String>) -> Call {
    let suppress = Some(call::Suppress { roles });
    Call {
        suppress,
        ..of(Type::Suppress)
    }
}

/// The acknowledgement for an update, or `None` if no agent will resend the update.
pub fn acknowledge(status: &TaskStatus) -> Option<Call> {
    let acknowledge = Some(call::Acknowledge {
        agent_id: Some(status.agent_id.clone()?),
        task_id: status.task_id.clone(),
        uuid: Some(status.uuid.clone().filter(|uuid| !uuid.is_empty())?),
    });
    Some(Call {
        acknowledge,
        ..of(Type::Acknowledge)
    })
}

pub fn message(executor_id: ExecutorId, agent_id: AgentId, data: Vec<u8>) -> Call {
    let message = Some(call::Message {
        agent_id: Some(agent_id),
        executor_id: Some(executor_id),
        data: Some(data),
    });
    Call {
        message,
        ..of(Type::Message)
    }
}

pub fn reconcile(statuses: Vec<TaskStatus>) -> Call {
    let tasks = statuses.into_iter().map(|status| call::reconcile::Task {
        task_id: status.task_id,
        agent_id: status.agent_id,
    });
    let reconcile = Some(call::Reconcile {
        tasks: tasks.collect(),
    });
    Call {
        reconcile,
        ..of(Type::Reconcile)
    }
}

pub fn update(
    info: FrameworkInfo,
    suppressed_roles: Vec<String>,
    offer_constraints: Option<OfferConstraints>,
) -> Call {
    let update_framework = Some(Box::new(call::UpdateFramework {
        framework_info: Some(info),
        suppressed_roles,
        offer_constraints,
    }));
    Call {
        update_framework,
        ..of(Type::UpdateFramework)
    }
}
