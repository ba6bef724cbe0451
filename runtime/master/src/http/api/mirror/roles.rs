//! Sums up the resources of each role, including its child roles.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use tepui_api::model::{self, AgentState, Amounts, Cluster, FrameworkState, Limit};
use tepui_core::model::OperatorState;
use tepui_core::model::Quota;
use tepui_core::resources::Role;

/// The amounts of one role, without its child roles.
#[derive(Default)]
struct Sums {
    frameworks: BTreeSet<Arc<str>>,
    allocated: Amounts,
    offered: Amounts,
    reserved: Amounts,
}

/// All roles that have a framework, a reservation, a weight, a quota or a mark, and their parents.
pub fn roles(cluster: &Cluster, operator: &OperatorState) -> Vec<model::Role> {
    let own = sums(cluster);
    let configured = operator
        .weights
        .keys()
        .chain(operator.quotas.keys())
        .chain(&operator.preemptible)
        .map(Role::as_str);
    let mut names: BTreeSet<&str> = BTreeSet::new();
    for name in own.keys().map(|name| &**name).chain(configured) {
        let ends = name.match_indices('/').map(|(at, _)| at);
        names.extend(ends.chain([name.len()]).map(|end| &name[..end]));
    }
    let roles = names.into_iter().map(|name| {
        let mut role = model::Role {
            name: Arc::from(name),
            weight: 1.0,
            ..model::Role::default()
        };
        if let Ok(known) = Role::new(name) {
            role.preemptible = operator.is_preemptible(&known);
            let weight = operator.weights.get(&known);
            role.weight = weight.map_or(1.0, |weight| weight.to_f64());
            if let Some(quota) = operator.quotas.get(&known) {
                (role.guarantee, role.limit) = amounts(quota);
            }
        }
        // Unrelated roles may sort between a role and its children: `a`, `a-b`, `a/c`.
        let alike = own
            .range::<str, _>((Bound::Included(name), Bound::Unbounded))
            .take_while(|(other, _)| other.starts_with(name));
        for (other, sums) in alike {
            let below = &other[name.len()..];
            if below.is_empty() {
                role.frameworks = sums.frameworks.iter().cloned().collect();
            } else if !below.starts_with('/') {
                continue;
            }
            role.allocated += sums.allocated;
            role.offered += sums.offered;
            role.reserved += sums.reserved;
        }
        // Reserved resources count as consumed, whether they are in use or not.
        role.consumed = role.allocated.without(&role.reserved);
        role.consumed += role.reserved;
        role
    });
    roles.collect()
}

fn sums(cluster: &Cluster) -> BTreeMap<Arc<str>, Sums> {
    let mut sums: BTreeMap<Arc<str>, Sums> = BTreeMap::new();
    for framework in cluster.frameworks().values() {
        if framework.state == FrameworkState::Ended {
            continue;
        }
        for role in framework.roles.iter() {
            let sum = sums.entry(Arc::clone(role)).or_default();
            sum.frameworks.insert(Arc::clone(&framework.id));
        }
    }
    for task in cluster.tasks().iter().filter(|task| task.occupies) {
        sums.entry(Arc::clone(&task.role)).or_default().allocated += task.resources;
    }
    for offer in cluster.offers().values() {
        sums.entry(Arc::clone(&offer.role)).or_default().offered += offer.resources;
    }
    for agent in cluster.agents().values() {
        if agent.state == AgentState::Gone {
            continue;
        }
        for (role, amounts) in agent.reserved.iter() {
            sums.entry(Arc::clone(role)).or_default().reserved += *amounts;
        }
    }
    sums
}

fn amounts(quota: &Quota) -> (Amounts, Limit) {
    let sure = |name: &str| quota.guarantees.milli(name);
    let most = |name: &str| Some(quota.limits.milli(name)? as f64 / 1e3);
    let guarantee = Amounts {
        cpus: sure("cpus"),
        gpus: sure("gpus"),
        mem: sure("mem"),
        disk: sure("disk"),
    };
    let limit = Limit {
        cpus: most("cpus"),
        gpus: most("gpus"),
        mem: most("mem"),
        disk: most("disk"),
    };
    (guarantee, limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_api::sample;
    use tepui_core::resources::Scalar;

    #[test]
    fn parents_include_their_children() {
        let cluster = sample::cluster(sample::Size::Small);
        let mut operator = OperatorState::default();
        let role = Role::new("only/a/weight").unwrap();
        operator.weights.insert(role, Scalar::from_units(3));
        let roles = roles(&cluster, &operator);
        let find = |name: &str| roles.iter().find(|role| &*role.name == name).unwrap();
        assert_eq!(find("only/a/weight").weight, 3.0);
        assert_eq!(find("only").weight, 1.0);
        let sum = |is: fn(&&model::Role) -> bool| {
            let mut sum = Amounts::ZERO;
            roles
                .iter()
                .filter(is)
                .for_each(|role| sum += role.allocated);
            sum
        };
        // The top-level roles together account for all used resources exactly once.
        assert_eq!(
            sum(|role| !role.name.contains('/')),
            cluster.tasks().tally().used
        );
    }
}
