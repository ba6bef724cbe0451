//! The result of reading an input.

use super::wanted::Wanted;
use crate::cluster::{Daemons, Machine, Snapshot, Task, Workload, some_of};
use std::collections::BTreeMap;
use tepui_core::words::counted;

/// The kubelet's default for `maxPods`.
const PODS_PER_NODE: i64 = 110;

/// The cluster manager that an input comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Platform {
    /// Tepui or Mesos, and lists that do not tell.
    #[default]
    Tepui,
    /// The resource `ports` stands for a node's limit of pods: each pod takes one. The constraints
    /// of the application without a name apply to new pods.
    Kubernetes,
    /// HashiCorp's Nomad.
    Nomad,
    /// The Slurm workload manager.
    Slurm,
}

impl Platform {
    /// Gives a new machine what every machine of the platform has.
    pub fn equip(self, machine: &mut Machine) {
        if self == Platform::Kubernetes && machine.capacity.ports == 0 {
            machine.capacity.ports = PODS_PER_NODE;
        }
    }

    /// The platform's own command that empties a machine; `None` for Tepui. The caller quotes
    /// `host` for a shell.
    #[must_use]
    pub fn drain_command(self, host: &str) -> Option<String> {
        Some(match self {
            Platform::Tepui => return None,
            Platform::Kubernetes => format!("kubectl drain --ignore-daemonsets {host}"),
            Platform::Nomad => format!("nomad node drain -enable {host}"),
            Platform::Slurm => format!("scontrol update state=drain reason=spare nodename={host}"),
        })
    }
}

/// The rule in [`Unmodelled`] for apps without a definition.
pub const UNKNOWN_RULES: &str = "the unknown constraints, ports and volumes of apps";

/// Rules of the input that the planner does not obey: for each, the number of tasks by application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unmodelled(pub BTreeMap<String, BTreeMap<String, usize>>);

impl Unmodelled {
    /// Counts tasks of an application that have this rule.
    pub fn add(&mut self, rule: &str, application: &str, tasks: usize) {
        let applications = self.0.entry(rule.to_owned()).or_default();
        *applications.entry(application.to_owned()).or_default() += tasks;
    }

    /// Undoes [`Self::add`] for all tasks of an application.
    pub fn remove(&mut self, rule: &str, application: &str) {
        if let Some(applications) = self.0.get_mut(rule) {
            applications.remove(application);
            if applications.is_empty() {
                self.0.remove(rule);
            }
        }
    }

    /// A sentence that names and counts all rules; `None` if there are none.
    #[must_use]
    pub fn sentence(&self, platform: Platform) -> Option<String> {
        let task = match platform {
            Platform::Kubernetes => "pod",
            _ => "task",
        };
        let rules: Vec<String> = self
            .0
            .iter()
            .map(|(rule, applications)| {
                let tasks = counted(&applications.values().sum::<usize>(), task);
                let names: Vec<&str> = applications.keys().map(String::as_str).collect();
                format!("{rule} ({tasks} of {})", some_of(&names))
            })
            .collect();
        (!rules.is_empty()).then(|| format!("Not modelled: {}.", rules.join("; ")))
    }
}

/// The current state of a cluster, and the tasks that will arrive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// The machines, and the tasks that run on them.
    pub snapshot: Snapshot,
    /// Tasks that will arrive.
    pub arrivals: Vec<Task>,
    /// Notes for the user on how the input was interpreted.
    pub notes: Vec<String>,
    /// Those notes that say why an answer may be wrong, such as columns that were not recognised.
    pub warnings: Vec<String>,
    /// Resources are in use, but the input does not list tasks. Only what is free is known.
    pub lacks_tasks: bool,
    /// Rules that no answer obeys.
    pub unmodelled: Unmodelled,
    /// Where the input comes from.
    pub platform: Platform,
    /// Set for a cluster with apps whose rules the input has.
    pub export: Option<super::Exported>,
}

impl Given {
    /// What a user's shape asks for on this platform. A new pod counts towards the limit of its
    /// node and tolerates no taint, unless it is an instance of an application that runs already.
    #[must_use]
    pub fn adapted(&self, wanted: &Wanted) -> Wanted {
        let mut wanted = wanted.clone();
        if self.platform != Platform::Kubernetes {
            return wanted;
        }
        wanted.shape.ports = 1;
        let all = &self.snapshot.constraints;
        let has_own = !wanted.constraints.is_empty();
        // Without a name and constraints of its own, it has the usual ones already.
        if has_own || !all.contains_key(&wanted.application) {
            for usual in all.get("").into_iter().flatten() {
                // A constraint of the user's on the same attribute is a toleration.
                if wanted
                    .constraints
                    .iter()
                    .all(|own| own.field != usual.field)
                {
                    wanted.constraints.push(usual.clone());
                }
            }
        }
        wanted
    }

    /// Notes that a master's pages do not have the rules of the apps among the running tasks.
    pub fn note_unknown_apps(&mut self) {
        for task in self.snapshot.tasks() {
            if tepui_formats::TaskIdParts::is_of_app(&task.name) {
                self.unmodelled.add(UNKNOWN_RULES, &task.application, 1);
            }
        }
    }

    /// The applications that run on every host, or nearly every host.
    #[must_use]
    pub fn daemons(&self) -> Daemons {
        Daemons::of(&self.snapshot, &self.arrivals)
    }

    /// The machines without their tasks, and the tasks that will arrive.
    #[must_use]
    pub fn arrivals(&self) -> Workload {
        self.with_tasks(self.arrivals.clone())
    }

    /// The machines without their tasks, and a list of arriving tasks: the running tasks, and then
    /// those that will arrive.
    #[must_use]
    pub fn workload(&self) -> Workload {
        let running = self.snapshot.running.iter().map(|running| &running.task);
        self.with_tasks(running.chain(&self.arrivals).cloned().collect())
    }

    fn with_tasks(&self, tasks: Vec<Task>) -> Workload {
        Workload::ruled(
            self.snapshot.machines.clone(),
            tasks,
            self.snapshot.models.clone(),
            self.snapshot.roles.clone(),
            self.snapshot.constraints.clone(),
        )
    }
}
