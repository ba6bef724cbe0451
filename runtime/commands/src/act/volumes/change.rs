//! Shared code of the commands that change volumes.

mod backups;
mod checks;
mod cleanup;
mod copy;
mod decide;
mod record;
mod waiter;

pub use backups::Choices;

use super::{Steps, Volume, attached, read, several};
use crate::act::Consent;
use crate::act::service::{Service, advised, app_path, consents, failed};
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::text::counted;
use checks::{is_absent, state_in_words};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};
use tepui_api::act::Preview;
use tepui_api::model::AgentState;
use tepui_api::schedulers::App;
use tepui_api::schedulers::storage::Listed;
use waiter::Waiter;

const DAY_SECONDS: u64 = 24 * 3600;

pub struct Changer<'c, 'a, 'w> {
    pub session: &'c mut Session<'a, 'w>,
    pub service: Service,
    /// All volumes, as listed when the command started.
    pub all: &'c [Volume],
}

fn read_app(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    app: &str,
) -> Result<App, Failure> {
    #[derive(Deserialize)]
    struct AppResponse {
        app: App,
    }
    let path = format!("{}?embed=tepui", app_path(app));
    Ok(service.get::<AppResponse>(session, &path)?.app)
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

fn ids<'v>(volumes: &[&'v Volume]) -> Vec<&'v str> {
    volumes.iter().map(|one| one.id.as_str()).collect()
}

/// Describes how long a replaced volume is retained, given the response to `GET /v2/volumes`. The
/// text follows the volume's name.
fn retention(listed: &Listed) -> String {
    let days = listed.keep_seconds / DAY_SECONDS;
    let time = counted(days.max(1) as usize, "days");
    // An older scheduler lacks this field, and always deletes retained volumes early when their
    // space is needed.
    let exception = match listed.reclaims_early {
        Some(false) => "",
        Some(true) | None => ", but is deleted earlier if an app needs its disk space",
    };
    format!("is kept for {time}{exception}. Until then, `tepui volumes undelete` recovers it.")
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

    fn how_it_is_kept(&mut self) -> Result<String, Failure> {
        Ok(retention(&self.service.get(self.session, "/v2/volumes")?))
    }

    /// Describes the volumes that will be replaced, for the confirmation prompt.
    fn replacing(&mut self, volumes: &[&Volume]) -> Result<Vec<String>, Failure> {
        let for_a_time = self.how_it_is_kept()?;
        let mut effects = Vec::new();
        for volume in volumes {
            let id = &volume.id;
            let place = volume.place();
            let is_unknown = |one: &Volume| one.app_id == volume.app_id && one.state == "unknown";
            let agent = self.agent(&volume.agent_id)?;
            let is_disconnected =
                (agent.as_ref()).is_some_and(|agent| agent.state == AgentState::Disconnected);
            let kept = if self.all.iter().any(is_unknown) {
                String::from("It is kept until you wipe it.")
            } else if is_disconnected && volume.task_id.is_none() {
                // The master may still offer this volume, which the scheduler takes as a sign that
                // its host is alive.
                format!(
                    "It {for_a_time} Its host does not respond: to be sure that the volume never \
                     expires, run `tepui volumes set-aside {id}` afterwards."
                )
            } else if is_absent(agent.as_ref()) {
                format!(
                    "If its host is still down at that moment, and stays down until it counts as \
                     unreachable, the volume is kept until you wipe it. Otherwise it {for_a_time}"
                )
            } else {
                format!("It {for_a_time}")
            };
            effects.push(format!("The volume {id} on {place} is replaced. {kept}"));
            if volume.task_id.is_none() {
                effects.extend(self.surplus_warning(volume));
                continue;
            }
            if is_absent(agent.as_ref()) {
                effects.push(format!(
                    "{place} is {}. The new task starts once that agent is marked unreachable. \
                     If the old task is still running, it stops only when the agent returns.",
                    state_in_words(agent.as_ref())
                ));
            } else {
                effects.push("Its task is stopped.".into());
            }
        }
        Ok(effects)
    }

    /// Warns that no instance may start on the volume that replaces an `idle` one, if the app has
    /// more volumes than it needs.
    fn surplus_warning(&mut self, idle: &Volume) -> Option<String> {
        let app = &idle.app_id;
        let found = read_app(self.session, &mut self.service, app).ok()?;
        // A suspended app resumes on its first volume.
        let needed = found.instances.max(1) as usize;
        (attached(self.all, app).len() > needed).then(|| {
            format!(
                "{app} has more volumes than instances. If {} is a surplus one, its replacement \
                 stays IDLE too, and {app} runs on its other data.",
                idle.id
            )
        })
    }

    /// Selects the volumes of `app` that `count` new volumes replace: those named by the user, or
    /// else all.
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
            found.ok_or_else(|| failed(format!("{id} is not attached to an instance of {app}")))
        };
        match named {
            [] => Ok(own),
            named => named.iter().map(find).collect(),
        }
    }

    fn destroy(&mut self, id: &str) -> Result<(), Failure> {
        let path = format!("/v2/volumes/{}", encoded(id));
        self.call("DELETE", &path, &Value::Null).map(drop)
    }

    /// Attaches volumes to an app. If the request fails, the volumes are not wiped, because the
    /// scheduler may have applied it anyway.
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

    /// Returns the ids of the app's original volumes that are on unreachable agents.
    fn out_of_reach(&mut self, app: &str) -> BTreeSet<&'c str> {
        let own = attached(self.all, app);
        let mut agents = BTreeSet::from_iter(own.iter().map(|one| &one.agent_id));
        // If the masters do not respond, assume that the agent is reachable.
        agents.retain(|id| self.agent(id).is_ok_and(|agent| is_absent(agent.as_ref())));
        let absent = own.iter().filter(|one| agents.contains(&one.agent_id));
        absent.map(|one| one.id.as_str()).collect()
    }

    /// Waits until an app's instances are ready and none runs on a replaced volume. Ignores volumes
    /// on unreachable agents, where tasks can neither start nor stop.
    fn until_serving(&mut self, id: &str, waiter: &mut Waiter) -> Result<(), Failure> {
        let out_of_reach = self.out_of_reach(id);
        let served = waiter.until(self.session, &mut self.service, |session, service| {
            let mut own = read(session, service)?;
            own.retain(|one| one.app_id == id);
            let is_out_of_reach = |one: &Volume| out_of_reach.contains(one.id.as_str());
            let has_waiting_instance =
                (own.iter()).any(|one| one.is_attached() && is_out_of_reach(one));
            own.retain(|one| !is_out_of_reach(one));
            let used = Vec::from_iter(own.iter().filter(|one| one.task_id.is_some()));
            if used.iter().any(|one| !one.is_attached()) {
                let why = "the task on the replaced volume has not stopped yet";
                return Ok(Continue(why.into()));
            }
            let app = read_app(session, service, id)?;
            let mut wanted = app.instances as usize;
            if has_waiting_instance {
                wanted = wanted.min(attached(&own, id).len());
            }
            if used.len() >= wanted && app.progress.serving as usize >= wanted {
                return Ok(Break(()));
            }
            let why = app.progress.why.clone();
            Ok(Continue(why.unwrap_or_else(|| app.summary())))
        });
        let advice =
            format!("{id} has the volume, and the scheduler continues with the deployment");
        served.map_err(|why| advised(&why, &self.session.shown(&advice)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_promises_a_keep_time_only_if_it_holds() {
        let retention = |json: &Value| retention(&Listed::deserialize(json).unwrap());
        let early = "is kept for 1 day, but is deleted earlier if an app needs its disk space. ";
        assert!(retention(&json!({ "keepSeconds": 0 })).starts_with(early));
        assert!(retention(&json!({ "keepSeconds": 60, "reclaimsEarly": true })).starts_with(early));
        let week = json!({ "keepSeconds": 7 * DAY_SECONDS, "reclaimsEarly": false });
        assert!(retention(&week).starts_with("is kept for 7 days. "));
    }

    #[test]
    fn unknown_states_count_as_kept() {
        let is_kept = |state: &str| {
            let listed = json!({ "id": "db.1", "appId": "/db", "state": state, "agentId": "a",
                "role": "services", "paths": [] });
            serde_json::from_value::<Volume>(listed).unwrap().is_kept()
        };
        let kept = ["kept", "replaced", "unknown", "lost", "of a later release"];
        assert!(kept.into_iter().all(is_kept));
        let others = ["used", "idle", "creating", "spare"];
        assert!(!others.into_iter().any(is_kept));
    }
}
