//! A scheduler's reports about an app's rolling update, last failed deployment and autoscaling.

use super::counted;
use super::report::report;
use crate::text::{cpus, ended, percent};
use crate::time::{Moment, SECOND, span};
use serde::{Deserialize, Serialize};

/// The prefix of the scheduler's failure reason. It is followed by an app's id and a colon.
const FAILED_IN: &str = "The deployment failed in ";

/// Formats a duration. Short ones are exact, because users compare them with deadlines.
pub(crate) fn seconds(seconds: f64) -> String {
    match seconds.ceil() as u64 {
        whole @ ..=600 => format!("{whole} s"),
        whole => span(whole.saturating_mul(SECOND)),
    }
}

report! {
    /// The progress of an app's rolling update.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Rollout {
        /// `canaries`, `awaitingPromotion`, `paused`, `rolling` or `returning`.
        pub phase: String => "phase",
        pub canaries: u32 => "canaries",
        pub canaries_serving: u32 => "canariesServing",
        /// The number of seconds until the rollout's deadline.
        pub seconds_left: Option<f64> => "secondsLeft",
        pub promotes_in_seconds: Option<f64> => "promotesInSeconds",
    }
}

impl Rollout {
    /// Whether the canaries are ready and are waiting for a manual promotion.
    #[must_use]
    pub fn needs_promotion(&self) -> bool {
        self.phase == "awaitingPromotion" && self.promotes_in_seconds.is_none()
    }

    /// Describes the phase. The text changes only when the update makes progress.
    #[must_use]
    pub fn stage(&self) -> String {
        let canaries = format!("canaries: {} of {}", self.canaries_serving, self.canaries);
        match self.phase.as_str() {
            "canaries" => canaries,
            "awaitingPromotion" => format!("{canaries}, awaiting promotion"),
            "paused" => "paused".to_string(),
            "returning" => "rolling back to the last working version".to_string(),
            _ => "replacing instances".to_string(),
        }
    }

    /// Describes the phase, and what will happen next automatically.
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

report! {
    /// The last deployment of an app that did not succeed.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct FailedDeployment {
        pub deployment_id: String => "deploymentId",
        pub version: String => "version",
        /// `failed`, `reverted`, `cancelled` or `superseded`.
        pub outcome: String => "outcome",
        pub reason: Option<String> => "reason",
        /// The app that made the deployment fail.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub failed_in: Option<String> => "failedIn" if some,
        pub at: Moment => "at",
        pub reverted_to: Option<String> => "revertedTo",
        /// The deployment that rolls this one back, or that superseded it.
        pub successor_id: Option<String> => "successorId",
        /// Whether the app has not been changed since this deployment.
        pub is_current: bool => "isCurrent",
        /// A warning that stays set until the secret that caused the failure is corrected.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub secret_warning: Option<String> => "secretWarning" if some,
    }
}

impl FailedDeployment {
    /// Whether the deployment failed, as opposed to being cancelled or superseded by a user.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        ["failed", "reverted"].contains(&self.outcome.as_str())
    }

    #[must_use]
    pub fn needs_attention(&self) -> bool {
        (self.is_current && self.is_failure()) || self.secret_warning.is_some()
    }

    /// Whether this app caused the deployment to fail.
    #[must_use]
    pub fn is_caused_by(&self, app: &str) -> bool {
        self.failed_in.as_deref() == Some(app)
    }

    /// Describes the outcome, as the rest of a sentence that starts with "The deployment".
    #[must_use]
    pub fn text(&self) -> String {
        let what = match (self.outcome.as_str(), &self.reverted_to) {
            ("cancelled", _) => "was cancelled".to_string(),
            ("superseded", _) => "was superseded by a later change".to_string(),
            (_, Some(version)) => {
                let version = super::short_version(version);
                format!("failed, and was rolled back to version {version}")
            }
            _ => "failed".to_string(),
        };
        let reason = if self.is_failure() {
            self.reason.as_deref()
        } else {
            None
        };
        match (&self.secret_warning, reason) {
            // Lists truncate long messages, so the warning comes before the details.
            (Some(warning), Some(reason)) => format!("{what}. {warning} {}", ended(reason)),
            (Some(warning), None) => format!("{what}. {warning}"),
            // Strip the start of the scheduler's message, which repeats `what`.
            (None, Some(reason)) => {
                format!("{what}: {}", ended(reason.trim_start_matches(FAILED_IN)))
            }
            (None, None) => ended(&what),
        }
    }
}

report! {
    /// The state of an autoscaled app.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Autoscale {
        pub instances: u32 => "instances",
        pub sleeping: bool => "sleeping",
        /// The measured CPU usage, as a fraction of the app's `cpus`.
        pub cpu: Option<f64> => "cpu",
        /// The request rate of all instances together.
        pub requests_per_second: Option<f64> => "requestsPerSecond",
        pub why: Option<String> => "why",
        /// The number in the definition, which `instances` overrides.
        #[serde(skip_serializing)]
        pub defined_instances: Option<u32> => "definedInstances",
    }
}

impl Autoscale {
    /// Describes the state of autoscaling for users, for example `3 instances, CPU at 61 %. The
    /// load is within its bounds.`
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
                ", {} per second",
                counted(cpus((rate * 1e3) as i64), "request")
            );
        }
        let why = self.why.as_deref().map(ended).unwrap_or_default();
        format!("{text}. {why}").trim_end().to_string()
    }
}
