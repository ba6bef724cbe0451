//! Tasks that run while faults happen: some run until the end of the test, others for one second.

use super::Options;
use super::checks::{Failure, WAIT_TIMEOUT};
use super::scene::Scene;
use crate::ledger::{Event, Reader, Tasks, rest};
use std::fs;
use std::path::Path;
use std::time::Instant;

/// How many short tasks run at the same time.
const JOBS: usize = 6;

/// One scheduler's tasks: those that it launched, and how many more it was asked to launch.
#[derive(Debug)]
pub struct Launched {
    node: usize,
    reader: Reader,
    /// The tasks that this scheduler has launched, as read from its ledger.
    pub tasks: Tasks,
    /// How many requested launches are not in the scheduler's ledger yet.
    ordered: usize,
}

impl Launched {
    fn new(scene: &Scene, node: usize) -> Launched {
        Launched {
            node,
            reader: Reader::new(&scene.cluster.ledger(node)),
            tasks: Tasks::default(),
            ordered: 0,
        }
    }

    /// Reads the entries that the scheduler has added to its ledger since the last call, and
    /// updates the known tasks and the number of requested launches.
    fn catch_up(&mut self) -> Result<(), String> {
        for entry in self.reader.read().map_err(|error| error.to_string())? {
            match entry.event {
                Event::Launch { .. } => self.ordered = self.ordered.saturating_sub(1),
                // The scheduler launches a dropped task again, with another id.
                Event::Dropped { .. } => self.ordered += 1,
                // The scheduler was restarted, and has forgotten the launches that were requested
                // earlier.
                Event::Started => self.ordered = 0,
                _ => {}
            }
            self.tasks.note(&entry);
        }
        Ok(())
    }

    /// Requests more tasks, so that `wanted` tasks run.
    fn top_up(&mut self, scene: &mut Scene, wanted: usize) -> Result<(), String> {
        self.catch_up()?;
        let missing = wanted.saturating_sub(self.tasks.live() + self.ordered);
        // If the scheduler is not running, the missing tasks are requested later.
        if missing > 0 && scene.cluster.launch(self.node, missing).is_ok() {
            self.ordered += missing;
        }
        Ok(())
    }
}

/// All tasks of a soak.
#[derive(Debug)]
pub struct Work {
    /// The launched tasks that keep running for the whole test.
    pub services: Launched,
    /// The short tasks, each of which runs for one second.
    pub jobs: Launched,
    wanted: usize,
}

impl Work {
    /// Waits until the cluster has a leader, all agents are registered, and the long-running tasks
    /// are running.
    ///
    /// # Errors
    /// When they are not running in time.
    pub async fn start(scene: &mut Scene, options: &Options) -> Result<Work, String> {
        let (leader, _) = scene.cluster.wait_for_leader(WAIT_TIMEOUT).await?;
        scene.cluster.wait_for_agents(leader, WAIT_TIMEOUT).await?;
        let mut work = Work {
            services: Launched::new(scene, scene.services),
            jobs: Launched::new(scene, scene.jobs),
            wanted: options.services,
        };
        let start = Instant::now();
        while work.services.tasks.count("TASK_RUNNING") < options.services {
            work.top_up_all(scene)?;
            if start.elapsed() > WAIT_TIMEOUT {
                let tasks = &work.services.tasks.all;
                return Err(format!("the first tasks do not run: {tasks:?}"));
            }
            rest().await;
        }
        Ok(work)
    }

    /// Requests new tasks for those that have ended.
    ///
    /// # Errors
    /// When a ledger cannot be read.
    pub fn top_up_all(&mut self, scene: &mut Scene) -> Result<(), String> {
        self.services.top_up(scene, self.wanted)?;
        self.jobs.top_up(scene, JOBS)
    }

    /// How many tasks were launched.
    #[must_use]
    pub fn launched(&self) -> usize {
        self.services.tasks.all.len() + self.jobs.tasks.all.len()
    }

    /// Waits until a new short task was launched and has finished, which shows that the whole
    /// cluster works again, and until every long task runs.
    ///
    /// # Errors
    /// When this takes too long.
    pub async fn flows(&mut self, scene: &mut Scene) -> Result<(), Failure> {
        let start = Instant::now();
        self.top_up_all(scene).map_err(Failure::harness)?;
        let newest = self.jobs.tasks.all.keys().next_back().cloned();
        loop {
            self.top_up_all(scene).map_err(Failure::harness)?;
            let mut newer = self.jobs.tasks.all.iter().rev();
            let mut newer = newer
                .by_ref()
                .take_while(|(id, _)| Some(*id) != newest.as_ref());
            let finished = newer.any(|(_, task)| task.state() == "TASK_FINISHED");
            let running = self.services.tasks.count("TASK_RUNNING");
            if finished && running >= self.wanted {
                return Ok(());
            }
            if start.elapsed() > WAIT_TIMEOUT {
                let not_running: Vec<_> = self
                    .services
                    .tasks
                    .all
                    .iter()
                    .filter(|(_, task)| task.state() != "TASK_RUNNING")
                    .collect();
                return Err(Failure::new(
                    "tasks are launched and run once all faults are over",
                    &format!(
                        "after {} s: {running} of {} services run (others: {not_running:?}), \
                         new jobs have finished: {finished}",
                        WAIT_TIMEOUT.as_secs(),
                        self.wanted
                    ),
                ));
            }
            rest().await;
        }
    }

    /// Compares the states that the schedulers received with the files in which the tasks recorded
    /// their runs.
    ///
    /// # Errors
    /// The first task that was lost, ran twice or ended in a wrong state.
    pub fn check(&mut self, runs: &Path) -> Result<(), Failure> {
        for launched in [&mut self.services, &mut self.jobs] {
            launched.catch_up().map_err(Failure::harness)?;
            if let Some(wrong) = launched.tasks.wrong.first() {
                return Err(Failure::new("a task has one end, and keeps it", wrong));
            }
        }
        for (launched, directory, whole) in [
            (&self.services, "services", "run\n"),
            (&self.jobs, "jobs", "run\nend\n"),
        ] {
            for (id, task) in &launched.tasks.all {
                let wrote = fs::read_to_string(runs.join(directory).join(id)).unwrap_or_default();
                let fine = match task.end.as_deref() {
                    // Only a job may finish, and it must have written its whole output. A service
                    // must never finish.
                    Some("TASK_FINISHED") => directory == "jobs" && wrote == whole,
                    // The master reported the launch as lost. The task must then never have run,
                    // because the scheduler is free to launch it again.
                    Some("TASK_DROPPED" | "TASK_GONE" | "TASK_LOST" | "TASK_UNKNOWN") => {
                        wrote.is_empty()
                    }
                    Some(_) => false,
                    None => whole.starts_with(&wrote),
                };
                if !fine {
                    let at = &task.agent;
                    let seen = format!(
                        "{directory}/{id} wrote {wrote:?} on {at}: {:?}",
                        task.states
                    );
                    let promise = "a task runs once, to its own end, or never";
                    return Err(Failure::new(promise, &seen));
                }
            }
        }
        Ok(())
    }

    /// Tears both frameworks down, and waits until their tasks are gone.
    ///
    /// # Errors
    /// When some of their tasks remain.
    pub async fn finish(&mut self, scene: &mut Scene) -> Result<(), Failure> {
        let start = Instant::now();
        while self.jobs.tasks.live() > 0 {
            self.jobs.catch_up().map_err(Failure::harness)?;
            if start.elapsed() > WAIT_TIMEOUT {
                let live: Vec<_> = self
                    .jobs
                    .tasks
                    .all
                    .iter()
                    .filter(|(_, task)| task.end.is_none())
                    .collect();
                return Err(Failure::new("every task has an end", &format!("{live:?}")));
            }
            rest().await;
        }
        self.check(&scene.runs)?;
        for node in [scene.services, scene.jobs] {
            let torn_down = scene.cluster.teardown(node).await;
            torn_down.map_err(|why| Failure::new("a framework can be torn down", &why))?;
        }
        let start = Instant::now();
        loop {
            let left = scene.tasks_left().map_err(Failure::harness)?;
            if left.is_empty() {
                return Ok(());
            }
            if start.elapsed() > WAIT_TIMEOUT {
                let promise = "a teardown ends all tasks of the framework";
                return Err(Failure::new(promise, &format!("still there: {left:?}")));
            }
            rest().await;
        }
    }
}
