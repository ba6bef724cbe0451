//! The requests that the job scheduler accepts, its answers to them, and the events that it emits.

use super::config::DefaultSize;
use super::job::{Job, JobName, listed};
use super::plan::Plan;
use super::run::{Attempt, Record};
use super::status::Counters;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;
use tepui_workload::{Basis, KeyError, RequestKey, SecretVersions};
use thiserror::Error;

/// A request to the scheduler. A rejected request changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Request {
    /// A change by a user.
    Apply(Apply),
    /// The versions of the masters' secrets. The driver sends them to each new leader, and after
    /// a deletion.
    Secrets(SecretVersions),
    /// Only the secrets that were set since the previous list. It is ignored before the first
    /// [`Request::Secrets`].
    ChangedSecrets(SecretVersions),
    /// Stores the flags of the leader of `term`, so that the masters can export them. The driver
    /// sends this to each new leader.
    StoreSettings { term: u64, size: DefaultSize },
    /// Adopts [`crate::Jobs::next_handover`] as a whole, with its author's permissions. The driver
    /// has read one post from each of its jobs, in their order.
    Adopt { id: u64, posts: Vec<Post> },
    /// Stores why a handover cannot be adopted.
    RefuseHandover { id: u64, refusal: String },
}

/// An intent, with the conditions that the scheduler checks in the step that applies it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Apply {
    /// The change.
    pub intent: Intent,
    /// Who asks for it.
    pub requester: Requester,
    /// The basis of the plan that the user has seen. If the current plan has another one, the
    /// answer is [`Error::Stale`].
    pub basis: Option<Basis>,
    /// A request with the key of an accepted one gets that one's answer, and changes nothing.
    pub key: Option<RequestKey>,
}

impl From<Intent> for Apply {
    /// An administrator's request without conditions.
    fn from(intent: Intent) -> Apply {
        Apply {
            intent,
            requester: Requester::administrator(),
            basis: None,
            key: None,
        }
    }
}

impl From<Intent> for Request {
    fn from(intent: Intent) -> Request {
        Request::Apply(intent.into())
    }
}

/// The user behind an [`Intent`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Requester {
    /// The authenticated name. Empty in an insecure cluster.
    pub name: String,
    /// What the user may do.
    pub rights: Arc<Rights>,
}

impl Requester {
    /// A user without a name, who may do everything.
    #[must_use]
    pub fn administrator() -> Requester {
        Requester {
            name: String::new(),
            rights: Arc::new(Rights::all()),
        }
    }
}

/// What a user wants to change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Intent {
    /// Creates or replaces jobs atomically. They may be each other's parents, in any order. A
    /// replaced job keeps its counters, its history and its open runs. It also keeps its next
    /// scheduled time if the posted schedule is unchanged, or is the remaining schedule as the API
    /// showed it for this job.
    Post(Vec<Post>),
    /// Disables or enables a job, and keeps the rest of its current definition.
    SetDisabled { name: JobName, disabled: bool },
    /// Deletes a job and kills its tasks. A child job that has other parents keeps those parents.
    Delete { name: JobName, orphans: Orphans },
    /// Runs a job once, outside its schedule, with `arguments` added to its command. Unless the job
    /// is concurrent, the run waits for earlier ones.
    Run { name: JobName, arguments: String },
    /// Records a success without running the job. Its children start as after any success.
    MarkSuccess { name: JobName },
    /// Kills all open runs of a job, without retries.
    Kill { name: JobName },
    /// Kills all open runs of all jobs, without retries.
    KillAll,
    /// Reports the result of an asynchronous job's attempt. A `status` of zero is a success.
    Complete { task_id: TaskId, status: i32 },
    /// Adds to the number of elements that a data processing job's attempt has processed.
    Progress { task_id: TaskId, elements: u64 },
    /// A request to the queue of submitted work.
    Queue(tepui_queue::Request),
    /// Lets the runs of a job start that are held since the masters were restored from a backup.
    Release { name: JobName },
}

impl Request {
    /// Creates or replaces one job, as an administrator.
    #[must_use]
    pub fn post(job: Job) -> Request {
        Intent::Post(alloc::vec![Post::from(job)]).into()
    }
}

/// One job of an [`Intent::Post`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Post {
    /// The definition of the posted job.
    pub job: Arc<Job>,
    /// The initial counters of a job that is migrated from another scheduler. Ignored if the job
    /// exists.
    pub counters: Counters,
}

impl From<Job> for Post {
    fn from(job: Job) -> Post {
        Post {
            job: Arc::new(job),
            counters: Counters::default(),
        }
    }
}

/// What happens to children whose only parent is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Orphans {
    /// The request is rejected with [`Error::HasChildren`].
    #[default]
    Refuse,
    /// The children inherit the deleted job's parents, or the rest of its schedule.
    Inherit,
}

/// The answer to a [`Request`].
pub type Answer = Result<Done, Error>;

/// What an accepted request did. It is stored for a request with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Done {
    /// The jobs were stored. The fields count the new ones and the replaced ones.
    Posted { created: usize, replaced: usize },
    /// The job was deleted.
    Deleted,
    /// A run was created. `run` is its [`crate::Run::id`], and later the [`Record::id`] of its
    /// result.
    Queued { run: u64, due: Wall },
    /// This many runs were ended, or will end when their tasks have been killed.
    Killed { runs: usize },
    /// Any other change was stored.
    Recorded,
    /// The queue has accepted the request.
    Queue(tepui_queue::Done),
}

/// Why a request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error(
        "{0:?} is not a valid job name: use 1 to 160 letters, digits, spaces and the characters \
         _ - . #"
    )]
    Name(String),
    #[error("job '{name}' has an invalid {field}: {why}")]
    Invalid {
        name: JobName,
        #[serde(skip)]
        field: &'static str,
        why: String,
    },
    #[error("job '{0}' does not exist")]
    UnknownJob(JobName),
    #[error("the parent '{parent}' of job '{name}' does not exist: create it first")]
    UnknownParent { name: JobName, parent: JobName },
    #[error(
        "a job would be its own ancestor ({}): remove one of the parents in the cycle",
        listed(.0, " -> ")
    )]
    Cycle(Vec<JobName>),
    #[error("job '{0}' is in the request twice: send each job once")]
    Duplicate(JobName),
    #[error(
        "job '{name}' is the only parent of '{child}': change or delete its children first, or \
         force the deletion"
    )]
    HasChildren { name: JobName, child: JobName },
    #[error("job '{0}' is disabled: enable it before you run it")]
    Disabled(JobName),
    #[error("the limit of {max} {what} is reached")]
    Limit {
        #[serde(skip)]
        what: &'static str,
        max: usize,
    },
    #[error("task '{0}' does not belong to an open run")]
    UnknownTask(TaskId),
    #[error("job '{0}' is not asynchronous: its runs end with their tasks")]
    NotAsynchronous(JobName),
    #[error("job '{0}' does not count elements: set dataProcessingJobType")]
    NotDataProcessing(JobName),
    #[error(transparent)]
    Queue(#[from] tepui_queue::Error),
    #[error("a trial cluster runs no jobs and no queued work: use the real cluster")]
    Trial,
    #[error("job '{0}' has no held run: only a restore of the masters holds runs")]
    NotHeld(JobName),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("the jobs have changed since the plan: check the new plan, and confirm that one")]
    Stale(Plan),
    #[error("a permission is missing")]
    Forbidden(Denied),
}

/// What a requester may not do. `job` and the unnamed strings are names of jobs or submissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Denied {
    /// See this job.
    View(String),
    /// Start or stop the runs of this job.
    Run(String),
    /// Define or delete this job.
    Update(String),
    /// Stop the runs of all jobs.
    KillAll,
    /// Change one of the children of this job.
    Children(String),
    /// Join the top-level group `zone`, which takes the permission to change `apps`.
    NetworkGroup {
        job: String,
        zone: String,
        apps: String,
    },
    /// Mount this named volume.
    Mount { job: String, volume: String },
    /// Change a submission of another user.
    OthersSubmission {
        id: tepui_queue::SubmissionId,
        job: String,
        owner: String,
    },
    /// Use what a task needs. The driver decides this: see [`crate::Jobs::authorize`].
    Launch { message: String },
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Error {
        Error::Forbidden(denied)
    }
}

/// An event for logs, notifications and subscribers. It is published once the state change that
/// caused it has been stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Output {
    /// A job was created or changed.
    Posted(Arc<Job>),
    /// A job was deleted.
    Deleted(Arc<Job>),
    /// A job was disabled because of [`crate::Config::disable_after_failures`].
    Disabled(Arc<Job>),
    /// The command of an attempt has started.
    Started {
        job: Arc<Job>,
        due: Wall,
        attempt: Attempt,
    },
    /// An attempt failed, and the next one starts at `at` or later.
    Retrying {
        job: Arc<Job>,
        attempt: Attempt,
        at: Wall,
    },
    /// A result was recorded, either for a run or for a series of scheduled times that did not run.
    Ended { job: Arc<Job>, record: Arc<Record> },
    /// The next scheduled times of `jobs` jobs were computed with newer time zone rules than this
    /// build has. Those times are kept, but later ones follow this build's rules, so this instance
    /// should be upgraded.
    OlderZoneRules { stored: String, jobs: usize },
    /// An event of the queue of submitted work.
    Queue(tepui_queue::Output),
    /// The jobs of a release wait for the driver: see [`crate::Jobs::next_handover`].
    Handovers,
}
