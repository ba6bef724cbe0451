//! An index of what apps serve and depend on, and of where volumes and their backups are.

use crate::Capacity;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_apps::{PathId, Services, VolumeState, balancer_labels};
use tepui_core::ids::AgentId;
use tepui_export::BackupCopy;

/// A domain, a path under one, or a TCP port.
#[derive(Debug)]
pub struct Domain {
    pub address: String,
    /// Whether the load balancer answers without the app.
    pub is_redirect: bool,
}

/// The attached volumes of one instance, or a named volume.
#[derive(Debug)]
pub struct Volume {
    pub owner: PathId,
    pub agent: AgentId,
    pub size_mib: Option<u64>,
    /// The agents of all volumes of the same app, including this one.
    pub all_agents: Rc<[AgentId]>,
    /// Those from which a restore can choose.
    pub backups: Vec<BackupCopy>,
}

#[derive(Debug, Default)]
pub struct Links {
    /// For each of the model's apps.
    pub domains: Vec<Vec<Domain>>,
    /// For the id of an app or a group, the indices of the apps that name it as a dependency.
    pub dependents: BTreeMap<String, Vec<usize>>,
    volumes: Vec<Volume>,
    /// Indices into `volumes`, by the agent that has the volume.
    by_agent: BTreeMap<AgentId, Vec<usize>>,
    /// The same, by each agent that has a backup of it.
    by_backup: BTreeMap<AgentId, Vec<usize>>,
}

fn domains(services: &Services, id: &str) -> Option<Vec<Domain>> {
    let id = PathId::parse(id).ok()?;
    let routes = services.routes(&id).into_iter().map(|route| {
        let site = route.publication.site();
        Domain {
            address: route.publication.address(),
            is_redirect: site.is_some_and(|site| site.redirect.is_some()),
        }
    });
    let view = services.app(&id)?;
    let labelled = BTreeSet::from_iter(balancer_labels::host_names(&view.definition.app.labels));
    let labelled = labelled.into_iter().map(|address| Domain {
        address,
        is_redirect: false,
    });
    Some(routes.chain(labelled).collect())
}

impl Links {
    pub fn of(capacity: &Capacity<'_>) -> Links {
        let mut links = Links::default();
        let mut of_groups = BTreeMap::new();
        for (scheduler, services) in &capacity.schedulers {
            let mut open = Vec::from_iter(services.group(&PathId::root()));
            while let Some(group) = open.pop() {
                of_groups.insert(
                    (scheduler, String::from(group.id.as_str())),
                    group.dependencies,
                );
                open.extend(group.groups);
            }
        }
        for (index, work) in capacity.apps.iter().enumerate() {
            let services = &capacity.schedulers[&work.framework_id];
            let own = domains(services, &work.name.id);
            links.domains.push(own.unwrap_or_default());
            let id = PathId::parse(&work.name.id);
            let groups = id.iter().flat_map(PathId::ancestors);
            let inherited = groups.filter_map(|id| of_groups.get(&(&work.framework_id, id.into())));
            let inherited = inherited.flatten().map(PathId::as_str);
            for id in work.awaited.iter().map(String::as_str).chain(inherited) {
                links.dependents.entry(id.into()).or_default().push(index);
            }
        }
        let topology = capacity.agents.export.topology.iter();
        let mut backups: BTreeMap<PathId, Vec<&BackupCopy>> = BTreeMap::new();
        for copy in topology.flat_map(|all| &all.backups) {
            if let Some(owner) = PathId::of_volume(&copy.volume) {
                backups.entry(owner).or_default().push(copy);
            }
        }
        for services in capacity.schedulers.values() {
            links.add_volumes(services, &backups);
        }
        links
    }

    fn add_volumes(&mut self, services: &Services, backups: &BTreeMap<PathId, Vec<&BackupCopy>>) {
        let mut views = services.volumes();
        views.retain(|view| view.state == VolumeState::Attached);
        let mut agents: BTreeMap<&PathId, Vec<AgentId>> = BTreeMap::new();
        for view in &views {
            let own = agents.entry(&view.definition.app.id).or_default();
            own.push(view.agent_id.clone());
        }
        let agents = agents.into_iter().map(|(id, all)| (id, Rc::from(all)));
        let agents: BTreeMap<&PathId, Rc<[AgentId]>> = agents.collect();
        for view in &views {
            let owner = &view.definition.app.id;
            let has_siblings = agents[owner].len() > 1;
            let mut copies = backups.get(owner).cloned().unwrap_or_default();
            // As in a restore, an app's only volume continues the backups of its earlier ones.
            if has_siblings || copies.iter().any(|copy| *copy.volume == *view.key) {
                copies.retain(|copy| *copy.volume == *view.key);
            }
            let index = self.volumes.len();
            for agent in copies.iter().filter_map(|copy| copy.agent.clone()) {
                self.by_backup.entry(agent).or_default().push(index);
            }
            let on_agent = self.by_agent.entry(view.agent_id.clone()).or_default();
            on_agent.push(index);
            let sizes = view
                .sizes
                .iter()
                .map(|size| size.milli().unsigned_abs() / 1000);
            self.volumes.push(Volume {
                owner: owner.clone(),
                agent: view.agent_id.clone(),
                size_mib: (!view.definition.app.is_unsized_volume()).then(|| sizes.sum()),
                all_agents: Rc::clone(&agents[owner]),
                backups: copies.into_iter().cloned().collect(),
            });
        }
    }

    pub fn volumes_on(&self, agent: &AgentId) -> impl Iterator<Item = &Volume> {
        let indices = self.by_agent.get(agent).into_iter().flatten();
        indices.map(|index| &self.volumes[*index])
    }

    /// The volumes of which this agent has a backup.
    pub fn backed_up_on(&self, agent: &AgentId) -> impl Iterator<Item = &Volume> {
        let indices = self.by_backup.get(agent).into_iter().flatten();
        indices.map(|index| &self.volumes[*index])
    }
}
