//! Compares what the leader does with the operator's apps, and what it shows of them, with the
//! orders and with the hosts.

use super::Check;
use super::steps::Steps;
use crate::operator::model::{
    Approvals, Build, Launch, Order, Overview, Verdict, VolumeId, Workload,
};
use crate::site::driver::Sent;
use crate::site::driver::overview::overview;
use crate::site::driver::view::{has_group_key, is_in_group};
use crate::site::generator::apps::definition;
use crate::site::hosts::{Fact, Running, has_processes, has_volume, volume_id};
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Answer, AppView, BackupOrigin, Event, PathId, Services, Task, VolumeSet};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::procedure::ProcedureId;
use tepui_sim::replicated::Process;

/// The time within which a subscribed scheduler must learn that a host is lost. The masters in
/// these scenarios take 9 s, or 15 s after an election.
pub(super) const NOTICED_WITHIN: Duration = Duration::from_secs(25);

/// How long after any agent's start the leader may mark no agent unreachable. The agent may contact
/// a follower first, which warns the leader about a second later. The leader then waits for 10 s.
const POSTPONED_BY: Duration = Duration::from_secs(12);
/// The longest delay that repeated starts can cause.
const POSTPONED_MAX: Duration = Duration::from_secs(60);

/// A spare that has received all its data.
#[derive(Debug)]
struct Filled {
    host: String,
    /// The swap, as the order that has the same effect on the data.
    swap: Order,
    is_seen_attached: bool,
}

#[derive(Debug, Default)]
pub(super) struct Apps {
    approvals: Approvals,
    steps: Steps,
    /// The filled spares, until their swap is stored.
    filled: BTreeMap<VolumeId, Filled>,
    /// The leader's count of writes after its last step. `None` for a new leader.
    writes: Option<u64>,
    /// Whether nothing has been written, ordered or started since [`Apps::confirm`] last ran.
    is_confirmed: bool,
    /// How many tasks the leader had launched after its last step.
    launched: u64,
    /// The tasks whose launches were checked.
    judged: BTreeSet<TaskId>,
    /// The instances for which a process has started.
    started: BTreeSet<TaskId>,
    /// When the first process of each instance has exited.
    ended_at: BTreeMap<TaskId, Duration>,
    /// The volumes whose deletion was reported by an event, or whose event may have been lost in a
    /// failover.
    reported: BTreeSet<VolumeId>,
}

fn own_apps(leader: &Services) -> Vec<AppView> {
    let mut views = leader.apps(&PathId::root());
    views.retain(|view| !is_in_group(view.definition.app.id.as_str()));
    views
}

/// Whether the host has the volume, but no other resources that are reserved for the same instance.
fn has_only_volume(cx: &Context<'_>, host: &str, volume: &str) -> bool {
    let all = cx.reserved_on(host).into_iter().flatten();
    let parts = Vec::from_iter(all.filter(|item| volume_id(item) == Some(volume)));
    !parts.is_empty() && parts.iter().all(|item| item.kind.volume().is_some())
}

/// Checks which deployments need the permission `run`, because they can displace backups.
fn check_permission(leader: &Services, build: &Build) -> Verdict {
    let new = definition(build);
    let old = leader
        .app(&new.id)
        .map(|view| Arc::clone(&view.definition.app));
    // A user who may remove a schedule may put it back.
    let mut versions = leader.app_versions(&new.id).unwrap_or_default().into_iter();
    let last =
        versions.find_map(|version| leader.app_at(&new.id, version).ok()?.app.backup.clone());
    let is_risky = match (last, &new.backup) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(old), Some(new)) => {
            new.keep < old.keep || new.every < old.every || new.command != old.command
        }
    };
    let statuses = leader.backup_statuses();
    let has_backups = leader.backups().iter().any(|view| {
        let backup = &view.backup;
        *backup.owner.id() == new.id
            && backup.origin == BackupOrigin::Scheduled
            && view.deletion.is_none()
            && statuses.iter().any(|one| one.volume == backup.label.volume)
    });
    let expected = old.is_some() && is_risky && has_backups;
    if leader.endangers_backups(old.as_deref(), &new) != expected {
        let found = format!(
            "{:?} for {} must need `run`: {expected}",
            new.backup, new.id
        );
        return Err(("operator.backups-are-deleted-by-order", found));
    }
    Ok(())
}

/// Describes a remaining problem, or a problem that the leader's status fails to report.
pub(crate) fn trouble(site: &Site, cx: &Context<'_>, leader: &Services) -> Option<String> {
    let warnings = leader.data_warnings();
    if let Some(warning) = warnings.iter().find(|one| !is_in_group(one.app.as_str())) {
        return Some(format!("{}: {}", warning.app, warning.text));
    }
    for view in own_apps(leader) {
        let app = &view.definition.app;
        let wanted = match app.every_agent {
            true => site.hosts.weather.hosts.len(),
            false => view.needed_tasks(),
        };
        let serving = view
            .tasks
            .values()
            .filter(|task| task.is_ready())
            .filter(|task| has_processes(cx, task))
            .count();
        // The reported status must recover too: no app may still be waiting for an agent that
        // has left the cluster.
        let is_queued = leader.queue_entry(cx.leader_now()?, &app.id).is_some();
        if serving != wanted || view.deployment.is_some() || is_queued {
            let why = leader.why(cx.leader_now()?, &app.id).unwrap_or_default();
            return Some(format!(
                "{}: {serving} of {wanted} are ready. {why}",
                app.id
            ));
        }
    }
    let overview = overview(leader, &[]);
    let deleting = leader.pending_deletions();
    let mut contents = site.ledger.contents().keys();
    let unlisted = contents
        .find(|id| overview.volume(id).is_none() && deleting.iter().all(|one| *one.key != ***id));
    if let Some(id) = unlisted {
        return Some(format!("{id} has data, and is not listed"));
    }
    let mut files = site.hosts.backups.files.keys();
    let id = files.find(|id| leader.backup(id).is_none())?;
    Some(format!("the backup {id} is on a disk, and is not listed"))
}

impl Apps {
    /// Checks the launches that the leader decided in its last step.
    fn check_launches(&mut self, site: &mut Site, cx: &Context<'_>, leader: &Services) -> Verdict {
        let launched = leader.statistics().launched;
        if std::mem::replace(&mut self.launched, launched) == launched {
            return Ok(());
        }
        let seen = overview(leader, &[]);
        self.approvals.observe(&seen)?;
        for view in own_apps(leader) {
            for task in view.tasks.values() {
                let Some(volume) = &task.reservation else {
                    continue;
                };
                if !self.judged.insert(task.id.clone()) {
                    continue;
                }
                let launch = Launch {
                    workload: Workload::of(task.app_id().as_str()).expect("it is the operator's"),
                    volume: volume.to_string(),
                    instances: view.instances.max(task.definition.app.instances),
                    looks_replaced: has_only_volume(cx, &task.agent.hostname, volume),
                };
                site.ledger.set_number(volume, task.number);
                site.ledger.launch(&launch, &seen, cx.now())?;
            }
        }
        Ok(())
    }

    /// Finds the volumes that have disappeared from their disks, and checks that each deletion was
    /// allowed and was reported by an event.
    fn check_deletions(&self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let all = site.ledger.contents().iter();
        let gone = all.filter(|(volume, host)| has_volume(cx, host, volume) == Some(false));
        for volume in Vec::from_iter(gone.map(|(volume, _)| volume.clone())) {
            cx.probe("operator.volume-deleted");
            site.ledger.delete(&volume, cx.now())?;
            if site.hosts.users_of(&volume).next().is_some() {
                let found = format!("{volume} is deleted while a process runs on it");
                return Err(("operator.data-is-deleted-by-order", found));
            }
            if !self.reported.contains(&volume) {
                let found = format!("{volume} is deleted without an event");
                return Err(("operator.deletions-are-reported", found));
            }
        }
        Ok(())
    }

    /// Records which volumes and versions the apps use, if that is stored and no order is open.
    fn confirm(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let is_settled = cx.is_stored() && site.driver.pending().next().is_none();
        let Some(leader) = services(cx).filter(|_| is_settled) else {
            return Ok(());
        };
        self.is_confirmed = true;
        let seen = overview(leader, &[]);
        self.confirm_swaps(site, cx, &seen)?;
        self.approvals.confirm(&seen);
        for view in own_apps(leader) {
            for task in view.tasks.values() {
                if let Some(volume) = &task.reservation
                    && task.state() == TaskState::Running
                    && self.started.contains(&task.id)
                {
                    site.ledger.confirm(volume, &seen);
                    let is_attached = seen.volume(volume).is_some_and(|one| one.is_attached);
                    if is_attached && task.kill.is_none() {
                        site.ledger.withdraw_wipe(volume);
                    }
                }
            }
        }
        Ok(())
    }

    fn record_filled(&mut self, cx: &Context<'_>, id: &ProcedureId, spare: &VolumeSet) {
        let leader = services(cx).zip(cx.leader_now());
        let procedure = leader.and_then(|(one, now)| one.procedure(now, id));
        let mut pairs = procedure.iter().flat_map(|procedure| &procedure.volumes);
        let Some((_, replaced)) = pairs.find(|(key, _)| *key == spare.key) else {
            return;
        };
        let filled = Filled {
            host: spare.agent.hostname.clone(),
            swap: Order::TakeBack {
                volume: spare.key.to_string(),
                replace: replaced.as_deref().map(String::from),
            },
            is_seen_attached: false,
        };
        self.filled.insert(spare.key.to_string(), filled);
    }

    /// Lets apps start on the filled spares that the leader has attached. Any other spare counts as
    /// an empty volume. Call this after each step, before its launches are checked.
    fn allow_swaps(&mut self, site: &mut Site, cx: &Context<'_>, leader: &Services) {
        if self.filled.values().all(|one| one.is_seen_attached) {
            return;
        }
        let seen = overview(leader, &[]);
        for (spare, filled) in &mut self.filled {
            if !filled.is_seen_attached && seen.volume(spare).is_some_and(|one| one.is_attached) {
                filled.is_seen_attached = true;
                site.ledger.allow(&filled.swap, &seen, cx.now());
            }
        }
    }

    /// Requires the data of the spares whose swap is stored.
    fn confirm_swaps(&mut self, site: &mut Site, cx: &mut Context<'_>, seen: &Overview) -> Verdict {
        for (spare, mut filled) in std::mem::take(&mut self.filled) {
            let Some(row) = seen.volume(&spare) else {
                continue;
            };
            if !row.is_attached {
                // A new leader may not know of a swap that its predecessor had made.
                filled.is_seen_attached = false;
                self.filled.insert(spare, filled);
            } else if has_volume(cx, &filled.host, &spare) == Some(true) {
                cx.probe("operator.volume-copied");
                site.ledger.allow(&filled.swap, seen, cx.now());
                site.ledger.write(&spare, &filled.host)?;
                // A removed app keeps its volume attached until the apps that need it have stopped.
                if seen.app(row.workload).is_some() {
                    site.ledger.acknowledge(&filled.swap, seen);
                }
            }
        }
        Ok(())
    }

    fn on_start(&mut self, site: &mut Site, cx: &mut Context<'_>, process: &Process) -> Verdict {
        let task_id = &process.task.task_id;
        let running = site.hosts.processes.get(task_id);
        let Some(running) = running.filter(|one| Running::is_of_other_app(one)) else {
            return Ok(());
        };
        self.steps.on_start(cx, process)?;
        if running.lacks_data {
            cx.probe("operator.volume-missing");
            return Ok(());
        }
        for volume in running.keys() {
            site.ledger.write(volume, &running.host)?;
        }
        self.started.insert(Task::instance_of(task_id));
        self.is_confirmed = false;
        Ok(())
    }

    /// Checks that `tepui status` would not report a healthy cluster while there is a problem.
    fn check_status(&self, site: &Site, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        let now = cx.now();
        let weather = &site.hosts.weather;
        // During a mass failure the masters report that, and tell the scheduler nothing.
        let informed_since = weather.informed_since.max(weather.mass_failure_at);
        let is_overdue = |since: Duration| {
            let due = since.max(informed_since) + NOTICED_WITHIN;
            (weather.agent_started_at + POSTPONED_BY).clamp(due, due + POSTPONED_MAX) < now
        };
        let views = own_apps(leader);
        for task in views.iter().flat_map(|view| view.tasks.values()) {
            if task.is_ready()
                && let Some(ended_at) = self.ended_at.get(&task.id)
                && is_overdue(*ended_at)
            {
                let found = format!("{} is shown as ready, but ended at {ended_at:?}", task.id);
                return Err(("operator.nothing-dead-counts-as-running", found));
            }
        }
        let warnings = leader.data_warnings();
        for view in &views {
            let id = &view.definition.app.id;
            let mut hosts = (view.tasks.values())
                .filter(|task| task.reservation.is_some() && task.kill.is_none())
                .map(|task| &task.agent.hostname);
            // The host may have started since the last look.
            let is_lost = |host: &&String| {
                weather.hosts[*host].off_since.is_some_and(is_overdue)
                    && cx.reserved_on(host).is_none()
            };
            let Some(host) = hosts.find(is_lost) else {
                continue;
            };
            cx.probe("operator.app-waits-for-host");
            if !warnings.iter().any(|one| one.app == *id) {
                let found = format!("{id} has its data on {host}, and no warning says so");
                return Err(("operator.waits-name-their-host", found));
            }
        }
        Ok(())
    }
}

impl Check for Apps {
    fn before_order(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.confirm(site, cx)?;
        services(cx).map_or(Ok(()), |leader| self.check_status(site, cx, leader))
    }

    fn on_order(&mut self, site: &mut Site, cx: &mut Context<'_>, order: &Order) -> Verdict {
        self.is_confirmed = false;
        let leader = services(cx);
        let seen = leader.map(|one| overview(one, &[])).unwrap_or_default();
        site.ledger.allow(order, &seen, cx.now());
        self.approvals.allow(order, &seen);
        match (order, leader) {
            (Order::Deploy { build, .. }, Some(leader)) => check_permission(leader, build),
            _ => Ok(()),
        }
    }

    fn on_answer(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        sent: &Sent,
        answer: &Answer,
    ) -> Verdict {
        if let Some(leader) = services(cx).filter(|_| answer.is_ok() && !sent.orders.is_empty()) {
            let seen = overview(leader, &[]);
            for order in &sent.orders {
                site.ledger.acknowledge(order, &seen);
                self.approvals.acknowledge(order, &seen);
            }
        }
        Ok(())
    }

    fn on_leader(&mut self, _: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.launched = 0;
        self.writes = None;
        let Some(leader) = cx.leader() else {
            return Ok(());
        };
        if leader.is_rescued {
            // The backup does not know what has run since.
            self.steps = Steps::default();
        }
        // The previous leader may have stored a deletion, and died before it emitted the event.
        let keys = leader.entries().keys();
        let ordered = keys.filter_map(|key| key.strip_prefix("deletion:"));
        self.reported.extend(ordered.map(String::from));
        Ok(())
    }

    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, watched)) = services(cx).zip(cx.leader()) else {
            return Ok(());
        };
        for order in site.driver.pending().flat_map(|sent| &sent.orders) {
            site.ledger.allow(order, &overview(leader, &[]), cx.now());
        }
        // Each swap and each launch is written in the step that decides it.
        if self.writes.replace(watched.writes) == Some(watched.writes) {
            return Ok(());
        }
        self.is_confirmed = false;
        self.allow_swaps(site, cx, leader);
        if self.approvals.is_held() {
            cx.probe("operator.upgrade-held");
            self.approvals.observe(&overview(leader, &[]))?;
        }
        self.steps.check_launches(leader)?;
        self.check_launches(site, cx, leader)
    }

    fn on_event(&mut self, _: &mut Site, _: &mut Context<'_>, event: &Event) -> Verdict {
        if let Event::VolumeDeleted(deletion) = event {
            self.reported.insert(deletion.key.to_string());
        }
        Ok(())
    }

    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            Fact::Started(process) => return self.on_start(site, cx, process),
            Fact::Ended(process, status) => {
                self.steps.on_end(process, *status);
                let instance = Task::instance_of(&process.task.task_id);
                self.ended_at.entry(instance).or_insert(cx.now());
            }
            Fact::Delivered(id, spare) if !has_group_key(&spare.key) => {
                self.record_filled(cx, id, spare);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.check_deletions(site, cx)?;
        // A swap also waits for its host.
        if self.is_confirmed && self.filled.is_empty() {
            return Ok(());
        }
        self.confirm(site, cx)
    }

    fn at_end(&self, site: &Site, _: &Context<'_>) -> Option<String> {
        // The operator removes the apps only when `trouble` finds nothing.
        site.generator.ending.trouble.clone()
    }
}
