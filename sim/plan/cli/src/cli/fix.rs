//! Suggests fixes when a cluster does not survive a change.

use super::outputs::{Outputs, quoted};
use super::source::{Filling, Source};
use super::steps;
use crate::report::Step;
use std::collections::BTreeSet;
use tepui_core::allocator::AgentOrder;
use tepui_core::words::counted;
use tepui_plan::PlanError;
use tepui_plan::cluster::Workload;
use tepui_plan::input::{Given, Platform, Wanted};
use tepui_what_if::{Addition, Answer, BestCase, Changes, Remedy, Settings, Simulator};

/// The increases to try, in order, if the proposed machines are not enough. Each entry has two
/// percentages: the increase for the first kind of machine, and that for all other kinds. The first
/// entry with which the simulated cluster survives is used.
const MORE_PERCENT: [(usize, usize); 9] = [
    (0, 0),
    (20, 0),
    (50, 0),
    (20, 20),
    (50, 50),
    (100, 50),
    (100, 100),
    (200, 200),
    (300, 300),
];

/// At most this many more simulations are run to find out which of the added machines are not
/// needed.
const REMOVED_MAX: usize = 6;

/// One simulation run: the changes that were simulated, and the result for one seed.
pub(super) type Run<'a> = (&'a Changes, &'a Answer);

/// Whether the machines that the planner proposes to add are enough for the cluster to survive the
/// simulated changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Enough {
    /// With the added machines, the cluster survives in all simulations.
    Survives,
    /// All tasks can be placed with the added machines, but the simulated master leaves some
    /// waiting.
    HasPlaces,
    No,
}

/// A suggested fix, and details about the waiting tasks.
pub(super) struct Fix {
    /// Machines to add.
    remedy: Remedy,
    enough: Enough,
    /// The tasks that the change adds, grouped by kind. Only set if the change loses no machines.
    grown: Vec<Wanted>,
    /// Whether all tasks can be placed, so that only the order of offers is the problem.
    is_order: bool,
    /// A value for `--agent-order` with which the cluster survives without any other change, if
    /// there is one.
    order: Option<AgentOrder>,
}

impl Fix {
    /// Finds machines to add, so that the cluster survives all of `runs`. `runs` must be sorted:
    /// the worst run first, and the runs that the cluster survived last.
    pub(super) fn find(
        simulator: &Simulator<'_>,
        given: &Given,
        runs: &[Run<'_>],
        best_cases: &[BestCase],
        settings: &Settings,
    ) -> Result<Fix, PlanError> {
        simulator
            .budget
            .tell("it does not survive; looking for what helps");
        let failed = &runs[..runs.partition_point(|(_, one)| !one.survives)];
        let best = |one: &Run<'_>| best_cases.iter().find(|best| best.lost == one.1.lost);
        let is_short = |one: &Run<'_>| best(one).is_none_or(|best| best.most > 0);
        let short: Vec<Run<'_>> = failed.iter().copied().filter(is_short).collect();
        let mut fix = Fix {
            remedy: Remedy::default(),
            enough: Enough::No,
            grown: Vec::new(),
            is_order: short.is_empty(),
            order: None,
        };
        if let Some((worst, _)) = short.first() {
            (fix.remedy, fix.enough) = buy(simulator, &short, failed, best, settings)?;
            if worst.lose.is_empty() {
                fix.grown = grown(simulator, worst, given)?;
            }
        } else if given.platform == Platform::Tepui {
            fix.order = other_order(simulator, runs, settings)?;
        }
        Ok(fix)
    }

    /// Returns one sentence for each group of tasks that could not run even if machines were added,
    /// with the reason.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        self.remedy.left_out.iter().map(|one| {
            let tasks = counted(&one.tasks, "task");
            let example = &one.example;
            let why = &one.why;
            format!("No new machine helps {tasks}, such as {example}: {why}.")
        })
    }

    /// Suggests commands: one that simulates the proposed machines, and one that finds the cheapest
    /// machines for the same tasks.
    pub(super) fn steps(&self, input: &Source, filling: &Filling, outputs: &Outputs) -> Vec<Step> {
        let mut steps = Vec::new();
        if let Some(order) = self.order {
            steps.push(Step::new(
                "The cluster survives if the master offers agents in another order",
                format!("{} --agent_order {order}", outputs.command),
            ));
        }
        if self.is_order {
            steps.push(Step::new(
                "Write to the file places.csv where each task fits",
                format!("{} --csv .", outputs.command),
            ));
        }
        if !self.remedy.add.is_empty() {
            let add = self.remedy.add.iter();
            let add = add.map(|one| format!(" --add {}", quoted(&one.to_string())));
            let what = match (self.enough, self.remedy.left_out.is_empty()) {
                (Enough::Survives, true) => {
                    "The cluster survives with these additional machines; others may be cheaper"
                }
                (Enough::HasPlaces, true) => {
                    "All tasks fit with these additional machines if they are placed well; others \
                     may be cheaper"
                }
                (Enough::No, _) => "See how far more machines help",
                _ => "These additional machines help all tasks that machines can help",
            };
            let command = format!("{}{}", outputs.command, add.collect::<String>());
            steps.push(Step::new(what, command));
        }
        if !self.grown.is_empty() {
            steps.push(Step::new(
                "Find the cheapest machines for these tasks, of those that you list in types.yaml",
                steps::buy(input, filling, &self.grown),
            ));
        }
        if steps.is_empty() {
            steps.push(Step::new(
                "See how many more tasks of each kind fit now, and what runs out",
                input.command("fit", Some(filling)),
            ));
        }
        steps
    }
}

/// Finds machines on which the tasks of all losses in `short` can be placed, and checks whether the
/// cluster then survives all runs in `failed`.
fn buy<'a>(
    simulator: &Simulator<'_>,
    short: &[Run<'_>],
    failed: &[Run<'_>],
    best: impl Fn(&Run<'_>) -> Option<&'a BestCase>,
    settings: &Settings,
) -> Result<(Remedy, Enough), PlanError> {
    let mut remedy = simulator.remedy(short[0].0, settings.policy, short[0].1.seed)?;
    let hopeless: usize = remedy.left_out.iter().map(|one| one.tasks).sum();
    let with = |one: &Run<'_>, add: &[Addition]| {
        let mut changes = one.0.clone();
        changes.add.extend_from_slice(add);
        changes
    };
    let survives = |one: &Run<'_>, add: &[Addition]| {
        let answer = simulator.what_if(&with(one, add), &settings.with_seed(one.1.seed))?;
        Ok(answer.refused.is_empty() && answer.more_waiting() <= hopeless)
    };
    let has_places = |one: &Run<'_>, add: &[Addition]| match best(one) {
        None => survives(one, add),
        Some(_) => simulator.has_places(&with(one, add), one.1.best().waits + hopeless),
    };
    // The best case of a loss does not depend on the seed, so each loss is considered only once.
    let mut seen = BTreeSet::new();
    let mut cases = short.to_vec();
    cases.retain(|one| best(one).is_none() || seen.insert(one.1.lost.clone()));
    let is_enough = enlarge(&mut remedy.add, |add| {
        all(simulator, &cases, |one| has_places(one, add))
    })?;
    let mut enough = Enough::No;
    if is_enough {
        // The proposed machines fit all tasks, but the simulated master may offer them in an
        // unfavourable order. Prepare a variant with one more machine, which is often enough in any
        // order.
        let mut more = remedy.add.clone();
        more[0].count += 1;
        let all_survive = |add: &[Addition]| all(simulator, failed, |one| survives(one, add));
        enough = Enough::Survives;
        if !all_survive(&remedy.add)? {
            match all_survive(&more)? {
                true => remedy.add = more,
                false => enough = Enough::HasPlaces,
            }
        }
    }
    Ok((remedy, enough))
}

/// Whether `is_it` returns true for each of `runs`. Returns false if the search's budget runs out
/// before all runs are checked.
fn all(
    simulator: &Simulator<'_>,
    runs: &[Run<'_>],
    is_it: impl Fn(&Run<'_>) -> Result<bool, PlanError>,
) -> Result<bool, PlanError> {
    for run in runs {
        if simulator.budget.has_ended() || !is_it(run)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Finds an agent order with which the cluster survives all simulations. Returns `None` if the
/// current order is not the default, because the user then chose it deliberately.
fn other_order(
    simulator: &Simulator<'_>,
    runs: &[Run<'_>],
    settings: &Settings,
) -> Result<Option<AgentOrder>, PlanError> {
    if settings.agent_order != AgentOrder::USUAL {
        return Ok(None);
    }
    for order in AgentOrder::all().filter(|order| *order != settings.agent_order) {
        let survives = |(changes, answer): &Run<'_>| {
            let settings = Settings {
                agent_order: order,
                ..settings.with_seed(answer.seed)
            };
            Ok(simulator.what_if(changes, &settings)?.survives)
        };
        if all(simulator, runs, survives)? {
            return Ok(Some(order));
        }
    }
    Ok(None)
}

/// Increases the machine counts in `add` until `survives` accepts them, and then removes machines
/// that turn out to be unnecessary. Returns whether it succeeded; on failure, `add` is unchanged.
fn enlarge(
    add: &mut Vec<Addition>,
    survives: impl Fn(&[Addition]) -> Result<bool, PlanError>,
) -> Result<bool, PlanError> {
    if add.is_empty() {
        return Ok(false);
    }
    let larger = |(first, others): (usize, usize)| {
        let all = add.iter().enumerate().map(|(number, one)| {
            let percent = if number == 0 { first } else { others };
            Addition {
                what: one.what.clone(),
                count: one.count + (one.count * percent).div_ceil(100),
            }
        });
        all.collect::<Vec<Addition>>()
    };
    let mut enough = None;
    for percent in MORE_PERCENT {
        let larger = larger(percent);
        if survives(&larger)? {
            enough = Some(larger);
            break;
        }
    }
    let Some(mut enough) = enough else {
        return Ok(false);
    };
    let mut tries = REMOVED_MAX;
    for number in 0..enough.len() {
        while tries > 0 && enough[number].count > add[number].count {
            tries -= 1;
            enough[number].count -= 1;
            if !survives(&enough)? {
                enough[number].count += 1;
                break;
            }
        }
    }
    *add = enough;
    Ok(true)
}

/// The tasks that the changes add, by kind. This includes tasks that fit on the existing machines,
/// because `plan grow` places tasks there too.
fn grown(
    simulator: &Simulator<'_>,
    changes: &Changes,
    given: &Given,
) -> Result<Vec<Wanted>, PlanError> {
    let names = Workload::new(Vec::new(), Vec::new(), given.snapshot.models.clone());
    let wanted = simulator
        .grown(changes)?
        .into_iter()
        .map(|(demand, count)| Wanted {
            shape: demand.shape,
            models: names.models_text(demand.shape.models),
            role: demand.role,
            application: demand.application,
            constraints: Vec::new(),
            count: Some(count),
        });
    Ok(wanted.collect())
}
