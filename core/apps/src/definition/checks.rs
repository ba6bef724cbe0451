//! Health checks and readiness checks.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How a task's health is checked, and by which component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthProtocol {
    /// The leading scheduler instance sends an HTTP request to the task. The check passes if the
    /// status is from 200 to 399.
    Http,
    /// Like `Http`, over TLS.
    Https,
    /// The leader opens a TCP connection. Passes if the connection is accepted.
    Tcp,
    /// The agent runs a command. Passes if the command exits with 0.
    Command,
    /// Like `Http`, but run by the agent.
    MesosHttp,
    /// Like `Https`, but run by the agent.
    MesosHttps,
    /// Like `Tcp`, but run by the agent.
    MesosTcp,
}

impl HealthProtocol {
    /// Whether the agent runs the check, rather than the leader.
    #[must_use]
    pub const fn is_by_agent(self) -> bool {
        !matches!(self, Self::Http | Self::Https | Self::Tcp)
    }

    /// Whether checks with this protocol use an HTTP path.
    #[must_use]
    pub const fn has_path(self) -> bool {
        !matches!(self, Self::Tcp | Self::MesosTcp | Self::Command)
    }
}

/// A check that runs for the whole life of a task. The default has Marathon's values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The protocol.
    pub protocol: HealthProtocol,
    /// The HTTP path. Normalised to `/` if missing, and to `None` for protocols without a path.
    pub path: Option<String>,
    /// The command line that a `Command` check runs in a shell.
    pub command: Option<String>,
    /// The index of the port to check, in the app's list of ports. Normalised to 0 if neither this
    /// field nor `port` is set and the app has a port.
    pub port_index: Option<u32>,
    /// A fixed port, in place of `port_index`.
    pub port: Option<u16>,
    /// Failures are ignored for this long after the start, until the first success.
    pub grace_period: Duration,
    /// The time between two checks.
    pub interval: Duration,
    /// How long a single check may take before it counts as failed.
    pub timeout: Duration,
    /// The task is killed after this many failures in a row; never if 0.
    pub max_consecutive_failures: u32,
    /// If an agent runs this check: how long the agent waits before it runs the check for the first
    /// time.
    pub delay: Duration,
    /// Whether a status from 100 to 199 is neither a success nor a failure.
    pub ignore_http_1xx: bool,
    /// Whether the agent connects by IPv6. Only for checks that agents run.
    #[serde(default)]
    pub ipv6: bool,
    /// The program of a `Command` check and its arguments, in place of `command`.
    #[serde(default)]
    pub arguments: Vec<String>,
    /// Whether a `Command` check runs the image's own `HEALTHCHECK`, in place of `command`.
    #[serde(default)]
    pub is_of_image: bool,
}

impl Default for HealthCheck {
    /// Returns an HTTP check with Marathon's defaults.
    fn default() -> HealthCheck {
        HealthCheck {
            protocol: HealthProtocol::Http,
            path: None,
            command: None,
            port_index: None,
            port: None,
            grace_period: Duration::from_secs(300),
            interval: Duration::from_secs(60),
            timeout: Duration::from_secs(20),
            max_consecutive_failures: 3,
            delay: Duration::from_secs(15),
            ignore_http_1xx: false,
            ipv6: false,
            arguments: Vec::new(),
            is_of_image: false,
        }
    }
}

impl HealthCheck {
    /// Fills in the default path and port index, and resets the fields that the protocol does not
    /// use, so that equivalent checks compare as equal and cause no restart. `ports` is the number
    /// of the app's ports.
    pub(super) fn normalise(&mut self, ports: usize) {
        if self.protocol.has_path() {
            self.path.get_or_insert_with(|| "/".into());
        } else {
            self.path = None;
        }
        if !self.protocol.has_path() || self.protocol.is_by_agent() {
            self.ignore_http_1xx = false;
        }
        if !self.protocol.is_by_agent() {
            self.delay = HealthCheck::default().delay;
        }
        if self.protocol == HealthProtocol::Command {
            self.port = None;
            self.port_index = None;
            return;
        }
        self.command = None;
        self.arguments.clear();
        self.is_of_image = false;
        if self.port.is_none() && ports > 0 {
            self.port_index.get_or_insert(0);
        }
    }
}

/// A check that a new task must pass once before a deployment continues. The default has
/// Marathon's values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessCheck {
    /// The check's name, for display only.
    pub name: String,
    /// Whether to use HTTPS instead of HTTP.
    pub https: bool,
    /// The URL path that the readiness check requests.
    pub path: String,
    /// The name of one of the app's ports.
    pub port_name: String,
    /// The time between two checks.
    pub interval: Duration,
    /// A readiness check fails if it takes longer than this.
    pub timeout: Duration,
    /// The HTTP status codes with which the check passes.
    pub statuses: Vec<u16>,
    /// Whether the last response is kept for display.
    pub preserve_last_response: bool,
}

impl Default for ReadinessCheck {
    /// Returns a check with Marathon's defaults.
    fn default() -> ReadinessCheck {
        ReadinessCheck {
            name: "readinessCheck".into(),
            https: false,
            path: "/".into(),
            port_name: "http-api".into(),
            interval: Duration::from_secs(30),
            timeout: Duration::from_secs(10),
            statuses: vec![200],
            preserve_last_response: false,
        }
    }
}
