//! Reports the problems of volumes and routing that `tepui status` shows. They are included
//! regardless of the status of their apps.

use crate::marathon::volumes::Measurements;
use tepui_api::schedulers::{self as api, AppsReport, VolumeAlert};
use tepui_apps::{AppView, DataWarning, PathId, RoutingAlert, RoutingAlertKind};

const ALERTS_MAX: usize = 1_000;

/// The problems to report: at most one alert from polling the agents for each app and named volume,
/// with missing data listed first, plus the scheduler's own warnings and routing alerts.
pub fn report(
    measured: &Measurements,
    apps: &[AppView],
    named_volumes: &[PathId],
    warnings: Vec<DataWarning>,
    routing: Vec<RoutingAlert>,
) -> AppsReport {
    let mut alerts = Vec::new();
    let apps = apps.iter().map(|view| &view.definition.app.id);
    for id in apps.chain(named_volumes) {
        alerts.extend(measured.alert(id).map(|alert| VolumeAlert {
            app: id.shown(),
            named: id.is_named_volume(),
            missing: alert.is_missing,
            text: alert.text.clone(),
        }));
    }
    alerts.sort_by_key(|alert| !alert.missing);
    alerts.truncate(ALERTS_MAX);
    let (notes, warnings): (Vec<_>, Vec<_>) = warnings.into_iter().partition(|one| one.is_note);
    let notes = notes.into_iter().take(ALERTS_MAX);
    let warnings = warnings.into_iter().take(ALERTS_MAX);
    let routing = routing.into_iter().take(ALERTS_MAX);
    AppsReport {
        volume_alerts: Some(alerts),
        data_warnings: Some(warnings.map(data_warning).collect()),
        data_notes: Some(notes.map(data_warning).collect()),
        routing_alerts: Some(routing.map(routing_alert).collect()),
        ..AppsReport::default()
    }
}

fn data_warning(warning: DataWarning) -> api::DataWarning {
    api::DataWarning {
        app: warning.app.shown(),
        named: warning.app.is_named_volume(),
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
        critical: alert.is_critical,
    }
}

#[test]
fn a_replaced_volume_is_a_note_and_not_a_warning() {
    let replaced = DataWarning {
        app: PathId::parse("/db").unwrap(),
        is_critical: false,
        is_about_backups: false,
        is_note: true,
        since: tepui_core::time::Wall(0),
        text: String::new(),
    };
    let measured = Measurements::default();
    let written = report(&measured, &[], &[], vec![replaced], Vec::new());
    assert!(written.data_warnings.unwrap().is_empty());
    assert_eq!(written.data_notes.unwrap().len(), 1);
}
