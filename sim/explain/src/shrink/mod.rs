//! Shrinks a failing run to the smallest scenario that fails for the same cause.
//!
//! The shrinker tries one change at a time, and keeps it if the run still fails. Any change shifts
//! the timing of a run and can hide the failure for one seed, so later rounds try each change with
//! more seeds.

mod edits;
mod yaml;

use edits::with;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// For each round of shrinking, how many seeds are tried on each edited scenario.
const SEEDS: [u64; 3] = [1, 4, 16];
/// How many seeds the shrinker tries in order to reproduce the failure, when it replaces the random
/// faults of a scenario with explicit steps.
const SEEDS_FOR_STEPS: u64 = 48;

/// The progress of the shrinker.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of runs so far.
    pub runs: u64,
    /// The number of lines in the smallest scenario so far.
    pub lines: usize,
}

/// The smallest scenario that was found.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The scenario. It sets its seed, and needs no other file.
    pub text: String,
    /// The seed with which the shrunk scenario fails.
    pub seed: u64,
    /// How many runs the search took.
    pub runs: u64,
    /// `false` if the search stopped at the run limit.
    pub is_complete: bool,
}

/// Why a run failed.
#[derive(Clone, Debug)]
pub struct Cause {
    /// A key that is equal for runs that fail for the same cause.
    pub key: String,
    /// The failure message.
    pub text: String,
    /// The number of events in the run, as a measure of its cost.
    pub events: u64,
    /// Whether a correct cluster would also fail this way if it were too small for its workload.
    pub is_expectation: bool,
    /// Whether the failure is that something did not happen often enough. Any empty scenario fails
    /// this way.
    pub is_absence: bool,
}

/// The random choices that the simulator made in the run with one seed: the scenario's variants and
/// the random faults.
#[derive(Clone, Debug, Default)]
pub struct Drawn {
    /// The names of the scenario variants that the seed selected.
    pub variants: Vec<String>,
    /// The random faults, each as a step in YAML.
    pub steps: Vec<String>,
    /// The kinds of random faults that happened, but cannot be written as steps.
    pub other_kinds: Vec<String>,
}

/// Why a scenario cannot be shrunk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShrinkError {
    /// The scenario, or a file that it refers to, is invalid. Holds the loader's message.
    #[error("{0}")]
    InvalidScenario(String),
    /// The scenario passes with this seed.
    #[error("seed {0} passes: find one that fails with `run --seeds 1..1000`")]
    SeedPasses(u64),
    /// The scenario fails differently after it has been parsed and serialised again.
    #[error(
        "the run changes when the scenario is rewritten: put quotes around strings that look like \
         numbers or `no`"
    )]
    ChangedByRewriting,
    /// The same failure also occurs in an empty scenario, so there is nothing to shrink. The string
    /// is the failure's message.
    #[error("an empty scenario also fails with '{0}': nothing to shrink")]
    EmptyScenarioFails(String),
}

/// Runs scenarios on behalf of the shrinker, which reduces a failing scenario to a smaller one.
pub trait Runner {
    /// Reads a scenario for the following calls.
    ///
    /// # Errors
    /// When the scenario is invalid.
    fn load(&mut self, text: &str) -> Result<(), ShrinkError>;

    /// Runs one seed. `None` if it passes.
    fn run(&mut self, seed: u64) -> Option<Cause>;

    /// Runs one seed and returns its random choices.
    fn drawn(&mut self, seed: u64) -> Drawn;

    /// Called before each run. Return `false` to stop the search.
    fn should_continue(&mut self, progress: &Progress) -> bool;
}

struct Shrinker<'a> {
    runner: &'a mut dyn Runner,
    runs_max: u64,
    best: Value,
    seed: u64,
    cause: Cause,
    /// Whether the original scenario passes when its faults are removed. If so, every candidate
    /// must pass without its faults too.
    needs_faults: bool,
    seeds: u64,
    /// How many seeds each rejected scenario was tried with.
    rejected: BTreeMap<String, u64>,
    progress: Progress,
    is_over: bool,
}

/// Shrinks a scenario that fails with this seed, in a limited number of runs. Its files are
/// relative to `directory`.
///
/// # Errors
/// When the scenario is invalid or passes, or if it fails only because something never happens.
pub fn shrink(
    text: &str,
    directory: &Path,
    seed: u64,
    runs_max: u64,
    runner: &mut dyn Runner,
) -> Result<Shrunk, ShrinkError> {
    runner.load(text)?;
    let cause = runner.run(seed).ok_or(ShrinkError::SeedPasses(seed))?;
    let scenario = read(text).map_err(ShrinkError::InvalidScenario)?;
    let mut best = with(&scenario, "/seed", None);
    edits::inline_files(&mut best, directory).map_err(ShrinkError::InvalidScenario)?;
    let text = yaml::write(&best);
    runner.load(&text)?;
    if runner.run(seed).is_none_or(|again| again.key != cause.key) {
        return Err(ShrinkError::ChangedByRewriting);
    }
    let lines = text.lines().count();
    let mut shrinker = Shrinker {
        runner,
        runs_max,
        best,
        seed,
        cause,
        needs_faults: false,
        seeds: 1,
        rejected: BTreeMap::new(),
        progress: Progress { runs: 2, lines },
        is_over: false,
    };
    let original = shrinker.best.clone();
    shrinker.needs_faults =
        shrinker.cause.is_expectation && shrinker.passes_calmly(&original, seed);
    if shrinker.cause.is_absence && !shrinker.needs_faults && !shrinker.is_over {
        return Err(ShrinkError::EmptyScenarioFails(shrinker.cause.text));
    }
    shrinker.search();
    Ok(shrinker.finish())
}

fn read(text: &str) -> Result<Value, String> {
    tepui_scenario::read_yaml(text, tepui_scenario::VALUES_MAX).map_err(|error| error.message)
}

impl Shrinker<'_> {
    fn search(&mut self) {
        for seeds in SEEDS {
            self.seeds = seeds;
            while !self.is_over {
                let before = self.best.clone();
                self.round();
                if self.best == before {
                    break;
                }
            }
        }
    }

    fn round(&mut self) {
        self.spell_out();
        for place in edits::places(&self.best) {
            if self.is_over {
                return;
            }
            // This loop terminates, because a removed key has no smaller values.
            while edits::smaller(&self.best, &place)
                .into_iter()
                .any(|new| self.adopt(with(&self.best, &place, new), self.seeds))
            {}
            self.shorten(&place);
            if place == "/faults" {
                self.adopt(edits::renumber(&self.best), SEEDS[2]);
            }
        }
        self.adopt(edits::without_repeats(&self.best), self.seeds);
        while edits::shorter_pauses(&self.best)
            .into_iter()
            .any(|new| self.adopt(new, self.seeds))
        {}
    }

    /// Removes parts of a list: halves first, then smaller parts down to single items.
    fn shorten(&mut self, place: &str) {
        let items = |best: &Value| best.pointer(place).and_then(Value::as_array).cloned();
        let mut size = items(&self.best).map_or(0, |items| items.len() / 2);
        while size > 0 && !self.is_over {
            let mut end = items(&self.best).map_or(0, |items| items.len());
            while end > 0
                && !self.is_over
                && let Some(mut rest) = items(&self.best)
            {
                let start = end.saturating_sub(size);
                rest.drain(start..end);
                end = start;
                if !rest.is_empty() {
                    self.adopt(with(&self.best, place, Some(json!(rest))), self.seeds);
                }
            }
            size /= 2;
        }
    }

    /// Makes the scenario explicit: replaces its variants with the settings that this seed chose,
    /// and its random faults with the steps that this seed generated.
    fn spell_out(&mut self) {
        let is_open = self.best.get("random").or(self.best.get("variants"));
        if is_open.is_none() || self.runner.load(&yaml::write(&self.best)).is_err() {
            return;
        }
        if !self.may_run() {
            return;
        }
        let drawn = self.runner.drawn(self.seed);
        self.adopt(edits::inline_variants(&self.best, &drawn.variants), 1);
        let Some(mut random) = self.best["random"].as_object().cloned() else {
            return;
        };
        let mut faults = self.best["faults"].as_array().cloned().unwrap_or_default();
        faults.extend(drawn.steps.iter().filter_map(|step| read(step).ok()));
        let steps = with(&self.best, "/faults", Some(json!(faults)));
        if self.adopt(with(&steps, "/random", None), SEEDS_FOR_STEPS) {
            return;
        }
        let stays = |key: &String| key == "from" || key == "until";
        random.retain(|key, _| stays(key) || drawn.other_kinds.contains(key));
        if !drawn.other_kinds.is_empty() {
            let rest = Some(Value::Object(random));
            self.adopt(with(&steps, "/random", rest), SEEDS_FOR_STEPS);
        }
    }

    fn may_run(&mut self) -> bool {
        self.is_over = self.is_over
            || self.progress.runs >= self.runs_max
            || !self.runner.should_continue(&self.progress);
        if !self.is_over {
            self.progress.runs += 1;
        }
        !self.is_over
    }

    /// Whether the original failure disappears when the scenario's steps and faults are removed.
    fn passes_calmly(&mut self, scenario: &Value, seed: u64) -> bool {
        let calm = with(&with(scenario, "/faults", None), "/random", None);
        let calm = with(&calm, "/operations", None);
        calm != *scenario
            && self.runner.load(&yaml::write(&calm)).is_ok()
            && self.may_run()
            && (self.runner.run(seed)).is_none_or(|cause| cause.key != self.cause.key)
    }

    /// Makes `new` the best scenario if it reproduces the failure with one of `seeds` seeds.
    fn adopt(&mut self, new: Value, seeds: u64) -> bool {
        if self.is_over || new == self.best {
            return false;
        }
        let text = yaml::write(&new);
        let tried = self.rejected.get(&text).copied().unwrap_or(0);
        if tried >= seeds || self.runner.load(&text).is_err() {
            return false;
        }
        for attempt in tried..seeds {
            let seed = if attempt == 0 { self.seed } else { attempt };
            if !self.may_run() {
                return false;
            }
            let cause = self.runner.run(seed);
            let Some(cause) = cause.filter(|cause| cause.key == self.cause.key) else {
                continue;
            };
            // Reject a smaller scenario if its run has far more events. That can happen when a key
            // is removed and its default is larger. Also reject a scenario that fails even without
            // its faults, because its cluster has then become too small for its workload.
            let is_larger = cause.events > 2 * self.cause.events + 10_000;
            if is_larger || self.needs_faults && !self.passes_calmly(&new, seed) {
                self.rejected.insert(text, u64::MAX);
                return false;
            }
            (self.best, self.seed, self.cause) = (new, seed, cause);
            self.progress.lines = text.lines().count();
            return true;
        }
        self.rejected.insert(text, seeds);
        false
    }

    fn finish(self) -> Shrunk {
        let mut text = String::from("# Fails:");
        let mut width = text.len();
        for word in tepui_render::plain(&self.cause.text).split(' ').take(60) {
            if width + word.len() >= 100 {
                text += "\n#";
                width = 1;
            }
            text += &format!(" {word}");
            width += word.len() + 1;
        }
        let scenario = yaml::write(&with(&self.best, "/seed", Some(json!(self.seed))));
        Shrunk {
            text: format!("{text}\n{scenario}"),
            seed: self.seed,
            runs: self.progress.runs,
            is_complete: !self.is_over,
        }
    }
}
