//! The command line: one binary, one subcommand for each role. Flags have Mesos' names, with
//! underscores. Each can also be set by an environment variable `TEPUI_<FLAG>` or `MESOS_<FLAG>`.

pub mod agent;
mod agents;
mod daily;
pub mod detect;
mod discovery;
pub mod exec;
pub mod execute;
pub mod flags;
mod limits;
pub mod local;
mod log_lines;
pub mod logging;
pub mod master;
pub mod masters;
pub mod measure;
pub mod output;
pub mod process;
pub mod schedulers;
#[cfg(feature = "tools")]
mod tools;
mod waiting;

use crate::container::keeper;
use crate::net::find::Masters;
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
use std::env::var_os;
use std::ffi::OsStr;
use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;
use tepui_isolation::launch::{HELPER, helper};

/// Why a command ended before its work was done.
#[derive(Debug)]
pub struct Failure {
    /// What went wrong, where, and what to do about it.
    pub message: String,
    /// The process' exit code, never 0.
    pub code: u8,
}

impl Failure {
    /// An invalid flag or variable. The exit code is the one that clap uses for its own errors.
    #[must_use]
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            code: 2,
        }
    }

    /// An error while the command runs.
    #[must_use]
    pub fn run(message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            code: 1,
        }
    }
}

/// A cluster kernel for Linux hosts: Mesos' two-level scheduling around one pure, simulated core.
#[derive(Debug, Parser)]
#[command(name = "tepui", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one master.
    Master(Box<master::Flags>),
    /// Show the masters of a cluster; add, remove and replace them; save and rescue their registry.
    Masters(Box<masters::Flags>),
    /// Run one agent on this host.
    Agent(Box<agent::Flags>),
    /// Run one instance of the scheduler that keeps services running, with Marathon's API.
    Service(Box<schedulers::service::Flags>),
    /// Run one instance of the scheduler that runs jobs on time, with Chronos' API.
    Cron(Box<schedulers::cron::Flags>),
    /// Answer DNS queries for tasks, with the names of mesos-dns.
    Dns(Box<discovery::DnsFlags>),
    /// Keep HAProxy's configuration up to date as tasks come and go.
    Haproxy(Box<discovery::HaproxyFlags>),
    /// Copy applications from a running Marathon, and jobs from a running Chronos.
    Import(Box<tepui_marathon::import::Flags>),
    /// Run a whole cluster on this host, as separate processes.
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
    /// Measure real clusters on this host.
    #[command(hide = true)]
    Measure(Box<measure::Flags>),
}

/// Runs the process: parses the arguments, runs the subcommand, reports what failed.
#[must_use]
pub fn main() -> ExitCode {
    // Check for the processes that the agent starts for every container first: they must have a
    // single thread, and have no flags.
    let mut arguments = std::env::args_os().skip(1);
    let first = arguments.next();
    let first = first.as_deref().and_then(OsStr::to_str);
    if first == Some(HELPER) {
        return helper();
    }
    // Name the process: one that was started through /proc/self/exe would be listed as `exe`. An
    // error is ignored, because this is only a name.
    let _ = rustix::thread::set_name(c"tepui");
    if first == Some(keeper::KEEPER) {
        let kept = keeper::run(arguments);
        return finish(match kept {
            Ok(()) => Ok(ExitCode::SUCCESS),
            Err(error) => Err(Failure::run(format!("cannot keep containers: {error}"))),
        });
    }
    finish(match arguments_given().command {
        Command::Master(flags) => master::run(&flags),
        Command::Masters(flags) => masters::run(&flags),
        Command::Agent(flags) => agent::run(&flags),
        Command::Service(flags) => schedulers::service::run(&flags),
        Command::Cron(flags) => schedulers::cron::run(&flags),
        Command::Dns(flags) => discovery::dns(*flags),
        Command::Haproxy(flags) => discovery::haproxy(*flags),
        Command::Import(flags) => Ok(ExitCode::from(tepui_marathon::import::run(&flags))),
        Command::Local(flags) => local::run(&flags),
        Command::Execute(flags) => execute::run(&flags),
        Command::Exec(flags) => exec::run(&flags),
        Command::Measure(flags) => measure::run(&flags),
        Command::Daily(command) => daily::run(&command),
        #[cfg(feature = "tools")]
        Command::Tools(command) => Ok(tools::run(command)),
    })
}

/// Prints a message to standard error. `eprintln!` would panic if standard error was closed, for
/// example with the terminal, and this process must still finish its work or clean up.
fn report(message: impl Display) {
    let _ = writeln!(std::io::stderr(), "tepui: {message}");
}

/// Requests a page from one master after another until one answers.
async fn leader_page(masters: &Masters, path: &str) -> Result<Vec<u8>, String> {
    let mut failures = Vec::new();
    for address in masters.addresses() {
        let answer = match masters.target(address.clone()).find().await {
            Ok(found) => crate::http::client::get(&found, path).await,
            Err(error) => Err(error.to_string()),
        };
        match answer {
            Ok(answer) if answer.status.is_success() => return Ok(answer.body.to_vec()),
            Ok(answer) => failures.push(format!("{address} answers {} to {path}", answer.status)),
            Err(error) => failures.push(error),
        }
    }
    Err(failures.join("; "))
}

/// The commands that Mesos has too. Their flags are also read from Mesos' variables.
const OF_MESOS: [&str; 6] = ["master", "masters", "agent", "local", "execute", "exec"];

/// Reads the arguments from the command line, or from environment variables if they are missing
/// there.
fn arguments_given() -> Arguments {
    // `agent` runs one; people who know other tools expect it to list them.
    let mut words = std::env::args().skip(1);
    if words.next().as_deref() == Some("agent")
        && words
            .next()
            .is_some_and(|word| ["list", "ls", "get"].contains(&&*word))
    {
        report("did you mean 'tepui agents'? 'tepui agent' runs an agent on this host");
        std::process::exit(2);
    }
    let command = Arguments::command().mut_subcommands(|role| {
        let prefix = match role.get_name() {
            "service" => "MARATHON",
            "cron" => "CHRONOS",
            name if OF_MESOS.contains(&name) => "MESOS",
            _ => return role,
        };
        let with_variable = |flag| with_their_variable(flag, prefix);
        let role = role.mut_args(with_variable);
        role.mut_subcommands(|part| part.mut_args(with_variable))
    });
    let matches = command.get_matches();
    // No error is expected: the matches come from this same command.
    Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// Reads a flag from `<PREFIX>_<FLAG>` if this variable is set and `TEPUI_<FLAG>` is not.
fn with_their_variable(flag: Arg, prefix: &str) -> Arg {
    let ours = flag.get_env().and_then(OsStr::to_str);
    let name = ours.and_then(|ours| ours.strip_prefix("TEPUI_"));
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
