//! Users of the job scheduler whose jobs and submissions mount the site's volumes.
//!
//! In half of the runs the scheduler receives its directives late, so that the master must refuse
//! launches with closed and outdated volumes. The site's checks judge the processes.

use crate::operator::model::{JOB_VOLUMES, SITE, Verdict};
use crate::site::NAME;
use crate::site::driver::view::short_name;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::directives::Directives;
use tepui_core::model::{ClaimStatus, NamedVolume, VolumeDirectory};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Failure, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_core_master::MasterNode;
use tepui_core_master::registry::Registry;
use tepui_jobs::{
    Answer, Config, Done, Intent as JobIntent, Job, JobName, Jobs, Outcome, Output,
    Request as JobRequest, Trigger,
};
use tepui_queue::{self as queue, MemberState, Submission};
use tepui_sim::replicated::{Process, Users};
use tepui_workload::{Container, ContainerKind, Mount};

type Context<'a> = tepui_sim::replicated::Context<'a, Lagging>;

const LOOK_EVERY: Duration = Duration::from_millis(500);
const LAG: Duration = Duration::from_secs(3);
/// How long work may wait while its volumes are open on an agent that is in service.
const STARTS_WITHIN: Duration = Duration::from_secs(15);
/// The most work that may be unfinished.
const OPEN_MAX: usize = 3;

/// Whether the volume is open, and either exists or has a scheduler that can repeat its creation.
fn is_mountable(cx: &Context<'_>, row: &NamedVolume) -> bool {
    let has_scheduler = cx.leading_master().is_some_and(|master| {
        let record = master.registry().schedulers().get(NAME);
        (record.zip(master.leading()))
            .and_then(|(record, leading)| leading.is_subscribed(&record.term().framework_id))
            .unwrap_or(false)
    });
    let exists = || {
        let host = cx.usable_agents().remove(&row.agent_id);
        let reserved = host.and_then(|host| cx.reserved_on(host));
        reserved.is_some_and(|reserved| {
            let mut volumes = reserved.iter().filter_map(|item| item.kind.volume());
            volumes.any(|volume| *volume.id == *row.persistence_id)
        })
    };
    row.is_open && (has_scheduler || exists())
}

/// The job scheduler, with a delay before each directive.
#[derive(Debug)]
pub(crate) struct Lagging {
    jobs: Jobs,
    lag: Duration,
    delayed: VecDeque<(Time, Directives)>,
}

impl Replicated for Lagging {
    type Config = (Config, Duration);
    type Request = JobRequest;
    type Answer = Answer;
    type Output = Output;

    fn restore(
        (config, lag): &(Config, Duration),
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Lagging, DecodeError> {
        Ok(Lagging {
            jobs: Jobs::restore(config, now, term, rng, entries)?,
            lag: *lag,
            delayed: VecDeque::new(),
        })
    }

    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step<Output>) {
        self.jobs.on_event(now, event, step);
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step<Output>) {
        self.jobs.on_claims(now, statuses, step);
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, _: &mut Step<Output>) {
        self.delayed
            .push_back((now.mono + self.lag, directives.clone()));
    }

    fn on_request(&mut self, now: Now, request: JobRequest, step: &mut Step<Output>) -> Answer {
        self.jobs.on_request(now, request, step)
    }

    fn on_tick(&mut self, now: Now, step: &mut Step<Output>) {
        while self.delayed.front().is_some_and(|(at, _)| *at <= now.mono) {
            let (_, directives) = self.delayed.pop_front().expect("it is not empty");
            self.jobs.on_directives(now, &directives, step);
        }
        self.jobs.on_tick(now, step);
    }

    fn deadline(&self) -> Option<Time> {
        let next = self.delayed.front().map(|(at, _)| *at);
        next.into_iter().chain(self.jobs.deadline()).min()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.jobs.tasks()
    }
}

/// Each run draws its own settings.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {}

/// A job that runs once, or a submission.
#[derive(Debug)]
struct Work {
    job: Job,
    is_queued: bool,
    submission: Option<u64>,
    is_accepted: bool,
    has_started: bool,
    sent_at: Duration,
    /// Since when it could have started.
    possible_since: Duration,
}

#[derive(Debug)]
pub(crate) struct MountingJobs {
    rng: Rng,
    lag: Duration,
    /// The chance of new work at each look, in eighths.
    rate: u64,
    last: u64,
    /// By the job's name.
    open: BTreeMap<String, Work>,
    /// The name of the work that each open request creates.
    sent: BTreeMap<u64, String>,
    directory: VolumeDirectory,
    /// Since when each volume has been defined, and since when it has been missing.
    changed_at: BTreeMap<String, Duration>,
    faults: u64,
    /// The last time at which there was a fault, or an agent was not in service.
    troubled_at: Duration,
    /// The same without deactivated agents, which delay only the work on their volumes.
    shaken_at: Duration,
}

fn volume_names(job: &Job) -> impl Iterator<Item = &String> {
    job.mounts().iter().map(|mount| &mount.volume)
}

impl MountingJobs {
    fn draw_job(&mut self) -> Job {
        self.last += 1;
        let name = JobName::new(&format!("job-{}", self.last)).expect("it is a name");
        let seconds = ["0.05", "0.5", "2", "5"][self.rng.below(4) as usize];
        let mut job = Job::new(name, Trigger::Manual, &format!("sleep {seconds}"));
        job.retries = 0;
        job.disk = Scalar::ZERO;
        job.epsilon = Duration::from_secs(600);
        let volumes = match self.rng.below(5) {
            0 => &JOB_VOLUMES[..],
            1 | 2 => &JOB_VOLUMES[..1],
            _ => &JOB_VOLUMES[1..],
        };
        let mut mounts = Vec::new();
        for name in volumes {
            mounts.push(Mount {
                volume: format!("{SITE}/{name}"),
                container_path: String::from(*name),
                read_only: self.rng.chance(1, 4),
                is_concurrent: false,
            });
        }
        job.container = Some(Container {
            kind: ContainerKind::Mesos,
            mounts,
            ..Container::default()
        });
        job
    }

    fn send_work(&mut self, cx: &mut Context<'_>) {
        let job = self.draw_job();
        let name = job.name.to_string();
        let is_queued = self.rng.chance(1, 3);
        let request = if is_queued {
            let submission = Submission::new(&name, "ann", job.template());
            JobIntent::Queue(queue::Request::Submit(Arc::new(submission))).into()
        } else {
            JobIntent::Post(vec![job.clone().into()]).into()
        };
        self.sent.insert(cx.request(request), name.clone());
        let work = Work {
            job,
            is_queued,
            submission: None,
            is_accepted: false,
            has_started: false,
            sent_at: cx.now(),
            possible_since: cx.now(),
        };
        self.open.insert(name, work);
    }

    fn stop(cx: &mut Context<'_>, work: &Work) {
        if let Some(id) = work.submission {
            cx.request(JobIntent::Queue(queue::Request::Cancel(id)).into());
        } else if !work.is_queued {
            let name = work.job.name.clone();
            cx.request(JobIntent::Kill { name }.into());
        }
    }

    fn observe(&mut self, cx: &Context<'_>) {
        let now = cx.now();
        let registry = cx.leading_master().map(MasterNode::registry);
        let record = registry.and_then(|registry| registry.schedulers().get(NAME));
        if let Some(record) = record {
            let entry = record.entries().get(VolumeDirectory::KEY);
            let next: VolumeDirectory = entry
                .and_then(|value| wire::decode(&value.0).ok())
                .unwrap_or_default();
            for name in JOB_VOLUMES.map(|name| format!("{SITE}/{name}")) {
                let known = &self.directory;
                if known.find(&name) != next.find(&name)
                    || known.contains(&name) != next.contains(&name)
                {
                    self.changed_at.insert(name, now);
                }
            }
            self.directory = next;
        }
        // The operator's power cuts do not count as faults, and can be over before the next look.
        let nodes = cx.agents().filter_map(|agent| cx.node(&agent.hostname));
        let faults = cx.faults() + nodes.map(|node| cx.starts_of(node)).sum::<u64>();
        let has_fault = std::mem::replace(&mut self.faults, faults) != faults;
        let operator = registry.map(Registry::operator);
        let is_whole = cx.usable_agents().len() == cx.agents().count()
            && operator.is_some_and(|one| one.machines.is_empty());
        if has_fault || !is_whole || !cx.is_subscribed() {
            self.shaken_at = now;
        }
        if self.shaken_at == now || operator.is_some_and(|one| !one.marks.is_empty()) {
            self.troubled_at = now;
        }
    }

    /// Whether the scheduler must have known the current state of the work's volumes at `at`.
    fn is_informed(&self, work: &Work, at: Duration) -> bool {
        let changes = volume_names(&work.job).filter_map(|name| self.changed_at.get(name));
        let last = changes.fold(self.troubled_at, |last, at| last.max(*at));
        last + self.lag + Duration::from_secs(6) < at
    }

    fn check_waits(&mut self, cx: &mut Context<'_>) -> Verdict {
        let now = cx.now();
        let usable = cx.usable_agents();
        let operator = cx.leading_master().map(|one| one.registry().operator());
        let is_in_service = |id: &AgentId| {
            usable.contains_key(id) && operator.is_some_and(|one| !one.marks.contains_key(id))
        };
        let has_unreachable =
            (cx.leading_master()).is_some_and(|one| !one.registry().unreachable().is_empty());
        let mut stuck = Vec::new();
        for (name, work) in &mut self.open {
            let rows = volume_names(&work.job).map(|name| self.directory.find(name));
            let agents: Option<BTreeSet<_>> = rows
                .map(|row| Some(&row.filter(|row| is_mountable(cx, row))?.agent_id))
                .collect();
            let is_possible =
                agents.is_some_and(|ids| ids.len() == 1 && ids.into_iter().all(is_in_service));
            let changes = volume_names(&work.job).filter_map(|name| self.changed_at.get(name));
            let since = changes.fold(self.shaken_at, |last, at| last.max(*at));
            // A run that was launched on a lost agent waits for it.
            let may_be_lost = has_unreachable && work.sent_at < self.shaken_at;
            if !is_possible || !work.is_accepted || may_be_lost {
                work.possible_since = now;
            }
            if !work.has_started && work.possible_since.max(since) + self.lag + STARTS_WITHIN < now
            {
                let found = format!("{name} waits, although its volumes are open");
                return Err(("site.jobs-start-on-open-volumes", found));
            }
            if work.sent_at + Duration::from_secs(30) < now {
                stuck.push(name.clone());
            }
        }
        for work in stuck.iter().filter_map(|name| self.open.remove(name)) {
            MountingJobs::stop(cx, &work);
        }
        Ok(())
    }

    /// Checks that a launch which the master has refused has not failed the work.
    fn on_ended(&mut self, cx: &mut Context<'_>, name: &str, has_failed: bool) {
        self.observe(cx);
        let Some(work) = self.open.remove(name) else {
            return;
        };
        // The hosts join in the first two seconds.
        let is_quiet = self.troubled_at < Duration::from_secs(2)
            || self.troubled_at + Duration::from_secs(15) < cx.now();
        if has_failed && !work.has_started && is_quiet {
            let found = format!("{name} has failed without having started");
            cx.violate("site.jobs-start-on-open-volumes", found);
        }
    }
}

impl Users for MountingJobs {
    type Logic = Lagging;
    type Settings = Settings;

    fn new(_: &Settings, mut rng: Rng) -> MountingJobs {
        MountingJobs {
            lag: if rng.chance(1, 2) {
                LAG
            } else {
                Duration::ZERO
            },
            rate: [0, 1, 2, 4][rng.below(4) as usize],
            rng,
            last: 0,
            open: BTreeMap::new(),
            sent: BTreeMap::new(),
            directory: VolumeDirectory::default(),
            changed_at: BTreeMap::new(),
            faults: 0,
            troubled_at: Duration::ZERO,
            shaken_at: Duration::ZERO,
        }
    }

    fn config(&self) -> (Config, Duration) {
        (Config::default(), self.lag)
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
        if self.rate == 0 {
            return;
        }
        if cx.is_healed() {
            for work in std::mem::take(&mut self.open).values() {
                MountingJobs::stop(cx, work);
            }
            return;
        }
        cx.wake_after(LOOK_EVERY, 0);
        self.observe(cx);
        if let Err((invariant, found)) = self.check_waits(cx) {
            cx.violate(invariant, found);
        }
        let mut all = self.open.values();
        if all.any(|one| one.is_accepted && !one.has_started) && self.rng.chance(1, 60) {
            // The next leader must find the waiting work, and its volumes.
            self.shaken_at = cx.now();
            self.troubled_at = cx.now();
            return cx.abdicate();
        }
        if self.open.len() < OPEN_MAX && cx.is_subscribed() && self.rng.chance(self.rate, 8) {
            self.send_work(cx);
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        self.observe(cx);
        let Some(name) = self.sent.remove(&id) else {
            return;
        };
        let (Some(work), Ok(answer)) = (self.open.get(&name), result) else {
            self.open.remove(&name);
            return;
        };
        let directory = &self.directory;
        let rows = volume_names(&work.job).filter_map(|name| directory.find(name));
        let agents = BTreeSet::from_iter(rows.map(|row| &row.agent_id)).len();
        let is_valid = agents <= 1 && volume_names(&work.job).all(|name| directory.contains(name));
        if answer.is_ok() != is_valid && self.is_informed(work, work.sent_at) {
            let found = format!("{name} with {:?} gets {answer:?}", work.job.mounts());
            cx.violate("site.jobs-need-existing-volumes", found);
        }
        let work = self.open.get_mut(&name).expect("it is open");
        match answer {
            Ok(Done::Posted { .. }) => {
                let request = JobIntent::Run {
                    name: work.job.name.clone(),
                    arguments: String::new(),
                }
                .into();
                self.sent.insert(cx.request(request), name);
            }
            Ok(Done::Queue(queue::Done::Submitted { id, .. })) => {
                work.submission = Some(id);
                work.is_accepted = true;
            }
            Ok(_) => work.is_accepted = true,
            Err(_) => drop(self.open.remove(&name)),
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, _: u64, output: Output) {
        match output {
            Output::Ended { job, record } => {
                self.on_ended(cx, job.name.as_str(), record.outcome == Outcome::Failed);
            }
            Output::Queue(queue::Output::Finished { id, counts }) => {
                let mut all = self.open.iter();
                if let Some((name, _)) = all.find(|(_, work)| work.submission == Some(id)) {
                    let name = name.clone();
                    self.on_ended(cx, &name, counts.state() == MemberState::Failed);
                }
            }
            _ => {}
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task = &process.task;
        let mut words = task.name.split(|c: char| !c.is_alphanumeric() && c != '-');
        let Some(work) = words
            .find(|word| word.starts_with("job-"))
            .and_then(|name| self.open.get_mut(name))
        else {
            return;
        };
        work.has_started = true;
        let access = |name: &str, read_only: bool| (short_name(name), read_only);
        let mounted = task
            .mounts
            .iter()
            .map(|one| access(&one.name, one.read_only));
        let defined = work
            .job
            .mounts()
            .iter()
            .map(|one| access(&one.volume, one.read_only));
        if BTreeSet::from_iter(mounted) != defined.collect() {
            let found = format!("{} has the mounts {:?}", task.task_id, task.mounts);
            cx.violate("site.tasks-mount-the-current-volume", found);
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let task_id = cx.processes().keys().next()?;
        Some(format!("{task_id} still runs"))
    }
}
