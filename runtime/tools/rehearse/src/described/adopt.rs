//! Reconstructs the scheduler's stored state from a 0.2.0 snapshot, which only describes the apps
//! and their instances. The real scheduler code launches each instance on its agent, and so writes
//! the entries that it would have stored.

use super::resources::ports;
use super::{Hosts, TAKEN_AT, failure};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{
    App, AppChange, Change, Command, Config, Intent, Mode, Output, Reply, Request, Services, export,
};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    FrameworkInfo, MasterInfo, Offer, OfferOperation, Source, TaskInfo, TaskState, TaskStatus,
};
use tepui_core::resources::{Resources, Role, Scalar};
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_export::{Apps, Executor, Framework, Scheduler, Task};
use tepui_workload::SecretVersions;

const NOW: Now = Now {
    mono: Time::ZERO,
    wall: TAKEN_AT,
};

/// An app, as a 0.2.0 snapshot describes it.
pub struct Listed {
    pub app: App,
    /// The number of instances that autoscaling chose.
    pub scaled: Option<u32>,
    /// The app's instances, by ID.
    pub instances: BTreeMap<String, Instance>,
}

/// An instance of an app, as a 0.2.0 snapshot describes it.
pub struct Instance {
    agent_id: AgentId,
    ports: Resources,
}

impl Instance {
    pub fn on(agent_id: AgentId) -> Instance {
        let ports = Resources::default();
        Instance { agent_id, ports }
    }

    pub fn add_ports(&mut self, ranges: &str) {
        if let Ok(all) = self.ports.checked_add(&ports(ranges)) {
            self.ports = all;
        }
    }
}

struct Adoption<'a> {
    services: Services,
    entries: Entries,
    framework_id: FrameworkId,
    framework: &'a mut Framework,
    hosts: &'a mut Hosts,
}

/// Adds a service scheduler that runs `apps`, and the tasks of those apps, to `framework`. Returns
/// the secrets that the apps refer to.
pub(crate) fn apps(
    framework: &mut Framework,
    apps: &[Listed],
    hosts: &mut Hosts,
) -> Result<SecretVersions, String> {
    let config = Config {
        role: framework.info.roles[0].clone(),
        framework: Some(FrameworkInfo {
            id: None,
            ..FrameworkInfo::clone(&framework.info)
        }),
        ..Config::default()
    };
    let names = apps.iter().flat_map(|listed| listed.app.secret_names());
    let secrets = SecretVersions::new(names.map(|name| (name.to_owned(), 1)).collect());
    let mut adoption = Adoption {
        services: Services::of_entries(&config, TAKEN_AT, &Entries::new()).map_err(failure)?,
        entries: Entries::new(),
        framework_id: framework.info.id.clone().expect("it was read"),
        framework,
        hosts,
    };
    let master = MasterInfo {
        id: MasterId(1),
        address: String::new(),
    };
    let framework_id = adoption.framework_id.clone();
    adoption.event(&Event::Subscribed {
        framework_id,
        master,
    });
    adoption.request(Request::Secrets(secrets.clone()))?;
    for listed in apps {
        let adopted = adoption.adopt(listed, &config.role);
        adopted.map_err(|why| format!("{}: {why}", listed.app.id))?;
    }
    // Restore each app's real definition, with its full number of instances. No more offers are
    // sent, so instances that were waiting stay unlaunched.
    let mut scaled = BTreeMap::new();
    for listed in apps {
        adoption.put(listed.app.clone())?;
        scaled.extend(listed.scaled.map(|count| (listed.app.id.clone(), count)));
    }
    let mut entries = export::select(&adoption.entries, &|_| true)
        .map_err(failure)?
        .entries;
    export::assume_healthy(&mut entries, &scaled).map_err(failure)?;
    export::redact(&mut entries, &config).map_err(failure)?;
    framework.scheduler = Some(Scheduler::Apps(Arc::new(Apps::new(config, entries))));
    Ok(secrets)
}

impl Adoption<'_> {
    fn store(&mut self, step: Step<Output>) -> Vec<Call> {
        for (key, value) in step.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        step.calls
    }

    fn event(&mut self, event: &Event) -> Vec<Call> {
        let mut step = Step::default();
        self.services.on_event(NOW, event, &mut step);
        self.store(step)
    }

    fn request(&mut self, request: Request) -> Result<Reply, String> {
        let mut step = Step::default();
        let answer = self.services.on_request(NOW, request, &mut step);
        self.store(step);
        answer.map_err(|error| tepui_definitions::refusal(&error))
    }

    /// Creates or replaces an app in the scheduler, and cancels the deployment that this starts.
    fn put(&mut self, app: App) -> Result<(), String> {
        let id = app.id.clone();
        let change = Change::Apps {
            apps: vec![(id.clone(), AppChange::Replace(Arc::new(app)))],
            mode: Mode::Put,
        };
        self.request(Request::apply(Intent::of(change, true)))?;
        if let Some(open) = self.services.app(&id).and_then(|view| view.deployment) {
            self.request(Request::command(Command::Cancel(open)))?;
        }
        Ok(())
    }

    fn adopt(&mut self, listed: &Listed, own_role: &Role) -> Result<(), String> {
        let app = &listed.app;
        let role = app.role.as_ref().unwrap_or(own_role);
        let mut placed: BTreeMap<AgentId, (usize, Resources)> = BTreeMap::new();
        for instance in listed.instances.values() {
            let Some(host) = self.hosts.get_mut(&instance.agent_id) else {
                continue;
            };
            if app.is_resident() {
                let mut disk = app.disk;
                for (_, volume) in app.persistent_volumes() {
                    let size = Scalar::from_f64(volume.size_mib as f64).map_err(failure)?;
                    host.claim_volume(size);
                    disk = disk.saturating_add(size);
                }
                for (name, amount) in [("cpus", app.cpus), ("mem", app.mem), ("disk", disk)] {
                    host.unreserve(name, amount, role)?;
                }
            }
            let (count, ports) = placed.entry(instance.agent_id.clone()).or_default();
            *count += 1;
            *ports = ports.checked_add(&instance.ports).map_err(failure)?;
        }
        let counts: BTreeMap<AgentId, usize> = placed
            .iter()
            .map(|(id, (count, _))| (id.clone(), *count))
            .collect();
        let with_instances = |instances: usize| App {
            instances: instances as u32,
            autoscale: None,
            ..app.clone()
        };
        self.put(with_instances(counts.values().sum()))?;
        self.request(Request::Prescribe([(app.id.clone(), counts)].into()))?;
        let offers = placed
            .iter()
            .map(|(agent_id, (_, ports))| self.offer(agent_id, ports, role));
        let event = Event::Offers(offers.collect());
        for call in self.event(&event) {
            if let Call::Accept {
                offer_ids,
                operations,
                ..
            } = call
            {
                let agent_id = AgentId::new(offer_ids[0].as_str()).map_err(failure)?;
                for operation in operations {
                    self.execute(&agent_id, operation, role)?;
                }
            }
        }
        // Scale the app to the instances launched so far, so that it does not take the offers meant
        // for later apps. It might otherwise use them to run on more agents, or for an instance
        // that did not fit because it really runs an older, smaller definition.
        let launched = self
            .services
            .app(&app.id)
            .map_or(0, |view| view.tasks.len());
        self.put(with_instances(launched))
    }

    /// An offer of an agent's free resources. If the instances' ports are known, the offer contains
    /// only those ports.
    fn offer(&self, agent_id: &AgentId, ports: &Resources, role: &Role) -> Arc<Offer> {
        let host = &self.hosts[agent_id];
        let mut resources = host.free.allocatable_to(role);
        if !ports.is_empty() && resources.contains(ports) {
            let others = resources.filter(|item| item.name() != "ports");
            resources = others.checked_add(ports).expect("they have no ports");
        }
        Arc::new(Offer {
            id: OfferId::new(agent_id.as_str()).expect("all ids have the same rules"),
            framework_id: self.framework_id.clone(),
            agent_id: agent_id.clone(),
            hostname: host.info.hostname.clone(),
            port: host.info.port,
            role: role.clone(),
            resources: resources.allocated_to(role),
            attributes: host.info.attributes.clone(),
            domain: None,
            executor_ids: Vec::new(),
            unavailability: None,
        })
    }

    fn execute(
        &mut self,
        agent_id: &AgentId,
        operation: OfferOperation,
        role: &Role,
    ) -> Result<(), String> {
        let host = self.hosts.get_mut(agent_id).expect("it has made the offer");
        let (executor, tasks) = match operation {
            OfferOperation::Launch(tasks) => (None, tasks),
            OfferOperation::LaunchGroup { executor, tasks } => (Some(executor), tasks),
            OfferOperation::Resources { operation, .. } => return host.apply(&operation, role),
            OfferOperation::Malformed { .. } | OfferOperation::MalformedResources { .. } => {
                unreachable!("only a driver makes these");
            }
        };
        if let Some(executor) = &executor {
            host.use_up(&executor.resources)?;
            self.framework.executors.push(Executor {
                id: executor.executor_id.clone(),
                agent_id: agent_id.clone(),
                resources: executor.resources.clone(),
                is_default: true,
            });
        }
        for task in &tasks {
            host.use_up(&task.resources)?;
        }
        for task in tasks {
            self.framework.tasks.push(Task {
                id: task.task_id.clone(),
                name: task.name.clone(),
                agent_id: agent_id.clone(),
                resources: task.resources.clone(),
                executor_id: executor.as_ref().map(|one| one.executor_id.clone()),
                state: TaskState::Running,
                is_healthy: None,
                started_at: TAKEN_AT,
                is_preempted: false,
                group: None,
                mounts: Vec::new(),
                grace: std::time::Duration::ZERO,
            });
            let status = running(&task);
            self.event(&Event::Update { status });
        }
        Ok(())
    }
}

fn running(task: &TaskInfo) -> Arc<TaskStatus> {
    Arc::new(TaskStatus {
        task_id: task.task_id.clone(),
        state: TaskState::Running,
        source: Source::Executor,
        reason: None,
        message: String::new(),
        agent_id: Some(task.agent_id.clone()),
        executor_id: None,
        timestamp: TAKEN_AT,
        update_id: None,
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause: None,
    })
}
