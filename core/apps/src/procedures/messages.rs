//! The notes and results of procedures, and what they wait for.

use super::record::{DataOrigin, Ending, Hold, Record, SourceVolume, VolumePair};
use super::{Host, View, place};
use crate::definition::{PathId, Version};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::procedure::{Kind, Outcome, Phase};
use tepui_core::time::Now;

/// How many tasks a message names.
const NAMED_TASKS_MAX: usize = 5;

pub(super) fn names<'a>(ids: impl IntoIterator<Item = &'a PathId>) -> String {
    Vec::from_iter(ids.into_iter().map(PathId::shown)).join(", ")
}

/// Names the jobs and one-off commands that mount a volume. `None` if none is known.
fn jobs_on(source: &SourceVolume, view: View<'_>) -> Option<String> {
    let name = source.owner.to_string();
    let users = view.apps.named.foreign_users(&name)?;
    let tasks = users.tasks.iter().take(NAMED_TASKS_MAX);
    let mut listed = Vec::from_iter(tasks.map(|user| user.task_id.to_string()));
    if listed.is_empty() {
        return None;
    }
    if users.count as usize > listed.len() {
        listed.push(format!("{} more", users.count as usize - listed.len()));
    }
    Some(format!(
        "jobs or commands that mount {name}: {}",
        listed.join(", ")
    ))
}

impl Record {
    /// The host that the data comes from. `None` for an upload.
    fn origin_name(&self) -> Option<String> {
        if self.reads_sources() {
            return self.sources().next().map(|one| place(&one.agent));
        }
        let backups = self.pairs.iter().filter_map(VolumePair::backup);
        let mut hosts = Vec::from_iter(backups.map(|backup| match backup.repository {
            Some(_) => String::from("the place for backups"),
            None => place(&backup.agent),
        }));
        hosts.sort();
        hosts.dedup();
        (!hosts.is_empty()).then(|| hosts.join(", "))
    }

    fn awaited_jobs(&self, view: View<'_>) -> Option<String> {
        let mut awaited = self.sources().filter(|one| one.awaits_jobs(view));
        awaited.find_map(|source| jobs_on(source, view))
    }

    /// The note at the start of the current phase.
    pub(super) fn announcement(&self, view: View<'_>) -> Option<String> {
        let to = &self.target_name;
        match self.common.phase {
            Phase::Stopping if self.apps.is_empty() => {
                Some(format!("Waiting for the {}.", self.awaited_jobs(view)?))
            }
            Phase::Stopping => Some(match self.awaited_jobs(view) {
                Some(jobs) => format!(
                    "Waiting for the {jobs}. Then {} will stop.",
                    names(&self.apps)
                ),
                None => format!("Stopping {}.", names(&self.apps)),
            }),
            Phase::Copying if self.conversion.is_some() => {
                Some(format!("Handing the data over on {to}, without a copy."))
            }
            Phase::Copying => Some(format!("Copying from {} to {to}.", self.origin_name()?)),
            Phase::Loading => Some(format!(
                "Loading the dump from {} on {to}, in an instance without a network.",
                self.origin_name()?
            )),
            Phase::Checking => Some(format!("Checking the data on {to}.")),
            Phase::Uploading => Some(format!(
                "Copying to {to}. {} keeps its current data until that is done.",
                self.subject()
            )),
            _ => None,
        }
    }

    /// What the current phase is waiting for.
    pub(super) fn waits_for(&self, host: &dyn Host, now: Now) -> String {
        let view = host.view();
        if let Some(step) = self.awaited_step(view) {
            // The viewers of a procedure see the apps that mount its volumes, but no others.
            return match self.scope.mounting.contains(&step) {
                true => format!("the step {step} is still running"),
                false => "a step that uses the data is still running".into(),
            };
        }
        let mut pairs = self.pairs.iter();
        let is_created = |pair: &VolumePair| view.volumes.spare(&pair.spare, view.apps).is_some();
        let text = match self.common.phase {
            Phase::Preparing if pairs.all(is_created) => {
                "the agents have not confirmed the volumes"
            }
            Phase::Preparing => {
                "the agent has not offered the space for a new volume: see `tepui agents` and \
                 `tepui volumes`"
            }
            Phase::Stopping => return self.why_not_stopped(view),
            Phase::Copying if self.conversion.is_some() => "the agent has not handed the data over",
            Phase::Copying => "the copy is not complete yet",
            Phase::Uploading => "the upload is not complete yet",
            Phase::Undoing => "the agent has not confirmed that the data is back",
            _ if self.awaits_stop(view) => "the task on the replaced volume has not stopped yet",
            _ => {
                let why = self
                    .late_app(view)
                    .and_then(|app| host.why_not_ready(app, now));
                return why.unwrap_or_else(|| "the instance is not ready yet".into());
            }
        };
        text.into()
    }

    fn why_not_stopped(&self, view: View<'_>) -> String {
        if let Some(jobs) = self.awaited_jobs(view) {
            return format!("there are still {jobs}");
        }
        let text = if self.hold == Hold::Stopped
            && self.sources().any(|one| view.apps.has_task_on(&one.key))
        {
            "the task on the volume has not stopped yet"
        } else if self.awaits_backup(view) {
            "a backup of the volume is not complete yet"
        } else {
            "the masters have not confirmed that no task mounts the volume"
        };
        text.into()
    }

    /// The result of a move whose volumes are on the target already.
    pub(super) fn nothing_to_move(&self) -> String {
        let of = if self.scope.has_named_volumes() {
            ""
        } else {
            "of "
        };
        format!(
            "The volume {of}{} is already on {}.",
            self.subject(),
            self.target_name
        )
    }

    /// The sentence about the previous volume after the swap, with a leading space.
    pub(super) fn way_back(&self) -> &'static str {
        match self.conversion {
            Some(_) => "",
            None => " `tepui volumes undelete` switches back to the previous volume.",
        }
    }

    pub(super) fn result(&self, ending: &Ending, view: View<'_>) -> String {
        if ending.outcome == Outcome::Succeeded {
            return self.success(view);
        }
        format!(
            "{}. {}",
            ending.why.trim_end_matches('.'),
            self.aftermath(view)
        )
    }

    fn success(&self, view: View<'_>) -> String {
        let app = self.subject();
        let to = &self.target_name;
        if let Some(conversion) = &self.conversion {
            let new = names(self.pairs.iter().map(|pair| pair.owner.id()));
            let from = conversion.from.shown();
            return format!("The data of {from} is now in {new}. {}", conversion.advice);
        }
        let is_named = self.scope.has_named_volumes();
        let has_task = |pair: &VolumePair| view.apps.has_task_on(&pair.spare);
        let idle = match is_named || self.pairs.iter().any(has_task) {
            true => "",
            false => " It has no instance: `tepui scale` starts one.",
        };
        match (self.common.kind, &self.pairs[..]) {
            (Kind::TestRestore, [only]) => {
                format!(
                    "The restore test of {app} has passed, with {}.",
                    only.origin_text()
                )
            }
            (Kind::Move, _) if is_named => format!("Moved {app} to {to}."),
            (Kind::Move, _) => format!("Moved the volume of {app} to {to}.{idle}"),
            (Kind::Import, [_]) => format!("Imported the file into {app} on {to}.{idle}"),
            (_, [only]) if only.backup().is_none() => format!("Restored {app} on {to}."),
            (_, [only]) => format!("Restored {app} on {to} from {}.{idle}", only.origin_text()),
            (_, all) => {
                let each =
                    |pair: &VolumePair| format!("{} from {}", pair.owner, pair.origin_text());
                format!(
                    "Restored on {to}: {}.",
                    Vec::from_iter(all.iter().map(each)).join(", ")
                )
            }
        }
    }

    /// In what state a procedure that has not succeeded leaves the data.
    fn aftermath(&self, view: View<'_>) -> String {
        let is_attached = |key: &Arc<str>| view.current_set(key).is_some();
        if self.has_swapped() {
            if !self.pairs.iter().all(|pair| is_attached(&pair.spare)) {
                return "`tepui volumes` shows which volume the app has.".into();
            }
            if self.conversion.is_some() {
                return self.success(view);
            }
            return format!(
                "{} has the volume, and the scheduler continues with the deployment.{}",
                self.subject(),
                self.way_back()
            );
        }
        if let Some(text) = self.doubt() {
            return text;
        }
        if !self.reads_sources() {
            return "The app's data was not changed.".into();
        }
        let has_its_data = self.sources().all(|source| is_attached(&source.key));
        let is_needed = |source: &SourceVolume| {
            let service = view.apps.services.get(source.owner.id());
            service.is_some_and(|service| service.needs_volume(&source.key))
        };
        let has_stopped = self.hold == Hold::Stopped;
        match self.origin_name().filter(|_| has_its_data) {
            Some(from)
                if has_stopped && self.closed.is_empty() && self.sources().any(is_needed) =>
            {
                format!("The data stays on {from}, where its instance starts again.")
            }
            Some(from) if has_stopped && !self.closed.is_empty() && !self.apps.is_empty() => {
                format!("The data stays on {from}, where its apps start again.")
            }
            Some(from) => format!("The data stays on {from}."),
            None => "Nothing was moved.".into(),
        }
    }

    /// The aftermath of a conversion whose data may be in either volume.
    fn doubt(&self) -> Option<String> {
        let conversion = self.conversion.as_ref()?;
        let from = conversion.from.shown();
        let spares = Vec::from_iter(self.pairs.iter().map(|pair| &*pair.spare)).join(", ");
        if conversion.is_unsettled {
            return Some(format!(
                "{} has not confirmed which volume has the data, so no task starts on the volume \
                 of {from}. The conversion is undone as soon as the agent responds. If its host is \
                 lost, run `tepui volumes restore {from}`. `tepui operations cancel --force {}` \
                 gives up, and keeps both volumes.",
                self.target_name, self.common.id
            ));
        }
        conversion.is_doubtful.then(|| {
            format!(
                "Data of {from} may be in {spares}, which is kept until you wipe it: compare the \
                 volumes that `tepui volumes` lists."
            )
        })
    }
}

impl VolumePair {
    fn origin_text(&self) -> String {
        match &self.origin {
            DataOrigin::Backup(backup) => {
                format!("the backup of {}", Version(backup.label.taken_at))
            }
            _ => "the file".into(),
        }
    }
}
