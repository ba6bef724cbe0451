//! Accepts both spellings of flags: Mesos uses underscores, and most other programs use dashes.

use clap::{Arg, Command};
use std::collections::BTreeSet;

/// Lets a command and its subcommands accept `--dry-run` for `--dry_run`, and the reverse. The help
/// shows only the declared spelling.
#[must_use]
pub fn with_both_spellings(command: Command) -> Command {
    let names = |flag: &Arg| -> Vec<String> {
        let aliases = flag.get_all_aliases().unwrap_or_default();
        let names = flag.get_long().into_iter().chain(aliases);
        names.map(str::to_owned).collect()
    };
    let mut taken: BTreeSet<String> = command.get_arguments().flat_map(names).collect();
    let command = command.mut_args(|flag| {
        let spellings = |name: String| [name.replace('_', "-"), name.replace('-', "_")];
        let others = names(&flag).into_iter().flat_map(spellings);
        flag.aliases(others.filter(|name| taken.insert(name.clone())))
    });
    command.mut_subcommands(with_both_spellings)
}
