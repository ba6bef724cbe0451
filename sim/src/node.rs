//! A simulated process with its clock, its disk and its host.

use crate::clock::Clock;
use crate::disk::Disk;
use crate::host::Host;
use crate::machine::{SimNode, Spec};
use crate::time::SimTime;
use crate::world::Delivery;
use std::collections::VecDeque;
use tepui_core::ids::Peer;
use tepui_core::time::Time;
use tepui_core::wire::Format;
pub use tepui_scenario::Role;

/// Identifies a node during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeIndex(pub u32);

impl NodeIndex {
    /// The index of the node in lists of all nodes.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.0 as usize
    }
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// The process is running.
    Up,
    /// The process was stopped by SIGSTOP. Its inputs are queued.
    Paused,
    /// The process is dead.
    Down,
}

/// One simulated process.
// The fields up to `outbound` are used for every input, and share two cache lines. In a large
// cluster, a node has left the cache by the time of its next input.
#[derive(Debug)]
#[repr(C, align(64))]
pub struct Node {
    /// The state machine of the process; `None` while the process is dead.
    pub machine: Option<SimNode>,
    /// The time of the next tick. Queued ticks with any other time are stale, and are ignored.
    pub tick_at: SimTime,
    /// The state machine's deadline after its last input; `Time::MAX` if it has none.
    pub(crate) deadline: Time,
    /// How many times the process has started. Events that were scheduled for an earlier start of
    /// the process are dropped.
    pub run: u32,
    /// Whether the process runs, is stopped or is dead.
    pub process: Process,
    /// Whether the node's host has power. Without power, connections time out. With power, the
    /// connections of a dead process are reset.
    pub host_up: bool,
    /// The kind of process.
    pub role: Role,
    /// The release of Tepui that the node runs. It decides the format of messages and files.
    pub format: Format,
    /// The node's monotonic clock and wall clock.
    pub clock: Clock,
    /// Connections that this node opened. They are few, so a list is enough.
    pub outbound: Vec<(Peer, crate::net::ConnectionKey)>,
    /// The node's name, such as `master-1`.
    pub name: String,
    /// The configuration from which the process is built at each start.
    pub spec: Spec,
    /// The node's disk.
    pub disk: Disk,
    /// The containers on an agent's host.
    pub host: Host,
    /// Inputs that arrived while the process was stopped.
    pub backlog: VecDeque<Delivery>,
    /// Connections that this node closed before its connection request reached the other side.
    pub cancelled: Vec<Peer>,
    /// Whether the node stays dead when all faults are healed at the end of a run, because the
    /// cluster must also work without it.
    pub written_off: bool,
    /// The error that made the process halt, if any.
    pub halted: Option<String>,
    /// Whether the process has exited normally, or is a spare master that has not been added yet.
    /// The node is not started while this is set.
    pub left: bool,
}

impl Node {
    /// Whether the node can handle inputs now.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.process == Process::Up
    }
}
