//! `/v2/apps`.

use super::call::{Answer, Call, aside, existing, json, set_header, valid};
use super::pending::PendingChange;
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::request::{Embed, Query, Selector};
use crate::marathon::write::adaptive::has_failed_deployment;
use crate::marathon::write::alerts;
use crate::marathon::write::hints;
use crate::marathon::write::routing::all_alerts;
use crate::marathon::write::silent::SilentAgents;
use crate::marathon::write::status::Context;
use crate::marathon::write::{self, Timestamp};
use std::sync::Arc;
use tepui_api::schedulers::{AppsReport, History, Report};
use tepui_core::access::Action;
use tepui_formats::marathon::read::{self, Problems};
use tepui_process::access::Caller;
use tepui_services::{App, AppView, Change, Mode, Request, RoutingAlert, Version};
use tepui_workload::Conventions;

/// The query parameters that filter a list of apps.
struct Filter {
    id: String,
    cmd: Option<String>,
    labels: Selector,
}

impl Filter {
    fn of(query: &Query) -> Result<Filter, Error> {
        let labels = Selector::parse(query.text("label").unwrap_or_default());
        let invalid = |error| Error::invalid_at("/label", format!("Invalid selector: {error}"));
        Ok(Filter {
            id: query.text("id").unwrap_or_default().to_lowercase(),
            cmd: query.text("cmd").map(str::to_lowercase),
            labels: labels.map_err(invalid)?,
        })
    }

    fn matches(&self, app: &App) -> bool {
        let has = |part: &String| {
            app.cmd
                .as_ref()
                .is_some_and(|cmd| cmd.to_lowercase().contains(part))
        };
        app.id.as_str().contains(&self.id)
            && self.cmd.as_ref().is_none_or(has)
            && self.labels.matches(&app.labels)
    }
}

/// Responds with the apps in a group and its subgroups, as a JSON list under `key`.
pub async fn list(call: &Call, group: &str, key: &'static str) -> Answer {
    let group = existing("Group", group)?;
    let filter = Filter::of(&call.query)?;
    let embed = Embed::of_lists().with(&call.query);
    let status = if embed.tepui {
        call.query.text("status").map(str::to_owned)
    } else {
        None
    };
    let offset = call.query.number("offset", 0)?;
    let limit = call.query.number("limit", usize::MAX)?;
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
    let silent = SilentAgents::of(&call.query);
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
        let page = apps.iter().skip(offset).take(limit);
        let body = write::object(|json| {
            json.objects(key, page, |json, view| context.app(json, view));
            if embed.tepui {
                json.object("tepui", |json| report.write(json));
            }
        });
        let mut response = json(body);
        set_header(&mut response, "x-total-count", &apps.len().to_string());
        response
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

pub async fn show(call: &Call, id: &str) -> Answer {
    let id = existing("App", id)?;
    let embed = Embed::of_one().with(&call.query);
    call.require(Action::ViewApps, &id)?;
    let caller = call.caller.clone();
    let unchecked = Arc::clone(&call.api.unchecked);
    let read = call.read(move |services, now| {
        let apps = [services
            .app(&id)
            .filter(|view| embed.shows(view))
            .ok_or_else(|| Error::unknown("App", &id))?];
        let mut context = Context::read(services, now, embed, &apps);
        context.add_routes(services, &apps, &caller);
        context.add_not_reachable(services, now, &id, &unchecked);
        Ok::<_, Error>((context, apps))
    });
    let (mut context, mut apps) = read.await??;
    context.add_alerts(&call.api.volumes.latest(), &apps);
    let silent = SilentAgents::of(&call.query);
    aside(context.size(&apps), move || {
        silent.mark(&mut apps[0]);
        json(write::object(|json| {
            json.object("app", |json| context.app(json, &apps[0]));
        }))
    })
    .await
}

pub async fn create(call: &Call) -> Answer {
    let hints = call.hints.clone();
    let (id, app) = call
        .body(move |body| hints.collect(|hints| read::new_app(body, hints)))
        .await?;
    let apps = vec![(id.clone(), app)];
    let mode = Mode::Create;
    let changed = call.change(Change::Apps { apps, mode }).await?;
    let body = |json: &mut write::Object<'_>, changed: &tepui_services::Changed| {
        changed
            .apps
            .iter()
            .for_each(|app| write::app::definition(json, app));
        for key in [
            "tasksStaged",
            "tasksRunning",
            "tasksHealthy",
            "tasksUnhealthy",
        ] {
            json.put(key, 0);
        }
        json.objects("deployments", [&changed.deployment.id], |json, id| {
            json.put("id", id.as_str());
        });
        json.empty_list("tasks");
    };
    call.deployed(&changed, Some(format!("/v2/apps{id}")), Some(body))
}

pub async fn update(call: &Call, id: &str, mode: Mode) -> Answer {
    let id = valid(id)?;
    let is_partial = is_partial(call, mode)?;
    let location = format!("/v2/apps{id}");
    let app = call.body(move |body| {
        let problems = Problems::default();
        let json = problems.root(body).required();
        let mut given = json
            .entries()
            .filter(|(key, one)| *key != "id" && !one.is_empty());
        let only_scales =
            given.all(|(key, _)| key == "instances") && !json.at("instances").is_missing();
        problems.or((read::app_update(&json, Some(id), is_partial), only_scales))
    });
    let (app, only_scales) = app.await?;
    let apps = vec![app];
    let changed = call.change(PendingChange::Updates { apps, mode }).await?;
    // The definition may already have this count while the autoscaler has chosen another, so
    // rescale explicitly.
    let scaled = changed.apps.iter().find(|one| one.app.autoscale.is_some());
    if only_scales
        && call.is_dry_run() == Ok(false)
        && let Some(one) = scaled
    {
        call.ask(Request::Rescale(one.app.id.clone())).await?;
    }
    call.deployed(&changed, changed.created.then_some(location), None)
}

pub async fn update_all(call: &Call, mode: Mode) -> Answer {
    let is_partial = is_partial(call, mode)?;
    let apps = call.body(move |body| {
        let problems = Problems::default();
        let list = problems.root(body).required();
        problems.or(list
            .objects()
            .map(|app| read::app_update(&app, None, is_partial))
            .collect())
    });
    let apps = apps.await?;
    let changed = call.change(PendingChange::Updates { apps, mode }).await?;
    call.deployed(&changed, None, None)
}

fn is_partial(call: &Call, mode: Mode) -> Result<bool, Error> {
    Ok(mode == Mode::Update || call.query.flag("partialUpdate", true)?)
}

pub async fn delete(call: &Call, id: &str) -> Answer {
    call.deploy(Change::DeleteApp(existing("App", id)?)).await
}

pub async fn restart(call: &Call, id: &str) -> Answer {
    call.deploy(Change::Restart(existing("App", id)?)).await
}

pub async fn versions(call: &Call, id: &str) -> Answer {
    let id = existing("App", id)?;
    call.require(Action::ViewApps, &id)?;
    let with_tepui = Embed::default().with(&call.query).tepui;
    let read = call.read(move |services, now| {
        let history = with_tepui.then(|| services.app_history(now, &id)).flatten();
        (services.app_versions(&id).map(|all| (all, history))).ok_or(id)
    });
    let (versions, history) = read.await?.map_err(|id| Error::unknown("App", id))?;
    let versions = versions.into_iter().map(Timestamp::from);
    Ok(json(write::object(|json| {
        json.values("versions", versions);
        if let Some(history) = history {
            let history = History {
                never_served: history.never_ready.iter().map(Version::to_string).collect(),
                rollback_to: history.rollback_to.map(|version| version.to_string()),
            };
            json.object("tepui", |json| history.write(json));
        }
    })))
}

pub async fn version(call: &Call, id: &str, version: &str) -> Answer {
    let id = existing("App", id)?;
    call.require(Action::ViewApps, &id)?;
    let version = Version::parse(version).ok_or_else(|| Error::no_version("App", &id, version))?;
    let definition = call
        .read(move |services, _| services.app_at(&id, version))
        .await??;
    let with_tepui = Embed::default().with(&call.query).tepui;
    Ok(json(write::object(|json| {
        write::app::definition(json, &definition);
        // Tepui's other settings are in labels, but this one has none.
        let conventions = definition.app.conventions.filter(|_| with_tepui);
        json.put_some("conventions", conventions.map(Conventions::name));
    })))
}
