//! The export of a cluster, with the indices that a rehearsal needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::placement::Reliability;
use tepui_apps::{App, AppView, PathId, Services, VolumeState};
use tepui_capacity::{JOB_KINDS_MAX, job_agents};
use tepui_core::ids::AgentId;
use tepui_core::resources::Role;
use tepui_core::time::Wall;
use tepui_definitions::{Condition, Defects, defects, existing_instances};
use tepui_export::{Agent, AgentState, Export, Framework, Scheduler};
use tepui_jobs::Job;
use tepui_plan::cluster::Machine;
use tepui_workload::Census;

/// The maximum number of agents in a rehearsal. Larger rehearsals take minutes, and more memory
/// than most computers have.
const AGENTS_MAX: usize = 5_000;

/// An app in the rehearsed cluster, with the placement and readiness of its running instances.
pub struct Service {
    pub view: AppView,
    /// For each running instance of the app, the index of the machine on which it runs.
    pub homes: Vec<usize>,
    /// How many of the running instances are ready.
    pub serving: u32,
    /// The reliability of each version in which the app's tasks may start.
    pub reliability: Vec<Reliability>,
    /// The longest time that an instance has been running without becoming ready.
    pub starting_for: Duration,
    /// Whether the app is stable: it starts and stops no tasks, unless it is changed or loses a
    /// host.
    pub is_steady: bool,
}

impl Service {
    pub fn app(&self) -> &App {
        &self.view.definition.app
    }

    /// Whether the app has fewer instances than it should.
    pub fn waits(&self) -> bool {
        !self.app().every_agent && self.homes.len() < self.view.needed_tasks()
    }
}

/// One job, standing for all jobs with the same size and constraints, together with the machines on
/// which those jobs can run.
pub struct JobPlaces {
    pub job: Job,
    /// The open machines on which a run would fit if they were empty.
    pub machines: Vec<usize>,
}

/// An exported cluster, with the machines, apps and jobs that a rehearsal derives from the export.
pub struct Cluster {
    /// The exported state of the cluster, which contains at most one app scheduler and one job
    /// scheduler.
    pub export: Export,
    /// The agents that are not unreachable, in the order of the export. Only their names and
    /// attributes are set.
    pub machines: Vec<Machine>,
    pub agent_ids: Vec<AgentId>,
    /// The service scheduler, in the state in which a new leader starts.
    pub services: Option<Services>,
    pub apps: BTreeMap<String, Service>,
    pub jobs: Vec<JobPlaces>,
    pub defects: Defects,
    /// Notes for the user about the parts of the cluster that the rehearsal leaves out.
    pub notes: Vec<String>,
}

/// Selects one scheduler of a kind. The others are treated as ordinary frameworks.
///
/// `selector` is a framework's name or ID. If it is empty, the only scheduler is selected, or the
/// one named `usual`.
pub(crate) fn choose_scheduler(
    export: &mut Export,
    is_of_kind: fn(&Scheduler) -> bool,
    selector: &str,
    usual: &str,
) -> Result<(), String> {
    let all = export.frameworks.iter();
    let all = Vec::from_iter(all.filter(|one| one.scheduler.as_ref().is_some_and(is_of_kind)));
    if selector.is_empty() && all.len() <= 1 {
        return Ok(());
    }
    let wanted = if selector.is_empty() { usual } else { selector };
    let is_wanted = |one: &Framework| {
        one.info.name == wanted || one.info.id.as_ref().is_some_and(|id| id.as_str() == wanted)
    };
    if !all.iter().any(|one| is_wanted(one)) {
        let names = Vec::from_iter(all.iter().map(|one| one.info.name.as_str())).join(", ");
        return Err(match selector {
            "" => format!("there are several schedulers ({names}): choose one with --framework"),
            _ => format!("there is no scheduler {selector}: `tepui frameworks` lists them"),
        });
    }
    let is_other =
        |one: &Framework| one.scheduler.as_ref().is_some_and(is_of_kind) && !is_wanted(one);
    (export.add_waiting_apps(&|framework, _| is_other(framework)))
        .map_err(|why| why.to_string())?;
    for other in export.frameworks.iter_mut().filter(|one| is_other(one)) {
        other.scheduler = None;
    }
    Ok(())
}

fn machine(export: &Export, id: &AgentId, agent: &Agent) -> Machine {
    let described = tepui_workload::Agent::of_info(id, &agent.info);
    let mut attributes: BTreeMap<String, String> = described.attributes.into_iter().rev().collect();
    if let Some(domain) = described.domain {
        attributes.insert("@region".into(), domain.region);
        attributes.insert("@zone".into(), domain.zone);
    }
    Machine {
        name: id.to_string(),
        hostname: described.hostname,
        alias: export.host_name(id).into(),
        attributes,
        ..Machine::default()
    }
}

impl Cluster {
    /// Indexes an export. `name` is used in error messages.
    pub(crate) fn of(name: &str, export: Export) -> Result<Cluster, String> {
        let present = export
            .agents
            .iter()
            .filter(|(_, one)| !matches!(one.state, AgentState::Unreachable(_)));
        let (agent_ids, machines): (Vec<_>, Vec<_>) =
            (present.map(|(id, agent)| (id.clone(), machine(&export, id, agent)))).unzip();
        if !(1..=AGENTS_MAX).contains(&machines.len()) {
            let agents = machines.len();
            return Err(format!(
                "{name} has {agents} agents: a rehearsal needs 1 to {AGENTS_MAX}"
            ));
        }
        let apps = export.frameworks.iter().find_map(Framework::apps);
        let services = apps.map(|apps| apps.restore(export.taken_at)).transpose();
        let mut cluster = Cluster {
            services: services.map_err(|why| format!("{name}: {why}"))?,
            export,
            machines,
            agent_ids,
            apps: BTreeMap::new(),
            jobs: Vec::new(),
            defects: Defects::default(),
            notes: Vec::new(),
        };
        cluster.add_apps();
        cluster.add_jobs();
        Ok(cluster)
    }

    /// The index of an agent among the machines.
    pub fn machine_of(&self, agent_id: &AgentId) -> Option<usize> {
        self.agent_ids.binary_search(agent_id).ok()
    }

    pub fn agent(&self, machine: usize) -> &Agent {
        &self.export.agents[&self.agent_ids[machine]]
    }

    /// Whether tasks may have to leave this machine even without the rehearsed change.
    fn is_leaving(&self, machine: usize) -> bool {
        let agent = self.agent(machine);
        let operator = &self.export.operator;
        let mark = operator.marks.get(&self.agent_ids[machine]);
        agent.state == AgentState::Silent
            || mark.is_some_and(|mark| mark.drain.is_some())
            || (operator.machine_of(&agent.info.hostname, &agent.info.ip)).is_some()
    }

    fn age(&self, at: Wall) -> Duration {
        let millis = self.export.taken_at.0.saturating_sub(at.0);
        Duration::from_millis(millis.try_into().unwrap_or(0))
    }

    /// Whether an app that has `count` instances is complete, so that it waits for no further
    /// instance.
    fn has_all(&self, view: &AppView, count: usize) -> bool {
        let app = &view.definition.app;
        if !app.every_agent || app.instances == 0 {
            return count == view.needed_tasks();
        }
        let census = Census::new(&app.constraints);
        let covered = BTreeSet::from_iter(view.tasks.values().map(|task| &task.agent.id));
        let excluded = self.services.as_ref().map(|all| all.excluded_agents(app));
        let excluded = excluded.unwrap_or_default();
        self.export.agents.iter().all(|(id, agent)| {
            covered.contains(id)
                || excluded.contains(id)
                || !self.export.takes_tasks(id)
                || !census.matches(&self.export.described(id, agent))
        })
    }

    fn add_apps(&mut self) {
        let Some(services) = &self.services else {
            return;
        };
        let existing = existing_instances(&self.export, services);
        // Find the apps with volumes that are not attached. The scheduler may delete such volumes
        // at any time, which frees capacity.
        let volumes = services.volumes().into_iter();
        let unattached: BTreeSet<PathId> = volumes
            .filter(|volume| volume.state != VolumeState::Attached)
            .map(|one| one.definition.app.id.clone())
            .collect();
        let answers = |id: &AgentId| self.export.answers(id);
        let mut apps = BTreeMap::new();
        for view in services.apps(&PathId::root()) {
            let mut homes = Vec::new();
            let mut serving = 0;
            let mut starting_for = Duration::ZERO;
            for one in view.tasks.keys().filter_map(|id| existing.get(id)) {
                homes.extend(self.machine_of(&one.task.agent.id));
                match (one.condition, one.task.started_at) {
                    (Condition::Serving, _) => serving += 1,
                    (Condition::Starting, Some(started)) => {
                        starting_for = starting_for.max(self.age(started));
                    }
                    (Condition::Starting | Condition::Failing, _) => {}
                }
            }
            let app = &view.definition.app;
            let is_complete = serving == view.tasks.len() && self.has_all(&view, serving);
            let is_steady = is_complete
                && view.deployment.is_none()
                && !unattached.contains(&app.id)
                && !homes.iter().any(|machine| self.is_leaving(*machine));
            let service = Service {
                reliability: (services.launched_versions(&app.id).iter())
                    .map(|one| services.reliability(&one.app, self.export.taken_at, &answers))
                    .collect(),
                starting_for,
                is_steady,
                serving: serving as u32,
                homes,
                view: view.clone(),
            };
            apps.insert(app.id.to_string(), service);
        }
        self.defects = defects(&self.export, services);
        self.apps = apps;
    }

    fn add_jobs(&mut self) {
        let mut jobs = Vec::new();
        for one in job_agents(&self.export) {
            let machines = one.agents.iter().filter_map(|id| self.machine_of(id));
            jobs.push(JobPlaces {
                job: one.job.clone(),
                machines: machines.collect(),
            });
        }
        if jobs.len() == JOB_KINDS_MAX {
            let note = format!("Only {JOB_KINDS_MAX} different sizes of jobs are examined.");
            self.notes.push(note);
        }
        self.jobs = jobs;
    }

    pub fn framework_of_apps(&self) -> Option<&Framework> {
        let mut all = self.export.frameworks.iter();
        all.find(|framework| framework.apps().is_some())
    }

    pub fn framework_of_jobs(&self) -> Option<&Framework> {
        let mut all = self.export.frameworks.iter();
        all.find(|framework| framework.jobs().is_some())
    }

    pub fn jobs_role(&self) -> Option<&Role> {
        self.framework_of_jobs()?.info.roles.first()
    }

    /// The role in which the tasks of an app run.
    pub fn role_of<'a>(&'a self, app: &'a App) -> Option<&'a Role> {
        let apps = self.framework_of_apps()?.apps()?;
        Some(app.group_role().unwrap_or(&apps.config.role))
    }

    /// How many instances of an app are ready now.
    pub fn serving(&self, id: &str) -> u32 {
        self.apps.get(id).map_or(0, |service| service.serving)
    }
}
