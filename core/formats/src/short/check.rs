//! Finds the mistakes in a definition without a scheduler, and describes them in the terms of the
//! file that the user has written.

use super::amounts::pointer;
use super::{Expanded, Kind, shown};
use crate::marathon::{self, Mismatch, WrongType, read};
use crate::{Hints, chronos};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, AppChange, Change, GroupUpdate, Mode, PathId, Problem};
use tepui_core::time::Wall;

impl Expanded {
    /// The reasons for which a scheduler refuses the long form as a new definition, apart from
    /// those that depend on its settings and state. It may accept an app anyway as the update of an
    /// existing one. `now` is the start of a job without a schedule.
    #[must_use]
    pub fn problems(&self, now: Wall) -> Vec<Problem> {
        let mut problems = Vec::new();
        for Problem { path, message } in self.problems_of_long_form(now) {
            let problem = Problem::new(self.origin(&path), message);
            // One short entry can become several long ones, with the same problem.
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems
    }

    fn problems_of_long_form(&self, now: Wall) -> Vec<Problem> {
        match self.kind {
            Kind::Job => Vec::from_iter(job_problem(&self.definition, now)),
            _ => match self.read_in_marathon() {
                Ok(problems) | Err(marathon::Error::Invalid(problems)) => problems,
                Err(marathon::Error::WrongTypes(all)) => {
                    all.into_iter().map(|one| self.describe(one)).collect()
                }
            },
        }
    }

    /// The path of the short form from which the value at the path `long` was generated, or else
    /// `long`.
    fn origin(&self, long: &str) -> String {
        let contains = |(own, _): &&(String, String)| {
            let rest = long.strip_prefix(own.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '(']))
        };
        let origins = self.origins.iter().filter(contains);
        match origins.max_by_key(|(own, _)| own.len()) {
            Some((own, short)) if own != short => short.clone(),
            _ => long.into(),
        }
    }

    fn read_in_marathon(&self) -> Result<Vec<Problem>, marathon::Error> {
        let hints = &mut Hints::default();
        let json = &self.definition;
        let mut problems = Vec::new();
        if self.kind == Kind::Group {
            let context = read::GroupContext {
                is_complete: true,
                existing: Some(&BTreeSet::new()),
            };
            if let Change::Group { group, .. } =
                read::group_change(json, &PathId::root(), Mode::Put, context, hints)?
            {
                add_of_group(group, "", &mut problems);
            }
            return Ok(problems);
        }
        let (_, change) = match self.kind {
            Kind::Pod => read::new_pod(json, None, hints)?,
            _ => read::new_app(json, hints)?,
        };
        if let AppChange::Replace(app) = change {
            add_of_app(Arc::unwrap_or_clone(app), "", &mut problems);
        }
        Ok(problems)
    }

    fn describe(&self, wrong: WrongType) -> Problem {
        let value = self.definition.pointer(&pointer(&wrong.path));
        let message = match (wrong.mismatch, value) {
            (Mismatch::NotString, Some(Value::Number(_) | Value::Bool(_))) => {
                String::from("must be a string: put it in quotes")
            }
            (Mismatch::NotNumber, Some(value @ Value::String(_))) => format!(
                "must be a number such as 2 or 0.5, without a unit or commas, but is {}",
                shown(value)
            ),
            (mismatch, _) => mismatch.in_words().into(),
        };
        Problem::new(wrong.path, message)
    }
}

fn add_of_group(group: GroupUpdate, place: &str, problems: &mut Vec<Problem>) {
    for (key, members) in [("apps", group.apps), ("pods", group.pods)] {
        for (index, app) in members.into_iter().flatten().enumerate() {
            add_of_app(app, &format!("{place}/{key}({index})"), problems);
        }
    }
    for (index, inner) in group.groups.into_iter().flatten().enumerate() {
        add_of_group(inner, &format!("{place}/groups({index})"), problems);
    }
}

fn add_of_app(app: App, place: &str, problems: &mut Vec<Problem>) {
    // The scheduler reports these two with one message of Marathon's, which names neither.
    let has_args = !app.args.is_empty();
    let found = if app.cmd.is_some() && has_args {
        vec![Problem::new(
            "/args",
            "cannot be combined with cmd: remove one of the two",
        )]
    } else if app.pod.is_none() && app.cmd.is_none() && !has_args && app.image().is_none() {
        vec![Problem::new(
            "/",
            "the app runs nothing: give it an image or a cmd",
        )]
    } else {
        app.own_problems()
    };
    for Problem { path, message } in found {
        problems.push(Problem::new(format!("{place}{path}"), message));
    }
}

fn job_error(definition: &Value, now: Wall) -> Option<String> {
    match chronos::read::post(definition, &chronos::read::Defaults::default(), now) {
        Ok(post) => post.job.validate().err().map(|error| error.to_string()),
        Err(chronos::Error::Unnamed(why) | chronos::Error::Invalid { why, .. }) => Some(why),
    }
}

/// The errors of jobs have no paths. So the key at fault is the one without which the error
/// disappears.
fn job_problem(definition: &Value, now: Wall) -> Option<Problem> {
    /// More than the keys that a job has.
    const KEYS_MAX: usize = 64;
    let error = job_error(definition, now)?;
    let mut suspect = None;
    for key in definition.as_object()?.keys().take(KEYS_MAX) {
        let mut without = definition.clone();
        without.as_object_mut()?.remove(key);
        match job_error(&without, now) {
            None => return Some(Problem::new(format!("/{key}"), error)),
            // Every job needs these two keys, so their absence is an error of its own.
            Some(other) if other != error && key != "name" && key != "command" => {
                suspect.get_or_insert(key.as_str());
            }
            Some(_) => {}
        }
    }
    Some(Problem::new(
        format!("/{}", suspect.unwrap_or_default()),
        error,
    ))
}
