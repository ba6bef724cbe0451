//! The one binary, `tepui`: masters, agents, executors, the simulator and the tools around them.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main()
}
