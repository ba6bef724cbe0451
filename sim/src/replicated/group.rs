//! The simulator's records of one replicated scheduler.

use super::users::AnyUsers;
use super::{Erased, Instance, Process, ReplicatedLogic};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::time::SimTime;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;

/// A pending notification for the simulated users.
#[derive(Debug)]
pub(crate) enum Due {
    Wake(u64),
    Fail(u64, Failure),
}

/// The instances and the users of one replicated scheduler.
#[derive(Debug)]
pub struct Group {
    name: String,
    nodes: Vec<NodeIndex>,
    /// The simulated users. They are taken out, leaving `None`, while one of their callbacks runs,
    /// because the callback borrows the world.
    users: Option<Box<dyn AnyUsers>>,
    /// The latest term in which a scheduler replica was elected leader, and the node of that
    /// replica.
    latest: Option<(u64, NodeIndex)>,
    frameworks: BTreeSet<FrameworkId>,
    processes: BTreeMap<TaskId, Process>,
    next_request: u64,
    /// The unanswered requests by id. Each entry has the instance that the request was sent to, and
    /// holds the request itself until that instance receives it.
    open: BTreeMap<u64, (NodeIndex, Option<Erased>)>,
    /// Pending notifications, ordered by time and then by insertion.
    due: BTreeMap<(SimTime, u64), Due>,
    planned: u64,
    is_healed: bool,
}

impl Group {
    pub(crate) fn new(
        name: &str,
        nodes: Vec<NodeIndex>,
        logic: &ReplicatedLogic,
        rng: Rng,
    ) -> Group {
        Group {
            name: name.to_owned(),
            nodes,
            users: Some(logic.users(rng)),
            latest: None,
            frameworks: BTreeSet::new(),
            processes: BTreeMap::new(),
            next_request: 1,
            open: BTreeMap::new(),
            due: BTreeMap::new(),
            planned: 0,
            is_healed: false,
        }
    }

    /// The scheduler's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The nodes of the scheduler's instances.
    #[must_use]
    pub fn nodes(&self) -> &[NodeIndex] {
        &self.nodes
    }

    /// The instances whose processes exist.
    pub fn instances<'a>(
        &'a self,
        world: &'a World,
    ) -> impl Iterator<Item = (NodeIndex, &'a dyn Instance)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|node| match &world.node(*node).machine {
            Some(SimNode::Instance(instance)) => Some((*node, &**instance)),
            _ => None,
        })
    }

    /// The scheduler replica with the latest term, if that replica still leads.
    #[must_use]
    pub fn leader<'a>(&'a self, world: &'a World) -> Option<(NodeIndex, &'a dyn Instance)> {
        let (term, _) = self.latest?;
        let mut instances = self.instances(world);
        instances.find(|(_, instance)| instance.term() == Some(term))
    }

    pub(crate) fn users(&self) -> &dyn AnyUsers {
        self.users.as_deref().expect("users do not call the world")
    }

    pub(crate) fn take_users(&mut self) -> Box<dyn AnyUsers> {
        self.users.take().expect("users do not call the world")
    }

    pub(crate) fn return_users(&mut self, users: Box<dyn AnyUsers>) {
        self.users = Some(users);
    }

    pub(crate) fn latest(&self) -> Option<(u64, NodeIndex)> {
        self.latest
    }

    pub(crate) fn on_elected(&mut self, term: u64, node: NodeIndex) {
        self.latest = self.latest.max(Some((term, node)));
    }

    pub(crate) fn add_framework(&mut self, id: FrameworkId) {
        self.frameworks.insert(id);
    }

    pub(crate) fn has_framework(&self, id: &FrameworkId) -> bool {
        self.frameworks.contains(id)
    }

    pub(crate) fn processes(&self) -> &BTreeMap<TaskId, Process> {
        &self.processes
    }

    pub(crate) fn add_process(&mut self, process: Process) {
        self.processes.insert(process.task.task_id.clone(), process);
    }

    pub(crate) fn process_mut(&mut self, task_id: &TaskId) -> Option<&mut Process> {
        self.processes.get_mut(task_id)
    }

    pub(crate) fn remove_process(&mut self, task_id: &TaskId) -> Option<Process> {
        self.processes.remove(task_id)
    }

    pub(crate) fn next_request(&self) -> u64 {
        self.next_request
    }

    /// Records that the request id `id` is used. If the request is sent to a scheduler instance
    /// (`to`), also stores it as an open request of that instance.
    pub(crate) fn add_request(&mut self, id: u64, to: Option<NodeIndex>, request: Erased) {
        self.next_request = id + 1;
        self.open.extend(to.map(|node| (id, (node, Some(request)))));
    }

    pub(crate) fn take_request(&mut self, id: u64) -> Option<Erased> {
        self.open.get_mut(&id)?.1.take()
    }

    /// Marks a request as answered. Returns `false` if it was already answered.
    pub(crate) fn close_request(&mut self, id: u64) -> bool {
        self.open.remove(&id).is_some()
    }

    /// Removes and returns the open requests of a dead instance.
    pub(crate) fn close_requests_of(&mut self, node: NodeIndex) -> Vec<u64> {
        let lost: Vec<u64> = self
            .open
            .iter()
            .filter(|(_, (at, _))| *at == node)
            .map(|(id, _)| *id)
            .collect();
        self.open.retain(|_, (at, _)| *at != node);
        lost
    }

    pub(crate) fn plan(&mut self, at: SimTime, due: Due) {
        self.planned += 1;
        self.due.insert((at, self.planned), due);
    }

    pub(crate) fn pop_due(&mut self) -> Option<Due> {
        self.due.pop_first().map(|(_, due)| due)
    }

    pub(crate) fn is_healed(&self) -> bool {
        self.is_healed
    }

    pub(crate) fn on_healed(&mut self) {
        self.is_healed = true;
    }
}
