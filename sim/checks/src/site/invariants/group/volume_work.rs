//! Follows the operations about volumes, and compares their results with the hosts' disks and
//! processes.

use super::tracked::{Harm, Tracked};
use crate::operator::model::{CopyState, Owner, SiteFile, SiteView, Verdict, Work};
use crate::site::driver::view::{operations_of, owner_of, owner_of_key, site_view};
use crate::site::driver::watched::Decision;
use crate::site::hosts::Running;
use crate::site::hosts::Trouble;
use crate::site::hosts::has_volume;
use crate::site::hosts::rows::RowSet;
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Request, UPLOAD_LEASE, VolumePlan, VolumeProcedure};
use tepui_core::procedure::{End, Outcome, Phase, ProcedureId};

const RESULTS: &str = "operations.results-are-true";
/// The time for all phases without an upload: jobs end, tasks stop, data is copied, tasks start.
const WORK_TAKES: Duration = Duration::from_secs(20);
pub(crate) const SLOW_UPLOAD_TAKES: Duration = Duration::from_secs(34);

#[derive(Debug, Default)]
pub(crate) struct VolumeWorkState {
    /// The time limit for each wait.
    pub wait: Duration,
    pub keeps_set_id: bool,
    pub request: Option<Request>,
    pub plan: Option<Arc<VolumePlan>>,
    /// The apps and volumes that no other operation may change meanwhile.
    pub scope: BTreeSet<Owner>,
    pub stopped_apps: BTreeSet<String>,
    /// The definitions at its start.
    file: SiteFile,
    /// Whether its start was repeated with what the masters had reported before a fault.
    pub has_outdated_reports: bool,
    /// Whether an order has scaled one of its apps or killed a task, or one was not ready at first,
    /// or cannot start for another reason.
    pub is_touched: bool,
    /// Whether it has reached a phase in which it may stop tasks.
    pub may_stop_tasks: bool,
    pub is_unsettled: bool,
    /// Each spare that it has had, with the volume that the spare is to replace.
    pub pairs: BTreeMap<String, Option<String>>,
    /// The rows that each spare has received.
    pub delivered: BTreeMap<String, RowSet>,
    pub upload_ends: Option<Duration>,
    pub renewed_at: Duration,
}

impl VolumeWorkState {
    /// The keys of all its volumes.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.pairs.keys().chain(self.pairs.values().flatten())
    }

    pub fn reads_backup(&self, id: &str) -> bool {
        let mut copies = self.plan.iter().flat_map(|plan| &plan.copies);
        copies.any(|copy| copy.backup.iter().any(|own| *own.label.id == *id))
    }

    pub fn is_before_swap(&self, one: &Tracked) -> bool {
        self.is_unsettled
            || (self.plan.is_some() && one.is_running() && one.phase != Some(Phase::Starting))
    }

    /// The age by which an undisturbed operation has ended.
    pub fn time_limit(&self, one: &Tracked) -> Option<Duration> {
        let in_phase = one.phase_since - one.sent_at;
        let slack = Duration::from_secs(1);
        Some(match one.phase? {
            // Jobs and tasks each get the whole wait.
            Phase::Stopping if self.wait < WORK_TAKES => in_phase + 2 * self.wait + slack,
            Phase::Preparing | Phase::Starting if self.wait < WORK_TAKES => {
                in_phase + self.wait + slack
            }
            Phase::Starting if self.is_touched => return None,
            // A new leader cannot know when the lease was last renewed.
            Phase::Uploading if one.order.is_abandoned && one.harm == Harm::Failover => {
                in_phase + 2 * UPLOAD_LEASE + slack
            }
            Phase::Uploading if one.order.is_abandoned => in_phase + UPLOAD_LEASE + slack,
            _ if one.trouble == Trouble::SlowUpload => WORK_TAKES + SLOW_UPLOAD_TAKES,
            _ => WORK_TAKES,
        })
    }
}

/// The operations whose apps also mount volumes of `new`. The earlier tasks of a changed app can
/// connect two sets that the definitions do not.
fn linked_operations(cx: &Context<'_>, new: &Tracked, decision: &Decision) -> Vec<ProcedureId> {
    let leader = services(cx).zip(cx.leader_now());
    let Some(own) = leader.and_then(|(leader, now)| leader.procedure(now, &new.id)) else {
        return Vec::new();
    };
    let others = decision.operations.iter();
    let linked = others.filter(|other| other.mounting.iter().any(|app| own.mounting.contains(app)));
    linked.map(|one| one.view.procedure.id.clone()).collect()
}

impl Site {
    /// Records the plan of an operation that the leader has accepted, and decides whether it must
    /// succeed.
    pub(crate) fn begin_volume_work(
        &mut self,
        cx: &Context<'_>,
        id: &str,
        scope: BTreeSet<Owner>,
        plan: &Arc<VolumePlan>,
        decision: &Decision,
    ) {
        let now = cx.now();
        let before = &decision.before;
        let mut one = self.operations.remove(id).expect("it was sent");
        // An earlier leader may have accepted it without storing that.
        one.started_at = None;
        one.ended_at = None;
        one.target = self.hosts.weather.host_of(plan.target.as_str());
        one.hosts.extend(one.target.clone());
        let mut is_sound =
            (one.target.iter()).any(|host| self.hosts.weather.is_in_service(host, now));
        for copy in &plan.copies {
            self.maybe_written.insert(owner_of(&copy.app));
            one.hosts
                .extend(copy.backup.iter().map(|one| one.agent.hostname.clone()));
            is_sound &= (copy.backup.iter())
                .all(|one| self.hosts.backups.files.contains_key(&one.label.id));
            let Some(replaced) = &copy.replaced else {
                continue;
            };
            let host = &replaced.agent.hostname;
            one.source = Some(host.clone());
            if replaced.absence.is_some() {
                one.lost_hosts.insert(host.clone());
            } else {
                one.hosts.insert(host.clone());
                is_sound &= has_volume(cx, host, &replaced.key) == Some(true);
            }
        }
        is_sound &= one
            .hosts
            .iter()
            .all(|host| self.hosts.weather.is_steady(host, now))
            && (one.lost_hosts.iter()).all(|host| self.hosts.weather.is_lost(host, now))
            && self.rescued_at.is_none();
        for member in &scope {
            is_sound &= !self.is_changing(member, now);
            let app = before.file.apps.get(member.name());
            one.volumes.is_touched |= app.is_some_and(|app| app.is_broken || app.only_on.is_some());
        }
        if matches!(one.order.work, Work::Convert { .. }) {
            // An app whose volumes are on two hosts cannot start, and a conversion moves none.
            let mut homes = scope.iter().filter_map(|member| before.home(member));
            one.volumes.is_touched |= homes.any(|home| home.agent_id != plan.target.as_str());
        }
        let linked = linked_operations(cx, &one, decision);
        for other in self.operations.values_mut() {
            let overlaps = match &other.host_work {
                Some(work) => work.is_in_the_way_of(&one, other),
                None => {
                    // Each conversion adds a volume, and both together may exceed the limit.
                    let share_limit = self.features.limit_mib.is_some()
                        && matches!(one.order.work, Work::Convert { .. })
                        && matches!(other.order.work, Work::Convert { .. });
                    share_limit
                        || linked.contains(&other.id)
                        || !other.volumes.scope.is_disjoint(&scope)
                }
            };
            if overlaps && (other.is_recent(now, Duration::ZERO) || other.volumes.is_unsettled) {
                other.spoil();
                is_sound = false;
            }
        }
        if !is_sound {
            one.spoil();
        }
        let mut apps = Vec::from_iter(plan.apps.iter().map(owner_of));
        apps.extend(one.order.work.owner().cloned());
        apps.retain(|owner| matches!(owner, Owner::App(_)) && !plan.copies.is_empty());
        one.volumes.stopped_apps = apps.iter().map(|app| app.name().to_owned()).collect();
        one.volumes.file = before.file.clone();
        one.volumes.scope = scope;
        one.volumes.plan = Some(Arc::clone(plan));
        self.operations.insert(id.to_owned(), one);
    }

    /// Reads the leader's records. Call this when they may have changed.
    pub(crate) fn follow_volume_work(&mut self, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, now)) = services(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let views = operations_of(leader, now);
        for one in self.operations.values_mut() {
            let is_listed = || views.iter().any(|view| view.view.procedure.id == one.id);
            if one.host_work.is_none() && !is_listed() {
                one.volumes.is_unsettled = false;
                one.check_unlisted(cx.now())?;
            }
        }
        for view in &views {
            self.follow_one(cx, view)?;
        }
        self.check_busy_agents(leader, &views)?;
        let is_running = views.iter().any(|one| one.view.procedure.is_running());
        if is_running && cx.is_stored() && self.rng.chance(1, 6) {
            self.try_futures(cx)?;
        }
        Ok(())
    }

    fn follow_one(&mut self, cx: &mut Context<'_>, view: &VolumeProcedure) -> Verdict {
        let procedure = &view.view.procedure;
        let id = procedure.id.as_str();
        let one = self
            .operations
            .get_mut(id)
            .expect("the operator has sent it");
        let progress = one.update(procedure, cx.is_stored(), cx.now())?;
        if cx.is_stored() {
            one.may_settle = view.is_unsettled;
        }
        let was_unsettled = std::mem::replace(&mut one.volumes.is_unsettled, view.is_unsettled);
        if was_unsettled && !view.is_unsettled {
            let scope = one.volumes.scope.iter();
            self.changed_at
                .extend(scope.map(|one| (one.clone(), cx.now())));
        }
        for (spare, replaced) in &view.volumes {
            if !one.volumes.pairs.contains_key(&**spare) {
                let replaced = replaced.as_deref().map(String::from);
                one.volumes.pairs.insert(spare.to_string(), replaced);
            }
            if procedure.phase == Phase::Starting
                && cx.is_stored()
                && let Some(content) = self.hosts.rows.disks.get_mut(&**spare)
            {
                content.is_precious |= !content.is_emptied;
            }
        }
        if progress.is_new_phase {
            cx.note(|| format!("{id} is {}: {:?}", procedure.phase.name(), view.volumes));
            self.on_volume_phase(view)?;
            if procedure.phase == Phase::Starting {
                self.check_swap(cx, id)?;
            }
            if procedure.is_running() {
                self.aim(cx, id, procedure.phase);
            }
        }
        match (&procedure.end, progress.new_outcome) {
            (Some(end), Some(_)) => self.on_volume_end(cx, view, end),
            _ => Ok(()),
        }
    }

    fn on_volume_phase(&mut self, view: &VolumeProcedure) -> Verdict {
        let phase = view.view.procedure.phase;
        let id = view.view.procedure.id.as_str();
        let one = self
            .operations
            .get_mut(id)
            .expect("the operator has sent it");
        let is_restore = matches!(one.order.work, Work::Restore { .. });
        one.volumes.may_stop_tasks |= match phase {
            Phase::Preparing | Phase::Uploading => false,
            Phase::Copying => !is_restore,
            _ => true,
        };
        let has_source = view.volumes.iter().any(|(_, source)| source.is_some());
        let is_hopeless = matches!(one.trouble, Trouble::NoPath | Trouble::Unreadable);
        if one.volumes.may_stop_tasks && has_source && is_hopeless && one.source != one.target {
            let found = format!("{id} stops its apps despite {:?}", one.trouble);
            return Err(("operations.stop-tasks-only-if-necessary", found));
        }
        if phase == Phase::Starting && matches!(one.order.work, Work::Convert { .. }) {
            for source in view
                .volumes
                .iter()
                .filter_map(|(_, source)| source.as_ref())
            {
                self.hosts.rows.release(&owner_of_key(source));
            }
        }
        Ok(())
    }

    fn on_volume_end(
        &mut self,
        cx: &mut Context<'_>,
        view: &VolumeProcedure,
        end: &End,
    ) -> Verdict {
        let now = cx.now();
        let one = &self.operations[view.view.procedure.id.as_str()];
        cx.note(|| format!("{} has ended, with {:?}: {}", one.id, one.harm, end.text));
        let is_left = one.order.is_abandoned
            && one.phase == Some(Phase::Uploading)
            && one.phase_since + UPLOAD_LEASE.mul_f64(0.98) <= now;
        let shortest = one.timeout.min(one.volumes.wait);
        one.check_outcome(end, one.has_met_trouble || is_left, shortest, now)?;
        cx.probe(match (end.outcome, &one.order.work) {
            (Outcome::Failed, _) if is_left => "site.upload-abandoned",
            (Outcome::Failed, _) => "site.volume-work-failed",
            (Outcome::TimedOut, _) => "site.volume-work-timed-out",
            (Outcome::Cancelled, _) => "site.volume-work-cancelled",
            (Outcome::Succeeded, Work::Move { .. }) => "site.moved",
            (Outcome::Succeeded, Work::Restore { .. }) if !one.lost_hosts.is_empty() => {
                "site.restored-without-its-host"
            }
            (Outcome::Succeeded, Work::Restore { .. }) => "site.restored",
            (Outcome::Succeeded, _) => "site.converted",
        });
        cx.probe(match one.harm {
            Harm::Nothing => "site.volume-work-undisturbed",
            Harm::Failover => "site.volume-work-with-failover",
            Harm::Other => "site.volume-work-disturbed",
        });
        let Some(leader) = services(cx).filter(|_| !one.is_void) else {
            return Ok(());
        };
        let site = site_view(leader, self.features.limit_mib);
        if end.outcome == Outcome::Succeeded {
            return self.check_success(one, view, &site, now);
        }
        if one.phase != Some(Phase::Starting) && !one.is_spoiled() {
            for source in view
                .volumes
                .iter()
                .filter_map(|(_, source)| source.as_ref())
            {
                let home = site.home(&owner_of_key(source));
                if home.is_none_or(|home| *home.key != **source) {
                    let found = format!("{} has failed, but {source} is no longer used", one.id);
                    return Err(("operations.a-failure-changes-nothing", found));
                }
            }
        }
        Ok(())
    }

    fn check_success(
        &self,
        one: &Tracked,
        view: &VolumeProcedure,
        site: &SiteView,
        now: Duration,
    ) -> Verdict {
        let wrong = |what: String| Err((RESULTS, format!("{} has succeeded, but {what}", one.id)));
        let plan = one.volumes.plan.as_ref().expect("it was accepted");
        if view.volumes.len() != plan.copies.len() {
            return wrong(format!("its plan was {plan:?}"));
        }
        for ((spare, source), planned) in view.volumes.iter().zip(&plan.copies) {
            let owner = owner_of(&planned.app);
            let home = site.home(&owner);
            if home.is_none_or(|home| *home.key != **spare) && !one.is_spoiled() {
                return wrong(format!("{owner:?} has {home:?}"));
            }
            let has_origin = source.is_some() || matches!(one.order.work, Work::Restore { .. });
            let delivered = one.volumes.delivered.get(&**spare);
            if has_origin && delivered.is_none() {
                return wrong(format!("{spare} has received no data"));
            }
            if let Some(content) = self.hosts.rows.disks.get(&**spare)
                && (one
                    .target
                    .as_ref()
                    .is_some_and(|host| *host != content.host)
                    || delivered.is_some_and(|rows| !rows.is_subset(&content.rows)))
            {
                return wrong(format!("{spare} has {content:?}"));
            }
            let previous = source.as_ref().and_then(|key| site.copy(key));
            let is_kept = previous.is_some_and(|copy| copy.state == CopyState::Replaced);
            let must_be_kept = source.is_some() && !matches!(one.order.work, Work::Convert { .. });
            let is_wiped = source
                .as_ref()
                .is_some_and(|key| self.hosts.rows.wiped.contains(&**key));
            if is_kept != must_be_kept && !is_wiped && !one.is_spoiled() {
                return wrong(format!("its source is listed as {previous:?}"));
            }
            if !one.is_spoiled() && !one.volumes.is_touched {
                self.check_users(&owner, spare, site, now).or_else(wrong)?;
                let mut earlier = source.iter().flat_map(|key| self.hosts.users_of(key));
                if let Some(user) = earlier.find(|user| self.is_reachable_since_start(user)) {
                    return wrong(format!("{user:?} still runs"));
                }
            }
        }
        if let Work::Convert {
            from,
            to,
            is_unsized,
        } = &one.order.work
            && !one.is_spoiled()
            && !site
                .file
                .is_conversion_of(&one.volumes.file, from, to, *is_unsized)
        {
            return wrong(format!("the definitions are {:?}", site.file));
        }
        Ok(())
    }

    /// Checks that all instances that use the owner's data are ready on the volume `key`.
    fn check_users(
        &self,
        owner: &Owner,
        key: &str,
        site: &SiteView,
        now: Duration,
    ) -> Result<(), String> {
        for (name, app) in &site.file.apps {
            // An outdated task that does not mount the volume need not restart.
            let is_current = |one: &&Running| {
                one.keys()
                    .all(|own| own == key || owner_of_key(own) != *owner)
            };
            let all = self.hosts.processes.values().filter(is_current);
            let ready = all.filter(|one| one.app.as_ref() == Some(name) && one.serves(now));
            let uses_it = name == owner.name() || app.usage(owner.name()).is_some();
            if uses_it && ready.count() < app.instances as usize {
                return Err(format!("{name} is not ready on {key}"));
            }
        }
        Ok(())
    }
}
