//! Converts masters and maintenance to the web UI's model.

use super::host_alone;
use crate::http::api::mirror::facts::{Settings, positions};
use crate::http::api::{now, releases};
use crate::http::masters::Masters;
use std::collections::HashMap;
use std::sync::Arc;
use tepui_api::model::{self, Cluster};
use tepui_api::time::Moment;
use tepui_core::model::{InverseOfferAnswer, MachineId, Unavailability};
use tepui_core_master::MasterNode;

/// Converts the leader's view of all masters to the web UI's model. `positions` has the log
/// position of each master.
pub fn masters(masters: &Masters, positions: &[u64]) -> Vec<model::Master> {
    let masters = masters
        .masters
        .iter()
        .zip(positions)
        .map(|(master, position)| model::Master {
            id: Arc::from(master.id.to_string()),
            hostname: Arc::from(master.address.rsplit_once(':').map_or("", |(host, _)| host)),
            address: Arc::from(master.address.as_str()),
            leads: master.leads,
            votes: true,
            answers: master.answers,
            position: *position,
            ..model::Master::default()
        });
    masters.collect()
}

/// Converts the maintenance schedule to the web UI's model, including the frameworks' answers to
/// the requests to leave the machines.
pub fn maintenance(settings: &Settings, cluster: &Cluster) -> Vec<model::Window> {
    let status = &settings.maintenance;
    let agents = cluster.agents().values();
    // A gone agent must not hide the agent that has taken over its address.
    let agents = agents.filter(|agent| agent.state != model::AgentState::Gone);
    let agents = agents.flat_map(|agent| {
        let address = agent.address.rsplit_once(':').map_or("", |(host, _)| host);
        [
            (host_alone(&agent.hostname), &agent.id),
            (address, &agent.id),
        ]
    });
    let agents: HashMap<&str, &Arc<str>> = match settings.operator.schedule.is_empty() {
        true => HashMap::new(),
        false => agents.collect(),
    };
    let machine = |id: &MachineId| {
        let answers = status.draining.iter().find(|(other, _)| other == id);
        let answers = answers.map_or(&[][..], |(_, answers)| answers);
        let count = |wanted: InverseOfferAnswer| {
            let same = answers.iter().filter(|given| given.answer == wanted);
            u32::try_from(same.count()).unwrap_or(u32::MAX)
        };
        let names = [id.hostname.as_str(), id.ip.as_str()].into_iter();
        let mut names = names.filter(|name| !name.is_empty());
        model::Machine {
            hostname: Arc::from(id.hostname.as_str()),
            ip: Arc::from(id.ip.as_str()),
            agent_id: names.find_map(|name| agents.get(name).map(|id| Arc::clone(id))),
            is_down: status.down.contains(id),
            accepted: count(InverseOfferAnswer::Accepted),
            declined: count(InverseOfferAnswer::Declined),
        }
    };
    let at = |nanos: i64| Moment(u64::try_from(nanos / 1_000_000).unwrap_or(0));
    let mut windows: Vec<model::Window> = settings
        .operator
        .schedule
        .iter()
        .map(|window| {
            let Unavailability {
                start_nanos,
                duration_nanos,
            } = window.unavailability;
            model::Window {
                from: at(start_nanos),
                until: duration_nanos.map(|length| at(start_nanos.saturating_add(length))),
                machines: window.machines.iter().map(machine).collect(),
            }
        })
        .collect();
    windows.sort_by_key(|window| window.from);
    windows
}

/// What is known about the cluster while no master leads.
pub fn without_leader(node: &MasterNode) -> Cluster {
    let known = Masters::of(node);
    let me = node.log().me().0.to_string();
    let own = known
        .masters
        .iter()
        .find(|master| master.id.to_string() == me);
    let mut cluster = Cluster::default();
    cluster.about = model::About {
        version: Arc::from(env!("CARGO_PKG_VERSION")),
        here: Arc::from(me.as_str()),
        address: Arc::from(own.map_or("", |own| own.address.as_str())),
        quorum: u32::try_from(known.quorum).unwrap_or(u32::MAX),
        ..model::About::default()
    };
    cluster.releases = [(cluster.about.address.clone(), releases::own())].into();
    cluster.as_of = now();
    cluster.masters = masters(&known, &positions(node, &known));
    // Show only this master as responding, because only a leader checks whether the other masters
    // respond.
    for master in &mut cluster.masters {
        master.answers = *master.id == *me;
        master.leads = false;
    }
    cluster
}
