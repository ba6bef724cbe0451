//! The simulated users: they submit each job of the log at its time, and note when it starts.

use crate::replay::Cluster;
use crate::swf::Job;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tepui_core::executor::Watch;
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{Answer, Config, Intent, JobName, Jobs, Output, Trigger};
use tepui_queue::{Submission, TaskKey};
use tepui_sim::replicated::{Process, Program, Users};

type Context<'a> = tepui_sim::replicated::Context<'a, Jobs>;

/// The time of the first submission. By then the cluster has started.
pub(crate) const BEGIN: Duration = Duration::from_secs(60);

/// What has happened to the jobs so far.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// For each job of the log, the time from its submission to its last start.
    pub waits: Vec<Option<Duration>>,
    pub finished: usize,
    /// Why the first rejected job was rejected.
    pub rejection: Option<String>,
}

/// What the users replay. Scenarios cannot start these users, so nothing is serialised.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Script {
    #[serde(skip)]
    pub jobs: Arc<[Job]>,
    #[serde(skip)]
    pub cluster: Cluster,
    #[serde(skip)]
    pub progress: Arc<Mutex<Progress>>,
}

impl Script {
    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic ends the replay")
    }

    fn submission(&self, job: &Job) -> Submission {
        let hosts = job.processors.div_ceil(self.cluster.processors_per_host);
        let name = JobName::new("logged").expect("it is a name");
        let mut definition = tepui_jobs::Job::new(name, Trigger::Manual, "logged");
        definition.cpus = Scalar::from_units(job.processors.div_ceil(hosts));
        // Logs rarely have the memory, so only processors are scarce.
        definition.mem = Scalar::from_units(1);
        definition.disk = Scalar::ZERO;
        definition.time_limit = job.limit.map(|limit| {
            // Some logs write "unlimited" as a huge number.
            Duration::from_secs(limit).min(Submission::TIME_LIMIT_MAX)
        });
        let owner = format!("user-{}", job.user);
        let template = definition.template();
        let mut submission = Submission::new("logged", &owner, template);
        submission.hosts = hosts;
        submission
    }
}

#[derive(Debug)]
pub(crate) struct LoggedUsers {
    script: Script,
    /// How many jobs were sent.
    sent: usize,
}

impl LoggedUsers {
    fn submit_or_sleep(&mut self, cx: &mut Context<'_>) {
        let Some(job) = self.script.jobs.get(self.sent) else {
            return;
        };
        let due = submitted_at(job);
        if due > cx.now() {
            return cx.wake_after(due - cx.now(), 0);
        }
        let submission = Arc::new(self.script.submission(job));
        cx.request(Intent::Queue(tepui_queue::Request::Submit(submission)).into());
        self.sent += 1;
    }

    fn reject(&self, why: &dyn std::fmt::Display) {
        let number = self.script.jobs[self.sent - 1].number;
        self.script.progress().rejection = Some(format!("job {number}: {why}"));
    }
}

fn submitted_at(job: &Job) -> Duration {
    BEGIN + Duration::from_secs(job.submitted)
}

impl Users for LoggedUsers {
    type Logic = Jobs;
    type Settings = Script;

    fn new(script: &Script, _: Rng) -> LoggedUsers {
        script.progress().waits = vec![None; script.jobs.len()];
        LoggedUsers {
            script: script.clone(),
            sent: 0,
        }
    }

    fn config(&self) -> Config {
        let mut config = Config::default();
        config.queue.order = self.script.cluster.order;
        // The replay needs no results, and a real cluster's limits would reject a long backlog.
        config.queue.history = 0;
        config.queue.submissions_max = usize::MAX;
        config.queue.submissions_per_user_max = usize::MAX;
        config.queue.bytes_max = u64::MAX;
        config
    }

    fn config_for(&self, info: &FrameworkInfo) -> Config {
        // The scheduler takes the role for its claims from the framework.
        Config {
            framework: Some(info.clone()),
            ..self.config()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.capabilities.multi_role = true;
        info.capabilities.reservation_refinement = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
        self.submit_or_sleep(cx);
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, _: u64, result: Result<Answer, Failure>) {
        match result {
            Ok(Ok(_)) => self.submit_or_sleep(cx),
            Ok(Err(error)) => self.reject(&error),
            Err(failure) => self.reject(&failure),
        }
    }

    fn on_output(&mut self, _: &mut Context<'_>, _: u64, output: Output) {
        if let Output::Queue(tepui_queue::Output::Finished { .. }) = output {
            self.script.progress().finished += 1;
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let key = TaskKey::of(&process.task.task_id).expect("only the queue starts tasks");
        // Submissions are numbered from 1, and are sent one at a time in the order of the log.
        let position = key.id as usize - 1;
        let job = &self.script.jobs[position];
        if key.rank == 0 {
            self.script.progress().waits[position] = Some(cx.now() - submitted_at(job));
        }
        let program = Program {
            exit: Some((cx.now() + Duration::from_secs(job.runs), 0)),
            healthy: Duration::ZERO..Duration::MAX,
            stops_after: Duration::ZERO,
            watch: Watch::default(),
            check_timeout: Duration::ZERO,
        };
        cx.run_program(process, program);
    }

    fn missing(&self, _: &Context<'_>) -> Option<String> {
        // `replay` reports unfinished jobs. Waiting for them would only take time.
        None
    }
}
