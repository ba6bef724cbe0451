//! Generates the change that is predicted and then applied.

use crate::apps::{Drawn, Kind, pick};
use crate::cluster::Cluster;
use crate::sharing::{Batch, draw_job};
use crate::state::State;
use serde_json::{Value, json};
use std::path::Path;
use tepui_apps::PathId;
use tepui_core::rng::Rng;
use tepui_export::AgentState;

/// A change to the cluster whose outcome is predicted, such as scaling an app or draining a host.
#[derive(Clone, Debug)]
pub enum Action {
    /// `tepui run` with this app, pod or group.
    Run(Value),
    /// `tepui run` with this job, which runs at once.
    RunJob(Value),
    Scale(String, u32),
    Restart(String),
    Drain {
        host: String,
        starts_first: bool,
    },
    /// The host loses power permanently.
    Lose(String),
}

#[derive(Clone, Debug)]
pub struct Change {
    pub action: Action,
    /// Whether the action replaces unfinished deployments, as `--force` does.
    pub force: bool,
}

/// A random action, and the kind of the affected app. `hosts` are the hosts that still respond.
fn draw_action(
    rng: &mut Rng,
    app: Drawn,
    may_replace: bool,
    has_network: bool,
    hosts: &[String],
) -> (Action, Option<Kind>) {
    let action = match rng.below(12) {
        0..=2 if may_replace => Action::Run(app.upgraded(rng)),
        3 => Action::Restart(app.id),
        4 | 5 => {
            let rare = [Kind::MountDisk, Kind::MissingSecret, Kind::EveryAgent];
            let kind = pick(rng, &[&Kind::USUAL[..], &rare].concat());
            let mut new = Drawn::new(rng, kind, 9);
            if has_network {
                new.join_network();
            }
            return (Action::Run(new.definition), Some(kind));
        }
        6 if app.kind != Kind::TeamRole && rng.chance(1, 2) => {
            let mut new = Drawn::new(rng, Kind::Plain, 9).definition;
            new["id"] = "next".into();
            Action::Run(json!({ "id": app.id.trim_end_matches("/app"), "apps": [new] }))
        }
        7 | 8 => {
            let host = pick(rng, hosts);
            let starts_first = rng.chance(1, 3);
            return (Action::Drain { host, starts_first }, None);
        }
        9 => return (Action::Lose(pick(rng, hosts)), None),
        _ if app.kind == Kind::OnlyWriter => Action::Restart(app.id),
        _ => Action::Scale(app.id, 1 + rng.below(6) as u32),
    };
    (action, Some(app.kind))
}

impl Change {
    /// Generates a random change for `cluster`, whose current state is `state`, and lists the
    /// features of the cluster and the change. Returns `None` if no host responds, or if the
    /// outcome would depend only on a program that has never run, which no tool can predict.
    pub fn draw(rng: &mut Rng, cluster: &Cluster, state: &State) -> Option<(Change, Vec<String>)> {
        let agents = state.export.agents.values();
        let answering = agents.filter(|agent| agent.state == AgentState::Connected);
        let hosts = Vec::from_iter(answering.map(|agent| agent.info.hostname.clone()));
        if hosts.is_empty() {
            return None;
        }
        // No tool can know that a program fails because an app that it needs is down already.
        if let Some((_, needed)) = &cluster.site.dependency
            && state.serving(&PathId::parse(needed).ok()?) == 0
        {
            return None;
        }
        if !cluster.site.balancers.is_empty() && rng.chance(1, 2) {
            let change = Change {
                action: Action::Lose(pick(rng, &hosts)),
                force: false,
            };
            return Some((
                change,
                cluster.features.iter().map(ToString::to_string).collect(),
            ));
        }
        if matches!(cluster.batch, Batch::Jobs { .. }) && rng.chance(1, 2) {
            let change = Change {
                action: Action::RunJob(draw_job(rng)),
                force: false,
            };
            let features = cluster.features.iter().chain(&["a run of a job"]);
            return Some((change, features.map(ToString::to_string).collect()));
        }
        if cluster.has_named_volumes && rng.chance(1, 3) {
            let change = Change {
                action: Action::Run(crate::named::draw_group(rng)),
                force: false,
            };
            let features = cluster.features.iter().chain(&["a new set of volumes"]);
            return Some((change, features.map(ToString::to_string).collect()));
        }
        if cluster.has_steps && rng.chance(1, 3) {
            let change = Change {
                action: Action::Run(crate::steps::draw_group(rng)),
                force: false,
            };
            let features = cluster.features.iter().chain(&["a new group with a step"]);
            return Some((change, features.map(ToString::to_string).collect()));
        }
        let app = pick(rng, &cluster.apps);
        // No tool can predict that health checks will fail for a new version, or for an app that
        // has no running task. So an app with failing checks gets no new version, and is skipped if
        // it has no task on a responsive host.
        let is_failing = cluster.failing.as_ref() == Some(&app.id);
        let view = state.services.app(&PathId::parse(&app.id).ok()?)?;
        let mut tasks = view.tasks.values();
        if is_failing && !tasks.any(|task| state.export.answers(&task.agent.id)) {
            return None;
        }
        let (action, kind) = draw_action(rng, app, !is_failing, cluster.has_network, &hosts);
        let kind = kind.map(|kind| format!("an app of the kind {kind:?}"));
        let features = cluster.features.iter().map(ToString::to_string);
        let names_app = matches!(
            action,
            Action::Run(_) | Action::Scale(..) | Action::Restart(_)
        );
        let force = names_app && rng.chance(1, 4);
        Some((Change { action, force }, features.chain(kind).collect()))
    }

    /// The scenario step that applies the change, without its time.
    pub fn step(&self) -> Value {
        match &self.action {
            Action::Run(definition) | Action::RunJob(definition) => {
                json!({ "deploy": { "definitions": [definition] } })
            }
            Action::Scale(app, count) => json!({ "scale": { "app": app, "instances": count } }),
            Action::Restart(app) => json!({ "restart_app": app }),
            Action::Drain { host, starts_first } => {
                let method = if *starts_first {
                    "start_first"
                } else {
                    "routed_first"
                };
                json!({ "operator": { "drain": host, method: true } })
            }
            Action::Lose(host) => json!({ "power_cut": host }),
        }
    }

    /// The arguments of `tepui rehearse`. A definition is written to `app.json` in `directory`.
    pub fn rehearsal(&self, directory: &Path) -> Vec<String> {
        let mut words = Vec::new();
        match &self.action {
            Action::Run(definition) | Action::RunJob(definition) => {
                let file = directory.join("app.json");
                std::fs::write(&file, definition.to_string()).expect("it is writable");
                words.push(file.display().to_string());
            }
            Action::Scale(app, count) => words.push(format!("--scale={app}={count}")),
            Action::Restart(app) => words.push(format!("--restart={app}")),
            Action::Drain { host, starts_first } => {
                words.push(format!("--drain={host}"));
                words.extend(starts_first.then(|| "--start-first".to_owned()));
            }
            Action::Lose(host) => words.push(format!("--lose={host}")),
        }
        words.extend(self.force.then(|| "--force".to_owned()));
        words
    }

    /// The id of the group whose apps the change replaces by others.
    pub fn replaced_group(&self) -> Option<&str> {
        match &self.action {
            Action::Run(group) if group["apps"].is_array() => group["id"].as_str(),
            _ => None,
        }
    }

    /// The host that is drained or lost.
    pub fn host(&self) -> Option<&str> {
        match &self.action {
            Action::Drain { host, .. } | Action::Lose(host) => Some(host),
            Action::Run(_) | Action::RunJob(_) | Action::Scale(..) | Action::Restart(_) => None,
        }
    }

    /// The request to the service scheduler, if the change involves one.
    pub fn request(&self) -> Option<tepui_apps::Change> {
        use tepui_apps::{AppChange, Change as Request, Mode, PathId};
        let path = |id: &str| PathId::parse(id).expect("the generated definition is valid");
        Some(match &self.action {
            Action::Run(json) => {
                tepui_formats::app_or_group(json)
                    .expect("the generated definition is valid")
                    .0
            }
            Action::Scale(id, count) => Request::Apps {
                apps: vec![(path(id), AppChange::Scale(*count))],
                mode: Mode::Update,
            },
            Action::Restart(id) => Request::Restart(path(id)),
            Action::RunJob(_) | Action::Drain { .. } | Action::Lose(_) => return None,
        })
    }
}
