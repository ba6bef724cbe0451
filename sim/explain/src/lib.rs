//! Explains a run: its chain of causes, its page, and its smallest scenario.
//!
//! A [`Recorder`] collects what led to what while a run is repeated. The result is a [`Story`]:
//! plain data, from which text and pictures are made. Nothing here depends on the simulator.
//! All times are nanoseconds since the run began.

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
    /// The heading of the page.
    pub title: String,
    /// The result in one sentence.
    pub answer: String,
    /// Paragraphs below the answer.
    pub notes: Vec<String>,
    /// For a recording of a real cluster: what its page begins with.
    pub overview: Option<Overview>,
    /// The command that repeats the run. May be empty.
    pub repeat: String,
    /// When the run ended.
    pub end: u64,
    /// `None` if the run passed.
    pub failure: Option<Failure>,
    /// All processes.
    pub nodes: Vec<Node>,
    /// The nodes by their names, and by the ids of agents and frameworks.
    pub names: BTreeMap<String, usize>,
    /// In the order of time.
    pub events: Vec<Event>,
    /// How many events were not kept, because there were too many.
    pub dropped: u64,
    /// In the order of their beginnings.
    pub bands: Vec<Band>,
    /// Gauges and latencies.
    pub series: Vec<Series>,
}

/// The first thing that went wrong.
#[derive(Clone, Debug, Default)]
pub struct Failure {
    /// The moment.
    pub at: u64,
    /// The node on which it was found.
    pub node: Option<usize>,
    /// What must hold.
    pub expected: String,
    /// The app or job that it must hold for, if any.
    pub subject: Option<String>,
    /// What was found instead.
    pub found: String,
    /// The event in which it happened. `None` if something did not happen, or was found later.
    pub event: Option<usize>,
    /// Why tasks wait, in the words of `tepui why`.
    pub why: Vec<String>,
}

/// A process.
#[derive(Clone, Debug)]
pub struct Node {
    /// Such as `master-1`.
    pub name: String,
    /// What it is for.
    pub role: Role,
    /// The node in whose lane it is drawn: the agent of an executor, and else the node itself.
    pub lane: usize,
    /// How many ids it had as an agent or a framework.
    pub ids: u32,
}

/// One input of a node, or one action from outside of the cluster, such as a fault.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// When it happened.
    pub at: u64,
    /// `None` for an action from outside.
    pub node: Option<usize>,
    /// The event that sent this message, set this timer, or began this write.
    pub parent: Option<usize>,
    /// The node at the other end of the connection.
    pub peer: Option<usize>,
    /// The kind of the input.
    pub input: Input,
    /// How much it tells a reader.
    pub weight: Weight,
    /// Describes the input or the action.
    pub text: String,
    /// What the node reported while it handled the input.
    pub notes: Vec<String>,
}

/// The kinds of inputs whose causes are found in different ways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Input {
    /// A message. It is the reason for what the node does next.
    Message,
    /// A message with offers. It only permits what an earlier event made necessary.
    Offers,
    /// A deadline has passed.
    Timer,
    /// Writes are durable.
    Disk,
    /// Anything else, such as a broken connection or a request.
    #[default]
    Other,
}

/// How much an event tells a reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Heartbeats, and timers and writes after which the node reported nothing.
    #[default]
    Routine,
    /// Other messages.
    Plain,
    /// Actions, the ends of tasks, and events with a line in the timeline.
    Notable,
}

/// A state of some nodes that lasts for a while.
#[derive(Clone, Debug)]
pub struct Band {
    /// The state.
    pub state: State,
    /// The nodes in this state, in ascending order.
    pub nodes: Vec<usize>,
    /// The nodes that a cut keeps `nodes` from reaching, or the leader that they follow.
    pub others: Vec<usize>,
    /// When it began.
    pub from: u64,
    /// When it ended; `u64::MAX` if it never did.
    pub until: u64,
    /// The event in which it began.
    pub cause: Option<usize>,
}

/// What a band shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A master or a scheduler acts as the leader.
    Leads,
    /// An agent or a scheduler is registered with a leader.
    Follows,
    /// Messages are late.
    Slow,
    /// Messages are lost or held back.
    Cut,
    /// The process is stopped.
    Paused,
    /// The process is dead.
    Down,
}

/// Values over time.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// Such as `serving /shop`.
    pub name: String,
    /// Whether each point is a duration. Otherwise it is a count that holds until the next point.
    pub is_latency: bool,
    /// Times and values, in the order of time.
    pub points: Vec<(u64, u64)>,
    /// The times in which a count is unknown, whatever `points` has. In order, and disjoint.
    pub unknown: Vec<Range<u64>>,
}
