//! Checks that the work which the manual promises for backups and volumes is done in time.
//!
//! A wait counts only while the work is really possible: the leader is subscribed and has stored
//! its writes, and the hosts that it needs are in service. So the deadlines also hold under faults.

use super::Check;
use super::apps::NOTICED_WITHIN;
use crate::operator::Wait;
use crate::operator::model::Verdict;
use crate::site::driver::view::has_group_key;
use crate::site::hosts::{Hosts, has_processes, has_volume};
use crate::site::{Context, LOOK_EVERY, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AppView, Availability, BackupOrigin, BackupPolicy, BackupView, PathId, Retention, Services,
    VolumeState, VolumeView,
};
use tepui_core::allocator::Options;
use tepui_core::ids::AgentId;
use tepui_core::time::{Wall, doubled};

/// The time for the driver's steps, many of which are delayed or lose their result.
const DRIVER_SLACK: Duration = Duration::from_secs(20);
/// The wait after the first failed backup. An agent with backups is listed at the same interval.
const RETRY_FIRST: Duration = Duration::from_secs(5);
/// The scheduler finds a host that has returned to service within this time.
const FOUND_WITHIN: Duration = Duration::from_secs(35);
/// The time for an offer and a `DESTROY`, after a last status that may have to be repeated.
const DESTROYED_WITHIN: Duration = Duration::from_secs(30);
/// The tolerance for a timer of the leader, whose clock may drift.
const TIMER_SLACK: Duration = Duration::from_secs(2);
/// A larger change in the error of the leader's wall clock, between two checks, is a jump.
const JUMP_MIN_MILLIS: i64 = 200;

/// Work that is due. A changed field starts a new wait.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    /// The volume needs a backup: the first of its period, the repetition of a failed one, the
    /// replacement of a lost one, or one that a user has requested.
    MakeBackup { volume: Arc<str>, failures: u32 },
    /// The backup is surplus or wiped.
    DeleteBackup { id: Arc<str> },
    /// The backup's listed state is wrong.
    ListBackup { id: Arc<str>, is_readable: bool },
    /// The volume of a destroyed app must expire.
    ExpireVolume { volume: Arc<str>, until: Wall },
    /// The volume has expired or was wiped, and must leave its disk.
    DestroyVolume { volume: Arc<str> },
}

impl Duty {
    /// The probe that counts how often the duty was watched, and the invariant that it can violate.
    fn names(&self) -> (&'static str, &'static str) {
        match self {
            Duty::MakeBackup { failures: 0, .. } => {
                ("operator.backup-due", "operator.backups-are-made")
            }
            Duty::MakeBackup { .. } => ("operator.backup-retry-due", "operator.backups-are-made"),
            Duty::DeleteBackup { .. } => ("operator.backup-surplus", "operator.backups-expire"),
            Duty::ListBackup { .. } => (
                "operator.backup-state-due",
                "operator.backups-are-listed-truly",
            ),
            Duty::ExpireVolume { .. } => ("operator.expiry-due", "operator.volumes-expire"),
            Duty::DestroyVolume { .. } => ("operator.destroy-due", "operator.volumes-expire"),
        }
    }
}

/// An agent that is registered, and is neither drained, deactivated nor in trouble with backups.
#[derive(Debug)]
struct InService {
    agent_id: AgentId,
    starts: u64,
    since: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// How long each duty has been due and possible.
    waited: BTreeMap<Duty, Wait>,
    /// By the host's name.
    in_service: BTreeMap<String, InService>,
    term: Option<u64>,
    clock_error_millis: i64,
    /// The volumes that an earlier leader has detached. A new leader keeps them for an hour.
    inherited: BTreeSet<Arc<str>>,
    /// For each volume, how many of its backups had failed before its current series of failures.
    earlier_failures: BTreeMap<Arc<str>, u32>,
}

impl Deadlines {
    fn watch_hosts(&mut self, cx: &Context<'_>, hosts: &Hosts) {
        let troubled = &hosts.backups.troubles;
        let mut earlier = std::mem::take(&mut self.in_service);
        let Some(leading) = cx.leading() else {
            return;
        };
        for (agent_id, host) in cx.usable_agents() {
            if leading.operator_state().marks.contains_key(agent_id) || troubled.contains_key(host)
            {
                continue;
            }
            let starts = cx.node(host).map_or(0, |node| cx.starts_of(node));
            let since = match earlier.remove(host) {
                Some(one) if one.agent_id == *agent_id && one.starts == starts => one.since,
                _ => cx.now(),
            };
            let agent_id = agent_id.clone();
            let entry = InService {
                agent_id,
                starts,
                since,
            };
            self.in_service.insert(host.to_owned(), entry);
        }
    }

    /// Restarts all waits if the leader has changed, or its clock has jumped.
    fn watch_leader(&mut self, cx: &Context<'_>, leader: &Services, wall: Wall) {
        if std::mem::replace(&mut self.term, cx.term()) != cx.term() {
            self.waited.clear();
            self.earlier_failures.clear();
            let detached = leader
                .volumes()
                .into_iter()
                .filter(|one| one.kept.is_some());
            self.inherited = detached.map(|one| one.key).collect();
        }
        let error = wall.0 - cx.wall().0;
        if (error - std::mem::replace(&mut self.clock_error_millis, error)).abs() > JUMP_MIN_MILLIS
        {
            self.waited.clear();
        }
    }

    fn serves(&self, host: &str, agent_id: &AgentId) -> bool {
        let entry = self.in_service.get(host);
        entry.is_some_and(|one| one.agent_id == *agent_id)
    }

    /// Whether a host other than `source` can store a backup.
    fn has_target(&self, source: &str, now: Duration) -> bool {
        let mut hosts = self.in_service.iter();
        hosts.any(|(host, one)| host != source && one.since + FOUND_WITHIN <= now)
    }
}

pub(super) fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).expect("the operator's periods are short")
}

pub(super) fn period_of(policy: &BackupPolicy, time: Wall) -> i64 {
    (time.0 - millis(policy.at)).div_euclid(millis(policy.every))
}

/// The backup policy of the app that an attached volume belongs to.
/// The steps that may prepare the data of an app or a named volume.
pub(super) fn steps_of(leader: &Services, owner: &PathId) -> Vec<AppView> {
    let mut steps = leader.apps(&PathId::root());
    steps.retain(|view| {
        let app = &view.definition.app;
        app.is_step() && (owner.is_named_volume() || app.lifecycle.depends_on.contains_key(owner))
    });
    steps
}

pub(super) fn policy_of(leader: &Services, volume: &VolumeView) -> Option<BackupPolicy> {
    if volume.state != VolumeState::Attached {
        return None;
    }
    if volume.definition.app.id.is_named_volume() {
        return volume.definition.app.backup.clone();
    }
    let view = leader.app(&volume.definition.app.id)?;
    view.definition.app.backup.clone()
}

/// Whether a user must decide which data the app uses.
pub(super) fn is_disputed(leader: &Services, volumes: &[VolumeView], app: &PathId) -> bool {
    let mut own = volumes.iter().filter(|one| one.definition.app.id == *app);
    own.any(|one| one.retention == Retention::Disputed)
        || leader
            .strays()
            .iter()
            .any(|one| one.owner.id() == app && one.is_disputed)
}

impl Check for Deadlines {
    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let hosts = &site.hosts;
        self.watch_hosts(cx, hosts);
        let leader = services(cx);
        let Some((leader, wall)) = leader.zip(cx.leader_wall()) else {
            return Ok(());
        };
        self.watch_leader(cx, leader, wall);
        let is_informed =
            cx.is_subscribed() && hosts.weather.informed_since + NOTICED_WITHIN <= cx.now();
        if !is_informed || leader.is_searching() {
            self.waited.clear();
            return Ok(());
        }
        if !cx.is_stored() {
            return Ok(());
        }
        // The group with named volumes has duties of its own.
        let mut volumes = leader.volumes();
        volumes.retain(|view| !has_group_key(&view.key));
        let mut due = self.due_deletions(site, cx, leader, &volumes);
        if site.features.backups {
            due.extend(self.due_backups(hosts, cx, leader, &volumes, wall));
            due.extend(self.misstated_backups(hosts, cx, leader));
            due.extend(self.surplus_backups(hosts, cx, leader, &volumes, wall));
        }
        let earlier = std::mem::take(&mut self.waited);
        for (duty, limit) in due {
            let (probe, invariant) = duty.names();
            let wait = match earlier.get(&duty).copied() {
                Some(mut wait) => {
                    wait.advance(LOOK_EVERY, limit);
                    wait
                }
                None => {
                    cx.probe(probe);
                    Wait::new(limit)
                }
            };
            if let Some(waited) = wait.overdue_after() {
                let found = format!("{duty:?} has been due and possible for {waited:?}");
                return Err((invariant, found));
            }
            self.waited.insert(duty, wait);
        }
        Ok(())
    }
}

impl Deadlines {
    fn due_deletions(
        &self,
        site: &Site,
        cx: &Context<'_>,
        leader: &Services,
        volumes: &[VolumeView],
    ) -> Vec<(Duty, Duration)> {
        let mut due = Vec::new();
        for view in volumes {
            if view.state == VolumeState::Kept
                && view.retention == Retention::Timed
                && !self.inherited.contains(&view.key)
                && let Some((_, until)) = view.kept
            {
                let volume = Arc::clone(&view.key);
                let limit = site.features.keep_volumes + TIMER_SLACK;
                due.push((Duty::ExpireVolume { volume, until }, limit));
            }
        }
        for deletion in leader.pending_deletions() {
            if let Some(host) = &deletion.host
                && self.in_service.contains_key(host)
                && has_volume(cx, host, &deletion.key) == Some(true)
                && !has_group_key(&deletion.key)
                && site.hosts.users_of(&deletion.key).next().is_none()
                && !is_full(cx, host)
            {
                let volume = Arc::clone(&deletion.key);
                due.push((Duty::DestroyVolume { volume }, DESTROYED_WITHIN));
            }
        }
        due
    }

    fn due_backups(
        &mut self,
        hosts: &Hosts,
        cx: &Context<'_>,
        leader: &Services,
        volumes: &[VolumeView],
        wall: Wall,
    ) -> Vec<(Duty, Duration)> {
        let mut due = Vec::new();
        let statuses = leader.backup_statuses();
        for view in volumes.iter().filter(|one| one.kept.is_none()) {
            let status = statuses.iter().find(|one| one.volume == view.key);
            let failures = hosts.backups.ledger.failures(&view.key);
            if status.is_none_or(|one| one.failure.is_none()) {
                let earlier = &mut self.earlier_failures;
                earlier.insert(Arc::clone(&view.key), failures);
            }
            let Some(source) = &view.agent else {
                continue;
            };
            if is_disputed(leader, volumes, &view.definition.app.id)
                || !self.serves(&source.hostname, &source.id)
                || !self.has_target(&source.hostname, cx.now())
            {
                continue;
            }
            let wait = if status.is_some_and(|one| one.is_requested) {
                Duration::ZERO
            } else if let Some(policy) = policy_of(leader, view)
                && lacks_backup(hosts, cx, leader, view, &policy, wall)
            {
                // The leader may not have received the last failure yet, so allow one more.
                let earlier = self.earlier_failures.get(&view.key);
                let in_a_row = failures - earlier.copied().unwrap_or(0);
                let retry = doubled(RETRY_FIRST, in_a_row, policy.every);
                // The first backup may wait one period for a step.
                match steps_of(leader, &view.definition.app.id).is_empty() {
                    true => retry,
                    false => retry + policy.every,
                }
            } else {
                continue;
            };
            let volume = Arc::clone(&view.key);
            due.push((Duty::MakeBackup { volume, failures }, wait + DRIVER_SLACK));
        }
        due
    }

    fn misstated_backups(
        &self,
        hosts: &Hosts,
        cx: &Context<'_>,
        leader: &Services,
    ) -> Vec<(Duty, Duration)> {
        let mut due = Vec::new();
        for view in leader.backups() {
            let id = Arc::clone(&view.backup.label.id);
            let agent = &view.backup.agent;
            let is_readable = hosts.is_readable(cx, &id);
            let is_wrong = match view.availability {
                // No simulated disk damages a file.
                Availability::Unknown | Availability::Damaged => true,
                Availability::Available => !is_readable,
                Availability::Unreachable | Availability::Missing => {
                    is_readable && self.serves(&agent.hostname, &agent.id)
                }
            };
            if is_wrong {
                due.push((Duty::ListBackup { id, is_readable }, DRIVER_SLACK));
            }
        }
        due
    }

    fn surplus_backups(
        &self,
        hosts: &Hosts,
        cx: &Context<'_>,
        leader: &Services,
        volumes: &[VolumeView],
        wall: Wall,
    ) -> Vec<(Duty, Duration)> {
        let mut readable = leader.backups();
        readable.retain(|view| {
            let agent = &view.backup.agent;
            self.serves(&agent.hostname, &agent.id) && hosts.is_readable(cx, &view.backup.label.id)
        });
        let can_expire = |view: &BackupView| {
            view.backup.origin == BackupOrigin::Scheduled && view.deletion.is_none()
        };
        let is_surplus = |view: &BackupView| {
            let label = &view.backup.label;
            let volume = volumes.iter().find(|one| one.key == label.volume);
            let Some(policy) = volume.and_then(|volume| policy_of(leader, volume)) else {
                return false;
            };
            let newer = readable.iter().filter(|other| {
                let own = &other.backup.label;
                can_expire(other) && own.volume == label.volume && own.serial > label.serial
            });
            let is_old = wall.0 - label.taken_at.0 >= millis(policy.every * (policy.keep - 1));
            can_expire(view) && is_old && newer.count() >= policy.keep as usize
        };
        let mut due = Vec::new();
        for view in &readable {
            if view.deletion.is_some() || is_surplus(view) {
                let id = Arc::clone(&view.backup.label.id);
                due.push((Duty::DeleteBackup { id }, RETRY_FIRST + DRIVER_SLACK));
            }
        }
        due
    }
}

/// Whether the volume's instance is ready, and no running host has a backup from this period.
fn lacks_backup(
    hosts: &Hosts,
    cx: &Context<'_>,
    leader: &Services,
    volume: &VolumeView,
    policy: &BackupPolicy,
    wall: Wall,
) -> bool {
    let task = volume.task_id.as_ref().and_then(|id| leader.task(id));
    let is_ready =
        task.is_some_and(|one| one.is_ready() && one.kill.is_none() && has_processes(cx, one));
    let has_backup = hosts.backups.files.values().any(|file| {
        let label = &file.stored.label;
        // The previous leader's clock may have been slightly ahead.
        let ahead = period_of(policy, label.taken_at) - period_of(policy, wall);
        label.volume == volume.key
            && (0..=1).contains(&ahead)
            && hosts.backups.ledger.is_scheduled(&label.id)
            && hosts.provides_backups(cx, &file.host)
    });
    is_ready && !has_backup
}

/// Whether a host's tasks leave less than the smallest offer. Only an offer can destroy a volume.
fn is_full(cx: &Context<'_>, host: &str) -> bool {
    let agent = cx.agents().find(|agent| agent.hostname == host);
    agent.zip(cx.used_on(host)).is_some_and(|(agent, used)| {
        let free = agent.resources.quantities().saturating_sub(&used);
        let mut smallest = Options::default().min_allocatable.into_iter();
        !smallest.any(|least| free.contains(&least))
    })
}
