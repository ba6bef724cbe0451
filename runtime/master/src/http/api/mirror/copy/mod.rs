//! Copies parts of the leader's state into the web UI's model.

mod agents;
mod claims;
mod frameworks;
mod masters;
mod tasks;

pub use agents::{agent, agent_wait, duplicate, gone, gone_with_name, missing};
pub use claims::{claim, held_on, of_quantities};
pub use frameworks::{ended_framework, framework, offer, offers};
pub use masters::{maintenance, masters, without_leader};
pub use tasks::task;
pub use tepui_api::model::host_alone;

use std::collections::HashSet;
use std::sync::Arc;
use tepui_api::model::Amounts;
use tepui_api::time::Moment;
use tepui_core::resources::{Resource, Resources};
use tepui_core::time::Wall;

/// The maximum length of a name in the mirror, in bytes. Longer names are truncated.
const NAME_BYTES_MAX: usize = 1_000;

/// The maximum number of interned strings. Beyond that, the set is cleared.
const SHARED_MAX: usize = 500_000;

/// Interns strings that occur often, such as the IDs of agents.
#[derive(Debug, Default)]
pub struct Interner(HashSet<Arc<str>>);

impl Interner {
    /// Returns the interned copy of `text`.
    pub fn share(&mut self, text: &str) -> Arc<str> {
        if let Some(known) = self.0.get(text) {
            return Arc::clone(known);
        }
        if self.0.len() >= SHARED_MAX {
            self.0.clear();
        }
        let new: Arc<str> = Arc::from(text);
        self.0.insert(Arc::clone(&new));
        new
    }
}

/// Truncates a name. A malicious name could be megabytes long, and would appear in each row of a
/// list.
#[must_use]
pub fn short(name: &str) -> &str {
    tepui_api::query::start(name, NAME_BYTES_MAX)
}

/// Converts a time to the web UI's model.
#[must_use]
pub fn moment(at: Wall) -> Moment {
    Moment(u64::try_from(at.0).unwrap_or(0))
}

/// The amounts of the standard resources in `resources`.
#[must_use]
pub fn amounts(resources: &Resources) -> Amounts {
    let milli = |name: &str| resources.scalar(name).milli();
    Amounts {
        cpus: milli("cpus"),
        gpus: milli("gpus"),
        mem: milli("mem"),
        disk: milli("disk"),
    }
}

fn only(item: &Resource) -> Amounts {
    Resources::new([item.clone()]).map_or(Amounts::ZERO, |alone| amounts(&alone))
}
