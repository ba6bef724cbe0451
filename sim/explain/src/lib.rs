//! Explains a simulation run: finds the causal chain of a failure, renders an HTML report, and
//! shrinks the scenario.
//!
//! A [`Recorder`] tracks which event caused which while the run is repeated. The result is a
//! [`Story`]: plain data from which text and charts are rendered. Nothing here depends on the
//! simulator. All times are nanoseconds since the start of the run.

mod causes;
mod chart;
pub mod overview;
mod page;
mod record;
pub mod shrink;
mod text;
pub mod unknown;
mod words;

pub use causes::Explanation;
pub use record::Recorder;
pub use tepui_scenario::Role;
pub use words::{Filter, without_numbers};

use overview::Overview;
use std::collections::BTreeMap;
use std::ops::Range;

/// What happened in one run. Nodes and events refer to each other by their indices.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// The heading of the HTML report.
    pub title: String,
    /// The result in one sentence.
    pub answer: String,
    /// Paragraphs that are shown below `answer`.
    pub notes: Vec<String>,
    /// The summary at the top of the report. Only set for a recording of a real cluster.
    pub overview: Option<Overview>,
    /// The command that repeats the run. May be empty.
    pub repeat: String,
    /// When the run ended.
    pub end: u64,
    /// The first failure, or `None` if the run passed.
    pub failure: Option<Failure>,
    /// All nodes of the simulated run. Each node is one process.
    pub nodes: Vec<Node>,
    /// Maps node names, agent ids and framework ids to node indices.
    pub names: BTreeMap<String, usize>,
    /// All recorded events, in chronological order.
    pub events: Vec<Event>,
    /// How many events are missing from `events` because the run produced too many.
    pub dropped: u64,
    /// The periods in which nodes were in some state, ordered by start time.
    pub bands: Vec<Band>,
    /// Gauges and latencies.
    pub series: Vec<Series>,
}

/// The first failure in a simulation run: when and where it happened, and which condition was
/// violated.
#[derive(Clone, Debug, Default)]
pub struct Failure {
    /// When the failure happened.
    pub at: u64,
    /// The node on which the failure was detected.
    pub node: Option<usize>,
    /// The condition that should have held.
    pub expected: String,
    /// The app or job that the condition applies to, if any.
    pub subject: Option<String>,
    /// What was actually observed, in contrast to `expected`.
    pub found: String,
    /// The event in which the failure happened. `None` if the failure is that something did not
    /// happen, or if it was detected later.
    pub event: Option<usize>,
    /// Why tasks are pending, as `tepui why` would explain it.
    pub why: Vec<String>,
}

/// One process of the run, such as a master, an agent or an executor.
#[derive(Clone, Debug)]
pub struct Node {
    /// The node's name, such as `master-1`.
    pub name: String,
    /// The kind of process.
    pub role: Role,
    /// The node in whose chart lane this node is drawn: the agent for an executor, otherwise the
    /// node itself.
    pub lane: usize,
    /// How many different agent ids or framework ids the node had during the run.
    pub ids: u32,
}

/// One input of a node, or one action from outside of the cluster, such as a fault.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// The time at which the event happened.
    pub at: u64,
    /// The node that handled the input, or `None` for an external action.
    pub node: Option<usize>,
    /// The event that sent this message, set this timer, or began this write.
    pub parent: Option<usize>,
    /// The node at the other end of the connection.
    pub peer: Option<usize>,
    /// The kind of input that the node handled in this event.
    pub input: Input,
    /// How important the event is to a reader.
    pub weight: Weight,
    /// Describes the input or the action.
    pub text: String,
    /// What the node reported while it handled the input.
    pub notes: Vec<String>,
}

/// The kinds of inputs. The search for an event's cause treats each kind differently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Input {
    /// A message has arrived. It counts as the cause of what the node does next.
    Message,
    /// A message with offers. It is not a cause in itself: it only lets the node carry out a launch
    /// that an earlier event made necessary.
    Offers,
    /// A deadline has passed.
    Timer,
    /// Earlier writes have become durable.
    Disk,
    /// Anything else, such as a broken connection or a request.
    #[default]
    Other,
}

/// How important an event is to a reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Heartbeats, and timers and writes after which the node reported nothing.
    #[default]
    Routine,
    /// Messages that are neither routine nor notable.
    Plain,
    /// External actions, task terminations, and events that appear in the timeline.
    Notable,
}

/// A period in which some nodes are in one state. The chart draws it as a coloured band.
#[derive(Clone, Debug)]
pub struct Band {
    /// The state that the nodes were in.
    pub state: State,
    /// The nodes in this state, in ascending order.
    pub nodes: Vec<usize>,
    /// For a partition, the nodes that `nodes` cannot reach. For followers, their leader.
    pub others: Vec<usize>,
    /// When the period started.
    pub from: u64,
    /// When the period ended, or `u64::MAX` if it never did.
    pub until: u64,
    /// The event that started the period.
    pub cause: Option<usize>,
}

/// The state that a band (a period in the story's timeline) represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A master or a scheduler acts as the leader.
    Leads,
    /// An agent or a scheduler is registered with a leader.
    Follows,
    /// The network delays messages.
    Slow,
    /// A network fault drops the node's messages, or delays them until the fault is over.
    Cut,
    /// The process is suspended, but has not exited.
    Paused,
    /// The process is dead.
    Down,
}

/// Values over time.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The name of the series, such as `serving /shop`.
    pub name: String,
    /// Whether each point is a duration. Otherwise it is a count that holds until the next point.
    pub is_latency: bool,
    /// Times and values, in the order of time.
    pub points: Vec<(u64, u64)>,
    /// The periods in which the count is unknown, regardless of `points`. They are sorted and
    /// disjoint.
    pub unknown: Vec<Range<u64>>,
}
