//! Reads the YAML of scenarios and of the planner, and translates the parser's errors for users.

use crate::blank::BlankAsEmpty;
use crate::suggest::nearest;
use serde::de::DeserializeOwned;
use serde_saphyr::{Options, with_deserializer_from_str_with_options};

/// The maximum total of keys, values, lists and mappings in a scenario.
pub const VALUES_MAX: usize = 5_000_000;

/// Why YAML could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlError {
    /// The line, if known.
    pub line: Option<u64>,
    /// What is wrong, and what to write instead.
    pub message: String,
}

const WHOLE: &str = "a whole number from 0 on, without a unit";

/// Phrases in the parser's error messages, each with the plainer phrase that replaces it.
const WORDS: [(&str, &str); 19] = [
    (
        "cannot deserialize null into string; use Option<String>",
        "a value is missing: write one, or remove its key",
    ),
    (
        ", set DuplicateKeyPolicy in Options if acceptable",
        ": write it once",
    ),
    ("duplicate mapping key", "repeated key"),
    (
        "expected mapping start",
        "expected keys, as in { key: value }",
    ),
    (
        "invalid type: unit variant, expected newtype variant",
        "expected keys, as in { key: value }",
    ),
    (
        "use from_str_multiple or from_str_multiple_with_options",
        "remove the line --- that follows the first",
    ),
    ("expected sequence start", "expected a list, as in [a, b]"),
    ("expected sequence end", "the list has too many entries"),
    ("expected string scalar", "expected a single value"),
    (
        "externally tagged enum expected scalar or mapping",
        "expected one name or one key, not a list",
    ),
    (
        "expected end of mapping after enum variant value",
        "an entry has one key: begin the next entry with `-`",
    ),
    ("invalid boolean", "expected true or false"),
    ("invalid floating point", "expected a number"),
    ("invalid length", "a list of length"),
    ("a tuple of size 2", "two entries, as in [1s, 5s]"),
    ("struct Duration", "a duration such as 5s"),
    ("struct Config", "settings, as in { name: value }"),
    (
        "data did not match any variant of untagged enum Always",
        "`always` is `all`, or a list of invariants",
    ),
    ("a nonzero u32", "a number from 1 on"),
];

/// Common mistakes with the keys for apps. Each entry has a substring of the error, a substring of
/// the faulty line, and the advice.
const GUESSES: [(&str, &str, &str); 4] = [
    (
        "a value or settings inside",
        "apps:",
        "Your own apps are the workload `apps: { files: [shop.json] }`",
    ),
    (
        "unknown field `constraints`",
        "",
        "Constraints belong to an app: `apps: { definitions: [{ id: /shop, cmd: ./shop, \
         constraints: [[rack, CLUSTER, a]] }] }`",
    ),
    (
        "expected keys",
        "deploy:",
        "Write `deploy: { files: [shop.json] }`",
    ),
    (
        "",
        "running: {",
        "To require ready instances of an app, write `expect: { serving: { /shop: 4 } }`",
    ),
];

/// Appends advice to the error message if the line `written` contains a common mistake.
pub(crate) fn advise(message: String, written: &str) -> String {
    let mut guesses = GUESSES.iter();
    match guesses.find(|(error, line, _)| message.contains(error) && written.contains(line)) {
        Some((.., advice)) => format!("{message}. {advice}"),
        None => message,
    }
}

/// Reads one YAML document with at most `values_max` keys, values, lists and mappings.
///
/// # Errors
/// If the text is not valid YAML, does not describe a `T`, or is over a limit.
pub fn read_yaml<T: DeserializeOwned>(text: &str, values_max: usize) -> Result<T, YamlError> {
    let mut options = Options::default();
    // Templates and other programs put quotes around numbers and booleans.
    options.coerce_quoted_scalars = true;
    options.with_snippet = false;
    if let Some(budget) = &mut options.budget {
        budget.max_nodes = values_max;
        // A list or a mapping produces two parser events: one for its start, and one for its end.
        budget.max_events = 2 * values_max + 10;
        // One anchor may have many uses. The parser still limits the size of their expansion.
        budget.enforce_alias_anchor_ratio = false;
        budget.max_aliases = values_max;
        budget.max_merge_keys = values_max;
    }
    let text = without_trailing_separators(text);
    with_deserializer_from_str_with_options(text, options, |document| {
        T::deserialize(BlankAsEmpty(document))
    })
    .map_err(|error| YamlError {
        line: error.location().map(|at| at.line()),
        message: explain(&error.to_string(), values_max),
    })
}

/// Templates often end each document with `---`, which begins another, empty one.
fn without_trailing_separators(text: &str) -> &str {
    let mut start = text.len();
    let mut end = text.len();
    for line in text.split_inclusive(['\n', '\r']).rev() {
        start -= line.len();
        match line.split('#').next().unwrap_or_default().trim_end() {
            "---" => end = start,
            "" => {}
            _ => break,
        }
    }
    &text[..end]
}

/// Adds a suggestion to the parser's error message, if a key is misspelt or was removed.
fn explain(message: &str, values_max: usize) -> String {
    let limits = ["budget breached", "alias replay", "recursion limit"];
    if limits.iter().any(|limit| message.contains(limit)) {
        return format!(
            "the file is over a limit: {values_max} values, 64 levels, or too many aliases"
        );
    }
    // The line number is already in front of the message.
    let message = match message.rfind(" at line ") {
        Some(at) => &message[..at],
        None => message,
    };
    let unknown = message.split('`').nth(1);
    // Releases before 0.2.0 accepted this key.
    if unknown == Some("same_framework_as") {
        return "`same_framework_as` was removed: delete it. For several schedulers with one \
                framework id, use the workload `replicated: { logic: NAME, instances: 2 }`"
            .to_owned();
    }
    let known = message.split_once("`, expected ").map(|(_, list)| list);
    let (true, Some(unknown), Some(known)) = (message.contains("unknown "), unknown, known) else {
        return plain(message);
    };
    // Each name in the list is between backticks.
    let known = known.split('`').skip(1).step_by(2);
    match nearest(unknown, known) {
        Some(near) => format!("{message}; did you mean '{near}'?"),
        None => message.to_owned(),
    }
}

/// Replaces Rust type names and parser jargon in an error message.
pub(crate) fn plain(message: &str) -> String {
    let mut text = message.to_owned();
    for (theirs, ours) in WORDS {
        text = text.replace(theirs, ours);
    }
    let unsigned = ["u8", "u16", "u32", "u64", "usize"].map(|name| (name, WHOLE));
    let others = [("i32", "a whole number"), ("f64", "a number")];
    for (name, ours) in unsigned.into_iter().chain(others) {
        for verb in ["invalid", "expected"] {
            text = text.replace(&format!("{verb} {name}"), &format!("expected {ours}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;

    fn read(text: &str) -> Result<String, YamlError> {
        read_yaml::<Scenario>(text, 100).map(|scenario| format!("{scenario:?}"))
    }

    #[test]
    fn a_list_or_mapping_without_a_value_is_empty() {
        let text = "\
cluster:
  random_resources: LIST
  network: MAP
  master: MAP
workload:
- jobs: MAP
- apps:
    behave:
      /web: MAP
faults: LIST
random: { crash: { per_minute: 1 } }
expect:
  serving: MAP
  at_most: MAP
";
        let empty = read(&text.replace("LIST", "[]").replace("MAP", "{}")).unwrap();
        for blank in ["", "# - crash: leader", "~", "null"] {
            let text = text.replace("LIST", blank).replace("MAP", blank);
            assert_eq!(read(&text).as_ref(), Ok(&empty), "{text}");
        }
    }

    #[test]
    fn a_blank_does_not_stand_in_for_a_required_value() {
        for (text, wanted) in [
            ("cluster:\n  resources:\n", "a value is missing"),
            ("cluster:\n  masters:\n", "a whole number"),
            ("workload:\n- service:\n", "missing field `instances`"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.message.contains(wanted), "{error:?}");
            assert_eq!(error.line, Some(2), "{error:?}");
        }
    }

    #[test]
    fn errors_do_not_have_the_words_of_the_parser() {
        let deep = format!("faults: {}", "[".repeat(1_000));
        for (text, wanted) in [
            ("workload:\n- apps", "expected keys"),
            ("seed: 1\n---\nseed: 2", "remove the line ---"),
            (&deep, "64 levels"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.message.contains(wanted), "{error:?}");
        }
    }

    #[test]
    fn quotes_around_a_number_or_a_boolean_change_nothing() {
        let text = "seed: '7'\nliveness: { heal: 'false' }\nrandom: { rot: { per_minute: '0.5' } }";
        assert_eq!(read(text).unwrap(), read(&text.replace('\'', "")).unwrap());
    }

    #[test]
    fn a_separator_at_the_end_begins_no_second_document() {
        for end in ["---", "---\r\n", "--- # next\n\n# seed: 2\n---\n"] {
            assert_eq!(read(&format!("---\nseed: 1\n{end}")), read("seed: 1"));
        }
    }

    #[test]
    fn an_anchor_has_many_uses_but_a_limited_expansion() {
        let uses = format!("[&a 1{}]", ", *a".repeat(1_000));
        assert_eq!(read_yaml(&uses, VALUES_MAX), Ok(vec![1; 1_001]));
        let mut doubling = String::from("- &a0 [1]\n");
        for level in 0..40 {
            doubling += &format!("- &a{} [*a{level}, *a{level}]\n", level + 1);
        }
        let error = read_yaml::<serde_json::Value>(&doubling, 10_000).unwrap_err();
        assert!(error.message.contains("over a limit"), "{error:?}");
    }

    #[test]
    fn many_comments_in_a_row_are_read() {
        let comments = "# - { at: 1s, crash: leader }\n".repeat(2_000);
        let faults = "- { at: 2s, crash: leader }";
        let commented = read(&format!("faults:\n{comments}{faults}")).unwrap();
        assert_eq!(commented, read(&format!("faults:\n{faults}")).unwrap());
    }

    #[test]
    fn the_error_for_too_many_values_names_their_limit() {
        let error = read(&format!("expect: {{ probes: [{}] }}", "a, ".repeat(100))).unwrap_err();
        assert!(error.message.contains("limit: 100 values"), "{error:?}");
    }
}
