//! Reads what the leader shows of the group with named volumes.

use crate::operator::model::{
    AppSpec, CopyRow, CopyState, MountSpec, Owner, SITE, SiteFile, SiteTask, SiteView, Storage,
    Usage, VolumeSpec,
};
use crate::site::generator::apps::CRASHES;
use tepui_apps::{
    App, GroupVolume, NamedVolumeView, PathId, Retention, Services, VolumeProcedure, VolumeState,
    VolumeView,
};
use tepui_core::time::Now;
use tepui_workload::Mount;

/// The start of the ids of the operations that the driver tracks.
const TRACKED: &str = "op-";

pub(crate) fn site_id() -> PathId {
    PathId::parse(SITE).expect("it is a valid id")
}

pub(crate) fn id_of(owner: &Owner) -> PathId {
    let id = match owner {
        Owner::Volume(name) => site_id().named_volume(name),
        Owner::App(name) => site_id().join(name),
    };
    id.expect("the operator's names are valid")
}

/// Whether an absolute id or name is that of a member of the group.
pub(crate) fn is_in_group(full_name: &str) -> bool {
    let rest = full_name.strip_prefix(SITE);
    rest.is_some_and(|rest| rest.starts_with('/'))
}

/// Whether the volume with this key belongs to a member of the group.
pub(crate) fn has_group_key(key: &str) -> bool {
    let rest = key.strip_prefix(&SITE[1..]);
    rest.is_some_and(|rest| rest.starts_with(['_', '/']))
}

/// The last part of a member's id or full name. An app outside the group keeps its whole id, so
/// that it is never taken for a member.
pub(crate) fn short_name(full_name: &str) -> String {
    if full_name.starts_with('/') && !is_in_group(full_name) {
        return full_name.to_owned();
    }
    full_name.rsplit('/').next().unwrap_or_default().to_owned()
}

/// Whether the operation is about the group's volumes.
pub(crate) fn is_tracked(view: &VolumeProcedure) -> bool {
    view.view.procedure.id.as_str().starts_with(TRACKED)
}

/// The operations about the group's volumes.
pub(crate) fn operations_of(leader: &Services, now: Now) -> Vec<VolumeProcedure> {
    let mut all = leader.procedures(now);
    all.retain(is_tracked);
    all
}

pub(crate) fn owner_of(id: &PathId) -> Owner {
    match id.is_named_volume() {
        true => Owner::Volume(short_name(id.as_str())),
        false => Owner::App(short_name(id.as_str())),
    }
}

pub(crate) fn owner_of_key(key: &str) -> Owner {
    owner_of(&PathId::of_volume(key).expect("the scheduler has made the key"))
}

/// The key of the reservation that has the volume with this persistence id.
pub(crate) fn key_of(persistence_id: &str) -> &str {
    let parts = persistence_id.rsplit_once('.');
    parts.map_or(persistence_id, |(key, _)| key)
}

pub(crate) fn spec_of(app: &App) -> AppSpec {
    let mount = |mount: &Mount| MountSpec {
        volume: short_name(&mount.volume),
        path: mount.container_path.clone(),
        usage: match (mount.read_only, mount.is_concurrent) {
            (true, _) => Usage::Reads,
            (false, true) => Usage::Shares,
            (false, false) => Usage::WritesAlone,
        },
    };
    let storage = if !app.mounts().is_empty() {
        Storage::Mounts(app.mounts().iter().map(mount).collect())
    } else if app.is_resident() {
        Storage::Own
    } else {
        Storage::None
    };
    AppSpec {
        build: app.env["BUILD"].parse().expect("the operator has set it"),
        is_broken: app.cmd.as_deref() == Some(CRASHES),
        instances: if app.is_step() { 0 } else { app.instances },
        is_routed: !app.routing.published.is_empty(),
        only_on: app.constraints.first().and_then(|one| one.value.clone()),
        storage,
    }
}

pub(crate) fn file_of(leader: &Services) -> SiteFile {
    let mut file = SiteFile::default();
    for view in leader.apps(&site_id()) {
        let app = &view.definition.app;
        file.apps.insert(short_name(app.id.as_str()), spec_of(app));
    }
    for view in leader.named_volumes() {
        if let Some(definition) = view.definition {
            let volume = GroupVolume::of(&definition.app);
            let app = volume.backup.as_ref().and_then(|one| one.app.as_ref());
            let spec = VolumeSpec {
                size_mib: volume.size_mib,
                has_backups: volume.backup.is_some(),
                backup_app: app.map(|id| short_name(id.as_str())),
            };
            file.volumes.insert(volume.name, spec);
        }
    }
    file
}

fn copy_row(view: &VolumeView) -> CopyRow {
    let app = &view.definition.app;
    let confirmed = (view.sizes.first()).map(|size| size.milli().unsigned_abs() / 1000);
    let defined = || app.persistent_volumes().first().map(|one| one.1.size_mib);
    CopyRow {
        key: view.key.to_string(),
        owner: owner_of(&app.id),
        state: match view.state {
            _ if view.retention == Retention::Disputed => CopyState::Disputed,
            VolumeState::Attached => CopyState::Current,
            VolumeState::Kept => CopyState::Unused,
            VolumeState::Replaced => CopyState::Replaced,
            VolumeState::Spare => CopyState::Spare,
        },
        agent_id: view.agent_id.to_string(),
        host: view.agent.as_ref().map(|agent| agent.hostname.clone()),
        size_mib: confirmed.or_else(defined).unwrap_or(0),
        is_confirmed: confirmed.is_some(),
    }
}

pub(crate) fn site_view(leader: &Services, limit_mib: Option<u64>) -> SiteView {
    let mut volumes = leader.volumes();
    volumes.retain(|view| is_in_group(view.definition.app.id.as_str()));
    let mut site = SiteView {
        file: file_of(leader),
        copies: volumes.iter().map(copy_row).collect(),
        limit_mib,
        ..SiteView::default()
    };
    // Only one of the unused copies of a named volume returns with its definition.
    let named = leader.named_volumes();
    for copy in &mut site.copies {
        let is_chosen = |view: &NamedVolumeView| view.key.as_deref() == Some(&*copy.key);
        if copy.state == CopyState::Unused
            && matches!(copy.owner, Owner::Volume(_))
            && named.iter().any(|view| owner_of(&view.id) == copy.owner)
            && !named.iter().any(is_chosen)
        {
            copy.state = CopyState::Replaced;
        }
    }
    for view in leader
        .strays()
        .iter()
        .filter(|one| is_in_group(one.owner.id().as_str()))
    {
        site.copies.push(CopyRow {
            key: view.key.to_string(),
            owner: owner_of(view.owner.id()),
            state: match view.is_disputed {
                true => CopyState::Disputed,
                false => CopyState::Replaced,
            },
            agent_id: view.agent.id.to_string(),
            host: Some(view.agent.hostname.clone()),
            size_mib: 0,
            is_confirmed: false,
        });
    }
    for view in leader.apps(&site_id()) {
        let app = short_name(view.definition.app.id.as_str());
        for task in view.tasks.values() {
            site.tasks.push(SiteTask {
                id: task.id.to_string(),
                app: app.clone(),
                host: task.agent.hostname.clone(),
                is_serving: task.is_ready(),
            });
        }
    }
    for view in leader.deployments() {
        for app in view
            .deployment
            .apps
            .iter()
            .filter(|one| is_in_group(one.id.as_str()))
        {
            let id = view.deployment.id.to_string();
            site.deployments.insert(short_name(app.id.as_str()), id);
        }
    }
    for view in leader.backups() {
        if view.deletion.is_none() && is_in_group(view.backup.owner.id().as_str()) {
            let id = view.backup.label.id.to_string();
            site.backups.push((id, owner_of(view.backup.owner.id())));
        }
    }
    site
}
