//! What the web UI's terminal sends to the server.

use serde::Deserialize;
use std::num::NonZeroU16;

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "TerminalSize"))]
#[serde(deny_unknown_fields)]
pub struct Size {
    pub rows: NonZeroU16,
    pub columns: NonZeroU16,
}

/// A request for a shell in a task's container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TerminalRequest {
    pub framework_id: String,
    pub task_id: String,
    /// The `host:port` of the task's agent.
    pub agent_address: String,
    pub size: Size,
}

/// A message to an open terminal.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Input {
    /// What the user typed or pasted.
    Text(String),
    /// The window's new size.
    Size(Size),
}
