//! Keeps private words out of guides, messages, comments and names. Readers search for the usual
//! term. A line with a frozen name or a correct use is exempt if it says `words:` and `allow`.

use crate::none;
use crate::prose::{self, Passage};
use crate::source::{Source, files, read};

/// Words that are also banned in names: their forms, and what to write instead.
const WORDS: [(&str, &str); 8] = [
    ("folder|folders|subfolder|subfolders", "directory"),
    ("patience", "timeout, or retry limit"),
    ("cure|cures|cured", "fix"),
    ("mend|mends|mended|mending", "fix"),
    ("setback|setbacks", "failed deployment"),
    ("brakes", "rollout state"),
    ("doubts", "warnings, or uncertainties"),
    ("anew", "again, or from scratch"),
];

/// Phrases that are banned in prose: their forms, and what to write instead.
const PHRASES: &[(&str, &str)] = &[
    (
        "log in to the page|logs in to the page|logs in to its page",
        "web UI",
    ),
    (
        "the authority|an authority|cluster's authority|new authority",
        "CA",
    ),
    ("the keeper|its keeper|a keeper|keepers", "watchdog"),
    (
        "the rights|its rights|your rights|their rights|no rights|no right|the right to",
        "permission",
    ),
    (
        "route needs a name|proves its name|prove its name|check your name",
        "authenticate",
    ),
    ("open cluster|open clusters", "insecure cluster"),
    ("control group|control groups", "cgroup"),
    ("texts", "strings"),
    (
        "no room|has room|have room|enough room|finds room|find room",
        "capacity",
    ),
    ("due time|due times", "scheduled time"),
    (
        "broken promise|breaks a promise|which promises",
        "invariant",
    ),
    ("untried|run for real", "tested, untested"),
    ("typing error|typing errors", "typo"),
    (
        "begins to serve|must serve|never serves|instances serve",
        "be ready",
    ),
    (
        "end the task|end the tasks|ends the task|ends the tasks|end its tasks",
        "stop, or kill",
    ),
    (
        "take back|takes back|taken back|took back",
        "roll back, rescind, or undelete",
    ),
    ("go on with|goes on with|to go on.", "continue"),
    (
        "make a token|makes a token|make a key|makes a key",
        "create, or generate",
    ),
    (
        "begin a cluster|begins a cluster|found a cluster|founds a cluster",
        "create",
    ),
    (
        "answers 404|answers with 404|answers 503|answers 401|answers 403",
        "returns",
    ),
    ("cannot ask", "cannot connect to, or cannot query"),
    (
        "find a place|finds a place|finds no place|find no place",
        "be scheduled, or fit",
    ),
    ("are sure of", "are guaranteed"),
    (
        "is silent|are silent|falls silent|silent agent|silent master",
        "unresponsive",
    ),
    ("that is no §|it is no §", "is not a"),
    ("needed is|needed are", "requires"),
    (
        ", also if|, also when|, also after|, also while",
        "even if, even when",
    ),
    (
        "the former release|its former|a former|their former",
        "previous",
    ),
    ("the present release|its present|their present", "current"),
    ("for ever", "forever, or permanently"),
    (
        "renew themselves|renews by itself|again by itself",
        "automatically",
    ),
    ("again and again", "repeatedly"),
    ("one after the other", "one at a time"),
    ("time-out|time-outs", "timeout"),
    ("plug-in|plug-ins", "plugin"),
    ("back-off|back-offs", "backoff"),
];

/// These list the banned words, or are frozen, or were written by earlier builds.
const EXEMPT: [&str; 4] = [
    "runtime/testkit/tidy/tests/",
    "runtime/fuzz/src/",
    "runtime/tests/releases/1cf39c78/",
    "reports/published/",
];

/// Whether `text` contains `phrase` as whole words, and not as a part of a path or a longer name.
fn contains(text: &str, phrase: &str) -> bool {
    let is_in_word = |c: char| c.is_alphanumeric() || "_/-$".contains(c);
    text.match_indices(phrase).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        let mut after = text[at + phrase.len()..].chars();
        let continues_left = !phrase.starts_with(',') && before.is_some_and(is_in_word);
        let continues_right = match after.next() {
            Some('.') => after.next().is_some_and(char::is_alphabetic),
            next => next.is_some_and(is_in_word),
        };
        !continues_left && !continues_right
    })
}

fn problems(path: &str, passages: &[Passage], glossary: &[(&str, &str)]) -> Vec<String> {
    let mut found = Vec::new();
    if EXEMPT.iter().any(|exempt| path.starts_with(exempt)) {
        return found;
    }
    // One search of the whole file is much faster than one for each passage.
    let texts: Vec<&str> = passages
        .iter()
        .map(|passage| passage.text.as_str())
        .collect();
    let whole = texts.join("\n");
    for (forms, instead) in glossary {
        for form in forms.split('|').filter(|form| whole.contains(form)) {
            for passage in passages.iter().filter(|one| contains(&one.text, form)) {
                found.push(format!(
                    "{path}:{}: `{form}`: write {instead}",
                    passage.line
                ));
            }
        }
    }
    found
}

fn problems_in_prose(path: &str, passages: &[Passage]) -> Vec<String> {
    [
        problems(path, passages, &WORDS),
        problems(path, passages, PHRASES),
    ]
    .concat()
}

#[test]
fn guides_and_pages_use_the_usual_words() {
    let mut found = Vec::new();
    let mut paths = files(&["README.md", "core", "sim", "runtime", "reports"], &["md"]);
    paths.extend(files(&["runtime/ui/templates"], &["html"]));
    paths.extend(files(&["core/formats"], &["txt"]));
    for path in paths {
        found.extend(problems_in_prose(&path, &prose::paragraphs(&read(&path))));
    }
    for path in files(&["scenarios", "sim"], &["yaml"]) {
        found.extend(problems_in_prose(
            &path,
            &prose::yaml_comments(&read(&path)),
        ));
    }
    none("private words", &found);
}

#[test]
fn messages_comments_and_names_use_the_usual_words() {
    let mut found = Vec::new();
    for Source { path, text } in Source::all() {
        let prose = prose::rust(&text);
        found.extend(problems_in_prose(&path, &prose.comments));
        found.extend(problems(&path, &prose.names, &WORDS));
        // Tests also quote the commands and the output of earlier releases.
        if !path.contains("test") {
            found.extend(problems_in_prose(&path, &prose.messages));
        }
    }
    none("private words", &found);
}

#[test]
fn private_words_are_found_but_frozen_names_are_not() {
    let guide = "Use `--folder` or --patience,\nnot is_folder.\n\nA Folder, also\nif it is secure.";
    assert_eq!(
        problems_in_prose("a.md", &prose::paragraphs(guide)),
        [
            "a.md:4: `folder`: write directory",
            "a.md:4: `, also if`: write even if, even when"
        ]
    );
    let names = prose::rust("fn last_setback(secure: NoCure) {}").names;
    assert_eq!(problems("a.rs", &names, &WORDS).len(), 2);
}
