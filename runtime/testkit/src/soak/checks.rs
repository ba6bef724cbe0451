//! What a cluster must guarantee during and after faults, and how that is checked.

use super::scene::Scene;
use super::work::Work;
use crate::left::{self, Usage};
use crate::writes::{Writers, Written};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long the cluster may take to recover once all faults are over. This is long, because the
/// host may be busy with other work.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// How many files a node of a small cluster may have open.
const FILES_MAX: u64 = 400;

/// How much resident memory a node of a small cluster may use, in KiB.
const RESIDENT_MAX: u64 = 400 << 10;

/// A violated guarantee.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    /// A description of the guarantee that was violated.
    pub promised: String,
    /// What the test observed instead of the guaranteed behaviour.
    pub seen: String,
}

impl Failure {
    /// Creates a failure from a guarantee and what was observed instead.
    #[must_use]
    pub fn new(promised: &str, seen: &str) -> Failure {
        Failure {
            promised: promised.to_owned(),
            seen: seen.to_owned(),
        }
    }

    /// Creates a failure for an error of the test itself, not of the cluster.
    #[must_use]
    // Taken by value, so that callers can write `map_err(harness)`.
    #[allow(clippy::needless_pass_by_value)]
    pub fn harness(why: impl ToString) -> Failure {
        Failure::new("the harness can read what it needs", &why.to_string())
    }
}

/// The most memory, open files and threads that any node has used, for each kind of node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Usages {
    /// The peak usage of memory, open files and threads, for each kind of node.
    pub most: BTreeMap<String, Usage>,
}

/// Waits until the cluster has recovered from a round, then checks everything that can be checked
/// while it is running.
///
/// # Errors
/// The first violated guarantee.
pub async fn after_round(
    scene: &mut Scene,
    work: &mut Work,
    writers: &Writers,
    usages: &mut Usages,
) -> Result<(), Failure> {
    let cluster = &mut scene.cluster;
    for node in 0..cluster.nodes() {
        if let Some(status) = cluster.ended(node).map_err(Failure::harness)? {
            let seen = format!("{} exited unexpectedly:  {status}", cluster.name(node));
            return Err(Failure::new("no fault of others ends a process", &seen));
        }
    }
    let recovered = |result: Result<(), String>| {
        result.map_err(|why| Failure::new("the cluster recovers once all faults are over", &why))
    };
    let leader = cluster.wait_for_leader(WAIT_TIMEOUT).await;
    recovered(leader.map(drop))?;
    recovered(cluster.wait_for_replicas(WAIT_TIMEOUT).await)?;
    recovered(cluster.wait_for_all_agents(WAIT_TIMEOUT).await)?;
    recovered(cluster.wait_for_answers(WAIT_TIMEOUT).await)?;
    work.flows(scene).await?;
    work.check(&scene.runs)?;
    if let Some(apps) = &mut scene.apps {
        apps.check().await?;
    }
    if let Some(wrong) = writers.wrong().first() {
        return Err(Failure::new("an acknowledged write survives", wrong));
    }
    invariants(scene).await?;
    usage(scene, usages)
}

/// Checks the invariants of each node, which the nodes evaluate themselves.
async fn invariants(scene: &Scene) -> Result<(), Failure> {
    let cluster = &scene.cluster;
    for node in 0..cluster.agents().end {
        let found = cluster.ask(node, "/debug/invariants").await;
        let violations = found.as_ref().map(|found| &found["violations"]);
        if violations
            .and_then(|list| list.as_array())
            .is_none_or(|list| !list.is_empty())
        {
            let seen = format!("{} answers {found:?}", cluster.name(node));
            return Err(Failure::new("every node's invariants hold", &seen));
        }
    }
    Ok(())
}

fn usage(scene: &Scene, usages: &mut Usages) -> Result<(), Failure> {
    let cluster = &scene.cluster;
    for node in 0..cluster.agents().end {
        let Some(pid) = cluster.pid(node) else {
            continue;
        };
        let now = left::usage(pid).map_err(Failure::harness)?;
        let name = cluster.name(node);
        let kind = name.rsplit_once('-').map_or(name, |(kind, _)| kind);
        let most = usages.most.entry(kind.to_owned()).or_default();
        most.resident_kib = most.resident_kib.max(now.resident_kib);
        most.files = most.files.max(now.files);
        most.threads = most.threads.max(now.threads);
        if now.files > FILES_MAX || now.resident_kib > RESIDENT_MAX {
            let seen = format!("{name} uses {now:?}");
            let promise = "open files and memory do not grow with the number of faults";
            return Err(Failure::new(promise, &seen));
        }
    }
    Ok(())
}

/// Kills the current leader once for each master, and compares what each new leader returns with
/// the acknowledged writes. This detects masters whose logs have diverged.
///
/// # Errors
/// The first wrong value.
pub async fn at_the_end(scene: &mut Scene, written: &Written) -> Result<(), Failure> {
    let cluster = &mut scene.cluster;
    for _ in 0..cluster.masters().len() {
        let waited = cluster.wait_for_leader(WAIT_TIMEOUT).await;
        let recovered = "a killed leader is replaced";
        let (leader, _) = waited.map_err(|why| Failure::new(recovered, &why))?;
        let checked = written.check().await;
        checked.map_err(|why| {
            let name = cluster.name(leader);
            let seen = format!("{why}; {name} leads");
            Failure::new("an acknowledged write survives", &seen)
        })?;
        cluster.kill(leader).map_err(Failure::harness)?;
        let others = cluster.wait_for_leader_but(&[leader], WAIT_TIMEOUT).await;
        others.map_err(|why| Failure::new(recovered, &why))?;
        cluster.restart(leader).map_err(Failure::harness)?;
        let level = cluster.wait_for_replicas(WAIT_TIMEOUT).await;
        level.map_err(|why| Failure::new("a restarted master catches up", &why))?;
    }
    Ok(())
}

/// Replays the flight recordings in these work directories, and adds the results to `answers`.
/// Nodes on small disks have no recording, because the recorder leaves the space to the journal.
///
/// # Errors
/// The first recording that does not replay with identical effects.
pub fn replay(
    binary: &Path,
    work_dirs: &[PathBuf],
    answers: &mut Vec<String>,
) -> Result<(), Failure> {
    for directory in work_dirs.iter().map(|one| one.join("recording")) {
        let mut files = std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten();
        if !files.any(|file| file.path().extension().is_some_and(|end| end == "segment")) {
            continue;
        }
        let output = Command::new(binary)
            .args(["sim", "replay"])
            .arg(&directory)
            .output()
            .map_err(Failure::harness)?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if !output.status.success() {
            let seen = format!("{}: {text}", directory.display());
            return Err(Failure::new(
                "a flight recording replays identically",
                &seen,
            ));
        }
        let answer = text.lines().take(2).collect::<Vec<_>>().join(" ");
        answers.push(format!("The replay of a flight recording: {answer}"));
    }
    Ok(())
}

/// Checks that no processes and mounts are left of a cluster that has ended.
///
/// # Errors
/// What is left.
pub async fn left_behind(directory: &Path) -> Result<(), Failure> {
    let promise = "nothing is left of a cluster that has ended";
    let start = Instant::now();
    loop {
        let processes =
            left::processes_with(&directory.display().to_string()).map_err(Failure::harness)?;
        let mounts = left::mounts_below(directory).map_err(Failure::harness)?;
        if processes.is_empty() && mounts.is_empty() {
            return Ok(());
        }
        // Killed processes take a moment to disappear, so look again for a while.
        if start.elapsed() > Duration::from_secs(20) {
            let seen = format!("processes: {processes:?}, mounts: {mounts:?}");
            return Err(Failure::new(promise, &seen));
        }
        crate::ledger::rest().await;
    }
}
