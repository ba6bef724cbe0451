//! Operators' requests about a framework's tasks, offers and filters. They affect only this
//! leader's memory or an agent, so nothing is stored in the registry.

use super::super::Leading;
use super::super::offers::OfferOutcome;
use super::super::out::Out;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::model::Filters;
use tepui_core::resources::Role;

impl Leading {
    pub(super) fn steer(&mut self, request: &Request, out: &mut Out<'_>) -> Result<(), Refusal> {
        match request {
            Request::KillTask {
                framework_id,
                task_id,
                grace,
            } => self.kill_for_operator(framework_id, task_id, *grace, out),
            Request::RescindOffers {
                framework_id,
                refuse,
            } => {
                let framework = self.framework_named(framework_id)?;
                let numbers: Vec<u64> = self
                    .offers
                    .of_framework(framework)
                    .iter()
                    .copied()
                    .collect();
                let filters = (!refuse.is_zero()).then_some(Filters { refuse: *refuse });
                self.rescind_with_filters(&numbers, filters, OfferOutcome::Rescinded, out);
                Ok(())
            }
            Request::ForgetFilters { framework_id, role } => {
                let framework = self.framework_named(framework_id)?;
                self.forget_filters(framework, role.as_ref())
            }
            other => unreachable!("{} is handled by the caller", other.name()),
        }
    }

    fn framework_named(&self, id: &FrameworkId) -> Result<FrameworkIndex, Refusal> {
        let found = self.frameworks.find(id);
        found.ok_or_else(|| Refusal::NotFound(format!("there is no framework {id}")))
    }

    fn kill_for_operator(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        grace: Option<Duration>,
        out: &mut Out<'_>,
    ) -> Result<(), Refusal> {
        let framework = self.framework_named(framework_id)?;
        let Some(task) = self.tasks.find(framework, task_id) else {
            let mut ended = self.tasks.ended(framework).iter().rev();
            return Err(match ended.find(|ended| ended.info.task_id == *task_id) {
                Some(ended) => is_over(task_id, ended.state),
                None if self.agents.any_in_transition() => Refusal::Busy(format!(
                    "task {task_id} is not known, but not all agents have returned since the last \
                     change of leader: try again later"
                )),
                None => {
                    Refusal::NotFound(format!("framework {framework_id} has no task {task_id}"))
                }
            });
        };
        let task = &self.tasks[task];
        if task.state.is_terminal() {
            return Err(is_over(task_id, task.state));
        }
        if task.agent.is_none() {
            let agent = &task.info.agent_id;
            return Err(Refusal::Conflict(format!(
                "task {task_id} is on agent {agent}, which is unreachable: kill it when the agent \
                 is back, or mark the agent as gone"
            )));
        }
        self.kill(framework, task_id, None, grace, out);
        Ok(())
    }

    fn forget_filters(
        &mut self,
        framework: FrameworkIndex,
        role: Option<&Role>,
    ) -> Result<(), Refusal> {
        let info = &self.frameworks[framework].info;
        if let Some(role) = role.filter(|role| !info.roles.contains(role)) {
            let why = format!("the framework is not subscribed to role {role}");
            return Err(Refusal::Invalid(why));
        }
        let roles: Vec<Role> = role.into_iter().cloned().collect();
        self.allocation.remove_filters(framework, &roles);
        Ok(())
    }
}

fn is_over(task_id: &TaskId, state: tepui_core::model::TaskState) -> Refusal {
    Refusal::Conflict(format!("task {task_id} has ended already: {state}"))
}
