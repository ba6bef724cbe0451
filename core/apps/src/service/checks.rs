//! Health checks and readiness checks. The leader runs its checks as probes through the driver. The
//! results of an agent's checks arrive in task statuses.

use super::backoff::{elapsed, shortened};
use super::{Context, Service, Shared, Timer, record};
use crate::api::{
    CheckId, Event, KillCause, Output, Probe, ProbeId, ProbeOutcome, ProbeProtocol, ProbeResult,
    ReadinessResult, Task,
};
use crate::definition::{HealthCheck, HealthProtocol, PathId, ReadinessCheck};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::executor::HEALTH_CHECK_FAILED;
use tepui_core::ids::TaskId;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::time::Now;

/// The lower and upper bounds of the check interval for a new task. Until the task passes a check,
/// it is checked more often than configured, so that a deployment does not wait for a whole
/// interval. Failures do not count during this time.
const EAGER_MIN: Duration = Duration::from_millis(250);
const EAGER_MAX: Duration = Duration::from_secs(5);
/// The shortest probe interval for an app that can scale to zero, where a request may be waiting
/// for the task.
const WAKING_MIN: Duration = Duration::from_millis(10);
/// A probe is repeated if it has no result this long after its timeout.
const LOST_AFTER: Duration = Duration::from_secs(5);

/// Returns the checks that apply to a task: all health checks, and the readiness check until it has
/// passed.
///
/// Callers use the ids to set or cancel the timers of the task's probes.
fn check_ids(task: &Task) -> impl Iterator<Item = CheckId> + use<> {
    let health = (0..task.definition.app.health_checks.len()).map(CheckId::Health);
    let readiness = if task.passed_readiness_check {
        None
    } else {
        Some(CheckId::Readiness)
    };
    health.chain(readiness)
}

/// Whether the task's app can scale to zero.
fn can_sleep(task: &Task) -> bool {
    let rules = task.definition.app.autoscale;
    rules.is_some_and(|rules| rules.min == 0)
}

/// Whether the leader itself sends probes for the task's health check `index`. It always does for a
/// check that agents do not run.
///
/// For an app that can scale to zero, the leader also probes an agent's HTTP or TCP check until
/// that has its first result. A request may be waiting for the task, and the agent would first wait
/// for the check's delay and then for whole intervals.
fn is_probed(task: &Task, index: usize) -> bool {
    let protocol = task.definition.app.health_checks[index].protocol;
    let is_awaited = can_sleep(task) && task.health[index].alive.is_none();
    !protocol.is_by_agent() || (is_awaited && protocol != HealthProtocol::Command)
}

/// Returns the time until the next probe of a task that has not passed `check` yet: a quarter of
/// the task's age, within limits, and at most the check's own interval. A task that starts quickly
/// is thus found healthy without waiting for a whole interval.
fn eager_interval(task: &Task, check: &HealthCheck, now: Now) -> Duration {
    let age = task.started_at.map(|at| elapsed(at, now));
    let least = if can_sleep(task) {
        WAKING_MIN
    } else {
        EAGER_MIN
    };
    let eager = (age.unwrap_or_default() / 4).clamp(least, EAGER_MAX);
    check.interval.min(eager)
}

/// Whether failures of this health check are still ignored: the task is within the grace period,
/// and has never passed the check.
fn is_in_grace(task: &Task, index: usize, now: Now) -> bool {
    let grace = task.definition.app.health_checks[index].grace_period;
    let is_young = task.started_at.is_none_or(|at| elapsed(at, now) < grace);
    let health = &task.health[index];
    // A failure that has counted ends the grace period for good, even if the clock is set back.
    is_young && health.first_success.is_none() && health.last_failure.is_none()
}

impl Service {
    /// Schedules the first health and readiness probes of a running task, or cancels the probes of
    /// a task in any other state. Call this when the task's state changes, and when a new leader
    /// restores the task.
    pub(super) fn start_checks(&self, task: &Task, now: Now, shared: &mut Shared) {
        if task.state() != TaskState::Running {
            self.stop_checks(task, shared);
            return;
        }
        for check in check_ids(task) {
            let wait = match check {
                // Schedule no probe for this health check, because the agent runs it.
                CheckId::Health(index) if !is_probed(task, index) => continue,
                // The task already has a result, as after a failover. Spread the probes out, or
                // those of all tasks would be due at once.
                CheckId::Health(index) if task.health[index].alive.is_some() => {
                    let interval = task.definition.app.health_checks[index].interval;
                    shared.rng.between(Duration::ZERO, interval)
                }
                _ => Duration::ZERO,
            };
            let timer = Timer::Check(task.id.clone(), check);
            shared.timers.set(timer, now.mono + wait);
        }
    }

    pub(super) fn stop_checks(&self, task: &Task, shared: &mut Shared) {
        for check in check_ids(task) {
            cancel(&task.id, check, shared);
        }
    }

    /// Returns the readiness check of the active version. A change to it applies without a restart.
    pub(super) fn readiness_check(&self) -> Option<&ReadinessCheck> {
        self.active.as_ref()?.app.readiness_checks.first()
    }

    /// Returns the readiness check for `task`. An outdated task uses the check of its own version:
    /// it may stay after a cancelled deployment, and might never pass the new check.
    fn readiness_check_of<'a>(&'a self, task: &'a Task) -> Option<&'a ReadinessCheck> {
        if task.is_outdated {
            task.definition.app.readiness_checks.first()
        } else {
            self.readiness_check()
        }
    }

    /// Applies the readiness check of a newly activated version to an up-to-date task that has not
    /// passed a readiness check yet. If the new version has no readiness check, the task counts as
    /// having passed. If it has one and the task is running, the task is probed again at once.
    pub(super) fn renew_readiness(&mut self, task: &Task, cx: &mut Context<'_>) {
        if task.passed_readiness_check || task.is_outdated {
            return;
        }
        if self.readiness_check().is_none() {
            cancel(&task.id, CheckId::Readiness, cx.shared);
            self.update(&task.id, cx, |task| task.passed_readiness_check = true);
        } else if task.state() == TaskState::Running {
            let timer = Timer::Check(task.id.clone(), CheckId::Readiness);
            cx.set_timer(timer, Duration::ZERO);
        }
    }

    /// Returns the latest readiness result of each up-to-date task, with the app's id, for the view
    /// of a deployment. Empty if the active version has no readiness check.
    ///
    /// The results show users which new tasks the deployment is still waiting for.
    pub fn readiness_results(&self) -> impl Iterator<Item = (PathId, ReadinessResult)> {
        let tasks = if self.readiness_check().is_some() {
            Some(self.tasks.all().values())
        } else {
            None
        };
        let current = tasks.into_iter().flatten().filter(|task| !task.is_outdated);
        current.filter_map(|task| Some((self.id.clone(), task.readiness.clone()?)))
    }

    /// Handles the timer of a task's health or readiness check: asks the driver to send the next
    /// probe, and records it as pending. The timer is set again, so that the probe is repeated if
    /// its result is lost. If the task's address is unknown, the probe fails at once.
    pub fn on_check_timer(&mut self, task_id: &TaskId, check: CheckId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get(task_id) else {
            return;
        };
        cx.shared.probe_serial += 1;
        let id = ProbeId {
            task_id: task_id.clone(),
            check,
            term: cx.shared.term,
            serial: cx.shared.probe_serial,
        };
        let (probe, interval) = match check {
            CheckId::Health(index) => {
                let check = &task.definition.app.health_checks[index];
                (health_probe(id.clone(), task, check), check.interval)
            }
            CheckId::Readiness => match self.readiness_check_of(task) {
                Some(check) => (readiness_probe(id.clone(), task, check), check.interval),
                // The readiness check was removed from the app.
                None => return cancel(task_id, check, cx.shared),
            },
        };
        let pending = (id.serial, cx.now.mono);
        cx.shared.probes.insert((task_id.clone(), check), pending);
        let Some(probe) = probe else {
            let outcome = ProbeOutcome::Failed("The task's IP address is unknown.".into());
            return self.on_probed(ProbeResult { id, outcome }, cx);
        };
        let lost = probe.timeout.saturating_add(LOST_AFTER).max(interval);
        cx.set_timer(Timer::Check(task_id.clone(), check), lost);
        cx.step.emit(Output::Probe(probe));
    }

    /// Handles the result of a health or readiness probe, and schedules the next probe one interval
    /// after this one started. Ignores a late result, which is not for the check's latest probe by
    /// this leader.
    pub fn on_probed(&mut self, result: ProbeResult, cx: &mut Context<'_>) {
        let id = result.id;
        let key = (id.task_id, id.check);
        let Some(&(serial, started)) = cx.shared.probes.get(&key) else {
            return;
        };
        if id.term != cx.shared.term || id.serial != serial {
            return;
        }
        cx.shared.probes.remove(&key);
        let interval = match id.check {
            CheckId::Health(index) => self.on_health_probe(&key.0, index, result.outcome, cx),
            CheckId::Readiness => self.on_readiness_probe(&key.0, result.outcome, cx),
        };
        let timer = Timer::Check(key.0, key.1);
        match interval {
            Some(interval) => cx.shared.timers.set(timer, started + interval),
            None => cx.shared.timers.cancel(&timer),
        }
    }

    /// Records the result of a health probe, and kills the task after too many failures. Returns
    /// the interval until the next probe, or `None` to stop probing.
    fn on_health_probe(
        &mut self,
        task_id: &TaskId,
        index: usize,
        outcome: ProbeOutcome,
        cx: &mut Context<'_>,
    ) -> Option<Duration> {
        self.correct_start_time(task_id, cx);
        let task = Arc::clone(self.tasks.get(task_id)?);
        let check = &task.definition.app.health_checks[index];
        if !is_probed(&task, index) {
            return None;
        }
        let failure = match outcome {
            ProbeOutcome::Connected => None,
            ProbeOutcome::Response(response) => match response.status {
                100..200 if check.ignore_http_1xx => return Some(check.interval),
                200..400 => None,
                status => Some(format!("The response had the status {status}.")),
            },
            ProbeOutcome::Failed(why) => Some(why),
        };
        if check.protocol.is_by_agent() {
            // The agent runs this check, and the leader only probes it to see the first success
            // sooner. Only the agent's failures count: the leader may have no route to the task.
            if failure.is_some() {
                return Some(eager_interval(&task, check, cx.now));
            }
            self.record_health(&task, index, None, cx);
            return None;
        }
        if let Some(cause) = &failure
            && is_in_grace(&task, index, cx.now)
        {
            // During the grace period, a failed health check does not count against the task. Still
            // record its cause, which can explain why a deployment is waiting.
            self.tasks.modify(task_id, |task| {
                task.health[index].last_failure_cause = Some(shortened(cause));
            });
            return Some(eager_interval(&task, check, cx.now));
        }
        let after = self.record_health(&task, index, failure.as_deref(), cx)?;
        let failures = after.health[index].consecutive_failures;
        let Some(reason) = failure else {
            return Some(check.interval);
        };
        // A limit of 0 means that the task is never killed.
        let limit = check.max_consecutive_failures;
        if limit == 0 || failures < limit {
            return Some(check.interval);
        }
        // Do not kill the task while the leader has not reconciled with the master. A leader that
        // is cut off from the network fails all its probes, even for healthy tasks.
        if !cx.shared.is_reconciled {
            return Some(check.interval);
        }
        cx.emit(Event::UnhealthyKill {
            task: after,
            reason,
        });
        self.kill(task_id, KillCause::Unhealthy, cx);
        None
    }

    /// Moves the start of a task to now if it is in the future, because the clock was set back or a
    /// previous leader's clock was ahead. Otherwise the task's age would stay zero, and its grace
    /// period would not end until the clock had caught up.
    fn correct_start_time(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let now = cx.now.wall;
        if let Some(task) = self.tasks.get(task_id)
            && task.started_at.is_some_and(|at| at > now)
        {
            self.update(task_id, cx, |task| task.started_at = Some(now));
        }
    }

    /// Records the health that an agent reported in a task's status, under the one health check of
    /// the app that agents run. The agent itself applies the grace period, and kills the task after
    /// too many failures.
    pub(super) fn on_agent_check(
        &mut self,
        status: &TaskStatus,
        passed: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(task) = self.tasks.get(&status.task_id).cloned() else {
            return;
        };
        let mut checks = task.definition.app.health_checks.iter();
        let Some(index) = checks.position(|check| check.protocol.is_by_agent()) else {
            return;
        };
        self.on_agent_result(&task, index, status, passed, cx);
    }

    /// Records an agent's result for the health check `index`, unless it only repeats the known
    /// result.
    ///
    /// `passed` is the health that `status` reports for the task, or for one container of a pod.
    pub(super) fn on_agent_result(
        &mut self,
        task: &Task,
        index: usize,
        status: &TaskStatus,
        passed: bool,
        cx: &mut Context<'_>,
    ) {
        // Ignore a result that repeats the known health, unless it is a new failure, because each
        // failure is counted. A status from reconciliation only repeats the last result, so it is
        // never a new failure.
        let is_new_failure = !passed && status.reason != Some(Reason::Reconciliation);
        if !is_new_failure && task.health[index].alive == Some(passed) {
            return;
        }
        // Statuses from reconciliation, older agents and other executors do not include the cause.
        let cause = status
            .message
            .strip_prefix(HEALTH_CHECK_FAILED)
            .unwrap_or("the agent has reported a failure");
        let failure = if passed { None } else { Some(cause) };
        self.record_health(task, index, failure, cx);
    }

    /// Records one result of the health check `index`, and emits its events. `failure` is the
    /// cause, or `None` for a success. Returns the updated task.
    ///
    /// `before` is the task without this result. Returns `None` if the task no longer exists. The
    /// caller decides whether a failure kills the task.
    pub(super) fn record_health(
        &mut self,
        before: &Task,
        index: usize,
        failure: Option<&str>,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let now = cx.now.wall;
        let task = self.tasks.modify(&before.id, |task| {
            let health = &mut task.health[index];
            health.alive = Some(failure.is_none());
            if let Some(cause) = failure {
                health.consecutive_failures = health.consecutive_failures.saturating_add(1);
                health.last_failure = Some(now);
                health.last_failure_cause = Some(shortened(cause));
            } else {
                health.consecutive_failures = 0;
                // If no failure has ever counted, any stored cause comes from an ignored failure
                // during the grace period. Clear it.
                if health.last_failure.is_none() {
                    health.last_failure_cause = None;
                }
                health.first_success.get_or_insert(now);
                health.last_success = Some(now);
            }
        })?;
        // Store only changes: storing every result would fill the masters' log.
        if task.health[index].alive != before.health[index].alive {
            record::store_task(&task, cx.step);
            if task.awaits_min_uptime && task.state() == TaskState::Running {
                // The minimum uptime counts only while all checks pass.
                self.set_deadline(&task, cx.now, cx.shared);
            }
        }
        if failure.is_some() {
            let task = Arc::clone(&task);
            cx.emit(Event::HealthCheckFailed { task, check: index });
        }
        if let Some(alive) = task.is_healthy()
            && before.is_healthy() != Some(alive)
        {
            let task = Arc::clone(&task);
            cx.emit(Event::HealthChanged { task, alive });
        }
        Some(task)
    }

    /// Records the result of a readiness probe, which passes if the HTTP status is one that the
    /// check lists. Returns the interval until the next probe, or `None` to stop probing because
    /// the check has passed or no longer applies.
    fn on_readiness_probe(
        &mut self,
        task_id: &TaskId,
        outcome: ProbeOutcome,
        cx: &mut Context<'_>,
    ) -> Option<Duration> {
        let check = self.readiness_check_of(self.tasks.get(task_id)?)?;
        let response = match outcome {
            ProbeOutcome::Response(response) => Some(response),
            ProbeOutcome::Connected | ProbeOutcome::Failed(_) => None,
        };
        let ready = response
            .as_ref()
            .is_some_and(|response| check.statuses.contains(&response.status));
        let result = ReadinessResult {
            name: check.name.clone(),
            task_id: task_id.clone(),
            ready,
            last_response: if check.preserve_last_response {
                response
            } else {
                None
            },
        };
        let interval = check.interval;
        let task = self.tasks.modify(task_id, |task| {
            task.passed_readiness_check = ready;
            task.readiness = Some(result);
        })?;
        if ready {
            record::store_task(&task, cx.step);
            cx.emit(Event::RoutesChanged(Some(self.id.clone())));
            return None;
        }
        Some(interval)
    }
}

/// The message for a task that was killed because of a health check. It includes the cause of the
/// failure, if that is known.
///
/// Users see it in the kill's event, and as the app's last failure.
pub(super) fn why_killed(task: &Task) -> String {
    let mut failing = task
        .health
        .iter()
        .filter(|health| health.alive == Some(false));
    let start = "The task was killed: its health check failed";
    match failing.find_map(|health| health.last_failure_cause.as_deref()) {
        Some(cause) => format!("{start} ({}).", cause.trim_end_matches('.')),
        None => format!("{start}."),
    }
}

/// Stops one check of a task: cancels its timer, and forgets its pending probe.
fn cancel(task_id: &TaskId, check: CheckId, shared: &mut Shared) {
    shared.timers.cancel(&Timer::Check(task_id.clone(), check));
    shared.probes.remove(&(task_id.clone(), check));
}

fn absolute(path: &str) -> String {
    format!("/{}", path.trim_prefix('/'))
}

/// Returns the host and port that a health check connects to, if they are known.
fn target<'a>(task: &'a Task, check: &HealthCheck) -> Option<(&'a str, u16)> {
    match check.port {
        Some(port) => Some((task.address()?, port)),
        None => task.endpoint(check.port_index? as usize),
    }
}

/// Names a check for users, such as `GET /health on host:31000`.
///
/// The text is part of the message that explains why a running task is not healthy yet.
pub(super) fn describe(task: &Task, check: &HealthCheck) -> String {
    match (target(task, check), check.path.as_deref()) {
        (Some((host, port)), Some(path)) => format!("GET {} on {host}:{port}", absolute(path)),
        (Some((host, port)), None) => format!("the connection to {host}:{port}"),
        (None, _) => "its health check".into(),
    }
}

/// Builds the probe for a health check. `None` if the task's address is unknown.
///
/// A probe is one HTTP request or TCP connection attempt, which the driver sends to the task.
fn health_probe(id: ProbeId, task: &Task, check: &HealthCheck) -> Option<Probe> {
    let (host, port) = target(task, check)?;
    Some(Probe {
        id,
        protocol: match check.protocol {
            HealthProtocol::Http | HealthProtocol::MesosHttp => ProbeProtocol::Http,
            HealthProtocol::Https | HealthProtocol::MesosHttps => ProbeProtocol::Https,
            _ => ProbeProtocol::Tcp,
        },
        host: host.into(),
        port,
        path: check.path.as_deref().map(absolute).unwrap_or_default(),
        timeout: check.timeout,
        wants_body: false,
    })
}

/// Builds the probe for a readiness check. `None` if the task lacks the named port, or its address
/// is unknown.
///
/// A probe is one HTTP request that the driver sends to the task. Its response shows whether a new
/// task is ready for traffic, so that a deployment can continue.
fn readiness_probe(id: ProbeId, task: &Task, check: &ReadinessCheck) -> Option<Probe> {
    let mut ports = task.definition.app.ports.iter();
    let index = ports.position(|port| port.name.as_ref() == Some(&check.port_name))?;
    let (host, port) = task.endpoint(index)?;
    Some(Probe {
        id,
        protocol: if check.https {
            ProbeProtocol::Https
        } else {
            ProbeProtocol::Http
        },
        host: host.into(),
        port,
        path: absolute(&check.path),
        timeout: check.timeout,
        wants_body: check.preserve_last_response,
    })
}
