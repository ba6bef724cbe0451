//! Shared code of the commands that change volumes.

mod backups;
mod decide;
mod named;
mod operation;

pub use operation::{Choices, Convert, Import};

use super::{Steps, Volume, attached, read, several};
use crate::act::service::{Service, advised, after, app_path, failed, until};
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::change::data::{Replaced, Warning};
use tepui_api::model::AgentState;
use tepui_api::schedulers::App;
use tepui_api::schedulers::storage::Listed;
use tepui_api::view::{AgentDetail, AgentRow};

pub struct Changer<'c, 'a, 'w> {
    pub session: &'c mut Session<'a, 'w>,
    pub service: Service,
    /// All volumes of the kind that the command is about, as listed when it started.
    pub all: &'c [Volume],
    /// Whether that kind is named volumes. Their `app_id` is then their name.
    pub is_named: bool,
    /// The response that contains `all`.
    pub listed: &'c Listed,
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

fn ids<'v>(volumes: &[&'v Volume]) -> Vec<&'v str> {
    volumes.iter().map(|one| one.id.as_str()).collect()
}

/// Whether an agent is unreachable or no longer in the cluster.
fn is_absent(agent: Option<&AgentRow>) -> bool {
    agent.is_none_or(|agent| {
        agent.state.is_away() || matches!(agent.state, AgentState::Down | AgentState::Gone)
    })
}

/// Describes an agent's state, in words that can follow "is".
fn state_in_words(agent: Option<&AgentRow>) -> String {
    match agent {
        Some(agent) if agent.state == AgentState::DiskFull => "out of disk space".into(),
        Some(agent) => agent.state.word().to_lowercase(),
        None => "no longer in the cluster".into(),
    }
}

impl<'c> Changer<'c, '_, '_> {
    fn call(&mut self, method: &str, path: &str, body: &Value) -> Result<Value, Failure> {
        let answer = self.service.call(self.session, method, path, body)?;
        self.session.parsed(&answer)
    }

    fn tell(&mut self, text: &str) {
        let text = self.session.shown(text);
        self.session.hint(format_args!("{text}"));
    }

    /// Looks up an agent. Returns `None` if the masters do not list it.
    fn agent(&mut self, id: &str) -> Result<Option<AgentRow>, Failure> {
        let path = format!("agents/{}", encoded(id));
        match self.session.view::<AgentDetail>(&path) {
            Ok(detail) => Ok(Some(detail.row)),
            Err(failure) if failure.code == code::MISSING => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Describes a volume that `POST /v2/volumes/attach` will replace.
    fn describe(&mut self, volume: &Volume) -> Result<Replaced, Failure> {
        let agent = self.agent(&volume.agent_id)?;
        let is_unknown = |one: &Volume| one.app_id == volume.app_id && one.state == "unknown";
        let may_expire = self.listed.expires_own;
        let expires = may_expire && !self.all.iter().any(is_unknown);
        Ok(Replaced {
            id: volume.id.clone(),
            host: volume.place(),
            agent_port: None,
            has_task: volume.task_id.is_some(),
            absence: is_absent(agent.as_ref()).then(|| state_in_words(agent.as_ref())),
            keep_seconds: expires.then_some(self.listed.keep_seconds),
            reclaims_early: self.listed.reclaims_early,
        })
    }

    /// Warns that no instance may start on the volume that replaces an `idle` one, if the app has
    /// more volumes than it needs.
    fn surplus_warning(&mut self, replaced: &Volume) -> Option<Warning> {
        if replaced.task_id.is_some() {
            return None;
        }
        let app = &replaced.app_id;
        let found = read_app(self.session, &mut self.service, app).ok()?;
        // A suspended app resumes on its first volume.
        let needed = found.instances.max(1) as usize;
        (attached(self.all, app).len() > needed).then(|| Warning::may_stay_idle(&replaced.id))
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
    fn until_serving(&mut self, id: &str, timeout: Duration) -> Result<(), Failure> {
        let out_of_reach = self.out_of_reach(id);
        let end = after(self.session, timeout);
        let service = &mut self.service;
        let served = until(self.session, end, |session| {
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
