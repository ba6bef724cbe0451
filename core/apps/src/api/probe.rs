//! Probes: the checks of tasks that the leading scheduler performs over the network.

use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;

/// A request to the driver to connect to a task, and to report the result with
/// [`super::Request::Probed`]. An overloaded driver may drop a probe: that does not count as a
/// failure, and the probe is retried later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// Identifies this probe. The driver must pass the id back to the scheduler together with the
    /// probe's result.
    pub id: ProbeId,
    /// The protocol with which the driver probes the task.
    pub protocol: ProbeProtocol,
    /// The host name or IP address that the check connects to.
    pub host: String,
    /// The port on `host` that the probe connects to.
    pub port: u16,
    /// The path of the `GET` request; empty for TCP.
    pub path: String,
    /// The probe fails if it takes longer than this.
    pub timeout: Duration,
    /// Whether the body of the response is needed.
    pub wants_body: bool,
}

/// Identifies a probe. Only the result of the latest probe of a check is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeId {
    /// The task.
    pub task_id: TaskId,
    /// Which of the task's checks this probe runs.
    pub check: CheckId,
    pub(crate) term: u64,
    pub(crate) serial: u64,
}

/// One of the checks of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckId {
    /// The health check with this index.
    Health(usize),
    /// The readiness check.
    Readiness,
}

/// The protocol of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeProtocol {
    /// Only opens a TCP connection.
    Tcp,
    /// `GET`, without following redirects.
    Http,
    /// Like `Http`, over TLS. The certificate is not verified.
    Https,
}

/// The result of a [`Probe`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    /// The id of the probe that this result belongs to.
    pub id: ProbeId,
    /// The raw outcome of the probe, such as an HTTP response. The scheduler decides from it
    /// whether the check has passed.
    pub outcome: ProbeOutcome,
}

/// What happened to a probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeOutcome {
    /// The TCP connection was accepted.
    Connected,
    /// An HTTP response was received, with any status.
    Response(Response),
    /// The probe could not connect, or received no response. Contains the reason.
    Failed(String),
}

/// An HTTP response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// May be empty unless [`Probe::wants_body`].
    pub content_type: String,
    /// The start of the body, at most a few kilobytes. May be empty unless [`Probe::wants_body`].
    pub body: String,
}

/// The latest result of a task's readiness check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessResult {
    /// The name of the check.
    pub name: String,
    /// The task.
    pub task_id: TaskId,
    /// Whether the check has passed.
    pub ready: bool,
    /// The last response, if the check has `preserveLastResponse`.
    pub last_response: Option<Response>,
}
