//! Decides whether a result is up to date. A file counts as an input of a result, unless there is a
//! reason why it cannot affect that result.

use crate::catalog::{self, BUG_PACKAGE, MUTANTS};
use crate::setup::git;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// Files and directories that no measured program is built from. A report that reads or runs one of
/// them lists it in [`catalog::own_inputs`].
const UNMEASURED: [&str; 22] = [
    ".ci",
    // This one is compared package by package.
    "Cargo.lock",
    "reports/backup-cost",
    "reports/compose",
    "reports/docker",
    "reports/lost-host",
    "reports/nomad",
    "reports/published",
    "reports/queue-cost",
    "reports/timings",
    // These only read and arrange finished reports.
    "reports/src/conditions.rs",
    "reports/src/inputs.rs",
    "reports/src/overview.rs",
    "reports/src/topics.rs",
    "runtime/deploy",
    "runtime/docs",
    "runtime/fuzz",
    "runtime/libmesos/trials",
    "scenarios",
    "sim/mutants",
    "sim/schedulers/scenarios",
    "sim/trials",
];

/// The files in [`UNMEASURED`] directories that are compiled into `tepui`.
const EMBEDDED: [&str; 2] = [
    "runtime/deploy/package/units/dns.toml",
    "runtime/deploy/package/units/haproxy.toml",
];

/// The directory with one module for each report.
const COMMANDS: &str = "reports/src/commands";

/// The file in [`COMMANDS`] with the code that all reports share, without its extension.
const SHARED_MODULE: &str = "mod";

/// The files that can affect one result.
pub(crate) struct Inputs {
    /// The root of the checkout.
    root: PathBuf,
    /// Files and directories that count even if they are unmeasured.
    own: Vec<String>,
    /// The modules in [`COMMANDS`] that count.
    modules: BTreeSet<String>,
    /// The directories of the packages that count. `None` means all packages.
    packages: Option<BTreeSet<PathBuf>>,
}

impl Inputs {
    /// The inputs of a report, in the checkout at `root`.
    pub(crate) fn of_report(root: &Path, report: &str) -> Inputs {
        let own = catalog::own_inputs(report).iter().copied();
        let own = own.map(String::from).collect();
        Inputs::new(root, report, catalog::only_package(report), own)
    }

    /// The inputs of the search for one planted bug.
    pub(crate) fn of_bug(root: &Path, patch: &str, scenario: &str) -> Inputs {
        let own = vec![patch.to_owned(), scenario.to_owned()];
        Inputs::new(root, MUTANTS, Some(BUG_PACKAGE), own)
    }

    // Imports and dependencies are read from the checkout, not from the result's commit. That is
    // enough: they can differ only if one of the files that declare them here has changed.
    fn new(root: &Path, report: &str, package: Option<&str>, own: Vec<String>) -> Inputs {
        let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        let packages = package.and_then(|package| packages_behind(&root, package));
        let mut modules = vec![catalog::module(report)];
        if packages.is_none() {
            modules.push(SHARED_MODULE.to_owned());
        }
        Inputs {
            modules: modules_behind(&root.join(COMMANDS), modules),
            root,
            own,
            packages,
        }
    }

    /// Whether no input has changed since `commit`. A commit that ends in `+` had uncommitted
    /// changes and is not a valid revision, so its results are never up to date.
    pub(crate) fn are_unchanged_since(&self, commit: &str) -> bool {
        // For a renamed file, git would otherwise list only the new name.
        let Some(changed) = git(&["diff", "--name-only", "--no-renames", "-z", commit, "--"])
        else {
            return false;
        };
        let mut changed = changed.split_terminator('\0');
        !changed.any(|file| self.contains(file)) && has_same_packages(commit)
    }

    /// `file` is relative to the root of the checkout, and need not exist.
    fn contains(&self, file: &str) -> bool {
        let path = Path::new(file);
        if file.ends_with(".md") {
            return false;
        }
        if self.own.iter().any(|own| path.starts_with(own)) {
            return true;
        }
        let is_test = file.contains("/tests/") || file.ends_with("/tests.rs");
        let is_unmeasured = UNMEASURED.iter().any(|other| path.starts_with(other));
        if is_test || (is_unmeasured && !EMBEDDED.contains(&file)) {
            return false;
        }
        if let Ok(inner) = path.strip_prefix(COMMANDS) {
            return self.modules.contains(&module_of(inner));
        }
        let Some(packages) = &self.packages else {
            return true;
        };
        // Packages nest, so a file belongs to the nearest manifest. The files of the workspace
        // itself, such as its build profiles, affect all packages.
        let path = self.root.join(path);
        let mut directories = path.ancestors().skip(1);
        match directories.find(|directory| directory.join("Cargo.toml").is_file()) {
            Some(directory) => directory == self.root || packages.contains(directory),
            None => true,
        }
    }
}

/// Whether each package in the `Cargo.lock` of `commit` is unchanged. A frozen release adds a
/// package, on which no other one depends.
fn has_same_packages(commit: &str) -> bool {
    let previous = git(&["show", &format!("{commit}:Cargo.lock")]).unwrap_or_default();
    let current = fs::read_to_string("Cargo.lock").unwrap_or_default();
    let current: Vec<&str> = current.trim_end().split("\n\n").collect();
    previous
        .split("\n\n")
        .all(|package| current.contains(&package))
}

/// The module of a file, from its path within [`COMMANDS`].
fn module_of(file: &Path) -> String {
    let first = file.iter().next().unwrap_or_default().to_string_lossy();
    first.trim_end_matches(".rs").to_owned()
}

fn files_under(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(files_under(&entry.path()));
        } else {
            files.push(entry.path());
        }
    }
    files
}

/// The modules `pending`, and all modules in `directory` that they use, directly or not.
fn modules_behind(directory: &Path, mut pending: Vec<String>) -> BTreeSet<String> {
    let mut files = Vec::new();
    for file in files_under(directory) {
        let module = module_of(file.trim_prefix(directory));
        files.push((module, file));
    }
    let names: BTreeSet<&String> = files.iter().map(|(module, _)| module).collect();
    let mut found = BTreeSet::new();
    while let Some(module) = pending.pop() {
        if !found.insert(module.clone()) {
            continue;
        }
        for (_, file) in files.iter().filter(|(owner, _)| *owner == module) {
            let source = fs::read_to_string(file).unwrap_or_default();
            let used = names.iter().copied().filter(|name| may_use(&source, name));
            pending.extend(used.cloned());
        }
    }
    found
}

/// Whether `source` may use an item of `module`. It must then write a path through that module, or
/// import the module under another name. Other things with the same name count too.
fn may_use(source: &str, module: &str) -> bool {
    let renaming = format!("{module} as ");
    let imports = source.split("use ").skip(1);
    let mut imports = imports.filter_map(|rest| rest.split(';').next());
    source.contains(&format!("{module}::")) || imports.any(|import| import.contains(&renaming))
}

/// The directories of `package`, and of all packages of the checkout that it is built from. `None`
/// if a manifest cannot be read.
fn packages_behind(root: &Path, package: &str) -> Option<BTreeSet<PathBuf>> {
    let workspace = manifest(root)?;
    let inherited = workspace.get("workspace")?.get("dependencies")?;
    let top = root.join(package);
    let mut found = BTreeSet::new();
    let mut pending = vec![top.clone()];
    while let Some(directory) = pending.pop() {
        if !found.insert(directory.clone()) {
            continue;
        }
        let table = manifest(&directory)?;
        // An example is also built with the dev-dependencies of its own package.
        for (name, dependency) in dependencies(&table, directory == top) {
            let (base, dependency) = match dependency.get("workspace") {
                Some(_) => (root, inherited.get(name.as_str())?),
                None => (directory.as_path(), dependency),
            };
            if let Some(path) = dependency.get("path") {
                pending.push(base.join(path.as_str()?).canonicalize().ok()?);
            }
        }
    }
    Some(found)
}

fn manifest(directory: &Path) -> Option<Table> {
    let text = fs::read_to_string(directory.join("Cargo.toml")).ok()?;
    toml::from_str(&text).ok()
}

/// The dependencies in a manifest, including those for certain platforms.
fn dependencies(table: &Table, with_dev: bool) -> Vec<(&String, &Value)> {
    let mut all = Vec::new();
    for (key, value) in table {
        let Some(inner) = value.as_table() else {
            continue;
        };
        if !key.ends_with("dependencies") {
            all.extend(dependencies(inner, with_dev));
        } else if with_dev || key != "dev-dependencies" {
            all.extend(inner.iter());
        }
    }
    all
}

#[cfg(test)]
mod tests;
