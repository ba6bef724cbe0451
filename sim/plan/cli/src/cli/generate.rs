//! Implements `tepui plan generate`, which generates machines and tasks as input for the planner.

use super::session::Done;
use crate::generate;
use crate::report::write_tables;
use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;

/// The largest number of machines, and of tasks, that can be generated.
const COUNT_MAX: u64 = 1_000_000;

#[derive(Debug, Args)]
pub(super) struct Generate {
    /// The seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many machines.
    #[arg(long, default_value_t = 60,
          value_parser = clap::value_parser!(u64).range(1..=COUNT_MAX))]
    machines: u64,
    /// How many tasks.
    #[arg(long, default_value_t = 600,
          value_parser = clap::value_parser!(u64).range(1..=COUNT_MAX))]
    tasks: u64,
    /// The directory to which `machines.csv` and `tasks.csv` are written.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

pub(super) fn run(arguments: &Generate) -> Done {
    let machines = generate::machines(arguments.seed, arguments.machines as usize);
    let tasks = generate::tasks(arguments.seed, arguments.tasks as usize);
    write_tables(&arguments.out, &[("machines", machines), ("tasks", tasks)])?;
    Ok(ExitCode::SUCCESS)
}
