//! Predicts from an [`Export`] whether a change fits, and whether apps survive an outage of agents.
//!
//! Tasks are placed by the schedulers' own [`Pool`](tepui_workload::Pool), on offers that are
//! generated from the export. Time is not simulated: a new task is ready immediately, and a
//! change's canaries are promoted. Work that the export does not show as waiting, such as the next
//! run of a job, is ignored.
//!
//! Where apps compete, the result may depend on which one gets an offer first. The result is then
//! [`Verdict::Fits`] only if that is proven for any order, or if all orders were tried.
//!
//! | module | contents |
//! |---|---|
//! | `change`, `outage` | turn a question into the apps that need capacity |
//! | `impact` | what an outage means for domains, the leader and data |
//! | `restarts` | the apps that an outage of their dependencies may restart |
//! | `orders` | tries their orders, and reaches the verdict |
//! | `proof` | proves that there is capacity in any order |
//! | `work`, `progress` | the rules of one app, and its kills and launches in one order |
//! | `preemption` | the tasks that the master would stop, and the capacity that it holds |
//! | `named` | the agents of named volumes, and the choice of one for a new set |
//! | `jobs`, `networks` | the agents that jobs can use, and the networks that are known to exist |
//! | `agents`, `available`, `quota` | what is free before and during one order, and the offers |
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod agents;
mod available;
mod change;
mod edges;
pub mod impact;
mod jobs;
mod named;
mod networks;
mod orders;
mod outage;
mod preemption;
mod progress;
mod proof;
mod quota;
mod restarts;
#[cfg(any(test, feature = "sample"))]
pub mod sample;
mod verdict;
mod work;

pub use change::Prediction;
pub use jobs::{JOB_KINDS_MAX, JobAgents, job_agents, runs_without_retry};
pub use networks::{Joining, UsedNetworks};
pub use outage::Outage;
pub use verdict::{Cause, Error, Name, Preempted, Shortfall, Uncertainty, Verdict};

use agents::Agents;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::vec::Vec;
use available::{Arrival, Available};
use core::cell::OnceCell;
use named::NamedVolumes;
use progress::Progress;
use tepui_apps::placement::Reliability;
use tepui_apps::{PathId, Services};
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Resources;
use tepui_export::{Export, plain};
use work::Work;

/// The computation budget for all predictions of one [`Capacity`], unless [`Capacity::set_steps`]
/// is called. A step is one check of an agent, and this many take a few seconds.
pub const STEPS_DEFAULT: u64 = 50_000_000;

/// A model of a cluster that can be reused for many predictions, because a prediction does not
/// change it.
#[derive(Debug)]
pub struct Capacity<'a> {
    agents: Agents<'a>,
    schedulers: BTreeMap<FrameworkId, Services>,
    /// For each scheduler, with those of the changes passed to [`Capacity::assume`].
    volumes: BTreeMap<FrameworkId, Rc<NamedVolumes>>,
    apps: Vec<Rc<Work>>,
    /// For each agent, the app instances on it. Each is a pair of the app's index in `apps` and the
    /// instance's index within that app.
    instances: Vec<Vec<(usize, usize)>>,
    /// The apps that can launch or kill tasks now.
    advancing: Vec<Progress>,
    /// The apps that wait for capacity, and take it first when some becomes free.
    stuck: Vec<Progress>,
    /// The apps that keep failing, as if their next tasks started now.
    retrying: Vec<Progress>,
    /// The apps of the changes passed to [`Capacity::assume`], in the order of their deployment
    /// steps.
    earlier: Vec<Progress>,
    /// The resources that other waiting tasks need. These tasks are not in `stuck`, but they also
    /// take capacity as soon as it becomes free.
    waiting: Resources,
    /// The part of `waiting` that may not be preemptible once it runs.
    waiting_unyielding: Resources,
    /// See [`Capacity::skip_victims`].
    names_victims: bool,
    jobs: OnceCell<Vec<JobAgents<'a>>>,
    links: OnceCell<impact::Links>,
}

impl<'a> Capacity<'a> {
    /// Builds the model, in time proportional to the number of agents and tasks.
    ///
    /// # Errors
    /// If the export is damaged.
    pub fn of(export: &'a Export) -> Result<Capacity<'a>, Error> {
        let mut agents = Agents::of(export)?;
        let mut schedulers = BTreeMap::new();
        let mut volumes = BTreeMap::new();
        let mut placements = Vec::new();
        for framework in &export.frameworks {
            let Some((apps, id)) = framework.apps().zip(framework.info.id.as_ref()) else {
                continue;
            };
            let services = apps.restore(export.taken_at)?;
            for view in services.apps(&PathId::root()) {
                let Some(placement) = services.placement(&view.definition.app.id) else {
                    continue;
                };
                for task in &placement.ending {
                    agents.release(id, &task.id);
                }
                placements.push((framework, id, placement));
            }
            agents.networks.add(&services);
            agents.add_known_volumes(&services);
            if let Some(counts) = services.volume_counts() {
                agents.volume_counts.insert(id.clone(), counts.clone());
            }
            agents.missing_volumes.extend(apps.missing_volumes()?);
            volumes.insert(id.clone(), Rc::new(NamedVolumes::of(framework, &services)));
            schedulers.insert(id.clone(), services);
        }
        agents.sort();
        let mut apps = Vec::new();
        let mut retrying = Vec::new();
        for (framework, id, placement) in placements {
            let (services, volumes) = (&schedulers[id], &volumes[id]);
            let app_id = placement.definition.app.id.clone();
            let work = Work::of_app(&agents, framework, services, volumes, placement);
            if work.retries_in_free_capacity(export)
                && let Some(placement) = services.placement(&app_id)
            {
                let works = Reliability::Works;
                let work = Work::assuming(works, &agents, framework, services, volumes, placement);
                retrying.push(Progress::of_missing(&Rc::new(work)));
            }
            apps.push(Rc::new(work));
        }
        retrying.retain(|one| one.missing() > 0 && one.work.why_blocked.is_none());
        let mut capacity = Capacity {
            apps,
            retrying,
            instances: alloc::vec![Vec::new(); agents.all.len()],
            agents,
            schedulers,
            volumes,
            advancing: Vec::new(),
            stuck: Vec::new(),
            earlier: Vec::new(),
            waiting: plain(&export.waiting),
            waiting_unyielding: plain(&export.waiting_unyielding()),
            names_victims: true,
            jobs: OnceCell::new(),
            links: OnceCell::new(),
        };
        capacity.index_apps();
        Ok(capacity)
    }

    /// For an app with volumes: how many of its `missing` instances have no reservation that is
    /// large enough or can be enlarged now.
    fn unreserved(&self, work: &Work, missing: usize) -> usize {
        let mut available = Available::new(&self.agents);
        let idle = work.idle.iter().take(missing);
        missing - idle.filter(|one| available.relaunch(work, one)).count()
    }

    fn index_apps(&mut self) {
        for (app, work) in self.apps.iter().enumerate() {
            for (index, instance) in work.instances.iter().enumerate() {
                self.instances[instance.agent].push((app, index));
            }
            let mut progress = Progress::new(work);
            progress.stops_at_canaries = work.canaries > 0 && !work.promotes_itself;
            if work.keeps_failing && work.has_volumes() {
                // The app's tasks keep failing, so they never count as instances. Their
                // reservations remain after each failure, however, and so use capacity.
                let amounts =
                    proof::times(&work.amounts(), self.unreserved(work, progress.missing()));
                agents::add(&mut self.waiting, &plain(&amounts));
                agents::add(&mut self.waiting_unyielding, &plain(&amounts));
            }
            if progress.is_settled() || work.why_blocked.is_some() {
                continue;
            }
            let mut trial = progress.begin();
            let available = &mut Available::new(&self.agents);
            let advances = trial.kill(available)
                || trial.launch(available, Arrival::EmptiestFirst)
                || trial.preempt(available);
            trial.end();
            if advances || self.agents.is_spent() {
                self.advancing.push(progress);
            } else {
                self.stuck.push(progress);
            }
        }
    }

    /// Sets the computation budget for all following predictions together. See [`STEPS_DEFAULT`].
    pub fn set_steps(&mut self, steps: u64) {
        self.agents.steps.set(steps);
    }

    /// Allows the verdict [`Verdict::Fits`] even if tasks must be preempted. That is much faster,
    /// because choosing them takes a pass over all agents. It has no effect if the victims may be
    /// apps, because [`Self::impact`] must then know about them.
    pub fn skip_victims(&mut self) {
        let may_stop_apps = self.preemptible_apps().next().is_some();
        self.names_victims = may_stop_apps;
    }

    /// Whether the budget is spent, so that all further predictions return
    /// [`Uncertainty::TooLarge`].
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.agents.is_spent()
    }

    /// Returns how many instances of the app `id` are running or starting. Instances that keep
    /// failing are not counted.
    #[must_use]
    pub fn instances(&self, scheduler: &FrameworkId, id: &PathId) -> usize {
        let app = self.index_of(scheduler, id);
        app.map_or(0, |app| self.apps[app].instances.len())
    }

    /// Whether the app `id` exists, and is on the cluster network.
    #[must_use]
    pub fn is_on_network(&self, scheduler: &FrameworkId, id: &PathId) -> bool {
        let app = self.index_of(scheduler, id);
        app.is_some_and(|app| self.apps[app].is_on_network)
    }

    fn index_of(&self, scheduler: &FrameworkId, id: &PathId) -> Option<usize> {
        let mut apps = self.apps.iter();
        apps.position(|work| work.framework_id == *scheduler && work.name.id == id.as_str())
    }

    /// The apps that have all their instances, have no rolling update in progress, and are not tied
    /// to agents.
    pub fn movable_apps(&self) -> impl Iterator<Item = (&FrameworkId, &Name)> {
        let apps = self.apps.iter().filter(|work| {
            let is_complete = work.wanted > 0 && work.instances.len() == work.wanted;
            is_complete && !work.is_changing && !work.is_held && !work.is_tied_to_agents()
        });
        apps.map(|work| (&work.framework_id, &work.name))
    }
}

#[cfg(test)]
mod tests;
