//! Describes the choice of agents for named volumes to [predictions](crate::placement).

use crate::Writes;
use crate::api::{Change, Error, Intent};
use crate::definition::{Definition, PathId};
use crate::placement::VolumeDemand;
use crate::scheduler::{Services, Turn};
use crate::service::named_needs;
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::access::Rights;
use tepui_core::ids::AgentId;
use tepui_core::resources::{Role, Scalar};
use tepui_core::time::Now;
use tepui_workload::{Census, Needs};

impl Services {
    /// A copy that has accepted `change`, by force and with its volumes starting empty. Only its
    /// definitions and named volumes are up to date.
    ///
    /// # Errors
    /// If the scheduler would refuse the change.
    pub fn with_volumes_after(&self, change: &Change, now: Now) -> Result<Services, Error> {
        let mut after = self.clone();
        let step = &mut Writes::default();
        let turn = &mut Turn { now, step };
        let mut intent = Intent::of(change.clone(), true);
        let (planned, _) = after.prepare(&intent, &Rights::all(), now)?;
        intent.start_empty = planned.data.unconfirmed;
        let changed = after.change(&intent, turn)?;
        for volume in &changed.volumes {
            after.converge_volume(&volume.id, turn);
        }
        Ok(after)
    }

    /// The named volumes that wait for an agent or for more space.
    #[must_use]
    pub fn volume_demands(&self) -> Vec<VolumeDemand> {
        let mut demands = Vec::new();
        let mut unplaced: BTreeSet<&PathId> = self.shared.named.unplaced.keys().collect();
        while let Some(first) = unplaced.pop_first() {
            let Some(definition) = self.catalog.app(first) else {
                continue;
            };
            let demand = self.demand_of_set(definition);
            for id in &demand.volumes {
                unplaced.remove(id);
            }
            demands.push(demand);
        }
        let defined = self.catalog.volumes(&PathId::root());
        demands.extend(defined.filter_map(|definition| self.demand_of_growth(definition)));
        demands
    }

    fn role_of_volume(&self, definition: &Definition) -> Role {
        let own = definition.app.group_role();
        own.unwrap_or(&self.shared.config.role).clone()
    }

    fn demand_of_set(&self, first: &Definition) -> VolumeDemand {
        let mut new = self.new_volumes_beside(&first.app.id);
        let mut used: BTreeSet<AgentId> = BTreeSet::new();
        for definition in &new.apps {
            if let Some(service) = self.services.get(&definition.app.id) {
                let tasks = service.tasks().all().values();
                used.extend(tasks.map(|task| task.agent.id.clone()));
            }
        }
        let mut attempts = vec![(None, self.total_needs(&new, None))];
        for agent_id in used {
            let needs = self.total_needs(&new, Some(&agent_id));
            attempts.push((Some(agent_id), needs));
        }
        new.apps.clear();
        VolumeDemand {
            space: self.total_needs(&new, None),
            volumes: new.ids,
            is_growth: false,
            is_undecided: new.awaited.is_some(),
            role: self.role_of_volume(first),
            census: new.census,
            excluded: new.excluded,
            attempts,
        }
    }

    fn demand_of_growth(&self, definition: &Definition) -> Option<VolumeDemand> {
        let id = &definition.app.id;
        let site = self.shared.named.site(&id.shown())?;
        let lacking = definition.app.volume_mib().saturating_sub(site.size_mib);
        if lacking == 0 {
            return None;
        }
        let space = Needs {
            disk: Scalar::from_units(u32::try_from(lacking).unwrap_or(u32::MAX)),
            volumes: Vec::new(),
            ..named_needs(definition, &self.shared.config)
        };
        let mut census = Census::default();
        census.pin(Some(site.agent.id.clone()));
        Some(VolumeDemand {
            volumes: vec![id.clone()],
            is_growth: true,
            is_undecided: false,
            role: self.role_of_volume(definition),
            census,
            excluded: BTreeSet::new(),
            attempts: vec![(None, space.clone())],
            space,
        })
    }
}
