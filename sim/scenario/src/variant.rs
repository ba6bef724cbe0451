//! Settings that apply to only a fraction of the seeds.

use super::Settings;
use crate::units::Chance;
use serde::Deserialize;

/// The maximum number of variants in a scenario. It is small because a plan is built for every
/// combination.
pub const VARIANTS_MAX: usize = 5;

/// Configuration overrides that apply to some runs. The seed decides whether a run uses them.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Variant {
    /// The name of the variant, which the timeline shows.
    pub name: String,
    /// The fraction of seeds that use the variant.
    pub share: Chance,
    /// Overrides for the masters' configuration.
    #[serde(default)]
    pub master: Settings,
    /// Overrides for the agents' configuration.
    #[serde(default)]
    pub agent: Settings,
    /// Overrides for the schedulers' configuration.
    #[serde(default)]
    pub scheduler: Settings,
    /// Overrides for the configuration of `service` workloads.
    #[serde(default)]
    pub service: Settings,
    /// Overrides for the configuration of `batch` workloads.
    #[serde(default)]
    pub batch: Settings,
}
