//! The cluster as seen by a caller with limited permissions. Pages are rendered from this copy, so
//! lists, counts, searches and problems need no access checks of their own.

use super::{Agent, Claim, Cluster, Event, EventKind, Framework, Role, Task, operations};
use crate::schedulers::Api;
use crate::schedulers::{AbsentScheduler, absent_schedulers};
use std::sync::Arc;
use tepui_core::access::{Action, Object};
use tepui_export::Claimant;

/// What one caller may see. Agents, masters and the sums of their resources are always visible.
pub trait Visible {
    /// Whether the caller has a permission.
    fn may(&self, action: Action, object: &Object<'_>) -> bool;

    fn role(&self, name: &str) -> bool {
        self.may(Action::ViewRoles, &Object::role(name))
    }

    /// Whether the app is visible. `id` includes the leading slash.
    fn app(&self, id: &str) -> bool {
        self.may(Action::ViewApps, &Object::app(id))
    }

    /// Whether the framework is visible. If not, its tasks and offers are hidden without further
    /// checks.
    fn framework(&self, framework: &Framework) -> bool;

    /// Whether the task is visible. `task` is `None` if only its id is still known.
    fn task(&self, framework: &Framework, id: &str, task: Option<&Task>) -> bool;

    /// Whether the caller made the change with this [`Event::by`]. Other users' changes are hidden,
    /// because their descriptions can mention anything.
    fn is_own(&self, by: &str) -> bool;
}

impl Cluster {
    /// Returns a copy of the cluster that contains only what is visible. The cost is linear in the
    /// number of agents and in the number of tasks of visible frameworks.
    #[must_use]
    pub fn filtered(&self, visible: &dyn Visible) -> Cluster {
        let mut own = Cluster {
            about: self.about.clone(),
            at: Arc::clone(&self.at),
            as_of: self.as_of,
            masters: self.masters.clone(),
            host_names: Arc::clone(&self.host_names),
            maintenance: self.maintenance.clone(),
            releases: self.releases.clone(),
            reserve: self.reserve.filtered(&|id| visible.app(id)),
            notify_notes: self.notify_notes.clone(),
            refused_drivers: self.refused_drivers.clone(),
            agent_wait: self.agent_wait,
            duplicates: self.duplicates.clone(),
            held_on: self.held_on.clone(),
            hosts: self.hosts.clone(),
            measured: self.measured.clone(),
            agent_states: self.agent_states,
            ..Cluster::default()
        };
        // The names of further schedulers may be those of other teams.
        let is_shared = |one: &AbsentScheduler<'_>| one.name == one.api.name();
        let shared = absent_schedulers(self).filter(is_shared);
        own.expected_schedulers = shared.map(|one| one.stored.into()).collect();
        for framework in self.frameworks.values() {
            if !visible.framework(framework) {
                continue;
            }
            own.put_framework(framework.clone());
            for task in self.tasks.of_framework(&framework.id) {
                if visible.task(framework, &task.id, Some(task)) {
                    own.put_task(task.clone());
                }
            }
        }
        for offer in self.offers.values() {
            if own.frameworks.contains_key(&offer.framework_id) && visible.role(&offer.role) {
                own.put_offer(offer.clone());
            }
        }
        // Copy the totals. Otherwise resources offered to hidden frameworks would be shown as used.
        (own.totals, own.offered_on) = (self.totals, self.offered_on.clone());
        let frameworks = own.frameworks.clone();
        let is_task = |framework_id: &str, id: &str| {
            let task = self.tasks.get(framework_id, id);
            let framework = frameworks.get(framework_id);
            framework.is_some_and(|framework| visible.task(framework, id, task))
        };
        *own.tasks.failures_mut() = self.tasks.failures().filtered(&is_task);
        let is_claim = |framework_id: &str, name: &str| {
            let framework = frameworks.get(framework_id);
            framework.is_some_and(|framework| is_claim_visible(&claimant(framework), name, visible))
        };
        let claims = self.claims.iter();
        for claim in claims.filter(|claim| is_claim(&claim.framework_id, &claim.name)) {
            let mut claim: Claim = claim.clone();
            claim
                .victims
                .retain(|one| is_task(&one.framework_id, &one.task_id));
            own.claims.push(claim);
        }
        for row in &self.operations {
            own.operations.extend(operations::filtered(row, visible));
        }
        let marked = self
            .marked
            .iter()
            .filter(|role| visible.role(role.as_str()));
        own.marked = marked.cloned().collect();
        let is_event = |event: &&Event| match (event.kind, &event.framework_id, &event.task_id) {
            (EventKind::Master | EventKind::Agent, ..) => true,
            (EventKind::Framework, Some(id), _) => match &event.claim {
                Some(name) => is_claim(id, name),
                None => frameworks.contains_key(id),
            },
            (EventKind::Task, Some(framework_id), Some(id)) => is_task(framework_id, id),
            (EventKind::Operator, ..) => event.by.as_ref().is_some_and(|by| visible.is_own(by)),
            _ => false,
        };
        let events = self.timeline.iter().filter(is_event);
        own.timeline = events.map(|event| redacted(event, visible)).collect();
        let roles = self.roles.values().filter(|role| visible.role(&role.name));
        own.set_roles(roles.map(|role| Role {
            frameworks: kept(&role.frameworks, |id| frameworks.contains_key(id)),
            ..role.clone()
        }));
        let agents = self.agents.iter().map(|(id, agent)| {
            let agent = Agent {
                reserved: kept(&agent.reserved, |(role, _)| visible.role(role)),
                volumes: kept(&agent.volumes, |volume| visible.role(&volume.role)),
                executors: kept(&agent.executors, |one| is_task(&one.framework_id, &one.id)),
                ..agent.clone()
            };
            (Arc::clone(id), agent)
        });
        own.agents = agents.collect();
        own
    }
}

fn claimant(framework: &Framework) -> Claimant<'_> {
    match framework.api {
        Some(Api::Marathon) => Claimant::Apps,
        Some(Api::Chronos) => Claimant::Jobs,
        None => Claimant::Other(framework.roles.iter().map(|role| &**role).collect()),
    }
}

fn is_claim_visible(claimant: &Claimant<'_>, name: &str, visible: &dyn Visible) -> bool {
    claimant.is_visible(name, &|action, object| visible.may(action, object))
}

/// The event about a preempted task names the claim, which may be another team's.
fn redacted(event: &Event, visible: &dyn Visible) -> Event {
    let (Some(task_id), Some(name)) = (&event.task_id, &event.claim) else {
        return event.clone();
    };
    // The event does not name the claim's framework, so only apps and jobs can be recognised.
    let is_visible = if name.starts_with('/') {
        is_claim_visible(&Claimant::Apps, name, visible)
    } else {
        name.starts_with("job ") && is_claim_visible(&Claimant::Jobs, name, visible)
    };
    if is_visible {
        return event.clone();
    }
    Event {
        text: Arc::from(format!(
            "{task_id} is preempted: other work needs its capacity"
        )),
        claim: None,
        ..event.clone()
    }
}

fn kept<T: Clone>(all: &Arc<[T]>, is_kept: impl Fn(&T) -> bool) -> Arc<[T]> {
    if all.iter().all(&is_kept) {
        Arc::clone(all)
    } else {
        all.iter().filter(|one| is_kept(one)).cloned().collect()
    }
}
