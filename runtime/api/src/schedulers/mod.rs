//! The views of apps and jobs, which the master gets from `tepui service` and `tepui cron`.
//!
//! The master does not interpret the schedulers' stored state: they build the views, and send them
//! by the [`protocol`]. Any process that can reach the master can register as such a scheduler, so
//! answers are untrusted, and the master bounds every list. The schedulers write their additions to
//! Marathon's and Chronos' APIs from the same types: see [`Report`].

mod absent;
pub(crate) mod apps;
pub mod calendar;
mod connection;
pub mod definitions;
pub(crate) mod deployments;
pub mod editor;
pub mod graph;
mod group;
mod held;
pub mod images;
pub mod jobs;
mod listing;
pub mod named;
pub mod named_volumes;
pub mod network;
mod notices;
pub mod operations;
pub(crate) mod pods;
pub mod protocol;
pub mod queue;
pub mod releases;
pub(crate) mod report;
pub(crate) mod rollout;
pub(crate) mod routing;
pub mod secrets;
mod settings;
pub mod storage;
mod survey;
pub mod usage;
pub mod versions;
pub mod volumes;

pub(crate) use absent::{AbsentScheduler, absent_schedulers, are_overdue, is_early};
pub use apps::{
    App, AppDetail, AppsReport, Check, Failure, Hint, Instance, InstanceIdentity, LastRun,
    Progress, Service, absolute,
};
pub use calendar::{Calendar, CalendarRow, SLOTS};
pub use connection::{Api, Call, Calls, Connection, Reply, Scheduler};
pub use definitions::ListedDefinition;
pub use deployments::{Deployment, ListDeployments, ListedDeployments, Step, StepApp};
pub use graph::Graph;
pub use group::{GroupDetail, GroupOutline, Member, ShowGroup};
pub use held::HeldWork;
pub use jobs::{Attempt, Durations, Job, JobDetail, Run, Totals, Waiting, instant};
pub use listing::{
    AppPage, Apps, Extras, ListApps, ListedApps, ShowApp, ShowAppPage, app, app_page, apps,
};
pub use notices::{ForcedStop, Notices, ShowNotices};
pub use pods::Container;
pub use report::Report;
pub use rollout::{Autoscale, FailedDeployment, Rollout};
pub use routing::{
    CERTIFICATE_PROBLEM, Certificate, Domains, NETWORK_PROBLEM, Published, ROUTE_NOT_SERVED,
    RoutingAlert, RoutingAlertKind,
};
pub use settings::Setting;
pub use survey::{Survey, TROUBLED_APPS, TROUBLED_JOBS, TROUBLED_MAX};
pub use tepui_documents::{DEFINITION_KINDS, definition_schema, read_yaml};
pub use versions::{is_short_version, short_version};
pub use volumes::{
    AppsWithAlerts, DATA_CONFLICT, DATA_UNAVAILABLE, DataWarning, VOLUME_FULL, VOLUME_MISSING,
    Volume, VolumeAlert, VolumePath,
};

pub(crate) use crate::answer::Stop;
pub(crate) use crate::text::counted;
pub(crate) use calendar::calendar;
pub(crate) use definitions::definition_at;
pub(crate) use deployments::deployments;
pub(crate) use graph::graph;
pub(crate) use group::group;
pub(crate) use jobs::{job, jobs};
pub(crate) use listing::detail;
pub(crate) use notices::notices;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The default number of rows per page.
const ROWS: usize = 100;

/// The maximum number of rows per page.
const ROWS_MAX: usize = 1000;

/// One page of a scheduler's list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "{T}Page"))]
pub struct Rows<T> {
    pub scheduler: Scheduler,
    pub items: Vec<T>,
    /// The total number of rows that match the filter, across all pages.
    pub total: usize,
    /// The `offset` with which to request the next page of rows. `None` on the last page.
    pub next: Option<usize>,
    /// The number of items with each status, among those that match the rest of the filter.
    #[serde(default)]
    pub counts: BTreeMap<String, u32>,
    /// Warnings about all of the scheduler's apps, not only those listed. Only present if the
    /// request filters by `status`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<Hint>,
    /// All apps whose current definition failed recently. `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<Vec<String>>,
    /// In a list of jobs: what a restore of the masters holds, whatever its status is.
    #[serde(default, skip_serializing_if = "HeldWork::is_empty")]
    pub held: HeldWork,
}

impl<T> Rows<T> {
    /// The number of items with this status, or of all items if `status` is empty.
    #[must_use]
    pub fn count(&self, status: &str) -> u64 {
        let counts = self
            .counts
            .iter()
            .filter(|(own, _)| status.is_empty() || *own == status);
        counts.map(|(_, count)| u64::from(*count)).sum()
    }
}

/// Which rows of a list the caller asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted<'a> {
    /// Only rows whose name contains this text are listed.
    pub name: &'a str,
    /// The statuses to list, separated by commas.
    pub status: &'a str,
    /// A label selector, such as `team==shop`. Only apps have labels.
    pub label: &'a str,
    pub offset: usize,
    pub limit: usize,
}

impl<'a> Wanted<'a> {
    pub fn of(parameters: &'a crate::answer::Parameters) -> Wanted<'a> {
        let limit = parameters.get("limit").parse().unwrap_or(ROWS);
        Wanted {
            name: parameters.get("q").trim(),
            status: parameters.get("status"),
            label: parameters.get("label").trim(),
            offset: parameters.get("offset").parse().unwrap_or(0),
            limit: limit.clamp(1, ROWS_MAX),
        }
    }

    pub fn has_status(&self, status: &str) -> bool {
        self.status == status
    }

    pub const fn is_filtered(&self) -> bool {
        !(self.name.is_empty() && self.status.is_empty() && self.label.is_empty())
    }

    fn rows<T>(&self, scheduler: &Scheduler, mut items: Vec<T>, total: usize) -> Rows<T> {
        items.truncate(self.limit);
        let end = self.offset.saturating_add(items.len());
        Rows {
            scheduler: scheduler.clone(),
            next: (end < total && items.len() == self.limit).then_some(end),
            total: total.max(items.len()),
            items,
            counts: BTreeMap::new(),
            hints: Vec::new(),
            failing: None,
            held: HeldWork::default(),
        }
    }
}

/// Appends `parameters` to `path` as a query string, as in `path?a=1&b=2`. Parameters with an empty
/// value are left out.
pub fn with_query(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut address = path.to_string();
    for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
        address.push(if address.contains('?') { '&' } else { '?' });
        address.push_str(&format!("{name}={}", crate::link::encoded(value)));
    }
    address
}
