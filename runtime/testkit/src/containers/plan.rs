//! Uses a seed to choose each task's properties, how it exits, and which of its processes are
//! killed while it runs.

use crate::framework::amount;
use crate::random::Random;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The maximum number of tasks in a group.
const GROUP_MAX: u64 = 3;

/// The kind of container in which a test task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The task runs on the host's file system, without an image.
    Plain,
    /// The task runs as part of a task group, on the host's file system.
    Group,
    /// The task runs in a container with an image as its root file system.
    Image,
    /// The task runs in a container that has its own network.
    Network,
    /// The task runs in a container of Docker Engine.
    Docker,
}

/// Which part of a container is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Victim {
    /// The whole task, which its scheduler kills with a call to the master.
    Task,
    /// The container's program.
    Program,
    /// Process 1 of the container.
    Init,
    /// The process that supervises the container from outside it.
    Supervisor,
}

/// The container features that this host supports.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    /// The image for tasks. Without it, no task has an image.
    pub image: Option<String>,
    /// Whether there is a network that containers can join.
    pub network: bool,
    /// Whether there is a Docker Engine.
    pub docker: bool,
}

/// The plan for one task.
#[derive(Clone, Debug)]
pub struct Draft {
    /// The kind of container in which the task runs.
    pub kind: Kind,
    /// How long the task runs if the test kills none of its processes.
    lasts: Duration,
    /// The exit code with which the task exits if it is not killed.
    pub code: u8,
    /// Whether the task leaves behind a process that runs in its own session.
    hides: bool,
    /// Whether the task ignores SIGTERM.
    stubborn: bool,
    /// Which part of the task is killed, and when. For [`Victim::Task`] the time counts from the
    /// launch, and otherwise from when the task starts running.
    pub strike: Option<(Victim, Duration)>,
}

/// Generates the tasks for one launch: several for a task group, otherwise one.
#[must_use]
pub fn draw((seed, number): (u64, u64), allowed: &Allowed) -> Vec<Draft> {
    let mut random = Random::new(seed, number);
    let has_image = allowed.image.is_some();
    let kind = match random.below(100) {
        0..12 => Kind::Group,
        12..27 if has_image => Kind::Image,
        27..32 if allowed.network => Kind::Network,
        32..38 if allowed.docker && has_image => Kind::Docker,
        _ => Kind::Plain,
    };
    let count = match kind {
        Kind::Group => 1 + random.below(GROUP_MAX),
        _ => 1,
    };
    (0..count).map(|_| draft(kind, &mut random)).collect()
}

fn draft(kind: Kind, random: &mut Random) -> Draft {
    let victims = match kind {
        // For Docker containers, never choose the supervisor as the victim, because it is part of
        // Docker Engine.
        Kind::Docker => &[Victim::Task, Victim::Program, Victim::Init][..],
        _ => &[
            Victim::Task,
            Victim::Program,
            Victim::Init,
            Victim::Supervisor,
        ],
    };
    let victim = *random.pick(victims);
    let after = Duration::from_millis(random.below(800));
    Draft {
        kind,
        lasts: Duration::from_millis(random.below(1_500)),
        code: if random.below(4) == 0 { 3 } else { 0 },
        hides: random.below(4) == 0,
        stubborn: random.below(4) == 0,
        strike: (random.below(5) < 2).then_some((victim, after)),
    }
}

impl Draft {
    /// Builds the JSON `TaskInfo` that launches this planned task on the agent `agent_id`.
    #[must_use]
    pub fn task(&self, id: &str, agent_id: &Value, allowed: &Allowed) -> Value {
        let mut task = json!({
            "name": id,
            "task_id": { "value": id },
            "agent_id": agent_id,
            "resources": [amount("cpus", 0.01), amount("mem", 32.0)],
            "command": { "value": self.line() },
        });
        let container = match self.kind {
            Kind::Plain | Kind::Group => return task,
            Kind::Image => json!({ "type": "MESOS", "mesos": { "image": {
                "type": "DOCKER", "docker": { "name": allowed.image },
            } } }),
            Kind::Network => json!({ "type": "MESOS", "network_infos": [{ "name": NETWORK }] }),
            Kind::Docker => json!({ "type": "DOCKER", "docker": { "image": allowed.image } }),
        };
        task["container"] = container;
        task
    }

    /// The task's shell command. Its output and the file [`PROGRESS`] show how far it got.
    fn line(&self) -> String {
        let trap = if self.stubborn { "trap '' TERM; " } else { "" };
        let hidden = if self.hides {
            "(setsid sleep 1000 >/dev/null 2>&1 &); "
        } else {
            ""
        };
        let seconds = self.lasts.as_secs_f64();
        let code = self.code;
        let say = format!("say() {{ echo $1 >>$MESOS_SANDBOX/{PROGRESS}; echo $1; }}");
        format!("{say}; {trap}say {BEGUN}; {hidden}sleep {seconds}; say {DONE}; exit {code}")
    }
}

/// The name of the network that tasks join.
pub const NETWORK: &str = "kills";

/// The sandbox file in which a task records its progress, in addition to its output. The file is
/// needed because Docker Engine may lose output.
pub const PROGRESS: &str = "progress";

/// The line that a task writes when it starts.
pub const BEGUN: &str = "begun";

/// The line that a task writes just before it exits.
pub const DONE: &str = "done";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_host_allows_is_drawn() {
        let all = Allowed {
            image: Some(String::from("a")),
            network: true,
            docker: true,
        };
        for (allowed, expected) in [(all, 5), (Allowed::default(), 2)] {
            let drafts = (0..1_000).flat_map(|number| draw((1, number), &allowed));
            let kinds: std::collections::BTreeSet<Kind> = drafts.map(|draft| draft.kind).collect();
            assert_eq!(kinds.len(), expected);
        }
    }
}
