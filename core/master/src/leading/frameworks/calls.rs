//! Handles the schedulers' calls: passes each to the code that is responsible, and answers it.
//!
//! Mesos accepts most calls, and sends no response if there is nothing to do ([`Reject::Dropped`]).

use super::super::Leading;
use super::super::out::Out;
use super::changes::Asker;
use crate::Subscriber;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::Reject;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::{
    CALL_ENTRIES_MAX, Call, CallId, Event, ToMaster, ToScheduler,
};
use tepui_core::resources::Role;

impl Leading {
    /// Handles a scheduler's call and answers it. Through a connection that is not a framework's
    /// event stream yet, only a subscription is allowed.
    pub(in super::super) fn on_call(
        &mut self,
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        mut message: ToMaster,
        out: &mut Out<'_>,
    ) {
        if let Call::Subscribe { framework, .. } = &mut message.call
            && let Err(reject) = self.admit_framework(peer, subscriber.as_deref(), framework, out)
        {
            return self.answer_call(peer, message.id, true, Err(reject), out);
        }
        if self.hold_subscription(peer, subscriber.as_ref(), &message, out) {
            return;
        }
        let ToMaster {
            id,
            framework_id,
            call,
        } = message;
        let subscribes = matches!(call, Call::Subscribe { .. });
        let result = match call {
            Call::Subscribe {
                framework,
                suppressed_roles,
            } => {
                let named = framework_id.is_none() || framework_id == framework.id;
                if named {
                    self.subscribe(peer, &framework, &suppressed_roles, out)
                } else {
                    let why = "'framework_id' differs from 'subscribe.framework_info.id'";
                    Err(Reject::Invalid(why.into()))
                }
            }
            call if call.entries() > CALL_ENTRIES_MAX => {
                let entries = call.entries();
                let most = CALL_ENTRIES_MAX;
                let why = format!("{entries} entries in one call: send at most {most} at a time");
                Err(Reject::Invalid(why))
            }
            call => match self.caller(peer, framework_id.as_ref()) {
                Ok(index) if call == Call::Teardown => {
                    let framework_id = self.frameworks[index].id.clone();
                    let asker = Asker::Scheduler(peer, id);
                    return self.remove_framework(&framework_id, asker, out);
                }
                Ok(index) => self.on_framework_call(index, call, out),
                Err(reject) => Err(reject),
            },
        };
        if subscribes && result.is_ok() {
            let index = self.framework_of(peer).expect("it has just subscribed");
            self.frameworks.set_subscriber(index, subscriber);
        }
        self.answer_call(peer, id, subscribes, result, out);
    }

    fn answer_call(
        &self,
        peer: Peer,
        id: CallId,
        subscribes: bool,
        result: Result<(), Reject>,
        out: &mut Out<'_>,
    ) {
        // Without a call id there is no reply, so a rejected subscription is reported as an error
        // event.
        if let (Err(reject), true, 0) = (&result, subscribes, id.0) {
            let message = reject.to_string();
            out.event(peer, Event::Error { message });
            if !self.peers.contains_key(&peer) {
                out.close(peer);
            }
        }
        if id.0 != 0 {
            let message = ToScheduler::Reply { id, result };
            out.send_to_scheduler(peer, message);
        }
    }

    /// The framework that is subscribed through this connection. Fails if the call names another
    /// one.
    fn caller(&self, peer: Peer, named: Option<&FrameworkId>) -> Result<FrameworkIndex, Reject> {
        if named.is_some_and(|named| self.frameworks.find(named).is_none()) {
            let why = "Framework cannot be found";
            return Err(Reject::NoSuchFramework(why.into()));
        }
        let Some(index) = self.framework_of(peer) else {
            let why = "Framework is not subscribed";
            return Err(Reject::NotSubscribed(why.into()));
        };
        let id = &self.frameworks[index].id;
        if named.is_some_and(|named| named != id) {
            let why = alloc::format!("this connection is the one of framework {id}");
            return Err(Reject::NotSubscribed(why));
        }
        Ok(index)
    }

    fn on_framework_call(
        &mut self,
        index: FrameworkIndex,
        call: Call,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        match call {
            Call::Accept {
                offer_ids,
                operations,
                filters,
            } => self.accept(index, &offer_ids, operations, filters, out),
            Call::Decline { offer_ids, filters } => self.decline(index, &offer_ids, filters, out),
            Call::Revive { roles } => {
                let roles = self.own_roles(index, roles, "revive")?;
                self.frameworks.revive(index, &roles);
                self.allocation.revive(index, &roles);
                self.revive_claims(index);
            }
            Call::Suppress { roles } => {
                let roles = self.own_roles(index, roles, "suppression")?;
                self.allocation.suppress(index, &roles);
                self.frameworks.suppress(index, roles);
            }
            answer @ (Call::AcceptInverseOffers { .. } | Call::DeclineInverseOffers { .. }) => {
                self.on_inverse_call(index, &answer, out);
            }
            Call::AcknowledgeOperationStatus {
                agent_id,
                operation_id,
                update_id,
            } => {
                let done =
                    self.acknowledge_operation(index, &agent_id, &operation_id, update_id, out);
                return done.map_err(Reject::Dropped);
            }
            Call::ReconcileOperations { operations } => {
                self.reconcile_operations(index, &operations, out);
            }
            // Has no effect: the allocator makes offers to the framework with the smallest share,
            // not to one that requests resources.
            Call::Request => {}
            Call::RequestResources(requests) => {
                return self.on_resource_requests(index, requests, out);
            }
            Call::Claims(claims) => return self.on_claims(index, claims, out),
            Call::Replicated(_) => {
                let why = "the master's node handles the messages of replicated schedulers";
                return Err(Reject::Invalid(why.into()));
            }
            call => return self.on_task_call(index, call, out),
        }
        Ok(())
    }

    /// Handles calls about tasks, executors and the framework's description.
    fn on_task_call(
        &mut self,
        index: FrameworkIndex,
        call: Call,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        match call {
            Call::Kill {
                task_id,
                agent_id,
                grace,
            } => self.kill(index, &task_id, agent_id.as_ref(), grace, out),
            Call::Reconcile { tasks } => self.reconcile(index, &tasks, out),
            Call::Acknowledge {
                agent_id,
                task_id,
                update_id,
            } => return self.acknowledge(index, &agent_id, &task_id, update_id, out),
            Call::Shutdown {
                executor_id,
                agent_id,
            } => {
                let message = ToAgent::ShutdownExecutor {
                    framework_id: self.frameworks[index].id.clone(),
                    executor_id,
                };
                return self.send_to_executor(&agent_id, message, out);
            }
            Call::Message {
                agent_id,
                executor_id,
                data,
            } => {
                let message = ToAgent::FrameworkMessage {
                    framework_id: self.frameworks[index].id.clone(),
                    executor_id,
                    data,
                };
                return self.send_to_executor(&agent_id, message, out);
            }
            Call::UpdateFramework {
                mut framework,
                suppressed_roles,
            } => {
                if let Some(subscriber) = &self.frameworks[index].subscriber {
                    super::rights::describe_as(subscriber, &mut framework, out)?;
                }
                return self.update_framework(index, &framework, &suppressed_roles, out);
            }
            call => unreachable!("{call:?} is handled before"),
        }
        Ok(())
    }

    /// The roles that a call names, or all of the framework's if it names none. The call is
    /// rejected if one of them is not the framework's.
    fn own_roles(
        &self,
        index: FrameworkIndex,
        roles: Vec<Role>,
        what: &str,
    ) -> Result<Vec<Role>, Reject> {
        let own = &self.frameworks[index].info.roles;
        if let Some(other) = roles.iter().find(|role| !own.contains(role)) {
            let why = alloc::format!(
                "{what} role '{other}' is not one of the frameworks's subscribed roles"
            );
            return Err(Reject::Dropped(why));
        }
        Ok(if roles.is_empty() { own.clone() } else { roles })
    }
}
