//! Flags about resources that are lent.

use crate::container::oversubscription::{Options, Thresholds};
use clap::{Args, ValueEnum};
use std::time::Duration;
use tepui_mesos::duration;

/// What estimates how much can be lent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Estimator {
    /// What containers have requested, and what they use.
    Usage,
}

/// What ends containers with revocable resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum QosController {
    /// The pressure on the host.
    Pressure,
}

/// What is lent, and when it is taken back.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct OversubscriptionFlags {
    /// Offer what tasks have requested but do not use, as revocable resources: usage measures all
    /// containers [default: nothing is lent].
    #[arg(long, env = "TEPUI_RESOURCE_ESTIMATOR")]
    pub(super) resource_estimator: Option<Estimator>,
    /// How often the masters are told how much can be lent.
    #[arg(
        long,
        env = "TEPUI_OVERSUBSCRIBED_RESOURCES_INTERVAL",
        default_value = "15secs",
        value_parser = duration::parse
    )]
    pub(super) oversubscribed_resources_interval: Duration,
    /// End tasks with revocable resources if the host needs these: pressure ends them, one by one,
    /// while memory is short or a load threshold is exceeded [default: they are never ended].
    #[arg(long, env = "TEPUI_QOS_CONTROLLER")]
    pub(super) qos_controller: Option<QosController>,
    /// The shortest time between the ends of two such tasks. It is at least 5 s.
    #[arg(
        long,
        env = "TEPUI_QOS_CORRECTION_INTERVAL_MIN",
        default_value = "0secs",
        value_parser = duration::parse
    )]
    pub(super) qos_correction_interval_min: Duration,
    /// With --qos_controller: the highest load average of 5 minutes [default: any].
    #[arg(long, env = "TEPUI_LOAD_THRESHOLD_5MIN", requires = "qos_controller")]
    pub(super) load_threshold_5min: Option<f64>,
    /// With --qos_controller: the highest load average of 15 minutes [default: any].
    #[arg(long, env = "TEPUI_LOAD_THRESHOLD_15MIN", requires = "qos_controller")]
    pub(super) load_threshold_15min: Option<f64>,
    /// With --qos_controller: the lowest share of the memory, from 0.0 to 1.0, that must be
    /// available.
    #[arg(long, env = "TEPUI_MIN_AVAILABLE_MEMORY", default_value_t = 0.05)]
    pub(super) min_available_memory: f64,
}

/// Processes may wait for memory for this share of the time.
const MEMORY_PRESSURE: f64 = 0.1;

impl OversubscriptionFlags {
    /// The flags that Mesos always has, by their names.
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
        Options {
            estimates: self.resource_estimator.map(|_| interval),
            thresholds: self.qos_controller.map(|_| Thresholds {
                memory_pressure: MEMORY_PRESSURE,
                memory_available: self.min_available_memory,
                load_5min: self.load_threshold_5min,
                load_15min: self.load_threshold_15min,
                pause: self.qos_correction_interval_min,
            }),
        }
    }
}
