//! The calls about the process itself, which the operator APIs of masters and agents share.

use super::reply::empty;
use super::version::info;
use crate::cli::security;
use crate::verbosity::Verbosity;
use axum::http::StatusCode;
use axum::response::Response;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::access::Mode;
use tepui_mesos::v1::master::call::SetLoggingLevel;
use tepui_mesos::v1::master::response::{
    GetFlags, GetHealth, GetLoggingLevel, GetMetrics, GetVersion,
};
use tepui_mesos::v1::{Flag, Metric};

/// `GET_HEALTH`: a process that answers is healthy.
#[must_use]
pub fn health() -> GetHealth {
    GetHealth {
        healthy: Some(true),
    }
}

/// The flags as they are shown now. A cluster can become secure while the process runs.
#[must_use]
pub fn shown_flags(flags: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut flags = flags.clone();
    for (name, value) in &mut flags {
        if name.starts_with("authenticate_") && security::mode() == Mode::Secure {
            *value = String::from("true");
        }
    }
    flags
}

/// Builds the response to the API call `GET_FLAGS`, which lists the flags of this process.
#[must_use]
pub fn flags(flags: &BTreeMap<String, String>) -> GetFlags {
    let flags = shown_flags(flags).into_iter().map(|(name, value)| Flag {
        name: Some(name),
        value: Some(value),
    });
    GetFlags {
        flags: flags.collect(),
    }
}

/// Handles `GET_VERSION`.
#[must_use]
pub fn version() -> GetVersion {
    GetVersion {
        version_info: Some(info()),
    }
}

/// Converts the process's metrics to the response to `GET_METRICS`.
#[must_use]
pub fn metrics(metrics: BTreeMap<String, f64>) -> GetMetrics {
    let metrics = metrics.into_iter().map(|(name, value)| Metric {
        name: Some(name),
        value: Some(value),
    });
    GetMetrics {
        metrics: metrics.collect(),
    }
}

/// Handles `GET_LOGGING_LEVEL`.
#[must_use]
pub fn logging_level(logging: &Verbosity) -> GetLoggingLevel {
    GetLoggingLevel {
        level: Some(logging.level()),
    }
}

/// Handles `SET_LOGGING_LEVEL`.
pub fn set_logging_level(logging: &Verbosity, wanted: &SetLoggingLevel) -> Response {
    let nanoseconds = wanted
        .duration
        .as_ref()
        .and_then(|duration| duration.nanoseconds);
    let nanoseconds = u64::try_from(nanoseconds.unwrap_or_default()).unwrap_or_default();
    let duration = Duration::from_nanos(nanoseconds);
    logging.set(wanted.level.unwrap_or_default(), duration);
    empty(StatusCode::OK)
}
