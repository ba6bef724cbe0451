//! The interface between the run and the simulated users of the `apps` and `jobs` workloads. It is
//! not part of the API for scheduler authors.

use super::{Action, Context, Process};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::observe::Subject;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::executor::Watch;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Now;

/// The simulated behaviour of one process, which replaces its command. Times are values of
/// [`Context::now`].
#[derive(Clone, Debug)]
pub struct Program {
    /// When the process exits on its own, and its exit status.
    pub exit: Option<(Duration, i32)>,
    /// The period in which the process passes checks. Before this period, checks fail immediately.
    /// After it, they time out.
    pub healthy: Range<Duration>,
    /// The time from SIGTERM until the process exits.
    pub stops_after: Duration,
    /// The health check and the time limit that the process's executor applies.
    pub watch: Watch,
    /// The timeout of the health check in `watch`.
    pub check_timeout: Duration,
}

/// A notification from the run to the simulated users.
#[derive(Clone, Copy, Debug)]
pub enum Cue<'a> {
    /// The step with this index in [`Scenario::steps`](crate::scenario::Scenario::steps) is due.
    Step(usize),
    /// The task's process has received a signal.
    Signalled(&'a TaskId),
    /// The network's connectivity may have changed, because a partition has begun or ended.
    Network,
    /// Processes that start on these hosts fail, until the given time.
    FailTasks(&'a [NodeIndex], Duration),
    /// The processes of the app with this id fail their checks, until the given time.
    FailChecks(&'a str, Duration),
    /// The ACME CA cannot be reached, until the given time.
    FailCa(Duration),
}

/// The result of one assertion.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The assertion, such as `serving: /shop 4`.
    pub demand: String,
    /// A description of what the run observed for this assertion.
    pub found: String,
    /// When the assertion first failed.
    pub broken_at: Option<Duration>,
}

impl<'a, L: Replicated> Context<'a, L> {
    /// Sets what a process does. Call this when it starts.
    #[doc(hidden)]
    pub fn run_program(&mut self, process: &Process, program: Program) {
        let task_id = process.task.task_id.clone();
        self.actions.push(Action::Program(task_id, program));
    }

    /// Sets the encoded Mesos message in each `TASK_RUNNING` from a process's container. Call this
    /// when the process starts.
    #[doc(hidden)]
    pub fn add_to_statuses(&mut self, process: &Process, details: Arc<[u8]>) {
        let action = Action::StatusDetails(process.executor, details);
        self.actions.push(action);
    }

    /// Makes a running process fail its checks until the given time.
    #[doc(hidden)]
    pub fn fail_checks_until(&mut self, process: &Process, until: Duration) {
        if let Some(program) = &process.program {
            let mut program = Program::clone(program);
            program.healthy.start = program.healthy.start.max(until);
            self.run_program(process, program);
        }
    }

    /// Sets from when a running process passes its checks, even if that is earlier than before.
    #[doc(hidden)]
    pub fn pass_checks_from(&mut self, process: &Process, from: Duration) {
        if let Some(program) = &process.program {
            let mut program = Program::clone(program);
            program.healthy.start = from;
            self.run_program(process, program);
        }
    }

    /// Starts an outage, unless its subject already has one.
    #[doc(hidden)]
    pub fn begin_outage(&mut self, subject: Subject, cause: String) {
        self.actions.push(Action::BeginOutage(subject, cause));
    }

    /// Ends the subject's outage, if it has one.
    #[doc(hidden)]
    pub fn end_outage(&mut self, subject: Subject) {
        self.actions.push(Action::EndOutage(subject));
    }

    /// Whether the host of a node has power. The node's own process may be dead.
    #[doc(hidden)]
    #[must_use]
    pub fn has_power(&self, node: NodeIndex) -> bool {
        self.world.node(node).host_up
    }

    /// Sets the value of a gauge.
    #[doc(hidden)]
    pub fn gauge(&mut self, name: String, value: usize) {
        self.actions.push(Action::Gauge(name, value as u64));
    }

    /// Reports an event that scenario steps can wait for with `when`.
    #[doc(hidden)]
    pub fn occur(&mut self, name: &'static str) {
        self.actions.push(Action::Occur(name));
    }

    /// The time on the clocks of [`Self::leader`].
    #[doc(hidden)]
    #[must_use]
    pub fn leader_now(&self) -> Option<Now> {
        let (node, _) = self.group.leader(self.world)?;
        Some(self.world.node(node).clock.read(self.world.now))
    }

    /// The first node with this name.
    #[doc(hidden)]
    #[must_use]
    pub fn node(&self, name: &str) -> Option<NodeIndex> {
        self.world.named(name).first().copied()
    }

    /// The name of a node.
    #[doc(hidden)]
    #[must_use]
    pub fn name_of(&self, node: NodeIndex) -> &'a str {
        &self.world.node(node).name
    }

    /// The id of an agent that has registered.
    #[doc(hidden)]
    #[must_use]
    pub fn agent_id(&self, node: NodeIndex) -> Option<&'a AgentId> {
        match &self.world.node(node).machine {
            Some(SimNode::Agent(agent)) => agent.agent_id(),
            _ => None,
        }
    }

    /// Whether the agent on a node has received a drain, and still has tasks or executors.
    #[doc(hidden)]
    #[must_use]
    pub fn is_draining(&self, node: NodeIndex) -> bool {
        match &self.world.node(node).machine {
            Some(SimNode::Agent(agent)) => agent.drain().is_some(),
            _ => false,
        }
    }

    /// Whether the leading master has stored that the agent is deactivated or drained.
    #[doc(hidden)]
    #[must_use]
    pub fn is_deactivated(&self, id: &AgentId) -> bool {
        let leader = self.world.observer.leading;
        leader.is_some_and(|(node, _)| match &self.world.node(node).machine {
            Some(SimNode::Master(master)) => master.registry().operator().marks.contains_key(id),
            _ => false,
        })
    }

    /// The reservations and volumes that the agent on a host has stored; `None` while it is down.
    #[doc(hidden)]
    #[must_use]
    pub fn reserved_on(&self, host: &str) -> Option<&'a tepui_core::resources::Resources> {
        match &self.world.node(self.node(host)?).machine {
            Some(SimNode::Agent(agent)) => Some(&agent.checkpoint().kept),
            _ => None,
        }
    }

    /// What the live tasks of all frameworks use on a host; `None` while its agent is down.
    #[doc(hidden)]
    #[must_use]
    pub fn used_on(&self, host: &str) -> Option<tepui_core::resources::Quantities> {
        let Some(SimNode::Agent(agent)) = &self.world.node(self.node(host)?).machine else {
            return None;
        };
        let mut used = tepui_core::resources::Quantities::ZERO;
        for (.., task) in agent.checkpoint().tasks() {
            if let Some(launched) = &task.launched
                && !task.updates.latest().is_terminal()
            {
                used.add(&launched.info.resources.quantities());
            }
        }
        Some(used)
    }

    /// How many times the process of a node was started.
    #[doc(hidden)]
    #[must_use]
    pub fn starts_of(&self, node: NodeIndex) -> u64 {
        self.world.node(node).run.into()
    }

    /// Whether the agent on a host has recorded that a leader rejected it as a clone.
    #[doc(hidden)]
    #[must_use]
    pub fn is_refused_clone(&self, host: &str) -> bool {
        match self.node(host).map(|node| &self.world.node(node).machine) {
            Some(Some(SimNode::Agent(agent))) => agent.checkpoint().is_duplicate,
            _ => false,
        }
    }

    /// Whether no partition separates two nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn are_linked(&self, one: NodeIndex, other: NodeIndex) -> bool {
        let partitions = &self.world.net.partitions;
        !partitions.blocks(one, other) && !partitions.blocks(other, one)
    }
}
