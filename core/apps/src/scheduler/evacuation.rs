//! Follows the master's directives for drains and rebalances, and reports the progress.
//!
//! The tasks are selected once, when a directive arrives. No later one can start on the agents of
//! a drain, because the master has rescinded their offers before.

use super::{Services, Turn};
use crate::Writes;
use crate::api::{KillCause, Task};
use crate::definition::{App, PathId};
use crate::service::{OpenEvacuation, Service};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::directives::{
    AppMove, Directives, Evacuation, EvacuationAction, EvacuationProgress, MoveProgress, NAMED_MAX,
    SchedulerReport,
};
use tepui_core::time::Now;

/// Whether other hosts or Tepui's load balancers must remove a task of the app before it stops.
fn is_routed(app: &App) -> bool {
    // A step gets no requests, and the drain waits for its end.
    !app.is_step() && (app.network.is_cluster() || !app.routing.published.is_empty())
}

fn can_move(app: &App) -> bool {
    !app.is_bound_to_host() && !app.every_agent && !app.is_step()
}

impl Services {
    /// Takes one step in which `directives` replace the previous ones.
    pub(super) fn follow_directives(
        &mut self,
        now: Now,
        directives: &Directives,
        step: &mut Writes,
    ) {
        let turn = &mut Turn { now, step };
        self.begin_turn(turn);
        self.shared.named.set_report(directives.mounts.as_ref());
        self.handover.on_adoptions(&directives.adoptions, turn.step);
        let followed = self.shared.evacuations.open().iter();
        let has_changed = !followed
            .map(|open| &open.directive)
            .eq(&directives.evacuations);
        let mut unchanged = BTreeSet::new();
        for open in self.shared.evacuations.take() {
            if directives.evacuations.contains(&open.directive) {
                unchanged.insert(open.directive.id.clone());
                self.shared.evacuations.add(open);
            } else {
                // No app converges before a changed directive has marked its tasks again.
                self.let_stay(&open, turn);
            }
        }
        for directive in &directives.evacuations {
            if !unchanged.contains(&directive.id) {
                self.begin_evacuation(directive, turn);
            }
        }
        if has_changed {
            // Directives do not wake the driver, which stores the moves that users request.
            self.store_moves(turn);
        }
        self.end_step(&[], turn);
    }

    /// Lets the tasks stay that were to be replaced. Kills continue.
    fn let_stay(&mut self, open: &OpenEvacuation, turn: &mut Turn<'_>) {
        let task_ids: Vec<&TaskId> = match &open.directive.action {
            EvacuationAction::Hold | EvacuationAction::StopRouted => return,
            EvacuationAction::ReplaceAll | EvacuationAction::ReplaceRouted { .. } => {
                open.left.iter().collect()
            }
            EvacuationAction::Move(moves) => moves
                .iter()
                .filter_map(|one| one.task_id.as_ref())
                .collect(),
        };
        for task_id in task_ids {
            if let Some(id) = PathId::of_task(task_id) {
                self.touch_service(&id, turn, |service, _| service.end_move(task_id));
            }
        }
    }

    fn tasks_on<'a>(&'a self, agent_id: &AgentId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let on_agent = self.shared.by_agent.get(agent_id).into_iter().flatten();
        on_agent.filter_map(|task_id| self.task(task_id))
    }

    /// The version from which the task's replacement would start.
    fn current_app<'a>(&'a self, task: &'a Task) -> &'a App {
        let active = self.services.get(task.app_id()).and_then(Service::active);
        &active.unwrap_or(&task.definition).app
    }

    fn is_movable(&self, task: &Task) -> bool {
        can_move(&task.definition.app) && can_move(self.current_app(task))
    }

    /// The tasks that `directive` applies to, each with the agent for its replacement.
    fn selected(&self, directive: &Evacuation) -> Vec<(Arc<Task>, Option<AgentId>)> {
        let gets_requests =
            |task: &Task| is_routed(&task.definition.app) || is_routed(self.current_app(task));
        let on_agents = |is_selected: &dyn Fn(&Task) -> bool| -> Vec<_> {
            let tasks = directive.agents.iter().flat_map(|id| self.tasks_on(id));
            let tasks = tasks.filter(|task| is_selected(task));
            tasks.map(|task| (Arc::clone(task), None)).collect()
        };
        match &directive.action {
            EvacuationAction::Hold => Vec::new(),
            EvacuationAction::ReplaceAll => on_agents(&|task| self.is_movable(task)),
            EvacuationAction::ReplaceRouted { except } => on_agents(&|task| {
                let is_excepted = except.iter().any(|id| id == task.app_id().as_str());
                self.is_movable(task) && gets_requests(task) && !is_excepted
            }),
            EvacuationAction::StopRouted => on_agents(&gets_requests),
            EvacuationAction::Move(moves) => {
                let chosen = |one: &AppMove| {
                    let task = self.task(one.task_id.as_ref()?)?;
                    Some((Arc::clone(task), Some(one.to.clone())))
                };
                moves.iter().filter_map(chosen).collect()
            }
        }
    }

    fn begin_evacuation(&mut self, directive: &Evacuation, turn: &mut Turn<'_>) {
        let tasks = self.selected(directive);
        let mut progress = EvacuationProgress::idle(directive);
        progress.total = tasks.len() as u32;
        let mut counts: BTreeMap<PathId, u32> = BTreeMap::new();
        for (task, _) in &tasks {
            *counts.entry(task.app_id().clone()).or_default() += 1;
            let drain = self.current_app(task).routing.drain_timeout;
            progress.longest_drain = progress.longest_drain.max(drain.unwrap_or_default());
        }
        let counts = counts.into_iter().take(NAMED_MAX);
        progress.apps = counts.map(|(id, count)| (id.to_string(), count)).collect();
        // Add it first, because a kill removes an unreachable task at once.
        self.shared.evacuations.add(OpenEvacuation {
            directive: directive.clone(),
            left: tasks.iter().map(|(task, _)| task.id.clone()).collect(),
            progress,
        });
        for (task, to) in tasks {
            self.touch_service(task.app_id(), turn, |service, cx| {
                if directive.action == EvacuationAction::StopRouted {
                    service.kill(&task.id, KillCause::Requested, cx);
                } else {
                    service.start_directed_move(&task.id, to, cx);
                }
            });
        }
    }

    pub(super) fn report_to_master(&self, now: Now) -> SchedulerReport {
        let open = self.shared.evacuations.open().iter();
        SchedulerReport {
            evacuations: open.map(|one| self.progress_of(one, now)).collect(),
            busy_agents: self.agents_of_procedures().into_iter().collect(),
        }
    }

    fn progress_of(&self, open: &OpenEvacuation, now: Now) -> EvacuationProgress {
        let mut progress = open.progress.clone();
        progress.left = open.left.len() as u32;
        let mut steps = self.agents_of_steps().into_iter();
        let step = steps.find(|(_, agent_id)| open.directive.agents.contains(agent_id));
        progress.running_step = step.map(|(id, _)| id.to_string());
        let action = &open.directive.action;
        if let Some(task_id) = open.left.first()
            && let Some(id) = PathId::of_task(task_id)
        {
            progress.why = Some(if *action == EvacuationAction::StopRouted {
                format!("{task_id} has not stopped yet")
            } else if let Some(why) = self.why(now, &id) {
                format!("{id}: {why}")
            } else {
                format!("{id}: its replacement is not ready yet")
            });
        }
        if let EvacuationAction::Move(moves) = action {
            let mut taken = BTreeSet::new();
            let states = moves.iter().map(|one| self.state_of_move(one, &mut taken));
            progress.moves = states.collect();
        }
        progress
    }

    /// `taken` has the tasks that were proposed for the earlier moves of the batch.
    fn state_of_move(&self, one: &AppMove, taken: &mut BTreeSet<TaskId>) -> MoveProgress {
        let is_own = |task: &&Arc<Task>| task.app_id().as_str() == one.app;
        let task = match &one.task_id {
            Some(task_id) => self.task(task_id),
            None => self.tasks_on(&one.from).filter(is_own).find(|task| {
                task.kill.is_none() && self.is_movable(task) && taken.insert(task.id.clone())
            }),
        };
        // A task that is being killed may end during the move.
        let on_target = self.tasks_on(&one.to).filter(is_own);
        MoveProgress {
            task_id: task.map(|task| task.id.clone()),
            on_target: on_target.filter(|task| task.kill.is_none()).count() as u32,
        }
    }
}
