//! The scheduler's list of backups, and the subcommands that only read it.

use super::named::{self, Meaning};
use super::transfer::{Endpoint, save_to_file};
use super::{Listed, is_chosen};
use crate::act::steps::{absolute, failed};
use crate::failure::Failure;
use crate::find::short;
use crate::list::Shown;
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, bytes, command, counted, json_line};
use clap::Args;
use std::path::PathBuf;
use tepui_api::change::words::volumes::earlier_data;
use tepui_api::schedulers::storage::{self, BackupStatus, SHORT_ID};
use tepui_api::schedulers::with_query;
use tepui_api::time::{Moment, span};

pub use tepui_api::schedulers::storage::Backup;

/// Flags of `tepui volumes backups`.
#[derive(Clone, Debug, Args)]
pub struct List {
    /// Only list the backups of this app or named volume, or of those in this group.
    app: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
}

/// Flags of `tepui volumes save-backup`.
#[derive(Clone, Debug, Args)]
pub struct Save {
    /// A backup ID, or an app or a named volume for its newest backup.
    #[arg(value_name = "VOLUME|APP|ID")]
    name: String,
    file: PathBuf,
    /// Overwrite the file if it exists.
    #[arg(short, long)]
    force: bool,
}

#[derive(Debug, Default)]
pub struct Backups {
    pub backups: Vec<Backup>,
    pub volumes: Vec<BackupStatus>,
}

impl Backups {
    /// The backups of all apps and named volumes. `framework` is empty for the default scheduler.
    pub fn list(session: &mut Session<'_, '_>, framework: &str) -> Result<Backups, Failure> {
        Backups::of(session, framework, "")
    }

    /// Reads all pages of the backups of the app and the named volume with this name.
    pub fn of(
        session: &mut Session<'_, '_>,
        framework: &str,
        name: &str,
    ) -> Result<Backups, Failure> {
        let mut all = Backups::default();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let parameters = [("framework", framework), ("name", name), ("after", &after)];
            let page: storage::Backups = session.view(&with_query("backups", &parameters))?;
            all.backups.extend(page.backups);
            all.volumes.extend(page.volumes);
            next = page.next.filter(|next| *next > after);
        }
        Ok(all)
    }

    /// Keeps the backups of apps, or else those of named volumes.
    pub fn of_kind(mut self, is_named: bool) -> Backups {
        self.backups.retain(|one| one.volume.is_some() == is_named);
        self.volumes.retain(|one| one.volume.is_some() == is_named);
        self
    }

    /// What the argument of a command about backups means. It may also be the ID of a backup.
    pub fn meaning(&self, argument: &str, listed: &Listed) -> Result<Meaning, Failure> {
        match Meaning::of(argument, listed, &self.backups)? {
            Meaning::Own(id) if self.by_id(&id).is_ok_and(|one| one.volume.is_some()) => {
                Ok(Meaning::Named(id))
            }
            other => Ok(other),
        }
    }

    pub fn of_app<'b>(&'b self, app: &'b str) -> impl Iterator<Item = &'b Backup> {
        (self.backups.iter()).filter(move |one| one.owner() == app && !one.is_deleted())
    }

    /// Resolves a backup's id, or a start of it that has at least as many characters as the table
    /// shows.
    pub fn by_id(&self, id: &str) -> Result<&Backup, Failure> {
        let is_meant = |one: &&Backup| {
            let is_start = id.len() >= SHORT_ID && one.id.starts_with(id);
            (one.id == id || is_start) && !one.is_deleted()
        };
        let id = short(id);
        match Vec::from_iter(self.backups.iter().filter(is_meant))[..] {
            [backup] => Ok(backup),
            [] => Err(Failure::missing(format!(
                "there is no backup {id}: `tepui volumes backups` lists them"
            ))),
            _ => Err(Failure::missing(format!(
                "several backups start with {id}: `tepui volumes backups --json` has the full IDs"
            ))),
        }
    }

    /// The backup that the scheduler names as the newest for an attached volume. Without a volume,
    /// the newest backup of the app.
    pub fn newest<'b>(&'b self, app: &'b str, volume: Option<&str>) -> Result<&'b Backup, Failure> {
        let Some(of_app) = self.of_app(app).max_by_key(|one| one.taken_at) else {
            return Err(Failure::missing(format!(
                "{} has no backup: `tepui volumes backups` lists those of all apps",
                short(app)
            )));
        };
        let Some(volume) = volume else {
            return Ok(of_app);
        };
        let status = self.volumes.iter().find(|one| one.id == volume);
        match status.and_then(|status| status.newest_backup.as_ref()) {
            Some(id) => self.by_id(id),
            None => Err(Failure::missing(format!(
                "the volume {volume} has no backup of its own: choose one of `{}` by its ID",
                command(&["volumes", "backups", app])
            ))),
        }
    }

    fn is_of_attached_volume(&self, backup: &Backup) -> bool {
        self.volumes.iter().any(|one| one.id == backup.volume_id)
    }

    /// Names the newest backup of the app's earlier volumes, if `chosen` is of an attached one. An
    /// app that has started empty soon has a backup of its own, which lacks the earlier data.
    pub fn earlier_data(&self, chosen: &Backup, now: Moment) -> Option<String> {
        let app = chosen.owner();
        // With several instances, an earlier volume may have belonged to another one.
        let attached = self.volumes.iter().filter(|one| one.owner() == app);
        if !self.is_of_attached_volume(chosen) || attached.count() > 1 {
            return None;
        }
        let earlier = (self.of_app(app)).filter(|one| !self.is_of_attached_volume(one));
        let newest = earlier.max_by_key(|one| one.taken_at)?;
        Some(earlier_data(app, newest, now))
    }

    /// Where a backup can be downloaded. If it cannot, the failure says how to restore the next
    /// older one into `app`.
    pub fn endpoint(
        &self,
        session: &Session<'_, '_>,
        backup: &Backup,
        app: &str,
    ) -> Result<Endpoint, Failure> {
        if let Some(repository) = &backup.repository {
            return Err(failed(format!(
                "the backup {} is outside the cluster, so read it with restic: its repository is \
                 {repository}, and its tag is id={}",
                backup.short_id(),
                backup.id
            )));
        }
        let path = format!("/backups/archive?id={}", encoded(&backup.id));
        let place = backup.place();
        let why = match &*backup.state {
            "unreachable" => format!("{place} does not respond"),
            "missing" => format!("{place} no longer has it"),
            "damaged" => String::from("it is damaged"),
            _ => return Endpoint::at(session, &backup.agent_id, &place, path),
        };
        let now = session.now();
        let others = self.backups.iter().filter(|one| {
            one.volume_id == backup.volume_id && one.state == "available" && one.id != backup.id
        });
        let advice = match others.max_by_key(|one| one.taken_at) {
            Some(other) => format!(
                "The newest available one is {} ({}): `{}` restores it",
                other.short_id(),
                other.age(now),
                command(&["volumes", "restore", app, "--backup", &other.short_id()])
            ),
            None => String::from("Its volume has no other available backup"),
        };
        Err(failed(format!(
            "the backup {} ({}) cannot be read, because {why}. {advice}",
            backup.short_id(),
            backup.age(now)
        )))
    }
}

pub fn list(session: &mut Session<'_, '_>, listed: &Listed, flags: &List) -> Result<(), Failure> {
    flags
        .shown
        .list(session, flags.json, &["id"], &mut |session, is_json| {
            print_list(session, listed, flags.app.as_deref(), is_json)
        })
}

fn print_list(
    session: &mut Session<'_, '_>,
    listed: &Listed,
    group: Option<&str>,
    is_json: bool,
) -> Result<(), Failure> {
    let Backups {
        mut backups,
        mut volumes,
    } = Backups::list(session, &listed.framework_id)?;
    let mounted = named::chosen(listed, group);
    let is_wanted = |app: &str, volume: Option<&str>| {
        is_chosen(volume.unwrap_or(app), group)
            || mounted.iter().any(|one| Some(one.owner()) == volume)
    };
    backups.retain(|one| is_wanted(&one.app_id, one.volume.as_deref()));
    volumes.retain(|one| is_wanted(&one.app_id, one.volume.as_deref()));
    backups.sort_by(|a, b| (a.owner(), b.taken_at).cmp(&(b.owner(), a.taken_at)));
    if is_json {
        return backups.iter().try_for_each(|one| {
            let json = serde_json::to_string(one).expect("plain data");
            session.say(format_args!("{}", json_line(&json)))
        });
    }
    if backups.is_empty() {
        let text = match volumes.is_empty() {
            false => "No backup is complete yet.",
            true => "There are no backups. Add `backup: daily` to an app with a volume.",
        };
        session.hint(format_args!("{text}"));
    } else {
        table(session, &backups)?;
    }
    let mut notes = Vec::new();
    for status in &volumes {
        let owner = status.owner();
        let failed = status.failure.iter();
        notes.extend(failed.map(|why| format!("The last backup of {owner} failed: {why}")));
        let active = status.activity.iter();
        notes.extend(active.map(|what| format!("The next backup of {owner} {what}.")));
    }
    for backup in &backups {
        let problem = backup.problem.iter();
        let id = backup.short_id();
        notes.extend(problem.map(|why| format!("The last reading of {id} has failed: {why}")));
    }
    for text in &notes {
        session.hint(format_args!("{}", session.shown(text)));
    }
    Ok(())
}

fn table(session: &mut Session<'_, '_>, backups: &[Backup]) -> Result<(), Failure> {
    let head = |title| Head {
        title,
        is_number: matches!(title, "AGE" | "SIZE"),
    };
    let heads = [
        "APP", "AGE", "STATE", "AGENT", "SIZE", "ORIGIN", "VOLUME", "ID",
    ]
    .map(head);
    let mut table = Table::new(heads.to_vec(), None, session.around.has_colour);
    let now = session.now();
    let names = super::host_names(session);
    let rows = backups.iter().map(|one| {
        let tone = match &*one.state {
            "available" => Tone::Plain,
            "damaged" => Tone::Bad,
            _ => Tone::Quiet,
        };
        let volume = one.volume_id.rsplit('.').next().unwrap_or_default();
        let texts = [
            one.volume
                .as_ref()
                .map_or(one.app_id.clone(), |name| format!("volume:{name}")),
            span(now.since(one.taken_at)),
            one.state.clone(),
            match one.repository {
                Some(_) => String::from("(outside)"),
                None => (names.get(&one.agent_id).cloned()).unwrap_or_else(|| one.place()),
            },
            match one.bytes {
                0 => String::from("-"),
                size => bytes(size),
            },
            one.origin.clone(),
            volume.chars().take(SHORT_ID).collect(),
            one.short_id(),
        ];
        texts.map(|text| Cell::new(text, tone)).to_vec()
    });
    Ok(table.write(session.around.out, rows.collect())?)
}

pub fn save(session: &mut Session<'_, '_>, listed: &Listed, flags: &Save) -> Result<(), Failure> {
    let all = Backups::list(session, &listed.framework_id)?;
    let meaning = all.meaning(&flags.name, listed)?;
    let all = all.of_kind(meaning.is_named());
    let copies = named::as_owned(listed);
    let volumes = if meaning.is_named() {
        &copies
    } else {
        &listed.volumes
    };
    let name = meaning.only()?;
    let app = absolute(name);
    let backup = if all.of_app(&app).next().is_none() && !name.starts_with('/') {
        all.by_id(name)?
    } else {
        match super::attached(volumes, &app)[..] {
            [] => all.newest(&app, None)?,
            [volume] => all.newest(&app, Some(&volume.id))?,
            _ => return Err(super::several(&app, "specify a backup by its ID")),
        }
    };
    let source = all.endpoint(session, backup, backup.owner())?;
    let text = format!("Saving the backup of {}.", backup.age(session.now()));
    session.hint(format_args!("{text}"));
    if let Some(text) = all.earlier_data(backup, session.now()) {
        session.hint(format_args!("{}", session.shown(&text)));
    }
    save_to_file(session, &source, &flags.file, flags.force)
}

/// Says that a destroyed app's backups remain.
pub fn name_remaining(session: &mut Session<'_, '_>, framework: &str, app: &str) {
    let all = Backups::of(session, framework, app).unwrap_or_default();
    let count = all.of_kind(false).of_app(app).count();
    if count > 0 {
        let wipe = command(&["volumes", "wipe-backup", app, "--all"]);
        let count = counted(count, "backups");
        let text = format!("{app} still has {count}, which `{wipe}` deletes.");
        session.hint(format_args!("{}", session.shown(&text)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup(id: &str, volume: &str, agent: &str) -> Backup {
        Backup {
            id: id.into(),
            app_id: "/db".into(),
            volume_id: volume.into(),
            agent_id: agent.into(),
            host: agent.into(),
            agent_port: 5051,
            taken_at: Moment(0),
            bytes: 1,
            origin: "scheduled".into(),
            state: "available".into(),
            ..Backup::default()
        }
    }

    #[test]
    fn the_backups_of_one_volume_do_not_stand_for_those_of_another() {
        let all = Backups {
            backups: vec![backup("new", "db.2", "a"), backup("old", "db.1", "b")],
            volumes: vec![BackupStatus {
                id: "db.2".into(),
                app_id: "/db".into(),
                newest_backup: Some("new".into()),
                requested: false,
                ..BackupStatus::default()
            }],
        };
        let advice = all.earlier_data(&all.backups[0], Moment(0)).unwrap();
        assert!(advice.contains("--backup old"), "{advice}");
        assert_eq!(all.earlier_data(&all.backups[1], Moment(0)), None);
    }
}
