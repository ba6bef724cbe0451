//! Checks that simulated users set each field of the definitions and each setting of the
//! schedulers, and send each request for jobs and the queue. `inputs.txt` lists the exceptions,
//! with reasons.
//!
//! The fields come from the pinned schemas. A field counts as set if a generator names it in a
//! literal of its type, or assigns to a field of that name.

use super::requests::variants;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const EXEMPT: &str = include_str!("inputs.txt");

fn path(from_root: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    root.join(from_root)
}

/// Reads a file, or all files below a directory, except those that only make invalid definitions.
fn read(path: &Path) -> String {
    if path.ends_with("refusals.rs") {
        return String::new();
    }
    if !path.is_dir() {
        return fs::read_to_string(path).unwrap_or_else(|error| panic!("{path:?}: {error}"));
    }
    let entries = fs::read_dir(path).unwrap();
    entries.map(|entry| read(&entry.unwrap().path())).collect()
}

/// The lines between the first occurrence of `header` and the next of `end`.
fn block<'a>(text: &'a str, header: &str, end: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let rest = text.split_once(header).map_or("", |(_, rest)| rest);
    rest.split(end).next().unwrap_or_default().lines()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    parts.filter(|word| !word.is_empty())
}

/// The source code of some simulated users.
struct Generators {
    /// The prefix of their exceptions in `inputs.txt`.
    name: &'static str,
    source: String,
    /// The names of the fields that the code assigns to, or adds to.
    assigned: BTreeSet<String>,
}

impl Generators {
    fn new(name: &'static str, paths: &[&str]) -> Generators {
        let text: String = paths.iter().map(|one| read(&path(one))).collect();
        let mut source = String::new();
        let mut assigned = BTreeSet::new();
        for line in text.lines().filter(|line| !line.trim().starts_with("//")) {
            source.push_str(line);
            for operator in [" = ", ".push(", ".insert(", ".extend("] {
                if let Some((target, _)) = line.split_once(operator)
                    && !target.contains("let ")
                {
                    let fields = target.split('.').skip(1);
                    assigned.extend(fields.filter_map(|one| words(one).next()).map(String::from));
                }
            }
        }
        Generators {
            name,
            source,
            assigned,
        }
    }

    /// The fields that the literals of the struct `owner` name.
    fn in_literals(&self, owner: &str) -> BTreeSet<&str> {
        let opening = format!("{owner} {{");
        let mut fields = BTreeSet::new();
        for (at, _) in self.source.match_indices(&opening) {
            let before = &self.source[..at];
            if before.ends_with(char::is_alphanumeric) || before.ends_with("-> ") {
                continue;
            }
            let body = &self.source[at + opening.len()..];
            let mut depth = 0;
            let mut start = 0;
            for (index, character) in body.char_indices() {
                match character {
                    '(' | '[' | '{' => depth += 1,
                    ')' | ']' | '}' => depth -= 1,
                    _ => {}
                }
                if depth < 0 || (depth == 0 && character == ',') {
                    fields.extend(body[start..index].split(':').next().map(str::trim));
                    start = index + 1;
                }
                if depth < 0 {
                    break;
                }
            }
        }
        fields
    }

    /// Adds the fields of `owner` that are never set to `missing`, and does the same for the types
    /// of the other fields.
    fn compare_fields(&self, schema: &str, owner: &str, missing: &mut BTreeSet<String>) {
        // These values come from parsers and constructors.
        if ["Duration", "Constraint", "Indices"].contains(&owner) {
            return;
        }
        let in_literals = self.in_literals(owner);
        for line in block(schema, &format!("\nstruct {owner}\n"), "\n\n") {
            let mut parts = words(line);
            let field = parts.next().expect("a line starts with its field");
            if !in_literals.contains(field) && !self.assigned.contains(field) {
                missing.insert(format!("{}/{owner}.{field}", self.name));
                continue;
            }
            for inner in parts.filter(|word| word.starts_with(char::is_uppercase)) {
                self.compare_fields(schema, inner, missing);
            }
        }
    }

    fn compare_definition(&self, package: &str, owner: &str, missing: &mut BTreeSet<String>) {
        let schema = read(&path(&format!("core/{package}/schema.txt")));
        assert!(schema.contains(&format!("\nstruct {owner}\n")), "{owner}");
        self.compare_fields(&schema, owner, missing);
    }

    fn compare_settings(&self, file: &str, missing: &mut BTreeSet<String>) {
        let source = read(&path(file));
        let lines = block(&source, "pub struct Config {", "\n}");
        let fields = lines.filter_map(|line| words(line.strip_prefix("    pub ")?).next());
        let fields = Vec::from_iter(fields);
        assert!(fields.len() > 3, "{file} was not read");
        let in_literals = self.in_literals("Config");
        for field in fields {
            if !in_literals.contains(field) && !self.source.contains(&format!("config.{field} = "))
            {
                missing.insert(format!("{}/Config.{field}", self.name));
            }
        }
    }

    fn compare_requests(&self, file: &str, prefix: &str, missing: &mut BTreeSet<String>) {
        let owner = prefix.trim_start_matches("queue::");
        for variant in variants(&read(&path(file)), owner) {
            let name = format!("{prefix}::{variant}");
            let mut rests = self.source.split(&name).skip(1);
            if rests.all(|rest| rest.starts_with(char::is_alphanumeric)) {
                missing.insert(format!("{}/{owner}::{variant}", self.name));
            }
        }
    }
}

#[test]
fn each_field_setting_and_request_is_drawn_or_has_a_reason() {
    let mut missing = BTreeSet::new();
    let sources = [
        "sim/checks/src/services",
        "sim/checks/src/site",
        "sim/workloads/src/sharing/apps",
    ];
    let apps = Generators::new("apps", &sources);
    apps.compare_definition("apps", "App", &mut missing);
    apps.compare_settings("core/apps/src/config.rs", &mut missing);

    let jobs = Generators::new("reference", &["sim/checks/src/jobs/lockstep"]);
    jobs.compare_definition("jobs", "Job", &mut missing);
    jobs.compare_settings("core/jobs/src/api/config.rs", &mut missing);
    jobs.compare_requests("core/jobs/src/api/request.rs", "Request", &mut missing);
    jobs.compare_requests("core/jobs/src/api/request.rs", "Intent", &mut missing);

    let queue = Generators::new("queue", &["sim/workloads/src/sharing/queue"]);
    queue.compare_definition("jobs/queue", "Submission", &mut missing);
    queue.compare_definition("jobs/queue", "Template", &mut missing);
    queue.compare_settings("core/jobs/queue/src/api/config.rs", &mut missing);
    let requests = "core/jobs/queue/src/api/request.rs";
    queue.compare_requests(requests, "queue::Request", &mut missing);

    let mut exempt = BTreeSet::new();
    for line in EXEMPT.lines().filter(|line| !line.starts_with('#')) {
        let (names, reason) = line.split_once(": ").expect("USERS/NAME, NAME: REASON");
        assert!(reason.len() > 10, "{names} need a reason");
        let (users, names) = names.split_once('/').expect("USERS/NAME, NAME: REASON");
        exempt.extend(names.split(", ").map(|name| format!("{users}/{name}")));
    }
    let unexplained = Vec::from_iter(missing.difference(&exempt));
    let outdated = Vec::from_iter(exempt.difference(&missing));
    assert!(
        unexplained.is_empty() && outdated.is_empty(),
        "draw these, or add them to inputs.txt: {unexplained:?}\nremove from it: {outdated:?}"
    );
}

#[test]
fn one_scenario_combines_all_features_of_the_operator() {
    let source = read(&path("sim/checks/src/site/generator/features.rs"));
    let scenario = read(&path("sim/checks/program/scenarios/operator/combined.yaml"));
    let lines = block(
        &source,
        "struct Settings {",
        "other users than the operator",
    );
    let fields = lines.filter_map(|line| line.trim().split_once(": "));
    let switches = fields.filter(|(_, kind)| kind.contains("bool"));
    let features = Vec::from_iter(switches.map(|(name, _)| name));
    assert!(features.len() >= 3, "the settings were not read");
    for feature in features {
        let is_on = scenario.contains(&format!("{feature}: true"));
        assert!(is_on, "turn {feature} on in operator/combined.yaml");
    }
}
