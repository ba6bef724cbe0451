//! Simulates the loss of each host, rack and zone, and a rolling update of each app, on an export
//! of the cluster.

use super::{AppName, Reserve, Risk};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_apps::{Change, PathId};
use tepui_capacity::impact::{Unit, UnitKind, units};
use tepui_capacity::{Capacity, Cause, Name, STEPS_DEFAULT, Verdict};
use tepui_core::ids::AgentId;
use tepui_core::time::Wall;
use tepui_export::{AgentState, Export};

impl From<Name> for AppName {
    fn from(name: Name) -> AppName {
        AppName {
            id: name.id.into(),
            scheduler: name.scheduler.into(),
        }
    }
}

fn stalest_backup(export: &Export) -> Option<Wall> {
    let mut newest = BTreeMap::new();
    for copy in &export.topology.as_ref()?.backups {
        let at = newest.entry(&copy.volume).or_insert(copy.taken_at);
        *at = copy.taken_at.max(*at);
    }
    newest.into_values().min()
}

impl Reserve {
    /// Checks whether the cluster in `export` has enough spare capacity for the loss of a host or a
    /// rack, and for rolling updates. The checks use the default budget of search steps.
    #[must_use]
    pub fn of(export: &Export) -> Reserve {
        Reserve::within(export, STEPS_DEFAULT)
    }

    /// Runs the checks with a budget of `steps` each for all hosts, all racks, all zones and all
    /// rolling updates.
    pub(super) fn within(export: &Export, steps: u64) -> Reserve {
        let Ok(mut capacity) = Capacity::of(export) else {
            return Reserve::unchecked();
        };
        // Preemptible tasks count as spare capacity, whichever of them would be stopped.
        capacity.skip_victims();
        let agents = export.agents.values();
        let mut reserve = Reserve {
            agents: (agents.filter(|one| !matches!(one.state, AgentState::Unreachable(_)))).count(),
            ..Reserve::default()
        };
        capacity.set_steps(steps);
        reserve.upgrade_each(&mut capacity);
        let units = by_size(export, units(export));
        for kind in [UnitKind::Host, UnitKind::Rack, UnitKind::Zone] {
            capacity.set_steps(steps);
            for unit in units.iter().filter(|unit| unit.kind == kind) {
                reserve.lose(&capacity, export, unit);
            }
        }
        reserve.checked_at = Some(export.taken_at);
        reserve.stalest_backup = stalest_backup(export);
        reserve
    }

    fn lose(&mut self, capacity: &Capacity<'_>, export: &Export, unit: &Unit) {
        let (verdict, impact) = capacity.lose(unit);
        let mut risk = Risk {
            unit: unit.clone(),
            is_everything: unit.agents.len() == self.agents,
            is_down: !unit.agents.is_empty() && !unit.agents.iter().any(|id| export.answers(id)),
            is_uncertain: matches!(verdict, Verdict::CannotTell(_)),
            unplaced: Vec::new(),
            impact,
        };
        if let Verdict::DoesNotFit(shortfalls) = verdict {
            // Count only instances that can move. Spare capacity would not help the others.
            let movable = shortfalls
                .into_iter()
                .filter(|one| one.cause == Cause::Room);
            risk.unplaced = movable.map(|one| (one.name.into(), one.missing)).collect();
        }
        risk.is_uncertain &= export.frameworks.iter().any(|one| one.apps().is_some());
        self.risks.push(risk);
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

/// Puts the units with the most cpus of apps first, in case the step budget runs out.
fn by_size(export: &Export, mut units: Vec<Unit>) -> Vec<Unit> {
    let mut cpus: BTreeMap<&AgentId, i64> = BTreeMap::new();
    let schedulers = export.frameworks.iter().filter(|one| one.apps().is_some());
    for task in schedulers.flat_map(|one| &one.tasks) {
        *cpus.entry(&task.agent_id).or_default() += task.resources.scalar("cpus").milli();
    }
    units.sort_by_cached_key(|unit| {
        Reverse(
            unit.agents
                .iter()
                .filter_map(|id| cpus.get(id))
                .sum::<i64>(),
        )
    });
    units
}
