//! The permission that each call and each change requires. Both matches list every variant, so a
//! new variant does not compile until it is given a permission.

use crate::http::master::MasterHttp;
use crate::http::mesos::metrics::METRICS;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::access::{Action, Object};
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::message::hosts::{DrainMethod, HostOrder};
use tepui_core::message::operator::Request;
use tepui_core::model::{FrameworkInfo, ResourceOperation, TaskInfo};
use tepui_core::resources::Resources;
use tepui_mesos::v1::master::call::Type;
use tepui_process::access::Caller;
use tepui_process::access::objects::{Owner, roles_of};

/// The permission that a call requires. `None` for a call that changes something:
/// [`MasterHttp::authorize`] checks the objects that such a call affects. Responses that list
/// roles, frameworks or tasks are filtered afterwards.
pub const fn of_call(kind: Type) -> Option<(Action, Object<'static>)> {
    let action = match kind {
        Type::GetMetrics => return Some((Action::GetEndpoints, Object::endpoint(METRICS))),
        Type::Unknown
        | Type::GetHealth
        | Type::GetVersion
        | Type::GetLoggingLevel
        | Type::GetMaster
        | Type::GetState
        | Type::GetAgents
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetRoles
        | Type::GetWeights
        | Type::GetQuota
        | Type::Subscribe => Action::ViewCluster,
        Type::GetFlags => Action::ViewFlags,
        Type::SetLoggingLevel => Action::SetLogLevel,
        Type::ListFiles | Type::ReadFile => Action::AccessMesosLogs,
        Type::GetMaintenanceSchedule => Action::GetMaintenanceSchedules,
        Type::GetMaintenanceStatus => Action::GetMaintenanceStatuses,
        Type::UpdateWeights
        | Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume
        | Type::UpdateMaintenanceSchedule
        | Type::StartMaintenance
        | Type::StopMaintenance
        | Type::DrainAgent
        | Type::DeactivateAgent
        | Type::ReactivateAgent
        | Type::UpdateQuota
        | Type::SetQuota
        | Type::RemoveQuota
        | Type::Teardown
        | Type::MarkAgentGone => return None,
    };
    Some((action, Object::CLUSTER))
}

/// The result of a permission check. The error is the message for the caller.
type Decision = Result<(), String>;

fn decide(caller: &Caller, action: Action, object: &Object<'_>) -> Decision {
    caller.decide(action, object).map_err(|error| error.message)
}

impl MasterHttp {
    /// Checks the caller's permission on each object of a change, and records the result for the
    /// audit log.
    ///
    /// # Errors
    /// The message for the caller.
    pub(crate) async fn authorize(&self, caller: &Caller, request: &Request) -> Decision {
        if caller.is_open() {
            return Ok(());
        }
        let whole = |action| decide(caller, action, &Object::CLUSTER);
        match request {
            Request::UpdateQuota { configs, .. } => {
                let roles = configs.iter().map(|one| Object::role(&one.role));
                each(caller, Action::UpdateQuotas, roles.collect())
            }
            Request::SetQuota { role, .. }
            | Request::RemoveQuota { role, .. }
            | Request::SetPreemptible { role, .. } => {
                decide(caller, Action::UpdateQuotas, &Object::role(role))
            }
            Request::UpdateWeights { weights } => {
                let roles = weights.iter().map(|one| Object::role(&one.role));
                each(caller, Action::UpdateWeights, roles.collect())
            }
            Request::UpdateMaintenanceSchedule { .. } => whole(Action::UpdateMaintenanceSchedules),
            Request::StartMaintenance { .. } => whole(Action::StartMaintenances),
            Request::StopMaintenance { .. } => whole(Action::StopMaintenances),
            Request::MarkAgentGone { .. } => whole(Action::MarkAgentsGone),
            Request::DrainAgent { config, .. } if config.mark_gone => {
                whole(Action::DrainAgents).and_then(|()| whole(Action::MarkAgentsGone))
            }
            Request::DrainAgent { .. } => whole(Action::DrainAgents),
            Request::DeactivateAgent { .. } => whole(Action::DeactivateAgents),
            Request::ReactivateAgent { .. } => whole(Action::ReactivateAgents),
            Request::Operate { operation, .. } => of_operation(caller, operation),
            Request::Teardown { framework_id } | Request::ForgetFilters { framework_id, .. } => {
                self.of_framework(caller, Action::TeardownFrameworks, framework_id)
                    .await
            }
            Request::RescindOffers { framework_id, .. } => {
                self.of_framework(caller, Action::RescindOffers, framework_id)
                    .await
            }
            Request::KillTask {
                framework_id,
                task_id,
                ..
            } => match self.described(framework_id, task_id).await {
                Some((framework, task)) => {
                    let work = Owner::stamped(&framework).task(&task);
                    decide(caller, Action::KillTasks, &work.object())
                }
                None => whole(Action::KillTasks),
            },
            Request::StartProcedure { order, .. } => of_procedure(caller, order),
            Request::RemoveScheduler { .. }
            | Request::ChangeAccess(_)
            | Request::CancelProcedure { .. } => whole(Action::Administer),
        }
    }

    async fn of_framework(&self, caller: &Caller, action: Action, id: &FrameworkId) -> Decision {
        let id = id.clone();
        let info = self
            .node
            .inspect(move |node| node.leading()?.framework_info(&id));
        match info.await.flatten() {
            Some(info) => each(
                caller,
                action,
                Owner::stamped(&info).objects(roles_of(&info)),
            ),
            // The framework is unknown, but may subscribe with any role before the node handles the
            // request. So require permission on the whole cluster.
            None => decide(caller, action, &Object::CLUSTER),
        }
    }

    async fn described(
        &self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Option<(Arc<FrameworkInfo>, Arc<TaskInfo>)> {
        let framework_id = framework_id.clone();
        let task_id = task_id.clone();
        let found = self.node.inspect(move |node| {
            let leading = node.leading()?;
            let task = leading.known_task(&framework_id, &task_id)?;
            Some((leading.framework_info(&framework_id)?, task.info))
        });
        found.await.flatten()
    }
}

/// Checks the permission on each object. A change without objects requires permission on the whole
/// cluster.
fn each(caller: &Caller, action: Action, mut objects: Vec<Object<'_>>) -> Decision {
    objects.dedup();
    if objects.is_empty() {
        objects.push(Object::CLUSTER);
    }
    objects
        .iter()
        .try_for_each(|object| decide(caller, action, object))
}

/// A plain drain needs no permission on apps, because it only treats their tasks more gently than
/// `DRAIN_AGENT` does.
fn of_procedure(caller: &Caller, order: &HostOrder) -> Decision {
    let whole = |action| decide(caller, action, &Object::CLUSTER);
    match order {
        HostOrder::Drain(drain) => {
            if matches!(drain.method, DrainMethod::StartFirst { .. }) {
                whole(Action::DeactivateAgents)?;
            }
            if drain.config.mark_gone {
                whole(Action::MarkAgentsGone)?;
            }
            whole(Action::DrainAgents)
        }
        HostOrder::Rebalance(plan) => {
            let apps = BTreeSet::from_iter(plan.moves.iter().map(|one| one.app.as_str()));
            let apps = apps.into_iter().map(Object::app);
            each(caller, Action::KillTasks, apps.collect())
        }
        HostOrder::Remove(_) => whole(Action::Administer),
    }
}

fn of_operation(caller: &Caller, operation: &ResourceOperation) -> Decision {
    let (action, resources) = Action::of_operation(operation);
    let objects = match operation {
        // A reserve operation with a `source` can replace all of the source's reservations, not
        // only the last one. So it requires permission to unreserve each of them.
        ResourceOperation::Reserve { source, .. } if !source.is_empty() => {
            let replaced = reservations(source);
            if !replaced.is_empty() {
                each(caller, Action::UnreserveResources, replaced)?;
            }
            reservations(resources)
        }
        _ => Vec::from_iter(resources.iter().map(|item| Object::resource(action, item))),
    };
    // Only administrators may name another principal in a reservation or volume, because ACLs use
    // that principal to decide who may undo the operation.
    let signs = matches!(action, Action::ReserveResources | Action::CreateVolumes);
    let is_foreign = |one: &&Object<'_>| one.principal.is_some() && one.principal != caller.name();
    match objects.iter().find(is_foreign) {
        Some(object) if signs && !caller.rights().is_admin() => {
            let what = "reserve or create in the name of another principal";
            Err(caller.forbid(action, object, what))
        }
        _ => each(caller, action, objects),
    }
}

fn reservations(resources: &Resources) -> Vec<Object<'_>> {
    let all = resources
        .iter()
        .flat_map(|item| item.kind.reservations.iter());
    Vec::from_iter(all.map(|level| Object {
        principal: level.principal.as_deref(),
        ..Object::role(level.role.as_str())
    }))
}
