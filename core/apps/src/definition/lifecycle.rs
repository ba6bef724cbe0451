//! When an app's tasks start in a deployment, and whether they start again after they have exited.

use super::{App, PathId};
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

/// The settings `step`, `restartPolicy`, `dependsOn` and `optional`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// Which exits are followed by a new task. Changing this replaces the tasks.
    pub restart: Restart,
    /// The apps for which a deployment waits before it starts or replaces this app's tasks.
    pub depends_on: BTreeMap<PathId, Awaited>,
    /// Whether a deployment continues, and starts the apps that await this one, if this one fails.
    #[serde(default)]
    pub is_optional: bool,
}

/// Which exits of a task are followed by a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// Every exit.
    #[default]
    Always,
    /// An instance that exits with 0 stays stopped until the app is changed or restarted.
    OnFailure,
    /// The app is a *step*: a deployment runs it once, and fails unless it exits with 0.
    Step,
}

/// The state of a dependency for which an app waits, in the order in which they are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Awaited {
    /// One of its new tasks runs.
    Started,
    /// All of its instances are ready.
    Healthy,
    /// It is a step, and has exited with 0.
    Completed,
}

impl Awaited {
    /// Each state with its word in a definition.
    pub const NAMES: [(&str, Awaited); 3] = [
        ("started", Awaited::Started),
        ("healthy", Awaited::Healthy),
        ("completed", Awaited::Completed),
    ];

    /// The word in a definition.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Awaited::NAMES[self as usize].0
    }
}

impl App {
    /// Whether the app runs once in a deployment, instead of continuously.
    #[must_use]
    pub fn is_step(&self) -> bool {
        self.lifecycle.restart == Restart::Step
    }

    /// The steps that run when this app changes.
    pub fn awaited_steps(&self) -> impl Iterator<Item = &PathId> {
        let all = self.lifecycle.depends_on.iter();
        all.filter(|(_, state)| **state == Awaited::Completed)
            .map(|(id, _)| id)
    }

    /// Whether a deployment of this app follows the edges between its apps, instead of their ranks.
    #[must_use]
    pub fn follows_edges(&self) -> bool {
        self.is_step() || !self.lifecycle.depends_on.is_empty()
    }
}
