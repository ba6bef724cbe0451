//! Finds the scenarios below directories.

use crate::scenario::{self, Action, AppStep, Scenario, Workload};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The maximum number of scenarios in one directory tree. All of them are kept in memory during the
/// run.
const FILES_MAX: usize = 10_000;

/// Replaces each directory by the scenarios below it, in the order of their paths.
///
/// # Errors
/// If a directory cannot be read, or has no scenario.
pub(super) fn scenarios(paths: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let mut all = Vec::new();
    for path in paths {
        if !path.is_dir() {
            all.push(path.clone());
            continue;
        }
        let mut files = Vec::new();
        add_yaml_files(path, &mut BTreeSet::new(), &mut files)?;
        remove_definitions(&mut files);
        if files.is_empty() {
            let path = path.display();
            return Err(format!(
                "{path} has no scenario: no file below it ends in .yaml or .yml"
            ));
        }
        all.extend(files);
    }
    Ok(all)
}

fn add_yaml_files(
    directory: &Path,
    visited: &mut BTreeSet<PathBuf>,
    files: &mut Vec<PathBuf>,
) -> Result<(), String> {
    let unreadable = |error: io::Error| format!("{}: {error}", directory.display());
    // Skip a directory that was already visited, because symbolic links may form a loop.
    if !visited.insert(directory.canonicalize().map_err(unreadable)?) {
        return Ok(());
    }
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        // Skip hidden entries such as `.github` and `.gitlab-ci.yml`, which are not scenarios.
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    for path in paths {
        if path.is_dir() {
            add_yaml_files(&path, visited, files)?;
        } else if (path.extension()).is_some_and(|ending| ending == "yaml" || ending == "yml") {
            files.push(path);
        }
        if files.len() > FILES_MAX {
            return Err(format!(
                "more than {FILES_MAX} scenarios: name a smaller directory"
            ));
        }
    }
    Ok(())
}

/// Removes from `files` the app and job definitions that a scenario refers to. Any other file that
/// does not parse as a scenario stays in the list and is reported as invalid, so that a typo cannot
/// silently exclude a scenario.
fn remove_definitions(files: &mut Vec<PathBuf>) {
    let mut definitions = BTreeSet::new();
    let mut scenarios = BTreeSet::new();
    for file in files.iter() {
        let Ok(scenario) = scenario::load(file) else {
            continue;
        };
        scenarios.insert(file.clone());
        let directory = file.parent().expect("it was found in a directory");
        for name in definition_files(&scenario) {
            definitions.extend(directory.join(name).canonicalize());
        }
    }
    let is_definition = |file: &Path| file.canonicalize().is_ok_and(|f| definitions.contains(&f));
    files.retain(|file| scenarios.contains(file) || !is_definition(file));
}

fn definition_files(scenario: &Scenario) -> Vec<&String> {
    let mut names = Vec::new();
    for entry in &scenario.workload {
        match entry {
            Workload::Apps(apps) => names.extend(&apps.files),
            Workload::Jobs(jobs) => names.extend(&jobs.files),
            _ => {}
        }
    }
    for step in scenario.steps() {
        if let Action::Apps(AppStep::Deploy(deploy)) = &step.action {
            names.extend(&deploy.files);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definitions_of_a_scenario_are_no_scenarios() {
        let directory = std::env::temp_dir().join(format!("tepui-files-{}", std::process::id()));
        fs::create_dir_all(directory.join("apps")).unwrap();
        for (name, text) in [
            ("a.yaml", "workload: [apps: { files: [apps/shop.yaml] }]"),
            ("apps/shop.yaml", "id: /shop"),
            ("apps/unused.yaml", "id: /other"),
        ] {
            fs::write(directory.join(name), text).unwrap();
        }
        let found = scenarios(std::slice::from_ref(&directory));
        fs::remove_dir_all(&directory).unwrap();
        let expected = ["a.yaml", "apps/unused.yaml"].map(|name| directory.join(name));
        assert_eq!(found.unwrap(), expected);
    }
}
