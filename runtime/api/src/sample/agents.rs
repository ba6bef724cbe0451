use super::random::Random;
use super::{NOW, ago};
use crate::model::{Agent, AgentState, Amounts, Cluster, Volume};
use crate::time::{DAY, HOUR, MINUTE};
use std::sync::Arc;

/// The sample machine types: CPUs, GiB of memory, GiB of disk, and GPUs.
const MACHINES: &[(f64, f64, f64, f64)] = &[
    (16.0, 64.0, 500.0, 0.0),
    (16.0, 64.0, 500.0, 0.0),
    (32.0, 128.0, 1000.0, 0.0),
    (64.0, 256.0, 4000.0, 0.0),
    (32.0, 256.0, 2000.0, 4.0),
];

/// Adds agents without tasks. In an unhealthy sample, a few are unreachable or disabled.
pub fn add(cluster: &mut Cluster, random: &mut Random, count: usize, has_trouble: bool) {
    let racks: Vec<Arc<str>> = (0..count / 40 + 4)
        .map(|rack| format!("r{rack}").into())
        .collect();
    let zones = ["a", "b", "c"].map(Arc::<str>::from);
    let rack_key = Arc::<str>::from("rack");
    let model_key = Arc::<str>::from("gpu");
    let version = Arc::<str>::from("1.11.0");
    let region = Arc::<str>::from("eu-1");
    let others = Arc::<str>::from("ports:[31000-32000]");
    for number in 1..=count {
        let (cpus, mem, disk, gpus) = *random.one_of(MACHINES);
        let total = Amounts::new(cpus, mem * 1024.0, disk * 1024.0, gpus);
        let rack = &racks[number * racks.len() / (count + 1)];
        let mut attributes = vec![(rack_key.clone(), rack.clone())];
        if gpus > 0.0 {
            attributes.push((model_key.clone(), Arc::from("A100")));
        }
        let state = if has_trouble {
            state(number, count)
        } else {
            AgentState::InUse
        };
        let since = match state {
            AgentState::InUse => ago(8 * DAY + random.below(HOUR)),
            AgentState::Drained | AgentState::Down => ago(3 * HOUR),
            _ => ago(4 * MINUTE + random.below(MINUTE)),
        };
        let high = number / 250;
        let low = number % 250;
        cluster.put_agent(Agent {
            id: format!("d3f1-S{number}").into(),
            hostname: format!("agent-{number:04}").into(),
            address: format!("10.0.{high}.{low}:5051").into(),
            host_id: None,
            version: version.clone(),
            region: region.clone(),
            zone: zones[number % 3].clone(),
            attributes: attributes.into(),
            state,
            since,
            registered_at: ago(8 * DAY),
            reregistered_at: None,
            total,
            free: total,
            reserved: Arc::default(),
            others: others.clone(),
            executors: Arc::default(),
            volumes: volumes(number),
            pings_missed: if state == AgentState::Unreachable {
                5
            } else {
                0
            },
            drain_ends_at: (state == AgentState::Draining)
                .then_some(crate::time::Moment(NOW.0 + 26 * MINUTE)),
        });
    }
}

fn state(number: usize, count: usize) -> AgentState {
    // Three agents in the same rack are unreachable, as if their switch had failed.
    match (number, number * 1000 / count) {
        (12..=14, _) => AgentState::Unreachable,
        (7, _) => AgentState::Draining,
        (20, _) => AgentState::Down,
        (21, _) => AgentState::Deactivated,
        (_, 700) if count > 1000 => AgentState::Drained,
        (_, 431) if count > 1000 => AgentState::Draining,
        _ => AgentState::InUse,
    }
}

fn volumes(number: usize) -> Arc<[Volume]> {
    if number % 8 != 1 {
        return Arc::default();
    }
    let volume = Volume {
        id: format!("db-{number}").into(),
        role: "db".into(),
        path: "data".into(),
        size: 102_400,
    };
    [volume].into()
}
