//! `/v2/apps`.

use super::call::{Answer, Call, aside, existing, json, set_header, valid};
use super::pending::PendingChange;
use super::snapshot::{self, Filter, OneApp, Wanted};
use crate::marathon::error::Error;
use crate::marathon::request::Embed;
use crate::marathon::write::silent::SilentAgents;
use crate::marathon::write::{self, Timestamp};
use std::slice;
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_apps::{Change, Mode, Version};
use tepui_core::access::Action;
use tepui_formats::marathon::read::{self, Problems};
use tepui_workload::Conventions;

/// Responds with the apps in a group and its subgroups, as a JSON list under `key`.
pub async fn list(call: &Call, group: &str, key: &'static str) -> Answer {
    let query = &call.query;
    let text = |name| query.text(name).unwrap_or_default();
    let embed = Embed::of_lists().with(query);
    let wanted = Wanted {
        group: existing("Group", group)?,
        filter: Filter::new(text("id"), query.text("cmd"), text("label"))?,
        embed,
        status: match embed.tepui {
            true => query.text("status").map(str::to_owned),
            false => None,
        },
        offset: query.number("offset", 0)?,
        limit: query.number("limit", usize::MAX)?,
        silent: SilentAgents::of(query),
    };
    snapshot::page(call, wanted, move |page| {
        let body = write::object(|json| {
            json.objects(key, &page.apps, |json, view| page.context.app(json, view));
            if embed.tepui {
                json.object("tepui", |json| page.report.write(json));
            }
        });
        let mut response = json(body);
        set_header(&mut response, "x-total-count", &page.total.to_string());
        response
    })
    .await
}

pub async fn show(call: &Call, id: &str) -> Answer {
    let id = existing("App", id)?;
    let embed = Embed::of_one().with(&call.query);
    call.require(Action::ViewApps, &id)?;
    let caller = call.caller.clone();
    let unchecked = Arc::clone(&call.api.unchecked);
    let read = call.read(move |services, now| {
        let mut app = OneApp::read(services, now, &id, embed, &unchecked)?;
        let apps = slice::from_ref(&app.view);
        app.context.add_routes(services, apps, &caller);
        Ok::<_, Error>(app)
    });
    let mut app = read.await??;
    let measured = call.api.volumes.latest();
    let silent = SilentAgents::of(&call.query);
    aside(app.size(), move || {
        app.observe(&measured, &silent);
        json(write::object(|json| {
            json.object("app", |json| app.context.app(json, &app.view));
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
    let body = |json: &mut write::Object<'_>, changed: &tepui_apps::Changed| {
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
    let change = if only_scales {
        PendingChange::Instances { app, mode }
    } else {
        let apps = vec![app];
        PendingChange::Updates { apps, mode }
    };
    let changed = call.change(change).await?;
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
            json.object("tepui", |json| {
                let never_served = history.never_ready.iter().copied();
                json.values("neverServed", never_served.map(Timestamp::from));
                json.put("rollbackTo", history.rollback_to.map(Timestamp::from));
            });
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
