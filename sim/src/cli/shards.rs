//! Splits a range of seeds among processes, and combines their results.
//!
//! A shard ends its output with one result line for each scenario, and `merge` picks these lines
//! out of the output. So the shards need no shared directory, because every batch system keeps the
//! output of its jobs.

use super::args::{MergeArguments, exit_code};
use super::seeds::run_quietly;
use super::summary::Summary;
use crate::run::{Plan, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use tepui_render::say;

/// The prefix of a result line. The number is the version of its format.
const MARK: &str = "tepui-shard-1 ";

/// The maximum number of shards for one range of seeds.
const SHARDS_MAX: u32 = 100_000;

/// The maximum number of bytes that are read as one line. A result takes only a few kB.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// How many missing shards are listed in the output.
const MISSING_SHOWN: usize = 20;

/// One of several equal parts of a range of seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The number of this shard, from 1 to `count`.
    number: u32,
    count: u32,
}

/// A value of `--shard` that is not a valid `I/N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "write I/N, such as 3/10, with I from 1 to N, and N at most {}",
    SHARDS_MAX
)]
pub struct InvalidShard;

impl FromStr for Shard {
    type Err = InvalidShard;

    fn from_str(text: &str) -> Result<Shard, InvalidShard> {
        let shard = text.split_once('/').and_then(|(number, count)| {
            let number = number.trim().parse().ok()?;
            let count = count.trim().parse().ok()?;
            Some(Shard { number, count })
        });
        shard.filter(Shard::is_valid).ok_or(InvalidShard)
    }
}

impl Shard {
    fn is_valid(&self) -> bool {
        (1..=self.count).contains(&self.number) && self.count <= SHARDS_MAX
    }

    /// This shard's part of `all`.
    ///
    /// # Errors
    /// If there are fewer seeds than shards.
    pub(super) fn seeds(self, all: &RangeInclusive<u64>) -> Result<RangeInclusive<u64>, String> {
        let total = u128::from(all.end().saturating_sub(*all.start())) + 1;
        let count = u128::from(self.count);
        if total < count {
            return Err(format!(
                "{count} shards need as many seeds, and there are only {total}: use fewer shards"
            ));
        }
        let end_of = |number: u32| u128::from(*all.start()) + total * u128::from(number) / count;
        Ok(end_of(self.number - 1) as u64..=(end_of(self.number) - 1) as u64)
    }
}

/// The results of one shard for one scenario.
#[derive(Debug, Serialize, Deserialize)]
struct Part {
    scenario: String,
    /// The scenario that the shard runs after this one.
    next: Option<String>,
    /// The seeds of all shards together.
    seeds: RangeInclusive<u64>,
    shard: Shard,
    /// Equal for shards that ran the same scenario with the same code.
    fingerprint: u64,
    busy_ms: u64,
    summary: Summary,
}

/// Prints the line that `merge` reads. `all` has the seeds of all shards.
pub fn print(
    files: &[PathBuf],
    plan: &Plan,
    all: &RangeInclusive<u64>,
    shard: Shard,
    summary: Summary,
    busy: Duration,
) {
    // The trace of one seed serves as a fingerprint of the code, and of the files that the scenario
    // refers to.
    let first = run_quietly(plan, *all.start(), false);
    let mut hasher = DefaultHasher::new();
    first.trace_hash.hash(&mut hasher);
    format!("{:?}", plan.scenario).hash(&mut hasher);
    env!("CARGO_PKG_VERSION").hash(&mut hasher);
    let files = files.iter().map(|file| file.display().to_string());
    let mut later = files.skip_while(|file| *file != plan.file);
    let part = Part {
        scenario: plan.file.clone(),
        next: later.find(|file| *file != plan.file),
        seeds: all.clone(),
        shard,
        fingerprint: hasher.finish(),
        busy_ms: busy.as_millis() as u64,
        summary,
    };
    let json = serde_json::to_string(&part).expect("a result is plain data");
    say!("{MARK}{json}");
}

/// The results of all shards, grouped by scenario and range of seeds, and then keyed by shard
/// number.
type Parts = BTreeMap<(String, u64, u64), BTreeMap<u32, Part>>;

/// Runs `tepui sim merge`, and returns its exit status.
///
/// # Errors
/// If a file cannot be read, there is no result, or results do not belong together.
pub(super) fn merge(arguments: &MergeArguments) -> Result<u8, String> {
    let mut all = Parts::new();
    for path in &arguments.files {
        let read = match path == Path::new("-") {
            true => read(&mut io::stdin().lock(), &mut all),
            false => File::open(path)
                .map_err(|error| error.to_string())
                .and_then(|file| read(&mut BufReader::new(file), &mut all)),
        };
        read.map_err(|why| format!("{}: {why}", path.display()))?;
    }
    if all.is_empty() {
        return Err("there is no result of a shard: give the output of \
                    `tepui sim run FILE --seeds A..B --shard I/N`, without --json"
            .into());
    }
    let verdicts = all.values().map(|parts| add_up(parts, arguments.verbose));
    let mut worst = verdicts.max().unwrap_or(Verdict::Passed);
    // Detect a scenario for which no shard has printed a result. That happens if a batch system's
    // time limit stops all shards while they run the same scenario.
    for ((_, first, last), parts) in &all {
        let mut later = parts.values().filter_map(|part| part.next.as_ref());
        if let Some(file) = later.find(|file| !all.contains_key(&((*file).clone(), *first, *last)))
        {
            say!("\nAll shards ended before they had a result for {file}. Run them again.");
            worst = worst.max(Verdict::Expectation);
        }
    }
    Ok(exit_code(worst))
}

fn read(input: &mut dyn BufRead, all: &mut Parts) -> Result<(), String> {
    let mut bytes = Vec::new();
    loop {
        bytes.clear();
        let read = input.take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes);
        if read.map_err(|error| error.to_string())? == 0 {
            return Ok(());
        }
        let line = String::from_utf8_lossy(&bytes);
        // Search for the marker anywhere in the line, because batch systems may prefix each line
        // with a timestamp or a task number.
        if let Some((_, json)) = line.split_once(MARK) {
            let damaged = |why: &dyn ToString| {
                format!(
                    "a result is damaged ({}): run its shard again",
                    why.to_string()
                )
            };
            let part: Part = serde_json::from_str(json).map_err(|error| damaged(&error))?;
            if !part.shard.is_valid() {
                return Err(damaged(&"there is no such shard"));
            }
            add(part, all)?;
        }
    }
}

fn add(part: Part, all: &mut Parts) -> Result<(), String> {
    let key = (
        part.scenario.clone(),
        *part.seeds.start(),
        *part.seeds.end(),
    );
    let parts = all.entry(key).or_default();
    if let Some(other) = parts.values().next()
        && (other.fingerprint, other.shard.count) != (part.fingerprint, part.shard.count)
    {
        let name = |part: &Part| format!("{}/{}", part.shard.number, part.shard.count);
        return Err(format!(
            "the shards {} and {} of {} are from different runs: all need the same file, the \
             same release of Tepui and the same N",
            name(other),
            name(&part),
            part.scenario
        ));
    }
    // If a shard was restarted and has several results, use only the attempt that ran the most
    // seeds.
    let earlier = parts.get(&part.shard.number);
    if earlier.is_none_or(|earlier| earlier.summary.runs < part.summary.runs) {
        parts.insert(part.shard.number, part);
    }
    Ok(())
}

/// Prints the combined results of all shards for one scenario. The scenario passes only if all its
/// seeds were run.
fn add_up(parts: &BTreeMap<u32, Part>, verbose: bool) -> Verdict {
    let first = parts.values().next().expect("each scenario has a part");
    let mut sum = Summary::default();
    let mut busy = Duration::ZERO;
    for part in parts.values() {
        sum.merge(&part.summary);
        busy = busy.saturating_add(Duration::from_millis(part.busy_ms));
    }
    let size = |seeds: &RangeInclusive<u64>| {
        let others = seeds.end().saturating_sub(*seeds.start());
        others.saturating_add(1)
    };
    sum.print(&first.scenario, busy, size(&first.seeds), verbose);
    let is_whole = |part: &Part| {
        let seeds = part.shard.seeds(&part.seeds);
        seeds.is_ok_and(|seeds| size(&seeds) == part.summary.runs)
    };
    let numbers = 1..=first.shard.count;
    let mut missing: Vec<String> = numbers
        .filter(|number| !parts.get(number).is_some_and(is_whole))
        .map(|number| number.to_string())
        .collect();
    if missing.is_empty() {
        return sum.worst();
    }
    if missing.len() > MISSING_SHOWN {
        let more = missing.split_off(MISSING_SHOWN).len();
        missing.push(format!("and {more} more"));
    }
    say!(
        "\nOf {} shards, these are missing or ended early: {}. Run them again.",
        first.shard.count,
        missing.join(", ")
    );
    sum.worst().max(Verdict::Expectation)
}
