//! Claims, the capacity that is held for them, and the tasks that the master may preempt.

use crate::{Export, Framework, Gap, Scheduler, Task, Viewer};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Object};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::master::leading::{ClaimView, Leading, Snapshot, TaskPart};
use tepui_core::model::{ClaimState, Hold, TaskInfo};
use tepui_core::placement::{group_of, is_protected};
use tepui_core::resources::{
    Quantities, ReservationType, Resource, ResourceKind, Resources, Role, Scalar, Value,
};
use tepui_core::time::{Now, Time, Wall};

/// Work that fits nowhere, and for which its scheduler has asked the master for capacity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Claim {
    /// The framework that waits; `None` if the reader may not see the work.
    pub framework_id: Option<FrameworkId>,
    /// An app's id, `job NAME` or `submission ID`; empty if the reader may not see the work.
    pub name: String,
    /// The role in which the work will run.
    pub role: Role,
    /// The resources of one task.
    pub amounts: Quantities,
    /// How many tasks wait.
    pub count: u32,
    /// What the master does for the claim.
    pub state: ClaimState,
    /// The unreserved resources that the master holds for the claim on each agent, whether or not
    /// they are in an offer.
    pub held: BTreeMap<AgentId, Quantities>,
    /// The statically reserved resources that it holds too.
    #[serde(default)]
    pub reserved: BTreeMap<AgentId, Resources>,
    /// The agents on which the claim only gathers, so that an app may take what it holds there.
    #[serde(default)]
    pub gathering: BTreeSet<AgentId>,
}

/// Tasks that end together, such as the tasks of a gang.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Stands for the value of their label. It is unique within the framework.
    pub id: u32,
    /// The number of tasks, including those that the export does not list.
    pub tasks: u32,
}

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

/// Converts amounts to unreserved resources.
#[must_use]
pub fn plain(amounts: &Quantities) -> Resources {
    let items = amounts
        .iter()
        .filter(|(_, milli)| *milli > 0)
        .map(|(name, milli)| {
            let scalar = Scalar::from_milli(milli).unwrap_or(Scalar::MAX);
            Resource::new(ResourceKind::plain(name), Value::Scalar(scalar))
        });
    Resources::new(items).unwrap_or_default()
}

impl Claim {
    /// The resources that are held, allocated to the claim's role. An agent can occur twice.
    pub fn holds(&self) -> impl Iterator<Item = (&AgentId, Resources)> {
        let held = self.held.iter();
        let held = held.map(|(id, amounts)| (id, plain(amounts).allocated_to(&self.role)));
        let reserved = self.reserved.iter();
        held.chain(reserved.map(|(id, items)| (id, items.allocated_to(&self.role))))
    }

    /// Whether anything is held.
    #[must_use]
    pub fn has_holds(&self) -> bool {
        !self.held.is_empty() || !self.reserved.is_empty()
    }
}

impl Task {
    /// The role to which the task's resources are allocated.
    #[must_use]
    pub fn role(&self) -> Option<&Role> {
        let mut items = self.resources.iter();
        items.find_map(|item| item.kind.allocation.as_ref())
    }
}

impl Export {
    /// Whether a task is in a preemptible role, and has nothing that protects it. Its role's
    /// guarantee may still do so.
    #[must_use]
    pub fn is_preemptible(&self, task: &Task) -> bool {
        task.role()
            .is_some_and(|role| self.operator.is_preemptible(role))
            && !is_protected(&task.resources)
    }

    /// Whether the quota that applies to a role guarantees anything.
    #[must_use]
    pub fn has_guarantee(&self, role: &Role) -> bool {
        let quota = self.operator.quotas.get(&role.top());
        quota.is_some_and(|one| !one.guarantees.is_zero())
    }

    /// Whether all tasks that start in a role can be preempted, because it has no guarantee.
    #[must_use]
    pub fn always_yields(&self, role: &Role) -> bool {
        self.operator.is_preemptible(role) && !self.has_guarantee(role)
    }

    /// Names the work of a claim for a sentence.
    #[must_use]
    pub fn claimant(&self, claim: &Claim) -> String {
        let mut all = self.frameworks.iter();
        match all.find(|one| claim.framework_id.is_some() && one.info.id == claim.framework_id) {
            Some(framework) if framework.scheduler.is_some() => claim.name.clone(),
            Some(framework) => format!("the framework {}", framework.info.name),
            None => "work that you may not see".to_string(),
        }
    }

    /// Removes the claims that `keeps` rejects. What is held for them becomes anonymous load.
    pub fn retain_claims(&mut self, keeps: &dyn Fn(&Claim) -> bool) {
        for claim in self.claims.extract_if(.., |claim| !keeps(claim)) {
            for (id, held) in claim.holds() {
                crate::hide::add_load(&mut self.agents, id, &held);
            }
        }
    }

    /// Turns the listed tasks of a group into anonymous load if some of its tasks are not listed,
    /// because the others cannot be preempted without them. The tasks of apps stay.
    pub fn retain_whole_groups(&mut self) {
        let mut listed: BTreeMap<(Option<FrameworkId>, u32), u32> = BTreeMap::new();
        for framework in self.frameworks.iter().filter(|one| one.apps().is_none()) {
            for group in framework.tasks.iter().filter_map(|task| task.group) {
                let key = (framework.info.id.clone(), group.id);
                *listed.entry(key).or_default() += 1;
            }
        }
        self.retain_tasks(&|info, task| {
            task.group.is_none_or(|group| {
                let count = listed.get(&(info.id.clone(), group.id));
                count.is_none_or(|count| *count == group.tasks)
            })
        });
    }

    /// Adds the claims. Call this after the frameworks that the reader may not see were removed.
    pub(crate) fn add_claims(
        &mut self,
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
            let mut all = self.frameworks.iter();
            let framework = all.find(|one| one.info.id.as_ref() == Some(&view.framework_id));
            let may = |action: Action, object: &Object<'_>| viewer.may(action, object);
            let is_visible = framework.is_some_and(|one| Claimant::of(one).is_visible(name, &may));
            let mut unoffered: BTreeMap<AgentId, Resources> = view.held.iter().cloned().collect();
            let mut held = BTreeMap::new();
            let mut reserved = BTreeMap::new();
            for hold in &view.status.holds {
                let id = &hold.agent_id;
                if !self.agents.contains_key(id) {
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
            self.claims.push(claim);
        }
        let victims = views.iter().flat_map(|view| &view.victims);
        let victims: BTreeSet<_> = victims
            .map(|one| (Some(&one.framework_id), &one.task_id))
            .collect();
        for framework in &mut self.frameworks {
            for task in &mut framework.tasks {
                task.is_preempted = victims.contains(&(framework.info.id.as_ref(), &task.id));
            }
        }
    }

    /// Records a gap if preemptible tasks have become anonymous load, or if the reader may not see
    /// that a role is preemptible. Such a role loses its mark.
    pub(crate) fn hide_marks(&mut self, is_visible: &dyn Fn(&Role) -> bool) {
        let items = self.agents.values().flat_map(|agent| &agent.load);
        let mut roles = items.filter_map(|item| item.kind.allocation.as_ref());
        let has_load = roles.any(|role| self.operator.is_preemptible(role));
        let marks = &mut self.operator.preemptible;
        let count = marks.len();
        marks.retain(is_visible);
        if has_load || marks.len() < count {
            self.gaps.insert(Gap::HiddenPreemptible);
        }
    }
}

/// The framework that has made a claim, as far as it decides who may see the claim.
#[derive(Clone, Debug)]
pub enum Claimant<'a> {
    /// The scheduler of apps. It serves all teams, and names each claim after its app.
    Apps,
    /// The scheduler of jobs. It names each claim after its job, or a submission to the queue.
    Jobs,
    /// Another framework, with its roles.
    Other(Vec<&'a str>),
}

impl<'a> Claimant<'a> {
    fn of(framework: &'a Framework) -> Claimant<'a> {
        match &framework.scheduler {
            Some(Scheduler::Apps(_)) => Claimant::Apps,
            Some(Scheduler::Jobs(_)) => Claimant::Jobs,
            None => Claimant::Other(framework.info.roles.iter().map(Role::as_str).collect()),
        }
    }

    /// Whether a reader with the permissions `may` can see the claim with this name. The reader
    /// must also be allowed to see the framework.
    #[must_use]
    pub fn is_visible(&self, claim: &str, may: &dyn Fn(Action, &Object<'_>) -> bool) -> bool {
        match self {
            Claimant::Apps => may(Action::ViewApps, &Object::app(claim)),
            Claimant::Jobs => match claim.strip_prefix("job ") {
                Some(job) => may(Action::ViewJobs, &Object::job(job)),
                None => may(Action::ViewJobs, &Object::CLUSTER),
            },
            Claimant::Other(roles) => {
                let mut roles = roles.iter();
                roles.all(|role| may(Action::ViewRoles, &Object::role(role)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Allows viewing the role `shop`, and the job `shop-report`.
    fn shop(_: Action, object: &Object<'_>) -> bool {
        [Object::role("shop"), Object::job("shop-report")].contains(object)
    }

    #[test]
    fn a_team_sees_no_claim_of_the_queue_or_of_a_shared_framework() {
        assert!(Claimant::Jobs.is_visible("job shop-report", &shop));
        assert!(!Claimant::Jobs.is_visible("job payroll", &shop));
        assert!(!Claimant::Jobs.is_visible("submission 7", &shop));
        assert!(Claimant::Jobs.is_visible("submission 7", &|_, _| true));
        let own = Claimant::Other(Vec::from(["shop"]));
        assert!(own.is_visible("request", &shop));
        let shared = Claimant::Other(Vec::from(["shop", "bank"]));
        assert!(!shared.is_visible("request", &shop));
    }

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
