//! The events in the queue, and the inputs of nodes. The entries of the queue are small: messages
//! and other large data are stored in slabs.

use crate::net::{ConnectionKey, RuleAction, RuleKey, Rules, Side};
use crate::node::NodeIndex;
use std::sync::Arc;
use tepui_core::agent::ContainerLaunch;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::{ContainerId, MasterId, Peer, TaskId};
use tepui_core::message::operator::{Request, RequestId};
use tepui_core::message::{agent, executor, scheduler};
use tepui_core::resources::Resources;
use tepui_core_master::log;

/// An event in the simulation's event queue.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// A datagram arrives.
    Datagram {
        /// The sender.
        from: NodeIndex,
        /// The receiver.
        to: NodeIndex,
        /// The message's key in the slab of payloads.
        payload: u32,
    },
    /// The next message on a connection arrives.
    Arrival {
        /// The connection.
        key: ConnectionKey,
        /// The sending side.
        from: Side,
        /// The message's key in the slab of payloads.
        payload: u32,
    },
    /// Messages that were held back on a connection are sent again.
    Resume {
        /// The connection.
        key: ConnectionKey,
        /// The side of the connection that sends the messages.
        from: Side,
    },
    /// Data on a connection was not acknowledged for too long.
    StallTimeout {
        /// The connection on which the data is stalled.
        key: ConnectionKey,
        /// The sending side.
        from: Side,
        /// Which stall of the connection this timeout belongs to. The timeout is ignored if this
        /// stall has ended.
        stall: u16,
    },
    /// A state machine may have reached its deadline.
    Tick {
        /// The node whose state machine may have reached its deadline.
        node: NodeIndex,
    },
    /// A disk has finished a sync.
    Synced {
        /// The node whose disk has finished the sync.
        node: NodeIndex,
        /// The value of [`Node::run`](crate::node::Node::run). The event is dropped if the process
        /// has restarted since.
        run: u32,
        /// The lane (write queue) of the node's disk whose sync has completed.
        lane: u8,
    },
    /// An input for one node, other than messages and ticks.
    Local {
        /// The receiver.
        node: NodeIndex,
        /// The value of [`Node::run`](crate::node::Node::run). The input is dropped if the process
        /// has restarted since.
        run: u32,
        /// The input's key in the slab of deliveries.
        delivery: u32,
    },
    /// A request to connect arrives at its destination.
    Dial {
        /// The key of the request in the slab of attempts to connect.
        attempt: u32,
    },
    /// A notification is due for the simulated users of a replicated scheduler.
    Users {
        /// The index of the scheduler in [`World::groups`](super::World::groups).
        group: u32,
    },
    /// A step of the scenario.
    Step {
        /// The number of the step, given by the caller of `plan_step`.
        index: u32,
    },
}

const _: () = assert!(size_of::<Event>() <= 16);

/// A message that one node sends to another.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// A message between masters.
    Log(log::Message),
    /// From an agent to a master.
    AgentToMaster(agent::ToMaster),
    /// From a master to an agent.
    MasterToAgent(agent::ToAgent),
    /// From a scheduler to a master.
    SchedulerToMaster(scheduler::ToMaster),
    /// From a master to a scheduler.
    MasterToScheduler(scheduler::ToScheduler),
    /// From an executor to its agent.
    ExecutorToAgent(executor::ToAgent),
    /// From an agent to an executor.
    AgentToExecutor(executor::Event),
    /// The sender has closed the connection, or its process has died.
    End,
}

/// Does something with the message in a payload, whatever its type.
macro_rules! with_message {
    ($payload:expr, $message:ident => $action:expr) => {
        match $payload {
            Payload::Log($message) => $action,
            Payload::AgentToMaster($message) => $action,
            Payload::MasterToAgent($message) => $action,
            Payload::SchedulerToMaster($message) => $action,
            Payload::MasterToScheduler($message) => $action,
            Payload::ExecutorToAgent($message) => $action,
            Payload::AgentToExecutor($message) => $action,
            Payload::End => {}
        }
    };
}
pub(super) use with_message;

/// An input of a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Delivery {
    /// The time for which the node requested its next tick has been reached.
    Tick,
    /// A datagram from another master.
    Datagram {
        /// The sender.
        from: MasterId,
        /// The message.
        message: log::Message,
    },
    /// The connection to another master broke.
    LinkBroken {
        /// The master at the other end of the broken connection.
        with: MasterId,
    },
    /// The node's disk has made the writes of one lane durable, up to the write `up_to`.
    Persisted {
        /// The lane of the disk.
        lane: u8,
        /// The number of the last durable write.
        up_to: WriteSequence,
    },
    /// A connection that the node opened is established.
    Connected {
        /// The id by which the node refers to the connection.
        peer: Peer,
    },
    /// A connection broke or could not be opened.
    Disconnected {
        /// The id by which the node refers to the connection.
        peer: Peer,
    },
    /// A message on a connection.
    Message {
        /// The id by which the node refers to the connection.
        peer: Peer,
        /// The message.
        payload: Payload,
    },
    /// A client of a `log` cluster appends a value.
    Append {
        /// Identifies the value in the answer.
        token: u64,
        /// The bytes to append to the replicated log.
        value: Arc<[u8]>,
    },
    /// An operator sends a request to a master.
    Operator {
        /// Identifies the request in the answer.
        id: RequestId,
        /// The operator's request.
        request: Request,
    },
    /// An operator requests a change of the masters.
    ChangeMasters {
        /// Identifies the change in the answer.
        token: u64,
        /// The requested change to the set of masters.
        change: log::Change,
    },
    /// The launch delay has passed, so the container now starts on the agent's host.
    LaunchContainer(Arc<ContainerLaunch>),
    /// A container has ended.
    ContainerExited {
        /// The container that has exited.
        container_id: ContainerId,
        /// Exit code, or 128 + signal.
        status: Option<i32>,
    },
    /// A task's process has started.
    ProcessStarted {
        /// The task whose process has started.
        task_id: TaskId,
    },
    /// Tells an executor how to monitor a task that is about to start.
    Watch {
        /// The task that the executor must monitor.
        task_id: TaskId,
        /// The task's health check and time limit.
        watch: Box<tepui_core::executor::Watch>,
    },
    /// An executor's health check has ended.
    Checked {
        /// The task whose health was checked.
        task_id: TaskId,
        /// Why the check has failed, if it has.
        failure: Option<&'static str>,
    },
    /// A task's process has ended.
    ProcessExited {
        /// The task whose process has exited.
        task_id: TaskId,
        /// The `serial` of the [`TaskProcess`](crate::host::TaskProcess). The exit is ignored if
        /// the task has been started again with another process.
        serial: u64,
        /// The exit code of the process, or 128 plus the number of the signal that ended it.
        status: i32,
    },
    /// An operator sends a request to a scheduler.
    Request {
        /// The encoded request.
        body: Arc<[u8]>,
    },
    /// A user's request reaches an instance of a replicated scheduler.
    Submit {
        /// The id of the user's request that reaches the scheduler instance.
        id: u64,
    },
    /// An instance of a replicated scheduler is asked to give up its leadership.
    Abdicate,
    /// Tells a scheduler to stop.
    Stop {
        /// Whether the framework is torn down as well.
        teardown: bool,
    },
    /// An agent is shut down permanently.
    Shutdown,
    /// For an agent: the estimate of the resources that it can lend.
    Oversubscribed {
        /// All revocable resources.
        estimate: Resources,
    },
    /// For an agent: a container must give up its revocable resources.
    Reclaim {
        /// The container.
        container_id: ContainerId,
    },
    /// A master could not connect to one of the processes of a replicated scheduler.
    NotListening {
        /// The instance's address.
        address: String,
    },
    /// The encoding of a snapshot has finished. It is a snapshot of the registry, or of the state
    /// machine of a `log` cluster.
    SnapshotTaken {
        /// The last position of the log that the snapshot covers.
        through: log::Position,
        /// The encoded snapshot.
        state: Arc<[u8]>,
    },
}

impl Payload {
    /// The first rule of a scripted fault that matches this message, with its action.
    pub(super) fn first_match(
        &self,
        rules: &mut Rules,
        from: NodeIndex,
        to: NodeIndex,
    ) -> Option<(RuleKey, RuleAction)> {
        match self {
            Payload::Log(message) => rules.first_match(from, to, message),
            Payload::AgentToMaster(message) => rules.first_match(from, to, message),
            Payload::MasterToAgent(message) => rules.first_match(from, to, message),
            Payload::SchedulerToMaster(message) => rules.first_match(from, to, message),
            Payload::MasterToScheduler(message) => rules.first_match(from, to, message),
            Payload::ExecutorToAgent(message) => rules.first_match(from, to, message),
            Payload::AgentToExecutor(message) => rules.first_match(from, to, message),
            Payload::End => None,
        }
    }
}
