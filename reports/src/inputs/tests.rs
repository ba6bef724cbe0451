use super::*;

const BUG: &str = "a bug";
const PATCH: &str = "sim/mutants/a.patch";
const SCENARIO: &str = "scenarios/log/a.yaml";

fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.join("..").canonicalize().unwrap()
}

/// The inputs of each report, and of one planted bug.
fn results() -> Vec<(&'static str, Inputs)> {
    let mut results = vec![(BUG, Inputs::of_bug(&root(), PATCH, SCENARIO))];
    for report in catalog::known().filter(|report| report.name != MUTANTS) {
        results.push((report.name, Inputs::of_report(&root(), report.name)));
    }
    results
}

/// The names of the results that depend on `file`, or of those that do not.
fn select(results: &[(&'static str, Inputs)], file: &str, depends: bool) -> Vec<&'static str> {
    let mut names = Vec::new();
    for (name, inputs) in results {
        if inputs.contains(file) == depends {
            names.push(*name);
        }
    }
    names.sort_unstable();
    names
}

#[test]
fn the_sources_of_a_report_affect_only_the_reports_that_use_them() {
    let results = results();
    let affected = |file| select(&results, file, true).join(", ");
    assert_eq!(affected("reports/src/commands/kills.rs"), "kills");
    assert_eq!(affected("reports/src/commands/mutants/copy.rs"), BUG);
    assert_eq!(
        affected("reports/src/commands/growth/deleted.rs"),
        "growth, plan-sizes"
    );
    assert_eq!(
        affected("reports/nomad/systems.py"),
        "backup-cost, docker, nomad, queue-cost"
    );
    assert_eq!(
        affected("runtime/tests/trials/hosts.sh"),
        "compose, lost-host, network"
    );
    assert_eq!(affected("runtime/fuzz/src/lib.rs"), "fuzz");
    assert_eq!(affected(SCENARIO), "a bug, swarm");
    assert_eq!(affected("scenarios/log/b.yaml"), "swarm");
    assert_eq!(affected(PATCH), BUG);
    assert_eq!(affected("sim/mutants/b.patch"), "");
    assert_eq!(affected("runtime/tests/trials/ansible"), "");
}

#[test]
fn other_files_affect_all_results_but_those_that_are_not_built_from_them() {
    let results = results();
    let spared = |file| select(&results, file, false).join(", ");
    for file in [
        "Cargo.toml",
        ".cargo/config.toml",
        "new/file",
        "core/src/deleted/file.rs",
        "core/network/Cargo.toml",
    ] {
        assert_eq!(spared(file), "", "{file}");
    }
    assert_eq!(spared("sim/scenario/src/lib.rs"), "fuzz");
    assert_eq!(spared("sim/plan/search/src/lib.rs"), "a bug, fuzz");
    assert_eq!(spared("runtime/mesos/src/lib.rs"), BUG);
    for file in [
        "runtime/src/main.rs",
        "reports/src/page.rs",
        "reports/src/commands/mod.rs",
        "reports/src/commands/driver.rs",
    ] {
        assert_eq!(spared(file), "a bug, fuzz, predictions", "{file}");
    }
}

#[test]
fn the_code_and_the_own_inputs_of_each_report_exist_and_count() {
    for report in catalog::known() {
        let module = format!("{COMMANDS}/{}", catalog::module(report.name));
        let mut code = vec![format!("{module}.rs"), format!("{module}/mod.rs")];
        if let Some(script) = report.script {
            code = vec![String::from(script.path)];
        }
        let inputs = Inputs::of_report(&root(), report.name);
        let counts = |file: &String| root().join(file).is_file() && inputs.contains(file);
        assert!(code.iter().any(counts), "{}", report.name);
        for own in catalog::own_inputs(report.name) {
            assert!(root().join(own).exists(), "{own}");
        }
    }
}

/// The files that Rust code or a shell script includes, outside of its tests.
fn included_by(file: &Path) -> Vec<PathBuf> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let code = text.split("#[cfg(test)]").next().unwrap();
    let code = code.split("#[test]").next().unwrap();
    let mut included = Vec::new();
    for start in [
        "include_str!(\"",
        "include_bytes!(\"",
        "#[path = \"",
        "# shellcheck source=",
    ] {
        for rest in code.split(start).skip(1) {
            let name = rest.split(['"', '\n']).next().unwrap();
            included.extend(file.with_file_name(name).canonicalize().ok());
        }
    }
    included
}

#[test]
fn a_file_that_an_input_includes_is_an_input() {
    let root = root();
    let relative = |path: &Path| path.strip_prefix(&root).unwrap().display().to_string();
    let results = results();
    let mut count = 0;
    for directory in ["benches", "core", "reports", "runtime", "sim"] {
        for file in files_under(&root.join(directory)) {
            let name = relative(&file);
            let is_code = name.ends_with(".rs") || name.ends_with("/trial");
            // The examples in `runtime` are not measured, and may use the code of tests.
            let is_example = directory == "runtime" && name.contains("/examples/");
            if !is_code || is_example || name.contains("/target/") {
                continue;
            }
            for included in included_by(&file) {
                let included = relative(&included);
                for (result, inputs) in &results {
                    let is_missed = inputs.contains(&name) && !inputs.contains(&included);
                    assert!(!is_missed, "{result}: {name} includes {included}");
                }
                count += 1;
            }
        }
    }
    assert!(count > 20, "only {count} files are included");
}

#[test]
fn a_module_counts_however_it_is_imported() {
    for source in [
        "use super::{Error, launch::LIMIT};",
        "use super::*;\nconst A: u8 = launch::LIMIT;",
        "use crate::commands::{\n    at, launch as other,\n};",
    ] {
        assert!(may_use(source, "launch"), "{source}");
    }
    assert!(!may_use("use a::b;\nlet c = launch as u8;", "launch"));
}

#[test]
fn all_packages_count_if_a_manifest_cannot_be_read() {
    let empty = tempfile::tempdir().unwrap();
    let inputs = Inputs::of_bug(empty.path(), PATCH, SCENARIO);
    assert!(inputs.contains("runtime/src/main.rs"));
}
