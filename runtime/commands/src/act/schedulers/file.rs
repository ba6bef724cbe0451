//! The file of `tepui run`: reads its definitions, and reports their mistakes with line numbers.

use super::send;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use serde_json::Value;
use std::io::Read;
use std::path::Path;
use tepui_api::change::{Change, Planned};
use tepui_apps::Problem;
use tepui_compose::Scope;
use tepui_core::time::Wall;
use tepui_documents::Lines;
use tepui_formats::short::{Expanded, describe};

/// The maximum size of a file. Masters reject larger requests.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of mistakes, or of warnings, that are shown for a file.
const SHOWN_MAX: usize = 20;

/// A file with at least one definition.
pub(super) struct File {
    name: String,
    text: String,
    definitions: Vec<Definition>,
    /// The keys that would have no effect.
    ignored: Vec<Remark>,
}

struct Definition {
    /// The change, with the definition in the long form.
    change: Change,
    expanded: Expanded,
}

/// A mistake or a warning about one place in the file.
#[derive(Clone)]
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
            for Problem { path, message } in change.iter().flat_map(Change::ignored_keys) {
                ignored.push(Remark {
                    definition: index,
                    path,
                    text: message,
                });
            }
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

    /// Warns about each unlikely value, and fails if the file has a mistake that no scheduler
    /// would accept. Otherwise it makes no request.
    pub(super) fn check(
        &self,
        session: &mut Session<'_, '_>,
        of: &Scheduler,
    ) -> Result<(), Failure> {
        let mut unlikely = Vec::new();
        for (index, one) in self.definitions.iter().enumerate() {
            let own = one.expanded.unlikely.iter();
            unlikely.extend(own.map(|one| Remark::of_problem(index, one)));
        }
        for line in self.located(session, &unlikely) {
            session.hint(format_args!("WARNING: {line}"));
        }
        let now = Wall(session.now().0.cast_signed());
        let mut all = self.definitions.iter();
        if self.ignored.is_empty() && all.all(|one| one.certain_problems(now).is_empty()) {
            return Ok(());
        }
        self.locate_mistakes(session, of)
    }

    /// Fails with the line of each mistake in the file, if it has any. It asks the scheduler about
    /// each doubtful app, so it is for a file that is refused anyway.
    pub(super) fn locate_mistakes(
        &self,
        session: &mut Session<'_, '_>,
        of: &Scheduler,
    ) -> Result<(), Failure> {
        let mut mistakes = self.ignored.clone();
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
        let lines = self.located(session, &mistakes).join("\n");
        let text = format!("{lines}\nNothing was deployed.");
        Err(Failure::new(code::FAILED, text))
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
    /// The problems that do not depend on what is deployed.
    fn certain_problems(&self, now: Wall) -> Vec<Problem> {
        let errors: Vec<Problem> = self.expanded.errors().cloned().collect();
        if errors.is_empty() && matches!(self.change, Change::PutJob { .. }) {
            return self.expanded.problems(now);
        }
        errors
    }

    fn problems(&self, session: &mut Session<'_, '_>, of: &Scheduler) -> Vec<Problem> {
        let now = Wall(session.now().0.cast_signed());
        let certain = self.certain_problems(now);
        if !certain.is_empty() {
            return certain;
        }
        let problems = self.expanded.problems(now);
        if problems.is_empty() {
            return problems;
        }
        // The scheduler decides: it accepts some updates that would be invalid for a new app. The
        // caller reports any other failure.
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
        return Err(
            "it is 1 MiB or larger. Split it into several files, in Compose with `include`".into(),
        );
    }
    Ok(bytes)
}
