//! What a scheduler reports about an app's upgrade, its last setback, and its scaling by load.

use super::counted;
use crate::text::{cpus, ended, percent};
use crate::time::{Moment, SECOND, span};
use serde::{Deserialize, Serialize};

/// How the scheduler's reason for a failure begins. The id of an app and a colon follow.
const FAILED_IN: &str = "The deployment failed in ";

/// A length of time. Short ones are exact, because deadlines are compared with them.
pub(super) fn seconds(seconds: f64) -> String {
    match seconds.ceil() as u64 {
        whole @ ..=600 => format!("{whole} s"),
        whole => span(whole.saturating_mul(SECOND)),
    }
}

/// How far the upgrade of an app is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    /// `canaries`, `awaitingPromotion`, `paused`, `rolling` or `returning`.
    pub phase: String,
    pub canaries: u32,
    #[serde(alias = "canariesServing")]
    pub canaries_serving: u32,
    /// Until the deadline.
    #[serde(alias = "secondsLeft")]
    pub seconds_left: Option<f64>,
    #[serde(alias = "promotesInSeconds")]
    pub promotes_in_seconds: Option<f64>,
}

impl Rollout {
    /// Whether its canaries serve, and only a command promotes them.
    #[must_use]
    pub fn needs_promotion(&self) -> bool {
        self.phase == "awaitingPromotion" && self.promotes_in_seconds.is_none()
    }

    /// The phase in words. They change only with progress.
    #[must_use]
    pub fn stage(&self) -> String {
        let canaries = format!("canaries: {} of {}", self.canaries_serving, self.canaries);
        match self.phase.as_str() {
            "canaries" => canaries,
            "awaitingPromotion" => format!("{canaries}, awaiting promotion"),
            "paused" => "paused".to_string(),
            "returning" => "returning to the last version that served".to_string(),
            _ => "replacing instances".to_string(),
        }
    }

    /// The phase, and what happens next by itself.
    #[must_use]
    pub fn text(&self) -> String {
        let next = match (self.promotes_in_seconds, self.seconds_left) {
            (Some(time), _) => format!(", which follows in {}", seconds(time)),
            (_, Some(time)) => format!("; fails in {} without progress", seconds(time)),
            _ => String::new(),
        };
        self.stage() + &next
    }
}

/// The last deployment of an app that did not succeed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Setback {
    #[serde(alias = "deploymentId")]
    pub deployment_id: String,
    pub version: String,
    /// `failed`, `reverted`, `cancelled` or `superseded`.
    pub outcome: String,
    pub reason: Option<String>,
    pub at: Moment,
    #[serde(alias = "revertedTo")]
    pub reverted_to: Option<String>,
    /// The deployment that returns, or that has taken over.
    #[serde(alias = "successorId")]
    pub successor_id: Option<String>,
    /// Whether the app was not changed since.
    #[serde(alias = "isCurrent")]
    pub is_current: bool,
    /// Set until a secret that has made a deployment fail is corrected.
    #[serde(alias = "secretWarning", skip_serializing_if = "Option::is_none")]
    pub secret_warning: Option<String>,
}

impl Setback {
    /// Whether the deployment ended by itself, and no user ended it.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        ["failed", "reverted"].contains(&self.outcome.as_str())
    }

    #[must_use]
    pub fn needs_attention(&self) -> bool {
        (self.is_current && self.is_failure()) || self.secret_warning.is_some()
    }

    /// Whether this app has made the deployment fail.
    #[must_use]
    pub fn is_caused_by(&self, app: &str) -> bool {
        let reason = self.reason.as_deref().unwrap_or_default();
        reason.starts_with(&format!("{FAILED_IN}{app}:"))
    }

    /// What happened, as the rest of a sentence that begins with the deployment.
    #[must_use]
    pub fn text(&self) -> String {
        let what = match (self.outcome.as_str(), &self.reverted_to) {
            ("cancelled", _) => "was cancelled".to_string(),
            ("superseded", _) => "was superseded by a later change".to_string(),
            (_, Some(version)) => format!("failed, and was reverted to version {version}"),
            _ => "failed".to_string(),
        };
        let reason = self.reason.as_deref().filter(|_| self.is_failure());
        match (&self.secret_warning, reason) {
            // Lists cut long texts, so the warning comes before the details.
            (Some(warning), Some(reason)) => format!("{what}. {warning} {}", ended(reason)),
            (Some(warning), None) => format!("{what}. {warning}"),
            // The scheduler's sentence begins with what `what` has said already.
            (None, Some(reason)) => {
                format!("{what}: {}", ended(reason.trim_start_matches(FAILED_IN)))
            }
            (None, None) => ended(&what),
        }
    }
}

/// The state of an app that scales by load.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Autoscale {
    pub instances: u32,
    pub sleeping: bool,
    /// The measured use, as a share of the app's `cpus`.
    pub cpu: Option<f64>,
    /// Of all instances together.
    #[serde(alias = "requestsPerSecond")]
    pub requests_per_second: Option<f64>,
    pub why: Option<String>,
}

impl Autoscale {
    /// As in `3 instances, CPU at 61 %. The load is within its bounds.`
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = match self.sleeping {
            true => "asleep".to_string(),
            false => counted(self.instances, "instance"),
        };
        if let Some(share) = self.cpu {
            text += &format!(", CPU at {}", percent(share, 1.0));
        }
        if let Some(rate) = self.requests_per_second {
            text += &format!(
                ", {} a second",
                counted(cpus((rate * 1e3) as i64), "request")
            );
        }
        let why = self.why.as_deref().map(ended).unwrap_or_default();
        format!("{text}. {why}").trim_end().to_string()
    }
}
