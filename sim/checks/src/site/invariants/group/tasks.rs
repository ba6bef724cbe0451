//! Judges each start of a process of the group or of a job, and each signal.

use super::host_work::is_movable;
use super::tracked::{Harm, STOP_LAG, Tracked};
use crate::operator::model::{AppSpec, Owner, STEP, SiteView, Usage, Verdict};
use crate::site::driver::view::{key_of, owner_of_key, short_name, spec_of};
use crate::site::hosts::{Running, has_volume, volume_ids};
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{NamedVolume, VolumeDirectory};
use tepui_core::procedure::Phase;
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::wire;
use tepui_sim::replicated::Process;

const MOUNTS: &str = "site.tasks-mount-the-current-volume";
const STOPS: &str = "operations.stop-tasks-only-if-necessary";
/// The time from the master's check of a launch until the process starts.
const LAUNCH_TAKES: Duration = Duration::from_millis(500);

/// The directory of named volumes that the masters have stored.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    entry: Option<Arc<[u8]>>,
    stored: VolumeDirectory,
    /// The keys of the open volumes, each with its agent.
    pub open: BTreeMap<String, AgentId>,
    /// When each of the other volumes was last open.
    closed_at: BTreeMap<String, Duration>,
    /// Whether it comes from a backup, and the scheduler has not replaced it yet.
    is_rescued: bool,
}

impl Directory {
    /// Whether the volume was closed before the master can have reported its new user.
    pub fn closed_soon_after(&self, key: &str, user: &Running) -> bool {
        let closed_at = self.closed_at.get(key);
        closed_at.is_some_and(|at| *at < user.started + LAUNCH_TAKES)
    }

    /// Compares what agents and other schedulers are told with the definitions.
    pub fn check(&self, site: &SiteView) -> Verdict {
        let mut defined = BTreeSet::new();
        for (name, app) in &site.file.apps {
            for mount in app.mounts() {
                let reads = app.usage(&mount.volume) == Some(Usage::Reads);
                defined.insert((name.clone(), mount.volume.clone(), reads));
            }
        }
        let stored = &self.stored;
        let mounts = stored.app_mounts.iter();
        let mounts =
            mounts.map(|one| (short_name(&one.app), short_name(&one.volume), one.read_only));
        let is_right = |row: &NamedVolume| {
            let spec = site.file.volumes.get(&short_name(&row.name));
            let copy = site.copy(key_of(&row.persistence_id));
            spec.is_some_and(|one| one.size_mib.is_none() == row.is_unsized)
                && copy.is_some_and(|one| one.agent_id == row.agent_id.as_str())
        };
        let mut names = site.file.volumes.keys();
        let is_true = defined == mounts.collect()
            && names.all(|name| stored.contains(&Owner::Volume(name.clone()).full_name()))
            && (stored.volumes.iter().filter(|row| row.is_open)).all(is_right);
        if !is_true && !self.is_rescued {
            let found = format!("{stored:?} is published for {:?}", site.file);
            return Err((MOUNTS, found));
        }
        Ok(())
    }
}

impl Site {
    /// Whether no fault can have kept the scheduler from knowing of the process, and stopping it.
    pub(crate) fn is_reachable_since_start(&self, process: &Running) -> bool {
        self.hosts.weather.hosts[&process.host].unsteady_at < process.started
            && (self.hosts.weather).has_id(&process.host, process.agent_id.as_str())
    }

    /// Whether an order or a deployment has changed the app or volume lately.
    pub(crate) fn is_changing(&self, owner: &Owner, now: Duration) -> bool {
        let at = self.changed_at.get(owner);
        at.is_some_and(|at| now < *at + Duration::from_secs(2))
    }

    /// Checks that the owner of a volume may use it from now on.
    fn start_using(&mut self, key: &str, host: &str) -> Verdict {
        let owner = owner_of_key(key);
        if let Some(last) = self.hosts.rows.last_host(&owner) {
            // The search after a rescue cannot find newer data on a host that is away.
            let is_missed = self.rescued_at.is_some_and(|at| {
                at < self.hosts.weather.hosts[last].unsteady_at || self.was_marked_since(last, at)
            });
            if is_missed {
                self.hosts.rows.release(&owner);
            }
        }
        self.hosts.rows.start_using(key, host)
    }

    fn was_marked_since(&self, host: &str, at: Duration) -> bool {
        at < self.hosts.weather.hosts[host].marked_at
    }

    /// Reads the stored directory, and checks each volume that it opens.
    pub(crate) fn follow_directory(&mut self, cx: &mut Context<'_>) -> Verdict {
        let Some(entries) = cx.stored() else {
            return Ok(());
        };
        let entry = entries.get(VolumeDirectory::KEY).map(|value| &value.0);
        let is_rescued = entries.contains_key(RESCUED);
        let known = &mut self.directory;
        if known.entry.as_ref() == entry && known.is_rescued == is_rescued {
            return Ok(());
        }
        known.entry = entry.cloned();
        let was_rescued = std::mem::replace(&mut known.is_rescued, is_rescued);
        let directory: VolumeDirectory = match entry {
            Some(bytes) => wire::decode(bytes).expect("the scheduler has encoded it"),
            None => VolumeDirectory::default(),
        };
        let before = std::mem::take(&mut known.open);
        for row in directory.volumes.iter().filter(|row| row.is_open) {
            let key = key_of(&row.persistence_id);
            known.open.insert(key.into(), row.agent_id.clone());
        }
        known.stored = directory;
        for key in before.keys().filter(|key| !known.open.contains_key(*key)) {
            known.closed_at.insert(key.clone(), cx.now());
        }
        for (key, agent_id) in known.open.clone() {
            let is_new = was_rescued || !before.contains_key(&key);
            let content = self.hosts.rows.disks.get(&key).map(|one| one.host.clone());
            let host = content.or_else(|| self.hosts.weather.host_of(agent_id.as_str()));
            if let Some(host) = host.filter(|_| is_new && !is_rescued)
                && has_volume(cx, &host, &key) != Some(false)
                && (self.hosts.rows.disks.contains_key(&key) || cx.reserved_on(&host).is_some())
            {
                self.start_using(&key, &host)?;
            }
        }
        Ok(())
    }

    /// Returns whether the volume is open, and fails if the launch should have been refused.
    fn check_mount(&self, process: &Process, key: &str, now: Duration) -> Result<bool, String> {
        let host = &process.hostname;
        match self.directory.open.get(key) {
            Some(_) => Ok(!self.directory.is_rescued),
            None => {
                let closed_at = self.directory.closed_at.get(key);
                let is_late = closed_at.is_none_or(|at| *at + LAUNCH_TAKES < now);
                match is_late
                    && self.hosts.weather.is_calm(now)
                    && self.hosts.weather.is_steady(host, now)
                {
                    true => Err(format!("{} mounts the closed {key}", process.task.task_id)),
                    false => Ok(false),
                }
            }
        }
    }

    /// The volumes of a process, each with whether its owner is known to use it.
    fn volumes_of(
        &self,
        cx: &Context<'_>,
        process: &Process,
        spec: Option<&AppSpec>,
    ) -> Result<Vec<(String, bool)>, String> {
        let task = &process.task;
        let mut volumes = Vec::new();
        for key in volume_ids(&task.resources) {
            // A launch may have been on its way while the volume was replaced.
            let known = services(cx).and_then(|leader| leader.task(&task.task_id));
            let is_wanted = known.is_some_and(|task| task.kill.is_none());
            volumes.push((key.to_owned(), is_wanted));
        }
        let mut mounted = BTreeSet::new();
        for mount in &task.mounts {
            let key = key_of(&mount.persistence_id);
            let name = short_name(&mount.name);
            let is_there = has_volume(cx, &process.hostname, key) != Some(false);
            if owner_of_key(key).name() != name
                || (!is_there && !self.hosts.rows.wiped.contains(key))
            {
                return Err(format!(
                    "{} on {} mounts {mount:?}",
                    task.task_id, process.hostname
                ));
            }
            volumes.push((key.to_owned(), self.check_mount(process, key, cx.now())?));
            mounted.insert((name, mount.read_only));
        }
        let Some(spec) = spec else {
            return Ok(volumes);
        };
        let defined = spec.mounts().iter();
        let defined = defined.map(|one| (one.volume.clone(), one.usage == Usage::Reads));
        let is_elsewhere = (spec.only_on.iter()).any(|host| *host != process.hostname);
        if mounted != defined.collect() || is_elsewhere {
            return Err(format!("{} has {mounted:?}, but is {spec:?}", task.task_id));
        }
        Ok(volumes)
    }

    /// Checks a process of the group or of a job, which has written its first rows.
    pub(crate) fn on_start(&mut self, cx: &mut Context<'_>, process: &Process) -> Verdict {
        self.follow_directory(cx)?;
        let task_id = &process.task.task_id;
        let task = services(cx).and_then(|leader| leader.task(task_id));
        let spec = task.map(|task| spec_of(&task.definition.app));
        let volumes = (self.volumes_of(cx, process, spec.as_ref())).map_err(|why| (MOUNTS, why))?;
        for (key, is_current) in volumes {
            let own = &self.hosts.processes[task_id];
            let Some(usage) = own.usage_of(&key) else {
                // Its disk is not mounted.
                continue;
            };
            let is_rival = |(id, other): &(&TaskId, &Running)| {
                *id != task_id
                    && other.app.is_some()
                    && other.usage_of(&key).is_some_and(|one| one.excludes(usage))
            };
            if own.app.is_none() {
                cx.probe("site.job-mounted");
            } else if let Some((_, other)) = self.hosts.processes.iter().find(is_rival) {
                let found = format!("{task_id} and {other:?} write to {key}");
                return Err(("site.no-two-writers-without-consent", found));
            }
            if is_current {
                self.start_using(&key, &process.hostname)?;
            }
        }
        self.check_replacement(task_id)
    }

    /// Checks the first signal to a process of the group or of a job.
    pub(crate) fn on_signal(&mut self, cx: &mut Context<'_>, task_id: &TaskId) -> Verdict {
        let now = cx.now();
        let process = &self.hosts.processes[task_id];
        let Some(app) = &process.app else {
            return Ok(());
        };
        if app == STEP {
            self.check_drained_step(cx, task_id)?;
        }
        let owner = Owner::App(app.clone());
        let was_changed = (self.changed_at.get(&owner)).is_some_and(|at| now < *at + STOP_LAG);
        if was_changed {
            return Ok(());
        }
        for one in self.running() {
            self.check_skipped_steps(one, task_id)?;
            if !one.is_spoiled() {
                self.check_safe_stop(cx, one, task_id)?;
                self.check_wait_for_jobs(one, app, now)?;
            }
        }
        let since = now.saturating_sub(STOP_LAG);
        let is_quiet = self.hosts.weather.is_calm(since)
            && self.hosts.weather.are_all_steady(since)
            && self.hosts.weather.hosts[&process.host]
                .mark
                .is_none_or(|mark| mark.drain.is_none());
        let mut recent = self
            .operations
            .values()
            .filter(|one| one.is_recent(now, STOP_LAG));
        let has_cause = recent.any(|one| match &one.host_work {
            // The replacements of an operation that has ended early are surplus.
            Some(_) if is_movable(app) && (one.ended_at.is_some() || one.is_spoiled()) => true,
            Some(_) if is_movable(app) && one.cancellation.is_some() => true,
            Some(work) if !work.is_feasible && is_movable(app) => true,
            Some(work) => {
                one.hosts.contains(&process.host) && (work.drain().is_some() || is_movable(app))
            }
            None => one.volumes.may_stop_tasks && one.volumes.stopped_apps.contains(app),
        });
        if is_quiet && !has_cause && self.rescued_at.is_none() {
            return Err((STOPS, format!("{task_id} is stopped without a reason")));
        }
        Ok(())
    }

    /// Checks that an app keeps running for as long as its operation waits for a job.
    fn check_wait_for_jobs(&self, one: &Tracked, app: &str, now: Duration) -> Verdict {
        if one.phase != Some(Phase::Stopping) || !one.volumes.stopped_apps.contains(app) {
            return Ok(());
        }
        // The stop that an earlier operation has ordered may have waited for the load balancer.
        let is_earlier_stop = self.operations.values().any(|other| {
            other.ended_at.is_some()
                && other.is_recent(now, STOP_LAG)
                && other.volumes.may_stop_tasks
                && other.volumes.stopped_apps.contains(app)
        });
        if is_earlier_stop {
            return Ok(());
        }
        for key in one.volumes.pairs.values().flatten() {
            if let Some(job) = self.hosts.users_of(key).find(|user| user.app.is_none())
                && job.started + Duration::from_secs(1) < one.phase_since
                && !one.volumes.is_touched
                // A paused scheduler acts before it reads the master's newer reports.
                && one.harm == Harm::Nothing
            {
                return Err((STOPS, format!("{} stops {app} while {job:?} runs", one.id)));
            }
        }
        Ok(())
    }
}
