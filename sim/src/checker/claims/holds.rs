//! Checks the capacity that a leader holds for claims.

use super::Broken;
use super::occupancy::{Amounts, Occupancy, times};
use tepui_core::ids::AgentId;
use tepui_core::model::Claim;
use tepui_core::resources::Quantities;
use tepui_core_master::leading::{ClaimView, Leading};

/// The resources whose sums are compared. Shared volumes make the sum of disk space ambiguous.
const SUMMED: [&str; 3] = ["cpus", "mem", "gpus"];

/// What is held for a claim on all agents, whether it is offered or not.
pub(super) fn held(view: &ClaimView) -> Quantities {
    let mut sum = Quantities::ZERO;
    for hold in &view.status.holds {
        sum.add(&hold.held);
    }
    sum
}

pub(super) fn is_on(view: &ClaimView, agent_id: &AgentId) -> bool {
    let mut holds = view.status.holds.iter();
    holds.any(|hold| hold.agent_id == *agent_id)
}

/// Whether the claim, or one of its independent parts, fits on agents with these capacities.
pub(super) fn fits(claim: &Claim, capacities: impl Iterator<Item = Quantities>) -> bool {
    let mut parts = 0;
    for capacity in capacities {
        let amounts = claim.amounts.iter().filter(|(_, milli)| *milli > 0);
        let fitting = amounts.map(|(name, milli)| capacity.milli(name) / milli);
        let most = i64::from(claim.per_agent_max.unwrap_or(claim.count));
        parts += fitting.min().unwrap_or(most).min(most);
    }
    parts > 0 && (!claim.together || parts >= i64::from(claim.count))
}

/// Whether the claim would not fit even if the agents were empty and had no constraints.
pub(super) fn is_impossible(claim: &Claim, occupancy: &Occupancy) -> bool {
    !fits(claim, occupancy.hosts.values().map(|host| host.total().all))
}

/// Checks that no more is held than the claim asks for.
pub(super) fn check_size(view: &ClaimView) -> Result<(), Broken> {
    let invariant = "claims.holds-are-bounded";
    let claim = &view.claim;
    let parts: u32 = view.status.holds.iter().map(|hold| hold.parts).sum();
    Broken::unless(parts <= claim.count, invariant, || {
        format!("'{}' holds {parts} parts of {}", claim.name, claim.count)
    })?;
    // An open offer may still contain parts that the claim has given up since.
    for (agent_id, held) in &view.held {
        let holds = view.status.holds.iter();
        let here = holds.filter(|hold| hold.agent_id == *agent_id);
        let parts = here.map(|hold| hold.parts).sum();
        let is_within = times(&claim.amounts, parts).contains(&Amounts::of(held).all)
            && claim.per_agent_max.is_none_or(|most| parts <= most);
        Broken::unless(is_within, invariant, || {
            let name = &claim.name;
            let amounts = &claim.amounts;
            format!("'{name}' holds {held} for {parts} parts of {amounts} on {agent_id}")
        })?;
    }
    Ok(())
}

/// Checks that the free, held, offered and used resources of each agent add up to its total.
pub(super) fn check_sums(
    leading: &Leading,
    claims: &[ClaimView],
    occupancy: &Occupancy,
) -> Result<(), Broken> {
    for (agent_id, host) in &occupancy.hosts {
        // The sums cannot agree until the agent answers that it does not have the surplus tasks.
        // The leader must not hand out any of its resources before that.
        if host.is_overbooked() && host.offers.is_empty() && host.agent.held.is_empty() {
            continue;
        }
        let mut unused = Amounts::of(&host.agent.free).all;
        for (_, offered) in &host.offers {
            unused.add(&offered.all);
        }
        for (on, held) in claims.iter().flat_map(|view| &view.held) {
            if on == agent_id {
                unused.add(&Amounts::of(held).all);
            }
        }
        for vacancy in leading.vacancies_on(agent_id) {
            unused.add(&Amounts::of(vacancy).all);
        }
        let left = host.left(|_| true).all;
        let is_equal = SUMMED
            .iter()
            .all(|name| unused.milli(name) == left.milli(name));
        Broken::unless(is_equal, "claims.resources-add-up", || {
            let name = &host.agent.info.hostname;
            format!("tasks leave '{left}' on {name}, but '{unused}' is free, held or offered")
        })?;
    }
    Ok(())
}

/// Checks the limits of a claim's role, after the claim's holds have grown by `growth`.
pub(super) fn check_limits(
    leading: &Leading,
    claims: &[ClaimView],
    occupancy: &Occupancy,
    claim: &Claim,
    growth: &Quantities,
) -> Result<(), Broken> {
    let role = claim.role.top();
    let Some(quota) = leading.operator_state().quotas.get(&role) else {
        return Ok(());
    };
    let mut has = occupancy.consumed(&role, |_| true);
    for (to, offered) in occupancy.hosts.values().flat_map(|host| &host.offers) {
        if role.covers(to) {
            has.add(&offered.common);
        }
    }
    for view in claims.iter().filter(|view| role.covers(&view.claim.role)) {
        for (_, held) in &view.held {
            has.add(&Amounts::of(held).common);
        }
    }
    let is_within = growth.iter().all(|(name, _)| {
        let limit = quota.limits.milli(name);
        limit.is_none_or(|limit| has.milli(name) <= limit)
    });
    Broken::unless(is_within, "claims.holds-are-within-limits", || {
        format!(
            "with what '{}' holds, {role} has {has}, but its limits are {}",
            claim.name, quota.limits
        )
    })
}
