//! Health checks that the agent runs.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A health check that the agent runs beside the task. The results arrive in the task's statuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The test that the agent runs to decide whether the task is healthy.
    pub probe: Probe,
    /// The time before the first check.
    pub delay: Duration,
    /// For this time after the start, failures are ignored unless a check has passed.
    pub grace_period: Duration,
    /// The time between two checks.
    pub interval: Duration,
    /// A check fails if it takes longer than this.
    pub timeout: Duration,
    /// The agent kills the task after this many failures in a row. Zero means never.
    pub consecutive_failures: u32,
    /// Whether the agent connects to `::1` and not to `127.0.0.1`.
    pub ipv6: bool,
}

/// What a health check tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// A line for the shell, which must exit with 0. It has the task's environment.
    Command(String),
    /// A GET request, whose status must be from 200 to 399.
    Http {
        /// Whether TLS is used.
        https: bool,
        /// The port to connect to.
        port: CheckPort,
        /// The path of the request.
        path: String,
    },
    /// Opens a TCP connection to this port. The check passes if the connection is accepted.
    Tcp(CheckPort),
    /// A program and its arguments, which must exit with 0. It needs no shell.
    Program(Vec<String>),
    /// The image's own `HEALTHCHECK`. The agent also takes its times, where the image has them.
    OfImage,
}

/// The port of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckPort {
    /// One of [`crate::TaskSpec::ports`], counted from 0.
    Index(u32),
    /// An explicit port number in the task's own network.
    Number(u16),
}

/// The result of the agent's last run of [`crate::TaskSpec::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResult {
    /// The HTTP status code of the response to the check's request.
    Http(u32),
    /// Whether the connection was accepted.
    Tcp(bool),
    /// The exit code of the check's command.
    Command(i32),
}
