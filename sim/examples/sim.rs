//! The simulator as a standalone program. It builds faster than the whole `tepui` binary, which
//! matters for mutation testing.

use std::process::ExitCode;

fn main() -> ExitCode {
    tepui_sim::cli::run(std::env::args_os().skip(1))
}
