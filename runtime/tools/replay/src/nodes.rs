//! How each kind of node is replayed, and how its state is described.

use crate::copy::Part;
use crate::decide::{Decided, Order, decide};
use crate::incident::Segment;
use crate::observe::{self, Observed};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Debug;
use tepui_core::agent::{self, AgentNode};
use tepui_core::allocator::Wanted;
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::ReplicatedNode;
use tepui_core::time::Now;
use tepui_core::words::counted;
use tepui_core_master as master;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::{FrameworkPart, Leading, Waiting};
use tepui_process::driver::Driven;
use tepui_recorder::Recorded;
use tepui_recorder::unpack::Unreadable;

/// Which parts of the state to describe.
#[derive(Debug)]
pub struct Query {
    /// The moment in the recording at which the node's state is described.
    pub at: i64,
    /// The resources of a hypothetical task, to explain why it would wait in each framework.
    pub wanted: Option<Wanted>,
    /// If set, the description of the state lists the tasks whose ids contain this string.
    pub task: Option<String>,
    /// Whether a snapshot of the cluster is saved.
    pub saves: bool,
}

impl Query {
    pub fn lists(&self, id: &str) -> bool {
        self.task.as_ref().is_some_and(|part| id.contains(part))
    }
}

/// A state machine whose recording can be replayed.
pub trait Replayed:
    Recorded<<Self as Replayed>::Marker, Input: DeserializeOwned + Clone + Debug, Effect: Debug>
    + Driven
    + DeserializeOwned
{
    /// See [`Recorded`].
    type Marker;

    /// Prepares a deserialized state for the replay, by connecting it to the tape of recorded
    /// results.
    fn prepare(&mut self) {}

    /// Whether the input is too frequent to list in the HTML report.
    fn is_routine(input: &Self::Input) -> bool;

    /// Collects what the HTML report shows of a step. `self` is the state after that step.
    fn observe(&self, _at: i64, _effects: &[Self::Effect], _into: &mut Observed) {}

    /// Returns this node's part of a snapshot of the cluster, or `None` unless the node is the
    /// leader.
    fn part(&self) -> Option<Part> {
        None
    }

    /// Returns lines of text that describe the node's state and explain why any work is waiting.
    fn describe(&self, now: Now, query: &Query) -> Vec<String>;
}

/// Replays a segment of any kind of node.
pub fn decide_any(segment: &Segment, order: Order<'_>) -> Result<Decided, Unreadable> {
    match segment.header.role.as_str() {
        "master" => decide::<MasterNode>(segment, order),
        "agent" => decide::<AgentNode>(segment, order),
        "service" => decide::<ReplicatedNode<tepui_apps::Services>>(segment, order),
        "cron" => decide::<ReplicatedNode<tepui_jobs::Jobs>>(segment, order),
        _ => Err(Unreadable),
    }
}

fn by_state(states: &mut dyn Iterator<Item = TaskState>) -> String {
    let mut counts = BTreeMap::<TaskState, usize>::new();
    states.for_each(|state| *counts.entry(state).or_default() += 1);
    let parts: Vec<String> = counts
        .iter()
        .map(|(state, count)| format!("{count} {state}"))
        .collect();
    match parts.is_empty() {
        true => String::from("no tasks"),
        false => parts.join(", "),
    }
}

impl Replayed for MasterNode {
    type Marker = tepui_master_recorder::OfMasters;

    fn prepare(&mut self) {
        tepui_master_recorder::read_through_tape(self);
    }

    fn part(&self) -> Option<Part> {
        let source = tepui_snapshot::Source::of(self)?;
        Some(Part::Master(self.leading()?.ballot(), Box::new(source)))
    }

    fn is_routine(input: &master::Input) -> bool {
        use master::Input::{FromAgent, FromMaster, FromPrincipal, FromScheduler, Persisted, Tick};
        use tepui_core::message::{replicated::ToMaster::Ping, scheduler::Call::Replicated};
        match input {
            FromAgent { message, .. } => matches!(message, ToMaster::Pong),
            FromScheduler { message, .. } | FromPrincipal { message, .. } => {
                matches!(&message.call, Replicated(call) if matches!(**call, Ping { .. }))
            }
            input => matches!(input, Tick | Persisted { .. } | FromMaster { .. }),
        }
    }

    fn observe(&self, at: i64, effects: &[master::Effect], into: &mut Observed) {
        for effect in effects {
            into.add(at, observe::of_master(self, effect));
        }
    }

    fn describe(&self, now: Now, query: &Query) -> Vec<String> {
        let standing = match (self.leading(), self.leader()) {
            (Some(leading), _) => format!("leads under ballot {}", leading.ballot()),
            (None, Some(leader)) => format!("follows {}", leader.id),
            (None, None) => String::from("has no leader"),
        };
        let position = self.applied().0;
        let version = self.registry().version();
        let mut lines = vec![format!(
            "{standing}; log position {position}, registry version {version}"
        )];
        let Some(leading) = self.leading() else {
            return lines;
        };
        let state = leading.snapshot();
        lines.push(format!(
            "{} registered, {} not back since the election",
            counted(&state.agents.len(), "agent"),
            state.agents_recovered.len()
        ));
        for agent in state.agents.iter().filter(|agent| !agent.connected) {
            lines.push(format!(
                "  {} on {} is disconnected",
                agent.id, agent.info.hostname
            ));
        }
        let lost = state.agents_unreachable.iter();
        lines.extend(lost.map(|agent| format!("  {} is unreachable", agent.id)));
        for framework in &state.frameworks {
            describe_framework(leading, framework, now, query, &mut lines);
        }
        lines
    }
}

fn describe_framework(
    leading: &Leading,
    framework: &FrameworkPart,
    now: Now,
    query: &Query,
    lines: &mut Vec<String>,
) {
    let info = &framework.info;
    let tasks = by_state(&mut framework.tasks.iter().map(|task| task.state));
    let offers = counted(&framework.offers.len(), "offer");
    lines.push(format!("framework {}: {tasks}; holds {offers}", info.name));
    for role in &info.roles {
        let waiting = Waiting {
            framework_id: info.id.clone(),
            role: role.clone(),
            wanted: query.wanted.clone(),
        };
        if let Some(why) = leading.explain(&waiting, now) {
            let sentences = why.findings.iter().map(|one| why.sentence(one, now.wall));
            lines.extend(sentences.map(|sentence| format!("  why in role {role}: {sentence}")));
        }
    }
    let live = (framework.tasks.iter()).map(|task| (&task.info, task.state, task.statuses()));
    let ended = framework.tasks_ended.iter();
    let all = live.chain(ended.map(|task| (task.info(), task.state(), task.statuses())));
    for (task, state, statuses) in all.filter(|(task, ..)| query.lists(task.task_id.as_str())) {
        let id = &task.task_id;
        let agent = &task.agent_id;
        let message = statuses.last().map_or("", |status| &status.message);
        lines.push(format!("  task {id} on {agent}: {state} {message}"));
        if let Some(command) = &task.command {
            let variables = command.environment.iter();
            lines.extend(variables.map(|(name, value)| format!("    {name}={value}")));
        }
    }
}

impl Replayed for AgentNode {
    type Marker = ();

    fn is_routine(input: &agent::Input) -> bool {
        use agent::Input::{FromMaster, Persisted, Tick};
        match input {
            FromMaster { message, .. } => {
                matches!(message, ToAgent::Ping { .. } | ToAgent::Alive { .. })
            }
            input => matches!(input, Tick | Persisted { .. }),
        }
    }

    fn describe(&self, _: Now, query: &Query) -> Vec<String> {
        let standing = match (self.agent_id(), self.registered_with()) {
            (Some(id), Some(ballot)) => format!("is registered as {id} under ballot {ballot}"),
            _ if self.is_recovering() => String::from("waits for its executors"),
            _ => String::from("is not registered"),
        };
        let tasks = by_state(&mut self.tasks().map(|(.., state)| state));
        let listed = self
            .tasks()
            .filter(|(_, id, _)| query.lists(id.as_str()))
            .map(|(_, id, state)| format!("  task {id}: {state}"));
        [standing, tasks].into_iter().chain(listed).collect()
    }
}
