//! Checks the backups in a place, their restores and tests, and the recovery from a total loss.
//! After all faults are healed, each app must run, and must get a good backup and a passed test. No
//! volume of a test may remain.

use super::Check;
use crate::operator::model::Verdict;
use crate::site::generator::vault::{APPS, id_of, runs_all_apps};
use crate::site::hosts::{Fact, Snapshot, volume_id};
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use tepui_apps::{
    AgentRequest, Availability, BackupCommand, PathId, PlaceWork, Services, Transfer,
};
use tepui_core::procedure::Kind;
use tepui_core::time::Wall;
use tepui_sim::replicated::Process;

const CALLS: &str = "place.agents-get-the-right-calls";
const LISTED: &str = "place.backups-are-listed-truly";

/// How a volume got its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    App,
    Restore,
    Test,
}

#[derive(Debug, Default)]
pub(super) struct Restores {
    /// The volumes that have data, by their keys. Those of lost disks stay listed.
    volumes: BTreeMap<String, Origin>,
    /// The apps whose data a test's command has checked.
    checked: BTreeSet<PathId>,
    /// The apps that have written data.
    written: BTreeSet<PathId>,
    healed_at: Option<Wall>,
}

/// The key of the process's volume.
fn key_of(process: &Process) -> Option<&str> {
    process.task.resources.iter().find_map(volume_id)
}

/// Whether the process has no network but its own loopback interface.
fn is_alone(process: &Process) -> bool {
    String::from_utf8_lossy(&process.task.verbatim).contains(tepui_network::LOOPBACK_NAME)
}

/// Checks that a command has run in a task without a network, on this volume.
fn check_confined(cx: &Context<'_>, command: &BackupCommand, key: &str) -> Verdict {
    let process = cx.processes().get(&command.task_id);
    if process.is_some_and(|one| !is_alone(one) || key_of(one) != Some(key)) {
        return Err((CALLS, format!("{command:?} is not confined to {key}")));
    }
    Ok(())
}

fn is_test(transfer: &Transfer) -> bool {
    let id = transfer.procedure.as_str();
    id.starts_with(Kind::TestRestore.name())
}

/// Checks that a recovery reads the newest backup.
fn check_source(site: &Site, cx: &mut Context<'_>, transfer: &Transfer, id: &str) -> Verdict {
    let mut vault = site.generator.vault.iter();
    if is_test(transfer) || vault.any(|one| one.ordered.contains(&transfer.procedure)) {
        return Ok(());
    }
    cx.probe("place.recovered");
    let owner = PathId::of_volume(&transfer.spare.key).expect("it is an app's volume");
    let newest = (site.hosts.place.newest(&owner)).map(|one| &*one.stored.label.id);
    if newest != Some(id) {
        let found = format!("{owner} is restored from {id} instead of {newest:?}");
        return Err(("place.a-recovery-takes-the-newest-backup", found));
    }
    Ok(())
}

fn check_deletion(site: &Site, deleted: &Snapshot, was_good: bool) -> Verdict {
    let place = &site.hosts.place;
    let stored = &deleted.stored;
    let is_replaced = place.snapshots.iter().any(|(id, other)| {
        other.stored.label.volume == stored.label.volume
            && other.stored.label.taken_at > stored.label.taken_at
            && place.is_good(id)
    });
    if stored.is_manual || (was_good && !is_replaced) {
        let found = format!("{stored:?} is deleted, but nothing replaces it");
        return Err(("place.the-last-good-backup-stays", found));
    }
    Ok(())
}

/// Why the app has not had a good backup and a passed test since `since`.
fn unproven(site: &Site, leader: &Services, app: &PathId, since: Wall) -> Option<String> {
    let has_backup = leader.backups().iter().any(|view| {
        view.backup.owner.id() == app
            && view.backup.label.taken_at > since
            && view.availability == Availability::Available
            && site.hosts.place.is_good(&view.backup.label.id)
    });
    if !has_backup {
        return Some(format!("{app} has no new good backup"));
    }
    let mut statuses = leader.backup_statuses().into_iter();
    let is_due = |passed: Option<Wall>| passed.is_none_or(|at| at < since);
    let untested =
        statuses.find(|one| one.app == *app && one.is_tested && is_due(one.test_passed_at));
    untested.map(|status| format!("no test has passed for {status:?}"))
}

impl Restores {
    fn was_tested(&self, key: &str) -> bool {
        self.volumes.get(key) == Some(&Origin::Test)
    }

    fn on_start(&mut self, process: &Process) -> Verdict {
        let task_id = &process.task.task_id;
        let key = key_of(process).expect("each app has a volume");
        let origin = self.volumes.get(key).copied();
        let flaw = if is_alone(process) {
            (origin == Some(Origin::App)).then_some("the app's own data")
        } else {
            let app = PathId::of_task(task_id).expect("it is an app's task");
            let is_first = self.written.insert(app);
            self.volumes.insert(key.into(), Origin::App);
            match origin {
                None if !is_first => Some("an empty volume"),
                Some(Origin::Test) => Some("the volume of a test"),
                _ => None,
            }
        };
        if let Some(flaw) = flaw {
            let found = format!("{task_id} starts on {flaw}, {key}");
            return Err(("place.tasks-start-on-the-right-data", found));
        }
        Ok(())
    }

    fn on_filled(&mut self, cx: &mut Context<'_>, transfer: &Transfer, from: &Snapshot) -> Verdict {
        let key = &*transfer.spare.key;
        let command = transfer.step.command();
        if PathId::of_volume(key).as_ref() != Some(&from.repository.owner)
            || from.is_dump != command.is_some()
            || self.volumes.get(key) == Some(&Origin::App)
        {
            return Err((CALLS, format!("{transfer:?} gets {from:?}")));
        }
        if let Some(command) = command {
            check_confined(cx, command, key)?;
            cx.probe("place.dump-loaded");
        }
        let origin = match is_test(transfer) {
            true => Origin::Test,
            false => Origin::Restore,
        };
        self.volumes.insert(key.into(), origin);
        Ok(())
    }

    fn on_call(
        &mut self,
        site: &Site,
        cx: &mut Context<'_>,
        request: &AgentRequest,
        is_done: bool,
    ) -> Verdict {
        match request {
            AgentRequest::InPlace(_, PlaceWork::Fill(transfer, id)) if is_done => {
                self.on_filled(cx, transfer, &site.hosts.place.snapshots[id])
            }
            AgentRequest::InPlace(_, PlaceWork::Store(copy, _))
                if self.was_tested(&copy.label.volume) =>
            {
                Err((CALLS, format!("{copy:?} reads a test's volume")))
            }
            AgentRequest::CheckData(volumes, command) if is_done => {
                let key = &volumes.key;
                check_confined(cx, command, key)?;
                if !self.was_tested(key) {
                    return Err((CALLS, format!("a test checks {key}, without data")));
                }
                cx.probe("place.tested");
                self.checked.extend(PathId::of_volume(key));
                Ok(())
            }
            AgentRequest::ListBackups
            | AgentRequest::Inspect(_)
            | AgentRequest::CheckData(..)
            | AgentRequest::InPlace(..) => Ok(()),
            other => Err((CALLS, format!("{other:?} bypasses the place"))),
        }
    }
}

impl Check for Restores {
    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            Fact::Started(process) => self.on_start(process),
            Fact::Answered(call, error) => self.on_call(site, cx, &call.request, error.is_none()),
            Fact::Reading(transfer, id) => check_source(site, cx, transfer, id),
            Fact::Forgotten(snapshot, was_good) => {
                cx.probe("place.backup-deleted");
                check_deletion(site, snapshot, *was_good)
            }
            _ => Ok(()),
        }
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        if cx.is_healed() {
            self.healed_at.get_or_insert(cx.wall());
        }
        let Some(leader) = services(cx) else {
            return Ok(());
        };
        let place = &site.hosts.place;
        for view in leader.backups().iter().filter(|one| one.deletion.is_none()) {
            let id = &view.backup.label.id;
            let is_true = match view.availability {
                Availability::Available => place.snapshots.contains_key(id),
                Availability::Missing => !place.snapshots.contains_key(id),
                Availability::Damaged => !place.is_good(id),
                Availability::Unknown | Availability::Unreachable => true,
            };
            if !is_true {
                return Err((LISTED, format!("the place contradicts {view:?}")));
            }
        }
        for status in leader.backup_statuses() {
            if status.test_passed_at.is_some() && !self.checked.contains(&status.app) {
                return Err((LISTED, format!("no test has passed for {status:?}")));
            }
        }
        Ok(())
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let Some((leader, since)) = services(cx).zip(self.healed_at) else {
            return Some(String::from("the scheduler has no leader"));
        };
        if !runs_all_apps(leader) || leader.recovery().is_some() {
            let (recovery, warnings) = (leader.recovery(), leader.data_warnings());
            return Some(format!("not all apps run: {recovery:?}, {warnings:?}"));
        }
        let reserved = site
            .hosts
            .weather
            .hosts
            .keys()
            .filter_map(|host| cx.reserved_on(host));
        let mut keys = reserved.flat_map(|all| all.iter()).filter_map(volume_id);
        if let Some(key) = keys.find(|key| self.was_tested(key)) {
            return Some(format!("the volume {key} of a test remains"));
        }
        (APPS.iter()).find_map(|name| unproven(site, leader, &id_of(name), since))
    }
}
