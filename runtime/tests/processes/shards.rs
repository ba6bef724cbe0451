//! Tests `tepui sim run --shard` and `tepui sim merge`.

#![cfg(feature = "tools")]

use crate::support::tepui;
use std::fs;
use std::path::Path;

/// A scenario that fails for those seeds in which the power cut happens to hit the leader.
const SCENARIO: &str = "
cluster: { masters: 3, agents: 1 }
faults:
  - { at: 5s, power_cut: random master, for: 5s }
expect: { at_most: { leader_changes: 0 } }
";

fn sim(directory: &Path, words: &str) -> (Option<i32>, String) {
    let mut command = tepui();
    command
        .current_dir(directory)
        .arg("sim")
        .args(words.split(' '));
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// Runs a scenario in three shards. Returns a directory that contains the scenario, and the output
/// of each shard in the files `1`, `2` and `3`.
fn sharded() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.yaml"), SCENARIO).unwrap();
    for number in 1..=3 {
        let words = format!("run a.yaml --seeds 5..24 --shard {number}/3");
        let (_, output) = sim(directory.path(), &words);
        fs::write(directory.path().join(number.to_string()), output).unwrap();
    }
    directory
}

#[test]
fn merged_shards_give_the_summary_of_one_run() {
    let directory = sharded();
    // The outputs must be equal, except for the reported speed.
    let lines = |text: &str| -> Vec<String> {
        let lines = text.lines().filter(|line| !line.contains("events/s"));
        lines.map(String::from).collect()
    };
    let (status, whole) = sim(directory.path(), "run a.yaml --seeds 5..24");
    assert_eq!(status, Some(1), "{whole}");
    // A shard that was repeated counts once.
    let (status, merged) = sim(directory.path(), "merge 3 1 2 1");
    assert_eq!(status, Some(1), "{merged}");
    assert!(merged.contains("20 seeds"), "{merged}");
    assert!(merged.contains("smallest seeds"), "{merged}");
    assert!(lines(&whole).ends_with(&lines(&merged)), "{whole}{merged}");
}

#[test]
fn missing_damaged_and_foreign_shards_are_named() {
    let directory = sharded();
    let directory = directory.path();
    let fails = |words: &str, status: i32, expected: &str| {
        let (found, text) = sim(directory, words);
        assert_eq!(found, Some(status), "{words}: {text}");
        assert!(text.contains(expected), "{words}: {text}");
    };
    fails("merge 1 3", 1, "missing or ended early: 2.");
    fails("merge a.yaml", 2, "there is no result of a shard");
    fails("run a.yaml --seeds 1..2 --shard 1/3", 2, "fewer shards");
    fails("run a.yaml --seeds 1..9 --shard 0/3", 2, "from 1 to N");
    fails("run a.yaml --seed 1 --shard 1/3", 2, "--shard");

    let whole = fs::read(directory.join("2")).unwrap();
    fs::write(directory.join("cut"), &whole[..whole.len() - 9]).unwrap();
    fails("merge 1 cut 3", 2, "cut: a result is damaged");

    let passing = SCENARIO.replace("changes: 0", "changes: 9");
    fs::write(directory.join("a.yaml"), passing).unwrap();
    let (status, other) = sim(directory, "run a.yaml --seeds 5..24 --shard 2/3");
    assert_eq!(status, Some(0), "{other}");
    fs::write(directory.join("other"), other).unwrap();
    fails("merge 1 other 3", 2, "from different runs");
    fails("merge other", 1, "missing or ended early: 1, 3.");

    // The merge must detect a different scenario even if the difference does not affect the run of
    // the first seed.
    let varied = format!("{SCENARIO}variants: [ {{ name: rare, share: 1% }} ]");
    fs::write(directory.join("a.yaml"), varied).unwrap();
    let (_, other) = sim(directory, "run a.yaml --seeds 5..24 --shard 2/3");
    fs::write(directory.join("other"), other).unwrap();
    fails("merge 1 other 3", 2, "from different runs");
}

#[test]
fn a_scenario_that_no_shard_has_finished_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for name in ["a.yaml", "b.yaml"] {
        fs::write(directory.join(name), "cluster: { masters: 1 }").unwrap();
    }
    let (_, whole) = sim(directory, "run a.yaml b.yaml --seeds 1..2 --shard 1/1");
    fs::write(directory.join("whole"), &whole).unwrap();
    assert_eq!(sim(directory, "merge whole").0, Some(0));
    fs::write(
        directory.join("cut"),
        &whole[..whole.find("b.yaml: 2").unwrap()],
    )
    .unwrap();
    let (status, text) = sim(directory, "merge cut");
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains("a result for b.yaml"), "{text}");
}

#[test]
fn the_largest_seed_ends_a_run() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.yaml"), SCENARIO).unwrap();
    let words = format!("run a.yaml --seeds {}..{}", u64::MAX - 1, u64::MAX);
    let (_, text) = sim(directory.path(), &words);
    assert!(text.contains("a.yaml: 2 seeds"), "{text}");
}
