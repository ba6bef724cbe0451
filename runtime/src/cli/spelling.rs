//! Makes the help spell all flags of a command in one way. Both spellings are always accepted.

use clap::builder::StyledStr;
use clap::{Arg, Command};

/// The commands that run a component, or check a host for one. Their flags have the names of Mesos'
/// flags and of the keys in configuration files, so their help keeps the underscores.
const COMPONENTS: [&str; 7] = [
    "master", "agent", "doctor", "service", "cron", "dns", "haproxy",
];

/// Spells the flags of a top-level command with dashes, unless it is one of the [`COMPONENTS`].
pub(super) fn with_dashes(command: Command) -> Command {
    if COMPONENTS.contains(&command.get_name()) {
        command
    } else {
        respell(command)
    }
}

fn respell(command: Command) -> Command {
    let names = command.get_arguments().filter_map(Arg::get_long);
    let names = Vec::from_iter(names.filter(|name| name.contains('_')).map(str::to_owned));
    // A description may also mention a flag of a component, which must keep its spelling.
    let mentioning = |text: &StyledStr| {
        let mut text = text.to_string();
        for name in &names {
            text = text.replace(&format!("--{name}"), &format!("--{}", dashed(name)));
        }
        text
    };
    let command = command.mut_args(|mut flag| {
        if let Some(name) = flag.get_long().map(dashed) {
            flag = flag.long(name);
        }
        if let Some(help) = flag.get_help().map(mentioning) {
            flag = flag.help(help);
        }
        if let Some(help) = flag.get_long_help().map(mentioning) {
            flag = flag.long_help(help);
        }
        flag
    });
    command.mut_subcommands(respell)
}

fn dashed(name: &str) -> String {
    name.replace('_', "-")
}

#[test]
fn no_command_mixes_the_spellings() {
    fn check(command: &Command, other: char) {
        let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
        for name in shown.filter_map(Arg::get_long) {
            assert!(!name.contains(other), "{} --{name}", command.get_name());
        }
        command.get_subcommands().for_each(|one| check(one, other));
    }
    for command in super::program().get_subcommands() {
        let is_component = COMPONENTS.contains(&command.get_name());
        check(command, if is_component { '-' } else { '_' });
    }
    super::parser("").debug_assert();
    for flag in ["--no_start", "--no-start"] {
        let parsed = super::parser("init").try_get_matches_from(["tepui", "init", flag]);
        assert!(parsed.is_ok(), "{parsed:?}");
    }
}

/// The tests of earlier releases read only the help, and rely on this.
#[test]
fn every_flag_has_both_spellings() {
    fn check(command: &Command) {
        let mut names = Vec::new();
        for flag in command.get_arguments() {
            names.extend(flag.get_long());
            names.extend(flag.get_all_aliases().unwrap_or_default());
        }
        for name in &names {
            for other in [dashed(name), name.replace('-', "_")] {
                let is_known = names.contains(&other.as_str());
                assert!(is_known, "{} --{other}", command.get_name());
            }
        }
        command.get_subcommands().for_each(check);
    }
    check(&super::parser(""));
}
