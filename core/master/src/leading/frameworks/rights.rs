//! Checks schedulers' calls against the permissions of their principals.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::out::Out;
use crate::Subscriber;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Rights};
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::Peer;
use tepui_core::message::Reject;
use tepui_core::message::scheduler::Event;
use tepui_core::model::{ExecutorInfo, FrameworkInfo, ResourceOperation, TaskInfo};
use tepui_core::resources::Role;

/// Records a refusal for the audit log.
pub(super) fn deny(
    subscriber: &Subscriber,
    action: Action,
    why: String,
    out: &mut Out<'_>,
) -> Reject {
    out.notice(Notice::denied(&subscriber.principal, action.name(), &why));
    Reject::Forbidden(why)
}

/// Checks that the subscriber may use the principal and the roles that its `FrameworkInfo` names,
/// and then sets the principal in `info`.
pub(super) fn describe_as(
    subscriber: &Subscriber,
    info: &mut Arc<FrameworkInfo>,
    out: &mut Out<'_>,
) -> Result<(), Reject> {
    let own = &subscriber.principal;
    if let Some(named) = info.principal.as_ref().filter(|named| *named != own)
        && !subscriber.is_instance()
    {
        let why = format!(
            "Authenticated principal '{own}' does not match principal '{named:.255}' set in \
             `FrameworkInfo`"
        );
        return Err(deny(subscriber, Action::RegisterFrameworks, why, out));
    }
    check_roles(subscriber, &info.roles, out)?;
    if info.principal.as_ref() != Some(own) {
        Arc::make_mut(info).principal = Some(own.clone());
    }
    Ok(())
}

fn check_roles(subscriber: &Subscriber, roles: &[Role], out: &mut Out<'_>) -> Result<(), Reject> {
    let action = Action::RegisterFrameworks;
    let rights = &subscriber.rights;
    let mut roles = roles.iter();
    let what = match roles.find(|role| !rights.allows(action, &Object::role(role.as_str()))) {
        Some(role) => format!("use role '{role}'"),
        None if rights.allows_some(action) => return Ok(()),
        None => String::from("subscribe"),
    };
    let why = format!(
        "Not authorized to {what}: the principal '{}' needs the verb 'run' on the role",
        subscriber.principal
    );
    Err(deny(subscriber, action, why, out))
}

impl Leading {
    /// Ends the subscription of a scheduler that has lost the permission for one of its roles.
    pub(in super::super) fn on_rights_changed(
        &mut self,
        peer: Peer,
        rights: &Arc<Rights>,
        out: &mut Out<'_>,
    ) {
        self.frameworks.changes.set_rights(peer, rights);
        let Some(index) = self.framework_of(peer) else {
            return;
        };
        let Some(mut subscriber) = self.frameworks[index].subscriber.clone() else {
            return;
        };
        let was_admin = subscriber.rights.is_admin();
        Arc::make_mut(&mut subscriber).rights = rights.clone();
        let checked = check_roles(&subscriber, &self.frameworks[index].info.roles, out);
        self.frameworks.set_subscriber(index, Some(subscriber));
        self.claims.replan(index);
        if let Err(why) = checked {
            let message = why.to_string();
            out.event(peer, Event::Error { message });
            out.close(peer);
            self.on_disconnected(peer, out);
        } else if was_admin {
            // The principal was an administrator until now, and offers to administrators may have
            // no timeout. Rescind them, so that it cannot hold them forever.
            let numbers = Vec::from_iter(self.offers.of_framework(index).iter().copied());
            self.rescind(&numbers, out);
        }
    }

    /// Checks that a framework may launch a task. `executor` is that of the task's group.
    pub(in super::super) fn authorize_task(
        &self,
        framework: FrameworkIndex,
        task: &TaskInfo,
        executor: Option<&ExecutorInfo>,
        out: &mut Out<'_>,
    ) -> Result<(), String> {
        let framework = &self.frameworks[framework];
        let Some(subscriber) = framework.restricted() else {
            return Ok(());
        };
        let executor = executor.or(task.executor.as_deref());
        let launch = match self.launch_reader {
            Some(read) => read(task, executor, &framework.info.user),
            None => Err(String::from("this master cannot read tasks")),
        };
        let allowed = match launch {
            Ok(launch) => subscriber
                .rights
                .may_launch(&launch)
                .map_err(|denied| denied.to_string()),
            Err(why) => Err(format!("launch what cannot be checked: {why}")),
        };
        allowed.map_err(|what| {
            let id = &task.task_id;
            let principal = &subscriber.principal;
            let why = format!(
                "Task '{id}' is not authorized to launch: the principal '{principal}' may not \
                 {what:.1024}"
            );
            deny(subscriber, Action::RunTasks, why, out).to_string()
        })
    }

    /// Checks that a framework may change these reservations or volumes.
    pub(in super::super) fn authorize_operation(
        &self,
        framework: FrameworkIndex,
        operation: &ResourceOperation,
        out: &mut Out<'_>,
    ) -> Result<(), String> {
        let Some(subscriber) = self.frameworks[framework].restricted() else {
            return Ok(());
        };
        let (action, resources) = Action::of_operation(operation);
        for item in resources {
            if !subscriber
                .rights
                .allows(action, &Object::resource(action, item))
            {
                let name = action.name();
                let principal = &subscriber.principal;
                let why =
                    format!("the principal '{principal}' is not authorized to {name}: {item}");
                return Err(deny(subscriber, action, why, out).to_string());
            }
        }
        Ok(())
    }

    /// The principal that the framework's reservations and volumes must name. `None` for a
    /// replicated scheduler: the master assigns a principal to its framework, but does not tell the
    /// scheduler.
    pub(in super::super) fn signer(&self, framework: FrameworkIndex) -> Option<&str> {
        let framework = &self.frameworks[framework];
        let is_instance = framework
            .subscriber
            .as_ref()
            .is_some_and(|one| one.is_instance());
        if is_instance {
            return None;
        }
        framework.info.principal.as_deref()
    }
}
