//! Generates the random inputs of one lockstep test sequence, in which the job scheduler is
//! compared with its reference model.

mod posts;

use super::definitions::{self, SECRETS};
use super::mix::{Action, Mix};
use super::offers::{AGENTS, Room};
use super::statuses::{self, Kind};
use super::tasks::ARGUMENTS;
use crate::jobs::draw::pick;
use crate::jobs::reference::{News, Plan, Plans, Reference};
use crate::jobs::words;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskStatus;
use tepui_core::rng::Rng;
use tepui_jobs::{Config, Intent, Job, JobName, Orphans, Phase};
use tepui_workload::{DefaultUser, SecretVersions};

/// One input for the scheduler and the reference. Durations and wall clock jumps are in seconds.
#[derive(Debug)]
pub(super) enum Input {
    Wait(u32),
    /// The scheduler's process is suspended for `seconds`.
    Pause {
        seconds: u32,
        jump: i64,
    },
    /// The scheduler is paused for `seconds`, and then receives `input` before its overdue timers
    /// fire.
    BeforeTimers {
        seconds: u32,
        input: Box<Input>,
    },
    FailOver {
        outage: u32,
        jump: i64,
    },
    Teardown,
    Subscribe,
    Disconnect,
    Offer(Vec<Room>),
    Update(Arc<TaskStatus>, News),
    /// The scheduler's call with these launches was dropped.
    Drop(Vec<TaskId>),
    Intent(Intent, Plans),
    /// All secrets, or with `is_partial` only the changed ones.
    Secrets {
        versions: SecretVersions,
        is_partial: bool,
    },
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Input::BeforeTimers { seconds, input } => write!(f, "{seconds} s later, {input}"),
            Input::Update(status, news) => write!(f, "{}: {news:?}", status.task_id),
            Input::Intent(Intent::Post(posts), _) => {
                let jobs = words::list(posts.iter().map(|post| words::job(&post.job)));
                write!(f, "post {jobs:.2000}")
            }
            other => write!(f, "{:.200}", format!("{other:?}")),
        }
    }
}

pub(super) struct Inputs<'a> {
    rng: &'a mut Rng,
    mix: Mix,
    /// How many more random inputs are generated before the test deletes all jobs.
    left: u64,
    /// The inputs that are sent before the randomly generated ones. They are stored in reverse
    /// order.
    prelude: Vec<Input>,
    /// The last definition that was posted under each name. It is often posted again after the job
    /// is deleted.
    posted: BTreeMap<JobName, (Job, Option<Plan>)>,
    /// Every task seen so far in this test run, with its agent.
    tasks: BTreeMap<TaskId, AgentId>,
}

fn name(text: &str) -> JobName {
    JobName::new(text).expect("it is a name")
}

fn request(intent: Intent) -> Input {
    Input::Intent(intent, Plans::new())
}

impl<'a> Inputs<'a> {
    pub fn new(rng: &'a mut Rng, has_drains: bool) -> Inputs<'a> {
        let mix = Mix::draw(rng, has_drains);
        Inputs {
            left: mix.length,
            mix,
            prelude: Vec::new(),
            posted: BTreeMap::new(),
            tasks: BTreeMap::new(),
            rng,
        }
    }

    pub fn config(&mut self) -> Config {
        let rng = &mut *self.rng;
        let users = [
            DefaultUser::Framework,
            DefaultUser::Named("cron".into()),
            DefaultUser::InsteadOfRoot("guest".into()),
        ];
        let config = Config {
            retry_delay: Duration::from_secs(*pick(rng, &[1, 3])),
            disable_after_failures: *pick(rng, &[0, 0, 0, 1, 3]),
            history: *pick(rng, &[0, 2, 5, 12]),
            history_total: *pick(rng, &[4, 16, 1_000]),
            history_bytes_max: if rng.chance(1, 10) { 0 } else { u64::MAX },
            open_runs_max: *pick(rng, &[1, 3, 6, 12]),
            jobs_max: *pick(rng, &[3, 100, 100, 100]),
            user: pick(rng, &users).clone(),
            ..Config::default()
        };
        if config.history_bytes_max == 0 {
            // Record a result for an extra job. The history limit is then already exceeded,
            // whichever job records the next result.
            let job = definitions::plain(name("ballast"));
            let name = job.name.clone();
            self.prelude.push(request(Intent::MarkSuccess { name }));
            self.prelude.push(request(Intent::Post(vec![job.into()])));
        }
        config
    }

    /// Generates the next random input for the scheduler. Returns `None` once no job and no task is
    /// left.
    pub fn next(&mut self, reference: &Reference) -> Option<Input> {
        if let Some(input) = self.prelude.pop() {
            return Some(input);
        }
        for launch in reference.runs().filter_map(|(_, run)| run.launch.as_ref()) {
            let agent_id = launch.agent_id.clone();
            self.tasks.insert(launch.task_id.clone(), agent_id);
        }
        let is_subscribed = reference.shared.subscribed_at.is_some();
        if !is_subscribed && (self.left == 0 || self.rng.chance(1, 3)) {
            return Some(Input::Subscribe);
        }
        if self.left == 0 {
            return self.clean_up(reference);
        }
        self.left -= 1;
        let missing = self
            .mix
            .names
            .iter()
            .find(|it| !reference.jobs.contains_key(*it));
        if let Some(name) = missing.cloned()
            && reference.jobs.len() < reference.shared.config.jobs_max
            && (self.mix.is_stable || self.rng.chance(1, 3))
        {
            return Some(self.create(reference, &name));
        }
        loop {
            let action = *pick(self.rng, &self.mix.actions);
            let input = match self.draw(action, reference) {
                None => continue,
                Some(Input::Offer(_) | Input::Update(..) | Input::Disconnect) if !is_subscribed => {
                    continue;
                }
                Some(input @ (Input::Intent(..) | Input::Secrets { .. } | Input::Update(..))) => {
                    input
                }
                Some(input) => return Some(input),
            };
            if !self.rng.chance(1, 20) {
                return Some(input);
            }
            let seconds = *pick(self.rng, &[1, 2, 5, 15]);
            let input = Box::new(input);
            return Some(Input::BeforeTimers { seconds, input });
        }
    }

    fn clean_up(&mut self, reference: &Reference) -> Option<Input> {
        if let Some(name) = reference.jobs.keys().next().cloned() {
            let orphans = Orphans::Inherit;
            return Some(request(Intent::Delete { name, orphans }));
        }
        let task_id = reference.shared.unwanted.keys().next()?;
        Some(self.update(Kind::Killed, task_id.clone(), reference))
    }

    /// Randomly generates an input of the kind `action`. Returns `None` if the action currently has
    /// nothing to act on.
    fn draw(&mut self, action: Action, reference: &Reference) -> Option<Input> {
        let rng = &mut *self.rng;
        Some(match action {
            Action::Wait => Input::Wait(*pick(rng, &[1, 1, 1, 1, 1, 2, 2, 3, 5, 9])),
            Action::WaitForLimit => {
                let (at, _) = reference.next_limit()?;
                let seconds = at.since(reference.shared.now.mono).as_secs() as u32;
                match seconds {
                    0..30 => Input::Wait(seconds),
                    _ => Input::Pause {
                        seconds: seconds - 1,
                        jump: 0,
                    },
                }
            }
            Action::Pause => Input::Pause {
                seconds: *pick(rng, &[2, 5, 12, 65, 590]),
                jump: 0,
            },
            Action::SetClock => Input::Pause {
                seconds: 1,
                jump: *pick(rng, &[-20, -5, -2, 3, 10, 100]),
            },
            Action::FailOver => Input::FailOver {
                outage: *pick(rng, &[0, 0, 1, 3, 12, 70]),
                jump: *pick(rng, &[0, 0, 0, 0, -1, -6, 2]),
            },
            Action::Teardown => Input::Teardown,
            Action::Disconnect => Input::Disconnect,
            Action::Offer => self.offer(reference)?,
            Action::Update(kind) => {
                let mut tasks = task_ids(reference, |_| true);
                tasks.extend(reference.shared.unwanted.keys().cloned());
                let task_id = self.one_of(&tasks)?;
                self.update(kind, task_id, reference)
            }
            Action::LateUpdate => {
                let task_id = self.any_task()?;
                let kinds = [Kind::Running, Kind::Unreachable, Kind::Finished, Kind::Lost];
                let kind = *pick(self.rng, &kinds);
                self.update(kind, task_id, reference)
            }
            Action::Drop => {
                let mut tasks = task_ids(reference, |phase| phase == Phase::Launched);
                tasks.extend(reference.shared.unwanted.keys().cloned());
                Input::Drop(vec![self.one_of(&tasks)?])
            }
            _ => return self.draw_request(action, reference),
        })
    }

    fn draw_request(&mut self, action: Action, reference: &Reference) -> Option<Input> {
        let name = pick(self.rng, &self.mix.names).clone();
        let rng = &mut *self.rng;
        Some(request(match action {
            Action::Revise if rng.chance(1, 8) => Intent::SetDisabled {
                name,
                disabled: rng.chance(1, 2),
            },
            Action::Revise | Action::Reschedule => {
                let post = self.change(reference, &name, matches!(action, Action::Reschedule))?;
                return Some(self.post(vec![post]));
            }
            Action::PostSeveral => return Some(self.post_several(reference)),
            Action::PostInvalid => {
                let invalid = definitions::invalid(rng, self::name("flawed"));
                let valid = definitions::plain(name);
                Intent::Post(vec![valid.into(), invalid.into()])
            }
            Action::Delete => Intent::Delete {
                name,
                orphans: *pick(rng, &[Orphans::Refuse, Orphans::Inherit]),
            },
            Action::Run => {
                let arguments = match rng.below(40) {
                    0 => "x".repeat(4096),
                    1 => "x".repeat(4097),
                    2 => "\0".into(),
                    3..20 => pick(rng, &ARGUMENTS).0.into(),
                    _ => String::new(),
                };
                Intent::Run { name, arguments }
            }
            Action::MarkSuccess => Intent::MarkSuccess { name },
            Action::Kill if rng.chance(1, 3) => Intent::KillAll,
            Action::Kill => Intent::Kill { name },
            Action::Complete => Intent::Complete {
                status: *pick(rng, &[0, 0, 0, 1, 7, -1]),
                task_id: self.reporting_task(reference)?,
            },
            Action::Progress => Intent::Progress {
                elements: *pick(rng, &[1, 2, 5, 5, u64::MAX]),
                task_id: self.reporting_task(reference)?,
            },
            Action::Secrets => {
                let existing = SECRETS.into_iter().filter(|_| rng.chance(3, 4));
                let versions = existing.map(|secret| (secret.to_owned(), 1));
                let versions = SecretVersions::new(versions.collect());
                let is_partial = rng.chance(1, 3);
                return Some(Input::Secrets {
                    versions,
                    is_partial,
                });
            }
            _ => unreachable!("{action:?} is not a request"),
        }))
    }

    fn one_of(&mut self, tasks: &[TaskId]) -> Option<TaskId> {
        (!tasks.is_empty()).then(|| pick(self.rng, tasks).clone())
    }

    fn any_task(&mut self) -> Option<TaskId> {
        self.one_of(&Vec::from_iter(self.tasks.keys().cloned()))
    }

    fn reporting_task(&mut self, reference: &Reference) -> Option<TaskId> {
        if self.rng.chance(1, 10) {
            return self.any_task();
        }
        self.one_of(&task_ids(reference, |_| true))
    }

    fn update(&mut self, kind: Kind, task_id: TaskId, reference: &Reference) -> Input {
        let mut agent_id = self.tasks.get(&task_id).cloned();
        if self.rng.chance(1, 5) {
            agent_id = None;
        }
        let now = reference.shared.now.wall;
        let (status, news) = statuses::draw(self.rng, kind, task_id, agent_id, now);
        Input::Update(status, news)
    }

    fn offer(&mut self, reference: &Reference) -> Option<Input> {
        let rng = &mut *self.rng;
        let is_awaited = reference.runs().any(|(_, run)| run.launch.is_none());
        let mut rooms = Vec::new();
        for (hostname, _) in AGENTS {
            let cpus = *pick(rng, &[1.0, 2.0, 8.0]);
            let mem = *pick(rng, &[128.0, 600.0, 4096.0]);
            let amounts = [cpus, mem, *pick(rng, &[300.0, 1024.0, 8192.0])];
            if rng.chance(1, 2) {
                rooms.push(Room { hostname, amounts });
            }
        }
        (is_awaited && !rooms.is_empty()).then_some(Input::Offer(rooms))
    }
}

/// The task ids of the current attempts of all runs whose phase satisfies `is_chosen`.
fn task_ids(reference: &Reference, is_chosen: impl Fn(Phase) -> bool) -> Vec<TaskId> {
    let runs = reference.runs().filter(|(_, run)| is_chosen(run.phase));
    let launches = runs.filter_map(|(_, run)| run.launch.as_ref());
    launches.map(|launch| launch.task_id.clone()).collect()
}
