//! Runs seeds on a build with one bug, until they find it.

use super::{Mutant, Options, Program, Searches, shrink};
use crate::commands::{Error, at};
use serde::Deserialize;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Instant;

/// One line of `tepui sim run --json`.
#[derive(Deserialize)]
struct Outcome {
    seed: u64,
    verdict: String,
    #[serde(default)]
    violations: Vec<ViolationLine>,
}

#[derive(Deserialize)]
struct ViolationLine {
    invariant: String,
    #[serde(default)]
    found: String,
}

impl ViolationLine {
    /// The name of the broken invariant. If a simulated process stops because one of its own
    /// invariants is broken, the name is in its panic message: `master-2 broke
    /// master.no-double-offer: ..`.
    fn promise(&self) -> &str {
        let last_words = self.found.split_once(" broke ");
        match last_words.and_then(|(_, rest)| rest.split_once(':')) {
            Some((name, _)) if self.invariant == "no-panic" => name,
            _ => &self.invariant,
        }
    }
}

pub(super) fn test(
    options: &Options,
    faulty: &Program,
    sound: &Program,
    mutant: &Mutant,
) -> Result<Searches, Error> {
    let mut found = search(options, faulty, sound, mutant)?;
    if !options.shrink {
        return Ok(found);
    }
    found.lines = found.first.map(|seed| {
        let programs = shrink::Programs { faulty, sound };
        let run = (&*mutant.scenario, seed);
        shrink::run(&options.scratch, &programs, &mutant.name, run)
    });
    Ok(found)
}

fn search(
    options: &Options,
    program: &Program,
    control: &Program,
    mutant: &Mutant,
) -> Result<Searches, Error> {
    let simulate = |program: &Program, first: u64, last: u64| {
        let mut command = program.command();
        command
            .args([
                "run",
                &mutant.scenario,
                "--json",
                "--seeds",
                &format!("{first}..{last}"),
            ])
            .current_dir(options.scratch.join("source"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        command
    };
    let mut found = Searches::default();
    for first in (0..options.repeats).map(|repeat| repeat * 1_000_000) {
        let started = Instant::now();
        let mut child = simulate(program, first, first + options.seeds - 1).spawn()?;
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut count = 0;
        let failure = (|| -> Result<Option<Outcome>, Error> {
            for line in output.lines() {
                let outcome: Outcome = at("the simulator's JSON", serde_json::from_str(&line?))?;
                count += 1;
                // Run the seed without the bug as a control. If it fails there too, the failure is
                // not caused by the planted bug.
                let mut without_bug = simulate(control, outcome.seed, outcome.seed);
                if outcome.verdict != "passed" && without_bug.output()?.status.success() {
                    return Ok(Some(outcome));
                }
                if started.elapsed().as_secs() >= options.seconds {
                    break;
                }
            }
            Ok(None)
        })();
        child.kill()?;
        let status = child.wait()?;
        match failure? {
            Some(outcome) => {
                let by = outcome
                    .violations
                    .first()
                    .map_or(outcome.verdict.as_str(), ViolationLine::promise);
                if !found.by.iter().any(|known| known == by) {
                    found.by.push(by.to_owned());
                }
                found.seeds.push(count);
                found.first.get_or_insert(outcome.seed);
            }
            None if count == 0 => {
                return Err(Error(format!(
                    "{}: no seed ran ({status})",
                    mutant.scenario
                )));
            }
            None => {
                // The bug now counts as missed, whatever further searches would find.
                found.missed.push(count);
                break;
            }
        }
    }
    found.seeds.sort_unstable();
    Ok(found)
}

#[test]
fn a_machine_that_ends_itself_names_the_promise() {
    let line = |invariant: &str, found: &str| ViolationLine {
        invariant: invariant.to_owned(),
        found: found.to_owned(),
    };
    let named = line("no-panic", "master-2 broke master.no-double-offer: cpus:9");
    assert_eq!(named.promise(), "master.no-double-offer");
    let unnamed = line("no-panic", "index out of bounds");
    assert_eq!(unnamed.promise(), "no-panic");
}
