//! Judges the tasks that start and stop during an operation about hosts.

use super::host_work::is_movable;
use super::tracked::{Harm, Tracked};
use crate::operator::model::{Verdict, Work};
use crate::site::{Context, Site, services};
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::hosts::{DrainMethod, HostOrder};
use tepui_core::procedure::Phase;

const MOVES: &str = "operations.rebalances-follow-their-plan";
const CAPACITY: &str = "operations.drains-keep-capacity";

impl Site {
    fn count(&self, app: &str) -> usize {
        let all = self.hosts.processes.values();
        all.filter(|one| one.app.as_deref() == Some(app)).count()
    }

    /// Checks a task that has started during a rebalance.
    pub(crate) fn check_replacement(&mut self, task_id: &TaskId) -> Verdict {
        let process = &self.hosts.processes[task_id];
        let Some(app) = process.app.as_ref().filter(|app| is_movable(app)) else {
            return Ok(());
        };
        let counts = [self.count("front"), self.count("worker")];
        for one in self.operations.values_mut() {
            let is_exact = one.is_running() && one.harm != Harm::Other;
            let (Some(work), Work::Rebalance { moves, at_once }) =
                (&mut one.host_work, &one.order.work)
            else {
                continue;
            };
            let (HostOrder::Rebalance(plan), Some(front), Some(worker)) = (
                &work.order,
                work.full_apps.get("front"),
                work.full_apps.get("worker"),
            ) else {
                continue;
            };
            if !is_exact || !work.is_feasible {
                continue;
            }
            work.started += 1;
            let extra = [
                counts[0].saturating_sub(*front as usize),
                counts[1].saturating_sub(*worker as usize),
            ];
            let mut planned = moves.iter();
            let problem = if !planned.any(|own| own.app == *app && own.to == process.host) {
                "is not in its plan"
            } else if work.started > moves.len() {
                "is one more than it has planned"
            } else if extra[0] + extra[1] > usize::from(*at_once) {
                "is one more than may move at once"
            } else if plan.moves[0].is_constrained && extra[0].max(extra[1]) > 1 {
                "moves beside another task of an app with constraints"
            } else {
                continue;
            };
            let found = format!("{}: {task_id} on {} {problem}", one.id, process.host);
            return Err((MOVES, found));
        }
        Ok(())
    }

    /// Checks that an undisturbed drain or rebalance costs no capacity and no request.
    pub(crate) fn check_safe_stop(
        &self,
        cx: &mut Context<'_>,
        one: &Tracked,
        task_id: &TaskId,
    ) -> Verdict {
        let now = cx.now();
        let process = &self.hosts.processes[task_id];
        let (Some(work), Some(app)) = (&one.host_work, &process.app) else {
            return Ok(());
        };
        let gives_up_after = work.gives_up_after(one.timeout);
        if !one.hosts.contains(&process.host) || gives_up_after == Some(Duration::ZERO) {
            return Ok(());
        }
        cx.probe("site.safe-stop-checked");
        let is_cut = gives_up_after.is_some() && one.age(now) >= one.timeout.mul_f64(0.98);
        if self.hosts.balancer.routed.contains(task_id) && !is_cut {
            let found = format!("{} signals {task_id}, which still gets requests", one.id);
            return Err(("operations.drains-lose-no-request", found));
        }
        let is_protected = match gives_up_after {
            Some(wait) => app == "front" && one.age(now) < wait.mul_f64(0.98),
            None => true,
        };
        let own = self
            .hosts
            .processes
            .values()
            .filter(|one| one.app == process.app);
        let serving = own.filter(|one| one.serves(now)).count();
        if let Some(instances) = work.full_apps.get(app).filter(|_| is_protected)
            && serving < *instances as usize
        {
            let found = format!("{} leaves {app} {serving} of {instances} instances", one.id);
            return Err((CAPACITY, found));
        }
        Ok(())
    }

    /// Checks that the signal to a step does not come from an undisturbed drain.
    pub(crate) fn check_drained_step(&self, cx: &Context<'_>, task_id: &TaskId) -> Verdict {
        let process = &self.hosts.processes[task_id];
        let task = services(cx).and_then(|leader| leader.task(task_id));
        // The scheduler kills a step for other reasons, and cannot report one that it has lost.
        if task.is_none_or(|task| task.kill.is_some()) || !self.is_reachable_since_start(process) {
            return Ok(());
        }
        let history = self.marks.get(&process.agent_id);
        for one in self.running().filter(|one| one.harm == Harm::Nothing) {
            if history.is_some_and(|own| own.drained_by.as_ref() == Some(&one.id))
                && one.host_work.as_ref().is_some_and(|work| !work.has_warned)
                && self.is_left_to(one, &process.agent_id)
                && self.rescued_at.is_none()
            {
                let found = format!("{} stops the step {task_id}", one.id);
                return Err(("operations.drains-wait-for-steps", found));
            }
        }
        Ok(())
    }

    /// Checks that a drain skips its safe steps only with a warning, whatever the faults.
    pub(crate) fn check_skipped_steps(&self, one: &Tracked, task_id: &TaskId) -> Verdict {
        let process = &self.hosts.processes[task_id];
        let id = &process.agent_id;
        let Some((work, app)) = one.host_work.as_ref().zip(process.app.as_ref()) else {
            return Ok(());
        };
        let is_protected = work.empties(id.as_str())
            && work.full_apps.contains_key(app)
            && process.started < one.sent_at
            && self.is_left_to(one, id)
            && self.rescued_at.is_none()
            && !self.was_torn_down;
        let Some(drain) = work.drain().filter(|_| is_protected) else {
            return Ok(());
        };
        let history = &self.marks[id];
        let is_own = history.drained_by.as_ref() == Some(&one.id);
        let is_wrong = match drain.method {
            DrainMethod::StartFirst { .. } => {
                matches!(one.phase, Some(Phase::Stopping | Phase::Draining))
                    && (is_own || !history.is_drained())
            }
            DrainMethod::RoutedFirst { .. } => {
                is_own && !work.has_warned && self.hosts.balancer.routed.contains(task_id)
            }
            DrainMethod::Immediate => false,
        };
        if is_wrong {
            let found = format!("{} stops {task_id} without the steps before", one.id);
            return Err((CAPACITY, found));
        }
        Ok(())
    }
}
