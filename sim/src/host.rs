//! An agent's host: containers that outlive the agent's process, and the processes of tasks.

use crate::node::NodeIndex;
use crate::units::Chance;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::executor::CommandExecutor;
use tepui_core::frameworks::Script;
use tepui_core::ids::{ContainerId, FrameworkId, TaskId};

/// What runs on an agent's host besides the agent.
#[derive(Debug, Default)]
pub struct Host {
    /// How many times the host has rebooted.
    pub boot: u32,
    /// The running containers.
    pub containers: BTreeMap<ContainerId, NodeIndex>,
    /// The containers that are being started.
    pub starting: BTreeSet<ContainerId>,
    /// The last process id that was assigned. After a reboot, ids are assigned from the beginning
    /// again (MESOS-9501).
    pub last_pid: u32,
    /// Containers that died in the last reboot. A liveness check by process id wrongly reports them
    /// as alive, because their pids now belong to other processes.
    pub ghosts: Vec<ContainerId>,
    /// Whether the host's disk is a copy of another host's.
    pub is_clone: bool,
}

impl Host {
    /// The boot id, as the kernel reports it.
    #[must_use]
    pub fn boot_id(&self) -> String {
        format!("boot-{}", self.boot)
    }

    /// The next process id.
    pub fn next_pid(&mut self) -> u32 {
        self.last_pid += 1;
        self.last_pid
    }
}

/// How long things take on a host.
#[derive(Clone, Copy, Debug)]
pub struct HostConfig {
    /// The time from the agent's launch request until the container runs.
    pub launch: Duration,
    /// The time from the executor's request until the process runs.
    pub spawn: Duration,
    /// The time from a signal until the process exits, unless it ignores the signal.
    pub die: Duration,
    /// The probability that a container or a process starts late.
    pub late: Chance,
    /// The longest delay of a container or process that starts late.
    pub late_by: Duration,
}

impl Default for HostConfig {
    fn default() -> Self {
        HostConfig {
            launch: Duration::from_millis(10),
            spawn: Duration::from_millis(2),
            die: Duration::from_millis(5),
            late: Chance::NEVER,
            late_by: Duration::from_secs(5),
        }
    }
}

/// One process of a task.
#[derive(Clone, Copy, Debug)]
pub struct TaskProcess {
    /// Distinguishes processes that were started with the same task id.
    pub serial: u64,
    /// Whether the process ignores SIGTERM.
    pub stubborn: bool,
    /// Whether the process has started.
    pub has_started: bool,
    /// Whether the task's executor has received a request to kill it.
    pub is_kill_requested: bool,
    /// Whether a signal was sent to the process.
    pub is_signalled: bool,
}

/// An executor and the processes that it started.
#[derive(Debug)]
pub struct ExecutorSim {
    /// The executor's state machine.
    pub node: CommandExecutor,
    /// The agent on whose host the executor runs.
    pub agent: NodeIndex,
    /// The processes of the executor's running tasks, sorted by task id. Most executors have a
    /// single process, for which a map would need ten times as much memory as a `Vec`.
    pub processes: Vec<(TaskId, TaskProcess)>,
    /// The last assigned [`TaskProcess::serial`].
    pub serial: u64,
    /// What the host adds to each `TASK_RUNNING` of this container, such as its IP address.
    pub status_details: Option<Arc<[u8]>>,
}

impl ExecutorSim {
    /// The executor's framework.
    #[must_use]
    pub fn framework_id(&self) -> &FrameworkId {
        &self.node.identity().framework_id
    }

    /// The process of a task, if it runs.
    pub fn process(&mut self, task_id: &TaskId) -> Option<&mut TaskProcess> {
        let place = self.place_of(task_id).ok()?;
        Some(&mut self.processes[place].1)
    }

    /// Adds the process of a task, or replaces it.
    pub fn add_process(&mut self, task_id: &TaskId, process: TaskProcess) {
        match self.place_of(task_id) {
            Ok(place) => self.processes[place].1 = process,
            Err(place) => self.processes.insert(place, (task_id.clone(), process)),
        }
    }

    fn place_of(&self, task_id: &TaskId) -> Result<usize, usize> {
        self.processes.binary_search_by(|(id, _)| id.cmp(task_id))
    }
}

/// The task label with which a scenario makes a task ignore SIGTERM.
pub const STUBBORN_LABEL: &str = "sim.ignores-sigterm";

/// The script that simulates a task's command. A command that is missing or not supported runs
/// forever.
#[must_use]
pub fn script_of(command: Option<&tepui_core::model::CommandInfo>) -> Script {
    command
        .and_then(|command| Script::of(command).ok())
        .unwrap_or(Script::FOREVER)
}
