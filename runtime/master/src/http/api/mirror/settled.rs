//! Converts the parts of the leader's state that rarely change, such as masters, maintenance
//! windows and roles, to the web UI's model.

use super::copy;
use super::facts::Settings;
use super::roles::roles;
use std::sync::Arc;
use tepui_api::model::{self, Cluster, FrameworkState};
use tepui_core::ids::FrameworkId;

/// The parts of the cluster's state that rarely change, converted to the web UI's model.
pub struct SlowState {
    pub masters: Vec<model::Master>,
    pub maintenance: Vec<model::Window>,
    pub roles: Vec<model::Role>,
    /// The ids of completed frameworks that the web UI still lists, but of which the leader no
    /// longer has a record.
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
