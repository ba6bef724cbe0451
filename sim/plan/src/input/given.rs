//! The result of reading an input.

use crate::cluster::{Daemons, Snapshot, Task, Workload};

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
    pub doubts: Vec<String>,
    /// Resources are in use, but the input does not list tasks. Only what is free is known.
    pub lacks_tasks: bool,
}

impl Given {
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
