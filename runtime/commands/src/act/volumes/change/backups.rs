//! The subcommands that make and wipe backups.

use super::super::backups::{Backup, Backups};
use super::{Changer, attached};
use crate::act::Consent;
use crate::act::service::{absolute, advised, after, consents, done, failed, until};
use crate::failure::{Failure, code};
use crate::session::encoded;
use crate::text::{bytes, command, counted};
use serde_json::{Value, json};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::Preview;

impl Changer<'_, '_, '_> {
    /// Requests a backup of each instance, and waits for the results.
    pub fn back_up(&mut self, app: &str, timeout: Duration) -> Result<(), Failure> {
        let is_named = self.is_named;
        let before = Backups::read(self.session, &mut self.service)?.of_kind(is_named);
        let key = if is_named { "volume" } else { "appId" };
        self.call("POST", "/v2/backups", &json!({ key: app }))?;
        let end = after(self.session, timeout);
        let after = until(self.session, end, |session| {
            let all = Backups::read(session, &mut self.service)?.of_kind(is_named);
            let mut own = all.volumes.iter().filter(|one| one.app_id == app);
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
        let all = Backups::read(self.session, &mut self.service)?.of_kind(self.is_named);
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
        let app = &doomed[0].app_id;
        let now = self.session.now();
        let describe = |one: &&Backup| {
            let id = one.short_id();
            format!("{id} on {} ({}) is deleted.", one.place(), one.age(now))
        };
        let mut effects = Vec::from_iter(doomed.iter().map(describe));
        let left = counted(all.of_app(app).count() - doomed.len(), "backups");
        effects.push(format!("This cannot be undone. {app} then has {left}."));
        let count = counted(doomed.len(), "backups");
        let preview = Preview {
            title: format!("Wipe {count} of {app}?"),
            effects,
            typed: Some(app.clone()),
            ..Preview::default()
        };
        if !consents(self.session, &preview, consent)? {
            return Ok(());
        }
        for backup in &doomed {
            let path = format!("/v2/backups/{}", encoded(&backup.id));
            self.call("DELETE", &path, &Value::Null)?;
        }
        let mut text = format!("Wiped {count} of {app}.");
        if let Some(away) = doomed.iter().find(|one| one.state == "unreachable") {
            let place = away.place();
            text.push_str(&format!(
                " {place} deletes its files when it responds again."
            ));
        }
        done(self.session, consent, &text)
    }
}
