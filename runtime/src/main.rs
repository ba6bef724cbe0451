//! The one binary, `tepui`: masters, agents, executors, the simulator and the tools around them.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    tepui_process::http::version::set_commit(env!("TEPUI_COMMIT"));
    cli::main()
}
