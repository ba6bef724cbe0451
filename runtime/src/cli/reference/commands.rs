//! Generates `commands.md`, the reference page of all `tepui` commands, from their command-line
//! definitions.

use super::{check_page, description, paragraph};
use crate::cli::host::config::{self, AUTOMATIC, Role};
use crate::cli::{help, tools};
use clap::{Arg, Command};
use std::collections::BTreeMap;
use std::fmt::Write;
use tepui_commands::grammar::{Meaning, NOUNS};

/// One example for each command. Each is parsed, so it cannot have an invalid flag.
const EXAMPLES: &str = include_str!("commands.txt");

/// A flag that this many commands share is described only once.
const COMMON_MIN: usize = 12;

/// A repeated description with fewer words is printed again instead of a link to the first one.
const LINKED_WORDS_MIN: usize = 10;

const INTRODUCTION: &str = "\
# Commands and flags

<!-- Generated from the flags and from runtime/src/cli/reference. Do not edit. -->

This page lists every command, with an example and its flags. `tepui COMMAND --help` prints the same
text. A flag can be spelled with dashes or with underscores. See [the command line](command-line.md)
for addresses, output formats and exit codes.
";

const NOUNS_INTRODUCTION: &str = "
## Nouns and verbs

Each noun works in singular and plural, and takes these verbs. `tepui app delete /web` runs
`tepui destroy --keep-data /web`. See [the grammar](command-line.md#nouns-and-verbs).

| Noun | `list` | `show` | `create` | `delete` |
|---|---|---|---|---|
";

/// A table of the commands that the verbs of each noun stand for.
fn nouns() -> String {
    let mut text = String::from(NOUNS_INTRODUCTION);
    for noun in NOUNS {
        let cells = noun.verbs.map(|meaning| match meaning {
            Meaning::Runs(target) => format!("`{target}`"),
            Meaning::Elsewhere(_) => String::new(),
        });
        let _ = writeln!(text, "| `{}` | {} |", noun.names[0], cells.join(" | "));
    }
    text
}

/// Builds the definition of the whole `tepui` command line, in which the subcommands `sim` and
/// `plan` are replaced by their real parsers.
pub(super) fn program() -> Command {
    let parsers = tools::parsers();
    let program = crate::cli::program().mut_subcommands(|listed| {
        match parsers
            .iter()
            .find(|parser| parser.get_name() == listed.get_name())
        {
            Some(parser) => parser
                .clone()
                .about(listed.get_about().cloned().unwrap_or_default()),
            None => listed,
        }
    });
    tepui_render::with_both_spellings(program)
}

/// Adds `command` and all of its subcommands, each under its full name.
fn collect<'a>(parent: &str, command: &'a Command, all: &mut Vec<(String, &'a Command)>) {
    let name = format!("{parent} {}", command.get_name());
    all.push((name.clone(), command));
    for subcommand in command.get_subcommands() {
        if !subcommand.is_hide_set() && subcommand.get_name() != "help" {
            collect(&name, subcommand, all);
        }
    }
}

fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_shown = |flag: &&Arg| !flag.is_hide_set() && flag.get_long() != Some("help");
    command.get_arguments().filter(is_shown)
}

/// Formats a flag's names and description as a Markdown list item.
fn entry(flag: &Arg) -> String {
    let mut names = vec![format!("`{flag}`")];
    names.extend(flag.get_short().map(|short| format!("`-{short}`")));
    for alias in flag.get_visible_aliases().unwrap_or_default() {
        names.push(format!("`--{alias}`"));
    }
    let mut text = format!("- {}", names.join(", "));
    let description = description(flag);
    if !description.is_empty() {
        let _ = write!(text, ": {description}");
    }
    if let Some(variable) = flag.get_env() {
        let _ = write!(text, " Variable: `{}`.", variable.display());
    }
    text
}

/// The examples, by the full names of the commands that they run.
fn examples(program: &Command) -> BTreeMap<String, Vec<&'static str>> {
    let mut examples = BTreeMap::<String, Vec<&str>>::new();
    let mut problems = Vec::new();
    for line in EXAMPLES.lines() {
        let words = line.split(' ').map(|word| word.trim_matches('\''));
        let matches = match program.clone().try_get_matches_from(words) {
            Ok(matches) => matches,
            Err(error) => {
                problems.push(format!("{line}\n{error}"));
                continue;
            }
        };
        let mut name = String::from("tepui");
        let mut inner = &matches;
        while let Some((word, next)) = inner.subcommand() {
            let _ = write!(name, " {word}");
            inner = next;
        }
        examples.entry(name).or_default().push(line);
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    examples
}

/// For each flag that has been described, a link to that place. The key is the flag's [`entry`].
type Described = BTreeMap<String, String>;

/// Whether `node-toml.md` describes this flag of the command `name`, and in which table.
fn table_in_node_toml(name: &str, flag: &Arg) -> Option<&'static str> {
    let name = name.replace("tepui doctor", "tepui agent");
    let role = Role::ALL
        .into_iter()
        .find(|role| name == format!("tepui {}", role.name()))?;
    let key = flag.get_long().filter(|key| !AUTOMATIC.contains(key))?;
    config::flag(&role.command(), key).map(|_| role.name())
}

fn section(name: &str, command: &Command, examples: &[&str], described: &mut Described) -> String {
    let mut text = format!("\n### {name}\n");
    let about = command.get_long_about().or(command.get_about());
    for part in about
        .map(ToString::to_string)
        .unwrap_or_default()
        .split("\n\n")
    {
        let _ = writeln!(text, "\n{}", paragraph(part));
    }
    for alias in command.get_visible_aliases() {
        let _ = writeln!(text, "\nAlias: `{alias}`.");
    }
    if !examples.is_empty() {
        let _ = writeln!(text, "\n```sh\n{}\n```", examples.join("\n"));
    }
    let mut lines = Vec::new();
    let mut shared = BTreeMap::<String, Vec<String>>::new();
    for flag in flags(command) {
        let entry = entry(flag);
        let place = match table_in_node_toml(name, flag) {
            Some(table) => Some(format!("[Keys of `node.toml`](node-toml.md#{table})")),
            None => described.get(&entry).cloned(),
        };
        if let Some((place, long)) = place.zip(flag.get_long()) {
            shared.entry(place).or_default().push(format!("`--{long}`"));
            continue;
        }
        if entry.split(' ').count() >= LINKED_WORDS_MIN {
            let link = format!(
                "As in [`{}`](#{})",
                &name["tepui ".len()..],
                name.replace(' ', "-")
            );
            described.insert(entry.clone(), link);
        }
        lines.push(entry);
    }
    for (place, names) in shared {
        lines.push(format!("- {place}: {}.", names.join(", ")));
    }
    if !lines.is_empty() {
        let _ = writeln!(text, "\n{}", lines.join("\n"));
    }
    text
}

#[test]
fn the_reference_of_commands_is_up_to_date() {
    let mut program = program();
    let examples = examples(&program);
    program.build();

    let mut groups = Vec::new();
    let mut uses = BTreeMap::<String, usize>::new();
    let mut text = format!("{INTRODUCTION}\n");
    for (title, names) in help::ALL_GROUPS {
        let mut commands = Vec::new();
        let mut links = Vec::new();
        for name in names.split(' ') {
            collect(
                "tepui",
                program.find_subcommand(name).unwrap(),
                &mut commands,
            );
            links.push(format!("[`{name}`](#tepui-{name})"));
        }
        let _ = writeln!(text, "- {title}: {}", links.join(", "));
        for flag in commands.iter().flat_map(|(_, command)| flags(command)) {
            if !flag.is_positional() {
                *uses.entry(entry(flag)).or_default() += 1;
            }
        }
        groups.push((title, commands));
    }

    uses.retain(|_, count| *count >= COMMON_MIN);
    let common: Vec<String> = uses.into_keys().collect();
    text += &nouns();
    let _ = writeln!(text, "\n## Common flags\n\n{}", common.join("\n"));
    let link = |entry| (entry, String::from("[Common](#common-flags)"));
    let mut described = Described::from_iter(common.into_iter().map(link));

    let mut without_example = Vec::new();
    for (title, commands) in groups {
        let _ = writeln!(text, "\n## {title}");
        for (name, command) in commands {
            let own = examples.get(&name).map_or(&[][..], Vec::as_slice);
            if own.is_empty() && !command.has_subcommands() {
                without_example.push(name.clone());
            }
            text.push_str(&section(&name, command, own, &mut described));
        }
    }
    assert!(
        without_example.is_empty(),
        "commands.txt has no example of {without_example:?}"
    );
    check_page("commands.md", &text);
}
