//! Apps and jobs, read and changed through the REST APIs of `tepui service` and `tepui cron`.
//!
//! The master stores neither. Any framework can claim to be one of these schedulers, so their
//! answers are untrusted: they are read into the types of this module, and every list is bounded.
//! Fields have an alias where the scheduler spells them differently than `/tepui/v1`.

mod apps;
mod calendar;
pub(crate) mod change;
mod connection;
pub(crate) mod editor;
mod graph;
mod jobs;

pub use apps::{App, AppDetail, Deployment, Failure, Instance, Progress};
pub use calendar::{Calendar, CalendarRow};
pub use change::{Change, Done, Planned};
pub use connection::{Api, Call, Calls, Reply, Scheduler};
pub use graph::Graph;
pub use jobs::{Attempt, Job, JobDetail, Run, instant};

pub(crate) use apps::{absolute, app, apps, definition_at, deployments};
pub(crate) use calendar::{SLOTS, calendar};
pub(crate) use connection::{Connection, Stop};
pub(crate) use graph::graph;
pub(crate) use jobs::{job, jobs};

use serde::{Deserialize, Serialize};

/// How many rows a page has, unless the caller asks for another number.
const ROWS: usize = 100;

/// The most rows of one page.
const ROWS_MAX: usize = 1000;

/// One page of a scheduler's list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rows<T> {
    pub scheduler: Scheduler,
    pub items: Vec<T>,
    /// How many match the filter on all pages.
    pub total: usize,
    /// The value of `offset` for the next page.
    pub next: Option<usize>,
}

/// Which rows of a list the caller asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    /// A part of the name.
    pub name: &'a str,
    pub status: &'a str,
    /// A selector of labels, as in `team==shop`. Only apps have labels.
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
        }
    }
}

/// `path?a=1&b=2`, without the parameters that are empty.
pub(crate) fn with_query(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut address = path.to_string();
    for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
        address.push(if address.contains('?') { '&' } else { '?' });
        address.push_str(&format!("{name}={}", crate::html::link::encoded(value)));
    }
    address
}

/// As in `1 instance`, `3 instances`.
pub(crate) fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}
