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

use crate::text::command;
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
const COMMON_FLAGS: [(&str, usize); 8] = [
    ("--json", 1),
    ("--wide", 1),
    ("--yes", 1),
    ("-y", 1),
    ("--dry-run", 1),
    ("--no-wait", 1),
    ("--output", 2),
    ("-o", 2),
];

/// The spellings after which earlier releases read any word as a name or a search term.
const SEARCHES: &[&str] = &[
    "apps",
    "app",
    "jobs",
    "job",
    "tasks",
    "task",
    "volumes",
    "volume",
    "agents",
    "nodes",
    "node",
    "slaves",
    "frameworks",
    "framework",
    "roles",
    "role",
    "offers",
    "events",
    "audit",
    "metrics",
];

/// What a command line stands for. No list of words includes the program's name.
#[derive(Debug, PartialEq, Eq)]
pub struct Translation {
    /// The arguments to run, or advice on what to type instead.
    pub meant: Result<Vec<OsString>, String>,
    /// Present if the verb could also be a name or a search term.
    pub as_name: Option<AsName>,
    /// A line for standard error, for a noun that means something else in other tools.
    pub note: Option<&'static str>,
}

/// The other reading of a command line such as `tepui apps list`: the apps that match `list`.
/// Scripts may rely on it, so it takes precedence if anything matches, or the verb's reading is
/// invalid.
#[derive(Debug, PartialEq, Eq)]
pub struct AsName {
    pub words: Vec<OsString>,
    /// A command that prints something if anything matches. `None` if the command waits for
    /// matches, which need not exist yet.
    pub probe: Option<Vec<OsString>>,
    /// Tells the user which reading was chosen.
    pub note: String,
}

impl Translation {
    fn only(words: Vec<OsString>) -> Translation {
        Translation {
            meant: Ok(words),
            as_name: None,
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
        let mut translation = of_noun(noun, &words[1..]);
        translation.as_name.take_if(|_| !SEARCHES.contains(&first));
        return translation;
    }
    // These two are commands, whose argument may be a task or an app that is named `apps`.
    if let Some(noun) = Noun::named(second)
        && !["ls", "destroy"].contains(&first)
        && verb(first).is_some()
    {
        let swapped = [&words[..1], &words[2..]].concat();
        return Translation {
            as_name: None,
            ..of_noun(noun, &swapped)
        };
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

fn connection_flags(mut words: &[OsString]) -> Vec<OsString> {
    let mut found = Vec::new();
    while !words.is_empty() && words[0] != "--" {
        let length = connection_flag(words);
        found.extend_from_slice(&words[..length]);
        words = &words[length.max(1)..];
    }
    found
}

/// Translates the words that follow a noun.
fn of_noun(noun: &'static Noun, words: &[OsString]) -> Translation {
    let literal = [&[noun.command.into()], words].concat();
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
            ..Translation::only(literal)
        };
    };
    let (meant, instead) = match meaning {
        Meaning::Runs(target) => {
            let mut meant = Vec::from_iter(target.split(' ').map(OsString::from));
            let end = rest.iter().position(|word| word == "--");
            let (own, trailing) = rest.split_at(end.unwrap_or(rest.len()));
            // The target may end with a flag whose value is the name.
            let (name, own) = own.split_at(usize::from(is_name(next)));
            meant.extend([name, common, own, &words[..at], trailing].concat());
            let shown = Vec::from_iter(meant.iter().map(|word| word.to_string_lossy()));
            let shown = command(&Vec::from_iter(shown.iter().map(AsRef::<str>::as_ref)));
            (Ok(meant), format!("For the verb, run: {shown}"))
        }
        Meaning::Elsewhere(advice) => {
            let text = format!("there is no command '{} {typed}'. {advice}", noun.names[0]);
            (Err(text), advice.to_owned())
        }
    };
    let probe = [noun.command, typed, "--json"].map(OsString::from);
    let waits = words
        .iter()
        .any(|word| word.to_string_lossy().starts_with("--until"));
    let as_name = Some(AsName {
        words: literal,
        probe: (!waits).then(|| [&probe[..], &connection_flags(words)].concat()),
        note: format!("'{typed}' is read as a name to search for. {instead}"),
    });
    Translation {
        meant,
        as_name,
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

    #[test]
    fn a_verb_that_could_be_a_name_is_looked_up_in_the_same_cluster() {
        let found = translate(&words("task delete web.1 -y --context prod")).as_name;
        let probe = words("tasks delete --json --context prod");
        assert_eq!(found.unwrap().probe, Some(probe));
        for new_form in ["delete task web.1", "container rm web.1", "service ls"] {
            assert_eq!(translate(&words(new_form)).as_name, None);
        }
    }
}
