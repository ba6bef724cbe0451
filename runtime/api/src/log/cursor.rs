//! How far a client has read the output of each task.

use std::collections::BTreeMap;
use std::fmt;

/// What a client has received of one task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub stdout: Option<u64>,
    pub stderr: Option<u64>,
    pub stage: Stage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    #[default]
    Running,
    /// The client has the line that says how the task stopped, but not all output.
    Stopped,
    /// The client has everything, so the task's agent is not queried again.
    Complete,
}

/// The positions by the tasks' short names. As text: `STDOUT:STDERR:STAGE:NAME` for each task,
/// separated by commas.
#[derive(Clone, Debug, Default)]
pub struct Cursor(BTreeMap<String, Position>);

impl Cursor {
    /// Ignores invalid entries, so that their tasks are read as for a new client.
    pub fn parse(text: &str) -> Cursor {
        let entries = text.split(',').take(super::TASKS_MAX);
        Cursor(entries.filter_map(entry).collect())
    }

    pub fn get(&self, name: &str) -> Position {
        self.0.get(name).copied().unwrap_or_default()
    }

    pub fn set(&mut self, name: String, position: Position) {
        self.0.insert(name, position);
    }
}

fn entry(text: &str) -> Option<(String, Position)> {
    let mut fields = text.splitn(4, ':');
    let position = Position {
        stdout: fields.next()?.parse().ok(),
        stderr: fields.next()?.parse().ok(),
        stage: match fields.next()? {
            "r" => Stage::Running,
            "s" => Stage::Stopped,
            "c" => Stage::Complete,
            _ => return None,
        },
    };
    Some((fields.next()?.to_string(), position))
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offset = |offset: Option<u64>| offset.map(|at| at.to_string()).unwrap_or_default();
        let mut separator = "";
        for (name, position) in &self.0 {
            let stdout = offset(position.stdout);
            let stderr = offset(position.stderr);
            let stage = match position.stage {
                Stage::Running => 'r',
                Stage::Stopped => 's',
                Stage::Complete => 'c',
            };
            write!(f, "{separator}{stdout}:{stderr}:{stage}:{name}")?;
            separator = ",";
        }
        Ok(())
    }
}
