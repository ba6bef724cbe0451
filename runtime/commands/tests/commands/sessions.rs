//! A session is a text file with commands and their output, as an operator would see them. The test
//! runs the commands and compares their output with the file. The files also serve as
//! documentation.
//!
//! A command line starts with `$`, and its output ends at an empty line. Lines on standard error
//! start with `!`, and a nonzero exit code comes last. A line that starts with `%` sets the sample
//! cluster, the terminal width, or the user's input. Lines that start with `#` are comments.
//! `TEPUI_REWRITE=1 cargo test -p tepui-commands --test commands` updates the files with the
//! current output.

use crate::world::Place;
use std::fs;
use std::path::Path;
use tepui_api::sample::Size;
use tepui_commands::Screen;

/// Applies a `%` line, which changes the environment of the following commands.
fn set(place: &mut Place, line: &str) {
    let (name, value) = line.split_once(' ').unwrap_or((line, ""));
    match (name, value) {
        ("cluster", size) => {
            let sizes = Size::ALL.into_iter();
            let mut found = sizes.filter(|other| format!("{other:?}").to_lowercase() == size);
            *place = Place::new(found.next().expect("the cluster's size"));
        }
        ("pipe", _) => place.screen = None,
        ("terminal", columns) => {
            let columns = columns.parse().expect("a number of columns");
            place.screen = Some(Screen { columns, rows: 25 });
        }
        ("types", text) => place.fake.answers.push_back(text.to_string()),
        ("colour", _) => place.has_colour = true,
        ("published", _) => place.fake.scheduler = crate::routing::published,
        ("denied", _) => place.deny(),
        _ => panic!("% {line}?"),
    }
}

/// Splits a command line like a shell. It supports only the syntax that the session files use.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut is_quoted = false;
    for c in line.chars() {
        match c {
            '\'' => {
                is_quoted = !is_quoted;
                word.get_or_insert_default();
            }
            ' ' if !is_quoted => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

fn output(place: &mut Place, line: &str) -> String {
    let words = words(line);
    let words: Vec<&str> = words.iter().skip(1).map(String::as_str).collect();
    place.fake.asked.clear();
    place.fake.acts.clear();
    let ran = place.run(&words);
    let mut text = place.fake.asked.clone() + &ran.out;
    for line in ran.errors.lines() {
        text += format!("! {line}").trim_end();
        text.push('\n');
    }
    for act in &place.fake.acts {
        text += &format!("sent: {act}\n");
    }
    if ran.code != 0 {
        text += &format!("exit code {}\n", ran.code);
    }
    text
}

fn replay(written: &str) -> String {
    let mut place = Place::new(Size::Small);
    let mut text = String::new();
    let mut lines = written.lines();
    while let Some(line) = lines.next() {
        text += &format!("{line}\n");
        if let Some(setting) = line.strip_prefix("% ") {
            set(&mut place, setting);
        } else if let Some(command) = line.strip_prefix("$ ") {
            text += &format!("{}\n", output(&mut place, command));
            // Skip the old output.
            lines.by_ref().find(|line| line.is_empty());
        }
    }
    text
}

#[test]
fn commands_write_what_the_sessions_show() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/commands/sessions");
    let mut files: Vec<_> = fs::read_dir(directory)
        .expect("the directory is there")
        .map(|file| file.expect("a file").path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "there are no sessions");
    let mut changed = Vec::new();
    for path in files {
        let written = fs::read_to_string(&path).expect("the file is UTF-8");
        let now = replay(&written);
        if now == written {
            continue;
        }
        if std::env::var_os("TEPUI_REWRITE").is_some() {
            fs::write(&path, now).expect("the file can be written");
            continue;
        }
        let mut lines = written.lines().zip(now.lines()).enumerate();
        let line = lines.find(|(_, (written, now))| written != now);
        changed.push(format!("{}: {line:#?}", path.display()));
    }
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}
