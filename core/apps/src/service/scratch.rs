//! A *scratch task* runs an app on a spare volume, beside the real instance, so that a command can
//! load or check the data. It must reach nothing that the real instance uses.

use super::{Service, Shared, names, spec};
use crate::api::Task;
use crate::definition::{App, Definition, HealthProtocol, RESOURCE_PATH};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId, UpdateId};
use tepui_core::model::TaskState;
use tepui_core::time::Now;
use tepui_workload::{
    Agent, ContainerKind, ExtraHost, Fit, Needs, Network, Port, TaskSpec, Volume, VolumeSource,
};

/// The start of the last part of a scratch task's id. The first part names the app, whose
/// permissions and secrets the task has.
pub const SCRATCH_MARK: &str = "scratch-";
/// The first port that stands in for a host port. All ports are free in the task's own network.
const FIRST_PORT: u16 = 31_000;
const HEALTH_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Whether a task is a scratch task, perhaps of an earlier leader.
pub fn is_scratch(task_id: &TaskId) -> bool {
    let last = task_id.as_str().rsplit_once('.');
    last.is_some_and(|(_, last)| last.starts_with(SCRATCH_MARK))
}

/// The volumes on which a scratch task runs.
pub struct ScratchVolume<'a> {
    pub key: &'a str,
    pub agent_id: &'a AgentId,
    /// The app itself, or a named volume that it mounts.
    pub owner: &'a Definition,
    /// The key of the volume whose instance the task stands for.
    pub original: &'a str,
}

/// The app with the spare as its only storage that outlives the task.
fn isolated(app: &App, owner: &App) -> App {
    let mut app = app.clone();
    let container = app.container.get_or_insert_default();
    // Docker Engine cannot run commands in a task.
    container.kind = ContainerKind::Mesos;
    let mut mounts = core::mem::take(&mut container.mounts);
    if owner.id.is_named_volume() {
        let own = owner.container.iter().flat_map(|one| &one.volumes);
        container.volumes.extend(own.cloned());
        mounts.retain(|mount| mount.volume == owner.id.shown());
        container
            .volumes
            .extend(mounts.into_iter().map(|mount| Volume {
                container_path: mount.container_path,
                read_only: false,
                source: VolumeSource::Host(RESOURCE_PATH.into()),
            }));
    }
    for check in &mut app.health_checks {
        // Only the agent can reach the task.
        check.protocol = match check.protocol {
            HealthProtocol::Http => HealthProtocol::MesosHttp,
            HealthProtocol::Https => HealthProtocol::MesosHttps,
            HealthProtocol::Tcp => HealthProtocol::MesosTcp,
            other => other,
        };
        check.interval = check.interval.min(HEALTH_INTERVAL_MAX);
        // A program may not answer while it loads data.
        check.max_consecutive_failures = 0;
    }
    app.check = None;
    app
}

fn task_for(id: TaskId, definition: Definition, agent: Arc<Agent>, ports: &[u16]) -> Task {
    let numbered = ports.iter().zip(FIRST_PORT..);
    let host_ports = numbered.map(|(port, free)| if *port == 0 { free } else { *port });
    Task {
        id,
        staged_at: definition.version.0,
        definition: Arc::new(definition),
        agent,
        host_ports: host_ports.collect(),
        ip_addresses: Vec::new(),
        reported: TaskState::Staging,
        started_at: None,
        health: Vec::new(),
        passed_readiness_check: false,
        readiness: None,
        awaits_min_uptime: false,
        kill: None,
        unreachable_since: None,
        is_inactive: false,
        is_outdated: false,
        is_abandoned: false,
        is_evacuating: false,
        is_misplaced: false,
        reservation: None,
        number: None,
        check: None,
        containers: Vec::new(),
    }
}

/// Leaves the task with only a loopback interface, at which it finds its own names.
fn disconnect(spec: &mut TaskSpec, task: &Task) {
    if spec.network == Network::Host {
        spec.ports.iter_mut().for_each(|one| one.container_port = 0);
    }
    spec.ports = Port::seen_from_inside(&spec.ports, &task.host_ports);
    spec.network = Network::loopback();
    // DNS must not list it among the app's instances.
    spec.name = String::from("scratch");
    spec.discovery = None;
    for (name, value) in &mut spec.command.environment {
        if name.ends_with("HOST") && *value == task.agent.hostname {
            *value = String::from("127.0.0.1");
        }
    }
    let options = &mut spec.container.get_or_insert_default().options;
    let name = options.hostname.get_or_insert_with(|| "scratch".into());
    options.extra_hosts.push(ExtraHost {
        name: name.clone(),
        address: ExtraHost::OWN_ADDRESS.into(),
    });
}

impl Service {
    /// Launches a scratch task of `definition`, which is this app's, if the offers allow it.
    pub fn launch_scratch(
        &self,
        definition: &Definition,
        volume: &ScratchVolume<'_>,
        now: Now,
        shared: &mut Shared,
    ) -> Option<TaskId> {
        let ScratchVolume { key, agent_id, .. } = *volume;
        let config = &shared.config;
        let usual = spec::needs(definition, config);
        let needs = Needs {
            cpus: usual.cpus,
            mem: usual.mem,
            disk: usual.disk,
            gpus: usual.gpus,
            ..spec::spare_needs(volume.owner, config)
        };
        let pool = &mut shared.pool;
        if !pool.has_volumes(key, agent_id, &needs) {
            return None;
        }
        let fit = pool.fit(now, key, agent_id, &needs, config.principal.as_deref());
        if !matches!(fit, Fit::Exact | Fit::Changed) {
            return None;
        }
        let placement = pool.reuse(key, agent_id, &needs)?;
        let id = format!(
            "{}.{SCRATCH_MARK}{}",
            self.id.flat(),
            UpdateId::draw(&mut shared.rng)
        );
        let id = TaskId::new(&id).expect("an app's id and a UUID form a valid task id");
        let changed = Definition {
            app: Arc::new(isolated(&definition.app, &volume.owner.app)),
            ..definition.clone()
        };
        let task = task_for(id, changed, Arc::clone(&placement.agent), &usual.ports);
        let mut spec = spec::task(&task, config);
        spec.labels
            .extend(self.secret_pins(definition, &shared.secrets));
        // A program may keep its data under its instance's name.
        let number = self.number_of(volume.original).unwrap_or(0);
        names::add(&mut spec, &definition.app, Some(number));
        disconnect(&mut spec, &task);
        pool.launch(&placement, spec.into_task(task.id.clone(), &placement));
        Some(task.id)
    }
}
