//! The data that each page shows. The JSON API returns the same data, and the command line reads
//! it.
//!
//! Fields may be added, but never removed or changed. Times are in UTC, amounts are in CPUs and
//! MiB, and states and ids use Mesos' names.

mod agent;
mod claim;
mod framework;
mod map;
mod masters;
mod offer;
mod operation;
mod overview;
mod owner;
mod pairs;
mod reasons;
mod role;
mod search;
mod task;
mod timeline;
mod why;

pub use agent::{AgentDetail, AgentRow, agent, agents};
pub(crate) use claim::named;
pub use claim::{ClaimDescriber, ClaimRow, VictimRow, claims};
pub use framework::{FrameworkDetail, FrameworkRow, framework, frameworks};
pub use map::{Group, Map, agent_at, map, map_in_page};
pub use masters::{MasterRow, Masters, maintenance, masters};
pub use offer::{OfferRow, offers};
pub use operation::{OperationNote, OperationResult, OperationRow, operations};
pub use overview::{MastersSummary, Overview, Resources, overview};
pub use pairs::Pairs;
pub use reasons::explain;
pub use role::{RoleDetail, RoleRow, role, roles};
pub use search::{PageLink, Scheduled, Search, search};
pub use task::{Run, TaskDetail, TaskRow, task, tasks};
pub use timeline::timeline;
pub use why::{Cause, Fit, Remedy, Shape, Stops, Why, WhyQuestion, WrongAgents, arguments};

use crate::query::{Field, ListRequest, Problem, ResultPage, Row, find};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One page of a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "{T}List"))]
pub struct List<T> {
    pub items: Vec<T>,
    /// The total number of items that match the filter, across all pages.
    pub total: usize,
    /// The value of `after` for the next page.
    pub next: Option<String>,
    /// The position in the cluster's history that the list shows.
    pub at: Arc<str>,
}

impl<T> Default for List<T> {
    fn default() -> List<T> {
        List {
            items: Vec::new(),
            total: 0,
            next: None,
            at: Arc::default(),
        }
    }
}

/// Finds the matching rows and converts each to its view.
fn list<R: Row, T>(
    rows: impl Iterator<Item = R>,
    asked: &ListRequest<'_>,
    now: Moment,
    at: &Arc<str>,
    show: impl FnMut(R) -> T,
) -> Result<List<T>, Problem> {
    let ResultPage { rows, total, next } = find(rows, asked, now)?;
    let items = rows.into_iter().map(show).collect();
    Ok(List {
        items,
        total,
        next,
        at: at.clone(),
    })
}

/// The name of each list in the web UI, with the fields that its filters can refer to.
pub const FIELDS: &[(&str, &[Field])] = &[
    ("Tasks", task::FIELDS),
    ("Agents", agent::FIELDS),
    ("Frameworks", framework::FIELDS),
    ("Offers", offer::FIELDS),
    ("Claims", claim::FIELDS),
    ("Operations", operation::FIELDS),
    ("Timeline", timeline::FIELDS),
];
