//! Predicts what a drain does to each task.

use super::{AppKey, Survey};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_apps::PathId;
use tepui_capacity::{Capacity, Outage, Preempted, Verdict};
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::DrainMethod;

/// What happens to a task in a drain that starts the replacements first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It stops after its replacement is ready.
    Moves,
    /// Its replacement does not fit on another agent.
    LacksCapacity,
    /// It moves, but may stop before its replacement starts.
    KilledFirst,
    /// It stops, and waits for the agent of its volume.
    HasVolume,
    /// It stops, because each agent runs its own instance.
    OnEveryAgent,
    /// It stops, and does not belong to a visible app.
    Foreign,
}

/// The prediction for a drain that starts the replacements first.
#[derive(Clone, Debug, Default)]
pub struct DrainOutlook {
    /// For each task, its app's id or else its own name.
    pub tasks: BTreeMap<Fate, Vec<String>>,
    /// The apps whose tasks the drain tries to move.
    pub moved: BTreeSet<AppKey>,
    /// The apps with a replacement that does not fit.
    pub without_capacity: BTreeSet<AppKey>,
    /// The tasks that the master would stop for the replacements, in words.
    pub preempted: Option<String>,
    /// Why it is unknown whether the replacements fit.
    pub uncertainty: Option<String>,
    /// The name of a disconnected scheduler that would have to move tasks.
    pub absent_scheduler: Option<String>,
    /// Sentences about the domains and apps that depend on a task without a replacement.
    pub warnings: Vec<String>,
    /// See [`Survey::awaited_steps`].
    pub steps: BTreeSet<String>,
    /// The named volumes, and the apps with idle volumes, whose data stays on the agents.
    pub data: BTreeSet<String>,
}

impl DrainOutlook {
    /// Whether every instance gets a replacement. `None` if that is unknown.
    #[must_use]
    pub fn fits(&self) -> Option<bool> {
        if self.uncertainty.is_some() {
            return None;
        }
        Some(self.without_capacity.is_empty() && !self.tasks.contains_key(&Fate::HasVolume))
    }
}

impl Survey {
    /// The tasks on these agents, as indices into the snapshot's running tasks.
    fn tasks_on(&self, agents: &[AgentId]) -> Vec<usize> {
        let names: BTreeSet<&str> = agents.iter().map(AgentId::as_str).collect();
        let running = &self.snapshot.running;
        let machines = &self.snapshot.machines;
        let is_there = |task: &usize| names.contains(&*machines[running[*task].machine].name);
        (0..running.len()).filter(is_there).collect()
    }

    /// Whether a scheduler can still stop the agent's tasks in an orderly way.
    #[must_use]
    pub fn is_serving(&self, id: &AgentId) -> bool {
        let mark = self.export.operator.marks.get(id);
        self.export.answers(id) && mark.is_none_or(|mark| mark.drain.is_none())
    }

    /// The ids of the routed apps that a scheduler can still take off these agents.
    #[must_use]
    pub fn routed_apps(&self, agents: &[AgentId]) -> BTreeSet<&str> {
        let serving = Vec::from_iter(agents.iter().filter(|id| self.is_serving(id)).cloned());
        let apps = self.tasks_on(&serving).into_iter();
        let apps = apps.filter_map(|task| self.app(task));
        let routed = apps.filter(|app| app.is_routed());
        routed.map(|app| app.key.1.as_str()).collect()
    }

    /// The ids of the running steps for which a drain of these agents waits.
    #[must_use]
    pub fn awaited_steps(&self, agents: &[AgentId]) -> BTreeSet<String> {
        let is_drained = |id: &AgentId| agents.contains(id) && self.is_serving(id);
        let steps = self.steps.iter().filter(|(_, id)| is_drained(id));
        steps.map(|(step, _)| step.clone()).collect()
    }

    /// The method of a plain drain of these agents.
    #[must_use]
    pub fn routed_first(&self, agents: &[AgentId]) -> DrainMethod {
        let mut without_capacity = Vec::new();
        // The prediction is slow, and matters only to routed apps.
        if !self.routed_apps(agents).is_empty() {
            without_capacity.extend(self.outlook(agents).without_capacity);
        }
        DrainMethod::RoutedFirst { without_capacity }
    }

    /// Predicts a drain of these agents that starts the replacements first.
    #[must_use]
    pub fn outlook(&self, agents: &[AgentId]) -> DrainOutlook {
        let mut outlook = DrainOutlook {
            steps: self.awaited_steps(agents),
            ..DrainOutlook::default()
        };
        let tasks = self.tasks_on(agents);
        let stuck = self.stuck(agents, &tasks, &mut outlook);
        let applications = self.apps.iter().map(|app| &*app.rules.application);
        let applications: BTreeSet<&str> = applications.collect();
        for index in tasks {
            let task = &self.snapshot.running[index].task;
            let app = self.app(index);
            let fate = match app {
                // A named volume has a placeholder even while a task mounts it.
                None if self.placeholders.contains(&task.name) => {
                    let owner = task.name.rsplit(' ').next().and_then(PathId::of_volume);
                    outlook.data.extend(owner.map(|id| id.shown()));
                    continue;
                }
                Some(app) if app.rules.app.is_step() => continue,
                // This task of an app has just stopped.
                None if applications.contains(&*task.application) => continue,
                None => Fate::Foreign,
                Some(app) if app.rules.app.is_bound_to_host() => Fate::HasVolume,
                Some(app) if app.rules.app.every_agent => Fate::OnEveryAgent,
                Some(app) if stuck.contains(&index) => {
                    outlook.without_capacity.insert(app.key.clone());
                    Fate::LacksCapacity
                }
                Some(app) if app.kills_first() => Fate::KilledFirst,
                Some(_) => Fate::Moves,
            };
            if let Some(app) = app
                && app.can_move()
            {
                outlook.moved.insert(app.key.clone());
            }
            let name = app.map_or(&task.name, |app| &app.key.1);
            outlook.tasks.entry(fate).or_default().push(name.clone());
        }
        outlook.absent_scheduler =
            self.absent_scheduler(&|id| outlook.moved.iter().any(|(own, _)| own == id));
        outlook
    }

    /// Sentences about the domains that lose their last load balancer if the host with these
    /// agents is removed.
    #[must_use]
    pub fn unserved_without(&self, agents: &[AgentId]) -> Vec<String> {
        let capacity = Capacity::of(&self.export);
        capacity.map_or(Vec::new(), |one| one.unserved_without(agents).warnings())
    }

    /// Returns those of `tasks` whose replacements do not fit. Adds the rest of the verdict to
    /// `outlook`.
    fn stuck(
        &self,
        agents: &[AgentId],
        tasks: &[usize],
        outlook: &mut DrainOutlook,
    ) -> BTreeSet<usize> {
        let mut stuck = BTreeSet::new();
        let verdict = Capacity::of(&self.export).map(|capacity| {
            let verdict = capacity.outage_of_movable(agents, Outage::StartFirst);
            let impact = capacity.impact(agents, Outage::StartFirst, &verdict);
            outlook.warnings = impact.warnings();
            verdict
        });
        match verdict {
            Err(why) => outlook.uncertainty = Some(format!("The export is unusable: {why}.")),
            Ok(Verdict::CannotTell(why)) => outlook.uncertainty = Some(why.to_string()),
            Ok(Verdict::Fits) => {}
            Ok(Verdict::FitsByPreempting(victims)) => {
                outlook.preempted = Some(Preempted::in_words(&victims));
            }
            Ok(Verdict::DoesNotFit(shortfalls)) => {
                for shortfall in shortfalls {
                    let is_own = |task: &usize| {
                        self.app(*task).is_some_and(|app| {
                            app.key.0 == shortfall.framework_id && app.key.1 == shortfall.name.id
                        })
                    };
                    let count = shortfall.missing.max(shortfall.old);
                    stuck.extend(tasks.iter().copied().filter(is_own).take(count));
                }
            }
        }
        stuck
    }
}
