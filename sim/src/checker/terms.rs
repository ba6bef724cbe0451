//! Checks that each term of a replicated scheduler has one leader, and that only the latest one
//! launches tasks.

use super::Broken;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::{Call, ToMaster};
use tepui_core::model::OfferOperation;
use tepui_core_master::registry::Registry;

/// Checks the leadership terms of replicated schedulers: each term has only one leader, and no
/// master forwards a launch from an outdated term.
#[derive(Debug, Default)]
pub struct TermChecker {
    /// Every term in which an instance has been elected leader, as a pair of the scheduler's index
    /// and the term's number.
    begun: BTreeSet<(usize, u64)>,
    /// The scheduler and the term of each launch that no master has forwarded to an agent yet.
    launches: BTreeMap<TaskId, (String, u64)>,
}

impl TermChecker {
    /// Called when an instance of the scheduler with this index is elected.
    ///
    /// # Errors
    /// If an instance was elected in the same term before.
    pub fn on_elected(&mut self, scheduler: usize, term: u64) -> Result<(), Broken> {
        let is_new = self.begun.insert((scheduler, term));
        Broken::unless(is_new, "replicated.one-leader-per-term", || {
            format!("term {term} begins a second time")
        })
    }

    /// Called when the leader of `term` sends a call.
    pub fn on_call(&mut self, name: &str, term: u64, message: &ToMaster) {
        if let Call::Accept { operations, .. } = &message.call {
            for task in operations.iter().flat_map(OfferOperation::tasks) {
                let launch = (name.to_owned(), term);
                self.launches.insert(task.task_id.clone(), launch);
            }
        }
    }

    /// Called when a master with this registry sends a task to an agent.
    ///
    /// # Errors
    /// If the registry has a later term than the one that launched the task.
    pub fn on_run(&mut self, registry: &Registry, task_id: &TaskId) -> Result<(), Broken> {
        let Some((name, term)) = self.launches.remove(task_id) else {
            return Ok(());
        };
        let record = registry.schedulers().get(&name);
        let current = record.map_or(0, |record| record.term().number);
        Broken::unless(
            term == current,
            "replicated.old-terms-launch-nothing",
            || format!("{task_id} of term {term} is launched in term {current}"),
        )
    }
}
