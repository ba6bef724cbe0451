//! The simulated world: all nodes, the network between them, and the event loop that advances time.

mod agent_node;
mod bounds;
mod checks;
mod conduct;
mod deliver;
mod event;
mod executor_node;
mod framework_node;
mod instance_node;
mod load;
mod log_node;
mod master_node;
mod process;
mod releases;
mod storage;
mod stream;
mod users;

pub use bounds::Bounds;
pub use event::{Delivery, Event, Payload};
pub use process::Death;
pub use tepui_scenario::invariants::{NEIGHBOURS, NO_PROGRESS};

use event::with_message;

use crate::disk::DiskConfig;
use crate::hash::TraceHash;
use crate::host::HostConfig;
use crate::machine::{SimNode, Spec};
use crate::net::{Network, NetworkConfig};
use crate::node::{Node, NodeIndex, Process, Role};
use crate::observe::Observer;
use crate::queue::Queue;
use crate::record::Recorder;
use crate::replicated::Group;
use crate::scenario::Misbehaviour;
use crate::slab::Slab;
use crate::time::SimTime;
use std::collections::BTreeMap;
use tepui_core::ids::MasterId;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::Time;
use tepui_core::{agent, executor, scheduler};
use tepui_core_master as master;
use tepui_core_master::MasterNode;
use tepui_core_master::log;

/// The random number streams of a run. They are independent, so that an additional draw from one
/// stream does not affect the others.
#[derive(Debug)]
pub struct Streams {
    /// Provides the seed of each process. It is forked by the node's name and the number of times
    /// that the node has started.
    pub nodes: Rng,
    /// Disk latencies, and which writes survive a crash.
    pub disk: Rng,
    /// The random number generator that chooses which messages are really encoded and decoded.
    pub sample: Rng,
    /// The random number generator that chooses the targets and durations of faults.
    pub faults: Rng,
    /// The random number stream that chooses which instance of a replicated scheduler receives a
    /// request.
    pub workload: Rng,
}

/// Counters of the events, messages, writes and faults in one simulation run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Inputs that nodes handled.
    pub events: u64,
    /// Messages sent between nodes.
    pub messages: u64,
    /// How many messages were encoded and decoded, to check the wire format.
    pub round_trips: u64,
    /// Writes made durable.
    pub writes: u64,
    /// How many faults have occurred in the simulation so far.
    pub faults: u64,
}

/// A simulated cluster.
#[derive(Debug)]
pub struct World {
    /// The current simulated time.
    pub now: SimTime,
    /// All nodes of the run, including dead ones.
    pub nodes: Vec<Node>,
    /// The replicated schedulers.
    pub groups: Vec<Group>,
    /// The offset of the wall clocks from the default start time of a run.
    pub(crate) wall_offset_ms: i64,
    /// Operator actions that simulated users have requested, and that the run has not executed yet.
    pub(crate) interventions: Vec<crate::replicated::Intervention>,
    /// The network between the hosts of the nodes.
    pub net: Network,
    /// The normal behaviour of disks.
    pub disks: DiskConfig,
    /// The normal behaviour of hosts.
    pub hosts: HostConfig,
    /// Checks the run, and keeps its timeline.
    pub observer: Observer,
    /// Records inputs and effects, if enabled.
    pub recorder: Recorder,
    /// Counters of what has happened in the run, such as the number of messages sent.
    pub counts: Counts,
    /// A hash over all effects of all nodes.
    pub trace: TraceHash,
    /// The streams of random numbers that the simulation uses.
    pub streams: Streams,
    /// The limits at which the simulator aborts a run that makes no progress.
    pub bounds: Bounds,
    pub(crate) misbehaving: BTreeMap<NodeIndex, Misbehaviour>,
    /// What the previous checks of each master have seen.
    checks: BTreeMap<NodeIndex, checks::Checks>,
    queue: Queue<Event>,
    payloads: Slab<Payload>,
    deliveries: Slab<Delivery>,
    dials: Slab<stream::Dial>,
    addresses: BTreeMap<String, NodeIndex>,
    masters: Vec<NodeIndex>,
    executors_free: Vec<NodeIndex>,
    /// The buffer in which sampled messages are encoded.
    encoded: Vec<u8>,
    log_fx: Outbox<log::Effect>,
    log_scratch: Vec<log::Effect>,
    master_fx: Outbox<master::Effect>,
    master_scratch: Vec<master::Effect>,
    agent_fx: Outbox<agent::Effect>,
    agent_scratch: Vec<agent::Effect>,
    executor_fx: Outbox<executor::Effect>,
    executor_scratch: Vec<executor::Effect>,
    framework_fx: Outbox<scheduler::Effect>,
    framework_scratch: Vec<scheduler::Effect>,
}

/// The maximum number of effects of one input. More would be a bug in the core.
const EFFECTS_MAX: usize = MasterNode::EFFECTS_MAX;

impl World {
    /// Creates a simulated world without any nodes. Its random number streams are derived from
    /// `seed`.
    #[must_use]
    pub fn new(seed: u64, network: NetworkConfig, disks: DiskConfig, observer: Observer) -> World {
        let root = Rng::from_seed(seed, "simulation");
        World {
            now: SimTime::ZERO,
            nodes: Vec::new(),
            groups: Vec::new(),
            wall_offset_ms: 0,
            interventions: Vec::new(),
            net: Network::new(network, root.fork("network")),
            disks,
            hosts: HostConfig::default(),
            observer,
            recorder: Recorder::default(),
            counts: Counts::default(),
            trace: TraceHash::default(),
            streams: Streams {
                nodes: root.fork("nodes"),
                disk: root.fork("disk"),
                sample: root.fork("sample"),
                faults: root.fork("faults"),
                workload: root.fork("workload"),
            },
            bounds: Bounds::default(),
            misbehaving: BTreeMap::new(),
            checks: BTreeMap::new(),
            queue: Queue::default(),
            payloads: Slab::default(),
            deliveries: Slab::default(),
            dials: Slab::default(),
            addresses: BTreeMap::new(),
            masters: Vec::new(),
            executors_free: Vec::new(),
            encoded: Vec::new(),
            log_fx: Outbox::new(EFFECTS_MAX),
            log_scratch: Vec::new(),
            master_fx: Outbox::new(EFFECTS_MAX),
            master_scratch: Vec::new(),
            agent_fx: Outbox::new(EFFECTS_MAX),
            agent_scratch: Vec::new(),
            executor_fx: Outbox::new(EFFECTS_MAX),
            executor_scratch: Vec::new(),
            framework_fx: Outbox::new(EFFECTS_MAX),
            framework_scratch: Vec::new(),
        }
    }

    /// Handles all events up to `until`. If a scenario step is due before that, returns early with
    /// the step's index. Also returns early if the observer has something for the caller, such as a
    /// violation or the response to an operator request.
    pub fn run_until(&mut self, until: SimTime) -> Option<u32> {
        while let Some((at, event)) = self.queue.pop_until(until) {
            assert!(at >= self.now, "time never goes back");
            if !self.bounds.allow(at > self.now) {
                self.report_no_progress(event);
                return None;
            }
            self.now = at;
            if let Event::Step { index } = event {
                return Some(index);
            }
            self.on_event(event);
            if self.observer.wants_attention() || !self.interventions.is_empty() {
                return None;
            }
        }
        self.now = self.now.max(until);
        None
    }

    /// Plans a step of the scenario. [`World::run_until`] returns its `index` at that time.
    pub fn plan_step(&mut self, at: SimTime, index: u32) {
        self.queue.push(at.max(self.now), Event::Step { index });
    }

    /// A hash over the whole run. It includes the next random number of several streams, so that it
    /// also differs if two runs consumed a different amount of randomness.
    #[must_use]
    pub fn unseed(&mut self) -> u128 {
        let mut trace = self.trace;
        trace.word(self.counts.events);
        trace.word(self.now.0);
        let streams = &mut self.streams;
        for rng in [
            &mut streams.disk,
            &mut streams.sample,
            &mut streams.faults,
            &mut streams.workload,
        ] {
            trace.word(rng.next_u64());
        }
        trace.finish()
    }

    /// Whether there has been no fault, and no operator has acted on hosts, tasks or frameworks.
    #[must_use]
    pub fn is_calm(&self) -> bool {
        self.counts.faults == 0 && !self.observer.claims.has_interventions
    }

    /// The node with this index.
    #[must_use]
    pub fn node(&self, index: NodeIndex) -> &Node {
        &self.nodes[index.slot()]
    }

    /// All nodes of the run, by index.
    pub fn indices(&self) -> impl Iterator<Item = NodeIndex> + use<> {
        (0..self.nodes.len() as u32).map(NodeIndex)
    }

    /// The node with this name, or the agents with this host name. `agent-3` is the third agent.
    #[must_use]
    pub fn named(&self, name: &str) -> Vec<NodeIndex> {
        let number = name.strip_prefix("agent-").filter(|n| !n.starts_with('0'));
        let number = number.and_then(|number| number.parse::<u32>().ok());
        // The agents' slots come after those of the masters.
        let slot = number.map(|number| self.masters.len() + number as usize - 1);
        if let Some(slot) = slot
            && (self.nodes.get(slot)).is_some_and(|node| node.role == Role::Agent)
        {
            return vec![NodeIndex(slot as u32)];
        }
        let has_it = |index: &NodeIndex| match &self.node(*index).spec {
            Spec::Agent(spec) => spec.info.hostname == name,
            _ => self.node(*index).name == name,
        };
        self.indices().filter(has_it).collect()
    }

    /// The nodes of the masters. Master 1 is the first of them.
    #[must_use]
    pub fn masters(&self) -> &[NodeIndex] {
        &self.masters
    }

    /// The first node that is or will be an executor. Executors come after all other nodes.
    #[must_use]
    pub fn first_executor(&self) -> NodeIndex {
        let first = self
            .nodes
            .iter()
            .position(|node| node.role == Role::Executor);
        NodeIndex(first.unwrap_or(self.nodes.len()) as u32)
    }

    /// The node of the master with this id.
    #[must_use]
    pub fn master(&self, id: MasterId) -> Option<NodeIndex> {
        self.masters.get((id.0 as usize).wrapping_sub(1)).copied()
    }

    /// The id of the master that runs in a node. `None` if the node is not a master.
    #[must_use]
    pub fn master_id(&self, index: NodeIndex) -> Option<MasterId> {
        let place = self.masters.iter().position(|master| *master == index)?;
        Some(MasterId(place as u32 + 1))
    }

    /// The registry of a master, if it runs.
    #[must_use]
    pub fn registry(&self, index: NodeIndex) -> Option<&tepui_core_master::registry::Registry> {
        match &self.nodes[index.slot()].machine {
            Some(SimNode::Master(master)) => Some(master.registry()),
            _ => None,
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Datagram { from, to, payload } => {
                let payload = self.payloads.take(payload);
                self.on_datagram(from, to, payload);
            }
            Event::Arrival { key, from, payload } => self.on_arrival(key, from, payload),
            Event::Resume { key, from } => self.on_resume(key, from),
            Event::StallTimeout { key, from, stall } => self.on_stall_timeout(key, from, stall),
            Event::Tick { node } => self.on_tick(node),
            Event::Synced { node, run, lane } => self.on_synced(node, run, lane),
            Event::Local {
                node,
                run,
                delivery,
            } => {
                let delivery = self.deliveries.take(delivery);
                if self.nodes[node.slot()].run == run {
                    self.deliver(node, delivery);
                }
            }
            Event::Dial { attempt } => self.on_dial(attempt),
            Event::Users { group } => self.on_users_due(group as usize),
            Event::Step { .. } => unreachable!("steps are handed to the caller"),
        }
    }

    /// Plans an input for a node. The input is lost if the node's process ends or restarts before
    /// that.
    pub fn plan_local(&mut self, at: SimTime, node: NodeIndex, delivery: Delivery) {
        let run = self.nodes[node.slot()].run;
        let delivery = self.deliveries.insert(delivery);
        self.queue.push(
            at,
            Event::Local {
                node,
                run,
                delivery,
            },
        );
    }

    fn on_tick(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        if node.tick_at != self.now {
            return;
        }
        node.tick_at = SimTime::MAX;
        if node.process == Process::Paused {
            // The process is paused. Its deadline is checked again when it resumes.
            return;
        }
        if node.machine.is_none() {
            return;
        }
        if node.deadline <= node.clock.mono(self.now) {
            self.deliver(index, Delivery::Tick);
        } else {
            self.queue_tick(index);
        }
    }

    /// Ensures that the queue has a tick no later than the node's deadline. A new entry is needed
    /// only if the deadline has moved to an earlier time. If it has moved to a later time, the
    /// existing tick fires early, and the next tick is scheduled at that point.
    fn plan_tick(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        let deadline = node.machine.as_ref().and_then(SimNode::deadline);
        node.deadline = deadline.unwrap_or(Time::MAX);
        self.queue_tick(index);
    }

    /// As [`World::plan_tick`], if the node has had no input since.
    fn queue_tick(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        let at = node.clock.moment_of(node.deadline, self.now);
        if at < node.tick_at {
            node.tick_at = at;
            self.queue.push(at, Event::Tick { node: index });
        }
    }
}
