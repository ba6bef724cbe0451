//! Runs many containers of all kinds, and randomly kills tasks, their programs and helper
//! processes, watchdogs, the agent and Docker Engine.
//!
//! Afterwards each task must be in one terminal state that matches what happened to it ([`trial`]),
//! and nothing may be left: no process, mount, cgroup, network, firewall rule or file.

pub mod plan;
mod scene;
mod strike;
pub mod trial;
mod turns;

use crate::framework::{Framework, Received, amount};
use crate::random::Random;
use plan::{Kind, PROGRESS, Victim, draw};
use scene::Scene;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use trial::{Event, Trial};

/// After this long without an event, the unfinished tasks count as lost.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// The settings of one run of the container test.
#[derive(Clone, Debug)]
pub struct Options {
    /// The binary under test.
    pub binary: PathBuf,
    /// The directory for the nodes' directories and logs.
    pub directory: PathBuf,
    /// The random seed that determines all containers and kills.
    pub seed: u64,
    /// How many containers to run.
    pub containers: usize,
    /// How many containers run at the same time.
    pub at_once: usize,
}

/// The results of one run of the container test.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Outcome {
    /// How many containers there were of each kind.
    pub kinds: BTreeMap<Kind, usize>,
    /// The number of Docker containers that were launched while Docker Engine was restarting.
    pub without_engine: usize,
    /// How many tasks ended in each state.
    pub ends: BTreeMap<String, usize>,
    /// How often each kind of process was killed.
    pub kills: BTreeMap<String, usize>,
    /// The kinds of containers that this host does not allow, with the reason.
    pub left_out: Vec<String>,
    /// The duration of the whole test, in seconds.
    pub seconds: f64,
    /// What was wrong, the most important finding first.
    pub failures: Vec<String>,
    /// The number of failures of each kind.
    pub failure_kinds: BTreeMap<String, usize>,
}

impl Outcome {
    fn fail(&mut self, kind: &str, finding: String) {
        *self.failure_kinds.entry(kind.to_owned()).or_default() += 1;
        self.failures.push(finding);
    }
}

/// An action that is scheduled for later.
#[derive(Clone, Debug)]
enum Due {
    /// Kill the given victim, which is a part of the container of the task with this id.
    Strike(String, Victim),
    /// Start the agent again.
    Agent,
}

struct Run<'a> {
    options: &'a Options,
    scene: Scene,
    frameworks: Vec<Framework>,
    events: Receiver<Received>,
    random: Random,
    trials: BTreeMap<String, Trial>,
    live: usize,
    /// The sequence number of the next task to generate.
    next: u64,
    due: BTreeMap<(Instant, u64), Due>,
    /// How many kills of the watchdog, the agent and the engine have been due so far.
    turns: [usize; 3],
    is_agent_away: bool,
    /// Whether Docker Engine has not answered since it was killed.
    may_lack_engine: bool,
    /// For each of the two frameworks, whether its offers may date from before the agent was last
    /// killed. This stays true until a task that it launched after the kill has run.
    may_be_stale: [bool; 2],
    outcome: Outcome,
}

/// Runs the containers, and returns when nothing is left of them or when that took too long.
///
/// # Errors
/// When this process is not root, or a node does not start.
pub fn run(options: &Options) -> Result<Outcome, String> {
    // Run in a new thread, because entering the namespaces affects the calling thread.
    let options = options.clone();
    let running = std::thread::spawn(move || {
        scene::separate().map_err(|error| format!("cannot separate from the host: {error}"))?;
        let start = Instant::now();
        let mut run = Run::start(&options)?;
        if let Err(failure) = run.drive() {
            run.outcome.fail("the run was given up", failure);
        }
        run.judge();
        run.frameworks.clear();
        if let Err(left) = run.scene.finish() {
            let finding = format!("this is left:\n{left}");
            run.outcome.fail("something is left", finding);
        }
        run.outcome.seconds = start.elapsed().as_secs_f64();
        Ok(run.outcome)
    });
    running
        .join()
        .map_err(|_| String::from("the harness panicked"))?
}

impl Run<'_> {
    fn start(options: &Options) -> Result<Run<'_>, String> {
        let scene = Scene::start(&options.binary, &options.directory)?;
        let (sender, events) = channel();
        // The tasks of the first framework survive an agent restart.
        let subscribe = |(number, checkpoint)| {
            Framework::subscribe(&scene.master(), number, checkpoint, sender.clone())
        };
        let frameworks: Result<Vec<_>, _> =
            [(0, true), (1, false)].into_iter().map(subscribe).collect();
        Ok(Run {
            options,
            frameworks: frameworks.map_err(|error| error.to_string())?,
            events,
            random: Random::new(options.seed, u64::MAX),
            trials: BTreeMap::new(),
            live: 0,
            next: 0,
            due: BTreeMap::new(),
            turns: [0; 3],
            is_agent_away: false,
            may_lack_engine: false,
            may_be_stale: [false; 2],
            outcome: Outcome {
                left_out: scene.left_out.clone(),
                ..Outcome::default()
            },
            scene,
        })
    }

    /// Runs until all tasks have ended.
    fn drive(&mut self) -> Result<(), String> {
        let mut last = Instant::now();
        while self.trials.len() < self.options.containers || self.live > 0 {
            self.act().map_err(|error| error.to_string())?;
            let next = self.due.keys().next().map(|(at, _)| *at);
            let rest = next.map_or(WAIT_TIMEOUT, |at| {
                at.saturating_duration_since(Instant::now())
            });
            match self
                .events
                .recv_timeout(rest.min(Duration::from_millis(200)))
            {
                Ok((framework, event)) => {
                    if event["type"] == "UPDATE" {
                        last = Instant::now();
                    }
                    self.receive(framework, &event)?;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(String::from("the master is gone"));
                }
            }
            if last.elapsed() > WAIT_TIMEOUT {
                return Err(self.lost());
            }
        }
        Ok(())
    }

    fn lost(&self) -> String {
        let live = self
            .trials
            .iter()
            .filter(|(_, trial)| trial.end().is_none())
            .map(|(id, trial)| format!("{id}: {trial:?}"));
        let live: Vec<String> = live.take(10).collect();
        format!("{} tasks do not end:\n{}", self.live, live.join("\n"))
    }

    fn receive(&mut self, framework: usize, event: &Value) -> Result<(), String> {
        let done = match event["type"].as_str().unwrap_or_default() {
            "OFFERS" => {
                let offers = event["offers"]["offers"].as_array().into_iter().flatten();
                offers
                    .into_iter()
                    .try_for_each(|offer| self.answer(framework, offer))
            }
            "UPDATE" => {
                let status = &event["update"]["status"];
                self.note(status)?;
                self.frameworks[framework].acknowledge(status)
            }
            "ERROR" => return Err(format!("framework {framework}: {event}")),
            _ => Ok(()),
        };
        done.map_err(|error| error.to_string())
    }

    /// Launches tasks on an offer, unless the limit on tasks is reached.
    fn answer(&mut self, framework: usize, offer: &Value) -> std::io::Result<()> {
        let mut operations = Vec::new();
        // Launch only on large offers. The resources freed by one task may be offered separately,
        // and are too few for the next launch.
        let mut resources = offer["resources"].as_array().into_iter().flatten();
        let is_large = resources
            .any(|item| item["name"] == "cpus" && item["scalar"]["value"].as_f64() > Some(10.0));
        while is_large
            && self.live < self.options.at_once
            && self.trials.len() < self.options.containers
        {
            let drafts = draw((self.options.seed, self.next), &self.scene.allowed);
            // One task in eight uses the framework without checkpointing, and dies with its agent.
            if (self.next % 8 == 7) != (framework == 1) {
                // This task belongs to the other framework, which launches it when it receives its
                // next offer.
                break;
            }
            operations.push(self.launch(framework, offer, drafts));
            self.next += 1;
        }
        let answer = json!({
            "offer_ids": [offer["id"]],
            "operations": operations,
            "filters": { "refuse_seconds": 0.02 },
        });
        self.frameworks[framework].call("ACCEPT", answer)?;
        self.kill_by_turns()
    }

    fn launch(&mut self, framework: usize, offer: &Value, drafts: Vec<plan::Draft>) -> Value {
        let is_group = drafts
            .first()
            .is_some_and(|draft| draft.kind == Kind::Group);
        let number = self.next;
        let agent_id = &offer["agent_id"];
        let executor = match is_group {
            true => format!("group-{number}"),
            false => format!("task-{number}"),
        };
        let mut tasks = Vec::new();
        for (index, draft) in drafts.into_iter().enumerate() {
            let id = match is_group {
                true => format!("task-{number}-{index}"),
                false => executor.clone(),
            };
            tasks.push(draft.task(&id, agent_id, &self.scene.allowed));
            *self.outcome.kinds.entry(draft.kind).or_default() += 1;
            if let Some((Victim::Task, after)) = draft.strike {
                self.later(after, Due::Strike(id.clone(), Victim::Task));
            }
            self.live += 1;
            let stale = self.may_be_stale[framework].then_some(Event::OfferMayBeStale);
            let is_docker = draft.kind == Kind::Docker;
            if is_docker && self.may_lack_engine {
                self.may_lack_engine = !self.scene.has_engine();
            }
            let down = (is_docker && self.may_lack_engine).then_some(Event::EngineMayBeDown);
            self.outcome.without_engine += usize::from(down.is_some());
            let trial = Trial {
                draft,
                framework,
                executor: executor.clone(),
                agent: agent_id["value"].as_str().unwrap_or_default().to_owned(),
                checkpoint: framework == 0,
                container: None,
                events: stale.into_iter().chain(down).collect(),
                states: Vec::new(),
            };
            self.trials.insert(id, trial);
        }
        if !is_group {
            return json!({ "type": "LAUNCH", "launch": { "task_infos": tasks } });
        }
        let executor = json!({
            "type": "DEFAULT",
            "executor_id": { "value": executor },
            "framework_id": { "value": self.frameworks[framework].id },
            "resources": [amount("cpus", 0.01), amount("mem", 32.0), amount("disk", 1.0)],
        });
        json!({ "type": "LAUNCH_GROUP", "launch_group": {
            "executor": executor, "task_group": { "tasks": tasks },
        } })
    }

    /// Records a status update in the trial of the task that it is about. Fails if that task was
    /// never launched, or if the trial rejects the update.
    fn note(&mut self, status: &Value) -> Result<(), String> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let id = text(&status["task_id"]["value"]);
        let state = text(&status["state"]);
        let trial = self
            .trials
            .get_mut(&id)
            .ok_or_else(|| format!("{id}, which was never launched, is {state}"))?;
        let had_ended = trial.end().is_some();
        let noted = trial.note(&state, &text(&status["message"]));
        noted.map_err(|why| format!("{id}: {why}: {trial:?}"))?;
        if trial.end().is_some() && !had_ended {
            self.live -= 1;
            *self.outcome.ends.entry(state).or_default() += 1;
        } else if state == "TASK_RUNNING" && trial.container.is_none() {
            if !trial.events.contains(&Event::AgentKilledBefore) {
                self.may_be_stale[trial.framework] = false;
            }
            let container = &status["container_status"]["container_id"]["value"];
            trial.container = container.as_str().map(str::to_owned);
            let strike = trial
                .draft
                .strike
                .filter(|(victim, _)| *victim != Victim::Task);
            if let Some((victim, after)) = strike {
                self.later(after, Due::Strike(id, victim));
            }
        }
        Ok(())
    }

    /// Checks each task's terminal state against what happened to it.
    fn judge(&mut self) {
        let mut groups: BTreeMap<&str, Vec<&Trial>> = BTreeMap::new();
        for trial in self.trials.values() {
            groups.entry(&trial.executor).or_default().push(trial);
        }
        for (id, trial) in self
            .trials
            .iter()
            .filter(|(_, trial)| trial.end().is_some())
        {
            let framework = &self.frameworks[trial.framework].id;
            let written = |file| self.scene.written((id.as_str(), trial), framework, file);
            let all = groups.get(trial.executor.as_str()).into_iter().flatten();
            let others: Vec<&Trial> = all
                .filter(|other| !std::ptr::eq(**other, trial))
                .copied()
                .collect();
            if let Err(why) = trial.judge(&written(PROGRESS), &written("stdout"), &others) {
                let end = trial.end().unwrap_or_default();
                let kind = format!("{:?}, {end}: {why}", trial.draft.kind);
                self.outcome.fail(&kind, format!("{id}: {why}: {trial:?}"));
            }
        }
    }
}
