//! Tests that generate the manual's reference of commands and of `node.toml` from the flags, and
//! check the commands that other pages name.

mod commands;
mod mentions;
mod node_toml;

use clap::Arg;
use std::fs;
use std::path::Path;

/// Asserts that the stored reference page `name` equals the generated `text`. With `TEPUI_REWRITE`
/// set, first overwrites the page with `text`.
fn check_page(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("docs/reference")
        .join(name);
    if std::env::var_os("TEPUI_REWRITE").is_some() {
        fs::write(&path, text).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|stored| stored == text);
    assert!(
        is_current,
        "{name} is out of date: run this test with TEPUI_REWRITE=1"
    );
}

/// Turns a help text into one paragraph of Markdown.
fn paragraph(help: &str) -> String {
    let mut text = String::new();
    let words: Vec<&str> = help.split_whitespace().collect();
    let mut is_code = false;
    for character in words.join(" ").chars() {
        if character == '`' {
            is_code = !is_code;
        } else if !is_code && "<*".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    // Add a final period if it is missing, because clap removes it from help that consists of a
    // single sentence.
    if !text.is_empty() && !text.ends_with('.') {
        text.push('.');
    }
    text
}

/// The help of a flag, with its possible values and its default.
fn description(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help());
    let mut sentences = vec![paragraph(
        &help.map(ToString::to_string).unwrap_or_default(),
    )];
    if flag.get_action().takes_values() {
        let mut values = Vec::new();
        for value in flag.get_possible_values() {
            if !value.is_hide_set() {
                values.push(format!("`{}`", value.get_name()));
            }
        }
        if !values.is_empty() && !flag.is_hide_possible_values_set() {
            sentences.push(format!("One of {}.", values.join(", ")));
        }
        if let Some(default) = default_value(flag) {
            sentences.push(format!("Default: `{default}`."));
        }
    }
    sentences.join(" ").trim().to_owned()
}

fn default_value(flag: &Arg) -> Option<String> {
    let values: Vec<_> = flag
        .get_default_values()
        .iter()
        .map(|one| one.to_string_lossy())
        .collect();
    let joined = values.join(",");
    if joined.is_empty() || flag.is_hide_default_value_set() {
        return None;
    }
    Some(joined)
}
