//! Creates an export from a leading master. This is apart from `tepui-export`, so that the tools
//! which only read exports do not depend on the master.

#![no_std]

extern crate alloc;

mod claims;
mod waiting;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use claims::{add_claims, groups};
use tepui_apps::{Config, LocatedImage, PathId, Services, export};
use tepui_core::access::{Action, Object, Secret, SharedMap};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::OperatorState;
use tepui_core::model::{AgentInfo, FrameworkInfo};
use tepui_core::placement::group_of;
use tepui_core::procedure::{Kind, Phase};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::DecodeError;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::{self, AgentPart, ClaimView, FrameworkPart, Snapshot, TaskPart};
use tepui_core_master::registry::{SchedulerRecord, SchedulerRecords};
use tepui_export::{
    APPS_PREFIX, Agent, AgentState, Apps, Executor, Export, Framework, Gap, Group, JOBS_PREFIX,
    Members, Scheduler, Task, Viewer, entries_of, without_program,
};
use tepui_jobs::{Activity, DefaultSize, Jobs};
use tepui_workload::SecretVersions;
use waiting::{add_waiting_framework, add_waiting_moves};

/// Finds the image of a task in an app scheduler's record. See [`export::locate_image`].
#[must_use]
pub fn locate_image(
    record: &SchedulerRecord,
    name: &str,
    login: Option<&str>,
) -> Option<LocatedImage> {
    export::locate_image(&entries_of(record.entries()), name, login)
}

/// The input for an export. It shares its values with the master, so it is cheap to take, and the
/// rest of the work can run on another thread.
#[derive(Debug)]
pub struct Source {
    snapshot: Snapshot,
    claims: Vec<ClaimView>,
    settings: leading::Config,
    operator: OperatorState,
    schedulers: SchedulerRecords,
    secrets: SharedMap<String, Secret>,
    host_agents: BTreeSet<AgentId>,
    members: Members,
    /// The name of an app scheduler that lacks [`APPS_PREFIX`].
    apps_name: Option<String>,
    /// The state of each scheduler from its own flight recording. `Some` only if the master is
    /// replayed from a recording, in which case the master has only placeholders for the
    /// schedulers' entries.
    recorded: Option<BTreeMap<FrameworkId, Recorded>>,
}

/// The state of a scheduler's leader in a flight recording.
#[derive(Clone, Debug)]
pub enum Recorded {
    /// The state of `tepui service`.
    Apps(Box<Services>),
    /// The state of `tepui cron`.
    Jobs(Box<Jobs>),
}

impl Source {
    /// Takes the state of a master. Returns `None` unless it is the leader.
    #[must_use]
    pub fn of(node: &MasterNode) -> Option<Source> {
        let leading = node.leading()?;
        let registry = node.registry();
        Some(Source {
            snapshot: leading.snapshot(),
            claims: claims::claims_of(leading),
            settings: leading.config().clone(),
            operator: registry.operator().clone(),
            schedulers: registry.schedulers().clone(),
            secrets: SharedMap::clone(&registry.access().secrets),
            host_agents: host_agents(node),
            members: members(node),
            apps_name: None,
            recorded: None,
        })
    }

    /// Uses the schedulers' state from their own flight recordings. Call this if the master is
    /// replayed from a recording.
    #[must_use]
    pub fn with_recorded(mut self, schedulers: BTreeMap<FrameworkId, Recorded>) -> Source {
        self.recorded = Some(schedulers);
        self
    }

    /// Takes the scheduler with this name for an app scheduler. Scenarios may choose any name.
    #[must_use]
    pub fn with_apps_named(mut self, name: &str) -> Source {
        self.apps_name = Some(name.into());
        self
    }

    fn runs_apps(&self, scheduler: &str) -> bool {
        scheduler.starts_with(APPS_PREFIX) || self.apps_name.as_deref() == Some(scheduler)
    }

    /// The export at the time `now`.
    ///
    /// # Errors
    /// If this release cannot read the entries of a scheduler.
    pub fn export(&self, now: Wall, viewer: &dyn Viewer) -> Result<Export, DecodeError> {
        let mut export = Export {
            taken_at: now,
            settings: self.settings.clone(),
            operator: self.operator.clone(),
            ..Export::default()
        };
        add_agents(&mut export, &self.snapshot);
        // A recording has neither the marks of load balancers nor the records of backups.
        if self.recorded.is_none() {
            export.add_masters(&self.members);
        }
        export.procedures.host_agents.clone_from(&self.host_agents);
        let mut hidden = BTreeSet::new();
        for part in &self.snapshot.frameworks {
            let id = part.info.id.as_ref();
            let mut records = self.schedulers.iter();
            let record = if viewer.sees_framework(&part.info) {
                records.find(|(_, record)| Some(&record.term().framework_id) == id)
            } else {
                None
            };
            let scheduler = match (record, &self.recorded) {
                (Some((name, record)), None) if self.runs_apps(name) => {
                    Some(stored_apps(&mut export, record, &part.info, viewer)?)
                }
                (Some((name, record)), None) if name.starts_with(JOBS_PREFIX) => {
                    Some(stored_jobs(&mut export, record, &part.info, viewer)?)
                }
                (Some(_), Some(recorded)) => add_recorded(
                    &mut export,
                    id.and_then(|id| recorded.get(id)),
                    &part.info,
                    viewer,
                ),
                (Some(_), None) | (None, _) => None,
            };
            match record {
                Some((_, record)) => add_waiting_moves(&mut export, record, part),
                None => add_waiting_framework(&mut export, part),
            }
            let has_apps = matches!(scheduler, Some(Scheduler::Apps(_)));
            let tasks = part
                .tasks
                .iter()
                .filter(|task| !has_apps && !viewer.sees_task(&part.info, &task.info));
            hidden.extend(tasks.map(|task| (id, &task.info.task_id)));
            export
                .frameworks
                .push(framework(part, &self.snapshot.agents, scheduler));
        }
        let visible: BTreeSet<_> = self
            .snapshot
            .frameworks
            .iter()
            .map(|part| &part.info)
            .filter(|info| viewer.sees_framework(info))
            .map(|info| &info.id)
            .collect();
        export.retain_tasks(&|info, task| !hidden.contains(&(info.id.as_ref(), &task.id)));
        export.retain_frameworks(&|framework| visible.contains(&framework.info.id));
        let sees_app = |id: &PathId| viewer.may(Action::ViewApps, &Object::app(id.as_str()));
        export.add_waiting_apps(&|_, id| !sees_app(id))?;
        export.retain_apps(&sees_app)?;
        add_claims(&mut export, &self.claims, &self.snapshot, viewer);
        redact(&mut export)?;
        add_secrets(&mut export, &self.secrets, viewer)?;
        export.hide_roles(viewer)?;
        Ok(export)
    }
}

fn add_agents(export: &mut Export, snapshot: &Snapshot) {
    let mut add = |info: &Arc<AgentInfo>, kept: Resources, state: AgentState| {
        let agent = Agent {
            info: Arc::clone(info),
            kept,
            state,
            load: Resources::default(),
        };
        export.agents.extend(info.id.clone().map(|id| (id, agent)));
    };
    for agent in &snapshot.agents {
        let state = if !agent.connected || agent.missed_pings > 0 {
            AgentState::Silent
        } else if agent.full || agent.unlisted {
            AgentState::Closed
        } else {
            AgentState::Connected
        };
        add(&agent.info, agent.total.kept(), state);
    }
    for info in &snapshot.agents_recovered {
        add(info, Resources::default(), AgentState::Silent);
    }
    for lost in &snapshot.agents_unreachable {
        if let Some(info) = &lost.info {
            add(
                info,
                Resources::default(),
                AgentState::Unreachable(lost.since),
            );
        }
    }
    let gone = snapshot.agents_gone.iter();
    export.gone = gone.map(|lost| (lost.id.clone(), lost.since)).collect();
}

/// Reads an app scheduler's state from its stored entries. They are not redacted yet.
fn stored_apps(
    export: &mut Export,
    record: &SchedulerRecord,
    framework: &FrameworkInfo,
    viewer: &dyn Viewer,
) -> Result<Scheduler, DecodeError> {
    let mut entries = entries_of(record.entries());
    let stored = export::stored_settings(&entries, record.term().number);
    let config = stored.unwrap_or_else(|| {
        export::forget_missing_volumes(&mut entries);
        export
            .gaps
            .insert(Gap::SchedulerSettings(framework.name.clone()));
        default_settings(framework)
    });
    export.add_balancers_and_backups(&entries, viewer)?;
    if export::has_procedures(&entries) {
        let services = Services::of_entries(&config, export.taken_at, &entries)?;
        export.add_volume_procedures(&services, viewer);
    }
    Ok(apps(config, entries))
}

fn stored_jobs(
    export: &mut Export,
    record: &SchedulerRecord,
    framework: &FrameworkInfo,
    viewer: &dyn Viewer,
) -> Result<Scheduler, DecodeError> {
    let now = Now {
        mono: Time::ZERO,
        wall: export.taken_at,
    };
    let config = tepui_jobs::Config::default();
    let entries = entries_of(record.entries());
    let all = Jobs::restore(&config, now, 1, Rng::from_seed(0, "reader"), &entries)?;
    let size = tepui_jobs::stored_default_size(&entries, record.term().number);
    Ok(add_jobs(export, &all, size, framework, viewer))
}

fn add_recorded(
    export: &mut Export,
    state: Option<&Recorded>,
    framework: &FrameworkInfo,
    viewer: &dyn Viewer,
) -> Option<Scheduler> {
    match state {
        Some(Recorded::Apps(all)) => {
            export.add_volume_procedures(all, viewer);
            Some(apps(all.config().clone(), all.entries()))
        }
        Some(Recorded::Jobs(all)) => Some(add_jobs(export, all, None, framework, viewer)),
        None => {
            export.gaps.insert(Gap::NotRecorded(framework.name.clone()));
            None
        }
    }
}

fn add_jobs(
    export: &mut Export,
    all: &Jobs,
    default_size: Option<DefaultSize>,
    framework: &FrameworkInfo,
    viewer: &dyn Viewer,
) -> Scheduler {
    if default_size.is_none() {
        export
            .gaps
            .insert(Gap::SchedulerSettings(framework.name.clone()));
    }
    export.add_waiting_members(all, &framework.roles);
    let mut jobs = Vec::new();
    for status in all.jobs() {
        let job = status.job();
        if status.activity() == Activity::Queued {
            export.add_waiting(&framework.roles, &job.needs(), 1);
        }
        if viewer.may(Action::ViewJobs, &Object::job(job.name.as_str())) {
            jobs.push(without_program(job));
        } else {
            export.gaps.insert(Gap::HiddenJobs);
        }
    }
    Scheduler::Jobs(tepui_export::Jobs {
        definitions: jobs,
        default_size,
    })
}

fn redact(export: &mut Export) -> Result<(), DecodeError> {
    for framework in &mut export.frameworks {
        if let Some(Scheduler::Apps(apps)) = &mut framework.scheduler {
            let mut entries = apps.entries();
            export::redact(&mut entries, &apps.config)?;
            *apps = Arc::new(Apps::new(apps.config.clone(), entries));
        }
    }
    Ok(())
}

/// Adds the secrets that the reader may list or use, and the secrets that visible apps refer
/// to. The second group discloses nothing new, because `tepui why` already shows whether these
/// secrets exist.
fn add_secrets(
    export: &mut Export,
    secrets: &SharedMap<String, Secret>,
    viewer: &dyn Viewer,
) -> Result<(), DecodeError> {
    let may_see = |name: &str| {
        let actions = [Action::ViewSecrets, Action::UseSecrets];
        actions
            .into_iter()
            .any(|action| viewer.may(action, &Object::secret(name)))
    };
    let mut named: BTreeSet<String> = BTreeSet::new();
    if !secrets.keys().all(|name| may_see(name)) {
        export.gaps.insert(Gap::HiddenSecrets);
        for apps in export.frameworks.iter().filter_map(Framework::apps) {
            for view in apps.restore(export.taken_at)?.apps(&PathId::root()) {
                let names = view.definition.app.secret_names();
                named.extend(names.into_iter().map(String::from));
            }
        }
    }
    let mut current = BTreeMap::new();
    let mut history = BTreeMap::new();
    for (name, secret) in secrets.iter() {
        if may_see(name) || named.contains(name) {
            current.insert(name.clone(), secret.version);
            history.insert(name.clone(), secret.history.keys().copied().collect());
        }
    }
    export.secrets = SecretVersions::new(current).with_history(history);
    Ok(())
}

fn apps(mut config: Config, entries: Entries) -> Scheduler {
    config.framework = config.framework.as_ref().map(bare);
    config.env_prefix.clear();
    Scheduler::Apps(Arc::new(Apps::new(config, entries)))
}

/// Guesses the settings of a scheduler that has not stored any. The scheduler's own role is taken
/// to be the framework's first role, because the roles of groups are appended later.
fn default_settings(framework: &FrameworkInfo) -> Config {
    let role = framework.roles.first().cloned().unwrap_or_else(Role::any);
    Config {
        framework: Some(FrameworkInfo {
            id: None,
            roles: Vec::from([role.clone()]),
            ..framework.clone()
        }),
        role,
        principal: framework.principal.clone(),
        ..Config::default()
    }
}

/// Returns a framework's description without the free-form strings that its author chose.
fn bare(framework: &FrameworkInfo) -> FrameworkInfo {
    FrameworkInfo {
        webui_url: None,
        verbatim: Arc::default(),
        ..framework.clone()
    }
}

fn framework(
    part: &FrameworkPart,
    agents: &[AgentPart],
    scheduler: Option<Scheduler>,
) -> Framework {
    let mut executors = Vec::new();
    for agent in agents {
        let own = agent
            .executors
            .iter()
            .filter(|one| Some(&one.framework_id) == part.info.id.as_ref());
        executors.extend(own.map(|one| Executor {
            id: one.executor_id.clone(),
            agent_id: agent.id.clone(),
            resources: one.resources.clone(),
            is_default: one.command.value.is_empty(),
        }));
    }
    let tasks = part.tasks.iter().filter(|task| task.occupies);
    let groups = groups(tasks.clone().map(|task| &*task.info));
    Framework {
        info: Arc::new(bare(&part.info)),
        is_connected: part.connected,
        tasks: tasks.map(|part| task(part, &groups)).collect(),
        executors,
        scheduler,
    }
}

fn task(part: &TaskPart, groups: &BTreeMap<&str, Group>) -> Task {
    let info = &part.info;
    Task {
        id: info.task_id.clone(),
        name: info.name.clone(),
        agent_id: info.agent_id.clone(),
        resources: info.resources.clone(),
        executor_id: info.executor.as_ref().map(|one| one.executor_id.clone()),
        state: part.state,
        is_healthy: part.statuses().last().and_then(|status| status.healthy),
        started_at: claims::started_at(part),
        is_preempted: false,
        group: group_of(info).and_then(|name| groups.get(name).copied()),
        mounts: info.mounts.iter().map(|one| one.name.clone()).collect(),
        grace: info.kill_grace.unwrap_or_default(),
    }
}

/// See [`tepui_export::Procedures::host_agents`].
fn host_agents(node: &MasterNode) -> BTreeSet<AgentId> {
    let mut agents = BTreeSet::new();
    for view in node.procedures().unwrap_or_default() {
        let procedure = &view.procedure;
        // The agents' marks show such a drain, and it blocks no other.
        let only_waits = procedure.kind == Kind::Drain && procedure.phase == Phase::Draining;
        if let Some(order) = node.procedure_order(&procedure.id)
            && !only_waits
        {
            agents.extend(order.agents().into_iter().cloned());
        }
    }
    agents
}

fn members(node: &MasterNode) -> Members {
    let log = node.log();
    let masters = node.masters().into_iter().map(|master| {
        let answers = master.id == log.me() || log.answers(master.id);
        (master, answers)
    });
    Members {
        masters: masters.collect(),
        hosts: Arc::clone(&node.registry().access().hosts),
    }
}
