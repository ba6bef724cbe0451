//! The commands, as the command line names them.

use crate::act::moves::rebalance;
use crate::act::schedulers as scheduled;
use crate::act::{agents as change, maintenance, others, roles as quota, volumes};
use crate::contexts::{To, target};
use crate::failure::{Failure, code};
use crate::session::{Session, TIMEOUT};
use crate::things::{agents, frameworks, masters, offers, roles, schedulers, tasks};
use crate::world::Surroundings;
use crate::{
    admin, check, completion, events, files, logs, program, raw, search, status, top, why,
};
use clap::Subcommand;
use tepui_page::act::Act;
use tepui_page::schedulers::{Change, definition_schema};

/// The daily commands of operators.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Show what is wrong, who leads, and what is used.
    Status(Box<status::Flags>),
    /// List the apps and pods of `tepui service`; or show everything about one.
    #[command(alias = "app")]
    Apps(Box<schedulers::Apps>),
    /// List the jobs of `tepui cron`; or show everything about one. Times are in UTC.
    #[command(alias = "job")]
    Jobs(Box<schedulers::Jobs>),
    #[command(flatten)]
    Scheduled(Scheduled),
    /// List the persistent volumes of apps; or save, restore, take back, move or wipe one.
    #[command(alias = "volume")]
    Volumes(Box<volumes::Flags>),
    /// List tasks, running or ended; or show everything about one.
    #[command(alias = "task")]
    Tasks(Box<tasks::Flags>),
    /// List agents; or show everything about one.
    #[command(aliases = ["nodes", "node", "slaves"])]
    Agents(Box<agents::Flags>),
    /// List frameworks; or show everything about one.
    #[command(alias = "framework")]
    Frameworks(Box<frameworks::Flags>),
    /// List roles with quota, weight and share; or show everything about one.
    #[command(alias = "role")]
    Roles(Box<roles::Flags>),
    /// List offers that frameworks have not answered, the oldest first.
    Offers(Box<offers::Flags>),
    /// List the masters: who leads, who votes, how far each has read the log.
    ///
    /// The program has a command of this name, which calls this one.
    #[command(skip)]
    Masters(Box<masters::Flags>),
    /// Watch the cluster on the whole terminal, and move around in it with keys.
    Top(Box<top::Flags>),
    /// Show why something waits, and what would help.
    Why(Box<why::Flags>),
    /// Show what happened, and follow what happens. Times are in UTC.
    Events(Box<events::Flags>),
    /// Search names, ids, hosts, ports, labels and roles.
    Search(Box<search::Flags>),
    /// Show the output of a task, or of all instances of an application together.
    Logs(Box<logs::Flags>),
    /// List the files of a task.
    #[command(visible_alias = "files")]
    Ls(Box<files::List>),
    /// Show a file of a task.
    Cat(Box<files::Show>),
    /// Copy a file of a task to this host.
    Cp(Box<files::Copy>),
    /// Kill tasks. Their schedulers may start others.
    Kill(Box<others::Kill>),
    /// End a framework and all of its tasks, forever.
    Teardown(Box<others::OfFramework>),
    /// Take back offers that frameworks do not answer.
    Rescind(Box<others::Rescind>),
    /// Offer a framework again what it refused.
    ForgetFilters(Box<others::OfFramework>),
    /// Delete all apps or jobs of a scheduler that is stopped, and free its name.
    ForgetScheduler(Box<others::ForgetScheduler>),
    /// End the tasks of agents, and send them no new ones.
    Drain(Box<change::Drain>),
    /// Move tasks of apps to even the load, or to make room. Each is replaced before it ends.
    Rebalance(Box<rebalance::Flags>),
    /// Send agents no new tasks. Those that run go on.
    Deactivate(Box<change::Agents>),
    /// Use drained or deactivated agents again.
    Reactivate(Box<change::Agents>),
    /// Declare that agents will never return.
    MarkGone(Box<change::Agents>),
    /// Show or set what roles are sure of, and what they may have at most.
    Quota(Box<quota::Quota>),
    /// Show or set the weights of roles.
    Weights(Box<quota::Weights>),
    /// Show or plan when machines are down.
    Maintenance(Box<maintenance::Maintenance>),
    /// Store, list and delete the secrets and configuration files of apps and jobs.
    #[command(alias = "secrets")]
    Secret(Box<crate::act::secrets::Flags>),
    #[command(flatten)]
    Admin(admin::Command),
    /// Check for conditions that need an operator, with the exit codes of Nagios.
    Check(Box<check::Flags>),
    /// Show metrics by Mesos' names.
    Metrics(Box<raw::Metrics>),
    /// Send a call of Mesos' operator API, or read any path.
    Api(Box<raw::Api>),
    /// Name clusters, and choose one.
    #[command(alias = "contexts")]
    Context(program::Flags),
    /// Write a script that completes commands in a shell.
    Completion(completion::Completion),
    /// Complete the words of a command line.
    #[command(hide = true)]
    Complete(completion::Words),
    /// Write the JSON schema of definitions, for editors.
    Schema(scheduled::Schema),
    /// Write manual pages into a directory.
    Man(program::Manual),
}

/// The commands that change apps and jobs.
#[derive(Clone, Debug, Subcommand)]
pub enum Scheduled {
    /// Deploy apps, pods, groups or jobs from a file; or run a job or a command now.
    Run(Box<scheduled::run::Flags>),
    /// Set the number of an app's instances.
    Scale(Box<scheduled::Scale>),
    /// Replace all instances of an app, as its upgrade strategy allows.
    Restart(Box<scheduled::OfApp>),
    /// Take back the last change of an app.
    Rollback(Box<scheduled::Rollback>),
    /// Let an upgrade go on after its canaries.
    Promote(Box<scheduled::Promote>),
    /// Hold an upgrade where it is. For a job, use `disable`.
    Pause(Box<scheduled::OfDeployment>),
    /// Go on with an upgrade that is paused.
    Resume(Box<scheduled::Resume>),
    /// Remove an app, a pod or a job, and end its tasks.
    Destroy(Box<scheduled::Destroy>),
    /// Start no new runs of a job.
    Disable(Box<scheduled::OfJob>),
    /// Start the runs of a disabled job again.
    Enable(Box<scheduled::OfJob>),
    /// End the open runs of a job, without retries.
    Abort(Box<scheduled::OfJob>),
}

impl Scheduled {
    fn to(&self) -> &To {
        let common = match self {
            Scheduled::Run(flags) => &flags.common,
            Scheduled::Scale(flags) => &flags.of.common,
            Scheduled::Restart(flags) => &flags.common,
            Scheduled::Rollback(flags) => &flags.of.common,
            Scheduled::Promote(flags) => &flags.then.of.common,
            Scheduled::Pause(flags) => &flags.common,
            Scheduled::Resume(flags) => &flags.of.common,
            Scheduled::Destroy(flags) => &flags.of.common,
            Scheduled::Disable(flags) | Scheduled::Enable(flags) | Scheduled::Abort(flags) => {
                &flags.common
            }
        };
        &common.of.to
    }

    fn run(&self, at: &mut Session<'_, '_>) -> Result<(), Failure> {
        match self {
            Scheduled::Run(flags) => scheduled::run::run(at, flags),
            Scheduled::Scale(flags) => scheduled::scale(at, flags),
            Scheduled::Restart(flags) => scheduled::restart(at, flags),
            Scheduled::Rollback(flags) => scheduled::rollback(at, flags),
            Scheduled::Promote(flags) => scheduled::promote(at, flags),
            Scheduled::Pause(flags) => scheduled::pause(at, flags),
            Scheduled::Resume(flags) => scheduled::resume(at, flags),
            Scheduled::Destroy(flags) => scheduled::destroy(at, flags),
            Scheduled::Disable(one) => scheduled::of_job(at, one, |job| Change::Disable { job }),
            Scheduled::Enable(one) => scheduled::of_job(at, one, |job| Change::Enable { job }),
            Scheduled::Abort(one) => scheduled::of_job(at, one, |job| Change::Abort { job }),
        }
    }
}

/// Runs a command and returns the exit code of the process.
pub fn run(command: &Command, around: &mut Surroundings<'_>) -> u8 {
    if let Command::Check(flags) = command {
        return check::run(around, flags);
    }
    let done = dispatch(command, around).and_then(|()| Ok(around.out.flush()?));
    let Err(failure) = done else {
        return code::DONE;
    };
    if !failure.message.is_empty() {
        // The exit code tells the same if standard error is closed.
        let _ = writeln!(around.errors, "tepui: {}", failure.message);
    }
    failure.code
}

/// Opens a session with the cluster that the flags name.
pub(crate) fn with(
    around: &mut Surroundings<'_>,
    to: &To,
    run: impl FnOnce(&mut Session<'_, '_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let target = target(to, around)?;
    run(&mut Session {
        around,
        target,
        timeout: TIMEOUT,
    })
}

fn dispatch(command: &Command, around: &mut Surroundings<'_>) -> Result<(), Failure> {
    match command {
        Command::Status(flags) => with(around, &flags.to, |at| status::run(at, flags)),
        Command::Apps(flags) => with(around, &flags.of.to, |at| schedulers::apps(at, flags)),
        Command::Jobs(flags) => with(around, &flags.of.to, |at| schedulers::jobs(at, flags)),
        Command::Scheduled(command) => with(around, command.to(), |at| command.run(at)),
        Command::Volumes(flags) => with(around, &flags.to, |at| volumes::run(at, flags)),
        Command::Tasks(flags) => with(around, &flags.to, |at| tasks::run(at, flags)),
        Command::Agents(flags) => with(around, &flags.to, |at| agents::run(at, flags)),
        Command::Frameworks(flags) => with(around, &flags.to, |at| frameworks::run(at, flags)),
        Command::Roles(flags) => with(around, &flags.to, |at| roles::run(at, flags)),
        Command::Offers(flags) => with(around, &flags.to, |at| offers::run(at, flags)),
        Command::Masters(flags) => with(around, &flags.to, |at| masters::run(at, flags)),
        Command::Top(flags) => with(around, &flags.to, top::run),
        Command::Why(flags) => with(around, &flags.to, |at| why::run(at, flags)),
        Command::Events(flags) => with(around, &flags.to, |at| events::run(at, flags)),
        Command::Search(flags) => with(around, &flags.to, |at| search::run(at, flags)),
        Command::Logs(flags) => with(around, &flags.to, |at| logs::run(at, flags)),
        Command::Ls(flags) => with(around, &flags.to, |at| files::list(at, flags)),
        Command::Cat(flags) => with(around, &flags.to, |at| files::cat(at, flags)),
        Command::Cp(flags) => with(around, &flags.to, |at| files::cp(at, flags)),
        Command::Kill(flags) => with(around, &flags.to, |at| others::kill(at, flags)),
        Command::Teardown(flags) => with(around, &flags.to, |at| others::teardown(at, flags)),
        Command::Rescind(flags) => with(around, &flags.to, |at| others::rescind(at, flags)),
        Command::ForgetFilters(flags) => {
            with(around, &flags.to, |at| others::forget_filters(at, flags))
        }
        Command::ForgetScheduler(flags) => {
            with(around, &flags.to, |at| others::forget_scheduler(at, flags))
        }
        Command::Drain(flags) => with(around, flags.to(), |at| change::drain(at, flags)),
        Command::Rebalance(flags) => with(around, &flags.to, |at| rebalance::run(at, flags)),
        Command::Deactivate(flags) => with(around, &flags.to, |at| {
            change::each(at, flags, |agents| Act::Deactivate { agents })
        }),
        Command::Reactivate(flags) => with(around, &flags.to, |at| {
            change::each(at, flags, |agents| Act::Reactivate { agents })
        }),
        Command::MarkGone(flags) => with(around, &flags.to, |at| {
            change::each(at, flags, |agents| Act::MarkGone { agents })
        }),
        Command::Quota(flags) => with(around, &flags.to, |at| quota::quota(at, flags)),
        Command::Weights(flags) => with(around, &flags.to, |at| quota::weights(at, flags)),
        Command::Maintenance(flags) => with(around, &flags.to, |at| maintenance::run(at, flags)),
        Command::Secret(flags) => with(around, &flags.to, |at| crate::act::secrets::run(at, flags)),
        Command::Admin(command) => command.run(around),
        Command::Check(_) => Ok(()),
        Command::Metrics(flags) => with(around, &flags.to, |at| raw::metrics(at, flags)),
        Command::Api(flags) => with(around, &flags.to, |at| raw::api(at, flags)),
        Command::Context(flags) => program::context(around, flags),
        Command::Completion(flags) => completion::script(around, flags),
        Command::Complete(flags) => completion::candidates(around, flags),
        Command::Schema(flags) => {
            let schema = definition_schema(flags.kind.as_deref());
            Ok(writeln!(around.out, "{schema:#}")?)
        }
        Command::Man(flags) => program::man(around, flags),
    }
}
