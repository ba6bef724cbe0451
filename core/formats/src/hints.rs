//! Hints: warnings about a definition that is accepted, but will not behave as written.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Display;
use tepui_workload::{Container, ContainerKind};

/// The maximum number of hints for one request.
const HINTS_MAX: usize = 100;

/// The maximum length of a hint, in characters. Longer hints are truncated.
const HINT_CHARS_MAX: usize = 500;

/// The hints for one request or file, each at most once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    all: Vec<String>,
    obstacle: Option<String>,
}

impl Hints {
    /// Adds a hint. `text` must start with the name of the app, group or job, and a colon.
    pub fn add(&mut self, text: &str) {
        let text = printable(text);
        if self.all.len() < HINTS_MAX && !self.all.contains(&text) {
            self.all.push(text);
        }
    }

    /// Adds a reason why every agent will refuse the tasks of `owner`.
    pub(crate) fn add_obstacle(&mut self, owner: impl Display, why: &str) {
        let text = format!("{owner}: its tasks cannot start: {why}.");
        self.add(&text);
        self.obstacle.get_or_insert_with(|| printable(&text));
    }

    /// Adds a hint for each part of a container that every agent will reject, using the agents' own
    /// rules.
    pub(crate) fn add_of_container(
        &mut self,
        owner: impl Display,
        container: &Container,
        maps_ports: bool,
    ) {
        let (ContainerKind::Docker, Some(image)) = (container.kind, &container.image) else {
            return;
        };
        for why in tepui_docker_args::obstacles(image, &container.parameters, maps_ports) {
            self.add_obstacle(&owner, &why);
        }
    }

    /// Adds all hints of `other`.
    pub fn append(&mut self, other: Hints) {
        self.extend(other.all);
        if self.obstacle.is_none() {
            self.obstacle = other.obstacle;
        }
    }

    /// The first hint that says why tasks cannot start on any agent.
    #[must_use]
    pub fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    /// All hints, in the order in which they were added.
    #[must_use]
    pub fn into_list(self) -> Vec<String> {
        self.all
    }
}

impl Extend<String> for Hints {
    fn extend<I: IntoIterator<Item = String>>(&mut self, texts: I) {
        for text in texts {
            self.add(&text);
        }
    }
}

fn printable(text: &str) -> String {
    let plain = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    plain.take(HINT_CHARS_MAX).collect()
}
