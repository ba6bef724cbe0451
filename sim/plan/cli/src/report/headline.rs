//! The headline of a report: the answer in one sentence, the cluster that it is about, and what to
//! do next.

use super::words::{count, counted};
use std::fmt;
use tepui_core::placement::Policy;

/// The beginning of every report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headline {
    /// The answer, in one sentence.
    pub verdict: String,
    /// The cluster before any change, in one sentence.
    pub baseline: String,
    /// What may make the answer wrong, such as parts of the input that were not understood.
    pub notes: Vec<String>,
    /// Commands that the report suggests the user run next.
    pub next: Vec<Step>,
}

/// A suggestion for the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// What the user learns or gets from the command.
    pub what: String,
    /// The command line, quoted for a shell.
    pub command: String,
}

impl Step {
    /// A step with its purpose and its command.
    #[must_use]
    pub fn new(what: impl Into<String>, command: impl Into<String>) -> Step {
        Step {
            what: what.into(),
            command: command.into(),
        }
    }
}

/// A summary of the cluster as it is before any planned change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    /// How many machines the cluster has.
    pub machines: usize,
    /// How many tasks run on the machines given in the input.
    pub running: usize,
    /// The tasks that a policy placed, because the input does not say where they run.
    pub placed: Option<Placed>,
    /// How many tasks fit on no machine.
    pub pending: usize,
}

/// How the planner placed the tasks for which the input names no machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The number of tasks that the planner placed, because the input names no machine for them.
    pub tasks: usize,
    /// The policy that placed these tasks.
    pub policy: Policy,
    /// The seed of the random order in which the tasks were placed; `None` if the input has an
    /// order.
    pub seed: Option<u64>,
    /// Whether tasks were rearranged, because the policy alone could not place all of them.
    pub together: bool,
}

impl fmt::Display for Placed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.together {
            return write!(f, "{}, with places exchanged so that all fit", self.policy);
        }
        match self.seed {
            Some(seed) => write!(f, "{}, in an order that seed {seed} draws", self.policy),
            None => write!(f, "{}, in the given order", self.policy),
        }
    }
}

impl fmt::Display for Baseline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machines = counted(self.machines, "machine", "machines");
        let running = counted(self.running, "task runs", "tasks run");
        match self.placed {
            None => write!(f, "Now: {machines}, {running}")?,
            Some(placed) if self.running == 0 => {
                let tasks = counted(placed.tasks, "task", "tasks");
                write!(f, "Assumed: {machines} with {tasks}, placed by {placed}")?;
            }
            Some(placed) => {
                let tasks = counted(placed.tasks, "more was", "more were");
                write!(f, "Now: {machines}, {running}; {tasks} placed by {placed}")?;
            }
        }
        match self.pending {
            0 => f.write_str("."),
            1 => f.write_str("; 1 has no place."),
            many => write!(f, "; {} have no place.", count(many)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_is_a_sentence() {
        let mut baseline = Baseline {
            machines: 1213,
            running: 8152,
            placed: None,
            pending: 261,
        };
        let text = "Now: 1,213 machines, 8,152 tasks run; 261 have no place.";
        assert_eq!(baseline.to_string(), text);
        (baseline.machines, baseline.running, baseline.pending) = (1, 1, 0);
        assert_eq!(baseline.to_string(), "Now: 1 machine, 1 task runs.");
        baseline.running = 0;
        baseline.placed = Some(Placed {
            tasks: 2,
            policy: Policy::FirstFit,
            seed: Some(1),
            together: false,
        });
        let text = "Assumed: 1 machine with 2 tasks, placed by FirstFit, in an order that seed 1 \
                    draws.";
        assert_eq!(baseline.to_string(), text);
    }
}
