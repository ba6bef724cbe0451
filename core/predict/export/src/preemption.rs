//! Claims, the capacity that is held for them, and the tasks that the master may preempt.

use crate::{Export, Framework, Gap, Scheduler, Task};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Object};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::ClaimState;
use tepui_core::placement::is_protected;
use tepui_core::resources::{Quantities, Resource, ResourceKind, Resources, Role, Scalar, Value};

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
    /// The claimant that this framework is.
    #[must_use]
    pub fn of(framework: &'a Framework) -> Claimant<'a> {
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
}
