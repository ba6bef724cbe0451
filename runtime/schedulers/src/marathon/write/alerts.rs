//! Writes the problems of volumes and routing that `tepui status` reports. They are included
//! regardless of the status of their apps.

use super::{Object, routing, volume};
use crate::marathon::volumes::{Alert, Measurements};
use tepui_services::{AppView, DataWarning, PathId, RoutingAlert};

const ALERTS_MAX: usize = 1_000;

/// The problems to report: at most one volume alert per app from polling the agents, with missing
/// data listed first, plus the scheduler's own warnings and routing alerts.
#[derive(Debug)]
pub struct Alerts {
    measured: Vec<(PathId, Alert)>,
    warnings: Vec<DataWarning>,
    routing: Vec<RoutingAlert>,
}

impl Alerts {
    pub fn of(
        measured: &Measurements,
        apps: &[AppView],
        mut warnings: Vec<DataWarning>,
        mut routing: Vec<RoutingAlert>,
    ) -> Alerts {
        let ids = apps.iter().map(|view| &view.definition.app.id);
        let mut alerts: Vec<(PathId, Alert)> = ids
            .filter_map(|id| Some((id.clone(), measured.alert(id)?.clone())))
            .collect();
        alerts.sort_by_key(|(_, alert)| !alert.is_missing);
        alerts.truncate(ALERTS_MAX);
        warnings.truncate(ALERTS_MAX);
        routing.truncate(ALERTS_MAX);
        Alerts {
            measured: alerts,
            warnings,
            routing,
        }
    }

    pub fn write(&self, json: &mut Object<'_>) {
        json.objects("volumeAlerts", &self.measured, |json, (app, alert)| {
            json.put("app", app.as_str());
            json.put("missing", alert.is_missing);
            json.put("text", &alert.text);
        });
        json.objects("dataWarnings", &self.warnings, volume::warning);
        json.objects("routingAlerts", &self.routing, routing::alert);
    }
}
