//! Checks Linux's limits on the arguments and environment of a program.

use super::Rules;
use crate::api::Problem;
use crate::definition::{App, LABEL_BYTES_MAX};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::ARGUMENT_BYTES_MAX;

/// The limit for all arguments and variables together: a quarter of the usual stack limit.
const ALL_BYTES_MAX: usize = 2 << 20;

/// The overhead that Linux adds to each argument and variable when it checks their total size: 8
/// bytes for the pointer to the string, and 1 for its terminating NUL.
const BYTES_BESIDE_EACH: usize = 9;

impl Rules<'_> {
    /// Reports arguments and environment variables that are too long for Linux to start the app's
    /// program, unless the stored definition `before` has the same problem.
    pub(super) fn launch(&mut self, before: Option<&App>) {
        let mut problems = problems(self.app);
        // Ignore problems that the stored app already has, so that it can still be suspended or
        // fixed step by step.
        if !problems.is_empty()
            && let Some(before) = before
        {
            let stored = self::problems(before);
            problems.retain(|problem| !stored.contains(problem));
        }
        self.problems.append(&mut problems);
    }
}

/// Returns a problem for each argument or variable that is too long for Linux, and one if their
/// total is. Validation rejects such an app when it is submitted, because each of its tasks would
/// fail to start.
fn problems(app: &App) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut limit = |bytes: usize, what: &str, path: &dyn Fn() -> String| {
        if bytes > ARGUMENT_BYTES_MAX {
            let message = format!(
                "{what} {bytes} bytes, but Linux passes at most {ARGUMENT_BYTES_MAX} to a program \
                 in one argument or variable: put the text into a file, and fetch that"
            );
            problems.push(Problem::new(path(), message));
        }
    };
    let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    limit(length(&app.cmd), "has", &|| "/cmd".into());
    if let Some(path) = app.custom_executor() {
        let arguments: usize = app.args.iter().map(|argument| argument.len() + 1).sum();
        let bytes = path.len() + length(&app.cmd) + arguments;
        limit(bytes, "with cmd or args it has", &|| "/executor".into());
    }
    for (index, argument) in app.args.iter().enumerate() {
        limit(argument.len(), "has", &|| format!("/args({index})"));
    }
    for (name, value) in &app.env {
        let path = || format!("/env/{}", name.chars().take(64).collect::<String>());
        limit(name.len() + 1 + value.len(), "NAME=VALUE has", &path);
    }
    for (index, check) in app.health_checks.iter().enumerate() {
        let path = || format!("/healthChecks({index})/command");
        limit(length(&check.command), "has", &path);
    }
    let check = app.check.as_ref();
    limit(check.map_or(0, |own| length(&own.command)), "has", &|| {
        "/check/exec".into()
    });
    if let Some(policy) = &app.backup {
        let test = policy.test.as_ref().map_or(0, |test| test.command.len());
        limit(length(&policy.command), "has", &|| "/backup/command".into());
        limit(length(&policy.restore_command), "has", &|| {
            "/backup/restoreCommand".into()
        });
        limit(test, "has", &|| "/backup/test/command".into());
    }
    let passed = app
        .labels
        .iter()
        .filter(|(key, value)| key.len().max(value.len()) < LABEL_BYTES_MAX);
    let names: usize = passed.map(|(key, _)| key.chars().count() + 1).sum();
    // Check the length of the list of label names. Skip this if the app sets `MARATHON_APP_LABELS`
    // itself, because its value then replaces the list.
    if !app.env.contains_key("MARATHON_APP_LABELS") {
        let what = "the list of their names in MARATHON_APP_LABELS has";
        limit("MARATHON_APP_LABELS".len() + names, what, &|| {
            "/labels".into()
        });
    }
    let variables = app
        .env
        .iter()
        .map(|(name, value)| name.len() + 1 + value.len());
    let texts = app.args.iter().map(String::len).chain(variables);
    let bytes: usize = texts.map(|bytes| bytes + BYTES_BESIDE_EACH).sum();
    if bytes > ALL_BYTES_MAX {
        let message = format!(
            "need {bytes} bytes together with env, but Linux passes at most {ALL_BYTES_MAX} to a \
             program: use fewer"
        );
        problems.push(Problem::new("/args", message));
    }
    problems
}
