//! The scheduler's plan for an operation about volumes, and the sentences that describe it.

use crate::change::{NAMED, Planned};
use crate::query::start;
use crate::schedulers::storage::{Backup, place};
use crate::text::{command, counted};
use crate::time::Moment;
use serde::Deserialize;

const DAY_SECONDS: u64 = 24 * 3600;

const JOBS_WAIT: &str = "It waits for running jobs that mount the data, and new runs wait for it.";

/// What an operation does with the volumes of its plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work<'a> {
    Move,
    RestoreBackup,
    /// Holds the name of the file.
    RestoreFile(&'a str),
    /// Holds the name of the file.
    Import(&'a str),
    /// Turns an app's own volumes into named ones.
    Convert,
    Rename,
}

impl Work<'_> {
    pub(super) const fn verb(self) -> &'static str {
        match self {
            Work::Move => "Move",
            Work::RestoreBackup | Work::RestoreFile(_) => "Restore",
            Work::Import(_) => "Import",
            Work::Convert => "Convert",
            Work::Rename => "Rename",
        }
    }
}

/// The maximum number of apps, and of named volumes, that a sentence lists.
const SET_MAX: usize = 50;

fn listed(names: &[&str]) -> String {
    let first = Vec::from_iter(names.iter().take(SET_MAX).map(|name| start(name, 300)));
    match names.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// The response to a dry run of `POST /v2/operations`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumePlan {
    /// The agent of the new volumes.
    pub agent_id: String,
    pub agent_name: String,
    /// Empty if there is nothing to do.
    pub volumes: Vec<PlannedVolume>,
    pub backup: Option<Backup>,
    pub warnings: Vec<Warning>,
    /// The apps that stop and start again, because they mount or will mount one of the volumes.
    pub apps: Vec<String>,
    /// For a conversion: what the user must change in the file.
    pub advice: Option<String>,
}

/// A new volume.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PlannedVolume {
    /// Its name, if it is a named volume.
    pub volume: Option<String>,
    /// The backup that it gets.
    pub backup: Option<Backup>,
    /// Whether an instance will start on it.
    pub has_instance: bool,
    pub replaces: Option<Replaced>,
}

/// A volume that its app gives up for another.
#[derive(Clone, Debug, Default, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Replaced {
    pub id: String,
    pub host: String,
    pub agent_port: Option<u16>,
    pub has_task: bool,
    /// The state of its agent, in words that can follow "is". `None` if the agent is reachable.
    pub absence: Option<String>,
    /// How long it is kept. `None` if it does not expire.
    pub keep_seconds: Option<u64>,
    /// Whether it is deleted before that time if an app needs its disk space.
    pub reclaims_early: bool,
}

/// A reason to think twice about a plan.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Warning {
    /// See the reference of `/v2/operations`. The kinds of later releases are ignored.
    pub kind: String,
    pub volume_id: String,
    pub backup: Option<Backup>,
    pub count: usize,
    pub secrets: Vec<String>,
}

impl Warning {
    /// The replacement of this volume may get no task.
    #[must_use]
    pub fn may_stay_idle(volume_id: &str) -> Warning {
        Warning::about("may-stay-idle", volume_id)
    }

    /// The app's current volume may have started empty, and `backup` is of an earlier one.
    #[must_use]
    pub fn earlier_data(backup: &Backup) -> Warning {
        Warning {
            backup: Some(backup.clone()),
            ..Warning::about("earlier-data", "")
        }
    }

    fn about(kind: &str, volume_id: &str) -> Warning {
        Warning {
            kind: kind.to_string(),
            volume_id: volume_id.to_string(),
            ..Warning::default()
        }
    }

    /// Whether users should also read it if they skip the confirmation.
    fn is_hint(&self) -> bool {
        matches!(
            &*self.kind,
            "earlier-data" | "several-lost" | "changed-secrets"
        )
    }

    /// The warning in words. `None` for an unknown kind.
    #[must_use]
    pub fn text(&self, app: &str, now: Moment) -> Option<String> {
        let id = start(&self.volume_id, 300);
        Some(match &*self.kind {
            "shares-host" => format!(
                "That host has another instance of {app}, so both would fail together, despite \
                 any constraint. To separate them later, run `{}`.",
                command(["volumes", "move", id, "--to", "HOST"])
            ),
            "may-stay-idle" => format!(
                "{app} has more volumes than instances. If {id} is a surplus one, its replacement \
                 stays IDLE too, and {app} runs on its other data."
            ),
            "other-spare" => format!(
                "Another spare volume of {app} uses disk space. If it is not needed, `{}` frees \
                 it.",
                command(["volumes", "wipe", id])
            ),
            "earlier-data" => {
                let backup = self.backup.as_ref()?;
                format!(
                    "This is a backup of the current volume of {app}. If that has started empty, \
                     `{}` restores the data of an earlier volume ({}).",
                    command(["volumes", "restore", app, "--backup", &backup.short_id()]),
                    backup.age(now)
                )
            }
            "changed-secrets" => format!(
                "These secrets have changed since the backup: {}. If the data contains the earlier \
                 values, as a database's passwords do, change them there after the restore.",
                start(&self.secrets.join(", "), 1000)
            ),
            "several-lost" => {
                let count = counted(self.count, "volume");
                format!("{app} has lost {count}: repeat the restore for each.")
            }
            _ => return None,
        })
    }
}

impl Replaced {
    fn place(&self) -> String {
        place(start(&self.host, 100), self.agent_port)
    }

    /// Says how long the volume is kept, in words that follow its name.
    fn retention(&self) -> String {
        let Some(seconds) = self.keep_seconds else {
            return "is kept until you wipe it. `tepui volumes undelete` recovers it.".to_string();
        };
        let time = counted((seconds / DAY_SECONDS).max(1), "day");
        let exception = match self.reclaims_early {
            true => ", but is deleted earlier if an app needs its disk space",
            false => "",
        };
        format!("is kept for {time}{exception}. Until then, `tepui volumes undelete` recovers it.")
    }

    /// What happens to the volume and its task if a volume with other data takes its place.
    #[must_use]
    pub fn effects(&self) -> Vec<String> {
        let id = start(&self.id, 300);
        let place = self.place();
        let retention = self.retention();
        let mut effects = vec![format!(
            "The volume {id} on {place} is replaced. It {retention}"
        )];
        match &self.absence {
            _ if !self.has_task => {}
            Some(state) => effects.push(format!(
                "{place} is {}. The new task starts once that agent is marked unreachable. If the \
                 old task is still running, it stops only when the agent returns.",
                start(state, 100)
            )),
            None => effects.push("Its task is stopped.".to_string()),
        }
        effects
    }
}

impl VolumePlan {
    /// The volumes that the plan replaces.
    pub fn replaced(&self) -> impl Iterator<Item = &Replaced> {
        self.volumes.iter().flat_map(|one| &one.replaces)
    }

    /// The names of the new volumes. Empty if they are an app's own.
    fn names(&self) -> Vec<&str> {
        let all = self.volumes.iter();
        all.filter_map(|one| one.volume.as_deref()).collect()
    }

    fn mounting_apps(&self) -> String {
        listed(&Vec::from_iter(self.apps.iter().map(String::as_str)))
    }

    /// The object of the sentence that starts with the verb of `work`.
    pub(super) fn subject(&self, work: Work<'_>, app: &str) -> String {
        let to = start(&self.agent_name, 100);
        let names = self.names();
        match (work, self.replaced().next()) {
            (Work::Move, _) if !names.is_empty() => format!("{} to {to}", listed(&names)),
            (Work::Import(name), _) => format!("{} into {app}", start(name, 200)),
            (Work::Convert, _) => format!("the data of {app} into {}", listed(&names)),
            (Work::Rename, _) => format!("the volume {app} to {}", listed(&names)),
            (Work::Move, Some(old)) => format!("the volume of {app} from {} to {to}", old.place()),
            (Work::Move, None) => format!("the volume of {app} to {to}"),
            (Work::RestoreBackup, _) => format!("{app} from its backup"),
            (Work::RestoreFile(name), _) => format!("{app} from {}", start(name, 200)),
        }
    }

    /// Describes the plan for `app`, for the command line, the web UI and the API.
    #[must_use]
    pub fn describe(&self, work: Work<'_>, app: &str, now: Moment) -> Planned {
        let mut planned = Planned::default();
        let preview = &mut planned.preview;
        preview.button = work.verb().to_string();
        preview.title = format!("{} {}?", preview.button, self.subject(work, app));
        preview.ends = self.replaced().filter(|old| old.has_task).count();
        preview.effects = match work {
            Work::Convert | Work::Rename => self.effects_of_conversion(),
            Work::Move if self.names().is_empty() => self.effects_of_move(),
            Work::Move => self.effects_of_named_move(),
            _ if self.names().is_empty() => self.effects_of_restore(now),
            _ => self.effects_of_named_restore(app, now),
        };
        for warning in self.warnings.iter().take(2 * NAMED) {
            let list = match warning.is_hint() {
                true => &mut planned.hints,
                false => &mut planned.preview.effects,
            };
            list.extend(warning.text(app, now));
        }
        planned
    }

    fn effects_of_move(&self) -> Vec<String> {
        let mut effects = Vec::new();
        if self.volumes.is_empty() {
            effects.push("The volume is already there, so nothing changes.".to_string());
        }
        if self.volumes.iter().any(|one| one.has_instance) {
            effects.push("Its instance is stopped while the data is copied.".to_string());
        }
        for old in self.replaced().take(NAMED) {
            effects.push(format!("The volume on {} {}", old.place(), old.retention()));
        }
        effects
    }

    fn effects_of_named_move(&self) -> Vec<String> {
        let mut effects = Vec::new();
        if self.volumes.len() > 1 {
            effects.push("These volumes share apps, so they move together.".to_string());
        }
        if !self.apps.is_empty() {
            effects.push(format!(
                "Stops {} while the data is copied.",
                self.mounting_apps()
            ));
        }
        effects.push(JOBS_WAIT.to_string());
        for one in self.volumes.iter().take(SET_MAX) {
            let name = start(one.volume.as_deref().unwrap_or_default(), 300);
            effects.push(match &one.replaces {
                Some(old) => format!("The copy of {name} on {} {}", old.place(), old.retention()),
                None => format!("{name} has no data yet."),
            });
        }
        effects
    }

    fn effects_of_conversion(&self) -> Vec<String> {
        let place = start(&self.agent_name, 100);
        let mut effects = vec![format!("The data stays on {place}, and is not copied.")];
        if !self.apps.is_empty() {
            effects.push(format!(
                "Stops {}, changes each definition to mount the new name, and starts it again.",
                self.mounting_apps()
            ));
        }
        let advice = self.advice.as_deref();
        effects.extend(advice.map(|text| start(text, 4000).to_string()));
        effects
    }

    /// `name` is the volume that the user has named.
    fn effects_of_named_restore(&self, name: &str, now: Moment) -> Vec<String> {
        let mut effects = self.origin_of_data(now);
        for one in self.volumes.iter().take(SET_MAX) {
            let own = start(one.volume.as_deref().unwrap_or_default(), 300);
            if let Some(backup) = one.backup.as_ref().filter(|_| own != name) {
                effects.push(format!(
                    "{own} must be on the same host, so it gets its backup {}: {}. It lacks all \
                     later writes.",
                    backup.short_id(),
                    backup.age(now)
                ));
            }
            let Some(old) = &one.replaces else { continue };
            let place = old.place();
            let retention = old.retention();
            effects.push(format!(
                "The copy of {own} on {place} is replaced. It {retention}"
            ));
            if let Some(state) = old.absence.as_ref().filter(|_| old.has_task) {
                effects.push(format!(
                    "{place} is {}. A task that still runs there stops only when the agent \
                     returns.",
                    start(state, 100)
                ));
            }
        }
        if !self.apps.is_empty() {
            effects.push(format!(
                "Restarts {} on the new data.",
                self.mounting_apps()
            ));
        }
        effects.push(JOBS_WAIT.to_string());
        effects
    }

    fn effects_of_restore(&self, now: Moment) -> Vec<String> {
        let mut effects = self.origin_of_data(now);
        effects.extend(self.replaced().take(NAMED).flat_map(Replaced::effects));
        effects
    }

    fn origin_of_data(&self, now: Moment) -> Vec<String> {
        let to = start(&self.agent_name, 100);
        let mut effects = vec![match &self.backup {
            Some(backup) => format!(
                "A new volume on {to} gets the backup {} of {}: {}. It lacks all later writes.",
                backup.short_id(),
                start(backup.owner(), 300),
                backup.age(now)
            ),
            None => format!("A new volume on {to} gets the file's data."),
        }];
        if let Some(backup) = &self.backup
            && backup.origin == "found"
        {
            effects.push(format!(
                "The scheduler had no record of this backup: it was found on {}.",
                start(&backup.place(), 100)
            ));
        }
        effects
    }
}

#[test]
fn a_preview_promises_a_keep_time_only_if_it_holds() {
    let retention = |keep_seconds, reclaims_early| {
        let replaced = Replaced {
            keep_seconds,
            reclaims_early,
            ..Replaced::default()
        };
        replaced.retention()
    };
    let early = "is kept for 1 day, but is deleted earlier if an app needs its disk space. ";
    assert!(retention(Some(0), true).starts_with(early));
    assert!(retention(Some(7 * DAY_SECONDS), false).starts_with("is kept for 7 days. "));
    assert!(retention(None, true).starts_with("is kept until you wipe it. "));
}
