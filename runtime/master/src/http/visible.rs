//! Removes what a caller may not see from Mesos' endpoints. All their responses are built from a
//! snapshot of the cluster, so the snapshot is filtered once, and no endpoint needs its own filter.

use super::cluster::{Cluster, include};
use super::roles;
use std::collections::HashMap;
use std::sync::Arc;
use tepui_core::access::{Action, Object, Rights};
use tepui_core::model::OperatorState;
use tepui_core::model::{AgentInfo, FrameworkInfo, TaskInfo};
use tepui_core::resources::{Resource, Resources, Role};
use tepui_core_master::leading::{AgentPart, Leading, MaintenanceStatus, Snapshot};
use tepui_process::access::Caller;
use tepui_process::access::objects::{Owner, roles_of};

/// Whether a role may be viewed.
#[must_use]
pub fn role(rights: &Rights, role: &Role) -> bool {
    rights.allows(Action::ViewRoles, &Object::role(role.as_str()))
}

/// Whether the caller may view a framework. This does not imply that the caller may view its tasks.
#[must_use]
pub fn framework(rights: &Rights, info: &FrameworkInfo) -> bool {
    Owner::stamped(info).is_visible(rights, roles_of(info))
}

/// Whether a task of a visible framework may be viewed.
#[must_use]
pub fn task(rights: &Rights, framework: &FrameworkInfo, task: &TaskInfo) -> bool {
    let work = Owner::stamped(framework).task(task);
    rights.allows(Action::ViewTasks, &work.object())
}

/// Whether a resource is unreserved, or reserved for a role that may be viewed.
#[must_use]
pub fn resource(rights: &Rights, item: &Resource) -> bool {
    let reserved = item.kind.reserved_role();
    reserved.is_none_or(|reserved| role(rights, reserved))
}

/// Removes the quotas and weights of roles that the caller may not view.
pub fn filter_settings(rights: &Rights, settings: &mut OperatorState) {
    let may_get = |name: &Role| rights.allows(Action::GetQuotas, &Object::role(name.as_str()));
    settings.quotas.retain(|name, _| may_get(name));
    settings.weights.retain(|name, _| role(rights, name));
}

/// The state of maintenance, without the responses of frameworks that the caller may not view.
#[must_use]
pub fn maintenance(caller: &Caller, leading: &Leading) -> MaintenanceStatus {
    let mut status = leading.maintenance_status();
    if caller.sees_all() {
        return status;
    }
    for (_, answers) in &mut status.draining {
        answers.retain(|answer| {
            let info = leading.framework_info(&answer.framework_id);
            info.is_some_and(|info| framework(caller.rights(), &info))
        });
    }
    status
}

/// Removes the resources that are reserved for roles that the caller may not view.
pub fn filter_agent(rights: &Rights, agent: &mut AgentPart) {
    agent.total = agent.total.filter(|item| resource(rights, item));
    filter_info(rights, &mut agent.info);
}

fn filter_info(rights: &Rights, info: &mut Arc<AgentInfo>) {
    if !info.resources.iter().all(|item| resource(rights, item)) {
        Arc::make_mut(info).resources = info.resources.filter(|item| resource(rights, item));
    }
}

/// Returns the cluster as seen by a caller with these permissions. The resource totals of agents
/// and roles still include the tasks that are hidden from the caller, so that free resources and
/// unused quotas are not overstated.
#[must_use]
pub fn filtered(rights: &Rights, whole: Cluster) -> Cluster {
    let mut sums = roles::all(&whole);
    let mut snapshot = whole.snapshot;
    let mut settings = whole.settings;
    filter_frameworks(rights, &mut snapshot);
    filter_settings(rights, &mut settings);
    let living: HashMap<_, _> = snapshot
        .frameworks
        .iter()
        .filter_map(|part| Some((part.info.id.clone()?, Arc::clone(&part.info))))
        .collect();
    for agent in &mut snapshot.agents {
        filter_agent(rights, agent);
        agent.executors.retain(|executor| {
            living.get(&executor.framework_id).is_some_and(|info| {
                let work = Owner::stamped(info).executor(executor);
                rights.allows(Action::ViewExecutors, &work.object())
            })
        });
    }
    for info in &mut snapshot.agents_recovered {
        filter_info(rights, info);
    }
    sums.retain(|name, sums| {
        sums.frameworks.retain(|id| living.contains_key(id));
        role(rights, name)
    });
    let mut cluster = Cluster::new(snapshot, settings);
    for (own, all) in cluster.agents.iter_mut().zip(&whole.agents) {
        own.used = without_roles(rights, &all.used);
        own.offered = without_roles(rights, &all.offered);
    }
    cluster.roles = Some(sums);
    cluster
}

fn filter_frameworks(rights: &Rights, snapshot: &mut Snapshot) {
    snapshot
        .frameworks
        .retain(|part| framework(rights, &part.info));
    for part in &mut snapshot.frameworks {
        let info = &part.info;
        part.tasks.retain(|one| task(rights, info, &one.info));
        part.tasks_ended
            .retain(|one| task(rights, info, one.info()));
        part.offers.retain(|offer| role(rights, &offer.role));
    }
    let ended = &mut snapshot.frameworks_ended;
    ended.retain(|part| framework(rights, &part.info));
    for part in ended {
        part.tasks
            .retain(|one| task(rights, &part.info, one.info()));
    }
}

/// Returns the resources in `held` that the caller may view. Those that are allocated to a role
/// that the caller may not view are shown as unallocated, to hide the role's name.
fn without_roles(rights: &Rights, held: &Resources) -> Resources {
    let held = held.filter(|item| resource(rights, item));
    let is_own = |item: &Resource| item.kind.allocation.iter().all(|own| role(rights, own));
    let mut shown = held.filter(is_own);
    include(&mut shown, &held.filter(|item| !is_own(item)).unallocated());
    shown
}
