//! Creates the reports in `reports/published/`, with one command for each.

use clap::{Parser, Subcommand};
use std::process::ExitCode;
use tepui_reports::commands::{
    self, agent_order, append, clusters, colocation, containers, failover, fuzz, graphs, growth,
    kills, launch, mutants, plan_sizes, predictions, queue_waits, recording, rehearsal, schedulers,
    security, soak, speed, state, swarm, tasks, timings,
};
use tepui_reports::setup::{SetupFlags, is_published};
use tepui_reports::{Setup, all, overview};

/// Creates the reports: measures, compares the results with other systems, and draws plots.
#[derive(Parser)]
#[command(name = "tepui-reports")]
struct Arguments {
    #[command(flatten)]
    flags: SetupFlags,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generates all reports that are out of date. Run it again to resume after an interruption.
    All(all::Selection),
    /// Compares the orders in which agents are offered, on tasks that come and go.
    AgentOrder(agent_order::Options),
    /// Measures durable appends to three masters' logs, and compares them with those of etcd.
    Append(append::Options),
    /// Simulates two large clusters, and measures the CPU time and the memory.
    Clusters,
    /// Measures how soon an app preempts batch work, and how much batch work delays a service.
    Colocation(colocation::Options),
    /// Runs as the service in the `colocation` report.
    #[command(hide = true)]
    ColocatedService { file: std::path::PathBuf },
    /// Measures the time to start containers, what they cost, and how well they are isolated.
    Containers(containers::Options),
    /// Runs as the task that answers requests in the `containers` report.
    #[command(hide = true)]
    Answer { port: u16 },
    /// Kills the leader of a real cluster, and compares the time to recover with that of Mesos.
    Failover(failover::Options),
    /// Runs each fuzz target under libFuzzer.
    Fuzz(fuzz::Options),
    /// Measures what the metrics of tasks cost an agent, and how fast an app's graphs load.
    Graphs(graphs::Options),
    /// Measures how CPU time and memory grow with ten times the agents, apps, secrets and so on.
    Growth(growth::Options),
    /// Runs a command for the `growth` report, and prints what it cost.
    #[command(hide = true)]
    UsageOf {
        program: std::path::PathBuf,
        arguments: Vec<String>,
    },
    /// Runs thousands of containers, and kills their processes at random.
    Kills(kills::Options),
    /// Launches tasks through the scheduler API, and compares the speed with that of Mesos.
    Launch(launch::Options),
    /// Measures the agent's CPU time for a task, optionally beside that of another binary.
    LaunchCost(containers::cost::Options),
    /// Plants each bug of `sim/mutants` in a scratch copy and counts the seeds until it is found.
    Mutants(mutants::Options),
    /// Merges new reports into their pages, and writes the page of headline figures.
    Overview,
    /// Compares the verdicts of rehearsals, previews and the planner with simulated outcomes.
    Predictions(predictions::Options),
    /// Compares the same verdicts with outcomes on real processes.
    PredictionsReal(predictions::Options),
    /// Replays a log of batch jobs through the queue, and measures how long they wait.
    QueueWaits(queue_waits::Options),
    /// Measures what the flight recorder costs a busy master.
    Recording(recording::Options),
    /// Measures every command of the planner once, on clusters of any sizes.
    PlanSizes(plan_sizes::Options),
    /// Measures how long rehearsals take.
    Rehearsal(rehearsal::Options),
    /// Measures the schedulers of services and of jobs.
    Schedulers(schedulers::Options),
    /// Measures what TLS and permission checks cost, and how long a host takes to join.
    Security(security::Options),
    /// Injects random faults into a real cluster, checks its invariants, and measures how long it
    /// takes to recover.
    Soak(soak::Options),
    /// Measures how many events the simulator handles per second.
    Speed(speed::Options),
    /// Measures how long it takes to read the state of a large cluster, and how much this delays
    /// other calls.
    State(state::Options),
    /// Simulates thousands of seeds with random faults, and measures the speed.
    Swarm(swarm::Options),
    /// Launches millions of tasks through one master, and measures the time and the memory.
    Tasks(tasks::Options),
    /// Runs six scenarios in the simulator and on real processes, and compares their timings.
    Timings(timings::Options),
}

fn main() -> ExitCode {
    let Arguments { flags, command } = Arguments::parse();
    // These run as tasks, so skip the setup: a task must start immediately, and has no checkout.
    if let Command::Answer { port } = command {
        return finish(containers::answer(port).map(|()| ExitCode::SUCCESS));
    }
    if let Command::ColocatedService { file } = &command {
        return finish(colocation::serve(file).map(|()| ExitCode::SUCCESS));
    }
    if let Command::UsageOf { program, arguments } = &command {
        return finish(growth::print_usage(program, arguments).map(|()| ExitCode::SUCCESS));
    }
    if let Command::Overview = command {
        return finish(overview::update(&flags.out).map(|()| ExitCode::SUCCESS));
    }
    let setup = Setup::new(flags);
    // `all` publishes each of its reports itself.
    let publishes = is_published(&setup.flags.out) && !matches!(command, Command::All(_));
    let code = finish(run(command, &setup));
    if publishes && setup.flags.out.exists() {
        return finish(overview::update(&setup.flags.out).map(|()| code));
    }
    code
}

fn run(command: Command, setup: &Setup) -> Result<ExitCode, commands::Error> {
    let result = match command {
        Command::Soak(options) => return soak::run(&options, setup),
        Command::Kills(options) => return kills::run(&options, setup),
        Command::AgentOrder(options) => agent_order::run(&options, setup),
        Command::Append(options) => append::run(&options, setup),
        Command::Clusters => clusters::run(setup),
        Command::Containers(options) => containers::run(&options, setup),
        Command::Answer { .. }
        | Command::ColocatedService { .. }
        | Command::UsageOf { .. }
        | Command::Overview => {
            unreachable!("it was handled above")
        }
        Command::All(selection) => all::run(&selection, setup),
        Command::Failover(options) => failover::run(&options, setup),
        Command::Launch(options) => launch::run(&options, setup),
        Command::LaunchCost(options) => containers::cost::run(&options, setup),
        Command::Mutants(options) => mutants::run(&options, setup),
        Command::Graphs(options) => graphs::run(&options, setup),
        Command::Growth(options) => growth::run(&options, setup),
        Command::QueueWaits(options) => queue_waits::run(&options, setup),
        Command::Recording(options) => recording::run(&options, setup),
        Command::PlanSizes(options) => plan_sizes::run(&options, setup),
        Command::Rehearsal(options) => rehearsal::run(&options, setup),
        Command::Schedulers(options) => schedulers::run(&options, setup),
        Command::Security(options) => security::run(&options, setup),
        Command::Colocation(options) => colocation::run(&options, setup),
        Command::Speed(options) => speed::run(&options, setup),
        Command::State(options) => state::run(&options, setup),
        Command::Swarm(options) => swarm::run(&options, setup),
        Command::Tasks(options) => tasks::run(&options, setup),
        Command::Timings(options) => timings::run(&options, setup),
        Command::Fuzz(options) => fuzz::run(&options, setup),
        Command::Predictions(options) => predictions::simulated(&options, setup),
        Command::PredictionsReal(options) => predictions::real(&options, setup),
    };
    result.map(|()| ExitCode::SUCCESS)
}

fn finish(result: Result<ExitCode, commands::Error>) -> ExitCode {
    match result {
        Ok(code) => code,
        Err(commands::Error(why)) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}
