//! A restore from a backup, with the choices that the scheduler otherwise makes.

use super::super::super::backups::{Backup, Backups};
use super::super::super::transfer::Origin;
use super::super::{Changer, Choices, Steps, attached, is_absent, read_app};
use super::Restore;
use super::cleanup::Leftovers;
use super::record::Source;
use crate::act::service::{advised, done, failed};
use crate::failure::{Failure, code};
use crate::list::{ListRequest, first};
use tepui_api::change::data::{Warning, Work};
use tepui_api::model::AgentState;
use tepui_api::view::AgentRow;

/// How many agents a restore considers if the user names none.
const CANDIDATES_MAX: usize = 100;

impl<'c> Changer<'c, '_, '_> {
    pub fn restore_backup_client_side(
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
        let source = all.endpoint(self.session, &self.service, backup, app)?;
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
        let mut plan = self.plan_restore(app, &target, &replaced)?;
        plan.backup = Some(backup.clone());
        if !self.confirms(plan, Work::RestoreBackup, &leftovers, steps)? {
            return Ok(());
        }
        self.tell(&format!("Copying from {} to {place}.", backup.place()));
        let copy = (Source::Backup(backup.id.clone()), Origin::Volume(&source));
        let mut waiter = self.replace_with(copy, &target, &replaced, leftovers, steps)?;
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
        if lost.len() > 1
            && let Some(text) = Warning::several_lost(lost.len()).text(app, self.session.now())
        {
            self.tell(&text);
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
}
