//! Reports the frameworks and resources of each role, for web pages and tools.

use super::cluster::Cluster;
use std::collections::BTreeMap;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::{Quantities, Resource, Resources, Role};
use tepui_process::http::amounts::counted;

/// The frameworks and resources of one role.
#[derive(Clone, Debug, Default)]
pub struct RoleSums {
    /// The ids of the frameworks that have this role.
    pub frameworks: Vec<FrameworkId>,
    /// Resources that tasks and executors of the role use.
    pub allocated: Quantities,
    /// Resources offered to the role's frameworks.
    pub offered: Quantities,
    /// Resources reserved for the role and for the roles below it.
    pub reserved: Quantities,
    /// What counts towards the role's quota, including the roles below it: all reserved resources,
    /// and the unreserved ones in use.
    pub consumed: Quantities,
}

impl RoleSums {
    /// All allocated resources, whether they are used or offered.
    #[must_use]
    pub fn resources(&self) -> Quantities {
        let mut both = self.allocated.clone();
        both.add(&self.offered);
        both
    }
}

/// Every role that a framework, a reservation, a weight or a quota names, and all roles above
/// these.
#[must_use]
pub fn all(cluster: &Cluster) -> BTreeMap<Role, RoleSums> {
    if let Some(filtered) = &cluster.roles {
        return filtered.clone();
    }
    let mut roles: BTreeMap<Role, RoleSums> = BTreeMap::new();
    for framework in &cluster.snapshot.frameworks {
        for role in &framework.info.roles {
            let id = framework.info.id.iter().cloned();
            of(&mut roles, role).frameworks.extend(id);
        }
    }
    let set = cluster.settings.weights.keys();
    for role in set.chain(cluster.settings.quotas.keys()) {
        of(&mut roles, role);
    }
    let agents = cluster.snapshot.agents.iter().zip(&cluster.agents);
    for (agent, held) in agents {
        add_reserved(&mut roles, &agent.total);
        add_held(&mut roles, &held.used, true);
        add_held(&mut roles, &held.offered, false);
    }
    roles
}

/// The sums of a role. Creates them if necessary, also for the roles above it.
fn of<'a>(roles: &'a mut BTreeMap<Role, RoleSums>, role: &Role) -> &'a mut RoleSums {
    let mut above = role.parent();
    while let Some(parent) = above {
        above = parent.parent();
        roles.entry(parent).or_default();
    }
    roles.entry(role.clone()).or_default()
}

/// Applies `add` to the sums of a role and of all roles above it.
fn add_up(roles: &mut BTreeMap<Role, RoleSums>, role: &Role, add: impl Fn(&mut RoleSums)) {
    add(of(roles, role));
    let mut above = role.parent();
    while let Some(parent) = above {
        above = parent.parent();
        add(of(roles, &parent));
    }
}

fn add_reserved(roles: &mut BTreeMap<Role, RoleSums>, total: &Resources) {
    for item in total.iter() {
        let Some(role) = item.kind.reserved_role() else {
            continue;
        };
        let amount = counted([item].into_iter());
        add_up(roles, role, |sums| {
            sums.reserved.add(&amount);
            sums.consumed.add(&amount);
        });
    }
}

fn add_held(roles: &mut BTreeMap<Role, RoleSums>, held: &Resources, used: bool) {
    for item in held.iter() {
        let Some(role) = item.kind.allocation.clone() else {
            continue;
        };
        let amount = counted([item].into_iter());
        let unreserved = is_unreserved(item);
        add_up(roles, &role, |sums| match used {
            false => sums.offered.add(&amount),
            true => {
                sums.allocated.add(&amount);
                if unreserved {
                    sums.consumed.add(&amount);
                }
            }
        });
    }
}

fn is_unreserved(item: &Resource) -> bool {
    item.kind.reservations.is_empty() && !item.kind.revocable
}
