//! Agents that apply operations as the master does, for the tests of volumes.

use super::*;
use alloc::collections::BTreeSet;
use tepui_core::ids::{AgentId, FrameworkId, OfferId, TaskId, UpdateId};
use tepui_core::model::{Offer, OperationState, OperationStatus};
use tepui_core::resources::{Attributes, Resources, Role, Scalar};
use tepui_core::scheduler::Event as MasterEvent;

const EMPTY: &str = "cpus:4;mem:1000;disk:500;ports:[31000-31009]";
pub const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone)]
pub struct Machine {
    pub agent_id: AgentId,
    pub hostname: String,
    pub total: Resources,
    /// Set while the agent is absent: the state that the master reports for its tasks.
    pub away: Option<TaskState>,
}

pub struct Host {
    pub bench: Bench,
    /// The machines that run agents. The first one has the host name `host`.
    pub machines: Vec<Machine>,
    pub framework_id: &'static str,
    /// The agent ids that no machine uses any more, each with the task state that is reported for
    /// it.
    retired: Vec<(AgentId, TaskState)>,
    running: BTreeSet<TaskId>,
}

pub fn agent_id() -> AgentId {
    AgentId::new("agent-0").expect("valid")
}

pub fn config() -> Config {
    Config {
        min_uptime: Duration::ZERO,
        keep_volumes: DAY,
        ..Config::default()
    }
}

impl Host {
    pub fn with(app: &App) -> Host {
        Host::with_config(config(), app)
    }

    pub fn with_config(config: Config, app: &App) -> Host {
        let first = Machine {
            agent_id: agent_id(),
            hostname: "host".into(),
            total: EMPTY.parse().expect("valid"),
            away: None,
        };
        let mut host = Host {
            bench: Bench::with(config),
            machines: vec![first],
            framework_id: "framework",
            retired: Vec::new(),
            running: BTreeSet::new(),
        };
        host.change(put(app));
        host
    }

    /// Adds an empty machine, and returns its agent.
    pub fn add(&mut self, hostname: &str) -> AgentId {
        let agent_id = AgentId::new(&format!("agent-{hostname}")).expect("valid");
        self.machines.push(Machine {
            agent_id: agent_id.clone(),
            hostname: hostname.into(),
            total: EMPTY.parse().expect("valid"),
            away: None,
        });
        agent_id
    }

    /// Simulates that the machine `index` is down, while the master still has it as registered.
    pub fn disconnect(&mut self, index: usize) {
        // This is the master's answer about a task that a registered agent does not have.
        self.machines[index].away = Some(TaskState::Gone);
        for task in &self.bench.launched {
            if task.agent_id == self.machines[index].agent_id {
                self.running.remove(&task.task_id);
            }
        }
    }

    /// Simulates the loss of the agent on the machine `index`, and reports each of its tasks to the
    /// scheduler with the state `state`.
    pub fn lose(&mut self, index: usize, state: TaskState) {
        self.machines[index].away = Some(state);
        let agent_id = self.machines[index].agent_id.clone();
        for task in self.bench.launched.clone() {
            if task.agent_id == agent_id && self.bench.services.task(&task.task_id).is_some() {
                self.running.remove(&task.task_id);
                self.bench.report(&task.task_id, state);
            }
        }
    }

    /// Simulates that the lost machine at `index` returns to the cluster under a new agent id.
    pub fn rejoin(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let state = machine.away.take().expect("it is away");
        let new_id = AgentId::new(&format!("{}-again", machine.agent_id)).expect("valid");
        let old_id = core::mem::replace(&mut machine.agent_id, new_id);
        self.retired.push((old_id, state));
    }

    /// Simulates the answer to a reconciliation: reports the tasks on this host as running, and the
    /// other tasks that the scheduler still tracks as gone.
    pub fn reconcile(&mut self) {
        for task in self.bench.launched.clone() {
            if self.running.contains(&task.task_id) {
                self.bench.report(&task.task_id, TaskState::Running);
            } else if self.bench.services.task(&task.task_id).is_some() {
                self.bench.report(&task.task_id, TaskState::Gone);
            }
        }
        self.bench.reserved.clear();
    }

    pub fn end_all_tasks(&mut self) {
        self.running.clear();
    }

    pub fn change(&mut self, change: Change) {
        self.bench.try_change(change, true).expect("accepted");
        self.run(6);
    }

    /// Simulates rounds of one second each, in which the agents offer their free resources, and
    /// tasks start and stop.
    pub fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            for index in 0..self.machines.len() {
                if self.machines[index].away.is_none() {
                    self.offer(index);
                }
            }
            self.bench.wait(SECOND);
            for task_id in core::mem::take(&mut self.bench.signalled) {
                if self.running.remove(&task_id) {
                    self.bench.report(&task_id, TaskState::Killed);
                }
            }
            let machines = &self.machines;
            let retired = &self.retired;
            self.bench.answer_agent_probes(|agent_id| {
                match machines.iter().find(|one| one.agent_id == *agent_id) {
                    Some(machine) => machine.away.or(Some(TaskState::Gone)),
                    None => Some(retired.iter().find(|(id, _)| id == agent_id)?.1),
                }
            });
            // Offers come from each machine's `total`, so the bench's own list of reserved
            // resources is not needed.
            self.bench.reserved.clear();
        }
    }

    fn offer(&mut self, index: usize) {
        let role = Role::new("services").expect("valid");
        let machine = self.machines[index].clone();
        let mut resources = machine.total.allocated_to(&role);
        self.running.retain(|id| !self.bench.ended.contains(id));
        for task in &self.bench.launched {
            if task.agent_id == machine.agent_id && self.running.contains(&task.task_id) {
                resources = resources.checked_sub(&task.resources).expect("it exists");
            }
        }
        let launched = self.bench.launched.len();
        self.bench.event(&MasterEvent::Offers(vec![Arc::new(Offer {
            id: OfferId::new("offer").expect("valid"),
            framework_id: FrameworkId::new(self.framework_id).expect("valid"),
            hostname: machine.hostname,
            agent_id: machine.agent_id.clone(),
            port: 5051,
            role: role.clone(),
            resources,
            attributes: Attributes::default(),
            domain: None,
            executor_ids: Vec::new(),
            unavailability: None,
        })]));
        for operation in core::mem::take(&mut self.bench.operations) {
            let operation = operation.unmarked(Some(&role)).expect("marked");
            operation.validate().expect("valid");
            let steps = operation.conversions().expect("valid");
            let total = &mut self.machines[index].total;
            *total = total.apply(&steps).expect("possible");
        }
        for operation_id in core::mem::take(&mut self.bench.operation_ids) {
            let status = Arc::new(OperationStatus {
                operation_id: Some(operation_id),
                state: OperationState::Finished,
                message: String::new(),
                converted: Resources::EMPTY,
                update_id: Some(UpdateId([0; 16])),
                agent_id: Some(machine.agent_id.clone()),
            });
            self.bench.event(&MasterEvent::Operation { status });
        }
        for task in self.bench.launched.split_at(launched).1.to_vec() {
            self.running.insert(task.task_id.clone());
            self.bench.report(&task.task_id, TaskState::Running);
        }
    }

    /// The CPUs, the memory and the disk that are reserved on the first machine.
    pub fn reserved(&self) -> [i64; 3] {
        let reserved = self.machines[0].total.reserved();
        ["cpus", "mem", "disk"].map(|name| reserved.scalar(name).milli() / 1000)
    }

    /// The keys of the volumes that a machine has.
    pub fn on_disk(&self, index: usize) -> BTreeSet<Arc<str>> {
        let volumes = self.machines[index]
            .total
            .iter()
            .filter_map(|item| item.kind.volume());
        volumes.map(|one| key_of(&one.id)).collect()
    }

    pub fn keys(&self, state: VolumeState) -> BTreeSet<Arc<str>> {
        let all = self.bench.services.volumes().into_iter();
        all.filter(|one| one.state == state)
            .map(|one| one.key)
            .collect()
    }

    /// The id of the volume that the most recently launched task uses.
    pub fn used(&self) -> String {
        let volumes = self.bench.launched.last().expect("any").resources.volumes();
        let volume = volumes.iter().find_map(|item| item.kind.volume());
        volume.expect("it has one").id.to_string()
    }

    pub fn used_key(&self) -> Arc<str> {
        key_of(&self.used())
    }

    /// Performs the steps of `tepui volumes restore` for an app with one instance. Returns the new
    /// volume.
    pub fn restore(&mut self, id: &str, agent_id: &AgentId) -> Arc<str> {
        let spare = self
            .bench
            .request(Request::Spare(path(id), agent_id.clone()));
        let Ok(Reply::Spare(key)) = spare else {
            panic!("{spare:?}");
        };
        self.run(2);
        self.take_back(&key);
        key
    }

    /// Attaches the volume `key` to its app, replacing the volumes that are currently attached to
    /// that app.
    pub fn take_back(&mut self, key: &Arc<str>) {
        let mut replace = self.keys(VolumeState::Attached);
        replace.retain(|own| PathId::of_volume(own) == PathId::of_volume(key));
        let volumes = [Arc::clone(key)].into();
        self.change(Change::Attach { volumes, replace });
    }

    /// The keys and causes of the events about deletions.
    pub fn deletions(&self) -> Vec<(Arc<str>, DeletionCause)> {
        let deletion = |event: &Event| match event {
            Event::VolumeDeleted(one) => Some((Arc::clone(&one.key), one.cause)),
            _ => None,
        };
        self.bench.events.iter().filter_map(deletion).collect()
    }

    pub fn ready(&self, id: &str) -> usize {
        self.bench.count(id, Task::is_ready)
    }
}

fn key_of(persistence_id: &str) -> Arc<str> {
    persistence_id.rsplit_once('.').expect("KEY.N").0.into()
}

pub fn sized(id: &str, mem: u32, size_mib: u64) -> App {
    let mut db = resident(id, 1);
    db.mem = Scalar::from_units(mem);
    let volumes = &mut db.container.as_mut().expect("set").volumes;
    volumes[0].source = VolumeSource::Persistent(PersistentVolume {
        size_mib,
        ..PersistentVolume::default()
    });
    db
}
