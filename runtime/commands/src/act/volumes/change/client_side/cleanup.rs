//! Setup and cleanup of a move or restore, which copies data into a new, unattached volume called a
//! spare. However the command exits, its spare volume is either attached or wiped, and the app is
//! scaled back up. After `kill -9`, the next command for the app does this cleanup.

use super::super::super::backups::Backups;
use super::super::waiter::Waiter;
use super::super::{Changer, Steps, Volume, is_absent, read, read_app};
use super::record::{Progress, Record, Source, Stopped};
use super::scale;
use crate::act::service::{Service, advised, after, consents, until};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{command, counted};
use std::ops::ControlFlow::Break;
use std::path::Path;
use std::time::Duration;
use tepui_api::act::Preview;

/// How long to retry the request that scales the app back up, for example during an election.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// What this user's earlier commands left behind for one app when they were killed.
pub struct Leftovers<'v> {
    pub app: String,
    records: Vec<Record>,
    /// Spare volumes that are safe to wipe, because their data also exists elsewhere.
    pub spares: Vec<&'v Volume>,
    /// Set if a killed command left the app scaled down.
    pub stopped: Option<Stopped>,
}

/// What [`Changer::clean_up`] has done.
pub enum Cleanup {
    Needless,
    /// A dry run has shown the cleanup. What follows it cannot be previewed before.
    Previewed,
    Done,
}

/// A move or restore in progress.
pub struct Attempt {
    pub waiter: Waiter,
    pub progress: Progress,
    /// The progress file. `None` if the user's settings directory is not writable.
    record: Option<Record>,
}

fn how_to_start(app: &str, stopped: &Stopped) -> String {
    let scale = command(&["scale", app, &stopped.instances.to_string()]);
    format!("`{scale}` starts the app again")
}

impl Leftovers<'_> {
    /// Returns the lines of the confirmation prompt that describe this cleanup.
    pub fn effects(&self) -> Vec<String> {
        let mut effects = Vec::new();
        for spare in &self.spares {
            let place = spare.place();
            effects.push(format!(
                "The spare volume that an interrupted command left on {place} is wiped."
            ));
        }
        if let Some(stopped) = &self.stopped {
            let instances = counted(stopped.instances as usize, "instances");
            effects.push(format!(
                "An interrupted move scaled {} down. It is scaled back to {instances}.",
                self.app
            ));
        }
        effects
    }

    /// Appends a note to `refusal` if the app is still scaled down. A refused command changes
    /// nothing, so it does not scale the app back up either.
    pub fn added_to(&self, refusal: Failure) -> Failure {
        match &self.stopped {
            Some(stopped) => {
                let start = how_to_start(&self.app, stopped);
                let advice = format!("An interrupted move has stopped an instance: {start}");
                advised(&refusal, &advice)
            }
            None => refusal,
        }
    }
}

impl Attempt {
    /// Saves the progress. Call this after every update, before sending the request that the update
    /// describes.
    pub fn store(&mut self) {
        if let Some(record) = &mut self.record {
            // Ignore errors: the command works without a record, and has printed how to clean up.
            let _ = record.store(&self.progress);
        }
    }

    /// Records the version of the scaled-down app. Pass `None` before the command changes the app
    /// again.
    pub fn store_version(&mut self, version: Option<&str>) {
        if let Some(stopped) = &mut self.progress.stopped {
            stopped.version = version.map(str::to_owned);
            self.store();
        }
    }

    /// Returns advice on how to restart the app, or `None` if it is not scaled down.
    pub fn how_to_start(&self) -> Option<String> {
        let stopped = self.progress.stopped.as_ref()?;
        Some(how_to_start(&self.progress.app, stopped))
    }
}

impl<'c> Changer<'c, '_, '_> {
    /// Cleans up after killed commands, as a change of its own.
    pub fn clean_up(&mut self, app: &str, steps: Steps) -> Result<Cleanup, Failure> {
        let leftovers = self.leftovers(app)?;
        let preview = Preview {
            title: format!("Clean up after an interrupted command for {app}?"),
            effects: leftovers.effects(),
            ..Preview::default()
        };
        let mut cleanup = Cleanup::Needless;
        if !preview.effects.is_empty() {
            if !consents(self.session, &preview, steps.consent)? {
                return Ok(Cleanup::Previewed);
            }
            for spare in &leftovers.spares {
                self.wipe_spare(&spare.id)?;
            }
            if let Some(stopped) = &leftovers.stopped {
                scale_up(self.session, &mut self.service, app, stopped)?;
            }
            cleanup = Cleanup::Done;
        }
        // A spare that stays may be safe to wipe later, which only its record tells.
        if !steps.consent.dry_run && self.other_spares(&leftovers).is_empty() {
            leftovers.records.into_iter().for_each(Record::remove);
        }
        Ok(cleanup)
    }

    /// The app's spare volumes that the cleanup does not wipe.
    pub(super) fn other_spares(&self, leftovers: &Leftovers<'_>) -> Vec<&'c Volume> {
        let mut spares = Vec::from_iter(self.all);
        spares.retain(|one| one.app_id == leftovers.app && one.is_spare());
        spares.retain(|one| leftovers.spares.iter().all(|wiped| wiped.id != one.id));
        spares
    }

    pub(super) fn leftovers(&mut self, app: &str) -> Result<Leftovers<'c>, Failure> {
        let mut leftovers = Leftovers {
            app: app.to_owned(),
            records: Vec::new(),
            spares: Vec::new(),
            stopped: None,
        };
        let abandoned = match &self.session.around.settings {
            Some(directory) => Record::abandoned(directory, &self.service.framework_id, app),
            None => Vec::new(),
        };
        for (record, progress) in abandoned {
            leftovers.records.push(record);
            let is_left =
                |one: &&Volume| one.is_spare() && progress.spare.as_ref() == Some(&one.id);
            if let Some(spare) = self.all.iter().find(is_left)
                && let Some(source) = &progress.source
                && self.still_exists(source)?
            {
                leftovers.spares.push(spare);
            }
            if let Some(stopped) = progress.stopped {
                let current = read_app(self.session, &mut self.service, app)?;
                // Scale the app back up only if no user has changed it since the killed command
                // scaled it down.
                let is_unchanged = (stopped.version.iter()).all(|one| *one == current.version);
                if is_unchanged && stopped.explains(current.instances) {
                    leftovers.stopped = Some(stopped);
                }
            }
        }
        Ok(leftovers)
    }

    /// Whether the file, backup or volume that a spare volume was copied from still exists. If not,
    /// the spare may be the only copy of the data.
    fn still_exists(&mut self, source: &Source) -> Result<bool, Failure> {
        let id = match source {
            Source::File(path) => return Ok(Path::new(path).is_file()),
            Source::Backup(id) => {
                let all = Backups::read(self.session, &mut self.service)?;
                return Ok(all.by_id(id).is_ok_and(|one| one.state == "available"));
            }
            Source::Volume(id) => id,
        };
        match self.all.iter().find(|one| one.id == *id) {
            Some(volume) if volume.is_attached() => {
                Ok(!is_absent(self.agent(&volume.agent_id)?.as_ref()))
            }
            _ => Ok(false),
        }
    }

    /// Wipes the spare volumes in `leftovers`, runs `work`, and then restarts any instances that
    /// were stopped for the copy. Returns a waiter that still catches signals.
    pub(super) fn attempt(
        &mut self,
        leftovers: Leftovers<'_>,
        steps: Steps,
        work: impl FnOnce(&mut Self, &mut Attempt) -> Result<(), Failure>,
    ) -> Result<Waiter, Failure> {
        let mut attempt = Attempt {
            waiter: Waiter::catching_signals(steps.timeout, &self.service)?,
            record: self.new_record(),
            progress: Progress {
                framework_id: self.service.framework_id.clone(),
                app: leftovers.app,
                source: None,
                spare: None,
                stopped: leftovers.stopped,
            },
        };
        attempt.store();
        let mut spares = leftovers.spares.iter();
        let mut result = spares.try_for_each(|spare| self.wipe_spare(&spare.id));
        if result.is_ok() {
            leftovers.records.into_iter().for_each(Record::remove);
            result = work(self, &mut attempt);
        }
        if let Err(why) = self.start_again(&mut attempt) {
            let start = attempt.how_to_start().unwrap_or_default();
            return Err(advised(&result.err().unwrap_or(why), &start));
        }
        // Keep the record while its spare volume is neither wiped nor attached, so that the next
        // command cleans it up.
        if attempt.progress.spare.is_none()
            && let Some(record) = attempt.record
        {
            record.remove();
        }
        result.map(|()| attempt.waiter)
    }

    fn new_record(&mut self) -> Option<Record> {
        let directory = self.session.around.settings.clone()?;
        match Record::create(&directory) {
            Ok(record) => Some(record),
            Err(error) => {
                self.tell(&format!(
                    "Cannot write to {}: {error}. If this command is killed, the next one cannot \
                     clean up after it.",
                    directory.display()
                ));
                None
            }
        }
    }

    /// Wipes a spare volume. Checks first that it is still a spare, because the same API call would
    /// also destroy the volume of a stopped instance.
    pub(super) fn wipe_spare(&mut self, id: &str) -> Result<(), Failure> {
        let all = read(self.session, &mut self.service)?;
        if all.iter().any(|one| one.id == id && one.is_spare()) {
            self.destroy(id)?;
        }
        Ok(())
    }

    fn start_again(&mut self, attempt: &mut Attempt) -> Result<(), Failure> {
        let Some(stopped) = attempt.progress.stopped.clone() else {
            return Ok(());
        };
        let end = after(self.session, RESTART_TIMEOUT);
        until(self.session, end, |session| {
            match scale_up(session, &mut self.service, &attempt.progress.app, &stopped) {
                Ok(()) => Ok(Break(Ok(()))),
                Err(why) if why.code == code::MISSING => Ok(Break(Err(why))),
                // A signal stops further retries, but does not abort the request in progress,
                // because a closing terminal sends several signals.
                Err(why) if attempt.waiter.check(&self.service).is_err() => Ok(Break(Err(why))),
                Err(why) => Err(why),
            }
        })??;
        attempt.progress.stopped = None;
        attempt.store();
        Ok(())
    }
}

/// Scales the app back up, unless a user has scaled it in the meantime.
fn scale_up(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    app: &str,
    stopped: &Stopped,
) -> Result<(), Failure> {
    if stopped.explains(read_app(session, service, app)?.instances) {
        scale(session, service, app, stopped.instances)?;
    }
    Ok(())
}
