//! Banned words, each with what to write instead.

/// Banned in the core, because its behaviour must not depend on the machine that runs it.
const IMPURE: [(&str, &str); 9] = [
    ("HashMap", "hash order must never decide anything: BTreeMap"),
    ("HashSet", "hash order must never decide anything: BTreeSet"),
    ("Instant", "time is an input: tepui_core::time::Time"),
    ("SystemTime", "time is an input: tepui_core::time::Wall"),
    (
        "thread_rng",
        "randomness is a named stream: tepui_core::rng::Rng",
    ),
    ("new_v4", "ids are drawn from the machine's own stream"),
    (
        "std::",
        "core:: or alloc::, so that the core builds without an operating system",
    ),
    (".unwrap()", "expect(\"why this holds\"), or an error"),
    ("anyhow", "a thiserror enum for each entry point"),
];

/// Banned in comments and guides, because readers misunderstand them.
const RIDDLES: [(&str, &str); 7] = [
    ("whoever", "name it: the leader, the caller, the client"),
    ("whomever", "name it: the leader, the caller, the client"),
    ("nobody", "name what is missing: no master, no client"),
    ("somebody", "name it: the operator, another process"),
    ("anybody", "name it: the operator, another process"),
    ("believes", "components store, send and assume"),
    ("hears", "receives"),
];

/// Finds banned words in the comments of a Rust file. Returns the line numbers and problems.
pub fn riddles_in_comments(text: &str) -> Vec<(usize, String)> {
    let lines = text.lines().enumerate();
    let comments = lines.filter_map(|(index, line)| {
        let (_, comment) = line.split_once("// ").or_else(|| line.split_once("/// "))?;
        Some((index + 1, comment))
    });
    comments.flat_map(riddles).collect()
}

/// Finds banned words in a guide, or in the comments of a scenario.
pub fn riddles_in_prose(text: &str) -> Vec<(usize, String)> {
    let lines = text.lines().enumerate();
    lines
        .flat_map(|(index, line)| riddles((index + 1, line)))
        .collect()
}

fn riddles((number, line): (usize, &str)) -> Vec<(usize, String)> {
    // Names in backticks are not prose. Linux has a user 'nobody'.
    let line: String = line.to_lowercase().split('`').step_by(2).collect();
    let found = RIDDLES
        .iter()
        .filter(|(word, _)| holds_word(&line, word))
        .filter(|(word, _)| !line.contains(&format!("'{word}'")));
    found
        .map(|(word, instead)| (number, format!("`{word}`: {instead}")))
        .collect()
}

/// Finds banned words in the code of a file, without its comments, strings and tests. Returns the
/// line numbers, and what to do.
pub fn impure(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (line, code) in code(text) {
        for (word, instead) in IMPURE {
            if holds_word(&code, word) {
                found.push((line, format!("`{word}`: {instead}")));
            }
        }
    }
    found
}

/// Finds marks of unfinished work, and paths that exist only on the author's machine.
pub fn unfinished(text: &str) -> Vec<(usize, String)> {
    let words = [
        (concat!("FIX", "ME"), "fix it, or open an issue"),
        (concat!("TO", "DO"), "do it, or open an issue"),
        (concat!("XX", "X"), "fix it, or open an issue"),
        (concat!("todo", "!("), "do it"),
        (concat!("unimple", "mented!("), "do it"),
        (concat!("dbg", "!("), "a Notice, or nothing"),
    ];
    let mut found = local(text);
    for (index, line) in text.lines().enumerate() {
        for (word, instead) in words {
            if holds_word(line, word) {
                found.push((index + 1, format!("`{word}`: {instead}")));
            }
        }
    }
    found
}

/// Finds tests that print that they were skipped. They would count as passed.
pub fn printed_skips(text: &str) -> Vec<(usize, String)> {
    let calls = text.match_indices(concat!("print", "ln!("));
    let skips = calls.filter(|(at, _)| {
        let format = text[*at..].split(';').next().unwrap_or_default();
        let format = format.split('"').nth(1).unwrap_or_default().to_lowercase();
        let format = format.trim_start_matches(|c| c != ' ' && format.starts_with('{'));
        format.trim_start().starts_with("skip")
    });
    let instead = "call tepui_needs::skip, so that the skip is counted";
    skips
        .map(|(at, _)| (text[..at].matches('\n').count() + 1, instead.to_owned()))
        .collect()
}

/// Finds paths that exist only on the author's machine.
pub fn local(text: &str) -> Vec<(usize, String)> {
    let paths = [
        concat!("/tm", "p/h/"),
        concat!("/wor", "k/"),
        concat!("/ro", "ot/"),
    ];
    let lines = text.lines().enumerate();
    lines
        .filter_map(|(index, line)| {
            let path = paths.iter().find(|path| line.contains(*path))?;
            Some((
                index + 1,
                format!("`{path}`: nobody else has this directory"),
            ))
        })
        .collect()
}

/// Whether `line` contains `word`, but not as a part of a longer word.
fn holds_word(line: &str, word: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    let begins = word.starts_with(is_part);
    let ends = word.ends_with(is_part);
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        let longer = begins && before.is_some_and(is_part) || ends && after.is_some_and(is_part);
        !longer
    })
}

/// The lines of code with their numbers, without comments, contents of strings, and test modules.
fn code(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut test_indent: Option<usize> = None;
    let mut cfg_test = false;
    for (index, line) in text.lines().enumerate() {
        let content = line.trim_start();
        let indent = line.len() - content.len();
        if let Some(outer) = test_indent {
            if indent == outer && content.starts_with('}') {
                test_indent = None;
            }
            continue;
        }
        if cfg_test {
            if content.ends_with('{') {
                test_indent = Some(indent);
            }
            // More attributes may follow before the test module.
            cfg_test = content.starts_with("#[");
            continue;
        }
        if content.starts_with("#[cfg(test)]") {
            cfg_test = true;
            continue;
        }
        lines.push((index + 1, without_text(content)));
    }
    lines
}

/// The line without its comment and the contents of its strings.
fn without_text(line: &str) -> String {
    let mut out = String::new();
    let mut in_string = false;
    let mut escaped = false;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if in_string {
            if escaped {
                escaped = false;
            } else if c == '\\' {
                escaped = true;
            } else if c == '"' {
                in_string = false;
                out.push(c);
            }
        } else if c == '/' && chars.peek() == Some(&'/') {
            break;
        } else {
            in_string = c == '"';
            out.push(c);
        }
    }
    out
}

#[test]
fn comments_strings_and_tests_are_left_alone() {
    let text = "use std::fmt; // HashMap\nlet a = \"HashSet \\\" Instant\"; x.unwrap();\n\
                #[cfg(test)]\nmod tests {\n    use std::vec;\n}\nlet b: InstantLike = HashMap;\n\
                #[cfg(test)]\nextern crate std;\nuse std::a;\n";
    let found: Vec<usize> = impure(text).into_iter().map(|(line, _)| line).collect();
    assert_eq!(found, [1, 2, 7, 10]);
}

#[test]
fn riddles_are_found_in_comments_only() {
    let text = "let nobody = 1; // whoever\n/// Nobody is.\n//! user 'nobody'\n";
    let found: Vec<usize> = riddles_in_comments(text)
        .into_iter()
        .map(|(line, _)| line)
        .collect();
    assert_eq!(found, [1, 2]);
    assert_eq!(
        riddles_in_prose("It hears.\nIt is heard by `nobody`.").len(),
        1
    );
}

#[test]
fn marks_and_paths_are_found() {
    let marks = [
        concat!("FIX", "ME"),
        concat!("/tm", "p/h/"),
        concat!("TO", "DO"),
    ];
    let text = format!(
        "// {}: x\nlet path = \"{}x\";\nsomething{}ed\n",
        marks[0], marks[1], marks[2]
    );
    let found: Vec<usize> = unfinished(&text)
        .into_iter()
        .map(|(line, _)| line)
        .collect();
    assert_eq!(found, [2, 1]);
}

#[test]
fn printed_skips_are_found() {
    let text = r#"PRINT("skipped: no root");
        ePRINT(
            "{case} skipped: {reason}");
        PRINT("{count} runs were skipped");
        PRINT(); skip("skipped");"#;
    let found: Vec<usize> = printed_skips(&text.replace("PRINT", "println!"))
        .into_iter()
        .map(|(line, _)| line)
        .collect();
    assert_eq!(found, [1, 2]);
}
