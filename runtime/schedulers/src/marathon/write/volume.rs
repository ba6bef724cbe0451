//! Reports named volumes, pending deletions, and volumes whose app has no definition.

use tepui_api::schedulers::named::{MountingApp, NamedDetails, OtherTask};
use tepui_api::schedulers::storage::{self, Mounted, Volume};
use tepui_apps::{
    Deletion, GroupVolume, NamedVolumeView, PathId, Services, StrayView, UNSIZED_MIB,
};
use tepui_core::ids::TaskId;

/// The key `appId` for the owner of a volume. It is empty for a named volume.
pub fn app_id(owner: &PathId) -> String {
    if owner.is_named_volume() {
        String::new()
    } else {
        owner.to_string()
    }
}

/// The full name, if the owner is a named volume.
pub fn name(owner: &PathId) -> Option<String> {
    owner.is_named_volume().then(|| owner.shown())
}

/// The details of a named volume's current copy, without `why`. Runs in the scheduler's loop.
pub fn details(services: &Services, view: &NamedVolumeView) -> NamedDetails {
    let name = view.id.shown();
    let mut apps = Vec::new();
    for app in view.apps.iter().filter_map(|id| services.stored_app(id)) {
        let own = app.mounts().iter().filter(|mount| mount.volume == name);
        apps.extend(own.map(|mount| MountingApp {
            id: app.id.to_string(),
            path: mount.container_path.clone(),
            read_only: mount.read_only,
            concurrent: mount.is_concurrent,
        }));
    }
    let others = view.other_users.as_ref();
    let other_tasks = others.iter().flat_map(|users| &users.tasks);
    let other_tasks = other_tasks.map(|user| OtherTask {
        framework_id: user.framework_id.to_string(),
        task_id: user.task_id.to_string(),
        read_only: user.read_only,
    });
    let definition = view.definition.as_ref();
    NamedDetails {
        size_mib: definition.and_then(|one| GroupVolume::of(&one.app).size_mib),
        current: true,
        why: None,
        apps,
        tasks: view.tasks.iter().map(TaskId::to_string).collect(),
        other_tasks: other_tasks.collect(),
        other_count: others.map_or(0, |users| users.count),
        other_known: view.key.is_none() || others.is_some_and(|users| users.is_complete),
    }
}

pub fn stray(view: &StrayView) -> Volume {
    let paths = view.volumes.iter().map(|volume| Mounted {
        container_path: volume.container_path.clone(),
        size_mib: volume.size.to_f64() as u32,
        persistence_id: volume.persistence_id.clone(),
        used_mib: None,
        missing: None,
    });
    let reserved = view.volumes.first().map(|one| one.size.to_f64() as u64);
    Volume {
        id: view.key.to_string(),
        app_id: app_id(view.owner.id()),
        number: None,
        state: view.condition().name().into(),
        agent_id: view.agent.id.to_string(),
        host: Some(view.agent.hostname.clone()),
        agent_port: Some(view.agent.port),
        role: view.role.as_str().into(),
        task_id: None,
        kept_since: Some(view.since.into()),
        kept_until: None,
        paths: paths.collect(),
        name: name(view.owner.id()),
        named: view.owner.volume().is_some().then(|| NamedDetails {
            size_mib: reserved.filter(|size| *size > UNSIZED_MIB),
            ..NamedDetails::default()
        }),
    }
}

pub fn deletion(deletion: &Deletion) -> storage::Deletion {
    storage::Deletion {
        id: deletion.key.to_string(),
        app_id: app_id(deletion.owner.id()),
        volume: name(deletion.owner.id()),
        agent_id: deletion.agent_id.to_string(),
        host: deletion.host.clone(),
        cause: deletion.cause.name().into(),
        ordered_at: deletion.at.into(),
    }
}
