//! The core's state machines that simulated nodes run, and their configurations.

use crate::framework::{Framework, FrameworkSpec};
use crate::host::ExecutorSim;
use crate::replica::LogReplica;
use crate::replicated::{Instance, InstanceSpec};
use crate::world::Delivery;
use tepui_core::agent::AgentNode;
use tepui_core::invariant::{self, Cost, Violation};
use tepui_core::machine::Machine;
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_core::time::Time;
use tepui_core::{agent, executor};
use tepui_core_master as master;
use tepui_core_master::MasterNode;
use tepui_core_master::log;

/// What runs in a node.
#[derive(Debug)]
pub enum SimNode {
    /// A bare log replica with a minimal state machine, in clusters of kind `log`.
    Log(Box<LogReplica>),
    /// A master.
    Master(Box<MasterNode>),
    /// An agent.
    Agent(Box<AgentNode>),
    /// An executor with its tasks' processes.
    Executor(Box<ExecutorSim>),
    /// A framework's scheduler.
    Framework(Box<dyn Framework>),
    /// An instance of a replicated scheduler.
    Instance(Box<dyn Instance>),
    /// A scheduler that runs as a real process. Holds the inputs that its
    /// [`Pacer`](crate::run::Pacer) has not forwarded to it yet.
    Outside(Vec<Delivery>),
}

impl SimNode {
    /// The time at which the state machine next needs a tick.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        match self {
            SimNode::Log(replica) => replica.node.deadline(),
            SimNode::Master(master) => master.deadline(),
            SimNode::Agent(agent) => agent.deadline(),
            SimNode::Executor(executor) => executor.node.deadline(),
            SimNode::Framework(framework) => framework.deadline(),
            SimNode::Instance(instance) => instance.deadline(),
            SimNode::Outside(_) => None,
        }
    }

    /// The violations of the invariants that the core defines for this state machine.
    #[must_use]
    pub fn check(&self) -> Vec<Violation> {
        match self {
            SimNode::Log(replica) => {
                invariant::check(log::invariants::INVARIANTS, &replica.node, Cost::Linear)
            }
            SimNode::Executor(_) | SimNode::Outside(_) => Vec::new(),
            SimNode::Master(master) => master.check(Cost::Linear),
            SimNode::Agent(agent) => agent.check(Cost::Linear),
            SimNode::Framework(framework) => framework.violations(),
            SimNode::Instance(instance) => instance.violations(),
        }
    }
}

/// Everything that a simulated agent is started with.
#[derive(Clone, Debug)]
pub struct AgentSpec {
    /// The agent's configuration.
    pub config: agent::Config,
    /// The configuration of the executors that the agent starts.
    pub executor: executor::Config,
    /// The `AgentInfo` with which the agent registers.
    pub info: AgentInfo,
    /// The revocable resources that the agent lends.
    pub revocable: Resources,
}

/// The configuration of a node. At each start, the state machine is built from it and from the
/// node's disk.
#[derive(Debug)]
pub enum Spec {
    /// A replica of the log on its own, without the rest of a master.
    Log(Box<log::Config>),
    /// A master.
    Master(Box<master::Config>),
    /// An agent.
    Agent(Box<AgentSpec>),
    /// A scheduler.
    Framework(Box<FrameworkSpec>),
    /// An instance of a replicated scheduler.
    Instance(Box<InstanceSpec>),
    /// A scheduler that runs as a real process.
    Outside,
    /// An executor. It needs no configuration here, because it is never restarted.
    Executor,
}
