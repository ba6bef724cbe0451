//! Computes the purchase plan for one policy, one stage of growth after another.

use super::apart::{self, Counts};
use super::bound::{Because, Condition, LowerBound, strongest};
use super::kinds::Growth;
use super::left_out::{self, LeftOut, NO_HOST};
use super::patterns::sharpened;
use super::question::{MachineType, Moment, Question};
use super::search::cheapest;
use super::site::{Site, open, sums};
use super::trial::{How, Trial};
use super::tries::Best;
use super::{NotEnough, Plan, Point, elsewhere};
use crate::budget::Budget;
use crate::cluster::{Daemons, Running, Snapshot, Task};
use crate::lists::total;
use crate::place::Crowd;
use crate::place::bounds::scales;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tepui_core::placement::{Amounts, Dimension, Free, Shape};

/// The input for planning a purchase of machines, adjusted for the resources that per-host daemons
/// use.
pub(super) struct Prepared<'a> {
    question: Question<'a>,
    pub(super) daemons: Daemons,
    /// The cluster after waiting daemon instances have started wherever they fit.
    pub(super) snapshot: Cow<'a, Snapshot>,
    /// The daemon instances that do not fit. A bought machine does not help them, because it runs
    /// its own instance.
    pub(super) homeless: Vec<Task>,
    pending: Vec<Task>,
    /// The machine types that can be bought, each reduced by the resources that per-host daemons
    /// would use on it.
    types: Vec<MachineType>,
    /// The tasks that grow with the demand: all but those of daemons.
    growing: Vec<&'a Task>,
}

impl<'a> Prepared<'a> {
    pub(super) fn new(question: &Question<'a>) -> Prepared<'a> {
        let daemons = Daemons::of(question.snapshot, question.pending);
        let is_daemon = |task: &Task| daemons.contains(&task.application);
        let waiting = daemons.without_surplus(question.pending).into_iter();
        let (instances, pending): (Vec<Task>, Vec<Task>) = waiting.partition(is_daemon);
        let mut snapshot = Cow::Borrowed(question.snapshot);
        let mut homeless = Vec::new();
        if !instances.is_empty() {
            let mut crowd = Crowd::new(&snapshot, &instances);
            let first = snapshot.running.len();
            let all: Vec<usize> = (first..first + instances.len()).collect();
            crowd.settle_each(&all, 0, &Budget::default());
            for (task, number) in instances.into_iter().zip(all) {
                match crowd.machine_of(number) {
                    None => homeless.push(task),
                    Some(machine) => snapshot.to_mut().running.push(Running {
                        task,
                        machine,
                        ..Running::default()
                    }),
                }
            }
        }
        let types = question.types.iter().map(|kind| MachineType {
            capacity: daemons.beside(kind.machine()).capacity,
            ..kind.clone()
        });
        let all = question.snapshot.tasks().chain(question.pending);
        Prepared {
            question: *question,
            growing: all.filter(|task| !is_daemon(task)).collect(),
            types: types.collect(),
            daemons,
            snapshot,
            homeless,
            pending,
        }
    }

    pub(super) fn planner(&self) -> Planner<'_> {
        let question = Question {
            snapshot: &self.snapshot,
            pending: &self.pending,
            types: &self.types,
            ..self.question
        };
        Planner::new(question, &self.growing)
    }

    /// Completes the plan, and returns it. Daemon instances that fit on no host are added to its
    /// list of tasks that were left out.
    pub(super) fn finish(&self, planned: Planned<'_>) -> Best {
        let Planned { mut best, .. } = planned;
        let question = self.planner().question;
        let left_out = &mut best.plan.left_out;
        if !left_out.is_empty() {
            let full = planned.site.snapshot(&question, &planned.tasks);
            elsewhere::explain(&full, question.types, left_out);
        }
        for task in &self.homeless {
            left_out::add_because(left_out, task, NO_HOST.to_owned());
        }
        best
    }
}

/// The conditions that a mix must meet to fit a given set of tasks, and the lower bound for the
/// price that follows from them.
pub(super) struct Least {
    pub(super) conditions: Vec<Condition>,
    pub(super) bound: LowerBound,
}

/// A purchase plan, together with the cluster that results from it and the tasks that were placed
/// in that cluster.
pub(super) struct Planned<'a> {
    pub(super) best: Best,
    pub(super) site: Site,
    pub(super) tasks: Vec<&'a Task>,
}

/// Plans which machines to buy for the cluster and the machine types in `question`.
pub(super) struct Planner<'a> {
    pub(super) question: Question<'a>,
    growing: &'a [&'a Task],
    /// A cache of the lower bounds for each set of tasks; see [`key`]. The bounds do not depend on
    /// the policy.
    bounds: RefCell<BTreeMap<Vec<*const Task>, Option<Rc<Least>>>>,
    /// The sets of tasks for which a mix was found.
    complete: RefCell<BTreeSet<Vec<*const Task>>>,
}

/// A cache key for a set of tasks, regardless of their order: the sorted addresses of the tasks.
/// Copies that growth adds all refer to the same task, so its address is repeated.
fn key(tasks: &[&Task]) -> Vec<*const Task> {
    let mut key: Vec<*const Task> = tasks.iter().copied().map(std::ptr::from_ref).collect();
    key.sort_unstable();
    key
}

impl<'a> Planner<'a> {
    pub(super) fn new(question: Question<'a>, growing: &'a [&'a Task]) -> Planner<'a> {
        Planner {
            question,
            growing,
            bounds: RefCell::default(),
            complete: RefCell::default(),
        }
    }

    /// The tasks that must be placed at whichever of `moments` has the largest workload, except for
    /// tasks that are too large for every machine.
    pub(super) fn tasks_at(&self, moments: &[Moment]) -> Vec<&'a Task> {
        let factor_milli = moments.iter().map(|moment| moment.factor_milli).max();
        let mut tasks: Vec<&Task> = self.question.pending.iter().collect();
        tasks.extend(Growth::new(self.growing.iter().copied()).up_to(factor_milli.unwrap_or(0)));
        let rooms = self.question.rooms(self.question.snapshot);
        tasks.retain(|task| rooms.iter().any(|free| free.fits(&task.shape)));
        tasks
    }

    fn least(&self, tasks: &[&Task]) -> Option<Rc<Least>> {
        let mut known = self.bounds.borrow_mut();
        let new = || least(&self.question, tasks).map(Rc::new);
        known.entry(key(tasks)).or_insert_with(new).clone()
    }

    /// Whether all tasks of the largest of these moments fit without a purchase.
    pub(super) fn fits_now(&self, how: How<'_>, moments: &[Moment]) -> bool {
        let tasks = self.tasks_at(moments);
        let site = Site::new(&self.question);
        let least = self.least(&tasks);
        let Some(least) = least.filter(|least| least.bound.price_milli == 0) else {
            return false;
        };
        let mut trial = Trial::new(self.question, &site, &tasks, how);
        trial.conditions = &least.conditions;
        trial.without_purchase().is_some()
    }

    /// Plans the purchases for `moments`, the stages of the workload's growth. First finds a mix of
    /// machines for the largest moment alone. Then plans all moments, buying only machines from
    /// that mix as long as they are enough. This avoids early purchases that would be useless
    /// later.
    pub(super) fn plan(&self, how: How<'_>, moments: &[Moment]) -> Result<Planned<'a>, NotEnough> {
        let largest = moments
            .iter()
            .max_by_key(|moment| moment.factor_milli)
            .filter(|_| moments.len() > 1)
            .map(std::slice::from_ref);
        // Ignore a failure here. Planning all moments below then fails too, and its error names the
        // first moment that fails.
        let goal = largest.and_then(|largest| self.one_by_one(how, largest, None).ok());
        let within = goal.as_ref().map(|goal| goal.site.mix.as_slice());
        let mut planned = self.one_by_one(how, moments, within)?;
        planned.best.plan.at_once_milli = within.map(|mix| self.question.price(mix));
        Ok(planned)
    }

    /// Plans the purchases for each of `moments` in turn. If a mix of machines `within` is given,
    /// buys only machines from that mix for as long as they are enough.
    fn one_by_one(
        &self,
        how: How<'_>,
        moments: &[Moment],
        within: Option<&[usize]>,
    ) -> Result<Planned<'a>, NotEnough> {
        let question = &self.question;
        let mut growth = Growth::new(self.growing.iter().copied());
        let mut coming: Vec<&Task> = question.pending.iter().collect();
        let mut tasks = Vec::new();
        let mut plan = Plan::default();
        let mut site = Site::new(question);
        let mut cluster = Cow::Borrowed(question.snapshot);
        for moment in moments {
            coming.extend(growth.up_to(moment.factor_milli));
            let rooms = question.rooms(&cluster);
            for task in coming.drain(..) {
                match rooms.iter().any(|free| free.fits(&task.shape)) {
                    true => tasks.push(task),
                    false => left_out::add(&mut plan.left_out, task, &rooms, &cluster.models),
                }
            }
            let mut shapes = question.headroom.shapes.iter().map(|(one, _)| one.shape);
            if let Some(shape) = shapes.find(|shape| !rooms.iter().any(|free| free.fits(shape))) {
                let why = left_out::why(&shape, &rooms, &cluster.models);
                return Err(NotEnough::TooLarge { shape, why });
            }
            self.leave_out_hopeless(how, &site, &mut tasks, &mut plan.left_out)?;
            let least;
            (site, least) = self.buy(how, moment, &site, &tasks, within)?;
            cluster = Cow::Owned(site.snapshot(question, &tasks));
            let (capacity, free) = sums(&cluster);
            plan.points.push(Point {
                moment: moment.clone(),
                tasks: cluster.running.len(),
                kinds: growth.counts(),
                mix: site.mix.clone(),
                price_milli: question.price(&site.mix),
                bound_milli: least.bound.price_milli,
                because: least.bound.because,
                capacity,
                free,
            });
        }
        let policy = how.policy;
        let best = Best { policy, plan };
        Ok(Planned { best, site, tasks })
    }

    /// Adds to `site` the cheapest machines on which the `tasks` of one stage of growth (`moment`)
    /// fit. `within` is an optional limit on the number of machines of each type, and is exceeded
    /// only if those machines are not enough.
    fn buy(
        &self,
        how: How<'_>,
        moment: &Moment,
        site: &Site,
        tasks: &[&Task],
        within: Option<&[usize]>,
    ) -> Result<(Site, Rc<Least>), NotEnough> {
        let least = self.least(tasks);
        let mut trial = Trial::new(self.question, site, tasks, how);
        if let Some(least) = &least {
            trial.conditions = &least.conditions;
            let left = |(all, now): (&usize, &usize)| all.saturating_sub(*now);
            let left = within.map(|within| within.iter().zip(&site.mix).map(left).collect());
            for most in left.into_iter().chain([trial.most.clone()]) {
                trial.most = most;
                if let Some(found) = cheapest(&trial, &least.bound.mix) {
                    self.complete.borrow_mut().insert(key(tasks));
                    return Ok((found.site, Rc::clone(least)));
                }
            }
            if self.question.budget.has_ended() {
                return Err(NotEnough::NotFound(moment.when.clone()));
            }
        }
        let first = trial
            .hopeless(&trial.most)
            .into_keys()
            .next()
            .and_then(|number| tasks.get(site.placed.len() + number));
        let name = first.map(|task| task.name.clone());
        Err(NotEnough::TooFew(moment.when.clone(), name))
    }

    /// Moves the new tasks that cannot be placed, no matter which machines are bought, from `tasks`
    /// to `left_out`.
    ///
    /// # Errors
    /// If such a task is part of the required headroom.
    fn leave_out_hopeless(
        &self,
        how: How<'_>,
        site: &Site,
        tasks: &mut Vec<&Task>,
        left_out: &mut Vec<LeftOut>,
    ) -> Result<(), NotEnough> {
        // Skip the check if an earlier plan has already placed this same set of tasks.
        if site.placed.is_empty() && self.complete.borrow().contains(&key(tasks)) {
            return Ok(());
        }
        let trial = Trial::new(self.question, site, tasks, how);
        let types = self.question.types.iter();
        let any = types.map(|kind| usize::MAX * usize::from(kind.most != Some(0)));
        let mut hopeless = trial.hopeless(&any.collect::<Vec<usize>>());
        for (number, task) in tasks.split_off(site.placed.len()).into_iter().enumerate() {
            match hopeless.remove(&number) {
                Some(why) => left_out::add_because(left_out, task, why),
                None => tasks.push(task),
            }
        }
        hopeless.pop_first().map_or(Ok(()), |(number, why)| {
            let shape = trial.demands[trial.coming[number]].shape;
            Err(NotEnough::TooLarge { shape, why })
        })
    }
}

/// The lower bound for a purchase with which these tasks fit. `None` if no purchase is enough.
pub(super) fn least(question: &Question<'_>, tasks: &[&Task]) -> Option<Least> {
    let (mut wanted, mut counts) = (Counts::new(), BTreeMap::<Shape, usize>::new());
    let extra = question
        .headroom
        .shapes
        .iter()
        .map(|(one, count)| (&one.application, one.shape, *count));
    let all = tasks.iter().map(|one| (&one.application, one.shape, 1));
    for (application, shape, count) in all.chain(extra) {
        let own = wanted.entry(application).or_default();
        *own.entry(shape).or_insert(0) += count;
        *counts.entry(shape).or_insert(0) += count;
    }
    let types: Vec<Free> = question
        .types
        .iter()
        .map(|kind| Free::all_of(&kind.capacity))
        .collect();
    let there = open(question.snapshot);
    let mut conditions = share_left(question, tasks);
    conditions.extend(apart::conditions(question, &wanted));
    for scale in scales(&counts, &[&types[..], &there].concat()) {
        conditions.push(Condition::of_scale(scale, &counts, &types, &there));
    }
    let mut conditions = strongest(&conditions);
    let bound = sharpened(question, &wanted, &mut conditions)?;
    Some(Least { conditions, bound })
}

/// The conditions for keeping the requested percentage of each resource free. They are sufficient
/// as well as necessary, so the percentage needs no other check.
fn share_left(question: &Question<'_>, tasks: &[&Task]) -> Vec<Condition> {
    let percent = question.headroom.percent;
    if percent == 0 {
        return Vec::new();
    }
    let need = total(tasks.iter().map(|task| Amounts::of_shape(&task.shape)));
    let (capacity, free) = sums(question.snapshot);
    let capacity = capacity.amounts;
    let free = free.amounts;
    let condition = |dimension: Dimension| {
        let each = |kind: &MachineType| Amounts::of_capacity(&kind.capacity)[dimension];
        let each = question.types.iter().map(each);
        Condition {
            each: each.map(|amount| (100 - percent) * amount).collect(),
            least: 100 * (need[dimension] - free[dimension]) + percent * capacity[dimension],
            because: Because::Headroom(dimension),
        }
    };
    Dimension::ALL.into_iter().map(condition).collect()
}
