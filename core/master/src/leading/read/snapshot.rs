//! A snapshot of the leader's state, for the web UI and tools to read on other threads.
//!
//! Taking it costs the node only a few reference counts for each task: descriptions, statuses and
//! resources are shared with the leader until either side drops them. The reader computes sums,
//! strings and everything else that takes time.

use super::super::Leading;
use super::super::frameworks::{EndedFramework, Framework};
use super::super::offers::OfferMemory;
use super::super::tasks::{Ended, History, Task};
use super::ClaimView;
use crate::registry::Unreachable;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{AgentId, FrameworkId, TaskId, UpdateId};
use tepui_core::model::{
    AgentInfo, ExecutorInfo, FrameworkInfo, MasterInfo, Offer, TaskInfo, TaskState, TaskStatus,
};
use tepui_core::resources::{Resources, Role};
use tepui_core::time::Wall;

/// The state of a leader.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The master that leads.
    pub leader: MasterInfo,
    /// When this leader was elected.
    pub elected_at: Wall,
    /// Agents that have registered with this leader, by id.
    pub agents: Vec<AgentPart>,
    /// The agents in the registry that have not re-registered with this leader yet, ordered by id.
    pub agents_recovered: Vec<Arc<AgentInfo>>,
    /// Unreachable agents, by id.
    pub agents_unreachable: Vec<LostPart>,
    /// Agents that an operator marked as gone, by id. Old ones are forgotten.
    pub agents_gone: Vec<LostPart>,
    /// Frameworks that have not ended, by id.
    pub frameworks: Vec<FrameworkPart>,
    /// Frameworks that ended, oldest first.
    pub frameworks_ended: Vec<EndedPart>,
    /// The frameworks' claims, in the order in which they are served.
    pub claims: Vec<ClaimView>,
}

/// An agent that is unreachable or gone.
#[derive(Clone, Debug)]
pub struct LostPart {
    /// The agent's id.
    pub id: AgentId,
    /// When the agent was marked unreachable or gone.
    pub since: Wall,
    /// The agent's description of itself. `None` if the agent is gone: the masters keep only its id
    /// then.
    pub info: Option<Arc<AgentInfo>>,
}

/// One agent in a snapshot of the leader's state.
#[derive(Clone, Debug)]
pub struct AgentPart {
    /// The agent's id.
    pub id: AgentId,
    /// The agent's description of itself.
    pub info: Arc<AgentInfo>,
    /// Whether the agent is connected.
    pub connected: bool,
    /// How many pings in a row the agent has not answered.
    pub missed_pings: u32,
    /// Since when the agent has been disconnected, or has missed pings.
    pub silent_since: Option<Wall>,
    /// When the agent first registered with this leader.
    pub registered_at: Wall,
    /// When the agent last re-registered.
    pub reregistered_at: Option<Wall>,
    /// All resources of the agent, with the reservations and volumes made of them.
    pub total: Resources,
    /// The resources that are neither used, offered nor held.
    pub free: Resources,
    /// The resources that are held for claims, and are not in an offer.
    pub held: Resources,
    /// When this leader started to drain the agent.
    pub drain_started_at: Option<Wall>,
    /// Whether the agent's disk is too full for new tasks.
    pub full: bool,
    /// Whether there is a whitelist that lacks the agent's host.
    pub unlisted: bool,
    /// The agent's executors, without those that the agent creates for command tasks.
    pub executors: Vec<Arc<ExecutorInfo>>,
}

/// A framework that has not ended.
#[derive(Clone, Debug)]
pub struct FrameworkPart {
    /// The framework's description of itself.
    pub info: Arc<FrameworkInfo>,
    /// Whether the framework's scheduler is subscribed.
    pub connected: bool,
    /// Whether only agents have reported the framework to this leader, and no scheduler has
    /// subscribed.
    pub recovered: bool,
    /// Roles in which the framework has suppressed offers.
    pub suppressed: Vec<Role>,
    /// When the framework first subscribed.
    pub registered_at: Wall,
    /// When the framework last subscribed.
    pub subscribed_at: Wall,
    /// When the framework's scheduler disconnected.
    pub disconnected_at: Option<Wall>,
    /// The framework's tasks, by id.
    pub tasks: Vec<TaskPart>,
    /// The framework's ended tasks, oldest first.
    pub tasks_ended: Vec<EndedTaskPart>,
    /// The framework's offers.
    pub offers: Vec<Arc<Offer>>,
}

/// A task that the leader still tracks.
#[derive(Clone, Debug)]
pub struct TaskPart {
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The task's latest state.
    pub state: TaskState,
    /// The state that the task's framework received last.
    pub reported: TaskState,
    /// The update that the task's framework has not acknowledged yet.
    pub awaiting: Option<UpdateId>,
    /// Whether the task uses resources of its agent.
    pub occupies: bool,
    /// Whether the task's agent is unreachable.
    pub out_of_sight: bool,
    /// When the task entered this state.
    pub changed_at: Wall,
    /// When the task started, as far as this leader can tell. The youngest are preempted first.
    pub started_at: Wall,
    /// Whether the task is being killed.
    pub is_stopping: bool,
    history: History,
}

impl TaskPart {
    /// The task's statuses, oldest first.
    #[must_use]
    pub fn statuses(&self) -> &[Arc<TaskStatus>] {
        self.history.statuses()
    }
}

/// A task that has ended.
#[derive(Clone, Debug)]
pub struct EndedTaskPart(Arc<Ended>);

impl EndedTaskPart {
    /// The task's description.
    #[must_use]
    pub fn info(&self) -> &Arc<TaskInfo> {
        &self.0.info
    }

    /// The task's final state.
    #[must_use]
    pub fn state(&self) -> TaskState {
        self.0.state
    }

    /// When the task was removed from the running tasks.
    #[must_use]
    pub fn at(&self) -> Wall {
        self.0.at
    }

    /// The task's statuses, oldest first.
    #[must_use]
    pub fn statuses(&self) -> &[Arc<TaskStatus>] {
        self.0.history.statuses()
    }
}

/// A snapshot's record of a framework that has been removed.
#[derive(Clone, Debug)]
pub struct EndedPart {
    /// The framework's description of itself.
    pub info: Arc<FrameworkInfo>,
    /// When the framework first subscribed.
    pub registered_at: Wall,
    /// When the framework last subscribed.
    pub subscribed_at: Wall,
    /// When the framework ended.
    pub at: Wall,
    /// The framework's tasks, oldest first.
    pub tasks: Vec<EndedTaskPart>,
}

/// The description and history of one task.
#[derive(Clone, Debug)]
pub struct KnownTask {
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The task's latest state.
    pub state: TaskState,
    /// When the task entered this state.
    pub changed_at: Wall,
    /// Whether the task uses resources of its agent.
    pub occupies: bool,
    /// The update that the task's framework has not acknowledged yet.
    pub awaiting: Option<UpdateId>,
    history: History,
}

impl From<&TaskPart> for KnownTask {
    fn from(task: &TaskPart) -> KnownTask {
        KnownTask {
            info: task.info.clone(),
            state: task.state,
            changed_at: task.changed_at,
            occupies: task.occupies,
            awaiting: task.awaiting,
            history: task.history.clone(),
        }
    }
}

impl From<&EndedTaskPart> for KnownTask {
    fn from(EndedTaskPart(ended): &EndedTaskPart) -> KnownTask {
        KnownTask {
            info: ended.info.clone(),
            state: ended.state,
            changed_at: ended.at,
            occupies: false,
            awaiting: None,
            history: ended.history.clone(),
        }
    }
}

impl KnownTask {
    /// The task's statuses, oldest first.
    #[must_use]
    pub fn statuses(&self) -> &[Arc<TaskStatus>] {
        self.history.statuses()
    }
}

impl Leading {
    /// Returns a snapshot of the leader's entire current state.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let frameworks = self.frameworks.by_id();
        let ended = self.frameworks.ended().iter();
        Snapshot {
            frameworks: frameworks
                .map(|(index, framework)| self.framework_part(index, framework))
                .collect(),
            frameworks_ended: ended
                .map(|ended| EndedPart {
                    info: ended.info.clone(),
                    registered_at: ended.registered_at,
                    subscribed_at: ended.subscribed_at,
                    at: ended.ended_at,
                    tasks: ended.tasks.iter().cloned().map(EndedTaskPart).collect(),
                })
                .collect(),
            ..self.snapshot_of_agents()
        }
    }

    /// The number of frameworks whose schedulers are currently subscribed.
    #[must_use]
    pub fn frameworks_connected(&self) -> usize {
        let frameworks = self.frameworks.by_id();
        let connected = frameworks.filter(|(_, framework)| framework.peer.is_some());
        connected.count()
    }

    /// As [`Leading::snapshot`], without frameworks, their tasks and offers.
    #[must_use]
    pub fn snapshot_of_agents(&self) -> Snapshot {
        let agents = &self.agents;
        let recovered = agents.recovered().values();
        let known = agents.by_id();
        Snapshot {
            leader: self.me.clone(),
            elected_at: self.elected_at(),
            agents: known.map(|(_, index)| self.agent_part(index)).collect(),
            agents_recovered: recovered.map(|admission| admission.info.clone()).collect(),
            agents_unreachable: agents
                .unreachable()
                .iter()
                .map(|(id, lost)| unreachable_part(id, lost))
                .collect(),
            agents_gone: agents
                .gone()
                .iter()
                .map(|(id, since)| gone_part(id, *since))
                .collect(),
            frameworks: Vec::new(),
            frameworks_ended: Vec::new(),
            claims: self.claims_at(self.allocation.now()),
        }
    }

    fn agent_part(&self, index: AgentIndex) -> AgentPart {
        let agent = &self.agents[index];
        AgentPart {
            id: agent.id.clone(),
            info: agent.info.clone(),
            connected: agent.peer.is_some(),
            missed_pings: agent.ping.missed,
            silent_since: agent.ping.silent_since,
            registered_at: agent.registered_at,
            reregistered_at: agent.reregistered_at,
            total: agent.total.clone(),
            free: self.allocation.free(index).cloned().unwrap_or_default(),
            held: self.claims.held_on(index),
            drain_started_at: agent.drain_started_at,
            full: agent.full,
            unlisted: self.is_unlisted(index),
            executors: agent.executors.values().map(|e| e.info.clone()).collect(),
        }
    }

    /// A snapshot of the agent with this id, or `None` if that agent has not registered with this
    /// leader.
    #[must_use]
    pub fn known_agent(&self, id: &AgentId) -> Option<AgentPart> {
        Some(self.agent_part(self.agents.find(id)?))
    }

    /// A framework's recent offers and their outcomes.
    #[must_use]
    pub fn offer_memory(&self, id: &FrameworkId) -> Option<&OfferMemory> {
        Some(self.offers.memory(self.frameworks.find(id)?))
    }

    /// The offers of one agent.
    #[must_use]
    pub fn offers_of(&self, id: &AgentId) -> Vec<Arc<Offer>> {
        let Some(agent) = self.agents.find(id) else {
            return Vec::new();
        };
        let numbers = self.offers.of_agent(agent).iter();
        let offers = numbers.filter_map(|number| self.offers.get(*number));
        offers.map(|offered| offered.offer.clone()).collect()
    }

    /// One framework that has not ended, without tasks and offers.
    #[must_use]
    pub fn known_framework(&self, id: &FrameworkId) -> Option<FrameworkPart> {
        let index = self.frameworks.find(id)?;
        Some(Self::framework_alone(&self.frameworks[index]))
    }

    /// The description of an active or completed framework. `None` if the leader no longer has a
    /// record of it.
    #[must_use]
    pub fn framework_info(&self, id: &FrameworkId) -> Option<Arc<FrameworkInfo>> {
        if let Some(index) = self.frameworks.find(id) {
            return Some(self.frameworks[index].info.clone());
        }
        Some(self.ended_framework(id)?.info.clone())
    }

    /// The description and statuses of a running or terminated task. `None` if the leader has no
    /// record of the task, or has already dropped it.
    #[must_use]
    pub fn known_task(&self, id: &FrameworkId, task_id: &TaskId) -> Option<KnownTask> {
        let of_list = |list: &VecDeque<Arc<Ended>>| {
            let mut newest_first = list.iter().rev();
            let ended = newest_first.find(|ended| ended.info.task_id == *task_id)?;
            Some(KnownTask::from(&EndedTaskPart(Arc::clone(ended))))
        };
        let Some(index) = self.frameworks.find(id) else {
            return of_list(&self.ended_framework(id)?.tasks);
        };
        let Some(task) = self.tasks.find(index, task_id) else {
            return of_list(self.tasks.ended(index));
        };
        Some(KnownTask::from(&task_part(&self.tasks[task])))
    }

    /// The latest framework that ended under this id, if it is still kept.
    fn ended_framework(&self, id: &FrameworkId) -> Option<&EndedFramework> {
        let mut ended = self.frameworks.ended().iter().rev();
        ended.find(|ended| ended.info.id.as_ref() == Some(id))
    }

    fn framework_alone(framework: &Framework) -> FrameworkPart {
        FrameworkPart {
            info: framework.info.clone(),
            connected: framework.peer.is_some(),
            recovered: !framework.has_subscribed,
            suppressed: framework.suppressed.iter().cloned().collect(),
            registered_at: framework.registered_at,
            subscribed_at: framework.subscribed_at,
            disconnected_at: framework.disconnected_at,
            tasks: Vec::new(),
            tasks_ended: Vec::new(),
            offers: Vec::new(),
        }
    }

    fn framework_part(&self, index: FrameworkIndex, framework: &Framework) -> FrameworkPart {
        let tasks = self.tasks.of_framework(index);
        let ended = self.tasks.ended(index).iter().cloned();
        let offers = self.offers.of_framework(index).iter();
        FrameworkPart {
            tasks: tasks.map(|task| task_part(&self.tasks[task])).collect(),
            tasks_ended: ended.map(EndedTaskPart).collect(),
            offers: offers
                .map(|number| self.offers[*number].offer.clone())
                .collect(),
            ..Self::framework_alone(framework)
        }
    }
}

fn unreachable_part(id: &AgentId, lost: &Unreachable) -> LostPart {
    LostPart {
        id: id.clone(),
        since: lost.since,
        info: Some(lost.admission.info.clone()),
    }
}

fn gone_part(id: &AgentId, since: Wall) -> LostPart {
    LostPart {
        id: id.clone(),
        since,
        info: None,
    }
}

fn task_part(task: &Task) -> TaskPart {
    TaskPart {
        info: task.info.clone(),
        state: task.state,
        reported: task.reported,
        awaiting: task.awaiting,
        occupies: task.occupies(),
        out_of_sight: task.agent.is_none(),
        changed_at: task.changed_at,
        started_at: task.started_at(),
        is_stopping: task.is_stopping(),
        history: task.history.clone(),
    }
}
