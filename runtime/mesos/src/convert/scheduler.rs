//! Converts the messages of Mesos' scheduler API to and from the core's types.

use super::resources::{self, Form, role_to_core};
use super::{ConvertError, agent, framework, ids, offer, operation, status, task, wants};
use crate::v1;
use crate::v1::scheduler::{Call as V1Call, Event as V1Event, call, event};
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::ids::{FrameworkId, OfferId};
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{Call, Event};
use tepui_core::model::{Capabilities, FrameworkInfo, MasterInfo, ResourceRequest};
use tepui_core::resources::Role;
use tepui_core::time::Wall;

/// A call and the framework that sent it.
#[derive(Clone, Debug, PartialEq)]
pub struct Called {
    /// The id of the framework that sent the call. `None` only if a new framework subscribes.
    pub framework_id: Option<FrameworkId>,
    /// The call.
    pub call: Call,
}

fn invalid(error: &ConvertError) -> Reject {
    Reject::Invalid(format!("Failed to validate scheduler::Call: {error}"))
}

fn missing(field: &str) -> Reject {
    invalid(&ConvertError::missing(field))
}

/// Converts a scheduler's call, after the checks that need only the call itself.
///
/// # Errors
/// [`Reject::Invalid`] where Mesos returns 400, [`Reject::Refused`] where it opens the stream and
/// sends an error event, [`Reject::Dropped`] where it accepts the call and ignores it.
pub fn call_to_core(call: &V1Call) -> Result<Called, Reject> {
    let Some(r#type) = call.r#type else {
        return Err(missing("type"));
    };
    let framework_id = ids::optional_framework_id(call.framework_id.as_ref());
    if r#type == call::Type::Subscribe {
        return subscribe(call, framework_id);
    }
    let Some(framework_id) = framework_id.map_err(|_| no_such_framework())? else {
        return Err(missing("framework_id"));
    };
    let call = match r#type {
        call::Type::Accept => accept(call, &framework_id)?,
        call::Type::UpdateFramework => update_framework(call)?,
        _ => rest(call, r#type)?,
    };
    Ok(Called {
        framework_id: Some(framework_id),
        call,
    })
}

/// The error for a call with an invalid framework id, which no framework can have.
fn no_such_framework() -> Reject {
    Reject::NoSuchFramework("Framework cannot be found".to_owned())
}

fn subscribe(
    call: &V1Call,
    framework_id: Result<Option<FrameworkId>, ConvertError>,
) -> Result<Called, Reject> {
    let subscribe = call
        .subscribe
        .as_ref()
        .ok_or_else(|| missing("subscribe"))?;
    let info = subscribe
        .framework_info
        .as_ref()
        .ok_or_else(|| missing("framework_info"))?;
    check_same_id(call, info, "subscribe")?;
    let refused = |error: ConvertError| Reject::Refused(error.to_string());
    let mut framework = framework::to_core(info).map_err(refused)?;
    let constraints = subscribe.offer_constraints.clone().unwrap_or_default();
    wants::add(&mut framework, &constraints).map_err(refused)?;
    let suppressed = suppressed(&subscribe.suppressed_roles, &framework).map_err(refused)?;
    Ok(Called {
        framework_id: framework_id.map_err(refused)?,
        call: Call::Subscribe {
            framework: Arc::new(framework),
            suppressed_roles: suppressed,
        },
    })
}

/// Checks that a call and the description in its `part` name the same framework, or none.
fn check_same_id(call: &V1Call, info: &v1::FrameworkInfo, part: &str) -> Result<(), Reject> {
    let value = |id: &Option<v1::FrameworkId>| id.clone().and_then(|id| id.value);
    if value(&call.framework_id).unwrap_or_default() == value(&info.id).unwrap_or_default() {
        return Ok(());
    }
    let text = format!("'framework_id' differs from '{part}.framework_info.id'");
    Err(invalid(&ConvertError(text)))
}

fn update_framework(call: &V1Call) -> Result<Call, Reject> {
    let update = call
        .update_framework
        .as_ref()
        .ok_or_else(|| missing("update_framework"))?;
    let info = update
        .framework_info
        .as_ref()
        .ok_or_else(|| missing("framework_info"))?;
    check_same_id(call, info, "update_framework")?;
    let mut framework = framework::to_core(info).map_err(|error| {
        Reject::Invalid(format!("Supplied FrameworkInfo is not valid: {error}"))
    })?;
    let constraints = update.offer_constraints.clone().unwrap_or_default();
    let wrong = |error| Reject::Invalid(format!("'UpdateFramework' call is not valid: {error}"));
    wants::add(&mut framework, &constraints).map_err(wrong)?;
    let suppressed = suppressed(&update.suppressed_roles, &framework).map_err(wrong)?;
    Ok(Call::UpdateFramework {
        framework: Arc::new(framework),
        suppressed_roles: suppressed,
    })
}

/// The roles for which the framework suppresses offers.
///
/// # Errors
/// If the framework does not have one of these roles.
fn suppressed(texts: &[String], framework: &FrameworkInfo) -> Result<Vec<Role>, ConvertError> {
    let has = |text: &&str| framework.roles.iter().any(|role| role.as_str() == *text);
    let texts: BTreeSet<&str> = texts.iter().map(String::as_str).collect();
    let strange: Vec<&str> = texts.iter().copied().filter(|text| !has(text)).collect();
    if !strange.is_empty() {
        let strange = strange.join(", ");
        return Err(ConvertError(format!(
            "Suppressed roles {{ {strange} }} are not contained in the set of roles"
        )));
    }
    let roles = framework
        .roles
        .iter()
        .filter(|role| texts.contains(role.as_str()));
    Ok(roles.cloned().collect())
}

fn accept(call: &V1Call, framework_id: &FrameworkId) -> Result<Call, Reject> {
    let accept = call.accept.as_ref().ok_or_else(|| missing("accept"))?;
    Ok(Call::Accept {
        offer_ids: offer_ids(&accept.offer_ids)?,
        operations: operation::list_to_core(&accept.operations, framework_id),
        filters: offer::filters_to_core(accept.filters.as_ref()),
    })
}

fn offer_ids(list: &[v1::OfferId]) -> Result<Vec<OfferId>, Reject> {
    let ids = list.iter().map(|id| ids::offer_id(Some(id)));
    ids.collect::<Result<_, _>>()
        .map_err(|error| invalid(&error))
}

/// The roles of a REVIVE or SUPPRESS call. As in Mesos, a call with an invalid role is accepted and
/// ignored.
fn roles(texts: &[String]) -> Result<Vec<Role>, Reject> {
    let roles = texts
        .iter()
        .map(|text| role_to_core(text))
        .collect::<Result<_, _>>();
    roles.map_err(|error: ConvertError| Reject::Dropped(error.to_string()))
}

/// Converts the calls that contain little more than ids and roles. If the id of a task, agent or
/// executor is invalid, it cannot exist, and the call is accepted and ignored.
fn rest(call: &V1Call, r#type: call::Type) -> Result<Call, Reject> {
    let dropped = |error: ConvertError| Reject::Dropped(error.to_string());
    let no = |field| move || missing(field);
    Ok(match r#type {
        call::Type::Teardown => Call::Teardown,
        call::Type::Decline => {
            let decline = call.decline.as_ref().ok_or_else(no("decline"))?;
            Call::Decline {
                offer_ids: offer_ids(&decline.offer_ids)?,
                filters: offer::filters_to_core(decline.filters.as_ref()),
            }
        }
        call::Type::Revive => Call::Revive {
            roles: roles(call.revive.as_ref().map_or(&[], |one| &one.roles))?,
        },
        call::Type::Suppress => Call::Suppress {
            roles: roles(call.suppress.as_ref().map_or(&[], |one| &one.roles))?,
        },
        call::Type::Kill => {
            let kill = call.kill.as_ref().ok_or_else(no("kill"))?;
            Call::Kill {
                task_id: ids::task_id(kill.task_id.as_ref()).map_err(dropped)?,
                agent_id: ids::optional_agent_id(kill.agent_id.as_ref()).map_err(dropped)?,
                grace: task::grace_to_core(kill.kill_policy.as_ref()),
            }
        }
        call::Type::Shutdown => {
            let shutdown = call.shutdown.as_ref().ok_or_else(no("shutdown"))?;
            Call::Shutdown {
                executor_id: ids::executor_id(shutdown.executor_id.as_ref()).map_err(dropped)?,
                agent_id: ids::agent_id(shutdown.agent_id.as_ref()).map_err(dropped)?,
            }
        }
        call::Type::Message => {
            let message = call.message.as_ref().ok_or_else(no("message"))?;
            Call::Message {
                agent_id: ids::agent_id(message.agent_id.as_ref()).map_err(dropped)?,
                executor_id: ids::executor_id(message.executor_id.as_ref()).map_err(dropped)?,
                data: message.data.as_deref().unwrap_or_default().into(),
            }
        }
        call::Type::Request => {
            let request = call.request.as_ref().ok_or_else(no("request"))?;
            Call::RequestResources(
                request
                    .requests
                    .iter()
                    .filter_map(request_to_core)
                    .collect(),
            )
        }
        call::Type::AcceptInverseOffers => {
            let accept = call
                .accept_inverse_offers
                .as_ref()
                .ok_or_else(no("accept_inverse_offers"))?;
            Call::AcceptInverseOffers {
                offer_ids: offer_ids(&accept.inverse_offer_ids)?,
                filters: offer::filters_to_core(accept.filters.as_ref()),
            }
        }
        call::Type::DeclineInverseOffers => {
            let decline = call
                .decline_inverse_offers
                .as_ref()
                .ok_or_else(no("decline_inverse_offers"))?;
            Call::DeclineInverseOffers {
                offer_ids: offer_ids(&decline.inverse_offer_ids)?,
                filters: offer::filters_to_core(decline.filters.as_ref()),
            }
        }
        _ => words(call, r#type)?,
    })
}

/// Calls that acknowledge or reconcile the statuses of tasks and operations.
fn words(call: &V1Call, r#type: call::Type) -> Result<Call, Reject> {
    let dropped = |error: ConvertError| Reject::Dropped(error.to_string());
    let no = |field| move || missing(field);
    Ok(match r#type {
        call::Type::Acknowledge => {
            let acknowledge = call.acknowledge.as_ref().ok_or_else(no("acknowledge"))?;
            let update_id = ids::update_id(acknowledge.uuid.as_deref());
            Call::Acknowledge {
                update_id: update_id.map_err(|error| invalid(&error))?,
                agent_id: ids::agent_id(acknowledge.agent_id.as_ref()).map_err(dropped)?,
                task_id: ids::task_id(acknowledge.task_id.as_ref()).map_err(dropped)?,
            }
        }
        call::Type::AcknowledgeOperationStatus => {
            let acknowledge = call
                .acknowledge_operation_status
                .as_ref()
                .ok_or_else(no("acknowledge_operation_status"))?;
            let update_id =
                ids::update_id(acknowledge.uuid.as_deref()).map_err(|error| invalid(&error))?;
            let agent_id = acknowledge.agent_id.as_ref().ok_or_else(no("agent_id"))?;
            let operation_id = ids::operation_id(acknowledge.operation_id.as_ref());
            Call::AcknowledgeOperationStatus {
                agent_id: ids::agent_id(Some(agent_id)).map_err(dropped)?,
                operation_id: operation_id.map_err(dropped)?,
                update_id,
            }
        }
        call::Type::Reconcile => {
            let reconcile = call.reconcile.as_ref().ok_or_else(no("reconcile"))?;
            let tasks = reconcile
                .tasks
                .iter()
                .map(|task| {
                    let agent_id = ids::optional_agent_id(task.agent_id.as_ref())?;
                    Ok((ids::task_id(task.task_id.as_ref())?, agent_id))
                })
                .collect::<Result<_, _>>();
            Call::Reconcile {
                tasks: tasks.map_err(|error| invalid(&error))?,
            }
        }
        call::Type::ReconcileOperations => {
            let reconcile = call
                .reconcile_operations
                .as_ref()
                .ok_or_else(no("reconcile_operations"))?;
            let operations = reconcile
                .operations
                .iter()
                .map(|operation| {
                    let agent_id = ids::optional_agent_id(operation.agent_id.as_ref())?;
                    Ok((
                        ids::operation_id(operation.operation_id.as_ref())?,
                        agent_id,
                    ))
                })
                .collect::<Result<_, _>>();
            Call::ReconcileOperations {
                operations: operations.map_err(|error| invalid(&error))?,
            }
        }
        // Only the type UNKNOWN is left. For this type, the caller returns 501 instead of this
        // error.
        _ => return Err(Reject::Dropped("the call is of no known type".to_owned())),
    })
}

/// Converts an event for a framework with these capabilities. `now` is the timestamp of the
/// statuses that are created here, for malformed tasks.
#[must_use]
pub fn event_to_v1(event: &Event, capabilities: Capabilities, now: Wall) -> V1Event {
    let form = Form::of_framework(capabilities);
    let mut out = V1Event::default();
    match event {
        Event::Subscribed {
            framework_id,
            heartbeat_interval,
            master,
            ..
        } => {
            out.r#type = Some(event::Type::Subscribed);
            out.subscribed = Some(event::Subscribed {
                framework_id: Some(ids::framework_id_to_v1(framework_id)),
                heartbeat_interval_seconds: Some(heartbeat_interval.as_secs_f64()),
                master_info: Some(leader_to_v1(master)),
            });
        }
        Event::Offers(offers) => {
            let offers = offers
                .iter()
                .map(|one| offer::to_framework(one, capabilities));
            out.r#type = Some(event::Type::Offers);
            out.offers = Some(event::Offers {
                offers: offers.collect(),
            });
        }
        Event::InverseOffers(offers) => {
            let offers = offers.iter().map(|one| offer::inverse_to_v1(one, form));
            out.r#type = Some(event::Type::InverseOffers);
            out.inverse_offers = Some(event::InverseOffers {
                inverse_offers: offers.collect(),
            });
        }
        Event::Heartbeat => out.r#type = Some(event::Type::Heartbeat),
        Event::Error { message } => {
            let message = Some(message.clone());
            out.r#type = Some(event::Type::Error);
            out.error = Some(event::Error { message });
        }
        _ => told_to_v1(event, form, now, &mut out),
    }
    out
}

/// Converts one request. Mesos rejects none, so one that is malformed or has no scalars is dropped.
fn request_to_core(request: &v1::Request) -> Option<ResourceRequest> {
    let wanted = resources::to_core(&request.resources).ok()?;
    let amounts = wanted.quantities();
    if amounts.is_zero() {
        return None;
    }
    Some(ResourceRequest {
        agent_id: ids::optional_agent_id(request.agent_id.as_ref()).ok()?,
        role: wanted.iter().find_map(|item| item.kind.allocation.clone()),
        amounts,
    })
}

fn told_to_v1(event: &Event, form: Form, now: Wall, out: &mut V1Event) {
    let update = |status, out: &mut V1Event| {
        out.r#type = Some(event::Type::Update);
        out.update = Some(event::Update {
            status: Some(status),
        });
    };
    match event {
        Event::Update { status } => update(status::to_v1(status), out),
        Event::Malformed {
            task,
            state,
            reason,
        } => update(status::malformed_to_v1(task, *state, *reason, now), out),
        Event::Rescind { offer_id } => {
            let offer_id = Some(ids::offer_id_to_v1(offer_id));
            out.r#type = Some(event::Type::Rescind);
            out.rescind = Some(event::Rescind { offer_id });
        }
        Event::RescindInverseOffer { offer_id } => {
            let inverse_offer_id = Some(ids::offer_id_to_v1(offer_id));
            out.r#type = Some(event::Type::RescindInverseOffer);
            out.rescind_inverse_offer = Some(event::RescindInverseOffer { inverse_offer_id });
        }
        Event::Message {
            agent_id,
            executor_id,
            data,
        } => {
            out.r#type = Some(event::Type::Message);
            out.message = Some(event::Message {
                agent_id: Some(ids::agent_id_to_v1(agent_id)),
                executor_id: Some(ids::executor_id_to_v1(executor_id)),
                data: Some(data.to_vec()),
            });
        }
        Event::Failure {
            agent_id,
            executor_id,
            status,
        } => {
            out.r#type = Some(event::Type::Failure);
            out.failure = Some(event::Failure {
                agent_id: Some(ids::agent_id_to_v1(agent_id)),
                executor_id: executor_id.as_ref().map(ids::executor_id_to_v1),
                status: status.map(status::raw_exit_status),
            });
        }
        Event::UpdateOperationStatus { status } => {
            let status = Some(operation::status_to_v1(status, form));
            out.r#type = Some(event::Type::UpdateOperationStatus);
            out.update_operation_status = Some(event::UpdateOperationStatus { status });
        }
        Event::Subscribed { .. }
        | Event::Offers(_)
        | Event::InverseOffers(_)
        | Event::Heartbeat
        | Event::Error { .. } => {}
    }
}

/// Converts the leader's description for schedulers. The JSON codecs of older schedulers reject
/// messages with unknown capabilities. So, as in Mesos 1.11, the newest capability is left out.
fn leader_to_v1(master: &MasterInfo) -> v1::MasterInfo {
    use v1::master_info::capability::Type;
    let mut info = agent::master_to_v1(master);
    for capability in &mut info.capabilities {
        capability.r#type = capability.r#type.filter(|kind| *kind != Type::QuotaV2);
    }
    info
}
