//! `undelete`, `set-aside` and `wipe` for named volumes.

use super::super::named::{copy, several, unknown};
use super::super::{Listed, Steps, Volume};
use super::{Changer, is_absent, read_app};
use crate::act::Consent;
use crate::act::service::{advised, after, consents, done, failed, until};
use crate::failure::Failure;
use crate::session::encoded;
use serde_json::Value;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::schedulers::named_volumes::NamedVolume;

const STARTS_EMPTY: &str = "Its group still defines the volume, so its apps get a new, EMPTY one.";

/// The copy in words that can follow a verb.
fn described(copy: &Volume) -> String {
    let name = copy.owner();
    let place = copy.place();
    match copy.is_current() {
        true => format!("the volume {name} on {place}"),
        false => format!("the {} copy of {name} on {place}", copy.state),
    }
}

fn in_use(copy: &Volume) -> Failure {
    let users = match NamedVolume::from(copy).users() {
        users if users.is_empty() => String::from("its apps"),
        users => users,
    };
    failed(format!(
        "a task uses {}: stop {users} first",
        described(copy)
    ))
}

impl<'c> Changer<'c, '_, '_> {
    /// Selects a copy by its ID, or the one that a volume has lost most recently.
    fn earlier_copy(&self, name: &str) -> Result<&'c Volume, Failure> {
        let is_meant = |one: &&Volume| one.id == name || one.owner() == name;
        let mut found = Vec::from_iter(self.all.iter().filter(is_meant));
        let name = found.first().copied().ok_or_else(|| unknown(name))?.owner();
        found.retain(|one| one.is_kept());
        if found.iter().any(|one| one.state == "unknown") {
            // The time when such a copy was discovered says nothing about the age of its data.
            found.retain(|one| one.state == "unknown");
        } else if found.iter().any(|one| one.is_current()) {
            found.retain(|one| one.is_current());
        } else {
            let latest = found.iter().map(|one| one.kept_since).max();
            found.retain(|one| Some(one.kept_since) == latest);
        }
        match found[..] {
            [one] => Ok(one),
            [] => Err(failed(format!("the volume {name} has no earlier copy"))),
            _ => Err(several(name)),
        }
    }

    pub fn take_back_named(&mut self, name: &str, steps: Steps) -> Result<(), Failure> {
        let taken = self.earlier_copy(name)?;
        let name = taken.owner();
        let replaced = super::attached(self.all, name);
        if replaced.iter().any(|one| one.task_id.is_some()) {
            self.require_agents_of(&[taken])?;
        }
        let mut effects = Vec::new();
        if let Some(since) = taken.kept_since.filter(|_| taken.state != "unknown") {
            let since = since.near(self.session.now());
            effects.push(format!("No new task has used it since {since} UTC."));
        }
        for old in &replaced {
            effects.push(format!(
                "The current copy on {} is replaced, and the tasks that mount it are stopped. It \
                 is kept until you wipe it.",
                old.place()
            ));
            if old.agent_id != taken.agent_id {
                effects.push(String::from(
                    "An app that mounts further volumes waits until they are on the same host.",
                ));
            }
        }
        if replaced.is_empty() {
            effects.push(format!(
                "If its group does not define {name}, it is added again."
            ));
            let mut others = self.all.iter().filter(|one| one.id != taken.id);
            if others.any(|one| one.owner() == name && one.state == "unused") {
                effects.push("The unused copy is replaced. It is kept until you wipe it.".into());
            }
        }
        let preview = Preview {
            title: format!("Recover {}?", described(taken)),
            effects,
            ..Preview::default()
        };
        if !consents(self.session, &preview, steps.consent)? {
            return Ok(());
        }
        self.attach(
            &[&taken.id],
            &replaced,
            steps.force || taken.state == "unknown",
        )?;
        self.until_mounted(taken, steps.timeout)?;
        done(
            self.session,
            steps.consent,
            &format!("Recovered the volume {name}."),
        )
    }

    /// Waits until the apps that mount a recovered copy run on it.
    fn until_mounted(&mut self, taken: &Volume, timeout: Duration) -> Result<(), Failure> {
        let name = taken.owner();
        let out_of_reach = self.out_of_reach(name);
        let end = after(self.session, timeout);
        let service = &mut self.service;
        let waited = until(self.session, end, |session| {
            let mut copies = service.get::<Listed>(session, "/v2/volumes")?.named_volumes;
            copies.retain(|one| one.owner() == name && !out_of_reach.contains(&*one.id));
            if copies
                .iter()
                .any(|one| one.id != taken.id && one.task_id.is_some())
            {
                return Ok(Continue(
                    "a task on the replaced copy has not stopped yet".into(),
                ));
            }
            for mount in copies
                .iter()
                .flat_map(|one| &one.named)
                .flat_map(|one| &one.apps)
            {
                let app = read_app(session, service, &mount.id)?;
                if app.progress.serving < app.instances {
                    let why = app.progress.why.clone().unwrap_or_else(|| app.summary());
                    return Ok(Continue(format!("{}: {why}", app.id)));
                }
            }
            Ok(Break(()))
        });
        let advice = format!("{name} has the data, and the scheduler continues to start its apps");
        waited.map_err(|why| advised(&why, &self.session.shown(&advice)))
    }

    pub fn set_aside_named(&mut self, name: &str, consent: Consent) -> Result<(), Failure> {
        let copy = copy(self.all, name)?;
        if copy.task_id.is_some() && !is_absent(self.agent(&copy.agent_id)?.as_ref()) {
            return Err(in_use(copy));
        }
        let what = described(copy);
        let mut preview = Preview {
            title: format!("Set {what} aside?"),
            effects: vec![
                "The data is kept until you wipe it. `tepui volumes undelete` recovers it.".into(),
            ],
            ..Preview::default()
        };
        if copy.is_attached() {
            preview.effects.push(STARTS_EMPTY.into());
            preview.typed = Some(copy.owner().to_owned());
        }
        if consents(self.session, &preview, consent)? {
            let path = format!("/v2/volumes/{}/set-aside", encoded(&copy.id));
            self.call("POST", &path, &Value::Null)?;
            done(self.session, consent, &format!("Set {what} aside."))?;
        }
        Ok(())
    }

    pub fn wipe_named(&mut self, name: &str, consent: Consent) -> Result<(), Failure> {
        let copy = copy(self.all, name)?;
        if copy.task_id.is_some() {
            return Err(in_use(copy));
        }
        let name = copy.owner();
        let what = described(copy);
        let mut effects = vec![String::from("Its data is deleted. This cannot be undone.")];
        if copy.is_attached() {
            effects.push(STARTS_EMPTY.into());
        }
        if self
            .all
            .iter()
            .any(|one| one.owner() == name && one.id != copy.id)
        {
            effects.push(format!("The other copies of {name} stay."));
        }
        let preview = Preview {
            title: format!("Wipe {what}?"),
            effects,
            typed: Some(name.to_owned()),
            ..Preview::default()
        };
        if !consents(self.session, &preview, consent)? {
            return Ok(());
        }
        // By its ID, in case the name stands for another copy by now.
        self.destroy(&copy.id)?;
        let text = match self.is_deleted(copy) {
            true => format!("Wiped {what}."),
            false => format!("The agent deletes {what} when it is in use again."),
        };
        done(self.session, consent, &text)
    }
}
