//! Checks a decision to preempt tasks, against a recount of what runs on the agents.

use super::occupancy::{Occupant, Occupied, is_marked, times};
use super::{Broken, Check, Preemption};
use tepui_core::resources::{Quantities, Role};
use tepui_core_master::leading::ClaimView;

fn parts_on(view: &ClaimView, host: &Occupied) -> u32 {
    let holds = view.status.holds.iter();
    let here = holds.filter(|hold| hold.agent_id == host.agent.id);
    here.map(|hold| hold.parts).sum()
}

fn is_among(host: &Occupied, hosts: &[&Occupied]) -> bool {
    hosts.iter().any(|one| one.agent.id == host.agent.id)
}

impl Check<'_> {
    pub(super) fn check_preemption(&mut self, preemption: &Preemption) -> Result<(), Broken> {
        let (framework_id, task_id) = &preemption.victim;
        let mut views = self.claims.iter();
        let view = views.find(|view| preemption.claim.names(view));
        let host = self.occupancy.hosts.get(&preemption.agent_id);
        let victim = host.and_then(|host| {
            let mut occupants = host.occupants.iter();
            occupants.find(|one| one.is_task(framework_id, task_id))
        });
        let (Some(view), Some(victim)) = (view, victim) else {
            let name = &preemption.claim.name;
            return Err(Broken {
                invariant: "claims.preemption-makes-capacity",
                found: format!("{task_id} is preempted for '{name}', but one of them is unknown"),
            });
        };
        let what = format!("{task_id} is preempted for '{}'", view.claim.name);
        self.check_roles(view, victim, &what)?;
        self.check_guarantee(victim, &what)?;
        // A gang is one victim, on all its agents.
        let has_victim = |host: &&Occupied| host.occupants.iter().any(|one| victim.ends_with(one));
        let occupancy = self.occupancy;
        let hosts: Vec<&Occupied> = occupancy.hosts.values().filter(has_victim).collect();
        if hosts.len() > 1 {
            self.probes.push("claims.gang-preempted");
        }
        self.check_fit(view, &hosts, &what)?;
        self.check_need(view, &hosts, victim, &what)
    }

    fn check_roles(
        &mut self,
        view: &ClaimView,
        victim: &Occupant,
        what: &str,
    ) -> Result<(), Broken> {
        let invariant = "claims.victims-are-preemptible";
        Broken::unless(is_marked(self.leading, &victim.role), invariant, || {
            format!("{what}, but its role {} is not marked", victim.role)
        })?;
        Broken::unless(!victim.has_volume, invariant, || {
            format!("{what}, but it has a volume")
        })?;
        let occupancy = self.occupancy;
        let mut occupants = occupancy.occupants();
        if occupants.any(|one| one.has_volume && is_marked(self.leading, &one.role)) {
            self.probes.push("claims.volume-spared");
        }
        let role = &view.claim.role;
        if !is_marked(self.leading, role) {
            return Ok(());
        }
        self.probes.push("claims.preempted-for-a-guarantee");
        let top = role.top();
        let consumed = self.occupancy.consumed(&top, |one| !self.is_leaving(one));
        let is_below = !consumed.contains(&self.guarantee(&top));
        Broken::unless(is_below, invariant, || {
            format!("{what}, but role {role} is preemptible too, and not below a guarantee")
        })
    }

    fn check_guarantee(&mut self, victim: &Occupant, what: &str) -> Result<(), Broken> {
        let role = victim.role.top();
        let guarantee = self.guarantee(&role);
        if guarantee.is_zero() {
            return Ok(());
        }
        self.probes.push("claims.guarantee-compared");
        // The other tasks of a gang are lost too, even if the leader does not stop them.
        let is_lost = |one: &Occupant| victim.ends_with(one) && !self.is_leaving(one);
        let stays = |one: &Occupant| !self.is_victim(one) && !is_lost(one);
        let kept = self.occupancy.consumed(&role, stays);
        let mut used = victim.amounts.common.iter();
        let is_kept = used.all(|(name, _)| kept.milli(name) >= guarantee.milli(name));
        Broken::unless(is_kept, "claims.guarantees-are-kept", || {
            format!("{what}, which leaves {role} with '{kept}' of its guarantee {guarantee}")
        })
    }

    /// Checks that the claim fits once the tasks that are being killed have ended.
    fn check_fit(
        &mut self,
        view: &ClaimView,
        hosts: &[&Occupied],
        what: &str,
    ) -> Result<(), Broken> {
        let invariant = "claims.preemption-makes-capacity";
        let claim = &view.claim;
        let parts: u32 = view.status.holds.iter().map(|hold| hold.parts).sum();
        let is_whole = parts == claim.count || parts < claim.count && !claim.together;
        let here: u32 = hosts.iter().map(|host| parts_on(view, host)).sum();
        Broken::unless(is_whole && here > 0, invariant, || {
            format!("{what}, with {parts} of {} parts, {here} here", claim.count)
        })?;
        if claim.together && claim.count > 1 {
            self.probes.push("claims.preempted-for-a-gang");
        }
        let fits = |host: &Occupied| {
            let needed = times(&claim.amounts, parts_on(view, host));
            host.left(|one| !self.is_leaving(one)).all.contains(&needed)
        };
        let is_enough = if claim.together {
            self.occupancy.hosts.values().all(fits)
        } else {
            // On the other agents of a preempted gang, further parts may only gather capacity.
            let mut planned = hosts.iter().copied().filter(|it| parts_on(view, it) > 0);
            planned.any(fits)
        };
        Broken::unless(is_enough, invariant, || {
            format!("{what}, but too little becomes free for {}", claim.amounts)
        })
    }

    /// Checks that the claim would not fit without this victim, on its agents or on another one.
    fn check_need(
        &mut self,
        view: &ClaimView,
        hosts: &[&Occupied],
        victim: &Occupant,
        what: &str,
    ) -> Result<(), Broken> {
        // A task group ends as a whole. Free resources may be kept for a guarantee.
        if victim.executor_id.is_some() || self.is_guarantee_unmet(&view.claim.role) {
            return Ok(());
        }
        let invariant = "claims.victims-are-needed";
        self.probes.push("claims.victim-is-needed");
        // A claim that is planned later in the same step may free more than it needs.
        let is_for_another = |one: &Occupant| {
            let mut others = self.fresh.iter().filter(|other| !other.claim.names(view));
            others.any(|other| one.is_task(&other.victim.0, &other.victim.1))
        };
        let stays =
            |one: &Occupant| victim.ends_with(one) || !self.is_victim(one) || is_for_another(one);
        let is_needed = hosts.iter().any(|host| {
            let left = host.left(stays);
            !left.common.contains(&self.promised(host))
        });
        Broken::unless(is_needed, invariant, || {
            format!("{what}, which also fits if that task continues")
        })?;
        let claim = &view.claim;
        let is_constrained = !claim.agents.is_empty()
            || !claim.only.is_empty()
            || !claim.avoid.is_empty()
            || !claim.ports.is_empty();
        if is_constrained {
            return Ok(());
        }
        for other in self.occupancy.hosts.values() {
            let is_usable = !is_among(other, hosts)
                && other.is_in_service(self.leading)
                && other.total().all.milli("gpus") == 0
                && parts_on(view, other) < claim.per_agent_max.unwrap_or(u32::MAX);
            let free = other.left(|_| true).common;
            let free = free.saturating_sub(&self.promised(other));
            Broken::unless(
                !is_usable || !free.contains(&claim.amounts),
                invariant,
                || format!("{what}, although {} has {free}", other.agent.info.hostname),
            )?;
        }
        Ok(())
    }

    /// What all claims together need on an agent, and what is kept there for replacements.
    fn promised(&self, host: &Occupied) -> Quantities {
        let mut sum = Quantities::ZERO;
        for view in self.claims {
            sum.add(&times(&view.claim.amounts, parts_on(view, host)));
        }
        for vacancy in self.leading.vacancies_on(&host.agent.id) {
            sum.add(&vacancy.quantities());
        }
        sum
    }

    fn guarantee(&self, role: &Role) -> Quantities {
        let quota = self.leading.operator_state().quotas.get(role);
        quota.map_or(Quantities::ZERO, |quota| quota.guarantees.clone())
    }

    fn is_guarantee_unmet(&self, claimant: &Role) -> bool {
        let mut quotas = self.leading.operator_state().quotas.iter();
        quotas.any(|(role, quota)| {
            let consumed = self.occupancy.consumed(role, |one| !self.is_leaving(one));
            !role.covers(claimant) && !consumed.contains(&quota.guarantees)
        })
    }
}
