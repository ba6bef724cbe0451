//! Runs seeds, and reduces each outcome to what a user asks about.

use crate::change::Change;
use crate::scenario;
use crate::twin::Twin;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tepui_node::cli::Failure;
use tepui_sim::explain;
use tepui_sim::observe::Gauge;
use tepui_sim::run::{Outcome, Plan, Verdict};
use tepui_sim::time::SimTime;

/// The exit code if the simulation itself failed.
pub const BROKEN: u8 = 6;

/// Placed instances take random ports, and one may take the fixed port of another. The run is then
/// made again with other random numbers: the seed plus a multiple of the step.
const DRAWS_MAX: u64 = 20;
const DRAW_STEP: u64 = 1_000_000;

/// How many instances of one app served in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Serving {
    /// How many ran before the change, should run after it, and must always serve.
    pub before: u32,
    pub wanted: u32,
    pub floor: u32,
    pub least: u32,
    pub at_end: u32,
    /// For how long fewer than `floor` served.
    pub short_for: Duration,
}

/// How a run went wrong.
#[derive(Clone, Debug)]
pub enum Wrong {
    /// Too few instances of this app served.
    TooFew(String),
    /// It was not done in time. The text says what was missing.
    NotDone(String),
    /// Its deployment missed its deadline. The text says how it ended, and why.
    Failed(String),
    /// The simulator found an error in itself or in the core, or could not build the cluster.
    Broken(String),
}

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Played {
    pub seed: u64,
    /// The seed that the simulator received.
    pub draw: u64,
    pub wrong: Option<Wrong>,
    /// Why the deployment failed, if it has undone itself.
    pub returned: Option<String>,
    /// From the beginning of the change until it was done, or the run ended.
    pub took: Duration,
    /// From the same beginning until a number of serving instances last changed.
    pub last_change: Duration,
    pub events: u64,
    pub apps: BTreeMap<String, Serving>,
}

/// Runs changes on one cluster.
pub struct Player<'a> {
    pub twin: &'a Twin,
    pub threads: usize,
    pub interrupted: &'a AtomicBool,
}

impl Player<'_> {
    /// The plan of a seed and a draw. `file` is the name of its scenario.
    pub fn plan(&self, change: &Change, seeds: [u64; 2], file: &str) -> Result<Plan, Failure> {
        let text = scenario::text(self.twin, change, seeds[0], seeds[1]);
        let scenario = tepui_sim::scenario::parse(file, &text);
        let schedulers = tepui_definitions::schedulers();
        let plan = scenario.and_then(|scenario| Plan::new(file, scenario, &schedulers));
        plan.map_err(|bad| Failure::usage(bad.to_string()))
    }

    pub fn one(&self, change: &Change, seed: u64) -> Result<Played, Failure> {
        let mut draw = seed;
        loop {
            let outcome = explain::outcome(&self.plan(change, [seed, draw], "the change")?, draw);
            let mut judged = outcome.judged.iter();
            let is_placed = !judged.any(|one| one.expectation == "placed" && !one.held);
            draw += DRAW_STEP;
            if is_placed || draw > DRAWS_MAX * DRAW_STEP || self.is_interrupted() {
                return Ok(self.judge(change, seed, &outcome));
            }
        }
    }

    /// The results by seed. After Ctrl-C, the last ones are missing.
    pub fn many(
        &self,
        change: &Change,
        seeds: &RangeInclusive<u64>,
    ) -> Result<Vec<Played>, Failure> {
        let next = AtomicU64::new(*seeds.start());
        let work = || {
            let seeds = std::iter::from_fn(|| {
                let seed = (!self.is_interrupted()).then(|| next.fetch_add(1, Ordering::Relaxed));
                seed.filter(|seed| seeds.contains(seed))
            });
            seeds
                .map(|seed| self.one(change, seed))
                .collect::<Result<Vec<_>, _>>()
        };
        let parts: Result<Vec<_>, _> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.threads).map(|_| scope.spawn(work)).collect();
            let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
            joined
                .map(|part| part.expect("a run catches its panics"))
                .collect()
        });
        let mut all = parts?.concat();
        all.sort_by_key(|played| played.seed);
        Ok(all)
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    fn judge(&self, change: &Change, seed: u64, outcome: &Outcome) -> Played {
        let placed = outcome
            .gauges
            .get("placed")
            .and_then(|gauge| gauge.points.last());
        let begin = placed.map_or(SimTime::ZERO, |(at, _)| *at) + change.times(seed)[0];
        let end = SimTime::ZERO + Duration::from_secs_f64(outcome.simulated_s);
        let mut apps = BTreeMap::new();
        for (name, gauge) in &outcome.gauges {
            if let Some(id) = name.strip_prefix("serving ") {
                let counts = Serving {
                    before: self.twin.running(id),
                    wanted: change.wanted(id, self.twin),
                    floor: change.floor(id, self.twin),
                    ..Serving::default()
                };
                apps.insert(id.to_owned(), measured(counts, gauge, [begin, end]));
            }
        }
        let changes = outcome
            .gauges
            .values()
            .filter_map(|gauge| gauge.points.last());
        let last_change = changes.map(|(at, _)| *at).max().unwrap_or(begin);
        let open = outcome.gauges.get("deployments");
        let open = open.and_then(|gauge| gauge.points.last());
        let is_done = open.is_some_and(|(_, count)| *count == 0)
            && apps.values().all(|one| one.at_end >= one.wanted);
        // That the rivals still wait is not the fault of the change.
        let is_excused =
            |wrong: &Wrong| change.has_rivals && is_done && matches!(wrong, Wrong::NotDone(_));
        let mut judged = outcome.judged.iter();
        let returned =
            judged.find_map(|one| one.found.strip_prefix("returned after ")?.split_once(". "));
        Played {
            seed,
            returned: returned.map(|(_, why)| why.to_owned()),
            draw: outcome.seed,
            last_change: last_change.since(begin.min(last_change)),
            wrong: wrong(outcome, &apps).filter(|wrong| !is_excused(wrong)),
            took: end.since(begin.min(end)).saturating_sub(change.aftermath()),
            events: outcome.events,
            apps,
        }
    }
}

fn measured(mut serving: Serving, gauge: &Gauge, [begin, end]: [SimTime; 2]) -> Serving {
    let count = |(_, count): (SimTime, u64)| count as u32;
    serving.least = gauge
        .lowest_since(begin)
        .map_or(0, count)
        .min(serving.before);
    serving.at_end = gauge.points.last().copied().map_or(0, count);
    let ends = gauge.points.iter().skip(1).map(|(at, _)| *at).chain([end]);
    for (point, until) in gauge.points.iter().zip(ends) {
        if count(*point) < serving.floor && until > begin {
            serving.short_for += until.since(point.0.max(begin));
        }
    }
    serving
}

/// The verdict is the simulator's, so that `tepui sim run` agrees with it.
fn wrong(outcome: &Outcome, apps: &BTreeMap<String, Serving>) -> Option<Wrong> {
    let broken = |start: &str| {
        let mut all = outcome.judged.iter();
        all.find(|one| !one.held && one.expectation.starts_with(start))
    };
    let first = outcome.violations.first();
    let found = first.map_or("", |one| &one.found);
    // Users do not see the names of the simulated schedulers anywhere else.
    let found = found
        .trim_start_matches("services: ")
        .trim_start_matches("cron: ")
        .to_owned();
    let short = apps
        .iter()
        .filter(|(id, _)| broken(&format!("serving: {id} ")).is_some());
    let short = short.min_by_key(|(_, serving)| serving.least);
    let mut steps = ["deploy ", "scale "].into_iter().filter_map(broken);
    let failed = steps.find_map(|step| {
        let (how, why) = step.found.split_once(". ")?;
        match how.split_once(" after ")?.0 {
            "failed" => Some(format!("fails. {why}")),
            "returned" => Some(format!("fails, and undoes itself. {why}")),
            _ => None,
        }
    });
    let is_sound = matches!(outcome.verdict, Verdict::Liveness | Verdict::Expectation);
    if let Some(text) = failed.filter(|_| is_sound && broken("placed").is_none()) {
        return Some(Wrong::Failed(text));
    }
    Some(match (outcome.verdict, broken("placed"), short) {
        (Verdict::Passed, ..) => return None,
        (_, Some(placed), _) => Wrong::Broken(placed.found.clone()),
        (Verdict::Liveness, ..) if broken("eventually").is_some() => Wrong::NotDone(found),
        (Verdict::Liveness | Verdict::Expectation, _, Some((id, _))) => Wrong::TooFew(id.clone()),
        (Verdict::Liveness, ..) => Wrong::NotDone(found),
        _ => Wrong::Broken(format!(
            "{}: {found}",
            first.map_or("", |one| &one.invariant)
        )),
    })
}
