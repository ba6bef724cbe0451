//! Sums up the resources that hidden or unlisted tasks are waiting for. Without this sum, the
//! export would not show that these tasks will take the capacity that a change frees.

use crate::{Export, Framework};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::PathId;
use tepui_core::resources::{Quantities, Role, Scalar};
use tepui_core::wire::DecodeError;
use tepui_jobs::Jobs;
use tepui_workload::{Agent, Census, Constraint, Needs};

/// At most this many kinds of submissions are compared with the agents. Others count as waiting.
const KINDS_MAX: usize = 256;

/// The resources that [`size`] lists.
const NAMES: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

type Size = [Scalar; NAMES.len()];

/// The size of one task, the parts of its constraints, and the number of hosts.
type Kind = (Size, Vec<Vec<String>>, usize);

fn size(needs: &Needs) -> Size {
    let gpus = Scalar::from_units(needs.gpus);
    [needs.cpus, needs.mem, needs.disk, gpus]
}

/// What one task needs, without its volumes and ports.
pub(crate) fn amounts_of(needs: &Needs) -> Quantities {
    let mut amounts = Quantities::ZERO;
    for (name, amount) in NAMES.into_iter().zip(size(needs)) {
        amounts.add_milli(&Arc::from(name), amount.milli());
    }
    amounts
}

/// Finds the submissions that would not even fit on empty agents. The queue knows them too, but
/// does not store that.
struct EmptyAgents {
    all: Vec<(Size, Agent)>,
    known: BTreeMap<Kind, bool>,
}

impl EmptyAgents {
    fn of(export: &Export) -> EmptyAgents {
        let all = export.agents.iter().map(|(id, agent)| {
            let total = NAMES.map(|name| agent.info.resources.scalar(name));
            (total, export.described(id, agent))
        });
        EmptyAgents {
            all: all.collect(),
            known: BTreeMap::new(),
        }
    }

    fn may_run(&mut self, needs: &Needs, constraints: &[Constraint], hosts: usize) -> bool {
        let size = size(needs);
        let parts = constraints.iter().map(Constraint::parts);
        let kind: Kind = (size, parts.collect(), hosts);
        if let Some(fits) = self.known.get(&kind) {
            return *fits;
        }
        if self.known.len() == KINDS_MAX {
            return true;
        }
        let census = Census::new(constraints);
        let suitable = self.all.iter().filter(|(total, agent)| {
            total.iter().zip(&size).all(|(has, needed)| has >= needed) && census.matches(agent)
        });
        let fits = suitable.take(hosts).count() == hosts;
        self.known.insert(kind, fits);
        fits
    }
}

/// Adds `amounts` to `sum` `count` times, but stays within the range of a resource.
pub(crate) fn add_up_to_max(sum: &mut Quantities, amounts: &Quantities, count: usize) {
    for (name, milli) in amounts.iter() {
        let room = Scalar::MAX.milli() - sum.milli(name);
        let milli = milli.saturating_mul(count as i64).min(room);
        sum.add_milli(&Arc::from(name), milli);
    }
}

impl Export {
    /// Adds `count` waiting tasks that may start in one of `roles`.
    pub fn add_waiting(&mut self, roles: &[Role], needs: &Needs, count: usize) {
        let amounts = amounts_of(needs);
        if count == 0 || amounts.is_zero() {
            return;
        }
        add_up_to_max(&mut self.waiting, &amounts, count);
        let unyielding = roles.iter().find(|role| !self.always_yields(role));
        let role = unyielding.or(roles.first()).cloned().unwrap_or_default();
        add_up_to_max(
            self.waiting_by_role.entry(role).or_default(),
            &amounts,
            count,
        );
    }

    /// The part of [`Export::waiting`] that may not be preemptible once it runs.
    #[must_use]
    pub fn waiting_unyielding(&self) -> Quantities {
        if self.waiting_by_role.is_empty() {
            return self.waiting.clone();
        }
        let mut sum = Quantities::ZERO;
        for (role, amounts) in &self.waiting_by_role {
            if !self.always_yields(role) {
                add_up_to_max(&mut sum, amounts, 1);
            }
        }
        sum
    }

    /// Adds the members of the queue that could start if there were capacity.
    pub fn add_waiting_members(&mut self, jobs: &Jobs, roles: &[Role]) {
        let mut agents: Option<EmptyAgents> = None;
        for summary in jobs.queue().summaries() {
            let submission = &summary.submission;
            let most = submission.running_max.unwrap_or(u32::MAX);
            let allowed = most.saturating_sub(summary.counts.running);
            let members = summary.counts.waiting.min(allowed) as usize;
            if members == 0 {
                continue;
            }
            let template = &submission.template;
            let hosts = submission.hosts as usize;
            let agents = agents.get_or_insert_with(|| EmptyAgents::of(self));
            if agents.may_run(&template.needs, &template.constraints, hosts) {
                self.add_waiting(roles, &template.needs, members * hosts);
            }
        }
    }

    /// Adds the missing instances of the apps that `is_left_out` accepts to [`Export::waiting`].
    /// Call this before these apps become load.
    ///
    /// # Errors
    /// If the entries of a scheduler are invalid.
    pub fn add_waiting_apps(
        &mut self,
        is_left_out: &dyn Fn(&Framework, &PathId) -> bool,
    ) -> Result<(), DecodeError> {
        let mut waiting = Vec::new();
        for framework in &self.frameworks {
            let Some(apps) = framework.apps() else {
                continue;
            };
            if !apps.ids().any(|id| is_left_out(framework, &id)) {
                continue;
            }
            let services = apps.restore(self.taken_at)?;
            for view in services.apps(&PathId::root()) {
                let id = &view.definition.app.id;
                let is_complete = view.tasks.len() >= view.instances as usize;
                if (is_complete && view.deployment.is_none()) || !is_left_out(framework, id) {
                    continue;
                }
                if let Some(app) = services.placement(id) {
                    let kept = app.instances.iter().filter(|one| !one.is_old).count();
                    waiting.push((app.role, app.needs, app.wanted.saturating_sub(kept)));
                }
            }
        }
        for (role, needs, count) in waiting {
            self.add_waiting(&[role], &needs, count);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentState;
    use tepui_core::ids::AgentId;
    use tepui_core::model::AgentInfo;
    use tepui_core::resources::{Attributes, Resources};

    #[test]
    fn a_submission_that_fits_on_no_empty_agents_does_not_wait() {
        let mut export = Export::default();
        for (name, resources) in [("small", "cpus:2;mem:1024"), ("large", "cpus:4;mem:1024")] {
            let id = AgentId::new(name).expect("valid");
            let info = AgentInfo {
                id: Some(id.clone()),
                hostname: name.into(),
                ip: String::new(),
                port: 5051,
                resources: resources.parse().expect("valid"),
                attributes: Attributes::default(),
                domain: None,
                host: None,
            };
            let agent = crate::Agent {
                info: Arc::new(info),
                kept: Resources::EMPTY,
                state: AgentState::Connected,
                load: Resources::EMPTY,
            };
            export.agents.insert(id, agent);
        }
        let mut agents = EmptyAgents::of(&export);
        for (cpus, hosts, fits) in [(4, 1, true), (5, 1, false), (2, 2, true), (4, 2, false)] {
            let needs = Needs {
                cpus: Scalar::from_units(cpus),
                ..Needs::default()
            };
            assert_eq!(agents.may_run(&needs, &[], hosts), fits, "{cpus}, {hosts}");
        }
    }
}
