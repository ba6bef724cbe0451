//! Flags for oversubscription: offering allocated but unused resources as revocable.

use crate::container::oversubscription::{Options, Thresholds};
use clap::{ArgAction, ArgGroup, Args, ValueEnum};
use std::time::Duration;
use tepui_mesos::duration;

/// How to estimate the amount of revocable resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Estimator {
    /// Compare what containers have requested with what they use.
    Usage,
}

/// How to decide when to kill containers with revocable resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum QosController {
    /// Watch the host's memory pressure and load.
    Pressure,
}

/// How revocable resources are estimated, and when they are revoked.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
#[command(group = ArgGroup::new("controller").multiple(true))]
pub(crate) struct OversubscriptionFlags {
    /// Lend what tasks have requested but do not use to jobs that accept revocable resources, and
    /// stop those jobs when memory is low. Short for --resource_estimator=usage with
    /// --qos_controller=pressure.
    #[arg(long, env = "TEPUI_OVERSUBSCRIBE", num_args = 0..=1, action = ArgAction::Set,
          default_value_t = false, default_missing_value = "true", require_equals = true,
          group = "controller")]
    pub(super) oversubscribe: bool,
    /// Offer resources that tasks have requested but do not use as revocable resources. The usage
    /// estimator measures all containers [default: no oversubscription].
    #[arg(long, env = "TEPUI_RESOURCE_ESTIMATOR")]
    pub(super) resource_estimator: Option<Estimator>,
    /// How often to report the amount of revocable resources to the masters.
    #[arg(
        long,
        env = "TEPUI_OVERSUBSCRIBED_RESOURCES_INTERVAL",
        default_value = "15secs",
        value_parser = duration::parse
    )]
    pub(super) oversubscribed_resources_interval: Duration,
    /// Kill tasks with revocable resources when the host needs them back. The pressure controller
    /// kills one task at a time while memory is low or a load threshold is exceeded [default: never
    /// kill them].
    #[arg(long, env = "TEPUI_QOS_CONTROLLER", group = "controller")]
    pub(super) qos_controller: Option<QosController>,
    /// The minimum time between killing two tasks with revocable resources, at least 5 s.
    #[arg(
        long,
        env = "TEPUI_QOS_CORRECTION_INTERVAL_MIN",
        default_value = "0secs",
        value_parser = duration::parse
    )]
    pub(super) qos_correction_interval_min: Duration,
    /// With --qos_controller: the maximum 5-minute load average [default: any].
    #[arg(long, env = "TEPUI_LOAD_THRESHOLD_5MIN", requires = "controller")]
    pub(super) load_threshold_5min: Option<f64>,
    /// With --qos_controller: the maximum 15-minute load average [default: any].
    #[arg(long, env = "TEPUI_LOAD_THRESHOLD_15MIN", requires = "controller")]
    pub(super) load_threshold_15min: Option<f64>,
    /// With --qos_controller: the minimum fraction of memory, from 0.0 to 1.0, that must be
    /// available.
    #[arg(long, env = "TEPUI_MIN_AVAILABLE_MEMORY", default_value_t = 0.05)]
    pub(super) min_available_memory: f64,
}

/// The maximum fraction of time that processes may stall waiting for memory.
const MEMORY_PRESSURE: f64 = 0.1;

impl OversubscriptionFlags {
    /// The names and values of the flags that Mesos always reports.
    pub(super) fn texts(&self) -> [(&'static str, String); 2] {
        let interval = self.oversubscribed_resources_interval;
        let pause = self.qos_correction_interval_min;
        [
            ("oversubscribed_resources_interval", interval),
            ("qos_correction_interval_min", pause),
        ]
        .map(|(name, value)| (name, duration::format(value)))
    }

    pub(super) fn options(&self) -> Options {
        let interval = self.oversubscribed_resources_interval;
        let lends = self.oversubscribe || self.resource_estimator.is_some();
        let protects = self.oversubscribe || self.qos_controller.is_some();
        Options {
            estimates: lends.then_some(interval),
            thresholds: protects.then_some(Thresholds {
                memory_pressure: MEMORY_PRESSURE,
                memory_available: self.min_available_memory,
                load_5min: self.load_threshold_5min,
                load_15min: self.load_threshold_15min,
                pause: self.qos_correction_interval_min,
            }),
        }
    }
}
