//! What users submit, its validation, and the ids of its tasks.

use super::indices::{INDEX_MAX, Indices};
use super::request::Error;
use crate::member;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::wire;
use tepui_workload::{Constraint, Container, Needs, Operator, TaskSpec, volume_names};

/// The number of a submission. Numbers start at 1, and are not used again.
pub type SubmissionId = u64;

/// The task that each member runs on each of its hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Template {
    /// The task. Its time limit applies to each attempt. The queue sets its name.
    pub spec: TaskSpec,
    /// The resources of one task.
    pub needs: Needs,
    /// Where tasks may run. Constraints that count other tasks, such as `UNIQUE`, are refused.
    pub constraints: Vec<Constraint>,
}

/// Work that waits until it can run. It has one *member*, or one for each index of its array. A
/// member has one task on each of its hosts, and is a *gang* if it has several hosts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Submission {
    /// A name for people and for permissions, with the characters of a job's name. Not unique.
    pub name: String,
    /// The user whose share the work counts against.
    pub owner: String,
    /// Makes a repeated submission by the same owner harmless, for as long as the first is kept.
    pub key: Option<String>,
    /// What runs.
    pub template: Template,
    /// The indices of the members. Without an array, the only member has the index 0.
    pub array: Option<Indices>,
    /// How many members may run at once.
    pub running_max: Option<u32>,
    /// On how many hosts each member runs.
    pub hosts: u32,
    /// How many more attempts a member gets after its first one has failed.
    pub retries: u32,
}

impl Submission {
    /// How many members an array may have.
    pub const MEMBERS_MAX: u64 = 250_000;
    /// How many ranges an array may have.
    pub const RANGES_MAX: usize = 1_000;
    /// How many retries a member may have.
    pub const RETRIES_MAX: u32 = 100;
    /// The maximum length of the name, in bytes. The name is part of each task's id.
    pub const NAME_BYTES_MAX: usize = 160;
    /// The maximum length of the owner and of the key, in bytes.
    pub const KEY_BYTES_MAX: usize = 256;
    /// The maximum encoded size of a submission.
    pub const BYTES_MAX: usize = 512 * 1024;
    /// The longest time limit.
    pub const TIME_LIMIT_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

    /// A submission of one member on one host, without a key or retries.
    #[must_use]
    pub fn new(name: &str, owner: &str, template: Template) -> Submission {
        Submission {
            name: name.to_string(),
            owner: owner.to_string(),
            key: None,
            template,
            array: None,
            running_max: None,
            hosts: 1,
            retries: 0,
        }
    }

    /// The indices of all members.
    #[must_use]
    pub fn indices(&self) -> Indices {
        self.array.clone().unwrap_or_else(|| Indices::range(0, 0))
    }

    /// The longest time for which one attempt may run.
    #[must_use]
    pub fn time_limit(&self) -> Option<Duration> {
        self.template.spec.time_limit
    }

    /// The full names of the volumes that each member mounts.
    #[must_use]
    pub fn volume_names(&self) -> Vec<String> {
        volume_names(self.template.spec.mounts())
    }

    /// Checks what does not depend on other submissions. The command, the container and the
    /// patterns of constraints are left to the reader of the definition.
    ///
    /// # Errors
    /// [`Error::Invalid`], with the first problem found.
    pub fn validate(&self) -> Result<(), Error> {
        self.validate_names()?;
        self.validate_array()?;
        self.validate_template()?;
        let most = Submission::RETRIES_MAX;
        require(self.retries <= most, "number of retries", || {
            format!("{} is more than {most}", self.retries)
        })?;
        require(self.hosts > 0, "number of hosts", || {
            "use at least 1".into()
        })?;
        if self.hosts > 1 {
            member::check(&self.template.spec, self.hosts as usize)
                .map_err(|error| Error::invalid("gang", error.to_string()))?;
        }
        let most = Submission::BYTES_MAX;
        require(wire::encoded_len(self) <= most, "size", || {
            format!("use at most {most} bytes")
        })
    }

    fn validate_names(&self) -> Result<(), Error> {
        let most = Submission::NAME_BYTES_MAX;
        let is_allowed = |c: char| c.is_alphanumeric() || "_-.# ".contains(c);
        let is_name = !matches!(self.name.trim(), "" | "." | "..")
            && self.name.len() <= most
            && self.name.chars().all(is_allowed)
            && TaskId::new(&self.name).is_ok();
        require(is_name, "name", || {
            format!("use 1 to {most} letters, digits, spaces and the characters _ - . #")
        })?;
        let most = Submission::KEY_BYTES_MAX;
        let is_text =
            |text: &str| (1..=most).contains(&text.len()) && !text.chars().any(char::is_control);
        let advice = || format!("use 1 to {most} bytes, without control characters");
        require(is_text(&self.owner), "owner", advice)?;
        require(self.key.as_deref().is_none_or(is_text), "key", advice)
    }

    fn validate_array(&self) -> Result<(), Error> {
        require(
            self.running_max != Some(0),
            "limit on running members",
            || "use at least 1, or no limit".into(),
        )?;
        let Some(array) = &self.array else {
            return Ok(());
        };
        let most = Submission::MEMBERS_MAX;
        require((1..=most).contains(&array.len()), "array", || {
            format!("it has {} members: use 1 to {most}", array.len())
        })?;
        let ranges = array.ranges();
        let most = Submission::RANGES_MAX;
        require(ranges.len() <= most, "array", || {
            format!("it has {} ranges: use at most {most}", ranges.len())
        })?;
        let is_low = ranges.iter().all(|(_, last)| *last <= INDEX_MAX);
        require(is_low, "array", || format!("use indices up to {INDEX_MAX}"))
    }

    fn validate_template(&self) -> Result<(), Error> {
        let needs = &self.template.needs;
        require(!needs.cpus.is_zero(), "number of cpus", || {
            "use at least 0.001".into()
        })?;
        require(!needs.mem.is_zero(), "amount of memory", || {
            "use more than 0".into()
        })?;
        require(needs.volumes.is_empty(), "volume", || {
            "the queue does not support persistent volumes: mount a path of the host".into()
        })?;
        require(self.template.spec.executor.is_none(), "executor", || {
            "the queue does not support custom executors: use a command".into()
        })?;
        let container = self.template.spec.container.as_ref();
        if let Some(why) = container.and_then(Container::full_mount_problem) {
            return Err(Error::invalid("volume", why));
        }
        let is_limit = |limit: Duration| !limit.is_zero() && limit <= Submission::TIME_LIMIT_MAX;
        require(self.time_limit().is_none_or(is_limit), "time limit", || {
            "use more than 0 and at most 366 days, or no limit".into()
        })?;
        for constraint in &self.template.constraints {
            require(!counts_tasks(constraint), "constraint", || {
                format!(
                    "{constraint} depends on where other tasks run, which the queue does not \
                     support: use IS, LIKE or UNLIKE"
                )
            })?;
        }
        Ok(())
    }
}

fn counts_tasks(constraint: &Constraint) -> bool {
    match constraint.operator {
        Operator::Unique | Operator::GroupBy | Operator::MaxPer => true,
        Operator::Cluster => constraint.value.as_deref().is_none_or(str::is_empty),
        Operator::Like | Operator::Unlike | Operator::Is | Operator::Equals => false,
    }
}

fn require(holds: bool, field: &str, why: impl FnOnce() -> String) -> Result<(), Error> {
    if holds {
        Ok(())
    } else {
        Err(Error::invalid(field, why()))
    }
}

/// Which task of the queue an id names. The id is `ct:qID:ATTEMPT:NAME:INDEX`, and ends with
/// `.RANK` if the rank is above 0. It has the form of a job's task id, so that the permissions for
/// the job `NAME` apply to the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskKey {
    /// The submission.
    pub id: SubmissionId,
    /// The member.
    pub index: u32,
    /// The number of the member's attempt, from 1.
    pub attempt: u32,
    /// The task's position in its gang. The task with rank 0 runs the command.
    pub rank: u32,
}

impl TaskKey {
    /// Returns `None` if the task is not one of the queue.
    #[must_use]
    pub fn of(task_id: &TaskId) -> Option<TaskKey> {
        let mut parts = task_id.as_str().strip_prefix("ct:q")?.split(':');
        let id = parts.next()?.parse().ok()?;
        let attempt = parts.next()?.parse().ok()?;
        let member = parts.nth(1)?;
        let (index, rank) = member.split_once('.').unwrap_or((member, "0"));
        Some(TaskKey {
            id,
            index: index.parse().ok()?,
            attempt,
            rank: rank.parse().ok()?,
        })
    }

    /// The task's id. `name` must be that of a valid submission.
    pub(crate) fn task_id(self, name: &str) -> TaskId {
        let head = format!("ct:q{}:{}:{name}:{}", self.id, self.attempt, self.index);
        let text = match self.rank {
            0 => head,
            rank => format!("{head}.{rank}"),
        };
        TaskId::new(&text).expect("a submission's name is short, and valid in an id")
    }
}
