//! The ledger of a scheduler: a file with one line of JSON for each thing that the scheduler did or
//! received. A launch is written before it is sent, and a status update before it is acknowledged.
//! A restarted scheduler continues from its ledger, and tests read it to find errors.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// An event in the life of a scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The scheduler's process started.
    Started,
    /// A leader accepted the scheduler's subscription.
    Subscribed {
        /// The framework's id, which never changes.
        framework: String,
        /// The leader's address.
        master: String,
    },
    /// The connection to the leader is gone.
    Disconnected,
    /// The scheduler received offers.
    Offers {
        /// The number of offers.
        count: usize,
    },
    /// The scheduler is about to launch a task.
    Launch {
        /// The task's id, never used before.
        task: String,
        /// The agent on which the task is to run.
        agent: String,
    },
    /// A launch was never sent.
    Dropped {
        /// The task's id.
        task: String,
    },
    /// The scheduler received a status of a task.
    Update {
        /// The task's id.
        task: String,
        /// The task's state under its Mesos name, such as `TASK_RUNNING`.
        state: String,
        /// Whether the task has ended with this state.
        terminal: bool,
        /// The message of the status.
        message: String,
    },
}

/// One line of a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The time of the event, in microseconds since 1970 on this host's clock.
    pub at: u64,
    /// What happened.
    pub event: Event,
}

/// The current time, in the unit of [`Entry::at`].
#[must_use]
pub fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_micros()).unwrap_or_default()
}

/// A ledger that is open for writing.
#[derive(Debug)]
pub struct Ledger {
    file: File,
}

impl Ledger {
    /// Opens a ledger, and returns the entries that it already contains.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub fn open(path: &Path) -> io::Result<(Ledger, Vec<Entry>)> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let entries = Reader::new(path).read()?;
        Ok((Ledger { file }, entries))
    }

    /// Adds a line. It survives the end of this process, but not a crash of the host.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&mut self, event: Event) -> io::Result<()> {
        let entry = Entry { at: now(), event };
        let line = serde_json::to_string(&entry)? + "\n";
        self.file.write_all(line.as_bytes())
    }
}

/// Reads the entries of a ledger while its scheduler still adds more.
#[derive(Debug)]
pub struct Reader {
    path: PathBuf,
    read: u64,
}

impl Reader {
    /// Reads from the beginning of a file, which need not exist yet.
    #[must_use]
    pub fn new(path: &Path) -> Reader {
        Reader {
            path: path.to_owned(),
            read: 0,
        }
    }

    /// The entries that were added since the last call.
    ///
    /// # Errors
    /// When the file cannot be read, or contains an invalid line.
    pub fn read(&mut self) -> io::Result<Vec<Entry>> {
        let mut file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened?,
        };
        file.seek(SeekFrom::Start(self.read))?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        // The last line may not be written completely yet. It is read next time.
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        self.read += whole as u64;
        let lines = text[..whole].lines();
        lines.map(|line| Ok(serde_json::from_str(line)?)).collect()
    }
}

/// What a ledger contains about one task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    /// The agent on which the task was to run.
    pub agent: String,
    /// The states that were received, oldest first, with their messages.
    pub states: Vec<(String, String)>,
    /// The task's terminal state, if it has ended.
    pub end: Option<String>,
}

impl Task {
    /// The task's most recent state; empty if it has none yet.
    #[must_use]
    pub fn state(&self) -> &str {
        self.states.last().map_or("", |(state, _)| state)
    }
}

/// All tasks of a ledger, and the errors that were found.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    /// The tasks, by their ids.
    pub all: BTreeMap<String, Task>,
    /// Descriptions of the errors found: invalid state transitions, and launches that reuse a task
    /// id.
    pub wrong: Vec<String>,
}

impl Tasks {
    /// Updates the tracked tasks with the event in one ledger entry.
    pub fn note(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Launch { task, agent } => {
                let new = Task {
                    agent: agent.clone(),
                    ..Task::default()
                };
                if self.all.insert(task.clone(), new).is_some() {
                    self.wrong.push(format!("{task} was launched twice"));
                }
            }
            Event::Dropped { task } => {
                self.all.remove(task);
            }
            Event::Update {
                task,
                state,
                terminal,
                message,
            } => {
                let Some(known) = self.all.get_mut(task) else {
                    let why = format!("{task}, which was never launched, is {state}: {message}");
                    self.wrong.push(why);
                    return;
                };
                match &known.end {
                    Some(end) if end != state => {
                        let why = format!("{task} had ended as {end}, then became {state}");
                        self.wrong.push(format!("{why}: {message}"));
                    }
                    _ => {}
                }
                if *terminal && known.end.is_none() {
                    known.end = Some(state.clone());
                }
                known.states.push((state.clone(), message.clone()));
            }
            Event::Started
            | Event::Subscribed { .. }
            | Event::Disconnected
            | Event::Offers { .. } => {}
        }
    }

    /// The number of tasks that are not terminal.
    #[must_use]
    pub fn live(&self) -> usize {
        self.all.values().filter(|task| task.end.is_none()).count()
    }

    /// How many tasks are in this state now.
    #[must_use]
    pub fn count(&self, state: &str) -> usize {
        let tasks = self.all.values();
        tasks.filter(|task| task.state() == state).count()
    }
}

/// Waits a little, for loops that poll.
pub async fn rest() {
    tokio::time::sleep(Duration::from_millis(5)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(task: &str, state: &str, terminal: bool) -> Event {
        Event::Update {
            task: task.to_owned(),
            state: state.to_owned(),
            terminal,
            message: String::new(),
        }
    }

    fn tasks(events: Vec<Event>) -> Tasks {
        let mut tasks = Tasks::default();
        for event in events {
            tasks.note(&Entry { at: 0, event });
        }
        tasks
    }

    #[test]
    fn a_task_has_one_end() {
        let launch = || Event::Launch {
            task: "t".to_owned(),
            agent: "a".to_owned(),
        };
        let finished = || update("t", "TASK_FINISHED", true);
        let fine = tasks(vec![launch(), finished(), finished()]);
        assert!(fine.wrong.is_empty(), "{:?}", fine.wrong);
        assert_eq!(fine.live(), 0);

        let again = tasks(vec![
            launch(),
            finished(),
            update("t", "TASK_RUNNING", false),
        ]);
        assert_eq!(again.wrong.len(), 1, "{:?}", again.wrong);
        let stranger = tasks(vec![finished()]);
        assert_eq!(stranger.wrong.len(), 1);
        assert_eq!(tasks(vec![launch(), launch()]).wrong.len(), 1);
    }
}
