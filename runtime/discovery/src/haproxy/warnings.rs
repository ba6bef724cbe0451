//! What was left out of HAProxy's configuration, and why. Warnings go to the log, and through the
//! scheduler to the authors of the apps.

use crate::source::Problem;
use std::collections::BTreeMap;

/// How many warnings are reported for one app, so that it cannot crowd out the others.
const REPORTED_PER_APP_MAX: usize = 10;
const REPORTED_MAX: usize = 1_000;
const REPORTED_CHARS_MAX: usize = 600;

/// The warnings, each with its line for the log.
#[derive(Clone, Debug, Default)]
pub struct Warnings(BTreeMap<Problem, String>);

impl Warnings {
    /// Adds a warning about an app. `text` must not name another app.
    pub fn add(&mut self, app: &str, text: &str) {
        self.insert(app, text.to_owned(), text);
    }

    /// Adds a warning about a conflict with the app `other`. `text` gets the words for that app:
    /// only the log names it, because the author of `app` may not be allowed to see it.
    pub fn add_conflict(&mut self, app: &str, other: &str, text: impl Fn(&str) -> String) {
        self.insert(app, text("another app"), &text(&format!("{other:?}")));
    }

    /// Adds a warning that concerns all apps. `text` must name no app, domain or secret.
    pub fn add_general(&mut self, text: &str) {
        let problem = Problem {
            app: None,
            text: text.to_owned(),
        };
        self.0.insert(problem, text.to_owned());
    }

    fn insert(&mut self, app: &str, text: String, logged: &str) {
        let problem = Problem {
            app: Some(app.to_owned()),
            text,
        };
        self.0.insert(problem, format!("{app:?}: {logged}"));
    }

    /// Logs the warnings that are not in `earlier`.
    pub fn log_new(&self, earlier: &Warnings) {
        for (problem, line) in &self.0 {
            if !earlier.0.contains_key(problem) {
                tracing::warn!("{line}");
            }
        }
    }

    /// The warnings for the scheduler. Those that concern all apps come first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut counts = BTreeMap::new();
        let mut problems = Vec::new();
        for Problem { app, text } in self.0.keys() {
            let count = counts.entry(app).or_insert(0);
            *count += 1;
            if *count <= REPORTED_PER_APP_MAX && problems.len() < REPORTED_MAX {
                problems.push(Problem {
                    app: app.clone(),
                    text: text.chars().take(REPORTED_CHARS_MAX).collect(),
                });
            }
        }
        problems
    }
}
