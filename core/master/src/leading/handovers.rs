//! Finds the pending [handovers](tepui_core::message::handover) and their results in the registry.

use crate::registry::Registry;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;
use serde::{Deserialize, Serialize};
use tepui_core::access::Mode;
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::message::replicated::Value;
use tepui_core::model::HostServices;

/// A job scheduler gets no further handover at once when those before it have this size.
const SENT_BYTES_MAX: usize = 1 << 20;

/// The handovers that app schedulers have stored, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handovers {
    read_at: Option<u64>,
    pending: Vec<PendingHandover>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct PendingHandover {
    publisher: String,
    /// The entry from which `handover` was decoded.
    entry: Value,
    handover: Arc<JobHandover>,
    adoption: Option<Adoption>,
}

impl Handovers {
    /// Updates the copy from the registry. Returns whether it has changed.
    pub(crate) fn follow(&mut self, registry: &Registry) -> bool {
        if self.read_at.replace(registry.version()) == Some(registry.version()) {
            return false;
        }
        let mut pending = Vec::new();
        for (name, record) in registry.schedulers() {
            // A handover states its author's permissions, and in a secure cluster any other
            // scheduler may be a team's own.
            if name != HostServices::SCHEDULER && registry.access().mode != Mode::Open {
                continue;
            }
            let from = (Bound::Included(JobHandover::KEY_PREFIX), Bound::Unbounded);
            let entries = record.entries().range::<str, _>(from);
            let entries = entries.take_while(|(key, _)| key.starts_with(JobHandover::KEY_PREFIX));
            for (_, entry) in entries.take(JobHandover::PENDING_MAX) {
                pending.extend(self.read(name, entry, registry));
            }
        }
        pending.sort_by_key(|one| one.handover.id);
        let has_changed = pending != self.pending;
        self.pending = pending;
        has_changed
    }

    fn read(&self, publisher: &str, entry: &Value, registry: &Registry) -> Option<PendingHandover> {
        let mut all = self.pending.iter();
        let mut one = match all.find(|one| one.publisher == publisher && one.entry == *entry) {
            Some(known) => known.clone(),
            None => PendingHandover {
                publisher: publisher.into(),
                entry: entry.clone(),
                handover: Arc::new(registry.reader.job_handover(&entry.0).ok()?),
                adoption: None,
            },
        };
        let id = one.handover.id;
        if one.adoption.is_none()
            && let Some(record) = registry.schedulers().get(&one.handover.scheduler)
            && let Some(entry) = record.entries().get(&Adoption::key(id))
            && let Ok(Adoption { mut refusal, .. }) = registry.reader.adoption(&entry.0)
        {
            if let Some(why) = &mut refusal {
                tepui_core::words::cut(why, Adoption::REFUSAL_BYTES_MAX);
            }
            // Use the handover's id, so that no scheduler can answer for another one.
            one.adoption = Some(Adoption { id, refusal });
        }
        Some(one)
    }

    /// The handovers that the job scheduler `name` is to adopt next.
    pub(crate) fn waiting_for(&self, name: &str) -> Vec<Arc<JobHandover>> {
        let mut waiting = Vec::new();
        let mut bytes = 0;
        for one in &self.pending {
            if one.handover.scheduler == name && one.adoption.is_none() && bytes < SENT_BYTES_MAX {
                bytes += one.entry.0.len();
                waiting.push(Arc::clone(&one.handover));
            }
        }
        waiting
    }

    /// The results for the handovers of the app scheduler `name`.
    pub(crate) fn results_for(&self, name: &str) -> Vec<Adoption> {
        let own = self.pending.iter().filter(|one| one.publisher == name);
        own.filter_map(|one| one.adoption.clone()).collect()
    }
}
