//! The common grammar of commands: `tepui NOUN list|show|create|delete`.
//!
//! These forms have no code of their own. Each is translated into the command that does the work
//! before the arguments are parsed, so both have the same flags, prompts and exit codes.

mod foreign;
mod misuse;
mod nouns;

pub use foreign::{FOREIGN_COMMANDS, unknown};
pub use misuse::{MISUSES, with_advice};
pub use nouns::{Meaning, NOUNS, Noun};

use std::ffi::OsString;

/// The four verbs, in the order of [`Noun::verbs`], each followed by its synonyms.
pub const VERBS: [&[&str]; 4] = [
    &["list", "ls"],
    &["show", "get", "describe", "inspect"],
    &["create", "add"],
    &["delete", "remove", "rm", "destroy"],
];
const LIST: usize = 0;
const SHOW: usize = 1;

/// The flags that select a cluster or a scheduler. They may precede the verb.
const CONNECTION_FLAGS: [&str; 5] = [
    "--master",
    "--context",
    "--token-file",
    "--token_file",
    "--framework",
];

/// Other flags that many commands share, with the number of words in each. They may precede the
/// name.
const COMMON_FLAGS: [(&str, usize); 9] = [
    ("--json", 1),
    ("--wide", 1),
    ("--yes", 1),
    ("-y", 1),
    ("--dry-run", 1),
    ("--must-fit", 1),
    ("--no-wait", 1),
    ("--output", 2),
    ("-o", 2),
];

/// What a command line stands for. No list of words includes the program's name.
#[derive(Debug, PartialEq, Eq)]
pub struct Translation {
    /// The arguments to run, or advice on what to type instead.
    pub meant: Result<Vec<OsString>, String>,
    /// A line for standard error, for a noun that means something else in other tools.
    pub note: Option<&'static str>,
}

impl Translation {
    fn only(words: Vec<OsString>) -> Translation {
        Translation {
            meant: Ok(words),
            note: None,
        }
    }
}

/// Translates the arguments of `tepui`. Those of other commands are returned unchanged.
#[must_use]
pub fn translate(words: &[OsString]) -> Translation {
    let first = text(words, 0);
    let second = text(words, 1);
    if first == "version" {
        return Translation::only(vec!["--version".into()]);
    }
    if let Some(noun) = noun_at_start(first, second) {
        return of_noun(noun, &words[1..]);
    }
    // These two are commands, whose argument may be a task or an app that is named `apps`.
    if let Some(noun) = Noun::named(second)
        && !["ls", "destroy"].contains(&first)
        && verb(first).is_some()
    {
        let swapped = [&words[..1], &words[2..]].concat();
        return of_noun(noun, &swapped);
    }
    let mut words = words.to_vec();
    if first == "help"
        && let Some(noun) = noun_at_start(second, "")
    {
        words[1] = noun.command.into();
    }
    Translation::only(words)
}

fn text(words: &[OsString], index: usize) -> &str {
    let word = words.get(index).and_then(|word| word.to_str());
    word.unwrap_or_default()
}

fn is_name(word: &str) -> bool {
    !word.is_empty() && !word.starts_with('-')
}

fn verb(word: &str) -> Option<usize> {
    VERBS.iter().position(|names| names.contains(&word))
}

fn noun_at_start(first: &str, second: &str) -> Option<&'static Noun> {
    // These start a component, which takes only flags.
    let is_component = ["master", "agent", "service", "cron"].contains(&first);
    if is_component && !is_name(second) {
        return None;
    }
    Noun::named(first)
}

/// How many of `words`, from the start, are one connection flag and its value.
fn connection_flag(words: &[OsString]) -> usize {
    let word = text(words, 0);
    match word.split_once('=') {
        Some((flag, _)) if CONNECTION_FLAGS.contains(&flag) => 1,
        None if CONNECTION_FLAGS.contains(&word) => words.len().min(2),
        _ => 0,
    }
}

/// How many of `words`, from the start, are connection flags or other common flags.
fn common_flags(words: &[OsString]) -> usize {
    let mut at = 0;
    loop {
        let common = COMMON_FLAGS.iter().find(|flag| flag.0 == text(words, at));
        match common.map_or_else(|| connection_flag(&words[at..]), |flag| flag.1) {
            0 => return at,
            length => at = words.len().min(at + length),
        }
    }
}

/// Translates the words that follow a noun.
fn of_noun(noun: &'static Noun, words: &[OsString]) -> Translation {
    let mut at = 0;
    while let length @ 1.. = connection_flag(&words[at..]) {
        at += length;
    }
    let typed = text(words, at);
    let after_verb = words.get(at + 1..).unwrap_or_default();
    let (common, rest) = after_verb.split_at(common_flags(after_verb));
    let next = text(rest, 0);
    let Some(meaning) = meaning(noun, typed, next) else {
        return Translation {
            note: noun.note,
            ..Translation::only([&[noun.command.into()], words].concat())
        };
    };
    let meant = match meaning {
        Meaning::Runs(target) => {
            let mut meant = Vec::from_iter(target.split(' ').map(OsString::from));
            let end = rest.iter().position(|word| word == "--");
            let (own, trailing) = rest.split_at(end.unwrap_or(rest.len()));
            // The target may end with a flag whose value is the name.
            let (name, own) = own.split_at(usize::from(is_name(next)));
            meant.extend([name, common, own, &words[..at], trailing].concat());
            Ok(meant)
        }
        Meaning::Elsewhere(advice) => {
            let name = noun.names[0];
            Err(format!("there is no command '{name} {typed}'. {advice}"))
        }
    };
    Translation {
        meant,
        note: noun.note,
    }
}

/// What `typed` means after `noun`. `None` if it is one of the noun's own subcommands, or no verb.
fn meaning(noun: &Noun, typed: &str, next: &str) -> Option<Meaning> {
    let Some(index) = verb(typed) else {
        let other = noun.others.iter().find(|(name, _)| *name == typed)?;
        return Some(Meaning::Runs(other.1));
    };
    let meaning = noun.verbs[index];
    if let Meaning::Runs(target) = meaning
        && target.split(' ').take(2).eq([noun.command, typed])
    {
        return None;
    }
    if index == SHOW && !is_name(next) {
        return Some(noun.verbs[LIST]);
    }
    Some(meaning)
}

impl Noun {
    /// The noun that has this spelling.
    #[must_use]
    pub fn named(word: &str) -> Option<&'static Noun> {
        NOUNS.iter().find(|noun| noun.names.contains(&word))
    }

    /// The verbs that apply, each with the command that it runs.
    pub fn forms(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let verbs = VERBS.iter().zip(self.verbs);
        verbs.filter_map(|(names, meaning)| match meaning {
            Meaning::Runs(target) => Some((names[0], target)),
            Meaning::Elsewhere(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn verbs_become_commands() {
        for (typed, meant) in [
            ("app list --json", "apps --json"),
            (
                "apps --context a rm /web",
                "destroy --keep-data /web --context a",
            ),
            ("job delete nightly", "destroy --job nightly"),
            ("get secrets", "secret list"),
            ("describe secret db", "secret list --only db"),
            ("secret show -o json db", "secret list --only db -o json"),
            ("job run -y nightly", "run --job nightly -y"),
            ("service ls", "apps"),
            ("node drain a", "drain a"),
            ("users add ci", "principal add ci"),
            (
                "queues --master=a create -- ls",
                "queue submit --master=a -- ls",
            ),
            ("help users", "help principal"),
            ("version", "--version"),
        ] {
            assert_eq!(translate(&words(typed)).meant, Ok(words(meant)), "{typed}");
        }
    }

    #[test]
    fn other_commands_are_unchanged() {
        for line in [
            "agent --master a",
            "service",
            "ls apps",
            "destroy app --yes",
            "destroy backup --job",
            "help agent",
            "notify add url",
            "context add a b",
            "logs list",
            "apps /list",
        ] {
            assert_eq!(translate(&words(line)), Translation::only(words(line)));
        }
    }
}
