//! Reports the problems of volumes and routing that `tepui status` shows. They are included
//! regardless of the status of their apps.

use crate::marathon::volumes::Measurements;
use tepui_api::schedulers::{self as api, AppsReport, VolumeAlert};
use tepui_services::{AppView, DataWarning, RoutingAlert, RoutingAlertKind};

const ALERTS_MAX: usize = 1_000;

/// The problems to report: at most one volume alert per app from polling the agents, with missing
/// data listed first, plus the scheduler's own warnings and routing alerts.
pub fn report(
    measured: &Measurements,
    apps: &[AppView],
    warnings: Vec<DataWarning>,
    routing: Vec<RoutingAlert>,
) -> AppsReport {
    let mut alerts = Vec::new();
    for id in apps.iter().map(|view| &view.definition.app.id) {
        alerts.extend(measured.alert(id).map(|alert| VolumeAlert {
            app: id.to_string(),
            missing: alert.is_missing,
            text: alert.text.clone(),
        }));
    }
    alerts.sort_by_key(|alert| !alert.missing);
    alerts.truncate(ALERTS_MAX);
    let warnings = warnings.into_iter().take(ALERTS_MAX);
    let routing = routing.into_iter().take(ALERTS_MAX);
    AppsReport {
        volume_alerts: Some(alerts),
        data_warnings: Some(warnings.map(data_warning).collect()),
        routing_alerts: Some(routing.map(routing_alert).collect()),
        ..AppsReport::default()
    }
}

fn data_warning(warning: DataWarning) -> api::DataWarning {
    api::DataWarning {
        app: warning.app.to_string(),
        critical: warning.is_critical,
        backups: warning.is_about_backups,
        since: warning.since.into(),
        text: warning.text,
    }
}

fn routing_alert(alert: RoutingAlert) -> api::RoutingAlert {
    api::RoutingAlert {
        kind: match alert.kind {
            RoutingAlertKind::Network => api::RoutingAlertKind::Network,
            RoutingAlertKind::Route => api::RoutingAlertKind::Route,
            RoutingAlertKind::Certificate => api::RoutingAlertKind::Certificate,
        },
        app: alert.app.map(|id| id.to_string()),
        balancer: alert.balancer,
        text: alert.text,
    }
}
