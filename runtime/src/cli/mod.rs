//! The command line: one binary, one subcommand for each role.

mod discovery;
mod help;
mod host;
mod import;
mod local;
mod masters;
#[cfg(not(feature = "tools"))]
mod not_built;
#[cfg(all(test, feature = "tools", feature = "zookeeper"))]
mod reference;
mod spelling;
mod supervisor;
#[cfg(feature = "tools")]
mod tools;

use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
use std::env::var_os;
use std::ffi::{OsStr, OsString};
use std::process::ExitCode;
use tepui_agent::container::watchdog;
use tepui_commands::Scheduled;
use tepui_commands::{code, daily, exec, execute, grammar};
use tepui_discovery::dns::cluster as name_server;
use tepui_isolation::launch::{HELPER, helper};
use tepui_process::cli::{Failure, logging, report};
use tepui_schedulers::cli as schedulers;

/// Runs your apps and jobs on a cluster of Linux hosts. To try it on this host: tepui local
#[derive(Debug, Parser)]
#[command(name = "tepui", version = version(), max_term_width = 100)]
#[command(after_help = "`tepui COMMAND --help` explains one command.")]
#[command(after_long_help = tepui_commands::EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The text of `--version`.
fn version() -> String {
    let version = env!("CARGO_PKG_VERSION");
    match env!("TEPUI_COMMIT") {
        "" => version.to_owned(),
        commit => format!("{version} ({commit})"),
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a secure cluster on this host, and start it.
    ///
    /// This runs a master, an agent and both schedulers, and prints the command that adds more
    /// hosts. As root with the package installed, it starts the systemd units and returns.
    /// Otherwise it runs in the foreground; Ctrl-C stops it and leaves the tasks running.
    Init(Box<host::InitFlags>),
    /// Add this host to a secure cluster, and start it.
    ///
    /// As root with the package installed, this starts the systemd units and returns. Otherwise it
    /// runs in the foreground; Ctrl-C stops it and leaves the tasks running.
    Join(Box<host::JoinFlags>),
    /// Start a host that 'tepui init' or 'tepui join' has set up.
    ///
    /// This runs in the foreground. With the package, use 'systemctl start tepui.target' instead.
    Start(Box<host::StartFlags>),
    /// Run one master.
    Master(Box<tepui_master::cli::Flags>),
    /// List, add, remove and replace masters; back up and restore their state.
    Masters(Box<masters::Flags>),
    /// Run one agent on this host.
    Agent(Box<tepui_agent::cli::Flags>),
    /// Check this host for an agent's prerequisites. Shows how to fix what is missing.
    Doctor(Box<tepui_agent::cli::doctor::Flags>),
    /// Run one instance of the scheduler for apps, with Marathon's API.
    Service(Box<schedulers::service::Flags>),
    /// Run one instance of the scheduler for jobs, with Chronos' API.
    Cron(Box<schedulers::cron::Flags>),
    /// Run a DNS server for service discovery, with the names of mesos-dns.
    Dns(Box<discovery::DnsFlags>),
    /// Keep the configuration of an HAProxy load balancer up to date.
    Haproxy(Box<discovery::HaproxyFlags>),
    /// Import apps from a running Marathon, and jobs from a running Chronos.
    Import(Box<import::Flags>),
    /// Run an insecure cluster on this host, to try Tepui.
    Local(Box<local::Flags>),
    /// Run one command on a cluster, show its output and exit with its status.
    Execute(Box<execute::Flags>),
    /// Run a program, for example a shell, in the container of a running task.
    Exec(Box<exec::Flags>),
    #[command(flatten)]
    Daily(tepui_commands::Command),
    #[cfg(feature = "tools")]
    #[command(flatten)]
    Tools(tools::Command),
    #[cfg(not(feature = "tools"))]
    #[command(flatten)]
    NotBuilt(not_built::Command),
}

/// Runs the process: parses the arguments, runs the subcommand, reports what failed.
pub fn main() -> ExitCode {
    // First check whether this is one of the helper processes that the agent starts for every
    // container. They must stay single-threaded, and have no flags.
    let mut arguments = std::env::args_os().skip(1);
    let first = arguments.next();
    let first = first.as_deref().and_then(OsStr::to_str);
    if first == Some(HELPER) {
        return helper();
    }
    // Name the process: one that was started through /proc/self/exe would be listed as `exe`. An
    // error is ignored, because this is only a name.
    let _ = rustix::thread::set_name(c"tepui");
    if first == Some(watchdog::ARGUMENT) {
        let result = watchdog::run(arguments);
        return finish(match result {
            Ok(()) => Ok(ExitCode::SUCCESS),
            Err(error) => Err(Failure::run(format!("the watchdog has failed: {error}"))),
        });
    }
    if first == Some(name_server::ARGUMENT) {
        let result = name_server::run().map_err(Failure::run);
        return finish(result.map(|()| ExitCode::SUCCESS));
    }
    if first == Some(tepui_gang::MEMBER) {
        return tepui_gang::member(&Vec::from_iter(arguments));
    }
    if first == Some(tepui_gang::SHELL) {
        return tepui_gang::shell(&Vec::from_iter(arguments));
    }
    let command = match parse_arguments() {
        Ok(arguments) => arguments.command,
        Err(failure) => return finish(Err(failure)),
    };
    let result = match command {
        Command::Init(flags) => host::init(&flags),
        Command::Join(flags) => host::join(&flags),
        Command::Start(flags) => host::start(&flags),
        Command::Master(flags) => tepui_master::cli::run(&flags),
        Command::Masters(flags) => masters::run(&flags),
        Command::Agent(flags) => tepui_agent::cli::run(&flags),
        Command::Doctor(flags) => tepui_agent::cli::doctor::run(&flags),
        Command::Service(flags) => schedulers::service::run(&flags),
        Command::Cron(flags) => schedulers::cron::run(&flags),
        Command::Dns(flags) => discovery::dns(*flags),
        Command::Haproxy(flags) => discovery::haproxy(*flags),
        Command::Import(flags) => import::run(&flags),
        Command::Local(flags) => local::run(&flags),
        Command::Execute(flags) => execute::run(&flags),
        Command::Exec(flags) => exec::run(&flags),
        Command::Daily(command) => daily::run(&command, program),
        #[cfg(feature = "tools")]
        Command::Tools(command) => tools::run(command),
        #[cfg(not(feature = "tools"))]
        Command::NotBuilt(command) => Err(not_built::refuse(&command)),
    };
    finish(result.map_err(|failure| host::located(first, failure)))
}

/// The commands that Mesos has too. Their flags are also read from Mesos' variables.
const MESOS_COMMANDS: [&str; 6] = ["master", "masters", "agent", "local", "execute", "exec"];

/// Reads the arguments from the command line, or from environment variables if they are missing
/// there.
fn parse_arguments() -> Result<Arguments, Failure> {
    let mut line = std::env::args_os();
    let name = line.next().unwrap_or_default();
    let translation = grammar::translate(&Vec::from_iter(line));
    let words = translation.meant.map_err(Failure::usage)?;
    let arguments = parse(&[vec![name], words].concat()).unwrap_or_else(|error| error.exit());
    if let Some(note) = translation.note {
        report(note);
    }
    Ok(arguments)
}

/// Parses a whole command line, which has no nouns and verbs left to translate.
fn parse(line: &[OsString]) -> Result<Arguments, clap::Error> {
    let words = line[1..].iter().take(2);
    let words = Vec::from_iter(words.map(|word| word.to_str().unwrap_or_default()));
    let first = words.first().copied().unwrap_or_default();
    if let Some(arguments) = parse_scheduled(first, line) {
        return Ok(arguments);
    }
    let mut program = parser(first);
    if help::asks_for_all(&words) {
        // Ignore errors, which only mean that the program reading the output has closed the pipe.
        let _ = help::with_all_commands(program).print_long_help();
        std::process::exit(0);
    }
    let is_command = first.starts_with(char::is_alphanumeric) && first != "help";
    if is_command && program.find_subcommand(first).is_none() {
        let shown = program.get_subcommands().filter(|one| !one.is_hide_set());
        report(grammar::unknown(&words, shown.map(clap::Command::get_name)));
        std::process::exit(code::USAGE.into());
    }
    if !is_command {
        // Only the program's own help lists the commands.
        program = help::with_daily_commands(program);
    }
    match program.try_get_matches_from_mut(line) {
        Ok(matches) => Arguments::from_arg_matches(&matches),
        Err(error) => Err(grammar::with_advice(error, &program, &line[1..])),
    }
}

/// Parses `run` and the other commands for schedulers. Building the parsers of all commands would
/// take a sixth of a short run. `None` for other commands, and if there is anything to print.
fn parse_scheduled(first: &str, line: &[OsString]) -> Option<Arguments> {
    if !Scheduled::has_subcommand(first) {
        return None;
    }
    let program = Scheduled::augment_subcommands(clap::Command::new("tepui"));
    let matches = prepared(program, first).try_get_matches_from(line).ok()?;
    let scheduled = Scheduled::from_arg_matches(&matches).ok()?;
    let command = Command::Daily(tepui_commands::Command::Scheduled(scheduled));
    Some(Arguments { command })
}

/// The command line as the help shows it.
fn program() -> clap::Command {
    Arguments::command().mut_subcommands(spelling::with_dashes)
}

/// Builds the parser for a command line whose first word is `first`.
fn parser(first: &str) -> clap::Command {
    prepared(Arguments::command(), first)
}

/// Gives flags their variables and spellings. If `first` is a command, only its flags get them:
/// doing that for all commands would slow every start.
fn prepared(program: clap::Command, first: &str) -> clap::Command {
    let prepare = |command| {
        let command = spelling::with_dashes(with_variables(help::with_verbs(command)));
        tepui_render::with_both_spellings(command)
    };
    if program.get_subcommands().any(|one| one.get_name() == first) {
        program.mut_subcommand(first, prepare)
    } else {
        program.mut_subcommands(prepare)
    }
}

/// Lets a command also read its flags from the `MESOS_`, `MARATHON_` or `CHRONOS_` environment
/// variables.
fn with_variables(command: clap::Command) -> clap::Command {
    let prefix = match command.get_name() {
        "service" => "MARATHON",
        "cron" => "CHRONOS",
        // `doctor` must see the same flags as the agent.
        "doctor" => "MESOS",
        name if MESOS_COMMANDS.contains(&name) => "MESOS",
        _ => return command,
    };
    let with_variable = |flag| with_their_variable(flag, prefix);
    let command = command.mut_args(with_variable);
    command.mut_subcommands(|subcommand| subcommand.mut_args(with_variable))
}

/// These flags are read only from `TEPUI_<FLAG>`. Earlier releases ignored variables such as
/// `MARATHON_TOKEN_FILE`, which scripts may have set for other programs.
const ONLY_OURS: [&str; 6] = [
    "CERTIFICATE_LIFETIME",
    "HIDDEN_PATHS",
    "JOIN_TOKEN",
    "SECURITY_DIR",
    "TOKEN_FILE",
    "WHITELIST",
];

/// Reads a flag from `<PREFIX>_<FLAG>` if this variable is set and `TEPUI_<FLAG>` is not.
fn with_their_variable(flag: Arg, prefix: &str) -> Arg {
    let ours = flag.get_env().and_then(OsStr::to_str);
    let name = ours.and_then(|ours| ours.strip_prefix("TEPUI_"));
    let name = name.filter(|name| !ONLY_OURS.contains(name));
    let theirs = name.map(|name| format!("{prefix}_{name}"));
    let set = |variable: Option<&str>| variable.is_some_and(|name| var_os(name).is_some());
    match theirs {
        Some(theirs) if !set(ours) && set(Some(&theirs)) => flag.env(theirs),
        _ => flag,
    }
}

fn finish(result: Result<ExitCode, Failure>) -> ExitCode {
    logging::flush();
    result.unwrap_or_else(|failure| {
        report(&failure.message);
        ExitCode::from(failure.code)
    })
}
