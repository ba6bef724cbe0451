//! Words the plans of operations, and the replacement of a volume.

use super::{LISTED_MAX, Words};
use crate::change::words::shown;
use crate::change::{Change, NAMED, Planned};
use crate::query::start;
use crate::schedulers::storage::{Backup, place};
use crate::text::{command, counted};
use crate::time::Moment;
use crate::view::OperationRow;
use tepui_apps::{
    BackupOrigin, PathId, PlanWarning, PlannedCopy, ReplacedVolume, VolumeEffect, VolumePlan,
};
use tepui_core::procedure::Kind;

const DAY_SECONDS: u64 = 24 * 3600;

const JOBS_WAIT: &str = "It waits for running jobs that mount the data, and new runs wait for it.";

fn listed<'a>(ids: impl ExactSizeIterator<Item = &'a PathId>) -> String {
    let more = ids.len().saturating_sub(LISTED_MAX);
    let first = Vec::from_iter(ids.take(LISTED_MAX).map(shown)).join(", ");
    match more {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn replaced(plan: &VolumePlan) -> impl Iterator<Item = &ReplacedVolume> {
    plan.copies.iter().flat_map(|copy| &copy.replaced)
}

fn place_of(old: &ReplacedVolume) -> String {
    place(start(&old.agent.hostname, 100), Some(old.agent.port))
}

/// Says how long the volume is kept, in words that follow its name.
fn retention(old: &ReplacedVolume) -> String {
    let Some(time) = old.kept_for else {
        return "is kept until you wipe it. `tepui volumes undelete` recovers it.".to_string();
    };
    let time = counted((time.as_secs() / DAY_SECONDS).max(1), "day");
    let exception = match old.may_be_reclaimed {
        true => ", but is deleted earlier if an app needs its disk space",
        false => "",
    };
    format!("is kept for {time}{exception}. Until then, `tepui volumes undelete` recovers it.")
}

pub(super) fn may_stay_idle(app: &str, id: &str) -> String {
    format!(
        "{app} has more volumes than instances. If {} is a surplus one, its replacement stays IDLE \
         too, and {app} runs on its other data.",
        start(id, 300)
    )
}

/// The warning that the current volume of `app` may have started empty. `backup` is the newest of
/// an earlier volume.
#[must_use]
pub fn earlier_data(app: &str, backup: &Backup, now: Moment) -> String {
    format!(
        "This is a backup of the current volume of {app}. If that has started empty, `{}` restores \
         the data of an earlier volume ({}).",
        command(["volumes", "restore", app, "--backup", &backup.short_id()]),
        backup.age(now)
    )
}

/// Says that data may lack the work of these steps, and how to repeat them.
#[must_use]
pub fn undone_steps(steps: &[PathId]) -> String {
    match steps {
        [step] => format!(
            "The data may lack the changes of the step {step}. Once the data is in place, `{}` \
             repeats that step.",
            command(["restart", step.as_str()])
        ),
        _ => format!(
            "The data may lack the changes of the steps {}. Once the data is in place, repeat them \
             in this order with `tepui restart STEP`.",
            listed(steps.iter())
        ),
    }
}

pub(super) fn awaited_steps(steps: &[PathId]) -> String {
    let count = counted(steps.len(), "running step");
    format!("Waits for the end of {count} ({}).", listed(steps.iter()))
}

impl Words<'_> {
    /// The existing operation, in words that can follow a verb.
    pub(super) fn operation(&self) -> String {
        let [VolumeEffect::Control { kind, subjects, .. }] = self.effects else {
            return format!("the operation {}", start(self.change.name(), 100));
        };
        let row = OperationRow {
            kind: kind.name().to_owned(),
            subjects: subjects.iter().map(|name| name.as_str().into()).collect(),
            ..OperationRow::default()
        };
        format!("the {}", row.title())
    }

    pub(super) fn add_control(&self, kind: Kind, planned: &mut Planned) {
        let sentences: &[&str] = match self.change {
            Change::ReportUpload { .. } => &[],
            Change::CancelOperation { abandon: true, .. } => &[
                "The scheduler stops waiting for the agent to say which volume has the data.",
                "Tasks start on the original volume, which may be EMPTY.",
                "The new volumes are kept until you wipe them.",
            ],
            _ if kind == Kind::Convert => &[
                "The data stays in its original volume, or returns to it. No definition changes.",
                "Instances that were stopped start again, once the agent has confirmed that.",
            ],
            _ => &[
                "The new volumes are deleted, with the data that was copied into them.",
                "The apps keep their current volumes. Instances that were stopped start again.",
            ],
        };
        let effects = &mut planned.preview.effects;
        effects.extend(sentences.iter().copied().map(String::from));
    }

    pub(super) fn question_of_start(&self) -> (&'static str, String) {
        let app = &self.owner;
        let verb = match self.change {
            Change::MoveVolume { .. } => "Move",
            Change::ImportVolume { .. } => "Import",
            Change::ConvertVolume { named: true, .. } => "Rename",
            Change::ConvertVolume { .. } => "Convert",
            Change::TestRestore { .. } => "Test",
            _ => "Restore",
        };
        let Some(VolumeEffect::Start(plan)) = self.effects.first() else {
            return (verb, format!("the data of {app}"));
        };
        let to = start(&plan.target_name, 100);
        let names = listed(plan.copies.iter().map(|copy| &copy.app));
        let what = match (self.change, replaced(plan).next()) {
            (Change::MoveVolume { named: true, .. }, _) if !plan.copies.is_empty() => {
                format!("{names} to {to}")
            }
            (Change::MoveVolume { .. }, Some(old)) => {
                format!("the volume of {app} from {} to {to}", place_of(old))
            }
            (Change::MoveVolume { .. }, None) => format!("the volume of {app} to {to}"),
            (Change::ImportVolume { file, .. }, _) => format!("{} into {app}", start(file, 200)),
            (Change::ConvertVolume { named: true, .. }, _) => {
                format!("the volume {app} to {names}")
            }
            (Change::ConvertVolume { .. }, _) => format!("the data of {app} into {names}"),
            (Change::TestRestore { .. }, _) => format!("the restore of {app}"),
            (
                Change::RestoreVolume {
                    file: Some(file), ..
                },
                _,
            ) => {
                format!("{app} from {}", start(file, 200))
            }
            _ => format!("{app} from its backup"),
        };
        (verb, what)
    }

    /// What happens to a volume and its task if a recovered volume takes its place.
    pub(super) fn add_replacement(&self, old: &ReplacedVolume, planned: &mut Planned) {
        let effects = &mut planned.preview.effects;
        if !self.is_named {
            return effects.extend(replacement(old));
        }
        effects.push(format!(
            "The current copy on {} is replaced, and the tasks that mount it are stopped. It is \
             kept until you wipe it.",
            place_of(old)
        ));
        if self.copies().iter().any(|new| new.agent_id != old.agent.id) {
            effects.push(String::from(
                "An app that mounts further volumes waits until they are on the same host.",
            ));
        }
    }

    pub(super) fn add_start(&self, plan: &VolumePlan, planned: &mut Planned) {
        let effects = match self.change {
            Change::ConvertVolume { .. } => conversion(plan),
            Change::MoveVolume { .. } if plan.copies.is_empty() => {
                vec!["The volume is already there, so nothing changes.".to_string()]
            }
            Change::MoveVolume { named: true, .. } => named_move(plan),
            Change::MoveVolume { .. } => own_move(plan),
            Change::TestRestore { .. } => {
                let mut effects = self.origin_of_data(plan);
                effects.push("Nothing is stopped. The new volume is deleted afterwards.".into());
                effects
            }
            _ if self.is_named => self.named_restore(plan),
            _ => {
                let mut effects = self.origin_of_data(plan);
                effects.extend(replaced(plan).take(NAMED).flat_map(replacement));
                effects
            }
        };
        planned.preview.effects.extend(effects);
        planned.preview.ends = replaced(plan).filter(|old| old.has_task).count();
        for warning in plan.warnings.iter().take(2 * NAMED) {
            // Users also read a hint if they skip the confirmation.
            let list = match warning {
                PlanWarning::EarlierData(_)
                | PlanWarning::SeveralLost(_)
                | PlanWarning::ChangedSecrets(_) => &mut planned.hints,
                _ => &mut planned.preview.effects,
            };
            list.push(self.warning(warning));
        }
    }

    fn warning(&self, warning: &PlanWarning) -> String {
        let app = &self.owner;
        match warning {
            PlanWarning::SharesHost(id) => format!(
                "That host has another instance of {app}, so both would fail together, despite \
                 any constraint. To separate them later, run `{}`.",
                command(["volumes", "move", start(id, 300), "--to", "HOST"])
            ),
            PlanWarning::MayStayIdle(id) => may_stay_idle(app, id),
            PlanWarning::OtherSpare(id) => format!(
                "Another spare volume of {app} uses disk space. If it is not needed, `{}` frees \
                 it.",
                command(["volumes", "wipe", start(id, 300)])
            ),
            PlanWarning::EarlierData(backup) => {
                earlier_data(app, &Backup::from(&**backup), self.now)
            }
            PlanWarning::ChangedSecrets(secrets) => format!(
                "These secrets have changed since the backup: {}. If the data contains the earlier \
                 values, as a database's passwords do, change them there after the restore.",
                start(&secrets.join(", "), 1000)
            ),
            PlanWarning::SeveralLost(count) => {
                let count = counted(count, "volume");
                format!("{app} has lost {count}: repeat the restore for each.")
            }
        }
    }

    fn named_restore(&self, plan: &VolumePlan) -> Vec<String> {
        let mut effects = self.origin_of_data(plan);
        for copy in plan.copies.iter().take(LISTED_MAX) {
            let name = shown(&copy.app);
            if let Some(backup) = copy.backup.as_deref().filter(|_| name != self.owner) {
                let backup = Backup::from(backup);
                effects.push(format!(
                    "{name} must be on the same host, so it gets its backup {}: {}. It lacks all \
                     later writes.",
                    backup.short_id(),
                    backup.age(self.now)
                ));
            }
            let Some(old) = &copy.replaced else { continue };
            let place = place_of(old);
            let retention = retention(old);
            effects.push(format!(
                "The copy of {name} on {place} is replaced. It {retention}"
            ));
            if let Some(state) = old.absence.as_ref().filter(|_| old.has_task) {
                effects.push(format!(
                    "{place} is {}. A task that still runs there stops only when the agent \
                     returns.",
                    start(state, 100)
                ));
            }
        }
        if !plan.apps.is_empty() {
            let apps = listed(plan.apps.iter());
            effects.push(format!("Restarts {apps} on the new data."));
        }
        effects.push(JOBS_WAIT.to_string());
        effects
    }

    fn origin_of_data(&self, plan: &VolumePlan) -> Vec<String> {
        let to = start(&plan.target_name, 100);
        let Some(stored) = plan.backup.as_deref() else {
            return vec![format!("A new volume on {to} gets the file's data.")];
        };
        let backup = Backup::from(stored);
        let mut effects = vec![format!(
            "A new volume on {to} gets the backup {} of {}: {}. It lacks all later writes.",
            backup.short_id(),
            start(backup.owner(), 300),
            backup.age(self.now)
        )];
        if stored.origin == BackupOrigin::Found {
            effects.push(format!(
                "The scheduler had no record of this backup: it was found on {}.",
                start(&backup.place(), 100)
            ));
        }
        effects
    }
}

/// What happens to an app's volume and its task if a volume with other data takes its place.
fn replacement(old: &ReplacedVolume) -> Vec<String> {
    let id = start(&old.key, 300);
    let place = place_of(old);
    let retention = retention(old);
    let mut effects = vec![format!(
        "The volume {id} on {place} is replaced. It {retention}"
    )];
    match &old.absence {
        _ if !old.has_task => {}
        Some(state) => effects.push(format!(
            "{place} is {}. The new task starts once that agent is marked unreachable. If the old \
             task is still running, it stops only when the agent returns.",
            start(state, 100)
        )),
        None => effects.push("Its task is stopped.".to_string()),
    }
    effects
}

fn own_move(plan: &VolumePlan) -> Vec<String> {
    let mut effects = Vec::new();
    if plan.copies.iter().any(|copy| copy.has_instance) {
        effects.push("Its instance is stopped while the data is copied.".to_string());
    }
    for old in replaced(plan).take(NAMED) {
        effects.push(format!(
            "The volume on {} {}",
            place_of(old),
            retention(old)
        ));
    }
    effects
}

fn named_move(plan: &VolumePlan) -> Vec<String> {
    let mut effects = Vec::new();
    if plan.copies.len() > 1 {
        effects.push("These volumes share apps, so they move together.".to_string());
    }
    if !plan.apps.is_empty() {
        let apps = listed(plan.apps.iter());
        effects.push(format!("Stops {apps} while the data is copied."));
    }
    effects.push(JOBS_WAIT.to_string());
    for PlannedCopy { app, replaced, .. } in plan.copies.iter().take(LISTED_MAX) {
        let name = shown(app);
        effects.push(match replaced {
            Some(old) => format!("The copy of {name} on {} {}", place_of(old), retention(old)),
            None => format!("{name} has no data yet."),
        });
    }
    effects
}

fn conversion(plan: &VolumePlan) -> Vec<String> {
    let place = start(&plan.target_name, 100);
    let mut effects = vec![format!("The data stays on {place}, and is not copied.")];
    if !plan.apps.is_empty() {
        effects.push(format!(
            "Stops {}, changes each definition to mount the new name, and starts it again.",
            listed(plan.apps.iter())
        ));
    }
    let advice = plan.advice.as_deref();
    effects.extend(advice.map(|text| start(text, 4000).to_string()));
    effects
}

#[test]
fn a_preview_promises_a_keep_time_only_if_it_holds() {
    let kept = |seconds: Option<u64>, may_be_reclaimed| {
        retention(&ReplacedVolume {
            kept_for: seconds.map(std::time::Duration::from_secs),
            may_be_reclaimed,
            ..crate::sample::volumes::replaced()
        })
    };
    let early = "is kept for 1 day, but is deleted earlier if an app needs its disk space. ";
    assert!(kept(Some(0), true).starts_with(early));
    assert!(kept(Some(7 * DAY_SECONDS), false).starts_with("is kept for 7 days. "));
    assert!(kept(None, true).starts_with("is kept until you wipe it. "));
}
