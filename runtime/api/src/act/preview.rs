//! The preview of a change, and the fingerprint by which a client confirms it.

mod acts;

pub(super) use acts::named;
pub(crate) use acts::preview;

use super::RoomQuestion;
use crate::error::Mismatch;
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};

/// A preview of what an operator's change will do, which is shown before the operator confirms the
/// change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Preview {
    /// A question, as in `Drain agent-0007?`
    pub title: String,
    /// The label of the confirmation button.
    pub button: String,
    /// What will happen, with one sentence per effect.
    pub effects: Vec<String>,
    /// How many tasks the change stops.
    pub ends: usize,
    /// What the user must type to confirm an irreversible change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub typed: Option<String>,
    /// The web UI page of the changed object.
    pub page: String,
    /// A fingerprint of the effects. A client can send it back with the change, which is then
    /// refused if its effects no longer match this preview.
    pub expect: String,
    /// Whether the cluster has capacity for the tasks. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fits: Option<bool>,
    /// Whether the change needs capacity, and it is unknown if the cluster has it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cannot_tell: bool,
    /// The arguments of the `tepui` command that rehearses the change. `FILE` stands for a file
    /// with the definition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rehearse: Vec<String>,
    /// For a drain: how many of the first `effects` describe what happens to the running tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task_effects: Option<usize>,
    /// For `start-drain`: names some of the apps that are taken off the agents first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routed_apps: Option<String>,
    /// The named volumes and apps that would start empty while the change leaves data behind. The
    /// change is refused unless its `start_empty` lists them all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs_order: Vec<String>,
    /// The pending capacity check, and the index in `effects` where its result goes.
    #[serde(skip)]
    pub room: Option<(usize, RoomQuestion)>,
}

impl Preview {
    /// Ends an effect of marking an agent gone. It does not hold if the host is also revoked.
    pub const MAY_JOIN_AGAIN: &str = "Its host can join again, but only as a new agent.";

    /// The command that rehearses the change.
    #[must_use]
    pub fn rehearsal(&self) -> String {
        crate::text::command(&self.rehearse)
    }

    /// The effects of a drain, without those on the tasks that run now.
    #[must_use]
    pub fn effects_beyond_tasks(&self) -> &[String] {
        self.task_effects
            .and_then(|start| self.effects.get(start..))
            .unwrap_or_default()
    }

    /// Checks a client's confirmation against this preview. `expect` is empty, and `typed` is
    /// `None`, if the client has not sent it.
    pub(crate) fn mismatch(&self, expect: &str, typed: Option<&str>) -> Option<Mismatch> {
        if !expect.is_empty() && expect != self.expect {
            return Some(Mismatch::Outdated);
        }
        match (typed, &self.typed) {
            (Some(typed), Some(name)) if typed != name => Some(Mismatch::WrongName),
            _ => None,
        }
    }

    /// Whether the `tepui rehearse` command in `rehearse` has the placeholder `FILE` as its first
    /// argument.
    #[must_use]
    pub fn needs_file(&self) -> bool {
        self.rehearse.get(1).is_some_and(|word| word == "FILE")
    }
}

/// Rounds a number of stopped tasks for a fingerprint. In a busy cluster it changes constantly, so
/// a new confirmation is required only if far more tasks would stop than the preview showed.
pub(super) const fn roughly(ends: usize) -> u32 {
    if ends <= 10 {
        ends as u32
    } else {
        10 + ends.ilog2()
    }
}

/// A value for [`Preview::expect`].
pub(super) fn fingerprint(effects: &str) -> String {
    let mut hasher = DefaultHasher::new();
    effects.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}
