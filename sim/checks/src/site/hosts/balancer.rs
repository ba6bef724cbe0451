//! A load balancer beside the hosts.

use super::Hosts;
use crate::site::driver::watched::Call;
use crate::site::{Context, services};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{PathId, Request};
use tepui_core::ids::TaskId;

/// A load balancer that needs some time to remove a task.
#[derive(Debug, Default)]
pub(crate) struct Balancer {
    pub routed: BTreeSet<TaskId>,
    /// When it removes each task that is being killed.
    removals: BTreeMap<TaskId, Duration>,
    reported: Vec<TaskId>,
    next_report_at: Duration,
}

impl Hosts {
    /// Lets the load balancer follow the leader's tasks, and confirm the ones it has removed.
    pub fn balance(&mut self, cx: &mut Context<'_>) {
        let Some((leader, term)) = services(cx).zip(cx.term()) else {
            return;
        };
        let now = cx.now();
        let balancer = &mut self.balancer;
        let mut removed = Vec::new();
        for view in leader.apps(&PathId::root()) {
            let is_routed = !view.definition.app.routing.published.is_empty();
            for task in view.tasks.values() {
                if task.kill.is_none() {
                    if !is_routed {
                        balancer.routed.remove(&task.id);
                    } else if task.is_ready() {
                        balancer.routed.insert(task.id.clone());
                    }
                    continue;
                }
                let longest = Duration::from_millis(if is_routed { 1_500 } else { 0 });
                let entry = balancer.removals.entry(task.id.clone());
                if *entry.or_insert_with(|| now + self.rng.between(Duration::ZERO, longest)) <= now
                {
                    balancer.routed.remove(&task.id);
                    removed.push(task.id.clone());
                }
            }
        }
        let has_news = removed.iter().any(|id| !balancer.reported.contains(id));
        if has_news || balancer.next_report_at <= now {
            let seconds = if removed.is_empty() { 5 } else { 1 };
            balancer.next_report_at = now + Duration::from_secs(seconds);
            balancer.reported.clone_from(&removed);
            let name = String::from("edge");
            cx.request_in(term, Call::of(Request::Balancer { name, removed }));
        }
    }
}
