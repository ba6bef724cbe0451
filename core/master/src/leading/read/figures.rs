//! Figures for metrics. Reading them changes nothing, but takes time: it iterates over all
//! frameworks and all operations that are kept, and reads the allocator's own figures.

use super::super::{Leading, Timer};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::Figures;
use tepui_core::model::{FrameworkInfo, OperationState};
use tepui_core::placement::Mix;
use tepui_core::resources::Role;
use tepui_core::time::Time;

/// The data for the metrics of one framework, which may be active or completed.
#[derive(Clone, Debug)]
pub struct FrameworkFigures {
    /// The framework's description of itself.
    pub info: Arc<FrameworkInfo>,
    /// Whether the framework's scheduler is subscribed.
    pub subscribed: bool,
    /// The roles in which the framework has suppressed offers.
    pub suppressed: Vec<Role>,
}

impl Leading {
    /// Returns the allocator's statistics.
    #[must_use]
    pub fn allocator_figures(&self) -> Figures {
        self.allocation.allocator().figures()
    }

    /// The tasks that currently use resources, counted by their shape (the amounts that they
    /// request).
    #[must_use]
    pub fn task_mix(&self) -> &Mix {
        self.allocation.mix()
    }

    /// How many allocation cycles were run.
    #[must_use]
    pub fn allocation_runs(&self) -> u64 {
        self.allocation.allocator().runs()
    }

    /// When the next allocation cycle is due.
    #[must_use]
    pub fn allocation_due(&self) -> Option<Time> {
        self.timers.at(&Timer::Allocate)
    }

    /// Returns the figures of all frameworks that the leader still remembers: first the running
    /// ones, ordered by id, then the ended ones, oldest first.
    #[must_use]
    pub fn framework_figures(&self) -> Vec<FrameworkFigures> {
        let known = self
            .frameworks
            .by_id()
            .map(|(_, framework)| FrameworkFigures {
                info: framework.info.clone(),
                subscribed: framework.peer.is_some(),
                suppressed: framework.suppressed.iter().cloned().collect(),
            });
        let ended = self.frameworks.ended().iter();
        let ended = ended.map(|ended| FrameworkFigures {
            info: ended.info.clone(),
            subscribed: false,
            suppressed: Vec::new(),
        });
        known.chain(ended).collect()
    }

    /// The number of operations that are pending or not acknowledged, by name and state.
    #[must_use]
    pub fn operation_counts(&self) -> BTreeMap<(&'static str, OperationState), usize> {
        let mut counts = BTreeMap::new();
        for (_, record) in self.operations.iter() {
            let key = (record.operation.name(), record.status.state);
            *counts.entry(key).or_default() += 1;
        }
        counts
    }

    /// How many agents wait to be marked unreachable.
    #[must_use]
    pub fn removals_waiting(&self) -> usize {
        self.agents.removals()
    }
}
