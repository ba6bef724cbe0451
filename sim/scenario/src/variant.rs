//! Settings that are used only with a part of the seeds.

use super::Settings;
use crate::units::Chance;
use serde::Deserialize;

/// The most variants that a scenario can have, because a plan is built for every combination of
/// them.
pub const VARIANTS_MAX: usize = 5;

/// Changed settings for some runs. The seed decides whether a run uses them.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Variant {
    /// The name of the variant, which the timeline shows.
    pub name: String,
    /// The part of the seeds with which the variant is used.
    pub share: Chance,
    /// Changes to the masters' configuration.
    #[serde(default)]
    pub master: Settings,
    /// Changes to the agents' configuration.
    #[serde(default)]
    pub agent: Settings,
    /// Changes to the schedulers' configuration.
    #[serde(default)]
    pub scheduler: Settings,
    /// Changes to the configuration of services.
    #[serde(default)]
    pub service: Settings,
    /// Changes to the configuration of batches.
    #[serde(default)]
    pub batch: Settings,
}
