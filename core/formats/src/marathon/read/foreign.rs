//! Reads definitions that another scheduler may have accepted, for tools that must not reject them.

use super::app::{self, ReadContext};
use super::{AUTOSCALE_LABEL, Problems, checks, network, pod};
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, PathId, Problem};

/// The parts of an app or pod definition that could be read, and the problems with the rest.
#[derive(Clone, Debug)]
pub struct Lenient {
    /// The app, with defaults in place of invalid values. Its id is not read, and is the root path.
    pub app: App,
    /// The problems found while reading the definition. The caller decides which of them matter.
    pub problems: Vec<Problem>,
    /// Whether the definition has volumes from a storage plugin, which [`App`] cannot describe.
    pub has_external_volumes: bool,
}

/// Reads an app or a pod with the API's rules and defaults, but refuses nothing. Numbers may be
/// quoted, as in Marathon.
#[must_use]
pub fn lenient(definition: &Value) -> Lenient {
    let problems = Problems::lenient();
    let json = problems.root(definition);
    let mut app = App::new(PathId::root());
    if json.at("containers").is_empty() {
        app::apply(&json, &mut app, ReadContext::default());
    } else {
        app = pod::read(&json, app.id);
    }
    let lists = [&definition["container"]["volumes"], &definition["volumes"]];
    let mut volumes = lists.into_iter().filter_map(Value::as_array).flatten();
    Lenient {
        app,
        problems: problems.into_described(),
        has_external_volumes: volumes.any(|volume| {
            volume["external"].is_object() && matches!(crate::mounts::read(volume), Ok(None))
        }),
    }
}

/// An app in an answer of `GET /v2/apps`.
#[derive(Clone, Debug)]
pub struct Shown {
    /// The app's definition, as in [`Lenient::app`]. Its labels, ports and health checks are
    /// exactly those that the response lists.
    pub app: App,
    /// Whether its definition has no instances. An app that autoscaling has put to sleep shows no
    /// instances either, but a request wakes it.
    pub is_suspended: bool,
}

/// Reads an app exactly as its scheduler runs it. That may be any version of Marathon, so Tepui's
/// own defaults and omissions are not applied.
#[must_use]
pub fn shown(answer: &Value) -> Shown {
    let problems = Problems::lenient();
    let json = problems.root(answer);
    let mut app = App::new(PathId::root());
    app::apply(&json, &mut app, ReadContext::default());
    app.labels = json.at("labels").texts_by_name();
    app.ports = network::shown_ports(&json);
    let listed = json.at("healthChecks");
    app.health_checks = listed
        .items()
        .filter_map(|one| checks::health(&one))
        .collect();
    // The label contains `currentInstances` while autoscaling overrides the definition's number of
    // instances.
    let label = app.labels.get(AUTOSCALE_LABEL);
    let settings = label.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let is_scaled = settings.is_some_and(|settings| !settings["currentInstances"].is_null());
    Shown {
        is_suspended: app.instances == 0 && !is_scaled,
        app,
    }
}
