//! Compares the resources that tasks use on drained agents with the free resources on other agents.

use crate::model::{Agent, AgentState, Amounts, Cluster};
use crate::text::{mib, of_cpus, unbroken};
use std::collections::{BTreeSet, HashMap};

/// Compares `used`, the resources of the tasks on `drained`, with the free capacity of other
/// agents.
pub(super) fn elsewhere(drained: &[&Agent], used: Amounts, cluster: &Cluster) -> Vec<String> {
    let room = room(drained, cluster);
    vec![format!(
        "They use {} and {}. Free on other agents: {} and {}.",
        of_cpus(used.cpus),
        unbroken(&mib(used.mem)),
        of_cpus(room.cpus),
        unbroken(&mib(room.mem))
    )]
}

/// Sums the free and offered resources of the active agents that are not in `drained`. Resources
/// reserved for unrelated roles are excluded.
fn room(drained: &[&Agent], cluster: &Cluster) -> Amounts {
    let drained: BTreeSet<&str> = drained.iter().map(|agent| &*agent.id).collect();
    let mut roles = BTreeSet::new();
    let mut in_use: HashMap<(&str, &str), Amounts> = HashMap::new();
    for task in cluster.tasks().iter().filter(|task| task.occupies) {
        if drained.contains(&*task.agent_id) {
            roles.insert(&*task.role);
        }
        *in_use.entry((&task.agent_id, &task.role)).or_default() += task.resources;
    }
    let mut room = Amounts::ZERO;
    for agent in cluster.agents().values() {
        if agent.state != AgentState::InUse || drained.contains(&*agent.id) {
            continue;
        }
        let mut free = agent.free;
        free += cluster.offered_on(&agent.id);
        for (role, reserved) in agent.reserved.iter() {
            if !roles.contains(&**role) {
                let used = in_use.get(&(&*agent.id, &**role));
                free = free.without(&reserved.without(used.unwrap_or(&Amounts::ZERO)));
            }
        }
        room += free;
    }
    room
}
