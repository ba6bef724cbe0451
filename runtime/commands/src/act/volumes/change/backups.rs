//! The subcommands that make, restore and wipe backups.

use super::super::backups::{Backup, Backups};
use super::super::transfer::Origin;
use super::checks::is_absent;
use super::cleanup::Leftovers;
use super::copy::Restore;
use super::record::Source;
use super::waiter::Waiter;
use super::{Changer, Steps, attached, read_app};
use crate::act::Consent;
use crate::act::service::{absolute, advised, consents, done, failed};
use crate::failure::{Failure, code};
use crate::list::{ListRequest, first};
use crate::session::encoded;
use crate::text::{bytes, command, counted};
use serde_json::{Value, json};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::model::AgentState;
use tepui_api::view::AgentRow;

/// How many agents a restore considers if the user names none.
const CANDIDATES_MAX: usize = 100;

/// What the user has specified for a restore from a backup. The rest is chosen automatically.
pub struct Choices<'a> {
    pub backup: Option<&'a str>,
    pub agent: Option<&'a str>,
    pub replace: Option<&'a str>,
}

impl<'c> Changer<'c, '_, '_> {
    /// Requests a backup of each instance, and waits for the results.
    pub fn back_up(&mut self, app: &str, timeout: Duration) -> Result<(), Failure> {
        let before = Backups::read(self.session, &mut self.service)?;
        self.call("POST", "/v2/backups", &json!({ "appId": app }))?;
        let mut waiter = Waiter::new(timeout);
        let after = waiter.until(self.session, &mut self.service, |session, service| {
            let all = Backups::read(session, service)?;
            let is_running = (all.volumes.iter()).any(|one| one.app_id == app && one.requested);
            Ok(match is_running {
                true => Continue("the backup runs, or waits for another on its agent".into()),
                false => Break(all),
            })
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

    pub fn restore_backup(
        &mut self,
        app: &str,
        choices: &Choices<'_>,
        mut steps: Steps,
    ) -> Result<(), Failure> {
        let all = Backups::read(self.session, &mut self.service)?;
        let instances = match read_app(self.session, &mut self.service, app) {
            Err(why) if why.code == code::MISSING && all.of_app(app).next().is_some() => {
                let advice = "It has backups: run its definition with `instances: 0` first";
                return Err(advised(&why, advice));
            }
            found => found?.instances,
        };
        let chosen = choices.backup.map(|id| all.by_id(id)).transpose()?;
        let named = Vec::from_iter(self.volume_to_replace(app, choices, chosen)?);
        let volume = self.replaced(app, &named, 1)?.first().map(|one| &*one.id);
        let backup = match chosen {
            Some(backup) => backup,
            None => all.newest(app, volume)?,
        };
        if chosen.is_none()
            && let Some(text) = all.earlier_data(backup, self.session.now())
        {
            self.tell(&text);
        }
        let source = all.endpoint(self.session, &self.service, backup)?;
        self.service.runtime.block_on(source.check_readable())?;
        let leftovers = self.leftovers(app)?;
        steps.force |= leftovers.stopped.is_some();
        let checked = match choices.agent {
            Some(agent) => self.check_restore(app, Some(agent), &named, &leftovers, steps),
            None => self.place_restore(app, backup, &named, &leftovers, steps),
        };
        let Restore { target, replaced } = checked.map_err(|why| leftovers.added_to(why))?;
        let place = &target.hostname;
        let age = backup.age(self.session.now());
        let mut effects = vec![format!(
            "A new volume on {place} gets the backup {} of {}: {age}. It lacks all later writes.",
            backup.short_id(),
            backup.app_id
        )];
        if backup.origin == "found" {
            effects.push(format!(
                "The scheduler had no record of this backup: it was found on {}.",
                backup.place()
            ));
        }
        effects.extend(self.sharing_of_host(app, &target, &replaced));
        effects.extend(self.replacing(&replaced)?);
        effects.extend(leftovers.effects(self.all));
        let title = format!("Restore {app} from its backup?");
        if !self.agrees(title, effects, steps.consent)? {
            return Ok(());
        }
        self.tell(&format!("Copying from {} to {place}.", backup.place()));
        let mut waiter = self.attempt(leftovers, steps, |this, attempt| {
            attempt.progress.source = Some(Source::Backup(backup.id.clone()));
            let filled = this.with_spare(attempt, &target, |this, attempt, spare| {
                let origin = Origin::Volume(&source);
                attempt.waiter.run(&this.service, spare.fill(&origin))
            });
            let spare = filled.map_err(|why| advised(&why, "The app's data was not changed"))?;
            this.attach_spare(attempt, &spare, &replaced, steps.force)
        })?;
        self.until_serving(app, &mut waiter)?;
        let idle = match instances {
            0 => " It has no instance: `tepui scale` starts one.",
            _ => "",
        };
        let text = format!("Restored {app} on {place} from the backup of {age}.{idle}");
        done(self.session, steps.consent, &text)
    }

    /// For an app with several volumes: the one that the user has named, the one from which the
    /// chosen backup was taken, or the only one whose host is absent.
    fn volume_to_replace(
        &mut self,
        app: &str,
        choices: &Choices<'_>,
        chosen: Option<&Backup>,
    ) -> Result<Option<String>, Failure> {
        if let Some(id) = choices.replace {
            return Ok(Some(id.to_owned()));
        }
        let own = attached(self.all, app);
        if let Some(backup) = chosen
            && own.iter().any(|one| one.id == backup.volume_id)
        {
            return Ok(Some(backup.volume_id.clone()));
        }
        let mut lost = Vec::new();
        for volume in own {
            let is_missing = volume.paths.iter().any(|path| path.missing.is_some());
            if is_missing || is_absent(self.agent(&volume.agent_id)?.as_ref()) {
                lost.push(volume.id.clone());
            }
        }
        // If several are lost, each call restores one, provided that the backup follows from it.
        if chosen.is_some() && lost.len() > 1 {
            return Ok(None);
        }
        if lost.len() > 1 {
            let count = counted(lost.len(), "volumes");
            self.tell(&format!(
                "{app} has lost {count}: repeat this command for each."
            ));
        }
        Ok(lost.into_iter().next())
    }

    /// Chooses the first agent that can run the instance: its current one, the one with the backup,
    /// or any other.
    fn place_restore(
        &mut self,
        app: &str,
        backup: &Backup,
        named: &[String],
        leftovers: &Leftovers<'_>,
        steps: Steps,
    ) -> Result<Restore<'c>, Failure> {
        self.unlocked(app, steps.force)?;
        let replaced = self.replaced(app, named, 1)?;
        let mut candidates = Vec::new();
        let current = replaced.iter().map(|volume| &volume.agent_id);
        for agent_id in current.chain([&backup.agent_id]) {
            candidates.extend(self.agent(agent_id)?);
        }
        let asked = ListRequest::first("-state:gone -state:unreachable", CANDIDATES_MAX);
        candidates.extend(first::<AgentRow>(self.session, "agents", &asked)?.0);
        candidates.retain(|agent| agent.state == AgentState::InUse);
        // The other instances should not fail together with this one.
        let others = attached(self.all, app);
        candidates.sort_by_key(|agent| {
            let mut remaining = others
                .iter()
                .filter(|one| replaced.iter().all(|old| old.id != one.id));
            remaining.any(|one| one.agent_id == *agent.agent_id)
        });
        let mut refusal = None;
        for agent in &candidates {
            match self.check_restore(app, Some(&agent.agent_id), named, leftovers, steps) {
                Ok(restore) => return Ok(restore),
                Err(why) => drop(refusal.get_or_insert(why)),
            }
        }
        let why = refusal.unwrap_or_else(|| failed("no agent is in use"));
        Err(advised(&why, "No other agent was found either"))
    }

    /// Wipes the backup with this id, or with `is_all` all backups of this app.
    pub fn wipe_backups(
        &mut self,
        name: &str,
        is_all: bool,
        consent: Consent,
    ) -> Result<(), Failure> {
        let all = Backups::read(self.session, &mut self.service)?;
        let app = absolute(name);
        let doomed = if is_all {
            all.newest(&app, None)?;
            Vec::from_iter(all.of_app(&app))
        } else if all.of_app(&app).next().is_some() {
            let list = command(&["volumes", "backups", &app]);
            let text = format!("{app} is an app: add --all, or name an ID from `{list}`");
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
