//! Simulates the loss of each host and rack, and a rolling update of each app, on an export of the
//! cluster.

use super::{AppName, Loss, Reserve};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_capacity::{Capacity, Cause, Name, Outage, STEPS_DEFAULT, Verdict};
use tepui_core::ids::AgentId;
use tepui_core::model::AgentInfo;
use tepui_export::{AgentState, Export};
use tepui_services::{Change, PathId};

/// The attributes that can name a rack. The first that any agent has is used.
const RACK_NAMES: [&str; 2] = ["rack", "rack_id"];

impl From<Name> for AppName {
    fn from(name: Name) -> AppName {
        AppName {
            id: name.id.into(),
            scheduler: name.scheduler.into(),
        }
    }
}

impl Reserve {
    /// Checks whether the cluster in `export` has enough spare capacity for the loss of a host or a
    /// rack, and for rolling updates. The checks use the default budget of search steps.
    #[must_use]
    pub fn of(export: &Export) -> Reserve {
        Reserve::within(export, STEPS_DEFAULT)
    }

    /// Runs the checks with a budget of `steps` each for all hosts, all racks and all rolling
    /// updates.
    pub(super) fn within(export: &Export, steps: u64) -> Reserve {
        let Ok(mut capacity) = Capacity::of(export) else {
            return Reserve::unchecked();
        };
        // Preemptible tasks count as spare capacity, whichever of them would be stopped.
        capacity.skip_victims();
        let mut reserve = Reserve::default();
        capacity.set_steps(steps);
        reserve.upgrade_each(&mut capacity);
        capacity.set_steps(steps);
        let host = |agent: &AgentInfo| Some(agent.hostname.clone());
        (reserve.hosts, reserve.unchecked_hosts) = lose_each(&capacity, export, &host);
        let is_used = |key: &&str| {
            let mut agents = export.agents.values();
            agents.any(|agent| attribute(&agent.info, key).is_some())
        };
        if let Some(key) = RACK_NAMES.into_iter().find(is_used) {
            capacity.set_steps(steps);
            let rack = |agent: &AgentInfo| Some(format!("{key}={}", attribute(agent, key)?));
            (reserve.racks, reserve.unchecked_racks) = lose_each(&capacity, export, &rack);
        }
        reserve
    }

    fn upgrade_each(&mut self, capacity: &mut Capacity<'_>) {
        let apps = capacity.movable_apps();
        for (scheduler, name) in Vec::from_iter(apps.map(|(a, b)| (a.clone(), b.clone()))) {
            let restart = PathId::parse(&name.id).map(Change::Restart);
            let verdict = match restart {
                Ok(restart) if !capacity.is_spent() => {
                    let prediction = capacity.predict(&scheduler, &restart, true);
                    prediction.ok().map(|one| one.verdict)
                }
                _ => None,
            };
            match verdict {
                Some(Verdict::Fits | Verdict::FitsByPreempting(_)) => {}
                // Do not report an app that is blocked by something other than capacity. Other
                // warnings already explain why its tasks do not start.
                Some(Verdict::DoesNotFit(all)) if all[0].cause == Cause::Blocked => {}
                Some(Verdict::DoesNotFit(_)) => self.upgrades.push(name.into()),
                Some(Verdict::CannotTell(_)) | None => self.unchecked_apps.push(name.into()),
            }
        }
    }
}

fn attribute(agent: &AgentInfo, name: &str) -> Option<String> {
    let found = agent.attributes.iter().find(|one| *one.name == *name)?;
    Some(found.value.to_string())
}

/// Simulates losing each group of agents that have the same name (a host or a rack). Returns the
/// losses after which instances do not fit, and the number of groups that could not be checked.
fn lose_each(
    capacity: &Capacity<'_>,
    export: &Export,
    name_of: &dyn Fn(&AgentInfo) -> Option<String>,
) -> (Vec<Loss>, usize) {
    let mut groups: BTreeMap<String, Vec<AgentId>> = BTreeMap::new();
    let mut agents = 0;
    for (id, agent) in &export.agents {
        if !matches!(agent.state, AgentState::Unreachable(_)) {
            agents += 1;
            if let Some(name) = name_of(&agent.info) {
                groups.entry(name).or_default().push(id.clone());
            }
        }
    }
    let mut cpus: BTreeMap<&AgentId, i64> = BTreeMap::new();
    let schedulers = export.frameworks.iter().filter(|one| one.apps().is_some());
    for task in schedulers.flat_map(|one| &one.tasks) {
        *cpus.entry(&task.agent_id).or_default() += task.resources.scalar("cpus").milli();
    }
    // Skip a group that is the whole cluster, since no spare capacity could help.
    let mut groups = Vec::from_iter(groups.into_iter().filter(|(_, ids)| ids.len() < agents));
    // Check the largest losses first, in case the step budget runs out.
    groups.sort_by_cached_key(|(_, ids)| {
        Reverse(ids.iter().filter_map(|id| cpus.get(id)).sum::<i64>())
    });
    let mut losses = Vec::new();
    let mut unchecked = 0;
    for (name, ids) in groups {
        match capacity.outage_of_movable(&ids, Outage::Loss) {
            Verdict::Fits | Verdict::FitsByPreempting(_) => {}
            Verdict::CannotTell(_) => unchecked += 1,
            Verdict::DoesNotFit(shortfalls) => {
                // Count only instances that can move. Spare capacity would not help the others.
                let movable = shortfalls
                    .into_iter()
                    .filter(|one| one.cause == Cause::Room);
                let apps = Vec::from_iter(movable.map(|one| (one.name.into(), one.missing)));
                if !apps.is_empty() {
                    losses.push(Loss { name, apps });
                }
            }
        }
    }
    (losses, unchecked)
}
