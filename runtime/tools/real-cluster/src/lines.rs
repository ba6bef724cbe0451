//! Parses the log lines of nodes. The simulator's timeline contains the same lines.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek};
use std::path::Path;
use std::time::{Duration, SystemTime};
use tepui_core::model::TaskState;

const DAY_MICROS: u64 = 24 * 3_600 * 1_000_000;

/// For each event: the prefix of its log line, a phrase in that line, and the event's name. The
/// first match wins.
const PHRASES: [(&str, &str, &str); 24] = [
    ("elected ", " ballot ", "leader-elected"),
    ("leads under ballot ", "", "leader-serves"),
    ("no longer leads under ", "", "leader-demoted"),
    // This entry must come before the other agent entries, because the reason in its line may
    // contain any of their phrases.
    ("agent ", " is refused: ", "agent-refused"),
    ("agent ", " is admitted", "agent-registered"),
    ("agent ", " is back ", "agent-reregistered"),
    ("agent ", " disconnected", "agent-disconnected"),
    ("agent ", " is unreachable with ", "agent-unreachable"),
    ("agent ", " is removed", "agent-removed"),
    ("agent ", " is gone forever", "agent-gone"),
    ("agent ", " is draining", "agent-draining"),
    ("agent ", " is drained", "agent-drained"),
    ("agent ", " is deactivated", "agent-deactivated"),
    ("agent ", " is in use", "agent-reactivated"),
    ("framework ", "' subscribed", "framework-subscribed"),
    ("framework ", " is connected again", "framework-failed-over"),
    ("framework ", " ended: ", "framework-removed"),
    ("subscribed as ", "", "subscribed"),
    ("all requested work is running or done", "", "settled"),
    ("leads in term ", "", "instance-leads"),
    ("term ", " has ended: ", "instance-demoted"),
    ("job ", " starts", "job-over"),
    ("", " rescinded from ", "rescinded"),
    ("", " is asked to leave ", "asked-to-leave"),
];

/// The events that steps can wait for, other than task states and the events in [`PHRASES`].
const OTHERS: [&str; 9] = [
    "apps-placed",
    "deployment-started",
    "deployment-done",
    "new-instance-serves",
    "offered",
    "halted",
    "process-started",
    "operator-done",
    "operator-refused",
];

/// Whether a step of a real run can wait for this occurrence.
pub(crate) fn is_observed(name: &str) -> bool {
    let mut phrases = PHRASES.iter().map(|(.., name)| name).chain(&OTHERS);
    name.starts_with("task-") || phrases.any(|known| *known == name)
}

/// The occurrence that a line reports.
pub(crate) fn occurrence(text: &str) -> Option<&'static str> {
    let mut phrases = PHRASES.iter();
    let found = phrases
        .find(|(start, part, _)| text.starts_with(start) && text.contains(part))
        .map(|(.., name)| *name);
    found.or(offers(text).map(|_| "offered"))
}

/// Extracts the number of offers from a log line such as `3 offers to F`. Returns `None` for any
/// other line.
pub(crate) fn offers(text: &str) -> Option<u64> {
    let (count, rest) = text.split_once(" offer")?;
    let is_made = rest.trim_start_matches('s').starts_with(" to ");
    if is_made { count.parse().ok() } else { None }
}

/// Parses a master's log line `task T of F on A: FROM -> TO`. Returns the part `T of F`, whether
/// the master already had the task, and the task's new state.
pub(crate) fn task_change(text: &str) -> Option<(&str, bool, TaskState)> {
    let (place, change) = text.strip_prefix("task ")?.rsplit_once(": ")?;
    let to = change.rsplit("-> ").next()?.split(' ').next()?;
    Some((
        place.rsplit_once(" on ")?.0,
        change.contains("->"),
        state(to)?,
    ))
}

pub(crate) fn state(name: &str) -> Option<TaskState> {
    let mut states = TaskState::ALL.into_iter();
    states.find(|state| state.to_string() == name)
}

/// The microseconds since midnight, in UTC.
pub(crate) fn time_of_day() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    (since.as_micros() % u128::from(DAY_MICROS)) as u64
}

/// Splits `2026-01-01T10:55:10.123456Z  INFO text` into the time since `start`, which is a
/// [`time_of_day`], and the text. The date is ignored, because no run lasts a day.
pub(crate) fn split(line: &str, start: u64) -> Option<(Duration, &str)> {
    let (time, rest) = line.split_once('T')?.1.split_once("Z ")?;
    let mut parts = time.split([':', '.']).map(str::parse::<u64>);
    let mut micros = 0;
    for factor in [0, 60, 60, 1_000_000] {
        micros = micros * factor + u64::from(u32::try_from(parts.next()?.ok()?).ok()?);
    }
    let since = Duration::from_micros((micros + DAY_MICROS - start) % DAY_MICROS);
    Some((since, rest.trim_start().split_once(' ')?.1))
}

/// Formats a log line with the current time, in the format that [`split`] parses.
pub(crate) fn stamped(text: &str) -> String {
    let now = time_of_day();
    let seconds = now / 1_000_000;
    let micros = now % 1_000_000;
    let hour = seconds / 3_600;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    let text = tepui_render::plain(text);
    format!("T{hour:02}:{minute:02}:{second:02}.{micros:06}Z  INFO {text}\n")
}

/// Follows a file to which other processes append lines.
pub(crate) struct Tail(BufReader<File>);

impl Tail {
    /// Creates an empty file at `path`, and opens it to read the lines that are appended later.
    pub fn create(path: &Path) -> io::Result<Tail> {
        File::create(path)?;
        Ok(Tail(BufReader::new(File::open(path)?)))
    }

    /// The next line, if it is complete.
    pub fn line(&mut self) -> io::Result<Option<String>> {
        let mut line = Vec::new();
        let length = self.0.read_until(b'\n', &mut line)?;
        if line.pop() == Some(b'\n') {
            return Ok(Some(String::from_utf8_lossy(&line).into_owned()));
        }
        if length > 0 {
            self.0.seek(io::SeekFrom::Current(-(length as i64)))?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::{AgentId, FrameworkId, TaskId};
    use tepui_core_master::leading::Notice;

    #[test]
    fn the_notices_of_masters_are_recognised() {
        let agent = || AgentId::new("S1").unwrap();
        let framework = || FrameworkId::new("F1").unwrap();
        let tasks = 1;
        let was_unreachable = true;
        let timed_out = true;
        #[rustfmt::skip]
        let notices = [
            (Notice::AgentUnreachable { agent_id: agent(), tasks }, "agent-unreachable"),
            (
                Notice::AgentReregistered { agent_id: agent(), tasks, was_unreachable },
                "agent-reregistered",
            ),
            (Notice::AgentRemoved { agent_id: agent() }, "agent-removed"),
            (Notice::AgentGone { agent_id: agent() }, "agent-gone"),
            (Notice::AgentMarked { agent_id: agent(), mark: None }, "agent-reactivated"),
            (
                Notice::FrameworkRemoved { framework_id: framework(), timed_out },
                "framework-removed",
            ),
            (Notice::Offered { framework_id: framework(), agents: [agent()].into() }, "offered"),
            (
                Notice::Rescinded { framework_id: framework(), agents: [agent()].into() },
                "rescinded",
            ),
        ];
        for (notice, name) in notices {
            assert_eq!(occurrence(&notice.to_string()), Some(name), "{notice}");
        }
        let change = Notice::TaskState {
            framework_id: framework(),
            task_id: TaskId::new("web.1").unwrap(),
            agent_id: agent(),
            from: Some(TaskState::Running),
            to: TaskState::Gone,
            reason: Some(tepui_core::model::Reason::Reconciliation),
        };
        let expected = ("web.1 of F1", true, TaskState::Gone);
        assert_eq!(task_change(&change.to_string()), Some(expected));
    }

    #[test]
    fn a_run_may_pass_midnight() {
        let line = "2026-01-02T00:00:01.500000Z  WARN knows of no leader";
        let expected = (Duration::from_millis(2_500), "knows of no leader");
        assert_eq!(split(line, DAY_MICROS - 1_000_000), Some(expected));
        assert_eq!(split("thread 'main' panicked", 0), None);
    }
}
