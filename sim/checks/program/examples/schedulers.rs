//! `tepui sim` with the logics that test Tepui itself, and without the rest of `tepui`:
//! `cargo run -p tepui-sim-schedulers --example schedulers -- run FILE --seeds 1..100`.

use std::env::args_os;
use std::process::ExitCode;

fn main() -> ExitCode {
    tepui_sim::cli::run_with(&tepui_sim_schedulers::schedulers(), args_os().skip(1))
}
