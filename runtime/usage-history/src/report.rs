//! The response of `GET /v2/usage/APP` and `GET /tepui/v1/usage/APP`.
//!
//! Times are seconds since 1970, CPU usage is in CPUs, and sizes are in MiB.

use serde::{Deserialize, Serialize};

/// The most marks in a response.
pub const MARKS_MAX: usize = 50;

/// The most volumes in a response. The fullest ones come first.
pub const VOLUMES_MAX: usize = 100;

/// One value for each step of a range, oldest first. `None` where nothing was measured.
pub type Values = Vec<Option<f32>>;

/// The period that a response covers. It ends now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(rename = "UsageRange"))]
#[serde(rename_all = "snake_case")]
pub enum Range {
    /// 240 steps of 15 seconds.
    #[default]
    Hour,
    /// 288 steps of 5 minutes.
    Day,
}

impl Range {
    /// The value of the query parameter `range`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Range::Hour => "hour",
            Range::Day => "day",
        }
    }

    /// The range with this [name](Range::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Range> {
        let mut all = [Range::Hour, Range::Day].into_iter();
        all.find(|range| range.name() == name)
    }

    /// The length of one step, in seconds.
    #[must_use]
    pub const fn step_secs(self) -> u64 {
        match self {
            Range::Hour => 15,
            Range::Day => 300,
        }
    }

    /// The number of steps.
    #[must_use]
    pub const fn steps(self) -> usize {
        match self {
            Range::Hour => 240,
            Range::Day => 288,
        }
    }
}

/// What an app uses and has used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AppUsage {
    /// The app's id.
    pub app: String,
    /// The period of all series.
    pub range: Range,
    /// The time at which the first step begins.
    pub start: u64,
    /// The length of one step, in seconds.
    pub step_secs: u64,
    /// What the app's current version requests for each instance.
    pub requested: Requested,
    /// The latest measurement.
    pub current: Current,
    /// The number of tasks that stopped unexpectedly in the last day, whatever the range.
    pub restarts_last_day: u64,
    /// The history of the app as a whole.
    pub series: AppSeries,
    /// The history of single instances, running ones first.
    pub instances: Vec<InstanceUsage>,
    /// The number of running instances that count in `series`, but are not in `instances`.
    pub instances_omitted: usize,
    /// The current usage of the app's persistent volumes.
    pub volumes: Vec<VolumeUsage>,
    /// The versions that were created in the range, oldest first.
    pub marks: Vec<Mark>,
    /// Whether the requests match the usage of the last day: one for CPU, one for memory.
    pub verdicts: Vec<Verdict>,
}

/// The resources that one instance requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Requested {
    /// The app's `cpus`.
    pub cpus: f32,
    /// The app's `mem`.
    pub mem: f32,
    /// The memory at which an instance is killed: `mem`, unless `resourceLimits` raises it. `None`
    /// if it is unlimited.
    pub mem_limit: Option<f32>,
}

/// The latest values of the [`AppSeries`] with the same names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(rename = "CurrentUsage"))]
#[expect(missing_docs, reason = "the fields are those of `AppSeries`")]
pub struct Current {
    pub instances: Option<f32>,
    pub cpus: Option<f32>,
    pub cpus_max: Option<f32>,
    pub mem: Option<f32>,
    pub mem_max: Option<f32>,
    pub requests: Option<f32>,
}

/// The history of an app. CPU and memory are per instance, so that they compare with its requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AppSeries {
    /// The number of instances that were measured.
    pub instances: Values,
    /// The mean CPU usage of an instance.
    pub cpus: Values,
    /// The highest CPU usage of any instance.
    pub cpus_max: Values,
    /// The CPUs that the app requested for each instance at the time.
    pub cpus_requested: Values,
    /// The mean memory usage of an instance: all that its cgroup counts, including cached files.
    pub mem: Values,
    /// The highest memory usage of any instance.
    pub mem_max: Values,
    /// The highest anonymous memory of any instance. Unlike cached files, the kernel cannot reclaim
    /// it, so a leak shows here.
    pub rss_max: Values,
    /// The memory that the app requested for each instance at the time.
    pub mem_requested: Values,
    /// The used space of the volume that is closest to its size.
    pub volume_used: Values,
    /// The size of that volume.
    pub volume_size: Values,
    /// Requests per second through all load balancers. For a TCP port, connections per second.
    pub requests: Values,
    /// The number of tasks that stopped unexpectedly in the step.
    pub restarts: Values,
}

/// The history of one task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InstanceUsage {
    /// The task's id.
    pub task_id: String,
    /// The host name of its agent.
    pub host: String,
    /// Whether the task was running at the latest measurement.
    pub is_running: bool,
    /// Its CPU usage.
    pub cpus: Values,
    /// Its highest memory usage in each step, including cached files.
    pub mem: Values,
    /// The used space of all its persistent volumes.
    pub volume_used: Values,
    /// The requests per second that load balancers sent to it.
    pub requests: Values,
}

/// One persistent volume of one instance.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VolumeUsage {
    /// The id of the instance's volumes, as `tepui volumes` lists it.
    pub id: String,
    /// The volume's path in the app's definition.
    pub path: String,
    /// The host name of its agent.
    pub host: String,
    /// The task that uses the volume, if there is one.
    pub task_id: Option<String>,
    /// The used space.
    pub used: f32,
    /// The volume's size.
    pub size: f32,
}

/// A new version of the app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(rename = "VersionMark"))]
pub struct Mark {
    /// When the version was created.
    pub at: u64,
    /// The version, as in the list of the app's versions.
    pub version: String,
    /// Whether the version replaced the app's tasks. Otherwise it changed only settings such as the
    /// number of instances.
    pub replaces_tasks: bool,
}

/// A resource that a [`Verdict`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// The app's `cpus`.
    Cpus,
    /// The app's `mem`.
    Mem,
}

/// How a request compares with the usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(rename = "UsageFit"))]
#[serde(rename_all = "snake_case")]
pub enum Fit {
    /// There are too few measurements to tell.
    TooLittleData,
    /// The request is close enough to the usage.
    Fits,
    /// The app requests far more than it uses.
    TooHigh,
    /// The app uses more than it requests, or is close to its memory limit.
    TooLow,
}

/// Whether an app requests the right amount of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Verdict {
    /// The resource.
    pub resource: Resource,
    /// The result.
    pub fit: Fit,
    /// A better value for the request, if it is too high or too low.
    pub suggested: Option<f32>,
    /// The result, its figures and the advice, as complete sentences for users.
    pub text: String,
}

impl Verdict {
    /// Whether the request should be changed.
    #[must_use]
    pub fn is_mismatch(&self) -> bool {
        matches!(self.fit, Fit::TooHigh | Fit::TooLow)
    }
}
