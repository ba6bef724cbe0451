//! Explains in one sentence why an app differs from its definition.

use super::checks::describe;
use super::drain::Balancers;
use super::tasks::{Class, Condition};
use super::{NetworkAccess, Service, Shared, VolumeHosts};
use crate::api::{Failure, QueueEntry, Task};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::Now;
use tepui_workload::Demand;

/// A launch counts as a retry of a failed task if it happens within the app's maximum backoff plus
/// this time after the failure.
const RETRY_WITHIN: Duration = Duration::from_secs(60);

fn tasks(count: usize) -> String {
    match count {
        1 => "1 task is".into(),
        count => format!("{count} tasks are"),
    }
}

impl Service {
    /// Describes the tasks that wait to be launched, and why they wait. Examines the offers of at
    /// most `agents_max` agents. Returns `None` if no task is waiting. The result is the app's
    /// entry in the launch queue that the API shows. Nothing is launched or changed.
    ///
    /// The *census* evaluates the app's placement constraints against its existing instances.
    pub fn queue_entry(
        &self,
        now: Now,
        shared: &Shared,
        network: &dyn NetworkAccess,
        hosts: &dyn VolumeHosts,
        agents_max: usize,
    ) -> Option<QueueEntry> {
        let pool = &shared.pool;
        let queued = self.queued.as_ref()?;
        let census = self.tasks.census()?;
        let definition = Arc::clone(self.refill_version().or(self.active.as_ref())?);
        let mut count = self.missing;
        if definition.app.every_agent {
            let agents = pool.agents().take(agents_max);
            // An every-agent app waits for each known agent that suits it and has no task yet.
            let current = agents.filter(|agent| !pool.may_be_previous_id(&agent.id));
            let empty = current.filter(|agent| census.admits(agent)).count();
            count = count.max(empty);
            if census.total() == 0 {
                // An app without any task is waiting, even if no suitable agent is known.
                count = count.max(1);
            }
        }
        if count == 0 {
            return None;
        }
        let excluded = network.excluded_agents(&definition.app);
        let exclude = |agent: &tepui_workload::Agent| {
            if excluded.contains(&agent.id) {
                Some(tepui_workload::Reason::UnfulfilledConstraint)
            } else {
                None
            }
        };
        let demand = Demand {
            exclude: &exclude,
            claim: Some(self.id.as_str()),
            ..Demand::new(&queued.needs, count)
        };
        let mut explanation = pool.explain(now, &demand, census, &queued.waiting, agents_max);
        let delay_left = self.delay_left(now);
        let pause = self.claim_pause_left(now).as_millis().div_ceil(1000);
        if pause > 0 {
            explanation.sentence += &format!(
                " Its tasks keep crashing, so no more capacity is held or preempted for it in the \
                 next {pause} s."
            );
        }
        // Replace the explanation about offers if there is a more specific cause.
        if let Some(wait) = self.data_wait(hosts, &|_| None) {
            explanation.sentence = wait.text;
        } else if let Some(why) = self.why_volume_is_held() {
            explanation.sentence = why;
        } else if let Some(why) = self.why_not_mounting(shared) {
            explanation.sentence = why;
        } else if let Some(why) = self.why_unprepared(shared) {
            explanation.sentence = why;
        } else if !delay_left.is_zero() {
            explanation.sentence = self.why_delayed(delay_left);
        } else if let Some((key, agent)) = self.reservations.idle().next()
            && !self.is_surplus_number(self.number_of(key))
        {
            let host = &agent.hostname;
            explanation.sentence = match census.matches(agent) {
                true if self.lacks_capacity(key) => format!(
                    "It waits for capacity on {host}, which has its persistent volume: move \
                     other tasks away, or lower its resources."
                ),
                true if hosts.withholds_volume(&agent.id) => format!(
                    "It waits for {host}, which has its persistent volume. The agent is registered \
                     but does not offer the volume: `tepui agents` shows whether it is \
                     disconnected or drained. {}",
                    self.recovery_advice(key)
                ),
                true => format!("It waits for {host}, which has its persistent volume."),
                false => format!(
                    "Its persistent volume is on {host}, which its constraints rule out: change \
                     them, or wipe the volume, which deletes its files."
                ),
            };
        }
        Some(QueueEntry {
            definition,
            count,
            delay_left,
            explanation,
        })
    }

    /// Names an image or a secret that the app's tasks wait for.
    pub fn why_unprepared(&self, shared: &Shared) -> Option<String> {
        if self.awaits_image(shared) {
            return Some("Its image is being restored from the place for backups.".into());
        }
        shared.secrets.why_waiting(self.secret_names())
    }

    /// Returns a sentence for the record of a failed deployment, if launches are being delayed
    /// because tasks keep failing. Unlike that of [`Service::why_delayed`], it is in the past tense
    /// and stays true, so it can be stored.
    pub fn why_ended(&self, now: Now) -> Option<String> {
        let last = self.last_failure.as_deref()?;
        if self.delay_left(now).is_zero() {
            return None;
        }
        Some(format!("Its tasks kept ending (last: {}).", summary(last)))
    }

    /// Explains the current backoff, with the last failure if there is one. The sentence tells
    /// users why the app's missing tasks are not launched yet. `left` is the time until the next
    /// launch is allowed.
    fn why_delayed(&self, left: Duration) -> String {
        let seconds = left.as_millis().div_ceil(1000);
        let start = format!("The next launch is delayed by {seconds} s, because tasks keep ending");
        match &self.last_failure {
            Some(last) => format!("{start} (last: {}).", summary(last)),
            None => format!("{start}."),
        }
    }

    /// Returns the app's last task failure if a task that is not ready yet is a retry after it: the
    /// failure is from the active configuration, and the task was launched soon afterwards. The
    /// explanation of why the app waits then mentions that failure.
    fn retried_failure(&self) -> Option<&Failure> {
        let failure = self.last_failure.as_deref()?;
        let active = self.active.as_ref()?;
        let is_pending = |c: Class| (Condition::Staging..Condition::Ready).contains(&c.condition);
        let (staged_at, _) = self.tasks.least_useful(is_pending)?.last()?;
        // If the pending task was launched before the failure, it is not a retry. The difference is
        // then negative, so the function returns `None`.
        let waited = Duration::from_millis(u64::try_from(staged_at.0 - failure.at.0).ok()?);
        let is_retry = failure.version >= active.last_config_change_at
            && waited <= active.app.backoff.max.saturating_add(RETRY_WITHIN);
        is_retry.then_some(failure)
    }

    /// Returns one sentence for users that lists what the app's existing tasks are waiting for,
    /// such as checks, kills and load balancers. `None` if they wait for nothing. It explains why
    /// an app or its deployment is not finished when no launch is pending.
    pub fn why_unsettled(&self, balancers: &Balancers) -> Option<String> {
        let count = |condition| self.tasks.count(|class| class.condition == condition);
        let starting = count(Condition::Staging) + count(Condition::Starting);
        let mut parts: Vec<String> = Vec::new();
        let mut add = |count: usize, what: &str| {
            if count > 0 {
                parts.push(format!("{} {what}", tasks(count)));
            }
        };
        add(starting, "still starting");
        if self.is_step() {
            add(
                count(Condition::Running) + count(Condition::Ready),
                "running the step",
            );
        }
        let running = self
            .tasks
            .least_useful(|c| c.condition == Condition::Running);
        let example = running.and_then(|members| self.tasks.get(&members.last()?.1));
        if let Some(task) = example.filter(|_| !self.is_step()) {
            add(count(Condition::Running), &why_not_ready(task));
        }
        let unreachable = match self.is_step() {
            true => {
                "on an unreachable agent, and may still run the step (if that host is off for \
                     good, run `tepui mark-gone`)"
            }
            false => "on an unreachable agent",
        };
        add(count(Condition::Unreachable), unreachable);
        let ending = self.tasks.members(|c| c.condition == Condition::Ending);
        let absent = Vec::from_iter(ending.filter(|task| self.holds_number_in_absence(task)));
        add(count(Condition::Ending) - absent.len(), "being killed");
        if let Some(task) = absent.first() {
            let what = format!(
                "holding a number on an unreachable agent (if it has stopped, free the number \
                 with `DELETE /v2/apps{}/tasks/{}`)",
                self.id, task.id
            );
            add(absent.len(), &what);
        }
        let is_old = self.old_task_filter();
        let is_outdated =
            |class: Class| class.is_instance() && class.is_outdated && !self.is_step();
        add(
            self.tasks.count(|c| c.is_instance() && is_old(c)),
            "to be replaced",
        );
        add(
            self.tasks.count(|c| is_outdated(c) && !is_old(c)),
            "outdated after a cancelled deployment (restart the app to replace them)",
        );
        let mut ending = self
            .tasks
            .least_useful(|c| c.condition == Condition::Ending)
            .into_iter()
            .flatten();
        if let Some(name) = ending.find_map(|(_, task_id)| balancers.awaited_by(task_id)) {
            if **name == *super::NETWORK_BALANCER {
                parts.push("a kill waits for the hosts of the cluster network".into());
            } else {
                // The name of `tepui haproxy` starts with its host.
                let host = name.split('/').next().unwrap_or_default();
                parts.push(format!("a kill waits for the load balancer {host}"));
            }
        }
        if let Some(failure) = self.retried_failure() {
            parts.push(format!("the last attempt failed ({})", summary(failure)));
        }
        if parts.is_empty() {
            return None;
        }
        Some(format!("{}.", parts.join("; ")))
    }
}

fn summary(failure: &Failure) -> String {
    match failure.message.as_str() {
        "" => failure.state.name().into(),
        message => format!("{}, {message}", failure.state),
    }
}

/// Describes why a running task is not ready, as the end of a sentence such as "2 tasks are ...".
/// The text tells users which health check, readiness check or minimum uptime the app is waiting
/// for.
fn why_not_ready(task: &Task) -> String {
    let failing = task
        .health
        .iter()
        .find(|health| health.alive == Some(false));
    if let Some(health) = failing {
        return match health.last_failure_cause.as_deref().unwrap_or_default() {
            "" => "unhealthy".into(),
            cause => format!("unhealthy ({})", cause.trim_end_matches('.')),
        };
    }
    let mut checks = task.definition.app.health_checks.iter().zip(&task.health);
    let Some((check, health)) = checks.find(|(_, health)| health.alive.is_none()) else {
        return if task.passed_readiness_check {
            "running, but not for long enough to replace old tasks".into()
        } else {
            "running, but the readiness check has not passed yet".into()
        };
    };
    match health.last_failure_cause.as_deref() {
        Some(cause) => format!(
            "running, but {} fails ({}); failures count after the grace period of {} s",
            describe(task, check),
            cause.trim_end_matches('.'),
            check.grace_period.as_secs()
        ),
        None => "running, but no health check has passed yet".into(),
    }
}
