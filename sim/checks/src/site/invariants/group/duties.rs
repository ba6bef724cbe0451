//! Checks the state between orders, and that what must happen does happen in time.
//!
//! A wait counts only while the cluster is calm, and the hosts that the work needs are in service.

use super::host_work::is_movable;
use super::tracked::{Harm, Tracked};
use crate::operator::model::{CopyRow, CopyState, Owner, STEP, SiteView, Storage, Verdict, Work};
use crate::site::driver::view::{
    has_group_key, id_of, owner_of, owner_of_key, short_name, site_id, spec_of,
};
use crate::site::generator::group::BACKUP_EVERY;
use crate::site::hosts::{Running, has_volume, volume_id};
use crate::site::{Context, LOOK_EVERY, QUIET_FOR, Site};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{AgentRequest, Retention, Services, Task, VolumeState};
use tepui_core::ids::AgentId;
use tepui_core::procedure::Phase;
use tepui_core::resources::Scalar;
use tepui_core::time::Wall;

/// The scheduler finds a host for backups within this time after its return.
const FOUND_WITHIN: Duration = Duration::from_secs(35);

/// Work that is due.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// The app must have exactly its instances, and end its deployment.
    Run {
        app: String,
    },
    /// The named volume must exist, and tasks must be able to mount it.
    Open {
        volume: String,
    },
    /// The request to create the named volume was lost, and must be repeated.
    Create {
        volume: String,
    },
    Grow {
        key: String,
    },
    BackUp {
        key: String,
    },
    /// The wiped volume, or the spare of an operation that has ended, must leave its disk.
    Delete {
        key: String,
    },
    /// The volume has data, and must be listed.
    List {
        key: String,
    },
    /// The agent must confirm which volume of a conversion has the data.
    Settle {
        operation: String,
    },
    /// The operation about volumes has lost a host, and must end.
    GiveUp {
        operation: String,
    },
    /// The app must say that it waits for the lost host of its volume.
    Warn {
        app: String,
    },
    /// No operation moves the task any more.
    Stay {
        task: String,
    },
}

impl Duty {
    /// The invariant that it can violate, and its time limit in seconds.
    const fn terms(&self) -> (&'static str, u64) {
        match self {
            Duty::Run { .. } => ("site.apps-run", 12),
            Duty::Open { .. } | Duty::Grow { .. } => ("site.volumes-are-provided", 8),
            // Until an offer has confirmed it, the scheduler waits for the reservation's timeout.
            Duty::Create { .. } => ("site.volumes-are-provided", 30),
            // The first backup may wait one period for the step.
            Duty::BackUp { .. } => ("site.backups-are-made", 20 + BACKUP_EVERY.as_secs()),
            Duty::Delete { .. } => ("site.nothing-is-left-over", 12),
            Duty::List { .. } => ("site.volumes-with-data-are-listed", 5),
            Duty::Settle { .. } => ("operations.a-failure-changes-nothing", 45),
            Duty::Stay { .. } => ("operations.a-failure-changes-nothing", 0),
            Duty::GiveUp { .. } => ("operations.a-failure-changes-nothing", 12),
            Duty::Warn { .. } => ("site.apps-run", 10),
        }
    }
}

impl Site {
    /// Finds the volumes that have left their disks.
    pub(crate) fn check_disks(&mut self, cx: &mut Context<'_>) -> Verdict {
        let all = (self.hosts.rows.disks.iter()).filter(|(key, _)| has_group_key(key));
        let gone = all.filter(|(key, content)| has_volume(cx, &content.host, key) == Some(false));
        for key in Vec::from_iter(gone.map(|(key, _)| key.clone())) {
            cx.probe("site.volume-deleted");
            let is_calm = self.hosts.weather.is_calm(cx.now());
            // The scheduler gives up the tasks on a replaced copy while their host is away, and
            // does not learn of a job that starts just before an order replaces the copy.
            let is_given_up = |user: &Running| {
                self.hosts.rows.wiped.contains(&key)
                    && (user.started < self.hosts.weather.hosts[&user.host].unsteady_at
                        || (user.app.is_none() && self.directory.closed_soon_after(&key, user)))
            };
            if let Some(user) = self
                .hosts
                .users_of(&key)
                .find(|user| is_calm && !is_given_up(user))
            {
                let found = format!("{key} is deleted while {user:?} uses it");
                return Err(("site.only-a-wipe-deletes-data", found));
            }
            self.hosts.rows.delete(&key)?;
        }
        Ok(())
    }

    /// Checks what the leader lists. Call this only when its state is stored.
    pub(crate) fn check_listing(&mut self, leader: &Services, site: &SiteView) -> Verdict {
        for view in leader
            .volumes()
            .iter()
            .filter(|one| has_group_key(&one.key))
        {
            let content = self.hosts.rows.disks.get(&*view.key);
            let may_expire = match view.state {
                VolumeState::Kept => self.hosts.rows.expiring.contains(&*view.key),
                VolumeState::Replaced => content.is_none_or(|one| one.is_copied),
                VolumeState::Attached | VolumeState::Spare => false,
            };
            let expires = view.retention == Retention::Timed && self.rescued_at.is_none();
            if expires && !may_expire && content.is_some_and(|one| one.is_precious) {
                let found = format!("{} may have the newest data, but will expire", view.key);
                return Err(("site.only-a-wipe-deletes-data", found));
            }
        }
        let named = leader.named_volumes();
        for copy in &site.copies {
            let is_needed = |one: &Tracked| {
                one.volumes.is_before_swap(one) && one.volumes.pairs.contains_key(&copy.key)
            };
            if copy.state == CopyState::Spare && !self.operations.values().any(is_needed) {
                let found = format!("no operation needs the spare {}", copy.key);
                return Err(("site.nothing-is-left-over", found));
            }
            let is_shown = named.iter().any(|one| owner_of(&one.id) == copy.owner);
            if copy.state == CopyState::Unused
                && matches!(copy.owner, Owner::Volume(_))
                && !is_shown
            {
                let found = format!("{:?} is not listed as unused", copy.owner);
                return Err(("site.volumes-with-data-are-listed", found));
            }
        }
        for key in self.directory.open.keys() {
            let owner = owner_of_key(key);
            let is_current = site
                .copy(key)
                .is_some_and(|one| one.state == CopyState::Current);
            if !is_current || site.is_disputed(&owner) {
                let found = format!("{key} is open, but is listed as {:?}", site.copy(key));
                return Err(("site.tasks-mount-the-current-volume", found));
            }
        }
        for id in std::mem::take(&mut self.rescued_operations) {
            let one = &self.operations[&id];
            if one.is_running() && one.phase != Some(Phase::Undoing) {
                let found = format!("{id} continues from a backup of the masters");
                return Err(("operations.a-failure-changes-nothing", found));
            }
        }
        Ok(())
    }

    fn is_reachable(&self, cx: &Context<'_>, copy: &CopyRow) -> bool {
        copy.host.as_ref().is_some_and(|host| {
            self.hosts.weather.is_in_service(host, cx.now())
                && has_volume(cx, host, &copy.key) == Some(true)
        })
    }

    /// Whether nothing keeps the owner's set from being used.
    fn is_usable(&self, cx: &Context<'_>, owner: &Owner, site: &SiteView) -> bool {
        let now = cx.now();
        let set = site.file.set_of(owner);
        let mut all = self.operations.values();
        let is_held =
            all.any(|one| one.volumes.is_before_swap(one) && !one.volumes.scope.is_disjoint(&set));
        let homes = Vec::from_iter(set.iter().filter_map(|member| site.home(member)));
        let mut hosts = Vec::from_iter(homes.iter().filter_map(|home| home.host.as_ref()));
        let apps = set.iter().filter_map(|one| site.file.apps.get(one.name()));
        hosts.extend(apps.filter_map(|app| app.only_on.as_ref()));
        let has_host = match hosts.first() {
            Some(first) => {
                hosts.iter().all(|one| one == first) && self.hosts.weather.is_in_service(first, now)
            }
            None => (self.hosts.weather.hosts.keys())
                .any(|host| self.hosts.weather.is_in_service(host, now)),
        };
        has_host
            && !is_held
            && !set.iter().any(|member| site.is_disputed(member))
            && homes.iter().all(|home| self.is_reachable(cx, home))
    }

    fn can_run(&self, cx: &Context<'_>, name: &str, site: &SiteView) -> bool {
        let Some(app) = site.file.apps.get(name) else {
            return true;
        };
        let is_moved = is_movable(name) && self.running().any(|one| one.host_work.is_some());
        !app.is_broken
            && !is_moved
            && !self.awaits_outdated_writer(name, site)
            && self.is_usable(cx, &Owner::App(name.into()), site)
    }

    /// Notes each operation that waits for an app which cannot run, whatever the operation does.
    pub(crate) fn excuse_blocked_starts(&mut self, cx: &Context<'_>, site: &SiteView) {
        let is_blocked = |one: &&Tracked| {
            let mut apps = one.volumes.stopped_apps.iter();
            one.phase == Some(Phase::Starting)
                && one.phase_since + QUIET_FOR < cx.now()
                && apps
                    .any(|app| site.deployments.contains_key(app) || !self.can_run(cx, app, site))
        };
        let blocked = self.running().filter(is_blocked);
        for id in Vec::from_iter(blocked.map(|one| one.order.id.clone())) {
            let one = self.operations.get_mut(&id).expect("it runs");
            one.volumes.is_touched = true;
        }
    }

    /// Whether another app writes to a volume that this one needs. A forced change leaves such
    /// outdated tasks running if it cancels their app's deployment.
    fn awaits_outdated_writer(&self, name: &str, site: &SiteView) -> bool {
        let app = &site.file.apps[name];
        self.hosts.processes.values().any(|process| {
            let is_left_alone = process.app.as_ref().is_some_and(|other| {
                other != name
                    && site
                        .file
                        .apps
                        .get(other)
                        .is_some_and(|own| own.instances > 0)
                    && !site.deployments.contains_key(other)
            });
            is_left_alone
                && process.keys().any(|key| {
                    let usages = process
                        .usage_of(key)
                        .zip(app.usage(owner_of_key(key).name()));
                    usages.is_some_and(|(theirs, own)| theirs.excludes(own))
                })
        })
    }

    /// Whether the agent of the owner's listed volume has never received its creation.
    fn is_uncreated(&self, cx: &Context<'_>, owner: &Owner, site: &SiteView) -> bool {
        let Some(home) = site.home(owner).filter(|_| self.rescued_at.is_none()) else {
            return false;
        };
        home.host.as_ref().is_some_and(|host| {
            self.hosts.weather.is_in_service(host, cx.now())
                && self.hosts.weather.has_id(host, &home.agent_id)
                && has_volume(cx, host, &home.key) == Some(false)
        })
    }

    fn duties_of_apps(&self, cx: &Context<'_>, leader: &Services, site: &SiteView) -> Vec<Duty> {
        let now = cx.now();
        let mut due = Vec::new();
        let views = leader.apps(&site_id());
        // A task on an absent host can delay a deployment, and so all of its apps.
        let are_all_steady = self.hosts.weather.are_all_steady(now)
            && views.iter().all(|view| {
                view.tasks
                    .values()
                    .all(|task| task.unreachable_since.is_none())
            });
        // A deployment lasts as long as its step, which ends by itself.
        let mut processes = self.hosts.processes.values();
        let awaits_step = processes.any(|one| one.app.as_deref() == Some(STEP));
        let can_deploy = are_all_steady
            && !awaits_step
            && !site.deployments.contains_key("proxy")
            && site
                .deployments
                .keys()
                .all(|app| self.can_run(cx, app, site));
        for (name, app) in site.file.apps.iter().filter(|(name, _)| *name != "proxy") {
            let is_deploying = site.deployments.contains_key(name);
            let own = self
                .hosts
                .processes
                .values()
                .filter(|one| one.app.as_ref() == Some(name))
                // A process on a host that is cut off runs until that host returns.
                .filter(|one| self.hosts.weather.is_steady(&one.host, now));
            let counts = [
                own.clone().filter(|one| one.serves(now)).count(),
                own.count(),
            ];
            let is_done = counts == [app.instances as usize; 2] && !is_deploying;
            let is_possible = match app.storage {
                _ if is_deploying => can_deploy,
                Storage::None => are_all_steady,
                // An earlier writer may belong to an app that is being deployed.
                Storage::Own | Storage::Mounts(_) => can_deploy || site.deployments.is_empty(),
            };
            let mut tasks = views.iter().flat_map(|view| view.tasks.values());
            let awaits_host = |task: &Arc<Task>| {
                short_name(task.app_id().as_str()) == *name
                    && match task.unreachable_since {
                        // A task with other volumes is not given up for the current ones.
                        Some(_) => spec_of(&task.definition.app).storage != app.storage,
                        // It seems to run until the masters give its agent up.
                        None => !self.hosts.weather.is_certain(&task.agent.hostname, now),
                    }
            };
            if !is_done && is_possible && !tasks.any(awaits_host) && self.can_run(cx, name, site) {
                due.push(Duty::Run { app: name.clone() });
            }
        }
        due
    }

    fn duties_of_tasks(&self, cx: &Context<'_>, leader: &Services, site: &SiteView) -> Vec<Duty> {
        let now = cx.now();
        let has_maintenance = self
            .hosts
            .weather
            .hosts
            .values()
            .any(|one| one.has_maintenance);
        let is_directed = |id: &AgentId| {
            let unfinished = self.operations.values().filter(|one| one.is_unfinished());
            let mut all = unfinished.filter_map(|one| one.host_work.as_ref());
            has_maintenance || all.any(|work| work.order.agents().contains(id))
        };
        let mut due = Vec::new();
        for view in leader.apps(&site_id()) {
            let app = &view.definition.app;
            for task in view.tasks.values().filter(|one| one.kill.is_none()) {
                let host = &task.agent.hostname;
                if task.is_evacuating
                    && !is_directed(&task.agent.id)
                    && self.hosts.weather.is_steady(host, now)
                {
                    let task = task.id.to_string();
                    due.push(Duty::Stay { task });
                }
                let volumes = app.mounts().iter().map(|one| short_name(&one.volume));
                let mut homes = volumes.filter_map(|name| site.home(&Owner::Volume(name)));
                if task.unreachable_since.is_some()
                    && self.hosts.weather.is_lost(host, now)
                    && site.deployments.is_empty()
                    && homes.any(|home| home.agent_id == task.agent.id.as_str())
                    && (leader.data_warnings().iter()).all(|one| one.app != app.id)
                {
                    let app = app.id.to_string();
                    due.push(Duty::Warn { app });
                }
            }
        }
        due
    }

    fn duties_of_volumes(&self, cx: &Context<'_>, site: &SiteView) -> Vec<Duty> {
        let mut due = Vec::new();
        for (name, spec) in &site.file.volumes {
            let owner = Owner::Volume(name.clone());
            if self.is_uncreated(cx, &owner, site) {
                let volume = name.clone();
                due.push(Duty::Create { volume });
            }
            if !self.is_usable(cx, &owner, site) {
                continue;
            }
            let home = site.home(&owner);
            let Some((key, host)) = home
                .filter(|home| self.directory.open.contains_key(&home.key))
                .and_then(|home| Some((&home.key, home.host.as_ref()?)))
            else {
                // The name of a wiped volume is free once no task can mount the old data.
                let mut users = self.hosts.processes.values().flat_map(Running::keys);
                if !users.any(|key| owner_of_key(key) == owner) {
                    let volume = name.clone();
                    due.push(Duty::Open { volume });
                }
                continue;
            };
            let reserved = cx.reserved_on(host).into_iter().flatten();
            let own = reserved
                .filter(|item| item.kind.volume().is_some() && volume_id(item) == Some(key));
            let milli: i64 = own
                .filter_map(|item| item.value.scalar())
                .map(Scalar::milli)
                .sum();
            if spec
                .size_mib
                .is_some_and(|size| milli.unsigned_abs() < size * 1000)
            {
                due.push(Duty::Grow { key: key.clone() });
            }
            if spec.has_backups && self.needs_backup(cx, name, key, host, site) {
                due.push(Duty::BackUp { key: key.clone() });
            }
        }
        due
    }

    fn needs_backup(
        &self,
        cx: &Context<'_>,
        name: &str,
        key: &str,
        host: &str,
        site: &SiteView,
    ) -> bool {
        let now = cx.now();
        let mut apps = self.hosts.users_of(key).filter(|one| one.serves(now));
        let is_active = match &site.file.volumes[name].backup_app {
            Some(app) => apps.any(|one| one.app.as_ref() == Some(app)),
            None => site.file.users(name).is_empty() || apps.any(|one| one.app.is_some()),
        };
        let has_target = self.hosts.weather.hosts.iter().any(|(other, own)| {
            let since = own.unsteady_at.max(own.marked_at);
            other != host && (since < Duration::from_secs(3) || since + FOUND_WITHIN < now)
        });
        // After a jump of the clock, an earlier backup may be of this period or the next one.
        let period = BACKUP_EVERY.as_millis() as i64;
        let is_near = |at: Wall| {
            (cx.leader_now())
                .is_some_and(|own| (-period..2 * period).contains(&(at.0 - own.wall.0)))
        };
        let files = self.hosts.backups.files.values();
        let mut own = files.filter(|file| *file.stored.label.volume == *key);
        let is_covered = own
            .any(|file| now < file.made_at + BACKUP_EVERY || is_near(file.stored.label.taken_at));
        is_active && has_target && !is_covered
    }

    /// Restarts the wait for a backup whose call a recent fault has failed. The scheduler repeats
    /// it only after a delay.
    pub(crate) fn excuse_backup(&mut self, request: &AgentRequest, now: Duration) {
        let key = match request {
            AgentRequest::ExportVolumes { volumes, .. } => volumes.key.to_string(),
            AgentRequest::StoreBackup { label, .. } => label.volume.to_string(),
            _ => return,
        };
        let weather = &self.hosts.weather;
        let mut hosts = weather.hosts.keys();
        if hosts.any(|host| !weather.is_steady(host, now) && !weather.is_lost(host, now))
            || self.is_changing(&owner_of_key(&key), now)
        {
            self.duties.remove(&Duty::BackUp { key });
        }
    }

    fn duties_of_disks(&self, cx: &Context<'_>, leader: &Services, site: &SiteView) -> Vec<Duty> {
        let now = cx.now();
        let mut due = Vec::new();
        let deletions = leader.pending_deletions();
        // Until the masters give a host up, its tasks seem to run.
        let mut hosts = self.hosts.weather.hosts.keys();
        let has_silent_host = !hosts.all(|host| self.hosts.weather.is_certain(host, now));
        // Tasks do not record which copy they mount.
        let may_be_mounted = |key: &str| {
            let mut used = self.hosts.processes.values().flat_map(Running::keys);
            has_silent_host
                || used.any(|own| {
                    owner_of_key(own) == owner_of_key(key)
                        && (own == key || !self.directory.open.contains_key(own))
                })
        };
        let is_unneeded = |key: &str, host: &str| {
            has_group_key(key)
                && self.hosts.weather.is_in_service(host, now)
                && has_volume(cx, host, key) == Some(true)
                && site.copy(key).is_none()
                && !may_be_mounted(key)
        };
        for deletion in &deletions {
            if deletion
                .host
                .as_ref()
                .is_some_and(|host| is_unneeded(&deletion.key, host))
            {
                let key = deletion.key.to_string();
                due.push(Duty::Delete { key });
            }
        }
        for (id, one) in &self.operations {
            let Some(host) = &one.target else { continue };
            let is_restore = matches!(one.order.work, Work::Restore { .. });
            let mut needed = one.source.iter().filter(|_| !is_restore).chain([host]);
            if one.volumes.plan.is_some()
                && one.is_running()
                && !one.is_void
                && !one.volumes.has_outdated_reports
                && !matches!(one.phase, Some(Phase::Starting | Phase::Undoing))
                && needed.any(|own| self.hosts.weather.is_lost(own, now))
            {
                let operation = id.clone();
                due.push(Duty::GiveUp { operation });
            }
            if one.harm == Harm::Nothing && one.ended_at.is_some() && !one.is_void {
                let left = one
                    .volumes
                    .pairs
                    .keys()
                    .filter(|key| is_unneeded(key, host));
                due.extend(left.map(|key| Duty::Delete { key: key.clone() }));
            }
            let mut keys = one.volumes.keys();
            if one.volumes.is_unsettled
                && !one.is_void
                && self.hosts.weather.is_steady(host, now)
                && keys.all(|key| has_volume(cx, host, key) == Some(true))
            {
                let operation = id.clone();
                due.push(Duty::Settle { operation });
            }
        }
        for (key, content) in self
            .hosts
            .rows
            .disks
            .iter()
            .filter(|(_, one)| one.is_precious)
        {
            let may_be_deleted =
                self.hosts.rows.wiped.contains(key) || self.hosts.rows.expiring.contains(key);
            if !may_be_deleted && self.rescued_at.is_none() && is_unneeded(key, &content.host) {
                due.push(Duty::List { key: key.clone() });
            }
        }
        due
    }

    /// Checks that no work is overdue. Call this every [`LOOK_EVERY`].
    pub(crate) fn check_duties(
        &mut self,
        cx: &Context<'_>,
        leader: &Services,
        site: &SiteView,
    ) -> Verdict {
        let earlier = std::mem::take(&mut self.duties);
        if !self.hosts.weather.is_calm(cx.now()) || leader.is_searching() {
            return Ok(());
        }
        let mut due = self.duties_of_apps(cx, leader, site);
        due.extend(self.duties_of_tasks(cx, leader, site));
        due.extend(self.duties_of_volumes(cx, site));
        due.extend(self.duties_of_disks(cx, leader, site));
        let mut waits = BTreeMap::new();
        for duty in due {
            let subject = match &duty {
                Duty::Run { app } => Some(Owner::App(app.clone())),
                Duty::Open { volume } | Duty::Create { volume } => {
                    Some(Owner::Volume(volume.clone()))
                }
                _ => None,
            };
            // An order starts the wait again.
            let is_new = (subject.as_ref()).is_some_and(|one| {
                self.ordered_at
                    .get(one)
                    .is_some_and(|at| cx.now() <= *at + LOOK_EVERY)
            });
            let waited = match earlier.get(&duty) {
                Some(waited) if !is_new => *waited + LOOK_EVERY,
                _ => Duration::ZERO,
            };
            let (invariant, seconds) = duty.terms();
            if waited > Duration::from_secs(seconds) {
                let id = subject.as_ref().map(id_of);
                let why = id
                    .zip(cx.leader_now())
                    .and_then(|(id, now)| leader.why(now, &id));
                let home = subject.as_ref().and_then(|owner| site.home(owner));
                let why = why.unwrap_or_else(|| format!("Its volume is {home:?}."));
                return Err((
                    invariant,
                    format!("{duty:?} has been possible for {waited:?}. {why}"),
                ));
            }
            waits.insert(duty, waited);
        }
        self.duties = waits;
        Ok(())
    }
}
