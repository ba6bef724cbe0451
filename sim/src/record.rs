//! A recording of a run: every input of every node with its time, and every effect. A test gives
//! the same inputs to the driver of the real programs, and checks that the effects are the same.

use crate::node::NodeIndex;
use serde::{Deserialize, Serialize};
use tepui_core::model::AgentInfo;
use tepui_core::time::Now;
use tepui_core::{agent, executor, scheduler, wire};
use tepui_core_master as master;
use tepui_core_master::log;

/// One entry in the recording of a simulated run. Inputs and effects are values of the core's
/// types, encoded by [`wire::encode`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Entry {
    /// Records that a node was started.
    Start {
        /// The node's index.
        node: u32,
        /// The name of the node's random stream, forked from the world's
        /// [`Streams::nodes`](crate::world::Streams::nodes).
        stream: String,
        /// The time on the node's own clocks.
        now: Now,
        /// The configuration and the recovered state from which the node was built.
        start: Box<Start>,
    },
    /// A node handles an input.
    Input {
        /// The index of the node that handles the input.
        node: u32,
        /// The time on the node's own clocks.
        now: Now,
        /// The encoded input.
        input: Vec<u8>,
    },
    /// An effect of the node, caused by the last recorded start or input.
    Effect {
        /// The node's index.
        node: u32,
        /// The encoded effect.
        effect: Vec<u8>,
    },
}

/// The configuration and the recovered state from which a node was built.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "the enum is always boxed")]
pub enum Start {
    /// The state from which a master starts.
    Master {
        /// The node's configuration.
        config: master::Config,
        /// The state that the master recovered from its disk.
        recovered: log::Recovered,
    },
    /// The data with which an agent node starts.
    Agent {
        /// The node's configuration.
        config: agent::Config,
        /// The `AgentInfo` with which the agent registers.
        info: AgentInfo,
        /// What was on the agent's disk and host.
        recovered: agent::Recovered,
    },
    /// An executor.
    Executor {
        /// The node's configuration.
        config: executor::Config,
        /// The executor's framework id, executor id and container id.
        identity: executor::Identity,
        /// Whether the executor runs a single task or several.
        mode: executor::Mode,
    },
    /// A framework's scheduler. Its configuration is in the node's
    /// [`FrameworkSpec`](crate::machine::FrameworkSpec).
    Framework {
        /// The writes that the scheduler recovered from its disk.
        writes: Vec<scheduler::Write>,
    },
}

/// Records the inputs and effects of nodes. It does nothing until it is enabled.
#[derive(Debug, Default)]
pub struct Recorder {
    entries: Option<Vec<Entry>>,
}

impl Recorder {
    /// Starts recording.
    pub fn enable(&mut self) {
        self.entries.get_or_insert_default();
    }

    /// Takes the recorded entries, and stops recording.
    #[must_use]
    pub fn take(&mut self) -> Vec<Entry> {
        self.entries.take().unwrap_or_default()
    }

    /// Records that a node has started, if recording is enabled.
    #[inline]
    pub fn start(
        &mut self,
        node: NodeIndex,
        stream: &str,
        now: Now,
        start: impl FnOnce() -> Start,
    ) {
        if let Some(entries) = &mut self.entries {
            entries.push(Entry::Start {
                node: node.0,
                stream: stream.to_owned(),
                now,
                start: Box::new(start()),
            });
        }
    }

    /// Records that a node handles `input`, if recording is enabled.
    #[inline]
    pub fn input<T: Serialize>(&mut self, node: NodeIndex, now: Now, input: &T) {
        if let Some(entries) = &mut self.entries {
            entries.push(Entry::Input {
                node: node.0,
                now,
                input: wire::encode(input),
            });
        }
    }

    /// Records an effect that a node has emitted, if recording is enabled.
    #[inline]
    pub fn effect<T: Serialize>(&mut self, node: NodeIndex, effect: &T) {
        if let Some(entries) = &mut self.entries {
            entries.push(Entry::Effect {
                node: node.0,
                effect: wire::encode(effect),
            });
        }
    }
}
