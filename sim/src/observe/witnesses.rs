//! Collects the events that contribute to the counts for which a scenario sets bounds. They show,
//! for example, which task was restarted, and when.

use super::Observer;
use crate::node::NodeIndex;
use crate::time::SimTime;
use serde::{Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskState;

/// The maximum number of events that are stored for each named counter. Further events are not
/// stored.
const KEPT_MAX: usize = 10_000;

/// One event that was counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Witness {
    /// The simulated time at which the event happened.
    #[serde(rename = "at_s", serialize_with = "seconds")]
    pub at: SimTime,
    /// What happened, and on which node.
    pub text: String,
}

fn seconds<S: Serializer>(at: &SimTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(at.as_secs_f64())
}

/// The events that contributed to each count.
#[derive(Debug, Default)]
pub struct Witnesses {
    /// The counts that a scenario bounds. Only their events are kept.
    wanted: BTreeSet<String>,
    kept: BTreeMap<&'static str, Vec<Witness>>,
    /// The most recent task of each service instance, and how that task ended.
    runs: BTreeMap<(FrameworkId, String), LastRun>,
}

/// The id of an instance's latest task and, if that task has ended, its end time and final state.
type LastRun = (TaskId, Option<(SimTime, TaskState)>);

impl Witnesses {
    /// Selects, by name, the counters for which the individual counted events are recorded too.
    pub fn want(&mut self, names: impl Iterator<Item = String>) {
        self.wanted.extend(names);
    }

    /// The recorded events that contributed to the counter named `count`, in order.
    #[must_use]
    pub fn of(&self, count: &str) -> &[Witness] {
        self.kept.get(count).map_or(&[], Vec::as_slice)
    }

    fn is_idle(&self) -> bool {
        self.wanted.is_empty()
    }

    fn keep(&mut self, count: &'static str, at: SimTime, text: String) {
        let kept = self.kept.entry(count).or_default();
        if kept.len() < KEPT_MAX {
            kept.push(Witness { at, text });
        }
    }
}

/// The instance or job that a task belongs to: the part of its id before the last dot.
fn instance_of(framework: &FrameworkId, task: &TaskId) -> Option<(FrameworkId, String)> {
    let (instance, _) = task.as_str().rsplit_once('.')?;
    Some((framework.clone(), instance.to_owned()))
}

impl Observer {
    /// Records an event that changed a count. `text` is called only if the scenario bounds this
    /// count.
    pub(super) fn witness(
        &mut self,
        count: &'static str,
        at: SimTime,
        node: NodeIndex,
        text: impl FnOnce() -> String,
    ) {
        if !self.witnesses.is_idle() && self.witnesses.wanted.contains(count) {
            // An executor is named `AGENT/CONTAINER`, so the first part of the name is its host.
            let host = self.name(node).split('/').next().unwrap_or_default();
            let text = format!("{host}: {}", text());
            (self.timeline.tracer).with(|trace| trace.story.mark(at.0, &text));
            self.witnesses.keep(count, at, text);
        }
    }

    pub(super) fn witness_start(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        framework: &FrameworkId,
        task: &TaskId,
    ) {
        if self.witnesses.is_idle() {
            return;
        }
        self.witness("task_starts", at, node, || format!("{task} starts"));
        let Some(instance) = instance_of(framework, task) else {
            return;
        };
        let run = (task.clone(), None);
        let Some((before, end)) = self.witnesses.runs.insert(instance, run) else {
            return;
        };
        self.witness("task_restarts", at, node, || match end {
            Some((since, state)) => {
                format!("{task} replaces {before}, which became {state} at {since}s")
            }
            None => format!("{task} replaces {before}, of which no end was reported"),
        });
    }

    pub(super) fn witness_state(
        &mut self,
        at: SimTime,
        framework: &FrameworkId,
        task: &TaskId,
        state: TaskState,
    ) {
        let ends = state.is_terminal() || state == TaskState::Unreachable;
        if self.witnesses.is_idle() || !ends {
            return;
        }
        if let Some(instance) = instance_of(framework, task)
            && let Some((last, end)) = self.witnesses.runs.get_mut(&instance)
            && last == task
        {
            *end = Some((at, state));
        }
    }
}
