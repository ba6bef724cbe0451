//! Schedules the runs of a rehearsal: a few for a preliminary answer, then the rest. If any run
//! failed, it then tries a smaller version of the change.
//!
//! Seeds run in batches of fixed sizes, so that the answer does not depend on the number of cores.

use crate::change::Change;
use crate::remedies::SEEDS_MAX;
use crate::runs::{RunFailure, RunResult, Runner};
use crate::{rivals, site, uncertainties, words};
use std::cmp::Reverse;
use std::time::{Duration, Instant};
use tepui_capacity::Preempted;
use tepui_process::cli::Failure;

/// Receives lines of output.
pub type Say<'a> = &'a mut dyn FnMut(&str);

/// The number of runs before the preliminary answer. Large clusters use half as many.
const FIRST: u64 = 4;
const AGENTS_LARGE: usize = 200;

/// The number of runs in one batch. After each batch, the rehearsal decides whether to continue.
const BATCH: u64 = 32;

/// The interval between progress lines if the output is not a terminal. A terminal shows a progress
/// bar instead.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// At most this many consequences of a loss are listed. `tepui risks` has all.
const FINDINGS_MAX: usize = 10;

/// The results of rehearsing a change.
pub struct Rehearsal {
    /// The smallest part of the rehearsed change that still fails. If no failing part was found,
    /// this is the whole change.
    pub change: Change,
    /// The runs of `change`; at least one.
    runs: Vec<RunResult>,
    /// The number of runs on which the answer is based. The next field, `wrong`, is how many of
    /// them went wrong.
    pub count: usize,
    pub wrong: usize,
    /// Additional remarks that are shown after the rehearsal's answer.
    pub notes: Vec<String>,
    /// Why the verdict cannot be "Fits", even if all runs pass.
    pub uncertainties: Vec<String>,
    /// Set if the failed runs prove nothing, because the change may get capacity that they lack.
    pub unsimulated_capacity: Option<String>,
    /// A sentence about the apps that the change removes.
    removal: Option<String>,
}

impl Rehearsal {
    /// Runs the rehearsal. `None` if Ctrl-C was pressed before the first run.
    pub fn play(
        runner: &Runner<'_>,
        mut change: Change,
        runs: u64,
        say: Say<'_>,
    ) -> Result<Option<Rehearsal>, Failure> {
        if let Some(why) = uncertainties::obstacle(runner.cluster, &change) {
            let refused = RunResult {
                seed: 1,
                wrong: Some(RunFailure::Refused(why)),
                ..RunResult::default()
            };
            let mut all = Rehearsal::of(runner, change, vec![refused]);
            all.notes.clear();
            return Ok(Some(all));
        }
        let is_large = runner.cluster.machines.len() > AGENTS_LARGE;
        let first_runs = if is_large { FIRST / 2 } else { FIRST };
        let first = 1..=first_runs.min(runs);
        if let Some([alone, _]) = change.parts() {
            // Run the first part of the change alone to learn how long it takes, because the second
            // part must happen in the middle of it.
            let played = runner.many(&alone, &first)?;
            if played.iter().any(|run| run.wrong.is_some()) {
                let mut all = Rehearsal::of(runner, alone, played);
                all.notes.push(
                    "So the drain or loss of hosts in the middle of it was not tried.".into(),
                );
                return Ok(Some(all));
            }
            change.span = played.iter().map(|run| run.took).max().unwrap_or_default();
        }
        let played = runner.many(&change, &first)?;
        if played.is_empty() {
            return Ok(None);
        }
        let mut all = Rehearsal::of(runner, change, played);
        if all.should_continue(runs) {
            // Pass the requested number of runs, and not the number so far. Otherwise losses that
            // later runs will try would be reported as uncertainties.
            all.uncertainties = uncertainties::find(runner.cluster, &all.change, runs as usize);
            say(&format!("So far: {}", all.answer()));
        }
        if all.should_continue(runs) {
            all = all.with_more(runner, runs)?;
        }
        all.reduce(runner)?;
        all.add_consequences(runner);
        Ok(Some(all))
    }

    /// Adds what the runs themselves do not show.
    fn add_consequences(&mut self, runner: &Runner<'_>) {
        let (cluster, change) = (runner.cluster, &self.change);
        let findings = runner.site.impact(change, self.shown().seed).findings();
        let findings = findings.into_iter().filter(|one| !one.is_fatal());
        let mut notes = Vec::from_iter(findings.take(FINDINGS_MAX).map(|one| one.text));
        if !change.losses.is_empty() && cluster.export.topology.is_none() {
            let text = "The snapshot does not say where masters, load balancers and backups are, \
                        so their loss was not checked: save a new one.";
            notes.push(text.into());
        }
        notes.extend(site::failing_runs(cluster, change));
        if self.wrong == 0 {
            notes.extend(site::crowded_out_jobs(cluster, change));
            // In the runs, every program stops as quickly as --stops-after says.
            let slow = Preempted::outlasting(self.preempted(), change.orders.after.values());
            self.uncertainties.extend(slow.map(|why| why.to_string()));
        }
        self.notes.extend(notes);
    }

    fn of(runner: &Runner<'_>, change: Change, runs: Vec<RunResult>) -> Rehearsal {
        let wrong = runs.iter().filter(|run| run.wrong.is_some()).count();
        let notes = Vec::from_iter((wrong > 0).then(|| words::how_often(&change, &runs)));
        let lacks_capacity = |run: &RunResult| {
            matches!(
                run.wrong,
                Some(RunFailure::NotDone(_) | RunFailure::Failed(_))
            )
        };
        let mut failed = runs.iter().filter(|run| run.wrong.is_some());
        let is_stuck = wrong > 0 && failed.clone().all(lacks_capacity);
        let stuck = failed.next().filter(|_| is_stuck);
        Rehearsal {
            unsimulated_capacity: stuck.and_then(|run| {
                rivals::hidden_victims(runner.cluster, &change, run.seed)
                    .or_else(|| rivals::held_for_jobs(runner.cluster, &change, run.seed))
            }),
            count: runs.len(),
            uncertainties: uncertainties::find(runner.cluster, &change, runs.len()),
            removal: words::removal(runner.cluster, &change),
            change,
            runs,
            wrong,
            notes,
        }
    }

    /// Whether more runs are needed. Once a run has failed, further runs are useful only for losses
    /// that have not been tried yet.
    fn should_continue(&self, runs: u64) -> bool {
        (self.count as u64) < runs && (self.wrong == 0 || self.count < self.change.losses.len())
    }

    fn with_more(mut self, runner: &Runner<'_>, runs: u64) -> Result<Rehearsal, Failure> {
        let bar = tepui_render::progress::bar("rehearse", runs, "runs");
        let mut logged = Instant::now();
        while self.should_continue(runs) && !runner.is_interrupted() {
            let done = self.count as u64;
            bar.set_position(done);
            if bar.is_hidden() && logged.elapsed() >= PROGRESS_EVERY {
                eprintln!("{done} of {runs} runs, {} went wrong", self.wrong);
                logged = Instant::now();
            }
            let last = if self.wrong > 0 {
                runs.min(self.change.losses.len() as u64)
            } else {
                runs
            };
            let more = runner.many(&self.change, &(done + 1..=last.min(done + BATCH)))?;
            self.wrong += more.iter().filter(|run| run.wrong.is_some()).count();
            self.runs.extend(more);
            self.count = self.runs.len();
        }
        bar.finish_and_clear();
        Ok(Rehearsal::of(runner, self.change, self.runs))
    }

    /// Drops the first part of the change if the rest fails in the same way without it. Agents and
    /// apps are never dropped, because the run must still represent the user's cluster.
    fn reduce(&mut self, runner: &Runner<'_>) -> Result<(), Failure> {
        if self.wrong == 0 {
            return Ok(());
        }
        let Some([_, rest]) = self.change.parts() else {
            return Ok(());
        };
        let kind = |run: &RunResult| run.wrong.as_ref().map(std::mem::discriminant);
        let mut smaller = Vec::new();
        let mut is_harmless = false;
        for run in self.failed().into_iter().take(SEEDS_MAX) {
            let again = runner.one(&rest, run.seed)?;
            if kind(&again) != kind(run) {
                is_harmless = again.wrong.is_none();
                break;
            }
            smaller.push(again);
        }
        if !smaller.is_empty() {
            self.notes
                .push("The rest of the change is not needed for that.".into());
            (self.change, self.runs) = (rest, smaller);
        } else if is_harmless {
            let alone = words::what(&rest, self.shown().seed);
            self.notes.push(format!("On its own, {alone} goes well."));
        }
        Ok(())
    }

    /// The failed runs: the most serious kind of failure first, and within a kind the smallest run.
    pub fn failed(&self) -> Vec<&RunResult> {
        let mut all: Vec<&RunResult> = self.runs.iter().filter(|run| run.wrong.is_some()).collect();
        all.sort_by_key(|run| match run.wrong {
            Some(RunFailure::Broken(_)) => (0, run.events),
            Some(RunFailure::Site(_)) => (1, run.events),
            Some(RunFailure::NotDone(_) | RunFailure::Failed(_)) => (2, run.events),
            _ => (3, run.events),
        });
        all
    }

    /// The run to show to the user: the smallest failed run. If no run failed, it is the run in
    /// which an app had the lowest share of ready instances, and the longest one if several are
    /// equal.
    pub fn shown(&self) -> &RunResult {
        let share = |run| words::weakest(run).map(|(_, one, size)| words::share(one.least, size));
        let worst = self
            .runs
            .iter()
            .min_by_key(|run| (share(run).unwrap_or(u64::MAX), Reverse(run.took)));
        self.failed()
            .first()
            .copied()
            .or(worst)
            .expect("there is a run")
    }

    /// The median and the longest time until the change is done. `None` if a run went wrong.
    pub fn times(&self) -> Option<[Duration; 2]> {
        let mut times: Vec<Duration> = self.runs.iter().map(|run| run.took).collect();
        times.sort_unstable();
        (self.wrong == 0).then(|| [times[times.len() / 2], times[times.len() - 1]])
    }

    /// The preempted tasks of the failed run that is shown, or else of the run with the most.
    pub fn preempted(&self) -> &[Preempted] {
        let most = self.runs.iter().max_by_key(|run| run.preempted.len());
        match most {
            Some(run) if self.wrong == 0 => &run.preempted,
            _ => &self.shown().preempted,
        }
    }

    pub fn answer(&self) -> String {
        if let Some(why) = &self.unsimulated_capacity {
            return format!("Cannot tell. {why}");
        }
        let run = self.shown();
        let preempted = self.preempted();
        let tasks = (!preempted.is_empty()).then(|| Preempted::in_words(preempted));
        let stops = words::master_stops(tasks.as_deref());
        let mut sentences = vec![match &run.wrong {
            Some(wrong) => words::goes_wrong(&self.change, run, wrong) + &stops,
            None if !self.uncertainties.is_empty() => {
                words::cannot_tell(&self.uncertainties, self.count) + &stops
            }
            None => {
                let times = self.times().unwrap_or_default();
                words::fits(run, self.count, times, tasks.as_deref())
            }
        }];
        sentences.extend(self.removal.clone());
        sentences.join(" ")
    }
}
