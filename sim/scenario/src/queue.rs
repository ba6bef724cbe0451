//! Submissions to the queue, and what must hold for them.

use crate::Behaviour;
use crate::units::Span;
use serde::Deserialize;

/// Puts a single command, an array or a gang into the queue of the workload `jobs`.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Submit {
    /// The name by which `expect.submissions` refers to the submission. Required.
    pub name: String,
    /// The user whose share the work counts against. The default is `anonymous`.
    pub submitter: String,
    /// The CPUs of each task. The default is 0.1.
    pub cpus: f64,
    /// The memory of each task, in MiB. The default is 128.
    pub mem: u32,
    /// The GPUs of each task.
    pub gpus: u32,
    /// The indices of an array's members, as in `1-100,200`.
    pub array: Option<String>,
    /// How many members may run at once.
    pub running_max: Option<u32>,
    /// On how many hosts each member runs. More than one makes it a gang.
    pub hosts: u32,
    /// How many more attempts a member gets after its first one has failed.
    pub retries: u32,
    /// The longest time for which one attempt may run.
    pub time_limit: Option<Span>,
    /// How the command behaves. It requires `runs_for`.
    pub behave: Behaviour,
}

impl Default for Submit {
    fn default() -> Submit {
        Submit {
            name: String::new(),
            submitter: "anonymous".into(),
            cpus: 0.1,
            mem: 128,
            gpus: 0,
            array: None,
            running_max: None,
            hosts: 1,
            retries: 0,
            time_limit: None,
            behave: Behaviour::default(),
        }
    }
}

/// What must hold for a submission. Times count from its `submit` step.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ExpectedSubmission {
    /// The longest wait until the first member runs on all of its hosts.
    pub starts_within: Option<Span>,
    /// The longest time until all members have succeeded.
    pub succeeds_within: Option<Span>,
    /// How many running attempts may be killed, preempted or lost.
    pub interruptions: Option<u64>,
}
