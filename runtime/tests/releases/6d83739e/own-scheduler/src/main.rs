//! `tepui sim` with the schedulers of this crate.

use std::env::args_os;
use std::process::ExitCode;

fn main() -> ExitCode {
    tepui_sim::author::run_with(&own_scheduler::schedulers(), args_os().skip(1))
}
