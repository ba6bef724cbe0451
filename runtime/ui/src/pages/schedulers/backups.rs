//! The backups on an app's page: of its own volumes, or of the named volumes that it mounts.

use super::Links;
use crate::pages::Button;
use std::cmp::Reverse;
use tepui_api::Stop;
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::storage::{Backup, Backups, ListBackups};
use tepui_api::schedulers::volumes::Volume;
use tepui_api::schedulers::{AppDetail, Connection, named_volumes};
use tepui_api::time::Moment;

/// The maximum number of backups that the page lists for one app or named volume.
const ROWS_MAX: usize = 10;

/// The backups of an app or of a named volume.
pub(super) struct BackupList {
    pub name: String,
    is_named: bool,
    /// The newest first.
    pub newest: Vec<Backup>,
    /// How many older ones are not listed.
    pub older: usize,
    /// What is wrong with its backups.
    pub problem: Option<String>,
    /// What the next backup does or waits for.
    pub activity: Option<String>,
    /// Whether its definition asks for restore tests.
    pub is_tested: bool,
    pub test_passed_at: Option<Moment>,
}

pub(super) fn read(to: &mut Connection<'_>, app: &AppDetail) -> Result<Vec<BackupList>, Stop> {
    let current = app.named_volumes.iter().filter(|one| one.current);
    let mut owners = Vec::from_iter(current.map(|one| (&one.name, true)));
    if app.volumes.iter().any(Volume::is_attached) {
        owners.push((&app.app.id, false));
    }
    if owners.is_empty() {
        return Ok(Vec::new());
    }
    let names = owners.iter().map(|(name, _)| (*name).clone()).collect();
    let all = match to.query(&ListBackups { names, after: None }) {
        Ok(all) => all,
        // The rest of the page is useful without them.
        Err(Stop::Refused(_)) => return Ok(Vec::new()),
        Err(stop) => return Err(stop),
    };
    let list = |(name, is_named): (&String, bool)| BackupList::of(&all, name, is_named);
    Ok(owners.into_iter().map(list).collect())
}

impl BackupList {
    fn of(all: &Backups, name: &str, is_named: bool) -> BackupList {
        let all = all.clone().of_kind(is_named);
        let mut newest = Vec::from_iter(all.of_owner(name).cloned());
        newest.sort_by_key(|one| Reverse(one.taken_at));
        let older = newest.len().saturating_sub(ROWS_MAX);
        newest.truncate(ROWS_MAX);
        let own = || all.volumes.iter().filter(|one| one.owner() == name);
        let failure = own().find_map(|one| one.failure.as_ref());
        let failure = failure.map(|why| format!("The last attempt failed: {why}"));
        BackupList {
            name: name.to_owned(),
            is_named,
            newest,
            older,
            problem: own().find_map(|one| one.warning.clone()).or(failure),
            activity: own().find_map(|one| one.activity.clone()),
            is_tested: own().any(|one| one.tested),
            test_passed_at: own().find_map(|one| one.test_passed_at),
        }
    }

    fn object(&self) -> Object {
        match self.is_named {
            true => named_volumes::object(&self.name),
            false => Object::App(self.name.clone()),
        }
    }

    fn parameters<'a>(&'a self, act: &'a str) -> Vec<(&'a str, &'a str)> {
        let named = if self.is_named { "true" } else { "" };
        vec![("do", act), ("app", &self.name), ("named", named)]
    }
}

impl Links<'_> {
    pub(super) fn of_backups(&self, list: &BackupList, app: &str) -> Vec<Button> {
        let mut parameters = list.parameters("back-up");
        parameters.push(("mounted_by", app));
        vec![self.button(
            "Back up now…",
            Verb::UpdateApps,
            &list.object(),
            &["change"],
            &parameters,
        )]
    }

    /// `None` if the backup cannot be restored, or the user may not do that.
    pub(super) fn restoring(&self, list: &BackupList, backup: &Backup) -> Option<Button> {
        let mut parameters = list.parameters("restore-volume");
        parameters.push(("backup", &backup.id));
        let button = self.button(
            "Restore…",
            Verb::ManageData,
            &list.object(),
            &["change"],
            &parameters,
        );
        (button.is_allowed && !["damaged", "missing"].contains(&&*backup.state)).then_some(button)
    }
}
