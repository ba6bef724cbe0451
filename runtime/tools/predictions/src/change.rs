//! Draws the change that is predicted and then carried out.

use crate::apps::{Drawn, Kind, pick};
use crate::cluster::Cluster;
use serde_json::{Value, json};
use tepui_core::rng::Rng;

/// What an operator does.
#[derive(Clone, Debug)]
pub enum Change {
    /// `tepui run` with this app, pod or group.
    Run(Value),
    Scale(String, u32),
    Restart(String),
    Drain {
        host: String,
        starts_first: bool,
    },
    /// The host loses its power for good.
    Lose(String),
}

impl Change {
    /// A change, and the kind of the app that it names. `hosts` are those that still answer.
    pub fn draw(rng: &mut Rng, cluster: &Cluster, hosts: &[String]) -> (Change, Option<Kind>) {
        let app = pick(rng, &cluster.apps);
        // No tool can know that the checks of a new version will fail too.
        let may_replace = cluster.failing.as_ref() != Some(&app.id);
        let change = match rng.below(12) {
            0..=2 if may_replace => Change::Run(app.upgraded(rng)),
            3 if may_replace => Change::Restart(app.id),
            4 | 5 => {
                let rare = [Kind::MountDisk, Kind::MissingSecret, Kind::EveryAgent];
                let kind = pick(rng, &[&Kind::USUAL[..], &rare].concat());
                let new = Drawn::new(rng, kind, 9);
                return (Change::Run(new.definition), Some(kind));
            }
            6 if app.kind != Kind::TeamRole && rng.chance(1, 2) => {
                let mut new = Drawn::new(rng, Kind::Plain, 9).definition;
                new["id"] = "next".into();
                Change::Run(json!({ "id": app.id.trim_end_matches("/app"), "apps": [new] }))
            }
            7 | 8 => {
                let (host, starts_first) = (pick(rng, hosts), rng.chance(1, 3));
                return (Change::Drain { host, starts_first }, None);
            }
            9 => return (Change::Lose(pick(rng, hosts)), None),
            _ => Change::Scale(app.id, 1 + rng.below(6) as u32),
        };
        (change, Some(app.kind))
    }

    /// The step of a scenario that carries it out, without its time.
    pub fn step(&self) -> Value {
        match self {
            Change::Run(definition) => json!({ "deploy": { "definitions": [definition] } }),
            Change::Scale(app, count) => json!({ "scale": { "app": app, "instances": count } }),
            Change::Restart(app) => json!({ "restart_app": app }),
            Change::Drain { host, starts_first } => {
                json!({ "operator": { "drain": host, "start_first": starts_first } })
            }
            Change::Lose(host) => json!({ "power_cut": host }),
        }
    }

    /// The host that is drained or lost.
    pub fn host(&self) -> Option<&str> {
        match self {
            Change::Drain { host, .. } | Change::Lose(host) => Some(host),
            Change::Run(_) | Change::Scale(..) | Change::Restart(_) => None,
        }
    }

    /// The request to the scheduler of apps, if it has one.
    pub fn request(&self) -> Option<tepui_services::Change> {
        use tepui_services::{AppChange, Change as Request, Mode, PathId};
        let path = |id: &str| PathId::parse(id).expect("it was drawn so");
        Some(match self {
            Change::Run(json) => {
                tepui_formats::app_or_group(json)
                    .expect("it was drawn so")
                    .0
            }
            Change::Scale(id, count) => Request::Apps {
                apps: vec![(path(id), AppChange::Scale(*count))],
                mode: Mode::Update,
            },
            Change::Restart(id) => Request::Restart(path(id)),
            Change::Drain { .. } | Change::Lose(_) => return None,
        })
    }
}
