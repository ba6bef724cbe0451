//! The parts of the mirror that rarely change.

use super::copy;
use super::facts::Settings;
use super::roles::roles;
use std::sync::Arc;
use tepui_core::ids::FrameworkId;
use tepui_page::model::{self, Cluster, FrameworkState};

/// The parts that rarely change, in the web UI's model.
pub struct SlowState {
    pub masters: Vec<model::Master>,
    pub maintenance: Vec<model::Window>,
    pub roles: Vec<model::Role>,
    /// Ended frameworks that the leader no longer keeps.
    pub forgotten: Vec<Arc<str>>,
    pub schedulers: Vec<String>,
}

impl SlowState {
    pub fn of(settings: &Settings, cluster: &Cluster) -> SlowState {
        let ended = cluster
            .frameworks()
            .values()
            .filter(|framework| framework.state == FrameworkState::Ended);
        let is_kept = |id: &str| FrameworkId::new(id).is_ok_and(|id| settings.ended.contains(&id));
        let forgotten = ended.filter(|framework| !is_kept(&framework.id));
        SlowState {
            masters: copy::masters(&settings.masters, &settings.positions),
            maintenance: copy::maintenance(settings, cluster),
            roles: roles(cluster, &settings.operator),
            forgotten: forgotten.map(|framework| framework.id.clone()).collect(),
            schedulers: settings.schedulers.values().cloned().collect(),
        }
    }
}
