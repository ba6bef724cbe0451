//! Judges each request about backups by what the leader lists before and after it, as
//! `runtime/docs/reference/volume-backups.md` promises. These rules need no tolerance, so they hold
//! under all faults. `deadlines` checks that the lists follow the hosts.

mod polls;

use crate::operator::model::Verdict;
use polls::Volume;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{
    Availability, BackupCopy, BackupOrigin, BackupRequest, BackupStatus, BackupView, CopyFailure,
    DeletionCause, Reply, Services,
};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::Event;
use tepui_core::time::{Now, Time, Wall};
use tepui_workload::Agent;

const LISTED: &str = "operator.backups-are-listed-truly";
const SCHEDULED: &str = "operator.backups-follow-their-schedule";
const DELETED: &str = "operator.backups-are-deleted-by-order";

/// The output of `tepui volumes backups`.
#[derive(Debug)]
pub(crate) struct Lists {
    backups: Vec<BackupView>,
    statuses: Vec<BackupStatus>,
    /// Only before a request that concerns them. A step can end with timers that change them.
    volumes: Vec<Volume>,
}

impl Lists {
    pub fn before(leader: &Services, now: Now, request: &BackupRequest) -> Lists {
        let mut lists = Lists::of(leader);
        if matches!(request, BackupRequest::Poll | BackupRequest::Make(_)) {
            lists.volumes = Volume::all(leader, now);
        }
        lists
    }

    fn of(leader: &Services) -> Lists {
        Lists {
            backups: leader.backups(),
            statuses: leader.backup_statuses(),
            volumes: Vec::new(),
        }
    }

    fn backup(&self, id: &str) -> Option<&BackupView> {
        self.backups.iter().find(|one| *one.backup.label.id == *id)
    }

    /// The backups of a volume that are not being deleted.
    fn of_volume(&self, key: &str) -> impl Iterator<Item = &BackupView> {
        let all = self.backups.iter();
        all.filter(move |one| *one.backup.label.volume == *key && one.deletion.is_none())
    }

    fn status(&self, key: &str) -> Option<&BackupStatus> {
        self.statuses.iter().find(|one| *one.volume == *key)
    }

    fn is_requested(&self, key: &str) -> bool {
        self.status(key).is_some_and(|one| one.is_requested)
    }

    fn failure(&self, key: &str) -> Option<&String> {
        self.status(key)?.failure.as_ref()
    }
}

/// The attempts for one volume that have failed in a row.
#[derive(Debug)]
struct Failures {
    count: u32,
    /// If not, earlier attempts may belong to the series.
    is_complete: bool,
    at: Wall,
    target: Option<AgentId>,
    /// What the leader has listed for the last one.
    text: Option<String>,
}

/// An attached volume with a policy.
#[derive(Debug, Default)]
struct Schedule {
    /// `None` if it may have begun before this leader.
    since: Option<Wall>,
    failures: Option<Failures>,
    /// Since when its backup has been due, and has not started.
    stalled_since: Option<Time>,
}

/// What one leader has ordered, and has been told.
#[derive(Debug, Default)]
pub(crate) struct BackupRules {
    is_reconciled: bool,
    copies: BTreeMap<Arc<str>, Arc<BackupCopy>>,
    /// When each of these has started.
    started: BTreeMap<Arc<str>, Time>,
    deletions: BTreeSet<Arc<str>>,
    /// The listings in progress that no change on their agent has overtaken, with their serials.
    listings: BTreeMap<AgentId, (u64, Arc<Agent>)>,
    /// The agents that can store a backup according to their last listing.
    targets: BTreeMap<AgentId, Arc<Agent>>,
    /// The agents that cannot.
    unfit: BTreeSet<AgentId>,
    schedules: BTreeMap<Arc<str>, Schedule>,
}

fn is_lost(view: &BackupView) -> bool {
    matches!(
        view.availability,
        Availability::Unreachable | Availability::Missing
    )
}

impl BackupRules {
    pub fn on_event(&mut self, event: &Event) {
        match event {
            Event::Reconciled => self.is_reconciled = true,
            Event::Subscribed { .. } | Event::Disconnected => self.is_reconciled = false,
            _ => {}
        }
    }

    /// Checks a request that the leader has just accepted.
    pub fn check(
        &mut self,
        leader: &Services,
        now: Now,
        request: &BackupRequest,
        reply: &Reply,
        before: &Lists,
    ) -> Verdict {
        let after = Lists::of(leader);
        check_records(request, before, &after)?;
        match (request, reply) {
            (BackupRequest::Poll, Reply::BackupJobs(jobs)) => {
                return self.check_poll(leader, now, jobs, before, &after);
            }
            (BackupRequest::Listed { .. }, _) => return self.on_listed(request, before, &after),
            (BackupRequest::Copied { id, result }, _) => {
                if let Some(copy) = self.copies.remove(id) {
                    self.on_store_changed(&copy.target.id, &after);
                    return self.on_copied(&copy, result, now.wall, before, &after);
                }
            }
            (BackupRequest::Deleted { id, is_done }, _) => {
                if let Some(view) = before.backup(id)
                    && self.deletions.remove(id)
                {
                    self.on_store_changed(&view.backup.agent.id, &after);
                    if !is_done {
                        self.targets.remove(&view.backup.agent.id);
                    }
                }
            }
            (BackupRequest::Make(app), _) => {
                let views = before.volumes.iter().map(|volume| &volume.view);
                for view in views.filter(|view| view.definition.app.id == *app) {
                    if !after.is_requested(&view.key) {
                        return Err((SCHEDULED, format!("{} is not requested", view.key)));
                    }
                    if let Some(schedule) = self.schedules.get_mut(&view.key) {
                        schedule.stalled_since = None;
                    }
                }
            }
            (BackupRequest::Wipe(id), _) => {
                if after.backup(id).and_then(|one| one.deletion) != Some(DeletionCause::Wiped) {
                    return Err((DELETED, format!("the wipe of {id} is not final")));
                }
            }
            (
                BackupRequest::Verify(_) | BackupRequest::Verified { .. } | BackupRequest::Place(_),
                _,
            ) => {}
            (BackupRequest::Poll, _) => unreachable!("{reply:?} does not answer a poll"),
        }
        Ok(())
    }

    fn on_store_changed(&mut self, agent_id: &AgentId, after: &Lists) {
        self.listings.remove(agent_id);
        // The leader may forget an agent without backups, if it has left the cluster.
        let mut all = after.backups.iter();
        if !all.any(|one| one.backup.agent.id == *agent_id) {
            self.targets.remove(agent_id);
        }
    }

    fn on_listed(&mut self, request: &BackupRequest, before: &Lists, after: &Lists) -> Verdict {
        let BackupRequest::Listed {
            agent_id,
            serial,
            listing,
        } = request
        else {
            unreachable!("{request:?} is no listing");
        };
        let Some((_, agent)) = self.listings.get(agent_id).filter(|one| one.0 == *serial) else {
            if before.backups != after.backups {
                let found = format!("an outdated listing of {agent_id} has an effect");
                return Err((LISTED, found));
            }
            return Ok(());
        };
        if listing.as_ref().is_some_and(|one| one.free_bytes > 0) {
            self.targets.insert(agent_id.clone(), Arc::clone(agent));
            self.unfit.remove(agent_id);
        } else {
            self.targets.remove(agent_id);
            self.unfit.insert(agent_id.clone());
        }
        self.listings.remove(agent_id);
        if listing.as_ref().is_some_and(|one| !one.backups.is_empty()) {
            // They may all be recorded under another id of its host.
            self.on_store_changed(agent_id, after);
        }
        for view in &after.backups {
            let id = &view.backup.label.id;
            let earlier = before.backup(id);
            let mut stored = listing.iter().flat_map(|one| &one.backups);
            let is_stored = stored.any(|one| one.label.id == *id);
            let expected = match listing {
                None => Availability::Unreachable,
                Some(_) if is_stored => Availability::Available,
                Some(_) => Availability::Missing,
            };
            let is_right = if view.backup.agent.id == *agent_id {
                view.availability == expected
            } else {
                // The host may have a new agent id.
                !is_stored || !is_lost(view)
            };
            let is_misnamed = earlier.is_none() && view.backup.origin != BackupOrigin::Found;
            if !is_right || is_misnamed {
                return Err((LISTED, format!("{request:?} leads to {view:?}")));
            }
            if let Some(earlier) = earlier.filter(|one| one.backup.agent.id != view.backup.agent.id)
            {
                self.targets.remove(&earlier.backup.agent.id);
            }
        }
        Ok(())
    }

    fn on_copied(
        &mut self,
        copy: &BackupCopy,
        result: &Result<u64, CopyFailure>,
        now: Wall,
        before: &Lists,
        after: &Lists,
    ) -> Verdict {
        let key = &copy.label.volume;
        let origin = after.backup(&copy.label.id).map(|one| one.backup.origin);
        let expected = match result {
            Ok(_) if copy.is_manual => Some(BackupOrigin::Manual),
            Ok(_) => Some(BackupOrigin::Scheduled),
            Err(_) => None,
        };
        // A scheduled attempt may have read the volume before the request.
        let stays_requested = before.is_requested(key) && !copy.is_manual;
        // If a host has failed to store a requested backup, another one may get it.
        let may_continue = copy.is_manual && matches!(result, Err(CopyFailure::Target(_)));
        let is_final = (self.targets.values())
            .all(|one| one.id == copy.target.id || one.hostname == copy.source.hostname);
        if may_continue
            && !is_final
            && before.failure(key).is_none()
            && before.is_requested(key)
            && !after.is_requested(key)
        {
            return Err((SCHEDULED, format!("no other host is tried after {copy:?}")));
        }
        if origin != expected
            || (after.is_requested(key) != stays_requested && !may_continue)
            || (result.is_ok() && after.failure(key).is_some())
        {
            let status = after.status(key);
            let found = format!("{result:?} of {copy:?} leads to {origin:?} and {status:?}");
            return Err((LISTED, found));
        }
        let Some(schedule) = self.schedules.get_mut(key) else {
            return Ok(());
        };
        let earlier = schedule.failures.take();
        if let Err(failure) = result {
            schedule.failures = Some(Failures {
                count: earlier.as_ref().map_or(0, |one| one.count) + 1,
                is_complete: earlier.map_or(before.failure(key).is_none(), |one| one.is_complete),
                at: now,
                target: matches!(failure, CopyFailure::Target(_)).then(|| copy.target.id.clone()),
                text: after.failure(key).cloned(),
            });
        }
        Ok(())
    }
}

/// A backup keeps its origin, stays wiped, and is listed until its agent has deleted it.
fn check_records(request: &BackupRequest, before: &Lists, after: &Lists) -> Verdict {
    for old in &before.backups {
        let new = after.backup(&old.backup.label.id);
        let is_right = match new {
            Some(new) => {
                let was_wiped = old.deletion == Some(DeletionCause::Wiped);
                new.backup.origin == old.backup.origin
                    && (!was_wiped || new.deletion == old.deletion)
            }
            None => matches!(request,
                BackupRequest::Deleted { id, is_done: true } if *id == old.backup.label.id),
        };
        if !is_right {
            return Err((LISTED, format!("{request:?} turns {old:?} into {new:?}")));
        }
    }
    Ok(())
}
