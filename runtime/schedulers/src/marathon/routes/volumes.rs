//! `/v2/volumes`: named volumes, and the persistent volumes of apps, including detached ones that
//! the scheduler retains. Marathon has no such path.

use super::call::{Answer, Call, aside, existing, json};
use super::named::Meant;
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::volumes::{Measurements, Status};
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::named::NamedDetails;
use tepui_api::schedulers::storage::{Listed, Mounted, Volume};
use tepui_apps::{
    Change, GroupVolume, NamedVolumeView, PathId, Reclaim, Reply, Request, Retention, Services,
    VolumeChange, VolumeView,
};
use tepui_core::access::Action;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::Role;
use tepui_core::time::Now;
use tepui_formats::marathon::read::Problems;
use tepui_process::access::Caller;

/// The id in a path that stands for the named volume in the parameter `name`. No key looks like it.
const BY_NAME: &str = "named";

/// For how many named volumes one response has `why`, which may examine every agent.
const EXPLAINED_MAX: usize = 50;

/// After this many rows, a [`Page`] takes no further owner. A master reads at most 8 MiB at once.
const PAGE_ROWS: usize = 5_000;

/// A named volume that is defined or unused.
struct Current {
    view: NamedVolumeView,
    details: NamedDetails,
}

fn read_named(services: &Services, now: Now, caller: &Caller) -> Vec<Current> {
    let mut all = Vec::new();
    let mut unplaced = 0;
    for view in services.named_volumes() {
        if !sees(caller, &view.id) {
            continue;
        }
        let mut details = write::volume::details(services, &view);
        if view.key.is_none() {
            unplaced += 1;
        }
        if view.key.is_some() || unplaced <= EXPLAINED_MAX {
            details.why = services.why(now, &view.id);
        }
        all.push(Current { view, details });
    }
    all
}

/// Adds the details to each volume's current copy, and a row for each volume without an agent.
fn complete(rows: &mut Vec<Volume>, all: Vec<Current>) {
    let mut by_key = BTreeMap::new();
    for Current { view, details } in all {
        match view.key.clone() {
            Some(key) => drop(by_key.insert(key, Current { view, details })),
            None => rows.push(Volume {
                state: "unplaced".into(),
                name: Some(view.id.shown()),
                named: Some(details),
                ..Volume::default()
            }),
        }
    }
    for row in rows.iter_mut() {
        let Some(Current { view, mut details }) = by_key.remove(&*row.id) else {
            continue;
        };
        if view.definition.is_none() {
            row.state = "unused".into();
            details.size_mib = row.named.as_ref().and_then(|last| last.size_mib);
        }
        row.named = Some(details);
    }
    rows.sort_by_cached_key(|row| {
        let is_current = row.named.as_ref().is_some_and(|own| own.current);
        (row.name.clone(), !is_current)
    });
}

/// A part of a list, with all rows of some apps and named volumes.
pub struct Page {
    after: String,
    /// The last owner on the page. `None` if no further page follows.
    pub last: Option<String>,
}

impl Page {
    /// The page that follows the owner `after`. `owners` has the owner of each row.
    pub fn of<'a>(owners: impl Iterator<Item = &'a str>, after: String) -> Page {
        let mut owners = Vec::from_iter(owners.filter(|owner| **owner > *after));
        owners.sort_unstable();
        let last = owners.get(PAGE_ROWS - 1);
        let last = last.filter(|last| Some(*last) != owners.last());
        Page {
            last: last.map(ToString::to_string),
            after,
        }
    }

    pub fn has(&self, owner: &str) -> bool {
        *owner > *self.after && self.last.as_deref().is_none_or(|last| owner <= last)
    }
}

/// Removes the volumes that are not on the page after the owner `after`.
pub fn cut_to_page(listed: &mut Listed, after: String) {
    let all = listed.volumes.iter().chain(&listed.named_volumes);
    let page = Page::of(all.map(Volume::owner), after);
    listed.volumes.retain(|one| page.has(one.owner()));
    listed.named_volumes.retain(|one| page.has(one.owner()));
    listed.deleting.retain(|one| page.has(&one.app_id));
    (listed.named_deleting).retain(|one| one.volume.as_deref().is_some_and(|name| page.has(name)));
    listed.next = page.last;
}

pub async fn list(call: &Call) -> Answer {
    let listed = listed(call).await?;
    let rows = listed.volumes.len() + listed.named_volumes.len();
    aside(rows * 500, move || json(listed.to_json())).await
}

/// The volumes that the caller may see.
pub async fn listed(call: &Call) -> Result<Listed, Error> {
    let caller = call.caller.clone();
    let all = call.read(move |all, now| {
        let named = read_named(all, now, &caller);
        (all.volumes(), all.strays(), all.pending_deletions(), named)
    });
    let (mut views, mut strays, mut deletions, named) = all.await?;
    views.retain(|view| sees(&call.caller, &view.definition.app.id));
    strays.retain(|view| sees(&call.caller, view.owner.id()));
    deletions.retain(|deletion| sees(&call.caller, deletion.owner.id()));
    let config = call.api.settings.config.clone();
    let measured = call.api.volumes.latest();
    aside(
        (views.len() + strays.len() + named.len()) * 500,
        move || {
            let recorded = views
                .iter()
                .map(|view| volume(view, &config.role, &measured));
            let rows = recorded.chain(strays.iter().map(write::volume::stray));
            let (mut named_volumes, volumes) = rows.partition(|row| row.name.is_some());
            complete(&mut named_volumes, named);
            let pending = deletions.iter().map(|one| write::volume::deletion(one));
            let (named_deleting, deleting) = pending.partition(|one| one.volume.is_some());
            Listed {
                keep_seconds: config.keep_volumes.as_secs(),
                reclaims_early: config.reclaim != Reclaim::Never,
                keeps_replaced: true,
                volumes,
                deleting,
                named_volumes,
                named_deleting,
                ..Listed::default()
            }
        },
    )
    .await
}

fn volume(view: &VolumeView, role: &Role, measured: &Measurements) -> Volume {
    let app = &view.definition.app;
    let agent = view.agent.as_deref();
    let until = match (view.kept, view.retention) {
        (Some((_, until)), Retention::Timed) | (_, Retention::Unverified(Some(until))) => {
            Some(until.into())
        }
        _ => None,
    };
    let mut paths = Vec::new();
    for (index, (container_path, space)) in app.persistent_volumes().into_iter().enumerate() {
        let granted = view.sizes.get(index).map(|size| size.to_f64() as u32);
        let status = measured.status(view, index);
        paths.push(Mounted {
            container_path,
            size_mib: granted.unwrap_or(u32::try_from(space.size_mib).unwrap_or(u32::MAX)),
            persistence_id: format!("{}.{index}", view.key),
            used_mib: status.and_then(Status::used_mib),
            missing: status.and_then(|status| status.missing.clone()),
        });
    }
    Volume {
        id: view.key.to_string(),
        app_id: write::volume::app_id(&app.id),
        number: view.number.filter(|_| app.naming.has_identity),
        state: view.condition().name().into(),
        agent_id: view.agent_id.to_string(),
        host: agent.map(|agent| agent.hostname.clone()),
        agent_port: agent.map(|agent| agent.port),
        role: app.role.as_ref().unwrap_or(role).as_str().into(),
        task_id: view.task_id.as_ref().map(TaskId::to_string),
        kept_since: view.kept.map(|(since, _)| since.into()),
        kept_until: until,
        paths,
        name: write::volume::name(&app.id),
        named: app.id.is_named_volume().then(|| NamedDetails {
            size_mib: GroupVolume::of(app).size_mib,
            ..NamedDetails::default()
        }),
    }
}

pub async fn create(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    let names = call.body(|body| {
        let problems = Problems::default();
        let text = |key| problems.root(body).at(key).required().string();
        problems.or(["appId", "agentId"].map(|key| text(key).unwrap_or_default()))
    });
    let [app, agent] = names.await?;
    let id = existing("App", &app)?;
    call.require(Action::ManageData, &id)?;
    let agent =
        AgentId::new(&agent).map_err(|why| Error::invalid_at("/agentId", why.to_string()))?;
    let Reply::Spare(key) = call.ask(Request::Spare(id, agent)).await? else {
        unreachable!("the answer to Request::Spare is Reply::Spare");
    };
    let body = json(write::object(|json| json.put("id", &*key)));
    Ok((StatusCode::CREATED, body).into_response())
}

/// Replaces a named volume's name in a list of keys. One request concerns one app or volume.
async fn keys(call: &Call, given: Vec<String>, meant: Meant) -> Result<BTreeSet<Arc<str>>, Error> {
    match &given[..] {
        [name] if name.starts_with('/') => Ok([call.key_of(name, meant).await?].into()),
        _ => Ok(given.into_iter().map(Arc::from).collect()),
    }
}

pub async fn attach(call: &Call) -> Answer {
    let lists = call.body(|body| {
        let problems = Problems::default();
        let root = problems.root(body);
        let lists = [root.at("volumes").required(), root.at("replace")];
        problems.or(lists.map(|list| list.strings()))
    });
    let [volumes, replace] = lists.await?;
    let volumes = keys(call, volumes, Meant::Unattached).await?;
    let replace = keys(call, replace, Meant::Current).await?;
    let mut all = volumes.iter().chain(&replace);
    if let Some(key) = all.find(|key| PathId::of_volume(key).is_none()) {
        return Err(Error::unknown("Volume", tepui_http::excerpt(key)));
    }
    call.deploy(Change::Attach { volumes, replace }).await
}

/// The key that the id in a path stands for, if the caller may manage its data.
async fn key_in_path(call: &Call, id: &str) -> Result<Arc<str>, Error> {
    if id == BY_NAME {
        let name = call.query.text("name").unwrap_or_default();
        let key = call.key_of(name, Meant::Current).await?;
        call.caller.specify(&format!("volume {key} of {name}"));
        return Ok(key);
    }
    call.require_volume(id)?;
    Ok(id.into())
}

fn owner_of(key: &str) -> PathId {
    PathId::of_volume(key).expect("the permission on its owner was checked")
}

pub async fn wipe(call: &Call, id: &str) -> Answer {
    call.refuse_dry_run()?;
    let key = key_in_path(call, id).await?;
    let change = VolumeChange::Delete {
        owner: owner_of(&key),
        volumes: [key].into(),
    };
    call.change_volumes(change).await?;
    Ok(json(b"{}".to_vec()))
}

pub async fn set_aside(call: &Call, id: &str) -> Answer {
    call.refuse_dry_run()?;
    let volume = key_in_path(call, id).await?;
    let owner = owner_of(&volume);
    (call.change_volumes(VolumeChange::SetAside { owner, volume })).await?;
    Ok(json(b"{}".to_vec()))
}

#[test]
fn pages_have_each_row_once_and_split_no_owner() {
    let owners = Vec::from_iter((0..3 * PAGE_ROWS).map(|row| format!("/app-{}", row / 7)));
    let mut sizes = Vec::new();
    let mut after = Some(String::new());
    while let Some(start) = after {
        let page = Page::of(owners.iter().map(String::as_str), start);
        sizes.push(owners.iter().filter(|owner| page.has(owner)).count());
        after = page.last;
    }
    assert_eq!(sizes.iter().sum::<usize>(), owners.len());
    assert_eq!(sizes.len(), 3);
    assert!(sizes.iter().all(|size| *size < PAGE_ROWS + 7), "{sizes:?}");
}
