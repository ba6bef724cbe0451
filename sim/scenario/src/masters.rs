//! Steps that change the set of masters in a running cluster.

use super::Target;
use super::entry::only;
use serde::Deserialize;

/// One change to the set of masters. The request is retried until it succeeds or is refused. New
/// masters come from `cluster.spare_masters`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "MastersEntry")]
pub enum MastersStep {
    /// Adds this many masters.
    Add(u32),
    /// Removes these masters.
    Remove(Target),
    /// Replaces these masters by new ones. Each new master is added before the old one is removed.
    Replace(Target),
}

/// A membership change as written in the scenario file. Exactly one key must be set.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MastersEntry {
    add: Option<u32>,
    remove: Option<Target>,
    replace: Option<Target>,
}

impl TryFrom<MastersEntry> for MastersStep {
    type Error = &'static str;

    fn try_from(entry: MastersEntry) -> Result<MastersStep, &'static str> {
        let step = only([
            entry.add.map(MastersStep::Add),
            entry.remove.map(MastersStep::Remove),
            entry.replace.map(MastersStep::Replace),
        ]);
        step.map_err(|_| "masters change in one way: add: 2, remove: leader or replace: master-1")
    }
}

impl MastersStep {
    /// The masters that are removed or replaced.
    #[must_use]
    pub fn target(&self) -> Option<&Target> {
        match self {
            MastersStep::Add(_) => None,
            MastersStep::Remove(target) | MastersStep::Replace(target) => Some(target),
        }
    }
}
