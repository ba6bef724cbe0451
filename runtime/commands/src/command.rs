//! The command-line definitions of the commands, and their dispatch.

use crate::act::moves::rebalance;
use crate::act::routing::{acme, balancer, domains, network};
use crate::act::schedulers as scheduled;
use crate::act::{agents as change, maintenance, operations, others, roles as quota, volumes};
use crate::contexts::{To, target};
use crate::failure::{Failure, code};
use crate::session::{Session, TIMEOUT};
use crate::show::{agents, frameworks, masters, offers, roles, schedulers, tasks};
use crate::world::Environment;
use crate::{
    admin, check, completion, events, files, logs, program, raw, search, status, top, why,
};
use clap::Subcommand;
use tepui_api::act::Act;
use tepui_api::change::Change;
use tepui_api::schedulers::definition_schema;

/// The commands for operating a cluster.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Show cluster health, the leader and resource usage.
    Status(Box<status::Flags>),
    /// List apps and pods, or show one in detail. They are managed by `tepui service`.
    Apps(Box<schedulers::Apps>),
    /// List jobs, or show one in detail. They are managed by `tepui cron`. Times are in UTC.
    Jobs(Box<schedulers::Jobs>),
    /// Submit batch work, and list the queue. Work waits there until it can run. Times are in UTC.
    Queue(Box<scheduled::queue::Flags>),
    #[command(flatten)]
    Scheduled(Scheduled),
    /// List and manage persistent volumes. Subcommands save, restore, recover, move and wipe them.
    Volumes(Box<volumes::Flags>),
    /// Show or set the place outside the cluster for backups of volumes and of the cluster's state.
    Backups(Box<crate::act::backups::Flags>),
    /// List, push and remove the images that the cluster keeps.
    Images(Box<crate::act::images::Flags>),
    /// List tasks, or show one in detail. Finished tasks are included.
    Tasks(Box<tasks::Flags>),
    /// List agents, or show one in detail.
    Agents(Box<agents::Flags>),
    /// List frameworks, or show one in detail.
    Frameworks(Box<frameworks::Flags>),
    /// List roles, or show one in detail. Shows their quotas, weights and shares.
    Roles(Box<roles::Flags>),
    /// List outstanding offers, oldest first.
    Offers(Box<offers::Flags>),
    /// List the masters, with the leader, the voters and their log positions.
    ///
    /// The binary defines its own `masters` command, which calls this one.
    #[command(skip)]
    Masters(Box<masters::Flags>),
    /// Browse the cluster in an interactive terminal UI.
    Top(Box<top::Flags>),
    /// Explain why something is not running, and how to fix it.
    Why(Box<why::Flags>),
    /// Show or follow cluster events. Times are in UTC.
    Events(Box<events::Flags>),
    /// Search names, IDs, hosts, ports, labels and roles.
    Search(Box<search::Flags>),
    /// Show the logs of a task, app or job.
    Logs(Box<logs::Flags>),
    /// List the files in a task's sandbox.
    #[command(visible_alias = "files")]
    Ls(Box<files::List>),
    /// Print a file from a task's sandbox.
    Cat(Box<files::Show>),
    /// Copy a file from a task's sandbox to this host.
    Cp(Box<files::Copy>),
    /// Kill tasks. Their schedulers may start replacements.
    Kill(Box<others::Kill>),
    /// Permanently remove a framework and kill its tasks.
    Teardown(Box<others::OfFramework>),
    /// Rescind outstanding offers.
    Rescind(Box<others::Rescind>),
    /// Clear a framework's offer filters. It is then offered the resources that it declined.
    ForgetFilters(Box<others::OfFramework>),
    /// Delete the stored state of a stopped scheduler. This deletes all its apps or jobs, and frees
    /// its name.
    ForgetScheduler(Box<others::ForgetScheduler>),
    /// Stop all tasks on agents and disable scheduling there.
    Drain(Box<change::Drain>),
    /// Move app tasks to balance load or free capacity. Each task is replaced before it is stopped.
    Rebalance(Box<rebalance::Flags>),
    /// List, watch and cancel operations. These are drains, moves and other changes of several
    /// steps, which the cluster finishes even if their command ends.
    Operations(Box<operations::Flags>),
    /// Disable scheduling on agents. Their tasks keep running.
    Deactivate(Box<change::Agents>),
    /// Enable scheduling on drained or deactivated agents.
    Reactivate(Box<change::Agents>),
    /// Mark agents as permanently gone.
    MarkGone(Box<change::Agents>),
    /// Show or set resource guarantees and limits for roles.
    Quota(Box<quota::Quota>),
    /// Show or set the weights of roles.
    Weights(Box<quota::Weights>),
    /// Show or schedule maintenance windows.
    Maintenance(Box<maintenance::Maintenance>),
    /// Manage secrets and configuration files for apps and jobs.
    Secret(Box<crate::act::secrets::Flags>),
    /// Send a message to a webhook, Slack or ntfy when a problem begins or ends.
    Notify(Box<crate::act::notify::Flags>),
    /// Show or enable the cluster network. On it, apps reach each other by name.
    Network(Box<network::Flags>),
    /// List, add and remove the hosts that run a load balancer.
    Balancer(Box<balancer::Flags>),
    /// List the published domains and their certificates. Times are in UTC.
    Domains(Box<domains::Flags>),
    /// Show or enable automatic certificates from an ACME CA, such as Let's Encrypt.
    Acme(Box<acme::Flags>),
    #[command(flatten)]
    Admin(admin::Command),
    /// List the releases of a project, and show what each has changed.
    Releases(Box<crate::show::releases::Flags>),
    /// Show what the loss of each host, rack and zone would do to domains, the leader and data.
    Risks(Box<crate::risks::Flags>),
    /// Check cluster health, with Nagios exit codes.
    Check(Box<check::Flags>),
    /// Show metrics under their Mesos names.
    Metrics(Box<raw::Metrics>),
    /// Call Mesos' operator API, or request any API path.
    Api(Box<raw::Api>),
    /// Manage named clusters and switch between them.
    Context(program::Flags),
    /// Print a shell completion script.
    Completion(completion::Completion),
    /// Complete the words of a command line.
    #[command(hide = true)]
    Complete(completion::Words),
    /// Print the JSON schema of app and job definitions. Editors can use it for completion.
    Schema(scheduled::Schema),
    /// Write man pages to a directory.
    Man(program::Manual),
}

/// The commands that change apps and jobs.
#[derive(Clone, Debug, Subcommand)]
pub enum Scheduled {
    /// Deploy from a file, or run a job or command now. The file can define apps, pods, groups and
    /// jobs.
    Run(Box<scheduled::run::Flags>),
    /// Set the number of instances of an app.
    Scale(Box<scheduled::Scale>),
    /// Restart an app with a rolling update. It follows the app's `upgradeStrategy`.
    Restart(Box<scheduled::OfApp>),
    /// Roll back a project to an earlier release, or an app to an earlier version.
    Rollback(Box<scheduled::Rollback>),
    /// Promote the canaries and continue the deployment.
    Promote(Box<scheduled::Promote>),
    /// Pause a rolling update. To pause a job, use `disable`.
    Pause(Box<scheduled::OfDeployment>),
    /// Resume a paused rolling update.
    Resume(Box<scheduled::Resume>),
    /// Delete an app, pod or job and stop its tasks.
    Destroy(Box<scheduled::Destroy>),
    /// Disable a job, so that no new runs start.
    Disable(Box<scheduled::OfJob>),
    /// Enable a disabled job.
    Enable(Box<scheduled::OfJob>),
    /// Kill the active runs of a job, without retries.
    Abort(Box<scheduled::OfJob>),
    /// Start the runs of a job that are held after a restore of the masters.
    Release(Box<scheduled::OfJob>),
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
            Scheduled::Disable(flags)
            | Scheduled::Enable(flags)
            | Scheduled::Abort(flags)
            | Scheduled::Release(flags) => &flags.common,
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
            Scheduled::Release(one) => scheduled::of_job(at, one, |job| Change::Release { job }),
        }
    }
}

/// Runs a command and returns the exit code of the process.
pub fn run(command: &Command, around: &mut Environment<'_>) -> u8 {
    if let Command::Check(flags) = command {
        return check::run(around, flags);
    }
    let done = dispatch(command, around).and_then(|()| Ok(around.out.flush()?));
    let Err(failure) = done else {
        return code::DONE;
    };
    if !failure.message.is_empty() {
        // If standard error is closed, the exit code still reports the failure.
        let _ = writeln!(around.errors, "tepui: {}", failure.message);
    }
    failure.code
}

/// Opens a session with the cluster that the flags name.
pub(crate) fn with(
    around: &mut Environment<'_>,
    to: &To,
    run: impl FnOnce(&mut Session<'_, '_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let target = target(to, around)?;
    let done = run(&mut Session {
        around,
        target,
        timeout: TIMEOUT,
    });
    match (done, around.unanswered.take()) {
        // The command has not found a name, but could not look everywhere.
        (Err(failure), Some((_, unanswered)))
            if failure.code == code::MISSING && failure.cause.is_none() =>
        {
            let message = format!("cannot look up that name: {}", unanswered.message);
            Err(Failure {
                message,
                ..unanswered
            })
        }
        (done, _) => done,
    }
}

fn dispatch(command: &Command, around: &mut Environment<'_>) -> Result<(), Failure> {
    match command {
        Command::Status(flags) => with(around, &flags.to, |at| status::run(at, flags)),
        Command::Apps(flags) => with(around, &flags.of.to, |at| schedulers::apps(at, flags)),
        Command::Jobs(flags) => with(around, &flags.of.to, |at| schedulers::jobs(at, flags)),
        Command::Queue(flags) => with(around, &flags.to, |at| scheduled::queue::run(at, flags)),
        Command::Scheduled(command) => with(around, command.to(), |at| command.run(at)),
        Command::Volumes(flags) => with(around, &flags.to, |at| volumes::run(at, flags)),
        Command::Backups(flags) => {
            with(around, &flags.to, |at| crate::act::backups::run(at, flags))
        }
        Command::Images(flags) => with(around, &flags.to, |at| crate::act::images::run(at, flags)),
        Command::Tasks(flags) => with(around, &flags.to, |at| tasks::run(at, flags)),
        Command::Agents(flags) => with(around, &flags.to, |at| agents::run(at, flags)),
        Command::Frameworks(flags) => with(around, &flags.to, |at| frameworks::run(at, flags)),
        Command::Roles(flags) => with(around, &flags.to, |at| roles::run(at, flags)),
        Command::Offers(flags) => with(around, &flags.to, |at| offers::run(at, flags)),
        Command::Masters(flags) => with(around, &flags.to, |at| masters::run(at, flags)),
        Command::Top(flags) => with(around, &flags.to, top::run),
        Command::Why(flags) => with(around, &flags.to, |at| why::run(at, flags)),
        Command::Events(flags) => with(around, &flags.to, |at| events::run(at, flags)),
        Command::Releases(flags) => with(around, &flags.of.to, |at| {
            crate::show::releases::run(at, flags)
        }),
        Command::Risks(flags) => with(around, &flags.to, |at| crate::risks::run(at, flags)),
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
        Command::Operations(flags) => with(around, &flags.to, |at| operations::run(at, flags)),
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
        Command::Notify(flags) => with(around, &flags.to, |at| crate::act::notify::run(at, flags)),
        Command::Secret(flags) => with(around, &flags.to, |at| crate::act::secrets::run(at, flags)),
        Command::Network(flags) => with(around, &flags.to, |at| network::run(at, flags)),
        Command::Balancer(flags) => with(around, &flags.to, |at| balancer::run(at, flags)),
        Command::Domains(flags) => with(around, &flags.to, |at| domains::run(at, flags)),
        Command::Acme(flags) => with(around, &flags.to, |at| acme::run(at, flags)),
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
