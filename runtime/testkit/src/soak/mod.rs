//! The soak test: rounds of random faults on a cluster that is under constant load.
//!
//! While operators write to the registry and schedulers launch tasks, each round draws faults from
//! the seed, injects and heals them, waits until the cluster has recovered, and checks its
//! guarantees. See [`plan::survivable`] for the faults, and [`checks`] for the guarantees.

pub mod apps;
pub mod checks;
pub mod plan;
pub mod recovery;
pub mod scene;
mod work;

use crate::random::Random;
use crate::writes::{Count, Writers};
use checks::{Failure, Usages};
use plan::{Fault, Target, draw};
use recovery::{Lost, Recovery, Watch};
use scene::{Begun, Scene};
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use work::Work;

/// The settings of a soak test.
#[derive(Clone, Debug)]
pub struct Options {
    /// The binary under test.
    pub binary: PathBuf,
    /// The directory for the nodes' directories and logs.
    pub directory: PathBuf,
    /// The seed from which all faults are randomly generated.
    pub seed: u64,
    /// The number of the first round to run. The faults of a round depend only on the seed and this
    /// number, so a single round can be repeated.
    pub first_round: u64,
    /// The kinds of faults to inject, by the names that [`plan::kinds`] lists. If this is empty,
    /// faults of all kinds are injected.
    pub only: Vec<String>,
    /// How long the soak test runs. No new round of faults begins after this time.
    pub time: Duration,
    /// The number of masters in the cluster under test.
    pub masters: usize,
    /// The number of agents in the test cluster.
    pub agents: usize,
    /// The number of long-running tasks, which must run for the whole test.
    pub services: usize,
    /// How many operators write to the registry at once.
    pub writers: usize,
    /// How long the certificates of a secure cluster last; `None` for an insecure cluster.
    pub secure: Option<Duration>,
    /// Whether the [`apps`] run too. They need root, a secure cluster, Python, and the programs of
    /// the cluster network.
    pub apps: bool,
    /// Set this to end the test early, with the results so far.
    pub stop: Arc<AtomicBool>,
}

/// The record of one fault that the soak test injected, and of how the cluster recovered from it.
#[derive(Clone, Debug, Serialize)]
pub struct Seen {
    /// The number of the test round in which the fault was injected.
    pub round: u64,
    /// When the fault began, in seconds since the start of the test.
    pub at_s: f64,
    /// The kind of fault, such as `leader cut off`.
    pub kind: String,
    /// The names of the nodes into which the fault was injected.
    pub nodes: Vec<String>,
    /// How long the fault lasted, in seconds.
    pub lasted_s: f64,
    /// Whether this fault was the only one injected in its round of the soak test.
    pub alone: bool,
    /// How the cluster recovered. Only measured if the fault was the only one of its round.
    pub recovery: Recovery,
}

/// The results of a soak test: its faults, and statistics about the run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Outcome {
    /// All faults that the soak test injected.
    pub faults: Vec<Seen>,
    /// How many rounds were completed.
    pub rounds: u64,
    /// How long the soak test ran, in seconds.
    pub seconds: f64,
    /// Counts of the writes to the registry that simulated operators sent during the test.
    pub writes: Count,
    /// How many tasks were launched.
    pub tasks: usize,
    /// What the apps have done, if they ran.
    pub apps: Option<apps::Count>,
    /// The most memory, open files and threads that any node has used at the end of a round.
    pub usage: Usages,
    /// The kinds of faults that the test left out, because this host does not allow them.
    pub left_out: Vec<String>,
    /// The result of replaying each node's flight recording.
    pub replays: Vec<String>,
    /// The first violated guarantee, if any. The test stops there.
    pub failure: Option<Failure>,
}

/// Runs rounds until the time is up, a guarantee is violated or a stop is requested. Then stops the
/// cluster and checks that nothing is left of it. Calls `tell` after each fault.
///
/// # Errors
/// When the cluster cannot be started, or a fault is not possible on this host.
pub async fn run(options: &Options, tell: &mut dyn FnMut(&Seen)) -> Result<Outcome, String> {
    let failed = |what: &str, error: &dyn std::fmt::Display| format!("{what}: {error}");
    let mut scene =
        Scene::start(options).map_err(|error| failed("cannot start the cluster", &error))?;
    let mut outcome = Outcome {
        left_out: scene.allowed.left_out(),
        ..Outcome::default()
    };
    let mut work = Work::start(&mut scene, options).await?;
    if let Some(apps) = &mut scene.apps
        && let Err(failure) = apps.deploy().await
    {
        outcome.failure = Some(failure);
        return Ok(outcome);
    }
    let addresses = scene.cluster.masters();
    let client = scene.cluster.client();
    let writers = Writers::start(client, &addresses, options.writers, options.seed);
    // Start the clock only now. On a busy host, starting the cluster could use up all the time of a
    // short test.
    let mut round = options.first_round;
    let start = Instant::now();
    while start.elapsed() < options.time && !options.stop.load(Ordering::Relaxed) {
        let done = Round {
            options,
            scene: &mut scene,
            work: &mut work,
            number: round,
            start,
        };
        for seen in done.run().await? {
            tell(&seen);
            outcome.faults.push(seen);
        }
        let checked = checks::after_round(&mut scene, &mut work, &writers, &mut outcome.usage);
        if let Err(failure) = checked.await {
            outcome.failure = Some(failure);
            break;
        }
        round += 1;
        outcome.rounds += 1;
    }
    outcome.writes = writers.count();
    let written = writers.stop().await;
    if outcome.failure.is_none() {
        outcome.failure = checks::at_the_end(&mut scene, &written).await.err();
    }
    if let Some(apps) = &mut scene.apps {
        if outcome.failure.is_none() {
            outcome.failure = apps.finish(&scene.cluster).await.err();
        }
        outcome.apps = Some(apps.count);
    }
    if outcome.failure.is_none() {
        outcome.failure = work.finish(&mut scene).await.err();
    }
    outcome.tasks = work.launched();
    if outcome.failure.is_some() {
        scene.keep_small_disks();
    }
    let nodes = 0..scene.cluster.nodes();
    let work_dirs: Vec<PathBuf> = nodes.map(|node| scene.cluster.work_dir(node)).collect();
    drop(scene);
    if outcome.failure.is_none() {
        outcome.failure = checks::replay(&options.binary, &work_dirs, &mut outcome.replays).err();
    }
    if outcome.failure.is_none() {
        outcome.failure = checks::left_behind(&options.directory).await.err();
    }
    outcome.seconds = start.elapsed().as_secs_f64();
    Ok(outcome)
}

/// The state of one round of the soak test.
struct Round<'a> {
    options: &'a Options,
    scene: &'a mut Scene,
    work: &'a mut Work,
    number: u64,
    start: Instant,
}

/// A step of a round: the fault with this index begins, or ends.
#[derive(Clone, Copy, Debug)]
enum Step {
    Begin(usize),
    End(usize),
}

impl Round<'_> {
    async fn run(mut self) -> Result<Vec<Seen>, String> {
        let Options {
            seed,
            masters,
            agents,
            ..
        } = *self.options;
        let allowed = self.scene.allowed;
        let only = &self.options.only;
        let faults = draw((seed, self.number), (masters, agents), allowed, only);
        if faults.is_empty() {
            return Err(format!("this host allows none of {}", only.join(", ")));
        }
        let (leader, _) = self
            .scene
            .cluster
            .wait_for_leader(checks::WAIT_TIMEOUT)
            .await?;
        let alone = faults.len() == 1;
        let ledger = self.scene.cluster.ledger(self.scene.services);
        let watch = Watch {
            client: self.scene.cluster.client().clone(),
            masters: self.scene.cluster.masters(),
            agents,
            tasks: self.options.services,
            ledger: &ledger,
        };
        let (count_from, counted) = oneshot::channel::<Lost>();
        let watching = async {
            match counted.await {
                Ok(lost) if alone => watch.recovery(&lost).await,
                _ => Recovery::default(),
            }
        };
        let (seen, recovery) = tokio::join!(self.perform(&faults, leader, count_from), watching);
        let mut seen = seen?;
        if let [only] = &mut seen[..] {
            only.recovery = recovery;
        }
        Ok(seen)
    }

    /// Begins and ends the faults of this round. If the leader fails, another master can take over
    /// while the fault lasts, so the recovery is measured from the start of the fault. Otherwise it
    /// is measured from the end of the first fault.
    async fn perform(
        &mut self,
        faults: &[Fault],
        leader: usize,
        count_from: oneshot::Sender<Lost>,
    ) -> Result<Vec<Seen>, String> {
        let mut random = Random::new(self.options.seed ^ 1, self.number);
        let mut count_from = Some(count_from);
        let round_start = Instant::now();
        let mut begun: Vec<Option<(Begun, Instant)>> = faults.iter().map(|_| None).collect();
        let mut seen = Vec::new();
        for (at, step) in steps(faults) {
            while round_start.elapsed() < at && !self.options.stop.load(Ordering::Relaxed) {
                self.work.top_up_all(self.scene)?;
                let left = at.saturating_sub(round_start.elapsed());
                tokio::time::sleep(left.min(Duration::from_millis(200))).await;
            }
            match step {
                Step::Begin(index) => {
                    let fault = &faults[index];
                    let busy: Vec<usize> = begun
                        .iter()
                        .flatten()
                        .flat_map(|(b, _)| b.nodes.clone())
                        .collect();
                    let began = Instant::now();
                    let now = self
                        .scene
                        .begin(fault, leader, &busy, &mut random)
                        .map_err(|error| format!("{}: {error}", fault.kind()))?;
                    if fault.target == Target::Leader
                        && let Some(begun) = &now
                        && let Some(count_from) = count_from.take()
                    {
                        // Ignore errors: in a round with several faults, recovery is not measured,
                        // so the receiver was dropped.
                        let _ = count_from.send(Lost {
                            leader: true,
                            nodes: begun.nodes.clone(),
                            lasts: fault.lasts,
                        });
                    }
                    begun[index] = now.map(|begun| (begun, began));
                }
                Step::End(index) => {
                    let fault = &faults[index];
                    let Some((ending, began)) = begun[index].take() else {
                        continue;
                    };
                    let ended = self.scene.end(&ending);
                    ended.map_err(|error| format!("{}: {error}", fault.kind()))?;
                    if let Some(count_from) = count_from.take() {
                        let _ = count_from.send(Lost {
                            leader: fault.target == Target::Masters,
                            ..Lost::default()
                        });
                    }
                    let name = |node: &usize| self.scene.cluster.name(*node).to_owned();
                    seen.push(Seen {
                        round: self.number,
                        at_s: (began - self.start).as_secs_f64(),
                        kind: fault.kind(),
                        nodes: ending.nodes.iter().map(name).collect(),
                        lasted_s: began.elapsed().as_secs_f64(),
                        alone: faults.len() == 1,
                        recovery: Recovery::default(),
                    });
                }
            }
        }
        Ok(seen)
    }
}

/// When each fault of the round begins and ends, ordered by time.
fn steps(faults: &[Fault]) -> Vec<(Duration, Step)> {
    let mut steps = Vec::new();
    for (index, fault) in faults.iter().enumerate() {
        steps.push((fault.after, Step::Begin(index)));
        steps.push((fault.after + fault.lasts, Step::End(index)));
    }
    steps.sort_by_key(|(at, _)| *at);
    steps
}
