//! `restore` and `move` for a cluster in which a node runs release 0.3.0, and so has no operations.
//! The command then takes each step itself, and the data passes through it.
//!
//! Data is only ever copied into a spare volume, which the scheduler then swaps in atomically.
//! Wherever the command is interrupted, the app has either all the old data or all the new data.

mod backups;
mod checks;
mod cleanup;
mod record;

pub use cleanup::Cleanup;

use super::super::transfer::{Endpoint, Origin};
use super::waiter::Waiter;
use super::{Changer, Choices, Steps, Volume, attached, is_absent, read, read_app, state_in_words};
use crate::act::agents;
use crate::act::service::{Service, advised, app_path, consents, done, failed};
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::text::command;
use checks::Demand;
use cleanup::{Attempt, Leftovers};
use record::{Source, Stopped};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::ControlFlow::{Break, Continue};
use std::path::Path;
use tepui_api::change::data::{PlannedVolume, VolumePlan, Warning, Work};
use tepui_api::schedulers::App;
use tepui_api::view::AgentRow;

/// A validated request to restore a volume from an archive: the agent to restore to, and the
/// existing volumes that it replaces.
struct Restore<'v> {
    target: AgentRow,
    replaced: Vec<&'v Volume>,
}

/// A move that has passed all checks.
struct Move<'v> {
    old: &'v Volume,
    source: Endpoint,
    target: AgentRow,
    /// The app's number of instances when the command began.
    instances: u32,
    /// How the app is scaled down for the copy. `None` if the volume's instance is not running. In
    /// that case, no instance is started after the move.
    stopped: Option<Stopped>,
    force: bool,
}

fn instances(definition: &Value) -> u32 {
    definition["instances"].as_u64().unwrap_or(0) as u32
}

fn scale(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    app: &str,
    instances: u32,
) -> Result<(), Failure> {
    // Use `force`, because the deployment from this command's previous step may still be running.
    let path = format!("{}?force=true", app_path(app));
    let change = json!({ "instances": instances });
    service.call(session, "PUT", &path, &change).map(drop)
}

impl<'c> Changer<'c, '_, '_> {
    pub fn restore_file_client_side(
        &mut self,
        app: &str,
        file: &Path,
        choices: &Choices<'_>,
        mut steps: Steps,
    ) -> Result<(), Failure> {
        let named = Vec::from_iter(choices.replace.map(str::to_owned));
        let leftovers = self.leftovers(app)?;
        // Force the change if an interrupted move scaled the app down, because that deployment may
        // still be running.
        steps.force |= leftovers.stopped.is_some();
        let Restore { target, replaced } = self
            .check_restore(app, choices.agent, &named, &leftovers, steps)
            .map_err(|why| leftovers.added_to(why))?;
        let place = &target.hostname;
        let plan = self.plan_restore(app, &target, &replaced)?;
        let name = file.display().to_string();
        if !self.confirms(plan, Work::RestoreFile(&name), &leftovers, steps)? {
            return Ok(());
        }
        self.tell(&format!(
            "Copying to {place}. {app} keeps its current data until that is done."
        ));
        let path = std::path::absolute(file).unwrap_or_default();
        let copy = (Source::File(path.display().to_string()), Origin::File(file));
        let mut waiter = self.replace_with(copy, &target, &replaced, leftovers, steps)?;
        self.until_serving(app, &mut waiter)?;
        let text = format!("Restored {app} on {place}.");
        done(self.session, steps.consent, &text)
    }

    /// Copies data into a new volume on `target`, which then takes the place of `replaced`.
    fn replace_with(
        &mut self,
        (source, origin): (Source, Origin<'_>),
        target: &AgentRow,
        replaced: &[&Volume],
        leftovers: Leftovers<'_>,
        steps: Steps,
    ) -> Result<Waiter, Failure> {
        self.attempt(leftovers, steps, |this, attempt| {
            attempt.progress.source = Some(source);
            let filled = this.with_spare(attempt, target, |this, attempt, spare| {
                attempt.waiter.run(&this.service, spare.fill(&origin))
            });
            let spare = filled.map_err(|why| advised(&why, "The app's data was not changed"))?;
            this.attach_spare(attempt, &spare, replaced, steps.force)
        })
    }

    fn check_restore(
        &mut self,
        app: &str,
        agent: Option<&str>,
        named: &[String],
        leftovers: &Leftovers<'_>,
        steps: Steps,
    ) -> Result<Restore<'c>, Failure> {
        let definition = self.unlocked(app, steps.force)?;
        let replaced = self.replaced(app, named, 1)?;
        let target = match (agent, replaced.first()) {
            (Some(name), _) => {
                let agent = agents::named_as_target(self.session, name)?;
                self.target(&agent.agent_id, &agent.hostname, "--agent")?
            }
            (None, Some(volume)) => self.target(&volume.agent_id, &volume.place(), "--agent")?,
            (None, None) => return Err(failed(format!("{app} has no volume yet: add --agent"))),
        };
        // On the same agent, the new instance reuses the CPUs and memory of the one that it
        // replaces.
        let stays = replaced.iter().any(|one| one.agent_id == *target.agent_id);
        let runs = instances(&definition) > 0 || leftovers.stopped.is_some();
        let demand = Demand {
            app,
            definition: &definition,
            starts_instance: runs && !stays,
            wiped: &leftovers.spares,
        };
        self.refuse_unfit(&target, &demand)?;
        Ok(Restore { target, replaced })
    }

    /// What the scheduler's dry run would return for a new volume on `target`.
    fn plan(
        &mut self,
        app: &str,
        target: &AgentRow,
        replaced: Option<&Volume>,
        has_instance: bool,
    ) -> Result<VolumePlan, Failure> {
        let mut there = attached(self.all, app);
        there.retain(|one| one.agent_id == *target.agent_id);
        // The scheduler starts an instance where its volume is, whatever its constraints say.
        let stays = replaced.is_some_and(|old| old.agent_id == *target.agent_id);
        let other = there.first().filter(|_| !stays);
        Ok(VolumePlan {
            agent_id: target.agent_id.to_string(),
            agent_name: target.hostname.to_string(),
            volumes: vec![PlannedVolume {
                has_instance,
                replaces: replaced.map(|old| self.describe(old)).transpose()?,
                ..PlannedVolume::default()
            }],
            warnings: Vec::from_iter(other.map(|other| Warning::shares_host(&other.id))),
            ..VolumePlan::default()
        })
    }

    fn plan_restore(
        &mut self,
        app: &str,
        target: &AgentRow,
        replaced: &[&Volume],
    ) -> Result<VolumePlan, Failure> {
        let replaced = replaced.first().copied();
        // The preview of a restore does not mention the instance.
        let mut plan = self.plan(app, target, replaced, false)?;
        let surplus = replaced.and_then(|old| self.surplus_warning(old));
        plan.warnings.extend(surplus);
        Ok(plan)
    }

    /// Shows the preview of a plan and of the cleanup. Returns whether to continue.
    fn confirms(
        &mut self,
        mut plan: VolumePlan,
        work: Work<'_>,
        leftovers: &Leftovers<'_>,
        steps: Steps,
    ) -> Result<bool, Failure> {
        for spare in self.other_spares(leftovers) {
            plan.warnings.push(Warning::other_spare(&spare.id));
        }
        let now = self.session.now();
        let mut preview = plan.describe(work, &leftovers.app, now).preview;
        preview.effects.extend(leftovers.effects());
        consents(self.session, &preview, steps.consent)
    }

    pub fn move_client_side(
        &mut self,
        old: &Volume,
        agent: &AgentRow,
        steps: Steps,
    ) -> Result<(), Failure> {
        let app = &*old.app_id;
        let leftovers = self.leftovers(app)?;
        let order = self
            .check_move(old, agent, &leftovers, steps)
            .map_err(|why| leftovers.added_to(why))?;
        let from = old.place();
        let to = &agent.hostname;
        let plan = self.plan(app, &order.target, Some(old), order.stopped.is_some())?;
        if !self.confirms(plan, Work::Move, &leftovers, steps)? {
            return Ok(());
        }
        let mut waiter = self.attempt(leftovers, steps, |this, attempt| {
            attempt.progress.source = Some(Source::Volume(old.id.clone()));
            let filled = this.with_spare(attempt, &order.target, |this, attempt, spare| {
                this.stop_and_copy(attempt, &order, spare)
            });
            let spare =
                filled.map_err(|why| advised(&why, &format!("The data stays on {from}")))?;
            // Force the change (`true`), because the deployment that stopped the instance may still
            // be running.
            this.attach_spare(attempt, &spare, &[old], true)
        })?;
        let back = "`tepui volumes undelete` switches back to the previous volume";
        (self.until_serving(app, &mut waiter)).map_err(|why| advised(&why, back))?;
        let idle = match order.stopped {
            Some(_) => "",
            None => " It has no instance: `tepui scale` starts one.",
        };
        let text = format!("Moved the volume of {app} to {to}.{idle}");
        done(self.session, steps.consent, &text)
    }

    fn check_move<'v>(
        &mut self,
        old: &'v Volume,
        agent: &AgentRow,
        leftovers: &Leftovers<'_>,
        steps: Steps,
    ) -> Result<Move<'v>, Failure> {
        let app = &*old.app_id;
        // Force the change if an interrupted move scaled the app down, because that deployment may
        // still be running.
        let force = steps.force || leftovers.stopped.is_some();
        let definition = self.unlocked(app, force)?;
        if App::deserialize(&definition).is_ok_and(|app| app.progress.autoscale.is_some()) {
            // A request could wake an autoscaled app on its old volume during the move, and its
            // writes would not be copied.
            let stop = command(&["scale", app, "0"]);
            let text = format!("{app} is autoscaled: suspend it first with `{stop}`");
            return Err(failed(text));
        }
        let instances = instances(&definition);
        let wanted = (leftovers.stopped.as_ref()).map_or(instances, |one| one.instances);
        // Count the instances that keep running. Any extra instance could start on the volume
        // during the copy.
        let others = attached(self.all, app).into_iter();
        let running = others.filter(|one| one.id != old.id && one.task_id.is_some());
        let remaining = instances.min(running.count() as u32);
        // A plain scale-down of such an app stops its highest numbers, which may be the running
        // instances. Only an instance with a task can be stopped by its own number.
        let needs_plain_scale = match old.task_id {
            Some(_) => remaining + 1 < instances,
            None => remaining < instances,
        };
        let of_app_and_pod = [&definition, &definition["tepui"]["spec"]];
        let has_identity = of_app_and_pod
            .iter()
            .any(|own| own["stableIdentity"] == true);
        if needs_plain_scale && has_identity {
            let stop = command(&["scale", app, "0"]);
            return Err(failed(format!(
                "an instance of {app} is not running, and could start during the copy: wait for \
                 it, or suspend the app first with `{stop}`"
            )));
        }
        let stopped = (remaining < wanted).then_some(Stopped {
            instances: wanted,
            remaining,
            version: None,
        });
        let target = self.target(&agent.agent_id, &agent.hostname, "--to")?;
        let demand = Demand {
            app,
            definition: &definition,
            starts_instance: stopped.is_some(),
            wiped: &leftovers.spares,
        };
        self.refuse_unfit(&target, &demand)?;
        Ok(Move {
            old,
            source: self.readable(old)?,
            target,
            instances,
            stopped,
            force,
        })
    }

    /// Fails unless this user can download the volume from its agent.
    fn readable(&mut self, volume: &Volume) -> Result<Endpoint, Failure> {
        let agent = self.settled_agent(&volume.agent_id)?;
        if is_absent(agent.as_ref()) {
            let restore = command(&["volumes", "restore", &volume.app_id, "FILE"]);
            return Err(failed(format!(
                "the data is on {}, which is {}: bring it back, or restore a saved file with \
                 `{restore} --agent AGENT`",
                volume.place(),
                state_in_words(agent.as_ref())
            )));
        }
        let source = Endpoint::of(self.session, &self.service, volume)?;
        self.service.runtime.block_on(source.check_readable())?;
        Ok(source)
    }

    /// Creates a spare volume, lets `fill` write to it, and returns its id. Wipes the spare on
    /// failure.
    fn with_spare(
        &mut self,
        attempt: &mut Attempt,
        agent: &AgentRow,
        fill: impl FnOnce(&mut Self, &mut Attempt, &Endpoint) -> Result<(), Failure>,
    ) -> Result<String, Failure> {
        let wanted = json!({ "appId": attempt.progress.app, "agentId": &*agent.agent_id });
        let made = self.call("POST", "/v2/volumes", &wanted)?;
        let id = made["id"].as_str().unwrap_or_default();
        attempt.progress.spare = Some(id.to_owned());
        attempt.store();
        let why = "the agent has not offered the space for a new volume: see `tepui agents` and \
                   `tepui volumes`";
        let spare = self.until_volume(id, why, &mut attempt.waiter, |one| one.state == "spare");
        let target = spare.and_then(|spare| Endpoint::of(self.session, &self.service, &spare));
        let filled = target.and_then(|target| fill(self, attempt, &target));
        // If the wipe fails too, the next command retries it. Otherwise the scheduler deletes the
        // spare volume after a day.
        if filled.is_err() && self.wipe_spare(id).is_ok() {
            attempt.progress.spare = None;
        }
        filled.map(|()| id.to_owned())
    }

    fn attach_spare(
        &mut self,
        attempt: &mut Attempt,
        spare: &str,
        replaced: &[&Volume],
        force: bool,
    ) -> Result<(), Failure> {
        attempt.store_version(None);
        self.attach(&[spare], replaced, force)?;
        attempt.progress.spare = None;
        Ok(())
    }

    fn stop_and_copy(
        &mut self,
        attempt: &mut Attempt,
        order: &Move<'_>,
        spare: &Endpoint,
    ) -> Result<(), Failure> {
        let old = order.old;
        let app = &order.old.app_id;
        attempt.waiter.check(&self.service)?;
        attempt.progress.stopped.clone_from(&order.stopped);
        attempt.store();
        if let Some(start) = attempt.how_to_start() {
            self.tell(&format!(
                "If this command is killed, no data is lost: repeat it on this host, or {start}."
            ));
        }
        self.scale_down(order)?;
        let version = read_app(self.session, &mut self.service, app)?.version;
        attempt.store_version(Some(&version));
        let why = "the task on the volume has not stopped yet";
        self.until_volume(&old.id, why, &mut attempt.waiter, |one| {
            one.task_id.is_none()
        })?;
        let from = old.place();
        let to = &order.target.hostname;
        self.tell(&format!("Copying from {from} to {to}."));
        let origin = Origin::Volume(&order.source);
        attempt.waiter.run(&self.service, spare.fill(&origin))?;
        // Verify that the app did not change during the copy. The source agent detects tasks on the
        // volume only while it is reading the data.
        if read_app(self.session, &mut self.service, app)?.version != version {
            return Err(failed(format!("{app} was changed during the copy")));
        }
        Ok(())
    }

    /// Scales the app down so that no task uses the volume, or can start on it.
    fn scale_down(&mut self, order: &Move<'_>) -> Result<(), Failure> {
        let app = &order.old.app_id;
        let mut instances = order.instances;
        let remaining = (order.stopped.as_ref()).map_or(instances, |one| one.remaining);
        // If the app is already scaled down far enough, the task on the volume is already being
        // killed.
        if remaining < instances
            && let Some(task) = &order.old.task_id
        {
            let task = encoded(task);
            let force = order.force;
            let path = format!("{}/tasks/{task}?scale=true&force={force}", app_path(app));
            self.call("DELETE", &path, &Value::Null)?;
            instances -= 1;
        }
        if remaining < instances {
            scale(self.session, &mut self.service, app, remaining)?;
        }
        Ok(())
    }

    /// Waits until the volume satisfies `holds`. `why` is the reason shown during the wait.
    fn until_volume(
        &mut self,
        id: &str,
        why: &str,
        waiter: &mut Waiter,
        holds: fn(&Volume) -> bool,
    ) -> Result<Volume, Failure> {
        let found = waiter.until(self.session, &mut self.service, |session, service| {
            let mut all = read(session, service)?.into_iter();
            Ok(match all.find(|one| one.id == id) {
                Some(volume) if !holds(&volume) => Continue(why.to_owned()),
                found => Break(found),
            })
        });
        found?.ok_or_else(|| failed(format!("the volume {id} was destroyed meanwhile")))
    }
}
