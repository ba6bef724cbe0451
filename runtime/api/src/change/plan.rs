//! A change that is ready to be sent, with its preview.

use super::differences::{in_words, settings};
use super::{Done, NAMED, Planned};
use crate::act::Preview;
use crate::query::start;
use crate::schedulers::{Call, ChangeReport, Connection, Stop};
use serde::Deserialize;
use serde_json::Value;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A validated change, together with the scheduler request that applies it.
pub(crate) struct Plan {
    pub planned: Planned,
    pub(super) call: Call,
    /// Additional requests to send after `call`.
    pub(super) further: Vec<Call>,
    pub(super) apps: Vec<String>,
    /// The existing deployment that the change continues, if it does not start a new one.
    pub(super) continued: Done,
    /// Whether the deployment begins paused.
    pub(super) is_paused: bool,
}

impl Plan {
    /// Creates a plan. `verb` starts the confirmation question, `past` starts the result message,
    /// and `what` completes both.
    pub(super) fn new([verb, past]: [&str; 2], what: &str, mut call: Call) -> Plan {
        let what = start(what, 300);
        call.done = Some(format!("{past} {what}."));
        let preview = Preview {
            title: format!("{verb} {what}?"),
            button: verb.to_string(),
            ..Preview::default()
        };
        Plan {
            planned: Planned {
                preview,
                only_adds: ["Create", "Run"].contains(&verb),
                ..Planned::default()
            },
            call,
            further: Vec::new(),
            apps: Vec::new(),
            continued: Done::default(),
            is_paused: false,
        }
    }

    /// Whether the request repeats one that has succeeded, and so needs no confirmation.
    pub const fn is_repeated(&self) -> bool {
        self.continued.repeated
    }

    /// Adds the scheduler's hints.
    pub(super) fn warn(&mut self, hints: &[String]) {
        let hints = hints.iter().take(2 * NAMED);
        self.planned.hints = hints.map(|hint| start(hint, 1000).to_string()).collect();
    }

    pub(super) fn say(&mut self, effect: impl Into<String>) {
        self.planned.preview.effects.push(effect.into());
    }

    /// Records the state that must be unchanged when the operator confirms.
    pub(super) fn expect(&mut self, state: &impl Hash) {
        let mut hasher = DefaultHasher::new();
        (&self.call.path, state).hash(&mut hasher);
        for effect in &self.planned.data {
            effect.hash(&mut hasher);
        }
        self.planned.preview.expect = format!("{:016x}", hasher.finish());
    }

    /// Describes the differences between two definitions that both include their defaults. If
    /// `written`, the user's text of `new`, has a changed setting, its spelling is shown.
    pub(super) fn say_differences(&mut self, [old, new]: [&Value; 2], written: &Value) {
        let sentences = in_words(&settings(old, new, written));
        self.planned.preview.effects.extend(sentences);
    }

    /// Sends the change.
    pub fn carry_out(self, to: &mut Connection<'_>) -> Result<Done, Stop> {
        let done = self.call.done.clone().unwrap_or_default();
        let replies = to.ask_all([vec![self.call], self.further].concat())?;
        replies.iter().try_for_each(|reply| reply.check())?;
        // Ignore parse errors, because the responses to some changes have no body.
        let body: Value = replies[0].parse().unwrap_or_default();
        // The response for a pod is the pod's own definition, so Tepui's keys come first.
        let report = ChangeReport::deserialize(&body["tepui"]).unwrap_or_default();
        let text = |key: &str| body[key].as_str().map(str::to_string);
        let deployment = report.deployment_id.or(text("deploymentId"));
        let first = body["deployments"][0]["id"].as_str().map(str::to_string);
        // Return no deployment if it is paused, or clients would wait for it indefinitely.
        let deployment = if self.is_paused {
            None
        } else {
            self.continued.deployment.or(deployment).or(first)
        };
        Ok(Done {
            done,
            deployment,
            version: self
                .continued
                .version
                .or(report.version)
                .or(text("version")),
            apps: self.apps,
            run: body.get("due").map_or(Value::Null, |_| body["id"].clone()),
            submission: body.get("repeated").and_then(|_| body["id"].as_u64()),
            repeated: self.continued.repeated || body["repeated"] == true,
            data: self.planned.data,
            ..Done::default()
        })
    }
}
