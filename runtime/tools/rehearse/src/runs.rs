//! Runs seeds, and summarises each outcome for the user.

use crate::change::Change;
use crate::cluster::Cluster;
use crate::scenario::Stage;
use crate::site::Site;
use crate::words;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tepui_apps::{FailedDeployment, PathId, Services};
use tepui_capacity::Preempted;
use tepui_process::cli::Failure;
use tepui_sim::explain;
use tepui_sim::observe::Gauge;
use tepui_sim::run::{Outcome, Plan, Verdict};
use tepui_sim::scenario::{Scenario, complete};
use tepui_sim::time::SimTime;
use tepui_sim::world::World;

/// The exit code if the simulation itself failed.
pub const BROKEN: u8 = 6;

/// How many instances of one app were ready during a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Serving {
    /// The number of instances that were ready before the change. `wanted` is how many should be
    /// ready after it, and `floor` is how many must be ready at all times.
    pub before: u32,
    pub wanted: u32,
    pub floor: u32,
    pub least: u32,
    pub at_end: u32,
    /// For how long fewer than `floor` instances were ready.
    pub short_for: Duration,
}

/// How a run went wrong.
#[derive(Clone, Debug)]
pub enum RunFailure {
    /// Too few instances of this app were ready.
    TooFew(String),
    /// The change did not finish in time. Contains a description of what had not happened yet.
    NotDone(String),
    /// The deployment missed its deadline. Contains how it ended, and why.
    Failed(String),
    /// The lost hosts have the quorum of masters, or the last load balancer. Contains sentences.
    Site(String),
    /// The change could not start. Contains the reason.
    Refused(String),
    /// The simulator found an error in itself or in the core, or could not build the cluster.
    Broken(String),
}

/// The result of one run.
#[derive(Clone, Debug, Default)]
pub struct RunResult {
    pub seed: u64,
    pub wrong: Option<RunFailure>,
    /// Why the deployment failed, if it was rolled back.
    pub returned: Option<String>,
    /// The time from the start of the change until it completed, or until the simulation stopped if
    /// it did not complete.
    pub took: Duration,
    /// The time from the start of the change until the number of ready instances last changed.
    pub last_change: Duration,
    pub events: u64,
    pub apps: BTreeMap<String, Serving>,
    /// The tasks of the snapshot that the master has stopped for other work.
    pub preempted: Vec<Preempted>,
}

/// Rehearses changes by running simulations of one cluster.
pub struct Runner<'a> {
    pub cluster: &'a Cluster,
    pub site: &'a Site,
    pub threads: usize,
    pub interrupted: &'a AtomicBool,
}

impl Runner<'_> {
    /// The scenario of the run with this seed.
    pub fn scenario(&self, change: &Change, seed: u64) -> Scenario {
        let cluster = self.cluster;
        let stage = Stage {
            cluster,
            change,
            seed,
        };
        stage.scenario()
    }

    /// Builds the simulation plan that rehearses `change` with `seed`. `file` is the name to give
    /// to the generated scenario.
    pub fn plan(&self, change: &Change, seed: u64, file: &str) -> Result<Plan, Failure> {
        let plan = complete(file, self.scenario(change, seed))
            .and_then(|scenario| Plan::new(file, scenario, &tepui_definitions::schedulers()));
        plan.map_err(|bad| Failure::usage(bad.to_string()))
    }

    pub fn one(&self, change: &Change, seed: u64) -> Result<RunResult, Failure> {
        Ok(self.run(change, seed, &self.plan(change, seed, "the change")?))
    }

    fn run(&self, change: &Change, seed: u64, plan: &Plan) -> RunResult {
        match explain::outcome_and_world(plan, seed) {
            Ok((outcome, world)) => self.judge(change, &outcome, &world),
            Err(panic) => RunResult {
                seed,
                wrong: Some(RunFailure::Broken(panic.message)),
                ..RunResult::default()
            },
        }
    }

    /// Runs these seeds, and returns their results in order. After Ctrl-C, the last results are
    /// missing.
    pub fn many(
        &self,
        change: &Change,
        seeds: &RangeInclusive<u64>,
    ) -> Result<Vec<RunResult>, Failure> {
        // All seeds share one scenario, unless the change has a time span or loses hosts: each seed
        // then chooses its own random times or hosts.
        let is_drawn = !change.losses.is_empty() || !change.span.is_zero();
        let shared = OnceLock::new();
        let play = |seed: u64| {
            if is_drawn {
                return self.one(change, seed);
            }
            match shared.get_or_init(|| self.plan(change, seed, "the change")) {
                Ok(plan) => Ok(self.run(change, seed, plan)),
                Err(failure) => Err(Failure::usage(failure.message.clone())),
            }
        };
        let next = AtomicU64::new(*seeds.start());
        let work = || {
            let seeds = std::iter::from_fn(|| {
                let seed = (!self.is_interrupted()).then(|| next.fetch_add(1, Ordering::Relaxed));
                seed.filter(|seed| seeds.contains(seed))
            });
            seeds.map(play).collect::<Result<Vec<_>, _>>()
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

    fn judge(&self, change: &Change, outcome: &Outcome, world: &World) -> RunResult {
        let cluster = self.cluster;
        let seed = outcome.seed;
        let ready = outcome
            .gauges
            .get("placed")
            .and_then(|gauge| gauge.points.last());
        let begin = ready.map_or(SimTime::ZERO, |(at, _)| *at) + change.times(seed)[0];
        let end = SimTime::ZERO + Duration::from_secs_f64(outcome.simulated_s);
        let mut apps = BTreeMap::new();
        let mut last_change = begin;
        for (name, gauge) in &outcome.gauges {
            let id = name.strip_prefix("serving ");
            if let Some(id) = id.filter(|id| change.concerns(id, cluster, seed)) {
                let counts = Serving {
                    before: cluster.serving(id),
                    wanted: change.wanted(id, cluster),
                    floor: change.floor(id, cluster),
                    ..Serving::default()
                };
                apps.insert(id.to_owned(), measured(counts, gauge, [begin, end]));
                last_change = last_change.max(gauge.points.last().map_or(begin, |(at, _)| *at));
            }
        }
        let failed_deployment = self.failed_deployment(change, world);
        let is_undone = |one: &&FailedDeployment| one.outcome != tepui_apps::Outcome::Failed;
        let returned = failed_deployment
            .as_ref()
            .filter(is_undone)
            .filter(|_| change.programs.are_broken());
        let failure = failed_deployment
            .as_ref()
            .filter(|_| returned.is_none())
            .map(|one| match is_undone(&one) {
                true => format!("fails, and is rolled back. {}", one.why),
                false => format!("fails. {}", one.why),
            });
        let mut wrong = wrong(outcome, world, failure, &apps);
        // If an app is known to fail in the real cluster, report that as the reason. The
        // scheduler's own reason would quote the exit status of the simulated program, which would
        // mislead the user.
        if let Some(RunFailure::NotDone(why)) = &mut wrong {
            for (id, Serving { at_end, wanted, .. }) in &apps {
                if at_end < wanted
                    && let Some(defect) = words::defect(&cluster.defects, id)
                {
                    *why = format!("{id}: {at_end} of {wanted} instances are ready. {defect}");
                }
            }
        }
        if !matches!(wrong, Some(RunFailure::Broken(_))) {
            wrong = (self.site.failure(change, seed).map(RunFailure::Site)).or(wrong);
        }
        RunResult {
            seed,
            returned: returned.map(|one| one.why.clone()),
            last_change: last_change.since(begin),
            wrong,
            took: end.since(begin.min(end)).saturating_sub(change.aftermath()),
            events: outcome.events,
            preempted: crate::preemption::stopped(cluster, world),
            apps,
        }
    }

    /// The failure of the change's deployment. A failure without a rollback takes precedence over
    /// one that was rolled back.
    fn failed_deployment(&self, change: &Change, world: &World) -> Option<FailedDeployment> {
        use tepui_apps::Outcome::{Failed, Reverted};
        let mut leaders = world.groups.iter().filter_map(|group| group.leader(world));
        let services: &Services = leaders.find_map(|(_, one)| one.any_logic()?.downcast_ref())?;
        let before = self
            .cluster
            .services
            .as_ref()?
            .group(&PathId::root())?
            .version;
        let ids = change.orders.after.values().map(|app| &app.id);
        let failed_deployments = ids.filter_map(|id| services.app(id)?.failed_deployment);
        let failures = failed_deployments
            .filter(|one| one.version > before && matches!(one.outcome, Failed | Reverted(_)));
        let worst = failures.max_by_key(|one| one.outcome == Failed)?;
        Some(FailedDeployment::clone(&worst))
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

/// Describes how a run's scenario failed, or returns `None` if it passed. `tepui sim run` gives the
/// same verdict.
fn wrong(
    outcome: &Outcome,
    world: &World,
    failure: Option<String>,
    apps: &BTreeMap<String, Serving>,
) -> Option<RunFailure> {
    let first = outcome.violations.first();
    let found = first.map_or(String::new(), |one| one.found.clone());
    let broken = || {
        let invariant = first.map_or("", |one| &one.invariant);
        RunFailure::Broken(format!("{invariant}: {found}"))
    };
    match outcome.verdict {
        Verdict::Passed => return None,
        Verdict::Liveness | Verdict::Expectation => {}
        _ => return Some(broken()),
    }
    if let Some(text) = failure {
        return Some(RunFailure::Failed(text));
    }
    if let Some(awaited) = world.awaited_by_users().next()
        && outcome.verdict == Verdict::Liveness
    {
        return Some(RunFailure::NotDone(awaited));
    }
    let short = apps.iter().filter(|(_, one)| one.least < one.floor);
    Some(match short.min_by_key(|(_, one)| one.least) {
        Some((id, _)) => RunFailure::TooFew(id.clone()),
        None => RunFailure::NotDone(found),
    })
}
