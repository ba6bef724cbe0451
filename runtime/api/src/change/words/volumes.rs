//! Words the plans about volumes, backups and their operations.

mod operations;

pub use operations::earlier_data;
use operations::undone_steps;

use crate::change::{Change, Done, Planned};
use crate::query::start;
use crate::schedulers::protocol::Order;
use crate::schedulers::storage::Backup;
use crate::schedulers::{Connection, absolute};
use crate::text::{command, counted};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use tepui_apps::{Successor, VolumeCondition, VolumeCopy, VolumeEffect};

/// The maximum number of volumes, backups or apps that a preview lists.
const LISTED_MAX: usize = 50;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub basis: String,
    pub effects: Vec<VolumeEffect>,
}

pub(super) fn preview(order: &Order, plan: &Plan, to: &Connection<'_>) -> Planned {
    let mut planned = match order.changes.first() {
        Some(change) => Words::new(change, &plan.effects, to.now()).preview(),
        None => Planned::default(),
    };
    planned.preview.expect = start(&plan.basis, 100).to_string();
    planned
}

/// The result of a change that had these effects. A repeated request has none.
#[must_use]
pub fn done(change: &Change, effects: &[VolumeEffect], now: Moment) -> Done {
    let mut done = Words::new(change, effects, now).done();
    // An operation names the steps only in its preview. Until it ends, a repeated step would run on
    // the old data.
    if let Some(VolumeEffect::UndoSteps(steps)) = effects.last()
        && change.operation_id().is_none()
    {
        done = format!("{done} {}", undone_steps(steps));
    }
    Done {
        done,
        operation: change.operation_id().map(String::from),
        repeated: matches!(effects, [] | [VolumeEffect::AlreadyStarted(_)]),
        ..Done::default()
    }
}

/// One change with its effects.
struct Words<'a> {
    change: &'a Change,
    effects: &'a [VolumeEffect],
    /// The app, or the name of the named volume.
    owner: String,
    is_named: bool,
    now: Moment,
}

fn key(copy: &VolumeCopy) -> &str {
    start(&copy.key, 300)
}

fn place(copy: &VolumeCopy) -> &str {
    start(&copy.place, 100)
}

impl<'a> Words<'a> {
    fn new(change: &'a Change, effects: &'a [VolumeEffect], now: Moment) -> Words<'a> {
        Words {
            change,
            effects,
            owner: absolute(start(change.name(), 300)),
            is_named: change.is_of_named_volume(),
            now,
        }
    }

    /// The volumes that are recovered, deleted or set aside.
    fn copies(&self) -> Vec<&'a VolumeCopy> {
        let copy = |effect: &'a VolumeEffect| match effect {
            VolumeEffect::Recover(copy)
            | VolumeEffect::Delete(copy)
            | VolumeEffect::SetAside(copy) => Some(copy),
            _ => None,
        };
        self.effects.iter().filter_map(copy).collect()
    }

    /// How many `things` the change names, and of what.
    fn count_of(&self, count: usize, thing: &str) -> String {
        format!("{} of {}", counted(count, thing), self.owner)
    }

    /// The volumes with these `ids`, in words that can follow a verb.
    fn volumes(&self, ids: &str) -> String {
        let [copy] = self.copies()[..] else {
            return self.count_of(ids.split(',').count(), "volume");
        };
        let owner = &self.owner;
        let state = copy.condition.name();
        let place = place(copy);
        if !self.is_named {
            format!("the {state} volume of {owner} on {place}")
        } else if copy.condition.is_attached() || copy.condition == VolumeCondition::Unused {
            format!("the volume {owner} on {place}")
        } else {
            format!("the {state} copy of {owner} on {place}")
        }
    }

    /// The verb and the object of the preview's question.
    fn question(&self) -> (&'static str, String) {
        match self.change {
            Change::TakeBack { volumes, .. } => ("Recover", self.volumes(volumes)),
            Change::DeleteVolumes { volumes, .. } => ("Delete", self.volumes(volumes)),
            Change::SetAside { volume, .. } => ("Set aside", self.volumes(volume)),
            Change::BackUp { .. } => ("Back up", self.owner.clone()),
            Change::VerifyBackups { backups } => ("Verify", counted(backups.len(), "backup")),
            Change::DeleteBackups { backups, .. } => {
                ("Delete", self.count_of(backups.len(), "backup"))
            }
            Change::CancelOperation { .. } => ("Cancel", self.operation()),
            Change::ReportUpload { .. } => ("Continue", self.operation()),
            _ => self.question_of_start(),
        }
    }

    fn done(&self) -> String {
        let (verb, what) = self.question();
        // The id of a named volume's copy means nothing to users.
        let id_or_what = |ids: &str| match self.is_named || ids.contains(',') {
            true => what.clone(),
            false => start(ids, 300).to_string(),
        };
        match self.change {
            Change::TakeBack { .. } if self.is_named => {
                format!("Recovered the volume {}.", self.owner)
            }
            Change::TakeBack { volumes, .. } => {
                let count = volumes.split(',').count();
                format!("Recovered {}.", self.count_of(count, "volume"))
            }
            Change::DeleteVolumes { volumes, .. } => format!("Wiped {}.", id_or_what(volumes)),
            Change::SetAside { volume, .. } => format!("Set {} aside.", id_or_what(volume)),
            Change::DeleteBackups { .. } => format!("Wiped {what}.{}", self.pending_files()),
            Change::CancelOperation { operation, .. } => {
                format!("Cancelled operation {}.", start(operation, 100))
            }
            // A sentence every few seconds would push other events out of the timeline.
            Change::ReportUpload { .. } => String::new(),
            _ => format!("Started to {} {what}.", verb.to_lowercase()),
        }
    }

    /// Names a host that cannot delete its backups yet.
    fn pending_files(&self) -> String {
        for effect in self.effects {
            if let VolumeEffect::DeleteBackup {
                backup,
                is_unreachable: true,
            } = effect
            {
                let place = Backup::from(&**backup).place();
                return format!(" {place} deletes its files when it responds again.");
            }
        }
        String::new()
    }

    fn preview(&self) -> Planned {
        let (verb, what) = self.question();
        let mut planned = Planned::default();
        planned.preview.title = format!("{verb} {what}?");
        planned.preview.button = verb.to_string();
        match self.change {
            Change::DeleteVolumes { .. } => {
                let text = match self.copies().len() {
                    1 => "Its data is deleted. This cannot be undone.",
                    _ => "Their data is deleted. This cannot be undone.",
                };
                planned.preview.effects.push(text.to_string());
                planned.preview.typed = Some(self.owner.clone());
                planned.deletes_data = true;
            }
            Change::DeleteBackups { .. } => planned.preview.typed = Some(self.owner.clone()),
            Change::BackUp { .. } | Change::VerifyBackups { .. } => planned.only_adds = true,
            Change::CancelOperation { .. } => {
                planned.preview.button = String::from("Cancel the operation");
            }
            _ => {}
        }
        let is_one_of_many = |effect: &VolumeEffect| {
            matches!(
                effect,
                VolumeEffect::Recover(_)
                    | VolumeEffect::Replace(_)
                    | VolumeEffect::MayStayIdle(_)
                    | VolumeEffect::Delete(_)
                    | VolumeEffect::DeleteBackup { .. }
            )
        };
        let mut listed = 0;
        for effect in self.effects {
            if matches!(effect, VolumeEffect::Replace(old) if old.has_task) {
                planned.preview.ends += 1;
            }
            if is_one_of_many(effect) {
                listed += 1;
                if listed > LISTED_MAX {
                    continue;
                }
            }
            self.add(effect, &mut planned);
        }
        if listed > LISTED_MAX {
            let text = format!("Only the first {LISTED_MAX} of {listed} items are listed.");
            planned.preview.effects.push(text);
        }
        planned
    }

    fn add(&self, effect: &VolumeEffect, planned: &mut Planned) {
        let owner = &self.owner;
        let text = match effect {
            VolumeEffect::Recover(copy) => return self.add_recovery(copy, planned),
            VolumeEffect::Renumber { from, to } => {
                format!("It had the number {from}, and gets the number {to}.")
            }
            VolumeEffect::AssignNumber => String::from(
                "Its number is unknown, so it gets the lowest free one. Recover such volumes in \
                 the order of their numbers.",
            ),
            VolumeEffect::Replace(old) => return self.add_replacement(old, planned),
            VolumeEffect::ReplaceUnused => {
                String::from("The unused copy is replaced. It is kept until you wipe it.")
            }
            VolumeEffect::MayStayIdle(id) => operations::may_stay_idle(owner, id),
            VolumeEffect::Recreate if self.is_named => {
                format!("Its group does not define {owner}, so it is added again.")
            }
            VolumeEffect::Recreate => format!("{owner} is recreated with its last definition."),
            VolumeEffect::OverrideDeployment => {
                format!("{owner} is being deployed, and this does not wait for the deployment.")
            }
            VolumeEffect::Delete(copy) => return self.add_deletion(copy, planned),
            VolumeEffect::KeepOtherCopies => format!("The other copies of {owner} stay."),
            VolumeEffect::SetAside(_) if self.is_named => String::from(
                "The data is kept until you wipe it. `tepui volumes undelete` recovers it.",
            ),
            VolumeEffect::SetAside(copy) => format!(
                "The volume is kept until you wipe it. `{}` recovers it.",
                command(["volumes", "undelete", key(copy)])
            ),
            VolumeEffect::Continue(successor) => {
                planned.preview.typed = Some(owner.clone());
                self.successor(*successor)
            }
            VolumeEffect::BackUp => {
                String::from("Nothing is stopped. The backup is kept until you wipe it.")
            }
            VolumeEffect::VerifyBackups(_) => {
                String::from("Nothing is stopped. Each backup is read in full.")
            }
            VolumeEffect::DeleteBackup { backup, .. } => {
                let backup = Backup::from(&**backup);
                let place = backup.place();
                let age = backup.age(self.now);
                let id = backup.short_id();
                format!("{id} on {} ({age}) is deleted.", start(&place, 100))
            }
            VolumeEffect::KeepBackups(count) => {
                let left = counted(count, "backup");
                format!("This cannot be undone. {owner} then has {left}.")
            }
            VolumeEffect::Start(plan) => return self.add_start(plan, planned),
            VolumeEffect::AlreadyStarted(id) => {
                format!("The operation {id} has already been started.")
            }
            VolumeEffect::AwaitSteps(steps) => operations::awaited_steps(steps),
            // Users also read a hint if they skip the confirmation.
            VolumeEffect::UndoSteps(steps) => return planned.hints.push(undone_steps(steps)),
            VolumeEffect::Control { kind, .. } => return self.add_control(*kind, planned),
        };
        planned.preview.effects.push(text);
    }

    fn add_recovery(&self, copy: &VolumeCopy, planned: &mut Planned) {
        let effects = &mut planned.preview.effects;
        if !self.is_named {
            effects.push(format!("{} on {} is recovered.", key(copy), place(copy)));
        }
        let since = copy.kept_since.map(|at| Moment::from(at).near(self.now));
        let text = match (copy.condition, since) {
            // The time when such a volume was discovered says nothing about the age of its data.
            (VolumeCondition::Unknown, _) | (_, None) => {
                format!("The other unknown volumes of {} are kept.", self.owner)
            }
            (VolumeCondition::Lost, Some(since)) => format!(
                "The app has continued without it since {since} UTC. If its task kept running on \
                 the lost host, it also has later writes."
            ),
            (_, Some(since)) if self.is_named => {
                format!("No new task has used it since {since} UTC.")
            }
            (_, Some(since)) => format!("The data is as it was at {since} UTC."),
        };
        // The volumes of a destroyed app were all detached at once.
        if !effects.contains(&text) {
            effects.push(text);
        }
    }

    fn add_deletion(&self, copy: &VolumeCopy, planned: &mut Planned) {
        let effects = &mut planned.preview.effects;
        let place = place(copy);
        if self.copies().len() > 1 {
            let state = copy.condition.name();
            effects.push(format!("{} on {place} is {state}.", key(copy)));
        }
        if copy.has_task {
            effects.push(format!(
                "A task may still run on it, so {place} deletes it once that has stopped."
            ));
        }
    }

    fn successor(&self, successor: Successor) -> String {
        let app = &self.owner;
        match successor {
            Successor::NotNeeded => {
                format!("No instance uses it: {app} keeps running on its other volumes.")
            }
            Successor::IdleOrEmpty => format!(
                "Its instance starts on an idle volume of {app}, with that volume's data. If other \
                 instances need all of those, it starts on a new, EMPTY volume."
            ),
            Successor::Empty if self.is_named => String::from(
                "Its group still defines the volume, so its apps get a new, EMPTY one.",
            ),
            Successor::Empty => String::from("Its instance starts on a new, EMPTY volume."),
            Successor::EmptyOnceDecided => {
                format!("Once no volume of {app} is unknown, it starts on a new, EMPTY volume.")
            }
        }
    }
}
