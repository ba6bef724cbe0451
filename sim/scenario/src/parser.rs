//! Configures the limits of the YAML parser, and translates its errors for users.

use serde_saphyr::Options;

/// The maximum total of keys, values, lists and mappings.
const VALUES_MAX: usize = 5_000_000;

const WHOLE: &str = "a whole number from 0 on, without a unit";

/// Phrases in the parser's error messages, each with the plainer phrase that replaces it.
const WORDS: [(&str, &str); 17] = [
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

pub(crate) fn options() -> Options {
    let mut options = Options::default();
    if let Some(budget) = &mut options.budget {
        budget.max_nodes = VALUES_MAX;
        // A list or a mapping produces two parser events: one for its start, and one for its end.
        budget.max_events = 2 * VALUES_MAX + 10;
    }
    options
}

/// Replaces Rust type names and parser jargon in an error message.
pub(crate) fn plain(message: &str) -> String {
    if message.contains("budget breached") || message.contains("alias replay") {
        return format!(
            "the scenario is over a limit: {VALUES_MAX} values, 64 levels, or too many aliases"
        );
    }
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
