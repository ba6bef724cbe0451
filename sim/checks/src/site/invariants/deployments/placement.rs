//! Checks placement constraints and host ports, independently of the scheduler's own code.

use crate::operator::model::Verdict;
use crate::site::generator::deployers::pods::SIDE;
use tepui_apps::App;
use tepui_core::model::TaskInfo;
use tepui_core::resources::Value;
use tepui_workload::{Agent, Constraint, Operator};

/// The number of racks in the scenarios, which use the racks `a` and `b`.
const RACKS: usize = 2;

fn beside(constraint: &Constraint, agent: &Agent, others: &[&Agent]) -> usize {
    let value = agent.field(&constraint.field);
    let is_equal = |other: &&&Agent| other.field(&constraint.field) == value;
    others.iter().filter(is_equal).count()
}

/// Finds a constraint of `app` that a new task on `agent` would violate. `others` has the agent of
/// each equivalent task that exists already.
pub(crate) fn broken_constraint(app: &App, agent: &Agent, others: &[&Agent]) -> Option<String> {
    let is_broken = |constraint: &&Constraint| {
        let value = agent.field(&constraint.field);
        let parameter = constraint.value.as_deref();
        let equal = beside(constraint, agent, others);
        match constraint.operator {
            Operator::Unique => equal > 0,
            Operator::MaxPer => parameter.and_then(|most| most.parse().ok()) <= Some(equal),
            // The simulated users use only literal strings as patterns, so `LIKE` is a string
            // comparison.
            Operator::Like | Operator::Is | Operator::Equals => value != parameter,
            Operator::Unlike => value == parameter,
            Operator::Cluster => equal < others.len(),
            Operator::GroupBy => false,
        }
    };
    if app.every_agent && others.iter().any(|other| other.id == agent.id) {
        return Some(format!("a second task is on {}", agent.hostname));
    }
    let broken = app.constraints.iter().find(is_broken)?;
    Some(format!("a task on {} breaks {broken}", agent.hostname))
}

/// Whether a task on `agent` exceeds its rack's share of `total` tasks. `GROUP_BY` must not allow
/// that while all agents have capacity.
pub(crate) fn is_uneven(app: &App, agent: &Agent, others: &[&Agent], total: usize) -> bool {
    let is_plain = |one: &&Constraint| one.operator == Operator::GroupBy && one.value.is_none();
    let mut groupings = app.constraints.iter().filter(is_plain);
    groupings.any(|constraint| beside(constraint, agent, others) >= total.div_ceil(RACKS))
}

/// The port on which the task's process listens.
pub(crate) fn listens_on(task: &TaskInfo) -> Option<u16> {
    let variables = &task.command.as_ref()?.environment;
    let (_, port) = variables.iter().find(|(name, _)| name == "PORT0")?;
    port.parse().ok()
}

/// Checks that the task's port is among its resources, so that no other task on the agent has it.
pub(crate) fn owns_its_port(task: &TaskInfo) -> Verdict {
    let port = u64::from(listens_on(task).unwrap_or(0));
    // The ports of a pod belong to its executor.
    let of_executor = task.executor.iter().flat_map(|one| &one.resources);
    let mut resources = task.resources.iter().chain(of_executor);
    let is_owned = resources.any(|item| match &item.value {
        Value::Ranges(all) => (all.as_slice().iter()).any(|r| (r.begin..=r.end).contains(&port)),
        _ => false,
    });
    let found = || format!("{} listens on {port}, which it was not given", task.task_id);
    (is_owned || task.task_id.as_str().ends_with(SIDE))
        .then_some(())
        .ok_or_else(|| ("services.ports-are-exclusive", found()))
}
