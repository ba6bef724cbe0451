//! What apps use, beside what they request. This package does no IO.
//!
//! The leading app scheduler takes an [`AppSample`] of each app every few seconds, and adds it to
//! its [`History`]. The web UI and commands receive an [`AppUsage`].

mod history;
mod report;
mod sample;
mod series;
mod verdict;

pub use history::{APP_INSTANCES_MAX, APPS_MAX, BYTES_MAX, History, Page, Period, Subject};
pub use report::{
    AppSeries, AppUsage, Current, Fit, InstanceUsage, MARKS_MAX, Mark, Range, Requested, Resource,
    VOLUMES_MAX, Values, Verdict, VolumeUsage,
};
pub use sample::{AppSample, InstanceSample};

#[cfg(test)]
mod tests;
