//! Makes the calls of the scheduler's [`AgentJobs`] to simulated agents, and to the place.

use super::super::Context;
use super::super::agents::{CallResult, SCHEDULER, failure};
use super::super::observe::has_volume;
use super::data::{Origin, Snapshot, is_alone, key_of};
use super::{Loss, PlaceOperator, runs_all_apps, send};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::procedure::Kind;
use tepui_core::time::Time;
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentJobs, AgentRequest, AgentResponse, BackupCommand,
    BackupCopy, BackupJob, BackupRequest, JobEffect, PathId, PlaceWork, Repository, Request,
    Services, StoredSnapshot, Transfer, VolumeSet,
};

const CALLS: &str = "place.agents-get-the-right-calls";
const CALL_TIME_MAX: Duration = Duration::from_millis(1500);

/// The driver of one leader.
#[derive(Debug)]
pub(super) struct Driver {
    term: u64,
    jobs: AgentJobs,
    /// The id of the last poll.
    poll: Option<u64>,
    /// The calls in progress, each with the time of its end and its id. `None` saves the state.
    calls: Vec<(Duration, u64, Option<AgentCall>)>,
}

fn failed(why: &str) -> AgentError {
    failure(AgentErrorKind::Other, why)
}

fn find(cx: &Context<'_>, volumes: &VolumeSet) -> Result<(), AgentError> {
    match has_volume(cx, &volumes.agent.hostname, &volumes.key) {
        Some(true) => Ok(()),
        _ => Err(failure(AgentErrorKind::NotReady, "it has no such volume")),
    }
}

/// Runs a command, which must be in a task without a network, on this volume.
fn run_alone(cx: &mut Context<'_>, command: &BackupCommand, key: &str) -> Result<(), AgentError> {
    let process = cx.processes().get(&command.task_id);
    let process = process.ok_or_else(|| failed("the task has ended"))?;
    if !is_alone(process) || key_of(process) != Some(key) {
        cx.violate(CALLS, format!("{command:?} is not confined to {key}"));
    }
    Ok(())
}

impl PlaceOperator {
    pub(super) fn drive_agents(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let Some(term) = cx.term() else { return };
        let driver = self.driver.take().filter(|one| one.term == term);
        let mut driver = driver.unwrap_or_else(|| Driver {
            term,
            jobs: AgentJobs::new(SCHEDULER),
            poll: None,
            calls: Vec::new(),
        });
        if cx.is_stored() {
            driver.jobs.set_transfers(leader.transfers());
        }
        let now = cx.now();
        if driver.jobs.take_poll(Time::ZERO + now) {
            driver.poll = Some(send(cx, Request::Backups(BackupRequest::Poll)));
        }
        self.take_effects(cx, &mut driver);
        while let Some(index) = driver.calls.iter().position(|(end, ..)| *end <= now) {
            let (_, id, call) = driver.calls.remove(index);
            let result = match call {
                Some(call) => self.answer(cx, &call),
                None => self.save_state(cx, leader),
            };
            driver.jobs.on_result(id, result, Time::ZERO + now);
            self.take_effects(cx, &mut driver);
        }
        self.driver = Some(driver);
    }

    pub(super) fn on_backup_jobs(&mut self, cx: &mut Context<'_>, id: u64, jobs: Vec<BackupJob>) {
        if let Some(mut driver) = self.driver.take_if(|driver| driver.poll == Some(id)) {
            driver.jobs.set_backup_jobs(jobs);
            self.take_effects(cx, &mut driver);
            self.driver = Some(driver);
        }
    }

    fn take_effects(&mut self, cx: &mut Context<'_>, driver: &mut Driver) {
        for effect in driver.jobs.take_effects() {
            let end = cx.now() + self.rng.between(Duration::ZERO, CALL_TIME_MAX);
            match effect {
                JobEffect::Call(call) => {
                    driver.calls.push((end + call.delay, call.id, Some(*call)));
                }
                JobEffect::SaveState { id, .. } => driver.calls.push((end, id, None)),
                JobEffect::Abort(id) => driver.calls.retain(|(_, own, _)| *own != id),
                // Sometimes the work is done, and its result is lost.
                JobEffect::Report(_) if self.rng.chance(1, 10) => {}
                JobEffect::Report(request) => {
                    cx.request_in(driver.term, super::Input::Request(*request));
                }
            }
        }
    }

    fn reach_place(&self) -> Result<(), AgentError> {
        match self.is_place_down {
            true => Err(failed("the storage does not respond")),
            false => Ok(()),
        }
    }

    fn save_state(&mut self, cx: &Context<'_>, leader: &Services) -> CallResult {
        self.reach_place()?;
        if cx.is_stored() && runs_all_apps(leader) && self.loss == Loss::NotYet {
            self.data.state = cx.leader().map(|one| Arc::new(one.entries().clone()));
        }
        Ok(AgentResponse::States(Vec::new()))
    }

    fn answer(&mut self, cx: &mut Context<'_>, call: &AgentCall) -> CallResult {
        let node = cx.node(&call.agent.hostname).expect("it is a host");
        let is_linked = (cx.leader_node()).is_none_or(|own| cx.are_linked(node, own));
        if cx.reserved_on(&call.agent.hostname).is_none()
            || cx.agent_id(node) != Some(&call.agent.id)
            || !is_linked
        {
            return Err(AgentError::no_response());
        }
        match &call.request {
            AgentRequest::ListBackups => Ok(AgentResponse::Listing {
                agent_id: call.agent.id.to_string(),
                backups: Vec::new(),
                free_bytes: 1 << 30,
            }),
            AgentRequest::Inspect(volumes) => {
                find(cx, volumes)?;
                let is_filled = self.data.volumes.contains_key(&*volumes.key);
                Ok(AgentResponse::Inspected { is_filled })
            }
            AgentRequest::CheckData(volumes, command) => {
                run_alone(cx, command, &volumes.key)?;
                if !self.data.was_tested(&volumes.key) {
                    cx.violate(
                        CALLS,
                        format!("a test checks {}, without data", volumes.key),
                    );
                }
                cx.probe("place.tested");
                self.data.checked.extend(PathId::of_volume(&volumes.key));
                Ok(AgentResponse::Done)
            }
            AgentRequest::InPlace(repository, work) => {
                self.reach_place()?;
                self.work_in_place(cx, repository, work)
            }
            other => {
                cx.violate(CALLS, format!("{other:?} bypasses the place"));
                Err(AgentError::no_response())
            }
        }
    }

    fn work_in_place(
        &mut self,
        cx: &mut Context<'_>,
        repository: &Repository,
        work: &PlaceWork,
    ) -> CallResult {
        match work {
            PlaceWork::List => {
                let all = self.data.snapshots.values();
                let own = all.filter(|one| one.repository == *repository);
                let listed = own.map(|one| one.stored.clone()).collect();
                let exists = self.data.repositories.contains(repository);
                Ok(AgentResponse::Snapshots(exists.then_some(listed)))
            }
            PlaceWork::Store(copy, volumes) => {
                find(cx, volumes)?;
                self.store(cx, repository, copy)
            }
            PlaceWork::Verify(id) => self.read(cx, id).map(|()| AgentResponse::Stored(4096)),
            PlaceWork::Forget { id, .. } => {
                self.data.forget(cx, id);
                Ok(AgentResponse::Done)
            }
            PlaceWork::Fill(transfer, id) => self.fill(cx, transfer, id),
        }
    }

    fn store(&mut self, cx: &mut Context<'_>, to: &Repository, copy: &BackupCopy) -> CallResult {
        if (copy.command.iter()).any(|one| !cx.processes().contains_key(&one.task_id)) {
            return Err(failed("the task has ended"));
        }
        match self.data.volumes.get(&*copy.label.volume) {
            None => return Err(failed("it has only empty files")),
            Some(Origin::Test) => cx.violate(CALLS, format!("{copy:?} reads a test's volume")),
            Some(Origin::App | Origin::Restore) => {}
        }
        let snapshot = Snapshot {
            repository: to.clone(),
            stored: StoredSnapshot {
                label: copy.label.clone(),
                is_manual: copy.is_manual,
                contents: copy.contents,
            },
            is_dump: copy.command.is_some(),
        };
        cx.note(|| format!("{} stores {:?}", to.name(), copy.label));
        self.data.repositories.insert(to.clone());
        (self.data.snapshots).insert(Arc::clone(&copy.label.id), snapshot);
        Ok(AgentResponse::Stored(4096))
    }

    fn read(&self, cx: &mut Context<'_>, id: &str) -> Result<(), AgentError> {
        if !self.data.snapshots.contains_key(id) {
            return Err(failed("there is no such snapshot"));
        }
        if !self.data.is_good(id) {
            cx.probe("place.damage-found");
            return Err(failure(AgentErrorKind::Damaged, "a blob is missing"));
        }
        Ok(())
    }

    fn fill(&mut self, cx: &mut Context<'_>, transfer: &Transfer, id: &str) -> CallResult {
        let key = &*transfer.spare.key;
        find(cx, &transfer.spare)?;
        let is_test = transfer
            .procedure
            .as_str()
            .starts_with(Kind::TestRestore.name());
        let owner = PathId::of_volume(key).expect("it is an app's volume");
        if !is_test && !self.ordered.contains(&transfer.procedure) {
            cx.probe("place.recovered");
            let newest = self.data.newest(&owner).map(|one| &*one.stored.label.id);
            if newest != Some(id) {
                let found = format!("{owner} is restored from {id} instead of {newest:?}");
                cx.violate("place.a-recovery-takes-the-newest-backup", found);
            }
        }
        self.read(cx, id)?;
        let snapshot = &self.data.snapshots[id];
        let command = transfer.step.command();
        if snapshot.repository.owner != owner
            || snapshot.is_dump != command.is_some()
            || self.data.volumes.get(key) == Some(&Origin::App)
        {
            cx.violate(CALLS, format!("{transfer:?} gets {snapshot:?}"));
        }
        if let Some(command) = command {
            run_alone(cx, command, key)?;
            cx.probe("place.dump-loaded");
        }
        cx.note(|| format!("{} fills {key} from {id}", transfer.procedure));
        let origin = if is_test {
            Origin::Test
        } else {
            Origin::Restore
        };
        self.data.volumes.insert(key.into(), origin);
        Ok(AgentResponse::Done)
    }
}
