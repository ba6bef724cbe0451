//! Gives the apps of a generated cluster named volumes.

use crate::apps::{Drawn, Kind, pick};
use crate::cluster::Cluster;
use serde_json::{Value, json};
use tepui_core::rng::Rng;

/// A mount that an agent without root can make too.
fn mount(is_concurrent: bool) -> Value {
    json!([{ "volume": "data", "path": "data", "concurrent": is_concurrent }])
}

fn volumes(rng: &mut Rng) -> Value {
    let data = pick(rng, &[json!({}), json!({ "size": "150Mi" })]);
    json!({ "data": data })
}

/// A new group, whose apps need one host because they share a volume.
pub fn draw_group(rng: &mut Rng) -> Value {
    let mut apps = Vec::new();
    for (number, name) in ["one", "two"].into_iter().enumerate() {
        let mut app = Drawn::new(rng, Kind::Plain, number).definition;
        app["id"] = name.into();
        app["volumes"] = mount(true);
        apps.push(app);
    }
    json!({ "id": "/shared", "volumes": volumes(rng), "apps": apps })
}

impl Cluster {
    /// Puts a named volume into the group of each app whose kind allows that.
    pub fn add_named_volumes(&mut self, rng: &mut Rng) {
        self.has_named_volumes = true;
        self.features.push("named volumes");
        for app in &mut self.apps {
            if !matches!(app.kind, Kind::Plain | Kind::InOneRack | Kind::Secret) {
                continue;
            }
            let is_concurrent = rng.chance(1, 2);
            app.definition["volumes"] = mount(is_concurrent);
            if !is_concurrent {
                app.kind = Kind::OnlyWriter;
                app.definition["instances"] = 1.into();
                app.definition["rollout"] = Value::Null;
            }
            if let Some(first) = self.first.iter_mut().find(|one| one["id"] == app.id) {
                let group = app.id.trim_end_matches("/app");
                *first = json!({ "id": group, "volumes": volumes(rng), "apps": [app.definition] });
            }
        }
    }
}
