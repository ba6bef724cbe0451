//! Which tasks may be stopped for a claim, and how they are stopped.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::out::Out;
use super::super::tasks::role_of;
use super::planning::FIRM_TIMEOUT;
use super::records::{ExecutorKey, Stopping};
use super::standing::Key;
use crate::registry::Operation;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::ExecutorId;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::Refusal;
use tepui_core::placement::{Group, PREEMPTION_GRACE_MAX, Victim, is_protected, may_preempt};
use tepui_core::resources::{Quantities, Resources, Role};
use tepui_core::time::Time;

/// The maximum number of roles that are marked as preemptible.
const MARKED_ROLES_MAX: usize = 256;

/// A task that may be stopped, or all tasks of a pod.
pub(super) struct Candidate {
    pub victim: Victim,
    tasks: Vec<TaskIndex>,
    /// A pod's executor, which exits with its last task.
    executor: Option<(FrameworkIndex, ExecutorId)>,
}

/// A victim that is not being stopped yet.
pub(super) struct Chosen {
    claim: Key,
    agent: AgentIndex,
    tasks: Vec<TaskIndex>,
    executor: Option<ExecutorKey>,
    /// Until when the claim waits for the resources.
    until: Time,
}

/// The groups that one plan has met, each by its first task. `None` if it may not be stopped.
pub(super) type Groups = BTreeMap<TaskIndex, Option<Group>>;

/// What a claim gains when these resources become free.
fn gain(resources: &Resources) -> Quantities {
    let lasting = resources.filter(|item| !item.kind.revocable);
    lasting.quantities()
}

impl Leading {
    pub(in super::super) fn check_preemptible(
        &self,
        role: &str,
        preemptible: bool,
    ) -> Result<Operation, Refusal> {
        let role = Role::new(role)
            .map_err(|why| Refusal::Invalid(format!("Invalid role '{role:.255}': {why}")))?;
        let marked = &self.operator.state().preemptible;
        if preemptible && !marked.contains(&role) && marked.len() >= MARKED_ROLES_MAX {
            return Err(Refusal::Conflict(format!(
                "At most {MARKED_ROLES_MAX} roles can be preemptible. Mark their parent role \
                 instead."
            )));
        }
        let mut others = marked.iter();
        if !preemptible
            && !marked.contains(&role)
            && let Some(parent) = others.find(|other| other.is_ancestor_of(&role))
        {
            return Err(Refusal::Conflict(format!(
                "Role '{role}' is preemptible because its parent role '{parent}' is. Change that \
                 role instead."
            )));
        }
        Ok(Operation::SetPreemptible { role, preemptible })
    }

    /// The tasks on an agent that a claim in `claimant` may stop, apart from guarantees.
    pub(super) fn candidates_on(
        &self,
        agent: AgentIndex,
        claimant: &Role,
        groups: &mut Groups,
    ) -> Vec<Candidate> {
        let mut singles = Vec::new();
        let mut pods: BTreeMap<_, Vec<TaskIndex>> = BTreeMap::new();
        for index in self.tasks.on_agent(agent) {
            let task = &self.tasks[*index];
            match &task.info.executor {
                _ if !task.charged => {}
                // Only the default executor has no command. The leader does not know which of its
                // tasks form a group, and the kill of one task ends its whole group.
                Some(executor) if executor.command.value.is_empty() => {
                    let key = (task.framework, executor.executor_id.clone());
                    pods.entry(key).or_default().push(*index);
                }
                _ => singles.push((None, Vec::from([*index]))),
            }
        }
        let pods = pods.into_iter().map(|(key, tasks)| (Some(key), tasks));
        let all = singles.into_iter().chain(pods);
        all.filter_map(|(executor, tasks)| self.candidate(agent, claimant, tasks, executor, groups))
            .collect()
    }

    fn candidate(
        &self,
        agent: AgentIndex,
        claimant: &Role,
        tasks: Vec<TaskIndex>,
        executor: Option<(FrameworkIndex, ExecutorId)>,
        groups: &mut Groups,
    ) -> Option<Candidate> {
        let mut victim = self.victim_of(&tasks, claimant)?;
        if let Some(first) = self.tasks.group(tasks[0]).and_then(|all| all.first()) {
            let id = groups.len();
            let group = groups.entry(*first).or_insert_with(|| {
                let whole = self.victim_of(&self.rest_of_group(*first), claimant)?;
                Some(Group {
                    id,
                    amounts: whole.amounts,
                    tasks: whole.tasks,
                    started_at: whole.started_at,
                })
            });
            victim.group = Some(group.clone()?);
        }
        let executors = &self.agents[agent].executors;
        if let Some(record) = executor.as_ref().and_then(|key| executors.get(key))
            && record.charged
        {
            victim.amounts.add(&gain(&record.info.resources));
        }
        Some(Candidate {
            victim,
            tasks,
            executor,
        })
    }

    /// These tasks as one victim. `None` unless they have one role, and all of them may be stopped.
    fn victim_of(&self, tasks: &[TaskIndex], claimant: &Role) -> Option<Victim> {
        let first = *tasks.first()?;
        let mut victim = Victim {
            role: self.role_of_task(first),
            amounts: Quantities::ZERO,
            tasks: 0,
            started_at: self.tasks[first].started_at(),
            group: None,
        };
        if !may_preempt(&self.operator.state().preemptible, claimant, &victim.role) {
            return None;
        }
        for index in tasks {
            let task = &self.tasks[*index];
            let its_executor = task.info.executor.as_ref();
            if is_protected(&task.info.resources)
                || its_executor.is_some_and(|it| is_protected(&it.resources))
                || self.claims.victims.contains_key(index)
                || (*index != first && self.role_of_task(*index) != victim.role)
            {
                return None;
            }
            victim.amounts.add(&gain(&task.info.resources));
            victim.started_at = victim.started_at.min(task.started_at());
            if !self.ends_soon(*index) {
                victim.tasks += 1;
            }
        }
        Some(victim)
    }

    /// The tasks of this task's group that use resources, and are no victims yet.
    fn rest_of_group(&self, index: TaskIndex) -> Vec<TaskIndex> {
        let members = self.tasks.group(index).into_iter().flatten().copied();
        members
            .filter(|task| self.tasks[*task].charged && !self.claims.victims.contains_key(task))
            .collect()
    }

    /// The grace period that a task has asked for, or that its scheduler has given it with a kill.
    fn grace_of(&self, index: TaskIndex) -> Duration {
        let task = &self.tasks[index];
        let given = task.kill.and_then(|kill| kill.grace);
        given.or(task.info.kill_grace).unwrap_or_default()
    }

    /// Whether a task is being killed, and a preemption would not shorten its grace period.
    fn ends_soon(&self, index: TaskIndex) -> bool {
        self.tasks[index].is_stopping() && self.grace_of(index) <= PREEMPTION_GRACE_MAX
    }

    fn role_of_task(&self, index: TaskIndex) -> Role {
        let task = &self.tasks[index];
        role_of(&task.info.resources, &self.frameworks[task.framework].info)
    }

    /// Makes the tasks of `candidate` and the rest of its group victims of a claim. Later plans
    /// expect their resources, but nothing is stopped yet.
    pub(super) fn choose_victim(
        &mut self,
        key: Key,
        agent: AgentIndex,
        candidate: &Candidate,
        now: Time,
    ) -> Chosen {
        let until = self.expected_until(&candidate.tasks, now);
        let executor = candidate.executor.clone();
        let executor = executor.map(|(framework, id)| (agent, framework, id));
        if let Some(executor) = &executor {
            self.claims.executors.insert(executor.clone(), until);
        }
        // An earlier candidate may have been in the same group, which leaves no task.
        let tasks = match candidate.victim.group {
            Some(_) => self.rest_of_group(candidate.tasks[0]),
            None => candidate.tasks.clone(),
        };
        let stopping = Stopping {
            claim: key,
            message: None,
            until: self.expected_until(&tasks, now),
        };
        for task in &tasks {
            self.claims.victims.insert(*task, stopping.clone());
        }
        Chosen {
            claim: key,
            agent,
            tasks,
            executor,
            until,
        }
    }

    /// Undoes [`Leading::choose_victim`].
    pub(super) fn spare_victim(&mut self, chosen: &Chosen) {
        for task in &chosen.tasks {
            self.claims.forget_task(*task);
        }
        if let Some(executor) = &chosen.executor {
            self.claims.executors.remove(executor);
        }
    }

    /// Stops the chosen tasks.
    pub(super) fn preempt(&mut self, chosen: &Chosen, out: &mut Out<'_>) {
        for task in &chosen.tasks {
            if !self.ends_soon(*task) {
                let message = self.stop_for(chosen.claim, *task, out);
                let stopping = self.claims.victims.get_mut(task);
                stopping.expect("the task was chosen").message = Some(message);
            }
        }
        if self.claims.hold(chosen.claim, chosen.agent).is_some() {
            self.claims.hold_mut(chosen.claim, chosen.agent).has_victims = true;
        }
        let standing = self.claims.standing_mut(chosen.claim);
        standing.firm_until = standing.firm_until.max(Some(chosen.until));
    }

    /// Until when claims wait for these tasks, if they are stopped now.
    fn expected_until(&self, tasks: &[TaskIndex], now: Time) -> Time {
        let grace = tasks.iter().map(|task| self.grace_of(*task)).max();
        now + grace.unwrap_or_default().min(PREEMPTION_GRACE_MAX) + FIRM_TIMEOUT
    }

    /// Kills one task. Returns the message for its statuses.
    fn stop_for(&mut self, key: Key, index: TaskIndex, out: &mut Out<'_>) -> String {
        let standing = &self.claims[key];
        let claim = &standing.claim;
        let task = &self.tasks[index];
        let agent = task.agent.expect("a charged task is on an agent");
        let owner = task.framework;
        let framework_id = self.frameworks[owner].id.clone();
        let task_id = task.info.task_id.clone();
        // In a secure cluster, those who see the task may lack the permission to see the claim.
        let message = match self.frameworks[standing.framework].subscriber {
            Some(_) => String::from("Preempted for other work"),
            None => format!("Preempted for '{}' of role '{}'", claim.name, claim.role),
        };
        out.notice(Notice::Preempted {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            agent_id: self.agents[agent].id.clone(),
            claimant: self.frameworks[standing.framework].id.clone(),
            claim: claim.name.clone(),
        });
        let is_marked = (self.operator.state()).is_preemptible(&self.role_of_task(index));
        if !is_marked || task.info.resources.has_volumes() {
            self.claims.breach = Some(format!("task {task_id} was not preemptible"));
        }
        let announcement = ToAgent::Preempt {
            framework_id,
            task_id: task_id.clone(),
            message: message.clone(),
        };
        self.send_to_agent(agent, announcement, out);
        let is_slow = self.grace_of(index) > PREEMPTION_GRACE_MAX;
        let grace = is_slow.then_some(PREEMPTION_GRACE_MAX);
        self.kill(owner, &task_id, None, grace, out);
        self.claims.preemptions += 1;
        self.claims.standing_mut(key).has_preempted = true;
        message
    }

    /// The resources of the victims that still run, each with its agent and role.
    fn stopping(&self, now: Time) -> Vec<(AgentIndex, Role, Quantities)> {
        let mut stopping = Vec::new();
        for (index, _) in self.claims.victims(now) {
            let task = &self.tasks[index];
            if let (Some(agent), true) = (task.agent, task.charged) {
                let role = self.role_of_task(index);
                stopping.push((agent, role, gain(&task.info.resources)));
            }
        }
        for ((agent, framework, id), until) in &self.claims.executors {
            let host = self.agents.get(*agent);
            let executor = host.and_then(|host| host.executors.get(&(*framework, id.clone())));
            if let Some(executor) = executor
                && executor.charged
                && now < *until
            {
                let resources = &executor.info.resources;
                let role = role_of(resources, &self.frameworks[*framework].info);
                stopping.push((*agent, role, gain(resources)));
            }
        }
        stopping
    }

    /// What victims will free on each agent.
    pub(super) fn stopping_by_agent(&self, now: Time) -> BTreeMap<AgentIndex, Quantities> {
        let mut sums: BTreeMap<AgentIndex, Quantities> = BTreeMap::new();
        for (agent, _, amounts) in self.stopping(now) {
            sums.entry(agent).or_default().add(&amounts);
        }
        sums
    }

    /// For each role with a guarantee, what it uses or has reserved: without offers, holds,
    /// vacancies, revocable resources, and victims that are being stopped.
    pub(super) fn guaranteed_usage(&self) -> BTreeMap<Role, Quantities> {
        let mut usage = BTreeMap::new();
        for (role, quota) in &self.operator.state().quotas {
            if !quota.guarantees.is_zero() {
                usage.insert(role.clone(), self.allocation.allocator().consumed(role));
            }
        }
        if usage.is_empty() {
            return usage;
        }
        let mut subtract = |role: &Role, amounts: &Quantities| {
            if let Some(used) = usage.get_mut(&role.top()) {
                *used = used.saturating_sub(amounts);
            }
        };
        for (_, offered) in self.offers.iter() {
            let offer = &offered.offer;
            subtract(&offer.role, &offer.resources.quota_amounts());
        }
        for (_, key, held) in self.claims.holds() {
            let role = &self.claims[key].claim.role;
            subtract(role, &held.resources.quota_amounts());
        }
        for vacancy in self.claims.vacancies.values().flatten() {
            subtract(&vacancy.role, &vacancy.resources.quota_amounts());
        }
        for (_, role, amounts) in self.stopping(self.allocation.now()) {
            subtract(&role, &amounts);
        }
        usage
    }

    /// Records a breach if preemptions have taken a role below a guarantee. `before` is the result
    /// of [`Leading::guaranteed_usage`] before them.
    pub(super) fn audit_guarantees(&mut self, before: &BTreeMap<Role, Quantities>) {
        for (role, used) in self.guaranteed_usage() {
            for (name, guaranteed) in self.operator.state().quotas[&role].guarantees.iter() {
                if used.milli(name) < guaranteed.min(before[&role].milli(name)) {
                    let breach = format!("role {role} was left {used}, below its guarantee");
                    self.claims.breach = Some(breach);
                }
            }
        }
    }
}
