//! The top-level help, and the verbs in the help of a noun.

use clap::Command;
use std::fmt::Write;
use tepui_commands::grammar::Noun;

/// The commands for everyday use, in the groups in which `tepui --help` lists them.
const DAILY_GROUPS: [(&str, &str); 3] = [
    ("Start here", "local init join run status logs why"),
    (
        "Apps and jobs",
        "apps jobs queue tasks scale restart rollback destroy exec secret volumes domains",
    ),
    (
        "The cluster",
        "login agents network events top drain doctor rehearse",
    ),
];

/// The line that the help prints after the commands in [`DAILY_GROUPS`]. It tells the user how to
/// list all commands.
const HOW_TO_LIST_ALL: &str =
    "\nNouns take list, show, create and delete. `tepui help --all` lists all commands.\n";

/// All commands, by what a user wants to do. A test checks that none is missing.
pub(super) const ALL_GROUPS: [(&str, &str); 10] = [
    ("Start here", "local init join run status logs why"),
    (
        "Apps and jobs",
        "apps jobs queue scale restart releases rollback promote pause resume destroy disable \
         enable abort release images volumes backups import",
    ),
    ("Network and domains", "network balancer domains acme"),
    ("Tasks", "tasks execute exec kill ls cat cp"),
    (
        "Monitor the cluster",
        "top events search check risks notify metrics agents frameworks roles offers",
    ),
    (
        "Manage the cluster",
        "drain rebalance operations deactivate reactivate mark-gone maintenance quota weights \
         teardown rescind forget-filters forget-scheduler api",
    ),
    (
        "Set up hosts",
        "start doctor master masters agent service cron dns haproxy",
    ),
    (
        "Security",
        "login whoami secret principal token who-can audit hosts \
         authority security", // words: allow
    ),
    ("Plan and rehearse", "rehearse plan sim"),
    ("Your terminal", "context completion schema man"),
];

const WIDTH: usize = 100;

/// The column at which the descriptions of commands begin in the help text.
const INDENT: usize = 20;

/// Whether the first arguments ask for the list of all commands.
pub(super) fn asks_for_all(words: &[&str]) -> bool {
    matches!(words, ["help" | "--help" | "-h", "--all"])
}

/// Configures the help text to list only the commands for everyday use.
pub(super) fn with_daily_commands(program: Command) -> Command {
    grouped(program, &DAILY_GROUPS, HOW_TO_LIST_ALL).after_long_help(None)
}

/// Makes the help list all commands, and the exit codes.
pub(super) fn with_all_commands(program: Command) -> Command {
    grouped(program, &ALL_GROUPS, "")
}

fn grouped(program: Command, groups: &[(&str, &str)], footer: &str) -> Command {
    let mut text = String::from("{about}\n\n{usage-heading} {usage}\n");
    let heading = *program.get_styles().get_header();
    for (title, names) in groups {
        let commands = names
            .split(' ')
            .filter_map(|name| program.find_subcommand(name));
        let lines: String = commands.map(entry).collect();
        let _ = write!(text, "\n{heading}{title}:{heading:#}\n{lines}");
    }
    let _ = write!(
        text,
        "{footer}\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    program.help_template(text)
}

/// The name of a command and the first sentence about it.
fn entry(command: &Command) -> String {
    let about = command
        .get_about()
        .map(ToString::to_string)
        .unwrap_or_default();
    let mut text = format!("  {:1$}", command.get_name(), INDENT - 3);
    let mut column = text.len();
    for word in about
        .split(". ")
        .next()
        .unwrap_or_default()
        .split_whitespace()
    {
        if column + 1 + word.len() > WIDTH {
            column = INDENT - 1;
            let _ = write!(text, "\n{:column$}", "");
        }
        column += 1 + word.len();
        text.extend([" ", word]);
    }
    text + "\n"
}

/// Adds the verbs of a noun to the help of its command.
pub(super) fn with_verbs(command: Command) -> Command {
    let name = command.get_name();
    let Some(noun) = Noun::named(name).filter(|noun| noun.command == name) else {
        return command;
    };
    let mut text = String::new();
    for (verb, target) in noun.forms() {
        let form = format!("{name} {verb}");
        if form != target {
            let _ = write!(
                text,
                "
  tepui {form:20} runs `tepui {target}`"
            );
        }
    }
    let own = command.get_after_help().map(|own| {
        format!(
            "{own}

"
        )
    });
    let own = own.unwrap_or_default();
    command.after_help(format!("{own}Also:{text}"))
}

#[test]
fn every_command_is_in_one_group() {
    let program = <super::Arguments as clap::CommandFactory>::command();
    for command in program.get_subcommands().filter(|one| !one.is_hide_set()) {
        let names = ALL_GROUPS.iter().flat_map(|(_, names)| names.split(' '));
        let count = names.filter(|name| *name == command.get_name()).count();
        assert_eq!(count, 1, "{}", command.get_name());
    }
    for name in DAILY_GROUPS.iter().flat_map(|(_, names)| names.split(' ')) {
        assert!(program.find_subcommand(name).is_some(), "{name}");
    }
    tepui_render::with_both_spellings(program).debug_assert();
}
