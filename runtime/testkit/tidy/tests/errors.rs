//! Errors that cross a package's boundary are types, so that callers need not parse messages.

use crate::none;
use crate::source::Source;

/// Tests and test equipment only print their errors.
const EXEMPT: [&str; 5] = [
    "/tests",
    "_tests.rs",
    "runtime/testkit/",
    "runtime/tools/harness/",
    "runtime/fuzz/",
];

/// Functions that releases have offered to authors of schedulers: file and name.
const FROZEN: &[(&str, &str)] = &[];

/// The names of the public functions that return `String` as their error.
fn with_string_errors(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for start in ["pub fn ", "pub async fn ", "pub const fn "] {
        for (at, _) in text.match_indices(start) {
            let rest = &text[at + start.len()..];
            let signature = rest.split('{').next().unwrap_or(rest);
            let Some((_, returned)) = signature.rsplit_once(") ->") else {
                continue;
            };
            let returned = returned.split("where").next().unwrap_or(returned).trim();
            if returned.starts_with("Result<") && returned.ends_with(", String>") {
                names.extend(rest.split(['(', '<']).next());
            }
        }
    }
    names
}

#[test]
fn public_functions_return_typed_errors() {
    let mut problems = Vec::new();
    for Source { path, text } in Source::all() {
        if EXEMPT.iter().any(|part| path.contains(part)) {
            continue;
        }
        for name in with_string_errors(&text) {
            if !FROZEN.contains(&(&path, name)) {
                problems.push(format!(
                    "{path} {name}: define an error type, or use pub(crate)"
                ));
            }
        }
    }
    none("String as an error", &problems);
}

#[test]
fn string_errors_are_found() {
    let text = "pub fn a<T>(\n b: T,\n) -> Result<(), String> {}\n\
                pub(crate) fn c() -> Result<(), String> {}\n\
                pub fn d() -> Result<BTreeMap<u8, String>, Error> {}";
    assert_eq!(with_string_errors(text), ["a"]);
}
