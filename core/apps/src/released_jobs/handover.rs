//! The app scheduler's side of a [handover](tepui_core::message::handover).

use super::ReleasedJobs;
use crate::definition::PathId;
use crate::keys::{self, HANDOVER, HANDOVER_STATE};
use crate::{Writes, corrupt, plain_text_within};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::wire::{self, DecodeError};

/// Whether the job scheduler has the jobs of a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverState {
    /// The job scheduler has not responded yet. It adopts the jobs when it runs again.
    Pending,
    /// The jobs are those of the release.
    Adopted,
    /// No job was changed. Holds the cause.
    Refused(String),
}

/// The latest handover of each project that may have jobs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Handover {
    latest: BTreeMap<PathId, HandoverRecord>,
    next_id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct HandoverRecord {
    id: u64,
    number: u32,
    scheduler: String,
    is_complete: bool,
    has_jobs: bool,
    state: HandoverState,
}

#[cfg(test)]
pub(crate) fn trace(tracer: &mut tepui_schema::Tracer) {
    assert_eq!(HANDOVER, JobHandover::KEY_PREFIX);
    tracer.trace::<JobHandover>(HANDOVER);
    tracer.trace::<HandoverRecord>(HANDOVER_STATE);
}

impl Handover {
    pub(crate) fn restore(now: Now, entries: &Entries) -> Result<Handover, DecodeError> {
        // Ids start at the time, because a job scheduler may have stored those of records that are
        // deleted, or of an app scheduler that was torn down.
        let mut next_id = u64::try_from(now.wall.0).unwrap_or(0).saturating_mul(1_000);
        let mut latest = BTreeMap::new();
        for (name, bytes) in keys::with_prefix(entries, HANDOVER_STATE) {
            let record: HandoverRecord = wire::decode(bytes)?;
            next_id = next_id.max(record.id + 1);
            latest.insert(PathId::parse(name).map_err(|_| corrupt(name))?, record);
        }
        Ok(Handover { latest, next_id })
    }

    /// Hands over the jobs of a release that has succeeded, in place of any that are pending.
    ///
    /// It does nothing if no job can be affected, so call it for every release. Calling it again
    /// with the same number repeats the handover, which recreates a job that a user has deleted.
    pub(crate) fn publish(
        &mut self,
        project: &PathId,
        number: u32,
        jobs: &ReleasedJobs,
        author: Option<&str>,
        rights: &Rights,
        writes: &mut Writes,
    ) {
        let earlier = self.latest.get(project);
        let scheduler = match earlier {
            _ if !jobs.is_empty() => jobs.scheduler.clone(),
            // The scheduler of the previous release has the jobs to delete.
            Some(earlier) if jobs.is_complete => earlier.scheduler.clone(),
            _ => return,
        };
        let mut record = HandoverRecord {
            id: self.next_id,
            number,
            scheduler,
            is_complete: jobs.is_complete,
            has_jobs: !jobs.is_empty(),
            state: HandoverState::Pending,
        };
        self.next_id += 1;
        let others = self.pending().filter(|(other, _)| *other != project);
        if others.count() >= JobHandover::PENDING_MAX {
            record.state = HandoverState::Refused(format!(
                "the jobs of {} other projects wait for their job schedulers: start those \
                 schedulers, and deploy again",
                JobHandover::PENDING_MAX
            ));
        } else {
            let handover = JobHandover {
                id: record.id,
                project: project.as_str().into(),
                number,
                scheduler: record.scheduler.clone(),
                author: author.unwrap_or_default().into(),
                rights: rights.clone(),
                is_complete: jobs.is_complete,
                jobs: jobs.jobs.values().map(|job| job.handed.clone()).collect(),
            };
            writes.put(keys::key(HANDOVER, project), wire::encode(&handover));
        }
        writes.put(keys::key(HANDOVER_STATE, project), wire::encode(&record));
        self.latest.insert(project.clone(), record);
    }

    /// The state for a release that has succeeded. If a later release has replaced its jobs, it is
    /// the state of that one. A release that had nothing to hand over counts as adopted.
    pub(crate) fn state(&self, project: &PathId, number: u32) -> HandoverState {
        match self.latest.get(project) {
            Some(record) if record.number >= number => record.state.clone(),
            _ => HandoverState::Adopted,
        }
    }

    /// Removes the jobs of a Compose project that is destroyed. The jobs of other files stay.
    pub(crate) fn remove_project(
        &mut self,
        project: &PathId,
        rights: &Rights,
        writes: &mut Writes,
    ) {
        if self.latest.get(project).is_some_and(|own| own.is_complete) {
            let none = ReleasedJobs {
                is_complete: true,
                ..ReleasedJobs::default()
            };
            // No release has this number, so a new project of that name is not given this state.
            self.publish(project, 0, &none, None, rights, writes);
        } else {
            self.forget(project, writes);
        }
    }

    /// Stores the results that the master has passed on, which ends their handovers.
    pub(crate) fn on_adoptions(&mut self, adoptions: &[Adoption], writes: &mut Writes) {
        for adoption in adoptions {
            let found = self.pending().find(|(_, record)| record.id == adoption.id);
            let Some((project, record)) = found else {
                continue;
            };
            let project = project.clone();
            let mut record = record.clone();
            record.state = match &adoption.refusal {
                Some(why) => {
                    HandoverState::Refused(plain_text_within(why, Adoption::REFUSAL_BYTES_MAX))
                }
                None if record.has_jobs => HandoverState::Adopted,
                None => {
                    self.forget(&project, writes);
                    continue;
                }
            };
            writes.delete(keys::key(HANDOVER, &project));
            writes.put(keys::key(HANDOVER_STATE, &project), wire::encode(&record));
            self.latest.insert(project, record);
        }
    }

    fn pending(&self) -> impl Iterator<Item = (&PathId, &HandoverRecord)> {
        let all = self.latest.iter();
        all.filter(|(_, record)| record.state == HandoverState::Pending)
    }

    fn forget(&mut self, project: &PathId, writes: &mut Writes) {
        if self.latest.remove(project).is_some() {
            writes.delete(keys::key(HANDOVER, project));
            writes.delete(keys::key(HANDOVER_STATE, project));
        }
    }
}
