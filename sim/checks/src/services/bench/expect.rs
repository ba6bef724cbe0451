//! Helpers with which experiments inspect a bench, and assert when something must happen.

use super::super::apps::build_of;
use super::super::scene::is_alive;
use super::cluster::Process;
use super::{Bench, Checked, Extremes};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, AppView, DeletionCause, Event, Outcome, Phase, Task};
use tepui_core::ids::TaskId;

/// The tolerance for the short delays after requests and failovers.
const SLACK: Duration = Duration::from_millis(120);

/// Fails with `rule` as the message unless `holds` is true.
pub fn require(holds: bool, rule: &str) -> Checked {
    match holds {
        true => Ok(()),
        false => Err(rule.into()),
    }
}

impl Bench {
    /// Asserts that the condition first becomes true between two times, counted from the start of
    /// the experiment.
    pub fn between(
        &mut self,
        [earliest, latest]: [Duration; 2],
        rule: &str,
        holds: impl Fn(&Bench) -> bool,
    ) -> Checked {
        if self.now + SLACK < earliest && self.run_until(earliest - SLACK, &holds)? {
            return Err(format!(
                "{rule}: at {:?}, and not before {earliest:?}",
                self.now
            ));
        }
        match self.run_until(latest + SLACK, &holds)? {
            true => Ok(()),
            false => Err(format!("{rule}: not by {latest:?}")),
        }
    }

    /// Asserts that the condition first becomes true at `time`, counted from the start of the
    /// experiment.
    pub fn at(&mut self, time: Duration, rule: &str, holds: impl Fn(&Bench) -> bool) -> Checked {
        self.between([time, time], rule, holds)
    }

    /// Like [`Self::at`], but may also fail over to a new leader before that time.
    pub fn at_despite_failover(
        &mut self,
        time: Duration,
        rule: &str,
        holds: impl Fn(&Bench) -> bool,
    ) -> Checked {
        let change = self
            .rng
            .between(self.now, self.now.max(time.saturating_sub(2 * SLACK)));
        if change > self.now {
            self.stays(change - self.now, &format!("{rule}, no sooner"), |bench| {
                !holds(bench)
            })?;
            self.maybe_fail_over()?;
        }
        self.at(time, rule, holds)
    }

    /// Asserts that the condition first becomes true after exactly `wait`.
    pub fn after(&mut self, wait: Duration, rule: &str, holds: impl Fn(&Bench) -> bool) -> Checked {
        self.at(self.now + wait, rule, holds)
    }

    pub fn within(
        &mut self,
        most: Duration,
        rule: &str,
        holds: impl Fn(&Bench) -> bool,
    ) -> Checked {
        self.between([self.now, self.now + most], rule, holds)
    }

    pub fn at_once(&mut self, rule: &str, holds: impl Fn(&Bench) -> bool) -> Checked {
        self.within(Duration::ZERO, rule, holds)
    }

    /// Asserts that the condition holds from now on, for the given duration.
    pub fn stays(
        &mut self,
        length: Duration,
        rule: &str,
        holds: impl Fn(&Bench) -> bool,
    ) -> Checked {
        match self.run_until(self.now + length, |bench| !holds(bench))? {
            true => Err(format!("{rule}: not at {:?}", self.now)),
            false => Ok(()),
        }
    }

    /// Begins to record the [`Extremes`] of the app.
    pub fn measure(&mut self, app: &App) {
        let extremes = Extremes {
            fewest_serving: usize::MAX,
            most_tasks: 0,
        };
        self.extremes.insert(app.id.clone(), extremes);
    }

    pub fn view(&self, app: &App) -> AppView {
        self.services.app(&app.id).expect("the app exists")
    }

    pub fn is_deploying(&self, app: &App) -> bool {
        self.view(app).deployment.is_some()
    }

    /// Whether the scheduler's latest version of the app has the same build as `app`.
    pub fn is_defined(&self, app: &App) -> bool {
        build_of(&self.view(app).definition.app) == build_of(app)
    }

    pub fn phase(&self, app: &App) -> Option<Phase> {
        self.services
            .rollout(self.clock(), &app.id)
            .map(|view| view.phase)
    }

    /// Whether the app has an unsuccessful deployment on record whose outcome is `Failed` or
    /// `Reverted` (failed and rolled back).
    pub fn has_failed(&self, app: &App) -> bool {
        let outcome = self
            .view(app)
            .failed_deployment
            .map(|failed_deployment| failed_deployment.outcome);
        matches!(outcome, Some(Outcome::Failed | Outcome::Reverted(_)))
    }

    pub fn why(&self, app: &App) -> String {
        self.services.why(self.clock(), &app.id).unwrap_or_default()
    }

    /// All tasks of the app, oldest first.
    pub fn tasks(&self, app: &App) -> Vec<Arc<Task>> {
        let tasks = self
            .services
            .app(&app.id)
            .map(|view| view.tasks)
            .unwrap_or_default();
        let mut tasks: Vec<_> = tasks.values().cloned().collect();
        tasks.sort_by_key(|task| task.staged_at);
        tasks
    }

    /// The tasks of the app's build that count as instances, oldest first.
    pub fn instances(&self, app: &App) -> Vec<Arc<Task>> {
        let mut tasks = self.tasks(app);
        tasks.retain(|task| is_alive(task) && build_of(&task.definition.app) == build_of(app));
        tasks
    }

    /// A random one of [`Self::instances`].
    pub fn any_task(&mut self, app: &App) -> Checked<Arc<Task>> {
        let tasks = self.instances(app);
        require(!tasks.is_empty(), "the app has a task")?;
        Ok(self.pick(&tasks))
    }

    /// The number of [`Self::instances`].
    pub fn alive(&self, app: &App) -> usize {
        self.instances(app).len()
    }

    pub fn serving(&self, app: &App) -> usize {
        self.instances(app)
            .iter()
            .filter(|task| task.is_ready())
            .count()
    }

    /// How many tasks of the app's build were ever launched.
    pub fn launched(&self, app: &App) -> usize {
        let apps = self
            .launches
            .iter()
            .map(|launch| &launch.task.definition.app);
        apps.filter(|one| build_of(one) == build_of(app)).count()
    }

    /// Whether the scheduler lists the task, and the task satisfies `test`.
    pub fn shows(&self, task_id: &TaskId, test: impl Fn(&Task) -> bool) -> bool {
        self.services.task(task_id).is_some_and(|task| test(task))
    }

    /// Whether the scheduler lists the task and considers it alive, so that it counts as one of its
    /// app's instances.
    pub fn keeps(&self, task_id: &TaskId) -> bool {
        self.shows(task_id, is_alive)
    }

    pub fn signalled(&self, task_id: &TaskId) -> usize {
        self.signals
            .iter()
            .filter(|one| one.task_id == *task_id)
            .count()
    }

    pub fn process(&mut self, task_id: &TaskId) -> &mut Process {
        self.cluster
            .processes
            .get_mut(task_id)
            .expect("the task has a process")
    }

    pub fn host_of(&self, task: &Task) -> usize {
        self.cluster
            .index_of(&task.agent.id)
            .expect("the task's agent exists")
    }

    /// Takes the recorded events about deleted volumes, and returns the key and the cause of each
    /// deletion.
    pub fn take_deletions(&mut self) -> Vec<(Arc<str>, DeletionCause)> {
        let mut deletions = Vec::new();
        self.events.retain(|event| {
            let Event::VolumeDeleted(deletion) = event else {
                return true;
            };
            deletions.push((Arc::clone(&deletion.key), deletion.cause));
            false
        });
        deletions.sort_by(|one, other| one.0.cmp(&other.0));
        deletions
    }
}
