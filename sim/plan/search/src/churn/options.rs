//! The options of a churn simulation.

use crate::PlanError;
use std::time::Duration;
use tepui_core::allocator::AgentOrder;

/// The time between two allocation cycles.
pub(super) const CYCLE: Duration = Duration::from_secs(1);

/// The options for one simulation of tasks that keep arriving and finishing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Options {
    /// The order in which the allocator offers agents.
    pub order: AgentOrder,
    /// How many frameworks share the cluster; each has a role of its own.
    pub frameworks: usize,
    /// The offered load: the percentage of the cluster's GPUs that tasks would use if every task
    /// could be placed.
    pub load_percent: u32,
    /// The mean run time of tasks, in seconds. The longest run time is twice that.
    pub mean_s: u64,
    /// The time after which a waiting task is given up and counts as failed, in seconds.
    pub timeout_s: u64,
    /// The seed for tasks, times, and the order of agents if that is random.
    pub seed: u64,
}

impl Options {
    /// The length of the warm-up, in seconds. After it, the cluster is in a steady state: tasks end
    /// at the same rate as they arrive.
    pub(super) fn warm_up_s(&self) -> u64 {
        2 * self.mean_s
    }

    /// The length of the whole simulation in seconds, which is three times the length of the
    /// warm-up.
    pub(super) fn end_s(&self) -> u64 {
        6 * self.mean_s
    }

    pub(super) fn check(&self) -> Result<(), PlanError> {
        let bounds = [
            ("--frameworks", self.frameworks as u64, 1_000),
            ("--load", u64::from(self.load_percent), 1_000),
            ("--mean", self.mean_s, 100_000),
            ("--patience", self.timeout_s, 1_000_000),
        ];
        match bounds
            .iter()
            .find(|(_, value, most)| value == &0 || value > most)
        {
            Some((name, value, most)) => {
                let text = format!("{name} {value} is not between 1 and {most}");
                Err(PlanError::Mismatch(text))
            }
            None => Ok(()),
        }
    }
}
