//! Changes of volumes. Data is copied only into a spare, which then replaces the app's volume in
//! one step of the scheduler. So the app has the whole old data or the whole new data, wherever a
//! command ends.

use super::transfer::{Endpoint, Origin, unreadable};
use super::{Steps, Volume, attached, missing, read, several};
use crate::act::service::{
    Service, absolute, advised, after, app_path, consents, done, failed, until,
};
use crate::act::{Consent, agents};
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::text::{command, counted};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::ControlFlow::{Break, Continue};
use std::path::Path;
use tepui_page::act::Preview;
use tepui_page::model::milli;
use tepui_page::schedulers::App;
use tepui_page::view::AgentRow;

const KEPT: &str = "is kept for at least a day: `tepui volumes take-back` returns to it";

pub struct Changer<'c, 'a, 'w> {
    pub session: &'c mut Session<'a, 'w>,
    pub service: Service,
    /// The volumes when the command began.
    pub all: &'c [Volume],
}

fn read_app(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    app: &str,
) -> Result<App, Failure> {
    #[derive(Deserialize)]
    struct Found {
        app: App,
    }
    let path = format!("{}?embed=tepui", app_path(app));
    Ok(service.get::<Found>(session, &path)?.app)
}

fn ids<'v>(volumes: &[&'v Volume]) -> Vec<&'v str> {
    volumes.iter().map(|one| one.id.as_str()).collect()
}

fn replacing(volume: &&Volume) -> String {
    let (id, place) = (&volume.id, volume.place());
    let ends = volume.task_id.as_ref().map_or("", |_| " Its task ends.");
    format!("The volume {id} on {place} is replaced, and {KEPT}.{ends}")
}

impl<'c> Changer<'c, '_, '_> {
    fn agrees(
        &mut self,
        title: String,
        effects: Vec<String>,
        consent: Consent,
    ) -> Result<bool, Failure> {
        let preview = Preview {
            title,
            effects,
            ..Preview::default()
        };
        consents(self.session, &preview, consent)
    }

    fn call(&mut self, method: &str, path: &str, body: &Value) -> Result<Value, Failure> {
        let answer = self.service.call(self.session, method, path, body)?;
        self.session.parsed(&answer)
    }

    fn tell(&mut self, text: &str) {
        let text = self.session.shown(text);
        self.session.hint(format_args!("{text}"));
    }

    /// Fails before any data is copied if the app is missing, or a deployment locks it.
    fn unlocked(&mut self, app: &str, steps: Steps) -> Result<u32, Failure> {
        let path = format!("{}?embed=tepui", app_path(app));
        let found = &self.call("GET", &path, &Value::Null)?["app"];
        if !steps.force && found["deployments"][0].is_object() {
            return Err(failed(format!(
                "{app} is being deployed: wait, or add --force"
            )));
        }
        Ok(found["instances"].as_u64().unwrap_or(0) as u32)
    }

    /// The volumes of `app` that `count` others replace: those that are named, or else all.
    fn replaced(
        &self,
        app: &str,
        named: &[String],
        count: usize,
    ) -> Result<Vec<&'c Volume>, Failure> {
        let own = attached(self.all, app);
        if named.is_empty() && own.len() > count {
            return Err(several(app, "choose with --replace ID"));
        }
        let find = |id: &String| {
            let found = own.iter().copied().find(|one| one.id == *id);
            found.ok_or_else(|| failed(format!("{id} is no volume of an instance of {app}")))
        };
        match named {
            [] => Ok(own),
            named => named.iter().map(find).collect(),
        }
    }

    /// Waits until a volume is as `holds` requires.
    fn until_volume(
        &mut self,
        (id, why): (&str, &str),
        steps: Steps,
        holds: fn(&Volume) -> bool,
    ) -> Result<Volume, Failure> {
        let end = after(self.session, steps.timeout);
        let found = until(self.session, end, |session| {
            let mut all = read(session, &mut self.service)?.into_iter();
            Ok(match all.find(|one| one.id == id) {
                Some(volume) if !holds(&volume) => Continue(why.to_owned()),
                found => Break(found),
            })
        });
        found?.ok_or_else(|| failed(format!("the volume {id} was destroyed meanwhile")))
    }

    /// Makes a spare, and lets `fill` write to it. Returns its id. If anything fails, the spare is
    /// wiped.
    fn with_spare(
        &mut self,
        (app, agent_id): (&str, &str),
        steps: Steps,
        fill: impl FnOnce(&mut Self, &Endpoint) -> Result<(), Failure>,
    ) -> Result<String, Failure> {
        let wanted = json!({ "appId": app, "agentId": agent_id });
        let made = self.call("POST", "/v2/volumes", &wanted)?;
        let id = made["id"].as_str().unwrap_or_default();
        let why = "the agent has not offered the space for a new volume: see `tepui agents`";
        let spare = self.until_volume((id, why), steps, |one| one.state == "spare");
        let target = spare.and_then(|spare| Endpoint::of(self.session, &self.service, &spare));
        let filled = target.and_then(|target| fill(self, &target));
        if filled.is_err() {
            // If this fails too, the scheduler deletes it after a day.
            let _ = self.destroy(id);
        }
        filled.map(|()| id.to_owned())
    }

    fn destroy(&mut self, id: &str) -> Result<(), Failure> {
        let path = format!("/v2/volumes/{}", encoded(id));
        self.call("DELETE", &path, &Value::Null).map(drop)
    }

    /// After a failure nothing is wiped, because the scheduler may have made the change.
    fn attach(
        &mut self,
        volumes: &[&str],
        replaced: &[&Volume],
        force: bool,
    ) -> Result<(), Failure> {
        let change = json!({ "volumes": volumes, "replace": ids(replaced) });
        let attached = self.call(
            "POST",
            &format!("/v2/volumes/attach?force={force}"),
            &change,
        );
        let advice = "No data was lost: `tepui volumes` shows which volume the app has";
        attached.map(drop).map_err(|why| advised(&why, advice))
    }

    /// Waits until all instances of an app serve, and none on a replaced volume.
    fn until_serving(&mut self, id: &str, steps: Steps) -> Result<(), Failure> {
        let end = after(self.session, steps.timeout);
        let served = until(self.session, end, |session| {
            let is_ending = |one: &Volume| !one.is_attached() && one.task_id.is_some();
            let all = read(session, &mut self.service)?;
            if all.iter().any(|one| one.app_id == id && is_ending(one)) {
                return Ok(Continue(
                    "the task on the replaced volume has not ended".into(),
                ));
            }
            let app = read_app(session, &mut self.service, id)?;
            Ok(match app.progress.serving >= app.instances {
                true => Break(()),
                false => Continue(app.progress.why.clone().unwrap_or_else(|| app.summary())),
            })
        });
        let advice = format!("{id} has the volume, and the scheduler goes on");
        served.map_err(|why| advised(&why, &self.session.shown(&advice)))
    }

    /// A sentence about the spares that an interrupted command has left.
    fn leftovers(&self, app: &str) -> impl Iterator<Item = String> {
        let spares = self.all.iter().filter(|one| one.state == "spare");
        spares.filter(move |one| one.app_id == app).map(|one| {
            let wipe = command(&["volumes", "wipe", &one.id]);
            format!(
                "An earlier spare takes space on {}: `{wipe}` frees it.",
                one.place()
            )
        })
    }

    pub fn restore(
        &mut self,
        app: &str,
        file: &Path,
        (agent, named): (Option<&str>, &[String]),
        steps: Steps,
    ) -> Result<(), Failure> {
        // The file is read again if the agent is not ready, which a pipe would not allow.
        if !file
            .metadata()
            .map_err(|why| unreadable(file, &why))?
            .is_file()
        {
            return Err(failed(format!("{} is no file", file.display())));
        }
        self.unlocked(app, steps)?;
        let replaced = self.replaced(app, named, 1)?;
        let (agent_id, place) = match (agent, replaced.first()) {
            (Some(name), _) => {
                let agent = agents::named(self.session, name)?;
                (agent.agent_id.to_string(), agent.hostname.to_string())
            }
            (None, Some(volume)) => (volume.agent_id.clone(), volume.place()),
            (None, None) => return Err(failed(format!("{app} has no volume yet: add --agent"))),
        };
        let mut effects = vec![format!("A new volume on {place} gets the file's data.")];
        effects.extend(replaced.iter().map(replacing).chain(self.leftovers(app)));
        let title = format!("Restore {app} from {}?", file.display());
        if !self.agrees(title, effects, steps.consent)? {
            return Ok(());
        }
        self.tell(&format!(
            "Copying to {place}. {app} keeps its present data until that is done."
        ));
        let spare = self.with_spare((app, &agent_id), steps, |this, target| {
            (this.service.runtime).block_on(target.fill(&Origin::File(file)))
        });
        let spare = spare.map_err(|why| advised(&why, "Nothing was changed"))?;
        self.attach(&[&spare], &replaced, steps.force)?;
        self.until_serving(app, steps)?;
        let text = format!("Restored {app} on {place}.");
        done(self.session, steps.consent, &text)
    }

    pub fn take_back(&mut self, name: &str, named: &[String], steps: Steps) -> Result<(), Failure> {
        let is_meant = |one: &&Volume| one.id == name || one.app_id == absolute(name);
        let mut taken = Vec::from_iter(self.all.iter().filter(is_meant));
        let app = &taken.first().ok_or_else(|| missing(name))?.app_id;
        taken.retain(|one| one.can_be_taken_back());
        let Some(latest) = taken.iter().map(|one| one.kept_since).max() else {
            return Err(failed(format!("{name} has no kept or replaced volume")));
        };
        taken.retain(|one| one.kept_since == latest);
        let replaced = self.replaced(app, named, taken.len())?;
        let since = latest.unwrap_or_default().near(self.session.now());
        let returns = |one: &&Volume| format!("{} on {} returns.", one.id, one.place());
        let mut effects = Vec::from_iter(taken.iter().map(returns));
        effects.push(format!("The data is as it was at {since} UTC."));
        effects.extend(replaced.iter().map(replacing));
        if replaced.is_empty() {
            effects.push(format!("If {app} does not exist, it is created as it was."));
        }
        let count = counted(taken.len(), "volumes");
        if !self.agrees(
            format!("Take back {count} of {app}?"),
            effects,
            steps.consent,
        )? {
            return Ok(());
        }
        self.attach(&ids(&taken), &replaced, steps.force)?;
        self.until_serving(app, steps)?;
        let text = format!("Took back {count} of {app}.");
        done(self.session, steps.consent, &text)
    }

    pub fn relocate(&mut self, old: &Volume, agent: &str, steps: Steps) -> Result<(), Failure> {
        let (app, agent) = (&*old.app_id, agents::named(self.session, agent)?);
        let (from, to) = (old.place(), &agent.hostname);
        if *agent.agent_id == old.agent_id {
            let text = format!("The volume of {app} is on {to} already.");
            return done(self.session, steps.consent, &text);
        }
        let instances = self.unlocked(app, steps)?;
        self.refuse_autoscaled(app)?;
        let (mut own, source) = (
            attached(self.all, app),
            Endpoint::of(self.session, &self.service, old)?,
        );
        own.retain(|one| one.id != old.id);
        // The instances that go on. One more could start on the volume while it is copied.
        let running = own.iter().filter(|one| one.task_id.is_some()).count();
        let others = instances.min(running as u32);
        let mut effects = vec![format!("The volume on {from} {KEPT}.")];
        if others < instances {
            self.refuse_full(app, &agent)?;
            effects.insert(
                0,
                "Its instance is stopped while the data is copied.".into(),
            );
        }
        effects.extend(self.leftovers(app));
        let title = format!("Move the volume of {app} from {from} to {to}?");
        if !self.agrees(title, effects, steps.consent)? {
            return Ok(());
        }
        let start = command(&["scale", app, &instances.to_string()]);
        let start = format!("`{start}` starts the app again");
        let mut is_stopped = false;
        let spare = self.with_spare((app, &agent.agent_id), steps, |this, target| {
            is_stopped = others < instances;
            if is_stopped {
                this.tell(&format!(
                    "If this is interrupted, the data stays whole: repeat it, and {start}."
                ));
            }
            let version = this.stop(old, (instances, others), steps)?;
            this.tell(&format!("Copying from {from} to {to}."));
            (this.service.runtime).block_on(target.fill(&Origin::Volume(&source)))?;
            // The source agent has watched for tasks only until it had read the data.
            match read_app(this.session, &mut this.service, app)?.version == version {
                true => Ok(()),
                false => Err(failed(format!("{app} was changed during the copy"))),
            }
        });
        let spare = spare.map_err(|why| advised(&why, &format!("The data stays on {from}")));
        // The deployment that has stopped the instance may not have ended.
        let moved = spare.and_then(|spare| self.attach(&[&spare], &[old], true));
        if is_stopped && let Err(why) = self.start(app, (others, instances)) {
            return Err(advised(&moved.err().unwrap_or(why), &start));
        }
        moved?;
        let back = "`tepui volumes take-back` returns it to the former volume";
        (self.until_serving(app, steps)).map_err(|why| advised(&why, back))?;
        // For example, an interrupted move has stopped the instance.
        let idle = if is_stopped {
            ""
        } else {
            " It has no instance: `tepui scale` starts one."
        };
        let text = format!("Moved the volume of {app} to {to}.{idle}");
        done(self.session, steps.consent, &text)
    }

    /// The instance would be stopped, and could not start again.
    fn refuse_full(&mut self, app: &str, agent: &AgentRow) -> Result<(), Failure> {
        let needs = read_app(self.session, &mut self.service, app)?;
        let (total, given) = (agent.total, agent.given);
        let short = [
            ("CPUs", milli(needs.cpus) > total.cpus - given.cpus),
            ("memory", milli(needs.mem) > total.mem - given.mem),
        ];
        match short.iter().find(|(_, is_short)| *is_short) {
            Some((what, _)) => Err(failed(format!(
                "{} lacks free {what} for an instance of {app}: see `tepui agents`",
                agent.hostname
            ))),
            None => Ok(()),
        }
    }

    /// A request could wake such an app on its old volume, and its writes would not be copied.
    fn refuse_autoscaled(&mut self, app: &str) -> Result<(), Failure> {
        let path = format!("{}?embed=tepui", app_path(app));
        if self.call("GET", &path, &Value::Null)?["app"]["tepui"]["autoscale"].is_null() {
            return Ok(());
        }
        let stop = command(&["scale", app, "0"]);
        let text = format!("{app} scales by its load: suspend it first, with `{stop}`");
        Err(failed(text))
    }

    /// Scales the app down so that no task is or will be on the volume. Returns the app's version.
    fn stop(
        &mut self,
        volume: &Volume,
        (mut instances, others): (u32, u32),
        steps: Steps,
    ) -> Result<String, Failure> {
        let app = &volume.app_id;
        if let Some(task) = &volume.task_id {
            let (task, force) = (encoded(task), steps.force);
            let path = format!("{}/tasks/{task}?scale=true&force={force}", app_path(app));
            self.call("DELETE", &path, &Value::Null)?;
            instances = instances.saturating_sub(1);
        }
        if others < instances {
            self.scale(app, others)?;
        }
        let version = read_app(self.session, &mut self.service, app)?.version;
        let waiting = (volume.id.as_str(), "the task on the volume has not ended");
        self.until_volume(waiting, steps, |one| one.task_id.is_none())?;
        Ok(version)
    }

    /// Takes back [`Changer::stop`], unless a user has scaled the app otherwise.
    fn start(&mut self, app: &str, (stopped, instances): (u32, u32)) -> Result<(), Failure> {
        let now = read_app(self.session, &mut self.service, app)?.instances;
        match (stopped..instances).contains(&now) {
            true => self.scale(app, instances),
            false => Ok(()),
        }
    }

    fn scale(&mut self, app: &str, instances: u32) -> Result<(), Failure> {
        // The deployment of this command's former step may not have ended.
        let path = format!("{}?force=true", app_path(app));
        let change = json!({ "instances": instances });
        self.call("PUT", &path, &change).map(drop)
    }

    pub fn wipe(&mut self, volume: &Volume, consent: Consent) -> Result<(), Failure> {
        let (id, app) = (&volume.id, &volume.app_id);
        if volume.task_id.is_some() {
            return Err(failed(format!("a task uses {id}: scale {app} down first")));
        }
        let (state, place) = (&volume.state, volume.place());
        let preview = Preview {
            title: format!("Wipe the {state} volume of {app} on {place}?"),
            effects: vec!["Its data is deleted. This cannot be taken back.".into()],
            typed: Some(app.clone()),
            ..Preview::default()
        };
        if consents(self.session, &preview, consent)? {
            self.destroy(id)?;
            done(self.session, consent, &format!("Wiped {id}."))?;
        }
        Ok(())
    }
}
