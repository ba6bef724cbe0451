//! Authorizes the API calls that act on a container.

use super::super::AgentHttp;
use super::super::executor::proof::OwnExecutor;
use super::super::needs::{CallNeed, forbidden, of_call};
use super::call::Part;
use crate::container::ownership::Ownership;
use axum::http::request::Parts;
use std::sync::Arc;
use tepui_core::access::{Action, ImageName, Launch, Object};
use tepui_core::ids::ContainerId;
use tepui_mesos::launch::{CLUSTER_NETWORK, of_parts, of_task};
use tepui_mesos::media::Refusal;
use tepui_mesos::v1::agent::call::Type;
use tepui_process::access::Caller;

/// The client that sent an API call to the agent, for the permission checks of that call.
#[derive(Clone, Debug)]
pub(in super::super) struct Sender {
    pub(in super::super) caller: Caller,
    /// The sender's container, if the sender is an executor.
    pub(in super::super) executor: Option<ContainerId>,
}

/// The access control data of the executor in which a container is nested.
struct Around {
    owners: Vec<Ownership>,
    /// The permissions that were required to launch the executor's tasks.
    launches: Vec<Launch>,
}

impl Sender {
    pub(in super::super) fn in_head(head: &Parts) -> Sender {
        let own = head.extensions.get::<OwnExecutor>();
        Sender {
            caller: Caller::in_head(head),
            executor: own.map(|own| own.0.clone()),
        }
    }

    /// Authorizes a call on the container `name`. For a launch, `new` lists the permissions that
    /// the new container requires.
    ///
    /// # Errors
    /// Returns 403 if the caller lacks a permission.
    pub(super) fn check(
        &self,
        agent: &AgentHttp,
        kind: Type,
        name: &[String],
        new: Option<&Launch>,
    ) -> Result<(), Refusal> {
        let caller = &self.caller;
        if caller.is_open() {
            return Ok(());
        }
        let CallNeed::Container(action, of_standalone) = of_call(kind) else {
            unreachable!("{} is about no container", kind.name());
        };
        let is_nested = name.len() > 1;
        if let Some(own) = &self.executor
            && !(is_nested && name[0] == own.as_str())
        {
            let what = "act on a container that is not nested in its own";
            return Err(forbidden(caller.forbid(action, &Object::CLUSTER, what)));
        }
        if let Some(own) = &self.executor
            && let Some(image) = new.and_then(|new| foreign_image(agent, own, new))
        {
            let what = format!("run the image {image}, which none of its tasks names");
            return Err(forbidden(caller.forbid(action, &Object::CLUSTER, &what)));
        }
        let enters = new.is_some() || action == Action::AttachContainersInput;
        let (action, around) = match (action, self.around(agent, &name[0], enters)) {
            (_, Some(around)) if is_nested => (action, around),
            (Action::KillNestedContainers, Some(around)) => (Action::KillTasks, around),
            (Action::AttachContainersInput | Action::AttachContainersOutput, Some(around)) => {
                (action, around)
            }
            // Any other call on a top-level container id is about a standalone container.
            _ => {
                let action = of_standalone;
                let whole = &Object::CLUSTER;
                caller.decide(action, whole).map_err(forbidden)?;
                return self.may_launch(action, whole, new);
            }
        };
        for owner in &around.owners {
            let decided = caller.decide(action, &owner.work().object());
            decided.map_err(forbidden)?;
        }
        if !enters {
            return Ok(());
        }
        let work = around.owners[0].work();
        for user in new.iter().flat_map(|new| &new.users) {
            let user = Some(user.as_str());
            let object = Object {
                user,
                ..work.object()
            };
            // Call `decide`, which writes to the audit log, only on a refusal. The log already has
            // a line for this container.
            if !caller.may(action, &object) {
                caller.decide(action, &object).map_err(forbidden)?;
            }
        }
        // Also require the permissions that were needed to launch the enclosing containers. A
        // program inside a container gets that container's user, volumes, privileges and secrets.
        let outer: Vec<Arc<Launch>> = (2..=name.len())
            .filter_map(|depth| agent.nested.needs(&name[..depth]))
            .collect();
        let all = around.launches.iter().chain(outer.iter().map(|one| &**one));
        self.may_launch(action, &work.object(), all.chain(new))
    }

    fn may_launch<'a>(
        &self,
        action: Action,
        object: &Object<'_>,
        launches: impl IntoIterator<Item = &'a Launch>,
    ) -> Result<(), Refusal> {
        let mut launches = launches.into_iter();
        let allowed = launches.try_for_each(|launch| self.caller.rights().may_launch(launch));
        allowed.map_err(|what| forbidden(self.caller.forbid(action, object, &what.to_string())))
    }

    fn around(&self, agent: &AgentHttp, container_id: &str, enters: bool) -> Option<Around> {
        let history = agent.history.lock();
        let (framework, executor) = history.run_in(container_id)?;
        let info = framework.info.clone();
        let executor = executor.clone();
        drop(history);
        // Check the caller against the privileges of the executor's tasks, unless the caller is the
        // executor itself, which already has all those privileges.
        let mut tasks = Vec::new();
        if enters && self.executor.is_none() {
            tasks.extend(executor.tasks.values().chain(&executor.completed_tasks));
        }
        let owners = agent.executors.owners(info.as_deref(), &executor);
        let mut launches: Vec<Launch> = tasks
            .into_iter()
            .map(|task| {
                let launch = of_task(&task.info, task.info.executor.as_deref(), &owners[0].user);
                launch.unwrap_or_else(|_| Launch {
                    privileges: vec![String::from("a task whose description is invalid")],
                    ..Launch::default()
                })
            })
            .collect();
        // For an app or a job, the scheduler has chosen the group on the cluster network. Its
        // author needed no privilege for that, so entering the container needs none either.
        let is_app_or_job = |owner: &Ownership| {
            let work = owner.work();
            work.object().app.is_some() || work.object().job.is_some()
        };
        if owners.iter().all(is_app_or_job) {
            for launch in &mut launches {
                launch.privileges.retain(|name| name != CLUSTER_NETWORK);
            }
        }
        Some(Around { owners, launches })
    }
}

/// A pushed image of `new` whose repository the executor's own tasks do not name. An executor has
/// no permissions of a team, so it gets only the repositories that a master has checked.
fn foreign_image<'a>(agent: &AgentHttp, own: &ContainerId, new: &'a Launch) -> Option<&'a str> {
    fn path_of(name: &str) -> Option<&str> {
        ImageName::of(name).cluster_path()
    }
    let mut pushed = new.images.iter().filter(|name| path_of(name).is_some());
    pushed.clone().next()?;
    let history = agent.history.lock();
    let tasks = history.executor_in(own).into_iter();
    let tasks = tasks.flat_map(|executor| executor.tasks.values());
    let launches = tasks.flat_map(|task| of_task(&task.info, task.info.executor.as_deref(), ""));
    let named = Vec::from_iter(launches.flat_map(|launch| launch.images));
    let is_named = |name: &str| named.iter().any(|own| path_of(own) == path_of(name));
    pushed.find(|name| !is_named(name)).map(String::as_str)
}

/// The permissions that a new container requires. By default it runs as its executor's user, which
/// may differ from the users of all the executor's tasks.
pub(super) fn needs_of(agent: &AgentHttp, part: &Part) -> Launch {
    let around = if part.name.len() > 1 {
        super::parent(agent, &part.name[..1])
    } else {
        None
    };
    let user = around.map(|(_, user)| user).unwrap_or_default();
    of_parts(&user, part.command.as_ref(), part.container.as_ref())
}
