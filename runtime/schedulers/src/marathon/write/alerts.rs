//! Writes the volume problems that `tepui status` reports. They are included regardless of the
//! status of their apps.

use super::{Object, volume};
use crate::marathon::volumes::{Alert, Measurements};
use tepui_services::{AppView, DataWarning, PathId};

const ALERTS_MAX: usize = 1_000;

/// The volume problems to report: at most one alert per app from polling the agents, with missing
/// data listed first, plus the scheduler's own warnings.
#[derive(Debug)]
pub struct Alerts {
    measured: Vec<(PathId, Alert)>,
    warnings: Vec<DataWarning>,
}

impl Alerts {
    pub fn of(measured: &Measurements, apps: &[AppView], mut warnings: Vec<DataWarning>) -> Alerts {
        let ids = apps.iter().map(|view| &view.definition.app.id);
        let mut alerts: Vec<(PathId, Alert)> = ids
            .filter_map(|id| Some((id.clone(), measured.alert(id)?.clone())))
            .collect();
        alerts.sort_by_key(|(_, alert)| !alert.is_missing);
        alerts.truncate(ALERTS_MAX);
        warnings.truncate(ALERTS_MAX);
        Alerts {
            measured: alerts,
            warnings,
        }
    }

    pub fn write(&self, json: &mut Object<'_>) {
        json.objects("volumeAlerts", &self.measured, |json, (app, alert)| {
            json.put("app", app.as_str());
            json.put("missing", alert.is_missing);
            json.put("text", &alert.text);
        });
        json.objects("dataWarnings", &self.warnings, volume::warning);
    }
}
