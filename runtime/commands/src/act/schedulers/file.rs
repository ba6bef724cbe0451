//! The file of `tepui run`: reads its definitions, and reports their mistakes with line numbers.

use super::send;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::things::schedulers::Scheduler;
use serde_json::{Value, json};
use std::io::Read;
use std::path::Path;
use tepui_api::change::{Change, Planned};
use tepui_compose::Scope;
use tepui_core::time::Wall;
use tepui_documents::{Kind, Lines, find_unknown_keys};
use tepui_formats::short::{Expanded, describe, key_name};
use tepui_services::Problem;

/// The maximum size of a file. Masters reject larger requests.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of mistakes, or of warnings, that are shown for a file.
const SHOWN_MAX: usize = 20;

/// A file with at least one definition.
pub(super) struct File {
    name: String,
    text: String,
    definitions: Vec<Definition>,
    /// The keys that have no effect.
    ignored: Vec<Remark>,
}

struct Definition {
    /// The change, with the definition in the long form, which earlier releases read too.
    change: Change,
    expanded: Expanded,
}

/// A mistake or a warning about one place in the file.
struct Remark {
    /// The index of the definition in the file.
    definition: usize,
    /// The place in the definition, as in [`Problem::path`].
    path: String,
    text: String,
}

impl Remark {
    fn of_problem(definition: usize, problem: &Problem) -> Remark {
        // The error for an invalid id starts with Marathon's regular expression.
        let message = problem.message.as_str();
        let message = message
            .split_once("$': ")
            .map_or(message, |(_, words)| words);
        let text = describe(&Problem::new(&problem.path, message));
        Remark {
            definition,
            path: problem.path.clone(),
            text,
        }
    }
}

impl File {
    /// Reads the `bytes` of the file at `path`, and has the masters seal what it asks for.
    pub(super) fn read(
        session: &mut Session<'_, '_>,
        path: &Path,
        bytes: &[u8],
        scope: &Scope<'_>,
    ) -> Result<File, Failure> {
        let name = path.display().to_string();
        let invalid = |why: String| Failure::usage(format!("cannot read {name}: {why}"));
        let text = tepui_documents::text(bytes).map_err(|error| invalid(error.to_string()))?;
        let documents = tepui_documents::read(bytes).map_err(|error| invalid(error.to_string()))?;
        let mut written: Vec<Value> = documents
            .into_iter()
            .flat_map(|document| match document {
                Value::Array(several) => several,
                one => vec![one],
            })
            .collect();
        for (index, value) in written.iter_mut().enumerate() {
            let unsealed = tepui_compose::sealing::take(value, scope).map_err(|mistake| {
                let line = Lines::of(&text).and_then(|all| all.line(index, &mistake.path));
                let line = line.map_or_else(String::new, |line| format!(":{line}"));
                let why = describe(&Problem::new(&mistake.path, &mistake.message));
                Failure::new(code::FAILED, session.shown(&format!("{name}{line}: {why}")))
            })?;
            super::sealing::seal(session, value, &unsealed)?;
        }
        let rule = "an app, a pod or a group needs an \"id\", a job a \"name\"";
        let mut definitions = Vec::new();
        let mut ignored = Vec::new();
        for (index, value) in written.iter().enumerate() {
            let change = Change::of_definition(value.clone());
            let expanded = change.and_then(|mut change| Some((change.expand()?, change)));
            let Some((expanded, change)) = expanded else {
                let is_manifest = value["apiVersion"].is_string() && value["kind"].is_string();
                return Err(invalid(match written.len() {
                    _ if is_manifest => "Tepui does not read Kubernetes' manifests. The manual's \
                                         page \"Coming from Kubernetes\" translates them"
                        .into(),
                    1 => rule.into(),
                    _ => format!("definition {}: {rule}", index + 1),
                }));
            };
            ignored.extend(ignored_keys(index, value, &expanded));
            definitions.push(Definition { change, expanded });
        }
        if definitions.is_empty() {
            return Err(invalid(rule.into()));
        }
        let name = if path == "-" { "stdin".into() } else { name };
        Ok(File {
            name,
            text: text.into_owned(),
            definitions,
            ignored,
        })
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = Change> {
        self.definitions.iter().map(|one| one.change.clone())
    }

    /// Warns about each ignored key and unlikely value, and fails if the file has a mistake. With
    /// `is_strict`, an ignored key is a mistake.
    pub(super) fn check(
        &self,
        session: &mut Session<'_, '_>,
        of: &Scheduler,
        is_strict: bool,
    ) -> Result<(), Failure> {
        if is_strict && !self.ignored.is_empty() {
            return Err(self.refusal(session, &self.ignored, " (--strict)"));
        }
        for line in self.located(session, &self.ignored) {
            session.hint(format_args!("WARNING: {line}"));
        }
        let mut unlikely = Vec::new();
        for (index, one) in self.definitions.iter().enumerate() {
            let own = one.expanded.unlikely.iter();
            unlikely.extend(own.map(|one| Remark::of_problem(index, one)));
        }
        for line in self.located(session, &unlikely) {
            session.hint(format_args!("WARNING: {line}"));
        }
        let mut mistakes = Vec::new();
        for (index, one) in self.definitions.iter().enumerate() {
            if mistakes.len() >= SHOWN_MAX {
                break;
            }
            let problems = one.problems(session, of);
            mistakes.extend(problems.iter().map(|one| Remark::of_problem(index, one)));
        }
        if mistakes.is_empty() {
            return Ok(());
        }
        Err(self.refusal(session, &mistakes, ""))
    }

    /// Mentions the ignored keys again, because a deployment's progress has pushed the warnings out
    /// of sight.
    pub(super) fn remind(&self, session: &mut Session<'_, '_>) {
        let keys = self
            .ignored
            .iter()
            .take(SHOWN_MAX)
            .map(|one| key_name(&one.path));
        let keys = session.shown(&Vec::from_iter(keys).join(", "));
        if !keys.is_empty() {
            let name = session.shown(&self.name);
            session.hint(format_args!(
                "WARNING: these keys of {name} were ignored: {keys}. --strict refuses such a file."
            ));
        }
    }

    fn refusal(&self, session: &Session<'_, '_>, remarks: &[Remark], note: &str) -> Failure {
        let lines = self.located(session, remarks).join("\n");
        Failure::new(
            code::FAILED,
            format!("{lines}\nNothing was deployed{note}."),
        )
    }

    /// Formats remarks as compilers do, in the order of the file: `web.yaml:3: text`.
    fn located(&self, session: &Session<'_, '_>, remarks: &[Remark]) -> Vec<String> {
        if remarks.is_empty() {
            return Vec::new();
        }
        let lines = Lines::of(&self.text);
        let mut numbered = Vec::new();
        for remark in remarks.iter().take(SHOWN_MAX) {
            let line = lines
                .as_ref()
                .and_then(|all| all.line(remark.definition, &remark.path));
            numbered.push((line, &remark.text));
        }
        numbered.sort();
        let name = session.shown(&self.name);
        let located = numbered.into_iter().map(|(line, text)| match line {
            Some(line) => format!("{name}:{line}: {}", session.shown(text)),
            None => format!("{name}: {}", session.shown(text)),
        });
        located.collect()
    }
}

impl Definition {
    fn problems(&self, session: &mut Session<'_, '_>, of: &Scheduler) -> Vec<Problem> {
        let errors: Vec<Problem> = self.expanded.errors().cloned().collect();
        if !errors.is_empty() {
            return errors;
        }
        let problems = self.expanded.problems(Wall(session.now().0.cast_signed()));
        if problems.is_empty() || matches!(self.change, Change::PutJob { .. }) {
            return problems;
        }
        // The scheduler decides: it accepts some updates that would be invalid for a new app. Any
        // other failure is reported when the change is sent again.
        match send::<Planned>(session, &self.change, of, super::dry_run(true)) {
            Err(failure) if failure.code == code::FAILED => problems,
            _ => Vec::new(),
        }
    }
}

/// Reads the file at `path`, or standard input for `-`.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let opened = match std::fs::File::open(path) {
        Err(_) if path == "-" => Ok(Box::new(std::io::stdin()) as Box<dyn Read>),
        opened => opened.map(|file| Box::new(file) as Box<dyn Read>),
    };
    let mut bytes = Vec::new();
    let read = opened.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 == FILE_BYTES_MAX {
        return Err("it is 1 MiB or larger; post it to the scheduler's API instead".into());
    }
    Ok(bytes)
}

/// The unknown keys of the definition with this index, and its short keys without an effect.
fn ignored_keys(definition: usize, written: &Value, expanded: &Expanded) -> Vec<Remark> {
    let kind = Kind::of(written);
    let mut remarks = Vec::new();
    for key in find_unknown_keys(kind, written) {
        // An invalid short form has an error for the same key.
        if expanded.errors().any(|error| error.path == key.path) || !key.is_silently_ignored() {
            continue;
        }
        let advice = match key.suggestion {
            Some(meant) => format!("Did you mean {meant}?"),
            None => advice_without_suggestion(kind, &key.name).into(),
        };
        let thing = kind.with_article();
        let text = format!(
            "{} is ignored: {thing} has no such setting. {advice}",
            key.name
        );
        remarks.push(Remark {
            definition,
            path: key.path,
            text,
        });
    }
    for (problem, warning) in expanded.ignored.iter().zip(expanded.warnings()) {
        let path = problem.path.clone();
        remarks.push(Remark {
            definition,
            path,
            text: format!("{warning}."),
        });
    }
    remarks
}

/// Only `id` and `name` tell an app from a job, so an unknown key may belong to the other kind.
fn advice_without_suggestion(kind: Kind, key: &str) -> &'static str {
    let is_key_of = |other| find_unknown_keys(other, &json!({ key: null })).is_empty();
    match kind {
        Kind::Job if is_key_of(Kind::App) => "For an app, write id instead of name.",
        Kind::App if is_key_of(Kind::Job) => "For a job, write name instead of id.",
        _ => "Check the spelling.",
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, advice_without_suggestion as advice};

    #[test]
    fn a_key_of_the_other_kind_gets_advice_about_id_and_name() {
        assert!(advice(Kind::Job, "instances").starts_with("For an app"));
        assert!(advice(Kind::App, "schedule").starts_with("For a job"));
        assert_eq!(advice(Kind::Job, "colour"), "Check the spelling.");
    }
}
