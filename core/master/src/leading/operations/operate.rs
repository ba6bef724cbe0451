//! Validates operations on agents' resources, and performs those that operators request.

use super::super::Leading;
use super::super::notice::Probe;
use super::super::out::Out;
use super::changes::Author;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{AgentId, OperationUuid};
use tepui_core::model::{FrameworkInfo, ResourceOperation};
use tepui_core::resources::{Conversion, Resource, Resources, Role};
use thiserror::Error;

/// Why an operator's operation was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OperateError {
    /// The agent is not registered.
    #[error("No agent found with specified ID")]
    UnknownAgent,
    /// The operation is invalid, in general or for this agent.
    #[error("Invalid {name} operation on agent {agent_id}: {why}")]
    Invalid {
        /// The operation's name.
        name: &'static str,
        /// The agent.
        agent_id: AgentId,
        /// What is wrong.
        why: String,
    },
    /// The resources are missing or in use.
    #[error("{0}")]
    Conflict(String),
}

/// Who requests an operation.
pub struct Requester<'a> {
    pub principal: Option<&'a str>,
    /// The framework, and the role that it was offered the resources for; `None` for an operator.
    pub framework: Option<(&'a FrameworkInfo, &'a Role)>,
}

impl Leading {
    /// Reserves or unreserves free resources for an operator, or creates, destroys or resizes
    /// volumes on them. Rescinds offers if their resources are needed.
    pub(in super::super) fn operate(
        &mut self,
        agent_id: &AgentId,
        operation: &ResourceOperation,
        principal: Option<&str>,
        out: &mut Out<'_>,
    ) -> Result<OperationUuid, OperateError> {
        self.allocation.advance(out.now.mono);
        let done = self.try_operate(agent_id, operation, principal, out);
        self.enforce_limits_if_exceeded(out);
        self.arm_allocation(out.now);
        done
    }

    fn try_operate(
        &mut self,
        agent_id: &AgentId,
        operation: &ResourceOperation,
        principal: Option<&str>,
        out: &mut Out<'_>,
    ) -> Result<OperationUuid, OperateError> {
        let Some(agent) = self.agents.find(agent_id) else {
            return Err(OperateError::UnknownAgent);
        };
        if self.agents[agent].peer.is_none() {
            let why = alloc::format!("agent {agent_id} is not connected");
            return Err(OperateError::Conflict(why));
        }
        if self.is_overbooked(agent) {
            let why = alloc::format!(
                "agent {agent_id} has reconnected without resources that its tasks use: try again \
                 when it has reported these tasks"
            );
            return Err(OperateError::Conflict(why));
        }
        let invalid = |why: String| OperateError::Invalid {
            name: operation.name(),
            agent_id: agent_id.clone(),
            why,
        };
        let requester = Requester {
            principal,
            framework: None,
        };
        let checked = self.check_operation(agent, operation, &requester);
        let (operation, steps) = checked.map_err(invalid)?;
        self.free_for(agent, &steps, out)
            .map_err(OperateError::Conflict)?;
        let author = Author {
            framework: None,
            id: None,
        };
        self.start_operation(agent, author, None, operation, &steps, out)
            .map_err(OperateError::Conflict)
    }

    /// Rescinds offers until the resources to convert are free. Rescinds none if all offers
    /// together would not be enough.
    fn free_for(
        &mut self,
        agent: AgentIndex,
        steps: &[Conversion],
        out: &mut Out<'_>,
    ) -> Result<(), String> {
        let host = &self.agents[agent];
        host.total.apply(steps).map_err(|error| error.to_string())?;
        let contains_needed = |resources: &Resources| {
            let consumed = steps.iter().flat_map(|step| step.consumed.iter());
            let mut kinds = consumed.map(|item| &item.kind);
            kinds.any(|kind| resources.find(kind).is_some())
        };
        // The operation may need what is held. The claims are planned again afterwards.
        self.end_holds_on(agent);
        let mut free = self.allocation.free(agent).cloned().unwrap_or_default();
        let mut numbers: Vec<u64> = Vec::new();
        let offered = self.offers.of_agent(agent).iter().copied();
        for number in offered {
            let resources = &self.offers[number].offer.resources;
            let shared = steps.iter().any(|step| step.requires_last_copy);
            if !contains_needed(resources) {
                continue;
            }
            // An operation on a shared volume requires that every offer of that volume is
            // rescinded. For other operations, stop rescinding once enough resources are free.
            if !shared && free.apply(steps).is_ok() {
                continue;
            }
            let more = free.checked_add(&resources.exclusive());
            free = more.map_err(|error| error.to_string())?;
            numbers.push(number);
        }
        free.apply(steps).map_err(|error| error.to_string())?;
        self.rescind(&numbers, out);
        Ok(())
    }

    /// Checks whether an operation is allowed on this agent. Returns the operation with the
    /// resources as the agent lists them, and the conversions that it consists of.
    pub(in super::super) fn check_operation(
        &self,
        agent: AgentIndex,
        operation: &ResourceOperation,
        requester: &Requester<'_>,
    ) -> Result<(ResourceOperation, Vec<Conversion>), String> {
        let role = requester.framework.map(|(_, role)| role);
        let operation = operation
            .unmarked(role)
            .map_err(|error| error.to_string())?;
        operation.validate().map_err(|error| error.to_string())?;
        match &operation {
            ResourceOperation::Reserve { source, resources } => {
                check_reservation(source, resources, requester)?;
            }
            ResourceOperation::Create { volumes } => {
                self.check_creation(agent, volumes, requester)?;
            }
            ResourceOperation::Destroy { volumes } => self.check_destruction(agent, volumes)?,
            ResourceOperation::Unreserve { .. }
            | ResourceOperation::Grow { .. }
            | ResourceOperation::Shrink { .. } => {}
        }
        let steps = operation.conversions().map_err(|error| error.to_string())?;
        Ok((operation, steps))
    }

    fn check_creation(
        &self,
        agent: AgentIndex,
        volumes: &Resources,
        requester: &Requester<'_>,
    ) -> Result<(), String> {
        let mut names = BTreeSet::new();
        let existing = self.agents[agent].total.volumes();
        for item in existing.iter().chain(volumes) {
            let id = item.kind.volume().map(|volume| &volume.id);
            let Some((id, role)) = id.zip(item.kind.reserved_role()) else {
                continue;
            };
            if !names.insert((role, id)) {
                return Err(alloc::format!("Persistence ID '{id}' is not unique"));
            }
        }
        for item in volumes {
            if let Some((info, _)) = requester.framework
                && item.kind.shared
                && !info.capabilities.shared_resources
            {
                return Err(alloc::format!(
                    "{item} is to be shared, which needs the capability SHARED_RESOURCES"
                ));
            }
            let named = item.kind.volume().and_then(|v| v.principal.as_deref());
            check_principal(&item.to_string(), requester.principal, named)?;
        }
        Ok(())
    }

    fn check_destruction(&self, agent: AgentIndex, volumes: &Resources) -> Result<(), String> {
        let existing = &self.agents[agent].total;
        if !existing.contains_single(volumes) {
            return Err(String::from("Persistent volumes not found"));
        }
        // A framework's request can fail here only for shared volumes, because other volumes are
        // not offered while they are in use.
        if volumes.iter().any(|item| self.uses(agent, item)) {
            return Err(String::from("Persistent volumes in use"));
        }
        Ok(())
    }

    /// Rescinds every offer that contains a shared volume which is to be destroyed.
    pub(in super::super) fn rescind_shared(
        &mut self,
        agent: AgentIndex,
        steps: &[Conversion],
        out: &mut Out<'_>,
    ) {
        let last = steps.iter().filter(|step| step.requires_last_copy);
        let destroyed: Vec<_> = last.flat_map(|step| step.consumed.iter()).collect();
        if destroyed.is_empty() {
            return;
        }
        let holds = |number: &u64| {
            let resources = &self.offers[*number].offer.resources;
            destroyed
                .iter()
                .any(|item| resources.find(&item.kind).is_some())
        };
        let offers = self.offers.of_agent(agent).iter().copied();
        let numbers: Vec<u64> = offers.filter(holds).collect();
        if !numbers.is_empty() {
            out.probe(Probe::SharedRescinded);
        }
        self.rescind(&numbers, out);
    }

    /// Whether a task or executor uses this resource of an agent.
    fn uses(&self, agent: AgentIndex, item: &Resource) -> bool {
        let host = &self.agents[agent];
        let within = |used: &Resources| {
            let unmarked = used.unallocated();
            unmarked.find(&item.kind).is_some()
        };
        let mut tasks = self
            .tasks
            .on_agent(agent)
            .iter()
            .map(|task| &self.tasks[*task]);
        let mut executors = host.executors.values();
        tasks.any(|task| task.charged && within(&task.info.resources))
            || executors.any(|executor| executor.charged && within(&executor.info.resources))
    }
}

fn check_reservation(
    source: &Resources,
    resources: &Resources,
    requester: &Requester<'_>,
) -> Result<(), String> {
    if requester.framework.is_some() && !source.is_empty() {
        return Err(String::from(
            "a framework cannot move a reservation: unreserve and reserve instead",
        ));
    }
    for item in resources {
        let Some(level) = item.kind.reservations.last() else {
            continue;
        };
        check_principal(
            &item.to_string(),
            requester.principal,
            level.principal.as_deref(),
        )?;
        if let Some((_, role)) = requester.framework
            && *role != level.role
        {
            return Err(alloc::format!(
                "{item} is to be reserved for role '{}', but was offered to role '{role}'",
                level.role
            ));
        }
    }
    Ok(())
}

/// The principal named in a reservation or volume must be the caller's.
fn check_principal(item: &str, caller: Option<&str>, named: Option<&str>) -> Result<(), String> {
    match (caller, named) {
        (Some(caller), Some(named)) if caller != named => Err(alloc::format!(
            "{item} is signed by principal '{named}', but the request is from '{caller}'"
        )),
        (Some(caller), None) => Err(alloc::format!(
            "{item} is not signed, but the request is from '{caller}'"
        )),
        _ => Ok(()),
    }
}
