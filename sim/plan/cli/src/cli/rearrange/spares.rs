//! `--survive`: finds the most machines that can be switched off while the others still survive the
//! loss of any one host, or rack.
//!
//! The search starts from a plan that drains as many machines as possible. As long as the check of
//! `what-if --lose-any` fails, it keeps machines on as spares for the waiting tasks. If no drained
//! machine suits these tasks, for example because all machines with GPUs stay on, it drains again,
//! and moves nothing onto some machines that currently have capacity for them.

use crate::cli::what_if::{futures, simulate, with_unsure};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::Measure;
use tepui_plan::PlanError;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Constraint, Daemons, Demand, Snapshot, Task, is_host, per_host, roles};
use tepui_plan::compact::drain::{Drained, drain_within};
use tepui_plan::compact::moves::{Move, Terms, carry_out};
use tepui_plan::compact::usual_steps;
use tepui_plan::input::Platform;
use tepui_what_if::{Answer, AnyLoss, Changes, Loss, Losses, Settings, Simulator, values};

/// The maximum number of rounds for one plan. Each round checks the plan, and keeps spare machines
/// on for one loss that the plan fails.
const ROUNDS_MAX: usize = 200;

/// The maximum number of attempts to plan which machines to drain. Each retry keeps twice as much
/// capacity free.
const ATTEMPTS_MAX: u32 = 8;

/// Limits the work of checking whether spares are still needed. This is the maximum for the number
/// of spares multiplied by the number of machines.
const RELEASES_MAX: usize = 20_000;

pub(super) struct Search<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) pending: &'a [Task],
    pub(super) terms: &'a Terms,
    pub(super) measure: &'a Measure,
    pub(super) platform: Platform,
    /// What is lost: `host`, or the name of an attribute such as `rack`.
    pub(super) field: &'a str,
    pub(super) settings: Settings,
    /// Used only to show progress, because a budget must not affect the verdict.
    pub(super) budget: &'a Budget,
}

/// A drain plan after which the cluster survives all checked losses.
pub(super) struct Plan {
    pub(super) off: BTreeSet<usize>,
    pub(super) moves: Vec<Move>,
    /// The losses that were checked; `None` if there is no task to lose.
    pub(super) losses: Option<Losses>,
}

enum Checked {
    Survives(Option<Losses>),
    Fails(Failure),
}

/// A simulated loss of machines that the cluster does not survive, and the tasks that then have no
/// place.
#[derive(Default)]
struct Failure {
    lose: Vec<Loss>,
    waiting: Vec<Task>,
}

impl Search<'_> {
    /// Returns the best plan that survives any one loss, or `None` if not even the current cluster
    /// survives. The search starts from `tightest`, the plan that drains the most machines without
    /// regard to losses.
    pub(super) fn best(&self, tightest: &Drained) -> Result<Option<Plan>, PlanError> {
        values(&self.snapshot.machines, self.field)?;
        let snapshot = with_stated_daemons(self.snapshot);
        let mut best = self.repaired(&snapshot, tightest.clone(), self.terms.clone())?;
        let saving = |plan: &Option<Plan>| plan.as_ref().map(|plan| plan.off.len());
        if !is_host(self.field) {
            let terms = self.balanced(tightest);
            let balanced = self.repaired(&snapshot, self.drain(&terms), terms)?;
            if saving(&balanced) > saving(&best) {
                best = balanced;
            }
        }
        // Moves can make things worse, so fall back to draining only idle machines, and then to
        // draining none.
        let mut idle = drained_machines(tightest);
        idle.retain(|machine| tightest.machines[*machine].tasks == 0);
        for off in [idle, BTreeSet::new()] {
            if Some(off.len()) > saving(&best) {
                let unmoved = self.with_spares(&snapshot, off, Vec::new())?.ok();
                if saving(&unmoved) > saving(&best) {
                    best = unmoved;
                }
            }
        }
        Ok(best)
    }

    /// Turns `drained`, a plan that was computed under `terms`, into a plan that survives any one
    /// loss and still switches machines off. Returns `None` if no such plan was found.
    fn repaired(
        &self,
        snapshot: &Snapshot,
        mut drained: Drained,
        mut terms: Terms,
    ) -> Result<Option<Plan>, PlanError> {
        for attempt in 0..ATTEMPTS_MAX {
            let off = drained_machines(&drained);
            let mut failure = match self.with_spares(snapshot, off, drained.moves)? {
                Ok(plan) if plan.off.is_empty() => break,
                Ok(plan) => return Ok(Some(plan)),
                Err(failure) => failure,
            };
            // Keep capacity free for a multiple of the waiting tasks, doubling with each attempt:
            // other losses need capacity too, and the machine with the free capacity may itself be
            // lost.
            let wanted = failure.waiting.len() << (attempt + 1);
            failure.waiting = Vec::from_iter(failure.waiting.iter().cycle().take(wanted).cloned());
            let open = (0..terms.open.len()).filter(|machine| terms.open[*machine]);
            let left_alone = self.spares_for(snapshot, &open.collect(), &failure)?;
            if left_alone.is_empty() {
                break;
            }
            for machine in left_alone {
                terms.exempt[machine] = true;
                terms.open[machine] = false;
            }
            drained = self.drain(&terms);
        }
        Ok(None)
    }

    fn drain(&self, terms: &Terms) -> Drained {
        self.budget.tell("draining again, with capacity for losses");
        let by = (self.measure, self.settings.policy, self.settings.seed);
        let budget = Budget::of(usual_steps(self.snapshot));
        drain_within(self.snapshot, terms, by, &budget)
    }

    /// Returns terms that keep as many machines on as `tightest` does, but spread them evenly over
    /// the racks. That needs fewer spares, because the spares must take over the tasks of the
    /// largest rack.
    fn balanced(&self, tightest: &Drained) -> Terms {
        let machines = &self.snapshot.machines;
        let mut order = Vec::from_iter(0..machines.len());
        order.retain(|machine| !machines[*machine].closed);
        order.sort_by_key(|machine| {
            let one = &tightest.machines[*machine];
            (!one.held, one.together, Reverse(one.cost))
        });
        let mut seen: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let mut turns = Vec::new();
        for machine in order {
            let turn = seen.entry(machines[machine].value(self.field)).or_default();
            *turn += 1;
            turns.push((!tightest.machines[machine].held, *turn, machine));
        }
        turns.sort_unstable();
        let mut terms = self.terms.clone();
        for (.., machine) in turns.iter().take(machines.len() - tightest.freed.machines) {
            // Exempt the machine from being switched off. Unlike a machine that the user exempts,
            // it still accepts tasks.
            terms.exempt[*machine] = true;
        }
        terms
    }

    /// Keeps machines from `off` switched on as spares, until the cluster survives any one loss.
    /// The inner `Err` is a loss that no spare makes survivable.
    fn with_spares(
        &self,
        snapshot: &Snapshot,
        mut off: BTreeSet<usize>,
        moves: Vec<Move>,
    ) -> Result<Result<Plan, Failure>, PlanError> {
        let moved = carry_out(snapshot, &moves).expect("the moves were tried in this order");
        let mut spares = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let failure = match self.check(&moved, &off)? {
                Checked::Fails(failure) => failure,
                Checked::Survives(losses) => {
                    let mut plan = Plan { off, moves, losses };
                    self.release(&moved, &mut plan, &spares)?;
                    self.drop_needless_moves(snapshot, &mut plan, &spares)?;
                    return Ok(Ok(plan));
                }
            };
            let more = self.spares_for(&moved, &off, &failure)?;
            if more.is_empty() {
                return Ok(Err(failure));
            }
            off.retain(|machine| !more.contains(machine));
            spares.extend(more);
        }
        Ok(Err(Failure::default()))
    }

    /// Switches spares off again if spares that were added later have made them unnecessary.
    fn release(
        &self,
        moved: &Snapshot,
        plan: &mut Plan,
        spares: &[usize],
    ) -> Result<(), PlanError> {
        // If losses are only sampled, each check takes the maximum time, so skip this step.
        if plan.losses.as_ref().is_some_and(Losses::is_sample) {
            return Ok(());
        }
        for spare in spares.iter().take(RELEASES_MAX / moved.machines.len()) {
            let mut off = plan.off.clone();
            off.insert(*spare);
            if let Checked::Survives(losses) = self.check(moved, &off)?
                && !losses.as_ref().is_some_and(Losses::is_sample)
            {
                plan.off = off;
                plan.losses = losses;
            }
        }
        Ok(())
    }

    /// Drops the moves that empty the spares, since spares stay on anyway, provided that the
    /// cluster still survives without these moves.
    fn drop_needless_moves(
        &self,
        snapshot: &Snapshot,
        plan: &mut Plan,
        spares: &[usize],
    ) -> Result<(), PlanError> {
        let spares = BTreeSet::from_iter(spares.iter().filter(|one| !plan.off.contains(one)));
        let mut moves = plan.moves.clone();
        moves.retain(|step| !spares.contains(&snapshot.running[step.task].machine));
        if moves.len() < plan.moves.len()
            && let Ok(moved) = carry_out(snapshot, &moves)
            && let Checked::Survives(losses) = self.check(&moved, &plan.off)?
            && !losses.as_ref().is_some_and(Losses::is_sample)
        {
            plan.moves = moves;
            plan.losses = losses;
        }
        Ok(())
    }

    /// Runs the check of `what-if --lose-any` on the machines that stay on.
    fn check(&self, moved: &Snapshot, off: &BTreeSet<usize>) -> Result<Checked, PlanError> {
        let progress = format!("checking the losses with {} machines off", off.len());
        self.budget.tell(progress);
        let left = without(moved, off);
        if left.running.is_empty() {
            return Ok(Checked::Survives(None));
        }
        if values(&left.machines, self.field).is_err() {
            // None of the remaining machines has the attribute, so there are no losses to check.
            // Count this as a failure after which all tasks wait.
            return Ok(Checked::Fails(Failure {
                lose: Vec::new(),
                waiting: left.tasks().cloned().collect(),
            }));
        }
        // An exhausted budget makes the check stop at the first loss that fails, which is all that
        // is needed here.
        let budget = Budget::of(0);
        let simulator = Simulator::new((&left, self.pending), self.platform, &budget)?;
        let any = AnyLoss {
            field: self.field.to_owned(),
            times: 1,
            draws: None,
            seeds: self.settings.seed..=self.settings.seed,
        };
        let losses = simulator.losses(&any, &Changes::default(), &self.settings)?;
        let sure = futures(&Changes::default(), &losses);
        let worse = with_unsure(&left, &sure, Some(self.field)).futures;
        for futures in [sure, worse] {
            let (changes, answers) = simulate(&simulator, &futures, None, &self.settings)?;
            if let Some(failed) = answers.iter().position(|answer| !answer.survives) {
                let lost = changes[failed].lost(&left.machines)?;
                let waiting = self.waiting(&left, &lost, &answers[failed]);
                return Ok(Checked::Fails(Failure {
                    lose: changes[failed].lose.clone(),
                    waiting,
                }));
            }
        }
        Ok(Checked::Survives(Some(losses)))
    }

    /// Returns representatives of the tasks that wait after a loss. `answer` only says how many
    /// tasks of each application wait, so this picks that many of the application's largest lost
    /// tasks.
    fn waiting(&self, left: &Snapshot, lost: &[usize], answer: &Answer) -> Vec<Task> {
        let states = answer.best().applications.iter();
        let mut more = BTreeMap::new();
        for (before, after) in states.zip(&answer.after().applications) {
            let key = (after.role.as_str(), after.application.as_str());
            more.insert(key, after.waits.saturating_sub(before.waits));
        }
        let running = left.running.iter();
        let hit = running.filter(|one| lost.binary_search(&one.machine).is_ok());
        let mut tasks = Vec::from_iter(hit.map(|one| &one.task));
        tasks.sort_by_key(|task| {
            let shape = &task.shape;
            Reverse((shape.gpu_milli_total(), shape.cpu_milli, shape.memory_mib))
        });
        let mut waiting = Vec::new();
        for task in tasks.into_iter().chain(self.pending) {
            let key = (roles::named(&task.role), &*task.application);
            if let Some(more @ 1..) = more.get_mut(&key) {
                *more -= 1;
                waiting.push(task.clone());
            }
        }
        waiting
    }

    /// The machines in `off` that are not part of the loss and have capacity for the waiting tasks.
    fn spares_for(
        &self,
        moved: &Snapshot,
        off: &BTreeSet<usize>,
        failure: &Failure,
    ) -> Result<Vec<usize>, PlanError> {
        let changes = Changes {
            lose: failure.lose.clone(),
            ..Changes::default()
        };
        let lost = BTreeSet::from_iter(changes.lost(&moved.machines)?);
        let mut free = moved.free();
        let mut rules = moved.rules();
        for running in moved
            .running
            .iter()
            .filter(|one| lost.contains(&one.machine))
        {
            rules.remove(running.machine, &rules.tenant(&Demand::of(&running.task)));
        }
        let rack = |machine: usize| moved.machines[machine].value(self.field);
        let mut kept: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        for machine in (0..moved.machines.len()).filter(|one| !off.contains(one)) {
            *kept.entry(rack(machine)).or_default() += 1;
        }
        let mut candidates = Vec::from_iter(off.difference(&lost).copied());
        let mut spares = Vec::new();
        for task in &failure.waiting {
            let tenant = rules.tenant(&Demand::of(task));
            let constraints = moved.constraints_of(&task.application);
            let suits = |machine: &usize| {
                let admits = |one: &Constraint| one.admits(&moved.machines[*machine]);
                rules.has_free(*machine, &free[*machine], &tenant) && constraints.iter().all(admits)
            };
            // Prefer large spares in small racks, because they help after the most losses. A
            // machine that a constraint currently forbids is ranked last, but not excluded: the
            // constraint may allow it once other instances have started.
            let rank = |machine: &usize| {
                let room = &free[*machine];
                let size = Reverse((room.cpu_milli, room.memory_mib));
                let in_rack = kept.get(&rack(*machine)).copied().unwrap_or(0);
                (
                    rules.waits(*machine, &tenant),
                    in_rack,
                    size,
                    room.gpu_milli,
                )
            };
            let mut chosen = spares.iter().copied();
            let machine = match chosen.find(|one| rules.allows(*one, &free[*one], &tenant)) {
                Some(spare) => spare,
                None => {
                    let suitable = candidates.iter().copied().filter(suits);
                    let Some(spare) = suitable.min_by_key(rank) else {
                        continue;
                    };
                    candidates.retain(|other| *other != spare);
                    *kept.entry(rack(spare)).or_default() += 1;
                    spares.push(spare);
                    spare
                }
            };
            let devices = free[machine].usual_devices(&task.shape);
            free[machine].take(&task.shape, devices);
            rules.add(machine, &tenant);
        }
        Ok(spares)
    }
}

fn drained_machines(drained: &Drained) -> BTreeSet<usize> {
    let all = 0..drained.machines.len();
    all.filter(|machine| drained.machines[*machine].together)
        .collect()
}

/// Returns the cluster with constraints that explicitly mark which applications are per-host
/// daemons. Without them, an application that ends up on every remaining machine would be mistaken
/// for a daemon, and would get no spare capacity.
fn with_stated_daemons(snapshot: &Snapshot) -> Snapshot {
    let daemons = Daemons::of(snapshot, &[]);
    let mut stated = snapshot.clone();
    for (application, constraints) in &mut stated.constraints {
        for constraint in constraints {
            if per_host(constraint, &snapshot.machines) != Some(1) {
                continue;
            }
            *constraint = if daemons.contains(application) {
                Constraint::daemon()
            } else {
                Constraint::replicas()
            };
        }
    }
    stated
}

/// The cluster without these machines, and without the daemons on them.
fn without(snapshot: &Snapshot, off: &BTreeSet<usize>) -> Snapshot {
    let on = (0..snapshot.machines.len()).filter(|machine| !off.contains(machine));
    let places: BTreeMap<usize, usize> = on.zip(0..).collect();
    let mut left = snapshot.clone();
    left.machines = Vec::from_iter(places.keys().map(|one| snapshot.machines[*one].clone()));
    left.running
        .retain(|running| !off.contains(&running.machine));
    for running in &mut left.running {
        running.machine = places[&running.machine];
    }
    left
}
