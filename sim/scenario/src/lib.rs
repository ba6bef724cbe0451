//! Scenarios: YAML files with a cluster, its workload, the faults to inject, and what must be true
//! for a run to pass.
//!
//! An unknown key is an error that includes the line number. Otherwise a misspelt fault would be
//! skipped without notice.
//!
//! This package is separate from the simulator so that the parser is optimised for size, not speed.

mod apps;
mod blank;
mod cluster;
mod entry;
mod expect;
pub mod invariants;
mod latency;
mod limits;
mod load;
mod masters;
mod operator;
mod parser;
mod partition;
mod queue;
mod random;
#[cfg(test)]
mod reference;
mod settings;
mod step;
mod suggest;
mod target;
pub mod units;
mod variant;
mod workload;

pub use apps::{
    AppIds, AppStep, Apps, Behaviour, Deploy, Jobs, Misbehave, Misbehaviour, VolumeStep,
};
pub use cluster::{AgentGroup, Agents, Clocks, Cluster, Disks, Kind, Net, Release};
pub use entry::OCCURRENCES;
pub use expect::{Always, AtMost, COUNTS, Core, Eventually, Expect, GOALS, Liveness, Within};
pub use latency::Latency;
pub use load::{Bad, complete, load, parse, read_text};
pub use masters::MastersStep;
pub use operator::{
    MaintenanceWindow, OperationOptions, OperatorStep, QuotaStep, RebalanceMove, StartFirst,
};
pub use parser::{VALUES_MAX, YamlError, read_yaml};
pub use partition::{Direction, Partition, Shape};
pub use queue::{ExpectedSubmission, Submit};
pub use random::{LIVES, REQUESTS, Random, Rate};
pub use settings::{BadSetting, Setting, Settings, apply};
pub use step::{
    Action, AppendStep, ClockDrift, ClockJump, Clog, CloneStep, Condition, Disk, Repeat,
    RollingRestart, Scale, Script, Step, Trigger,
};
pub use suggest::nearest;
pub use target::{Role, Target};
pub use variant::{VARIANTS_MAX, Variant};
pub use workload::{
    Append, Batch, Execute, FrameworkSettings, Outside, OwnScheduler, ReplicatedScheduler,
    Reserver, Service, Workload, numbered,
};

use crate::units::Span;
use serde::Deserialize;

/// The JSON schema of scenarios. A test in the `reference` module generates the file.
pub const SCHEMA: &str = include_str!("../schema.json");

/// A whole scenario.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The seed, if the command line does not set one.
    #[serde(default)]
    pub seed: Option<u64>,
    /// The nodes, the network, the disks and the clocks.
    #[serde(default)]
    pub cluster: Cluster,
    /// What the clients and frameworks of the cluster do.
    #[serde(default)]
    pub workload: Vec<Workload>,
    /// Faults that happen at a certain time or on a condition.
    #[serde(default)]
    pub faults: Vec<Step>,
    /// What operators and clients do at a certain time or on a condition.
    #[serde(default)]
    pub operations: Vec<Step>,
    /// Faults that happen at random.
    #[serde(default)]
    pub random: Option<Random>,
    /// Settings that apply to only a fraction of the seeds.
    #[serde(default)]
    pub variants: Vec<Variant>,
    /// When everything is healed, and how long the cluster may then take to reach its goals.
    #[serde(default)]
    pub liveness: Liveness,
    /// What must be true for a run to pass.
    #[serde(default)]
    pub expect: Expect,
}

impl Scenario {
    /// The faults, and then the operations.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.faults.iter().chain(&self.operations)
    }

    /// Every target in the steps and random faults.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        let steps = self.faults.iter().chain(&self.operations);
        let mut all: Vec<&Target> = steps.flat_map(Step::targets).collect();
        let rates = self.random.iter().flat_map(Random::rates);
        all.extend(rates.filter_map(|(_, rate)| rate.of.as_ref()));
        all
    }

    /// The ids of the apps that `fail_checks` steps name.
    pub fn apps_with_failing_checks(&self) -> impl Iterator<Item = &String> {
        self.steps().filter_map(|step| match &step.action {
            Action::FailChecks(app) => Some(app),
            _ => None,
        })
    }

    /// Whether operators make random requests.
    #[must_use]
    pub fn has_random_requests(&self) -> bool {
        let random = self.random.iter().flat_map(Random::rates);
        random.into_iter().any(|(kind, _)| REQUESTS.contains(&kind))
    }

    /// Whether operators make any requests.
    #[must_use]
    pub fn has_requests(&self) -> bool {
        let mut steps = self.faults.iter().chain(&self.operations);
        self.has_random_requests() || steps.any(|step| matches!(step.action, Action::Operator(_)))
    }

    /// The time at which everything is healed: `liveness.after`, or by default 20 seconds after the
    /// last step with a fixed time. If random faults end later than this step, it is 20 seconds
    /// after their end.
    #[must_use]
    pub fn heals_at(&self) -> std::time::Duration {
        if let Some(Span(after)) = self.liveness.after {
            return after;
        }
        let steps = self.faults.iter().chain(&self.operations);
        let last = steps
            .map(|step| step.ends(&self.cluster))
            .max()
            .unwrap_or_default();
        let random = self.random.as_ref().and_then(|random| random.until);
        // Wait for the longest recovery deadline, so that it cannot be met just because the faults
        // were healed.
        let submissions = self.expect.submissions.values();
        let of_queue = submissions.flat_map(|one| [&one.starts_within, &one.succeeds_within]);
        let of_faults = self.expect.after_each_fault.values();
        let bound = of_faults.chain(of_queue.flatten()).max();
        let last = last.max(random.unwrap_or_default().0);
        last + bound.copied().unwrap_or_default().0 + std::time::Duration::from_secs(20)
    }
}
