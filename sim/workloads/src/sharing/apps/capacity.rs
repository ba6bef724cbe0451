//! Decides where an instance would fit if preemptible tasks did not exist.
//!
//! Wherever the leader has a choice, the answer is no, so each yes obliges the cluster to start an
//! instance.

use tepui_core::resources::{Quantities, Role};
use tepui_core_master::leading::{ClaimView, Leading};
use tepui_sim::checker::{Occupancy, Occupant, Occupied, is_marked, times};

pub(super) struct Cluster<'a> {
    pub leading: &'a Leading,
    pub occupancy: Occupancy,
    pub claims: Vec<ClaimView>,
}

/// One missing instance of an app.
pub(super) struct Instance<'a> {
    /// The app's id, which is also the name of its claim.
    pub app_id: &'a str,
    pub role: &'a Role,
    pub amounts: Quantities,
}

impl Cluster<'_> {
    pub(super) fn fits(&self, instance: &Instance<'_>, host: &Occupied) -> bool {
        host.is_in_service(self.leading)
            && !is_marked(self.leading, instance.role)
            && self.is_within_limits(instance)
            && self.capacity(instance, host).contains(&instance.amounts)
    }

    fn other_claims(&self, instance: &Instance<'_>) -> impl Iterator<Item = &ClaimView> {
        let claims = self.claims.iter();
        claims.filter(|view| view.claim.name != instance.app_id)
    }

    fn is_within_limits(&self, instance: &Instance<'_>) -> bool {
        let Some(quota) = self.leading.operator_state().quotas.get(instance.role) else {
            return true;
        };
        let mut has = self.occupancy.consumed(instance.role, |_| true);
        has.add(&instance.amounts);
        for view in self.other_claims(instance) {
            if view.claim.role == *instance.role {
                let parts = view.status.holds.iter().map(|hold| hold.parts).sum();
                has.add(&times(&view.claim.amounts, parts));
            }
        }
        quota.limits.contains(&has)
    }

    /// What the instance can have on this agent.
    fn capacity(&self, instance: &Instance<'_>, host: &Occupied) -> Quantities {
        // A gang with a task on this agent would end on the others too.
        let is_elsewhere = |one: &Occupant| host.occupants.iter().all(|own| !own.ends_with(one));
        let quotas = &self.leading.operator_state().quotas;
        let mut protected = Vec::new();
        let mut kept = Quantities::ZERO;
        for (role, quota) in quotas.iter().filter(|(role, _)| *role != instance.role) {
            let elsewhere = self.occupancy.consumed(role, is_elsewhere);
            if !elsewhere.contains(&quota.guarantees) {
                protected.push(role);
                let everywhere = self.occupancy.consumed(role, |_| true);
                kept.add(&quota.guarantees.saturating_sub(&everywhere));
            }
        }
        let stays = |role: &Role| !is_marked(self.leading, role) || protected.contains(&role);
        for view in self.other_claims(instance) {
            for hold in &view.status.holds {
                if hold.agent_id == host.agent.id && stays(&view.claim.role) {
                    kept.add(&times(&view.claim.amounts, hold.parts));
                }
            }
        }
        let left = host.left(|one| stays(&one.role) || one.has_volume);
        left.common.saturating_sub(&kept)
    }
}
