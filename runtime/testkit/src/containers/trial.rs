//! The history of one task, and whether its terminal state is consistent with that history.

use super::plan::{BEGUN, DONE, Draft, Kind, Victim};
use std::collections::BTreeSet;

/// Something that happened to a task before it reached a terminal state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A part of the task's own container was killed.
    Killed(Victim),
    /// The task was launched on an offer that may have been made before its agent was killed.
    OfferMayBeStale,
    /// The task's agent was killed before the task started running.
    AgentKilledBefore,
    /// The task's agent was killed while the task was running.
    AgentKilled,
    /// Docker Engine was killed.
    EngineKilled,
    /// The task was launched after Docker Engine had been killed, and before the engine answered
    /// requests again.
    EngineMayBeDown,
}

/// The history of one task.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The test's plan for this task.
    pub draft: Draft,
    /// The number that identifies the task's framework in the test.
    pub framework: usize,
    /// The id of the task's executor.
    pub executor: String,
    /// The id of the task's agent.
    pub agent: String,
    /// Whether the task's framework uses checkpointing, so that the task survives an agent restart.
    pub checkpoint: bool,
    /// The id of the task's container, once the task runs.
    pub container: Option<String>,
    /// The events that have affected the task.
    pub events: BTreeSet<Event>,
    /// The task's reported states, each with its status message, in the order in which they were
    /// received.
    pub states: Vec<(String, String)>,
}

/// The terminal states that a task can have.
const TERMINAL: [&str; 8] = [
    "TASK_FINISHED",
    "TASK_FAILED",
    "TASK_KILLED",
    "TASK_ERROR",
    "TASK_LOST",
    "TASK_DROPPED",
    "TASK_GONE",
    "TASK_GONE_BY_OPERATOR",
];

impl Trial {
    /// The terminal state, once the task has ended.
    #[must_use]
    pub fn end(&self) -> Option<&str> {
        let mut states = self.states.iter().map(|(state, _)| state.as_str());
        states.find(|state| TERMINAL.contains(state))
    }

    fn suffered(&self, event: Event) -> bool {
        self.events.contains(&event)
    }

    /// Records a new state of the task.
    ///
    /// # Errors
    /// If the task had already reached a different terminal state.
    pub fn note(&mut self, state: &str, message: &str) -> Result<(), String> {
        let previous = self.end().map(str::to_owned);
        self.states.push((state.to_owned(), message.to_owned()));
        // The master responds to a kill with TASK_UNKNOWN if it has already dropped the task, so
        // allow that after TASK_DROPPED.
        let answers_kill = state == "TASK_UNKNOWN" && self.suffered(Event::Killed(Victim::Task));
        match previous {
            Some(previous) if previous == "TASK_DROPPED" && answers_kill => Ok(()),
            Some(previous) if previous != state => Err(format!("it was {previous}, then {state}")),
            _ => Ok(()),
        }
    }

    /// Checks the task's terminal state against what happened to it. `progress` and `output` are
    /// what all its runs have written, and `others` are the other tasks of its group.
    ///
    /// # Errors
    /// If they are inconsistent. The message describes how.
    pub fn judge(&self, progress: &str, output: &str, others: &[&Trial]) -> Result<(), String> {
        let has = |word: &str| progress.lines().filter(|line| *line == word).count();
        let begun = has(BEGUN);
        let done = has(DONE);
        if begun > 1 {
            return Err(format!("it ran {begun} times"));
        }
        let mut states = self.states.iter();
        let ended = states.find(|(state, _)| TERMINAL.contains(&state.as_str()));
        let (end, message) = ended.cloned().unwrap_or_default();
        let own = self
            .events
            .iter()
            .any(|event| matches!(event, Event::Killed(_)));
        let code = self.draft.code;
        // An executor kills its whole group if one task fails.
        let in_bad_group = others
            .iter()
            .any(|other| other.draft.code != 0 || other.end() != Some("TASK_FINISHED"));
        let by_engine = self.draft.kind == Kind::Docker && self.suffered(Event::EngineKilled);
        let without_agent = self.suffered(Event::AgentKilled) && !self.checkpoint;
        let unseen = self.suffered(Event::AgentKilledBefore);
        let is_complete = done == 1 && message == format!("Command exited with status {code}");
        // The engine's output passes through processes that may have been killed. Lines may be
        // missing then, but none may be repeated.
        let may_lack_lines = by_engine || own && self.draft.kind == Kind::Docker;
        let is_output_correct = match may_lack_lines {
            true => output.lines().count() <= progress.lines().count(),
            false => output == progress,
        };
        if is_complete && !is_output_correct {
            return Err(String::from("its output is wrong"));
        }
        let fits = match end.as_str() {
            "TASK_FINISHED" => code == 0 && is_complete,
            "TASK_FAILED" => {
                let ended_with_agent = without_agent || unseen && !self.checkpoint;
                let lacked_engine = self.suffered(Event::EngineMayBeDown)
                    && begun == 0
                    && message.contains("Docker Engine");
                (code != 0 && is_complete) || own || by_engine || lacked_engine || ended_with_agent
            }
            "TASK_KILLED" => self.suffered(Event::Killed(Victim::Task)) || in_bad_group,
            // These states are acceptable if the agent may never have received the task, or if the
            // task may have died with the agent.
            "TASK_LOST" | "TASK_DROPPED" | "TASK_GONE" => {
                // A launch on a stale offer is refused by the master or, if the master has not yet
                // noticed that the agent was killed, by the restarted agent.
                let is_refused = message.starts_with("Task launched with invalid offers")
                    || message == "the agent does not know the task";
                let is_stale = self.suffered(Event::OfferMayBeStale) && is_refused && begun == 0;
                without_agent || is_stale || unseen && (begun == 0 || !self.checkpoint)
            }
            _ => false,
        };
        match fits {
            true => Ok(()),
            false => Err(format!("its program began {begun} and ended {done} times")),
        }
    }
}
