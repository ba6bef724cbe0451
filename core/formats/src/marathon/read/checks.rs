//! Reads health checks and readiness checks.

use super::Field;
use crate::plain;
use crate::short::quoted;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_apps::{HealthCheck, HealthProtocol, ReadinessCheck};

pub const HEALTH_PROTOCOLS: [(&str, HealthProtocol); 7] = [
    ("HTTP", HealthProtocol::Http),
    ("HTTPS", HealthProtocol::Https),
    ("TCP", HealthProtocol::Tcp),
    ("COMMAND", HealthProtocol::Command),
    ("MESOS_HTTP", HealthProtocol::MesosHttp),
    ("MESOS_HTTPS", HealthProtocol::MesosHttps),
    ("MESOS_TCP", HealthProtocol::MesosTcp),
];

/// The command line of a health check that stands for the image's own `HEALTHCHECK`. It is not a
/// key, because Marathon's clients require a command line, and drop keys that they do not know.
pub const IMAGE_CHECK: &str = "@image";

/// The line for a shell that runs the program `arguments`.
pub fn shell_line(arguments: &[String]) -> String {
    let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();
    words.join(" ")
}

pub fn health(json: &Field<'_>) -> Option<HealthCheck> {
    json.object()?;
    let default = HealthCheck::default();
    let command = json.at("command");
    let versions = [("IPv4", false), ("IPv6", true)];
    let mut check = HealthCheck {
        protocol: json
            .at("protocol")
            .choice(&HEALTH_PROTOCOLS)
            .unwrap_or(default.protocol),
        path: json.at("path").name(),
        command: command
            .object()
            .and_then(|command| command.at("value").string()),
        port_index: json.at("portIndex").count(),
        port: json.at("port").port(),
        delay: json.at("delaySeconds").seconds().unwrap_or(default.delay),
        ignore_http_1xx: json.at("ignoreHttp1xx").flag().unwrap_or(false),
        ipv6: json.at("ipProtocol").choice(&versions).unwrap_or(false),
        ..default
    };
    json.read_into(plain::HEALTH_CHECK, &mut check);
    if check.protocol != HealthProtocol::Command {
        return Some(check);
    }
    let is_of_image = check.command.as_deref() == Some(IMAGE_CHECK);
    let arguments = command.at("argv").strings();
    // Responses have both forms. If they differ, the client has edited the one that it knows.
    let is_same = |line: &String| *line == shell_line(&arguments);
    if is_of_image {
        check.command = None;
        check.is_of_image = true;
    } else if !arguments.is_empty() && check.command.as_ref().is_none_or(is_same) {
        check.command = None;
        check.arguments = arguments;
    }
    Some(check)
}

/// A function that reads the port from the `http` or `tcp` object into the check.
pub type PortReader<'a> = &'a dyn Fn(&Field<'_>, &mut HealthCheck);

pub fn numbered_port(json: &Field<'_>, check: &mut HealthCheck) {
    check.port = json.at("port").port();
    check.port_index = json.at("portIndex").count();
}

/// Reads the `command` of an `exec` check, which has either `shell` or `argv`.
pub fn exec(json: &Field<'_>) -> (Option<String>, Vec<String>) {
    let command = json.at("command").required();
    command.object();
    (command.at("shell").string(), command.at("argv").strings())
}

/// Reads a check that the agent runs, given as `http`, `tcp` or `exec`. This is either a `check`,
/// or the `healthCheck` of a pod's container. `has_verdict` is true only for a `healthCheck`.
pub fn by_agent(json: &Field<'_>, has_verdict: bool, port: PortReader<'_>) -> Option<HealthCheck> {
    json.object()?;
    let mut check = HealthCheck::default();
    let [http, tcp, run] = ["http", "tcp", "exec"].map(|key| json.at(key));
    match (http.object(), tcp.object(), run.object()) {
        (Some(http), None, None) => {
            let schemes = [
                ("HTTP", HealthProtocol::MesosHttp),
                ("HTTPS", HealthProtocol::MesosHttps),
            ];
            check.protocol = http.at("scheme").choice(&schemes).unwrap_or(schemes[0].1);
            check.path = http.at("path").name();
            port(http, &mut check);
        }
        (None, Some(tcp), None) => {
            check.protocol = HealthProtocol::MesosTcp;
            port(tcp, &mut check);
        }
        (None, None, Some(run)) => {
            check.protocol = HealthProtocol::Command;
            (check.command, check.arguments) = exec(run);
            if has_verdict {
                check.is_of_image = check.command.take_if(|line| line == IMAGE_CHECK).is_some();
            }
        }
        _ => json.invalid("must have exactly one of http, tcp and exec"),
    }
    json.read_into(plain::AGENT_CHECK, &mut check);
    if has_verdict {
        let grace = json.at("gracePeriodSeconds").seconds();
        check.grace_period = grace.unwrap_or(check.grace_period);
        let failures = json.at("maxConsecutiveFailures").count();
        check.max_consecutive_failures = failures.unwrap_or(check.max_consecutive_failures);
    }
    Some(check)
}

pub fn readiness(json: &Field<'_>) -> Option<ReadinessCheck> {
    json.object()?;
    let mut check = ReadinessCheck::default();
    json.read_into(plain::READINESS_CHECK, &mut check);
    let protocols = [("HTTP", false), ("HTTPS", true)];
    check.https = json.at("protocol").choice(&protocols).unwrap_or(false);
    let statuses = json.at("httpStatusCodesForReady");
    if !statuses.is_empty() {
        let codes = statuses.items().filter_map(|code| code.whole(999));
        check.statuses = codes.collect();
    }
    Some(check)
}
