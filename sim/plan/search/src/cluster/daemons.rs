//! Recognises per-host daemons: applications such as monitoring agents that run once on every host.
//!
//! Their tasks come and go with the machines. So they need no other place when a machine is
//! switched off or lost, and they do not grow with the demand. Each new machine runs one of each,
//! which takes its resources there.

use super::{Constraint, Machine, Running, Snapshot, Task, can_run, per_host, some_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::Shape;

/// An application counts as a daemon only if it runs on at least this percentage of the hosts that
/// could run it.
const HOSTS_PERCENT: usize = 90;

/// The minimum number of hosts for recognising a daemon. With fewer, an application with an
/// instance on each host could also be a replicated service, such as a database with 3 or 5
/// replicas.
const HOSTS_MIN: usize = 6;

/// A per-host daemon: an application that runs one task on each of its hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Daemon {
    /// What each instance requests.
    shape: Shape,
    constraints: Vec<Constraint>,
    /// How many hosts run the daemon, or will run it once all arriving tasks have started.
    used: usize,
    /// How many more hosts could run the daemon.
    left: usize,
}

/// The per-host daemons of a cluster, by application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Daemons {
    all: BTreeMap<Arc<str>, Daemon>,
    /// The number of hosts of the cluster.
    hosts: usize,
}

impl Daemons {
    /// The daemons among the running tasks. If the input does not contain the machines of running
    /// tasks, arriving tasks count as well.
    #[must_use]
    pub fn of(snapshot: &Snapshot, coming: &[Task]) -> Daemons {
        let hosts: BTreeSet<&str> = snapshot.machines.iter().map(Machine::host).collect();
        let one_per_host = |one: &Constraint| {
            one.is_daemon != Some(false) && per_host(one, &snapshot.machines) == Some(1)
        };
        let constrained = snapshot
            .constraints
            .iter()
            .filter(|(_, all)| all.iter().any(one_per_host));
        let mut tasks: BTreeMap<&Arc<str>, (Vec<&Running>, Vec<&Task>)> = BTreeMap::new();
        tasks.extend(constrained.map(|(application, _)| (application, Default::default())));
        for alike in snapshot.alike() {
            if let Some((running, _)) = tasks.get_mut(&alike[0].task.application) {
                running.extend(alike);
            }
        }
        for alike in coming.chunk_by(Task::has_demand_of) {
            if let Some((_, coming)) = tasks.get_mut(&alike[0].application) {
                coming.extend(alike);
            }
        }
        let found = tasks.iter().filter_map(|(application, (running, coming))| {
            let constraints = &snapshot.constraints[*application];
            let daemon = Daemon::find(snapshot, running, coming, constraints)?;
            Some((Arc::clone(application), daemon))
        });
        Daemons {
            all: found.collect(),
            hosts: hosts.len(),
        }
    }

    /// Whether the cluster has no per-host daemons.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether an application is a per-host daemon.
    #[must_use]
    pub fn contains(&self, application: &str) -> bool {
        self.all.contains_key(application)
    }

    /// The waiting tasks that need a place. Instances of a daemon for which there is no host left
    /// wait for the next machine, and are left out.
    #[must_use]
    pub fn without_surplus(&self, waiting: &[Task]) -> Vec<Task> {
        let all = self.all.iter();
        let mut left: BTreeMap<&str, usize> = all
            .map(|(application, daemon)| (&**application, daemon.left))
            .collect();
        let mut needs_place = |task: &&Task| match left.get_mut(&*task.application) {
            None => true,
            Some(0) => false,
            Some(left) => {
                *left -= 1;
                true
            }
        };
        let needed = waiting.iter().filter(|task| needs_place(task));
        needed.cloned().collect()
    }

    /// Subtracts the resources of the daemons that would run on a new machine from its capacity.
    #[must_use]
    pub fn beside(&self, mut machine: Machine) -> Machine {
        for daemon in self.all.values() {
            if !can_run(&machine, &daemon.shape, &daemon.constraints) {
                continue;
            }
            machine.capacity.cpu_milli -= daemon.shape.cpu_milli;
            machine.capacity.memory_mib -= daemon.shape.memory_mib;
            machine.capacity.disk_mib -= daemon.shape.disk_mib;
            machine.capacity.ports -= daemon.shape.ports;
        }
        machine
    }

    /// The names of the daemons in words: `node-exporter and log-shipper`.
    #[must_use]
    pub fn in_words(&self) -> String {
        let names: Vec<&str> = self.all.keys().map(|name| &**name).collect();
        match names.split_last() {
            None => String::new(),
            Some((last, [])) => (*last).to_owned(),
            Some((last, others)) => format!("{} and {last}", others.join(", ")),
        }
    }

    /// A sentence that names the daemons. `None` if the cluster has no daemons.
    #[must_use]
    pub fn sentence(&self) -> Option<String> {
        let fewest = self.all.values().map(|daemon| daemon.used).min()?;
        // If the input explicitly marks daemons, they may be many, and may run on few hosts. So
        // name only the first few, and do not claim that they run on every host.
        if self.all.values().any(|one| is_stated(&one.constraints)) {
            let names: Vec<&str> = self.all.keys().map(|name| &**name).collect();
            let names = some_of(&names);
            return Some(format!("Daemons come and go with the machines: {names}."));
        }
        let hosts = match fewest >= self.hosts {
            true => "every host",
            false => "nearly every host",
        };
        let names = self.in_words();
        Some(match self.all.len() {
            1 => format!("{names} runs on {hosts}: it comes and goes with the machines."),
            _ => format!("{names} run on {hosts}: they come and go with the machines."),
        })
    }
}

impl Daemon {
    /// Decides from an application's tasks and constraints whether it is a per-host daemon. Returns
    /// the daemon if it is, and `None` otherwise.
    fn find(
        snapshot: &Snapshot,
        running: &[&Running],
        coming: &[&Task],
        constraints: &[Constraint],
    ) -> Option<Daemon> {
        let tasks = running.iter().map(|one| &one.task);
        let shape = tasks.chain(coming.iter().copied()).next()?.shape;
        let is_stated = is_stated(constraints);
        // A task with data on its machine is lost with the machine, unlike a daemon. Applications
        // with GPUs do not count as daemons either: GPUs are too scarce to have one on each host.
        if !is_stated && (shape.gpus > 0 || running.iter().any(|one| one.pinned)) {
            return None;
        }
        let open = snapshot.machines.iter().filter(|one| !one.closed);
        let able = open.filter(|one| can_run(one, &shape, constraints));
        // With more eligible hosts than this, the application has too few instances to be a daemon.
        // That is true of most applications, so the loop below can stop early.
        let most = (running.len() + coming.len()) * 100 / HOSTS_PERCENT;
        let mut hosts = BTreeSet::new();
        for machine in able {
            hosts.insert(machine.host());
            if !is_stated && hosts.len() > most {
                return None;
            }
        }
        let used: BTreeSet<&str> = running
            .iter()
            .map(|one| snapshot.machines[one.machine].host())
            .filter(|host| hosts.contains(host))
            .collect();
        let is_on_most = |used: usize| 100 * used >= HOSTS_PERCENT * hosts.len();
        let left = hosts.len() - used.len();
        let coming = coming.len();
        // An application that runs on most hosts is a daemon. If it does not yet, its arriving
        // instances count too, unless they outnumber the hosts without an instance. In that case
        // they are treated as ordinary tasks that need more machines.
        let is_daemon = is_on_most(used.len()) || coming <= left && is_on_most(used.len() + coming);
        (is_stated || is_daemon && hosts.len() >= HOSTS_MIN).then(|| Daemon {
            shape,
            constraints: constraints.to_vec(),
            used: used.len() + coming.min(left),
            left,
        })
    }
}

/// Whether the input states that the application with these constraints is a daemon.
fn is_stated(constraints: &[Constraint]) -> bool {
    constraints.iter().any(|one| one.is_daemon == Some(true))
}
