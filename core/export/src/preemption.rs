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
use tepui_core::resources::{Quantities, Resource, ResourceKind, Resources, Role, Scalar, Value};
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
    /// The statically reserved resources that it holds too, as far as they are in no offer.
    #[serde(default)]
    pub reserved: BTreeMap<AgentId, Resources>,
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
    leading.claims(Now {
        mono: Time::ZERO,
        wall: Wall(0),
    })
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

/// The unreserved part of a hold. `unoffered` is the part that is in no offer, and `offers` is the
/// unreserved part of the claimant's offers on that agent.
fn plain_part(hold: &Hold, unoffered: &Resources, offers: &Quantities) -> Quantities {
    let offered = hold.held.saturating_sub(&unoffered.quantities());
    let reserved = offered.saturating_sub(offers);
    let mut amounts = offered.saturating_sub(&reserved);
    amounts.add(&unoffered.filter(is_plain).quantities());
    amounts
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

    /// Whether all tasks that start in a role can be preempted, because it has no guarantee.
    #[must_use]
    pub fn always_yields(&self, role: &Role) -> bool {
        let quota = self.operator.quotas.get(&role.top());
        self.operator.is_preemptible(role) && quota.is_none_or(|one| one.guarantees.is_zero())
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
        let mut offers: BTreeMap<(&FrameworkId, &AgentId), Quantities> = BTreeMap::new();
        for offer in snapshot.frameworks.iter().flat_map(|one| &one.offers) {
            let sum = offers.entry((&offer.framework_id, &offer.agent_id));
            let amounts = offer.resources.filter(is_plain).quantities();
            sum.or_default().add(&amounts);
        }
        let (no_resources, no_amounts) = (Resources::EMPTY, Quantities::ZERO);
        for view in views {
            let name = &view.claim.name;
            let mut all = self.frameworks.iter();
            let framework = all.find(|one| one.info.id.as_ref() == Some(&view.framework_id));
            let is_visible = framework.is_some_and(|one| is_visible(one, name, viewer));
            let unoffered: BTreeMap<&AgentId, &Resources> =
                view.held.iter().map(|(id, held)| (id, held)).collect();
            let mut held = BTreeMap::new();
            for hold in &view.status.holds {
                let id = &hold.agent_id;
                let amounts = plain_part(
                    hold,
                    unoffered.get(id).copied().unwrap_or(&no_resources),
                    offers.get(&(&view.framework_id, id)).unwrap_or(&no_amounts),
                );
                if !amounts.is_zero() && self.agents.contains_key(id) {
                    held.insert(id.clone(), amounts);
                }
            }
            let mut reserved = BTreeMap::new();
            for (id, resources) in &view.held {
                let items = resources.filter(|item| !is_plain(item));
                if !items.is_empty() && self.agents.contains_key(id) {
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

/// Whether the reader may see the work that a claim is for. The web UI has the same rule.
fn is_visible(framework: &Framework, claim: &str, viewer: &dyn Viewer) -> bool {
    match &framework.scheduler {
        Some(Scheduler::Apps(_)) => viewer.may(Action::ViewApps, &Object::app(claim)),
        Some(Scheduler::Jobs(_)) => match claim.strip_prefix("job ") {
            Some(job) => viewer.may(Action::ViewJobs, &Object::job(job)),
            None => viewer.may(Action::ViewJobs, &Object::CLUSTER),
        },
        None => {
            let mut roles = framework.info.roles.iter();
            roles.all(|role| viewer.may(Action::ViewRoles, &Object::role(role.as_str())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use core::time::Duration;
    use tepui_core::model::{Capabilities, FrameworkInfo};

    /// Sees the role `shop`, and the job `shop-report`.
    struct Shop;

    impl Viewer for Shop {
        fn may(&self, _: Action, object: &Object<'_>) -> bool {
            [Object::role("shop"), Object::job("shop-report")].contains(object)
        }

        fn sees_framework(&self, _: &FrameworkInfo) -> bool {
            true
        }

        fn sees_task(&self, _: &FrameworkInfo, _: &TaskInfo) -> bool {
            false
        }
    }

    fn framework(roles: &[&str], scheduler: Option<Scheduler>) -> Framework {
        let roles = roles.iter().map(|role| Role::new(role).expect("valid"));
        Framework {
            info: Arc::new(FrameworkInfo {
                id: None,
                name: "any".into(),
                roles: roles.collect(),
                user: "root".into(),
                failover_timeout: Duration::ZERO,
                checkpoint: true,
                capabilities: Capabilities::default(),
                principal: None,
                hostname: String::new(),
                webui_url: None,
                wants: BTreeMap::new(),
                verbatim: Arc::default(),
            }),
            is_connected: true,
            tasks: Vec::new(),
            executors: Vec::new(),
            scheduler,
        }
    }

    #[test]
    fn a_team_sees_no_claim_of_the_queue_or_of_a_shared_framework() {
        let cron = framework(&["shop"], Some(Scheduler::Jobs(crate::Jobs::default())));
        assert!(is_visible(&cron, "job shop-report", &Shop));
        assert!(!is_visible(&cron, "job payroll", &Shop));
        assert!(!is_visible(&cron, "submission 7", &Shop));
        assert!(is_visible(&cron, "submission 7", &crate::Everything));
        assert!(is_visible(&framework(&["shop"], None), "request", &Shop));
        let shared = framework(&["shop", "bank"], None);
        assert!(!is_visible(&shared, "request", &Shop));
    }

    #[test]
    fn held_capacity_counts_while_it_is_in_an_offer() {
        let resources = |text: &str| text.parse::<Resources>().expect("valid");
        let cpus = |count: u32| resources(&format!("cpus:{count}")).quantities();
        let hold = Hold {
            agent_id: AgentId::new("a").expect("valid"),
            parts: 1,
            held: cpus(3),
            is_complete: false,
        };
        let unoffered = resources("cpus:1");
        assert_eq!(plain_part(&hold, &unoffered, &cpus(5)), cpus(3));
        // The offer has only one unreserved CPU, so the other one is reserved.
        assert_eq!(plain_part(&hold, &unoffered, &cpus(1)), cpus(2));
    }
}
