//! Starts the leader's drains, rebalances and removals of hosts for the steps of a scenario, and
//! judges their results.

use super::Run;
use super::operators::Want;
use crate::framework::{NoPlan, Planning};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::replicated::Finding;
use crate::scenario::{OperationOptions, RebalanceMove, StartFirst, Target, Workload};
use crate::time::SimTime;
use crate::units::show_duration;
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::hosts::{DrainMethod, DrainOrder, HostOrder, PlannedMove, RebalanceOrder};
use tepui_core::message::operator::Request;
use tepui_core::model::DrainConfig;
use tepui_core::procedure::{Kind, Outcome, Phase, ProcedureId, Start, TIMEOUT_MAX};
use tepui_core::words::counted;

/// The default of `--timeout` for `tepui rebalance` and `tepui hosts remove`.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The default of `tepui rebalance --at-once`.
const AT_ONCE: u16 = 3;

/// How many steps without a procedure are listed, because a step may repeat indefinitely.
const UNSTARTED_MAX: usize = 100;

/// A step that has started a procedure.
#[derive(Debug)]
pub(super) struct ProcedureStep {
    id: ProcedureId,
    /// The name of the step in the results.
    name: String,
    since: SimTime,
    may_fail: bool,
    /// The agents that a drain empties.
    drained: Vec<NodeIndex>,
}

/// A step's description of its procedure.
struct Launch {
    name: String,
    order: HostOrder,
    options: OperationOptions,
    drained: Vec<NodeIndex>,
}

impl Run<'_> {
    fn launch(&mut self, launch: Launch) {
        let id = ProcedureId::of(launch.order.kind(), self.operators.next_order as u32);
        let start = Start {
            id: id.clone(),
            author: None,
            timeout: launch.options.timeout.unwrap_or(TIMEOUT_MAX),
        };
        self.operators.procedures.push(ProcedureStep {
            id,
            name: launch.name,
            since: self.world.now,
            may_fail: launch.options.may_fail,
            drained: launch.drained,
        });
        let order = Box::new(launch.order);
        self.order(Want::Ask(Request::StartProcedure { start, order }));
    }

    fn launch_drain(
        &mut self,
        agents: Vec<(NodeIndex, AgentId)>,
        method: DrainMethod,
        config: DrainConfig,
        options: OperationOptions,
    ) {
        let (drained, agents): (Vec<_>, _) = agents.into_iter().unzip();
        let key = match method {
            DrainMethod::StartFirst { .. } => "start_first",
            DrainMethod::RoutedFirst { .. } | DrainMethod::Immediate => "routed_first",
        };
        self.launch(Launch {
            name: format!("drain {} with {key}", self.names(&drained)),
            order: HostOrder::Drain(DrainOrder {
                agents,
                method,
                config,
            }),
            options,
            drained,
        });
    }

    /// Returns `false` if the step must wait for its agents to register. So do the next methods.
    pub(super) fn drain_start_first(
        &mut self,
        target: &Target,
        start_first: StartFirst,
        since: Option<SimTime>,
    ) -> bool {
        let Some(agents) = self.registered_agents(target, since) else {
            return false;
        };
        let moves_timeout = start_first.timeout;
        let method = DrainMethod::StartFirst { moves_timeout };
        let options = OperationOptions {
            timeout: None,
            may_fail: start_first.may_fail,
        };
        self.launch_drain(agents, method, start_first.drain, options);
        true
    }

    pub(super) fn drain_routed_first(
        &mut self,
        target: &Target,
        config: DrainConfig,
        options: OperationOptions,
        since: Option<SimTime>,
    ) -> bool {
        let Some(agents) = self.registered_agents(target, since) else {
            return false;
        };
        let ids = Vec::from_iter(agents.iter().map(|(_, id)| id.clone()));
        let method = match (self.plan.host_planner, self.planning()) {
            (Some(planner), Some(planning)) => (planner.routed_first)(planning, &ids),
            (Some(_), None) => return false,
            (None, _) => DrainMethod::RoutedFirst {
                without_capacity: Vec::new(),
            },
        };
        self.launch_drain(agents, method, config, options);
        true
    }

    /// `None` while no master leads.
    fn planning(&self) -> Option<Planning<'_>> {
        let node = self.world.node(self.leader()?);
        let Some(SimNode::Master(master)) = &node.machine else {
            return None;
        };
        master.leading()?;
        Some(Planning {
            master,
            now: node.clock.read(self.world.now).wall,
            apps: self.name_of_apps(),
        })
    }

    /// Records the result of a step that starts no procedure.
    fn start_nothing(&mut self, demand: String, found: String, is_broken: bool) {
        self.announce(&format!("{demand}: {found}"));
        let all = &mut self.operators.unstarted;
        let is_first = is_broken && all.iter().all(|one| one.broken_at.is_none());
        if is_first || all.len() < UNSTARTED_MAX {
            all.push(Finding {
                demand,
                found,
                broken_at: is_broken.then(|| self.world.now.since(SimTime::ZERO)),
            });
        }
    }

    fn name_of_apps(&self) -> Option<&str> {
        let mut workload = self.plan.scenario.workload.iter();
        workload.find_map(|entry| match entry {
            Workload::Apps(apps) => Some(apps.name.as_str()),
            _ => None,
        })
    }

    /// The framework of the workload `apps`, once the leader has stored it.
    fn framework_of_apps(&self) -> Option<FrameworkId> {
        let name = self.name_of_apps()?;
        let record = self
            .world
            .registry(self.leader()?)?
            .schedulers()
            .get(name)?;
        Some(record.term().framework_id.clone())
    }

    pub(super) fn rebalance(
        &mut self,
        planned: &[RebalanceMove],
        options: OperationOptions,
        since: Option<SimTime>,
    ) -> bool {
        let Some(framework_id) = self.framework_of_apps() else {
            return false;
        };
        let mut moves = Vec::new();
        for one in planned {
            let mut agent = |target| Some(self.registered_agents(target, since)?.pop()?.1);
            let (Some(from), Some(to)) = (agent(&one.from), agent(&one.to)) else {
                return false;
            };
            moves.push(PlannedMove {
                framework_id: framework_id.clone(),
                app: one.app.clone(),
                from,
                to,
                is_constrained: false,
            });
        }
        if let Some(planner) = self.plan.host_planner
            && planned.is_empty()
        {
            let Some(planning) = self.planning() else {
                return false;
            };
            match (planner.rebalance)(planning) {
                Ok(found) if found.is_empty() => {
                    self.start_nothing("rebalance".into(), "no move helps".into(), false);
                    return true;
                }
                Ok(found) => moves = found,
                Err(NoPlan(why)) => {
                    let found = format!("refused: {why}");
                    self.start_nothing("rebalance".into(), found, !options.may_fail);
                    return true;
                }
            }
        }
        self.launch(Launch {
            name: format!("rebalance {}", counted(&moves.len(), "task")),
            order: HostOrder::Rebalance(RebalanceOrder {
                moves,
                at_once: AT_ONCE,
                batch_timeout: options.timeout.unwrap_or(TIMEOUT),
            }),
            options: OperationOptions {
                timeout: None,
                ..options
            },
            drained: Vec::new(),
        });
        true
    }

    pub(super) fn remove_host(&mut self, target: &Target, options: OperationOptions) -> bool {
        let nodes = self.resolve(target);
        let timeout = options.timeout.unwrap_or(TIMEOUT);
        let Some(mut removal) = self.world.removal_of(&nodes, timeout) else {
            return false;
        };
        let name = format!("remove_host {}", self.names(&nodes));
        if let Some(planner) = self.plan.host_planner {
            let Some(planning) = self.planning() else {
                return false;
            };
            match (planner.removal)(planning, &removal) {
                Ok(decided) => removal = decided,
                Err(NoPlan(why)) => {
                    self.start_nothing(name, format!("refused: {why}"), !options.may_fail);
                    return true;
                }
            }
        }
        self.launch(Launch {
            name,
            order: HostOrder::Remove(removal),
            options: OperationOptions {
                timeout: Some(timeout),
                ..options
            },
            drained: Vec::new(),
        });
        true
    }

    /// Cancels the procedures that have not ended, including those of simulated users.
    pub(super) fn cancel_procedures(&mut self, reactivate: bool) {
        let seen = self.world.observer.procedures.seen();
        let open = seen.iter().filter(|(_, one)| one.is_open());
        let mut ids = Vec::from_iter(open.map(|(id, _)| id.clone()));
        let steps = self.operators.procedures.iter().map(|step| &step.id);
        ids.extend(steps.filter(|id| !seen.contains_key(id)).cloned());
        for id in ids {
            self.order(Want::Ask(Request::CancelProcedure { id, reactivate }));
        }
    }

    /// Checks that the procedures of all steps have ended. As without `--wait`, a drain only has to
    /// reach the master's drain: that of a lost agent never completes.
    pub(super) fn procedures_are_done(&self) -> Result<(), String> {
        let is_early = !self.plan.scenario.liveness.heal;
        let is_used = |node: &NodeIndex| !self.world.node(*node).host.containers.is_empty();
        for step in &self.operators.procedures {
            let seen = self.world.observer.procedures.seen().get(&step.id);
            let Some(record) = seen.and_then(|seen| seen.record.as_ref()) else {
                continue;
            };
            let only_waits = record.kind == Kind::Drain && record.phase == Phase::Draining;
            let is_done = only_waits && !(is_early && step.drained.iter().any(is_used));
            if record.is_running() && !is_done {
                let phase = record.phase.name();
                return Err(format!(
                    "{} is still {phase}.{}",
                    step.name,
                    self.waits_for(&step.id)
                ));
            }
        }
        Ok(())
    }

    /// A sentence, with a leading space, about what a procedure waits for.
    fn waits_for(&self, id: &ProcedureId) -> String {
        let machine = self
            .leader()
            .and_then(|node| self.world.node(node).machine.as_ref());
        let Some(SimNode::Master(master)) = machine else {
            return String::new();
        };
        let mut views = master.procedures().unwrap_or_default().into_iter();
        let view = views.find(|view| view.procedure.id == *id);
        let why = view.and_then(|view| view.waits_for);
        why.map_or_else(String::new, |why| format!(" {why}"))
    }

    pub(super) fn procedure_findings(&self) -> impl Iterator<Item = Finding> + '_ {
        let steps = self.operators.procedures.iter();
        let started = steps.filter_map(|step| self.finding_of(step));
        started.chain(self.operators.unstarted.iter().cloned())
    }

    fn finding_of(&self, step: &ProcedureStep) -> Option<Finding> {
        let seen = self.world.observer.procedures.seen().get(&step.id)?;
        let (found, failed_at) = match (&seen.record, &seen.refusal) {
            (None, refusal) => {
                let (refusal, at) = refusal.as_ref()?;
                (format!("refused: {refusal}"), Some(*at))
            }
            (Some(record), _) => match &record.end {
                Some(end) if matches!(end.outcome, Outcome::Failed | Outcome::TimedOut) => {
                    (end.text.clone(), seen.ended_at)
                }
                Some(end) if record.kind != Kind::Drain || end.outcome == Outcome::Cancelled => {
                    (end.text.clone(), None)
                }
                _ => {
                    let took = show_duration(seen.replaced_at?.since(step.since));
                    (format!("the moves are done after {took}"), None)
                }
            },
        };
        let failed_at = if step.may_fail { None } else { failed_at };
        Some(Finding {
            demand: step.name.clone(),
            found,
            broken_at: failed_at.map(|at| at.since(SimTime::ZERO)),
        })
    }
}
