//! Gathers the facts about apps and deployments, for Marathon's routes and for the masters.

use super::call::{Call, aside};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::probes::Unchecked;
use crate::marathon::request::{Embed, Selector};
use crate::marathon::volumes::Measurements;
use crate::marathon::write::adaptive::has_failed_deployment;
use crate::marathon::write::routing::all_alerts;
use crate::marathon::write::silent::SilentAgents;
use crate::marathon::write::status::{Context, notices};
use crate::marathon::write::{alerts, hints};
use std::slice;
use std::sync::Arc;
use tepui_api::schedulers::{AppsReport, StepApp, is_short_version, short_version};
use tepui_apps::{
    App, AppView, DeploymentId, DeploymentView, PathId, RoutingAlert, Services, Version,
};
use tepui_core::time::Now;
use tepui_process::access::Caller;

/// What the definitions in a list of apps must match.
#[derive(Default)]
pub struct Filter {
    prefix: String,
    id: String,
    cmd: Option<String>,
    labels: Selector,
}

impl Filter {
    /// `id` and `cmd` are parts of an app's id and command, and `label` is a label selector.
    pub fn new(id: &str, cmd: Option<&str>, label: &str) -> Result<Filter, Error> {
        let invalid = |error| Error::invalid_at("/label", format!("Invalid selector: {error}"));
        Ok(Filter {
            prefix: String::new(),
            id: id.to_lowercase(),
            cmd: cmd.map(str::to_lowercase),
            labels: Selector::parse(label).map_err(invalid)?,
        })
    }

    /// Matches the apps whose ids start with `prefix`.
    pub fn below(prefix: &str) -> Filter {
        Filter {
            prefix: prefix.to_owned(),
            ..Filter::default()
        }
    }

    fn matches(&self, app: &App) -> bool {
        let has = |part: &String| {
            app.cmd
                .as_ref()
                .is_some_and(|cmd| cmd.to_lowercase().contains(part))
        };
        app.id.as_str().starts_with(&self.prefix)
            && app.id.as_str().contains(&self.id)
            && self.cmd.as_ref().is_none_or(has)
            && self.labels.matches(&app.labels)
    }
}

/// Which apps to list.
pub struct Wanted {
    /// The group whose apps are listed, including those of its subgroups.
    pub group: PathId,
    pub filter: Filter,
    pub embed: Embed,
    /// The statuses to list, separated by commas. This needs `embed.tepui`.
    pub status: Option<String>,
    pub offset: usize,
    pub limit: usize,
    pub silent: SilentAgents,
}

/// One page of the apps that the caller may see.
pub struct Page {
    pub context: Context,
    pub apps: Vec<AppView>,
    /// The number of apps that match, on all pages.
    pub total: usize,
    pub report: AppsReport,
}

/// Returns what `finish` makes of the page. It runs on another thread if there are many apps.
pub async fn page<T: Send + 'static>(
    call: &Call,
    wanted: Wanted,
    finish: impl FnOnce(Page) -> T + Send + 'static,
) -> Result<T, Error> {
    let Wanted {
        group,
        filter,
        embed,
        status,
        offset,
        limit,
        silent,
    } = wanted;
    // If the request filters the root group's apps by status, add hints and alerts to the response.
    // `tepui status` and the web UI's overview send such requests.
    let caller = call.caller.clone();
    let sees_all = call.caller.sees_all();
    let advises = status.is_some() && group.is_root() && sees_all;
    let warns = status.is_some() && group.is_root();
    let unchecked = Arc::clone(&call.api.unchecked);
    let read = call.read(move |services, now| {
        let mut warnings = Vec::new();
        if warns {
            warnings = services.data_warnings();
            warnings.extend(services.image_warnings());
            warnings.retain(|warning| sees_all || sees(&caller, &warning.app));
        }
        let root = advises.then(|| services.group(&group)).flatten();
        let mut apps = services.apps(&group);
        apps.retain(|view| sees_all || sees(&caller, &view.definition.app.id));
        if apps.is_empty() && services.group(&group).is_none() {
            return Err(Error::unknown("Group", &group));
        }
        let mut routing = Vec::new();
        if warns {
            routing = all_alerts(services, now, &unchecked);
            retain_visible(&mut routing, &caller, &apps);
        }
        let mut context = Context::read(services, now, embed, &apps);
        context.add_routes(services, &apps, &caller);
        Ok((context, apps, root, warnings, routing))
    });
    let (mut context, mut apps, root, warnings, routing) = read.await??;
    let measured = call.api.volumes.latest();
    let mut alerted = Vec::new();
    if warns {
        let all = measured.alerted_named_volumes();
        alerted.extend(all.filter(|id| sees(&call.caller, id)).cloned());
    }
    aside(context.size(&apps), move || {
        context.add_alerts(&measured, &apps);
        let mut report = AppsReport::default();
        if status.is_some() {
            report = alerts::report(&measured, &apps, &alerted, warnings, routing);
        }
        apps.iter_mut().for_each(|view| silent.mark(view));
        if let Some(root) = root {
            hints::add(&mut report, &root, &apps, &context);
        }
        apps.retain(|view| embed.shows(view) && filter.matches(&view.definition.app));
        if embed.tepui {
            apps.retain(|view| {
                let own = context.status(view);
                *report.counts.entry(own.into()).or_default() += 1;
                (status.as_ref()).is_none_or(|words| has_status(view, own, words))
            });
        }
        finish(Page {
            context,
            total: apps.len(),
            apps: apps.into_iter().skip(offset).take(limit).collect(),
            report,
        })
    })
    .await
}

/// Removes the alerts about apps that the caller may not see. The problems of hosts concern a team
/// only if one of its apps (`visible`) uses the cluster network or a load balancer.
fn retain_visible(alerts: &mut Vec<RoutingAlert>, caller: &Caller, visible: &[AppView]) {
    if caller.sees_all() {
        return;
    }
    let is_concerned = visible.iter().any(|view| view.definition.app.is_routed());
    alerts.retain(|alert| match &alert.app {
        Some(id) => sees(caller, id),
        None => is_concerned,
    });
}

/// Whether an app with the status `own` matches one of the comma-separated `words`.
fn has_status(view: &AppView, own: &str, words: &str) -> bool {
    // Check at most seven words, since there are only seven valid ones. This limits the work for a
    // very long parameter.
    let mut words = words.split(',').take(7);
    words.any(|word| word == own || word == "setback" && has_failed_deployment(view))
}

/// One app. The caller must have checked the permission to view it.
pub struct OneApp {
    pub context: Context,
    pub view: AppView,
}

impl OneApp {
    /// Runs in the scheduler's loop.
    pub fn read(
        services: &Services,
        now: Now,
        id: &PathId,
        embed: Embed,
        unchecked: &Unchecked,
    ) -> Result<OneApp, Error> {
        let view = services.app(id).filter(|view| embed.shows(view));
        let view = view.ok_or_else(|| Error::unknown("App", id))?;
        let mut context = Context::read(services, now, embed, slice::from_ref(&view));
        context.add_not_reachable(services, now, id, unchecked);
        Ok(OneApp { context, view })
    }

    /// Estimates the size of the app's JSON, in bytes.
    pub fn size(&self) -> usize {
        self.context.size(slice::from_ref(&self.view))
    }

    /// Adds what is known about the app's agents.
    pub fn observe(&mut self, measured: &Measurements, silent: &SilentAgents) {
        let apps = slice::from_ref(&self.view);
        self.context.add_alerts(measured, apps);
        silent.mark(&mut self.view);
    }
}

/// The deployments in progress of which the caller may see all apps.
pub struct Deployments {
    context: Context,
    /// Each with the apps of its current step, if `embed.tepui` was set.
    all: Vec<(DeploymentView, Vec<AppView>)>,
}

impl Deployments {
    /// Reads all deployments, or `only` one. Runs in the scheduler's loop.
    pub fn read(
        services: &Services,
        now: Now,
        caller: &Caller,
        embed: Embed,
        only: Option<&DeploymentId>,
    ) -> Deployments {
        let mut all = Vec::new();
        let mut current = Vec::new();
        for view in services.deployments() {
            let plan = &view.deployment;
            let is_wanted = only.is_none_or(|id| *id == plan.id);
            if !is_wanted || !plan.apps.iter().all(|app| sees(caller, &app.id)) {
                continue;
            }
            let mut apps = Vec::new();
            if embed.tepui {
                let actions = plan.steps.get(view.step).into_iter().flatten();
                apps.extend(actions.filter_map(|action| services.app(&action.app)));
            }
            current.extend(apps.iter().cloned());
            all.push((view, apps));
        }
        Deployments {
            context: Context::read(services, now, embed, &current),
            all,
        }
    }

    /// Estimates the size of the deployments' JSON, in bytes.
    pub fn size(&self) -> usize {
        let counts = self.all.iter().map(|(view, _)| view.deployment.apps.len());
        counts.map(|apps| 300 + apps * 200).sum()
    }

    /// Each deployment, with the apps of its current step.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&DeploymentView, Vec<StepApp>)> {
        let step_app = |view: &AppView| StepApp {
            id: view.definition.app.id.to_string(),
            instances: view.instances,
            progress: self.context.progress(view),
            notices: notices(view),
        };
        let all = self.all.iter();
        all.map(move |(view, apps)| (view, apps.iter().map(step_app).collect()))
    }
}

/// The version of an app that `text` stands for, which is a version or its short name. A full
/// version need not exist.
pub fn find_version(services: &Services, id: &PathId, text: &str) -> Result<Version, Error> {
    if !is_short_version(text) {
        return Version::parse(text).ok_or_else(|| Error::no_version("App", id, text));
    }
    let versions = services.app_versions(id);
    let versions = versions.ok_or_else(|| Error::unknown("App", id))?;
    only_version(id, text, versions)
}

fn only_version(id: &PathId, short: &str, mut versions: Vec<Version>) -> Result<Version, Error> {
    versions.retain(|one| short_version(&one.to_string()).eq_ignore_ascii_case(short));
    match versions[..] {
        [only] => Ok(only),
        [] => Err(Error::not_found(format!("{id} has no version {short}."))),
        [first, second, ..] => Err(Error::bad_request(format!(
            "Several versions of {id} are named {short}. Use a full version, such as {first} or \
             {second}."
        ))),
    }
}

#[test]
fn a_short_name_selects_one_version() {
    let id = PathId::parse("/web").unwrap();
    let versions = ["2026-12-17T14:05:33.123Z", "2026-12-17T14:05:33.124Z"];
    let [first, second] = versions.map(|text| Version::parse(text).unwrap());
    let find = |name, all: &[Version]| only_version(&id, name, all.to_vec());
    assert_eq!(find("vB5E075", &[first, second]), Ok(second));
    assert_eq!(find("vb5e075", &[first]).unwrap_err().status, 404);
    assert_eq!(find("v17a8fb", &[first, first]).unwrap_err().status, 400);
}
