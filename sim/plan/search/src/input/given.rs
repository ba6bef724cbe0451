//! The description of a cluster and its workload that the planner gets from reading its input.

use super::{ClusterState, Unmodelled, Wanted};
use crate::cluster::{Daemons, Machine, Snapshot, Task, Workload, some_of};
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::words::counted;

/// The kubelet's default for `maxPods`.
const PODS_PER_NODE: i64 = 110;

/// The cluster manager that an input comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Platform {
    /// Tepui or Mesos. Also used for plain lists, which do not name a platform.
    #[default]
    Tepui,
    /// Kubernetes. A node's limit on the number of pods is modelled as the resource `ports`, of
    /// which each pod uses one. Constraints for new pods are stored under the empty application
    /// name.
    Kubernetes,
    /// HashiCorp's Nomad.
    Nomad,
    /// The Slurm workload manager.
    Slurm,
}

impl Platform {
    /// Adds the platform's defaults to a new machine, such as the pod limit on Kubernetes.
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

/// When a task of a trace arrives, and how long it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// The time of its arrival, in seconds since any fixed moment.
    pub arrives_s: i64,
    /// Its run time in seconds; `None` if it never ends.
    pub runs_s: Option<i64>,
}

/// The current state of a cluster, and the tasks that will arrive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// The machines, and the tasks that run on them.
    pub snapshot: Snapshot,
    /// Tasks that will arrive.
    pub arrivals: Vec<Task>,
    /// The tasks that have times, if [`Mapping::reads_times`](super::Mapping::reads_times) is set.
    /// They are neither among the running tasks nor among the arrivals.
    pub trace: Vec<(Task, Lifetime)>,
    /// Notes for the user on how the input was interpreted.
    pub notes: Vec<String>,
    /// Those notes that say why an answer may be wrong, such as columns that were not recognised.
    pub warnings: Vec<String>,
    /// Whether the input shows resources as used but does not list the tasks that use them. Only
    /// the free amounts are known then.
    pub lacks_tasks: bool,
    /// Whether the running tasks only stand for the total usage of their machines, so that the
    /// shapes of the real tasks are unknown.
    pub lacks_shapes: bool,
    /// The placement rules in the input that the planner ignores.
    pub unmodelled: Unmodelled,
    /// Where the input comes from.
    pub platform: Platform,
    /// The export of a Tepui cluster, which includes the placement rules of its apps. `None` for
    /// other inputs.
    pub export: Option<super::Exported>,
}

impl From<ClusterState> for Given {
    fn from(state: ClusterState) -> Given {
        let ClusterState {
            snapshot,
            warnings,
            lacks_tasks,
            unmodelled,
            export,
        } = state;
        Given {
            snapshot,
            warnings,
            lacks_tasks,
            unmodelled,
            export,
            ..Given::default()
        }
    }
}

impl Given {
    /// The application that a user means by `name`. That is the name itself, unless it is the id of
    /// an app, such as `/shop/web` for `marathon/web.shop`.
    #[must_use]
    pub fn application(&self, name: &str) -> Arc<str> {
        let Some(path) = name.strip_prefix('/') else {
            return name.into();
        };
        let schedulers = self.export.iter().flat_map(|one| one.apps.values());
        let exported = schedulers.flatten().filter(|(id, _)| id.as_str() == name);
        let mut found = BTreeSet::from_iter(exported.map(|(_, app)| &app.application));
        if found.is_empty() {
            // Mesos' state has only the names of tasks, which are the ids in reverse order.
            let suffix = format!("/{}", Vec::from_iter(path.rsplit('/')).join("."));
            let running = self.snapshot.running.iter().map(|one| &one.task);
            let all = running.chain(&self.arrivals).map(|task| &task.application);
            found.extend(all.filter(|one| one.ends_with(&suffix) || ***one == *name));
        }
        // If several schedulers have such an app, the user must choose by its full name.
        match Vec::from_iter(found)[..] {
            [application] => Arc::clone(application),
            _ => name.into(),
        }
    }

    /// Adapts a shape that the user gave to this platform. On Kubernetes, a new pod counts towards
    /// its node's pod limit. It also tolerates no taint, unless it is an instance of an application
    /// that already runs.
    #[must_use]
    pub fn adapted(&self, wanted: &Wanted) -> Wanted {
        let mut wanted = wanted.clone();
        wanted.application = self.application(&wanted.application);
        if self.platform != Platform::Kubernetes {
            return wanted;
        }
        wanted.shape.ports = 1;
        let all = &self.snapshot.constraints;
        let has_own = !wanted.constraints.is_empty();
        // Add the default constraints for new pods, which are stored under the empty name. That is
        // not needed if the shape has no constraints of its own and its application, or the empty
        // name, already has an entry.
        if has_own || !all.contains_key(&wanted.application) {
            for usual in all.get("").into_iter().flatten() {
                // Skip a default if the user gave a constraint on the same attribute, such as
                // `taints`. The user's constraint then acts as a toleration.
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

    /// Names and counts the rules that the planner does not model. `None` if it models all rules.
    #[must_use]
    pub fn unmodelled_sentence(&self) -> Option<String> {
        let task = match self.platform {
            Platform::Kubernetes => "pod",
            _ => "task",
        };
        let rules: Vec<String> = self
            .unmodelled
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
