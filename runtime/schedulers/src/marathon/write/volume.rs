//! Reports pending deletions, and volumes whose app has no definition.

use tepui_api::schedulers::storage::{self, Mounted, Volume};
use tepui_services::{Deletion, StrayView};

pub fn stray(view: &StrayView) -> Volume {
    let paths = view.volumes.iter().map(|volume| Mounted {
        container_path: volume.container_path.clone(),
        size_mib: volume.size.to_f64() as u32,
        persistence_id: volume.persistence_id.clone(),
        used_mib: None,
        missing: None,
    });
    Volume {
        id: view.key.to_string(),
        app_id: view.app.to_string(),
        number: None,
        state: if view.is_disputed { "unknown" } else { "kept" }.into(),
        agent_id: view.agent.id.to_string(),
        host: Some(view.agent.hostname.clone()),
        agent_port: Some(view.agent.port),
        role: view.role.as_str().into(),
        task_id: None,
        kept_since: Some(view.since.into()),
        kept_until: None,
        paths: paths.collect(),
    }
}

pub fn deletion(deletion: &Deletion) -> storage::Deletion {
    storage::Deletion {
        id: deletion.key.to_string(),
        app_id: deletion.app.to_string(),
        agent_id: deletion.agent_id.to_string(),
        host: deletion.host.clone(),
        cause: deletion.cause.name().into(),
        ordered_at: deletion.at.into(),
    }
}
