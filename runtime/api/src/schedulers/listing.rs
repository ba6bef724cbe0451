//! The questions about a list of apps, and about one app.

use super::apps::unknown;
use super::operations::bounded;
use super::protocol::Question;
use super::volumes::Volumes;
use super::{App, AppDetail, AppsReport, AppsWithAlerts, Connection, ROWS_MAX, Rows, Stop, Wanted};
use super::{absolute, storage, usage};
use crate::answer::Refusal;
use crate::view::OperationRow;
use serde::{Deserialize, Serialize};
use tepui_usage_history::{AppUsage, Range};

/// The maximum number of hints that are read from an answer.
const HINTS_MAX: usize = 50;

/// The maximum number of alerts of one kind that are read from an answer.
const ALERTS_MAX: usize = 1_000;

/// The maximum number of unresponsive agents in a question. Instances on other agents are shown as
/// the scheduler last saw them.
const SILENT_AGENTS_MAX: usize = 400;

/// The agents whose instances the scheduler must report as unknown. It cannot tell by itself,
/// because the master notifies it only once an agent is marked unreachable.
pub(super) fn silent_agents(to: &Connection<'_>) -> Vec<String> {
    let silent = to.cluster().silent_agents().take(SILENT_AGENTS_MAX);
    silent.map(|agent| agent.id.to_string()).collect()
}

/// Puts `refusal` in the place of the scheduler's message that something does not exist.
pub(super) fn if_missing(stop: Stop, refusal: Refusal) -> Stop {
    match stop {
        Stop::Refused(Refusal::NotFound(..)) => refusal.into(),
        other => other,
    }
}

/// What a scheduler adds to a list of apps on request.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Extras {
    pub balancers: bool,
    pub volumes: bool,
    pub operations: bool,
}

/// Asks for one page of the apps that the caller may see. See [`Wanted`] for the filters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListApps {
    pub name: String,
    pub status: String,
    pub label: String,
    pub offset: usize,
    pub limit: usize,
    pub silent_agents: Vec<String>,
    pub extras: Extras,
}

impl Question for ListApps {
    const NAME: &'static str = "apps";
    type Answer = ListedApps;
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ListedApps {
    pub apps: Vec<App>,
    /// The number of apps that match, on all pages.
    pub total: usize,
    pub report: AppsReport,
    /// The number of registered load balancers. Only a caller who may view all apps gets it.
    pub balancers: Option<usize>,
    pub volumes: Option<storage::Listed>,
    pub operations: Vec<OperationRow>,
}

/// A list of apps with its [`Extras`].
#[derive(Debug)]
pub struct Apps {
    pub list: AppsWithAlerts,
    pub volumes: Volumes,
    pub operations: Vec<OperationRow>,
}

impl Apps {
    /// Lists the current copies of the named volumes whose names contain `part`.
    pub fn add_named_volumes(&mut self, part: &str) {
        let mut named = std::mem::take(&mut self.volumes.named);
        named.retain(|one| one.current && one.name.contains(part));
        self.list.named_volumes = named;
    }
}

fn at_most<T>(count: usize, items: Option<Vec<T>>) -> Vec<T> {
    let mut items = items.unwrap_or_default();
    items.truncate(count);
    items
}

pub fn apps(to: &mut Connection<'_>, wanted: &Wanted<'_>, extras: Extras) -> Result<Apps, Stop> {
    let listed = to.query(&ListApps {
        name: wanted.name.into(),
        status: wanted.status.into(),
        label: wanted.label.into(),
        offset: wanted.offset,
        limit: wanted.limit,
        silent_agents: silent_agents(to),
        extras,
    })?;
    let report = listed.report;
    let list = AppsWithAlerts {
        rows: Rows {
            counts: report.counts,
            hints: at_most(HINTS_MAX, report.hints),
            failing: report.failing.filter(|ids| ids.len() <= ROWS_MAX),
            ..wanted.rows(to.scheduler(), listed.apps, listed.total)
        },
        volume_alerts: at_most(ALERTS_MAX, report.volume_alerts),
        data_warnings: at_most(ALERTS_MAX, report.data_warnings),
        data_notes: at_most(ALERTS_MAX, report.data_notes),
        routing_alerts: at_most(ALERTS_MAX, report.routing_alerts),
        balancers: listed.balancers,
        named_volumes: Vec::new(),
    };
    Ok(Apps {
        list,
        volumes: listed.volumes.unwrap_or_default().into(),
        operations: bounded(listed.operations, &to.scheduler().framework_id),
    })
}

/// Asks for one app or pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ShowApp {
    pub id: String,
    pub silent_agents: Vec<String>,
    /// Whether to add the changes in each version, the URLs and the volumes. A command that polls
    /// an app needs none of them.
    pub is_complete: bool,
}

impl Question for ShowApp {
    const NAME: &'static str = "app";
    type Answer = AppDetail;
}

impl ShowApp {
    fn new(to: &Connection<'_>, id: &str, is_complete: bool) -> ShowApp {
        ShowApp {
            id: absolute(id),
            silent_agents: silent_agents(to),
            is_complete,
        }
    }
}

/// Asks for what an app's page in the web UI shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ShowAppPage {
    pub app: ShowApp,
    /// See [`usage::ShowUsage::range`].
    pub range: Option<Range>,
}

impl Question for ShowAppPage {
    const NAME: &'static str = "app-page";
    type Answer = AppPage;
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct AppPage {
    pub view: AppDetail,
    pub usage: Option<AppUsage>,
    pub operations: Vec<OperationRow>,
}

/// An app, without what [`ShowApp::is_complete`] adds.
pub fn app(to: &mut Connection<'_>, id: &str) -> Result<AppDetail, Stop> {
    detail(to, id, false)
}

pub(crate) fn detail(
    to: &mut Connection<'_>,
    id: &str,
    is_complete: bool,
) -> Result<AppDetail, Stop> {
    let view = to.query(&ShowApp::new(to, id, is_complete));
    let mut view = view.map_err(|stop| if_missing(stop, unknown(id)))?;
    view.scheduler = to.scheduler().clone();
    view.bound();
    Ok(view)
}

/// An app with its usage, and with its running operations, including the master's.
pub fn app_page(to: &mut Connection<'_>, id: &str, range: Option<Range>) -> Result<AppPage, Stop> {
    let app = ShowApp::new(to, id, true);
    let page = to.query(&ShowAppPage { app, range });
    let mut page = page.map_err(|stop| if_missing(stop, unknown(id)))?;
    page.view.scheduler = to.scheduler().clone();
    page.view.bound();
    page.usage.iter_mut().for_each(usage::bound);
    page.operations = bounded(page.operations, &to.scheduler().framework_id);
    let id = absolute(id);
    let is_meant = |row: &&OperationRow| {
        row.is_running() && row.is_about_apps() && row.subjects.iter().any(|one| **one == *id)
    };
    let all = page.operations.iter().chain(&to.cluster().operations);
    page.operations = all.filter(is_meant).cloned().collect();
    Ok(page)
}
