//! The invariants of claims.

use super::super::{Leading, Timer};
use super::vacancies::Vacancy;
use alloc::format;
use alloc::string::String;

pub(in super::super) fn holds_are_sound(leading: &Leading) -> Result<(), String> {
    let claims = &leading.claims;
    let allocator = leading.allocation.allocator();
    for (agent, key, held) in claims.holds() {
        let standing = &claims[key];
        let claim = &standing.claim;
        let framework = leading.frameworks.get(standing.framework);
        let until = if held.is_firm {
            standing.firm_until
        } else {
            standing.gather_until
        };
        let flaw = if !allocator.is_agent_active(agent) {
            "is on an agent that is not offered"
        } else if framework.is_none_or(|it| it.peer.is_none()) {
            "has no subscribed framework"
        } else if !standing.agents.contains(&agent) {
            "is not listed with its claim"
        } else if standing.filled.contains(&agent) == held.resources.is_empty() {
            "is listed wrongly as filled or as empty"
        } else if held.offer.is_none() && held.has_grown() && !standing.has_grown {
            "has grown unnoticed"
        } else if !claims.growing.contains(&agent)
            && !leading.allocation.has_gained(agent)
            && leading.may_grow(agent, key, held)
        {
            "could grow, but no cycle would visit it"
        } else if !held.needed.contains(&held.resources.quantities()) {
            "has more than it needs"
        } else if held.offer.is_some() == held.offered.is_zero() {
            "has amounts in no offer"
        } else if held
            .offer
            .is_some_and(|it| leading.offers.get(it).is_none())
        {
            "is in an offer that has ended"
        } else if until.is_none() || leading.timers.at(&Timer::Claims).is_none() {
            "never ends"
        } else {
            continue;
        };
        return Err(format!("a hold of '{}' {flaw}", claim.name));
    }
    for (agent, vacancies) in &claims.vacancies {
        let is_subscribed = |vacancy: &Vacancy| {
            let framework = leading.frameworks.get(vacancy.framework);
            framework.is_some_and(|it| it.peer.is_some())
        };
        if !allocator.is_agent_active(*agent)
            || !vacancies.iter().all(is_subscribed)
            || leading.timers.at(&Timer::Vacancies).is_none()
        {
            return Err("a vacancy can neither be used nor end".into());
        }
    }
    for (role, limits) in allocator.beyond_limits() {
        let consumed = allocator.consumed(role);
        for (_, key, held) in claims.holds() {
            let claim = &claims[key].claim;
            let amounts = held.resources.quota_amounts();
            for (name, limit) in limits.iter() {
                let is_beyond = consumed.milli(name) > limit.milli();
                if is_beyond && role.covers(&claim.role) && amounts.milli(name) > 0 {
                    return Err(format!("'{}' holds {name} beyond {limits}", claim.name));
                }
            }
        }
    }
    Ok(())
}

pub(in super::super) fn victims_are_preemptible(leading: &Leading) -> Result<(), String> {
    leading.claims.breach.clone().map_or(Ok(()), Err)
}
