//! What runs on each agent, recounted from the leader's tasks and executors.

use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::resources::{Quantities, Resource, Resources, Role, Value};
use tepui_core_master::leading::{AgentPart, Leading};

/// The agents that have registered with a leader, and their tasks.
#[derive(Debug)]
pub struct Occupancy {
    /// The agents, by id.
    pub hosts: BTreeMap<AgentId, Occupied>,
}

/// One agent of an [`Occupancy`].
#[derive(Debug)]
pub struct Occupied {
    /// The leader's record of the agent.
    pub agent: AgentPart,
    /// The tasks and executors that use its resources.
    pub occupants: Vec<Occupant>,
    /// Its offers, each with the role to which it was made.
    pub offers: Vec<(Role, Amounts)>,
    /// What its tasks and executors leave of each reservation and volume, and of the rest. `None`
    /// if they do not fit, because they were launched on the result of a lost operation.
    unused: Option<Resources>,
}

/// A task, or an executor with resources of its own.
#[derive(Debug)]
pub struct Occupant {
    /// The framework that owns the task or the executor.
    pub framework_id: FrameworkId,
    /// `None` for an executor.
    pub task_id: Option<TaskId>,
    /// `None` for a command task.
    pub executor_id: Option<ExecutorId>,
    /// The role to which the resources are allocated.
    pub role: Role,
    /// What the task or the executor uses.
    pub amounts: Amounts,
    /// Whether it uses a persistent volume.
    pub has_volume: bool,
    /// Whether the leader has a request to kill it, or its agent reports that it is being killed.
    pub is_killing: bool,
    /// The task's own grace period, or zero.
    pub grace: Duration,
}

/// The scalars among some resources. Revocable resources are not counted.
#[derive(Clone, Debug, Default)]
pub struct Amounts {
    /// All scalars, including reserved ones.
    pub all: Quantities,
    /// What any role can use: neither reserved, nor on a special disk.
    pub common: Quantities,
}

impl Amounts {
    /// Sums up the scalars of `resources`.
    #[must_use]
    pub fn of(resources: &Resources) -> Amounts {
        let mut amounts = Amounts::default();
        for Resource { kind, value, .. } in resources {
            if let Value::Scalar(scalar) = value
                && !kind.revocable
            {
                amounts.all.add_milli(&kind.name, scalar.milli());
                if kind.reservations.is_empty() && kind.disk.is_none() {
                    amounts.common.add_milli(&kind.name, scalar.milli());
                }
            }
        }
        amounts
    }
}

/// The amounts of `count` parts.
#[must_use]
pub fn times(part: &Quantities, count: u32) -> Quantities {
    let mut sum = Quantities::ZERO;
    for (name, milli) in part.iter() {
        sum.add_milli(&name.into(), milli.saturating_mul(count.into()));
    }
    sum
}

impl Occupant {
    fn new(framework_id: &FrameworkId, resources: &Resources) -> Occupant {
        let role = resources
            .iter()
            .find_map(|item| item.kind.allocation.clone());
        Occupant {
            framework_id: framework_id.clone(),
            task_id: None,
            executor_id: None,
            role: role.unwrap_or_else(Role::any),
            amounts: Amounts::of(resources),
            has_volume: resources.has_volumes(),
            is_killing: false,
            grace: Duration::ZERO,
        }
    }

    pub(super) fn is_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        self.framework_id == *framework_id && self.task_id.as_ref() == Some(task_id)
    }

    /// The part of the task's id that all tasks of one attempt in the queue share. The leader
    /// recognises gangs by a label instead.
    fn attempt(&self) -> Option<(&str, &str)> {
        let id = self.task_id.as_ref()?.as_str().strip_prefix("ct:q")?;
        let (attempt, member) = id.rsplit_once(':')?;
        Some((attempt, member.split('.').next()?))
    }

    /// Whether `other` is this task, or belongs to the same gang.
    #[must_use]
    pub fn ends_with(&self, other: &Occupant) -> bool {
        let is_gang = self.attempt().is_some() && self.attempt() == other.attempt();
        std::ptr::eq(self, other) || is_gang && self.framework_id == other.framework_id
    }
}

impl Occupied {
    fn subtract(&mut self, used: &Resources) {
        let used = used.filter(|item| !item.kind.revocable && !item.kind.shared);
        if let Some(unused) = &self.unused {
            self.unused = unused.checked_sub(&used.unallocated()).ok();
        }
    }

    /// Whether the leader has tasks or executors on the agent that cannot all exist.
    pub(super) const fn is_overbooked(&self) -> bool {
        self.unused.is_none()
    }

    /// The agent's resources, whether they are used or not.
    #[must_use]
    pub fn total(&self) -> Amounts {
        Amounts::of(&self.agent.total)
    }

    /// What would be unused if only the occupants that `stays` selects ran on the agent.
    pub fn left(&self, stays: impl Fn(&Occupant) -> bool) -> Amounts {
        let mut left = self.total();
        for occupant in self.occupants.iter().filter(|one| stays(one)) {
            left.all = left.all.saturating_sub(&occupant.amounts.all);
            left.common = left.common.saturating_sub(&occupant.amounts.common);
        }
        left
    }

    /// Whether nothing prevents the leader from offering this agent to a framework without special
    /// capabilities.
    #[must_use]
    pub fn is_in_service(&self, leading: &Leading) -> bool {
        let agent = &self.agent;
        let settings = leading.operator_state();
        agent.connected
            && agent.missed_pings == 0
            && !self.is_overbooked()
            && !agent.full
            && !agent.unlisted
            && agent.info.domain.is_none()
            && !settings.marks.contains_key(&agent.id)
            && settings.machines.is_empty()
    }
}

impl Occupancy {
    /// Counts the leader's current tasks, executors and offers.
    #[must_use]
    pub fn of(leading: &Leading) -> Occupancy {
        let snapshot = leading.snapshot();
        let mut hosts = BTreeMap::new();
        for agent in snapshot.agents {
            let executors = agent.executors.iter().map(|executor| Occupant {
                executor_id: Some(executor.executor_id.clone()),
                ..Occupant::new(&executor.framework_id, &executor.resources)
            });
            let mut host = Occupied {
                occupants: executors.collect(),
                offers: Vec::new(),
                unused: Some(agent.total.clone()),
                agent,
            };
            for executor in host.agent.executors.clone() {
                host.subtract(&executor.resources);
            }
            hosts.insert(host.agent.id.clone(), host);
        }
        for framework in &snapshot.frameworks {
            let id = framework.info.id.as_ref().expect("it has subscribed once");
            for task in framework.tasks.iter().filter(|task| task.occupies) {
                let info = &task.info;
                let Some(host) = hosts.get_mut(&info.agent_id) else {
                    continue;
                };
                host.subtract(&info.resources);
                // A task cannot start if its agent has dropped the creation of its reservation.
                let kept = info.resources.kept().unallocated();
                if host.agent.total.contains_single(&kept) {
                    host.occupants.push(Occupant {
                        task_id: Some(info.task_id.clone()),
                        executor_id: info.executor.as_ref().map(|one| one.executor_id.clone()),
                        is_killing: task.is_stopping || task.state == TaskState::Killing,
                        grace: info.kill_grace.unwrap_or_default(),
                        ..Occupant::new(id, &info.resources)
                    });
                }
            }
            for offer in &framework.offers {
                if let Some(host) = hosts.get_mut(&offer.agent_id) {
                    let amounts = Amounts::of(&offer.resources);
                    host.offers.push((offer.role.clone(), amounts));
                }
            }
        }
        Occupancy { hosts }
    }

    pub(super) fn occupants(&self) -> impl Iterator<Item = &Occupant> {
        self.hosts.values().flat_map(|host| &host.occupants)
    }

    /// What counts towards the quota of a role: its reservations, and the other resources of those
    /// of its occupants that `counts` selects.
    pub fn consumed(&self, role: &Role, counts: impl Fn(&Occupant) -> bool) -> Quantities {
        let mut sum = Quantities::ZERO;
        for host in self.hosts.values() {
            let is_own =
                |item: &Resource| item.kind.reserved_role().is_some_and(|r| role.covers(r));
            sum.add(&host.agent.total.filter(is_own).quantities());
            for occupant in &host.occupants {
                if role.covers(&occupant.role) && counts(occupant) {
                    sum.add(&occupant.amounts.common);
                }
            }
        }
        sum
    }
}

/// Whether an operator has marked the role, or one of its parents, as preemptible.
#[must_use]
pub fn is_marked(leading: &Leading, role: &Role) -> bool {
    let mut marked = leading.operator_state().preemptible.iter();
    marked.any(|mark| mark.covers(role))
}
