//! Tests the predictions of Tepui's tools against what really happens.
//!
//! Each seed generates a cluster, its history and a change. The master exports the cluster, and
//! each tool predicts the outcome from that export. Then the change is carried out in the same
//! cluster.
//!
//! | module | contents |
//! |---|---|
//! | `cluster`, `apps`, `change` | generate clusters with quotas, regions, constraints and ports |
//! | `network` | puts some of the simulated clusters on the cluster network |
//! | `named` | gives the apps of some clusters named volumes |
//! | `steps` | gives the apps of some clusters steps and dependencies |
//! | `site` | gives some clusters domains, load balancers, more masters and a dependency |
//! | `sharing` | fills some clusters with batch work, which may be preemptible |
//! | `operated` | generates histories and changes with the simulator's random operator |
//! | `simulated`, `tools` | run a case in the simulator, and call the tools in this process |
//! | [`real`] | runs a case on real processes, and runs the tools as commands |
//! | `state`, `results`, `report` | find the real outcome, and count right and wrong predictions |

mod apps;
mod change;
mod cluster;
mod named;
mod network;
mod operated;
pub mod real;
mod report;
mod results;
mod sharing;
mod simulated;
mod site;
mod state;
mod steps;
mod tools;

pub use report::Setting;
pub use results::{Results, Score, Tool};

use change::{Action, Change};
use cluster::Cluster;
use operated::Operated;
use results::Case;
use site::Seen;
use state::{State, Truth};
use std::path::Path;
use std::time::Duration;
use tepui_core::rng::Rng;
use tools::Prediction;

/// The number of runs of a rehearsal. If all pass but the change fails, the rehearsal is repeated
/// with its default number of runs.
pub const RUNS: u64 = 4;
const RUNS_DEFAULT: u64 = 1000;

/// One in this many seeds uses a history from the simulator's random operator.
const OPERATED_EVERY: u64 = 3;

/// One in this many seeds has the cluster network, unless it uses the random operator.
const NETWORK_EVERY: u64 = 5;

/// One in this many seeds has batch work, unless it uses the random operator.
const SHARING_EVERY: u64 = 4;

/// One in this many seeds has named volumes, unless it uses the random operator.
const NAMED_VOLUMES_EVERY: u64 = 7;

/// One in this many seeds has steps, unless it uses the random operator.
const STEPS_EVERY: u64 = 11;

/// Four in 13 seeds have a site, unless they use the random operator. All real cases have one.
const fn has_site(seed: u64) -> bool {
    matches!(seed % 13, 8..=11)
}

const fn has_named_volumes(seed: u64) -> bool {
    seed % NAMED_VOLUMES_EVERY == 1
}

/// Whether the cluster of a seed is shared with batch work.
#[must_use]
pub const fn has_sharing(seed: u64) -> bool {
    seed % SHARING_EVERY == SHARING_EVERY - 1 && !seed.is_multiple_of(OPERATED_EVERY)
}

impl Results {
    /// Simulates the test case for `seed`, and adds its result. The case's files are written to
    /// `directory`: `copy.json`, `app.json`, `before.txt`, `after.txt`, and, if the cluster was
    /// randomly generated, the scenario `truth.yaml`.
    ///
    /// # Errors
    /// If the simulated cluster breaks an invariant, or a file cannot be written.
    pub fn add_simulated(&mut self, seed: u64, directory: &Path) -> std::io::Result<()> {
        let case = if seed.is_multiple_of(OPERATED_EVERY) {
            operated_case(seed, directory)
        } else {
            drawn_case(seed, directory)
        };
        if let Some(case) = case.map_err(std::io::Error::other)? {
            self.add(case);
        }
        Ok(())
    }
}

fn write(directory: &Path, name: &str, text: &dyn ToString) -> Result<(), String> {
    std::fs::write(directory.join(name), text.to_string()).map_err(|why| why.to_string())
}

/// Generates a random cluster and a random change from `seed`, and runs that test case. Returns
/// `None` if no change can be generated because no host is left.
fn drawn_case(seed: u64, directory: &Path) -> Result<Option<Case>, String> {
    let mut rng = Rng::from_seed(seed, "predictions");
    let mut cluster = Cluster::draw(&mut rng, "host-");
    if seed.is_multiple_of(NETWORK_EVERY) {
        cluster.add_network(&mut rng.fork("network"));
    }
    if has_named_volumes(seed) {
        cluster.add_named_volumes(&mut rng.fork("named volumes"));
    }
    if seed % STEPS_EVERY == 2 {
        cluster.add_steps(&mut rng.fork("steps"));
    }
    if has_sharing(seed) {
        cluster.add_sharing(&mut rng.fork("sharing"), true);
    }
    if has_site(seed) {
        cluster.add_site(&mut rng.fork("site"));
    }
    // If the history alone breaks an invariant, this scenario repeats the failure.
    write(
        directory,
        "truth.yaml",
        &simulated::scenario(&cluster, None),
    )?;
    let (before, seen) = simulated::state(&cluster, None, seed)?;
    let before = before.ok_or("no master leads after the history")?;
    let Some((change, features)) = Change::draw(&mut rng, &cluster, &before) else {
        return Ok(None);
    };
    write(
        directory,
        "truth.yaml",
        &simulated::scenario(&cluster, Some(&change)),
    )?;
    let after = || simulated::state(&cluster, Some(&change), seed);
    let case = simulated_case(seed, directory, (&before, &seen), &change, &after)?;
    Ok(Some(Case { features, ..case }))
}

fn operated_case(seed: u64, directory: &Path) -> Result<Option<Case>, String> {
    let mut rng = Rng::from_seed(seed, "predictions");
    let operated = Operated::draw(&mut rng);
    let before = operated.state(None, seed)?;
    let Some((order, change)) = operated::draw_change(&mut rng, &before) else {
        return Ok(None);
    };
    let seen = Seen {
        has_leader: true,
        ..Seen::default()
    };
    let after = || Ok((Some(operated.state(Some(&order), seed)?), seen.clone()));
    let case = simulated_case(seed, directory, (&before, &seen), &change, &after)?;
    let features = vec!["a history of the random operator".to_owned()];
    Ok(Some(Case { features, ..case }))
}

fn simulated_case(
    seed: u64,
    directory: &Path,
    (before, seen_before): (&State, &Seen),
    change: &Change,
    after: &dyn Fn() -> Result<(Option<State>, Seen), String>,
) -> Result<Case, String> {
    write(
        directory,
        "copy.json",
        &tepui_export::file::write(&before.export),
    )?;
    write(directory, "before.txt", before)?;
    let mut has_preempted = false;
    let mut lacks_other_tasks = false;
    let mut risks = Vec::new();
    let truth = match before.accepts(change) {
        Ok(changed) => {
            let (after, seen) = after()?;
            if let Action::Lose(_) = change.action
                && !seen_before.domains.is_empty()
            {
                let within = Duration::from_secs(simulated::WITHIN_S);
                risks = seen.beside_risks(seen_before, &before.export, change, within);
            }
            let mut truth = Truth::NoLeader;
            if let Some(after) = after {
                write(directory, "after.txt", &after)?;
                has_preempted = after.preemptions > before.preemptions;
                lacks_other_tasks = after.lacks_other_tasks(before, change);
                truth = after.judge(before, change, &changed);
            }
            truth.or_failure(seen.failure(seen_before, change))
        }
        Err(refusal) => refusal,
    };
    let rehearse = |runs: u64| {
        let mut flags = vec![format!("--runs={runs}")];
        if before.fewest.is_none() {
            flags.push("--at-least=0".into());
        }
        tools::rehearse(directory, change, &flags)
    };
    let mut rehearsed = rehearse(RUNS);
    if rehearsed.0 == Prediction::Fits && truth != Truth::Well {
        rehearsed = rehearse(RUNS_DEFAULT);
    }
    let mut answers = vec![(Tool::Rehearse, rehearsed)];
    if let Some(answer) = tools::preview(&before.export, change) {
        answers.push((Tool::Preview, answer));
    }
    if let Action::Lose(host) = &change.action {
        answers.push((Tool::WhatIf, tools::what_if(directory, host)));
    }
    Ok(Case {
        seed,
        change: change.step().to_string(),
        features: Vec::new(),
        truth,
        has_preempted,
        lacks_other_tasks,
        answers,
        risks,
    })
}

#[cfg(test)]
mod tests {
    use super::{Results, Tool};

    #[test]
    fn no_tool_says_wrongly_that_a_change_fits() {
        let directory = tempfile::tempdir().unwrap();
        let mut results = Results::default();
        for seed in 1..=150 {
            results.add_simulated(seed, directory.path()).unwrap();
        }
        assert_eq!(results.scores.len(), 4);
        for (tool, score) in &results.scores {
            assert_eq!(score.false_fits, [""; 0], "{tool:?}");
            assert!(score.false_alarms.len() <= 2, "{tool:?}: {score:#?}");
            assert!(score.no_verdict.len() <= 4, "{tool:?}: {score:#?}");
        }
        assert!(results.scores[&Tool::Rehearse].wrong >= 45, "{results:#?}");
    }

    #[test]
    fn rare_causes_are_not_overlooked() {
        let directory = tempfile::tempdir().unwrap();
        let mut results = Results::default();
        let seeds = [
            (35_742, "a move that waits"),
            (51_279, "a volume on a host that is gone"),
            (53_884, "a drain, with a quota and reserved resources"),
            (54_084, "a crashing app that was suspended"),
            (54_241, "a new app, with a quota and reserved resources"),
            (57_194, "a restart, with a quota and reserved resources"),
            (60_168, "scaling before a promotion"),
            (79_773, "a crashing app that reserves what is freed"),
            (91_077, "the same, during a rehearsal"),
            (95_153, "a waiting app that takes what a removed one frees"),
            (97_707, "scaling down while an instance waits"),
            (111_491, "a job that needs what is held for a pod"),
            (111_515, "a claim whose last agent cannot use the network"),
            (111_866, "a random port that takes a fixed one"),
            (115_247, "a submission that fits only in another region"),
            (116_183, "a job that needs what is held for an app"),
            (119_683, "an app that needs what is held for another one"),
            (
                200_577,
                "a waiting app that has lost a task on the same host",
            ),
            (200_911, "a preemptible app with a domain"),
            (201_179, "victims that depend on the order of claims"),
            (201_201, "a crashing app beside a forced promotion"),
            (
                400_136,
                "a group that loses the app on which a domain depends",
            ),
            (400_559, "victims beside a guarantee that is not met"),
            (500_851, "a new volume beside held capacity"),
            (506_028, "capacity that is kept for crashing apps"),
            (606_311, "ports for the holds of two roles"),
            (607_089, "an update that waits for what another app holds"),
            (620_515, "a vacancy beside a guarantee that is not met"),
            (
                622_643,
                "a job that preempts the last instance for a domain",
            ),
            (623_867, "even groups beside idle held capacity"),
            (627_786, "a crashing app whose deployment is paused"),
            (628_879, "a vacancy that only a victim can complete"),
            (649_524, "an unchanged app that waits for an earlier step"),
            (663_600, "the next attempt of a crashing app"),
            (669_777, "a waiting app that takes what scaling down frees"),
            (710_149, "an app that moves while its dependency is down"),
            (745_543, "victims, with a quota and reserved resources"),
            (763_705, "a drain beside a lost host of the network"),
            (764_664, "an open deployment that is rolled back"),
            (
                781_139,
                "even groups that are claimed before they become uneven",
            ),
            (784_715, "a dependent that cannot restart on its host"),
            (
                784_819,
                "a loss that preempts the last instance for a domain",
            ),
            (841_425, "apps that start when a search for volumes ends"),
            (869_563, "reserved resources beside a guarantee"),
            (889_756, "a waiting app that takes the quota of a lost host"),
        ];
        for (seed, cause) in seeds {
            results.add_simulated(seed, directory.path()).unwrap();
            for (tool, score) in &results.scores {
                assert_eq!(score.false_fits, [""; 0], "{tool:?}: {cause}");
            }
        }
    }
}
