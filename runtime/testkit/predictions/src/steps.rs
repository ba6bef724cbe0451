//! Gives the apps of a generated cluster steps and dependencies.

use crate::apps::{Drawn, Kind, pick};
use crate::cluster::Cluster;
use serde_json::{Value, json};
use tepui_core::rng::Rng;

fn step(rng: &mut Rng, id: &str) -> Value {
    let cpus = pick(rng, &[0.25, 0.5, 1.5]);
    json!({ "id": id, "step": true, "cmd": "sleep 1", "cpus": cpus, "mem": 64 })
}

/// A new group: a database, a step that waits for it, and an app that waits for the step.
pub fn draw_group(rng: &mut Rng) -> Value {
    let [mut db, mut web] = [0, 1].map(|number| Drawn::new(rng, Kind::Plain, number).definition);
    let mut migrate = step(rng, "migrate");
    db["id"] = "db".into();
    migrate["dependsOn"] = json!({ "db": pick(rng, &["started", "healthy"]) });
    web["id"] = "web".into();
    web["dependsOn"] = json!({ "migrate": "completed" });
    json!({ "id": "/project", "apps": [db, migrate, web] })
}

impl Cluster {
    /// Lets each app whose kind allows that await a step of its group.
    pub fn add_steps(&mut self, rng: &mut Rng) {
        self.has_steps = true;
        self.features.push("steps and dependencies");
        for app in &mut self.apps {
            let first = self.first.iter_mut().find(|one| one["id"] == app.id);
            if let Some(first) = first.filter(|_| !matches!(app.kind, Kind::Pod | Kind::TeamRole)) {
                app.definition["dependsOn"] = json!({ "migrate": "completed" });
                let group = app.id.trim_end_matches("/app");
                *first = json!({ "id": group, "apps": [step(rng, "migrate"), app.definition] });
            }
        }
    }
}
