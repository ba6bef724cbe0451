//! What the users request after all faults are healed, and what they wait for.

use super::Deployers;
use crate::site::Context;
use crate::site::driver::requests::forced;
use crate::site::generator::{path, pick};
use crate::site::invariants::deployments::{goal, volumes};
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_apps::{AppChange, AppView, Change, Mode, PathId, Request, Selection, Services};
use tepui_core::ids::TaskId;

/// After all faults are healed, users wait this long for an unreachable task before they kill it.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(45);

impl Deployers {
    pub(super) fn next_request(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
    ) -> Option<Request> {
        let Some(healed_at) = self.healed_at else {
            return self.random_request(cx, leader);
        };
        if let Some(key) = volumes::left_over(cx, leader) {
            return Some(Request::Wipe(key));
        }
        if let Some(adaptive) = &self.adaptive
            && let ControlFlow::Break(request) = adaptive.settle(cx, leader, self.has_converged)
        {
            return request;
        }
        if self.has_converged {
            let is_empty = leader.statistics().apps == 0;
            return (!is_empty).then(|| forced(Change::DeleteGroup(PathId::root())));
        }
        if let Some(repair) = self.requests.repair(leader) {
            return Some(repair);
        }
        self.has_converged = self.difference(cx, leader).is_none();
        if self.truth.is_calm || cx.now() < healed_at + UNREACHABLE_TIMEOUT {
            return None;
        }
        // Agents that were cut off during their maintenance shut down permanently once they
        // reconnect. An app with one instance per host may then need more hosts than are left.
        let left = cx.connected_agents().len() as u32;
        let is_too_large = |id: &PathId| {
            leader
                .app(id)
                .is_some_and(|view| view.definition.app.instances > left)
        };
        if let Some(id) = ["/shop/db", "/shop/front"]
            .map(path)
            .into_iter()
            .find(is_too_large)
        {
            let apps = vec![(id, AppChange::Scale(left))];
            let mode = Mode::Update;
            return Some(forced(Change::Apps { apps, mode }));
        }
        // Find the agents that have shut down. The user must intervene for them below: `/shop/db`
        // has volumes, so it would otherwise wait forever for such an agent.
        let hosts = (1..=self.agents).map(|number| format!("agent-{number}"));
        let lost: Vec<String> = hosts
            .filter(|host| !cx.connected_agents().contains(&host.as_str()))
            .collect();
        // Scale `/batch/worker` to zero if two or more agents have shut down. Its constraints
        // require one specific rack, and the app could never run if all agents in that rack are
        // gone.
        let worker = path("/batch/worker");
        let is_wanted = |view: AppView| view.definition.app.instances > 0;
        if lost.len() >= 2 && leader.app(&worker).is_some_and(is_wanted) {
            let apps = vec![(worker, AppChange::Scale(0))];
            let mode = Mode::Update;
            return Some(forced(Change::Apps { apps, mode }));
        }
        if !lost.is_empty() && self.rng.chance(1, 2) {
            let id = path("/shop/db");
            let host = Some(pick(&mut self.rng, &lost));
            let tasks = Selection::App { id, host };
            return Some(Request::Kill { tasks, wipe: true });
        }
        // Kill the unreachable task of `/solo`. If its agent has come back under another id,
        // `/solo` would otherwise wait forever for the old agent.
        let solo = leader.app(&path("/solo"))?;
        let lost = solo
            .tasks
            .values()
            .find(|t| t.unreachable_since.is_some())?;
        cx.probe("services.agent-given-up");
        let tasks = Selection::Tasks(vec![lost.id.clone()]);
        Some(Request::Kill { tasks, wipe: false })
    }

    pub(crate) fn difference(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        let adaptive = || self.adaptive.as_ref()?.difference(cx, leader);
        let stuck = || {
            let is_stuck = |id: &&TaskId| self.truth.lives.get(*id).is_some_and(|l| l.is_stuck);
            let id = cx.processes().keys().find(is_stuck)?;
            Some(format!("{id} does not answer, and is not replaced"))
        };
        goal::difference(cx, leader)
            .or_else(stuck)
            .or_else(adaptive)
    }
}
