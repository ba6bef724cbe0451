//! What apps publish, and the scheduler's alerts about routes, certificates and the network.

use super::report::report;
use super::{Api, AppsWithAlerts, counted};
use crate::link;
use crate::problems::{Fault, Severity};
use crate::query::start;
use crate::text::shortened;
use crate::time::Moment;
use crate::view::Overview;
use serde::{Deserialize, Serialize};

/// The ids of the faults for the scheduler's [`RoutingAlert`]s.
pub const NETWORK_PROBLEM: &str = "network_problem";
pub const ROUTE_NOT_SERVED: &str = "route_not_served";
pub const CERTIFICATE_PROBLEM: &str = "certificate_problem";

/// The maximum number of alerts of one kind that are reported individually.
const LISTED: usize = 5;

/// The maximum length of an alert in bytes. It is high because the fix comes last.
const TEXT_BYTES_MAX: usize = 1_500;

/// The fragment of an app's page that shows its alerts.
const ANCHOR: &str = "#traffic";

report! {
    /// A problem with the cluster network, a route or a certificate.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    pub struct RoutingAlert {
        pub kind: RoutingAlertKind => "kind",
        /// The affected app. `None` for a problem of a host.
        #[serde(default)]
        pub app: Option<String> => "app",
        /// The name of the load balancer's host, if exactly one load balancer has the problem.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub balancer: Option<String> => "balancer" if some,
        pub text: String => "text",
        /// Whether no load balancer serves the app.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub critical: bool => "critical" if set,
    }
}

/// What a [`RoutingAlert`] concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RoutingAlertKind {
    Network,
    Route,
    Certificate,
    /// A kind that a later release has added.
    #[serde(other)]
    Unknown,
}

report! {
    /// One entry of an app's `publish`.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Published {
        /// The domain followed by the path, or a text such as `port 5432`.
        pub address: String => "address",
        pub domain: Option<String> => "domain",
        pub path: Option<String> => "path",
        pub tcp_port: Option<u16> => "tcpPort",
        pub app: String => "app",
        /// False if the address belongs to another app, or the cluster has no load balancer.
        pub served: bool => "served",
        /// Whether only the lack of a load balancer keeps it from being served.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub lacks_balancer: bool => "lacksBalancer" if set,
        /// `auto`, `none` or `secret`.
        pub tls: Option<String> => "tls",
        pub secret: Option<String> => "secret",
        pub certificate: Option<Certificate> => "certificate",
        /// The domain to which requests are redirected.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub redirect: Option<String> => "redirect" if some,
        /// Whether `path` is removed from each request.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub strip_prefix: bool => "stripPrefix" if set,
    }
}

report! {
    /// The state of a domain's certificate.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Certificate {
        pub from: Option<Moment> => "from",
        pub until: Option<Moment> => "until",
        pub renew_at: Option<Moment> => "renewAt",
        /// Why the last order failed.
        pub error: Option<String> => "error",
        pub next_attempt: Option<Moment> => "nextAttempt",
    }
}

report! {
    /// What the apps publish, as far as the caller may see them.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    pub struct Domains {
        pub domains: Vec<Published> => "domains",
    }
}

impl Published {
    /// When the domain's certificate expires. `None` if it has none.
    #[must_use]
    pub fn valid_until(&self) -> Option<Moment> {
        self.certificate.as_ref()?.until
    }

    /// What the load balancers change in requests, such as `redirects to shop.example`.
    #[must_use]
    pub fn rewrite(&self) -> Option<String> {
        let path = self.path.as_deref().unwrap_or_default();
        match (&self.redirect, self.strip_prefix) {
            (Some(domain), true) => Some(format!("redirects to {domain}, without {path}")),
            (Some(domain), false) => Some(format!("redirects to {domain}")),
            (None, true) => Some(format!("strips {path}")),
            (None, false) => None,
        }
    }

    /// The URL for clients, with HTTPS once the domain has a certificate. For a TCP port, a text
    /// such as `TCP port 5432`.
    #[must_use]
    pub fn url(&self) -> String {
        match (self.tcp_port, self.valid_until()) {
            (Some(port), _) => format!("TCP port {port}"),
            (None, Some(_)) => format!("https://{}", self.address),
            (None, None) => format!("http://{}", self.address),
        }
    }
}

impl AppsWithAlerts {
    /// Adds the problems and hints of this list to the overview. The list must be the scheduler's
    /// response to [`super::TROUBLED_APPS`].
    pub fn report(&self, view: &mut Overview, now: Moment) {
        self.rows
            .report_data(&self.data_warnings, &self.data_notes, view);
        self.rows.report_volumes(&self.volume_alerts, view);
        self.rows.report(view, now);
        view.faults
            .extend(faults(&self.routing_alerts, &self.rows.scheduler.name));
    }
}

/// Converts the alerts of the scheduler with this name to faults.
pub(crate) fn faults(alerts: &[RoutingAlert], scheduler: &str) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (kind, id, command) in [
        (RoutingAlertKind::Network, NETWORK_PROBLEM, "network"),
        (RoutingAlertKind::Route, ROUTE_NOT_SERVED, "balancer"),
        (
            RoutingAlertKind::Certificate,
            CERTIFICATE_PROBLEM,
            "domains",
        ),
    ] {
        // The web UI has no page with the name of these commands.
        let general = |text: &str| Fault {
            page: link::to(&["apps"]),
            ..Fault::warning(id, text, &[command])
        };
        let mut alerts = Vec::from_iter(alerts.iter().filter(|alert| alert.kind == kind));
        alerts.sort_by_key(|alert| !alert.critical);
        let mut alerts = alerts.into_iter();
        for alert in alerts.by_ref().take(LISTED) {
            let mut fault = general("");
            let mut text = alert.text.replace(['\n', '\r'], " ");
            if let Some(app) = &alert.app {
                text = format!("App {}: {text}", start(app, 100));
                fault = fault.about(Api::Marathon, scheduler, app);
                // Use a distinct URL, or `problems::merge` would treat this as a duplicate of the
                // app's failures.
                fault.page += ANCHOR;
            }
            fault.text = shortened(text.trim_end_matches('.'), TEXT_BYTES_MAX);
            if alert.critical {
                fault.severity = Severity::Critical;
            }
            faults.push(fault);
        }
        let count = alerts.count();
        if count > 0 {
            let text = format!("{} of the kind {id}", counted(count, "more problem"));
            faults.push(Fault {
                count,
                ..general(&text)
            });
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn alerts_become_faults_that_keep_their_fix_and_name_a_command() {
        let long = format!(
            "{}Run `tepui acme retry a.example`.",
            "It fails. ".repeat(50)
        );
        let mut alerts = vec![
            json!({ "kind": "certificate", "app": "/shop/web", "text": long }),
            json!({ "kind": "route", "text": "Port 80\nis taken." }),
            json!({ "kind": "later", "app": null, "text": "Unknown." }),
        ];
        alerts.extend(vec![json!({ "kind": "network", "text": "No UDP." }); 7]);
        let alerts: Vec<RoutingAlert> = serde_json::from_value(json!(alerts)).unwrap();
        let faults = faults(&alerts, "marathon");
        let [.., more, route, certificate] = &faults[..] else {
            panic!("{faults:?}");
        };
        assert_eq!(faults.len(), LISTED + 3);
        assert_eq!((&*more.id, more.count), (NETWORK_PROBLEM, 2));
        assert_eq!(route.text, "Port 80 is taken");
        assert_eq!(route.command, ["balancer"]);
        assert!(certificate.text.starts_with("App /shop/web: It fails."));
        assert!(certificate.text.ends_with("retry a.example`"));
        assert_eq!(certificate.command, ["apps", "/shop/web"]);
    }
}
