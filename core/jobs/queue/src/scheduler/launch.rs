//! Places members on the offers of one step, and launches them.

use super::amounts::Amounts;
use super::cluster::Task;
use super::outlook::Reservation;
use super::pass::Pass;
use super::{MemberKey, Queue, storage};
use crate::{Output, Submission, SubmissionId, TaskKey, member};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::model::Label;
use tepui_core::placement::{Capacity, GROUP_LABEL};
use tepui_workload::{Agent, Demand, Placement, Reason, TaskSpec};

/// How many members of an array one search for agents places.
const BATCH_MAX: usize = 256;

/// On which terms members start.
#[derive(Default)]
pub(super) struct Terms<'a> {
    /// The first submission, if the members start ahead of it.
    pub(super) passed: Option<SubmissionId>,
    pub(super) is_evictable: bool,
    /// The capacity that the members must leave to the first submission.
    pub(super) reservation: Option<&'a mut Reservation>,
}

impl Queue {
    /// Launches some members of a submission whose class is compiled. Returns whether any fitted.
    /// If the order turns out to have changed, it launches nothing, and marks the pass.
    pub(super) fn start(
        &mut self,
        id: SubmissionId,
        terms: &mut Terms<'_>,
        pass: &mut Pass<'_>,
    ) -> bool {
        self.choose_avoided(id, pass.pool);
        if !pass.pool.has_offers() {
            return false;
        }
        let placements = match terms.reservation.as_deref_mut() {
            Some(reservation) => self.place_beside(id, reservation, pass),
            None => self.place(id, pass),
        };
        if !placements.is_empty() && !self.confirm_order(pass) {
            for placement in placements {
                pass.pool.give_back(placement);
            }
            return false;
        }
        let hosts = self.table[&id].submission().hosts as usize;
        for of_member in placements.chunks(hosts) {
            // The tasks of one gang are never split over steps, even if they exceed the budget.
            if !pass.is_spent() {
                self.launch(id, of_member, terms, pass);
            }
        }
        !placements.is_empty()
    }

    /// Places one gang, or a batch of single tasks.
    fn place(&mut self, id: SubmissionId, pass: &mut Pass<'_>) -> Vec<Placement> {
        let entry = &self.table[&id];
        let exclude = |agent: &Agent| {
            let is_avoided = entry.suspects.avoided.contains_key(&agent.id);
            is_avoided.then_some(Reason::UnfulfilledConstraint)
        };
        let room = self.config.tasks_max.saturating_sub(self.cluster.tasks());
        let class = self.line.class_mut(id).expect("the submission waits");
        let census = class.census.as_mut().expect("the class is compiled");
        let waiting = &mut class.waiting;
        let mut demand = Demand::new(&class.needs, class.hosts);
        demand.exclude = &exclude;
        if class.hosts > 1 {
            return pass.pool.place_together(self.now, &demand, census, waiting);
        }
        // An eviction keeps a submission first for only one member.
        let batch = if entry.suspects.has_retries() || self.plan.has_evicted_for(id) {
            1
        } else {
            BATCH_MAX
        };
        demand.count = batch.min(entry.startable() as usize).min(room);
        pass.pool.place(self.now, &demand, census, waiting)
    }

    /// Places one member so that the first submission still fits at its promised start.
    fn place_beside(
        &mut self,
        id: SubmissionId,
        reservation: &mut Reservation,
        pass: &mut Pass<'_>,
    ) -> Vec<Placement> {
        let class = self.line.class_mut(id).expect("the submission waits");
        let census = class.census.as_mut().expect("the class is compiled");
        let waiting = &mut class.waiting;
        let amounts = class.amounts;
        let avoided = &self.table[&id].suspects.avoided;
        let exclude_avoided = |agent: &Agent| {
            let is_avoided = avoided.contains_key(&agent.id);
            is_avoided.then_some(Reason::UnfulfilledConstraint)
        };
        let exclude = |agent: &Agent| {
            if reservation.is_harmed(&agent.id, amounts) {
                return Some(Reason::UnfulfilledConstraint);
            }
            exclude_avoided(agent)
        };
        let mut demand = Demand::new(&class.needs, class.hosts);
        demand.exclude = &exclude;
        let mut placed = pass.pool.place(self.now, &demand, census, waiting);

        let missing = class.hosts - placed.len();
        if missing > 0 && missing <= reservation.spare {
            // The first submission can do without that many of its hosts.
            placed.iter().for_each(|one| census.add(&one.agent));
            let mut demand = Demand::new(&class.needs, missing);
            demand.exclude = &exclude_avoided;
            let more = pass.pool.place(self.now, &demand, census, waiting);
            placed.iter().for_each(|one| census.remove(&one.agent));
            placed.extend(more);
        }
        if placed.len() < class.hosts {
            for placement in placed {
                pass.pool.give_back(placement);
            }
            return Vec::new();
        }
        for placement in &placed {
            reservation.take(&placement.agent.id, amounts);
        }
        placed
    }

    /// Records an attempt of the submission's next member, and launches all its tasks.
    fn launch(
        &mut self,
        id: SubmissionId,
        placements: &[Placement],
        terms: &Terms<'_>,
        pass: &mut Pass<'_>,
    ) {
        let now = self.now.wall;
        let amounts = self.line.class(id).expect("the submission waits").amounts;
        // The member gives way to the submission that it passes, and to all that arrived earlier.
        let evictable_up_to = match terms.passed {
            Some(first) if terms.is_evictable => Some(first.max(id)),
            _ => None,
        };
        let hostnames = placements.iter().map(|one| one.agent.hostname.clone());
        let mut strays = core::mem::take(&mut self.strays);
        let index = self.edit(id, |entry, step| {
            entry.launch(hostnames.collect(), evictable_up_to, &mut strays, now, step)
        });
        self.strays = strays;
        let entry = &self.table[&id];
        let submission = Arc::clone(&entry.accepted.submission);
        let first_task = TaskKey {
            id,
            index,
            attempt: entry.members[&index].attempts,
            rank: 0,
        };
        self.users
            .add_weight(&submission.owner, entry.weight(), now, &mut self.step);

        let specs = self.specs(&submission, first_task, placements);
        let mut tasks = BTreeMap::new();
        for (rank, (spec, placement)) in (0..).zip(specs.into_iter().zip(placements)) {
            let task = Task {
                id: TaskKey { rank, ..first_task }.task_id(&submission.name),
                agent: Arc::clone(&placement.agent),
                amounts: ordinary_amounts(placement, amounts),
                framework_id: Some(placement.framework_id.clone()),
                has_started: false,
            };
            storage::put_task(&task.id, Some(&task), &mut self.step);
            let info = spec.into_task(task.id.clone(), placement);
            pass.pool.launch(placement, info);
            tasks.insert(rank, task);
        }
        assert_eq!(tasks.len(), submission.hosts as usize, "a gang is whole");
        pass.launched += tasks.len();
        self.track(MemberKey { id, index }, tasks);

        if !placements.iter().any(Placement::is_revocable) {
            self.line.set_verdict(id, None);
        }
        self.metrics.launches += 1;
        if terms.passed.is_some() {
            self.metrics.backfills += 1;
        }
        self.step.emit(Output::Launched {
            id,
            index,
            attempt: first_task.attempt,
            at: now,
            passed: terms.passed,
            is_evictable: evictable_up_to.is_some(),
        });
    }

    /// The tasks of one attempt, by rank.
    fn specs(
        &self,
        submission: &Submission,
        first_task: TaskKey,
        placements: &[Placement],
    ) -> Vec<TaskSpec> {
        let mut spec = submission.template.spec.clone();
        spec.name.clone_from(&submission.name);
        self.default_user.apply(&mut spec);
        self.volumes.resolve(&mut spec);
        set_variable(&mut spec, "TEPUI_SUBMISSION_ID", first_task.id.to_string());
        set_variable(&mut spec, "TEPUI_ATTEMPT", first_task.attempt.to_string());
        if submission.array.is_some() {
            set_variable(&mut spec, "TEPUI_ARRAY_INDEX", first_task.index.to_string());
        }
        // With this label, a task could join the fate of another user's gang.
        spec.labels.retain(|label| label.key != GROUP_LABEL);
        let mut specs = if submission.hosts > 1 {
            let run = first_task.task_id(&submission.name);
            spec.labels.push(Label {
                key: GROUP_LABEL.into(),
                value: Some(run.to_string()),
            });
            let gang = member::Gang {
                run: run.as_str(),
                slots: member::slots(submission.template.needs.cpus),
            };
            member::tasks(&spec, &gang, placements)
        } else {
            vec![spec]
        };
        for (spec, placement) in specs.iter_mut().zip(placements) {
            if spec.make_room_for_host() {
                set_variable(spec, "HOST", placement.agent.hostname.clone());
            }
        }
        specs
    }
}

/// Sets a variable, in place of any that the user has defined with the same name.
fn set_variable(spec: &mut TaskSpec, name: &str, value: String) {
    spec.secrets.variables.remove(name);
    spec.command.environment.retain(|(own, _)| own != name);
    spec.command.environment.push((name.into(), value));
}

/// What the end of a task frees for members that do not accept revocable resources.
fn ordinary_amounts(placement: &Placement, needed: Amounts) -> Amounts {
    if !placement.is_revocable() {
        return needed;
    }
    let ordinary = placement.resources.filter(|item| !item.kind.revocable);
    Amounts::of_capacity(&Capacity::of(&ordinary))
}
