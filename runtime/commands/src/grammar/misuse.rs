//! Advice for an argument that a command does not take, such as a flag of another tool.

use super::foreign::INTERACTIVE_WORK;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};
use std::ffi::OsString;

/// Stands for any argument that is not a flag.
const ANY_WORD: &str = "WORD";
/// Stands for any flag.
const ANY_FLAG: &str = "FLAG";

/// A longer list of flags would hide the error.
const LISTED_FLAGS_MAX: usize = 16;

/// Commands, the arguments that users try with them, and what to do instead. The first match
/// counts.
pub const MISUSES: &[(&[&str], &str, &str)] = &[
    (
        &["run"],
        "-d --detach -p --publish --restart --replicas --network --label",
        "To run a service, define it in a file with `image`, `port` and `instances`, and use \
         `tepui run FILE`.",
    ),
    (
        &["run"],
        "--name",
        "For a service, write its `id` into a file, and use `tepui run FILE`. For batch work, use \
         `tepui queue submit --name NAME -- COMMAND`.",
    ),
    (
        &["run"],
        "--rm -i -t --interactive --tty",
        "`tepui run --image IMAGE -- COMMAND` runs a command once, without a terminal. `tepui \
         exec APP -- sh` opens a shell.",
    ),
    (
        &["run"],
        "-f --file --filename --compose-file",
        "Name the file without a flag: `tepui run FILE`.",
    ),
    (
        &["run"],
        "-c",
        "Name a Compose file without a flag, as in `tepui run compose.yaml --project shop`. For a \
         command's CPUs, use `--cpus`.",
    ),
    (
        &["run"],
        "--schedule",
        "Write a job with a `schedule` into a file, and use `tepui run FILE`.",
    ),
    (&["run", "queue submit"], "--pty", INTERACTIVE_WORK),
    (
        &["queue submit"],
        "-n --ntasks --ntasks-per-node",
        "Use `--hosts` and `--cpus`. `mpirun` starts one process for each CPU.",
    ),
    (
        &["queue submit"],
        "--begin --mail-type --mail-user",
        "The queue has no begin times and sends no mail. Submit later, or from a job with a \
         `schedule`, and send mail after `tepui queue wait ID`.",
    ),
    (
        &["queue submit"],
        "--wrap",
        "Put the command after two dashes: `tepui queue submit -- sleep 5`.",
    ),
    (
        &["run"],
        "--array --time --hosts --nodes -N -n --ntasks --gpus --gres --partition --constraint \
         --dependency",
        "For batch work, use `tepui queue submit`, which has `--array`, `--time`, `--hosts`, \
         `--gpus` and `--constraint`.",
    ),
    (
        &["run", "queue submit"],
        "-m --memory -c --cpus-per-task --mem-per-cpu",
        "Request resources with `--cpus` and `--mem`.",
    ),
    (
        &["queue submit"],
        "--gres -G --gpus-per-node",
        "Request GPUs with `--gpus`, and their type with `--constraint`.",
    ),
    (
        &["queue submit"],
        "-N --nodes -t -a -J --job-name",
        "Use the long flags `--hosts`, `--cpus`, `--time`, `--array` or `--name`.",
    ),
    (
        &["queue submit"],
        "-p --partition -C -w --nodelist",
        "There is one queue. Select hosts with `--constraint`, as in `hostname:IS:host-3`.",
    ),
    (
        &["queue submit"],
        "-d --dependency --after",
        "Submissions have no dependencies. Run `tepui queue wait ID` before you submit.",
    ),
    (
        &["queue submit"],
        "--exclusive",
        "To get a whole host, request all of its CPUs with `--cpus`.",
    ),
    (
        &["queue submit"],
        "-o --output --error",
        "The output stays on the host. `tepui queue wait ID` shows it.",
    ),
    (
        &["queue", "queue list", "queue cancel", "jobs"],
        "-u --user --me",
        "`tepui queue --submitter NAME` lists the submissions of a user.",
    ),
    (
        &["queue"],
        ANY_WORD,
        "`tepui queue show ID` shows one submission.",
    ),
    (
        &["exec"],
        ANY_FLAG,
        "Put the program and its flags after two dashes: `tepui exec APP -- ls -l`.",
    ),
    (
        &["logs"],
        "-p --previous",
        "`tepui logs APP --since 1h` includes the instances that have stopped in that time.",
    ),
    (
        &["apps", "tasks", "jobs", "volumes", "events"],
        "-a --all -A --all-namespaces -n --namespace",
        "The list covers all groups. For one, name it, as in `tepui apps /shop`. `tepui tasks` \
         lists the containers, including finished ones.",
    ),
    (&["apps", "tasks"], "--selector", "Use `--label KEY=VALUE`."),
    (
        &["events"],
        "--sort --sort-by",
        "`tepui events` is always sorted by time.",
    ),
    (
        &["scale"],
        "--replicas --instances WORD",
        "Write the app and the number, as in `tepui scale /web 3`.",
    ),
    (
        &["drain", "deactivate"],
        "--ignore-daemonsets --delete-emptydir-data --force --reason",
        "Omit this flag. `tepui drain AGENT --start-first` moves apps before it stops all tasks.",
    ),
    (
        &["secret set"],
        "--from-file --from-literal WORD",
        "`tepui secret set NAME` reads the value from standard input, or from `--file`.",
    ),
    (
        &["status"],
        ANY_WORD,
        "`tepui why NAME` shows the state of an app, a job or a submission.",
    ),
    (
        &["top"],
        ANY_WORD,
        "`tepui agents --wide` and `tepui tasks TASK` show usage. `tepui exec APP -- ps` lists \
         processes.",
    ),
];

/// Adds advice to the error if it is about an unexpected or missing argument. `words` are the
/// arguments of `program`.
#[must_use]
pub fn with_advice(mut error: Error, program: &Command, words: &[OsString]) -> Error {
    let context = match error.kind() {
        ErrorKind::UnknownArgument | ErrorKind::MissingRequiredArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => return error,
    };
    let Some(argument) = error.get(context).map(ToString::to_string) else {
        return error;
    };
    let mut command = program;
    let mut path = Vec::new();
    for word in words {
        let Some(inner) = command.find_subcommand(word) else {
            break;
        };
        path.push(inner.get_name());
        command = inner;
    }
    let similar = error
        .get(ContextKind::SuggestedArg)
        .map(ToString::to_string);
    let is_slip = similar.is_some_and(|similar| {
        similar.starts_with(&argument) || strsim::osa_distance(&similar, &argument) <= 2
    });
    let is_unknown_flag = error.kind() == ErrorKind::UnknownArgument && argument.starts_with('-');
    let advice = match known_misuse(&path.join(" "), &argument) {
        Some(advice) => advice.to_owned(),
        None if is_slip || !is_unknown_flag => return error,
        None => flags_of(command),
    };
    // The usage would show the misleading suggestion too.
    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::Usage);
    let tips = ContextValue::StyledStrs(vec![advice.into()]);
    error.insert(ContextKind::Suggested, tips);
    error
}

fn known_misuse(command: &str, argument: &str) -> Option<&'static str> {
    let kind = if argument.starts_with('-') {
        ANY_FLAG
    } else {
        ANY_WORD
    };
    let found = MISUSES.iter().find(|(commands, arguments, _)| {
        let mut arguments = arguments.split(' ');
        commands.contains(&command) && arguments.any(|one| one == argument || one == kind)
    });
    found.map(|(_, _, advice)| *advice)
}

fn flags_of(command: &Command) -> String {
    let is_own = |flag: &&Arg| !flag.is_hide_set() && flag.get_help_heading() != Some("Cluster");
    let own = command.get_arguments().filter(is_own);
    let names = Vec::from_iter(own.filter_map(Arg::get_long).filter(|name| *name != "help"));
    match names.len() {
        0 => String::from("Omit this flag."),
        1..=LISTED_FLAGS_MAX => format!("The command's flags are --{}.", names.join(", --")),
        _ => String::from("The command has no such flag."),
    }
}
