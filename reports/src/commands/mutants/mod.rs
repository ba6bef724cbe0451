//! Mutation testing: plants bugs, and measures whether the simulator finds them, and after how many
//! seeds.
//!
//! A mutant is a patch in `sim/mutants/`. The text before the diff describes the bug, and names the
//! scenario that should find it:
//!
//! ```text
//! What: a promise is forgotten at restart
//! Breaks: durability
//! Run: scenarios/swarm/log_only_5.yaml
//! ```
//!
//! Each patch is applied to a scratch copy of the source, never to the source itself.

mod combine;
mod copy;
mod results;
mod search;
mod shrink;

use super::{Error, at};
use crate::Setup;
use clap::Args;
use combine::Files;
use results::{Row, Rows};
use search::test;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

const PATCHES: &str = "sim/mutants";

/// Which bugs to plant, and how long to search for each.
#[derive(Args, Debug)]
pub struct Options {
    /// The directory of patches.
    #[arg(long, default_value = PATCHES)]
    patches: PathBuf,
    /// Only test patches whose name contains one of these strings, such as `services-,jobs-`. Other
    /// patches keep their earlier results.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Skip the bugs that were already found for this release.
    #[arg(long)]
    resume: bool,
    /// Plant nothing: only list the patches with their earlier results.
    #[arg(long)]
    no_measure: bool,
    /// Give up a search after this many seeds.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Give up a search after this many seconds. The seed that is running is finished first.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// How many searches to run for each bug, each starting from a different seed; the report has
    /// their median. After a search has given up, no further one starts for that bug.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    repeats: u64,
    /// Also shrink the first run that finds a bug. The scenario and its page stay in the directory
    /// `shrunk` of --scratch.
    #[arg(long)]
    shrink: bool,
    /// Build the simulator once for each bug, instead of switching between the bugs in one build.
    #[arg(long)]
    separate: bool,
    /// The directory for the scratch copy and its build.
    #[arg(long, default_value = "target/mutants")]
    scratch: PathBuf,
}

struct Mutant {
    name: String,
    patch: PathBuf,
    what: String,
    breaks: String,
    scenario: String,
    /// The files that the patch changes, sorted.
    files: Vec<String>,
}

/// A build of the simulator, and which of the bugs in it is active.
struct Program {
    path: PathBuf,
    bug: Option<usize>,
}

impl Program {
    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        match self.bug {
            Some(bug) => command.env(combine::VARIABLE, bug.to_string()),
            None => command.env_remove(combine::VARIABLE),
        };
        command
    }
}

/// A bug whose patch applies.
struct Planted<'a> {
    mutant: &'a Mutant,
    files: Files,
    /// Whether the shared build contains this bug.
    is_shared: bool,
}

/// The results of all searches for one bug.
#[derive(Default)]
struct Searches {
    /// For each search that found the bug, how many seeds it needed. Sorted.
    seeds: Vec<u64>,
    by: Vec<String>,
    /// For each search that gave up without finding the bug, how many seeds it ran.
    missed: Vec<u64>,
    /// The first seed that found the bug.
    first: Option<u64>,
    /// With `--shrink`: the number of lines of the smallest scenario, or why shrinking failed.
    lines: Option<Result<usize, Error>>,
}

/// Says how many bugs were not found for this release. `None` if all were.
pub(crate) fn outstanding(out: &Path) -> Result<Option<String>, Error> {
    let all = read_mutants(Path::new(PATCHES))?;
    let rows = results::read(out);
    let mut not_run = 0;
    let mut not_found = 0;
    let mut earlier = 0;
    for mutant in &all {
        match rows.get(&mutant.name) {
            None => not_run += 1,
            Some(row) if !row.is_found => not_found += 1,
            Some(row) if !row.is_current(mutant) => earlier += 1,
            Some(_) => {}
        }
    }
    if not_run + not_found + earlier == 0 {
        return Ok(None);
    }
    Ok(Some(format!(
        "{} bugs: {not_run} have no result, {not_found} were missed, {earlier} have an \
         outdated result",
        all.len()
    )))
}

/// Tests the selected mutants, and writes `mutants.md` with all of them.
///
/// # Errors
/// If a patch does not apply, the scratch copy does not build, or a bug was not found. The other
/// bugs are still tested.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let all = read_mutants(&options.patches)?;
    let mut rows = results::read(&setup.flags.out);
    if options.no_measure {
        return results::write(&all, &rows, setup);
    }
    let selected = select(options, &all, &rows)?;
    if selected.is_empty() {
        return results::write(&all, &rows, setup);
    }
    let mut failures = Vec::new();
    let mut bugs = Vec::new();
    for mutant in selected {
        match plant(mutant, options) {
            Ok(bug) => bugs.push(bug),
            Err(Error(why)) => failures.push(format!("{}: {why}", mutant.name)),
        }
    }
    let (shared_files, sound) = build_shared(&options.scratch, &mut bugs)?;
    let mut order = Vec::from_iter(bugs.iter().enumerate());
    order.sort_by_key(|(_, bug)| !bug.is_shared);
    for (index, (number, bug)) in order.into_iter().enumerate() {
        let Mutant { name, what, .. } = bug.mutant;
        eprintln!("[{}/{}] {name}: {what}", index + 1, bugs.len());
        let started = Instant::now();
        let faulty = if bug.is_shared {
            Ok(Program {
                path: sound.path.clone(),
                bug: Some(number),
            })
        } else {
            // The other files keep their inactive bugs, so that less is compiled again.
            let mut files = shared_files.clone();
            files.extend(bug.files.clone());
            copy::build(&options.scratch, &files).map(|path| Program { path, bug: None })
        };
        let built = started.elapsed();
        let found = match faulty.and_then(|faulty| test(options, &faulty, &sound, bug.mutant)) {
            Ok(found) => found,
            Err(Error(why)) => {
                eprintln!("    {why}");
                failures.push(format!("{name}: not tested"));
                continue;
            }
        };
        let range = range(&found);
        let searched = started.elapsed() - built;
        eprintln!("    seeds: {range} (build {built:.0?}, search {searched:.0?})");
        if !found.missed.is_empty() {
            failures.push(format!("{name}: not always found within the limits"));
        }
        if let Some(Err(Error(why))) = &found.lines {
            failures.push(format!("{name}: {why}"));
        }
        let row = Row {
            is_found: found.missed.is_empty(),
            median: median(&found),
            range,
            by: found.by.join(", "),
            commit: setup.commit.clone(),
            shrunk_lines: found.lines.and_then(Result::ok),
        };
        rows.insert(name.clone(), row);
        // Write after each mutant, so that the results of an interrupted run are kept.
        results::write(&all, &rows, setup)?;
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(Error(failures.join("\n"))),
    }
}

fn plant<'a>(mutant: &'a Mutant, options: &Options) -> Result<Planted<'a>, Error> {
    let files = copy::patched(mutant)?;
    let mut is_shared = !options.separate;
    for (name, patched) in &files {
        is_shared &= combine::is_switchable(&at(name, fs::read_to_string(name))?, patched);
    }
    Ok(Planted {
        mutant,
        files,
        is_shared,
    })
}

/// Builds one simulator with all shared bugs, each numbered by its index. Returns the changed
/// files, and the simulator with no bug active. Bugs that break this build stop being shared.
fn build_shared(scratch: &Path, bugs: &mut [Planted<'_>]) -> Result<(Files, Program), Error> {
    loop {
        let mut versions: BTreeMap<&String, Vec<(usize, &str)>> = BTreeMap::new();
        for (number, bug) in bugs.iter().enumerate().filter(|(_, bug)| bug.is_shared) {
            for (name, text) in &bug.files {
                versions.entry(name).or_default().push((number, text));
            }
        }
        let mut files = Files::new();
        for (name, versions) in versions {
            let original = at(name, fs::read_to_string(name))?;
            files.insert(name.clone(), combine::combine(&original, &versions));
        }
        let shared = bugs.iter().filter(|bug| bug.is_shared).count();
        eprintln!("building one simulator for {shared} bugs; the first time, that takes minutes");
        let why = match copy::build(scratch, &files) {
            Ok(built) => {
                let path = built.with_file_name("shared");
                at(path.display(), fs::copy(&built, &path))?;
                return Ok((files, Program { path, bug: None }));
            }
            Err(Error(why)) => why,
        };
        for bug in bugs.iter_mut() {
            bug.is_shared &= !bug.files.keys().any(|name| has_error_in(&why, name));
        }
        if bugs.iter().filter(|bug| bug.is_shared).count() == shared {
            return Err(Error(why));
        }
        for line in why.lines().filter(|line| line.contains(": error")) {
            eprintln!("    {line}");
        }
    }
}

/// Whether cargo's short messages have an error in this file.
fn has_error_in(messages: &str, file: &str) -> bool {
    let mut lines = messages.lines();
    lines.any(|line| line.starts_with(file) && line.contains(": error"))
}

fn select<'a>(options: &Options, all: &'a [Mutant], rows: &Rows) -> Result<Vec<&'a Mutant>, Error> {
    let only = &options.only;
    let is_unused = |part: &&String| all.iter().all(|mutant| !mutant.name.contains(*part));
    if let Some(part) = only.iter().find(is_unused) {
        let directory = options.patches.display();
        return Err(Error(format!(
            "--only {part}: no name in {directory} contains this"
        )));
    }
    let is_done = |mutant: &Mutant| {
        let row = rows.get(&mutant.name);
        options.resume && row.is_some_and(|row| row.is_found && row.is_current(mutant))
    };
    let mut selected: Vec<&Mutant> = all
        .iter()
        .filter(|mutant| only.is_empty() || only.iter().any(|part| mutant.name.contains(part)))
        .filter(|mutant| !is_done(mutant))
        .collect();
    // A separate build also removes the previous bug. If both are in the same package, the packages
    // below it are not compiled again.
    selected.sort_by(|one, other| one.files.cmp(&other.files));
    Ok(selected)
}

fn read_mutants(directory: &Path) -> Result<Vec<Mutant>, Error> {
    let mut patches: Vec<PathBuf> = at(directory.display(), fs::read_dir(directory))?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|ending| ending == "patch"))
        .collect();
    if patches.is_empty() {
        return Err(Error(format!(
            "no patch to plant in {}",
            directory.display()
        )));
    }
    patches.sort();
    patches.iter().map(|patch| read_mutant(patch)).collect()
}

fn read_mutant(patch: &Path) -> Result<Mutant, Error> {
    let text = at(patch.display(), fs::read_to_string(patch))?;
    let header = text.split("\n--- ").next().unwrap_or_default();
    let field = |name: &str| {
        let value = header
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.map(str::to_owned).ok_or_else(|| {
            Error(format!(
                "{}: no line '{name}: ..' above the patch",
                patch.display()
            ))
        })
    };
    let files = text.lines().filter_map(|line| line.strip_prefix("+++ b/"));
    let mut files: Vec<String> = files.map(String::from).collect();
    files.sort();
    Ok(Mutant {
        name: patch
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        patch: at(patch.display(), fs::canonicalize(patch))?,
        what: field("What")?,
        breaks: field("Breaks")?,
        scenario: field("Run")?,
        files,
    })
}

fn median(found: &Searches) -> Option<u64> {
    let searches = found.seeds.len() + found.missed.len();
    found.seeds.get(searches / 2).copied()
}

fn range(found: &Searches) -> String {
    let missed = found.missed.len();
    let searches = found.missed.len() + found.seeds.len();
    let limit = found.missed.iter().min().unwrap_or(&0);
    match found.seeds[..] {
        [] => format!("over {limit}"),
        [least, ..] if missed > 0 => {
            format!("{least} to over {limit}; {missed} of {searches} searches gave up")
        }
        [only] => format!("{only}, in one search"),
        [least, .., most] => format!("{least} to {most}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_are_planted_in_the_order_of_their_files() {
        #[derive(clap::Parser)]
        struct Arguments {
            #[command(flatten)]
            options: Options,
        }
        let directory = tempfile::tempdir().unwrap();
        for (name, file) in [("a", "core/x.rs"), ("b", "sim/y.rs"), ("c", "core/x.rs")] {
            let text = format!("What: x\nBreaks: y\nRun: z\n\n--- a/{file}\n+++ b/{file}\n");
            fs::write(directory.path().join(format!("{name}.patch")), text).unwrap();
        }
        let all = read_mutants(directory.path()).unwrap();
        let Arguments { options } = clap::Parser::parse_from(["mutants"]);
        let selected = select(&options, &all, &BTreeMap::new()).unwrap();
        let names: Vec<&str> = selected.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(names, ["a", "c", "b"]);
    }

    #[test]
    fn a_warning_does_not_take_a_bug_out_of_the_shared_build() {
        let messages = "core/a.rs:1:2: warning: unused\ncore/b.rs:3:4: error[E0308]: mismatch\n";
        assert!(!has_error_in(messages, "core/a.rs"));
        assert!(has_error_in(messages, "core/b.rs"));
    }

    #[test]
    fn a_missed_search_counts_as_longer_than_any_that_found() {
        let found = Searches {
            seeds: vec![3, 9],
            missed: vec![40],
            ..Searches::default()
        };
        assert_eq!(median(&found), Some(9));
        let mostly_missed = Searches {
            seeds: vec![3],
            missed: vec![40, 25],
            ..Searches::default()
        };
        assert_eq!(
            (median(&mostly_missed), range(&mostly_missed).as_str()),
            (None, "3 to over 25; 2 of 3 searches gave up")
        );
    }
}
