//! The invariants that hold after every step. The scheduler that hosts the queue lists them.

use super::amounts::Amounts;
use super::entry::Phase;
use super::{MemberKey, Queue};
use crate::SubmissionId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

#[derive(Default)]
struct HostTotals {
    tasks: usize,
    ending: Amounts,
    staying: Amounts,
    evictable: BTreeMap<(SubmissionId, SubmissionId), Amounts>,
}

fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

impl Queue {
    /// Describes a member that is in no state or in two, or has used more than its retries.
    #[must_use]
    pub fn member_violation(&self) -> Option<String> {
        self.check_members().err()
    }

    /// Describes a running member without tasks, or a gang that was left incomplete.
    #[must_use]
    pub fn task_violation(&self) -> Option<String> {
        self.check_tasks().err()
    }

    /// Describes an index or a total that disagrees with the submissions.
    #[must_use]
    pub fn index_violation(&self) -> Option<String> {
        self.check_indices().and_then(|()| self.check_hosts()).err()
    }

    fn check_members(&self) -> Result<(), String> {
        for (id, entry) in &self.table {
            let submission = entry.submission();
            let mut listed = 0;
            for (index, member) in &entry.members {
                let sets = [&entry.again, &entry.running, &entry.failed];
                let states = sets.iter().filter(|set| set.contains(index)).count();
                let expected = match member.phase {
                    Phase::Succeeded => 0,
                    Phase::Running | Phase::Waiting | Phase::Failed => 1,
                };
                let has_started = *index < entry.progress.next && entry.indices.contains(*index);
                require(has_started && states == expected, || {
                    format!("member {id}.{index} is in {states} lists")
                })?;
                let is_used_up = member.failures > submission.retries;
                require(is_used_up == (member.phase == Phase::Failed), || {
                    format!("member {id}.{index} has {} failures", member.failures)
                })?;
                listed += states;
            }
            let counts = entry.counts();
            let is_consistent = listed
                == entry.again.len() + entry.running.len() + entry.failed.len()
                && counts.is_finished() == entry.progress.finished.is_some()
                && counts.running <= submission.running_max.unwrap_or(u32::MAX);
            require(is_consistent, || format!("submission {id} has {counts:?}"))?;
        }
        Ok(())
    }

    fn check_tasks(&self) -> Result<(), String> {
        let running: usize = self.table.values().map(|entry| entry.running.len()).sum();
        require(running == self.cluster.runs().len(), || {
            format!("{running} members run, but another number has tasks")
        })?;
        for (MemberKey { id, index }, run) in self.cluster.runs() {
            let entry = self.table.get(id);
            let Some(entry) = entry.filter(|entry| entry.running.contains(index)) else {
                return Err(format!("member {id}.{index} has tasks, but does not run"));
            };
            let agents: BTreeSet<_> = run.tasks.values().map(|task| &task.agent.id).collect();
            require(agents.len() == run.tasks.len(), || {
                format!("member {id}.{index} has two tasks on one agent")
            })?;
            let is_sound = if entry.members[index].end.is_some() {
                run.tasks.values().all(|task| self.kills.contains(&task.id))
            } else {
                run.tasks.contains_key(&0) && !entry.progress.is_cancelled
            };
            require(is_sound, || {
                format!("member {id}.{index} should end, but is not being killed")
            })?;
        }
        Ok(())
    }

    fn check_indices(&self) -> Result<(), String> {
        let mut open: BTreeMap<&str, (usize, i64, u64)> = BTreeMap::new();
        let mut bytes = 0;
        let mut waiting = 0;
        for (id, entry) in &self.table {
            require(self.line.is_ready(*id) == self.may_start(entry), || {
                format!("submission {id} is wrongly in the line, or not in it")
            })?;
            bytes += entry.bytes;
            waiting += u64::from(entry.counts().waiting);
            if entry.progress.finished.is_none() {
                let (count, weight, size) = open.entry(&entry.submission().owner).or_default();
                *count += 1;
                *size += entry.bytes;
                *weight += entry.weight() * entry.running.len() as i64;
            }
        }
        let is_sum = bytes == self.metrics.bytes
            && waiting == self.metrics.waiting
            && self.line.len() + self.history.len() == self.table.len();
        require(is_sum, || format!("wrong totals: {:?}", self.metrics()))?;
        for (name, user) in self.users.iter() {
            let expected = open.remove(name.as_str()).unwrap_or_default();
            require((user.open, user.weight, user.bytes) == expected, || {
                format!("the totals of user {name} are wrong")
            })?;
        }
        require(open.is_empty(), || "a user is missing".into())
    }

    fn check_hosts(&self) -> Result<(), String> {
        let mut expected: BTreeMap<_, HostTotals> = BTreeMap::new();
        let mut task_bytes = 0;
        for (key, run) in self.cluster.runs() {
            for task in run.tasks.values() {
                task_bytes += run.task_bytes;
                let totals = expected.entry(&task.agent.id).or_default();
                totals.tasks += 1;
                if run.is_ending {
                    totals.ending = totals.ending + task.amounts;
                    continue;
                }
                totals.staying = totals.staying + task.amounts;
                if let Some(up_to) = run.evictable_up_to
                    && !task.amounts.is_zero()
                {
                    let sum = totals.evictable.entry((key.id, up_to)).or_default();
                    *sum = *sum + task.amounts;
                }
            }
        }
        require(task_bytes == self.cluster.task_bytes(), || {
            "the size of the running tasks is wrong".into()
        })?;
        for host in self.cluster.hosts() {
            let of_host = expected.remove(&host.agent.id).unwrap_or_default();
            let is_sum = host.tasks == of_host.tasks
                && host.ending == of_host.ending
                && host.staying == of_host.staying
                && host.evictable == of_host.evictable;
            require(is_sum, || {
                format!("the totals of agent {} are wrong", host.agent.id)
            })?;
        }
        require(expected.is_empty(), || "a host is missing".into())
    }
}
