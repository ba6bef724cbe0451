//! Limits the number of events in a run. Without a limit, a run would never finish if a state
//! machine kept requesting a tick for the current time, or if two nodes answered each other
//! forever.

use super::{Event, World};
use crate::net::Side;
use crate::node::NodeIndex;
use tepui_scenario::invariants::NO_PROGRESS;

/// How many events a run may have.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The maximum number of events at the same simulated time. It is large, because thousands of
    /// nodes may start at once.
    pub at_once_max: u64,
    /// The maximum number of events in the whole run. This is far more than any scenario needs.
    pub events_max: u64,
    at_once: u64,
    events: u64,
}

impl Default for Bounds {
    fn default() -> Bounds {
        Bounds {
            at_once_max: 1_000_000,
            events_max: 100_000_000,
            at_once: 0,
            events: 0,
        }
    }
}

impl Bounds {
    /// Counts one more simulated event. Returns `false` if the run has exceeded its limit on
    /// events, either in total or at a single instant.
    #[inline]
    pub(super) fn allow(&mut self, time_advances: bool) -> bool {
        if time_advances {
            self.at_once = 0;
        }
        self.at_once += 1;
        self.events += 1;
        self.at_once <= self.at_once_max && self.events <= self.events_max
    }

    fn explain(&self) -> String {
        if self.at_once > self.at_once_max {
            let most = self.at_once_max;
            return format!("{most} events while simulated time stood still");
        }
        format!("{} events, and the run is not over", self.events_max)
    }
}

impl World {
    /// Stops the run with a violation, which is reported for the node that would have received the
    /// last event.
    pub(super) fn report_no_progress(&mut self, last: Event) {
        let node = self.node_of(last);
        let found = format!("{}; the last one was {last:?}", self.bounds.explain());
        self.observer.violate(self.now, node, NO_PROGRESS, found);
    }

    fn node_of(&mut self, event: Event) -> NodeIndex {
        match event {
            Event::Datagram { to, .. } => to,
            Event::Tick { node } | Event::Synced { node, .. } | Event::Local { node, .. } => node,
            Event::Arrival { key, from, .. } => self.end_of(key, from.other()),
            Event::Resume { key, from } | Event::StallTimeout { key, from, .. } => {
                self.end_of(key, from)
            }
            Event::Users { group } => self.groups[group as usize].nodes()[0],
            Event::Dial { .. } | Event::Step { .. } => NodeIndex(0),
        }
    }

    fn end_of(&mut self, key: crate::net::ConnectionKey, side: Side) -> NodeIndex {
        let connection = self.net.connections.find(key);
        connection.map_or(NodeIndex(0), |connection| connection.end(side).node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_bounded_at_one_moment_and_in_all() {
        let mut bounds = Bounds {
            at_once_max: 2,
            events_max: 5,
            ..Bounds::default()
        };
        let steps = [true, false, true, false].map(|advances| bounds.allow(advances));
        assert_eq!(steps, [true; 4]);
        assert!(!bounds.allow(false) && bounds.explain().contains("stood still"));
        assert!(!bounds.allow(true) && bounds.explain().contains("not over"));
    }
}
