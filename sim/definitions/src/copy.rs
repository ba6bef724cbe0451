//! Prepares a run that starts from a snapshot of a real cluster (`cluster.copy`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::placement::Reliability;
use tepui_apps::{Config, PathId, Services, Task};
use tepui_core::ids::{AgentId, ExecutorId};
use tepui_core::model::{CommandInfo, ExecutorInfo, FrameworkInfo, Label, TaskInfo};
use tepui_core::placement::GROUP_LABEL;
use tepui_export::{AgentState, Apps, Export, Framework, Group, file};
use tepui_sim::run::{InitialAgent, InitialContainer, InitialScheduler, InitialState};
use tepui_sim::scenario::{Scenario, Workload};
use tepui_sim_workloads::own::{Condition, Defects, Existing, ExistingInstances};

/// A framework without a scheduler must outlast every run.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// A cluster snapshot in which only the app scheduler's tasks and preemptible tasks are simulated.
/// Other workloads are represented only by the resources that they occupy.
pub(crate) struct Copy {
    pub export: Export,
    /// The app scheduler, in the state in which a new leader would restore it.
    pub services: Option<Services>,
    /// Other frameworks with their preemptible tasks. They are not in `export`.
    preemptible: Vec<Framework>,
}

/// Removes all frameworks but the schedulers of apps, and returns those with preemptible tasks.
/// Their other tasks become load.
fn take_preemptible(export: &mut Export) -> Vec<Framework> {
    let mut kept = BTreeSet::new();
    for framework in &export.frameworks {
        let tasks = framework.tasks.iter();
        let tasks = tasks.filter(|task| framework.apps().is_some() || export.is_preemptible(task));
        kept.extend(tasks.map(|task| (framework.info.id.clone(), task.id.clone())));
    }
    export.retain_tasks(&|info, task| kept.contains(&(info.id.clone(), task.id.clone())));
    export.retain_whole_groups();
    let mut others = Vec::from_iter(export.frameworks.extract_if(.., |one| one.apps().is_none()));
    others.retain(|one| !one.tasks.is_empty());
    for other in &mut others {
        let info = Arc::make_mut(&mut other.info);
        info.failover_timeout = FAILOVER_TIMEOUT;
        // A run begins with a restart of the agents, which other tasks would not survive.
        info.checkpoint = true;
        // No scheduler would acknowledge `TASK_KILLING`, which would delay the task's last update.
        info.capabilities.task_killing_state = false;
    }
    others
}

fn label_of(group: Group) -> Label {
    Label {
        key: GROUP_LABEL.into(),
        value: Some(group.id.to_string()),
    }
}

impl Copy {
    pub(crate) fn of(scenario: &Scenario) -> Result<Option<Copy>, String> {
        let Some(document) = &scenario.cluster.copy else {
            return Ok(None);
        };
        let mut export = file::read(document).map_err(|why| format!("it {why}"))?;
        let preemptible = take_preemptible(&mut export);
        if export.frameworks.len() > 1 {
            return Err("it has several schedulers of apps: save it with --framework".into());
        }
        let apps = export.frameworks.first().and_then(Framework::apps);
        let services = apps
            .map(|apps| apps.restore(export.taken_at))
            .transpose()
            .map_err(|why| why.to_string())?;
        // Drop the tasks for which no program can be simulated. The scheduler would kill them
        // immediately.
        export.retain_tasks(&|_, task| {
            let id = Task::instance_of(&task.id);
            services.as_ref().is_some_and(|all| all.task(&id).is_some())
        });
        Ok(Some(Copy {
            export,
            services,
            preemptible,
        }))
    }

    pub fn apps(&self) -> Option<&Apps> {
        self.export.frameworks.first()?.apps()
    }

    /// The settings of the scheduler, with its principal set explicitly. A secure master would take
    /// the principal from the scheduler's certificate, but a simulated scheduler has no
    /// certificate.
    pub fn config(&self) -> Option<Config> {
        let mut config = self.apps()?.config.clone();
        let subscribed = &self.export.frameworks.first()?.info;
        let framework = config.framework.get_or_insert_with(|| FrameworkInfo {
            id: None,
            ..FrameworkInfo::clone(subscribed)
        });
        framework.principal.clone_from(&subscribed.principal);
        Some(config)
    }

    /// The ids of all apps.
    pub fn ids(&self) -> Vec<PathId> {
        let views = self
            .services
            .iter()
            .flat_map(|all| all.apps(&PathId::root()));
        views.map(|view| view.definition.app.id.clone()).collect()
    }

    /// The containers on each agent.
    fn containers(&self, framework: &Framework) -> BTreeMap<AgentId, Vec<InitialContainer>> {
        let executors: BTreeMap<_, _> = framework
            .executors
            .iter()
            .map(|one| ((&one.agent_id, &one.id), one))
            .collect();
        let mut containers: BTreeMap<AgentId, Vec<InitialContainer>> = BTreeMap::new();
        let mut places: BTreeMap<(&AgentId, &ExecutorId), usize> = BTreeMap::new();
        for task in &framework.tasks {
            let services = framework.apps().and(self.services.as_ref());
            let record = services.and_then(|all| all.task(&Task::instance_of(&task.id)));
            let app = record.map(|record| &record.definition.app);
            let key = task.executor_id.as_ref().map(|id| (&task.agent_id, id));
            let executor = key.and_then(|key| executors.get(&key)).map(|one| {
                Arc::new(ExecutorInfo {
                    executor_id: one.id.clone(),
                    framework_id: framework
                        .info
                        .id
                        .clone()
                        .expect("a snapshot contains the ids"),
                    command: match one.is_default || app.is_some() {
                        true => CommandInfo::default(),
                        false => CommandInfo::shell("program"),
                    },
                    resources: one.resources.clone(),
                    name: String::new(),
                    data: Arc::default(),
                    shutdown_grace: None,
                    verbatim: Arc::default(),
                })
            });
            let is_pod = match app {
                Some(app) => app.pod.is_some(),
                None => executor
                    .as_ref()
                    .is_some_and(|one| one.command.value.is_empty()),
            };
            let has_command = executor.is_none() || is_pod;
            let info = Arc::new(TaskInfo {
                task_id: task.id.clone(),
                name: task.name.clone(),
                agent_id: task.agent_id.clone(),
                resources: task.resources.clone(),
                executor: executor.clone(),
                command: has_command.then(|| CommandInfo::shell("program")),
                data: Arc::default(),
                labels: Vec::from_iter(task.group.map(label_of)),
                kill_grace: services.zip(app).and_then(|(_, app)| app.grace_period()),
                verbatim: Arc::default(),
                mounts: Vec::new(),
            });
            let on_agent = containers.entry(task.agent_id.clone()).or_default();
            let place = match key {
                Some(key) => *places.entry(key).or_insert(on_agent.len()),
                None => on_agent.len(),
            };
            if place == on_agent.len() {
                on_agent.push(InitialContainer {
                    framework: Arc::clone(&framework.info),
                    executor,
                    tasks: Vec::new(),
                });
            }
            on_agent[place].tasks.push((info, task.is_healthy));
        }
        containers
    }
}

/// Lists the app instances that are running in the snapshot.
#[must_use]
pub fn existing_instances(export: &Export, services: &Services) -> ExistingInstances {
    let mut instances = ExistingInstances::new();
    let defects = defects(export, services);
    let frameworks = export.frameworks.iter().filter(|one| one.apps().is_some());
    for running in frameworks.flat_map(|framework| &framework.tasks) {
        let id = Task::instance_of(&running.id);
        let Some(task) = services.task(&id) else {
            continue;
        };
        // Treat a task of a version that always fails as failing, even if it has passed a health
        // check: it is about to crash.
        let condition = if export.answers(&running.agent_id) && !defects.has_version_of(task) {
            Condition::of(task)
        } else {
            Condition::Failing
        };
        let existing = instances.entry(id).or_insert_with(|| Existing {
            task: Arc::clone(task),
            condition,
            processes: 0,
        });
        existing.processes += 1;
    }
    instances
}

/// Finds the conditions that make tasks fail in the snapshot, so that the run can reproduce them.
#[must_use]
pub fn defects(export: &Export, services: &Services) -> Defects {
    let mut defects = Defects::default();
    for apps in export.frameworks.iter().filter_map(Framework::apps) {
        // Ignoring an error is safe here, because the scheduler was already restored from the same
        // entries.
        (defects.missing_volumes).extend(apps.missing_volumes().unwrap_or_default());
    }
    for view in services.apps(&PathId::root()) {
        for version in services.launched_versions(&view.definition.app.id) {
            let answers = |id: &AgentId| export.answers(id);
            if services.reliability(&version.app, export.taken_at, &answers) == Reliability::Fails {
                let own = defects.versions.entry(version.app.id.clone()).or_default();
                own.push(Arc::clone(&version.app));
            }
        }
    }
    defects
}

/// The agents on which the scheduler would start tasks, given enough free capacity.
pub(crate) fn open_agents(export: &Export) -> Vec<tepui_workload::Agent> {
    let mut open = Vec::new();
    for (id, agent) in &export.agents {
        if export.takes_tasks(id) {
            open.push(export.described(id, agent));
        }
    }
    open
}

pub(crate) fn initial_state(scenario: &Scenario) -> Result<InitialState, String> {
    let copy = Copy::of(scenario)?.expect("the caller checked that the agent exists");
    let export = &copy.export;
    let mut state = InitialState {
        wall: export.taken_at,
        settings: export.settings.clone(),
        operator: export.operator.clone(),
        gone: export.gone.clone().into_iter().collect(),
        ..InitialState::default()
    };
    let mut containers = BTreeMap::new();
    if let (Some(framework), Some(apps)) = (export.frameworks.first(), copy.apps()) {
        let name = scenario.workload.iter().find_map(|entry| match entry {
            Workload::Apps(apps) => Some(apps.name.clone()),
            _ => None,
        });
        state.scheduler = Some(InitialScheduler {
            name: name.ok_or("it has apps: add `apps: {}` to the workload")?,
            framework_id: framework
                .info
                .id
                .clone()
                .expect("a snapshot contains the ids"),
            entries: apps.entries(),
        });
        containers = copy.containers(framework);
    }
    for framework in &copy.preemptible {
        for (id, more) in copy.containers(framework) {
            containers.entry(id).or_default().extend(more);
        }
    }
    for (id, agent) in &export.agents {
        let reserved = agent.with_load_reserved();
        let mut agent = reserved.map_err(|why| format!("agent {id}: {why}"))?;
        // Clear the agent's host identity, because simulated hosts have no certificates.
        Arc::make_mut(&mut agent.info).host = None;
        match agent.state {
            AgentState::Unreachable(since) => {
                state.unreachable.push((agent.info, since));
                continue;
            }
            AgentState::Closed => {
                let marks = &mut state.operator.marks;
                marks.entry(id.clone()).or_default();
            }
            AgentState::Connected | AgentState::Silent => {}
        }
        state.agents.push(InitialAgent {
            info: Arc::unwrap_or_clone(agent.info),
            kept: agent.kept,
            containers: containers.remove(id).unwrap_or_default(),
        });
    }
    Ok(state)
}
