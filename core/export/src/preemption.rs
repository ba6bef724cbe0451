//! Claims, the capacity that is held for them, and the tasks that the master may preempt.

use crate::{Export, Framework, Gap, Task, Viewer};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Object};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::master::leading::{ClaimView, Leading, TaskPart};
use tepui_core::model::ClaimState;
use tepui_core::placement::is_protected;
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
    /// The unreserved resources that the master holds for the claim on each agent.
    pub held: BTreeMap<AgentId, Quantities>,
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
    /// The resources that are held on each agent, allocated to the claim's role.
    pub fn holds(&self) -> impl Iterator<Item = (&AgentId, Resources)> {
        let held = self.held.iter();
        held.map(|(id, amounts)| (id, plain(amounts).allocated_to(&self.role)))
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

    /// Adds the claims. Call this after the frameworks that the reader may not see were removed.
    pub(crate) fn add_claims(&mut self, views: &[ClaimView], viewer: &dyn Viewer) {
        for view in views {
            let name = &view.claim.name;
            let mut all = self.frameworks.iter();
            let framework = all.find(|one| one.info.id.as_ref() == Some(&view.framework_id));
            let is_visible = framework.is_some_and(|one| is_visible(one, name, viewer));
            let mut held: BTreeMap<AgentId, Quantities> = BTreeMap::new();
            for (id, resources) in &view.held {
                let amounts = resources.filter(is_plain).quantities();
                if !amounts.is_zero() && self.agents.contains_key(id) {
                    held.entry(id.clone()).or_default().add(&amounts);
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

fn is_visible(framework: &Framework, claim: &str, viewer: &dyn Viewer) -> bool {
    if framework.apps().is_some() {
        return viewer.may(Action::ViewApps, &Object::app(claim));
    }
    match claim.strip_prefix("job ") {
        Some(job) => viewer.may(Action::ViewJobs, &Object::job(job)),
        None => true,
    }
}
