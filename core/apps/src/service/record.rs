//! What is stored about apps and tasks, and how a new leader reads it.

use super::approval::UnapprovedRecord;
use super::autoscale::Metrics;
use super::backoff::Delay;
use super::identity::{NumberOrder, Numbers};
use super::secret_rollback::SecretState;
use super::{Context, Service, Shared};
use crate::api::{ContainerStatus, FailedDeployment, Failure, Health, KillCause, Task};
use crate::catalog::Archive;
use crate::definition::{Definition, PathId, Version};
use crate::keys::{self, RESERVATION, SERVICE, TASK, VACANCY, key};
use crate::{Writes, corrupt};
use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Wall};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, CheckResult};

#[derive(Serialize, Deserialize)]
struct ServiceRecord {
    active: Option<Version>,
    delay: Option<Delay>,
    last_failure: Option<Arc<Failure>>,
    #[serde(default)]
    #[serde(rename = "unserved")]
    unproven: Vec<Version>,
    #[serde(default)]
    secrets: BTreeMap<String, u64>,
    #[serde(default)]
    #[serde(rename = "setback")]
    failed_deployment: Option<Arc<FailedDeployment>>,
    #[serde(default)]
    distrusted: Vec<Version>,
    #[serde(default)]
    scaled: Option<u32>,
    #[serde(default)]
    reporters: BTreeSet<Arc<str>>,
    #[serde(default)]
    unapproved: Option<UnapprovedRecord>,
    #[serde(default)]
    secret_state: SecretState,
    #[serde(default)]
    volume_numbers: BTreeMap<Arc<str>, u32>,
    #[serde(default)]
    number_order: NumberOrder,
    #[serde(default)]
    last_writer: Option<Version>,
    #[serde(default)]
    completion: super::completion::Completion,
}

/// The stored form of a [`Task`].
#[derive(Serialize, Deserialize)]
struct TaskRecord<'a> {
    app: PathId,
    version: Version,
    agent: Arc<Agent>,
    host_ports: Cow<'a, [u16]>,
    ip_addresses: Cow<'a, [String]>,
    reported: TaskState,
    staged_at: Wall,
    started_at: Option<Wall>,
    health: Cow<'a, [Health]>,
    #[serde(rename = "is_ready")]
    passed_readiness_check: bool,
    kill: Option<KillCause>,
    unreachable_since: Option<Wall>,
    is_inactive: bool,
    is_misplaced: bool,
    reservation: Option<Arc<str>>,
    #[serde(default)]
    #[serde(rename = "is_on_trial")]
    awaits_min_uptime: bool,
    #[serde(default)]
    check: Option<CheckResult>,
    #[serde(default)]
    containers: Cow<'a, [ContainerStatus]>,
    #[serde(default)]
    number: Option<u32>,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<ServiceRecord>(SERVICE);
    tracer.trace::<TaskRecord<'static>>(TASK);
    tracer.trace::<(PathId, super::volumes::Reservation)>(RESERVATION);
    tracer.trace::<(PathId, AgentId)>(VACANCY);
}

/// Writes the task's record, from which a new leader restores it.
pub(super) fn store_task(task: &Task, writes: &mut Writes) {
    let record = TaskRecord {
        app: task.app_id().clone(),
        version: task.definition.version,
        agent: Arc::clone(&task.agent),
        host_ports: Cow::Borrowed(&task.host_ports),
        ip_addresses: Cow::Borrowed(&task.ip_addresses),
        reported: task.reported,
        staged_at: task.staged_at,
        started_at: task.started_at,
        health: Cow::Borrowed(&task.health),
        passed_readiness_check: task.passed_readiness_check,
        kill: task.kill,
        unreachable_since: task.unreachable_since,
        is_inactive: task.is_inactive,
        is_misplaced: task.is_misplaced,
        reservation: task.reservation.clone(),
        awaits_min_uptime: task.awaits_min_uptime,
        check: task.check,
        containers: Cow::Borrowed(&task.containers),
        number: task.number,
    };
    writes.put(key(TASK, &task.id), wire::encode(&record));
}

/// Re-encodes a stored task for an export, without its health check and container messages. Those
/// can quote the task's program, and so contain secrets.
pub fn task_without_messages(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut record: TaskRecord<'_> = wire::decode(bytes)?;
    for health in record.health.to_mut() {
        health.last_failure_cause = None;
    }
    for container in record.containers.to_mut() {
        container.message.clear();
    }
    Ok(wire::encode(&record))
}

/// Re-encodes a stored service for an export, without its failure messages. Those can quote the
/// app's program, and so contain secrets.
pub fn service_without_messages(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut record: ServiceRecord = wire::decode(bytes)?;
    if let Some(failure) = &mut record.last_failure {
        Arc::make_mut(failure).message.clear();
    }
    if let Some(failed_deployment) = &mut record.failed_deployment {
        Arc::make_mut(failed_deployment).why.clear();
    }
    Ok(wire::encode(&record))
}

/// Re-encodes a stored task as if it had passed all its checks. This is for simulations that start
/// from a running cluster.
pub fn healthy_task(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut record: TaskRecord<'_> = wire::decode(bytes)?;
    for health in record.health.to_mut() {
        health.alive = Some(true);
        health.first_success = Some(record.staged_at);
    }
    record.passed_readiness_check = true;
    record.awaits_min_uptime = false;
    Ok(wire::encode(&record))
}

/// Re-encodes a stored service as if all its versions had worked, with `scaled` as its autoscaled
/// number of instances. This is for simulations that start from a running cluster.
pub fn settled_service(bytes: &[u8], scaled: Option<u32>) -> Result<Vec<u8>, DecodeError> {
    let mut record: ServiceRecord = wire::decode(bytes)?;
    record.unproven.clear();
    record.failed_deployment = None;
    record.scaled = scaled;
    Ok(wire::encode(&record))
}

pub(super) fn delete_task(task_id: &TaskId, writes: &mut Writes) {
    writes.delete(key(TASK, task_id));
}

pub(super) fn delete_service(id: &PathId, writes: &mut Writes) {
    writes.delete(key(SERVICE, id));
}

impl TaskRecord<'_> {
    /// Rebuilds a task from its stored record under a new leader. The fields that are not stored
    /// start empty or false.
    fn into_task(self, id: TaskId, definition: Arc<Definition>, is_outdated: bool) -> Task {
        Task {
            id,
            definition,
            agent: self.agent,
            host_ports: self.host_ports.into_owned(),
            ip_addresses: self.ip_addresses.into_owned(),
            reported: self.reported,
            staged_at: self.staged_at,
            started_at: self.started_at,
            health: self.health.into_owned(),
            passed_readiness_check: self.passed_readiness_check,
            readiness: None,
            awaits_min_uptime: self.awaits_min_uptime,
            kill: self.kill,
            unreachable_since: self.unreachable_since,
            is_inactive: self.is_inactive,
            is_outdated,
            is_abandoned: false,
            is_evacuating: false,
            is_misplaced: self.is_misplaced,
            reservation: self.reservation,
            check: self.check,
            containers: self.containers.into_owned(),
            number: self.number,
        }
    }
}

impl Service {
    pub fn store(&self, cx: &mut Context<'_>) {
        self.store_record(cx.step);
    }

    /// Writes all records of the app: its own, and those of its tasks, reservations and vacant
    /// agents. [`crate::Services::entries`] uses this to regenerate the stored entries. The entries
    /// become part of an export of the scheduler's state.
    pub fn store_all(&self, writes: &mut Writes) {
        self.store_record(writes);
        for task in self.tasks.all().values() {
            store_task(task, writes);
        }
        self.store_reservations(writes);
        for agent_id in self.vacancies.keys() {
            let record = wire::encode(&(&self.id, agent_id));
            writes.put(self.vacancy_key(agent_id), record);
        }
    }

    /// Writes the app's own record, from which a new leader restores it. Tasks and reservations
    /// have separate records.
    fn store_record(&self, writes: &mut Writes) {
        let record = ServiceRecord {
            active: self.active.as_ref().map(|active| active.version),
            delay: self.delay,
            last_failure: self.last_failure.clone(),
            unproven: self.unproven.clone(),
            secrets: self.secrets.clone(),
            failed_deployment: self.failed_deployment.clone(),
            distrusted: self.distrusted.clone(),
            scaled: self.scaled,
            reporters: self.metrics.reporters().clone(),
            unapproved: self.unapproved.as_ref().map(UnapprovedRecord::of),
            secret_state: self.secret_state.clone(),
            volume_numbers: self.numbers.of_volumes().clone(),
            number_order: self.numbers.order().clone(),
            last_writer: self.last_writer,
            completion: self.completion.clone(),
        };
        writes.put(key(SERVICE, &self.id), wire::encode(&record));
    }
}

/// Rebuilds the state of all apps from the stored entries under a new leader: each app's own
/// record, its tasks, its reservations and its vacant agents. Also restores their timers and their
/// references to definitions in the archive.
pub fn restore(
    now: Now,
    entries: &Entries,
    archive: &mut Archive,
    shared: &mut Shared,
) -> Result<BTreeMap<PathId, Service>, DecodeError> {
    let mut services = BTreeMap::new();
    for (name, bytes) in keys::with_prefix(entries, SERVICE) {
        let id = PathId::parse(name).map_err(|_| corrupt(name))?;
        let record: ServiceRecord = wire::decode(bytes)?;
        let mut service = Service::new(id.clone());
        if let Some(version) = record.active {
            service.active = Some(archive.load(&id, version)?);
            archive.retain(&id, version);
        }
        service.last_failure = record.last_failure;
        service.unproven = record.unproven;
        service.secrets = record.secrets;
        service.failed_deployment = record.failed_deployment;
        service.distrusted = record.distrusted;
        service.scaled = record.scaled;
        service.metrics = Metrics::restore(record.reporters);
        service.unapproved = record
            .unapproved
            .and_then(|stored| stored.load(&id, archive));
        service.secret_state = record.secret_state;
        service.last_writer = record.last_writer;
        service.completion = record.completion;
        service.numbers = Numbers::restore(record.volume_numbers, record.number_order);
        service.restore_delay(record.delay, now, shared);
        services.insert(id, service);
    }
    for (name, bytes) in keys::with_prefix(entries, TASK) {
        let task_id = TaskId::new(name).map_err(|_| corrupt(name))?;
        let mut record: TaskRecord<'_> = wire::decode(bytes)?;
        let service = services.get_mut(&record.app).ok_or_else(|| corrupt(name))?;
        let definition = archive.load(&record.app, record.version)?;
        archive.retain(&record.app, record.version);
        // Share one `Agent` value between all tasks on that agent, to save memory.
        match shared.pool.agent(&record.agent.id) {
            Some(agent) if *agent == record.agent => record.agent = Arc::clone(agent),
            _ if record.unreachable_since.is_none() => shared.pool.remember(&record.agent),
            // Apps must not wait for offers from an unreachable agent, so do not remember it.
            _ => {}
        }
        let is_outdated = service.outdates(&definition);
        let mut task = record.into_task(task_id, definition, is_outdated);
        task.is_abandoned = service.abandons(&task);
        service.restore_task(Arc::new(task), now, shared);
    }
    for (name, bytes) in keys::with_prefix(entries, RESERVATION) {
        let (app, reservation): (PathId, _) = wire::decode(bytes)?;
        let service = services.get_mut(&app).ok_or_else(|| corrupt(name))?;
        service.reservations.restore(Arc::from(name), reservation);
    }
    for (name, bytes) in keys::with_prefix(entries, VACANCY) {
        let (app, agent_id): (PathId, AgentId) = wire::decode(bytes)?;
        let service = services.get_mut(&app).ok_or_else(|| corrupt(name))?;
        let end = now.mono + shared.config.launch_timeout;
        service.vacancies.insert(agent_id, end);
    }
    for service in services.values_mut() {
        service.occupy_reservations(now, shared);
    }
    Ok(services)
}
