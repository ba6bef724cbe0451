//! Implements the `fail_tasks` fault.

use std::collections::BTreeMap;
use std::time::Duration;
use tepui_sim::node::NodeIndex;
use tepui_sim::replicated::{Process, Program};

const FAILS_AFTER: Duration = Duration::from_millis(100);

/// For each host, the time until which new processes fail on it.
#[derive(Debug, Default)]
pub(super) struct BadHosts(BTreeMap<NodeIndex, Duration>);

impl BadHosts {
    pub fn add(&mut self, hosts: &[NodeIndex], until: Duration) {
        for host in hosts {
            let end = self.0.entry(*host).or_default();
            *end = until.max(*end);
        }
    }

    /// Makes the program of a starting process fail if its host is affected by the fault.
    pub fn apply(&self, process: &Process, program: &mut Program) {
        let until = self.0.get(&process.host);
        if until.is_some_and(|until| process.started < *until) {
            fail_at_once(process, program);
        }
    }
}

pub(super) fn fail_at_once(process: &Process, program: &mut Program) {
    program.exit = Some((process.started + process.delay + FAILS_AFTER, 1));
    program.healthy.start = Duration::MAX;
}
