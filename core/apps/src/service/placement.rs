//! Describes an app for [predictions](crate::placement).

use super::tasks::{Class, Condition, empty_census};
use super::{Service, spec};
use crate::Config;
use crate::api::{ActionKind, KillCause, Task};
use crate::definition::{Definition, KillSelection};
use crate::placement::{AppPlacement, Instance, Reservation};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::time::{Now, Time, Wall};

impl Service {
    /// Returns the previous version, in which missing tasks start, if the rolling update cannot
    /// continue until a user promotes, resumes or restarts it. Returns `None` if it proceeds by
    /// itself. Predictions use this to describe the app as it will stay.
    pub fn version_until_approval(&self) -> Option<&Arc<Definition>> {
        let app = &self.active.as_ref()?.app;
        let awaits_promotion =
            self.new_ready_count() >= self.canaries() && app.rollout.auto_promote.is_none();
        let awaits_person = self.is_paused() || self.action.is_none() || awaits_promotion;
        if self.awaits_approval() && awaits_person && !app.every_agent {
            self.fallback()
        } else {
            None
        }
    }

    /// See [`crate::Services::is_claim_paused`].
    pub fn is_claim_paused(&self, definition: &Definition, now: Wall) -> bool {
        let now = Now {
            mono: Time::ZERO,
            wall: now,
        };
        // A new configuration ends the pause.
        self.config() >= Some(definition.last_config_change_at)
            && !self.claim_pause_left(now).is_zero()
    }

    /// Builds the input for tools that predict placements: the app's instances, reservations and
    /// needs, as if `definition` had just been activated with `action`. The fields about
    /// deployments and data holds get neutral values, for the caller to fill in. Call this on a
    /// clone: it changes the service without storing anything.
    ///
    /// The *census* counts the instances on each agent, for checking placement constraints.
    pub fn into_placement(
        mut self,
        definition: &Arc<Definition>,
        action: Option<ActionKind>,
        config: &Config,
    ) -> AppPlacement {
        self.action = action.map(|kind| (kind, Time::ZERO));
        if self.active.as_ref() != Some(definition) {
            self.assume_active(definition);
        }
        let app = &*definition.app;
        let mut census = empty_census(app);
        for agent in self.agents_of_resident_instances() {
            census.add(&agent);
        }
        let is_old = self.old_task_filter();
        let mut instances = Vec::new();
        let mut ending = Vec::new();
        for task in self.tasks_in_kill_order(app.kill_selection) {
            let class = Class::of(&task);
            if class.condition == Condition::Ending {
                ending.push(task);
            } else if class.is_instance() {
                // Constraints count reservations for an app with volumes, all tasks for an
                // every-agent app, and only up-to-date tasks otherwise.
                let is_counted = !app.is_resident() && (app.every_agent || !task.is_outdated);
                if is_counted {
                    census.add_as(&task.agent, task.is_misplaced);
                }
                instances.push(Instance {
                    task,
                    is_old: is_old(class),
                    is_counted,
                });
            }
        }
        let additions = self
            .undersized_reservations()
            .into_iter()
            .map(|(key, agent, more)| (Reservation { key, agent }, more));
        AppPlacement {
            canaries: 0,
            definition: Arc::clone(definition),
            needs: spec::needs(definition, config),
            role: app.group_role().unwrap_or(&config.role).clone(),
            census,
            wanted: self.wanted(),
            instances,
            idle: self.idle_after(&ending),
            ending,
            additions: additions.collect(),
            is_changing: false,
            is_restart: action == Some(ActionKind::Restart),
            // No rolling update waits for approval, and no pause limits the number of instances.
            is_held: false,
            paused_at: None,
            why_no_data: None,
            is_searching: false,
            may_reclaim: false,
        }
    }

    /// Activates `definition` in memory only, and recomputes which tasks are outdated. It is for
    /// predictions on a clone of the service, so nothing is stored or emitted.
    fn assume_active(&mut self, definition: &Arc<Definition>) {
        let before = self.active.replace(Arc::clone(definition));
        self.adapt_autoscaling(before.as_deref());
        self.tasks.drop_census();
        let tasks: Vec<Arc<Task>> = self.tasks.all().values().cloned().collect();
        for task in tasks {
            let is_outdated = self.outdates(&task.definition);
            if is_outdated != task.is_outdated {
                self.tasks
                    .modify(&task.id, |task| task.is_outdated = is_outdated);
            }
        }
    }

    /// Returns all tasks in the order in which they would be killed: the least useful class first,
    /// and within a class the youngest or the oldest first, as `selection` says. Nothing is killed
    /// here: predictions use the order to tell which instances a scale-down or a rolling update
    /// would stop.
    fn tasks_in_kill_order(&self, selection: KillSelection) -> Vec<Arc<Task>> {
        let mut tasks: Vec<Arc<Task>> = self.tasks.all().values().cloned().collect();
        tasks.sort_by_key(|task| task.staged_at);
        if selection == KillSelection::YoungestFirst {
            tasks.reverse();
        }
        if self.has_identity() {
            tasks.sort_by_key(|task| Reverse(task.number));
        }
        tasks.sort_by_key(|task| (!self.is_surplus_number(task.number), Class::of(task)));
        tasks
    }

    /// Returns the reservations that will be idle once the `ending` tasks have stopped, in the
    /// order in which they will be used. A reservation holds the persistent volumes of one
    /// instance. Predictions use the list to tell on which agents the app's next tasks would start.
    fn idle_after(&self, ending: &[Arc<Task>]) -> Vec<Reservation> {
        let mut ending: Vec<&Arc<Task>> = ending.iter().collect();
        // Sort the tasks that are killed by a scale-down to the end, so that their reservations are
        // reused after those of the other ending tasks.
        ending.sort_by_key(|task| task.kill == Some(KillCause::Scaled));
        let vacated = ending.into_iter().filter_map(|task| Reservation::of(task));
        let attached = vacated.filter(|reservation| self.agent_of(&reservation.key).is_some());
        let idle = self.reservations.idle().map(|(key, agent)| Reservation {
            key: Arc::clone(key),
            agent: Arc::clone(agent),
        });
        let mut all: Vec<Reservation> = attached.chain(idle).collect();
        all.sort_by_key(|reservation| self.rank_of(&reservation.key));
        all.retain(|reservation| !self.is_surplus_number(self.number_of(&reservation.key)));
        all
    }
}
