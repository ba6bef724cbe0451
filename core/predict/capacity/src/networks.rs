//! What an export shows about container networks. It lists the hosts of the cluster network. Other
//! networks are only known from the tasks that run in them.

use crate::{Name, Uncertainty};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use tepui_apps::{App, PathId, Services};
use tepui_core::ids::AgentId;
use tepui_core::resources::Scalar;
use tepui_core::time::{Now, Time};
use tepui_export::Export;
use tepui_jobs::Job;
use tepui_workload::{Census, Needs, Network};

/// How many containers the `/24` of a host has addresses for. Placement does not consider this.
pub const CONTAINERS_PER_HOST_MAX: usize = 253;

/// The named networks in which tasks of apps have started, and the hosts of the cluster network.
#[derive(Clone, Debug, Default)]
pub struct UsedNetworks {
    named: BTreeSet<String>,
    /// The agents on the cluster network, each with its number of instances there.
    members: BTreeMap<AgentId, usize>,
    /// The members that have reported that they cannot use the cluster network.
    unusable: BTreeSet<AgentId>,
}

/// Tasks that are to start on the cluster network.
#[derive(Clone, Debug)]
pub struct Joining<'a> {
    /// The app or job.
    pub name: &'a Name,
    /// What each task needs.
    pub needs: &'a Needs,
    /// How many tasks start.
    pub count: usize,
    /// Whether they may start outside the masters' region.
    pub asks_for_regions: bool,
}

fn names(app: &App) -> impl Iterator<Item = &String> {
    let named = match &app.network {
        Network::Named(_) if app.network.is_cluster() => &[][..],
        Network::Named(all) => &all[..],
        Network::Host | Network::Bridge | Network::None => &[],
    };
    named.iter().map(|network| &network.name)
}

/// How many times `each` fits into `total`.
fn fitting(total: Scalar, each: Scalar) -> usize {
    let count = total.milli().checked_div(each.milli());
    count.map_or(usize::MAX, |count| count as usize)
}

impl UsedNetworks {
    /// Adds the networks of a scheduler's apps.
    pub fn add(&mut self, services: &Services) {
        let now = Now {
            mono: Time::ZERO,
            wall: Default::default(),
        };
        for host in services.network_hosts(now) {
            if host.problem.is_some() {
                self.unusable.insert(host.agent_id.clone());
            }
            self.members.entry(host.agent_id).or_default();
        }
        for view in services.apps(&PathId::root()) {
            for task in view.tasks.values() {
                let app = &task.definition.app;
                if app.network.is_cluster()
                    && let Some(count) = self.members.get_mut(&task.agent.id)
                {
                    *count += 1;
                }
                for name in names(app).filter(|_| task.started_at.is_some()) {
                    if !self.named.contains(name) {
                        self.named.insert(name.clone());
                    }
                }
            }
        }
    }

    /// Returns an uncertainty if the app needs a named network that may not exist.
    #[must_use]
    pub fn uncertainty(&self, app: &App) -> Option<Uncertainty> {
        let network = names(app).find(|name| !self.named.contains(*name))?;
        let name = Name {
            id: app.id.as_str().into(),
            scheduler: String::new(),
        };
        Some(Uncertainty::UnusedNetwork(name, network.clone()))
    }

    /// Returns an uncertainty if instances of apps may be placed on a host that cannot give them an
    /// address on the cluster network.
    #[must_use]
    pub fn of_instances(&self, export: &Export, joining: &[Joining<'_>]) -> Option<Uncertainty> {
        let joining = || joining.iter().filter(|one| one.count > 0);
        let name = joining().max_by_key(|one| one.count)?.name;
        let count: usize = joining().map(|one| one.count).sum();
        let cpus = joining().map(|one| one.needs.cpus).min()?;
        let mem = joining().map(|one| one.needs.mem).min()?;
        let stays_home = !joining().any(|one| one.asks_for_regions);
        for (id, agent) in &export.agents {
            let is_too_far = stays_home && export.is_remote(agent);
            if !export.takes_tasks(id) || is_too_far || self.unusable.contains(id) {
                continue;
            }
            let host = &agent.info.hostname;
            let Some(existing) = self.members.get(id) else {
                return Some(Uncertainty::NotOnNetwork(name.clone(), host.clone()));
            };
            // Offers may arrive one at a time, so one host can get all that fit on it.
            let total = &agent.info.resources;
            let most = fitting(total.scalar("cpus"), cpus).min(fitting(total.scalar("mem"), mem));
            if existing + count.min(most) > CONTAINERS_PER_HOST_MAX {
                return Some(Uncertainty::NoAddress(name.clone(), host.clone()));
            }
        }
        None
    }

    /// Like [`Self::of_instances`], for the run of a job. The scheduler of jobs does not avoid the
    /// hosts that cannot use the network.
    #[must_use]
    pub fn of_run(&self, export: &Export, name: &Name, job: &Job) -> Option<Uncertainty> {
        if let Some(id) = self.unusable.iter().find(|id| export.takes_tasks(id)) {
            let host = export.agents.get(id)?.info.hostname.clone();
            return Some(Uncertainty::NotOnNetwork(name.clone(), host));
        }
        let run = Joining {
            name,
            needs: &job.needs(),
            count: 1,
            asks_for_regions: Census::new(&job.constraints).asks_for_regions(),
        };
        self.of_instances(export, &[run])
    }
}
