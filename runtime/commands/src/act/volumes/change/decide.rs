//! Volume commands that copy no data: `undelete`, `set-aside` and `wipe`.

use super::super::{Steps, Volume, attached, missing, named, read, several};
use super::Changer;
use crate::act::Consent;
use crate::act::steps::{absolute, done, failed};
use crate::failure::Failure;
use tepui_api::change::Change;

/// Returns a sentence for each `recovered` volume if the app runs only on other volumes.
fn unused_note(all: &[Volume], app: &str, recovered: &[&str]) -> String {
    let own = attached(all, app);
    let mut used = own.iter().filter(|one| one.task_id.is_some()).peekable();
    if used.peek().is_none() || used.any(|one| recovered.contains(&one.id.as_str())) {
        return String::new();
    }
    let mut note = String::new();
    for volume in own {
        let id = volume.id.as_str();
        if recovered.contains(&id) {
            note.push_str(&format!(
                " But {id} is idle: {app} runs on other data. To switch, run `tepui volumes \
                 set-aside {id}`, and then `tepui volumes undelete {id} --replace USED_ID`."
            ));
        }
    }
    note
}

impl<'c> Changer<'c, '_, '_> {
    /// Resolves the argument of `undelete`: a volume's id, or an app or a named volume for what it
    /// has lost most recently.
    fn taken(&self, name: &str) -> Result<Vec<&'c Volume>, Failure> {
        let is_meant = |one: &&Volume| one.id == name || one.owner() == absolute(name);
        let mut taken = Vec::from_iter(self.all.iter().filter(is_meant));
        let owner = match taken.first().copied() {
            Some(first) => first.owner(),
            None if self.is_named => return Err(named::unknown(name)),
            None => return Err(missing(name)),
        };
        taken.retain(|one| one.is_kept());
        let has_unknown = taken.iter().any(|one| one.state == "unknown");
        if has_unknown {
            // The time when such a volume was discovered says nothing about the age of its data.
            taken.retain(|one| one.state == "unknown");
        } else if taken.iter().any(|one| one.is_current()) {
            taken.retain(|one| one.is_current());
        } else {
            let latest = taken.iter().map(|one| one.kept_since).max();
            taken.retain(|one| Some(one.kept_since) == latest);
        }
        match taken.len() {
            0 if self.is_named => Err(failed(format!("the volume {owner} has no earlier copy"))),
            0 => Err(failed(format!("{name} has no kept or replaced volume"))),
            2.. if self.is_named => Err(named::several(owner)),
            2.. if has_unknown => Err(several(owner, "specify one by its ID")),
            _ => Ok(taken),
        }
    }

    pub fn take_back(
        &mut self,
        name: &str,
        replace: &[String],
        steps: Steps,
    ) -> Result<(), Failure> {
        let taken = self.taken(name)?;
        let app = taken[0].owner();
        let ids = Vec::from_iter(taken.iter().map(|one| one.id.as_str()));
        let change = Change::TakeBack {
            app: app.to_owned(),
            named: self.is_named,
            volumes: ids.join(","),
            replace: replace.to_vec(),
        };
        let Some(made) = self.make_with(&change, steps.force, steps.consent, &mut |_| ())? else {
            return Ok(());
        };
        let mut text = made.done;
        if self.is_named {
            self.until_mounted(taken[0], steps.timeout)?;
            return done(self.session, steps.consent, &text);
        }
        let all = read(self.session, self.framework)?.volumes;
        if (all.iter()).any(|one| one.app_id == app && one.state == "unknown") {
            text.push_str(
                " The app is waiting until you recover, set aside or wipe its other unknown \
                 volumes.",
            );
        } else {
            self.until_serving(app, steps.timeout)?;
            // The recovery has succeeded, even if the volumes cannot be listed.
            let listed = read(self.session, self.framework).unwrap_or_default();
            text.push_str(&unused_note(&listed.volumes, app, &ids));
        }
        done(self.session, steps.consent, &text)
    }

    pub fn set_aside(&mut self, volume: &Volume, consent: Consent) -> Result<(), Failure> {
        let change = Change::SetAside {
            app: volume.owner().to_owned(),
            named: self.is_named,
            volume: volume.id.clone(),
        };
        match self.make(&change, consent)? {
            Some(made) => done(self.session, consent, &made.done),
            None => Ok(()),
        }
    }

    pub fn wipe(&mut self, volume: &Volume, consent: Consent) -> Result<(), Failure> {
        // By its ID, in case a name stands for another copy by the time of the change.
        let change = Change::DeleteVolumes {
            app: volume.owner().to_owned(),
            named: self.is_named,
            volumes: volume.id.clone(),
        };
        let Some(made) = self.make(&change, consent)? else {
            return Ok(());
        };
        if self.is_deleted(volume) {
            return done(self.session, consent, &made.done);
        }
        let text = format!(
            "{} is not deleted yet: that happens when the agent on {} is in use again.",
            volume.name.as_ref().unwrap_or(&volume.id),
            volume.place()
        );
        done(self.session, consent, &text)
    }
}
