//! Checks that each command and flag exists that a page, the grammar or its advice names.

use super::commands::program;
use clap::{Arg, Command};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use tepui_commands::grammar::{self, FOREIGN_COMMANDS, MISUSES, Meaning, NOUNS};

/// The flags of other programs that pages name without their program.
const FOREIGN_FLAGS: &str = include_str!("foreign_flags.txt");

/// Directories without pages about `tepui`.
const SKIPPED: [&str; 5] = [".git", "target", "node_modules", "tests", "reports"];

fn find_pages(directory: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !SKIPPED.iter().any(|name| path.ends_with(name)) {
            find_pages(&path, pages);
        } else if path.extension().is_some_and(|ending| ending == "md") {
            pages.push(path);
        }
    }
}

/// The pieces of inline code of a page.
fn inline_code(page: &str) -> Vec<String> {
    let prose = page.split("```").step_by(2);
    let code = prose.flat_map(|part| part.split('`').skip(1).step_by(2));
    code.map(|code| code.replace('\n', " ")).collect()
}

/// The lines that a reader types from the blocks of a page.
fn typed_lines(page: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let joined = block.replace("\\\n", " ");
        let prompt = match joined.lines().next() {
            Some("sh") => "",
            Some("console") => "$ ",
            _ => continue,
        };
        let typed = joined.lines().filter_map(|line| line.strip_prefix(prompt));
        lines.extend(typed.map(|line| line.split(" # ").next().unwrap().to_owned()));
    }
    lines
}

/// The arguments of each call of `tepui` in a line of shell, without quoted text.
fn calls(line: &str) -> Vec<Vec<String>> {
    let line = line
        .replace("cargo sim", "tepui sim")
        .replace("cargo plan", "tepui plan");
    let unquoted = Vec::from_iter(line.split('\'').step_by(2)).join("TEXT");
    let mut calls = Vec::new();
    for command in unquoted.split(['|', '&', '(', ')']) {
        let words = command.split_whitespace().map(String::from);
        let is_prefix = |word: &String| word == "sudo" || word.contains('=');
        let mut words = words.skip_while(is_prefix);
        if words
            .next()
            .is_some_and(|word| word == "tepui" || word.ends_with("/tepui"))
        {
            calls.push(words.take_while(|word| word != "--").collect());
        }
    }
    calls
}

fn is_named(flag: &Arg, word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(long) => {
            let mut aliases = flag.get_all_aliases().unwrap_or_default().into_iter();
            flag.get_long() == Some(long) || aliases.any(|alias| alias == long)
        }
        None => flag.get_short() == word.chars().nth(1),
    }
}

/// The flag at the start of `word`, if there is one.
fn flag_in(word: &str) -> Option<&str> {
    let end = word.find(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    let flag = &word[..end.unwrap_or(word.len())];
    let name = flag.strip_prefix("--").or(flag.strip_prefix('-'))?;
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        .then_some(flag)
}

fn check_call(program: &Command, words: &[String]) -> Result<(), String> {
    let words = Vec::from_iter(words.iter().map(OsString::from));
    let words = grammar::translate(&words).meant?;
    let mut command = program;
    let mut may_descend = true;
    for word in words.iter().map(|word| word.to_str().unwrap()) {
        if word == "help" {
            break;
        }
        if let Some(flag) = flag_in(word) {
            may_descend = false;
            if !command.get_arguments().any(|one| is_named(one, flag)) {
                return Err(format!("`{}` has no flag {flag}", command.get_name()));
            }
        } else if let Some(inner) = command.find_subcommand(word).filter(|_| may_descend) {
            command = inner;
        } else if std::mem::take(&mut may_descend)
            && command.get_positionals().next().is_none()
            && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
        {
            return Err(format!("`{}` has no command {word}", command.get_name()));
        }
    }
    Ok(())
}

fn has_flag(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|one| is_named(one, flag))
        || command.get_subcommands().any(|inner| has_flag(inner, flag))
}

fn built() -> Command {
    let mut program = program();
    program.build();
    program
}

#[test]
fn every_command_and_flag_on_a_page_exists() {
    let program = built();
    let mut pages = Vec::new();
    find_pages(
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(),
        &mut pages,
    );
    let foreign = BTreeSet::from_iter(FOREIGN_FLAGS.split_whitespace());
    let mut unused = foreign.clone();
    let mut problems = Vec::new();
    let mut count = 0;
    for path in pages {
        let page = fs::read_to_string(&path).unwrap();
        let inline = inline_code(&page);
        for line in inline.iter().chain(&typed_lines(&page)) {
            for words in calls(line) {
                count += 1;
                if let Err(why) = check_call(&program, &words) {
                    problems.push(format!("{}: {line}: {why}", path.display()));
                }
            }
        }
        let alone = inline.iter().filter(|code| code.starts_with("--"));
        for flag in alone.filter_map(|code| flag_in(code)) {
            if !has_flag(&program, flag) {
                unused.remove(flag);
                if !foreign.contains(flag) {
                    problems.push(format!("{}: no command has {flag}", path.display()));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(
        unused.is_empty(),
        "remove from foreign_flags.txt: {unused:?}"
    );
    assert!(count > 1000, "only {count} commands were found");
}

#[test]
fn wrong_commands_and_flags_are_found() {
    let program = built();
    let check = |line| check_call(&program, &calls(line)[0]);
    assert_eq!(check("sudo tepui app delete /web -y --dry-run"), Ok(()));
    for line in [
        "tepui destroy /web --keep-volumes",
        "tepui destroy /web --dry",
        "cat x | tepui secret put x",
        "cargo plan fit -z",
        "tepui deploy web.yaml",
    ] {
        assert!(check(line).is_err(), "{line}");
    }
}

#[test]
fn the_grammar_and_its_advice_name_real_commands() {
    let program = built();
    let mut texts = Vec::from_iter(FOREIGN_COMMANDS.iter().map(|(_, text)| text.to_string()));
    texts.extend(MISUSES.iter().map(|(_, _, text)| text.to_string()));
    for noun in NOUNS {
        let others = noun.others.iter().map(|(_, target)| Meaning::Runs(target));
        texts.extend(others.chain(noun.verbs).map(|meaning| match meaning {
            Meaning::Runs(target) => format!("`tepui {target}`"),
            Meaning::Elsewhere(advice) => advice.to_owned(),
        }));
    }
    for line in texts.iter().flat_map(|text| inline_code(text)) {
        for words in calls(&line) {
            assert_eq!(check_call(&program, &words), Ok(()), "{line}");
        }
    }
    for word in FOREIGN_COMMANDS
        .iter()
        .flat_map(|(words, _)| words.split(' '))
    {
        let is_taken = program.find_subcommand(word).is_some();
        assert!(!is_taken && grammar::Noun::named(word).is_none(), "{word}");
    }
}

#[test]
fn the_grammar_changes_no_command_or_subcommand() {
    for command in built()
        .get_subcommands()
        .filter(|one| one.get_name() != "help")
    {
        let name = command.get_name();
        let inner = command
            .get_subcommands()
            .map(|one| vec![name, one.get_name(), "x"]);
        for words in inner.chain([vec![name], vec![name, "--master=x"]]) {
            let words = Vec::from_iter(words.into_iter().map(OsString::from));
            assert_eq!(grammar::translate(&words).meant, Ok(words));
        }
    }
}
