//! Collects the app or job definitions that a scenario's workload or step refers to, and looks up
//! the simulated behaviour of each.

use crate::DefinitionError;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use tepui_documents::Kind;
use tepui_formats::Hints;
use tepui_sim::scenario::{Action, AppStep, Behaviour, Scenario, Workload, nearest};
use tepui_sim::units::Chance;

const FILE_BYTES_MAX: u64 = 64 << 20;

/// The maximum number of hints that are shown for one workload.
const HINTS_MAX: usize = 20;

/// The JSON definition of one app, group or job, and where it was read from.
pub struct Source {
    /// The file name or the position in the scenario, for error messages.
    pub origin: String,
    /// The definition of the app, group or job, as JSON.
    pub json: Value,
}

impl Source {
    /// Whether this is a job. As in `tepui run`, a job has a `name` and no `id`.
    #[must_use]
    pub fn is_job(&self) -> bool {
        tepui_formats::is_job(&self.json)
    }

    pub(crate) fn error(&self, why: &str) -> String {
        format!("{}: {why}", self.origin)
    }

    /// Adds the API's hints and any misspelt keys to `all`. Returns an error if real agents would
    /// reject the task. Simulated agents would start it, so the run itself would not reveal the
    /// problem.
    pub(crate) fn keep_hints(&self, new: Hints, all: &mut Vec<String>) -> Result<(), String> {
        if let Some(obstacle) = new.obstacle() {
            return Err(self.error(obstacle));
        }
        let misspelt = tepui_documents::unknown_keys(Kind::of(&self.json), &self.json)
            .map(|text| self.error(&text));
        for hint in new.into_list().into_iter().chain(misspelt) {
            if all.len() < HINTS_MAX && !all.contains(&hint) {
                all.push(hint);
            }
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<Vec<Value>, String> {
    let mut bytes = Vec::new();
    let file = File::open(path).map(|file| file.take(FILE_BYTES_MAX + 1));
    let read = file.and_then(|mut file| file.read_to_end(&mut bytes));
    match read.map_err(|error| format!("cannot be read: {error}"))? as u64 {
        0..=FILE_BYTES_MAX => match tepui_project::for_prediction(path, &bytes) {
            Ok(predicted) => Ok(predicted.documents),
            Err(error) => Err(error.to_string()),
        },
        _ => Err("it is over the limit of 64 MiB".into()),
    }
}

/// Returns the definitions in `files`, followed by the inline definitions. The paths are relative
/// to `directory`.
///
/// # Errors
/// If a file cannot be read, or is neither JSON nor YAML.
pub fn collect(
    directory: &Path,
    files: &[String],
    inline: &[Value],
) -> Result<Vec<Source>, DefinitionError> {
    let mut documents = Vec::new();
    for path in files.iter().map(|file| directory.join(file)) {
        let origin = path.display().to_string();
        let all = read(&path).map_err(|reason| DefinitionError::File {
            path: origin.clone(),
            reason,
        })?;
        documents.extend(all.into_iter().map(|json| (origin.clone(), json)));
    }
    documents.extend(inline.iter().map(|one| ("definitions".into(), one.clone())));
    let mut sources = Vec::new();
    for (origin, json) in documents {
        for json in tepui_formats::definitions(&json) {
            let name = json.get("id").or(json.get("name"));
            let origin = name.map_or(origin.clone(), |name| format!("{origin}: {name}"));
            let json = json.clone();
            sources.push(Source { origin, json });
        }
    }
    Ok(sources)
}

/// Like [`collect`], for a workload. If both `apps` and `jobs` list a file, as they must for a
/// Compose file with a schedule, each takes its own kind of definitions from it.
pub(crate) fn of_workload(
    scenario: &Scenario,
    directory: &Path,
    files: &[String],
    inline: &[Value],
    wants_jobs: bool,
) -> Result<Vec<Source>, DefinitionError> {
    let mut sources = Vec::new();
    for file in files {
        let is_shared = scenario.workload.iter().any(|other| match other {
            Workload::Apps(other) => wants_jobs && other.files.contains(file),
            Workload::Jobs(other) => !wants_jobs && other.files.contains(file),
            _ => false,
        });
        let mut own = collect(directory, std::slice::from_ref(file), &[])?;
        own.retain(|source| !is_shared || source.is_job() == wants_jobs);
        sources.append(&mut own);
    }
    sources.extend(collect(directory, &[], inline)?);
    Ok(sources)
}

/// The steps for apps and jobs, by their index in the scenario.
pub(crate) fn steps(scenario: &Scenario) -> impl Iterator<Item = (usize, &AppStep)> {
    let steps = scenario.steps().enumerate();
    steps.filter_map(|(index, step)| match &step.action {
        Action::Apps(step) => Some((index, step)),
        _ => None,
    })
}

/// Checks that the scenario has a scheduler for each definition in a step, and that each key of the
/// step's `behave` matches one of these definitions.
pub(crate) fn check_step(
    scenario: &Scenario,
    sources: &[Source],
    behave: &BTreeMap<String, Behaviour>,
) -> Result<(), String> {
    if sources.is_empty() {
        return Err("`deploy` needs `files` or `definitions`".into());
    }
    let mut names = Vec::new();
    for source in sources {
        let is_job = source.is_job();
        let runs_it = |entry: &Workload| match entry {
            Workload::Apps(_) => !is_job,
            Workload::Jobs(_) => is_job,
            _ => false,
        };
        if !scenario.workload.iter().any(runs_it) {
            let key = if is_job { "jobs" } else { "apps" };
            return Err(source.error(&format!("add `{key}: {{}}` to the workload")));
        }
        let error = |why: DefinitionError| source.error(&why.to_string());
        if is_job {
            names.push(crate::job(&source.json).map_err(error)?.name.to_string());
        } else {
            let apps = crate::apps(&source.json).map_err(error)?;
            names.extend(apps.iter().map(|app| app.id.to_string()));
        }
    }
    check_behave(behave, &names)
}

/// The keys of `behave` that apply to an app or a job, the most specific first.
fn keys(name: &str) -> impl Iterator<Item = &str> {
    let groups = name.rmatch_indices('/').map(|(end, _)| &name[..end.max(1)]);
    [name].into_iter().chain(groups).chain(["*"])
}

/// The entry of `behave` that applies to an app or a job.
#[must_use]
pub fn behaviour(behave: &BTreeMap<String, Behaviour>, name: &str) -> Option<Behaviour> {
    keys(name).find_map(|key| behave.get(key)).cloned()
}

/// Checks that each entry of `behave` is complete, and matches at least one of the apps or jobs in
/// `names`.
pub(crate) fn check_behave(
    behave: &BTreeMap<String, Behaviour>,
    names: &[String],
) -> Result<(), String> {
    let known: BTreeSet<&str> = names
        .iter()
        .flat_map(|name| keys(name))
        .chain(["*"])
        .collect();
    for (key, behaviour) in behave {
        if !known.contains(key.as_str()) {
            return Err(unknown("behave", key, names));
        }
        if behaviour.fails != Chance::NEVER && behaviour.runs_for.is_none() {
            return Err(format!("behave: {key}: `fails` needs `runs_for: 10s`"));
        }
    }
    Ok(())
}

/// Builds the error message for an unknown name under `key`, with a suggestion from `names`.
pub(crate) fn unknown(key: &str, name: &str, names: &[String]) -> String {
    let near = nearest(name, names.iter().map(String::as_str));
    let hint = near.map_or(String::new(), |near| format!(": did you mean '{near}'?"));
    format!("{key}: '{name}' is not defined{hint}")
}
