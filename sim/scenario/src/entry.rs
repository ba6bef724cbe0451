//! The file format of a scenario's steps. There is a key for each possible action, and a step must
//! set exactly one of these keys.

use super::apps::ScaleEntry;
use super::step::{
    Action, AppendStep, ClockDrift, ClockJump, Clog, CloneStep, Condition, Disk, Repeat,
    RollingRestart, Script, Step, Trigger,
};
use super::{
    AppStep, Deploy, MastersStep, Misbehave, OperatorStep, Partition, Submit, Target, VolumeStep,
};
use crate::units::Span;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

/// The names of all events that can trigger a step with `when`.
pub const OCCURRENCES: &[&str] = &[
    "leader-elected",
    "leader-serves",
    "leader-demoted",
    "halted",
    "appended",
    "agent-registered",
    "agent-reregistered",
    "agent-disconnected",
    "agent-unreachable",
    "agent-removed",
    "agent-gone",
    "asked-to-leave",
    "agent-draining",
    "agent-drained",
    "agent-deactivated",
    "agent-reactivated",
    "operator-done",
    "operator-refused",
    "operation-started",
    "operation-stopping",
    "operation-copying",
    "operation-draining",
    "operation-removing-master",
    "operation-revoking",
    "operation-undoing",
    "operation-ended",
    "framework-subscribed",
    "framework-failed-over",
    "framework-removed",
    "subscribed",
    "instance-leads",
    "apps-placed",
    "deployment-started",
    "new-instance-serves",
    "deployment-done",
    "offered",
    "rescinded",
    "settled",
    "process-started",
    "task-staging",
    "task-starting",
    "task-running",
    "task-killing",
    "task-finished",
    "task-failed",
    "task-killed",
    "task-preempted",
    "task-error",
    "task-lost",
    "task-dropped",
    "task-unreachable",
    "task-gone",
    "task-gone-by-operator",
    "task-unknown",
];

/// A step as written in the scenario file. The variants of [`Action`] document the action keys.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(super) struct StepEntry {
    /// The time at which the step is executed.
    at: Option<Span>,
    /// The event that triggers the step.
    when: Option<When>,
    /// With `when`: counts only the events at these nodes.
    of: Option<Target>,
    /// With `when`: which occurrence of the event triggers the step. The default is the first.
    nth: Option<u32>,
    /// A delay between the trigger (`at` or `when`) and the step.
    after: Span,
    /// An additional random delay, between zero and this value.
    jitter: Span,
    /// Repeats the step at this interval.
    every: Option<Span>,
    /// How many times the step runs. The default is once, or no limit if `every` is set.
    times: Option<u32>,
    /// How long the action lasts. By default, it lasts until all faults are healed.
    #[serde(rename = "for")]
    lasts: Option<Span>,
    /// Whether the run may pass even if this step never ran.
    optional: bool,

    crash: Option<Target>,
    power_cut: Option<Target>,
    rolling_restart: Option<RollingRestart>,
    start: Option<Target>,
    wipe: Option<Target>,
    clone: Option<CloneStep>,
    pause: Option<Target>,
    resume: Option<Target>,
    reset: Option<Target>,
    partition: Option<Partition>,
    heal: Option<bool>,
    clog: Option<Clog>,
    drop: Option<Script>,
    delay: Option<Script>,
    hold: Option<Script>,
    duplicate: Option<Script>,
    release: Option<String>,
    disk: Option<Disk>,
    clock_jump: Option<ClockJump>,
    clock_drift: Option<ClockDrift>,
    append: Option<AppendStep>,
    scale: Option<ScaleEntry>,
    /// Creates or replaces apps, groups and jobs.
    deploy: Option<Deploy>,
    /// Rolls back the running deployment of the app with this id, or else the app's last change.
    roll_back: Option<String>,
    /// Replaces all instances of the app with this id, as `tepui restart` does.
    restart_app: Option<String>,
    /// Moves a volume to another agent, as `tepui volumes move` does.
    move_volume: Option<VolumeStep>,
    /// Replaces a volume's data, as `tepui volumes restore` does with a saved file.
    restore_volume: Option<VolumeStep>,
    /// Frameworks hoard offers, flood the leader, or stop acknowledging updates.
    misbehave: Option<Misbehave>,
    fail_tasks: Option<Target>,
    fail_checks: Option<String>,
    fail_ca: Option<bool>,
    /// Puts a single command, an array or a gang into the queue, as `tepui queue` does.
    submit: Option<Box<Submit>>,
    teardown: Option<Target>,
    stop: Option<Target>,
    shutdown: Option<Target>,
    operator: Option<OperatorStep>,
    masters: Option<MastersStep>,
}

impl TryFrom<StepEntry> for Step {
    type Error = String;

    fn try_from(mut entry: StepEntry) -> Result<Step, String> {
        let after = entry.after.0;
        let jitter = entry.jitter.0;
        let optional = entry.optional;
        let lasts = entry.lasts.map(|span| span.0);
        let repeat = match (entry.every, entry.times) {
            (Some(Span(every)), times) => Some(Repeat { every, times }),
            (None, None) => None,
            (None, Some(_)) => {
                return Err("`times` needs `every: 10s`, the time between two of them".into());
            }
        };
        let trigger = entry.trigger();
        let action = entry.action()?;
        match &action {
            Action::RollingRestart(_) if lasts.is_some() => {
                return Err("a rolling restart has `down: 2s` instead of `for`".into());
            }
            Action::Apps(_) if lasts.is_some() => {
                return Err("a change of apps has no `for`: undo it with a later step".into());
            }
            Action::Submit(_) if lasts.is_some() => {
                return Err(
                    "a submission has `behave: { runs_for: 1min }` instead of `for`".into(),
                );
            }
            Action::Delay(script) if script.by == Span::default() => {
                return Err("a delay says by how much: `by: 2s`".into());
            }
            _ => {}
        }
        Ok(Step {
            trigger: trigger?,
            after,
            jitter,
            repeat,
            lasts,
            optional,
            action,
        })
    }
}

impl StepEntry {
    fn trigger(&mut self) -> Result<Trigger, String> {
        let of = self.of.take();
        let nth = self.nth;
        match (self.at, self.when.take()) {
            (None, None) => Err("a step needs `at: 20s` or `when: leader-elected`".into()),
            (Some(_), Some(_)) => {
                Err("a step has either `at` or `when`; `after` delays a `when`".into())
            }
            (Some(_), None) if of.is_some() || nth.is_some() => {
                Err("`of` and `nth` choose an occurrence of `when`, not of `at`".into())
            }
            (Some(Span(at)), None) => Ok(Trigger::At(at)),
            (None, Some(When { occurrence, count })) => Ok(Trigger::When(Condition {
                running_now: count.is_some() && occurrence == "task-running",
                occurrence,
                count: count.unwrap_or(u64::from(nth.unwrap_or(1))),
                of,
            })),
        }
    }

    /// The action of the step. There must be exactly one.
    fn action(self) -> Result<Action, String> {
        let actions = [
            self.crash.map(Action::Crash),
            self.power_cut.map(Action::PowerCut),
            self.rolling_restart.map(Action::RollingRestart),
            self.start.map(Action::Start),
            self.wipe.map(Action::Wipe),
            self.clone.map(Action::Clone),
            self.pause.map(Action::Pause),
            self.resume.map(Action::Resume),
            self.reset.map(Action::Reset),
            self.partition.map(Action::Partition),
            self.heal.map(|_| Action::Heal),
            self.clog.map(Action::Clog),
            self.drop.map(Action::Drop),
            self.delay.map(Action::Delay),
            self.hold.map(Action::Hold),
            self.duplicate.map(Action::Duplicate),
            self.release.map(Action::Release),
            self.disk.map(Action::Disk),
            self.clock_jump.map(Action::ClockJump),
            self.clock_drift.map(Action::ClockDrift),
            self.append.map(Action::Append),
            self.scale.map(ScaleEntry::action).transpose()?,
            self.deploy.map(AppStep::Deploy).map(Action::Apps),
            self.roll_back.map(AppStep::RollBack).map(Action::Apps),
            self.restart_app.map(AppStep::Restart).map(Action::Apps),
            self.move_volume.map(AppStep::MoveVolume).map(Action::Apps),
            self.restore_volume
                .map(AppStep::RestoreVolume)
                .map(Action::Apps),
            self.misbehave.map(Action::Misbehave),
            self.fail_tasks.map(Action::FailTasks),
            self.fail_checks.map(Action::FailChecks),
            (self.fail_ca == Some(true)).then_some(Action::FailCa),
            self.submit.map(Action::Submit),
            self.teardown.map(Action::Teardown),
            self.stop.map(Action::Stop),
            self.shutdown.map(Action::Shutdown),
            self.operator.map(Action::Operator),
            self.masters.map(Action::Masters),
        ];
        only(actions).map_err(|given| {
            let names: Vec<&str> = given.iter().map(Action::name).collect();
            match names.len() {
                0 => "a step without an action: write crash, partition, drop ..".to_owned(),
                many => format!(
                    "a step does one thing, this one has {}: make it {many} steps",
                    names.join(" and ")
                ),
            }
        })
    }
}

/// Returns the one option that is set. If none or several are set, the error contains all that are
/// set.
pub(super) fn only<T>(options: impl IntoIterator<Item = Option<T>>) -> Result<T, Vec<T>> {
    let mut given: Vec<T> = options.into_iter().flatten().collect();
    match given.len() {
        1 => Ok(given.remove(0)),
        _ => Err(given),
    }
}

/// The trigger of a step: an event such as `leader-elected`, or a count such as `task-running: 10`.
#[derive(Debug)]
pub(crate) struct When {
    occurrence: String,
    count: Option<u64>,
}

impl When {
    fn new<E: de::Error>(occurrence: &str, count: Option<u64>) -> Result<When, E> {
        if !OCCURRENCES.contains(&occurrence) {
            let near = super::nearest(occurrence, OCCURRENCES.iter().copied());
            let hint = near.map_or_else(
                || format!(": it may be {}", OCCURRENCES.join(", ")),
                |near| format!(": did you mean '{near}'?"),
            );
            return Err(E::custom(format!("nothing is called '{occurrence}'{hint}")));
        }
        let occurrence = occurrence.to_owned();
        Ok(When { occurrence, count })
    }
}

struct WhenVisitor;

impl<'de> Visitor<'de> for WhenVisitor {
    type Value = When;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a condition such as leader-elected or { task-running: 10 }")
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<When, E> {
        When::new(text, None)
    }
    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<When, A::Error> {
        let Some((name, count)) = map.next_entry::<String, u64>()? else {
            return Err(de::Error::custom("a condition has a name"));
        };
        if map.next_key::<String>()?.is_some() {
            return Err(de::Error::custom("one condition at a time"));
        }
        When::new(&name, Some(count))
    }
}

impl<'de> Deserialize<'de> for When {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<When, D::Error> {
        deserializer.deserialize_any(WhenVisitor)
    }
}
