//! Counts the memory pressure events of containers. Only cgroup v1 reports them.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tepui_isolation::cgroup::{Group, MemoryPressure};

/// The memory pressure counters of all running containers, by host-wide container ID.
#[derive(Debug, Default)]
pub(super) struct Pressures(Mutex<BTreeMap<String, Counters>>);

#[derive(Debug)]
enum Counters {
    /// The agent has not subscribed to the events yet.
    Unwatched(Group),
    /// The agent has tried to subscribe to the container's memory pressure events. The value is
    /// `None` if the host does not report such events.
    Watched(Option<MemoryPressure>),
}

impl Pressures {
    /// Adds a container. Its events are counted after [`Pressures::watch`] or
    /// [`Pressures::counts`].
    pub(super) fn add(&self, id: &str, group: Option<&Group>) {
        if let Some(group) = group {
            let counters = Counters::Unwatched(group.clone());
            self.0.lock().insert(id.to_owned(), counters);
        }
    }

    /// Starts counting the memory pressure events of a container, if the host reports them.
    pub(super) fn watch(&self, id: &str) {
        if let Some(counters) = self.0.lock().get_mut(id)
            && let Counters::Unwatched(group) = counters
        {
            // The counters are only informational, so the container runs without them if this
            // fails.
            *counters = Counters::Watched(group.memory_pressure().ok().flatten());
        }
    }

    /// Removes the counters of a container.
    pub(super) fn forget(&self, id: &str) {
        self.0.lock().remove(id);
    }

    /// How many events of low, medium and critical pressure a container had.
    pub(super) fn counts(&self, id: &str) -> Option<[u64; 3]> {
        self.watch(id);
        match self.0.lock().get_mut(id)? {
            Counters::Watched(pressure) => pressure.as_mut().map(MemoryPressure::counts),
            Counters::Unwatched(_) => None,
        }
    }
}
