//! The rules for health checks and readiness checks.

use super::Rules;
use crate::definition::{HealthCheck, HealthProtocol};
use alloc::format;
use core::time::Duration;

const HEALTH_CHECKS_MAX: usize = 16;
/// The minimum interval between two checks of a task. Shorter intervals would put too much load on
/// the scheduler's leader.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MESSAGE: &str = "must be at least 0.1";
const PATH_MESSAGE: &str = "must not contain spaces or control characters";

fn is_http_path(path: &str) -> bool {
    !path.contains(|c: char| c.is_control() || c == ' ')
}

impl Rules<'_> {
    /// Validates the app's health checks, of which agents may run at most one, and its `check`,
    /// whose result is only reported.
    pub(super) fn health_checks(&mut self) {
        if let Some(check) = &self.app.check {
            use HealthProtocol::{Command, MesosHttp, MesosTcp};
            let is_plain = matches!(check.protocol, Command | MesosHttp | MesosTcp) && !check.ipv6;
            self.require(
                is_plain,
                "/check",
                "must use HTTP, TCP or a command: HTTPS is not supported",
            );
            self.health_check(check, "/check");
        }
        let checks = &self.app.health_checks;
        if !self.at_most(checks.len(), HEALTH_CHECKS_MAX, "/healthChecks") {
            return;
        }
        let by_agent = checks.iter().filter(|check| check.protocol.is_by_agent());
        self.require(
            by_agent.count() <= 1,
            "/healthChecks",
            "AppDefinition can contain at most one Mesos health check (COMMAND or MESOS_*).",
        );
        for (index, check) in checks.iter().enumerate() {
            self.health_check(check, &format!("/healthChecks({index})"));
        }
    }

    /// Validates one check: its timing, its path, and its command or port. Problems are reported
    /// under the JSON path `place`.
    fn health_check(&mut self, check: &HealthCheck, place: &str) {
        let path = |field: &str| format!("{place}/{field}");
        let is_long_enough = check.interval >= INTERVAL_MIN;
        self.require(is_long_enough, &path("intervalSeconds"), INTERVAL_MESSAGE);
        let has_time = !check.timeout.is_zero();
        self.require(has_time, &path("timeoutSeconds"), "must be above 0");
        let is_path = check.path.as_deref().is_none_or(is_http_path);
        self.require(is_path, &path("path"), PATH_MESSAGE);
        let message = "IPv6 needs the protocol MESOS_HTTP, MESOS_HTTPS or MESOS_TCP";
        let is_possible = !check.ipv6 || check.protocol.is_by_agent();
        self.require(is_possible, &path("ipProtocol"), message);
        if check.protocol == HealthProtocol::Command {
            let command = check.command.as_deref().unwrap_or_default();
            let message = "A COMMAND health check must have a command.";
            let forms = [
                !command.trim().is_empty(),
                !check.arguments.is_empty(),
                check.is_of_image,
            ];
            let has_one = forms.into_iter().filter(|is_given| *is_given).count() == 1;
            self.require(has_one, &path("command"), message);
            return;
        }
        match (check.port, check.port_index) {
            (Some(port), None) => self.require(port != 0, &path("port"), "must not be 0"),
            (None, Some(index)) => self.require(
                (index as usize) < self.app.ports.len(),
                &path("portIndex"),
                "Health check port indices must address an element of the ports array or \
                 container port mappings.",
            ),
            _ => self.require(false, place, "must specify either a port or a portIndex"),
        }
    }

    /// Validates the app's readiness check, of which it may have at most one.
    pub(super) fn readiness_checks(&mut self) {
        let app = self.app;
        if !self.at_most(app.readiness_checks.len(), 1, "/readinessChecks") {
            return;
        }
        let Some(check) = app.readiness_checks.first() else {
            return;
        };
        let path = |field: &str| format!("/readinessChecks(0)/{field}");
        self.require(!check.name.is_empty(), &path("name"), "must not be empty");
        self.require(is_http_path(&check.path), &path("path"), PATH_MESSAGE);
        let is_long_enough = check.interval >= INTERVAL_MIN;
        self.require(is_long_enough, &path("intervalSeconds"), INTERVAL_MESSAGE);
        self.require(
            !check.timeout.is_zero() && check.timeout < check.interval,
            &path("timeoutSeconds"),
            "must be above 0 and less than intervalSeconds",
        );
        let mut names = app.ports.iter().filter_map(|port| port.name.as_ref());
        self.require(
            names.any(|name| *name == check.port_name),
            &path("portName"),
            &format!("No port has the name '{}'.", check.port_name),
        );
        let is_status = |status: &u16| (100..1000).contains(status);
        self.require(
            !check.statuses.is_empty() && check.statuses.iter().all(is_status),
            &path("httpStatusCodesForReady"),
            "must not be empty, and must contain only HTTP status codes",
        );
    }
}
