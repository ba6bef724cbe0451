//! The subcommands that make and wipe backups.

use super::super::attached;
use super::super::backups::{Backup, Backups};
use super::{Changer, apply};
use crate::act::Consent;
use crate::act::steps::{absolute, advised, after, done, failed, until};
use crate::failure::{Failure, code};
use crate::text::{bytes, command};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::routes::change::ChangeOptions;

impl Changer<'_, '_, '_> {
    /// Requests a backup of each instance, and waits for the results.
    pub fn back_up(&mut self, app: &str, timeout: Duration) -> Result<(), Failure> {
        let is_named = self.is_named;
        let framework = self.framework;
        let before = Backups::of(self.session, framework, app)?;
        let change = Change::BackUp {
            app: app.to_owned(),
            named: is_named,
            mounted_by: None,
        };
        apply(self.session, framework, &change, ChangeOptions::default())?;
        let end = after(self.session, timeout);
        let after = until(self.session, end, |session| {
            let all = Backups::of(session, framework, app)?.of_kind(is_named);
            let mut own = all.volumes.iter();
            Ok(
                match own.find(|one| one.requested).map(|one| &one.activity) {
                    Some(Some(activity)) => Continue(format!("the backup {activity}")),
                    Some(None) => Continue("the backup is about to start".into()),
                    None => Break(all),
                },
            )
        });
        let after = after.map_err(|why| advised(&why, "The scheduler continues with it"))?;
        let is_new = |one: &&Backup| {
            one.origin == "manual" && before.backups.iter().all(|old| old.id != one.id)
        };
        let made = Vec::from_iter(after.of_app(app).filter(is_new));
        for backup in &made {
            let id = backup.short_id();
            let size = bytes(backup.bytes);
            let text = format!("Backed up {app} to {}: {id}, {size}.", backup.place());
            self.session
                .say(format_args!("{}", self.session.shown(&text)))?;
        }
        for volume in attached(self.all, app) {
            if made.iter().all(|backup| backup.volume_id != volume.id) {
                let status = after.volumes.iter().find(|one| one.id == volume.id);
                let why = status.and_then(|status| status.failure.as_deref());
                let why = why.unwrap_or("its volume has changed meanwhile");
                return Err(failed(format!("the backup of {app} failed: {why}")));
            }
        }
        Ok(())
    }

    /// Wipes the backup with this id, or with `is_all` all backups of this app.
    pub fn wipe_backups(
        &mut self,
        name: &str,
        is_all: bool,
        consent: Consent,
    ) -> Result<(), Failure> {
        let all = Backups::list(self.session, self.framework)?.of_kind(self.is_named);
        let app = absolute(name);
        let doomed = if is_all {
            all.newest(&app, None)?;
            Vec::from_iter(all.of_app(&app))
        } else if all.of_app(&app).next().is_some() {
            let list = command(&["volumes", "backups", &app]);
            let kind = if self.is_named { "a volume" } else { "an app" };
            let text = format!("{app} is {kind}: add --all, or name an ID from `{list}`");
            return Err(Failure::new(code::USAGE, text));
        } else {
            vec![all.by_id(name)?]
        };
        let change = Change::DeleteBackups {
            app: doomed[0].owner().to_owned(),
            named: self.is_named,
            backups: doomed.iter().map(|backup| backup.id.clone()).collect(),
        };
        match self.make(&change, consent)? {
            Some(made) => done(self.session, consent, &made.done),
            None => Ok(()),
        }
    }
}
