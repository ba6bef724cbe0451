//! Sends the initial app definitions to the scheduler, and starts the app instances that the
//! scenario places on specific agents.
//!
//! The real scheduler launches these instances. At first it is asked to run only them, so that no
//! other instance takes the capacity that they need.

use super::{AppUsers, Context, Due, Label, NetworkHosts};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{PathId, Request, Services};
use tepui_core::words::counted;
use tepui_sim::node::NodeIndex;
use tepui_sim::replicated::{Finding, Process};

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the initial deployment waits for agents that have no placed instances. The wait is
/// limited because such agents may be down.
const BOOT_TAKES: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The agents of placed instances have not all registered.
    #[default]
    Waiting,
    Placing,
    /// The apps are being scaled up from their placed instances to their full size.
    Growing,
    Done,
}

#[derive(Debug, Default)]
pub(super) struct Start {
    phase: Phase,
    /// How many placed instances have not started yet, by app and agent. Empty and zero entries are
    /// removed.
    left: BTreeMap<PathId, BTreeMap<NodeIndex, usize>>,
    /// The time and description of the first placed instance that started on the wrong agent.
    misplaced: Option<(Duration, String)>,
}

impl Start {
    pub fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    /// Records that a process of `app` has started. Returns whether it is one of the app's initial
    /// instances, which the scenario lists in `placed`.
    pub fn on_process(&mut self, app: &PathId, process: &Process) -> bool {
        let Some(hosts) = self.left.get_mut(app) else {
            return false;
        };
        // After a failover, the scheduler chooses the agents itself, so the instance may start on
        // an agent that `placed` does not list.
        let host = if hosts.contains_key(&process.host) {
            process.host
        } else {
            let found = format!(
                "{app} starts on {}, because a fault came before `when: apps-placed`",
                process.hostname
            );
            self.misplaced.get_or_insert((process.started, found));
            *hosts.keys().next().expect("no entry is empty")
        };
        hosts.entry(host).and_modify(|left| *left -= 1);
        hosts.retain(|_, left| *left > 0);
        if hosts.is_empty() {
            self.left.remove(app);
        }
        true
    }

    pub fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let Some((app, hosts)) = self.left.first_key_value() else {
            return (!self.is_done()).then(|| "the first definitions are not deployed yet".into());
        };
        let (host, count) = hosts.first_key_value().expect("no entry is empty");
        let why = match self.phase {
            Phase::Waiting => "not all agents of placed instances have registered",
            _ => "that agent must offer their cpus, mem, disk and ports to the scheduler's role",
        };
        let count = counted(count, "placed instance");
        let host = cx.name_of(*host);
        Some(format!("{app}: {count} did not start on {host}: {why}"))
    }

    pub fn finding(&self, cx: &Context<'_>) -> Finding {
        let missing = self.missing(cx).map(|found| (cx.now(), found));
        let (broken_at, found) = self.misplaced.clone().or(missing).unzip();
        Finding {
            demand: "placed".into(),
            found: found.unwrap_or_else(|| "all were ready on their agents".into()),
            broken_at,
        }
    }
}

impl AppUsers {
    pub(super) fn begin(&mut self, cx: &mut Context<'_>) {
        let script = Arc::clone(&self.script);
        if cx.now().is_zero() {
            self.serving.begin(cx, &script);
            self.certificates.begin(cx, &script.domains);
            for (app, names) in &script.placed {
                for host in names.iter().filter_map(|name| cx.node(name)) {
                    let hosts = self.start.left.entry(app.clone()).or_default();
                    *hosts.entry(host).or_default() += 1;
                }
            }
        }
        let mut hosts = self.start.left.values().flat_map(BTreeMap::keys);
        let is_booting = cx.now() < BOOT_TAKES && cx.usable_agents().len() < script.agents;
        if is_booting || hosts.any(|host| cx.agent_id(*host).is_none()) {
            return self.plan(cx, LOOK_EVERY, Due::Start);
        }
        if script.existing.is_some() && !cx.is_subscribed() {
            return self.plan(cx, LOOK_EVERY, Due::Start);
        }
        let by_id = |(app, hosts): (&PathId, &BTreeMap<NodeIndex, usize>)| {
            let agents = hosts
                .iter()
                .filter_map(|(host, n)| Some((cx.agent_id(*host)?.clone(), *n)));
            (app.clone(), agents.collect())
        };
        let request = Request::Prescribe(self.start.left.iter().map(by_id).collect());
        self.requests.push(cx, Label::Start, request);
        if script.enables_network {
            (self.requests).push(cx, Label::Start, NetworkHosts::enabling());
        }
        self.network.plan_poll(cx);
        self.start_balancers(cx);
        for change in &script.first {
            self.send(cx, Label::Start, vec![change.clone()]);
        }
        self.start.phase = Phase::Placing;
    }

    /// Advances the initial deployment. Call this only while no request is pending.
    pub(super) fn proceed_with_start(&mut self, cx: &mut Context<'_>, leader: &Services) {
        if self.start.phase == Phase::Placing && self.start.left.is_empty() {
            if !self.script.placed.is_empty() && leader.statistics().deployments > 0 {
                return;
            }
            self.start.phase = Phase::Growing;
            if let Some(change) = self.script.rest.clone() {
                return self.send(cx, Label::Start, vec![change]);
            }
        }
        if self.start.phase == Phase::Growing {
            self.start.phase = Phase::Done;
            if self.script.existing.is_some() {
                self.serving.excuse_unsettled(cx, leader, &self.script);
                self.volumes.excuse(leader);
            }
            cx.gauge("deployments".into(), 0);
            cx.gauge("placed".into(), 1);
            cx.occur("apps-placed");
        }
    }
}
