//! Checks the invariants that involve only the leader's records of frameworks.

use super::Frameworks;
use crate::registry::Registry;
use alloc::format;
use alloc::string::String;

impl Frameworks {
    /// Checks that no ended framework is present, and that each framework is found under its id.
    pub(crate) fn ends_are_final(&self) -> Result<(), String> {
        for (index, framework) in self.arena.iter() {
            let named = self.find(&framework.id) == Some(index);
            if !named || self.is_removed(&framework.id) {
                return Err(format!("{} has ended", framework.id));
            }
        }
        let ids = self.by_id.len();
        let count = self.arena.len();
        if ids == count {
            return Ok(());
        }
        Err(format!("{ids} ids of {count} frameworks"))
    }

    /// Checks that no more ended frameworks are kept than configured.
    pub(crate) fn history_is_bounded(&self) -> Result<(), String> {
        let ended = self.ended.len();
        if ended <= self.ended_max {
            return Ok(());
        }
        Err(format!("{ended} ended frameworks are kept"))
    }

    /// Checks that the same frameworks have ended or are absent as in the registry.
    pub(crate) fn matches(&self, registry: &Registry) -> Result<(), String> {
        let records = registry.frameworks();
        if self.owners != *records.owners() {
            return Err(String::from(
                "the frameworks' owners differ from the registry",
            ));
        }
        if self.removed == *records.removed() && self.absent == *records.absent() {
            return Ok(());
        }
        Err(String::from(
            "the removed or absent frameworks differ from the registry",
        ))
    }
}
