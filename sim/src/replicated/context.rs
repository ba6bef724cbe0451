//! The interface through which the simulated users of a replicated scheduler observe the simulation
//! and act on it.

use super::{Erased, Group, Intervention, Program};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::observe::Subject;
use crate::time::SimTime;
use crate::world::World;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::replicated::Value;
use tepui_core::model::TaskInfo;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Wall;

/// A process of one of the scheduler's tasks.
#[derive(Clone, Debug)]
pub struct Process {
    /// The task, as it was launched.
    pub task: Arc<TaskInfo>,
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The host name of the task's agent, such as `agent-3`.
    pub hostname: String,
    /// The value of [`Context::now`] when the process started.
    pub started: Duration,
    /// The delay between `started` and the start of the program.
    #[doc(hidden)]
    pub delay: Duration,
    /// The node of the task's agent.
    #[doc(hidden)]
    pub host: NodeIndex,
    pub(crate) program: Option<Arc<Program>>,
    pub(crate) executor: NodeIndex,
    pub(crate) serial: u64,
}

/// An action that the simulated users request. The world executes it after their callback returns.
#[derive(Debug)]
pub(crate) enum Action {
    Request {
        id: u64,
        term: Option<u64>,
        request: Erased,
    },
    Abdicate,
    Wake(Duration, u64),
    EndProcess(TaskId, i32),
    Violate(&'static str, String),
    Note(String),
    Probe(&'static str),
    Program(TaskId, Program),
    StatusDetails(NodeIndex, Arc<[u8]>),
    Gauge(String, u64),
    BeginOutage(Subject, String),
    EndOutage(Subject),
    Occur(&'static str),
    Intervene(Intervention),
}

/// The users' view of the simulated world, for a scheduler with the logic `L`.
#[derive(Debug)]
pub struct Context<'a, L> {
    pub(super) world: &'a World,
    pub(super) group: &'a Group,
    next_request: u64,
    pub(super) actions: Vec<Action>,
    logic: PhantomData<L>,
}

impl<'a, L: Replicated> Context<'a, L> {
    pub(super) fn new(world: &'a World, group: usize) -> Context<'a, L> {
        let group = &world.groups[group];
        Context {
            world,
            group,
            next_request: group.next_request(),
            actions: Vec::new(),
            logic: PhantomData,
        }
    }

    pub(super) fn into_actions(self) -> Vec<Action> {
        self.actions
    }

    /// The true time since the start of the run.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.world.now.since(SimTime::ZERO)
    }

    /// How many faults have started.
    #[must_use]
    pub fn faults(&self) -> u64 {
        self.world.counts.faults
    }

    /// The time on a correct wall clock. Runs start at 2026-01-01T00:00:00Z.
    #[must_use]
    pub fn wall(&self) -> Wall {
        self.world.wall()
    }

    /// The time on the wall clock of [`Self::leader`].
    #[must_use]
    pub fn leader_wall(&self) -> Option<Wall> {
        let (node, _) = self.group.leader(self.world)?;
        Some(self.world.node(node).clock.read(self.world.now).wall)
    }

    /// The host names of the agents that the scheduler could use now. These agents are registered
    /// with the leading master, and that master can reach them, a majority of the masters, and at
    /// least one scheduler instance. The result does not depend on the state of any instance.
    #[must_use]
    pub fn usable_agents(&self) -> BTreeMap<&'a AgentId, &'a str> {
        let world = self.world;
        let Some((master, ballot)) = world.observer.leading else {
            return BTreeMap::new();
        };
        let is_reached = |node: &NodeIndex| {
            let partitions = &world.net.partitions;
            let is_cut = partitions.blocks(master, *node) || partitions.blocks(*node, master);
            world.node(master).is_up() && world.node(*node).is_up() && !is_cut
        };
        let learned = world.observer.members.iter();
        let mut members = Vec::from_iter(learned.filter_map(|id| world.master(*id)));
        if members.is_empty() {
            members = world.masters().to_vec();
        }
        let masters = members.iter().copied().filter(is_reached).count();
        if masters * 2 <= members.len() || !self.group.nodes().iter().any(is_reached) {
            return BTreeMap::new();
        }
        let usable = |index: NodeIndex| match &world.node(index).machine {
            Some(SimNode::Agent(agent)) if agent.registered_with() == Some(ballot) => {
                let name = world.node(index).name.as_str();
                let id = agent.agent_id()?;
                is_reached(&index).then_some((id, name))
            }
            _ => None,
        };
        world.indices().filter_map(usable).collect()
    }

    /// The host names of the agents that the scheduler could use now if elections and registrations
    /// took no time. That is the case if some master can reach the agent, a majority of the
    /// masters, and a scheduler instance. Unlike [`Self::usable_agents`], the result depends only
    /// on the faults.
    #[must_use]
    pub fn connected_agents(&self) -> Vec<&'a str> {
        let world = self.world;
        let are_linked = |one: NodeIndex, other: NodeIndex| {
            let partitions = &world.net.partitions;
            let is_cut = partitions.blocks(one, other) || partitions.blocks(other, one);
            world.node(one).is_up() && world.node(other).is_up() && !is_cut
        };
        let can_lead = |master: &NodeIndex| {
            let is_reached = |node: &NodeIndex| are_linked(*master, *node);
            let masters = world.masters().iter().copied().filter(is_reached).count();
            masters * 2 > world.masters().len() && self.group.nodes().iter().any(is_reached)
        };
        let leaders: Vec<NodeIndex> = world.masters().iter().copied().filter(can_lead).collect();
        let is_connected = |index: &NodeIndex| {
            matches!(world.node(*index).machine, Some(SimNode::Agent(_)))
                && leaders.iter().any(|master| are_linked(*master, *index))
        };
        let agents = world.indices().filter(is_connected);
        agents
            .map(|index| world.node(index).name.as_str())
            .collect()
    }

    /// Whether all faults are healed, and no more will follow.
    #[must_use]
    pub fn is_healed(&self) -> bool {
        self.group.is_healed()
    }

    /// The logic of the scheduler replica with the latest term, if that replica still leads. Its
    /// state may include writes that will never be stored.
    #[must_use]
    pub fn leader(&self) -> Option<&'a L> {
        let (_, instance) = self.group.leader(self.world)?;
        instance.any_logic()?.downcast_ref()
    }

    /// The term of [`Self::leader`].
    #[must_use]
    pub fn term(&self) -> Option<u64> {
        self.group.leader(self.world)?.1.term()
    }

    /// The framework of [`Self::leader`]. It changes after a teardown.
    #[must_use]
    pub fn framework_id(&self) -> Option<&'a FrameworkId> {
        self.group.leader(self.world)?.1.driver().framework_id()
    }

    /// Whether all writes of [`Self::leader`] are stored.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        let leader = self.group.leader(self.world);
        leader.is_some_and(|(_, instance)| instance.is_stored())
    }

    /// Whether [`Self::leader`] considers itself subscribed, and is not paused.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        let leader = self.group.leader(self.world);
        leader.is_some_and(|(node, instance)| {
            self.world.node(node).is_up() && instance.driver().is_subscribed()
        })
    }

    /// The entries in the registry of the leading master; `None` while no master leads.
    #[must_use]
    pub fn stored(&self) -> Option<&'a BTreeMap<String, Value>> {
        let (master, _) = self.world.observer.leading?;
        let records = self.world.registry(master)?.schedulers();
        Some(records.get(self.group.name())?.entries())
    }

    /// The processes of the scheduler's tasks that really run now.
    #[must_use]
    pub fn processes(&self) -> &'a BTreeMap<TaskId, Process> {
        self.group.processes()
    }

    /// Whether the task's process runs, and no partition separates it from [`Self::leader`]. Use
    /// this to answer a health check.
    #[must_use]
    pub fn reaches(&self, task_id: &TaskId) -> bool {
        let process = self.processes().get(task_id);
        let pair = self.group.leader(self.world).zip(process);
        pair.is_some_and(|((node, _), process)| {
            let partitions = &self.world.net.partitions;
            !partitions.blocks(node, process.host) && !partitions.blocks(process.host, node)
        })
    }

    /// Sends a request to a random instance among those that act as the leader, including deposed
    /// leaders that have not noticed yet. Returns the id that identifies the response.
    pub fn request(&mut self, request: L::Request) -> u64 {
        self.submit(None, request)
    }

    /// Like [`Self::request`], but sends only to the leader of `term`. Use this to return the
    /// result of work that this leader requested through an output.
    pub fn request_in(&mut self, term: u64, request: L::Request) -> u64 {
        self.submit(Some(term), request)
    }

    fn submit(&mut self, term: Option<u64>, request: L::Request) -> u64 {
        let id = self.next_request;
        let request = Box::new(request);
        self.next_request += 1;
        self.actions.push(Action::Request { id, term, request });
        id
    }

    /// Makes [`Self::leader`] give up its leadership.
    pub fn abdicate(&mut self) {
        self.actions.push(Action::Abdicate);
    }

    /// Schedules a call of [`Users::on_wake`](super::Users::on_wake) with `token`, after the time
    /// `wait` has passed.
    pub fn wake_after(&mut self, wait: Duration, token: u64) {
        self.actions.push(Action::Wake(wait, token));
    }

    /// Makes a task's process exit with `status`, if it runs.
    pub fn end_process(&mut self, task_id: &TaskId, status: i32) {
        let action = Action::EndProcess(task_id.clone(), status);
        self.actions.push(action);
    }

    /// Fails the run with a violation of `invariant`, such as `jobs.no-run-is-doubled`.
    pub fn violate(&mut self, invariant: &'static str, found: String) {
        self.actions.push(Action::Violate(invariant, found));
    }

    /// Adds a line to the timeline. `text` is only called if the run has a timeline.
    pub fn note(&mut self, text: impl FnOnce() -> String) {
        if self.world.observer.timeline.enabled() {
            self.actions.push(Action::Note(text()));
        }
    }

    /// Counts a rare case. Scenarios can require it in `expect.probes`.
    pub fn probe(&mut self, name: &'static str) {
        self.actions.push(Action::Probe(name));
    }
}
