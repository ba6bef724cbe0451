//! The cluster as the planner needs it, with what only the schedulers store: which task belongs to
//! which app, and the rules of each app.

use super::AppKey;
use crate::act::service::{Service, failed};
use crate::failure::Failure;
use crate::session::Session;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Shape, WHOLE_GPU_MILLI};
use tepui_page::schedulers::Progress;
use tepui_plan::cluster::{Running, Snapshot, Task};
use tepui_plan::compact::moves::Terms;
use tepui_plan::input::Pages;

/// The parts of an app that decide about its moves.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Definition {
    pub id: String,
    pub tasks: Vec<Instance>,
    pub tepui: Progress,
    pub instances: usize,
    role: Option<String>,
    cpus: f64,
    mem: f64,
    disk: f64,
    gpus: u32,
    pub constraints: Vec<Vec<String>>,
    accepted_resource_roles: Option<Vec<String>>,
    upgrade_strategy: Value,
    container: Value,
    port_definitions: Value,
    require_ports: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Instance {
    pub id: String,
    pub slave_id: String,
    local_volumes: Vec<Value>,
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Definition {
    /// The sizes of its persistent volumes, in MiB.
    fn volumes(&self) -> impl Iterator<Item = i64> {
        items(&self.container["volumes"]).filter_map(|one| one["persistent"]["size"].as_i64())
    }

    pub fn has_volumes(&self) -> bool {
        // A pod lists its volumes elsewhere.
        let is_bound = |task: &Instance| !task.local_volumes.is_empty();
        self.volumes().next().is_some() || self.tasks.iter().any(is_bound)
    }

    /// Whether the scheduler can replace its tasks on other agents.
    pub fn can_move(&self) -> bool {
        !self.has_volumes() && !self.tepui.every_agent
    }

    /// Whether its strategy allows no instance beyond the wanted number.
    pub fn kills_first(&self) -> bool {
        let over = self.upgrade_strategy["maximumOverCapacity"].as_f64();
        over.is_some_and(|over| over * (self.instances as f64) < 1.0)
    }

    /// The ports of the host that an instance needs. 0 is any port.
    fn ports(&self) -> impl Iterator<Item = u64> {
        let mappings = &self.container["portMappings"];
        let defined = items(&self.port_definitions).filter(|_| mappings.is_null());
        let defined = defined.map(|one| one["port"].as_u64().filter(|_| self.require_ports));
        let mapped = items(mappings).filter_map(|one| one["hostPort"].as_u64());
        defined.map(Option::unwrap_or_default).chain(mapped)
    }

    /// Whether the planner has all rules of its placement. It counts ports without their numbers,
    /// and lets each task use unreserved resources.
    pub fn is_modelled(&self) -> bool {
        let accepted = self.accepted_resource_roles.as_deref().unwrap_or_default();
        (accepted.is_empty() || accepted.iter().any(|role| role == "*"))
            && self.ports().all(|port| port == 0)
    }

    /// What one more instance needs.
    fn shape(&self) -> Shape {
        Shape {
            cpu_milli: (self.cpus * 1000.0).round() as i64,
            memory_mib: self.mem.ceil() as i64,
            disk_mib: self.disk.ceil() as i64 + self.volumes().sum::<i64>(),
            ports: self.ports().count() as i64,
            gpus: self.gpus,
            gpu_milli: if self.gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
            ..Shape::default()
        }
    }
}

/// An app's name in the snapshot. No other task has one with a line break.
fn application((service, id): &AppKey) -> Arc<str> {
    format!("{service}\n{id}").into()
}

/// Makes one task of the containers of each instance of a pod. Their ids are `INSTANCE_NAME`, so
/// they follow one another in the sorted list.
fn join_containers(running: &mut Vec<Running>, is_instance: impl Fn(&str) -> bool) {
    for name in running.iter_mut().map(|one| &mut one.task.name) {
        if let Some(end) = name.rfind('_').filter(|end| is_instance(&name[..*end])) {
            name.truncate(end);
        }
    }
    running.dedup_by(|next, first| {
        let is_same = next.task.name == first.task.name && next.machine == first.machine;
        if !is_same || !is_instance(&first.task.name) {
            return false;
        }
        let (sum, more) = (&mut first.task.shape, next.task.shape);
        sum.cpu_milli += more.cpu_milli;
        sum.memory_mib += more.memory_mib;
        sum.disk_mib += more.disk_mib;
        sum.ports += more.ports;
        sum.gpus += more.gpus;
        sum.gpu_milli = sum.gpu_milli.max(more.gpu_milli);
        first.devices.0 |= next.devices.0;
        true
    });
}

#[derive(Debug)]
pub struct Survey {
    pub snapshot: Snapshot,
    pub apps: BTreeMap<AppKey, Definition>,
    /// The app of each task in [`Snapshot::running`].
    owners: Vec<Option<AppKey>>,
}

impl Survey {
    pub fn read(
        session: &mut Session<'_, '_>,
        services: &mut [Service],
    ) -> Result<Survey, Failure> {
        #[derive(Deserialize)]
        struct Listed {
            apps: Vec<Definition>,
        }
        let paths = ["/state", "/slaves", "/roles"];
        let bodies = paths.iter().map(|path| session.read(path, None));
        let (bodies, mut pages) = (bodies.collect::<Result<Vec<_>, _>>()?, Pages::default());
        let mut each = paths.iter().zip(&bodies);
        let added = each.try_for_each(|(path, body)| pages.add(path, body));
        let given = added.and_then(|()| pages.given());
        let mut snapshot = given.map_err(|why| failed(why.to_string()))?.snapshot;
        // The schedulers are asked last, so that they have all tasks that the masters have.
        let mut apps = BTreeMap::new();
        for (index, service) in services.iter_mut().enumerate() {
            let listed: Listed = service.get(session, "/v2/apps?embed=apps.tasks&embed=tepui")?;
            apps.extend(
                listed
                    .apps
                    .into_iter()
                    .map(|app| ((index, app.id.clone()), app)),
            );
        }
        let mut by_task = BTreeMap::new();
        for (key, app) in &apps {
            by_task.extend(app.tasks.iter().map(|task| (task.id.as_str(), key)));
            let constraints = app.constraints.iter().map(|parts| parts.join(":").parse());
            let constraints = constraints.collect::<Result<_, _>>();
            let constraints = constraints.map_err(|why| failed(format!("{}: {why}", app.id)))?;
            snapshot.constraints.insert(application(key), constraints);
        }
        join_containers(&mut snapshot.running, |id| by_task.contains_key(id));
        let owner = |running: &mut Running| {
            let key = *by_task.get(running.task.name.as_str())?;
            running.task.application = application(key);
            Some(key.clone())
        };
        Ok(Survey {
            owners: snapshot.running.iter_mut().map(owner).collect(),
            snapshot,
            apps,
        })
    }

    /// The app of a task in [`Snapshot::running`].
    pub fn app(&self, task: usize) -> Option<(&AppKey, &Definition)> {
        self.apps.get_key_value(self.owners.get(task)?.as_ref()?)
    }

    /// The host of an agent, or its id if that has several.
    pub fn place(&self, machine: usize) -> &str {
        let (all, own) = (&self.snapshot.machines, &self.snapshot.machines[machine]);
        match all.iter().filter(|one| one.host() == own.host()).count() {
            1 => own.host(),
            _ => &own.name,
        }
    }

    /// A new instance of an app. `role` is that of its scheduler.
    pub fn instance(&self, key: &AppKey, role: &str) -> Task {
        let app = &self.apps[key];
        let role = app.role.as_deref().unwrap_or(role);
        Task {
            application: application(key),
            role: tepui_plan::cluster::roles::named(role).into(),
            shape: app.shape(),
            ..Task::default()
        }
    }

    /// Counts what is reserved for stopped instances as used: no other task gets it.
    pub fn add_idle_volumes(
        &mut self,
        session: &mut Session<'_, '_>,
        services: &mut [Service],
    ) -> Result<(), Failure> {
        let mut free = self.snapshot.free();
        for (index, service) in services.iter_mut().enumerate() {
            let listed: Value = service.get(session, "/v2/volumes")?;
            for volume in items(&listed["volumes"]).filter(|one| one["state"] == "idle") {
                let text = |key: &str| volume[key].as_str().unwrap_or_default();
                let key = (index, text("appId").to_owned());
                let mut machines = self.snapshot.machines.iter();
                let machine = machines.position(|one| one.name == text("agentId"));
                let Some(machine) = machine.filter(|_| self.apps.contains_key(&key)) else {
                    continue;
                };
                let task = self.instance(&key, text("role"));
                // The reservation may be smaller than the present definition.
                if free[machine].fits(&task.shape) {
                    let devices = free[machine].usual_devices(&task.shape);
                    free[machine].take(&task.shape, devices);
                    self.snapshot.running.push(Running {
                        task,
                        machine,
                        devices,
                        pinned: true,
                    });
                }
            }
        }
        Ok(())
    }

    /// Lets the tasks of those apps move that `may_move` accepts, and no others.
    pub fn terms(&self, may_move: impl Fn(&Definition) -> bool) -> Terms {
        let (tasks, machines) = (self.snapshot.running.len(), &self.snapshot.machines);
        let movable = |task| {
            self.app(task)
                .is_some_and(|(_, app)| app.can_move() && may_move(app))
        };
        Terms {
            movable: (0..tasks).map(movable).collect(),
            open: machines.iter().map(|machine| !machine.closed).collect(),
            exempt: vec![false; machines.len()],
            cost: vec![1; tasks],
            ends: vec![false; tasks],
        }
    }
}
