//! The steps of a scenario: faults, and actions of operators and clients. Each step is executed at
//! a certain time or on a condition.

use super::entry::StepEntry;
use super::{
    AppStep, Cluster, MastersStep, Misbehave, OperatorStep, Partition, Release, Submit, Target,
};
use crate::units::Span;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::time::Duration;
use tepui_core::resources::Resources;

/// One step.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "StepEntry")]
pub struct Step {
    /// When the step is executed.
    pub trigger: Trigger,
    /// The delay between the trigger and the step.
    pub after: Duration,
    /// The maximum additional random delay.
    pub jitter: Duration,
    /// Whether and how the step is repeated.
    pub repeat: Option<Repeat>,
    /// How long the fault lasts. If absent, it lasts until everything is healed.
    pub lasts: Option<Duration>,
    /// Whether the run may pass although this step was never executed.
    pub optional: bool,
    /// What happens.
    pub action: Action,
}

/// What starts a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// The time since the start of the run.
    At(Duration),
    /// The moment at which this condition becomes true.
    When(Condition),
}

/// The condition that an event has happened a given number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The name of the event, which is one of [`OCCURRENCES`](crate::OCCURRENCES).
    pub occurrence: String,
    /// How many times the event must have happened.
    pub count: u64,
    /// Whether `count` is the number of tasks that run at the same time, not the number of tasks
    /// that have ever started.
    pub running_now: bool,
    /// Only events at these nodes count. If absent, events at all nodes count.
    pub of: Option<Target>,
}

/// How a step is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// The time between two executions of the step.
    pub every: Duration,
    /// How many times the step is executed in total. If absent, it is repeated until all faults are
    /// healed.
    pub times: Option<u32>,
}

/// What a step does.
#[derive(Clone, Debug)]
pub enum Action {
    /// Kills processes with SIGKILL. Writes that are not durable yet may be lost. With `for`, the
    /// processes are started again afterwards.
    Crash(Target),
    /// Cuts the power of hosts. This also kills the containers of agents, and peers receive no
    /// connection reset. With `for`, the hosts boot again afterwards.
    PowerCut(Target),
    /// Kills and restarts processes one at a time, the leader last.
    RollingRestart(RollingRestart),
    /// Starts dead processes.
    Start(Target),
    /// Kills processes and replaces their disks by empty ones. The processes are started again
    /// after the time `for`, or very soon if it is absent.
    Wipe(Target),
    /// Copies an agent's disk to the host of another agent, as when a virtual machine is cloned.
    /// That host loses power, and boots after the time `for`, or very soon if it is absent.
    Clone(CloneStep),
    /// Stops processes with SIGSTOP. With `for`, they continue afterwards.
    Pause(Target),
    /// Continues stopped processes with SIGCONT.
    Resume(Target),
    /// Resets all connections of these nodes.
    Reset(Target),
    /// Cuts connections between groups of nodes.
    Partition(Partition),
    /// Heals all partitions, and removes all message rules and network delays.
    Heal,
    /// Slows down all messages from and to some nodes.
    Clog(Clog),
    /// These messages are lost. If one of them is sent on a connection, the connection breaks too.
    Drop(Script),
    /// These messages arrive late.
    Delay(Script),
    /// These messages are held back until a `release` step. This works only for messages between
    /// masters.
    Hold(Script),
    /// These messages arrive twice. This works only for messages between masters.
    Duplicate(Script),
    /// Ends the `hold`, `drop` and other message rules with this name, and sends the messages that
    /// they held back.
    Release(String),
    /// Disks fail or lose data.
    Disk(Disk),
    /// Wall clocks jump.
    ClockJump(ClockJump),
    /// Monotonic clocks run fast or slow.
    ClockDrift(ClockDrift),
    /// A client appends a value at a master of a cluster of kind `log`.
    Append(AppendStep),
    /// Changes the number of instances of a service or an app.
    Scale(Scale),
    /// Stops a scheduler and tears down its framework.
    Teardown(Target),
    /// Stops a scheduler. The framework and its tasks remain until another scheduler subscribes
    /// with the framework's id.
    Stop(Target),
    /// Shuts agents down permanently.
    Shutdown(Target),
    /// An operator sends a request to the leader.
    Operator(OperatorStep),
    /// Masters are added, removed or replaced.
    Masters(MastersStep),
    /// Apps or jobs are deployed, scaled or rolled back.
    Apps(AppStep),
    /// Frameworks break the rules of the scheduler API.
    Misbehave(Misbehave),
    /// Each task of `apps` and `jobs` that starts on these agents immediately exits with status 1.
    /// Running tasks are not affected.
    FailTasks(Target),
    /// All instances of the app with this id stop being ready and fail their checks. They recover
    /// when the step ends.
    FailChecks(String),
    /// The ACME CA cannot be reached, so no certificate is issued or renewed.
    FailCa,
    /// A user submits work to the queue.
    Submit(Box<Submit>),
}

impl Step {
    /// All targets that the step names.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        let mut all = self.action.targets();
        if let Trigger::When(condition) = &self.trigger {
            all.extend(&condition.of);
        }
        all
    }

    /// The time at which the step is over. For a step that waits for a condition, this time is
    /// relative to the moment when the condition becomes true.
    #[must_use]
    pub fn ends(&self, cluster: &Cluster) -> Duration {
        let at = match self.trigger {
            Trigger::At(at) => at,
            Trigger::When(_) => Duration::ZERO,
        };
        let lasts = match &self.action {
            Action::RollingRestart(restart) => restart.lasts(cluster),
            _ => self.lasts.unwrap_or_default(),
        };
        let repeats = self.repeat.map_or(Duration::ZERO, |repeat| {
            repeat.every * repeat.times.unwrap_or(1).max(1)
        });
        at + self.after + self.jitter + lasts + repeats
    }
}

impl Action {
    /// The key of this action in the file.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Action::Crash(_) => "crash",
            Action::PowerCut(_) => "power_cut",
            Action::RollingRestart(_) => "rolling_restart",
            Action::Start(_) => "start",
            Action::Wipe(_) => "wipe",
            Action::Clone(_) => "clone",
            Action::Pause(_) => "pause",
            Action::Resume(_) => "resume",
            Action::Reset(_) => "reset",
            Action::Partition(_) => "partition",
            Action::Heal => "heal",
            Action::Clog(_) => "clog",
            Action::Drop(_) => "drop",
            Action::Delay(_) => "delay",
            Action::Hold(_) => "hold",
            Action::Duplicate(_) => "duplicate",
            Action::Release(_) => "release",
            Action::Disk(_) => "disk",
            Action::ClockJump(_) => "clock_jump",
            Action::ClockDrift(_) => "clock_drift",
            Action::Append(_) => "append",
            Action::Scale(_) | Action::Apps(AppStep::Scale(..)) => "scale",
            Action::Apps(AppStep::Deploy(_)) => "deploy",
            Action::Apps(AppStep::RollBack(_)) => "roll_back",
            Action::Apps(AppStep::Restart(_)) => "restart_app",
            Action::Apps(AppStep::MoveVolume(_)) => "move_volume",
            Action::Apps(AppStep::RestoreVolume(_)) => "restore_volume",
            Action::Misbehave(_) => "misbehave",
            Action::FailTasks(_) => "fail_tasks",
            Action::FailChecks(_) => "fail_checks",
            Action::FailCa => "fail_ca",
            Action::Submit(_) => "submit",
            Action::Teardown(_) => "teardown",
            Action::Stop(_) => "stop",
            Action::Shutdown(_) => "shutdown",
            Action::Operator(_) => "operator",
            Action::Masters(_) => "masters",
        }
    }

    /// All targets that the action names.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        match self {
            Action::Crash(target)
            | Action::PowerCut(target)
            | Action::Start(target)
            | Action::Wipe(target)
            | Action::Pause(target)
            | Action::Resume(target)
            | Action::Reset(target)
            | Action::FailTasks(target)
            | Action::Teardown(target)
            | Action::Stop(target)
            | Action::Shutdown(target) => vec![target],
            Action::Drop(script)
            | Action::Delay(script)
            | Action::Hold(script)
            | Action::Duplicate(script) => script.from.iter().chain(&script.to).collect(),
            Action::RollingRestart(restart) => vec![&restart.of],
            Action::Partition(partition) => partition.targets(),
            Action::Clog(clog) => vec![&clog.nodes],
            Action::Clone(step) => vec![&step.of, &step.to],
            Action::Disk(disk) => vec![&disk.of],
            Action::ClockJump(jump) => vec![&jump.of],
            Action::ClockDrift(drift) => vec![&drift.of],
            Action::Append(append) => vec![&append.to],
            Action::Scale(scale) => vec![&scale.service],
            Action::Operator(operator) => operator.targets(),
            Action::Masters(masters) => Vec::from_iter(masters.target()),
            Action::Misbehave(step) => vec![&step.of],
            Action::Heal
            | Action::Release(_)
            | Action::Apps(_)
            | Action::FailChecks(_)
            | Action::FailCa
            | Action::Submit(_) => Vec::new(),
        }
    }
}

/// Copies the disk of an agent.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CloneStep {
    /// The agent whose disk is copied. It keeps running.
    pub of: Target,
    /// The agents whose disks are replaced. They keep their addresses.
    pub to: Target,
    /// Whether the clones keep their own host names, and therefore register as new agents.
    #[serde(default)]
    pub renamed: bool,
}

/// Slows down the messages of some nodes.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Clog {
    /// The nodes. Messages from and to them become slow.
    pub nodes: Target,
    /// The longest additional latency.
    pub delay: Span,
    /// The nodes become slow one at a time, at this interval, and recover in random order
    /// (FoundationDB's swizzle-clogging).
    #[serde(default)]
    pub swizzle: Option<Span>,
}

/// A rule for single messages: which messages it affects, and how.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Script {
    /// The senders; all nodes if absent.
    pub from: Option<Target>,
    /// The receivers; all nodes if absent.
    pub to: Option<Target>,
    /// The kind of message, such as `accept` or `update.finished`; all if absent.
    pub kind: Option<String>,
    /// How many matching messages pass before the rule applies.
    pub skip: u32,
    /// How many messages the rule affects after that; all if absent.
    pub count: Option<u32>,
    /// With `delay`: how much later the messages arrive.
    pub by: Span,
    /// A name for the rule, so that a later `release` can end it.
    pub name: Option<String>,
}

/// Faults of disks.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// The affected nodes.
    pub of: Target,
    /// No space is left.
    #[serde(default)]
    pub full: bool,
    /// The next sync fails, and the process exits, because the kernel would report later syncs as
    /// successful without writing the data.
    #[serde(default)]
    pub fail_sync: bool,
    /// Every sync takes this much longer.
    #[serde(default)]
    pub slow: Option<Span>,
    /// A durable record is damaged: the node is killed, a byte of its journal is changed, and the
    /// node is started again.
    #[serde(default)]
    pub rot: bool,
    /// On each of these masters, one durable record is corrupted at the same time. None of these
    /// records holds a vote that is still needed, and no value is lost on two masters. The masters
    /// are killed before, and restarted afterwards.
    #[serde(default)]
    pub rot_values: bool,
    /// The journal is truncated. The node is killed before, and restarted afterwards.
    #[serde(default)]
    pub cut: bool,
    /// The contents of the disk are copied, for a later `restore`.
    #[serde(default)]
    pub save: bool,
    /// The copy from the last `save` replaces the contents of the disk. The node is killed before,
    /// and restarted afterwards.
    #[serde(default)]
    pub restore: bool,
    /// With `cut` or `restore`: the journal's mark is lost as well. The mark counts the durable
    /// records and is stored outside of the work directory, so it would reveal that records are
    /// missing.
    #[serde(default)]
    pub unmarked: bool,
    /// The host loses power, and the node is started again. The write that was in progress may be
    /// only partly on the disk.
    #[serde(default)]
    pub torn: bool,
}

/// Restarts processes one at a time.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RollingRestart {
    /// The affected nodes.
    pub of: Target,
    /// How long each process is down.
    #[serde(default = "RollingRestart::down")]
    pub down: Span,
    /// How long to wait after the start of one process before the next one is killed.
    #[serde(default = "RollingRestart::pause")]
    pub pause: Span,
    /// The release that the processes run after their restart; the same as before if absent.
    pub release: Option<Release>,
    /// The resources that agents have after their restart; the same as before if absent.
    #[serde(default, deserialize_with = "resources")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub resources: Option<Resources>,
}

fn resources<'de, D: Deserializer<'de>>(source: D) -> Result<Option<Resources>, D::Error> {
    let text = Option::<String>::deserialize(source)?;
    let parsed = text.as_deref().map(str::parse).transpose();
    parsed.map_err(D::Error::custom)
}

impl RollingRestart {
    const fn down() -> Span {
        Span(Duration::from_secs(2))
    }

    const fn pause() -> Span {
        Span(Duration::from_secs(10))
    }

    /// How long the whole rolling restart takes in this cluster.
    #[must_use]
    pub fn lasts(&self, cluster: &Cluster) -> Duration {
        (self.down.0 + self.pause.0) * self.of.count_max(cluster)
    }
}

/// Wall clocks jump.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ClockJump {
    /// The affected nodes.
    pub of: Target,
    /// How far the clocks jump.
    pub by: Span,
    /// Whether the clocks jump back instead of forward.
    #[serde(default)]
    pub back: bool,
}

/// Monotonic clocks run fast or slow.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ClockDrift {
    /// The affected nodes.
    pub of: Target,
    /// How much too fast the clocks run, in parts per million. A negative number makes them run
    /// slow.
    pub ppm: i32,
}

/// A value that a client appends to the log.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AppendStep {
    /// The masters to which the value is sent.
    pub to: Target,
    /// The value.
    pub value: String,
}

/// Changes how many instances a service runs.
#[derive(Clone, Debug)]
pub struct Scale {
    /// The service, by the name of its scheduler.
    pub service: Target,
    /// The new number of instances.
    pub instances: u32,
}
