//! Accepting offers: tasks are validated, recorded with their resources, and sent to their agent.

use super::super::Leading;
use super::super::notice::Probe;
use super::super::out::Out;
use super::super::tasks::{Arrival, Rejection};
use super::memory::OfferOutcome;
use super::pool::Pool;
use super::validation::{Need, Place};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::OfferId;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::{
    ExecutorInfo, Filters, MalformedTask, OfferOperation, Reason, TaskInfo, TaskState,
};
use tepui_core::resources::{Resources, Role};

/// A task that was just launched. A scheduler often launches many tasks with the same resources
/// and executor, and these are validated and marked with the role only once.
struct Precedent {
    /// The task's resources and executor, as the scheduler sent them.
    resources: Resources,
    executor: Option<Arc<ExecutorInfo>>,
    /// What the task took from the pool, without its executor.
    need: Resources,
    /// The task as the leader recorded it.
    booked: Arc<TaskInfo>,
}

impl Leading {
    pub(in super::super) fn accept(
        &mut self,
        framework: FrameworkIndex,
        offer_ids: &[OfferId],
        operations: Vec<OfferOperation>,
        filters: Filters,
        out: &mut Out<'_>,
    ) {
        let pool = self.pool(framework, offer_ids);
        let mut pool = match pool {
            Ok(pool) => pool,
            Err(why) => {
                out.probe(Probe::InvalidOffers);
                return self.drop_all(framework, offer_ids, &operations, &why, out);
            }
        };
        for operation in operations {
            match operation {
                OfferOperation::Launch(tasks) => self.launch(&mut pool, tasks, out),
                OfferOperation::LaunchGroup { executor, tasks } => {
                    self.launch_group(&mut pool, &executor, tasks, out);
                }
                OfferOperation::Malformed { tasks, group } => {
                    self.refuse_malformed(framework, &tasks, group, out);
                }
                OfferOperation::Resources { id, operation } => {
                    self.convert(&mut pool, id.as_ref(), &operation, out);
                }
                OfferOperation::MalformedResources { id, why } => {
                    let why = alloc::format!("Operation attempted with invalid resources: {why}");
                    self.refuse_operation(framework, id.as_ref(), &why, out);
                }
            }
        }
        self.give_back_rest(&pool, filters);
    }

    /// Removes the offers, and combines their resources into one pool. Fails if an offer is
    /// invalid, or if they do not all have the same agent and role.
    fn pool(&mut self, framework: FrameworkIndex, offer_ids: &[OfferId]) -> Result<Pool, String> {
        let numbers = self.check_offers(framework, offer_ids)?;
        let mut basis: Option<(AgentIndex, Role)> = None;
        let mut left = Resources::EMPTY;
        for (id, number) in offer_ids.iter().zip(&numbers) {
            let offered = &self.offers[*number];
            let agent = offered.agent;
            let role = &offered.offer.role;
            let (first, first_role) = basis.get_or_insert_with(|| (agent, role.clone()));
            if first_role != role {
                return Err(alloc::format!(
                    "Aggregated offers must be allocated to the same role. Offer {id} uses role \
                     '{role}' but another is using role '{first_role}'"
                ));
            }
            if *first != agent {
                let one = &self.agents[agent].id;
                let other = &self.agents[*first].id;
                return Err(alloc::format!(
                    "Aggregated offers must belong to one single agent. Offer {id} uses agent \
                     {one} and agent {other}"
                ));
            }
            let more = left.checked_add(&offered.offer.resources);
            left = more.map_err(|error| error.to_string())?;
        }
        let (agent, role) = basis.ok_or_else(|| String::from("No offers specified"))?;
        for number in &numbers {
            self.take_offer(*number);
        }
        Ok(Pool {
            framework,
            agent,
            role,
            offered: left.clone(),
            left,
            resized: Resources::EMPTY,
            numbers,
            tasks: 0,
        })
    }

    /// The numbers of the offers. Fails if one is listed twice, is no longer valid, or belongs to
    /// another framework.
    fn check_offers(
        &self,
        framework: FrameworkIndex,
        offer_ids: &[OfferId],
    ) -> Result<Vec<u64>, String> {
        let mut seen = BTreeSet::new();
        if offer_ids.len() > 1
            && let Some(twice) = offer_ids.iter().find(|id| !seen.insert(*id))
        {
            return Err(alloc::format!("Duplicate offer {twice} in offer list"));
        }
        let mut numbers = Vec::with_capacity(offer_ids.len());
        for id in offer_ids {
            let found = self
                .offers
                .find(id)
                .ok_or_else(|| alloc::format!("Offer {id} is no longer valid"));
            numbers.push(found?.0);
        }
        for (id, number) in offer_ids.iter().zip(&numbers) {
            let offer = &self.offers[*number].offer;
            let own = &self.frameworks[framework].id;
            if offer.framework_id != *own {
                return Err(alloc::format!(
                    "Offer {id} has invalid framework {} while framework {own} is expected",
                    offer.framework_id
                ));
            }
        }
        Ok(numbers)
    }

    /// Rejects everything in an accept call with invalid offers, and frees those of its offers that
    /// are valid.
    fn drop_all(
        &mut self,
        framework: FrameworkIndex,
        offer_ids: &[OfferId],
        operations: &[OfferOperation],
        why: &str,
        out: &mut Out<'_>,
    ) {
        for id in offer_ids {
            if let Some((number, offered)) = self.offers.find(id)
                && offered.framework == framework
            {
                self.give_back(number, None, OfferOutcome::Declined { refuse_s: 0 });
            }
        }
        let rejection = Rejection {
            state: TaskState::Dropped,
            reason: Reason::InvalidOffers,
            message: alloc::format!("Task launched with invalid offers: {why}"),
        };
        for operation in operations {
            for task in operation.tasks() {
                self.send_unlaunched_status(framework, task, &rejection, out);
            }
            match operation {
                OfferOperation::Launch(_) | OfferOperation::LaunchGroup { .. } => {}
                OfferOperation::Malformed { tasks, .. } => {
                    for task in tasks {
                        self.send_malformed_status(framework, task, &rejection, out);
                    }
                }
                OfferOperation::Resources { id, .. }
                | OfferOperation::MalformedResources { id, .. } => {
                    let why = alloc::format!("Operation attempted with invalid offers: {why}");
                    self.refuse_operation(framework, id.as_ref(), &why, out);
                }
            }
        }
    }

    /// Rejects tasks with an invalid `TaskInfo`.
    fn refuse_malformed(
        &mut self,
        framework: FrameworkIndex,
        tasks: &[MalformedTask],
        group: bool,
        out: &mut Out<'_>,
    ) {
        for task in tasks {
            let rejection = Rejection {
                state: TaskState::Error,
                reason: match group {
                    true => Reason::TaskGroupInvalid,
                    false => Reason::TaskInvalid,
                },
                message: task.why.clone(),
            };
            self.send_malformed_status(framework, task, &rejection, out);
        }
    }

    /// Launches the valid tasks, and rejects each of the others.
    fn launch(&mut self, pool: &mut Pool, tasks: Vec<Arc<TaskInfo>>, out: &mut Out<'_>) {
        // Consecutive tasks of the same executor are sent in one message.
        let mut batch: Vec<Arc<TaskInfo>> = Vec::new();
        let mut precedent = None;
        for task in tasks {
            if let Err(why) = self.authorize_task(pool.framework, &task, None, out) {
                self.refuse_task(pool.framework, &task, Reason::TaskUnauthorized, why, out);
                continue;
            }
            // A dropped launch with the id of a running task would look like that task's end.
            if !task.mounts.is_empty()
                && self.check_id(pool.framework, &task.task_id).is_ok()
                && let Err(rejection) =
                    self.check_mounts(pool.framework, pool.agent, &task, false, out)
            {
                self.send_unlaunched_status(pool.framework, &task, &rejection, out);
                continue;
            }
            let Some(task) = self.launch_task(pool, task, &mut precedent, out) else {
                continue;
            };
            let same = |last: &Arc<TaskInfo>| {
                let ids = (&last.executor, &task.executor);
                matches!(ids, (Some(a), Some(b)) if a.executor_id == b.executor_id)
            };
            if !batch.is_empty() && !batch.last().is_some_and(same) {
                self.send_run(pool, core::mem::take(&mut batch), false, out);
            }
            batch.push(task);
        }
        if !batch.is_empty() {
            self.send_run(pool, batch, false, out);
        }
    }

    /// Validates and records one task. Returns the task to send, or `None` if it was rejected.
    fn launch_task(
        &mut self,
        pool: &mut Pool,
        mut task: Arc<TaskInfo>,
        precedent: &mut Option<Precedent>,
        out: &mut Out<'_>,
    ) -> Option<Arc<TaskInfo>> {
        if let Some(precedent) = precedent
            && self.can_follow(pool, precedent, &task)
        {
            pool.take(&precedent.need);
            let info = Arc::make_mut(&mut task);
            info.agent_id = precedent.booked.agent_id.clone();
            info.resources = precedent.booked.resources.clone();
            info.executor.clone_from(&precedent.booked.executor);
            let index = self.record_launch(pool, task, out);
            return Some(self.tasks[index].info.clone());
        }
        let need = match self.check_task(pool.place(), &pool.left, &task) {
            Ok(need) => need,
            Err(why) => {
                self.refuse_task(pool.framework, &task, Reason::TaskInvalid, why, out);
                return None;
            }
        };
        let resources = task.resources.clone();
        let executor = task.executor.clone();
        let booked = self.book(pool, task, &need, out);
        *precedent = Some(Precedent {
            resources,
            executor,
            need: need.task,
            booked: booked.clone(),
        });
        Some(booked)
    }

    /// Whether `task` is valid because `precedent` was, and gets the same resources and executor.
    fn can_follow(&self, pool: &Pool, precedent: &Precedent, task: &TaskInfo) -> bool {
        // Equal lists may still mount their volumes in different ways.
        let same = |one: &Resources, other: &Resources| !one.has_volumes() && one == other;
        let has_same_executor = match (&task.executor, &precedent.executor) {
            (Some(one), Some(other)) => {
                same(&one.resources, &other.resources) && (Arc::ptr_eq(one, other) || one == other)
            }
            (None, None) => true,
            _ => false,
        };
        has_same_executor
            && same(&task.resources, &precedent.resources)
            && task.command.is_some() == precedent.booked.command.is_some()
            && task.agent_id == precedent.booked.agent_id
            && pool.left.contains(&precedent.need)
            && self.tasks.find(pool.framework, &task.task_id).is_none()
    }

    /// Launches all tasks of a group, or none of them.
    fn launch_group(
        &mut self,
        pool: &mut Pool,
        executor: &Arc<ExecutorInfo>,
        tasks: Vec<Arc<TaskInfo>>,
        out: &mut Out<'_>,
    ) {
        let authorize =
            |task: &Arc<TaskInfo>| self.authorize_task(pool.framework, task, Some(executor), out);
        let needs = match tasks.iter().try_for_each(authorize) {
            Ok(()) => {
                let needs = self.check_group(pool.place(), &pool.left, executor, &tasks);
                needs.map_err(|why| (Reason::TaskGroupInvalid, why))
            }
            Err(why) => Err((Reason::TaskGroupUnauthorized, why)),
        };
        let needs = needs.map_err(|(reason, message)| Rejection {
            state: TaskState::Error,
            reason,
            message,
        });
        let needs = needs.and_then(|needs| {
            for task in &tasks {
                self.check_mounts(pool.framework, pool.agent, task, true, out)?;
            }
            Ok(needs)
        });
        let needs = match needs {
            Ok(needs) => needs,
            Err(rejection) => {
                for task in &tasks {
                    self.send_unlaunched_status(pool.framework, task, &rejection, out);
                }
                return;
            }
        };
        let mut run = Vec::new();
        for (mut task, need) in tasks.into_iter().zip(&needs) {
            Arc::make_mut(&mut task).executor = Some(executor.clone());
            run.push(self.book(pool, task, need, out));
        }
        if !run.is_empty() {
            self.send_run(pool, run, true, out);
        }
    }

    fn refuse_task(
        &mut self,
        framework: FrameworkIndex,
        task: &TaskInfo,
        reason: Reason,
        message: String,
        out: &mut Out<'_>,
    ) {
        let rejection = Rejection {
            state: TaskState::Error,
            reason,
            message,
        };
        self.send_unlaunched_status(framework, task, &rejection, out);
    }

    /// Records a task, and its executor if that is new, and takes their resources from the pool.
    /// Returns the task to send. Its resources are marked with the role, so that the agent reports
    /// the role to the next leader.
    fn book(
        &mut self,
        pool: &mut Pool,
        mut task: Arc<TaskInfo>,
        need: &Need,
        out: &mut Out<'_>,
    ) -> Arc<TaskInfo> {
        let framework = pool.framework;
        if let Some(lost) = self.tasks.find(framework, &task.task_id) {
            self.remove_task(lost, out);
        }
        let executor = need.executor.as_ref().map(|(_, resources)| resources);
        for used in core::iter::once(&need.task).chain(executor) {
            pool.take(used);
            let copies = used.shared();
            if !copies.is_empty() {
                let role = &pool.role;
                let taken = self.allocation.charge(framework, pool.agent, role, &copies);
                assert!(taken, "an offered shared volume exists on the agent");
            }
        }
        let info = Arc::make_mut(&mut task);
        info.resources = need.task.allocated_to(&pool.role);
        if let Some(executor) = &mut info.executor {
            *executor = self.marked_executor(pool.place(), executor);
            if need.executor.is_some() {
                self.add_executor(pool.agent, framework, executor.clone(), true, out);
            }
        }
        let index = self.record_launch(pool, task, out);
        self.share_parts(index);
        self.tasks[index].info.clone()
    }

    fn record_launch(
        &mut self,
        pool: &mut Pool,
        task: Arc<TaskInfo>,
        out: &mut Out<'_>,
    ) -> TaskIndex {
        pool.tasks += 1;
        self.offers.remember_launch(pool.framework, Ok(()));
        let arrival = Arrival {
            info: task,
            state: TaskState::Staging,
            reported: TaskState::Staging,
            awaiting: None,
            charged: true,
            only_reported: false,
        };
        self.add_task(pool.framework, pool.agent, arrival, out)
    }

    /// The executor with its resources marked with the role. If the executor already runs for this
    /// role and uses no volumes, returns the leader's own record of it, which saves memory.
    fn marked_executor(&self, place: Place<'_>, info: &ExecutorInfo) -> Arc<ExecutorInfo> {
        let key = (place.framework, info.executor_id.clone());
        let running = self.agents[place.agent].executors.get(&key);
        if let Some(running) = running
            && running.info.resources.is_allocated_to(place.role)
            && !running.info.resources.has_volumes()
        {
            return running.info.clone();
        }
        let resources = info.resources.unallocated().allocated_to(place.role);
        Arc::new(ExecutorInfo {
            resources,
            ..info.clone()
        })
    }

    fn send_run(&self, pool: &Pool, tasks: Vec<Arc<TaskInfo>>, group: bool, out: &mut Out<'_>) {
        let peer = self.agents[pool.agent]
            .peer
            .expect("only agents that are connected have offers");
        let framework = self.frameworks[pool.framework].info.clone();
        let message = ToAgent::Run {
            framework,
            tasks,
            group,
        };
        out.send_to_agent(peer, message);
    }
}
