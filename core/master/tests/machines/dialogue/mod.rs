//! Dialogues are text files with commands and the answers of simulated masters. The test compares
//! the answers with the current ones. The files also document the protocol.
//!
//! Each block consists of a command line, a line `----`, the answer, and an empty line. Lines that
//! begin with `#` are comments. `TEPUI_REWRITE=1 cargo test -p tepui-core-master --test machines
//! dialogue` replaces the answers by the current ones.

mod log;
mod registry;

use std::fs;
use std::path::Path;

/// Runs every dialogue of a directory, each in a new `World`.
fn run<World>(directory: &str, start: fn() -> World, say: fn(&mut World, &[&str]) -> String) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/machines/dialogue")
        .join(directory);
    let mut paths: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    paths.sort();
    assert!(!paths.is_empty(), "there are no dialogues");
    for path in paths {
        let written = fs::read_to_string(&path).unwrap();
        let mut world = start();
        let spoken = speak(&written, |words| say(&mut world, words));
        if spoken == written {
            continue;
        }
        if std::env::var_os("TEPUI_REWRITE").is_some() {
            fs::write(&path, spoken).unwrap();
            continue;
        }
        panic!(
            "{} went another way:\n{}",
            path.display(),
            difference(&written, &spoken)
        );
    }
}

/// Runs each command of the dialogue `written` through `say`, and returns the dialogue with the
/// answers that `say` gave.
fn speak(written: &str, mut say: impl FnMut(&[&str]) -> String) -> String {
    let mut spoken = String::new();
    let mut lines = written.lines();
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            spoken.push_str(line);
            spoken.push('\n');
            continue;
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        spoken.push_str(&format!("{line}\n----\n{}\n", say(&words)));
        // Skip the old answer, which ends at an empty line.
        for old in lines.by_ref() {
            if old.is_empty() {
                break;
            }
        }
    }
    spoken
}

/// Describes the first line that differs, with the expected text.
fn difference(written: &str, spoken: &str) -> String {
    let mut lines = written.lines().zip(spoken.lines()).enumerate();
    match lines.find(|(_, (written, spoken))| written != spoken) {
        Some((index, (written, spoken))) => {
            format!(
                "line {}\n  written: {written}\n  spoken:  {spoken}",
                index + 1
            )
        }
        None => String::from("one is longer than the other"),
    }
}

#[test]
fn an_answer_that_changed_is_found() {
    let written = "# note\n\nask\n----\nyes\n\n";
    assert_eq!(speak(written, |_| String::from("yes\n")), written);
    let spoken = speak(written, |_| String::from("no\n"));
    let expected = "line 5\n  written: yes\n  spoken:  no";
    assert_eq!(difference(written, &spoken), expected);
}
