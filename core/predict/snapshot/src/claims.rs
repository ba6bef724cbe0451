//! Exports claims, and what decides which tasks they may preempt.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{Hold, TaskInfo};
use tepui_core::placement::group_of;
use tepui_core::resources::{
    Quantities, ReservationType, Resource, Resources, Role, Scalar, Value,
};
use tepui_core::time::{Now, Time, Wall};
use tepui_core_master::leading::{ClaimView, Leading, Snapshot, TaskPart};
use tepui_export::{Claim, Claimant, Export, Group, Viewer};

/// The groups among the tasks of one framework, by [`group_of`].
pub(crate) fn groups<'a>(tasks: impl Iterator<Item = &'a TaskInfo>) -> BTreeMap<&'a str, Group> {
    let mut groups = BTreeMap::new();
    for name in tasks.filter_map(group_of) {
        let id = groups.len() as u32;
        groups.entry(name).or_insert(Group { id, tasks: 0 }).tasks += 1;
    }
    groups
}

pub(crate) fn claims_of(leading: &Leading) -> Vec<ClaimView> {
    // An export has none of the times that the clock is needed for.
    let mut all = leading.claims(Now {
        mono: Time::ZERO,
        wall: Wall(0),
    });
    all.extend(leading.dormant_claims());
    all
}

/// When a task started, as the master ranks victims.
pub(crate) fn started_at(task: &TaskPart) -> Wall {
    match task.statuses().first() {
        Some(status) if status.timestamp > Wall(0) => status.timestamp.min(task.changed_at),
        _ => task.changed_at,
    }
}

/// Whether quotas and holds count this resource by its amount alone.
fn is_plain(item: &Resource) -> bool {
    let kind = &item.kind;
    item.value.scalar().is_some()
        && kind.reservations.is_empty()
        && kind.disk.is_none()
        && !kind.revocable
}

/// Whether a hold can contain this resource of an offer to its own role.
fn may_be_held(item: &Resource) -> bool {
    let kind = &item.kind;
    let mut levels = kind.reservations.iter();
    item.value.scalar().is_some()
        && kind.disk.is_none()
        && !kind.revocable
        && levels.all(|level| level.kind == ReservationType::Static)
}

/// All resources of a hold. `unoffered` is the part that is in no offer. The master knows only the
/// amounts of the rest, which is moved out of `offers`: what the claimant is offered on that agent.
fn whole_hold(
    hold: &Hold,
    unoffered: Resources,
    offers: &mut Resources,
    unreserved_only: bool,
) -> Resources {
    let mut missing = hold.held.saturating_sub(&unoffered.quantities());
    let mut whole = unoffered;
    let mut items = Vec::from_iter(offers.iter().cloned());
    items.retain(|item| is_plain(item) || !unreserved_only);
    // When the offer ends, the hold takes reserved resources first.
    items.sort_by_key(is_plain);
    for item in items {
        let offered = item.value.scalar().map_or(0, Scalar::milli);
        let milli = offered.min(missing.milli(item.name()));
        if milli == 0 {
            continue;
        }
        let mut taken = Quantities::ZERO;
        taken.add_milli(&item.kind.name, milli);
        missing.sub(&taken);
        let amount = Scalar::from_milli(milli).expect("at most a valid amount");
        let part = Resource::new(item.kind, Value::Scalar(amount));
        offers.exclude(&part).expect("a part of the offers");
        whole.include(&part).expect("both are parts of one agent");
    }
    whole
}

/// Adds the claims. Call this after the frameworks that the reader may not see were removed.
pub(super) fn add_claims(
    export: &mut Export,
    views: &[ClaimView],
    snapshot: &Snapshot,
    viewer: &dyn Viewer,
) {
    let mut offers: BTreeMap<(&FrameworkId, &Role, &AgentId), Resources> = BTreeMap::new();
    for offer in snapshot.frameworks.iter().flat_map(|one| &one.offers) {
        let key = (&offer.framework_id, &offer.role, &offer.agent_id);
        let sum = offers.entry(key).or_default();
        for item in &offer.resources.filter(may_be_held).unallocated() {
            sum.include(item).expect("both are parts of one agent");
        }
    }
    for view in views {
        let name = &view.claim.name;
        let mut all = export.frameworks.iter();
        let framework = all.find(|one| one.info.id.as_ref() == Some(&view.framework_id));
        let may = |action: Action, object: &Object<'_>| viewer.may(action, object);
        let is_visible = framework.is_some_and(|one| Claimant::of(one).is_visible(name, &may));
        let mut unoffered: BTreeMap<AgentId, Resources> = view.held.iter().cloned().collect();
        let mut held = BTreeMap::new();
        let mut reserved = BTreeMap::new();
        for hold in &view.status.holds {
            let id = &hold.agent_id;
            if !export.agents.contains_key(id) {
                continue;
            }
            let key = (&view.framework_id, &view.claim.role, id);
            let whole = whole_hold(
                hold,
                unoffered.remove(id).unwrap_or_default(),
                offers.entry(key).or_default(),
                view.claim.unreserved_only,
            );
            let amounts = whole.filter(is_plain).quantities();
            if !amounts.is_zero() {
                held.insert(id.clone(), amounts);
            }
            let items = whole.filter(|item| !is_plain(item));
            if !items.is_empty() {
                reserved.insert(id.clone(), items);
            }
        }
        let mut claim = Claim {
            framework_id: None,
            name: String::new(),
            role: view.claim.role.clone(),
            amounts: view.claim.amounts.clone(),
            count: view.claim.count,
            state: view.status.state,
            held,
            reserved,
            gathering: view.gathering.iter().cloned().collect(),
        };
        if is_visible {
            claim.framework_id = Some(view.framework_id.clone());
            claim.name.clone_from(name);
        }
        export.claims.push(claim);
    }
    let victims = views.iter().flat_map(|view| &view.victims);
    let victims: BTreeSet<_> = victims
        .map(|one| (Some(&one.framework_id), &one.task_id))
        .collect();
    for framework in &mut export.frameworks {
        for task in &mut framework.tasks {
            task.is_preempted = victims.contains(&(framework.info.id.as_ref(), &task.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_capacity_counts_while_it_is_in_an_offer() {
        let resources = |text: &str| Resources::parse(text, &Role::any()).expect("valid");
        let hold = Hold {
            agent_id: AgentId::new("a").expect("valid"),
            parts: 1,
            held: resources("cpus:4").quantities(),
            is_complete: false,
        };
        let offered = resources("cpus:5;cpus(shop):2;mem:64");
        let mut offers = offered.clone();
        let first = whole_hold(&hold, resources("cpus:1"), &mut offers, false);
        assert_eq!(first, resources("cpus:2;cpus(shop):2"));
        // Two holds in one offer do not get the same resources.
        let second = whole_hold(&hold, Resources::EMPTY, &mut offers, false);
        assert_eq!(second, resources("cpus:4"));
        offers = offered;
        let unreserved = whole_hold(&hold, Resources::EMPTY, &mut offers, true);
        assert_eq!(unreserved, resources("cpus:4"));
    }
}
