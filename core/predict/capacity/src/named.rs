//! Named volumes. They bind the work that mounts them to their agent, and a new set of them needs
//! one agent for all its apps.

use crate::agents::Agents;
use crate::available::{Arrival, Available};
use crate::work::Work;
use crate::{Name, Uncertainty};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;
use tepui_apps::placement::VolumeDemand;
use tepui_apps::{Access, App, NamedVolumeView, PathId, Services};
use tepui_core::ids::AgentId;
use tepui_export::{Framework, Gap};
use tepui_workload::{Agent, Census, Mount, Needs};

/// Volumes that wait for space on one agent. See [`VolumeDemand`].
#[derive(Debug)]
pub struct NewSet {
    pub volumes: Vec<PathId>,
    is_growth: bool,
    is_undecided: bool,
    /// Each describes what one offer must contain as a single task.
    attempts: Vec<Work>,
    space: Work,
}

/// The named volumes of one scheduler, now or after a change.
#[derive(Debug, Default)]
pub struct NamedVolumes {
    views: BTreeMap<PathId, NamedVolumeView>,
    /// By the id of each of their volumes.
    sets: BTreeMap<PathId, Rc<NewSet>>,
}

/// What has become of the new sets in one order of placements.
#[derive(Clone, Debug, Default)]
pub struct Placing {
    pending: Vec<Rc<NewSet>>,
    /// Whether none of `pending` fits, and nothing has become free since that was found.
    pub is_stuck: bool,
    agents: BTreeMap<PathId, AgentId>,
}

impl NewSet {
    fn of(framework: &Framework, demand: VolumeDemand) -> NewSet {
        let name = demand.volumes[0].shown();
        let work = |needs: Needs, census: Census| Work {
            census: RefCell::new(census),
            excluded: demand.excluded.clone(),
            ..Work::new(framework, &name, demand.role.clone(), needs, 1)
        };
        let mut attempts = Vec::new();
        for (only, needs) in &demand.attempts {
            let mut census = demand.census.clone();
            if only.is_some() {
                census.pin(only.clone());
            }
            attempts.push(work(needs.clone(), census));
        }
        NewSet {
            space: work(demand.space.clone(), Census::default().in_any_region()),
            volumes: demand.volumes,
            is_growth: demand.is_growth,
            is_undecided: demand.is_undecided,
            attempts,
        }
    }

    /// Work that is complete once the volumes have their space.
    pub fn as_work(self: &Rc<Self>, framework: &Framework) -> Work {
        let space = &self.space;
        let role = space.role.clone();
        let mut work = Work::new(framework, &space.name.id, role, Needs::default(), 1);
        work.is_volume = true;
        work.wait_for(self);
        work
    }

    /// Explains why the volumes do not get their space.
    pub fn why_waiting(&self, available: &Available<'_>) -> String {
        let attempt = &self.attempts[0];
        let what = if self.is_growth {
            "cannot grow on its host"
        } else if attempt.census.borrow().pinned().is_some() {
            "must be on the host of the other volumes of its apps"
        } else {
            "needs one host that suits all its apps, and has capacity for all their instances"
        };
        let why = available.explain(attempt);
        format!("The volume {} {what}. {why}", attempt.name)
    }
}

impl Work {
    fn wait_for(&mut self, set: &Rc<NewSet>) {
        self.new_set = Some(Rc::clone(set));
        self.depends_on_first_choice = true;
        if set.is_undecided {
            self.doubt(Uncertainty::Operation(set.space.name.id.clone()));
        }
    }
}

/// Whether tasks of the two definitions must not run at the same time.
pub fn are_rival_writers(one: &App, other: &App) -> bool {
    one.mounts().iter().any(|mount| {
        let theirs = other.access_to(&mount.volume);
        theirs.is_some_and(|theirs| theirs.conflicts_with(Access::of(mount)))
    })
}

impl NamedVolumes {
    pub fn of(framework: &Framework, services: &Services) -> NamedVolumes {
        let mut all = NamedVolumes::default();
        for view in services.named_volumes() {
            all.views.insert(view.id.clone(), view);
        }
        for demand in services.volume_demands() {
            let set = Rc::new(NewSet::of(framework, demand));
            for id in &set.volumes {
                all.sets.insert(id.clone(), Rc::clone(&set));
            }
        }
        all
    }

    /// The volume that a stored mount refers to.
    pub fn find(&self, mount: &Mount) -> Option<&NamedVolumeView> {
        self.views.get(&PathId::of_volume_name(&mount.volume)?)
    }

    /// The space that a volume waits for.
    pub fn set_of(&self, id: &PathId) -> Option<&Rc<NewSet>> {
        self.sets.get(id)
    }

    /// Binds `work` to the agent of the volumes that it mounts, or records why it cannot start.
    pub fn bind(&self, work: &mut Work, mounts: &[Mount], agents: &Agents<'_>) {
        let mut first: Option<(&str, &Arc<Agent>)> = None;
        for mount in mounts {
            let name = mount.volume.as_str();
            let Some(view) = self.find(mount) else {
                if agents.export.gaps.contains(&Gap::HiddenApps) {
                    work.has_hidden_volume = true;
                    work.doubt(Uncertainty::HiddenVolume(work.name.clone()));
                }
                work.block(format!(
                    "It waits for the volume {name}, which is not defined."
                ));
                continue;
            };
            check_data(work, view, agents);
            let Some(agent) = &view.agent else {
                match self.sets.get(&view.id) {
                    Some(set) => work.wait_for(set),
                    // The scheduler is still deciding about earlier data of this volume.
                    None => work.doubt(Uncertainty::NoVolumeHost(name.into())),
                }
                continue;
            };
            let (first_name, first_agent) = *first.get_or_insert((name, agent));
            if first_agent.id != agent.id {
                work.block(format!(
                    "Its volume {first_name} is on {}, but {name} is on {}: bring them together \
                     with `tepui volumes move`.",
                    first_agent.hostname, agent.hostname
                ));
            }
        }
        if let Some((_, agent)) = first {
            work.census.get_mut().pin(Some(agent.id.clone()));
            work.volume_host = Some(Arc::clone(agent));
        }
    }

    /// The other apps with a task beside which no task of `app` may start.
    pub fn rival_writers(&self, services: &Services, app: &App) -> BTreeSet<PathId> {
        let views = app.mounts().iter().filter_map(|mount| self.find(mount));
        let mut rivals = BTreeSet::new();
        for task_id in views.flat_map(|view| &view.tasks) {
            if let Some(task) = services.task(task_id)
                && task.kill.is_none()
                && *task.app_id() != app.id
                && are_rival_writers(app, &task.definition.app)
            {
                rivals.insert(task.app_id().clone());
            }
        }
        rivals
    }
}

/// Records what keeps `work` from mounting the volume, whatever the capacity.
fn check_data(work: &mut Work, view: &NamedVolumeView, agents: &Agents<'_>) {
    let name = view.id.shown();
    if view.definition.is_none() {
        work.block(format!(
            "It waits for the volume {name}, which has left its group's definition."
        ));
    }
    let is_missing = |key: &Arc<str>| agents.missing_volumes.contains(key);
    if view.key.as_ref().is_some_and(is_missing) {
        work.block(format!(
            "The data of the volume {name} is missing: see `tepui volumes`."
        ));
    }
    if agents.with_unknown_volumes.contains(&view.id) {
        let volume = Name {
            id: name.clone(),
            scheduler: work.name.scheduler.clone(),
        };
        work.uncertainty_if_fits = Some(Uncertainty::UnknownVolume(volume));
    }
    if agents.export.procedures.held.contains(&view.id) {
        work.doubt(Uncertainty::Operation(name));
    }
}

impl Placing {
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    fn agent_of(&self, set: &NewSet) -> Option<&AgentId> {
        set.volumes.iter().find_map(|id| self.agents.get(id))
    }

    /// Adds a set, unless it is known. A change may have given the known one further volumes.
    pub fn add(&mut self, set: &Rc<NewSet>) {
        let overlaps = |other: &Rc<NewSet>| set.volumes.iter().any(|id| other.volumes.contains(id));
        if self.agent_of(set).is_none() && !self.pending.iter().any(overlaps) {
            self.pending.push(Rc::clone(set));
            self.is_stuck = false;
        }
    }
}

impl Available<'_> {
    /// The agent of a new set, once it has one.
    pub fn agent_of_set(&mut self, set: &Rc<NewSet>, arrival: Arrival) -> Option<AgentId> {
        self.placing.add(set);
        self.place_sets(arrival);
        self.placing.agent_of(set).cloned()
    }

    /// Gives the pending sets their space where possible. The scheduler does that before it
    /// launches any task on the same offers.
    pub fn place_sets(&mut self, arrival: Arrival) {
        if self.placing.is_stuck || !self.placing.has_pending() {
            return;
        }
        // Here the instances of each set take their capacity at once, so that the next set does not
        // count on it.
        let mut set_aside = self.clone();
        for set in core::mem::take(&mut self.placing.pending) {
            let mut attempts = set.attempts.iter();
            let chosen = attempts.find_map(|attempt| {
                let agent = set_aside.place(attempt, 1, arrival).pop()?;
                attempt.census.borrow_mut().remove(&agent);
                self.agents.index(&agent.id)
            });
            let placed = chosen.and_then(|agent| {
                let allowance = &mut self.allowance(&set.space.role);
                self.place_on(&[agent], &set.space, 1, allowance).pop()
            });
            let Some(agent) = placed else {
                self.placing.pending.push(set);
                continue;
            };
            set.space.census.borrow_mut().remove(&agent);
            for id in &set.volumes {
                self.placing.agents.insert(id.clone(), agent.id.clone());
            }
        }
        self.placing.is_stuck = true;
    }
}
