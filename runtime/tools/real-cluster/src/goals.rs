//! Checks the goals of a real run from outside of its nodes, and judges the run.

use crate::Simulated;
use crate::steps::StepState;
use crate::timings::Timings;
use crate::trial::Trial;
use crate::watch::Demand;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::FrameworkId;
use tepui_sim::run::{Judged, Verdict};
use tepui_sim::scenario::{Action, Role};
use tepui_sim::units::show_duration;

/// The names of the scenario goals that can be checked in a run on real processes.
pub(crate) const JUDGED: [&str; 7] = [
    "leader",
    "log.replicas-agree",
    "agents.registered",
    "frameworks.subscribed",
    "tasks.all-running",
    "views.agree",
    "operators.done",
];

/// The counters that a real run collects.
pub(crate) const COUNTED: [&str; 21] = [
    "elections",
    "leader_changes",
    "halts",
    "agents_admitted",
    "agents_unreachable",
    "agents_removed",
    "frameworks_removed",
    "offers",
    "task_starts",
    "task_restarts",
    "tasks_lost",
    "tasks_unreachable",
    "tasks_failed",
    "tasks_killed",
    "tasks_finished",
    "jobs_over",
    "failovers",
    "failover_ms",
    "faults",
    "deployments",
    "deployment_ms",
];

/// The result of running a scenario on a real cluster instead of in the simulator.
pub(crate) struct RealOutcome {
    pub verdict: Verdict,
    /// The checked expectations, under the same names as in the simulator.
    pub judged: Vec<Judged>,
    pub counts: BTreeMap<&'static str, u64>,
    pub timings: Timings,
}

pub(crate) struct Goal {
    pub name: &'static str,
    within: Duration,
    /// When the goal was reached, measured from the time when all faults were healed. `None` if it
    /// does not hold now.
    pub reached: Option<Duration>,
    /// Why the goal did not hold at the most recent failed check.
    pub missing: String,
}

impl Goal {
    /// The goals that the scenario lists, or else all goals of the simulated run.
    pub fn all(simulated: &Simulated) -> Vec<Goal> {
        let scenario = &simulated.plan.scenario;
        let mut named = scenario.expect.eventually.iter().flatten().peekable();
        let judged = &simulated.outcome.judged;
        // A simulated run that violated an invariant stopped before it checked any goals.
        let has_none = !judged
            .iter()
            .any(|it| it.expectation.starts_with("eventually"));
        let has_all = has_none && named.peek().is_none();
        let goals = JUDGED.into_iter().filter_map(|name| {
            let named = named.clone().find(|named| named.goal == name);
            let start = format!("eventually: {name} ");
            let was_judged = judged.iter().any(|it| it.expectation.starts_with(&start));
            let within = named.and_then(|named| named.within);
            (has_all || was_judged || named.is_some()).then(|| Goal {
                name,
                within: within.unwrap_or(scenario.liveness.within.0),
                reached: None,
                missing: String::new(),
            })
        });
        goals.collect()
    }
}

pub(crate) fn judged(expectation: String, held: bool, found: String) -> Judged {
    Judged {
        expectation,
        held,
        found,
        events: Vec::new(),
    }
}

impl Trial<'_> {
    /// Returns whether all goals hold now.
    pub fn check_goals(&mut self) -> bool {
        self.watch.check_processes(|_| true);
        let since = self.watch.now() - self.healed_at.unwrap_or_default();
        for index in 0..self.goals.len() {
            let missing = self.missing(self.goals[index].name);
            let goal = &mut self.goals[index];
            if missing.is_some() {
                // A goal must hold until the end of the run, so discard the time at which it was
                // reached before.
                goal.reached = None;
            } else if goal.reached.is_none() {
                goal.reached = Some(since);
            }
            goal.missing = missing.unwrap_or_default();
        }
        self.goals.iter().all(|goal| goal.reached.is_some())
    }

    /// The nodes of a role whose processes run.
    fn running(&self, role: Role) -> Vec<usize> {
        let mut nodes = self.with_role(role);
        nodes.retain(|node| self.hosts.all[*node].node.pid().is_some());
        nodes
    }

    /// The JSON that the node returns for `path`; `null` if it returns no JSON.
    pub fn get(&self, node: usize, path: &str) -> Value {
        let address = &self.hosts.all[node].node.api.0;
        let response = self.requests.client.ask(address, path, None);
        serde_json::from_slice(&response.unwrap_or_default().body).unwrap_or_default()
    }

    fn missing(&self, goal: &str) -> Option<String> {
        let metrics = |node: &usize| self.get(*node, "/metrics/snapshot");
        let masters = self.running(Role::Master);
        let mut schedulers = self.running(Role::Framework);
        // Of the instances of `tepui service`, only the leader is subscribed.
        let instances = schedulers
            .extract_if(.., |at| self.hosts.all[*at].is_instance)
            .count();
        let list = |what: &str, nodes: &[usize]| {
            (!nodes.is_empty()).then(|| format!("{what}: {}", self.hosts.names(nodes)))
        };
        let status = |node: &usize| self.watch.statuses.get(node);
        match goal {
            "leader" => {
                let leaders = masters
                    .iter()
                    .map(metrics)
                    .filter(|of| of["master/elected"] == 1.0)
                    .count();
                (leaders != 1).then(|| format!("{leaders} masters lead"))
            }
            "log.replicas-agree" => {
                let voting = masters
                    .iter()
                    .map(metrics)
                    .filter(|of| of["registrar/log/recovered"] == 1.0);
                let mut applied: Vec<_> = voting.map(|of| of["log/applied"].to_string()).collect();
                let votes = applied.len();
                let all = masters.len();
                applied.dedup();
                (votes < all || applied.len() > 1).then(|| {
                    format!(
                        "{votes} of {all} vote, and have applied {}",
                        applied.join(", ")
                    )
                })
            }
            "agents.registered" => {
                let mut agents = self.running(Role::Agent);
                agents.retain(|node| metrics(node)["slave/registered"] != 1.0);
                list("not registered", &agents)
            }
            "frameworks.subscribed" => {
                schedulers.retain(|node| !status(node).is_some_and(|it| it.0));
                let is_led = instances == 0 || self.watch.instance.is_some();
                list("not subscribed", &schedulers)
                    .or((!is_led).then(|| "no instance leads".into()))
            }
            "tasks.all-running" => self.unsettled_app().or_else(|| {
                schedulers.iter().find_map(|node| {
                    let missing = status(node).map_or("it is starting", |status| &status.1);
                    let name = &self.hosts.all[*node].name;
                    (!missing.is_empty()).then(|| format!("{name}: {missing}"))
                })
            }),
            "views.agree" => {
                let frameworks = &self.watch.frameworks;
                schedulers.extend(self.watch.instance);
                let is_alive = |id: &_| schedulers.iter().any(|at| frameworks.get(at) == Some(id));
                let has_ended = |id: &FrameworkId| self.watch.removed.contains(id.as_str());
                let left = self
                    .watch
                    .tasks
                    .left_behind(has_ended)
                    .map(|task| format!("{task} runs, its framework has ended"));
                left.or_else(|| self.watch.tasks.disagreements(is_alive).into_iter().next())
            }
            "operators.done" => {
                let open = self.requests.open;
                // If faults are not healed, the run ends early, possibly before a drain has killed
                // anything.
                let is_early = !self.simulated.plan.scenario.liveness.heal;
                let draining = self
                    .watch
                    .draining
                    .first()
                    .filter(|_| is_early)
                    .map(|id| format!("{id} is not drained yet"));
                draining.or((open > 0).then(|| format!("{open} requests of operators are open")))
            }
            other => unreachable!("the goal {other} is refused"),
        }
    }

    pub fn judge(mut self) -> RealOutcome {
        let mut counts = BTreeMap::from(COUNTED.map(|name| (name, 0)));
        counts.append(&mut self.watch.counts);
        let broken = self.watch.broken.as_ref();
        let found = broken
            .map(|it| format!("{} was violated: {}", it.invariant, it.found))
            .unwrap_or_else(|| String::from("held"));
        let name = String::from("always: every invariant");
        let mut all = vec![judged(name, broken.is_none(), found)];
        let expect = &self.simulated.plan.scenario.expect;
        for (word, bounds) in [("at_most", &expect.at_most), ("at_least", &expect.at_least)] {
            all.extend(bounds.iter().map(|(name, bound)| {
                let found = counts[name.as_str()];
                let held = found == *bound || (found < *bound) == (word == "at_most");
                judged(format!("{word}: {name} {bound}"), held, found.to_string())
            }));
        }
        all.append(&mut self.apps.findings);
        let mut actions = self.steps.iter().map(|state| &state.step.action);
        let is_changed = actions.any(|action| matches!(action, Action::Apps(_)));
        for (app, Demand { least, met }) in &self.watch.demands {
            let (held, found) = match *met {
                None => (false, "that many were never ready".into()),
                Some((fewest, _)) if fewest < *least => (false, format!("at worst {fewest}")),
                // As in the simulator, the assertion fails if it was never put to the test, because
                // all faults began before enough instances were ready.
                Some((_, faults @ 1..)) if faults == counts["faults"] && !is_changed => {
                    let found = "enough were first ready after the last fault began";
                    (false, format!("{found}: begin the faults later"))
                }
                Some((fewest, _)) => (true, format!("never fewer than {fewest}")),
            };
            all.push(judged(format!("serving: {app} {least}"), held, found));
        }
        let mut verdict = match broken.map(|broken| broken.invariant) {
            Some("no-panic") => Verdict::Crash,
            Some(_) => Verdict::Safety,
            None => Verdict::Passed,
        };
        // A run that stopped early has not executed all its steps or checked its goals.
        if broken.is_none() {
            all.extend(self.steps.iter().filter_map(StepState::omitted));
            for goal in &self.goals {
                let held = goal.reached.is_some_and(|after| after <= goal.within);
                let [after, within] =
                    [goal.reached.unwrap_or_default(), goal.within].map(show_duration);
                let found = goal
                    .reached
                    .map_or(goal.missing.clone(), |_| format!("after {after}"));
                let name = format!("eventually: {} within {within}", goal.name);
                all.push(judged(name, held, found));
                if !held {
                    verdict = Verdict::Liveness;
                }
            }
        }
        if all.iter().any(|judged| !judged.held) {
            verdict = verdict.max(Verdict::Expectation);
        }
        RealOutcome {
            verdict,
            judged: all,
            counts,
            timings: self.watch.timings,
        }
    }
}
