//! Volume commands that copy no data: `undelete`, `set-aside` and `wipe`.

use super::super::{Listed, Steps, Volume, attached, missing, several};
use super::{Changer, ids, is_absent, read_app, state_in_words};
use crate::act::Consent;
use crate::act::service::{absolute, after, consents, done, failed, until};
use crate::failure::Failure;
use crate::session::encoded;
use crate::text::counted;
use serde_json::Value;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::Preview;

/// How long `wipe` waits for a connected agent to delete the volume.
const DELETION_TIMEOUT: Duration = Duration::from_secs(20);

impl<'c> Changer<'c, '_, '_> {
    /// Selects the volumes for `undelete NAME`: one volume by id, or those most recently detached
    /// from an app.
    fn taken(&self, name: &str) -> Result<Vec<&'c Volume>, Failure> {
        let is_meant = |one: &&Volume| one.id == name || one.app_id == absolute(name);
        let mut taken = Vec::from_iter(self.all.iter().filter(is_meant));
        let app = &taken.first().ok_or_else(|| missing(name))?.app_id;
        taken.retain(|one| one.is_kept());
        if taken.iter().any(|one| one.state == "unknown") {
            // Do not pick the newest volume if some are in the state `unknown`: the time when such
            // a volume was discovered says nothing about the age of its data.
            taken.retain(|one| one.state == "unknown");
            return match taken.len() {
                1 => Ok(taken),
                _ => Err(several(app, "specify one by its ID")),
            };
        }
        let Some(latest) = taken.iter().map(|one| one.kept_since).max() else {
            return Err(failed(format!("{name} has no kept or replaced volume")));
        };
        taken.retain(|one| one.kept_since == latest);
        Ok(taken)
    }

    /// Whether the app has an instance without a volume.
    fn lacks_volume(&mut self, app: &str) -> bool {
        let own = attached(self.all, app).len();
        let found = read_app(self.session, &mut self.service, app);
        found.is_ok_and(|found| own < found.instances as usize)
    }

    /// Whether the app has instances, and each of them has a task on a volume.
    fn runs_all_instances(&mut self, app: &str) -> bool {
        let own = attached(self.all, app);
        let used = own.iter().filter(|one| one.task_id.is_some()).count();
        let found = read_app(self.session, &mut self.service, app);
        found.is_ok_and(|found| used > 0 && used == found.instances as usize)
    }

    /// Fails if any of these volumes is on an unreachable agent, where no task could start.
    pub(super) fn require_agents_of(&mut self, volumes: &[&Volume]) -> Result<(), Failure> {
        for volume in volumes {
            let agent = self.agent(&volume.agent_id)?;
            if is_absent(agent.as_ref()) {
                let id = &volume.id;
                let app = &volume.app_id;
                let place = volume.place();
                let state = state_in_words(agent.as_ref());
                if self.is_named {
                    return Err(failed(format!(
                        "that copy is on {place}, which is {state}, so the apps that mount {app} \
                         would stop. Bring that host back, or scale them to 0 first"
                    )));
                }
                return Err(failed(format!(
                    "{id} is on {place}, which is {state}, so {app} would stop. Bring that host \
                     back, or scale {app} to 0 first"
                )));
            }
        }
        Ok(())
    }

    pub fn take_back(&mut self, name: &str, named: &[String], steps: Steps) -> Result<(), Failure> {
        let taken = self.taken(name)?;
        let app = &taken[0].app_id;
        let is_unknown = taken[0].state == "unknown";
        // If a volume in the state `unknown` is recovered for an app that has an instance without a
        // volume, replace nothing. The app's existing volumes may belong to its other instances.
        let replaced = if named.is_empty() && is_unknown && self.lacks_volume(app) {
            Vec::new()
        } else if named.is_empty() && taken.iter().all(|one| one.number.is_some()) {
            let mut own = attached(self.all, app);
            own.retain(|current| taken.iter().any(|one| one.number == current.number));
            own
        } else {
            self.replaced(app, named, taken.len())?
        };
        if replaced.iter().any(|one| one.task_id.is_some()) {
            self.require_agents_of(&taken)?;
        }
        let returns = |one: &&Volume| format!("{} on {} is recovered.", one.id, one.place());
        let mut effects = Vec::from_iter(taken.iter().map(returns));
        if let ([new], [old]) = (&taken[..], &replaced[..])
            && let Some((had, gets)) = new.number.zip(old.number)
            && had != gets
        {
            effects.push(format!(
                "It had the number {had}, and gets the number {gets}."
            ));
        }
        if is_unknown {
            effects.push(format!("The other unknown volumes of {app} are kept."));
            let is_numbered = |one: &Volume| one.app_id == *app && one.number.is_some();
            if replaced.is_empty() && taken[0].number.is_none() && self.all.iter().any(is_numbered)
            {
                effects.push(String::from(
                    "Its number is unknown, so it gets the lowest free one. Recover such volumes \
                     in the order of their numbers.",
                ));
            }
        } else if let Some(latest) = taken[0].kept_since {
            let since = latest.near(self.session.now());
            effects.push(if taken[0].state == "lost" {
                format!(
                    "The app has continued without it since {since} UTC. If its task kept \
                     running on the lost host, it also has later writes."
                )
            } else {
                format!("The data is as it was at {since} UTC.")
            });
        }
        for volume in &replaced {
            effects.extend(self.describe(volume)?.effects());
            let warning = self.surplus_warning(volume);
            effects.extend(warning.and_then(|warning| warning.text(app, self.session.now())));
        }
        if replaced.is_empty() && !is_unknown {
            effects.push(format!(
                "If {app} does not exist, it is recreated with its last definition."
            ));
        }
        let count = counted(taken.len(), "volumes");
        let preview = Preview {
            title: format!("Recover {count} of {app}?"),
            effects,
            ..Preview::default()
        };
        if !consents(self.session, &preview, steps.consent)? {
            return Ok(());
        }
        // Force the change, because the app's deployment may be blocked until its unknown volumes
        // are resolved.
        self.attach(&ids(&taken), &replaced, steps.force || is_unknown)?;
        let mut text = format!("Recovered {count} of {app}.");
        let all = super::read(self.session, &mut self.service)?;
        if (all.iter()).any(|one| one.app_id == *app && one.state == "unknown") {
            text.push_str(
                " The app is waiting until you recover, set aside or wipe its other unknown \
                     volumes.",
            );
        } else {
            self.until_serving(app, steps.timeout)?;
            text.push_str(&self.unused_note(app, &ids(&taken)));
        }
        done(self.session, steps.consent, &text)
    }

    /// Returns a sentence for each `recovered` volume if the app runs only on other volumes.
    fn unused_note(&mut self, app: &str, recovered: &[&str]) -> String {
        // The recovery has succeeded, even if the volumes cannot be listed.
        let all = super::read(self.session, &mut self.service).unwrap_or_default();
        let own = attached(&all, app);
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

    pub fn set_aside(&mut self, volume: &Volume, consent: Consent) -> Result<(), Failure> {
        let id = &volume.id;
        let app = &volume.app_id;
        let mut effects = vec![format!(
            "The volume is kept until you wipe it. `tepui volumes undelete {id}` recovers it."
        )];
        let mut typed = None;
        if volume.is_attached() {
            if volume.task_id.is_some() && !is_absent(self.agent(&volume.agent_id)?.as_ref()) {
                return Err(failed(format!("a task uses {id}: scale {app} down first")));
            }
            let own = attached(self.all, app);
            if volume.task_id.is_none() && self.runs_all_instances(app) {
                effects.push(format!(
                    "No instance uses it: {app} keeps running on its other volumes."
                ));
            } else if own.iter().any(|one| one.id != *id && one.task_id.is_none()) {
                effects.push(format!(
                    "Its instance starts on an idle volume of {app}, with that volume's data. If \
                     other instances need all of those, it starts on a new, EMPTY volume."
                ));
            } else {
                effects.push("Its instance starts on a new, EMPTY volume.".into());
            }
            typed = Some(app.clone());
        } else if volume.state == "unknown" && self.lacks_volume(app) {
            effects.push(format!(
                "Once no volume of {app} is unknown, it starts on a new, EMPTY volume."
            ));
            typed = Some(app.clone());
        }
        let preview = Preview {
            title: format!("Set the volume of {app} on {} aside?", volume.place()),
            effects,
            typed,
            ..Preview::default()
        };
        if consents(self.session, &preview, consent)? {
            let path = format!("/v2/volumes/{}/set-aside", encoded(id));
            self.call("POST", &path, &Value::Null)?;
            done(self.session, consent, &format!("Set {id} aside."))?;
        }
        Ok(())
    }

    pub fn wipe(&mut self, volume: &Volume, consent: Consent) -> Result<(), Failure> {
        let id = &volume.id;
        let app = &volume.app_id;
        if volume.task_id.is_some() {
            return Err(failed(format!("a task uses {id}: scale {app} down first")));
        }
        let state = &volume.state;
        let place = volume.place();
        let preview = Preview {
            title: format!("Wipe the {state} volume of {app} on {place}?"),
            effects: vec!["Its data is deleted. This cannot be undone.".into()],
            typed: Some(app.clone()),
            ..Preview::default()
        };
        if !consents(self.session, &preview, consent)? {
            return Ok(());
        }
        self.destroy(id)?;
        let text = if self.is_deleted(volume) {
            format!("Wiped {id}.")
        } else {
            format!(
                "{id} is not deleted yet: that happens when the agent on {place} is in use again."
            )
        };
        done(self.session, consent, &text)
    }

    /// Waits until the agent has deleted a volume. Does not wait if the agent is unreachable.
    pub(super) fn is_deleted(&mut self, volume: &Volume) -> bool {
        let agent = self.agent(&volume.agent_id);
        let is_away = agent.is_ok_and(|agent| is_absent(agent.as_ref()));
        let end = after(self.session, DELETION_TIMEOUT);
        let deleted = until(self.session, end, |session| {
            let listed: Listed = self.service.get(session, "/v2/volumes")?;
            let mut pending = listed.deleting.iter().chain(&listed.named_deleting);
            let is_pending = pending.any(|one| one.id == volume.id);
            Ok(match is_pending && !is_away {
                true => Continue("the agent has not deleted the volume yet".into()),
                false => Break(!is_pending),
            })
        });
        deleted.unwrap_or(false)
    }
}
