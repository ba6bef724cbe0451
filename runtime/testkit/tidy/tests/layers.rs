//! `core` depends on nothing else, and `sim` only on `core`. `runtime` may depend on both.
//! The binary contains no package that only tests need.

use crate::packages::{Manifest, built_from, layer, manifests};
use crate::source::{files, read};
use std::collections::BTreeMap;

/// Packages of `runtime` that the tests in a directory may use.
const TEST_EQUIPMENT: [(&str, &str); 1] = [
    // Encodes the messages of tasks, to compare them with what Mesos expects.
    ("core/workload", "tepui-mesos"),
];

/// `texts` has the manifest of each package, by its directory.
fn wrong_dependencies(texts: &BTreeMap<String, String>) -> Vec<String> {
    let mut layers = BTreeMap::new();
    for (directory, text) in texts {
        layers.insert(Manifest::read(text).name, layer(directory));
    }
    let mut problems = Vec::new();
    for (directory, text) in texts {
        let manifest = Manifest::read(text);
        let mut names = manifest.dev_dependencies;
        names.retain(|name| !TEST_EQUIPMENT.contains(&(directory, name)));
        names.extend(manifest.dependencies);
        for name in names {
            if layers.get(name).is_some_and(|of| *of > layer(directory)) {
                problems.push(format!("{directory} depends on {name}"));
            }
        }
    }
    problems
}

#[test]
fn core_and_sim_do_not_depend_on_what_drives_them() {
    crate::none(
        "dependencies in the wrong direction",
        &wrong_dependencies(&manifests()),
    );
}

#[test]
fn the_binary_contains_no_package_that_only_tests_need() {
    let texts = manifests();
    let shipped = built_from(&texts, "runtime");
    // This dependency is both optional and indirect.
    assert!(shipped.contains("sim/workloads"), "{shipped:?}");
    for directory in ["sim/checks", "sim/checks/program", "runtime/testkit"] {
        assert!(texts.contains_key(directory), "{directory} has moved");
        assert!(!shipped.contains(directory), "tepui depends on {directory}");
    }
}

#[test]
fn the_master_and_the_commands_do_not_depend_on_the_planner() {
    let texts = manifests();
    let mut problems = Vec::new();
    for top in ["runtime/master", "runtime/commands"] {
        for directory in built_from(&texts, top) {
            if directory.starts_with("sim/plan/") {
                problems.push(format!("{top} is built from {directory}"));
            }
        }
    }
    crate::none("dependencies on the planner", &problems);
}

/// Whether a line has a path of Marathon's or Chronos' API.
fn has_foreign_path(line: &str) -> bool {
    let chronos = ["/scheduler/", "\"scheduler/"];
    // The first is a folder of the core, and the second Mesos' API for schedulers.
    let line = line
        .replace("src/scheduler/", "")
        .replace("/api/v1/scheduler", "");
    ["/v2/", "\"v2/"]
        .iter()
        .chain(&chronos)
        .any(|path| line.contains(path))
}

#[test]
fn the_master_and_the_commands_are_no_clients_of_marathon_or_chronos() {
    assert!(has_foreign_path(r#"to.get("/v2/apps")"#));
    assert!(has_foreign_path(r#"format!("/v1/scheduler/job/{name}")"#));
    assert!(!has_foreign_path("POST /api/v1/scheduler"));
    let packages = ["runtime/api", "runtime/commands", "runtime/ui"];
    let mut problems = Vec::new();
    for path in files(&packages, &["rs", "html", "js", "txt"]) {
        for (number, line) in (1..).zip(read(&path).lines()) {
            problems.extend(has_foreign_path(line).then(|| format!("{path}:{number}")));
        }
    }
    crate::none(
        "paths of Marathon or Chronos: use `schedulers::protocol`",
        &problems,
    );
}

#[test]
fn no_unit_test_is_in_a_library_that_is_never_built_as_a_test() {
    let mut problems = Vec::new();
    for (directory, text) in manifests() {
        let table = text.split("\n[").find(|table| table.starts_with("lib]"));
        if table.is_some_and(|table| table.contains("\ntest = false")) {
            let sources = files(&[&format!("{directory}/src")], &["rs"]).into_iter();
            problems.extend(sources.filter(|path| read(path).contains("#[test]")));
        }
    }
    crate::none("tests that `test = false` would leave out", &problems);
}

#[test]
fn a_dependency_in_the_wrong_direction_is_found() {
    let texts = [
        ("core", "a", "[dev-dependencies]\nb.workspace = true"),
        ("sim", "b", "[dependencies]\na = \"1\"\n[dependencies.c]"),
        ("runtime/process", "c", "[dependencies]\nb.workspace = true"),
    ];
    let texts = texts.map(|(directory, name, rest)| {
        (
            directory.to_owned(),
            format!("[package]\nname = \"{name}\"\n{rest}"),
        )
    });
    let found = wrong_dependencies(&BTreeMap::from(texts));
    assert_eq!(found, ["core depends on b", "sim depends on c"]);
}
