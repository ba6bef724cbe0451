//! `tepui sim run --shard` and `tepui sim merge`.

#![cfg(feature = "tools")]

use crate::support::tepui;
use std::fs;
use std::path::Path;

/// Fails with the seeds in which the power cut happens to hit the leader.
const SCENARIO: &str = "
cluster: { masters: 3, agents: 1 }
faults:
  - { at: 5s, power_cut: random master, for: 5s }
expect: { at_most: { failovers: 0 } }
";

fn sim(folder: &Path, words: &str) -> (Option<i32>, String) {
    let mut command = tepui();
    command
        .current_dir(folder)
        .arg("sim")
        .args(words.split(' '));
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// A folder with the scenario, and the outputs `1`, `2` and `3` of its shards.
fn sharded() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.yaml"), SCENARIO).unwrap();
    for number in 1..=3 {
        let words = format!("run a.yaml --seeds 5..24 --shard {number}/3");
        let (_, output) = sim(folder.path(), &words);
        fs::write(folder.path().join(number.to_string()), output).unwrap();
    }
    folder
}

#[test]
fn merged_shards_give_the_summary_of_one_run() {
    let folder = sharded();
    // Only the speed differs.
    let lines = |text: &str| -> Vec<String> {
        let lines = text.lines().filter(|line| !line.contains("events/s"));
        lines.map(String::from).collect()
    };
    let (status, whole) = sim(folder.path(), "run a.yaml --seeds 5..24");
    assert_eq!(status, Some(1), "{whole}");
    // A shard that was repeated counts once.
    let (status, merged) = sim(folder.path(), "merge 3 1 2 1");
    assert_eq!(status, Some(1), "{merged}");
    assert!(merged.contains("20 seeds"), "{merged}");
    assert!(merged.contains("smallest seeds"), "{merged}");
    assert!(lines(&whole).ends_with(&lines(&merged)), "{whole}{merged}");
}

#[test]
fn missing_damaged_and_foreign_shards_are_named() {
    let folder = sharded();
    let folder = folder.path();
    let fails = |words: &str, status: i32, expected: &str| {
        let (found, text) = sim(folder, words);
        assert_eq!(found, Some(status), "{words}: {text}");
        assert!(text.contains(expected), "{words}: {text}");
    };
    fails("merge 1 3", 1, "missing or ended early: 2.");
    fails("merge a.yaml", 2, "there is no result of a shard");
    fails("run a.yaml --seeds 1..2 --shard 1/3", 2, "fewer shards");
    fails("run a.yaml --seeds 1..9 --shard 0/3", 2, "from 1 to N");
    fails("run a.yaml --seed 1 --shard 1/3", 2, "--shard");

    let whole = fs::read(folder.join("2")).unwrap();
    fs::write(folder.join("cut"), &whole[..whole.len() - 9]).unwrap();
    fails("merge 1 cut 3", 2, "cut: a result is damaged");

    let passing = SCENARIO.replace("failovers: 0", "failovers: 9");
    fs::write(folder.join("a.yaml"), passing).unwrap();
    let (status, other) = sim(folder, "run a.yaml --seeds 5..24 --shard 2/3");
    assert_eq!(status, Some(0), "{other}");
    fs::write(folder.join("other"), other).unwrap();
    fails("merge 1 other 3", 2, "from different runs");
    fails("merge other", 1, "missing or ended early: 1, 3.");
}
